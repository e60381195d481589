//! An operation on one key, from its request to its reply.
//!
//! Most operations are one request. Some are several, one after the other: `GETEX` reads and then sets the expiry, and
//! `DEL` has up to three steps. Other operations on the key wait until the last one is answered.

use bytes::Bytes;
use quorate_commands::{KeyState, Part, Read, Reply, WRONG_TYPE};
use quorate_types::collection::has_mark;
use quorate_types::{CausalContext, Consistency, KeyspaceId, ReadOutcome, Record, Version, WriteOutcome};
use quorate_wire::{
    Command, CommandResult, CopyView, Executed, ExpiryRequest, Explanation, Output, Program, RequestBody,
    ResponseBody, SENT_ONCE, Watch,
};

use crate::change::{Change, undecided};
use crate::deletion::Deletion;
use crate::effects::Counts;
use crate::encode::Writer;
use crate::order::Mode;
use crate::outcome;
use crate::rename::Rename;
use crate::settings::{ServerInfo, Settings};

/// The operation, and with it the format of the reply.
#[derive(Debug)]
pub(crate) enum Operation {
    Get,
    /// A get whose reply is computed from the record.
    Read(Read),
    /// A get whose reply is 1 if the key exists, and 0 otherwise.
    Exists,
    /// A write with the reply `OK`.
    Set,
    /// A deletion in place of a `SET` whose value is too large. Its reply is always an error.
    RefusedSet {
        value_bytes_max: usize,
    },
    /// A write with version and acknowledgements in the reply.
    PutMeta,
    Expire,
    Del(Box<Deletion>),
    /// A read, then a change of the expiry.
    GetEx {
        expiry: ExpiryRequest,
        found: Option<Box<Record>>,
    },
    /// A read, then, if it expires, a change of the expiry.
    Persist {
        expires: bool,
    },
    Change(Change),
    /// A program of one command or script.
    Program,
    /// A program whose reply is an array.
    Transaction,
    /// A command of a serial keyspace whose reply is small, so that many may be in progress.
    SmallReply,
    /// A command of a serial keyspace that may wait for an element.
    Blocking,
    /// A read of the state that `EXEC` will compare.
    Watch,
    /// The same for these keys of a serial keyspace.
    WatchKeys(Box<[Bytes]>),
    /// A rename to the key of the request.
    Rename(Box<Rename>),
    GetMeta,
    Explain,
    /// A read from as many replicas as should have the key, then an explanation to count those that do.
    CountReplicas {
        read: bool,
    },
}

impl Operation {
    /// Whether it fetches a value, whose size is unknown.
    pub(crate) fn reads(&self) -> bool {
        match self {
            Operation::Set
            | Operation::RefusedSet { .. }
            | Operation::PutMeta
            | Operation::Expire
            | Operation::SmallReply => false,
            // A round holds the whole value, whatever it returns; that of a counter is small.
            Operation::Change(change) => !change.is_increment,
            _ => true,
        }
    }

    fn is_barrier(&self) -> bool {
        matches!(
            self,
            Operation::Watch | Operation::WatchKeys(_) | Operation::Blocking | Operation::Rename(_)
        )
    }

    /// Whether a second request on the key may follow.
    pub(crate) fn may_need_second_request(&self) -> bool {
        matches!(
            self,
            Operation::Del(_)
                | Operation::GetEx { .. }
                | Operation::Persist { .. }
                | Operation::CountReplicas { .. }
        )
    }
}

/// Keyspace, levels and version of requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestOptions {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) read: Option<Consistency>,
    pub(crate) write: Option<Consistency>,
    /// The version of the first attempt, if this repeats a write.
    pub(crate) version: Option<Version>,
    /// Whether requests get the contexts of the session.
    pub(crate) is_in_session: bool,
}

impl RequestOptions {
    pub(crate) fn get(self, key: Bytes) -> RequestBody {
        if self.is_in_session {
            return self.causal_get(key, Box::default());
        }
        RequestBody::Get { keyspace: self.keyspace, key, level: self.read }
    }

    pub(crate) fn put(self, key: Bytes, value: Bytes, expiry: ExpiryRequest) -> RequestBody {
        if self.is_in_session {
            return self.causal_write(key, Some(value), expiry, Box::default());
        }
        let RequestOptions { keyspace, write: level, version, .. } = self;
        RequestBody::Put { keyspace, key, value, level, expiry, version }
    }

    pub(crate) fn delete(self, key: Bytes) -> RequestBody {
        if self.is_in_session {
            return self.causal_write(key, None, ExpiryRequest::Never, Box::default());
        }
        RequestBody::Delete { keyspace: self.keyspace, key, level: self.write, version: self.version }
    }

    pub(crate) fn causal_get(self, key: Bytes, context: Box<CausalContext>) -> RequestBody {
        RequestBody::CausalGet { keyspace: self.keyspace, key, level: self.read, context }
    }

