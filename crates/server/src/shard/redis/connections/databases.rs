//! Switches a Redis client to the keyspace of its `SELECT`, creates that keyspace if it is missing, and alters it for `CONFIG SET`.

use std::hash::{BuildHasher, RandomState};

use quorate_auth::{Action, Principal};
use quorate_resp::DriverReply;
use quorate_types::KeyspaceId;
use quorate_wire::internal::{Request, RequestBody, Response, ResponseBody};
use quorate_wire::{Admin, AdminReply, ClusterChange, KeyspaceEdit, Notifications};

use super::{RedisConnections, Requester};
use crate::connection_id::ConnectionId;

impl RedisConnections {
    /// Selects the keyspace `name`. Returns `None` while it is being created for `creator`.
    pub(super) fn select(
        &mut self,
        (id, number): Requester,
        name: String,
        creator: Option<&Principal>,
    ) -> Option<DriverReply> {
        if self.switch(id, &name) {
            return Some(DriverReply::Selected);
        }
        let client = self.open.get(&id.0)?;
        let topology = self.state.info.topology();
        let (Some(creator), Some(model)) =
            (creator, topology.keyspace(KeyspaceId::of_name(&client.listener.about.keyspace)))
        else {
            return Some(DriverReply::NoKeyspace(name));
        };
        let mut edit = KeyspaceEdit::creating(model.spec());
        // Libraries keep sessions and queues in other databases than their cache.
        edit.cache_bytes_max = None;
        // The operator accepts its price for each keyspace.
        edit.purge_by_majority = None;
        let change = ClusterChange::CreateKeyspace { name: name.clone(), edit };
        (!self.begin_change((id, number), change, creator)).then_some(DriverReply::NoKeyspace(name))
    }

    /// Gives the selected keyspace these `flags`. Returns `None` while the members agree on that.
    pub(super) fn set_notifications(
        &mut self,
        requester: Requester,
        flags: Notifications,
        user: &Principal,
    ) -> Option<DriverReply> {
        let name = self.open.get(&requester.0.0)?.machine.keyspace().to_owned();
        let mut edit = KeyspaceEdit::default();
        edit.notify_keyspace_events = Some(flags);
        let has_begun = self.begin_change(requester, ClusterChange::AlterKeyspace { name, edit }, user);
        (!has_begun).then(|| DriverReply::Altered(Err("the user needs operate in all keyspaces".to_owned())))
    }

    /// Returns false if `user` may not make the `change`.
    fn begin_change(&mut self, (id, number): Requester, change: ClusterChange, user: &Principal) -> bool {
        let Some(client) = self.open.get_mut(&id.0) else { return false };
        let body =
            RequestBody::Admin(Box::new(Admin::apply(RandomState::new().hash_one(id.0), change.clone())));
        if self.state.authorize(&client.caller, user, &Action::of_body(&body)).is_err() {
            return false;
        }
        client.changing = Some(Box::new(change));
        self.effects.asks.push(Request { number, want_receipt: false, time_left_ms: 0, body });
        true
    }

    /// Finishes the command that has tried to make `change`. It also succeeds if another client was faster.
    #[cold]
    pub(super) fn on_changed(&mut self, id: ConnectionId, change: &ClusterChange, response: &Response) {
        let failure = match &response.body {
            ResponseBody::Refused(why) => why.to_string(),
            ResponseBody::Admin(reply) if let AdminReply::Refused(why) = &**reply => why.to_string(),
            _ => "the members did not agree in time".to_owned(),
        };
        let reply = match change {
            ClusterChange::CreateKeyspace { name, .. } if self.switch(id, name) => DriverReply::Selected,
            ClusterChange::AlterKeyspace { name, edit } => {
                let topology = self.state.info.topology();
                let flags = topology
                    .keyspace(KeyspaceId::of_name(name))
                    .map(|it| it.spec().options.notify_keyspace_events);
                DriverReply::Altered(if flags == edit.notify_keyspace_events { Ok(()) } else { Err(failure) })
            }
            _ => DriverReply::NotCreated(failure),
        };
        self.on_driver_reply((id, response.number), &reply);
    }

    /// Gives the client the settings of the keyspace `name`. Returns false if there is no such keyspace.
    pub(super) fn switch(&mut self, id: ConnectionId, name: &str) -> bool {
        let Some(client) = self.open.get_mut(&id.0) else { return false };
        let exists = name == client.listener.about.keyspace || self.settings.policy(name).is_some();
        if exists {
            client.machine.set_settings(self.settings.of(&client.listener, name, &self.state));
            client.machine.set_policy(self.settings.policy(name));
        }
        exists
    }
}
