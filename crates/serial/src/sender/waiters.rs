//! The blocking commands that have found nothing, in the order in which they first did.
//!
//! A waiter is *woken* by queueing its command again. Those that compete for the elements of a key form a line, of which an
//! announcement wakes only the first. Each that succeeds wakes two more, so a burst reaches all waiters within a few commits, and
//! a single element costs few attempts. The first of each line also tries every second, because announcements can be lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Mono, mutant};
use quorate_wire::{Executed, Output, Work, WorkResult};

use super::SenderEffect;
use super::request::{Request, Wait};

const RETRY_EVERY: Duration = Duration::from_secs(1);

/// Who takes turns in waiting for a key: a group, or the one waiter with this place.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Line {
    Group(Bytes),
    Alone(u64),
}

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
    last_place: u64,
    retry_at: Mono,
}

impl<Ticket> Default for Waiters<Ticket> {
    fn default() -> Self {
        let (by_place, lines, timeouts, by_connection) = Default::default();
        Waiters { by_place, lines, timeouts, by_connection, last_place: 0, retry_at: Mono(0) }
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

    /// Answers a request that has left the queue, or keeps it as a waiter.
    pub(super) fn on_result(
        &mut self,
        now: Mono,
        mut request: Request<Ticket>,
        result: WorkResult,
        woken: &mut Vec<Request<Ticket>>,
        out: &mut Vec<SenderEffect<Ticket>>,
    ) {
        let found_nothing = match (result, &request.wait) {
            (WorkResult::Blocked(mut blocked), None) => {
                if let (Some(retry), Work::Program(program)) = (blocked.retry.take(), &mut request.work) {
                    program.instructions = vec![retry];
                }
                let until = (blocked.timeout_ms > 0).then(|| now + Duration::from_millis(blocked.timeout_ms));
                self.last_place += 1;
                request.wait = Some(Wait { place: self.last_place, until, blocked });
                true
            }
            (WorkResult::Blocked(_), Some(_)) => true,
            // A waiter does not need to hear of a failure that only delays it.
            (WorkResult::Refused(why), Some(_)) if !why.is_disk_full() && !why.is_memory_full() => false,
            (WorkResult::Unavailable { .. } | WorkResult::Forgotten, Some(_)) => false,
            (result, wait) => {
                mutant!(serial::WakeLost => return request.answer(result, out));
                if let Some(wait) = wait {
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

    /// Wakes the first `count` waiters of each line of `key`.
    pub(super) fn wake(&mut self, key: &[u8], count: usize, woken: &mut Vec<Request<Ticket>>) {
        let lines = self.lines.get(key).into_iter().flat_map(BTreeMap::values);
        let places: Vec<u64> = lines.flat_map(|line| line.iter().take(count).copied()).collect();
        woken.extend(places.into_iter().filter_map(|place| self.remove(place)));
    }

    /// The same for the lines in which `wait` has stood.
    fn wake_next(&mut self, wait: &Wait, count: usize, woken: &mut Vec<Request<Ticket>>) {
        let lines = wait.blocked.keys.iter().filter_map(|key| self.lines.get(key)?.get(&wait.line()));
        let places: Vec<u64> = lines.flat_map(|line| line.iter().take(count).copied()).collect();
        woken.extend(places.into_iter().filter_map(|place| self.remove(place)));
    }

    pub(super) fn poll(
        &mut self,
        now: Mono,
        woken: &mut Vec<Request<Ticket>>,
        out: &mut Vec<SenderEffect<Ticket>>,
    ) {
        while let Some(&(_, place)) = self.timeouts.first().filter(|(at, _)| *at <= now) {
            time_out(self.remove(place).expect("each timeout has its waiter"), out);
        }
        if self.retry_at <= now {
            self.retry_at = now + RETRY_EVERY;
            mutant!(serial::WakeLost => return);
            let firsts = self.lines.values().flat_map(BTreeMap::values).filter_map(BTreeSet::first);
            let places: BTreeSet<u64> = firsts.copied().collect();
            woken.extend(places.into_iter().filter_map(|place| self.remove(place)));
        }
    }

    /// Ends the waiters of `connection`, or all.
    pub(super) fn unblock(&mut self, connection: Option<u64>, out: &mut Vec<SenderEffect<Ticket>>) {
        let (first, last) = connection.map_or((0, u64::MAX), |connection| (connection, connection));
        let places: Vec<u64> =
            self.by_connection.range((first, 0)..=(last, u64::MAX)).map(|(_, place)| *place).collect();
        places.into_iter().filter_map(|place| self.remove(place)).for_each(|request| time_out(request, out));
    }

    fn insert(&mut self, now: Mono, request: Request<Ticket>) {
        let wait = request.wait.as_ref().expect("a waiter has found nothing before");
        if self.by_place.is_empty() {
            self.retry_at = now + RETRY_EVERY;
        }
        for key in &wait.blocked.keys {
            self.lines.entry(key.clone()).or_default().entry(wait.line()).or_default().insert(wait.place);
        }
        self.timeouts.extend(wait.until.map(|until| (until, wait.place)));
        self.by_connection.insert((request.connection, wait.place));
        self.by_place.insert(wait.place, request);
    }

    fn remove(&mut self, place: u64) -> Option<Request<Ticket>> {
        let request = self.by_place.remove(&place)?;
        let wait = request.wait.as_ref().expect("a waiter has found nothing before");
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
        self.by_connection.remove(&(request.connection, place));
        Some(request)
    }
}

fn time_out<Ticket>(mut request: Request<Ticket>, out: &mut Vec<SenderEffect<Ticket>>) {
    let replies = request.wait.take().map(|wait| wait.blocked.reply).into_iter().collect();
    let output = Output::Finished { replies, publications: Vec::new() };
    request
        .answer(WorkResult::Executed(Box::new(Executed { output, is_written: false, version: None })), out);
}
