//! One attempt at one request, and what the limits make of its result.
//!
//! A program that exceeds a limit of small runs is not refused. It runs again, alone, as a *large run*, which only the node's
//! allowance limits. That happens on another thread, because a shard that is busy for seconds would count as down.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{
    Announcing, Code, Conditions, Cursors, Database, Environment, Error, Finished, Guess, Plain, Records,
    Stored, run_plain,
};
use quorate_types::{Limit, NodeId, Timestamp, Version};
use quorate_wire::{Executed, KeyEvent, Output, Program, Work, WorkResult};

use super::view::View;
use super::{Context, RunnerEffect};
use crate::journal::write_bytes;

/// `serial_runs_max`: how often a request may run in a small run before all its keys are known.
pub(super) const ATTEMPTS_MAX: u32 = 64;
/// The results of a small run must fit into a frame.
const RESULT_BYTES_MAX: usize = 9 << 20;

/// An attempt of a large run that is yet to be made.
#[derive(Debug)]
pub struct Execution {
    pub(super) view: Arc<View>,
    pub(super) program: Arc<Program>,
    pub(super) conditions: Conditions,
    pub(super) announcing: Announcing,
    pub(super) time_us: u64,
    /// Those of the shard, since a scan may go on in a small run.
    pub(super) cursors: Cursors,
}

impl Execution {
    /// Makes the attempt, which may take as long as `serial_time_max`.
    pub fn run(self, environment: &mut Environment) -> Attempt {
        let Execution { view, program, conditions, announcing, time_us, cursors } = self;
        environment.cursors = cursors;
        let (mut database, began) =
            (Database::new(view as Arc<dyn Records>, conditions), environment.time_used());
        database.announce(announcing);
        database.set_time(time_us);
        let result = executed(database.run_program(&program, environment));
        let time_used = environment.time_used().saturating_sub(began);
        Attempt { time_used, ..Attempt::new(database, result, conditions.version) }
    }
}

/// What a request has done in one attempt.
#[derive(Debug)]
pub struct Attempt {
    pub(super) result: WorkResult,
    pub(super) writes: Vec<(Bytes, Stored)>,
    pub(super) guessed: Vec<Guess>,
    /// What a [`Database`] has reported besides those. It is large, and most requests have none.
    pub(super) details: Option<Box<Finished>>,
    /// The size of its writes in a journal.
    pub(super) written_bytes: usize,
    /// The size of its result.
    pub(super) result_bytes: usize,
    /// The processor time, which only a large run measures.
    pub(super) time_used: Duration,
}

impl Attempt {
    /// Ends the request that has run on `database`, whose writes have `version`.
    #[inline]
    pub(super) fn new(database: Database, mut result: WorkResult, version: Version) -> Attempt {
        let mut finished = database.finish();
        if let Some(blocked) = finished.blocked.take() {
            result = WorkResult::Blocked(blocked);
        } else if let WorkResult::Executed(executed) = &mut result {
            executed.is_written = !finished.writes.is_empty();
            executed.version = executed.is_written.then_some(version);
        }
        let (writes, guessed) = (std::mem::take(&mut finished.writes), std::mem::take(&mut finished.guessed));
        Attempt { details: Some(Box::new(finished)), ..Attempt::of(result, writes, guessed) }
    }

    #[inline]
    pub(super) fn of(result: WorkResult, writes: Vec<(Bytes, Stored)>, guessed: Vec<Guess>) -> Attempt {
        let written_bytes = writes.iter().map(|(key, state)| write_bytes(key, state)).sum();
        let result_bytes = result.bytes();
        Attempt {
            result,
            writes,
            guessed,
            details: None,
            written_bytes,
            result_bytes,
            time_used: Duration::ZERO,
        }
    }

    #[inline]
    pub(super) fn details(&self) -> &Finished {
        static NONE: LazyLock<Finished> = LazyLock::new(Finished::default);
        self.details.as_deref().unwrap_or_else(|| &NONE)
    }

    pub(super) fn take_events(&mut self) -> Vec<KeyEvent> {
        self.details.as_mut().map(|it| std::mem::take(&mut it.events)).unwrap_or_default()
    }

    /// The attempt of one command on plain values, or `None` if `work` needs a [`Database`].
    #[inline]
    pub(super) fn of_plain(
        cx: &Context,
        work: &Work,
        view: &View,
        conditions: &Conditions,
    ) -> Option<Attempt> {
        let Work::Program(program) = work else { return None };
        // Only a database records events, and finds out whether the data grows. Without `may_write`, a write is refused anyway.
        if program.may_write && (cx.shortage.is_some() || cx.fullness.is_some() || cx.notifications.is_on()) {
            return None;
        }
        let Plain { reply, writes, guessed } =
            run_plain(program, conditions, &|key, need| view.get_once(key, need))?;
        let output = Output::of(vec![reply]);
        let version = (!writes.is_empty()).then_some(conditions.version);
        let result = WorkResult::Executed(Box::new(Executed::new(output, version.is_some(), version)));
        Some(Attempt::of(result, writes, guessed))
    }

