//! Reports the memory that Redis clients hold, and closes those that the node has chosen because all hold too much.

use quorate_types::Limit;
use tracing::warn;

use super::RedisConnections;
use crate::connection_id::ConnectionId;
use crate::inbox::message::ShardMessage;

impl RedisConnections {
    /// Reports what a client holds now. This may close any client, also that one.
    pub(super) fn report_memory(&mut self, id: ConnectionId) {
        let Some(client) = self.open.get_mut(&id.0) else { return };
        client.count_memory();
        self.state.redis_clients.set_memory(id, client.reported);
        self.enforce_memory_limit();
    }

    /// Closes the chosen clients of this shard at once, so that they take no more memory in the rest of the tick.
    pub(super) fn enforce_memory_limit(&mut self) {
        for (id, bytes) in
            self.state.redis_clients.choose_to_close(self.now.mono, self.state.clients_bytes_max())
        {
            match id.shard() {
                shard if shard == self.shard => self.close_for_memory(id, bytes),
                shard => self.state.inboxes[shard].push(ShardMessage::RedisTooLarge(id, bytes)),
            }
        }
    }

    pub(crate) fn close_for_memory(&mut self, id: ConnectionId, bytes: usize) {
        let Some(client) = self.open.get(&id.0) else { return };
        self.state.counters.hits.add(Limit::ClientsBytes);
        warn!(
            connection = id.0,
            peer_addr = client.machine.client_info().peer.addr,
            bytes,
            idle_ms = self.now.mono.since(client.last_progress).as_millis() as u64,
            "closed: Redis clients hold too much memory, and this one holds the most for the longest time without progress \
             (clients_bytes_max). Make it read its replies and messages, or raise memory_bytes_max"
        );
        self.reset(id);
    }
}
