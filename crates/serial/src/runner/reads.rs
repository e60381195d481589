//! Reads the keys that a run has guessed, and those that it will probably need next.
//!
//! All reads end before their run does, so no answer can replace a newer state in the cache.
//!
//! The size of a value is unknown until it is read. So the number of concurrent reads grows with each small value, and shrinks
//! after a large one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{Allowance, Stored, listed_prefix};
use quorate_types::{KeyspaceId, Mono, Now, ReadOutcome, Refusal, Timestamp, mutant};
use quorate_wire::WorkResult;
use quorate_wire::internal::ResponseBody;

use super::cache::cached_bytes;
use super::host::Tickets;
use super::listing::Listing;
use super::view::View;
use super::{Context, RunnerEffect};
use crate::access::{Access, stored};

const WINDOW_MIN: usize = 4;
const WINDOW_MAX: usize = 128;
/// The window aims at this many bytes in flight.
const WINDOW_BYTES: usize = 4 << 20;
/// A small run that has read this much goes on with its first request alone. It is a little more than one request may read.
const RUN_BYTES_MAX: usize = 40 << 20;
const AHEAD_BYTES_MAX: usize = 1 << 20;
/// A read that an overloaded or starting shard has refused is tried again after this time, a limited number of times in a row.
const RETRY_AFTER: Duration = Duration::from_millis(20);
const RETRIES_MAX: u32 = 25;
/// The prefixes that one scan looks for. The others, and those for another token, are guessed again.
const PREFIXES_MAX: usize = 256;

/// The records that a run asks for.
#[derive(Debug)]
pub(super) struct Wanted {
    /// Those that it has taken for absent, in the order of its requests.
    pub(super) guessed: Vec<Bytes>,
    /// Those on which no result rests, so that it does no harm if they can't be read.
    pub(super) ahead: Vec<Bytes>,
}

#[derive(Debug, Default)]
pub(super) struct Reads {
    unsent: VecDeque<Bytes>,
    sent: BTreeMap<u64, Bytes>,
    /// The keys to read ahead. They wait for the guessed ones, whose sizes are the best estimate of their own.
    ahead: Vec<Bytes>,
    /// While it reads ahead: how many further bytes may arrive.
    ahead_bytes_left: Option<usize>,
    /// The keys that were sent since these reads began. Several requests may have guessed one key.
    asked: BTreeSet<Bytes>,
    /// The scan for the guesses that stand for all keys with a prefix.
    listing: Option<Listing>,
    window: usize,
    /// What the current run has read, and what it had before these reads began.
    run_bytes: (usize, usize),
    retry_at: Option<Mono>,
    retries: u32,
    /// The keys whose reads have timed out once in this run.
    timed_out: BTreeSet<Bytes>,
    allowance: Option<Allowance>,
}

impl Reads {
    pub(super) fn on_new_run(&mut self, allowance: Option<Allowance>) {
        (self.run_bytes, self.retries, self.allowance) = ((0, 0), 0, allowance);
        self.timed_out.clear();
    }

    /// Begins to read, in the order of the guesses, so that the first request is served first.
    pub(super) fn begin(&mut self, keyspace: KeyspaceId, wanted: Wanted) {
        let (mut prefixes, mut start) = (BTreeMap::new(), None);
        for key in wanted.guessed {
            match listed_prefix(&key) {
                Some((from, prefix))
                    if prefixes.len() < PREFIXES_MAX && *start.get_or_insert(from) == from =>
                {
                    prefixes.insert(key, prefix);
                }
                Some(_) => {}
                None => self.unsent.push_back(key),
            }
        }
        (self.ahead, self.ahead_bytes_left) = (wanted.ahead, None);
        self.listing = start
            .and_then(|from| Listing::new(keyspace, from, prefixes.into_iter().collect(), self.allowance));
        self.run_bytes.1 = self.run_bytes.0;
    }

