//! Keeps a keyspace with the option `evict` below its quotas.
//!
//! Near a limit, the runner scans the ring, whose order does not depend on the age of keys. The oldest quarter of each sample becomes
//! candidates. The runs that free pages delete those whose version is unchanged. So an eviction is a commit like any other: it takes
//! whole keys, has its place among the requests, and needs only a majority.
//!
//! At the limit, the batches that may write wait. They are refused only after a scan of the whole ring has found nothing to evict.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{Offer, Size};
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{Mono, PARTITIONS, PageStart, Version};
use quorate_wire::Evict;

use super::host::Tickets;
use super::key_scan::KeyScan;
use super::run::{Purpose, Run};
use super::size::Estimate;
use super::view::{States, View};
use super::{Context, RunnerEffect};

/// The keys of a sample, and of one page.
const SAMPLE_KEYS: usize = 2_048;
/// One in so many keys of a sample becomes a candidate.
const OLDEST_ONE_IN: usize = 4;
/// If few keys can be evicted, a smaller sample ends after the scan has passed so many.
const PASSED_KEYS_MAX: usize = 16 * SAMPLE_KEYS;
/// The most keys that one run is offered.
const OFFERED_MAX: i64 = 256;
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// What a node knows of the size of a keyspace that evicts.
#[derive(Clone, Copy, Debug)]
pub struct Fullness {
    /// The keys that may be evicted.
    pub policy: Evict,
    /// The size of one copy, up to a second ago.
    pub measured: Size,
    /// The most that it should have.
    pub limit: Size,
}

#[derive(Debug, Default)]
pub(super) struct Eviction {
    /// Whether the keyspace evicts.
    pub(super) is_on: bool,
    size: [Estimate; 2],
    search: Search,
}

/// The search for candidates.
#[derive(Debug, Default)]
struct Search {
    policy: Evict,
    scan: Option<KeyScan>,
    sample: Vec<(Bytes, Version)>,
    passed_keys: usize,
    /// The oldest comes first.
    candidates: VecDeque<(Bytes, Version)>,
    /// Whether the scan began at the start of the ring, and no key that may be evicted was found or written since.
    has_found_nothing: bool,
    retry_at: Mono,
}

impl Eviction {
    /// Follows the size, and searches for candidates while that is too large. Returns whether it needs a commit.
    pub(super) fn poll(
        &mut self,
        cx: &Context,
        (is_own, view): (bool, &View),
        tickets: &mut Tickets,
        out: &mut Vec<RunnerEffect>,
    ) -> bool {
        // Another runner may write keys that can be evicted.
        let policy = cx.fullness.filter(|_| is_own).map_or(Evict::None, |it| it.policy);
        if policy != self.search.policy {
            self.search = Search { policy, ..Search::default() };
        }
        self.is_on = cx.fullness.is_some();
        let Some(Fullness { measured, limit, .. }) = cx.fullness else { return false };
        (0..2).for_each(|at| self.size[at].follow(cx.now.mono, measured[at], limit[at]));
        if !self.is_able() || self.excess() == [0; 2] {
            return false;
        }
        if self.search.candidates.is_empty() && cx.now.mono >= self.search.retry_at {
            self.search.poll(cx, view, tickets, out);
        }
        !self.search.candidates.is_empty()
    }

    pub(super) fn next_timer(&self, now: Mono) -> Option<Mono> {
        Some(self.search.retry_at).filter(|at| *at > now)
    }

    /// The scan that waits for the access `ticket`.
    pub(super) fn scan_of(&mut self, ticket: u64) -> Option<&mut KeyScan> {
        self.search.scan.as_mut().filter(|scan| scan.has(ticket))
    }

    /// Whether writes must wait for evictions.
    pub(super) fn holds_writes(&self) -> bool {
        self.is_able() && self.size.iter().any(Estimate::is_full)
    }

    /// The size, if nothing can be evicted.
    pub(super) fn size_without_candidates(&self) -> Option<Size> {
        (self.search.policy != Evict::None && !self.is_able()).then(|| self.size.each_ref().map(|it| it.used))
    }

