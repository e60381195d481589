//! One run: the requests of some batches, executed in order until all their guesses are confirmed.
//!
//! A request takes each key that the runner does not know for absent. All such keys are then read together. The requests before
//! the first wrong guess keep their results, and the others run again. For example, 50 jobs are added under new keys: one
//! round trip confirms that none of the 50 keys exists, and nothing runs twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{Code, Conditions, Database, Error, Finished, Records, Stored, is_due_key};
use quorate_types::internal::Limit;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{NodeId, Timestamp, Version, mutant};
use quorate_wire::{Blocked, Executed, Output, Work, WorkResult};

use super::Context;
use super::inbox::Arrived;
use super::view::{States, View};
use crate::journal::{Times, write_bytes};

/// A run takes no further request once it has this many bytes of writes and results, or has taken this long.
const RUN_BYTES: usize = 256 << 10;
const RUN_TIME: Duration = Duration::from_millis(10);
/// Single commands don't measure their time, so their number is limited too.
const RUN_STEPS: usize = 1_024;
/// A request that lacks a page will run again, and so will all after it. They go on only to find further keys to read, and stop
/// when this many have lacked just the pages that earlier ones did. Otherwise all pops of a batch would run once for each page.
const REPEATED_GUESSES_MAX: usize = 16;
/// `serial_runs_max`: how often one request may run before all its keys are known.
const ATTEMPTS_MAX: u32 = 64;
/// The results of a run must fit into a frame.
const RESULT_BYTES_MAX: usize = 9 << 20;

/// One request, or the freeing of pages, after it has run.
#[derive(Debug)]
struct Step {
    result: WorkResult,
    writes: Vec<(Bytes, Stored)>,
    /// The guesses that are not confirmed yet.
    guessed: Vec<Bytes>,
    /// The size of its writes and its result.
    bytes: usize,
    next_id: u32,
}

/// The pages that the requests of one execution have guessed.
#[derive(Default)]
struct LackingPages {
    keys: BTreeSet<Bytes>,
    /// The requests that have guessed pages, but no new one.
    repeats: usize,
}

impl LackingPages {
    fn add(&mut self, guessed: &[Bytes]) {
        let pages = || guessed.iter().filter(|key| key.starts_with(&RESERVED_KEY_PREFIX) && !is_due_key(key));
        let known = self.keys.len();
        self.keys.extend(pages().cloned());
        self.repeats += usize::from(self.keys.len() == known && pages().next().is_some());
    }
}

#[derive(Debug)]
pub(super) struct Run {
    pub(super) batches: Vec<Arrived>,
    /// Those of the journal that it builds on, and the timestamp of its commit if it makes one.
    before: Times,
    pub(super) stamp: Option<Timestamp>,
    /// Whether its first step frees pages, and when more are due after that.
    pub(super) frees: bool,
    pub(super) next_due_ms: Option<u64>,
    /// Committed states that get a new version, because replicas refuse the old one.
    rewritten: Vec<(Bytes, Stored)>,
    rewritten_through: Option<Timestamp>,
    steps: Vec<Step>,
    /// The keys that could not be read, and why.
    pub(super) unreadable: BTreeMap<Bytes, WorkResult>,
    /// The step that ran again last, and how often it has run.
    attempts: (usize, u32),
    /// The steps from this one on are left for a later run.
    end: usize,
    /// The latest timestamp in the ids of pages that were loaded from a backup.
    newest_page: Timestamp,
    pub(super) is_flush: bool,
}

impl Run {
    pub(super) fn new(batches: Vec<Arrived>, before: Times, stamp: Option<Timestamp>) -> Run {
        Run {
            batches,
            before,
            stamp,
            frees: false,
            next_due_ms: None,
            rewritten: Vec::new(),
            rewritten_through: None,
            steps: Vec::new(),
            unreadable: BTreeMap::new(),
            attempts: (0, 1),
            end: RUN_STEPS,
            newest_page: Timestamp(0),
            is_flush: false,
        }
    }

