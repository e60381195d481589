//! Closes the connections of Redis clients when the node drains.
//!
//! Client libraries reconnect by themselves when a connection is closed or refused, but return error replies to the
//! application. So each client is closed after its next replies, and an idle one by [`RedisConnections::close_silent`].

use std::sync::Arc;

use super::RedisConnections;
use crate::connection_id::ConnectionId;

impl RedisConnections {
    /// From now on each client is closed after its next replies.
    pub(crate) fn begin_drain(&mut self) {
        self.is_draining = true;
        self.state.counters.resp_refused_draining.add(self.open.len() as u64);
    }

    /// Closes all clients without a command in progress. Partial commands are not executed.
    pub(crate) fn close_silent(&mut self) {
        for id in self.ids() {
            self.on_read_closed(id);
        }
    }

    /// Called before replies are sent: they are the last, unless a command is partly received. The complete ones are executed.
    pub(super) fn finish_if_draining(&mut self, id: ConnectionId) {
        let is_complete = |id: ConnectionId| {
            self.open.get(&id.0).is_some_and(|client| client.machine.incomplete_command_bytes() == 0)
        };
        if self.is_draining && is_complete(id) {
            self.on_read_closed(id);
        }
    }

    pub(super) fn close_after_last_reply(&mut self, id: ConnectionId) {
        if let Some(client) = self.open.get(&id.0) {
            let socket = Arc::clone(&client.socket);
            tokio::spawn(async move { socket.linger().await });
        }
        self.close(id);
    }
}
