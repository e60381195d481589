//! Reads the keys that a run has guessed.
//!
//! The size of a value is unknown until it is read. So the number of concurrent reads grows with each small value, and shrinks
//! after a large one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{Stored, listed_prefix};
use quorate_types::{KeyspaceId, Mono, Refusal, Timestamp, mutant};
use quorate_wire::WorkResult;
use quorate_wire::internal::ResponseBody;

use super::listing::Listing;
use super::view::View;
use super::{Context, RunnerEffect, Tickets};
use crate::access::{Access, stored};
use crate::journal::write_bytes;

const WINDOW_MIN: usize = 4;
const WINDOW_MAX: usize = 128;
/// The window aims at this many bytes in flight.
const WINDOW_BYTES: usize = 4 << 20;
/// A run that has read this much goes on with its first request alone. It is a little more than one request may read.
const RUN_BYTES_MAX: usize = 40 << 20;
/// A read that an overloaded or starting shard has refused is tried again after this time, a limited number of times.
const RETRY_AFTER: Duration = Duration::from_millis(20);
const RETRIES_MAX: u32 = 25;
/// The prefixes that one scan looks for. The others are guessed again.
const PREFIXES_MAX: usize = 256;
const NOTICE_EVERY: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub(super) struct Reads {
    unsent: VecDeque<Bytes>,
    sent: BTreeMap<u64, Bytes>,
    /// The scan for the guesses that stand for all keys with a prefix.
    listing: Option<Listing>,
    window: usize,
    /// What the current run has read, and what it had before these reads began.
    run_bytes: (usize, usize),
    retry_at: Option<Mono>,
    retries: u32,
    /// The keys whose reads have timed out once in this run.
    timed_out: BTreeSet<Bytes>,
    /// When the senders last heard of the run, and whether a read has succeeded since.
    noticed: Mono,
    has_progressed: bool,
}

impl Reads {
    pub(super) fn on_new_run(&mut self, now: Mono) {
        (self.run_bytes, self.retries, self.noticed) = ((0, 0), 0, now);
        self.timed_out.clear();
    }

    /// Whether the senders must hear that the run goes on. They don't while no read succeeds, since another runner
    /// may reach more replicas.
    pub(super) fn is_notice_due(&mut self, now: Mono) -> bool {
        let is_due = self.has_progressed && now.since(self.noticed) >= NOTICE_EVERY;
        if is_due {
            (self.noticed, self.has_progressed) = (now, false);
        }
        is_due
    }

    /// Begins to read `keys`, in their order, so that the first request is served first.
    pub(super) fn begin(&mut self, keyspace: KeyspaceId, keys: Vec<Bytes>) {
        let (mut seen, mut prefixes) = (BTreeSet::new(), Vec::new());
        for key in keys.into_iter().filter(|key| seen.insert(key.clone())) {
            match listed_prefix(&key) {
                Some(prefix) if prefixes.len() < PREFIXES_MAX => prefixes.push((key, prefix)),
                Some(_) => {}
                None => self.unsent.push_back(key),
            }
        }
        self.listing = Listing::new(keyspace, prefixes);
        self.run_bytes.1 = self.run_bytes.0;
    }

    /// Sends what the window allows. Returns whether the reads have ended.
    pub(super) fn poll(&mut self, cx: &Context, tickets: &mut Tickets, out: &mut Vec<RunnerEffect>) -> bool {
        let (now, window_max) = (cx.now.mono, if cx.has_large_values { WINDOW_MAX / 16 } else { WINDOW_MAX });
        self.retry_at.take_if(|at| *at <= now);
        if self.run_bytes.0 - self.run_bytes.1 > RUN_BYTES_MAX {
            self.unsent.clear();
        }
        while self.retry_at.is_none()
            && self.sent.len() < self.window.clamp(WINDOW_MIN, window_max)
            && let Some(key) = self.unsent.pop_front()
        {
            self.sent.insert(tickets.ask(Access::Read(key.clone()), out), key);
        }
        self.unsent.is_empty() && self.sent.is_empty() && self.listing.is_none()
    }

    /// Continues the scan, and puts what it has found into `view` at its end. Returns the guesses for which it has failed.
    pub(super) fn poll_listing(
        &mut self,
        tickets: &mut Tickets,
        view: &mut View,
        out: &mut Vec<RunnerEffect>,
    ) -> Vec<(Bytes, WorkResult)> {
        let Some(result) = self.listing.as_mut().and_then(|listing| listing.poll(tickets, out)) else {
            return Vec::new();
        };
        let guesses = self.listing.take().into_iter().flat_map(|listing| listing.guesses);
        match result {
            Ok(listed) => view.listings.extend(listed),
            Err(why) => return guesses.map(|guess| (guess, why.clone())).collect(),
        }
        Vec::new()
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.retry_at
    }

    pub(super) fn is_large(&self) -> bool {
        self.run_bytes.0 > RUN_BYTES_MAX
    }

    pub(super) fn has(&self, ticket: u64) -> bool {
        self.sent.contains_key(&ticket) || self.listing.as_ref().is_some_and(|listing| listing.has(ticket))
    }

    /// Caches what a read has found, or returns its key and why it has failed.
    pub(super) fn on_read(
        &mut self,
        now: Mono,
        (ticket, body): (u64, ResponseBody),
        view: &mut View,
        flushed: Timestamp,
    ) -> Option<(Bytes, WorkResult)> {
        let Some(key) = self.sent.remove(&ticket) else {
            self.has_progressed = true;
            self.listing.as_mut()?.on_page(ticket, body);
            return None;
        };
        match stored(body) {
            Ok(state) => {
                let bytes = write_bytes(&key, &state);
                self.window = (self.window.max(WINDOW_MIN) + 1).min(WINDOW_MAX).min(WINDOW_BYTES / bytes);
                self.run_bytes.0 += bytes;
                self.has_progressed = true;
                let mut is_flushed = state.version.is_some_and(|version| version.timestamp <= flushed);
                mutant!(serial::FlushIgnored => is_flushed &= state.value.is_none());
                view.cache(key, if is_flushed { Stored::default() } else { state });
            }
            Err(WorkResult::Refused(Refusal::Overloaded { .. })) if self.retries < RETRIES_MAX => {
                self.retries += u32::from(self.retry_at.replace(now + RETRY_AFTER).is_none());
                self.unsent.push_front(key);
            }
            // One stall of a disk or a process should not fail a command in the middle of a pipeline.
            Err(WorkResult::Refused(Refusal::NewestUnknown { .. })) if self.timed_out.insert(key.clone()) => {
                self.unsent.push_front(key);
            }
            Err(why) => return Some((key, why)),
        }
        None
    }
}
