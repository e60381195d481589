//! One run: the requests of some batches, executed in order until all their guesses are confirmed.
//!
//! A request takes each key that the runner does not know for absent. All such keys are then read together. The requests before
//! the first wrong guess keep their results, and the others run again. For example, 50 jobs are added under new keys: one
//! round trip confirms that none of the 50 keys exists, and nothing runs twice.

mod attempts;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{Allowance, Announcing, Conditions, Guess, Sizes, Stored, is_due_key, time};
use quorate_types::{NodeId, Timestamp, Version, mutant};
use quorate_wire::{Work, WorkResult};

use self::attempts::Verdict;
use super::cache::PREFETCHED_KEYS;
use super::expiry_scan::Found;
use super::freeing::Freeing;
use super::inbox::Arrived;
use super::lacking::LackingPages;
use super::parts::{PartChange, Staging};
use super::reads::Wanted;
use super::step::{Attempt, Execution, aborted};
use super::view::{View, exclusive};
use super::{Context, RunnerEffect};
use crate::access::NO_ROOM;
use crate::journal::{Expiries, Header, Times};

/// A run takes no further request once its commit and its results have this many bytes, or once it has taken this long.
const RUN_BYTES: usize = 256 << 10;
const RUN_TIME: Duration = Duration::from_millis(10);
/// Each step keeps its own writes, also if a later one replaces them in the commit.
const STEP_WRITES_BYTES: usize = 8 << 20;
/// Single commands don't measure their time, so their number is limited too.
const RUN_STEPS: usize = 1_024;

/// A request with its batch and its result.
type Answered<'a> = (&'a Arrived, &'a Work, &'a WorkResult);

/// What a run is for.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Requests,
    /// Its first step frees pages, announces and lists expiring keys, evicts, and finds out when more are due. Requests follow.
    Freeing(Freeing),
    /// Its only request has turned out to be a flush.
    Flush,
    /// It has one request, which runs on another thread.
    Large(Allowance),
    /// It has one step, which is no request unless it decides a large run.
    Parts(PartChange),
}

#[derive(Debug)]
pub(super) struct Run {
    pub(super) purpose: Purpose,
    pub(super) batches: Vec<Arrived>,
    /// That of the journal that it builds on.
    before: Header,
    /// The timestamp of its commit, if it makes one.
    pub(super) stamp: Option<Timestamp>,
    /// The time that all its requests see in all their attempts, in milliseconds since 1970.
    pub(super) wall_ms: u64,
    /// What its first request gets from `TIME`.
    first_us: u64,
    /// What seeds the random numbers of a run that has no timestamp.
    seed: Timestamp,
    announcing: Announcing,
    /// The committed states up to a timestamp, which get a new version because replicas refuse the old one.
    rewritten: Option<(Timestamp, Vec<(Bytes, Stored)>)>,
    /// Each with the number that its version and its first new page have.
    steps: Vec<(u32, Attempt)>,
    /// The keys that could not be read, and why.
    pub(super) unreadable: BTreeMap<Bytes, WorkResult>,
    /// The step that ran again last, and how often it has run.
    attempts: (usize, u32),
    /// The steps from this one on are left for a later run.
    end: usize,
    /// Whether it has read so much that only its first step may still guess.
    pub(super) has_read_enough: bool,
    /// What the requests that add data get instead of their results, while evictions make room.
    pub(super) result_of_growth: Option<WorkResult>,
}

