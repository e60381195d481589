//! Brings a write to the replicas that its level does not count, with one copy over each long link.
//!
//! A forward is a hint that is sent at once. For example, eu1 answers a put at LOCAL_QUORUM and forwards it to us1. That replica
//! applies it as a hint, passes it on to us2 and us3, and acknowledges it when one of them has it too. If us3 misses it, us1 stores
//! a hint for us3. If us1 does not acknowledge, eu1 stores one hint, which any replica in `us` can take.
//!
//! Invariants:
//! - no client waits for a forward, and its acknowledgement counts for no level;
//! - a replica acknowledges a forward that is new to it when a majority of its data centre has it, or no further replica will
//!   answer. A local read then returns it, which published messages rely on;
//! - a write that was forwarded is passed on only within its new data centre;
//! - forwards use at most half of `link_outstanding_bytes_max`, which leaves room for clients. Further ones become hints;
//! - a forward waits for as long as its link answers earlier writes. As a hint it would join the same queue a second time;
//! - forwards in flight are only in memory. After a crash, anti-entropy makes up for them.

use std::collections::BTreeMap;

use quorate_coordinator::{Handoff, Location, Missed, WriteResult, keeps_hint};
use quorate_membership::ReplicaSets;
use quorate_types::{KeyedRecord, Limit, NodeId, Refusal, mutant};
use quorate_wire::Purpose;

use crate::background::hints::Hints;
use crate::context::Context;
use crate::peers::outbound::write_bytes;
use crate::replica::LocalReplica;
use crate::waiter::{Mutation, PeerWrite, Waiter};

/// The forwarded and passed-on writes that are not acknowledged yet.
#[derive(Debug, Default)]
pub(crate) struct Forwards {
    in_flight: BTreeMap<u64, (NodeId, KeyedRecord)>,
    last_number: u64,
    /// The bytes in flight to each node.
    bytes: BTreeMap<NodeId, usize>,
    /// The received forwards that are not acknowledged yet, by the first number of their copies.
    passed_on: BTreeMap<u64, PassedOn>,
}

/// A received forward whose copies are on their way to the other replicas.
#[derive(Debug)]
struct PassedOn {
    from: PeerWrite,
    /// The last number of its copies.
    last_number: u64,
    unanswered: usize,
    /// How many more must acknowledge.
    missing: usize,
}

impl Forwards {
    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Acknowledges the received forward of which `number` is a copy, if it has waited only for this result.
    fn count_answer(&mut self, cx: &mut Context, number: u64, result: &WriteResult) {
        let latest = self.passed_on.range_mut(..=number).next_back();
        let Some((&first_number, passed_on)) = latest.filter(|(_, it)| number <= it.last_number) else {
            return;
        };
        assert!(passed_on.unanswered.min(passed_on.missing) > 0, "a forward waits after its acknowledgement");
        passed_on.unanswered -= 1;
        passed_on.missing -= usize::from(matches!(result, WriteResult::Acked));
        if passed_on.missing.min(passed_on.unanswered) == 0 {
            acknowledge(cx, passed_on.from);
            self.passed_on.remove(&first_number);
        }
    }

    pub(crate) fn with<'a>(
        &'a mut self,
        replica: &'a mut LocalReplica,
        hints: &'a mut Hints,
    ) -> Forwarder<'a> {
        Forwarder { forwards: self, replica, hints }
    }
}

/// What forwarding needs of the shard, borrowed for one step.
pub(crate) struct Forwarder<'a> {
    forwards: &'a mut Forwards,
    replica: &'a mut LocalReplica,
    hints: &'a mut Hints,
}

