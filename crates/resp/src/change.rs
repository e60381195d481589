//! A change: a Redis command that runs atomically as commands of the native protocol.
//!
//! It is never sent again. If its outcome is open at the deadline, the coordinator itself keeps trying for as long again.

use quorate_commands::{Atomic, Format, failure};
use quorate_types::{Refusal, WriteOutcome};
use quorate_wire::{Command, CommandResult, FailedIn, Failure, ResponseBody};

use crate::encode::Writer;
use crate::outcome;

/// What is kept of a change until its reply is written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change {
    format: Format,
    /// Whether it only adds to an integer, so that the value is small.
    pub(crate) is_increment: bool,
}

impl Change {
    pub(crate) fn of(statement: &Atomic) -> Change {
        Change {
            format: statement.reply,
            is_increment: matches!(statement.commands[..], [Command::Increment(_)]),
        }
    }

    /// The error, if that is the whole reply.
    pub(crate) fn error(body: &ResponseBody) -> Option<String> {
        match body {
            ResponseBody::Changed(changed) => failure(&changed.results).map(|error| error.to_string()),
            other => undecided(other),
        }
    }

    /// Writes the reply, from results of which none is a failure.
    pub(crate) fn reply(self, results: &[CommandResult], w: &mut Writer<'_>) {
        w.reply(&(self.format)(results));
    }
}

/// The error for a change or a program that no round has decided.
pub(crate) fn undecided(body: &ResponseBody) -> Option<String> {
    match body {
        ResponseBody::Write(WriteOutcome::Indeterminate { required, .. }) => Some(format!(
            "WRITETIMEOUT needed={required}: too few replicas acknowledged in time; the command may be applied, at most \
                 once: read the key before repeating it"
        )),
        ResponseBody::Failed(
            FailedIn::Write,
            Failure::Refused(Refusal::NewestUnknown { answered, required }),
        ) => {
            Some(format!("TRYAGAIN {answered} of {required} replicas answered in time: nothing was written"))
        }
        other => outcome::error(other),
    }
}
