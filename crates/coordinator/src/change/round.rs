//! The rounds of one key, one at a time, while requests wait for it.

mod batch;
mod combined;
mod deferral;
mod prepared;
mod reading;
mod retry;
mod timing;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{KeyedRecord, Mono, NodeId, Record, Refusal, Token, Version, crash_point, mutant};
use quorate_wire::{ChainedRecord, Failure, FullIf, IfBehind, Promise, Proposal, ReadDigest};

pub(super) use self::deferral::Deferral;
use self::prepared::Prepared;
use super::direct::{BUSY_VALUE_BYTES_MAX, has_only_copy};
use super::proposal::{Draft, merge, time_readings_max};
use super::waiter::Waiter;
use crate::client_change::{ChangeKind, later_by};
use crate::context::Context;
use crate::effect::{Effect, RoundAsk};
use crate::handoff::{Missed, emit_hints};
use crate::limits::no_time_for_programs;
use crate::load::{Charge, Load};
use crate::plan::{Plan, plan_round};
use crate::replicas::ReplicaMask;
use crate::request::{Liveness, ReadHandle, StampHandle};
use crate::slab::{Slab, Slot};
use crate::tracker::Tracker;

/// What a round waits for, with the data that is valid only meanwhile.
#[derive(Debug)]
enum Phase {
    /// Between two rounds.
    Waiting,
    /// Only the `source` is asked for a large value. The `digests` of the others stay here until they match a record.
    Reading { source: Option<u8>, digests: Vec<(u8, ReadDigest)> },
    /// The clock is asked for a ballot.
    Stamping,
    /// Only the local replica is asked to promise this ballot.
    PreparingLocally(Version),
    /// The other replicas have a combined proposal, and none has accepted it yet.
    Combined { ballot: Version, proposed: ChainedRecord },
    /// The replicas are asked to promise this ballot.
    Preparing(Version),
    /// The proposal is ready, and waits for the versions of a majority.
    Confirming { ballot: Version, proposed: ChainedRecord },
    /// The proposal is ready, and waits for the ballot that it will prepare.
    StampingNext { ballot: Version, proposed: ChainedRecord },
    /// The replicas are asked to accept the proposal, and to promise the `next` ballot in addition. If the local sync is deferred,
    /// `decision_due` is when it would have ended.
    Accepting { proposed: ChainedRecord, next: Option<Version>, decision_due: Option<Mono> },
}

impl Phase {
    /// The proposal, in the phases that have one.
    fn proposed(&self) -> Option<&ChainedRecord> {
        match self {
            Phase::Combined { proposed, .. }
            | Phase::Confirming { proposed, .. }
            | Phase::StampingNext { proposed, .. }
            | Phase::Accepting { proposed, .. } => Some(proposed),
            _ => None,
        }
    }
}

/// What the rounds of all keys share.
#[derive(Debug)]
pub(super) struct Phases {
    /// The key of each phase under way. Each phase has a handle of its own, so that late answers find nothing.
    pub(super) handles: Slab<Slot>,
    /// The average time of a round.
    pub(super) round_time: Duration,
    /// At most one for the journal of each serial keyspace.
    pub(super) prepared: Vec<Prepared>,
    pub(super) deferral: Deferral,
}

/// What a step of a round works with.
pub(super) struct Step<'a, 'b> {
    pub(super) context: &'a mut Context<'b>,
    pub(super) live: &'a dyn Liveness,
    pub(super) phases: &'a mut Phases,
    pub(super) slot: Slot,
}

#[derive(Debug)]
pub(super) struct Rounds {
    pub(super) key: Bytes,
    pub(super) token: Token,
    pub(super) plan: Plan,
    /// The requests of this round, and later ones.
    batch: Vec<Waiter>,
    queue: VecDeque<Waiter>,
    /// When their deadlines were last checked: many timers are due at once.
    checked: Mono,
    phase: Phase,
    handle: Option<Slot>,
    /// When the phase last asked other replicas, and when it stops waiting.
    asked: Mono,
    until: Mono,
    pub(super) tracker: Tracker,
    /// The merged answers of the replicas.
    newest: Promise,
    /// A draft without writes that waits for the last promises. It is kept so that its programs do not run twice.
    waiting_draft: Option<Box<Draft>>,
    /// The replicas that hold exactly that record.
    holders: ReplicaMask,
    /// The highest version that a replica reported.
    above: Option<Version>,
    /// The last ballot with which a record was proposed.
    used_ballot: Option<Version>,
    /// Rounds that failed in a row, and the last refusal.
    failures: (u32, Option<Refusal>),
    /// Whether any round has failed, which suggests that other nodes change the key too.
    is_contended: bool,
    /// Whether a program has called `TIME`, so that ballots leave a microsecond for each.
    reads_time: bool,
    /// Whether the replicas may send an empty value in place of theirs, because all requests only delete.
    omits_value: bool,
    /// For the bytes of the value.
    charge: Charge,
}

