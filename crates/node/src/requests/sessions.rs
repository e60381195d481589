//! Client sessions: a duplicate of a write is answered again instead of being executed again.
//!
//! A client numbers its requests, and the shard keeps the answers to the latest ones. For example, the answer to increment
//! 7 is lost with its connection. The client sends number 7 again and gets the stored answer, so the counter rises once.
//!
//! Invariants:
//! - at most one write per session and request number is in flight here;
//! - a number more than [`session_numbers`](crate::ShardLimits) behind the newest is dropped unanswered: whether it
//!   was executed is unknown. A new write that the shard itself holds back is exempt;
//! - writes that were refused before anything was sent, or found too few live replicas, are forgotten: the client may
//!   retry them under the same number;
//! - a retry that carries a version is executed again unless it was written or decided; the same version makes that harmless.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use quorate_coordinator::Origin;
use quorate_types::{Limit, Mono, Receipt, Refusal, SessionId, Version, WriteOutcome, mutant};
use quorate_wire::{Changed, CommandResult, FailedIn, Failure, Response, ResponseBody};

use crate::context::Context;

/// What to do with an incoming write.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// New: execute it, then call [`Sessions::settle`].
    Execute,
    /// In flight: one answer will follow.
    InFlight,
    /// Answered before: send the same answer.
    Answered(Box<Response>),
    /// Too old: drop it.
    TooOld,
}

#[derive(Debug, Default)]
enum Slot {
    #[default]
    Vacant,
    InFlight {
        /// The connection of the newest duplicate, which gets the answer.
        connection: u64,
    },
    Done(Result<WriteOutcome, Refusal>, Option<Box<Receipt>>),
    Answered(Box<Response>),
}

#[derive(Debug)]
struct Session {
    first: u64,
    slots: VecDeque<Slot>,
    in_flight: usize,
    used: Mono,
    forget_at: Option<Mono>,
}

/// The answer to a duplicate of a change. Many results and large values are not kept.
fn kept(changed: &Changed) -> Changed {
    let is_large =
        |result: &CommandResult| matches!(result, CommandResult::Value(Some(value)) if value.len() > 256);
    let copied = |result: &CommandResult| match result {
        CommandResult::Value(value) => {
            CommandResult::Value(value.as_deref().map(bytes::Bytes::copy_from_slice))
        }
        other => other.clone(),
    };
    if changed.results.len() <= 4 && !changed.results.iter().any(is_large) {
        return Changed { results: changed.results.iter().map(copied).collect(), ..*changed };
    }
    let number = changed.results.iter().find(|result| matches!(result, CommandResult::Integer(_)));
    Changed { results: number.cloned().into_iter().collect(), is_repeated: true, ..*changed }
}

/// The sessions of one shard.
#[derive(Debug)]
pub(crate) struct Sessions {
    known: BTreeMap<SessionId, Session>,
    slots: usize,
    numbers: usize,
    slots_max: usize,
    grace: Duration,
    /// No session expires before this time.
    next_forget: Option<Mono>,
    /// The held writes that were new at their arrival, and of which no copy has been admitted since.
    reserved: BTreeSet<(SessionId, u64)>,
}

impl Sessions {
    pub(crate) fn new(numbers: usize, slots_max: usize, grace: Duration) -> Sessions {
        let numbers = numbers.max(1);
        let (known, reserved) = Default::default();
        Sessions { known, slots: 0, numbers, slots_max, grace, next_forget: None, reserved }
    }

    /// Request numbers remembered over all sessions.
    pub(crate) fn slots(&self) -> usize {
        self.slots
    }

    /// A write of `origin` arrived; `version` if it is a retry with one.
    pub(crate) fn admit(&mut self, now: Mono, origin: Origin, version: Option<Version>) -> Admission {
        let number = origin.number;
        let session = self.known.entry(origin.session).or_insert_with(|| Session::new(number, now));
        session.used = now;
        session.forget_at = None;
        let before = session.slots.len();
        let admission = session.admit(origin, version, self.numbers);
        self.slots = self.slots + session.slots.len() - before;
        if self.slots > self.slots_max {
            self.evict_idlest(origin.session);
        }
        // Only one copy finds the reservation, so the write still runs at most once.
        if !self.reserved.is_empty() && self.release(origin) && admission == Admission::TooOld {
            return Admission::Execute;
        }
        admission
    }

