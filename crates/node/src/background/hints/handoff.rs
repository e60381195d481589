//! The hint dispatcher: replays stored hints to their targets as soon as these are alive.
//!
//! Hints are read from disk and sent page by page. A near target has one page in flight, and a distant one several. Pages end in
//! their order. If one is not delivered completely, the later ones are given up, and sending resumes there after a pause.
//!
//! Invariants:
//! - a target is served by one shard, in the order of its log;
//! - a hint is deleted only when every replica that it was sent to acknowledged it, or when it can never be delivered
//!   (expired, or refused permanently), and only together with all before it: a crash or a lost acknowledgement
//!   repeats hints but never skips one;
//! - hints in flight to one target are limited by the target's credit, which is halved when it does not answer, and
//!   by a rate shared by all nodes.
//!
//! Sources: Cassandra's hints after CASSANDRA-6230, -11960 (resumable), -14309 (window from the oldest hint);
//! Scylla's replay storms after a replace (scylladb#7976) for credit and rate.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_coordinator::WriteResult;
use quorate_store::{Hint, HintNumber};
use quorate_types::{Mono, NodeId, Now, Refusal, mutant, rarely};

use crate::config::HandoffConfig;
use crate::cross_shard::HintSlot;
use crate::{HintBacklog, HintCommand};

/// One more page may be in flight for each of these in the round trip to the target.
const DISTANCE_PER_PAGE: Duration = Duration::from_millis(15);
const PAGES_IN_FLIGHT_MAX: usize = 12;
/// A shard applies a page in one piece while its clients wait, so small hints don't fill a page.
const PAGE_HINTS_MAX: usize = 1_024;
/// Credit grows by this much per delivered page, up to the maximum.
const CREDIT_STEP: u32 = 64 << 10;

/// The outcome of a hint, once no copy of it is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HintState {
    Delivered,
    /// The target refuses it permanently.
    Dropped,
    /// It is older than `hint_window`.
    Expired,
    /// It will be sent again.
    Failed,
}

#[derive(Clone, Copy, Debug)]
struct Progress {
    number: HintNumber,
    /// Copies in flight.
    waiting: u32,
    state: HintState,
}

#[derive(Debug)]
struct Page {
    number: u64,
    hints: Vec<Progress>,
    /// Hints with copies in flight.
    open: usize,
    /// Whether all its hints were sent.
    is_sent: bool,
    bytes: u64,
}

#[derive(Debug)]
struct Target {
    backlog: HintBacklog,
    /// Whether the disk has yet to answer a request for a page.
    is_reading: bool,
    /// The pages in flight, oldest first.
    pages: VecDeque<Page>,
    /// The pages that fill the link.
    pages_max: usize,
    /// A slow link must not be flooded again: this is one after a failure, and grows with each page that is delivered.
    pages_allowed: usize,
    /// The last hint that was delivered.
    position: HintNumber,
    /// The number of the newest page.
    page: u64,
    /// The number of pages that have failed.
    failures: usize,
    /// The page size limit, adapted to earlier successes.
    window: u32,
    /// The bytes of [`PAGE_HINTS_MAX`] hints like those of the last page.
    full_page_bytes: u32,
    /// The bytes in flight that the target last granted.
    granted: u32,
    backoff: Duration,
    not_before: Mono,
}

/// The dispatcher of one shard. It has the backlog of all targets of the node.
#[derive(Debug)]
pub(crate) struct Handoff {
    config: HandoffConfig,
    /// This shard's number, and the number of shards.
    shard: (usize, usize),
    /// How much later than the first node on the ring this one starts.
    stagger: Duration,
    /// Bytes per second that this node may send to one target.
    rate: u64,
    targets: BTreeMap<NodeId, Target>,
}

impl Handoff {
    /// The dispatcher of `shard` (number, shards), on a node with `rank` of `nodes` before it on the ring.
    pub(crate) fn new(config: HandoffConfig, shard: (usize, usize), rank: usize, nodes: usize) -> Handoff {
        let mut handoff =
            Handoff { config, shard, stagger: Duration::ZERO, rate: 1, targets: BTreeMap::new() };
        handoff.set_rank(rank, nodes);
        handoff
    }

    pub(crate) fn set_config(&mut self, config: HandoffConfig) {
        self.config = config;
    }

