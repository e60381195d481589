//! The state of the peers, the topology and the clock, as all shards together see it: a peer is down if it is down for any
//! shard, and the shard with the largest clock difference counts.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use quorate_node::{ActiveTopology, DownReason, KnownDelays, PeerChange};
use quorate_status::Reason;
use quorate_types::{Mono, NodeId};
use tracing::{info, warn};

use crate::mutex::Mutex;
use crate::state::topology_log::partitions_to_move;

/// A peer repeats its reasons each second while they last. They are forgotten after this time.
const REASONS_KEPT_FOR: Duration = Duration::from_secs(3);

/// What this node knows about its peers, its copies and its clock.
#[derive(Debug, Default)]
pub(crate) struct PeerHealth {
    peers: Mutex<BTreeMap<NodeId, PeerState>>,
    /// The epoch of the active topology.
    epoch: AtomicU64,
    /// Partitions whose copies here are incomplete.
    behind: AtomicU64,
    /// When the node began to pull them, and their number then.
    catch_up: Mutex<Option<(Mono, u64)>>,
    /// For each shard: by how much the clock is ahead, milliseconds; 0 if writes are not refused for it.
    clock_ahead_ms: Vec<AtomicU64>,
    /// What shard 0 adds to the node's clock to get the time of most nodes, milliseconds.
    clock_correction_ms: AtomicI64,
    /// What shard 0 knew within the last second.
    delays: Mutex<KnownDelays>,
}

#[derive(Debug)]
struct PeerState {
    /// For each shard: why the peer is down.
    shards: Vec<Option<DownReason>>,
    /// When it went down, if it was up before.
    lost: Option<Mono>,
    /// The reasons that it last reported about itself, and when.
    reasons: Option<(Mono, Vec<&'static Reason>)>,
}

impl PeerState {
    fn down(&self) -> Option<DownReason> {
        self.shards.iter().flatten().next().copied()
    }
}

/// A change of a peer's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerTransition {
    /// The peer is up for the first time since this node started.
    Up,
    /// The peer is up again after it was down for this long.
    Back(Duration),
    Down(DownReason),
}

impl PeerHealth {
    pub(crate) fn new(shards: usize) -> PeerHealth {
        let clock_ahead_ms = (0..shards).map(|_| AtomicU64::new(0)).collect();
        PeerHealth { clock_ahead_ms, ..PeerHealth::default() }
    }

    /// Replaces the peers. A new one is down until every shard has a link to it.
    pub(crate) fn set_peers(&self, peers: impl Iterator<Item = NodeId>) {
        let shards = self.clock_ahead_ms.len();
        let unseen =
            || PeerState { shards: vec![Some(DownReason::NotConnected); shards], lost: None, reasons: None };
        let mut known = self.peers.lock();
        *known = peers.map(|peer| (peer, known.remove(&peer).unwrap_or_else(unseen))).collect();
    }

    pub(crate) fn is_up(&self, peer: NodeId) -> bool {
        self.peers.lock().get(&peer).is_some_and(|peer| peer.down().is_none())
    }

    /// Records a change that `shard` has seen. Returns what it changes for the node.
    pub(crate) fn changed(&self, now: Mono, shard: usize, change: PeerChange) -> Option<PeerTransition> {
        let mut peers = self.peers.lock();
        let peer = peers.get_mut(&change.peer)?;
        let before = peer.down().is_some();
        peer.shards[shard] = change.down;
        match (before, change.down.or_else(|| peer.down())) {
            (true, None) => Some(
                peer.lost.take().map_or(PeerTransition::Up, |lost| PeerTransition::Back(now.since(lost))),
            ),
            (false, Some(why)) => {
                peer.lost = Some(now);
                Some(PeerTransition::Down(why))
            }
            _ => None,
        }
    }

    /// Records the reasons that `peer` reports about itself. Names that this release does not know are ignored.
    pub(crate) fn set_reasons(&self, now: Mono, peer: NodeId, names: &[String]) {
        let known = Reason::all().filter(|reason| names.iter().any(|name| name == reason.name)).collect();
        if let Some(peer) = self.peers.lock().get_mut(&peer) {
            peer.reasons = Some((now, known));
        }
    }

