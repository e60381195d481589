//! Delegates the changes of a node outside the home to a replica in the home, which coordinates their rounds.
//!
//! A round from afar takes two long round trips, and every change in the home outbids it meanwhile. A delegated change takes one,
//! and queues with the others. Its client also uses local levels, which don't overlap with the majority of a round. So the change
//! takes the newest local write along, and its result is stored locally before it is answered.
//!
//! ```text
//! reading the local replicas ─► waiting for the home ─► storing the record locally ─► answer
//!                                     └─ certainly not applied there ─► a round from here
//! ```
//!
//! For example, a client in `us` sets a key to 10 and increments it. The forward of the put may be late, but the round in `eu`
//! gets the 10 with the change. The next local read finds the 11.
//!
//! Invariants:
//! - a change is delegated at most once. If no outcome arrives, it is indeterminate, and has no id unless its client gave one;
//! - the record of an unfinished round is never taken along, because it would travel without its chain;
//! - local replicas that are down or silent don't make a change fail. Local levels fail then too.

use std::time::Duration;

use quorate_membership::Placement;
use quorate_types::{Level, Mono, NodeId, Record, Refusal, WriteOutcome, mutant};
use quorate_wire::{
    ChainedRecord, ChangeId, Decision, Delegation, FailedIn, FullIf, IfBehind, Purpose, ReadResult,
    ResponseBody,
};

use crate::client_change::{ChangeKind, ClientChange};
use crate::context::Context;
use crate::effect::{Effect, RoundAsk};
use crate::handover::Handover;
use crate::head::{Head, Owner};
use crate::load::Charge;
use crate::plan::{Operation, Plan, admit, choose_replicas, plan_round};
use crate::replicas::ReplicaMask;
use crate::request::{Liveness, WriteResult};
use crate::slab::{Slab, Slot};
use crate::tracker::Tracker;

/// How long a local phase waits for its majority at most, if the disks are fast.
const LOCAL_WAIT_MAX: Duration = Duration::from_millis(500);

/// The delegated changes in flight.
pub(crate) type Delegations = Slab<Task>;

#[derive(Debug)]
enum Phase {
    /// With the newest record so far.
    Reading(Option<Record>),
    /// For this replica in the home.
    Waiting(NodeId),
    Storing(Box<Decision>),
    Over,
}

#[derive(Debug)]
pub(crate) struct Task {
    pub(crate) change: ClientChange,
    charge: Charge,
    phase: Phase,
    /// When the phase stops waiting.
    until: Mono,
    /// The replicas that the phase has asked.
    tracker: Tracker,
}

impl Delegations {
    /// Starts a change for which [`delegate_of`] has returned `plan`.
    pub(crate) fn start(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        change: ClientChange,
        plan: &Plan,
    ) {
        assert!(matches!(change.head.owner, Owner::Client(_)), "a change is delegated twice");
        if let Err(why) = admit(context, change.head.deadline, change.bytes()) {
            return context.refuse(change.head.owner, why);
        }
        let charge = context.load().enter(change.bytes());
        let tracker = Tracker::new(context, plan.quorum);
        let slot = self.insert(Task { change, charge, phase: Phase::Over, until: context.now.mono, tracker });
        self.step(context, live, slot, |task, context| {
            task.begin_locally(context, live, slot, Phase::Reading(None));
        });
    }

    pub(crate) fn on_read_reply(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        from: NodeId,
        slot: Slot,
        result: ReadResult,
    ) {
        self.step(context, live, slot, |task, context| {
            let held = match result {
                ReadResult::Record(record) => Ok(ChainedRecord { record, chain: None }),
                ReadResult::Chained(held) => Ok(*held),
                ReadResult::Refused(why) => Err(why),
                ReadResult::Digest(_) | ReadResult::Purged(_) => return,
            };
            let Phase::Reading(newest) = &mut task.phase else { return };
            if let Some(record) =
                held.iter().filter(|held| !held.is_of_change()).find_map(|held| held.record.as_ref())
            {
                *newest = Some(newest.take().map_or_else(|| record.clone(), |older| older.merged(record)));
            }
            task.on_local_result(context, from, slot, held.map(drop));
        });
    }

