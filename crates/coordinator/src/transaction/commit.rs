//! Writes the commit of a transaction, in one round trip.
//!
//! It is a proposal with the id as its ballot, and without a first phase. That phase would only find out what lower ballots have
//! done, and none of them concerns this transaction: its decision key was free. The proposal is sent once and never gets a higher
//! ballot, so any promise, record or seal above the id refuses it for ever.
//!
//! A refusal by a majority proves nothing, because a finisher may find the last copy and spread it. Only if every replica that was
//! asked has refused is the commit nowhere.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::intent::UNFINISHED_AT_MS;
use quorate_types::{BucketId, Level, NodeId, Refusal, Timestamp, Version, mutant};
use quorate_wire::{Base, Chain, CombinedProposal, Failure};

use crate::access::{AccessResult, AccessTicket};
use crate::context::Context;
use crate::effect::{Effect, RoundAsk};
use crate::head::Head;
use crate::plan::plan_round;
use crate::request::Liveness;
use crate::slab::{Slab, Slot};
use crate::tracker::Tracker;

/// How long it waits for answers, besides their round trips. A round on the decision key then finds out more.
const SILENCE_MAX: Duration = Duration::from_millis(500);

/// The commits that wait for their replicas.
pub(crate) type Commits = Slab<Task>;

#[derive(Debug)]
pub(crate) struct Task {
    ticket: AccessTicket,
    pub(crate) bucket: BucketId,
    tracker: Tracker,
}

impl Commits {
    pub(crate) fn start(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        (ticket, head): (AccessTicket, &Head),
        ballot: Version,
        value: &Bytes,
    ) {
        let plan = match plan_round(context, live, head.bucket(), Level::Linearizable) {
            Ok(plan) if plan.quorum.is_met_by(plan.alive) => plan,
            Ok(plan) => {
                let failure = Failure::Unavailable {
                    required: plan.quorum.required,
                    alive: plan.quorum.count(plan.alive),
                };
                return context.end_access(ticket, AccessResult::Failed(failure));
            }
            Err(why) => return context.end_access(ticket, AccessResult::Failed(Failure::Refused(why))),
        };
        let mut tracker = Tracker::new(context, plan.quorum);
        tracker.ask(plan.alive);
        let slot = self.insert(Task { ticket, bucket: plan.bucket, tracker });
        let deadline = context.now.mono + SILENCE_MAX + 2 * context.step_time(live, head.keyspace);
        context.wake(deadline, slot);
        // It knows nothing of earlier rounds, and no step on a decision key asks for them.
        let purged = Timestamp(ballot.timestamp.0 - 1);
        let chain = Chain { rounds: vec![ballot], written: Some(ballot), purged, ..Chain::default() };
        let proposal = CombinedProposal {
            keyspace: head.keyspace,
            key: head.key.clone(),
            ballot,
            base: Base::Older,
            value: Some(value.clone()),
            expires_at_ms: Some(UNFINISHED_AT_MS),
            chain: chain.encode_compact(ballot).bytes,
        };
        context.out.extend(plan.alive.iter().map(|member| Effect::Propose {
            to: plan.quorum.replicas.node(member),
            handle: slot.into(),
            token: head.token,
            ask: RoundAsk::Combined(Box::new(proposal.clone())),
            deadline,
        }));
    }

    pub(crate) fn on_reply(
        &mut self,
        context: &mut Context,
        slot: Slot,
        from: NodeId,
        result: Result<(), Refusal>,
    ) {
        let Some(Task { tracker, .. }) = self.get_mut(slot) else { return };
        let Some(member) = tracker.receive(context, from) else { return };
        match result {
            Ok(()) => tracker.on_answer(context, member, None),
            Err(why) => tracker.on_refusal(member, why),
        }
        self.proceed(context, slot);
    }

    pub(crate) fn on_peer_down(&mut self, context: &mut Context, node: NodeId) {
        for slot in self.slots_where(|task| task.tracker.on_peer_down(node).is_some()) {
            self.proceed(context, slot);
        }
    }

    /// Stops waiting: it is time, or the replicas have changed, so that their answers no longer count.
    pub(crate) fn give_up(&mut self, context: &mut Context, slot: Slot) {
        if let Some(task) = self.remove(slot) {
            context.end_access(task.ticket, AccessResult::Unknown);
        }
    }

    fn proceed(&mut self, context: &mut Context, slot: Slot) {
        let Some(Task { ticket, tracker, .. }) = self.get(slot) else { return };
        // A replica judges a combined proposal only once, so its refusal is final. A lost link says nothing.
        let mut refusals = tracker.unanimous_refusals();
        mutant!(transactions::MajorityRefusalIsFinal if !tracker.can_be_met() => refusals = &tracker.refusals);
        let is_nowhere = !refusals.is_empty() && refusals.iter().all(|(_, why)| *why != Refusal::Unreachable);
        let promised = |(_, why): &(_, Refusal)| {
            if let Refusal::Promised { version } = why { Some(*version) } else { None }
        };
        let result = match refusals.iter().filter_map(promised).max() {
            _ if tracker.is_met() => AccessResult::Done(None),
            newest @ Some(_) if is_nowhere => AccessResult::Conflict(newest),
            None if is_nowhere => AccessResult::Failed(Failure::Refused(refusals[0].1.clone())),
            _ if tracker.waiting.is_empty() => AccessResult::Unknown,
            _ => return,
        };
        context.end_access(*ticket, result);
        self.end(slot);
    }
}
