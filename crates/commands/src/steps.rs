//! Runs the [steps](Step) of a [`Transaction`](quorate_wire::transaction::Transaction).

use quorate_types::{Limit, collection};
use quorate_wire::transaction::{Step, StepReply, StepResult};
use quorate_wire::{Command, CommandError, CommandResult, Condition, Reply};

use crate::args::Args;
use crate::database::Database;
use crate::error::Error;
use crate::records::Need;
use crate::usage::RESULT_BYTES_MAX;

/// What the steps of one run have done so far.
#[derive(Debug, Default)]
pub(crate) struct Steps {
    has_failed: bool,
    returned_bytes: usize,
}

impl Steps {
    /// Runs the step in `args`. An error aborts the transaction.
    pub(crate) fn run(&mut self, database: &mut Database, args: &Args<'_>) -> Result<Reply, Error> {
        let step = (args.len() == 3).then(|| Step::parse(args.at(0), args.at(2))).flatten();
        let (step, name) = (step.ok_or("invalid step of a transaction")?, args.at(1));
        database.check_name(name)?;
        let result = match step {
            Step::Check(condition) => check(database, name, &condition)?,
            Step::Get => get(database, name)?,
            Step::Put(value, _) if collection::check(&value).is_err() => {
                StepReply::Failed(CommandError::ReservedPrefix)
            }
            Step::Put(value, expiry) => {
                write(database, name, Command::Set { value, expiry, condition: Condition::Always })?
            }
            Step::Delete => write(database, name, Command::Delete(Condition::Always))?,
            Step::Increment(by) => write(database, name, Command::Increment(by))?,
        };
        self.has_failed |= !matches!(result, StepReply::Done(_));
        // Nobody sees the later results, so a false condition is reported even if they would be too large.
        let is_shown = !self.has_failed || !matches!(result, StepReply::Done(_));
        let reply = if is_shown { Reply::from(result) } else { Reply::Null };
        // The answer must fit into a frame. Other programs may return more, because they answer Redis clients.
        self.returned_bytes += reply.bytes();
        if self.returned_bytes > RESULT_BYTES_MAX {
            // After the usual limit on results, a serial keyspace would try a large run, and then blame its memory.
            let limit = Limit::TransactionSize;
            let what = format!("a transaction that returns more than {RESULT_BYTES_MAX} bytes ({limit})");
            return Err(Error::exceeds(limit, what));
        }
        Ok(reply)
    }

    /// Ends the transaction, and undoes it if a step has failed.
    pub(crate) fn end(&self, database: &mut Database) -> Reply {
        if self.has_failed {
            database.discard_writes();
        }
        Reply::OK
    }
}

fn check(database: &mut Database, name: &[u8], condition: &Condition) -> Result<StepReply, Error> {
    let compares_value = matches!(condition, Condition::Equals(_) | Condition::Differs(_));
    let key = database.open(name, if compares_value { Need::Value } else { Need::Summary })?;
    let present = key.versions.filter(|_| key.value.is_some()).map(|(_, last)| last);
    let holds = match condition {
        Condition::Version(version) => present.is_some() && database.has_version(name, *version)?,
        // As for a single key, a collection meets no condition on its value.
        _ => key.meets(condition) && !(compares_value && key.string().is_err()),
    };
    let mut result = StepResult::default();
    result.version = present;
    Ok(if holds { StepReply::Done(result) } else { StepReply::Unmet(present) })
}

fn get(database: &mut Database, name: &[u8]) -> Result<StepReply, Error> {
    let key = database.key(name)?;
    key.end_sequence();
    let mut result = StepResult::default();
    result.value = key.whole_value()?;
    result.version = key.versions.filter(|_| key.value.is_some()).map(|(_, last)| last);
    result.expires_at_ms = key.expires_at_ms;
    Ok(StepReply::Done(result))
}

fn write(database: &mut Database, name: &[u8], command: Command) -> Result<StepReply, Error> {
    let changed = database.run_commands(name, &[command])?;
    database.count_key(name);
    let mut result = StepResult::default();
    result.expires_at_ms = changed.expires_at_ms;
    match changed.results[..] {
        [CommandResult::Failed(error)] => return Ok(StepReply::Failed(error)),
        [CommandResult::Integer(sum)] => result.value = Some(sum.to_string().into()),
        _ => {}
    }
    Ok(StepReply::Done(result))
}