    pub(crate) fn on_stored(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        from: NodeId,
        slot: Slot,
        result: WriteResult,
    ) {
        let result = match result {
            WriteResult::Acked => Ok(()),
            WriteResult::Refused(why) => Err(why),
            WriteResult::Lost => Err(Refusal::Unreachable),
        };
        self.step(context, live, slot, |task, context| {
            if matches!(task.phase, Phase::Storing(_)) {
                task.on_local_result(context, from, slot, result);
            }
        });
    }

    /// The outcome from the home, or `None` if it can't come any more.
    pub(crate) fn on_decision(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        slot: Slot,
        decision: Option<Box<Decision>>,
    ) {
        self.step(context, live, slot, |task, context| match (&task.phase, decision) {
            (Phase::Waiting(_), Some(decision)) if is_not_applied(&decision.body) => {
                task.coordinate_here(context, live, Some(decision));
            }
            (Phase::Waiting(_), Some(decision)) => {
                task.begin_locally(context, live, slot, Phase::Storing(decision));
            }
            (Phase::Waiting(_), None) => task.give_up(context),
            _ => {}
        });
    }

    pub(crate) fn on_timer(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        self.step(context, live, slot, |task, context| match task.phase {
            Phase::Waiting(_) if task.until <= context.now.mono => task.give_up(context),
            Phase::Reading(_) | Phase::Storing(_) if !task.tracker.outdated.is_empty() => {
                task.ask_locally(context, live, slot);
            }
            _ => {}
        });
    }

    pub(crate) fn on_peer_down(&mut self, context: &mut Context, live: &dyn Liveness, node: NodeId) {
        for slot in self.slots_where(|task| task.tracker.on_peer_down(node).is_some()) {
            self.step(context, live, slot, |task, context| {
                if matches!(task.phase, Phase::Waiting(home) if home == node) {
                    task.give_up(context);
                }
            });
        }
    }

    /// Does `act`, and then ends the local phase if it is done.
    fn step(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        slot: Slot,
        act: impl FnOnce(&mut Task, &mut Context),
    ) {
        let Some(task) = self.get_mut(slot) else { return };
        act(task, context);
        match task.phase {
            Phase::Reading(_) if task.is_done_locally(context) => task.send(context, live, slot),
            Phase::Storing(_) if task.is_done_locally(context) => task.answer_decision(context),
            _ => {}
        }
        if matches!(task.phase, Phase::Over) {
            self.end(slot);
        }
    }
}

impl Task {
    fn begin_locally(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot, phase: Phase) {
        let wait = if let Phase::Reading(_) = phase {
            LOCAL_WAIT_MAX.min(self.change.head.deadline.since(context.now.mono) / 2)
        } else {
            // Without this wait for slow disks, the next local read could miss the change.
            LOCAL_WAIT_MAX + live.sync_time(&context.shared.topology, self.change.head.bucket())
        };
        (self.phase, self.until) = (phase, context.now.mono + wait);
        context.wake(self.until, slot);
        self.ask_locally(context, live, slot);
    }

    /// Sends the request of a local phase to all live replicas in this data centre.
    fn ask_locally(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        let head = Head { deadline: self.until, ..self.change.head.clone() };
        let plan = local_plan(context, live, &self.change);
        self.tracker = Tracker::new(context, plan.map_or(self.tracker.quorum, |plan| plan.quorum));
        for member in plan.map_or(ReplicaMask::NONE, |plan| plan.alive).iter() {
            let to = self.tracker.node(member);
            let effect = if let Phase::Storing(decision) = &self.phase {
                mutant!(datacenters::DecisionNotStored => return);
                let Some(record) = decision.record.clone() else { return };
                let (write, time_left_ms) = (head.keyed(record), context.time_left_ms(self.until));
                Effect::Write { to, handle: slot.into(), write, purpose: Purpose::Hint, time_left_ms }
            } else {
                let if_behind = self.tracker.quorum.if_behind(member, IfBehind::Refuse);
                Effect::read(to, slot.into(), &head, FullIf::Always, if_behind)
            };
            context.out.push(effect);
            self.tracker.ask(ReplicaMask::one(member));
        }
    }

