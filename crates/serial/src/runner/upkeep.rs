//! Decides when a runner works without a request: to look at the journal, to shorten it, and to free pages.

use std::time::Duration;

use quorate_types::{Mono, Now, mutant};

use super::Context;
use super::run::{Purpose, Run};

const CHECK_EVERY: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// A runner without requests gives up its cache after this time.
const CACHE_KEPT_FOR: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub(super) struct Upkeep {
    next_check: Mono,
    last_request: Mono,
    last_commit: Mono,
    is_first: bool,
    wants_journal: bool,
    /// Whether another runner has made it discard a run since it last began one.
    has_lost: bool,
    /// When pages are due to be freed, in milliseconds since 1970.
    due_ms: Option<u64>,
    /// Whether its last run has freed pages without serving a request.
    has_only_freed: bool,
    /// Nothing is freed or committed without a request before this time, which follows a failure.
    retry_at: Mono,
    /// A commit was refused, so until then reads don't wait for one.
    refused_until: Mono,
}

impl Upkeep {
    pub(super) fn on_request(&mut self, now: Mono) {
        self.last_request = now;
    }

    pub(super) fn next_check(&self) -> Mono {
        self.next_check
    }

    pub(super) fn is_check_due(&self, now: Mono) -> bool {
        self.next_check <= now
    }

    /// Returns whether the cache is of no more use.
    pub(super) fn on_check(&mut self, cx: &Context) -> bool {
        let (now, is_first) = (cx.now.mono, cx.is_first);
        (self.next_check, self.is_first) = (now + CHECK_EVERY, is_first);
        // Nobody else would store the writes of a runner that has died.
        self.wants_journal |= is_first && now.since(self.last_commit) >= CHECK_EVERY;
        mutant!(serial::IdleJournalNotRead => self.wants_journal = false);
        now.since(self.last_request) >= CACHE_KEPT_FOR
    }

    /// Whether other runners have probably committed since its last run.
    pub(super) fn is_standing_by(&self, now: Mono) -> bool {
        !self.is_first && now.since(self.last_request.max(self.last_commit)) >= CHECK_EVERY
    }

    pub(super) fn on_conflict(&mut self) {
        self.has_lost = true;
    }

    pub(super) fn take_conflict(&mut self) -> bool {
        std::mem::take(&mut self.has_lost)
    }

    /// Whether this node was the first in the ranking at the last check.
    pub(super) fn is_first(&self) -> bool {
        self.is_first
    }

    pub(super) fn read_journal_soon(&mut self) {
        self.wants_journal = true;
    }

    pub(super) fn take_journal_read(&mut self) -> bool {
        std::mem::take(&mut self.wants_journal)
    }

    /// Makes the next run look whether anything is due.
    pub(super) fn free_soon(&mut self) {
        self.due_ms = Some(0);
    }

    pub(super) fn on_run(&mut self, now: Mono, run: &Run) {
        if run.stamp.is_some() {
            self.last_commit = now;
        }
        self.has_only_freed = matches!(run.purpose, Purpose::Freeing(_)) && run.batches.is_empty();
        if let Some(freed) = run.freed() {
            self.due_ms = freed.next_due_ms;
        } else if matches!(run.purpose, Purpose::Freeing(_)) {
            self.on_failure(now);
        }
        if run.adds_to_due() {
            self.due_ms = Some(0);
        }
    }

    pub(super) fn on_failure(&mut self, now: Mono) {
        self.retry_at = now + RETRY_AFTER;
    }

    /// When it may commit without a request again after its last failure.
    pub(super) fn retry_at(&self) -> Mono {
        self.retry_at
    }

    pub(super) fn on_commit_refused(&mut self, now: Mono) {
        self.refused_until = now + RETRY_AFTER;
    }

    pub(super) fn are_commits_refused(&self, now: Mono) -> bool {
        now < self.refused_until
    }

    /// Whether waiting requests go first. A step that frees can fill its run, and many keys may expire at once.
    pub(super) fn owes_requests_a_run(&self) -> bool {
        self.has_only_freed
    }

    pub(super) fn is_freeing_due(&self, now: Now) -> bool {
        self.commit_at(now, None).is_some_and(|at| at <= now.mono)
    }

    /// When to commit without a request, if the journal needs that at `needed_at`.
    pub(super) fn commit_at(&self, now: Now, needed_at: Option<Mono>) -> Option<Mono> {
        let wait = |due_ms: u64| Duration::from_millis(due_ms.saturating_sub(now.wall_ms)).min(CHECK_EVERY);
        let freeing_at = self.due_ms.map(|due_ms| now.mono + wait(due_ms));
        Some(freeing_at.into_iter().chain(needed_at).min()?.max(self.retry_at))
    }
}
