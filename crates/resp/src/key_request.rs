//! An operation on one key that has started: its further requests, and what its last response says.

mod reply;

use bytes::Bytes;
use quorate_commands::{Part, Read, Reply};
use quorate_types::collection::has_mark;
use quorate_types::{KeyspaceId, KeyspacePolicy, ReadOutcome, Record, Version, WriteOutcome};
use quorate_wire::{
    Command, CommandResult, CopyView, Executed, ExpiryRequest, Explanation, FailedIn, Output, RequestBody,
    ResponseBody, Watch,
};

use crate::operation::Operation;
use crate::order::Mode;
use crate::request_options::RequestOptions;
use crate::settings::Settings;

/// An operation on one key that has started. It keeps the last response until its reply is written.
#[derive(Debug)]
pub(crate) struct KeyRequest {
    pub(crate) operation: Operation,
    pub(crate) token: u64,
    pub(crate) mode: Mode,
    /// Empty if it is not needed for a second request or an error.
    key: Bytes,
    pub(crate) options: RequestOptions,
    /// Bytes of the value in a write.
    pub(crate) sent_bytes: u32,
    answer: Option<ResponseBody>,
    /// Whether it repeated a write, and the key had a newer version by then.
    pub(crate) is_superseded: bool,
    /// Whether it must keep its order with the commands on all other keys.
    pub(crate) is_alone: bool,
    /// If it has failed for lack of replicas: the data centre that lacks them, and what to do.
    pub(crate) cause: Option<Box<quorate_types::Refusal>>,
}

impl KeyRequest {
    /// An operation whose first request is `body`.
    #[expect(clippy::inline_always, reason = "the callers know the operation")]
    #[inline(always)]
    pub(crate) fn new(
        operation: Operation,
        token: u64,
        key: Bytes,
        body: &RequestBody,
        options: RequestOptions,
    ) -> KeyRequest {
        let mode = operation.mode();
        let sent_bytes = match body {
            RequestBody::Change { commands, .. } => Command::memory_of(commands) as u32,
            RequestBody::Program { program, .. } => program.bytes() as u32,
            other => other.value().map_or(0, Bytes::len) as u32,
        };
        KeyRequest {
            operation,
            token,
            mode,
            key,
            options,
            sent_bytes,
            answer: None,
            is_superseded: false,
            is_alone: false,
            cause: None,
        }
    }

    pub(crate) fn keyspace(&self) -> KeyspaceId {
        self.options.keyspace
    }

    pub(crate) fn is_in_session(&self) -> bool {
        self.options.is_in_session
    }

    /// A read counts as a write if it can't share its request: that gets the context of a session, or a second one follows.
    pub(crate) fn order_mode(&self) -> Mode {
        if self.is_in_session() || self.operation.may_need_second_request() { Mode::Write } else { self.mode }
    }

    /// Whether its only request may be [joined](crate::join) with others. In a keyspace with siblings, no put replaces another.
    /// A put that is too large must be refused, and not just overwritten.
    pub(crate) fn may_join(&self, settings: &Settings, policy: Option<&KeyspacePolicy>) -> bool {
        let is_joinable = match self.operation {
            Operation::Set | Operation::Change(_) | Operation::Program => true,
            Operation::Expire => policy.is_some_and(|policy| self.options.is_met_by_round(settings, policy)),
            _ => false,
        };
        is_joinable
            && !self.is_in_session()
            && !settings.about.has_siblings
            && self.sent_bytes as usize <= settings.limits.value_bytes_max
    }

    pub(crate) fn is_done(&self) -> bool {
        self.answer.is_some()
    }

    pub(crate) fn reads(&self) -> bool {
        self.operation.reads()
    }

    /// Bytes of the value for the reply.
    #[inline]
    pub(crate) fn value_bytes(&self) -> usize {
        self.value().map_or_else(|| self.result_bytes(), Bytes::len)
    }

