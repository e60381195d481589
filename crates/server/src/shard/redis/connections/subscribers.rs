//! Moves published messages from the node's queues to the connections of their subscribers, as fast as these read them.

use tracing::warn;

use super::RedisConnections;
use crate::connection_id::ConnectionId;

impl RedisConnections {
    /// Gives a subscriber as many messages as it has room for, or closes it if it has fallen too far behind.
    pub(crate) fn deliver(&mut self, id: ConnectionId) {
        let Some(client) = self.open.get_mut(&id.0) else { return };
        let taken =
            self.state.redis_clients.subscriptions.lock().take(id.0, client.machine.room_for_messages());
        let Some((messages, has_more)) = taken else {
            self.state.counters.resp_subscriber_bytes_max_hit.increment();
            warn!(
                connection = id.0,
                "closed: a subscriber reads its messages too slowly (resp.subscriber_bytes_max)"
            );
            return self.reset(id);
        };
        client.has_messages = has_more;
        if !messages.is_empty() {
            self.state.counters.resp_messages_delivered.add(messages.len() as u64);
            client.machine.on_messages(&messages);
            client.mark_dirty(id, &mut self.dirty);
            if client.memory_has_changed() {
                self.report_memory(id);
            }
        }
    }
}