    /// Gives the writes of the journal up to `sealed` the version of this run.
    pub(super) fn rewrite(&mut self, view: &View, sealed: Timestamp) {
        let version = self.stamp.map(|stamp| Version::new(stamp, NodeId(0)));
        let old =
            view.unstored.iter().filter(|(_, state)| state.version.is_some_and(|it| it.timestamp <= sealed));
        self.rewritten = old.map(|(key, state)| (key.clone(), Stored { version, ..state.clone() })).collect();
        self.rewritten_through = Some(sealed);
    }

    pub(super) fn rewritten_through(&self) -> Option<Timestamp> {
        self.rewritten_through
    }

    /// Runs the requests that have no result yet. Returns the keys that must be read to confirm the guesses.
    pub(super) fn execute(&mut self, cx: &mut Context, view: &mut Arc<View>) -> Vec<Bytes> {
        let writes = self.rewritten.iter().chain(self.steps.iter().flat_map(|step| &step.writes));
        exclusive(view).uncommitted = States::default();
        writes.for_each(|(key, state)| exclusive(view).uncommitted.insert(key.clone(), state.clone()));
        let (began, mut bytes) =
            (cx.environment.time_used(), self.steps.iter().map(|step| step.bytes).sum::<usize>());
        let batches = std::mem::take(&mut self.batches);
        let freeing = self.frees.then_some(None);
        let mut lacking = LackingPages::default();
        let works = freeing.into_iter().chain(batches.iter().flat_map(|batch| &batch.works).map(Some));
        for work in works.take(self.end).skip(self.steps.len()) {
            // A flush is alone in its commit, so that one timestamp separates what it deletes from what follows.
            let is_flush = matches!(work, Some(Work::Flush));
            let is_long = bytes >= RUN_BYTES || cx.environment.time_used() > began + RUN_TIME;
            if is_long
                || lacking.repeats >= REPEATED_GUESSES_MAX
                || self.is_flush
                || is_flush && !self.steps.is_empty()
            {
                break;
            }
            let step = self.step(cx, view, work);
            let written: usize = step.writes.iter().map(|(key, state)| write_bytes(key, state)).sum();
            if written > 0
                && view.unstored.bytes() + view.uncommitted.bytes() + written > cx.write_bytes_max()
            {
                break;
            }
            step.writes
                .iter()
                .for_each(|(key, state)| exclusive(view).uncommitted.insert(key.clone(), state.clone()));
            (bytes, self.is_flush) = (bytes + step.bytes, is_flush);
            lacking.add(&step.guessed);
            self.steps.push(step);
        }
        self.batches = batches;
        self.steps.iter().flat_map(|step| step.guessed.iter().cloned()).collect()
    }

    fn step(&mut self, cx: &mut Context, view: &Arc<View>, work: Option<&Work>) -> Step {
        let id = self.steps.last().map_or(1, |step| step.next_id);
        let mut database = Database::new(
            Arc::clone(view) as Arc<dyn Records>,
            Conditions {
                wall_ms: cx.now.wall_ms,
                value_bytes_max: cx.value_bytes_max,
                page_bytes: cx.page_bytes,
                version: Version::new(self.stamp.unwrap_or(Timestamp(cx.now.mono.0)), NodeId(id)),
                flushed: self.before.flushed,
            },
        );
        let result = self.apply(cx, &mut database, work);
        let mut finished = database.finish();
        let mut result = match (result, finished.blocked.take()) {
            (_, Some(blocked)) => WorkResult::Blocked(Box::new(blocked)),
            (WorkResult::Executed(executed), _) => {
                let version =
                    self.stamp.filter(|_| !finished.writes.is_empty()).map(|it| Version::new(it, NodeId(id)));
                WorkResult::Executed(Box::new(Executed {
                    is_written: version.is_some(),
                    version,
                    ..*executed
                }))
            }
            (result, None) => result,
        };
        let failure = finished.guessed.iter().find_map(|key| self.unreadable.get(key).cloned());
        if failure.is_some()
            || self.attempts == (self.steps.len(), ATTEMPTS_MAX) && !finished.guessed.is_empty()
        {
            // This result does not depend on any guess.
            result = failure.unwrap_or_else(|| too_many_runs(work));
            finished = Finished::default();
        } else if let Some(refusal) = refusal(cx, work, &mut finished, &result) {
            (result, finished.writes) = (refusal, Vec::new());
        }
        self.newest_page = self.newest_page.max(finished.newest_page);
        let written: usize = finished.writes.iter().map(|(key, state)| write_bytes(key, state)).sum();
        let (bytes, next_id) = (written + result.bytes(), id + finished.new_pages + 1);
        Step { result, writes: finished.writes, guessed: finished.guessed, bytes, next_id }
    }

