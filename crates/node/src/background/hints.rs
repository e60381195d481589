//! Hinted handoff: keeps the writes that a replica has missed, and delivers them when it is back. Which writes those are
//! is decided in `crates/coordinator/src/handoff.rs`.
//!
//! A *hint* is a copy of a write in a log for the replica that did not acknowledge it. It does not count for the
//! consistency level; it only makes the replicas equal sooner than anti-entropy would. For example, n3 is down while n1
//! coordinates a put at QUORUM. When n3 is alive again, n1 reads its hints page by page, sends them as writes, and deletes
//! a page once it is acknowledged. A hint keeps its version, so delivering it twice is harmless. If its partition has moved
//! meanwhile, it goes to the current replicas.
//!
//! A hint for a node of another data centre is a hint for that whole data centre. It is [forwarded](super::forwards) to any live
//! replica there, which passes it on, so it crosses the long link once.

mod handoff;

use quorate_coordinator::WriteResult;
use quorate_store::disk::SpaceLevel;
use quorate_store::{Hint, HintNumber};
use quorate_types::{KeyedRecord, Limit, Mono, NodeId, Refusal, crash_point, rarely};
use quorate_wire::Purpose;

use self::handoff::Handoff;
use super::Job;
use crate::checks::has_value;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::cross_shard::{CrossShardMessage, HintSlot, Recipient};
use crate::outcome::JobResult;
use crate::peers::Peers;
use crate::replica::LocalReplica;
use crate::topology::ShardTopology;
use crate::waiter::{Mutation, Waiter};

/// The delivery of the hints on this node's disk.
#[derive(Debug)]
pub(crate) struct Hints {
    handoff: Handoff,
    /// Results of hints that another shard delivers to this one.
    results: Vec<(HintSlot, WriteResult)>,
}

impl Job for Hints {
    fn new(config: &ShardConfig, topology: &ShardTopology) -> Hints {
        let (rank, members) = rank(config, topology);
        let handoff = Handoff::new(config.handoff, (config.shard, config.shards), rank, members);
        Hints { handoff, results: Vec::new() }
    }

    fn next_timer(&self, topology: &ShardTopology, peers: &Peers, replica: &LocalReplica) -> Option<Mono> {
        self.handoff.next_timer(|target| is_ready(topology, peers, target)).filter(|_| !replica.is_ending())
    }

    /// Ends finished pages and requests the next ones.
    fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        if replica.is_ending() {
            return;
        }
        while let Some((slot, result)) = self.results.pop() {
            let sender = Recipient::Shard(self.handoff.shard_of(slot.target));
            cx.out.cross_shard.push((sender, CrossShardMessage::HintResult(slot, result)));
        }
        for (target, end) in self.handoff.finish(cx.now.mono, &mut cx.out.hints) {
            cx.counters.hints_replayed += end.delivered;
            cx.counters.hints_dropped += end.dropped;
            cx.counters.hints_expired += end.expired;
            cx.counters.hint_pages_failed += u64::from(!end.complete);
            if end.dropped + end.expired > 0 {
                cx.notify_jobs(JobResult::HintsDropped(target));
            }
            if end.complete {
                crash_point!("handoff.page_done");
            }
        }
        let (topology, peers) = (cx.topology, &*cx.peers);
        self.handoff.poll(cx.now.mono, |target| is_ready(topology, peers, target), &mut cx.out.hints);
    }

    fn on_result(&mut self, cx: &mut Context, _: &mut LocalReplica, result: &JobResult) {
        match result {
            JobResult::Written(Waiter::Handoff(slot), result) => self.on_hint_result(*slot, result),
            JobResult::LimitsChanged => self.handoff.set_config(cx.config.handoff),
            JobResult::TopologyReplaced(_) => {
                let (rank, members) = rank(cx.config, cx.topology);
                self.handoff.set_rank(rank, members);
            }
            _ => {}
        }
    }
}

impl Hints {
    pub(crate) fn handoff(&self) -> &Handoff {
        &self.handoff
    }

    /// For the shard, which passes on backlogs, credits and the return of a target.
    pub(crate) fn handoff_mut(&mut self) -> &mut Handoff {
        &mut self.handoff
    }

    /// Stores a hint, unless the target has missed writes for longer than `hint_window`.
    pub(crate) fn keep(
        &self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        target: NodeId,
        hint: KeyedRecord,
    ) {
        if target == cx.config.node {
            return cx.counters.hints_for_self += 1;
        }
        // The nodes that replace it pull the write.
        if cx.topology.current().is_lost(target) && !cx.topology.is_remote(target) {
            return;
        }
        let KeyedRecord { keyspace, key, record, .. } = hint;
        // The writes that were in progress when the disk filled must not take the room that is kept for deletions.
        if replica.store().disk_room().level >= SpaceLevel::Full && has_value(&record) {
            cx.counters.hints_refused += 1;
            return cx.notify_jobs(JobResult::HintsDropped(target));
        }
        if !self.handoff.is_within_window(cx.now.wall_ms, target) {
            cx.counters.hits.add(Limit::HintWindow);
            return cx.notify_jobs(JobResult::HintsDropped(target));
        }
        let hint = Hint { keyspace, key, record, created_wall_ms: cx.now.wall_ms };
        replica.backlog.append_hint(cx, target, hint);
    }

