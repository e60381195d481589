//! The injected fault of a node. There is at most one; it is not saved, so a restart ends it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_status::{Fault, FaultAction};
use quorate_types::NodeId;
use tokio::sync::watch;

use crate::inbox::message::ShardMessage;
use crate::mutex::Mutex;
use crate::state::NodeState;

/// The fault that an operator has injected, and the peers that are blocked.
#[derive(Debug, Default)]
pub(crate) struct FaultState {
    active: Mutex<Option<Fault>>,
    /// Peers on the other side of an injected partition.
    blocked: Mutex<Vec<NodeId>>,
    /// The names of the data centres that are cut off from all others.
    cut_off: Mutex<Vec<String>>,
    /// The delay that is added to frames from other data centres. Every read of a link checks it, so it has no lock.
    delay_us: AtomicU64,
    /// Asks the process to kill the node and to start it again after this time. No receiver: the node
    /// is part of another program.
    pub(crate) restart_after: watch::Sender<Duration>,
}

impl NodeState {
    pub(crate) fn fault(&self) -> Option<Fault> {
        *self.faults.active.lock()
    }

    /// Whether links to peers are refused. Checked when a link is opened, not for each message.
    pub(crate) fn is_isolated(&self) -> bool {
        self.fault().is_some_and(|fault| fault.kind == FaultAction::Isolate)
    }

    /// Whether links to `peer` are refused, by an isolation or a partition.
    pub(crate) fn is_blocked(&self, peer: NodeId) -> bool {
        self.is_isolated() || self.is_partitioned_from(peer)
    }

    pub(crate) fn is_partitioned_from(&self, peer: NodeId) -> bool {
        let is_cut = |ends: [String; 2]| self.faults.cut_off.lock().iter().any(|name| ends.contains(name));
        self.faults.blocked.lock().contains(&peer) || self.datacenters_apart(peer).is_some_and(is_cut)
    }

    /// The injected delay of frames from `peer`.
    pub(crate) fn injected_delay(&self, peer: NodeId) -> Option<Duration> {
        let delay_us = self.faults.delay_us.load(Ordering::Relaxed);
        (delay_us > 0 && self.datacenters_apart(peer).is_some()).then(|| Duration::from_micros(delay_us))
    }

    /// The data centres of this node and of `peer`, if they differ.
    fn datacenters_apart(&self, peer: NodeId) -> Option<[String; 2]> {
        let topology = self.info.topology();
        let [own, other] =
            [&topology.member(self.identity.node)?.datacenter, &topology.member(peer)?.datacenter];
        (own != other).then(|| [own.clone(), other.clone()])
    }

    pub(crate) fn set_datacenter_links(&self, round_trip: Duration, cut_off: Vec<String>) {
        self.faults.delay_us.store((round_trip / 2).as_micros() as u64, Ordering::Relaxed);
        *self.faults.cut_off.lock() = cut_off;
        self.send_to_all(|| ShardMessage::CloseLinks);
    }

    pub(crate) fn block_peers(&self, peers: Vec<NodeId>) {
        *self.faults.blocked.lock() = peers;
        self.send_to_all(|| ShardMessage::CloseLinks);
    }

    /// Replaces the fault; `None` ends it.
    pub(crate) fn set_fault(&self, fault: Option<Fault>) {
        let mut active = self.faults.active.lock();
        *active = fault;
        let kind = fault.map(|fault| fault.kind);
        if kind == Some(FaultAction::Pause) {
            self.run_state.pause();
            self.wake_all();
        } else if self.run_state.is_paused() {
            // The shards were paused, not hung.
            (0..self.inboxes.len()).for_each(|shard| self.heartbeats.beat(shard, self.clock.mono()));
            self.run_state.resume();
        }
        if kind == Some(FaultAction::Isolate) {
            self.send_to_all(|| ShardMessage::CloseLinks);
        }
    }
}