impl Run {
    pub(super) fn new(
        cx: &Context,
        purpose: Purpose,
        batches: Vec<Arrived>,
        before: Header,
        stamp: Option<Timestamp>,
    ) -> Run {
        // A key that has expired for one runner must not return with the slower clock of the next. The bound keeps one clock
        // that is far ahead from stopping the time for long.
        let wall_ms = before.time_ms.clamp(cx.now.wall_ms, cx.now.wall_ms + 2 * cx.clock_skew_max_ms);
        // Parts may have writes that were made without listing their expiries, so the list begins only after them.
        let begins = stamp.filter(|_| !matches!(purpose, Purpose::Parts(_)));
        let listed_since =
            before.expiries.map(|it| it.since).or(begins).filter(|_| cx.notifications.announces('x'));
        Run {
            purpose,
            batches,
            before,
            stamp,
            wall_ms,
            first_us: time::first_us_after(before.times.top, cx.environment.wall_us(wall_ms)),
            seed: Timestamp(cx.now.mono.0),
            announcing: Announcing { flags: cx.notifications, listed_since },
            rewritten: None,
            steps: Vec::new(),
            unreadable: BTreeMap::new(),
            attempts: (0, 1),
            end: RUN_STEPS,
            has_read_enough: false,
            result_of_growth: None,
        }
    }

    /// Gives the writes of the journal up to `sealed` the version of this run.
    pub(super) fn rewrite(&mut self, view: &View, sealed: Timestamp) {
        let version = self.stamp.map(|stamp| Version::new(stamp, NodeId(0)));
        let old =
            view.unstored.iter().filter(|(_, state)| state.version.is_some_and(|it| it.timestamp <= sealed));
        let writes = old.map(|(key, state)| (key.clone(), Stored { version, ..state.clone() })).collect();
        self.rewritten = Some((sealed, writes));
    }

    pub(super) fn rewritten_through(&self) -> Option<Timestamp> {
        self.rewritten.as_ref().map(|(sealed, _)| *sealed)
    }

    pub(super) fn allowance(&self) -> Option<Allowance> {
        if let Purpose::Large(allowance) = self.purpose { Some(allowance) } else { None }
    }

    /// Runs the steps that have no result yet. Returns the keys that must be read to confirm the guesses.
    pub(super) fn execute(&mut self, cx: &mut Context, view: &mut Arc<View>) -> Wanted {
        let works = || self.batches.iter().flat_map(|batch| &batch.works).take(self.end);
        exclusive(view).begin_writes(works().filter(|work| work.may_write()).count());
        self.steps.reserve(works().count().saturating_sub(self.steps.len()));
        exclusive(view).write(self.rewritten.iter().flat_map(|(_, writes)| writes));
        exclusive(view).write(self.steps().flat_map(|step| &step.writes));
        let mut result_bytes: usize = self.steps().map(|step| step.result_bytes).sum();
        let mut written_bytes: usize = self.steps().map(|step| step.written_bytes).sum();
        let (began, mut batches) = (cx.environment.time_used(), std::mem::take(&mut self.batches));
        let (mut lacking, mut too_large, mut time_us) = (LackingPages::default(), None, self.next_us());
        let own = matches!(self.purpose, Purpose::Freeing(_) | Purpose::Parts(_)).then_some(None);
        let requests = batches.iter().enumerate().flat_map(|(at, batch)| {
            batch.works.iter().enumerate().map(move |(place, work)| Some((at, place, work)))
        });
        for request in own.into_iter().chain(requests).take(self.end).skip(self.steps.len()) {
            let work = request.map(|(_, _, work)| work);
            // A flush is alone in its commit, so that one timestamp separates what it deletes from what follows.
            let is_flush = matches!(work, Some(Work::Flush));
            let is_long = view.uncommitted.bytes() + result_bytes >= RUN_BYTES
                || written_bytes >= STEP_WRITES_BYTES
                || cx.environment.time_used() > began + RUN_TIME;
            if !self.steps.is_empty() && (is_long || is_flush || self.purpose == Purpose::Flush)
                || lacking.are_all_found()
            {
                break;
            }
            if let Some((at, place, _)) = request.filter(|(_, place, _)| place % PREFETCHED_KEYS == 0) {
                view.prefetch(&batches[at].works[place..]);
            }
            let conditions = self.conditions(cx);
            let mut step = self.attempt(cx, view, work, conditions, time_us);
            if self.judge(cx, work, &mut step, &conditions) == Verdict::NeedsLargeRun {
                // A later request of its batch returns to the sender, and comes again as the first.
                (too_large, self.end) =
                    (request.filter(|(_, place, _)| *place == 0).map(|(at, ..)| at), self.steps.len());
                break;
            }
            // The snapshots before a program's flush must have the writes of all earlier requests, so those are committed first.
            let follows_requests = step.details().has_flushed && !self.request_steps().is_empty();
            let reads_too_much = self.has_read_enough && self.has_steps() && !step.guessed.is_empty();
            if follows_requests
                || reads_too_much
                || request.is_some_and(|(_, place, _)| place > 0 && self.would_overtake(&step))
                || !view.has_room_for(step.written_bytes, self.journal_bytes_max(cx))
            {
                break;
            }
            if step.written_bytes > 0 {
                exclusive(view).write(&step.writes);
            }
            time_us = time_us.max(step.details().time_us);
            result_bytes += step.result_bytes;
            written_bytes += step.written_bytes;
            if is_flush {
                self.purpose = Purpose::Flush;
            }
            lacking.add(&step.guessed);
            self.steps.push((conditions.version.node.0, step));
        }
        if let Some(at) = too_large {
            batches[at].is_large = true;
        }
        self.batches = batches;
        self.wanted()
    }

