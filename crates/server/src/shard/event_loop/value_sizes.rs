//! Exchanges the limit on values and the size of large ones with the peers, and applies both to a shard.

use quorate_node::LinkId;
use quorate_wire::PeerMessage;

use crate::connection_id::ConnectionId;
use crate::shard::connections::ConnectionKind;
use crate::shard::event_loop::ShardLoop;

impl ShardLoop {
    /// Gives the shard and its Redis clients the current limit, if that has changed.
    #[inline]
    pub(super) fn follow_value_limit(&mut self) {
        let bytes = self.state.value_limit.bytes();
        if bytes != self.value_bytes_max {
            self.value_bytes_max = bytes;
            self.shard.set_members_value_bytes_max(bytes);
            self.redis.follow_topology(self.shard.active_topology());
        }
    }

    pub(super) fn follow_large_values(&mut self) {
        let bytes = self
            .state
            .value_limit
            .large_bytes(self.state.clock.mono())
            .max(self.state.storage.large_value_bytes());
        self.start_queue.set_large_values(bytes, self.state.storage.values_above_small());
    }

    /// A peer has dialled. It gets the limit before the first pong, so it knows that by the time it counts this node as up.
    pub(super) fn send_value_sizes(&mut self, link: ConnectionId) {
        let message = self.value_sizes(self.state.storage.large_value_bytes());
        self.connections.send(LinkId(link.0), &message);
    }

    /// Runs each second in shard 0. A full link drops messages, so the size is repeated for as long as there are large values.
    pub(super) fn share_value_sizes(&mut self) {
        let bytes = self.state.storage.large_value_bytes();
        let before =
            self.state.value_limit.set_large_bytes(self.state.clock.mono(), self.state.identity.node, bytes);
        if bytes > 0 || before > 0 {
            self.shard.send_to_peers(&self.value_sizes(bytes), &mut self.effects);
        }
    }

    fn value_sizes(&self, large_bytes: u64) -> PeerMessage {
        PeerMessage::ValueSizes { bytes_max: self.state.value_limit.own.bytes, large_bytes }
    }

    pub(super) fn on_value_sizes(&mut self, link: ConnectionId, bytes_max: u32, large_bytes: u64) {
        let Some(&ConnectionKind::Link(peer, ..)) = self.connections.kind(link) else { return };
        self.state.value_limit.set_large_bytes(self.state.clock.mono(), peer, large_bytes);
        if self.protocols.on_value_limit(peer, bytes_max) {
            self.on_peer_changed();
        }
    }
}
