//! Switches a Redis client to the keyspace of its `SELECT`, and creates that keyspace if it is missing.

use std::hash::{BuildHasher, RandomState};

use quorate_auth::{Action, Principal};
use quorate_resp::DriverReply;
use quorate_types::KeyspaceId;
use quorate_wire::internal::{Request, RequestBody, Response, ResponseBody};
use quorate_wire::{Admin, AdminReply, ClusterChange, KeyspaceEdit};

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
        let client = self.open.get_mut(&id.0)?;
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
        let body = RequestBody::Admin(Box::new(Admin::apply(RandomState::new().hash_one(id.0), change)));
        if self.state.authorize(&client.caller, creator, &Action::of_body(&body)).is_err() {
            return Some(DriverReply::NoKeyspace(name));
        }
        client.creating = Some(name);
        self.effects.asks.push(Request { number, want_receipt: false, time_left_ms: 0, body });
        None
    }

    /// Finishes a `SELECT` that has tried to create the keyspace `name`. It also succeeds if another client was faster.
    #[cold]
    pub(super) fn on_created(&mut self, id: ConnectionId, name: &str, response: &Response) {
        let reply = match &response.body {
            _ if self.switch(id, name) => DriverReply::Selected,
            ResponseBody::Refused(why) => DriverReply::NotCreated(why.to_string()),
            ResponseBody::Admin(reply) if let AdminReply::Refused(why) = &**reply => {
                DriverReply::NotCreated(why.to_string())
            }
            _ => DriverReply::NotCreated("the members did not agree in time".to_owned()),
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
