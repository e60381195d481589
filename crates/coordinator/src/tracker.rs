//! Tracks the replicas of one request: which were asked, answered or refused, and when. Builds its receipt.
//!
//! A receipt needs allocations. It is created in advance only if the request asked for one, and afterwards for a slow
//! request: until then the tracker only stores, in place, when each replica answered.

use std::time::Duration;

use quorate_types::{
    KeyedRecord, KeyspaceId, Mono, NodeId, NodeTiming, ReadRepair, Receipt, Refusal, Version, mutant,
};

use crate::context::Context;
use crate::effect::Effect;
use crate::head::{Head, Owner};
use crate::plan::Plan;
use crate::quorum::Quorum;
use crate::replicas::{PerReplica, ReplicaMask, Replicas};
use crate::shortage::shortage;
use crate::slab::Slot;
use crate::slow::{Replies, RequestTarget, SlowRequest};

/// The time in which a new topology reaches nodes that are close to each other.
pub(crate) const TOPOLOGY_SPREADS_WITHIN: Duration = Duration::from_millis(20);

#[derive(Clone, Debug)]
pub(crate) struct Tracker {
    pub(crate) started: Mono,
    pub(crate) quorum: Quorum,
    pub(crate) asked: ReplicaMask,
    pub(crate) waiting: ReplicaMask,
    /// Answered a read, or acknowledged a write.
    pub(crate) answered: ReplicaMask,
    /// Had not answered when the request stopped waiting for them.
    pub(crate) silent: ReplicaMask,
    /// Refused because their copies are incomplete.
    pub(crate) behind: ReplicaMask,
    /// Were asked again after such a refusal, to answer all the same.
    pub(crate) incomplete: ReplicaMask,
    /// Refused because of the topology; they are asked again.
    pub(crate) outdated: ReplicaMask,
    pub(crate) hinted: ReplicaMask,
    pub(crate) refusals: Vec<(NodeId, Refusal)>,
    /// Of the first phase of a LINEARIZABLE write; boxed, so that other requests have less to move.
    queried: Option<Box<Timings>>,
    /// The replicas of the key, if `quorum` has stand-ins for some.
    owners: Option<Box<Replicas>>,
    timings: Timings,
    receipt: Option<Box<Receipt>>,
}

impl Tracker {
    #[inline]
    pub(crate) fn new(context: &Context, quorum: Quorum) -> Tracker {
        Tracker::with_owners(context, &quorum, None)
    }

    #[inline]
    fn with_owners(context: &Context, quorum: &Quorum, owners: Option<Box<Replicas>>) -> Tracker {
        Tracker {
            started: context.now.mono,
            quorum: *quorum,
            asked: ReplicaMask::NONE,
            waiting: ReplicaMask::NONE,
            answered: ReplicaMask::NONE,
            silent: ReplicaMask::NONE,
            behind: ReplicaMask::NONE,
            incomplete: ReplicaMask::NONE,
            outdated: ReplicaMask::NONE,
            hinted: ReplicaMask::NONE,
            refusals: Vec::new(),
            queried: None,
            owners,
            timings: Timings::default(),
            receipt: None,
        }
    }

    #[inline]
    pub(crate) fn planned(context: &Context, plan: &Plan) -> Tracker {
        Tracker::with_owners(context, &plan.quorum, owners(context, plan))
    }

    /// The replica at a position of a write, even if another node stands in for it.
    pub(crate) fn owner(&self, member: u8) -> NodeId {
        self.owners().node(member)
    }

    fn owners(&self) -> &Replicas {
        self.owners.as_deref().unwrap_or(&self.quorum.replicas)
    }

    pub(crate) fn has_receipt(&self) -> bool {
        self.receipt.is_some()
    }

    /// Keeps a receipt from now on, with the versions that replicas report.
    pub(crate) fn keep_receipt(&mut self, context: &Context) {
        self.receipt = Some(Box::new(self.receipt_so_far(context)));
    }