    /// A write is held while later ones of its session go on. If it is new, no number of later ones makes it too old.
    pub(crate) fn reserve(&mut self, origin: Origin) {
        let is_new = self.known.get_mut(&origin.session).is_none_or(|session| {
            origin.number >= session.first && matches!(session.at(origin.number), None | Some(Slot::Vacant))
        });
        if is_new && origin.session != SessionId::NONE {
            self.reserved.insert((origin.session, origin.number));
        }
    }

    /// No write is held any more. Reservations may be left, because not every kind of write asks for admission.
    pub(crate) fn release_all(&mut self) {
        self.reserved.clear();
    }

    /// Ends the reservation of a write. Returns whether it had one.
    #[cold]
    fn release(&mut self, origin: Origin) -> bool {
        self.reserved.remove(&(origin.session, origin.number))
    }

    /// A write is answered. Updates the connection that the answer goes to.
    pub(crate) fn settle(&mut self, origin: &mut Origin, response: &Response) {
        let Some(session) = self.known.get_mut(&origin.session) else { return };
        let Some(slot) = session.at(origin.number) else { return };
        let Slot::InFlight { connection } = *slot else { return };
        origin.connection = connection;
        *slot = match &response.body {
            ResponseBody::Write(outcome) => Slot::Done(Ok(outcome.clone()), response.receipt.clone()),
            ResponseBody::Failed(FailedIn::Write, Failure::Refused(why)) => {
                Slot::Done(Err(why.clone()), response.receipt.clone())
            }
            ResponseBody::Changed(changed) => Slot::Answered(Box::new(Response {
                body: ResponseBody::Changed(Box::new(kept(changed))),
                receipt: response.receipt.clone(),
                ..*response
            })),
            ResponseBody::SiblingWritten { .. } => Slot::Answered(Box::new(response.clone())),
            _ => Slot::Vacant,
        };
        session.in_flight = session.in_flight.checked_sub(1).expect("each write in flight is counted");
    }

    /// The session's connection was closed.
    pub(crate) fn on_closed(&mut self, now: Mono, session: SessionId) {
        let at = now + self.grace;
        if let Some(session) = self.known.get_mut(&session) {
            session.forget_at = Some(at);
            self.next_forget = Some(self.next_forget.map_or(at, |next| next.min(at)));
        }
    }

    /// Forgets sessions whose grace is over.
    pub(crate) fn on_tick(&mut self, now: Mono) {
        if self.next_forget.is_none_or(|at| at > now) {
            return;
        }
        let slots = &mut self.slots;
        self.known.retain(|_, session| {
            let keep = session.in_flight > 0 || session.forget_at.is_none_or(|at| at > now);
            if !keep {
                *slots -= session.slots.len();
            }
            keep
        });
        // A session with a write in flight is checked again after another grace.
        let again = now + self.grace;
        let due = self.known.values().filter_map(|session| session.forget_at);
        self.next_forget = due.map(|at| if at > now { at } else { again }).min();
    }

    /// When [`Sessions::on_tick`] is due.
    pub(crate) fn next_timer(&self) -> Option<Mono> {
        self.next_forget
    }

    /// Sessions remembered.
    pub(crate) fn len(&self) -> usize {
        self.known.len()
    }

    fn evict_idlest(&mut self, but: SessionId) {
        let idle = |(id, s): &(&SessionId, &Session)| **id != but && s.in_flight == 0;
        let quietest = self.known.iter().filter(idle).min_by_key(|&(&id, s)| (s.used, id));
        if let Some(id) = quietest.map(|(&id, _)| id) {
            let gone = self.known.remove(&id).expect("it was found just now");
            self.slots -= gone.slots.len();
        }
    }

    /// Answers or drops a write that its session has seen before. Returns whether it is new, and must be executed.
    pub(crate) fn deduplicate(&mut self, cx: &mut Context, origin: Origin, version: Option<Version>) -> bool {
        mutant!(DuplicateRestamped => return true);
        let admission = match origin.session {
            SessionId::NONE => Admission::Execute,
            _ => self.admit(cx.now.mono, origin, version),
        };
        match admission {
            Admission::Execute => return true,
            Admission::InFlight => {
                cx.counters.duplicates_in_flight += 1;
                cx.report.drop_duplicate(origin, cx.out);
            }
            Admission::TooOld => {
                cx.counters.duplicates_too_old += 1;
                cx.report.drop_duplicate(origin, cx.out);
            }
            Admission::Answered(response) => {
                cx.counters.duplicates_answered += 1;
                cx.report.send_response(origin, *response, cx.out);
            }
        }
        false
    }