    /// Whether `step` would take effect before the last one, which waits for room and may be of the same client.
    fn would_overtake(&self, step: &Attempt) -> bool {
        let waits = |step: &Attempt| step.result == *NO_ROOM;
        self.result_of_growth.is_some()
            && self.steps.last().is_some_and(|(_, last)| waits(last))
            && !waits(step)
    }

    /// Each commit repeats all writes that are not stored yet, so parts wait for their puts well before the journal is full.
    fn journal_bytes_max(&self, cx: &Context) -> usize {
        let adds_part = matches!(self.purpose, Purpose::Parts(PartChange::Stage { .. } | PartChange::Apply));
        if adds_part { 3 * cx.part_bytes() } else { cx.write_bytes_max() }
    }

    /// The next attempt of a large run.
    pub(super) fn execution(&self, cx: &Context, view: &mut Arc<View>) -> Execution {
        let Work::Program(program) = &self.batches[0].works[0] else {
            unreachable!("only a program becomes a large run")
        };
        exclusive(view).begin_writes(0);
        let (conditions, cursors) = (self.conditions(cx), cx.environment.cursors.clone());
        Execution {
            view: Arc::clone(view),
            program: Arc::clone(program),
            conditions,
            announcing: self.announcing,
            time_us: self.first_us,
            cursors,
        }
    }

    /// Takes the `attempt` of a large run. Returns the keys that must be read to confirm its guesses.
    pub(super) fn on_executed(&mut self, cx: &Context, mut attempt: Attempt) -> Wanted {
        let (conditions, batches) = (self.conditions(cx), std::mem::take(&mut self.batches));
        let work = batches[0].works.first();
        let Purpose::Large(allowance) = &mut self.purpose else {
            unreachable!("a small run executes itself")
        };
        allowance.time_used += attempt.time_used;
        if allowance.time_used >= allowance.time_max && !attempt.guessed.is_empty() {
            attempt = Attempt::failed(aborted(work, allowance.time_error()));
        }
        let verdict = self.judge(cx, work, &mut attempt, &conditions);
        assert_eq!(verdict, Verdict::Stands, "a large run is the last resort");
        self.steps.push((conditions.version.node.0, attempt));
        self.batches = batches;
        self.wanted()
    }

    /// Ends a large run whose reads exceed its allowance.
    pub(super) fn refuse_reads(&mut self, allowance: Allowance) {
        self.steps =
            vec![(1, Attempt::failed(aborted(self.batches[0].works.first(), allowance.memory_error())))];
    }