    /// The members have changed.
    pub(crate) fn set_rank(&mut self, rank: usize, nodes: usize) {
        self.stagger = self.config.stagger * rank as u32;
        self.rate = (self.config.rate_bytes / nodes.saturating_sub(1).max(1) as u64).max(1);
    }

    /// Whether this shard delivers the hints of `target`.
    pub(crate) fn serves(&self, target: NodeId) -> bool {
        self.shard_of(target) == self.shard.0
    }

    /// The shard that delivers the hints of `target`.
    pub(crate) fn shard_of(&self, target: NodeId) -> usize {
        target.0 as usize % self.shard.1
    }

    /// The hints on disk for `target` have changed.
    pub(crate) fn on_backlog(&mut self, now: Mono, target: NodeId, backlog: HintBacklog) {
        let fresh = Target {
            backlog,
            is_reading: false,
            pages: VecDeque::new(),
            pages_max: 1,
            pages_allowed: PAGES_IN_FLIGHT_MAX,
            failures: 0,
            position: HintNumber(0),
            page: 0,
            window: self.config.page_bytes_max.min(CREDIT_STEP * 4),
            full_page_bytes: u32::MAX,
            granted: u32::MAX,
            backoff: self.config.backoff_min,
            not_before: now + self.stagger,
        };
        self.targets.entry(target).or_insert(fresh).backlog = backlog;
    }

    /// `target` is alive: start soon, whatever the result of the last page was.
    pub(crate) fn on_alive(&mut self, now: Mono, target: NodeId) {
        if let Some(known) = self.targets.get_mut(&target) {
            known.backoff = self.config.backoff_min;
            known.not_before = known.not_before.min(now + self.stagger);
        }
    }

    /// `target` accepts this many bytes of hints at a time.
    pub(crate) fn on_credit(&mut self, target: NodeId, bytes: u32) {
        if let Some(known) = self.targets.get_mut(&target) {
            known.granted = bytes;
        }
    }

    /// Lets as many pages be in flight to `target` as fill a link with this round trip.
    pub(crate) fn set_distance(&mut self, target: NodeId, distance: Duration) {
        if let Some(known) = self.targets.get_mut(&target) {
            known.pages_max =
                (1 + distance.div_duration_f32(DISTANCE_PER_PAGE) as usize).min(PAGES_IN_FLIGHT_MAX);
        }
    }

    /// How many pages for `target` have failed.
    pub(crate) fn failures(&self, target: NodeId) -> usize {
        self.targets.get(&target).map_or(0, |known| known.failures)
    }

    /// Requests the next page for each target that is due and `ready`.
    pub(crate) fn poll(&mut self, now: Mono, ready: impl Fn(NodeId) -> bool, out: &mut Vec<HintCommand>) {
        let (config, (shard, shards)) = (self.config, self.shard);
        let owned = |target: NodeId| target.0 as usize % shards == shard;
        for (&target, known) in self.targets.iter_mut().filter(|&(&target, _)| owned(target)) {
            if known.is_due(now) && ready(target) {
                known.is_reading = true;
                let bytes_max =
                    known.window.min(known.granted).min(known.full_page_bytes).max(config.page_bytes_min);
                let bytes_max = if rarely!("handoff.small_page") { 1 } else { bytes_max };
                let last_sent = known.pages.back().and_then(|page| page.hints.last());
                let after = last_sent.map_or(known.position, |hint| hint.number);
                out.push(HintCommand::ReadPage { target, after, bytes_max });
            }
        }
    }

    /// A page was read. Returns the hints to send, without expired ones; call [`Handoff::on_sent`] when they are sent.
    pub(crate) fn on_page(
        &mut self,
        now: Now,
        target: NodeId,
        mut hints: Vec<(HintNumber, Hint)>,
    ) -> Vec<(HintSlot, Hint)> {
        let window_ms = u64::try_from(self.config.window.as_millis()).unwrap_or(u64::MAX);
        let mut opened = Vec::new();
        let Some(known) = self.targets.get_mut(&target) else { return opened };
        if !std::mem::take(&mut known.is_reading) {
            return opened;
        }
        if hints.is_empty() {
            known.backlog.durable = known.hints_in_flight();
            if known.pages.is_empty() {
                known.backlog = HintBacklog::default();
            }
            return opened;
        }
        // The rest is read again for the next page.
        hints.truncate(PAGE_HINTS_MAX);
        known.page += 1;
        let mut page = Page {
            number: known.page,
            hints: Vec::with_capacity(hints.len()),
            open: 0,
            is_sent: false,
            bytes: 0,
        };
        for (index, (number, hint)) in (0..).zip(hints) {
            page.bytes += hint.encoded_len() as u64;
            let is_expired = hint.created_wall_ms.saturating_add(window_ms) <= now.wall_ms;
            let state = if is_expired { HintState::Expired } else { HintState::Delivered };
            page.hints.push(Progress { number, waiting: 0, state });
            if !is_expired {
                opened.push((HintSlot { target, page: known.page, index }, hint));
            }
        }
        let full_page_bytes = page.bytes * PAGE_HINTS_MAX as u64 / page.hints.len() as u64;
        known.full_page_bytes = u32::try_from(full_page_bytes).unwrap_or(u32::MAX);
        known.not_before =
            now.mono + Duration::from_nanos(page.bytes.saturating_mul(1_000_000_000) / self.rate);
        known.pages.push_back(page);
        opened
    }