impl Rounds {
    #[inline]
    pub(super) fn new(context: &Context, first: Waiter, plan: &Plan) -> Rounds {
        Rounds {
            key: first.change.head.key.clone(),
            token: first.change.head.token,
            plan: *plan,
            tracker: Tracker::new(context, plan.quorum),
            queue: VecDeque::new(),
            checked: Mono(0),
            phase: Phase::Waiting,
            handle: None,
            asked: context.now.mono,
            until: context.now.mono,
            newest: Promise::default(),
            waiting_draft: None,
            holders: ReplicaMask::NONE,
            above: None,
            used_ballot: None,
            failures: (0, None),
            is_contended: false,
            reads_time: false,
            omits_value: !first.change.head.needs_value,
            charge: Charge::default(),
            batch: vec![first],
        }
    }

    pub(super) fn push(&mut self, waiter: Waiter) {
        self.queue.push_back(waiter);
        // Its deadline may have passed already, and its timer would then find the check done.
        self.checked = Mono(0);
    }

    pub(super) fn is_over(&self) -> bool {
        self.batch.is_empty() && self.queue.is_empty()
    }

    pub(super) fn has_phase(&self) -> bool {
        self.handle.is_some()
    }

    /// The size of the proposed value, or else of the newest one that the replicas have sent.
    fn value_bytes(&self) -> usize {
        let held = self.phase.proposed().unwrap_or(&self.newest.held);
        held.record.as_ref().and_then(|record| record.value.as_ref()).map_or(0, Bytes::len)
    }

    /// Keeps the fetched or proposed value counted in `load`: a small request may hold a large one.
    pub(super) fn count_value(&mut self, load: &mut Load) {
        let bytes = if self.is_over() { 0 } else { self.value_bytes() as u64 };
        // A proposal stays counted until the next round asks the replicas, because that round will fetch a value like it.
        let is_between = matches!(self.phase, Phase::Waiting | Phase::Stamping) && !self.is_over();
        if !is_between || self.newest.held.record.is_some() {
            load.set_bytes(&mut self.charge, bytes);
        }
    }

    /// Begins a round, in place of the one that is under way.
    pub(super) fn begin(&mut self, step: &mut Step) {
        self.end_phase(step);
        while !self.is_over() {
            match self.choose_replicas(step) {
                Ok(()) => return self.begin_planned(step),
                Err(why) => self.fail(step.context, &why),
            }
        }
    }

    /// Begins the first round, by the plan that the rounds were created with.
    pub(super) fn begin_first(&mut self, step: &mut Step) {
        if !self.plan.quorum.is_met_by(self.plan.alive) {
            self.begin(step);
        } else if self.batch[0].change.is_met_locally {
            // A read would most likely show that a round is needed, and the round judges the condition anyway. A request that
            // has waited for another round does read, because that round has outdated the local copy.
            self.stamp(step);
        } else {
            self.begin_planned(step);
        }
    }

    fn begin_planned(&mut self, step: &mut Step) {
        if !step.phases.prepared.is_empty() && self.begin_prepared(step) {
            return;
        }
        if self.batch.iter().all(Waiter::may_only_read) {
            self.begin_reading(step);
        } else {
            self.stamp(step);
        }
    }

    /// Plans the next phase for the first request, and adds the requests that the same replicas can decide.
    fn choose_replicas(&mut self, step: &Step) -> Result<(), Failure> {
        self.batch.extend(self.queue.pop_front_if(|_| self.batch.is_empty()));
        let level = self.batch[0].change.level();
        self.plan = plan_round(step.context, step.live, self.plan.bucket, level).map_err(Failure::Refused)?;
        self.fill_batch();
        self.omits_value = self.batch.iter().all(|waiter| !waiter.change.head.needs_value);
        let (required, alive) = (self.plan.quorum.required, self.plan.quorum.count(self.plan.alive));
        if alive >= required {
            return Ok(());
        }
        self.tracker = Tracker::new(step.context, self.plan.quorum);
        self.tracker.name_datacenter(step.context, self.plan.alive);
        Err(Failure::Unavailable { required, alive })
    }

