//! Hinted handoff: stores the coordinator's hints, and replays stored hints to their targets.

use quorate_coordinator::Liveness;
use quorate_coordinator::WriteResult;
use quorate_store::{Hint, HintNumber};
use quorate_types::{KeyedRecord, NodeId, Now, Refusal, crash_point, rarely};
use quorate_wire::Purpose;

use super::Shard;
use crate::effects::{Effects, HintCommand};
use crate::handoff::HintSlot;
use crate::log_queue::{Mutation, Waiter};

impl Shard {
    /// Stores a hint, unless the target has missed writes for longer than `hint_window`.
    pub(super) fn keep_hint(&mut self, now: Now, target: NodeId, hint: KeyedRecord, out: &mut Effects) {
        if target == self.config.node {
            return self.counters.hints_for_self += 1;
        }
        let KeyedRecord { keyspace, key, record, .. } = hint;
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
        for end in self.hints.handoff.finish(now.mono, &mut out.hints) {
            self.counters.hints_replayed += end.delivered;
            self.counters.hints_dropped += end.dropped;
            self.counters.hints_expired += end.expired;
            self.counters.hint_pages_failed += u64::from(!end.complete);
            if end.complete {
                crash_point!("handoff.page_done");
            }
        }
        let (ring, peers) = (self.topology.ring(), &self.peers);
        self.hints.handoff.poll(now.mono, |target| is_ready(ring, peers, target), &mut out.hints);
    }

    pub(super) fn is_hint_target_ready(&self, target: NodeId) -> bool {
        is_ready(self.topology.ring(), &self.peers, target)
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
        let Some(n) = self.topology.ring().n(hint.keyspace) else {
            return self.hints.handoff.on_dropped(slot);
        };
        let write = self.keyed(hint);
        let partition = write.token.partition();
        if self.topology.ring().is_replica(partition, n, slot.target) {
            self.hints.handoff.on_copy(slot);
            let other = self.peers.other_ring(slot.target);
            if other.is_some_and(|ring| {
                !self.topology.ring().is_replica(partition, ring.n(hint.keyspace), slot.target)
            }) {
                // The target becomes a replica once it has our configuration: until then the hint waits.
                return self.on_hint_result(slot, &WriteResult::Refused(Refusal::Unreachable));
            }
            let mutation = Mutation { write, purpose: Purpose::Hint, waiter: Waiter::Handoff(slot) };
            return self.write_remote(now, slot.target, mutation, self.hint_wait_ms(), None);
        }
        self.counters.hints_rerouted += 1;
        for owner in self.topology.ring().replicas(partition, n).to_vec() {
            self.reroute_hint(now, slot, owner, hint, out);
        }
    }

    /// Sends a copy to a current owner, because the target no longer owns the partition.
    fn reroute_hint(&mut self, now: Now, slot: HintSlot, owner: NodeId, hint: &Hint, out: &mut Effects) {
        let write = self.keyed(hint);
        let partition = write.token.partition();
        let mutation = Mutation { write, purpose: Purpose::Repair, waiter: Waiter::Handoff(slot) };
        if owner != self.config.node {
            if !self.peers.is_alive(owner) {
                return self.append_hint(owner, hint.clone(), out);
            }
            self.hints.handoff.on_copy(slot);
            return self.write_remote(now, owner, mutation, self.hint_wait_ms(), None);
        }
        self.hints.handoff.on_copy(slot);
        if self.owns(partition) {
            self.write_local(now, mutation, out);
        } else if self.topology.ring().n(hint.keyspace).is_some_and(|n| n > 1) {
            // Another shard owns this node's copy. The other owners have the write, and read repair brings it here.
            self.on_hint_result(slot, &WriteResult::Acked);
        } else {
            self.on_hint_result(slot, &WriteResult::Refused(Refusal::Unreachable));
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
        crash_point!("handoff.hint_settled");
        let repeats = *result == WriteResult::Acked && rarely!("handoff.repeats");
        let result = if repeats { &WriteResult::Lost } else { result };
        self.hints.handoff.on_result(slot, result);
    }
}

/// Whether hints for `target` can be sent: it is alive, or has left the ring and its hints go to the current owners.
fn is_ready(ring: &quorate_ring::Ring, peers: &crate::liveness::Peers, target: NodeId) -> bool {
    peers.is_alive(target) || !ring.contains(target)
}
