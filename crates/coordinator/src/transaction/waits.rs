//! The reads and changes that have met an intent, and wait for its end.
//!
//! The transaction may have taken effect already, so neither may use the old state. They wait outside the rounds of their key, which
//! the resolution needs, and read the key again from time to time.
//!
//! A read that then finds the intent of another transaction returns its old state: the key had that state, and no intent, at some
//! moment between the two reads. So a read waits for one transaction at most. A change that keeps losing asks for a hold instead.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::intent::TransactionId;
use quorate_types::{KeyspaceId, Level, Mono, Receipt, Record, Refusal, mutant, rarely};
use quorate_wire::{FailedIn, Failure, Hold, Holder};

use crate::answer::ReadEnd;
use crate::client_change::ClientChange;
use crate::context::Context;
use crate::effect::Effect;
use crate::handover::{Blocked, Handover};
use crate::head::{Head, Owner};
use crate::load::Charge;
use crate::request::Liveness;
use crate::slab::{Slab, Slot};

/// How long a hold lasts at most, besides the round trips of an attempt.
const HOLD_MAX: Duration = Duration::from_millis(250);
/// How long a request waits for a coordinator that is alive, besides the round trips of a transaction.
const FINISH_AFTER: Duration = Duration::from_secs(1);
/// The longest time between two reads. Below it, that time is a quarter of the wait so far.
const POLL_MAX: Duration = Duration::from_millis(50);

/// The age of a request that begins now.
pub(super) fn holder(context: &Context, slot: Slot) -> Holder {
    Holder { since_ms: context.now.wall_ms, node: context.shared.config.node, number: slot.0 }
}

/// Asks all nodes to hold `keys`.
pub(super) fn hold(
    context: &mut Context,
    live: &dyn Liveness,
    keyspace: KeyspaceId,
    keys: Vec<Bytes>,
    holder: Holder,
) {
    mutant!(transactions::NoHolds => return);
    context.counters().holds += 1;
    let time_ms = (HOLD_MAX + 4 * context.step_time(live, keyspace)).as_millis() as u32;
    context.out.push(Effect::Hold(Box::new(Hold { keyspace, keys, holder, time_ms })));
}

pub(crate) type Waits = Slab<Wait>;

#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) request: Blocked,
    id: TransactionId,
    /// When it met the intent of `id`.
    since: Mono,
    charge: Charge,
}

/// What the coordinator must start for a request that waits.
pub(crate) struct Poll {
    pub(crate) read: Head,
    /// The transaction that needs a finisher by now.
    pub(crate) abandoned: Option<TransactionId>,
}

impl Waits {
    pub(crate) fn start(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        request: Blocked,
        id: TransactionId,
    ) {
        let charge = context.load().enter(request.bytes());
        let slot = self.insert(Wait { request, id, since: context.now.mono, charge });
        if let Some(Wait { request: Blocked::Change(change), .. }) = self.get_mut(slot) {
            count_attempt(context, live, change, slot);
        }
        context.wake(context.now.mono, slot);
    }

    /// The next read of the request in `slot`, unless its time is over.
    pub(crate) fn on_timer(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        slot: Slot,
    ) -> Option<Poll> {
        let Wait { request, id, since, .. } = self.get(slot)?;
        let (head, waited) = (request.head(), context.now.mono.since(*since));
        if head.deadline <= context.now.mono {
            self.fail(context, slot, ReadEnd::failed(Failure::Refused(Refusal::InTransaction)), None);
            return None;
        }
        // A node that is no member takes requests too, but nobody pings it.
        let coordinator = context.shared.topology.member(id.version.node);
        let is_abandoned = waited >= FINISH_AFTER + 8 * context.step_time(live, head.keyspace)
            || coordinator.is_some_and(|member| !context.shared.is_alive(live, member.node))
            || rarely!("transaction.finished_early");
        let level = if let Blocked::Read(read) = request { read.level } else { Some(Level::Linearizable) };
        let read = Head { owner: Owner::Wait(slot.0), level, needs_value: true, ..head.clone() };
        Some(Poll { read, abandoned: is_abandoned.then_some(*id) })
    }

    /// The read of the request in `slot` has ended.
    pub(crate) fn on_read(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        slot: Slot,
        end: ReadEnd,
        receipt: Option<Box<Receipt>>,
    ) {
        let Some(wait) = self.get_mut(slot) else { return };
        let ReadEnd::Stored(found) = end else { return self.fail(context, slot, end, receipt) };
        let mut id = found.record.as_ref().and_then(Record::intent_id);
        let waited = context.now.mono.since(wait.since);
        mutant!(transactions::GetShowsOldIfUndecided if matches!(wait.request, Blocked::Read(_)) => id = None);
        match (&mut wait.request, id) {
            (_, Some(id)) if id == wait.id => {}
            (Blocked::Change(change), Some(id)) => {
                (wait.id, wait.since) = (id, context.now.mono);
                count_attempt(context, live, change, slot);
            }
            _ => {
                return match self.withdraw(context, slot) {
                    Some(Blocked::Read(read)) => {
                        let end = context.read_end(&read, found.record);
                        context.end_read(read.owner, end, receipt, None);
                    }
                    Some(Blocked::Change(change)) => context.hand_over(Handover::Change(change)),
                    None => {}
                };
            }
        }
        let next = context.now.mono + (waited / 4).min(POLL_MAX);
        context.wake(next.min(wait.request.head().deadline), slot);
    }

    fn withdraw(&mut self, context: &mut Context, slot: Slot) -> Option<Blocked> {
        let mut wait = self.remove(slot)?;
        context.load().withdraw(&mut wait.charge);
        let Head { owner, keyspace, key, .. } = wait.request.head();
        context.report_if_slow(*owner, *keyspace, Some(key));
        Some(wait.request)
    }

    fn fail(&mut self, context: &mut Context, slot: Slot, end: ReadEnd, receipt: Option<Box<Receipt>>) {
        let ReadEnd::Failed(_, mut failure) = end else {
            unreachable!("the read of a wait ends with a stored record")
        };
        let Some(request) = self.withdraw(context, slot) else { return };
        // The last read had too little time, which says nothing about the replicas.
        if request.head().deadline <= context.now.mono || matches!(failure, Failure::TimedOut { .. }) {
            failure = Failure::Refused(Refusal::InTransaction);
        }
        match request {
            Blocked::Read(read) => {
                context.end_read(read.owner, ReadEnd::Failed(FailedIn::Read, failure), receipt, None);
            }
            Blocked::Change(change) => context.hand_over(Handover::Failed(change, failure)),
        }
    }
}

/// `change` has lost against a further transaction.
fn count_attempt(context: &mut Context, live: &dyn Liveness, change: &mut ClientChange, slot: Slot) {
    change.waited.get_or_insert_with(|| Box::new((holder(context, slot), 0))).1 += 1;
    if let Some(holder) = change.holder() {
        hold(context, live, change.head.keyspace, vec![change.head.key.clone()], holder);
    }
}