    fn end_phase(&mut self, step: &mut Step) {
        self.handle.take().into_iter().for_each(|handle| step.phases.handles.end(handle));
        (self.phase, self.waiting_draft) = (Phase::Waiting, None);
    }

    fn begin_phase(&mut self, step: &mut Step, phase: Phase) -> Slot {
        self.end_phase(step);
        (self.phase, self.until) = (phase, Mono(u64::MAX));
        *self.handle.insert(step.phases.handles.insert(step.slot))
    }

    /// Begins a phase that asks `members`, and waits for them for `time`.
    fn ask(&mut self, step: &mut Step, phase: Phase, members: ReplicaMask, time: Duration) -> ReadHandle {
        let handle = ReadHandle::from(self.begin_phase(step, phase));
        self.wait(step, time);
        self.tracker = Tracker::new(step.context, self.plan.quorum);
        self.tracker.ask(members);
        self.asked = step.context.now.mono;
        (self.newest, self.holders) = (Promise::default(), ReplicaMask::NONE);
        // A combined proposal is the round trip that the local promise was counted as.
        if !matches!(self.phase, Phase::Combined { .. }) {
            self.batch.iter_mut().for_each(|waiter| waiter.round_trips += 1);
        }
        handle
    }

    fn read(&mut self, step: &mut Step, phase: Phase, full: FullIf) {
        let source = if let Phase::Reading { source, .. } = phase { source } else { None };
        let handle = self.ask(step, phase, self.plan.alive, self.silence_max(step));
        step.context.out.extend(self.plan.alive.iter().map(|member| Effect::Read {
            to: self.tracker.node(member),
            handle,
            keyspace: self.plan.bucket.keyspace,
            key: self.key.clone(),
            token: self.token,
            full: if Some(member) == source { FullIf::Always } else { full },
            if_behind: IfBehind::Refuse,
            deadline: self.answers_deadline(),
        }));
    }

    fn stamp(&mut self, step: &mut Step) {
        let handle = StampHandle::from(self.begin_phase(step, Phase::Stamping));
        let of_waiter = |waiter: &Waiter| {
            waiter.id.max(waiter.far_write().map(Record::newest)).max(waiter.change.above())
        };
        let above = self.batch.iter().map(of_waiter).fold(self.above, Ord::max);
        let readings = if self.reads_time { time_readings_max(&self.batch) } else { 0 };
        step.context.out.push(Effect::Stamp { handle, above: above.map(|above| later_by(above, readings)) });
    }

    pub(super) fn on_stamp(&mut self, step: &mut Step, stamp: Result<Version, Refusal>) {
        if let Phase::StampingNext { ballot, ref mut proposed } = self.phase {
            let proposed = std::mem::take(proposed);
            mutant!(serial::NextUsedTwice => {
                self.propose(step, ballot, proposed.clone(), None);
                return self.phase = Phase::Accepting { proposed, next: Some(ballot), decision_due: None };
            });
            // If the clock could not issue the next ballot, it is an ordinary accept.
            return self.propose(step, ballot, proposed, stamp.ok());
        }
        assert!(matches!(self.phase, Phase::Stamping), "a ballot arrives that no phase has asked for");
        match stamp {
            Ok(ballot) => {
                assert!(Some(ballot) > self.above, "a ballot is not above what the replicas have reported");
                step.context.counters().change_rounds += 1;
                self.above = self.above.max(Some(ballot));
                match self.combining_replica(step) {
                    Some(local) => self.prepare_locally(step, ballot, local),
                    None => self.begin_vote(step, ballot, Phase::Preparing(ballot)),
                }
            }
            Err(why) => {
                self.fail(step.context, &Failure::Refused(why));
                self.begin(step);
            }
        }
    }

    /// Begins a phase in which all live replicas vote on `ballot`.
    fn begin_vote(&mut self, step: &mut Step, ballot: Version, phase: Phase) {
        let handle = self.ask(step, phase, self.plan.alive, self.silence_max(step));
        self.send(step, self.plan.alive, handle, ballot);
    }