    /// Adds the writes of a large run to its commit, if they fit. Otherwise they must be staged.
    pub(super) fn write_or_stage(&mut self, cx: &Context, view: &mut View) -> Option<Staging> {
        let (_, step) = self.steps.first().filter(|_| self.allowance().is_some())?;
        if step.written_bytes <= cx.write_bytes_max()
            && view.has_room_for(step.written_bytes, cx.write_bytes_max())
        {
            view.write(&step.writes);
            return None;
        }
        let newest_page = self.header().times.top;
        let ((_, mut step), batch) = self.steps.pop().zip(self.batches.pop())?;
        let (events, growth) = (step.take_events(), step.details().growth);
        Some(Staging { batch, result: step.result, events, growth, writes: step.writes.into(), newest_page })
    }

    /// Makes the commit of a last part the one that records the large run.
    pub(super) fn decide(&mut self, staging: Staging) {
        (self.batches, self.steps[0].1.result) = (vec![staging.batch], staging.result);
        let details = self.steps[0].1.details.get_or_insert_default();
        (details.events, details.growth) = (staging.events, staging.growth);
    }

    fn steps(&self) -> impl Iterator<Item = &Attempt> {
        self.steps.iter().map(|(_, step)| step)
    }

    /// What the next step gets from `TIME`.
    fn next_us(&self) -> u64 {
        self.steps().map(|step| step.details().time_us).fold(self.first_us, u64::max)
    }

    fn wanted(&mut self) -> Wanted {
        let mut wanted = Wanted::default();
        self.steps.iter_mut().for_each(|(_, step)| wanted.add(step));
        wanted
    }

    /// Those of the next step.
    fn conditions(&self, cx: &Context) -> Conditions {
        let number = self.steps.last().map_or(1, |(number, step)| number + step.details().new_pages + 1);
        Conditions {
            wall_ms: self.wall_ms,
            value_bytes_max: cx.value_bytes_max,
            page_bytes: cx.page_bytes,
            version: Version::new(self.stamp.unwrap_or(self.seed), NodeId(number)),
            flushed: self.before.times.flushed,
            allowance: self.allowance(),
        }
    }

    /// The guessed keys were read, as far as the limits allow. Returns whether all guesses were right; otherwise it must be
    /// executed again.
    pub(super) fn confirm_guesses(&mut self, view: &View) -> bool {
        let was_right = |guess: &Guess| view.committed(&guess.key) == Some(&Stored::default());
        let mut right = self.steps().take_while(|step| step.guessed.iter().all(was_right)).count();
        mutant!(serial::WrongGuessKept => right = self.steps.len());
        mutant!(backlog::DiscardedResultUsed if self.allowance().is_some() => right = self.steps.len());
        mutant!(backlog::ReadAheadFailsRequest if !self.unreadable.is_empty() => right = 0);
        let are_all_right = right == self.steps.len();
        self.steps.truncate(right);
        self.steps.iter_mut().for_each(|(_, step)| step.guessed = Vec::new());
        self.attempts = (right, if self.attempts.0 == right { self.attempts.1 + 1 } else { 2 });
        are_all_right
    }

    /// Whether the journal is too full for its first step.
    pub(super) fn is_stuck(&self) -> bool {
        self.steps.is_empty()
            && self.end > 0
            && (!self.batches.is_empty() || self.purpose != Purpose::Requests)
    }

    /// What it does with the parts, unless the journal was too full for that.
    pub(super) fn part_change(&self) -> Option<&PartChange> {
        if let Purpose::Parts(change) = &self.purpose { self.steps.first().map(|_| change) } else { None }
    }

    /// Whether it applies a part, and has found no writes in it.
    pub(super) fn skips_part(&self) -> bool {
        self.part_change() == Some(&PartChange::Apply) && self.steps[0].1.writes.len() == 1
    }

    /// If its first step is no request: why that has failed.
    pub(super) fn own_failure(&self) -> Option<&WorkResult> {
        self.steps().next().map(|step| &step.result).filter(|it| !matches!(it, WorkResult::Settled { .. }))
    }

    pub(super) fn has_steps(&self) -> bool {
        !self.steps.is_empty()
    }