    /// Sends what the window allows. Returns whether the reads have ended.
    pub(super) fn poll(&mut self, cx: &Context, tickets: &mut Tickets, out: &mut Vec<RunnerEffect>) -> bool {
        let (now, window_max) = (cx.now.mono, if cx.has_large_values { WINDOW_MAX / 16 } else { WINDOW_MAX });
        self.retry_at.take_if(|at| *at <= now);
        // A small run may have read for other requests before, which must not keep its first one from ending.
        let earlier_bytes = if self.allowance.is_some() { 0 } else { self.run_bytes.1 };
        if self.run_bytes.0 - earlier_bytes > self.bytes_max() || self.ahead_bytes_left == Some(0) {
            (self.unsent, self.ahead) = Default::default();
        } else if self.unsent.is_empty() && self.sent.is_empty() && !self.ahead.is_empty() {
            (self.unsent, self.ahead_bytes_left) =
                (std::mem::take(&mut self.ahead).into(), Some(AHEAD_BYTES_MAX));
        }
        while self.retry_at.is_none()
            && self.sent.len() < self.window.clamp(WINDOW_MIN, window_max)
            && let Some(key) = self.unsent.pop_front()
        {
            if self.asked.insert(key.clone()) {
                self.sent.insert(tickets.ask(Access::Read(key.clone()), out), key);
            }
        }
        let have_ended = self.unsent.is_empty() && self.sent.is_empty() && self.listing.is_none();
        if have_ended {
            (self.unsent, self.ahead, self.asked) = Default::default();
        }
        have_ended
    }

    /// Continues the scan, and puts what it has found into `view` at its end. Returns the guesses for which it has failed.
    pub(super) fn poll_listing(
        &mut self,
        flushed: Timestamp,
        tickets: &mut Tickets,
        view: &mut View,
        out: &mut Vec<RunnerEffect>,
    ) -> Vec<(Bytes, WorkResult)> {
        let Some(result) = self.listing.as_mut().and_then(|listing| listing.poll(flushed, tickets, out))
        else {
            return Vec::new();
        };
        let Listing { guesses, from, .. } = self.listing.take().expect("it has just ended");
        match result {
            Ok(listed) => view.listings.entry(from).or_default().extend(listed),
            Err(why) => return guesses.into_iter().map(|guess| (guess, why.clone())).collect(),
        }
        Vec::new()
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.retry_at
    }

    fn bytes_max(&self) -> usize {
        self.allowance.map_or(RUN_BYTES_MAX, |allowance| allowance.bytes)
    }

    /// Whether the run has read more than it may keep.
    pub(super) fn are_too_large(&self) -> bool {
        self.run_bytes.0 > self.bytes_max()
    }

    pub(super) fn has(&self, ticket: u64) -> bool {
        self.sent.contains_key(&ticket) || self.listing.as_ref().is_some_and(|listing| listing.has(ticket))
    }

    /// Caches what a read has found, or returns a guessed key and why it can't be read.
    pub(super) fn on_read(
        &mut self,
        now: Now,
        (ticket, body): (u64, ResponseBody),
        view: &mut View,
        flushed: Timestamp,
    ) -> Option<(Bytes, WorkResult)> {
        let Some(key) = self.sent.remove(&ticket) else {
            self.listing.as_mut()?.on_page(ticket, body);
            return None;
        };
        if matches!(body, ResponseBody::Read(ReadOutcome::NotFound { expired: Some(_) })) {
            view.expired_ms = view.expired_ms.max(now.wall_ms);
        }
        mutant!(backlog::ReadAheadFailsRequest => self.ahead_bytes_left = None);
        match stored(body) {
            Ok(state) => {
                let bytes = cached_bytes(&key, &state);
                self.window = (self.window.max(WINDOW_MIN) + 1).min(WINDOW_MAX).min(WINDOW_BYTES / bytes);
                (self.run_bytes.0, self.retries) = (self.run_bytes.0 + bytes, 0);
                self.ahead_bytes_left = self.ahead_bytes_left.map(|left| left.saturating_sub(bytes));
                let mut is_flushed = state.version.is_some_and(|version| version.timestamp <= flushed);
                mutant!(serial::FlushIgnored => is_flushed &= state.value.is_none());
                view.remember(key, if is_flushed { Stored::default() } else { state });
                return None;
            }
            // The others might take as long to fail, and the requests would wait for them.
            Err(_) if self.ahead_bytes_left.is_some() => {
                self.ahead_bytes_left = Some(0);
                return None;
            }
            Err(WorkResult::Refused(why)) if why.cause().is_overload() && self.retries < RETRIES_MAX => {
                self.retries += u32::from(self.retry_at.replace(now.mono + RETRY_AFTER).is_none());
            }
            // One stall of a disk or a process should not fail a command in the middle of a pipeline.
            Err(WorkResult::Refused(Refusal::NewestUnknown { .. })) if self.timed_out.insert(key.clone()) => {
            }
            Err(why) => return Some((key, why)),
        }
        self.asked.remove(&key);
        self.unsent.push_front(key);
        None
    }
}
