//! Keeps a keyspace with the option `evict` below its quotas.
//!
//! The runner follows the [size](super::size) of the keyspace, and near a limit it keeps [candidates](super::candidates). The runs
//! that free pages delete those whose version is unchanged. So an eviction is a commit like any other: it takes whole keys, has its
//! place among the requests, and needs only a majority.
//!
//! Above the limit, the requests that add data return to their senders, and [wait there](crate::sender). They are refused only when
//! no key is left that may be evicted.

use std::time::Duration;

use quorate_commands::{Offer, Size, Sizes};
use quorate_types::{Evict, Mono, Refusal};
use quorate_wire::WorkResult;

use super::candidates::Candidates;
use super::host::Tickets;
use super::last_journal::LastJournal;
use super::run::{Purpose, Run};
use super::size::KnownSize;
use super::view::{States, View};
use super::{Context, RunnerEffect};
use crate::access::{Accessed, NO_ROOM};

/// The most keys that one run is offered.
const OFFERED_MAX: i64 = 256;
/// Writes stop waiting if evictions have not advanced for this long. The pause for a backup is shorter.
const STALLED_AFTER: Duration = Duration::from_secs(10);

/// What a node knows of the size of a keyspace that evicts. Its figures are of one copy, and up to a second old.
#[derive(Clone, Copy, Debug)]
pub struct Fullness {
    /// The keys that may be evicted.
    pub policy: Evict,
    /// The size by the nodes that hold the least. A node that has missed deletions can't raise it.
    pub least: Sizes,
    /// The size by most nodes.
    pub likely: Sizes,
    /// The most that the keyspace should have.
    pub limit: Size,
    /// Whether the senders of all live nodes can make a write wait for room.
    pub can_writes_wait: bool,
}

#[derive(Debug, Default)]
pub(super) struct Eviction {
    /// It is [`Evict::None`] unless this runner has made the last commit.
    policy: Evict,
    size: KnownSize,
    candidates: Candidates,
    /// When there was room last, or a step was made towards it.
    advanced: Mono,
}

impl Eviction {
    /// Follows the size, and searches for candidates while that is near a limit. Returns whether it needs a commit.
    pub(super) fn poll(
        &mut self,
        cx: &Context,
        (journal, view): (&LastJournal, &View),
        tickets: &mut Tickets,
        out: &mut Vec<RunnerEffect>,
    ) -> bool {
        // After the commits of another runner, this one knows neither the size nor the candidates.
        let fullness = cx.fullness.as_ref().filter(|_| journal.is_own);
        let policy = fullness.map_or(Evict::None, |it| it.policy);
        if policy != self.policy {
            *self = Eviction { policy, advanced: cx.now.mono, ..Eviction::default() };
        }
        let Some(fullness) = fullness else { return false };
        self.size.poll(cx, (fullness, view, journal.header.times.flushed), tickets, out);
        if self.size.is_near_limit() {
            self.candidates.poll(cx, (policy, view), tickets, out);
        }
        if !self.lacks_room() {
            self.advanced = cx.now.mono;
        }
        self.size.excess(policy) != [0; 2] && self.candidates.available() > 0
    }

    pub(super) fn next_timer(&self, now: Mono) -> Option<Mono> {
        self.candidates.survey().map(|it| it.retry_at).filter(|at| *at > now)
    }

    /// Whether one of its scans waits for the access `ticket`.
    pub(super) fn has(&self, ticket: u64) -> bool {
        self.size.survey().into_iter().chain(self.candidates.survey()).any(|it| it.scan.has(ticket))
    }

    pub(super) fn on_page(&mut self, now: Mono, ticket: u64, accessed: Accessed) {
        if accessed.has_found() {
            self.advanced = now;
        }
        let mut surveys = self.size.survey_mut().into_iter().chain(self.candidates.survey_mut());
        if let Some(survey) = surveys.find(|it| it.scan.has(ticket)) {
            survey.scan.on_page(ticket, accessed.body);
        }
    }

    /// The result of the requests that add data, if they must wait for evictions.
    pub(super) fn result_of_growth(&self, cx: &Context) -> Option<WorkResult> {
        let must_wait = self.lacks_room() && cx.fullness.is_some_and(|it| it.can_writes_wait);
        let is_stalled = cx.now.mono > self.advanced + STALLED_AFTER;
        must_wait
            .then(|| if is_stalled { WorkResult::Refused(Refusal::DeadlinePassed) } else { NO_ROOM.clone() })
    }

    /// The size, if nothing can be evicted.
    pub(super) fn size_without_candidates(&self) -> Option<Size> {
        self.candidates.are_exhausted().then(|| self.size.used()[0])
    }

    /// Whether too little may be evicted to keep the keyspace away from its limits.
    pub(super) fn has_too_little(&self) -> bool {
        self.candidates.are_exhausted() || self.size.is_target_out_of_reach(self.policy)
    }

    /// The candidates for the next run: about as many as it needs, since it reads each of them.
    pub(super) fn offer(&self) -> Offer {
        let excess @ [bytes, keys] = self.size.excess(self.policy);
        let [all_bytes, all_keys] = self.size.used()[usize::from(self.policy == Evict::Expiring)];
        let mean_bytes = (all_bytes / all_keys.max(1)).max(1);
        let wanted = keys.max((bytes + mean_bytes - 1) / mean_bytes).min(OFFERED_MAX) as usize;
        Offer { keys: self.candidates.oldest(wanted), excess }
    }

    /// `run` has committed `writes`.
    pub(super) fn on_committed(&mut self, run: &Run, writes: &States) {
        if run.purpose == Purpose::Flush {
            *self = Eviction::default();
        } else if self.policy != Evict::None {
            self.size.on_committed(run.growth(), writes);
            self.candidates.on_written(writes, self.policy);
            self.candidates.shorten(run.wall_ms);
        }
    }

    /// `run` has ended, and is known to be right.
    pub(super) fn on_run(&mut self, now: Mono, run: &Run) {
        let Purpose::Freeing(freeing) = &run.purpose else { return };
        if run.freed().is_some() {
            self.advanced = now;
            self.candidates.remove(&freeing.offer.keys[..freeing.seen_keys]);
        } else {
            self.candidates.give_up(&freeing.offer.keys);
        }
    }

    fn lacks_room(&self) -> bool {
        self.size.is_full() && !self.candidates.are_exhausted()
    }
}
