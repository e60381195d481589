//! One attempt at one request, and what the limits make of its result.
//!
//! A program that exceeds a limit of small runs is not refused. It runs again, alone, as a *large run*, which only the node's
//! allowance limits. That happens on another thread, because a shard that is busy for seconds would count as down.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{
    Announcing, Args, Code, Conditions, Cursors, Database, Environment, Error, Finished, Records, Stored,
};
use quorate_types::collection::has_mark;
use quorate_types::internal::Limit;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{NodeId, Timestamp, Version};
use quorate_wire::{Executed, Instruction, Output, Program, Work, WorkResult};

use super::view::View;
use super::{Context, RunnerEffect};
use crate::access::replied;
use crate::journal::write_bytes;

/// `serial_runs_max`: how often a request may run in a small run before all its keys are known.
pub(super) const ATTEMPTS_MAX: u32 = 64;
/// The results of a small run must fit into a frame.
const RESULT_BYTES_MAX: usize = 9 << 20;
/// A string up to this size is far below the limits on reads and replies.
const PLAIN_BYTES_MAX: usize = 1 << 20;

/// An attempt of a large run that is yet to be made.
#[derive(Debug)]
pub struct Execution {
    pub(super) view: Arc<View>,
    pub(super) program: Box<Program>,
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
    pub(super) finished: Finished,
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
        Attempt::of(result, finished)
    }

    #[inline]
    pub(super) fn of(result: WorkResult, finished: Finished) -> Attempt {
        let written_bytes = finished.writes.iter().map(|(key, state)| write_bytes(key, state)).sum();
        Attempt { result_bytes: result.bytes(), result, finished, written_bytes, time_used: Duration::ZERO }
    }

    /// The attempt of a `GET` whose key is known to be absent, or to have a string that has not expired. It involves no guess, page,
    /// limit or error, so it needs no [`Database`], which would cost far more than the lookup.
    #[inline]
    pub(super) fn of_plain_get(work: &Work, view: &View, wall_ms: u64) -> Option<Attempt> {
        let Work::Program(program) = work else { return None };
        let [Instruction::Command(buffer, spans)] = &program.instructions[..] else { return None };
        let args = Args::new(buffer, 0, spans);
        let key = (args.len() == 2 && args.at(0).eq_ignore_ascii_case(b"get")).then(|| args.at(1))?;
        let Stored { value, expires_at_ms, .. } = view.get_once(key)?.into_owned();
        let is_plain = !key.starts_with(&RESERVED_KEY_PREFIX)
            && expires_at_ms.is_none_or(|at_ms| at_ms > wall_ms)
            && value.as_ref().is_none_or(|value| value.len() <= PLAIN_BYTES_MAX && !has_mark(value));
        is_plain.then(|| Attempt::of(replied(value.into()), Finished::default()))
    }

    /// Whether its result has messages, which the connection of its client will send.
    fn publishes(&self) -> bool {
        matches!(&self.result, WorkResult::Executed(executed) if !executed.publications().is_empty())
    }

    /// An attempt that has written nothing, and whose `result` does not depend on any guess.
    pub(super) fn failed(result: WorkResult) -> Attempt {
        Attempt::of(result, Finished::default())
    }

    /// Whether it has exceeded a limit that a large run does not have.
    pub(super) fn is_too_large(&self, cx: &Context) -> bool {
        self.finished.is_too_large || self.small_run_error(cx).is_some()
    }

    /// Replaces its result if it has exceeded a limit of the run with these `conditions`.
    pub(super) fn check_limits(&mut self, cx: &Context, work: Option<&Work>, conditions: &Conditions) {
        let error = if let Some(error) = self.finished.refusal.take() {
            Some(error)
        } else if self.written_bytes > 0 && !work.is_none_or(Work::may_write) {
            Some(Error::fixed(Code::NoPerm, "the user may not write; nothing was written"))
        } else if conditions.allowance.is_some() {
            record_error(cx, &self.finished.writes)
        } else {
            self.small_run_error(cx)
        };
        let shortage = || cx.shortage.clone().filter(|_| self.finished.grows).map(WorkResult::Refused);
        if let Some(refusal) = error.map(|error| aborted(work, error)).or_else(shortage) {
            (self.result_bytes, self.result) = (refusal.bytes(), refusal);
            (self.finished.writes, self.written_bytes) = (Vec::new(), 0);
            self.finished.events.clear();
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
        if !step.finished.events.is_empty() && std::mem::take(&mut follows_message) {
            out.extend(
                (!events.is_empty()).then(|| RunnerEffect::Notify(std::mem::take(&mut events), first)),
            );
            first = stamp.map(|stamp| Version::new(stamp, NodeId(*number)));
        }
        events.append(&mut step.finished.events);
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
        return executed(Output::Aborted(error.to_string()));
    }
    WorkResult::Refused(error.into())
}

pub(super) fn executed(output: Output) -> WorkResult {
    WorkResult::Executed(Box::new(Executed { output, is_written: false, version: None }))
}
