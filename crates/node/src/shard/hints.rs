//! Hinted handoff: stores the coordinator's hints, and replays stored hints to their targets.

use std::sync::Arc;

use quorate_coordinator::Liveness;
use quorate_coordinator::WriteResult;
use quorate_membership::Topology;
use quorate_store::disk::SpaceLevel;
use quorate_store::{Hint, HintNumber};
use quorate_types::{KeyedRecord, NodeId, Now, Refusal, crash_point, rarely};
use quorate_wire::Purpose;

use super::Shard;
use super::disk_room::has_value;
use super::topology::Update;
use crate::effects::{Effects, HintCommand};
use crate::handoff::HintSlot;
use crate::liveness::Peers;
use crate::log_queue::{Mutation, Waiter};

impl Shard {
    /// Stores a hint, unless the target has missed writes for longer than `hint_window`.
    pub(super) fn keep_hint(&mut self, now: Now, target: NodeId, hint: KeyedRecord, out: &mut Effects) {
        if target == self.config.node {
            return self.counters.hints_for_self += 1;
        }
        // The nodes that replace it pull the write.
        if self.topology.topology().is_lost(target) {
            return;
        }
        let KeyedRecord { keyspace, key, record, .. } = hint;
        // The writes that were in progress when the disk filled must not take the room that is kept for deletions.
        if self.replica.store.disk_room().level >= SpaceLevel::Full && has_value(&record) {
            return self.counters.hints_refused += 1;
        }
        if !self.hints.handoff.is_within_window(now.wall_ms, target) {
            return self.counters.hints_beyond_window += 1;
        }
        self.append_hint(target, Hint { keyspace, key, record, created_wall_ms: now.wall_ms }, out);
    }

    fn append_hint(&mut self, target: NodeId, hint: Hint, out: &mut Effects) {
        self.counters.hints_appended += 1;
        self.hints.pending += 1;
        out.hints.push(HintCommand::Append { target, hint });
        crash_point!("hint.taken");
    }

    /// Ends finished pages and requests the next ones.
    pub(super) fn poll_hints(&mut self, now: Now, out: &mut Effects) {
        if self.is_ending() {
            return;
        }
        while let Some((slot, result)) = self.hints.results.pop() {
            out.topology_updates.push(Update::HintResult(slot, result).into());
        }
        for end in self.hints.handoff.finish(now.mono, &mut out.hints) {
            self.counters.hints_replayed += end.delivered;
            self.counters.hints_dropped += end.dropped;
            self.counters.hints_expired += end.expired;
            self.counters.hint_pages_failed += u64::from(!end.complete);
            if end.complete {
                crash_point!("handoff.page_done");
            }
        }
        let (topology, peers) = (self.topology.topology(), &self.peers);
        self.hints.handoff.poll(now.mono, |target| is_ready(topology, peers, target), &mut out.hints);
    }

    pub(super) fn is_hint_target_ready(&self, target: NodeId) -> bool {
        is_ready(self.topology.topology(), &self.peers, target)
    }

    pub(super) fn on_hint_page(
        &mut self,
        now: Now,
        target: NodeId,
        hints: Vec<(HintNumber, Hint)>,
        out: &mut Effects,
    ) {
        let opened = self.hints.handoff.on_page(now, target, hints);
        crash_point!("handoff.page_read");
        for (slot, hint) in opened {
            self.send_hint(now, slot, &hint, out);
        }
        self.hints.handoff.on_sent(target);
        crash_point!("handoff.page_sent");
    }

    fn send_hint(&mut self, now: Now, slot: HintSlot, hint: &Hint, out: &mut Effects) {
        let (topology, write) = (Arc::clone(self.topology.topology()), self.keyed(hint));
        let Some(keyspace) = topology.keyspace(hint.keyspace) else {
            return self.hints.handoff.on_dropped(slot);
        };
        let owners = keyspace.replica_sets(write.token.partition());
        if owners.contains(slot.target) && !topology.is_lost(slot.target) {
            return self.send_copy(now, slot, slot.target, write, out);
        }
        self.counters.hints_rerouted += 1;
        if owners.replicas().all(|owner| topology.is_lost(owner)) {
            // It waits for a new replica.
            self.hints.handoff.on_copy(slot);
            self.on_hint_result(slot, &WriteResult::Refused(Refusal::Unreachable));
        }
        for owner in owners.replicas().filter(|owner| !topology.is_lost(*owner)) {
            if self.peers.is_alive(owner) {
                self.send_copy(now, slot, owner, write.clone(), out);
            } else {
                self.append_hint(owner, hint.clone(), out);
            }
        }
    }

    fn send_copy(&mut self, now: Now, slot: HintSlot, owner: NodeId, write: KeyedRecord, out: &mut Effects) {
        self.hints.handoff.on_copy(slot);
        if owner == self.config.node && !self.owns(write.token.partition()) {
            return out.topology_updates.push(Update::Hint(slot, write).into());
        }
        self.deliver(now, owner, write, Waiter::Handoff(slot), out);
    }

    /// Sends a record that this node kept for `owner`, which may be this shard.
    pub(super) fn deliver(
        &mut self,
        now: Now,
        owner: NodeId,
        write: KeyedRecord,
        waiter: Waiter,
        out: &mut Effects,
    ) {
        let mutation = Mutation { write, purpose: Purpose::Hint, waiter };
        if owner != self.config.node {
            self.write_remote(now, owner, mutation, self.hint_wait_ms(), None);
        } else if self.topology.topology().is_held_by(mutation.write.bucket(), owner) {
            self.write_local(now, mutation, out);
        } else {
            // The shard that sent it has another topology, and tries again.
            self.settle(now, owner, waiter, WriteResult::Refused(Refusal::Unreachable));
        }
    }

    fn keyed(&self, hint: &Hint) -> KeyedRecord {
        let Hint { keyspace, key, record, .. } = hint.clone();
        KeyedRecord { keyspace, token: self.topology.ring().token(&key), key, record }
    }

    fn hint_wait_ms(&self) -> u32 {
        u32::try_from(self.config.handoff.wait.as_millis()).unwrap_or(u32::MAX)
    }

    pub(super) fn on_hint_result(&mut self, slot: HintSlot, result: &WriteResult) {
        if !self.hints.handoff.serves(slot.target) {
            return self.hints.results.push((slot, result.clone()));
        }
        crash_point!("handoff.hint_settled");
        let repeats = *result == WriteResult::Acked && rarely!("handoff.repeats");
        let result = if repeats { &WriteResult::Lost } else { result };
        self.hints.handoff.on_result(slot, result);
    }
}

/// Whether hints for `target` can be sent: it is alive, or it is gone and its hints go to the current owners.
fn is_ready(topology: &Topology, peers: &Peers, target: NodeId) -> bool {
    peers.is_alive(target) || topology.is_lost(target)
}
