//! The blocking commands that have found nothing, in the order in which they first did.
//!
//! A waiter is *woken* by queueing its command again. Those that compete for the elements of a key form a line, of which an
//! announcement wakes only the first. Each that succeeds wakes two more, so a burst reaches all waiters within a few commits, and
//! a single element costs few attempts. The first of each line also tries every second, because announcements can be lost.
//!
//! A pop whose keys all have lines joins them without an attempt. Otherwise the idle workers of the nearest node would find each
//! element before it is announced to anybody else. Such a pop is *confirmed* when one with the same keys, woken later, finds
//! nothing. If its timeout comes first, it is woken itself.
//!
//! Invariant: a command times out only after an attempt or a peek that was queued after its arrival has found nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Mono, Refusal, mutant};
use quorate_wire::{Blocked, Reply, Work, WorkResult};

use super::SenderEffect;
use super::peeks::Peeks;
use super::request::{Request, Wait};
use crate::access::{error_of_blocked, replied};

const RETRY_EVERY: Duration = Duration::from_secs(1);

/// Who takes turns in waiting for a key: a group, or the one waiter with this place.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Line {
    Group(Bytes),
    Alone(u64),
}

/// The line in which all pops of a key wait.
static POPS: Line = Line::Group(Bytes::new());

impl Wait {
    fn line(&self) -> Line {
        self.blocked.group.clone().map_or(Line::Alone(self.place), Line::Group)
    }
}

#[derive(Debug)]
pub(super) struct Waiters<Ticket> {
    by_place: BTreeMap<u64, Request<Ticket>>,
    /// The places in each line of each key. None of these is empty.
    lines: BTreeMap<Bytes, BTreeMap<Line, BTreeSet<u64>>>,
    timeouts: BTreeSet<(Mono, u64)>,
    by_connection: BTreeSet<(u64, u64)>,
    /// The keys and places of the pops that are not confirmed.
    unconfirmed: BTreeSet<(Vec<Bytes>, u64)>,
    last_place: u64,
    retry_at: Mono,
    pub(super) peeks: Peeks,
}

impl<Ticket> Default for Waiters<Ticket> {
    fn default() -> Self {
        let (by_place, lines, timeouts, by_connection, unconfirmed, peeks) = Default::default();
        Waiters {
            by_place,
            lines,
            timeouts,
            by_connection,
            unconfirmed,
            last_place: 0,
            retry_at: Mono(0),
            peeks,
        }
    }
}

impl<Ticket> Waiters<Ticket> {
    pub(super) fn count(&self) -> usize {
        self.by_place.len()
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        let retry = (!self.by_place.is_empty()).then_some(self.retry_at);
        retry.into_iter().chain(self.timeouts.first().map(|(at, _)| *at)).min()
    }

    /// Whether `request` is a pop that would find elements only if those who wait here find them first.
    pub(super) fn can_join(&self, request: &Request<Ticket>) -> bool {
        let has_line = |key: &Bytes| self.lines.get(key).is_some_and(|lines| lines.contains_key(&POPS));
        request.pop.as_ref().is_some_and(|pop| pop.keys.iter().all(has_line))
    }

    /// Lets a pop wait without an attempt.
    pub(super) fn join(&mut self, now: Mono, mut request: Request<Ticket>) {
        let blocked = request.pop.clone().expect("only a pop can join");
        request.wait = Some(Box::new(self.new_wait(now, blocked)));
        self.insert(now, request);
    }

