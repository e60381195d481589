//! What a response of a node, or a reply of a Redis connection, says of a request.

use bytes::Bytes;
use quorate_types::{ReadOutcome, Record, WriteOutcome};
use quorate_wire::{CommandResult, Output, PageOutcome, Reply, ResponseBody};

use crate::run::serial::model::describe;
use crate::run::serial::workload::Program;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// With the reply to each command, if it has any.
    Ran(Vec<String>),
    /// It was served, and has neither read nor written anything: a watched key has changed, or a page has ended before its key.
    Skipped,
    /// It was not applied, and never will be.
    Failed,
    Unknown,
}

impl Outcome {
    pub fn of_response(program: &Program, body: &ResponseBody) -> Outcome {
        let read = |record: Option<&Record>| {
            let reply = record.and_then(|record| record.value.clone()).map_or(Reply::Null, Reply::Bulk);
            Outcome::Ran(vec![describe(&reply)])
        };
        match body {
            ResponseBody::Executed(executed) => match &executed.output {
                Output::Finished { replies, .. } => Outcome::Ran(replies.iter().map(describe).collect()),
                Output::WatchFailed => Outcome::Skipped,
                Output::Aborted { .. } => Outcome::Failed,
            },
            ResponseBody::Changed(changed) => match changed.results[..] {
                [CommandResult::Integer(length)] => Outcome::Ran(vec![length.to_string()]),
                _ => Outcome::Ran(Vec::new()),
            },
            ResponseBody::Write(WriteOutcome::Written { .. }) => Outcome::Ran(Vec::new()),
            ResponseBody::Write(WriteOutcome::Indeterminate { .. }) => Outcome::Unknown,
            ResponseBody::Read(ReadOutcome::Found { record }) => read(Some(record)),
            ResponseBody::Read(_) => read(None),
            ResponseBody::Page(PageOutcome::Page { entries, next, .. }) => {
                match entries.iter().find(|(key, _)| key == program.words()[1]) {
                    None if next.is_some() => Outcome::Skipped,
                    found => read(found.map(|(_, record)| record)),
                }
            }
            _ => Outcome::Failed,
        }
    }

    pub fn of_reply(program: &Program, reply: &Reply) -> Outcome {
        match reply {
            Reply::Error(error) if error.starts_with("WRITETIMEOUT ") => Outcome::Unknown,
            Reply::Error(error) if error != "ERR no such key" => Outcome::Failed,
            Reply::Array(replies) if program.is_transaction() => {
                Outcome::Ran(replies.iter().map(describe).collect())
            }
            reply => Outcome::Ran(vec![describe(reply)]),
        }
    }

    pub fn is_served(&self) -> bool {
        matches!(self, Outcome::Ran(_) | Outcome::Skipped)
    }

    pub fn may_have_run(&self) -> bool {
        matches!(self, Outcome::Ran(_) | Outcome::Unknown)
    }
}

/// The token in the reply to `WATCH`, which is the last one.
pub(super) fn token_in(body: &ResponseBody) -> Option<Bytes> {
    let ResponseBody::Executed(executed) = body else { return None };
    let Reply::Array(tokens) = executed.replies().last()? else { return None };
    if let [Reply::Bulk(token)] = &tokens[..] { Some(token.clone()) } else { None }
}