    fn apply(&mut self, cx: &mut Context, database: &mut Database, work: Option<&Work>) -> WorkResult {
        let Times { top, written, flushed } = self.before;
        let result = match work {
            Some(Work::Program(program)) => Ok(executed(database.run_program(program, cx.environment))),
            Some(Work::Read(key)) => database.read(key).map(|outcome| WorkResult::Read(Box::new(outcome))),
            Some(Work::Change(key, commands)) => {
                database.run_commands(key, commands).map(|changed| WorkResult::Changed(Box::new(changed)))
            }
            Some(Work::Flush) => Ok(WorkResult::Settled { written: self.stamp.unwrap_or(top), flushed: top }),
            Some(_) => Ok(WorkResult::Settled { written, flushed }),
            None => {
                self.next_due_ms = database.free_due();
                Ok(WorkResult::Settled { written, flushed })
            }
        };
        result.unwrap_or_else(|error| aborted(work, error))
    }

    /// The guessed keys were read, as far as the limits allow. Returns whether all guesses were right; otherwise it must be
    /// executed again.
    pub(super) fn confirm_guesses(&mut self, view: &View) -> bool {
        let was_right = |key: &Bytes| view.committed(key) == Some(&Stored::default());
        let mut right = self.steps.iter().take_while(|step| step.guessed.iter().all(was_right)).count();
        mutant!(serial::WrongGuessKept => right = self.steps.len());
        let are_all_right = right == self.steps.len();
        self.steps.truncate(right);
        self.steps.iter_mut().for_each(|step| step.guessed.clear());
        self.attempts = (right, if self.attempts.0 == right { self.attempts.1 + 1 } else { 2 });
        are_all_right
    }

    /// So much was read that the run ends after the requests that have results, or else after the first.
    pub(super) fn take_no_further_request(&mut self) {
        self.end = self.end.min(self.steps.len().max(1));
    }

    /// Whether the journal is too full for its first step.
    pub(super) fn is_stuck(&self) -> bool {
        self.steps.is_empty() && (!self.batches.is_empty() || self.frees)
    }

    /// If it frees pages: whether that has failed.
    pub(super) fn has_failed_to_free(&self) -> bool {
        !self.steps.first().is_some_and(|step| matches!(step.result, WorkResult::Settled { .. }))
    }

    /// For a planted bug: whether all its requests are programs that have failed.
    pub(super) fn has_only_errors(&self) -> bool {
        let has_failed =
            |step: &Step| matches!(&step.result, WorkResult::Executed(it) if it.errors().next().is_some());
        !self.steps.is_empty() && self.steps.iter().all(|step| step.writes.is_empty() && has_failed(step))
    }

    /// Whether a request has listed something to be freed.
    pub(super) fn adds_to_due(&self) -> bool {
        self.request_steps().iter().flat_map(|step| &step.writes).any(|(key, _)| is_due_key(key))
    }

    /// Those of the journal after its commit.
    pub(super) fn times(&self) -> Times {
        let Some(stamp) = self.stamp else { return self.before };
        let mut has_written = self.is_flush || self.steps.iter().any(|step| !step.writes.is_empty());
        mutant!(serial::WriteUnnoticed => has_written = false);
        Times {
            top: stamp.max(self.newest_page),
            written: if has_written { stamp } else { self.before.written },
            flushed: if self.is_flush { self.before.top } else { self.before.flushed },
        }
    }

