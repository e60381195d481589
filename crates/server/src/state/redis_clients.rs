//! The connected Redis clients of all shards, for `CLIENT LIST` and `CLIENT KILL`, and their subscriptions.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_resp::{ClientFilter, ClientInfo, ScriptCache, Subscriptions};

use crate::connection_id::ConnectionId;
use crate::mutex::Mutex;
use crate::state::partial_commands::PartialCommands;

/// The node's list of Redis clients. Locked only when a client connects, disconnects, changes its name or lists the others.
#[derive(Debug, Default)]
pub(crate) struct RedisClients {
    clients: Mutex<BTreeMap<u64, ClientInfo>>,
    /// Locked for each message too.
    pub(crate) subscriptions: Mutex<Subscriptions>,
    pub(crate) scripts: Arc<ScriptCache>,
    pub(crate) partial_commands: Arc<PartialCommands>,
}

impl RedisClients {
    pub(crate) fn set(&self, connection: ConnectionId, facts: ClientInfo) {
        self.clients.lock().insert(connection.0, facts);
    }

    pub(crate) fn remove(&self, connection: ConnectionId) {
        self.clients.lock().remove(&connection.0);
        self.subscriptions.lock().remove(connection.0);
    }

    pub(crate) fn len(&self) -> usize {
        self.clients.lock().len()
    }

    pub(crate) fn all(&self) -> Vec<ClientInfo> {
        self.clients.lock().values().cloned().collect()
    }

    /// The connections that match the filter of `CLIENT KILL`.
    pub(crate) fn matching(&self, filter: &ClientFilter) -> Vec<ConnectionId> {
        let clients = self.clients.lock();
        clients.iter().filter(|(_, client)| filter.matches(client)).map(|(&id, _)| ConnectionId(id)).collect()
    }
}