    /// The reasons that `peer` currently reports.
    pub(crate) fn reasons(&self, now: Mono, peer: NodeId) -> Vec<&'static Reason> {
        let last = self.peers.lock().get(&peer).and_then(|peer| peer.reasons.clone());
        last.filter(|(at, _)| now.since(*at) < REASONS_KEPT_FOR).map_or_else(Vec::new, |(_, reasons)| reasons)
    }

    pub(crate) fn delays(&self) -> KnownDelays {
        self.delays.lock().clone()
    }

    /// Returns the delays that were known before.
    pub(crate) fn replace_delays(&self, delays: KnownDelays) -> KnownDelays {
        std::mem::replace(&mut self.delays.lock(), delays)
    }

    /// The peers that are down.
    pub(crate) fn down(&self) -> Vec<NodeId> {
        let peers = self.peers.lock();
        let down = peers.iter().filter(|(_, peer)| peer.down().is_some());
        down.map(|(peer, _)| *peer).collect()
    }

    /// Records the active topology, with the partitions whose copies here are incomplete.
    pub(crate) fn on_topology(&self, now: Mono, active: &ActiveTopology) {
        let (epoch, behind) = (active.topology.epoch(), active.behind.len() as u64);
        if self.epoch.swap(epoch, Ordering::Relaxed) != epoch {
            info!(epoch, partitions_to_move = partitions_to_move(&active.topology), "topology activated");
        }
        let before = self.behind.swap(behind, Ordering::Relaxed);
        if behind > before {
            *self.catch_up.lock() = Some((now, behind));
            warn!(
                partitions = behind,
                "the data of this node was lost or restored: until it has caught up, reads of these partitions need the other \
                 replicas; writes are accepted"
            );
        } else if behind == 0 && before > 0 {
            info!("caught up: all copies of this node are complete");
        }
    }

    /// The epoch of the active topology.
    pub(crate) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Relaxed)
    }

    /// The number of partitions whose copies here are incomplete. Other replicas answer reads of them.
    pub(crate) fn partitions_behind(&self) -> u64 {
        self.behind.load(Ordering::Relaxed)
    }

    /// Whether its copies were incomplete at any time since the start. Those of a new cluster or member never are.
    pub(crate) fn was_behind(&self) -> bool {
        self.catch_up.lock().is_some()
    }

    /// The time until all copies are complete, estimated from the progress so far.
    pub(crate) fn catch_up_left(&self, now: Mono) -> Option<Duration> {
        let (since, partitions) = (*self.catch_up.lock())?;
        let behind = self.partitions_behind();
        let pulled = partitions.saturating_sub(behind);
        (behind > 0 && pulled > 0).then(|| now.since(since).mul_f64(behind as f64 / pulled as f64))
    }

    pub(crate) fn set_clock_correction(&self, correction_ms: i64) {
        // Called in each tick; without a change, nothing is written to the shared cache line.
        if self.clock_correction_ms.load(Ordering::Relaxed) != correction_ms {
            self.clock_correction_ms.store(correction_ms, Ordering::Relaxed);
        }
    }

    /// The wall time by which the shards judge expiries, milliseconds.
    pub(crate) fn corrected_wall_ms(&self) -> u64 {
        super::clock::wall_ms().saturating_add_signed(self.clock_correction_ms.load(Ordering::Relaxed))
    }

    /// Records that `shard` refuses writes because the clock is this far ahead of most nodes' clocks. `None`: it accepts them.
    pub(crate) fn set_clock_ahead(&self, shard: usize, ahead_ms: Option<u64>) {
        let (known, ahead_ms) = (&self.clock_ahead_ms[shard], ahead_ms.unwrap_or(0));
        // Called in each tick; without a change, nothing is written to the shared cache line.
        let before = known.load(Ordering::Relaxed);
        if before == ahead_ms {
            return;
        }
        known.store(ahead_ms, Ordering::Relaxed);
        match (before, ahead_ms) {
            (0, _) => warn!(
                shard,
                ahead_ms,
                "this node's clock is ahead of most nodes' clocks: writes are refused until it is corrected"
            ),
            (_, 0) => info!(shard, "this node's clock is correct again: writes are accepted"),
            _ => {}
        }
    }

    /// By how much the clock is ahead of most nodes' clocks, milliseconds, if writes are refused for it.
    pub(crate) fn clock_ahead_ms(&self) -> Option<u64> {
        let largest = self.clock_ahead_ms.iter().map(|ahead| ahead.load(Ordering::Relaxed)).max();
        largest.filter(|ahead_ms| *ahead_ms > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    fn change(down: Option<DownReason>) -> PeerChange {
        PeerChange { peer: PEER, down }
    }

    #[test]
    fn a_peer_is_up_when_it_is_up_for_every_shard() {
        let health = PeerHealth::new(2);
        health.set_peers([PEER].into_iter());
        assert_eq!(health.down(), [PEER]);
        let changed = |at, shard, down| health.changed(Mono(at), shard, change(down));
        assert_eq!(changed(0, 0, None), None);
        assert_eq!(changed(1, 1, None), Some(PeerTransition::Up));
        assert_eq!(health.down(), []);
        let silent = DownReason::Silent;
        assert_eq!(changed(10, 1, Some(silent)), Some(PeerTransition::Down(silent)));
        assert_eq!(changed(11, 0, Some(silent)), None, "known already");
        assert_eq!(changed(12, 1, None), None, "still down for the other shard");
        assert_eq!(health.down(), [PEER]);
        assert_eq!(
            changed(13, 0, None),
            Some(PeerTransition::Back(Duration::from_nanos(3))),
            "since it went down for the first shard"
        );
        let unknown = PeerChange { peer: NodeId(9), down: None };
        assert_eq!(health.changed(Mono(14), 0, unknown), None, "no member");
    }

    #[test]
    fn the_clock_is_ahead_while_any_shard_refuses_writes_for_it() {
        let health = PeerHealth::new(2);
        assert_eq!(health.clock_ahead_ms(), None);
        health.set_clock_ahead(1, Some(7_000));
        health.set_clock_ahead(0, Some(6_000));
        assert_eq!(health.clock_ahead_ms(), Some(7_000));
        health.set_clock_ahead(1, None);
        assert_eq!(health.clock_ahead_ms(), Some(6_000));
        health.set_clock_ahead(0, None);
        assert_eq!(health.clock_ahead_ms(), None);
    }
}