    fn on_local_result(
        &mut self,
        context: &mut Context,
        from: NodeId,
        slot: Slot,
        result: Result<(), Refusal>,
    ) {
        let Some(member) = self.tracker.receive(context, from) else { return };
        match result {
            Ok(()) => self.tracker.on_answer(context, member, None),
            Err(why) => self.tracker.on_refusal(member, why),
        }
        if self.tracker.outdated.contains(member) {
            context.wake(context.now.mono + self.tracker.topology_delay(context), slot);
        }
    }

    fn is_done_locally(&self, context: &Context) -> bool {
        // While a partition gets its first local replica, a local level counts the voters too. The round stands for those.
        let voters = self.tracker.quorum.replicas.members_where(|node| context.shared.is_remote(node));
        self.tracker.quorum.is_met_by(self.tracker.answered.or(voters))
            || self.tracker.waiting.or(self.tracker.outdated).is_empty()
            || self.until <= context.now.mono
    }

    fn send(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        let Phase::Reading(newest) = std::mem::replace(&mut self.phase, Phase::Over) else { return };
        let Some((plan, member)) = delegate_of(context, live, &self.change) else {
            return self.coordinate_here(context, live, None);
        };
        let (change, to, now) = (&self.change, plan.quorum.replicas.node(member), context.now.mono);
        let (topology, round_trip) = (
            &context.shared.topology,
            context.shared.latencies.long_round_trip(&plan.quorum.replicas, ReplicaMask::one(member)),
        );
        let mut delegation = Box::new(Delegation::new(change.head.keyspace, change.head.key.clone()));
        // What a node in the home has stamped has come from there.
        delegation.local = newest
            .filter(|record| topology.datacenter_of(record.newest().node) != topology.datacenter_of(to));
        mutant!(datacenters::LocalWriteNotSent => delegation.local = None);
        (delegation.commands, delegation.program) =
            (change.commands().to_vec(), change.program().cloned().map(Box::new));
        delegation.id = if change.kind == ChangeKind::SentOnce {
            ChangeId::SentOnce
        } else {
            ChangeId::after(change.kind.id())
        };
        (delegation.wants_record, delegation.want_receipt) =
            (!self.tracker.asked.is_empty(), change.head.want_receipt);
        // The home ends early enough for its answer to arrive in time, so that a failure there is reported as such.
        let left = change.head.deadline.since(now);
        delegation.time_left_ms =
            context.time_left_ms(now + left.saturating_sub(2 * round_trip).max(left / 2));
        // As in a round, a client that can't ask again gets its time once more.
        self.until = if change.kind == ChangeKind::SentOnce {
            change.head.deadline + left
        } else {
            change.head.deadline
        };
        (self.phase, self.tracker) = (Phase::Waiting(to), Tracker::new(context, plan.quorum));
        self.tracker.ask(ReplicaMask::one(member));
        context.wake(self.until, slot);
        context.counters().changes_delegated += 1;
        let (token, ask) = (change.head.token, RoundAsk::Delegate(delegation));
        context.out.push(Effect::Propose { to, handle: slot.into(), token, ask, deadline: self.until });
    }

