//! Makes one attempt at a step of a run, and judges whether it stands.

use std::sync::Arc;

use quorate_commands::{Conditions, Database, Guess, Records};
use quorate_types::{Limit, mutant};
use quorate_wire::{Work, WorkResult};

use super::{Purpose, Run};
use crate::journal::Times;
use crate::runner::Context;
use crate::runner::step::{ATTEMPTS_MAX, Attempt, aborted, executed, too_many_runs};
use crate::runner::view::View;

/// Whether an attempt is the result of its request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Stands,
    NeedsLargeRun,
}

impl Run {
    pub(super) fn attempt(
        &mut self,
        cx: &mut Context,
        view: &Arc<View>,
        work: Option<&Work>,
        conditions: Conditions,
        time_us: u64,
    ) -> Attempt {
        if let Some(attempt) = work.and_then(|work| Attempt::of_plain(cx, work, view, &conditions)) {
            return attempt;
        }
        let Times { top, written, flushed } = self.before.times;
        if let (None, Purpose::Parts(change)) = (work, &self.purpose) {
            let guessed = change.lacking(self.before.parts, view).map(Guess::of_value).into_iter().collect();
            let writes = change.writes(self.before.parts, view, conditions.version);
            return Attempt::of(WorkResult::Settled { written, flushed }, writes, guessed);
        }
        let mut database = Database::new(Arc::clone(view) as Arc<dyn Records>, conditions);
        database.announce(self.announcing);
        database.set_time(time_us);
        if cx.fullness.is_some() {
            database.measure_growth();
        }
        if Run::may_become_large(work) {
            database.allow_large_run();
        }
        let result = match work {
            Some(Work::Program(program)) => Ok(executed(database.run_program(program, cx.environment))),
            Some(Work::Read(key)) => database.read(key).map(|outcome| WorkResult::Read(Box::new(outcome))),
            Some(Work::Change(key, commands)) => {
                database.run_commands(key, commands).map(|changed| WorkResult::Changed(Box::new(changed)))
            }
            Some(Work::Peek(keys)) => {
                keys.iter().map(|key| database.peek(key)).collect::<Result<_, _>>().map(WorkResult::Peeked)
            }
            Some(Work::Flush) => Ok(WorkResult::Settled { written: self.stamp.unwrap_or(top), flushed: top }),
            Some(_) => Ok(WorkResult::Settled { written, flushed }),
            None => {
                if let Purpose::Freeing(freeing) = &mut self.purpose {
                    freeing.run(&mut database);
                }
                Ok(WorkResult::Settled { written, flushed })
            }
        };
        Attempt::new(database, result.unwrap_or_else(|error| aborted(work, error)), conditions.version)
    }

    fn may_become_large(work: Option<&Work>) -> bool {
        matches!(work, Some(Work::Program(_)))
    }

    /// Replaces an `attempt` by a failure if it has exceeded a limit, unless a large run can follow.
    pub(super) fn judge(
        &self,
        cx: &Context,
        work: Option<&Work>,
        attempt: &mut Attempt,
        conditions: &Conditions,
    ) -> Verdict {
        let guessed = &attempt.guessed;
        let mut failure = guessed.iter().find_map(|guess| self.unreadable.get(&guess.key));
        mutant!(backlog::ReadAheadFailsRequest => failure = self.unreadable.values().next());
        let is_small = conditions.allowance.is_none();
        if let Some(why) = failure {
            let lists_too_much =
                matches!(why, WorkResult::Refused(why) if why.limit() == Some(Limit::SerialReadBytes));
            if lists_too_much && is_small && Run::may_become_large(work) {
                return Verdict::NeedsLargeRun;
            }
            *attempt = Attempt::failed(why.clone());
            return Verdict::Stands;
        }
        let is_last = is_small && self.attempts == (self.steps.len(), ATTEMPTS_MAX) && !guessed.is_empty();
        if is_small && Run::may_become_large(work) && (is_last || attempt.is_too_large(cx)) {
            // No key is evicted during a large run, so it waits for room before it begins.
            match self.result_of_growth.clone().filter(|_| work.is_some_and(Work::may_write)) {
                Some(result) => *attempt = Attempt::failed(result),
                None => return Verdict::NeedsLargeRun,
            }
        } else if is_last {
            *attempt = Attempt::failed(too_many_runs(work));
        } else if !matches!(self.purpose, Purpose::Parts(_)) {
            attempt.check_limits(cx, work, conditions, self.result_of_growth.as_ref());
        }
        Verdict::Stands
    }
}