    /// Marks the answer to a repeated write as [superseded](Receipt::is_superseded).
    pub(crate) fn mark_superseded(&mut self, context: &mut Context) {
        context.counters().writes_superseded += 1;
        self.name_refusal(context, Some(Refusal::RepeatSuperseded));
    }

    /// The request fails. If that is for lack of answers, its receipt names the data centre and the refusal.
    #[cold]
    pub(crate) fn on_failure(&mut self, context: &Context) {
        let is_working = |why: &Refusal| !matches!(why, Refusal::Unreachable | Refusal::CatchingUp);
        let refused = self
            .quorum
            .replicas
            .members_where(|node| self.refusals.iter().any(|(by, why)| *by == node && is_working(why)));
        // If it fails before its deadline, the replicas that are still awaited are not the cause.
        let awaited = if self.can_be_met() { ReplicaMask::NONE } else { self.waiting };
        self.name_datacenter(context, self.answered.or(refused).or(awaited));
        self.name_refusal(context, self.needed_refusal());
    }

    /// The error for the client of a failed request, if a replica has refused for lack of room or data.
    #[cold]
    pub(crate) fn needed_refusal(&self) -> Option<Refusal> {
        self.refusals.iter().find_map(|(_, why)| why.of_needed_replica())
    }

    /// Puts such a refusal into a receipt, for an outcome that has only numbers.
    #[cold]
    pub(crate) fn name_refusal(&mut self, context: &Context, why: Option<Refusal>) {
        let Some(why) = why else { return };
        let mut receipt = self.take_or_make_receipt(context);
        receipt.refused.push((context.shared.config.node, why));
        self.receipt = Some(receipt);
    }

    /// If `members` are too few in some data centre, the answer gets a receipt that names it.
    pub(crate) fn name_datacenter(&mut self, context: &Context, members: ReplicaMask) {
        let (topology, own) = (&context.shared.topology, context.shared.config.node);
        let Some(named) = shortage(topology, own, &self.quorum, members) else { return };
        self.refusals.extend(named.refused);
        self.receipt = Some(self.take_or_make_receipt(context));
    }

    /// The receipt without the refusals, which [`Self::finish`] adds.
    fn take_or_make_receipt(&mut self, context: &Context) -> Box<Receipt> {
        self.receipt
            .take()
            .unwrap_or_else(|| Box::new(Receipt { refused: Vec::new(), ..self.receipt_so_far(context) }))
    }

    pub(crate) fn node(&self, member: u8) -> NodeId {
        self.quorum.replicas.node(member)
    }

    /// Whether enough replicas have answered.
    pub(crate) fn is_met(&self) -> bool {
        self.quorum.is_met_by(self.answered)
    }

    /// Whether enough replicas have answered or still may.
    pub(crate) fn can_be_met(&self) -> bool {
        self.quorum.is_met_by(self.answered.or(self.waiting))
    }

    /// How many answers count for the level.
    pub(crate) fn count(&self) -> u8 {
        self.quorum.count(self.answered)
    }

    /// The replica that a read asks next.
    #[inline]
    pub(crate) fn next_to_ask(&self, alive: ReplicaMask) -> Option<u8> {
        let candidates = alive.without(self.asked);
        let far = || candidates.without(self.quorum.counted()).first();
        mutant!(datacenters::HedgeGoesFar if self.can_be_met() && far().is_some() => return far());
        self.quorum.next_of(candidates, self.answered, self.waiting)
    }

    /// Sends one copy of `write` to each data centre whose replicas don't count. Nothing waits for these.
    #[inline]
    pub(crate) fn forward(&self, context: &mut Context, write: impl Fn() -> KeyedRecord) {
        self.forward_to(context, self.quorum.replicas.all().without(self.quorum.counted()), write);
    }