    pub(crate) fn causal_write(
        self,
        key: Bytes,
        value: Option<Bytes>,
        expiry: ExpiryRequest,
        context: Box<CausalContext>,
    ) -> RequestBody {
        let RequestOptions { keyspace, write: level, version, .. } = self;
        RequestBody::CausalWrite {
            keyspace,
            key,
            value: value.map(Box::new),
            level,
            expiry,
            version,
            context,
        }
    }

    pub(crate) fn change(self, key: Bytes, commands: Vec<Command>) -> RequestBody {
        RequestBody::Change { keyspace: self.keyspace, key, commands, id: Some(SENT_ONCE) }
    }

    pub(crate) fn program(self, key: Option<Bytes>, program: Program) -> RequestBody {
        RequestBody::Program { keyspace: self.keyspace, key, program: Box::new(program) }
    }

    pub(crate) fn expire(self, key: Bytes, expiry: ExpiryRequest) -> RequestBody {
        let RequestOptions { keyspace, read, write, .. } = self;
        RequestBody::Expire { keyspace, key, expiry, read, write, version: None }
    }
}

/// An operation on one key that has started. It keeps the last response until its reply is written.
#[derive(Debug)]
pub(crate) struct KeyRequest {
    pub(crate) operation: Operation,
    pub(crate) token: u64,
    pub(crate) mode: Mode,
    /// Empty if it is not needed for a second request or an error.
    key: Bytes,
    options: RequestOptions,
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
        let mode = match operation {
            Operation::Get
            | Operation::Read(_)
            | Operation::Exists
            | Operation::GetMeta
            | Operation::Watch
            | Operation::WatchKeys(_)
            | Operation::Explain
            | Operation::CountReplicas { .. } => Mode::Read,
            Operation::Set
            | Operation::RefusedSet { .. }
            | Operation::PutMeta
            | Operation::Expire
            | Operation::Del(_)
            | Operation::GetEx { .. }
            | Operation::Persist { .. }
            | Operation::Program
            | Operation::Transaction
            | Operation::SmallReply
            | Operation::Blocking
            | Operation::Rename(_)
            | Operation::Change(_) => Mode::Write,
        };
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
    pub(crate) fn may_join(&self, settings: &Settings) -> bool {
        matches!(self.operation, Operation::Set | Operation::Change(_) | Operation::Program)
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

    /// The state of the key that it has read.
    pub(crate) fn watch(&self) -> Option<Watch> {
        if let Some(ResponseBody::Read(outcome)) = &self.answer { Watch::of(outcome) } else { None }
    }

    /// The token of each key that it has watched in a serial keyspace, or none if it has failed.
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
        if let ResponseBody::Read(outcome) = &body {
            match (&mut self.operation, outcome) {
                (Operation::CountReplicas { read: read @ false }, _) => {
                    *read = true;
                    return Some(RequestBody::Explain {
                        keyspace: self.options.keyspace,
                        key: self.key.clone(),
                    });
                }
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
                Output::Aborted(error) => {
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
            (Some(ResponseBody::Read(outcome)), Mode::Read) => match outcome {
                ReadOutcome::Found { .. } => Some(true),
                ReadOutcome::Deleted { .. } | ReadOutcome::NotFound { .. } => Some(false),
                _ => None,
            },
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

    /// Writes the reply at time `wall_ms`. `seed` is for commands that choose at random.
    pub(crate) fn reply(
        &self,
        about: &ServerInfo,
        wall_ms: u64,
        seed: u64,
        counts: &mut Counts,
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
                w.error(WRONG_TYPE);
            }
            Operation::Get | Operation::GetEx { .. } => w.bulk_or_null(value.map(|value| &value[..])),
            Operation::Read(read) => {
                let reply = read.reply(&KeyState {
                    value: record.map(|_| value.cloned().unwrap_or_default()),
                    expires_at_ms: record.and_then(|record| record.expiry.at_ms),
                    wall_ms,
                    seed,
                    ..KeyState::default()
                });
                if let Reply::Error(error) = &reply {
                    counts.errors += 1;
                    counts.add_limit_of(error);
                }
                w.reply(&reply);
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
            Operation::Expire | Operation::Persist { .. } => w.integer(i64::from(self.acked().is_some())),
            Operation::PutMeta | Operation::GetMeta | Operation::Explain => self.reply_kv(about, w),
        }
    }

    fn reply_kv(&self, about: &ServerInfo, w: &mut Writer<'_>) {
        let mark = self.is_superseded.then_some(crate::kv_replies::SUPERSEDED);
        match &self.answer {
            Some(ResponseBody::Write(outcome)) => crate::kv_replies::written(outcome, None, mark, w),
            Some(ResponseBody::SiblingWritten { outcome, context }) => {
                crate::kv_replies::written(outcome, Some(context), mark, w);
            }
            Some(ResponseBody::Siblings(siblings)) => crate::kv_replies::siblings(siblings, about, w),
            Some(ResponseBody::Read(outcome)) => crate::kv_replies::read(outcome, w),
            Some(ResponseBody::Explain(explanation)) => crate::kv_replies::explained(explanation, about, w),
            _ => w.null(),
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
