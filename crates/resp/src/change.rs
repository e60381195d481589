//! A change: a Redis command that runs atomically as commands of the native protocol.
//!
//! Suppose that `INCR` times out after one replica has accepted it. Sending it anew could count twice, so it is sent once more
//! with the id from the first response, by which the coordinator recognises a change that was already made. If that fails too,
//! the reply says that the outcome is unknown, even if the second failure says that nothing was written.

use quorate_commands::{Atomic, failure};
use quorate_types::{Refusal, Version, WriteOutcome};
use quorate_wire::{Command, CommandResult, ResponseBody};

use crate::encode::Writer;
use crate::outcome;

/// The statement of one change, kept to send it again and to turn its results into a reply.
#[derive(Debug)]
pub(crate) struct Change {
    statement: Atomic,
    /// The first response, if it was sent again.
    unknown: Option<ResponseBody>,
}

impl Change {
    pub(crate) fn new(statement: Atomic) -> Change {
        Change { statement, unknown: None }
    }

    pub(crate) fn commands(&self) -> &[Command] {
        &self.statement.commands
    }

    /// Returns the id with which to send it again, or else makes `body` the final response.
    pub(crate) fn on_response(&mut self, body: &mut ResponseBody) -> Option<Version> {
        match (&mut *body, self.unknown.take()) {
            (ResponseBody::Changed(changed), _) if changed.is_repeated => {
                changed.results = self.repeated_results(changed.results.pop()).unwrap_or_default();
            }
            (ResponseBody::Write(WriteOutcome::Indeterminate { version, .. }), None) => {
                let id = *version;
                self.unknown = Some(body.clone());
                return id;
            }
            (ResponseBody::Changed(_), _) | (_, None) => {}
            (_, Some(unknown)) => *body = unknown,
        }
        None
    }

    /// The results, if they follow from the first `integer` among them and from the fact that it wrote.
    fn repeated_results(&self, integer: Option<CommandResult>) -> Option<Vec<CommandResult>> {
        match self.commands() {
            [Command::Set { .. } | Command::Delete(_) | Command::Expire(_) | Command::ExpireIf(..)] => {
                Some(vec![CommandResult::Done])
            }
            [_] => Some(vec![integer?]),
            _ => None,
        }
    }

    /// The error, if that is the whole reply.
    pub(crate) fn error(&self, body: &ResponseBody) -> Option<String> {
        match body {
            ResponseBody::Changed(changed) if changed.results.len() != self.commands().len() => Some(
                "NORESULT the command was applied, but its result was lost; do not repeat it, read the key"
                    .into(),
            ),
            ResponseBody::Changed(changed) => failure(&changed.results),
            other => undecided(other),
        }
    }

    /// Writes the reply, from a result for each command.
    pub(crate) fn reply(&self, results: &[CommandResult], w: &mut Writer<'_>) {
        w.reply(&self.statement.reply(results));
    }
}

/// The error for a change or a program that no round has decided.
pub(crate) fn undecided(body: &ResponseBody) -> Option<String> {
    match body {
        ResponseBody::Write(WriteOutcome::Indeterminate { required, .. }) => Some(format!(
            "WRITETIMEOUT needed={required}: too few replicas acknowledged in time; the command may be applied, at most \
                 once: read the key before repeating it"
        )),
        ResponseBody::Write(WriteOutcome::Rejected {
            reason: Refusal::NewestUnknown { answered, required },
        }) => {
            Some(format!("TRYAGAIN {answered} of {required} replicas answered in time: nothing was written"))
        }
        other => outcome::error(other),
    }
}