    pub(crate) fn on_page(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        target: NodeId,
        hints: Vec<(HintNumber, Hint)>,
    ) {
        self.handoff.set_distance(target, cx.peers.detector().distance(target));
        let opened = self.handoff.on_page(cx.now, target, hints);
        crash_point!("handoff.page_read");
        for (slot, hint) in opened {
            self.send_hint(cx, replica, slot, &hint);
        }
        self.handoff.on_sent(target);
        crash_point!("handoff.page_sent");
    }

    fn send_hint(&mut self, cx: &mut Context, replica: &mut LocalReplica, slot: HintSlot, hint: &Hint) {
        let (topology, write) = (cx.topology.current(), write_of(cx.topology, hint));
        let Some(keyspace) = topology.keyspace(hint.keyspace) else {
            return self.handoff.on_dropped(slot);
        };
        let owners = keyspace.replica_sets(write.token.partition());
        if cx.topology.is_remote(slot.target) {
            let datacenter = topology.datacenter_of(slot.target);
            let there =
                |owner: &NodeId| topology.datacenter_of(*owner) == datacenter && !topology.is_lost(*owner);
            let replicas: Vec<NodeId> = owners.replicas().filter(there).collect();
            if !replicas.is_empty() {
                return self.forward(cx, replica, slot, replicas, write);
            }
        }
        if owners.contains(slot.target) && !topology.is_lost(slot.target) {
            return self.send_copy(cx, replica, slot, slot.target, write);
        }
        cx.counters.hints_rerouted += 1;
        if owners.replicas().all(|owner| topology.is_lost(owner)) {
            // It waits for a new replica.
            self.handoff.on_copy(slot);
            self.on_hint_result(slot, &WriteResult::Refused(Refusal::Unreachable));
        }
        for owner in owners.replicas().filter(|owner| !topology.is_lost(*owner)) {
            if cx.peers.is_alive(owner) {
                self.send_copy(cx, replica, slot, owner, write.clone());
            } else {
                replica.backlog.append_hint(cx, owner, hint.clone());
            }
        }
    }

    /// Sends a hint to one of its `replicas` in another data centre. After each failed page it is the next one's turn.
    fn forward(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        slot: HintSlot,
        mut replicas: Vec<NodeId>,
        write: KeyedRecord,
    ) {
        self.handoff.on_copy(slot);
        replicas.retain(|node| cx.peers.is_alive(*node));
        let mutation = Mutation { write, purpose: Purpose::Forward, waiter: Waiter::Handoff(slot) };
        let result = match self.handoff.failures(slot.target).checked_rem(replicas.len()) {
            Some(turn) => replica.deliver(cx, replicas[turn], mutation),
            None => Some(WriteResult::Refused(Refusal::Unreachable)),
        };
        if let Some(result) = result {
            self.on_hint_result(slot, &result);
        }
    }

    fn send_copy(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        slot: HintSlot,
        owner: NodeId,
        write: KeyedRecord,
    ) {
        self.handoff.on_copy(slot);
        if owner == cx.config.node && !cx.topology.owns(write.token.partition()) {
            let shard = Recipient::Shard(write.token.partition().shard(cx.config.shards));
            return cx.out.cross_shard.push((shard, CrossShardMessage::Hint(slot, write)));
        }
        self.deliver(cx, replica, slot, owner, write);
    }

    pub(crate) fn on_hint_result(&mut self, slot: HintSlot, result: &WriteResult) {
        if !self.handoff.serves(slot.target) {
            return self.results.push((slot, result.clone()));
        }
        crash_point!("handoff.hint_settled");
        let repeats = *result == WriteResult::Acked && rarely!("handoff.repeats");
        let result = if repeats { &WriteResult::Lost } else { result };
        self.handoff.on_result(slot, result);
    }

    /// Sends one copy of a hint to `owner`, which may be this shard.
    pub(crate) fn deliver(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        slot: HintSlot,
        owner: NodeId,
        write: KeyedRecord,
    ) {
        let mutation = Mutation { write, purpose: Purpose::Hint, waiter: Waiter::Handoff(slot) };
        if let Some(result) = replica.deliver(cx, owner, mutation) {
            self.on_hint_result(slot, &result);
        }
    }
}

fn write_of(topology: &ShardTopology, hint: &Hint) -> KeyedRecord {
    let Hint { keyspace, key, record, .. } = hint.clone();
    KeyedRecord { keyspace, token: topology.ring().token(&key), key, record }
}

/// Whether hints for `target` can be sent: it is alive, it is gone and its hints go to the current owners, or another node of its
/// remote data centre is alive.
fn is_ready(topology: &ShardTopology, peers: &Peers, target: NodeId) -> bool {
    let current = topology.current();
    let mut neighbours = current.within(current.datacenter_of(target), current.voters());
    peers.is_alive(target)
        || current.is_lost(target)
        || (topology.is_remote(target) && neighbours.any(|node| peers.is_alive(node)))
}

/// This node's position among the members, and their number.
fn rank(config: &ShardConfig, topology: &ShardTopology) -> (usize, usize) {
    let members = topology.current().members();
    (members.iter().filter(|member| member.node < config.node).count(), members.len())
}
