//! A round with one round trip, if this node and any other replica are a quorum.
//!
//! The local replica promises first, and the commands run on its record, the *base*. The others get the result together with the
//! versions of the base. One whose promise would not have changed the base completes the first phase, so it accepts at once.
//! Any other refuses.
//!
//! ```text
//! preparing locally ── promised ─► combined ── one has accepted ─► accepting, also locally
//!    │ slow, unable, or nothing to write    └─ none accepts ─► a full round with a new ballot
//!    └─► preparing, with the same ballot
//! ```
//!
//! Invariants:
//! - the local promise is durable before the proposal is sent;
//! - the local replica accepts only after another one has, because its record may be outdated;
//! - a ballot has at most one proposal.
//!
//! Source: docs/internals/adr/0023-changes-take-fewer-steps.md.

use std::time::Duration;

use quorate_types::{Mono, Refusal, Timestamp, Version, mutant};
use quorate_wire::{Base, ChainedRecord, CombinedProposal, Promise};

use super::{Phase, Rounds, Step};
use crate::change::waiter::Waiter;
use crate::effect::RoundAsk;
use crate::replicas::ReplicaMask;

/// The shortest wait for the local promise. It is all that a local disk which hangs costs.
const LOCAL_WAIT_MIN: Duration = Duration::from_millis(25);

impl Rounds {
    /// The local replica, if this round can be combined.
    pub(super) fn combining_replica(&self, step: &Step) -> Option<ReplicaMask> {
        let local = self.local_replica(step);
        let others = self.plan.alive.without(local);
        let may_combine = !(self.is_contended || local.is_empty() || others.is_empty())
            && others.iter().all(|other| self.plan.quorum.is_met_by(local.or(ReplicaMask::one(other))))
            && self.batch.iter().all(Waiter::is_new)
            && !self.prepares_next(step);
        may_combine.then_some(local)
    }

    pub(super) fn local_replica(&self, step: &Step) -> ReplicaMask {
        let member = self.plan.quorum.replicas.member(step.context.shared.config.node);
        member.map_or(ReplicaMask::NONE, ReplicaMask::one).and(self.plan.alive)
    }

    pub(super) fn prepare_locally(&mut self, step: &mut Step, ballot: Version, local: ReplicaMask) {
        let time = LOCAL_WAIT_MIN.max(2 * step.phases.round_time);
        let handle = self.ask(step, Phase::PreparingLocally(ballot), local, time);
        self.send(step, local, handle, ballot);
    }

    pub(super) fn proceed_locally(&mut self, step: &mut Step, ballot: Version) {
        if !self.tracker.answered.is_empty() {
            step.phases.deferral.on_promised(step.context.now.mono.since(self.asked));
            self.combine(step, ballot);
        } else if self.is_outbid() {
            self.retry(step);
        } else if self.tracker.waiting.is_empty() {
            self.prepare_others(step, ballot);
        }
    }

    /// Continues as the first phase of a full round.
    fn prepare_others(&mut self, step: &mut Step, ballot: Version) {
        let Some(handle) = self.handle else { return };
        let (others, late) =
            (self.plan.alive.without(self.tracker.asked), std::mem::take(&mut self.tracker.silent));
        (self.phase, self.asked, self.until) =
            (Phase::Preparing(ballot), step.context.now.mono, Mono(u64::MAX));
        self.wait(step, self.silence_max(step));
        self.tracker.ask(others.or(late));
        self.send(step, others, handle.into(), ballot);
    }

    fn combine(&mut self, step: &mut Step, ballot: Version) {
        // Each replica purges chains at its own time. The proposal assumes that all which are due are gone.
        let kept_ms = 2 * step.context.shared.config.repeat_within.as_millis() as u64;
        let due_ms = step.context.now.wall_ms.min(ballot.timestamp.wall_ms()).saturating_sub(kept_ms);
        self.newest.purged = self.newest.purged.max(Timestamp::from_parts(due_ms, 0));
        let Some(draft) = self.draft(step, Some(ballot)) else { return };
        // That a program has hit a limit is not final, as the local record may be outdated.
        self.batch.iter_mut().for_each(|waiter| waiter.aborted = None);
        if draft.has_passed(ballot) {
            return self.stamp(step);
        }
        if !draft.writes() {
            self.waiting_draft = Some(Box::new(draft));
            return self.prepare_others(step, ballot);
        }
        step.context.counters().change_rounds_combined += 1;
        self.use_ballot(ballot);
        let (base, others) = (base_of(&self.newest), self.plan.alive.without(self.tracker.asked));
        let proposed = draft.propose(ballot, None, &mut self.batch);
        let handle = self.ask(step, Phase::Combined { ballot, proposed }, others, self.silence_max(step));
        let Some(ChainedRecord { record: Some(record), chain: Some(chain) }) = self.phase.proposed() else {
            unreachable!("a draft proposes a record with its chain")
        };
        for member in others.iter() {
            let proposal = Box::new(CombinedProposal {
                keyspace: self.plan.bucket.keyspace,
                key: self.key.clone(),
                ballot,
                base,
                value: record.value.clone(),
                expires_at_ms: record.expiry.at_ms,
                chain: chain.bytes.clone(),
            });
            self.send_to(step, self.tracker.node(member), handle, RoundAsk::Combined(proposal));
        }
        mutant!(changes::OwnCopyAcceptsFirst => self.accept_locally(step));
    }

    pub(super) fn proceed_combined(&mut self, step: &mut Step) {
        if !self.tracker.answered.is_empty() {
            self.accept_locally(step);
        } else if self.tracker.waiting.is_empty() {
            // A replica judges a combined proposal only once, so its refusal is final. A lost link says nothing.
            let refusals = self.tracker.unanimous_refusals();
            if !refusals.is_empty() && refusals.iter().all(|(_, why)| *why != Refusal::Unreachable) {
                self.batch.iter_mut().for_each(Waiter::forget_proposal);
            }
            self.retry(step);
        } else if self.is_outbid() {
            self.wait_briefly(step);
        }
    }

    fn accept_locally(&mut self, step: &mut Step) {
        let Some(handle) = self.handle else { return };
        let Phase::Combined { ballot, ref mut proposed } = self.phase else {
            unreachable!("the local replica accepts last without a combined proposal")
        };
        let proposed = std::mem::take(proposed);
        // The local record may be outdated. Only the acceptance by another replica shows that the base was the newest.
        assert!(!self.tracker.answered.is_empty(), "the local replica accepts a combined proposal first");
        let (delay, decision_due) = self.sync_delay(step);
        self.phase = Phase::Accepting { proposed, next: None, decision_due };
        self.tracker.ask(self.local_replica(step));
        let ask = RoundAsk::AcceptLast(self.proposal(ballot), delay);
        self.send_to(step, step.context.shared.config.node, handle.into(), ask);
    }
}

fn base_of(Promise { held, purged }: &Promise) -> Base {
    let versions = held.record.as_ref().map(|record| (record.version, record.expiry.version));
    match held.chain.as_ref().map(|chain| chain.ballot).filter(|ballot| ballot.timestamp > *purged) {
        Some(ballot) if versions == Some((ballot, ballot)) => Base::Change(ballot),
        ballot => Base::Other { versions, chain: ballot.map_or(*purged, |ballot| ballot.timestamp) },
    }
}