    /// Refuses a request; nothing of it was sent.
    pub(crate) fn refuse(&mut self, cx: &mut Context, origin: Origin, refusal: Refusal) {
        cx.counters.requests_refused += 1;
        self.release(origin);
        match refusal {
            Refusal::ValueTooLarge { .. } => cx.counters.hits.add(Limit::ValueBytes),
            Refusal::KeyLength { .. } => cx.counters.hits.add(Limit::KeyBytes),
            _ => {}
        }
        self.respond(cx, origin, ResponseBody::refused(refusal));
    }

    /// Answers a write or truncation, and remembers the answer for duplicates.
    pub(crate) fn respond(&mut self, cx: &mut Context, origin: Origin, body: ResponseBody) {
        self.send(cx, origin, Response { number: origin.number, body, receipt: None });
    }

    pub(super) fn send(&mut self, cx: &mut Context, mut origin: Origin, response: Response) {
        self.settle(&mut origin, &response);
        cx.report.send_response(origin, response, cx.out);
    }
}

impl Session {
    fn new(number: u64, now: Mono) -> Session {
        // Earlier numbers may still arrive slightly out of order.
        Session {
            first: number.saturating_sub(64),
            slots: VecDeque::new(),
            in_flight: 0,
            used: now,
            forget_at: None,
        }
    }

    fn at(&mut self, number: u64) -> Option<&mut Slot> {
        self.slots.get_mut(usize::try_from(number.checked_sub(self.first)?).ok()?)
    }

    fn admit(&mut self, origin: Origin, version: Option<Version>, numbers: usize) -> Admission {
        if origin.number == u64::MAX {
            return Admission::TooOld; // no number may come behind it
        }
        self.reach(origin.number, numbers);
        let Some(slot) = self.at(origin.number) else { return Admission::TooOld };
        match slot {
            Slot::InFlight { connection } => {
                *connection = origin.connection;
                return Admission::InFlight;
            }
            // A retry with a version runs again, unless it was written.
            Slot::Done(outcome, receipt)
                if version.is_none() || matches!(outcome, Ok(WriteOutcome::Written { .. })) =>
            {
                let body = match outcome.clone() {
                    Ok(outcome) => ResponseBody::Write(outcome),
                    Err(why) => ResponseBody::Failed(FailedIn::Write, Failure::Refused(why)),
                };
                let response = Response { number: origin.number, body, receipt: receipt.clone() };
                return Admission::Answered(Box::new(response));
            }
            Slot::Answered(response) => return Admission::Answered(response.clone()),
            Slot::Vacant | Slot::Done(..) => {}
        }
        *slot = Slot::InFlight { connection: origin.connection };
        self.in_flight += 1;
        Admission::Execute
    }