    /// The candidates for the next run: about as many as it needs, since it reads each of them.
    pub(super) fn offer(&mut self) -> Offer {
        let excess @ [bytes, keys] = if self.is_able() { self.excess() } else { [0; 2] };
        let mean_bytes = (self.size[0].used / self.size[1].used.max(1)).max(1);
        let wanted = keys.max((bytes + mean_bytes - 1) / mean_bytes).min(OFFERED_MAX) as usize;
        let candidates = &mut self.search.candidates;
        Offer { keys: candidates.drain(..wanted.min(candidates.len())).collect(), excess }
    }

    /// `run` has committed `writes`. Returns how many keys it has evicted.
    pub(super) fn on_committed(&mut self, run: &Run, writes: &States) -> u64 {
        let search = &mut self.search;
        search.has_found_nothing = search.has_found_nothing && !has_evictable(writes, search.policy);
        for (size, growth) in self.size.iter_mut().zip(run.growth()) {
            size.add(if run.purpose == Purpose::Flush { -size.used } else { growth });
        }
        let Some(freed) = run.freed() else { return 0 };
        freed.offer.keys[freed.seen_keys..]
            .iter()
            .rev()
            .for_each(|key| search.candidates.push_front(key.clone()));
        freed.evicted_keys
    }

    fn excess(&self) -> Size {
        self.size.each_ref().map(Estimate::excess)
    }

    /// Whether it may still evict something.
    fn is_able(&self) -> bool {
        let Search { policy, scan, has_found_nothing, .. } = &self.search;
        let is_exhausted = *has_found_nothing && scan.as_ref().is_some_and(KeyScan::has_ended);
        *policy != Evict::None && !is_exhausted
    }
}

impl Search {
    /// Continues the scan until there are candidates.
    fn poll(&mut self, cx: &Context, view: &View, tickets: &mut Tickets, out: &mut Vec<RunnerEffect>) {
        let (now, policy) = (cx.now, self.policy);
        // If each new runner began at the same partition, the first ones would be left with only the newest keys.
        let first = (now.wall_ms % PARTITIONS as u64) as usize;
        let new = |first| KeyScan::new(cx.keyspace, SAMPLE_KEYS, first, PageStart::First);
        let scan = self.scan.get_or_insert_with(|| new(first));
        while self.candidates.is_empty() {
            if scan.has_ended() && self.has_found_nothing {
                return;
            } else if scan.has_ended() {
                (*scan, self.has_found_nothing) = (new(0), !has_evictable(&view.unstored, policy));
            }
            let page = match scan.scanner.next_page() {
                Some(Ok(page)) => page,
                Some(Err(_)) => return self.retry_at = now.mono + RETRY_AFTER,
                None => return scan.ask(tickets, out),
            };
            self.passed_keys += page.entries.len();
            for (key, record) in &page.entries {
                if policy.takes(record.expiry.at_ms) && !record.is_expired(now.wall_ms) {
                    self.has_found_nothing = false;
                    let is_stored = view.unstored_state(key).is_none();
                    self.sample.extend(is_stored.then(|| (Bytes::copy_from_slice(key), record.version)));
                }
            }
            if self.sample.len() >= SAMPLE_KEYS || self.passed_keys >= PASSED_KEYS_MAX || scan.has_ended() {
                self.sample.sort_unstable_by_key(|(_, version)| *version);
                self.sample.truncate(self.sample.len().div_ceil(OLDEST_ONE_IN));
                (self.candidates, self.passed_keys) = (std::mem::take(&mut self.sample).into(), 0);
            }
        }
    }
}

/// Whether `policy` may take any of the keys that `writes` have given a value.
fn has_evictable(writes: &States, policy: Evict) -> bool {
    writes.iter().any(|(key, state)| {
        let is_key = state.value.is_some() && !key.starts_with(&RESERVED_KEY_PREFIX);
        is_key && policy.takes(state.summary().expires_at_ms())
    })
}