    /// Answers a request that has left the queue, or keeps it as a waiter.
    pub(super) fn on_result(
        &mut self,
        now: Mono,
        mut request: Request<Ticket>,
        result: WorkResult,
        woken: &mut Vec<Request<Ticket>>,
        out: &mut Vec<SenderEffect<Ticket>>,
    ) {
        let has_waited = request.wait.as_ref().is_some_and(|wait| wait.is_confirmed);
        let found_nothing = match result {
            _ if let Some(error) = error_of_blocked(&result) => {
                if let Some(wait) = &request.wait {
                    self.wake_followers(wait, woken);
                }
                if !has_waited {
                    return request.answer(error, out);
                }
                true
            }
            WorkResult::Blocked(blocked) => {
                self.on_blocked(now, &mut request, blocked);
                true
            }
            WorkResult::Refused(why)
                if !request.reports_failure(now)
                    && !matches!(
                        why,
                        Refusal::DiskFull | Refusal::MemoryFull | Refusal::QuotaReached { .. }
                    ) =>
            {
                false
            }
            WorkResult::Unavailable { .. } | WorkResult::Forgotten if !request.reports_failure(now) => false,
            result => {
                mutant!(serial::WakeLost => return request.answer(result, out));
                if let Some(wait) = &request.wait {
                    self.wake_next(wait, 2, woken);
                }
                return request.answer(result, out);
            }
        };
        if request.may_block() && request.is_open() {
            return self.insert(now, request);
        }
        if !found_nothing && let Some(wait) = &request.wait {
            self.wake_next(wait, 1, woken);
        }
        time_out(request, out);
    }

    /// `request` has found nothing.
    fn on_blocked(&mut self, now: Mono, request: &mut Request<Ticket>, mut blocked: Box<Blocked>) {
        if let (Some(retry), Work::Program(program), None) =
            (blocked.retry.take(), &mut request.work, &request.wait)
        {
            Arc::make_mut(program).instructions = vec![retry];
        }
        let wait = request.wait.get_or_insert_with(|| Box::new(self.new_wait(now, blocked)));
        wait.is_confirmed = true;
        let Some(pop) = request.pop.as_ref().filter(|_| !self.unconfirmed.is_empty()) else { return };
        // The keys were all absent at one moment after these pops, and all earlier commands of their clients, had arrived.
        let earlier = (pop.keys.clone(), 0)..=(pop.keys.clone(), wait.woken_after);
        for (_, place) in self.unconfirmed.extract_if(earlier, |_| true) {
            let waiter = self.by_place.get_mut(&place).and_then(|waiter| waiter.wait.as_mut());
            waiter.expect("each unconfirmed pop waits").is_confirmed = true;
        }
    }

    fn new_wait(&mut self, now: Mono, blocked: Box<Blocked>) -> Wait {
        let until = (blocked.timeout_ms > 0).then(|| now + Duration::from_millis(blocked.timeout_ms));
        self.last_place += 1;
        let place = self.last_place;
        Wait { place, until, blocked, is_confirmed: false, woken_after: 0, versions: None }
    }

    /// Wakes the first waiter of each line of `key`, which was written.
    pub(super) fn wake(&mut self, key: &[u8], woken: &mut Vec<Request<Ticket>>) {
        let lines = self.lines.get(key).into_iter().flat_map(BTreeMap::values);
        let places: Vec<u64> = lines.filter_map(BTreeSet::first).copied().collect();
        self.wake_to_run(places, woken);
    }

    /// Wakes the first `count` waiters of the lines in which `wait` has stood.
    fn wake_next(&mut self, wait: &Wait, count: usize, woken: &mut Vec<Request<Ticket>>) {
        let lines = wait.blocked.keys.iter().filter_map(|key| self.lines.get(key)?.get(&wait.line()));
        let places: Vec<u64> = lines.flat_map(|line| line.iter().take(count).copied()).collect();
        self.wake_to_run(places, woken);
    }

    /// Wakes the waiter behind `wait` in each of its lines, because a key has another type. That one may want this type, or may have
    /// joined without an attempt and must get the error.
    fn wake_followers(&mut self, wait: &Wait, woken: &mut Vec<Request<Ticket>>) {
        let lines = wait.blocked.keys.iter().filter_map(|key| self.lines.get(key)?.get(&wait.line()));
        let places: Vec<u64> = lines.filter_map(|line| line.range(wait.place..).next().copied()).collect();
        self.wake_to_run(places, woken);
    }