    /// Asks all live replicas to accept `proposed`, and to promise the `next` ballot in addition.
    fn propose(&mut self, step: &mut Step, ballot: Version, proposed: ChainedRecord, next: Option<Version>) {
        assert!(next.is_none_or(|it| it.timestamp > ballot.timestamp), "{next:?} does not follow {ballot}");
        self.use_ballot(ballot);
        self.above = self.above.max(next);
        self.begin_vote(step, ballot, Phase::Accepting { proposed, next, decision_due: None });
    }

    /// A record is about to be proposed with `ballot`. A second one could give two replicas different values of one version.
    fn use_ballot(&mut self, ballot: Version) {
        assert!(self.used_ballot.replace(ballot) < Some(ballot), "a ballot has two proposals");
    }

    fn send(&self, step: &mut Step, members: ReplicaMask, handle: ReadHandle, ballot: Version) {
        for member in members.iter() {
            self.send_to(step, self.tracker.node(member), handle, RoundAsk::Vote(self.proposal(ballot)));
        }
    }

    fn send_to(&self, step: &mut Step, to: NodeId, handle: ReadHandle, ask: RoundAsk) {
        let (token, deadline) = (self.token, self.answers_deadline());
        step.context.out.push(Effect::Propose { to, handle, token, ask, deadline });
    }

    /// The message of this phase. It asks for a promise, unless the phase has a record to accept.
    fn proposal(&self, ballot: Version) -> Box<Proposal> {
        let accept = self.phase.proposed().cloned();
        let next = if let Phase::Accepting { next, .. } = self.phase { next } else { None };
        let (keyspace, omits_value) = (self.plan.bucket.keyspace, self.omits_value && accept.is_none());
        Box::new(Proposal { keyspace, key: self.key.clone(), ballot, accept, next, omits_value })
    }

    pub(super) fn on_reply(&mut self, step: &mut Step, from: NodeId, mut result: Result<Promise, Refusal>) {
        let Some(member) = self.tracker.receive(step.context, from) else { return };
        if let (Phase::Confirming { ballot, .. }, Ok(read)) = (&self.phase, &result)
            && let Some(version) = read.held.record.as_ref().map(Record::newest).filter(|it| it > ballot)
        {
            result = Err(Refusal::Promised { version });
        }
        match result {
            Ok(promise) => {
                self.tracker.on_answer(step.context, member, None);
                // Once there is a proposal, an answer only counts.
                if self.phase.proposed().is_none() {
                    self.merge(ReplicaMask::one(member), promise);
                }
            }
            Err(why) => {
                if let Refusal::Promised { version } = why {
                    self.above = self.above.max(Some(version));
                }
                self.tracker.on_refusal(member, why);
            }
        }
        self.proceed(step);
    }

    /// Adds what `members` hold to the answers of the others.
    fn merge(&mut self, members: ReplicaMask, promise: Promise) {
        let versions =
            |promise: &Promise| promise.held.record.as_ref().map(|record| (record.version, record.expiry));
        let (before, theirs) = (versions(&self.newest), versions(&promise));
        self.waiting_draft
            .take_if(|_| promise.held != self.newest.held || promise.purged > self.newest.purged);
        merge(&mut self.newest, promise);
        if versions(&self.newest) != before {
            self.holders = ReplicaMask::NONE;
        }
        if versions(&self.newest) == theirs {
            self.holders = self.holders.or(members);
        }
        self.above = self.above.max(self.newest.held.record.as_ref().map(Record::newest));
    }

    /// Fails the requests whose deadline has passed, and ends a wait that is over.
    pub(super) fn on_timer(&mut self, step: &mut Step) {
        let now = step.context.now.mono;
        if std::mem::replace(&mut self.checked, now) != now {
            self.fail_overdue(step);
        }
        if self.batch.is_empty() || (matches!(self.phase, Phase::Waiting) && self.until <= now) {
            self.begin(step);
        } else if self.until <= now {
            self.on_silence(step);
        }
    }

