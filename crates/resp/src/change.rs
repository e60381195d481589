//! A change: one Redis command or a transaction, run atomically on one key.
//!
//! Suppose that `INCR` times out after one replica has accepted it. Sending it anew could count twice, so it is sent once more
//! with the id from the first response, by which the coordinator recognises a change that was already made. If that fails too,
//! the client is told that the outcome is unknown, even if the second failure says that nothing was written.

use quorate_commands::{Atomic, failure};
use quorate_types::{Refusal, Version, WriteOutcome};
use quorate_wire::{Command, CommandResult, ResponseBody};

use crate::encode::Writer;
use crate::outcome;

/// The statements of one change, kept to send it again and to turn its results into replies.
#[derive(Debug)]
pub(crate) struct Change {
    statements: Vec<Atomic>,
    is_transaction: bool,
    /// The first response, if it was sent again.
    unknown: Option<ResponseBody>,
}

impl Change {
    pub(crate) fn single(statement: Atomic) -> Change {
        Change { statements: vec![statement], is_transaction: false, unknown: None }
    }

    pub(crate) fn transaction(statements: Vec<Atomic>) -> Change {
        Change { statements, is_transaction: true, unknown: None }
    }

    pub(crate) fn commands(&self) -> impl Iterator<Item = &Command> {
        self.statements.iter().flat_map(|statement| &statement.commands)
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
        match self.commands().collect::<Vec<_>>()[..] {
            [Command::Set { .. } | Command::Delete(_) | Command::Expire(_) | Command::ExpireIf(..)] => {
                Some(vec![CommandResult::Done])
            }
            [_] => Some(vec![integer?]),
            [Command::Increment(_), Command::Expire(_)] => Some(vec![integer?, CommandResult::Done]),
            _ => None,
        }
    }

    /// The error, if that is the whole reply.
    pub(crate) fn error(&self, body: &ResponseBody) -> Option<String> {
        match body {
            ResponseBody::Changed(changed) if changed.results.len() != self.commands().count() => Some(
                "NORESULT the command was applied, but its result was lost; do not repeat it, read the key"
                    .into(),
            ),
            ResponseBody::Changed(_) if self.is_transaction => None,
            ResponseBody::Changed(changed) => failure(&changed.results),
            ResponseBody::Write(WriteOutcome::Indeterminate { required, .. }) => Some(format!(
                "WRITETIMEOUT needed={required}: too few replicas acknowledged in time; the command may be applied, at most \
                 once: read the key before repeating it"
            )),
            ResponseBody::Write(WriteOutcome::Rejected {
                reason: Refusal::NewestUnknown { answered, required },
            }) => Some(format!(
                "TRYAGAIN {answered} of {required} replicas answered in time: nothing was written"
            )),
            other => outcome::error(other),
        }
    }

    /// Writes the reply at time `wall_ms`, from a result for each command.
    pub(crate) fn reply(&self, mut results: &[CommandResult], wall_ms: u64, w: &mut Writer<'_>) {
        if self.is_transaction {
            w.array(self.statements.len());
        }
        for statement in &self.statements {
            let own = results.split_off(..statement.commands.len()).unwrap_or_default();
            w.reply(&statement.reply(own, wall_ms));
        }
    }
}