    fn wake_to_run(&mut self, places: Vec<u64>, woken: &mut Vec<Request<Ticket>>) {
        for mut request in places.into_iter().filter_map(|place| self.remove(place)) {
            request.must_run = true;
            woken.push(request);
        }
    }

    pub(super) fn poll(
        &mut self,
        now: Mono,
        woken: &mut Vec<Request<Ticket>>,
        out: &mut Vec<SenderEffect<Ticket>>,
    ) {
        while let Some(&(_, place)) = self.timeouts.first().filter(|(at, _)| *at <= now) {
            let request = self.remove(place).expect("each timeout has its waiter");
            if request.wait.as_ref().is_some_and(|wait| wait.is_confirmed) {
                time_out(request, out);
            } else {
                woken.push(request);
            }
        }
        if self.retry_at <= now {
            self.retry_at = now + RETRY_EVERY;
            mutant!(serial::WakeLost => return);
            let firsts = self.lines.values().flat_map(BTreeMap::values).filter_map(BTreeSet::first);
            let places: BTreeSet<u64> = firsts.copied().collect();
            woken.extend(places.into_iter().filter_map(|place| self.remove(place)));
        }
    }

    /// Calls `stop` for the waiters of `connection`, or for all. Those that it abandons end, and the others are woken.
    pub(super) fn unblock(
        &mut self,
        connection: Option<u64>,
        stop: impl Fn(&mut Request<Ticket>),
        woken: &mut Vec<Request<Ticket>>,
        out: &mut Vec<SenderEffect<Ticket>>,
    ) {
        let (first, last) = connection.map_or((0, u64::MAX), |connection| (connection, connection));
        let places: Vec<u64> =
            self.by_connection.range((first, 0)..=(last, u64::MAX)).map(|(_, place)| *place).collect();
        for mut request in places.into_iter().filter_map(|place| self.remove(place)) {
            stop(&mut request);
            if request.is_abandoned() {
                time_out(request, out);
            } else {
                woken.push(request);
            }
        }
    }

    fn insert(&mut self, now: Mono, mut request: Request<Ticket>) {
        request.must_run = false;
        let wait = request.wait.as_ref().expect("a waiter has a place");
        if self.by_place.is_empty() {
            self.retry_at = now + RETRY_EVERY;
        }
        for key in &wait.blocked.keys {
            self.lines.entry(key.clone()).or_default().entry(wait.line()).or_default().insert(wait.place);
        }
        self.timeouts.extend(wait.until.map(|until| (until, wait.place)));
        if !wait.is_confirmed {
            self.unconfirmed.insert((wait.blocked.keys.clone(), wait.place));
        }
        self.by_connection.insert((request.connection, wait.place));
        self.by_place.insert(wait.place, request);
    }

    fn remove(&mut self, place: u64) -> Option<Request<Ticket>> {
        let mut request = self.by_place.remove(&place)?;
        let wait = request.wait.as_mut().expect("a waiter has a place");
        wait.woken_after = self.last_place;
        for key in &wait.blocked.keys {
            let Some(lines) = self.lines.get_mut(key) else { continue };
            if lines.get_mut(&wait.line()).is_some_and(|line| line.remove(&place) && line.is_empty()) {
                lines.remove(&wait.line());
            }
            if lines.is_empty() {
                self.lines.remove(key);
            }
        }
        if let Some(until) = wait.until {
            self.timeouts.remove(&(until, place));
        }
        if !wait.is_confirmed {
            self.unconfirmed.remove(&(wait.blocked.keys.clone(), place));
        }
        self.by_connection.remove(&(request.connection, place));
        Some(request)
    }
}

fn time_out<Ticket>(mut request: Request<Ticket>, out: &mut Vec<SenderEffect<Ticket>>) {
    let is_confirmed = request.wait.as_ref().is_some_and(|wait| wait.is_confirmed);
    assert!(is_confirmed || request.is_abandoned(), "a command times out although it may find something");
    let reply = request.wait.take().map_or(Reply::NullArray, |wait| wait.blocked.reply);
    request.answer(replied(reply), out);
}
