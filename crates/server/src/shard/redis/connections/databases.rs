//! Switches a Redis client to the keyspace of its `SELECT`, creates that keyspace if it is missing, and alters it for `CONFIG SET`.

use std::hash::{BuildHasher, RandomState};

use quorate_auth::{Action, Principal};
use quorate_resp::DriverReply;
use quorate_types::{KeyspaceId, Notifications};
use quorate_wire::{
    Admin, AdminReply, Change, FailedIn, Failure, KeyspaceEdit, Request, RequestBody, Response, ResponseBody,
};

use super::{RedisConnections, Requester};
use crate::connection_id::ConnectionId;
use crate::shard::redis::client::Changing;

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
        (edit.cache_bytes_max, edit.default_ttl) = (None, None);
        // A node that stands in for Redis evicts from every database, as Redis does.
        edit.evict.take_if(|_| !self.settings.limits.all_databases);
        // The operator accepts its price for each keyspace.
        edit.purge_by_majority = None;
        let change = Change::CreateKeyspace { name: name.clone(), edit };
        let changing = Changing { change, user: creator.clone(), further: Vec::new() };
        (!self.begin_change((id, number), changing)).then_some(DriverReply::NoKeyspace(name))
    }

    /// Gives the `keyspaces` these `flags`. Returns `None` while the members agree on that.
    pub(super) fn set_notifications(
        &mut self,
        requester: Requester,
        mut keyspaces: Vec<String>,
        flags: Notifications,
        user: Principal,
    ) -> Option<DriverReply> {
        // The selected one comes last, because libraries don't try again once they find their flags there.
        let Some(name) = keyspaces.pop() else { return Some(DriverReply::Altered(Ok(()))) };
        let mut edit = KeyspaceEdit::default();
        edit.notify_keyspace_events = Some(flags);
        let change = Change::AlterKeyspace { name, edit };
        let has_begun = self.begin_change(requester, Changing { change, user, further: keyspaces });
        (!has_begun).then(|| DriverReply::Altered(Err("the user needs operate in all keyspaces".to_owned())))
    }

    /// Returns false if the user may not make the change.
    fn begin_change(&mut self, (id, number): Requester, changing: Changing) -> bool {
        let Changing { change, user, .. } = &changing;
        let Some(client) = self.open.get_mut(&id.0) else { return false };
        let body =
            RequestBody::Admin(Box::new(Admin::apply(RandomState::new().hash_one(id.0), change.clone())));
        if self.state.authorize(&client.caller, user, &Action::of_body(&body)).is_err() {
            return false;
        }
        client.changing = Some(Box::new(changing));
        self.effects.asks.push(Request { number, want_receipt: false, time_left_ms: 0, body });
        true
    }

    /// Continues the command that has tried to make a change. It also succeeds if another client was faster.
    #[cold]
    pub(super) fn on_changed(&mut self, id: ConnectionId, changing: Changing, response: &Response) {
        let failure = match &response.body {
            ResponseBody::Failed(FailedIn::Admission, Failure::Refused(why)) => why.to_string(),
            ResponseBody::Admin(reply) if let AdminReply::Refused(why) = &**reply => why.to_string(),
            _ => "the members did not agree in time".to_owned(),
        };
        let reply = match &changing.change {
            Change::CreateKeyspace { name, .. } if self.switch(id, name) => DriverReply::Selected,
            Change::AlterKeyspace { name, edit } => {
                let topology = self.state.info.topology();
                let flags =
                    topology.keyspace(KeyspaceId::of_name(name)).map(|it| it.policy().notify_keyspace_events);
                if let Some(flags) = flags.filter(|_| flags == edit.notify_keyspace_events) {
                    let next =
                        self.set_notifications((id, response.number), changing.further, flags, changing.user);
                    let Some(reply) = next else { return self.carry_out(id) };
                    reply
                } else {
                    DriverReply::Altered(Err(format!("{name} can't be altered now: {failure}")))
                }
            }
            _ => DriverReply::NotCreated(failure),
        };
        self.on_driver_reply((id, response.number), &reply);
    }

    #[cold]
    pub(super) fn log_left_out(&mut self) {
        if let Some((command, keyspaces)) = self.effects.left_out.take()
            && let Some(passed_over) = self.left_out.entry(command).or_default().allow(self.now.mono)
        {
            let why = if self.settings.limits.all_databases {
                "they are not serial"
            } else {
                "resp.all_databases is not set"
            };
            tracing::warn!(
                command,
                keyspaces = keyspaces.join(", "),
                passed_over,
                "unlike in Redis, a command leaves out other databases, because {why}"
            );
        }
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
