//! The connected Redis clients of all shards, for `CLIENT LIST` and `CLIENT KILL`, their subscriptions and their memory.
//!
//! The locks are taken in the order of the fields.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_resp::{
    ClientFilter, ClientInfo, ClientType, CommandTotals, PurgeHorizon, ScriptCache, SlowCommands,
    Subscriptions, client_line,
};
use quorate_types::Mono;
use quorate_wire::{Broadcast, BroadcastReply, ClientCounters};

use crate::connection_id::ConnectionId;
use crate::mutex::Mutex;
use crate::state::client_memory::{ClientMemory, Holding};
use crate::state::partial_commands::PartialCommands;

/// The node's list of Redis clients. Locked only when a client connects, disconnects, changes its name or lists the others.
#[derive(Debug, Default)]
pub(crate) struct RedisClients {
    clients: Mutex<BTreeMap<u64, (ClientInfo, Arc<ClientCounters>)>>,
    /// Locked for each message too.
    pub(crate) subscriptions: Mutex<Subscriptions>,
    /// Locked whenever the memory of a client changes by much.
    memory: Mutex<ClientMemory>,
    pub(crate) scripts: Arc<ScriptCache>,
    pub(crate) purges: Arc<PurgeHorizon>,
    pub(crate) command_totals: Arc<CommandTotals>,
    pub(crate) slow_commands: Arc<SlowCommands>,
    pub(crate) partial_commands: Arc<PartialCommands>,
}

impl RedisClients {
    /// Makes `log.slow_request` the threshold of `SLOWLOG`.
    pub(crate) fn set_slow_request(&self, after: Duration) {
        self.slow_commands.set_threshold(Some(after).filter(|after| !after.is_zero()));
    }

    pub(crate) fn set(&self, connection: ConnectionId, facts: ClientInfo, counters: &Arc<ClientCounters>) {
        self.clients.lock().insert(connection.0, (facts, Arc::clone(counters)));
    }

    pub(crate) fn remove(&self, connection: ConnectionId) {
        self.clients.lock().remove(&connection.0);
        self.subscriptions.lock().remove(connection.0);
        self.memory.lock().remove(connection.0);
    }

    /// Sets what a connection holds in commands and replies.
    pub(crate) fn set_memory(&self, connection: ConnectionId, holding: Holding) {
        self.memory.lock().set(connection.0, holding);
    }

    /// The memory that all clients hold.
    pub(crate) fn memory_bytes(&self) -> usize {
        let subscribers = self.subscriptions.lock().bytes();
        subscribers + self.memory.lock().bytes()
    }

    /// If all clients hold more than `bytes_max`, returns those that must be closed, with their bytes. They get no further
    /// message.
    pub(crate) fn choose_to_close(&self, now: Mono, bytes_max: usize) -> Vec<(ConnectionId, usize)> {
        let mut subscriptions = self.subscriptions.lock();
        let mut memory = self.memory.lock();
        if subscriptions.bytes() + memory.bytes() <= bytes_max {
            return Vec::new();
        }
        // A little more than necessary, so that the next message does not cause another search.
        let chosen = memory.choose(now, subscriptions.bytes_by_client(), bytes_max / 16 * 15);
        for (client, _) in &chosen {
            subscriptions.remove(*client);
        }
        chosen.into_iter().map(|(client, bytes)| (ConnectionId(client), bytes)).collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.clients.lock().len()
    }

    /// The connections that match the filter of `CLIENT LIST`.
    pub(crate) fn list(&self, filter: &ClientFilter) -> Vec<ClientInfo> {
        let (clients, subscriptions, memory) =
            (self.clients.lock(), self.subscriptions.lock(), self.memory.lock());
        let with_memory =
            |(&id, (client, counters)): (&u64, &(ClientInfo, Arc<ClientCounters>))| ClientInfo {
                traffic: counters.counts(),
                activity: counters.activity(),
                memory_bytes: subscriptions.bytes_of(id) + memory.bytes_of(id),
                ..client.clone()
            };
        clients.iter().filter(|(_, it)| filter.matches(&it.0)).map(with_memory).collect()
    }

    /// The answer to [`Broadcast::ListClients`].
    pub(crate) fn lines(
        &self,
        subscribers: Option<bool>,
        ids: Option<&[u64]>,
        wall_ms: u64,
    ) -> BroadcastReply {
        let filter = ClientFilter {
            client_type: subscribers
                .map(|wanted| if wanted { ClientType::Subscriber } else { ClientType::Normal }),
            ids: ids.map(|ids| ids.iter().copied().collect()),
            ..ClientFilter::default()
        };
        let names: Vec<Bytes> = self.list(&filter).iter().map(|it| client_line(it, wall_ms).into()).collect();
        let is_truncated = names.iter().map(Bytes::len).sum::<usize>() > Broadcast::CLIENTS_BYTES_MAX;
        BroadcastReply {
            names: if is_truncated { Vec::new() } else { names },
            is_truncated,
            counts: Vec::new(),
        }
    }

    /// The connections that match the filter of `CLIENT KILL`.
    pub(crate) fn matching(&self, filter: &ClientFilter) -> Vec<ConnectionId> {
        let clients = self.clients.lock();
        clients.iter().filter(|(_, it)| filter.matches(&it.0)).map(|(&id, _)| ConnectionId(id)).collect()
    }
}