    /// Sends one copy of a decided `write` to each other data centre that was asked and has not answered. A proposal
    /// that is lost leaves no hint, so the lag would not show it.
    pub(crate) fn forward_unanswered(&self, context: &mut Context, write: impl Fn() -> KeyedRecord) {
        if !context.shared.topology.has_datacenters() {
            return;
        }
        for members in self.quorum.by_datacenter(self.quorum.counted()) {
            let is_remote = members.first().is_some_and(|member| context.shared.is_remote(self.node(member)));
            if is_remote && members.and(self.answered.or(self.hinted)).is_empty() {
                self.forward_to(context, members, &write);
            }
        }
    }

    #[inline]
    fn forward_to(&self, context: &mut Context, members: ReplicaMask, write: impl Fn() -> KeyedRecord) {
        for member in self.quorum.by_datacenter(members).filter_map(ReplicaMask::first) {
            context.out.push(Effect::Forward { to: self.node(member), write: write() });
        }
    }

    /// The delay before replicas that refused for their topology are asked again: by then both sides have the newer one.
    pub(crate) fn topology_delay(&self, context: &Context) -> Duration {
        TOPOLOGY_SPREADS_WITHIN
            + context.shared.latencies.long_round_trip(&self.quorum.replicas, self.outdated) / 2
    }

    /// `members` are asked; their earlier answers no longer count.
    pub(crate) fn ask(&mut self, members: ReplicaMask) {
        self.asked = self.asked.or(members);
        self.waiting = self.waiting.or(members);
        self.answered = self.answered.without(members);
    }

    /// A message of `from` has arrived. Returns its position if it was awaited, else counts it as stale or duplicate.
    pub(crate) fn receive(&mut self, context: &mut Context, from: NodeId) -> Option<u8> {
        match self.quorum.replicas.member(from) {
            Some(member) if self.waiting.remove(member) => return Some(member),
            Some(member) if self.asked.contains(member) => context.counters().answers_duplicate += 1,
            _ => context.counters().answers_stale += 1,
        }
        None
    }

    /// `member` has answered, with `version` as its newest. A second answer replaces the first.
    pub(crate) fn on_answer(&mut self, context: &Context, member: u8, version: Option<Version>) {
        assert!(!self.waiting.contains(member), "an answer counts without having been received");
        let elapsed_us = context.elapsed_us(self.started);
        self.answered.insert(member);
        self.timings.record(member, elapsed_us);
        if let Some(receipt) = &mut self.receipt {
            let node = self.quorum.replicas.node(member);
            receipt.answered.retain(|earlier| earlier.node != node);
            receipt.answered.push(NodeTiming { node, elapsed_us, version });
        }
    }

    pub(crate) fn on_refusal(&mut self, member: u8, reason: Refusal) {
        match reason {
            Refusal::CatchingUp => self.behind.insert(member),
            Refusal::RingMismatch { .. } => self.outdated.insert(member),
            _ => {}
        }
        self.refusals.push((self.node(member), reason));
    }

    pub(crate) fn on_hint(&mut self, member: u8) {
        assert!(!self.hinted.contains(member), "a replica gets two hints for one write");
        // What a stand-in has acknowledged, the replica still lacks.
        assert!(
            !self.answered.without(self.quorum.stand_ins).contains(member),
            "a replica that has the write gets a hint"
        );
        self.hinted.insert(member);
        let owner = self.owner(member);
        if let Some(receipt) = &mut self.receipt {
            receipt.hinted.push(owner);
        }
    }

    pub(crate) fn on_blocking_repair(&mut self, stale: ReplicaMask) {
        if let Some(receipt) = &mut self.receipt {
            receipt.repair = ReadRepair::Blocking(self.quorum.replicas.nodes_of(stale));
        }
    }

    /// Stops waiting for `node`. Returns its position if it was awaited.
    pub(crate) fn on_peer_down(&mut self, node: NodeId) -> Option<u8> {
        self.quorum.replicas.member(node).filter(|&member| self.waiting.remove(member))
    }