    /// The change is certainly not applied, so it can start again as a round. If it is too late for that, the client gets
    /// the `failure` in the home.
    fn coordinate_here(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        failure: Option<Box<Decision>>,
    ) {
        if let Err(why) = admit(context, self.change.head.deadline, 0) {
            return self.answer(
                context,
                failure.map_or_else(|| Decision::new(ResponseBody::refused(why), None, None), |it| *it),
            );
        }
        context.load().withdraw(&mut self.charge);
        let change = for_round_here(context, live, self.change.clone());
        context.hand_over(Handover::Change(Box::new(change)));
        self.phase = Phase::Over;
    }

    fn give_up(&mut self, context: &mut Context) {
        context.counters().changes_failed += 1;
        context.counters().writes_indeterminate += 1;
        let (required, version) = (self.tracker.quorum.required, self.change.kind.id());
        self.tracker.name_datacenter(context, ReplicaMask::NONE);
        let body = ResponseBody::Write(WriteOutcome::Indeterminate {
            acked: 0,
            required,
            version,
            expires_at_ms: None,
        });
        self.answer(context, Decision::new(body, None, None));
    }

    fn answer_decision(&mut self, context: &mut Context) {
        let Phase::Storing(mut decision) = std::mem::replace(&mut self.phase, Phase::Over) else { return };
        if let ResponseBody::Changed(changed) = &mut decision.body {
            changed.round_trips += 1;
        }
        self.answer(context, *decision);
    }

    fn answer(&mut self, context: &mut Context, decision: Decision) {
        context.load().on_answer(&mut self.charge);
        context.load().end(&mut self.charge);
        let own_receipt = self.tracker.finish(context, &self.change.head);
        context.answer(self.change.head.owner, decision.body, decision.receipt.or(own_receipt));
        self.phase = Phase::Over;
    }
}

/// The plan of the round of `change`, and the voter that should coordinate it. `None` if this node should.
///
/// All nodes choose the first live voter, so that their changes of a key share rounds.
pub(crate) fn delegate_of(
    context: &Context,
    live: &dyn Liveness,
    change: &ClientChange,
) -> Option<(Plan, u8)> {
    mutant!(datacenters::FarRounds => return None);
    let plan = plan_round(context, live, change.head.bucket(), change.level()).ok()?;
    let node = |member| plan.quorum.replicas.node(member);
    let should_delegate = plan.quorum.counted().iter().all(|member| context.shared.is_remote(node(member)))
        && plan.quorum.is_met_by(plan.alive)
        && change.bytes() <= Delegation::BYTES_MAX as u64;
    let takes_it =
        |member: &u8| should_delegate && live.takes_delegations(node(*member), change.head.token.partition());
    Some((plan, plan.alive.iter().find(takes_it)?))
}

/// A client's change with the level of a round that this node coordinates. It includes a local majority if the keyspace uses
/// local levels, so that the change has its place among the local reads and writes.
pub(crate) fn for_round_here(
    context: &Context,
    live: &dyn Liveness,
    mut change: ClientChange,
) -> ClientChange {
    mutant!(datacenters::FarRounds => return change);
    let spec = context.shared.topology.keyspace(change.head.keyspace).map(Placement::spec);
    let is_local = spec.is_some_and(|spec| spec.read_level().is_local() || spec.write_level().is_local())
        && local_plan(context, live, &change).is_some_and(|plan| plan.quorum.is_met_by(plan.alive));
    if is_local {
        change.head.level = Some(Level::LocalQuorum);
    }
    change
}

/// The plan of `LOCAL_QUORUM`, in which only the replicas in this data centre are alive. Stand-ins take no part.
fn local_plan(context: &Context, live: &dyn Liveness, change: &ClientChange) -> Option<Plan> {
    let plan =
        choose_replicas(context, live, change.head.bucket(), Some(Level::LocalQuorum), Operation::Page)
            .ok()?;
    let local = plan.quorum.replicas.members_where(|node| !context.shared.is_remote(node));
    Some(Plan { alive: plan.alive.and(local), ..plan })
}

fn is_not_applied(body: &ResponseBody) -> bool {
    matches!(body, ResponseBody::Failed(FailedIn::Admission | FailedIn::Write, _))
}