    /// A page could not be read. It is tried again later.
    pub(crate) fn on_page_failed(&mut self, now: Mono, target: NodeId) {
        let Some(known) = self.targets.get_mut(&target) else { return };
        if std::mem::take(&mut known.is_reading) {
            known.has_failed(now, &self.config);
        }
    }

    /// One more copy of the hint was sent.
    pub(crate) fn on_copy(&mut self, slot: HintSlot) {
        let Some((page, index)) = self.page(slot) else { return };
        page.open += usize::from(page.hints[index].waiting == 0);
        page.hints[index].waiting += 1;
    }

    /// The hint has no destination any more.
    pub(crate) fn on_dropped(&mut self, slot: HintSlot) {
        if let Some((page, index)) = self.page(slot) {
            page.hints[index].state = HintState::Dropped;
        }
    }

    /// A copy has a result. Call [`Handoff::finish`] afterwards.
    pub(crate) fn on_result(&mut self, slot: HintSlot, result: &WriteResult) {
        let Some((page, index)) = self.page(slot) else { return };
        let hint = &mut page.hints[index];
        let Some(waiting) = hint.waiting.checked_sub(1) else { return };
        hint.waiting = waiting;
        match result {
            WriteResult::Acked => {}
            WriteResult::Refused(why) if is_permanent(why) => {
                if hint.state == HintState::Delivered {
                    hint.state = HintState::Dropped;
                }
            }
            _ => {
                hint.state = HintState::Failed;
                mutant!(FailedHintIsDelivered => hint.state = HintState::Delivered);
            }
        }
        page.open -= usize::from(waiting == 0);
    }

    /// All hints of the newest page for `target` were sent.
    pub(crate) fn on_sent(&mut self, target: NodeId) {
        if let Some(page) = self.targets.get_mut(&target).and_then(|known| known.pages.back_mut()) {
            page.is_sent = true;
        }
    }

    /// Ends the oldest pages that have no hints in flight. Returns their targets and results.
    pub(crate) fn finish(&mut self, now: Mono, out: &mut Vec<HintCommand>) -> Vec<(NodeId, PageEnd)> {
        let mut ends = Vec::new();
        for (&target, known) in &mut self.targets {
            while let Some((end, through)) = known.finish(now, &self.config) {
                out.extend(through.map(|through| HintCommand::Delivered { target, through }));
                ends.push((target, end));
            }
        }
        ends
    }

    /// Whether a new hint for `target` lies within `hint_window` of its oldest one.
    pub(crate) fn is_within_window(&self, wall_ms: u64, target: NodeId) -> bool {
        let window_ms = u64::try_from(self.config.window.as_millis()).unwrap_or(u64::MAX);
        let oldest = self.targets.get(&target).and_then(|known| known.backlog.oldest_wall_ms);
        oldest.is_none_or(|oldest| wall_ms <= oldest.saturating_add(window_ms))
    }

    /// Hints on disk for `target`.
    pub(crate) fn backlog(&self, target: NodeId) -> HintBacklog {
        self.targets.get(&target).map(|known| known.backlog).unwrap_or_default()
    }

    /// Hints on disk of every target.
    pub(crate) fn backlogs(&self) -> impl Iterator<Item = (NodeId, HintBacklog)> {
        self.targets.iter().map(|(&target, known)| (target, known.backlog))
    }

