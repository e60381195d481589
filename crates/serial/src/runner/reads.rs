//! Reads the keys that a run has guessed.
//!
//! The size of a value is unknown until it is read. So the number of concurrent reads grows with each small value, and shrinks
//! after a large one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{Stored, listed_prefix};
use quorate_types::{Mono, Refusal, Timestamp, mutant};
use quorate_wire::{ResponseBody, WorkResult};

use super::listing::Listing;
use super::view::View;
use super::{Context, RunnerEffect, Tickets};
use crate::access::{Access, stored};
use crate::journal::write_bytes;

const WINDOW_MIN: usize = 4;
const WINDOW_MAX: usize = 256;
/// The window aims at this many bytes in flight.
const WINDOW_BYTES: usize = 4 << 20;
/// A run that has read this much goes on with its first request alone. It is a little more than one request may read.
const RUN_BYTES_MAX: usize = 40 << 20;
/// A read that an overloaded or starting shard has refused is tried again after this time, a limited number of times.
const RETRY_AFTER: Duration = Duration::from_millis(20);
const RETRIES_MAX: u32 = 25;

#[derive(Debug, Default)]
pub(super) struct Reads {
    unsent: VecDeque<Bytes>,
    sent: BTreeMap<u64, Bytes>,
    /// The scan for a guess that stands for all keys with a prefix.
    listing: Option<Listing>,
    listed: Option<(Bytes, Result<Vec<Bytes>, WorkResult>)>,
    window: usize,
    /// What the current run has read, and what it had before these reads began.
    run_bytes: (usize, usize),
    retry_at: Option<Mono>,
    retries: u32,
}

impl Reads {
    pub(super) fn on_new_run(&mut self) {
        (self.run_bytes, self.retries) = ((0, 0), 0);
    }

    /// Begins to read `keys`, in their order, so that the first request is served first.
    pub(super) fn begin(&mut self, keys: Vec<Bytes>) {
        let mut seen = BTreeSet::new();
        self.unsent = keys.into_iter().filter(|key| seen.insert(key.clone())).collect();
        self.run_bytes.1 = self.run_bytes.0;
    }

    /// Sends what the window allows. Returns whether the reads have ended.
    pub(super) fn poll(&mut self, cx: &Context, tickets: &mut Tickets, out: &mut Vec<RunnerEffect>) -> bool {
        let now = cx.now.mono;
        self.retry_at.take_if(|at| *at <= now);
        if self.run_bytes.0 - self.run_bytes.1 > RUN_BYTES_MAX {
            self.unsent.clear();
        }
        while self.retry_at.is_none()
            && self.listing.is_none()
            && self.sent.len() < self.window.max(WINDOW_MIN)
            && let Some(key) = self.unsent.pop_front()
        {
            if let Some(prefix) = listed_prefix(&key) {
                self.listing = Some(Listing::new(cx.keyspace, key, prefix));
                // The run may find other keys once it has the list, so it goes on before anything else is read.
                self.unsent.clear();
            } else {
                self.sent.insert(tickets.ask(Access::Read(key.clone()), out), key);
            }
        }
        if let Some(listing) = &mut self.listing
            && let Some(result) = listing.poll(tickets, out)
        {
            self.listed = Some((listing.key.clone(), result));
            self.listing = None;
        }
        self.unsent.is_empty() && self.sent.is_empty() && self.listing.is_none()
    }

    /// The guess for which a scan has ended, and what that has found.
    pub(super) fn take_listed(&mut self) -> Option<(Bytes, Result<Vec<Bytes>, WorkResult>)> {
        self.listed.take()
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
            self.listing.as_mut()?.on_page(ticket, body);
            return None;
        };
        match stored(body) {
            Ok(state) => {
                let bytes = write_bytes(&key, &state);
                self.window = (self.window.max(WINDOW_MIN) + 1).min(WINDOW_MAX).min(WINDOW_BYTES / bytes);
                self.run_bytes.0 += bytes;
                let mut is_flushed = state.version.is_some_and(|version| version.timestamp <= flushed);
                mutant!(serial::FlushIgnored => is_flushed &= state.value.is_none());
                view.cache(key, if is_flushed { Stored::default() } else { state });
            }
            Err(WorkResult::Refused(Refusal::Overloaded { .. })) if self.retries < RETRIES_MAX => {
                self.retries += u32::from(self.retry_at.replace(now + RETRY_AFTER).is_none());
                self.unsent.push_front(key);
            }
            Err(why) => return Some((key, why)),
        }
        None
    }
}