    /// Continues as far as the answers allow.
    pub(super) fn proceed(&mut self, step: &mut Step) {
        mutant!(ConditionOnOneCopy if matches!(self.phase, Phase::Reading { .. }) && self.tracker.count() > 0 => return self.judge(step));
        match self.phase {
            Phase::Waiting | Phase::Stamping | Phase::StampingNext { .. } => {}
            Phase::PreparingLocally(ballot) => self.proceed_locally(step, ballot),
            Phase::Combined { .. } => self.proceed_combined(step),
            Phase::Reading { .. } if self.tracker.is_met() => self.proceed_reading(step),
            Phase::Preparing(ballot) if self.tracker.is_met() => self.accept(step, ballot),
            Phase::Confirming { ballot, ref mut proposed } if self.tracker.is_met() => {
                let proposed = std::mem::take(proposed);
                self.propose(step, ballot, proposed, None);
            }
            Phase::Accepting { .. } if self.tracker.is_met() => self.decide(step),
            _ if !self.tracker.can_be_met() => self.retry(step),
            _ if self.is_outbid() => self.wait_briefly(step),
            _ => {}
        }
    }

    fn is_outbid(&self) -> bool {
        self.tracker.refusals.iter().any(|(_, why)| matches!(why, Refusal::Promised { .. }))
    }

    /// The last answers may save a round, but a replica may be down.
    fn wait_briefly(&mut self, step: &mut Step) {
        self.wait(step, 2 * self.round_time(step));
    }

    /// Runs the batch on the newest record. Requests that the draft leaves out return to the queue. If programs have no
    /// time to begin with, the phase is prolonged instead.
    fn draft(&mut self, step: &mut Step, ballot: Option<Version>) -> Option<Draft> {
        step.context.shared.programs.advance(step.context.now.mono);
        // A request that has reached its deadline has left the batch.
        if let Some(draft) = self.waiting_draft.take().filter(|draft| draft.requests == self.batch.len()) {
            return Some(*draft);
        }
        let Context { now, shared, .. } = &*step.context;
        if let Some(delay) = self.batch.iter().find_map(|waiter| waiter.delay(now.mono, &shared.programs)) {
            (self.until, self.failures.1) = (Mono(u64::MAX), Some(no_time_for_programs()));
            self.wait(step, delay);
            return None;
        }
        let value = self.newest.held.record.as_ref().and_then(|record| record.value.clone());
        let of_request =
            || step.context.now.mono.0 ^ self.batch[0].change.head.owner.number().rotate_left(32);
        let seed = ballot.map_or_else(of_request, |ballot| ballot.timestamp.0) ^ self.token.0;
        let draft = Draft::new(step.context, &self.newest, value, &mut self.batch, ballot, seed);
        self.reads_time |= draft.last_us().is_some();
        self.batch.drain(draft.requests..).rev().for_each(|waiter| self.queue.push_front(waiter));
        Some(draft)
    }

    /// A majority holds one record: answers if no request would write.
    fn judge(&mut self, step: &mut Step) {
        let is_confirmed = self.plan.quorum.is_met_by(self.holders);
        assert!(is_confirmed, "a condition is judged on the record of a minority");
        let Some(draft) = self.draft(step, None) else { return };
        if draft.writes() {
            return self.stamp(step);
        }
        self.succeed(step);
    }

    fn accept(&mut self, step: &mut Step, ballot: Version) {
        assert!(self.tracker.is_met(), "a round runs its commands without the promises of a majority");
        // Its forward could have reached a voter just before the promise, so the round treats it as a put that a minority has.
        for record in self.batch.iter().filter_map(Waiter::far_write).cloned().collect::<Vec<_>>() {
            let held = ChainedRecord { record: Some(record), chain: None };
            self.merge(ReplicaMask::NONE, Promise { held, ..Promise::default() });
        }
        let Some(draft) = self.draft(step, Some(ballot)) else { return };
        if draft.has_passed(ballot) {
            return self.stamp(step);
        }
        // A round that deletes nothing proposes the record that it has found, and an empty value must not take the place of that one.
        let has_value = self.newest.held.record.as_ref().is_some_and(|record| record.value.is_some());
        let mut lacks_value = self.omits_value && !draft.writes() && has_value;
        mutant!(cold::ColdValueProposedEmpty => lacks_value = false);
        if lacks_value {
            self.omits_value = false;
            return self.stamp(step);
        }
        mutant!(MadeWithoutMajority if draft.has_already_applied() && !draft.writes() => return self.succeed(step));
        // A replica outside the home may have an unfinished round of a request at another level.
        let all = self.plan.quorum.replicas.all();
        // Rather than give the same value another version, which fails conditions on the old one some time later.
        if !draft.writes() && self.is_outbid() && self.failures.0 < 3 {
            return self.retry(step);
        }
        let is_put = self.newest.held.record.is_some() && !self.newest.held.is_of_change();
        let mut is_confirmed = !is_put || self.plan.quorum.is_met_by(self.holders);
        mutant!(order::BaseUnconfirmed => is_confirmed = true);
        if draft.writes() && is_confirmed && self.prepares_next(step) {
            return self.stamp_next(step, ballot, draft);
        }
        let proposed = if draft.writes() || self.tracker.answered.or(self.tracker.waiting) != all {
            draft.propose(ballot, self.newest.held.record.take(), &mut self.batch)
        } else if self.tracker.waiting.is_empty() {
            // No replica has or will get an unfinished round above this record, so it keeps its version.
            std::mem::take(&mut self.newest.held)
        } else {
            let has_programs = self.batch.iter().any(|waiter| waiter.change.program().is_some());
            self.waiting_draft = has_programs.then(|| Box::new(draft));
            return self.wait(step, self.round_max(step) / 2);
        };
        // A put that only a minority sent may be older than one that a replica acknowledged after its promise.
        if is_confirmed {
            return self.propose(step, ballot, proposed, None);
        }
        self.read(step, Phase::Confirming { ballot, proposed }, FullIf::UpTo(0));
    }