    /// Makes a slot for `number` and forgets those `numbers` behind it.
    fn reach(&mut self, number: u64, numbers: usize) {
        let end = self.first + self.slots.len() as u64;
        if number < end {
            return;
        }
        let first = (number + 1).saturating_sub(numbers as u64).max(self.first);
        let gone = (first - self.first).min(self.slots.len() as u64) as usize;
        let lost = self.slots.drain(..gone).filter(|slot| matches!(slot, Slot::InFlight { .. })).count();
        self.in_flight -= lost;
        self.first = first;
        self.slots.resize_with((number + 1 - first) as usize, Slot::default);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_coordinator::Tag;
    use quorate_types::{NodeId, Refusal, Timestamp};

    fn sessions() -> Sessions {
        Sessions::new(8, 1_000, Duration::from_mins(1))
    }

    fn origin(session: u64, number: u64) -> Origin {
        Origin { connection: 1, session: SessionId(session), number, tag: Tag::default() }
    }

    fn version() -> Version {
        Version::new(Timestamp(9), NodeId(1))
    }

    fn answer(number: u64, outcome: WriteOutcome) -> Response {
        Response { number, body: ResponseBody::Write(outcome), receipt: None }
    }

    fn written() -> WriteOutcome {
        WriteOutcome::Written { version: version(), expires_at_ms: None, acked: 2, required: 2 }
    }

    fn indeterminate() -> WriteOutcome {
        WriteOutcome::Indeterminate { acked: 1, required: 2, version: Some(version()), expires_at_ms: None }
    }

    fn admit(sessions: &mut Sessions, number: u64) -> Admission {
        sessions.admit(Mono(number), origin(1, number), None)
    }

    #[test]
    fn a_held_write_runs_once_however_old_it_becomes_unless_it_had_run_before() {
        let mut sessions = sessions();
        assert_eq!(admit(&mut sessions, 1), Admission::Execute);
        for number in [1, 2, 2] {
            sessions.reserve(origin(1, number));
        }
        assert_eq!(admit(&mut sessions, 100), Admission::Execute);
        sessions.reserve(origin(1, 3));
        let executes = [1, 2, 2, 3].map(|number| admit(&mut sessions, number) == Admission::Execute);
        assert_eq!(executes, [false, true, false, false]);
    }

    #[test]
    fn a_duplicate_in_flight_is_dropped_and_one_that_was_answered_is_answered_alike() {
        let mut sessions = sessions();
        assert_eq!(admit(&mut sessions, 5), Admission::Execute);
        assert_eq!(admit(&mut sessions, 5), Admission::InFlight);
        sessions.settle(&mut origin(1, 5), &answer(5, written()));
        assert_eq!(admit(&mut sessions, 5), Admission::Answered(Box::new(answer(5, written()))));
        assert_eq!(sessions.admit(Mono(9), origin(2, 5), None), Admission::Execute, "another session");
    }

    #[test]
    fn a_retry_with_its_version_is_executed_again_unless_it_was_written() {
        let mut sessions = sessions();
        admit(&mut sessions, 1);
        sessions.settle(&mut origin(1, 1), &answer(1, indeterminate()));
        assert_eq!(admit(&mut sessions, 1), Admission::Answered(Box::new(answer(1, indeterminate()))));
        assert_eq!(sessions.admit(Mono(1), origin(1, 1), Some(version())), Admission::Execute);
        sessions.settle(&mut origin(1, 1), &answer(1, written()));
        let again = sessions.admit(Mono(1), origin(1, 1), Some(version()));
        assert_eq!(again, Admission::Answered(Box::new(answer(1, written()))));
    }

    #[test]
    fn what_was_refused_before_anything_was_sent_may_be_tried_again() {
        let mut sessions = sessions();
        let refused =
            Response { number: 1, body: ResponseBody::refused(Refusal::ShuttingDown), receipt: None };
        let body = ResponseBody::Failed(FailedIn::Write, Failure::Unavailable { required: 2, alive: 1 });
        for answer in [refused, Response { number: 1, body, receipt: None }] {
            assert_eq!(admit(&mut sessions, 1), Admission::Execute);
            sessions.settle(&mut origin(1, 1), &answer);
        }
        assert_eq!(admit(&mut sessions, 1), Admission::Execute);
    }

    #[test]
    fn the_window_slides_and_what_lies_behind_it_is_too_old() {
        let mut sessions = sessions();
        admit(&mut sessions, 100);
        assert_eq!(admit(&mut sessions, 99), Admission::Execute, "slightly out of order");
        assert_eq!(admit(&mut sessions, 107), Admission::Execute);
        assert_eq!(admit(&mut sessions, 99), Admission::TooOld);
        assert_eq!(admit(&mut sessions, 100), Admission::InFlight);
        assert_eq!(admit(&mut sessions, u64::MAX - 1), Admission::Execute, "a huge gap costs nothing");
        assert_eq!(sessions.slots, 8);
        sessions.on_closed(Mono(0), SessionId(1));
        sessions.on_tick(Mono(u64::MAX));
        assert_eq!(sessions.len(), 1, "one write is in flight");
    }

    #[test]
    fn the_answer_goes_to_the_connection_that_asked_last() {
        let mut sessions = sessions();
        admit(&mut sessions, 1);
        sessions.admit(Mono(2), Origin { connection: 9, ..origin(1, 1) }, None);
        let mut to = origin(1, 1);
        sessions.settle(&mut to, &answer(1, written()));
        assert_eq!(to.connection, 9);
    }

    #[test]
    fn a_closed_session_is_forgotten_after_its_grace_and_the_quietest_when_there_are_too_many() {
        let mut sessions = Sessions::new(8, 16, Duration::from_nanos(60));
        admit(&mut sessions, 1);
        sessions.settle(&mut origin(1, 1), &answer(1, written()));
        sessions.on_closed(Mono(100), SessionId(1));
        assert_eq!(sessions.next_timer(), Some(Mono(160)));
        sessions.on_tick(Mono(159));
        assert_eq!(sessions.len(), 1);
        sessions.on_tick(Mono(160));
        assert_eq!((sessions.len(), sessions.slots), (0, 0));
        for session in 1..=4 {
            sessions.admit(Mono(session), origin(session, 7), None);
            sessions.settle(&mut origin(session, 7), &answer(7, written()));
        }
        assert_eq!(sessions.len(), 2, "two sessions of eight slots");
        let oldest = sessions.admit(Mono(9), origin(1, 7), None);
        assert_eq!(oldest, Admission::Execute, "it was forgotten");
    }
}