    /// The size of an answer that is not a single value.
    #[inline(never)]
    fn result_bytes(&self) -> usize {
        if let Some(ResponseBody::Siblings(siblings)) = &self.answer {
            return siblings.values.iter().map(|sibling| sibling.value.len()).sum();
        }
        if let Some(executed) = self.executed() {
            return executed.bytes();
        }
        let bytes = |result: &_| if let CommandResult::Value(Some(value)) = result { value.len() } else { 0 };
        self.results().iter().map(bytes).sum()
    }

    /// The result of its program, if that was decided.
    pub(crate) fn executed(&self) -> Option<&Executed> {
        if let Some(ResponseBody::Executed(executed)) = &self.answer { Some(executed) } else { None }
    }

    /// The replies of its program, if that has finished.
    pub(crate) fn replies_mut(&mut self) -> Option<&mut [Reply]> {
        let Some(ResponseBody::Executed(executed)) = &mut self.answer else { return None };
        if let Output::Finished { replies, .. } = &mut executed.output { Some(replies) } else { None }
    }

    /// The state of the key that it has read.
    pub(crate) fn watch(&self) -> Option<Watch> {
        if let Some(ResponseBody::Read(outcome)) = &self.answer { Some(Watch::of(outcome)) } else { None }
    }

    /// The token of each key that it has watched, or none if it has failed.
    pub(crate) fn tokens(&self) -> impl Iterator<Item = &Bytes> {
        let tokens = if let Some([Reply::Array(tokens)]) = self.executed().map(Executed::replies) {
            &tokens[..]
        } else {
            &[]
        };
        tokens.iter().filter_map(|token| if let Reply::Bulk(token) = token { Some(token) } else { None })
    }

    /// Whether no later command may start until it has finished.
    #[inline]
    pub(crate) fn is_barrier(&self) -> bool {
        self.is_alone || self.operation.is_barrier()
    }

    fn results(&self) -> &[CommandResult] {
        if let Some(ResponseBody::Changed(changed)) = &self.answer { &changed.results } else { &[] }
    }

    /// Whether it is a write that has failed, and may be applied nevertheless.
    pub(crate) fn is_indeterminate(&self) -> bool {
        matches!(self.answer, Some(ResponseBody::Write(WriteOutcome::Indeterminate { .. })))
    }

    /// Whether it is a change whose outcome a majority has.
    pub(crate) fn is_decided(&self) -> bool {
        matches!(self.answer, Some(ResponseBody::Changed(_) | ResponseBody::Executed(_)))
    }

    /// Drops the value, as the reply does not need it.
    pub(crate) fn drop_value(&mut self) {
        if let Some(ResponseBody::Read(ReadOutcome::Found { record })) = &mut self.answer {
            record.value = None;
        }
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.key
    }

    /// Makes it an operation on another key, and returns the token of the old one.
    pub(crate) fn move_to(&mut self, key: Bytes, token: u64) -> u64 {
        self.key = key;
        std::mem::replace(&mut self.token, token)
    }

    /// Processes a response; returns the second request if one is needed.
    pub(crate) fn on_response(&mut self, mut body: ResponseBody) -> Option<RequestBody> {
        if let ResponseBody::Siblings(siblings) = &body
            && !matches!(self.operation, Operation::GetMeta)
        {
            let newest =
                siblings.values.first().map(|newest| ReadOutcome::Found { record: newest.to_record() });
            body = ResponseBody::Read(newest.unwrap_or(ReadOutcome::NotFound { expired: None }));
        }
        if let Operation::Rename(rename) = &mut self.operation
            && let next @ Some(_) = rename.on_response(&body, &self.key, self.options)
        {
            return next;
        }
        if let Operation::Del(deletion) = &mut self.operation
            && let next @ Some(_) = deletion.on_response(&mut body, self.key.clone(), self.options)
        {
            return next;
        }
        if let Operation::CountReplicas { read: read @ false } = &mut self.operation
            && matches!(body, ResponseBody::Read(_) | ResponseBody::Failed(FailedIn::Read, _))
        {
            *read = true;
            return Some(RequestBody::Explain { keyspace: self.options.keyspace, key: self.key.clone() });
        }
        if let ResponseBody::Read(outcome) = &body {
            match (&mut self.operation, outcome) {
                (Operation::GetEx { expiry, found: found @ None }, ReadOutcome::Found { record })
                    if !record.value.as_deref().is_some_and(has_mark) =>
                {
                    *found = Some(Box::new(record.clone()));
                    return Some(self.options.expire(self.key.clone(), *expiry));
                }
                (Operation::Persist { expires }, ReadOutcome::Found { record })
                    if !*expires && record.expiry.at_ms.is_some() =>
                {
                    *expires = true;
                    return Some(self.options.expire(self.key.clone(), ExpiryRequest::Never));
                }
                _ => {}
            }
        }
        self.answer = Some(body);
        if matches!(
            self.operation,
            Operation::Watch
                | Operation::Exists
                | Operation::Read(Read { part: Part::Expiry, .. })
                | Operation::Del(_)
        ) {
            self.drop_value();
        }
        None
    }