    /// Asserts what must hold before its results are confirmed or its writes in `view` are committed.
    pub(super) fn assert_committable(&self, view: &View) {
        assert!(
            self.steps.iter().all(|step| step.guessed.is_empty()),
            "a result rests on a guess that is not confirmed"
        );
        assert!(
            !self.is_flush || self.steps.len() == 1,
            "a flush shares its commit with {} steps",
            self.steps.len() - 1
        );
        let Some(stamp) = self.stamp else {
            let is_read_only =
                view.uncommitted.is_empty() && self.batches.iter().all(|batch| !batch.may_write);
            return assert!(is_read_only, "a run without a timestamp may write");
        };
        assert!(stamp > self.before.top, "commit {stamp:?} does not follow journal {:?}", self.before.top);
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
            Some((batch, own.iter().map(|step| &step.result)))
        })
    }

    /// For each request that has run: its batch, what it waits for, and its writes.
    pub(super) fn effects(&self) -> impl Iterator<Item = (&Arrived, Option<&Blocked>, &[(Bytes, Stored)])> {
        let batches = self.batches.iter().flat_map(|batch| std::iter::repeat_n(batch, batch.works.len()));
        batches.zip(self.request_steps()).map(|(batch, step)| {
            let blocked =
                if let WorkResult::Blocked(blocked) = &step.result { Some(&**blocked) } else { None };
            (batch, blocked, &step.writes[..])
        })
    }

    /// The batches that have started, with their results.
    pub(super) fn into_results(self) -> impl Iterator<Item = (Arrived, Vec<WorkResult>)> {
        let mut steps = self.steps.into_iter().skip(self.frees.into());
        self.batches.into_iter().map(move |batch| {
            let results = steps.by_ref().take(batch.works.len()).map(|step| step.result).collect();
            (batch, results)
        })
    }

    fn request_steps(&self) -> &[Step] {
        self.steps.get(self.frees.into()..).unwrap_or_default()
    }
}

/// The view, which only a running request shares.
pub(super) fn exclusive(view: &mut Arc<View>) -> &mut View {
    Arc::get_mut(view).expect("a database is dropped when its request has run")
}

/// The result of a request that exceeds a limit.
fn refusal(
    cx: &Context,
    work: Option<&Work>,
    finished: &mut Finished,
    result: &WorkResult,
) -> Option<WorkResult> {
    let written: usize = finished.writes.iter().map(|(key, state)| write_bytes(key, state)).sum();
    let error = if let Some(error) = finished.refusal.take() {
        error
    } else if written > 0 && !work.is_none_or(Work::may_write) {
        Error::fixed(Code::NoPerm, "the user may not write; nothing was written")
    } else if written > cx.write_bytes_max() {
        Error::exceeds(
            Limit::SerialWriteBytes,
            format!(
                "the request would write {written} bytes, and a serial keyspace allows {} \
                 (serial_write_bytes_max, three quarters of value_bytes_max); nothing was written. Split it",
                cx.write_bytes_max()
            ),
        )
    } else if result.bytes() > RESULT_BYTES_MAX {
        Error::fixed(
            Code::Unsupported,
            "the replies and messages are too large together (change_result_bytes_max); nothing was written",
        )
        .with_limit(Limit::ChangeResultBytes)
    } else {
        return cx.shortage.clone().filter(|_| finished.grows).map(WorkResult::Refused);
    };
    Some(aborted(work, error))
}

fn too_many_runs(work: Option<&Work>) -> WorkResult {
    let error = Error::exceeds(
        Limit::SerialRuns,
        format!(
            "the request still finds further keys after {ATTEMPTS_MAX} runs (serial_runs_max); nothing was \
             written. Split it, or let it name its keys earlier"
        ),
    );
    aborted(work, error)
}

/// An `error` as the result of `work`.
fn aborted(work: Option<&Work>, error: Error) -> WorkResult {
    if let Some(Work::Program(_)) = work {
        return executed(Output::Aborted(error.to_string()));
    }
    WorkResult::Refused(error.into())
}

fn executed(output: Output) -> WorkResult {
    WorkResult::Executed(Box::new(Executed { output, is_written: false, version: None }))
}
