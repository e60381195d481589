//! Closes the Redis clients of a node that has not run for so long that Sentinel clients were sent to another.
//!
//! Those clients have left, but their last commands are still in the sockets, ahead of the end of the connection. A late write
//! could overwrite a newer one, and a blocking pop would take a job that no worker receives.

use std::time::Duration;

use quorate_node::{Event, LinkLoss};
use quorate_resp::ClientFilter;
use tracing::warn;

use crate::inbox::message::ShardMessage;
use crate::shard::event_loop::ShardLoop;

/// A shorter time between two ticks is no pause, because an idle shard makes a tick only once a second.
pub(super) const PAUSE_MIN: Duration = Duration::from_millis(1_500);

impl ShardLoop {
    /// Must run before any input that has arrived during the `pause`.
    #[cold]
    pub(super) fn on_pause(&mut self, pause: Duration) {
        let (state, config) = (std::sync::Arc::clone(&self.state), self.state.settings.current());
        let has_referred = config.sentinel_addr(&state.identity.name).is_some()
            && pause > config.noticed_pause()
            && self.shard.active_topology().topology.members().len() > 1;
        let clients = state.redis_clients.matching(&ClientFilter::default());
        if !has_referred || clients.is_empty() {
            return;
        }
        warn!(
            ?pause,
            clients = clients.len(),
            "closed all Redis clients: the node did not run, so Sentinels have named another"
        );
        for connection in clients {
            // A blocked command may wait in any shard. Each shard that wakes either still finds its client above, or has this message.
            let closed = || Event::ConnectionClosed { connection: connection.0 };
            self.event(self.now, closed());
            if connection.shard() == self.index {
                state.send_to_all(|| ShardMessage::Event(Box::new(closed())));
                self.redis.close(connection);
            } else {
                state.inboxes[connection.shard()]
                    .push(ShardMessage::Closed { connection, why: LinkLoss::ClosedHere });
            }
        }
    }
}
