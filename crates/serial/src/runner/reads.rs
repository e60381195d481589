//! Reads the keys that a run has guessed, and those that it will probably need next.
//!
//! All reads end before their run does, so no answer can replace a newer state in the cache.
//!
//! The size of a value is unknown until it is read. So the number of concurrent reads grows with each small value, and shrinks
//! after a large one. The [`Room`] of the run bounds what is kept of them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{Allowance, Guess, Need, Stored, listed_pattern};
use quorate_types::{KeyspaceId, Mono, Now, Refusal, Timestamp, mutant};
use quorate_wire::WorkResult;

use super::host::Tickets;
use super::kept::cached_bytes;
use super::listing::{Listing, NameRoom};
use super::room::{Demand, Room};
use super::step::Attempt;
use super::view::View;
use super::{Context, RunnerEffect};
use crate::access::{Access, Accessed, stored};

const WINDOW_MIN: usize = 4;
const WINDOW_MAX: usize = 128;
/// The window aims at this many bytes in flight.
const WINDOW_BYTES: usize = 4 << 20;
const AHEAD_BYTES_MAX: usize = 1 << 20;
/// A read that an overloaded or starting shard has refused is tried again after this time, a limited number of times in a row.
const RETRY_AFTER: Duration = Duration::from_millis(20);
const RETRIES_MAX: u32 = 25;
/// The patterns that one scan looks for. The others, and those for another token, are guessed again.
const PATTERNS_MAX: usize = 256;

/// The records that a run asks for.
#[derive(Debug, Default)]
pub(super) struct Wanted {
    /// Those that it has taken for absent, in the order of its requests.
    pub(super) guessed: Vec<Guess>,
    /// How many of them are of the first request that has guessed.
    first: usize,
    /// Those on which no result rests, so that it does no harm if they can't be read.
    ahead: Vec<Bytes>,
}