    /// For a planted bug: whether all its requests are programs that have failed.
    pub(super) fn has_only_errors(&self) -> bool {
        let has_failed =
            |step: &Attempt| matches!(&step.result, WorkResult::Executed(it) if it.errors().next().is_some());
        self.has_steps() && self.steps().all(|step| step.writes.is_empty() && has_failed(step))
    }

    /// Whether a request or a part has listed something to be freed.
    pub(super) fn adds_to_due(&self) -> bool {
        self.request_steps().iter().flat_map(|(_, step)| &step.writes).any(|(key, _)| is_due_key(key))
    }

    /// Its step that frees, if it has one which has succeeded.
    pub(super) fn freed(&self) -> Option<&Freeing> {
        let Purpose::Freeing(freeing) = &self.purpose else { return None };
        (self.has_steps() && self.own_failure().is_none()).then_some(freeing)
    }

    /// The keys of the scan that it has listed.
    pub(super) fn listed(&self) -> Option<&Found> {
        self.freed().map(|freeing| &freeing.found)
    }

    /// How its commit changes the size of a keyspace that evicts.
    pub(super) fn growth(&self) -> Sizes {
        let of_writers =
            self.steps().filter(|step| !step.writes.is_empty()).map(|step| step.details().growth);
        of_writers.fold(Sizes::default(), |sum, growth| {
            [0, 1].map(|of| [0, 1].map(|at| sum[of][at] + growth[of][at]))
        })
    }

    /// How many of its requests have failed for a page that is missing or invalid.
    pub(super) fn pages_missing(&self) -> u64 {
        self.request_steps().iter().map(|(_, step)| u64::from(step.details().lacks_page)).sum()
    }

    /// Whether it deletes all keys, as a request of its own or inside a program.
    pub(super) fn flushes(&self) -> bool {
        self.purpose == Purpose::Flush
            || self.steps().any(|step| step.details().has_flushed && !step.writes.is_empty())
    }

    pub(super) fn has_loaded(&self) -> bool {
        self.steps().any(|step| step.details().has_loaded)
    }

    /// Whether it begins the list of expiring keys or adds to it, which only a commit can confirm.
    pub(super) fn advances_expiries(&self) -> bool {
        self.expiries() != self.before.expiries || self.listed().is_some_and(|found| !found.keys.is_empty())
    }

    /// A commit that does not keep the list ends it, so that the next one begins a new list.
    fn expiries(&self) -> Option<Expiries> {
        let since = self.announcing.listed_since.filter(|_| !self.has_loaded())?;
        let was_complete = self.before.expiries.is_some_and(|it| it.is_complete);
        Some(Expiries {
            since,
            is_complete: was_complete || self.listed().is_some_and(|found| found.is_last),
        })
    }

    /// Has its events published, in the order of its steps.
    pub(super) fn notify(&mut self, out: &mut Vec<RunnerEffect>) {
        super::step::notify(&mut self.steps, self.stamp, out);
    }

    /// Whether nothing of it needs a commit: it has not written, and no script has read the time, which must not go back.
    /// Each batch must also be one whose sender can discard an answer, which only the first copy from this node is.
    pub(super) fn leaves_no_trace(&self, view: &View) -> bool {
        self.purpose == Purpose::Requests
            && view.uncommitted.is_empty()
            && !self.batches.is_empty()
            && self.batches.iter().all(|batch| !batch.may_write || batch.may_stay_unrecorded)
            && self.steps().all(|step| !step.details().has_flushed)
            && self.next_us() == self.first_us
            && self.rewritten.is_none()
            && !self.advances_expiries()
    }

    /// The latest time at which a key has expired that it may have seen.
    fn expired_ms(&self, view: &View) -> u64 {
        self.steps().map(|step| step.details().expired_ms).fold(view.expired_ms, u64::max)
    }

    /// Whether a result rests on an expiry that the next runner might not see, unless this run commits its time.
    pub(super) fn needs_its_time(&self, view: &View) -> bool {
        mutant!(backlog::ExpiryNotCommitted => return false);
        !self.batches.is_empty() && self.expired_ms(view) > self.before.time_ms
    }