    /// Whether its result has messages, which the connection of its client will send.
    fn publishes(&self) -> bool {
        matches!(&self.result, WorkResult::Executed(executed) if !executed.publications().is_empty())
    }

    /// An attempt that has written nothing, and whose `result` does not depend on any guess.
    pub(super) fn failed(result: WorkResult) -> Attempt {
        Attempt::of(result, Vec::new(), Vec::new())
    }

    /// Whether it has exceeded a limit that a large run does not have.
    pub(super) fn is_too_large(&self, cx: &Context) -> bool {
        self.details().is_too_large || self.small_run_error(cx).is_some()
    }

    /// Replaces its result if it has exceeded a limit of the run with these `conditions`, or adds data for which there is no room.
    pub(super) fn check_limits(
        &mut self,
        cx: &Context,
        work: Option<&Work>,
        conditions: &Conditions,
        result_of_growth: Option<&WorkResult>,
    ) {
        let error = if let Some(error) = self.details.as_mut().and_then(|it| it.refusal.take()) {
            Some(error)
        } else if self.written_bytes > 0 && !work.is_none_or(Work::may_write) {
            Some(Error::fixed(Code::NoPerm, "the user may not write; nothing was written"))
        } else if conditions.allowance.is_some() {
            record_error(cx, &self.writes)
        } else {
            self.small_run_error(cx)
        };
        let without_room =
            || cx.shortage.clone().map(WorkResult::Refused).or_else(|| result_of_growth.cloned());
        let shortage = || self.details().grows.then(without_room).flatten();
        if let Some(refusal) = error.map(|error| aborted(work, error)).or_else(shortage) {
            (self.result_bytes, self.result) = (refusal.bytes(), refusal);
            (self.writes, self.written_bytes) = (Vec::new(), 0);
            self.take_events();
        }
    }

    fn small_run_error(&self, cx: &Context) -> Option<Error> {
        if self.written_bytes > cx.write_bytes_max() {
            return Some(writes_too_much(cx, self.written_bytes, "", "Split it"));
        }
        (self.result_bytes > RESULT_BYTES_MAX).then(|| {
            Error::fixed(
                Code::Unsupported,
                "the replies and messages are too large together (change_result_bytes_max); nothing was written",
            )
            .with_limit(Limit::ChangeResultBytes)
        })
    }
}

/// Has the events of the numbered `steps` of a commit published. Those that follow a message name the version of their first step.
pub(super) fn notify(steps: &mut [(u32, Attempt)], stamp: Option<Timestamp>, out: &mut Vec<RunnerEffect>) {
    let (mut events, mut first, mut follows_message) = (Vec::new(), None, false);
    for (number, step) in steps {
        if !step.details().events.is_empty() {
            if std::mem::take(&mut follows_message) {
                out.extend(
                    (!events.is_empty()).then(|| RunnerEffect::Notify(std::mem::take(&mut events), first)),
                );
                first = stamp.map(|stamp| Version::new(stamp, NodeId(*number)));
            }
            events.append(&mut step.take_events());
        }
        follows_message |= step.publishes();
    }
    out.extend((!events.is_empty()).then_some(RunnerEffect::Notify(events, first)));
}

/// A record can't be cut into parts, so each must fit into the journal.
fn record_error(cx: &Context, writes: &[(Bytes, Stored)]) -> Option<Error> {
    let bytes =
        writes.iter().map(|(key, state)| write_bytes(key, state)).find(|it| *it > cx.write_bytes_max())?;
    Some(writes_too_much(cx, bytes, " to one record", "Use smaller values"))
}

fn writes_too_much(cx: &Context, bytes: usize, target: &str, advice: &str) -> Error {
    Error::exceeds(
        Limit::SerialWriteBytes,
        format!(
            "the request would write {bytes} bytes{target}, and a serial keyspace allows {} \
             (serial_write_bytes_max, three quarters of value_bytes_max); nothing was written. {advice}",
            cx.write_bytes_max()
        ),
    )
}

pub(super) fn too_many_runs(work: Option<&Work>) -> WorkResult {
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
pub(super) fn aborted(work: Option<&Work>, error: Error) -> WorkResult {
    if let Some(Work::Program(_)) = work {
        return executed(error.into());
    }
    WorkResult::Refused(error.into())
}

pub(super) fn executed(output: Output) -> WorkResult {
    WorkResult::Executed(Box::new(Executed::new(output, false, None)))
}