    /// Whether a write changed nothing, as the key does not exist or a condition was false.
    pub(crate) fn changed_nothing(&self) -> bool {
        matches!(&self.answer, Some(ResponseBody::Read(_))) && self.error().is_none()
            || matches!(&self.answer, Some(ResponseBody::Changed(changed)) if !changed.is_written)
            || self.executed().is_some_and(|executed| !executed.is_written)
    }

    /// The number of replicas that have the write or, for an explanation, the newest version. `None` for reads and errors.
    pub(crate) fn acked(&self) -> Option<u8> {
        match &self.answer {
            Some(
                ResponseBody::Write(WriteOutcome::Written { acked, .. })
                | ResponseBody::SiblingWritten { outcome: WriteOutcome::Written { acked, .. }, .. },
            ) => Some(*acked),
            Some(ResponseBody::Explain(explanation)) => Some(holders(explanation)),
            _ => None,
        }
    }

    /// For successful reads, whether the key exists.
    pub(crate) fn hit(&self) -> Option<bool> {
        match (&self.answer, self.mode) {
            (Some(ResponseBody::Siblings(siblings)), _) => Some(!siblings.values.is_empty()),
            (Some(ResponseBody::Read(outcome)), Mode::Read) => {
                Some(matches!(outcome, ReadOutcome::Found { .. }))
            }
            _ => None,
        }
    }

    fn record(&self) -> Option<&Record> {
        match &self.answer {
            Some(ResponseBody::Read(ReadOutcome::Found { record })) => Some(record),
            _ => None,
        }
    }

    /// The value for the reply.
    pub(crate) fn value(&self) -> Option<&Bytes> {
        let kept = if let Operation::GetEx { found, .. } = &self.operation { found.as_deref() } else { None };
        kept.or(self.record()).and_then(|record| record.value.as_ref())
    }

    /// The contribution to the number in the reply.
    pub(crate) fn count(&self) -> i64 {
        match &self.operation {
            Operation::Exists => i64::from(self.record().is_some()),
            Operation::Del(deletion) => i64::from(deletion.existed),
            _ => 1,
        }
    }
}

/// The number of replicas with the newest value and expiry, or with all siblings.
fn holders(explanation: &Explanation) -> u8 {
    let copies = || explanation.replicas.iter().map(|replica| &replica.copy);
    let clocks = || {
        copies()
            .filter_map(|copy| if let CopyView::Siblings { clock, .. } = copy { Some(clock) } else { None })
    };
    if clocks().next().is_some() {
        let has = |own: &[_], (node, counter): &(_, u64)| {
            own.iter().any(|(of, count)| of == node && count >= counter)
        };
        return clocks().filter(|own| clocks().flatten().all(|entry| has(own, entry))).count() as u8;
    }
    let held = copies().filter_map(|copy| match copy {
        CopyView::Present { version, expiry, .. } => Some(Some((*version).max(expiry.version))),
        CopyView::Tombstone { version } => Some(Some(*version)),
        CopyView::Absent => Some(None),
        CopyView::Siblings { .. } | CopyView::Refused(_) | CopyView::Silent => None,
    });
    let held: Vec<Option<Version>> = held.collect();
    let newest = held.iter().max();
    held.iter().filter(|version| Some(*version) == newest).count() as u8
}