    /// When to poll again for a target that is `ready`.
    pub(crate) fn next_timer(&self, ready: impl Fn(NodeId) -> bool) -> Option<Mono> {
        let due = self.targets.iter().filter_map(|(&target, known)| Some((target, known.due_at()?)));
        due.filter(|&(target, _)| self.serves(target) && ready(target)).map(|(_, at)| at).min()
    }

    fn page(&mut self, slot: HintSlot) -> Option<(&mut Page, usize)> {
        let page =
            self.targets.get_mut(&slot.target)?.pages.iter_mut().find(|page| page.number == slot.page)?;
        Some((page, slot.index as usize))
    }
}

impl Target {
    fn hints_in_flight(&self) -> u64 {
        self.pages.iter().map(|page| page.hints.len() as u64).sum()
    }

    fn due_at(&self) -> Option<Mono> {
        if self.is_reading || self.backlog.durable <= self.hints_in_flight() {
            return None;
        }
        let bytes = self.pages.iter().map(|page| page.bytes).sum::<u64>() + u64::from(self.window);
        let pages_max = self.pages_max.min(self.pages_allowed);
        // A page with one large hint exceeds the page size.
        let bytes_max = (u64::from(self.window) * pages_max as u64).min(self.granted.into());
        let has_room = self.pages.len() < pages_max && bytes <= bytes_max;
        (self.pages.is_empty() || has_room).then_some(self.not_before)
    }

    fn is_due(&self, now: Mono) -> bool {
        self.due_at().is_some_and(|at| at <= now)
    }

    /// Ends the oldest page if none of its hints is in flight. Returns its result and the last hint that can be deleted.
    fn finish(&mut self, now: Mono, config: &HandoffConfig) -> Option<(PageEnd, Option<HintNumber>)> {
        // The page that is being read follows those in flight. Were they given up now, it would skip their hints.
        let page = self.pages.front().filter(|_| !self.is_reading)?;
        let mut is_open = page.open > 0 || !page.is_sent;
        mutant!(HintDeletedBeforeAck => is_open = false);
        if is_open {
            return None;
        }
        let done = page.hints.iter().take_while(|hint| hint.state != HintState::Failed);
        let through = done.clone().last().map(|hint| hint.number);
        let count = |state| done.clone().filter(|hint| hint.state == state).count() as u64;
        let end = PageEnd {
            delivered: count(HintState::Delivered),
            dropped: count(HintState::Dropped),
            expired: count(HintState::Expired),
            complete: done.clone().count() == page.hints.len(),
        };
        self.pages.pop_front();
        self.position = through.unwrap_or(self.position);
        self.backlog.durable = self.backlog.durable.saturating_sub(end.done());
        if end.complete {
            self.has_succeeded(config);
        } else {
            // A target that accepted part of the page gets smaller pages, not a longer delay.
            if end.done() > 0 {
                self.backoff = config.backoff_min;
            }
            self.has_failed(now, config);
            self.pages.clear();
        }
        Some((end, through))
    }

    fn has_succeeded(&mut self, config: &HandoffConfig) {
        self.backoff = config.backoff_min;
        self.pages_allowed = (self.pages_allowed + 1).min(PAGES_IN_FLIGHT_MAX);
        self.window = self.window.saturating_add(CREDIT_STEP).min(config.page_bytes_max);
    }

    fn has_failed(&mut self, now: Mono, config: &HandoffConfig) {
        self.failures += 1;
        self.pages_allowed = 1;
        self.not_before = self.not_before.max(now + self.backoff);
        self.backoff = (self.backoff * 2).min(config.backoff_max);
        self.window = (self.window / 2).max(config.page_bytes_min);
    }
}

/// The result of a page: how many of its hints can be deleted, and why.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PageEnd {
    /// Acknowledged by the target, or by the current owners.
    pub(crate) delivered: u64,
    /// Refused permanently.
    pub(crate) dropped: u64,
    /// Older than the window.
    pub(crate) expired: u64,
    /// Whether no hint of the page must be sent again.
    pub(crate) complete: bool,
}

impl PageEnd {
    fn done(&self) -> u64 {
        self.delivered + self.dropped + self.expired
    }
}

/// Whether this refusal is permanent.
fn is_permanent(why: &Refusal) -> bool {
    matches!(
        why,
        Refusal::NotReplica
            | Refusal::UnknownKeyspace
            | Refusal::ValueTooLarge { .. }
            | Refusal::KeyLength { .. }
    )
}

#[cfg(test)]
mod tests;