    fn decide(&mut self, step: &mut Step) {
        crash_point!("change.decided");
        let Phase::Accepting { ref proposed, next, decision_due } = self.phase else {
            unreachable!("a round is decided before its replicas were asked to accept")
        };
        step.phases.deferral.on_decided(step.context.now.mono, decision_due);
        let took = (2 * step.context.now.mono.since(self.tracker.started)).min(self.round_max(step));
        step.phases.round_time = (7 * step.phases.round_time + took) / 8;
        let down = self.plan.quorum.counted().without(self.plan.alive);
        let is_put = |waiter: &Waiter| matches!(waiter.change.kind, ChangeKind::Put(_) | ChangeKind::Part(_));
        let missed =
            if self.batch.iter().any(is_put) { Missed::Write } else { Missed::Change(self.value_bytes()) };
        if let Some(record) = &proposed.record {
            self.batch.iter().for_each(|waiter| waiter.report_if_large(step.context, record.value.as_ref()));
            let (keyspace, token) = (self.plan.bucket.keyspace, self.token);
            let decided = || KeyedRecord { keyspace, token, key: self.key.clone(), record: record.clone() };
            self.tracker.forward(step.context, decided);
            // A majority has accepted the record, so it is final, and a replica may take it without a vote.
            emit_hints(step.context, &mut self.tracker, self.plan.handoff, down, missed, decided);
            self.tracker.forward_unanswered(step.context, decided);
        }
        self.keep_prepared(step, proposed, next);
        self.succeed(step);
    }

    fn succeed(&mut self, step: &mut Step) {
        let is_last = matches!(self.phase, Phase::Reading { .. } | Phase::Accepting { .. });
        assert!(is_last && self.tracker.is_met(), "a change succeeds with a record that no majority holds");
        let held = self.phase.proposed().unwrap_or(&self.newest.held);
        for waiter in &mut self.batch {
            waiter.succeed(step.context, &self.tracker, held.record.as_ref());
        }
        self.batch.clear();
        self.failures = (0, None);
        if !self.queue.is_empty() && self.may_go_on_directly(step.context) {
            for waiter in self.queue.drain(..) {
                let change = Box::new(waiter.withdraw(step.context));
                step.context.out.push(Effect::Direct(change));
            }
        }
        self.begin(step);
    }

    /// Whether the queued requests need no round. Otherwise a busy key that has needed one round would keep using rounds.
    fn may_go_on_directly(&self, Context { now, shared, .. }: &Context) -> bool {
        let can_run = |waiter: &Waiter| waiter.is_new() && waiter.delay(now.mono, &shared.programs).is_none();
        shared.topology.members().len() == 1
            && has_only_copy(shared, self.plan.bucket)
            && self.value_bytes() <= BUSY_VALUE_BYTES_MAX
            && self.queue.iter().all(can_run)
    }

    fn fail(&mut self, context: &mut Context, why: &Failure) {
        self.batch.drain(..).for_each(|mut waiter| waiter.fail(context, &self.tracker, why));
    }
}