    /// That of the journal after its commit.
    pub(super) fn header(&self) -> Header {
        let (Some(stamp), Header { times, parts, .. }) = (self.stamp, self.before) else {
            return self.before;
        };
        let is_flush = self.purpose == Purpose::Flush;
        let mut has_written = is_flush || self.steps().any(|step| !step.writes.is_empty());
        mutant!(serial::WriteUnnoticed => has_written = false);
        // The next run begins its time after `top`.
        let last_us =
            Some(self.next_us()).filter(|next_us| *next_us > self.first_us).map_or(0, |next_us| next_us - 1);
        let top = stamp.max(Timestamp::from_wall_us(last_us));
        Header {
            times: Times {
                top: self.steps().map(|step| step.details().newest_page).fold(top, Timestamp::max),
                written: if has_written { stamp } else { times.written },
                flushed: if is_flush { times.top } else { times.flushed },
            },
            time_ms: self.wall_ms.max(1),
            parts: self.part_change().map_or(parts, |change| change.after(parts)),
            expiries: self.expiries(),
        }
    }

    /// Asserts what must hold before its results are confirmed or its writes in `view` are committed.
    pub(super) fn assert_committable(&self, view: &View) {
        assert!(
            self.steps().all(|step| step.guessed.is_empty()),
            "a result rests on a guess that is not confirmed"
        );
        assert!(
            self.purpose != Purpose::Flush || self.steps.len() == 1,
            "a flush shares its commit with {} steps",
            self.steps.len() - 1
        );
        let Some(stamp) = self.stamp else {
            let is_read_only = view.uncommitted.is_empty()
                && self.batches.iter().all(|batch| !batch.may_write || batch.may_stay_unrecorded);
            return assert!(is_read_only, "a run without a timestamp may write");
        };
        let top = self.before.times.top;
        assert!(stamp > top, "commit {stamp:?} does not follow journal {top:?}");
        for (_, state) in view.uncommitted.iter() {
            let version = state.version;
            assert!(
                version.is_some_and(|it| it.timestamp == stamp),
                "commit {stamp:?} has a write of {version:?}"
            );
        }
    }

    /// Removes the batches of which no request has run.
    pub(super) fn take_unstarted(&mut self) -> Vec<Arrived> {
        let started = self.results().count();
        self.batches.split_off(started)
    }

    /// Each batch that has started, with the results of its first requests.
    pub(super) fn results(&self) -> impl Iterator<Item = (&Arrived, impl Iterator<Item = &WorkResult>)> {
        let mut rest = self.request_steps();
        self.batches.iter().map_while(move |batch| {
            let own = rest.split_off(..batch.works.len().min(rest.len())).filter(|own| !own.is_empty())?;
            Some((batch, own.iter().map(|(_, step)| &step.result)))
        })
    }

    /// For each step besides the freeing of pages: its request, if it is one, and its writes.
    pub(super) fn effects(&self) -> impl Iterator<Item = (Option<Answered<'_>>, &[(Bytes, Stored)])> {
        let mut requests =
            self.batches.iter().flat_map(|batch| batch.works.iter().map(move |work| (batch, work)));
        self.request_steps().iter().map(move |(_, step)| {
            (requests.next().map(|(batch, work)| (batch, work, &step.result)), &step.writes[..])
        })
    }

    /// The batches that have started, with their results.
    pub(super) fn into_results(self) -> impl Iterator<Item = (Arrived, Vec<WorkResult>)> {
        let skipped = self.steps.len() - self.request_steps().len();
        let mut steps = self.steps.into_iter().skip(skipped);
        self.batches.into_iter().map(move |batch| {
            let results = steps.by_ref().take(batch.works.len()).map(|(_, step)| step.result).collect();
            (batch, results)
        })
    }

    fn request_steps(&self) -> &[(u32, Attempt)] {
        self.steps.get(matches!(self.purpose, Purpose::Freeing(_)).into()..).unwrap_or_default()
    }
}
