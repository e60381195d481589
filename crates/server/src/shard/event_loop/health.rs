//! What a shard does for the health of its node: it exchanges reasons, settings and readiness with peers, and answers for its lost values.

use quorate_status::Reason;
use quorate_types::Now;
use quorate_wire::{LostKey, PeerMessage, Readiness, Settings, SlowCause};
use tracing::{info, warn};

use crate::connection_id::ConnectionId;
use crate::disk::lost_values;
use crate::inbox::message::LostValuesRequest;
use crate::report::status;
use crate::shard::connections::ConnectionKind;
use crate::shard::event_loop::ShardLoop;

impl ShardLoop {
    /// Runs each second in shard 0: checks the gossip table, and tells the peers what is wrong with this node.
    pub(super) fn share_health(&mut self, now: Now) {
        self.state.on_gossip_table(&self.shard.gossip_table(now.mono));
        self.share_value_sizes();
        self.share_settings();
        self.share_delays();
        self.state.storage.log_slow_disk();
        self.state.storage.log_full_memory(now.mono);
        let own = status::merged(&self.state, &[]);
        let found = Reason::all().filter(|reason| reason.applies_to(&own));
        let names: Vec<String> = found.map(|reason| reason.name.to_owned()).collect();
        if !names.is_empty() {
            self.shard.send_to_peers(&PeerMessage::Reasons(names), &mut self.effects);
        }
    }

    /// Shows the verdict on slow nodes to the status and to Sentinel clients, and logs its changes.
    fn share_delays(&self) {
        let (state, delays) = (&self.state, self.shard.delays());
        let before = state.peer_health.replace_delays(delays.clone());
        for slow in delays.slow_nodes().iter().filter(|slow| !before.is_slow(slow.node)) {
            let cause = if slow.cause == SlowCause::Disk { "disk" } else { "network or processor" };
            warn!(
                node = state.info.name_of(slow.node),
                cause,
                took_ms = slow.ms,
                "a node is much slower than the others, and is avoided"
            );
            state.referrals.changed.notify_one();
        }
        for node in delays.overloaded_nodes().filter(|node| before.overloaded_nodes().all(|it| it != *node)) {
            warn!(
                node = state.info.name_of(node),
                "the cluster is overloaded: whichever node has the clients is slow"
            );
        }
        for slow in before.slow_nodes().iter().filter(|slow| !delays.is_slow(slow.node)) {
            info!(node = state.info.name_of(slow.node), "a node no longer counts as slow");
        }
    }

    pub(super) fn on_peer_reasons(&self, now: Now, link: ConnectionId, names: &[String]) {
        if let Some(ConnectionKind::Link(peer, ..)) = self.connections.kind(link) {
            self.state.peer_health.set_reasons(now.mono, *peer, names);
        }
    }

    pub(super) fn settings_message(&self) -> PeerMessage {
        PeerMessage::Settings(Box::new(self.state.own_settings()))
    }

    /// A full link drops messages, so this is repeated each second.
    pub(super) fn share_settings(&mut self) {
        if self.index == 0 {
            self.shard.send_to_peers(&self.settings_message(), &mut self.effects);
        }
    }

    pub(super) fn on_peer_settings(&self, link: ConnectionId, settings: Settings) {
        if let Some(ConnectionKind::Link(peer, ..)) = self.connections.kind(link) {
            self.state.set_peer_settings(*peer, settings);
        }
    }

    pub(super) fn report_readiness(&mut self, report: Box<Readiness>) {
        self.shard.send_to_peers(&PeerMessage::Readiness(report), &mut self.effects);
    }

    pub(super) fn on_peer_readiness(&self, now: Now, link: ConnectionId, report: Readiness) {
        if let Some(ConnectionKind::Link(peer, ..)) = self.connections.kind(link) {
            self.state.referrals.on_report(now.mono, *peer, report);
        }
    }

    /// Passes on which peers went up or down in this tick.
    pub(super) fn report_peer_changes(&mut self) {
        if self.effects.peers.is_empty() {
            return;
        }
        for change in self.effects.peers.drain(..) {
            self.state.peer_changed(self.index, change);
        }
        self.redis.close_unserved();
    }

    pub(super) fn on_lost_values(&mut self, request: LostValuesRequest) -> Vec<LostKey> {
        let keys = lost_values::answer(&mut self.shard, request);
        self.store_driver.report(&self.state, self.index, &self.shard);
        keys
    }
}