impl Wanted {
    /// Adds the records of the next request, and takes those that it suggests.
    pub(super) fn add(&mut self, request: &mut Attempt) {
        if self.guessed.is_empty() {
            self.first = request.guessed.len();
        }
        self.guessed.extend_from_slice(&request.guessed);
        if let Some(details) = &mut request.details {
            self.ahead.append(&mut details.ahead);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Reads {
    unsent: VecDeque<Bytes>,
    /// The keys of the later requests, which are read only while the run has room for them.
    later: VecDeque<Bytes>,
    sent: BTreeMap<u64, Bytes>,
    /// The keys to read ahead. They wait for the guessed ones, whose sizes are the best estimate of their own.
    ahead: Vec<Bytes>,
    /// While it reads ahead: how many further bytes may arrive.
    ahead_bytes_left: Option<usize>,
    /// What is needed of each key. Several requests may have guessed one key.
    demands: BTreeMap<Bytes, Demand>,
    /// The scan for the guesses that stand for all keys that match a pattern.
    listing: Option<Listing>,
    /// Whether the run is the large one of a `KEYS`, which only `keys_listed_max` limits.
    pub(super) is_keys_command: bool,
    window: usize,
    pub(super) room: Room,
    retry_at: Option<Mono>,
    retries: u32,
    /// The keys whose reads have timed out once in this run.
    timed_out: BTreeSet<Bytes>,
}

impl Reads {
    pub(super) fn on_new_run(&mut self, cx: &Context, allowance: Option<Allowance>) {
        self.room.on_new_run(cx, allowance);
        self.retries = 0;
        self.timed_out.clear();
    }

    /// Begins to read, in the order of the guesses, so that the first request is served first.
    pub(super) fn begin(&mut self, keyspace: KeyspaceId, wanted: Wanted) {
        let (mut patterns, mut start) = (BTreeMap::new(), None);
        for (at, Guess { key, need }) in wanted.guessed.into_iter().enumerate() {
            match listed_pattern(&key) {
                Some((from, pattern))
                    if patterns.len() < PATTERNS_MAX && *start.get_or_insert(from) == from =>
                {
                    patterns.insert(key, pattern);
                }
                Some(_) => {}
                None => self.queue(key, Demand { need, is_later: at >= wanted.first }),
            }
        }
        (self.ahead, self.ahead_bytes_left) = (wanted.ahead, None);
        let room = match self.room.allowance {
            None => NameRoom::SmallRun,
            Some(_) if self.is_keys_command => NameRoom::KeysReply,
            Some(allowance) => NameRoom::LargeRun(allowance),
        };
        self.listing =
            start.and_then(|from| Listing::new(keyspace, from, patterns.into_iter().collect(), room));
        self.room.on_new_reads();
    }

    /// Has `key` read, unless an earlier request wants it too.
    fn queue(&mut self, key: Bytes, demand: Demand) {
        match self.demands.entry(key.clone()) {
            Entry::Occupied(mut earlier) => earlier.get_mut().need = demand.need.max(earlier.get().need),
            Entry::Vacant(place) => {
                place.insert(demand);
                if demand.is_later { &mut self.later } else { &mut self.unsent }.push_back(key);
            }
        }
    }

    /// Sends what the window allows. Returns whether the reads have ended.
    pub(super) fn poll(&mut self, cx: &Context, tickets: &mut Tickets, out: &mut Vec<RunnerEffect>) -> bool {
        let (now, window_max) = (cx.now.mono, if cx.has_large_values { WINDOW_MAX / 16 } else { WINDOW_MAX });
        self.retry_at.take_if(|at| *at <= now);
        if !self.room.admits_later_read(0) {
            self.later.clear();
        }
        if self.room.is_exceeded() || self.ahead_bytes_left == Some(0) {
            (self.unsent, self.later, self.ahead) = Default::default();
        } else if self.unsent.is_empty()
            && self.later.is_empty()
            && self.sent.is_empty()
            && !self.ahead.is_empty()
        {
            for key in std::mem::take(&mut self.ahead) {
                self.queue(key, Demand { need: Need::Value, is_later: false });
            }
            self.ahead_bytes_left = Some(AHEAD_BYTES_MAX);
        }
        while self.retry_at.is_none()
            && self.sent.len() < self.window.clamp(WINDOW_MIN, window_max)
            && let Some(key) = self.next_key()
        {
            self.sent.insert(tickets.ask(Access::Read(key.clone(), self.demands[&key].need), out), key);
        }
        let have_ended = self.unsent.is_empty() && self.sent.is_empty() && self.listing.is_none();
        if have_ended {
            (self.unsent, self.later, self.ahead, self.demands) = Default::default();
        }
        have_ended
    }

    fn next_key(&mut self) -> Option<Bytes> {
        let has_room = self.room.admits_later_read(self.sent.len());
        self.unsent.pop_front().or_else(|| self.later.pop_front_if(|_| has_room))
    }

    /// Continues the scan, and puts what it has found into `view` at its end. Returns the guesses for which it has failed.
    /// `times` are those of the last flush and of the run.
    pub(super) fn poll_listing(
        &mut self,
        times: (Timestamp, u64),
        tickets: &mut Tickets,
        view: &mut View,
        out: &mut Vec<RunnerEffect>,
    ) -> Vec<(Bytes, WorkResult)> {
        let Some(result) = self.listing.as_mut().and_then(|listing| listing.poll(times, tickets, out)) else {
            return Vec::new();
        };
        let Listing { guesses, from, expired_ms, .. } = self.listing.take().expect("it has just ended");
        view.expired_ms = view.expired_ms.max(expired_ms);
        match result {
            Ok(listed) => view.listings.entry(from).or_default().extend(listed),
            Err(why) => return guesses.into_iter().map(|guess| (guess, why.clone())).collect(),
        }
        Vec::new()
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.retry_at
    }

    pub(super) fn has(&self, ticket: u64) -> bool {
        self.sent.contains_key(&ticket)
            || self.listing.as_ref().is_some_and(|listing| listing.scan.has(ticket))
    }

    /// Caches what a read has found, or returns a guessed key and why it can't be read.
    pub(super) fn on_read(
        &mut self,
        now: Now,
        (ticket, Accessed { body, omitted_bytes, .. }): (u64, Accessed),
        view: &mut View,
        flushed: Timestamp,
    ) -> Option<(Bytes, WorkResult)> {
        let Some(key) = self.sent.remove(&ticket) else {
            self.listing.as_mut()?.scan.on_page(ticket, body);
            return None;
        };
        mutant!(backlog::ReadAheadFailsRequest => self.ahead_bytes_left = None);
        match stored(body) {
            // It may be the head of a large collection.
            Ok(Stored { expires_at_ms: None, .. }) if omitted_bytes > 0 => {
                self.demands.entry(key.clone()).and_modify(|demand| demand.need = Need::Value);
            }
            Ok(mut state) => {
                let bytes = cached_bytes(&key, &state);
                self.window = (self.window.max(WINDOW_MIN) + 1).min(WINDOW_MAX).min(WINDOW_BYTES / bytes);
                self.retries = 0;
                self.ahead_bytes_left = self.ahead_bytes_left.map(|left| left.saturating_sub(bytes));
                let mut is_flushed = state.version.is_some_and(|version| version.timestamp <= flushed);
                mutant!(serial::FlushIgnored => is_flushed &= state.value.is_none());
                if is_flushed {
                    state = Stored::default();
                } else if state.version.is_none() {
                    // A value may have expired and been purged since its summary was read. A request that has used the summary
                    // and then guessed the value must run again, so that guess must not count as right.
                    state.version = view.version_read(&key);
                }
                let kept = self.room.keep(&key, state, self.demands[&key]);
                view.remember(key, if is_flushed { kept } else { kept.without_value_of(omitted_bytes) });
                return None;
            }
            // The others might take as long to fail, and the requests would wait for them.
            Err(_) if self.ahead_bytes_left.is_some() => {
                self.ahead_bytes_left = Some(0);
                return None;
            }
            Err(WorkResult::Refused(why)) if why.is_overload() && self.retries < RETRIES_MAX => {
                self.retries += u32::from(self.retry_at.replace(now.mono + RETRY_AFTER).is_none());
            }
            // One stall of a disk or a process should not fail a command in the middle of a pipeline.
            Err(WorkResult::Refused(Refusal::NewestUnknown { .. })) if self.timed_out.insert(key.clone()) => {
            }
            Err(why) => return Some((key, why)),
        }
        self.unsent.push_front(key);
        None
    }
}
