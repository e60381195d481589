//! Turns the last response to an operation into its reply.

use quorate_commands::{KeyState, Reply, WRONG_TYPE};
use quorate_types::collection::has_mark;
use quorate_types::{ReadOutcome, WriteOutcome};
use quorate_wire::{CommandResult, Output, ResponseBody};

use super::KeyRequest;
use crate::change::{Change, undecided};
use crate::effects::Effects;
use crate::encode::Writer;
use crate::operation::Operation;
use crate::settings::ServerInfo;
use crate::{kv_replies, outcome};

impl KeyRequest {
    /// The error, if it failed.
    #[inline]
    pub(crate) fn error(&self) -> Option<String> {
        match (&self.operation, self.answer.as_ref()?) {
            (Operation::Get, ResponseBody::Read(ReadOutcome::Found { .. }))
            | (Operation::Set, ResponseBody::Write(WriteOutcome::Written { .. })) => None,
            (Operation::Change(_), answer) => Change::error(answer),
            (_, answer) => self.error_of(answer),
        }
    }

    /// The less frequent cases of [`KeyRequest::error`].
    #[inline(never)]
    fn error_of(&self, answer: &ResponseBody) -> Option<String> {
        match (&self.operation, answer) {
            (Operation::Rename(rename), _) => rename.error(answer),
            (&Operation::RefusedSet { value_bytes_max }, _) => {
                Some(outcome::after_refused_set(value_bytes_max, answer))
            }
            (
                Operation::Program | Operation::SmallReply | Operation::Blocking | Operation::WatchKeys(_),
                ResponseBody::Executed(executed),
            ) => executed.errors().next().cloned(),
            (_, ResponseBody::Executed(executed)) => match &executed.output {
                Output::Aborted { error, .. } => {
                    Some(format!("EXECABORT Transaction discarded, nothing was written: {error}"))
                }
                _ => None,
            },
            (
                Operation::Program | Operation::SmallReply | Operation::Blocking | Operation::Transaction,
                _,
            ) => undecided(answer),
            _ => outcome::error(answer),
        }
    }

    /// Writes the reply at time `wall_ms`. `seed` is for commands that choose at random.
    pub(crate) fn reply(
        &self,
        about: &ServerInfo,
        wall_ms: u64,
        seed: u64,
        Effects { counts, read_cache, .. }: &mut Effects,
        w: &mut Writer<'_>,
    ) {
        if let Some(mut error) = self.error() {
            error.extend(self.cause.as_ref().map(|cause| format!("; {cause}")));
            return w.error(&error);
        }
        let (record, value) = (self.record(), self.value());
        match &self.operation {
            Operation::Get | Operation::GetEx { .. } | Operation::GetMeta
                if value.is_some_and(|value| has_mark(value)) =>
            {
                counts.errors += 1;
                w.reply(&WRONG_TYPE.into());
            }
            Operation::Get | Operation::GetEx { .. } => w.bulk_or_null(value.map(|value| &value[..])),
            Operation::Read(read) => {
                let key = KeyState {
                    value: record.map(|_| value.cloned().unwrap_or_default()),
                    expires_at_ms: record.and_then(|record| record.expiry.at_ms),
                    wall_ms,
                    seed,
                    ..KeyState::default()
                };
                w.reply(&read_cache.reply(read, (self.options.keyspace, self.token), key).unwrap_or_else(
                    |error| {
                        counts.errors += 1;
                        counts.add_limit(error.limit);
                        error.into()
                    },
                ));
            }
            Operation::Exists | Operation::Del(_) => w.integer(self.count()),
            Operation::Change(change) => change.reply(self.results(), w),
            Operation::Program | Operation::SmallReply | Operation::Blocking | Operation::Transaction => {
                match self.executed().map(|executed| &executed.output) {
                    Some(Output::Finished { replies, .. }) => {
                        if matches!(self.operation, Operation::Transaction) {
                            w.array(replies.len());
                        }
                        w.replies(replies);
                    }
                    _ => w.reply(&Reply::NullArray),
                }
            }
            Operation::Set
            | Operation::RefusedSet { .. }
            | Operation::Watch
            | Operation::WatchKeys(_)
            | Operation::Rename(_) => {
                w.status("OK");
            }
            Operation::CountReplicas { .. } => w.count(self.acked().unwrap_or(0).into()),
            Operation::Expire if self.is_decided() => {
                w.integer(i64::from(self.results() == [CommandResult::Done]));
            }
            Operation::Expire | Operation::Persist { .. } => w.integer(i64::from(self.acked().is_some())),
            Operation::PutMeta | Operation::GetMeta | Operation::Explain => self.reply_kv(about, w),
        }
    }

    fn reply_kv(&self, about: &ServerInfo, w: &mut Writer<'_>) {
        let mark = self.is_superseded.then_some(kv_replies::SUPERSEDED);
        match &self.answer {
            Some(ResponseBody::Write(outcome)) => kv_replies::written(outcome, None, mark, w),
            Some(ResponseBody::SiblingWritten { outcome, context }) => {
                kv_replies::written(outcome, Some(context), mark, w);
            }
            Some(ResponseBody::Siblings(siblings)) => kv_replies::siblings(siblings, about, w),
            Some(ResponseBody::Read(outcome)) => kv_replies::read(outcome, w),
            Some(ResponseBody::Explain(explanation)) => kv_replies::explained(explanation, about, w),
            _ => w.null(),
        }
    }
}