    /// The refusals if every replica that was asked refused, else none.
    pub(crate) fn unanimous_refusals(&self) -> &[(NodeId, Refusal)] {
        if self.refusals.len() == usize::from(self.asked.len()) { &self.refusals } else { &[] }
    }

    /// Returns the replicas that refused for their topology, and treats them as not asked.
    pub(crate) fn take_outdated(&mut self) -> ReplicaMask {
        self.asked = self.asked.without(self.outdated);
        self.refusals.retain(|(_, reason)| !matches!(reason, Refusal::RingMismatch { .. }));
        std::mem::take(&mut self.outdated)
    }

    /// For a read that can't reach its level: `None` if it fails, else the replicas to ask now whether they are complete or not.
    ///
    /// Replicas with another topology are asked again after a short delay. Incomplete ones count only if all replicas answer,
    /// those of other data centres too: then what one lacks, another has.
    pub(crate) fn retry_refused(
        &mut self,
        context: &mut Context,
        slot: Slot,
        alive: ReplicaMask,
    ) -> Option<ReplicaMask> {
        if !self.outdated.is_empty() {
            context.wake(context.now.mono + self.topology_delay(context), slot);
            return Some(ReplicaMask::NONE);
        }
        let has_ended = self.waiting.is_empty() && !self.behind.is_empty();
        mutant!(datacenters::IncompleteAnswersLocally if has_ended => return Some(std::mem::take(&mut self.behind)));
        let remaining = self.behind.or(alive.without(self.asked));
        if self.behind.is_empty()
            || self.answered.or(self.waiting).or(remaining) != self.quorum.replicas.all()
        {
            return None;
        }
        if !has_ended {
            return Some(ReplicaMask::NONE);
        }
        // Each replica that is asked again answers whether it is complete or not, so only all of them together count.
        self.quorum.require_all();
        self.refusals.retain(|(_, reason)| *reason != Refusal::CatchingUp);
        self.incomplete = self.incomplete.or(std::mem::take(&mut self.behind));
        Some(remaining)
    }

    /// The complete replicas that have answered, if there are both those and incomplete ones.
    #[inline]
    pub(crate) fn complete_beside_incomplete(&self) -> Option<ReplicaMask> {
        Some(self.answered.without(self.incomplete))
            .filter(|complete| !self.incomplete.is_empty() && !complete.is_empty())
    }

    /// Counts the incomplete replicas as if they had refused again.
    pub(crate) fn discard_incomplete(&mut self) {
        (self.answered, self.behind) = (self.answered.without(self.incomplete), self.incomplete);
    }

    /// Forgets answers and hints before a write is sent again, by `plan`.
    pub(crate) fn restart(&mut self, context: &Context, plan: &Plan) {
        if self.quorum.replicas != plan.quorum.replicas {
            self.queried = None;
        }
        (self.quorum, self.owners) = (plan.quorum, owners(context, plan));
        let owners = *self.owners();
        self.take_outdated();
        [self.asked, self.waiting, self.answered, self.hinted] = [ReplicaMask::NONE; 4];
        self.timings = Timings::default();
        if let Some(receipt) = &mut self.receipt {
            (receipt.answered, receipt.hinted) = (Vec::new(), Vec::new());
            receipt.replicas = owners.as_slice().to_vec();
        }
    }

    /// Files the answers so far under the first phase of a LINEARIZABLE write.
    pub(crate) fn end_query(&mut self) {
        self.take_outdated();
        self.queried = Some(Box::new(std::mem::take(&mut self.timings)));
        if let Some(receipt) = &mut self.receipt {
            receipt.queried = std::mem::take(&mut receipt.answered);
            receipt.refused = std::mem::take(&mut self.refusals);
        }
    }

    /// The request is answered now: reports it if it is slow, and returns its receipt if it has one.
    #[inline]
    pub(crate) fn finish(&mut self, context: &mut Context, head: &Head) -> Option<Box<Receipt>> {
        self.finish_with(|tracker| tracker.report_if_slow(context, head))
    }