impl Forwarder<'_> {
    /// Brings a write of this shard's coordinator to all its replicas in the data centre of `node`.
    pub(crate) fn forward(&mut self, cx: &mut Context, node: NodeId, write: KeyedRecord) {
        let (topology, partition) = (cx.topology.current(), write.token.partition());
        let Some(keyspace) = topology.keyspace(write.keyspace) else { return };
        let datacenter = topology.datacenter_of(node);
        let replicas = || {
            let all = keyspace.replica_sets(partition).replicas();
            all.filter(|replica| {
                topology.datacenter_of(*replica) == datacenter && !topology.is_lost(*replica)
            })
        };
        if !cx.topology.is_remote(node) {
            return replicas().for_each(|to| self.send(cx, to, write.clone(), Purpose::Hint));
        }
        let is_linked = |node| cx.peers.links().link_to(node, partition).is_some();
        if let Some(to) = replicas().find(|node| cx.peers.is_alive(*node) && is_linked(*node)) {
            self.send(cx, to, write, Purpose::Forward);
        } else if let Some(first) = replicas().next() {
            self.keep_hint(cx, first, write);
        }
    }

    /// Passes a write from another data centre on to the other replicas in this one.
    pub(crate) fn pass_on(&mut self, cx: &mut Context, write: &KeyedRecord, from: PeerWrite) {
        let Some(keyspace) = cx.topology.current().keyspace(write.keyspace) else {
            return acknowledge(cx, from);
        };
        cx.counters.forwards_received += 1;
        let (sets, first_number) =
            (keyspace.replica_sets(write.token.partition()), self.forwards.last_number + 1);
        let mut others = 0usize;
        for to in sets.replicas() {
            mutant!(datacenters::ForwardedAgain if cx.topology.is_remote(to) => self.send(cx, to, write.clone(), Purpose::Hint));
            if to != cx.config.node && !cx.topology.is_remote(to) {
                others += 1;
                self.send(cx, to, write.clone(), Purpose::Hint);
            }
        }
        // This replica is one of the majority. While the partition moves, only all are sure to be a majority of both sets.
        let missing = if matches!(sets, ReplicaSets::Settled(_)) { others.div_ceil(2) } else { others };
        // Copies that became hints at once are not in flight.
        let unanswered = self.forwards.in_flight.range(first_number..).count();
        mutant!(redis::ForwardAckedAlone => return acknowledge(cx, from));
        if missing.min(unanswered) == 0 {
            return acknowledge(cx, from);
        }
        let passed_on = PassedOn { from, last_number: self.forwards.last_number, unanswered, missing };
        self.forwards.passed_on.insert(first_number, passed_on);
    }

    fn send(&mut self, cx: &mut Context, to: NodeId, write: KeyedRecord, purpose: Purpose) {
        let Forwards { in_flight, last_number, bytes, .. } = &mut *self.forwards;
        let is_forward = purpose == Purpose::Forward;
        assert!(!is_forward || cx.topology.is_remote(to), "a write is forwarded within its data centre");
        if !cx.peers.is_alive(to) {
            return self.keep_hint(cx, to, write);
        }
        let bytes = bytes.entry(to).or_default();
        if *bytes > 0 && *bytes + write_bytes(&write) > cx.config.limits.link_outstanding_bytes_max / 2 {
            cx.counters.hits.add(Limit::ForwardBytes);
            return self.keep_hint(cx, to, write);
        }
        *bytes += write_bytes(&write);
        *last_number += 1;
        cx.counters.forwards_sent += u64::from(is_forward);
        let number = *last_number;
        in_flight.insert(number, (to, write.clone()));
        let mutation = Mutation { write, purpose, waiter: Waiter::Forward(number) };
        if let Some(result) = self.replica.deliver(cx, to, mutation) {
            self.on_result(cx, number, &result);
        }
    }

    pub(crate) fn on_result(&mut self, cx: &mut Context, number: u64, result: &WriteResult) {
        let Some((to, write)) = self.forwards.in_flight.remove(&number) else { return };
        self.forwards.bytes.entry(to).and_modify(|bytes| *bytes -= write_bytes(&write));
        self.forwards.count_answer(cx, number, result);
        match result {
            WriteResult::Acked => {}
            // It would refuse the hint too, which would hold up those behind it.
            WriteResult::Refused(Refusal::MemoryFull) if !cx.topology.is_remote(to) => {}
            WriteResult::Refused(_) | WriteResult::Lost => self.keep_hint(cx, to, write),
        }
    }

    fn keep_hint(&mut self, cx: &mut Context, to: NodeId, write: KeyedRecord) {
        mutant!(datacenters::ForwarderKeepsNoHint if !cx.topology.is_remote(to) => return);
        let keyspace = cx.topology.current().keyspace(write.keyspace);
        let location = if cx.topology.is_remote(to) { Location::Remote } else { Location::Near };
        if keyspace
            .is_some_and(|keyspace| keeps_hint(Handoff::of(keyspace.policy()), Missed::Forward, location))
        {
            cx.counters.forwards_hinted += 1;
            self.hints.keep(cx, self.replica, to, write);
        }
    }
}

/// Lets the batch of a received forward be acknowledged once its own writes are applied.
fn acknowledge(cx: &mut Context, from: PeerWrite) {
    if let Some(inbound) = cx.peers.inbound(from.link) {
        inbound.on_applied(from.epoch, from.batch);
    }
}