    /// The same for a request without a head. `report` sees the complete receipt.
    #[expect(clippy::inline_always, reason = "most requests have nothing to report")]
    #[inline(always)]
    pub(crate) fn finish_with(&mut self, report: impl FnOnce(&Tracker)) -> Option<Box<Receipt>> {
        if let Some(receipt) = &mut self.receipt {
            receipt.refused.extend_from_slice(&self.refusals);
        }
        report(self);
        self.receipt.take()
    }

    /// Reports the wait for these replicas if the request is slow by now.
    #[inline]
    pub(crate) fn report_if_slow(&self, context: &mut Context, head: &Head) {
        if context.is_slow(&head.owner) {
            self.report(context, head.owner, head.keyspace, RequestTarget::Key(head.key.clone()));
        }
    }

    #[cold]
    pub(crate) fn report(
        &self,
        context: &mut Context,
        owner: Owner,
        keyspace: KeyspaceId,
        target: RequestTarget,
    ) {
        let receipt = self.receipt.as_deref().cloned().unwrap_or_else(|| self.receipt_so_far(context));
        let replies =
            Replies { receipt, silent: self.quorum.replicas.nodes_of(self.waiting.or(self.silent)) };
        let sent_after = owner.tag().map_or(Duration::ZERO, |tag| tag.elapsed(self.started));
        context.out.push(Effect::Slow(Box::new(SlowRequest {
            owner,
            keyspace,
            target,
            sent_after,
            replies,
        })));
    }

    fn receipt_so_far(&self, context: &Context) -> Receipt {
        let replicas = &self.quorum.replicas;
        Receipt {
            coordinator: context.shared.config.node,
            replicas: self.owners().as_slice().to_vec(),
            queried: self.queried.as_ref().map(|timings| timings.of(replicas)).unwrap_or_default(),
            answered: self.timings.of(replicas),
            hinted: self.owners().nodes_of(self.hinted),
            refused: self.refusals.clone(),
            repair: ReadRepair::None,
        }
    }
}

#[inline]
fn owners(context: &Context, plan: &Plan) -> Option<Box<Replicas>> {
    plan.quorum.stand_ins.first()?;
    let sets = context.shared.topology.keyspace(plan.bucket.keyspace)?.replica_sets(plan.bucket.partition);
    Some(Box::new(Replicas::new(sets.replicas())))
}

/// When each replica answered.
#[derive(Clone, Debug, Default)]
struct Timings {
    answered: ReplicaMask,
    elapsed_us: PerReplica<u32>,
}

impl Timings {
    /// Stores when the replica `member` answered; a second answer replaces the first.
    fn record(&mut self, member: u8, elapsed_us: u32) {
        self.answered.insert(member);
        self.elapsed_us.set(member, elapsed_us);
    }

    /// The timings for a receipt, ordered by time.
    fn of(&self, replicas: &Replicas) -> Vec<NodeTiming> {
        let timing = |member| NodeTiming {
            node: replicas.node(member),
            elapsed_us: self.elapsed_us.get(member),
            version: None,
        };
        let mut timings: Vec<NodeTiming> = self.answered.iter().map(timing).collect();
        timings.sort_by_key(|timing| timing.elapsed_us);
        timings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicas::MEMBERS_MAX;

    #[test]
    fn a_replica_that_answers_again_counts_with_its_last_answer_and_all_have_room() {
        let replicas = Replicas::new((0..MEMBERS_MAX as u32).map(NodeId));
        let mut timings = Timings::default();
        for member in 0..MEMBERS_MAX as u8 {
            timings.record(member, 10 + u32::from(member));
        }
        timings.record(1, 99);
        let noted: Vec<(u32, u32)> =
            timings.of(&replicas).iter().map(|timing| (timing.node.0, timing.elapsed_us)).collect();
        let first_answers = (0..16).filter(|node| *node != 1).map(|node| (node, 10 + node));
        assert_eq!(noted, first_answers.chain([(1, 99)]).collect::<Vec<_>>());
    }
}
