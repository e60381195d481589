//! All requests for keys with conditional writes or increments. Their values are numbers, and they have checks of their own:
//!
//! - C1: no other change lies between a change and the version that it was computed from;
//! - C2, C4: each key is linearizable, with all attempts of a request as one operation. A counter with too many operations
//!   for that has what was acknowledged, and no more than was sent;
//! - C3: in the end no promise is open.
//!
//! A truncation is a delete of each key. Below a majority it counts as never acknowledged.
//!
//! An eviction is a delete just before the change that notices it, if its mark is as new as all earlier writes (E2). While a mark
//! spreads, a read may miss a value on which a change still builds, so the reads of a cache count only if they find a value.
//!
//! Puts and deletes from QUORUM up are part of that order (O2), and so are reads of a majority that repair before they
//! answer (O3). Until such a put is acknowledged it may move to another version, so reads and false conditions that may
//! have seen it under an earlier one are left out.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_checker::atomic::{Action, Answer, OPERATIONS_MAX, Operation, is_linearizable};
use quorate_types::{
    Level, Mono, ReadOutcome, ReadRepairPolicy, Receipt, TruncationMark, Version, WriteOutcome,
};
use quorate_wire::{
    ChangeId, Changed, Command, CommandResult, Condition, ExpiryRequest, Failure, RequestBody, Response,
    ResponseBody,
};

use super::context::{Context, Sender};
use super::losses::Losses;
use super::recorder::{Key, Truncation};
use super::timeline::{NEVER, Span};
use crate::cluster::put_body;
use crate::cluster::responses::ClientResponse;
use crate::observe::RunEvent;
use crate::plan::{ClientRequest, Expect, RequestKind};
use crate::rules::{Excuse, Rule};

pub(super) struct AtomicKeys {
    keys: BTreeMap<Key, AtomicKey>,
    /// The key and index of each unanswered request, by its number.
    sent: BTreeMap<u64, (Key, usize)>,
}

#[derive(Default)]
struct AtomicKey {
    requests: Vec<Recorded>,
    /// The last version and value that a client saw.
    seen: Option<(Version, i64)>,
    /// The version that each change was computed from, and the one that it wrote.
    links: Vec<(Option<Version>, Version)>,
}

struct Recorded {
    request: ClientRequest,
    body: RequestBody,
    operation: Operation,
    /// How it ended, if not with an answer.
    failure: Option<Expect>,
    /// The version in its answer.
    version: Option<Version>,
    /// The version that a change was computed from.
    based_on: Option<Version>,
}

/// The value that a request writes: increments never reach that of another. It has 19 digits, so it can be evicted.
pub(super) fn value_of(request: u64) -> i64 {
    (request % (1 << 30) + (1 << 30)).cast_signed() << 30
}

impl AtomicKeys {
    pub fn new(cx: &Context<'_>) -> AtomicKeys {
        let is_change = |what: &RequestKind| what.is_atomic() && !matches!(what, RequestKind::Program(_));
        let requests = cx.plan.requests().filter(|request| is_change(&request.what));
        let keys = requests.map(|request| (cx.key(request.space, &request.key), AtomicKey::default()));
        AtomicKeys { keys: keys.collect(), sent: BTreeMap::new() }
    }

    pub fn names(&self) -> impl Iterator<Item = &Key> {
        self.keys.keys()
    }

    pub fn contains(&self, key: &Key) -> bool {
        self.keys.contains_key(key)
    }

    pub fn was_sent(&self, cx: &Context<'_>, request: &ClientRequest) -> bool {
        let known = self.keys.get(&cx.key(request.space, &request.key));
        known.is_some_and(|known| known.requests.iter().any(|sent| sent.request.id == request.id))
    }

    /// Sends a request if it is for such a key. Returns whether it is.
    pub fn request(&mut self, cx: &mut Context<'_>, request: &ClientRequest) -> bool {
        let name = cx.key(request.space, &request.key);
        let Some(known) = self.keys.get_mut(&name) else { return false };
        let (keyspace, key) = (cx.plan.cluster.keyspaces[name.space].id(), Bytes::from(name.name.clone()));
        let (number, level, expiry) = (value_of(request.id), Some(request.level), ExpiryRequest::Never);
        let (value, index) = (Bytes::from(number.to_string()), known.requests.len());
        // Every third change is sent as that of a Redis client.
        let id = if request.id.is_multiple_of(3) { ChangeId::SentOnce } else { ChangeId::New };
        let change =
            |command| RequestBody::Change { keyspace, key: key.clone(), commands: vec![command], id };
        let set = |condition| change(Command::Set { value: value.clone(), expiry, condition });
        let (action, body) = match (&request.what, known.seen) {
            (RequestKind::Get, _) => (Action::Get, RequestBody::Get { keyspace, key, level }),
            (RequestKind::Put { .. }, _) => {
                (Action::Put(Some(number)), put_body(keyspace, key, value, request.level))
            }
            (RequestKind::Delete, _) => {
                (Action::Put(None), RequestBody::Delete { keyspace, key, level, version: None })
            }
            (RequestKind::Swap, Some((version, old))) => {
                (Action::Swap(old, number), set(Condition::Version(version)))
            }
            (RequestKind::Create | RequestKind::Swap, _) => (Action::Create(number), set(Condition::Absent)),
            (RequestKind::Update, _) => (Action::Update(Some(number)), set(Condition::Exists)),
            (RequestKind::DeleteIfExists, _) => {
                (Action::Update(None), change(Command::Delete(Condition::Exists)))
            }
            (RequestKind::Increment, _) => {
                (Action::Increment(1 << (index % 16)), change(Command::Increment(1 << (index % 16))))
            }
            _ => return false,
        };
        let operation = Operation { action, begun: cx.now(), answer: None };
        known.requests.push(Recorded {
            request: request.clone(),
            body,
            operation,
            failure: None,
            version: None,
            based_on: None,
        });
        cx.cluster.track(name.space, &name.name);
        self.send(cx, name, index, request.by, request.time_left_ms);
        true
    }

    fn send(&mut self, cx: &mut Context<'_>, key: Key, index: usize, by: usize, time_left_ms: u32) {
        let Recorded { request, body, .. } = &self.keys[&key].requests[index];
        let sent = cx.send(Sender::Atomic, request.client, by, time_left_ms, body.clone());
        self.sent.insert(sent.request.number, (key, index));
    }

    /// Records an answer, and retries an indeterminate write.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, response: &ClientResponse) {
        let Some((key, index)) = self.sent.remove(&response.number) else { return };
        let Some((known, answer)) = self.keys.get_mut(&key).zip(response.response.as_ref()) else {
            return;
        };
        let retry_by = known.record(index, response.at, answer);
        let Recorded { request, operation, failure, .. } = &known.requests[index];
        let ended = operation
            .answer
            .map(|(_, answer)| format!("{answer:?}"))
            .or(failure.map(|failure| failure.to_string()));
        let text = format!("#{} {key}: {:?}: {}", request.id, operation.action, ended.unwrap_or_default());
        cx.report(RunEvent::Text(&text));
        if matches!(&answer.body, ResponseBody::Changed(changed) if changed.is_repeated) {
            cx.count("repeated change found");
        }
        if let Some(by) = retry_by.filter(|by| cx.takes_requests(*by)) {
            self.send(cx, key, index, by, (cx.plan.cluster.tuning.purge_delay_ms / 3).min(2_000) as u32);
        }
    }

    /// Checks all answers.
    pub fn check(&self, cx: &mut Context<'_>) {
        for (key, known) in &self.keys {
            let mut wrong: Vec<String> = known.requests.iter().filter_map(Recorded::unexpected).collect();
            if cx.cluster.has_open_promise(key.space, key.name.as_bytes()) {
                wrong.push("a promise stays open".to_owned());
            }
            let (until, truncations) = (linearizable_until(cx, key, known), truncations_of(cx, key));
            let interleaved = known.interleaved().filter(|_| until == NEVER);
            wrong.extend(interleaved.or_else(|| known.unexplained(cx, key, &truncations, until)));
            if until == NEVER {
                cx.add("key with changes and truncations checked", (!truncations.is_empty()).into());
                let has_quorum_puts = known.requests.iter().any(Recorded::may_move);
                cx.add("key with changes and quorum puts checked", has_quorum_puts.into());
                cx.count("key with changes checked");
                cx.judges(key, &[crate::pairs::Feature::Rounds]);
            }
            for what in wrong {
                cx.fail_key(key, what);
            }
        }
    }
}

/// Whether a request is sure to reach a majority of the key's replicas.
fn reaches_majority(cx: &Context<'_>, key: &Key, one: &Recorded) -> bool {
    match one.request.level {
        Level::All | Level::Linearizable => true,
        Level::Quorum | Level::EachQuorum => !cx.has_stand_ins(key.space, one.span()),
        _ => false,
    }
}

/// The truncations that may have deleted the key. Stand-ins take no part in them.
///
/// docs/consistency.md: "A truncation counts as a delete of every key."
pub(super) fn truncations_of(cx: &Context<'_>, key: &Key) -> Vec<Truncation> {
    use Level::{All, EachQuorum, Linearizable, Quorum};
    cx.recorder.truncations(key.space, &[Quorum, EachQuorum, All, Linearizable])
}

/// Whether a read of the key is linearizable.
///
/// docs/consistency.md: "the same, with the default `read_repair = "blocking"` and `2 R > n`"
fn is_ordered(cx: &Context<'_>, key: &Key, read: &Recorded) -> bool {
    let is_blocking = cx.plan.cluster.keyspaces[key.space].read_repair == ReadRepairPolicy::Blocking;
    read.request.level == Level::Linearizable || is_blocking && reaches_majority(cx, key, read)
}

/// The time of the first put below a majority, or of the first loss that the key need not survive.
///
/// docs/consistency.md: "at a lower level, or if stand-ins acknowledge it, the compare-and-set may miss it or erase it"
fn linearizable_until(cx: &mut Context<'_>, key: &Key, known: &AtomicKey) -> Mono {
    let puts = || known.requests.iter().filter(|one| matches!(one.operation.action, Action::Put(_)));
    let lost = Losses::of_voters(cx, key).beyond_changes(&puts().map(Recorded::span).collect::<Vec<_>>());
    let weak = puts().find(|put| !reaches_majority(cx, key, put)).map(Recorded::span);
    cx.must_judge(Rule::C2, [(Excuse::LostDisks, lost.is_some()), (Excuse::Settings, weak.is_some())]);
    lost.into_iter().chain(weak).map(|span| span.from).min().unwrap_or(NEVER)
}

impl AtomicKey {
    /// Returns the node through which the request must be sent again.
    fn record(&mut self, index: usize, at: Mono, response: &Response) -> Option<usize> {
        let recorded = &mut self.requests[index];
        // A repeated put that is acknowledged as superseded stays indeterminate.
        // docs/consistency.md: "It may never have been visible."
        if response.receipt.as_deref().is_some_and(Receipt::is_superseded) {
            return None;
        }
        let (answer, version) = match &response.body {
            ResponseBody::Changed(changed) => {
                let Changed { is_written, is_repeated, version, based_on, .. } = **changed;
                recorded.based_on = based_on;
                self.links.extend(
                    version.filter(|_| is_written && !is_repeated).map(|version| (based_on, version)),
                );
                match changed.results[..] {
                    [CommandResult::Integer(sum)] => (Answer::Value(Some(sum)), version),
                    _ => (if is_written { Answer::Written } else { Answer::Unmet }, version),
                }
            }
            ResponseBody::Write(WriteOutcome::Written { version, .. }) => (Answer::Written, Some(*version)),
            ResponseBody::Read(ReadOutcome::Found { record }) => {
                let number =
                    record.value.as_deref().and_then(|value| str::from_utf8(value).ok()?.parse().ok());
                (Answer::Value(number.or(Some(i64::MIN))), Some(record.version))
            }
            ResponseBody::Read(ReadOutcome::Deleted { version }) => (Answer::Value(None), Some(*version)),
            ResponseBody::Read(ReadOutcome::NotFound { .. }) => (Answer::Value(None), None),
            failure => return recorded.fail(failure),
        };
        (recorded.operation.answer, recorded.failure) = (Some((at, answer)), None);
        recorded.version = version;
        let value = match answer {
            Answer::Value(value) => value,
            Answer::Written => Some(value_of(recorded.request.id)),
            Answer::Unmet => None,
        };
        self.seen = version.zip(value).or(self.seen);
        None
    }

    /// A key without a record may have had a tombstone that is purged. So may one that has only the tombstone of a truncation.
    fn interleaved(&self) -> Option<String> {
        self.links.iter().find_map(|&(base, version)| {
            let base = base.filter(|base| *base != TruncationMark(base.timestamp).version())?;
            let (_, other) = self.links.iter().find(|(_, other)| base < *other && *other < version)?;
            Some(format!("the change {version} was computed from {base}, though {other} came between"))
        })
    }

    /// Whether a read or a false condition may have seen a put under another version than its acknowledgement has.
    ///
    /// docs/consistency.md: "Reads and failed conditions may see this write, then another one, and then this write again."
    fn may_be_early(&self, reader: &Recorded) -> bool {
        let Some((ended, answer)) = reader.operation.answer else { return false };
        let fits = |put: &Recorded| match (reader.operation.action, put.operation.action) {
            (Action::Get, Action::Put(value)) => answer == Answer::Value(value),
            (Action::Create(_), Action::Put(Some(_))) | (Action::Update(_), Action::Put(None)) => {
                answer == Answer::Unmet
            }
            _ => false,
        };
        let is_open = |put: &Recorded| {
            put.operation.begun <= ended
                && put.operation.answer.is_none_or(|(at, _)| at >= reader.operation.begun)
        };
        let has_that_version = |put: &Recorded| put.version.is_some() && put.version == reader.version;
        self.requests.iter().any(|put| put.may_move() && fits(put) && is_open(put) && !has_that_version(put))
    }

    /// The eviction that `change` may have noticed, if the key is in a cache.
    fn eviction_before(&self, change: &Recorded) -> Option<Truncation> {
        let Operation { action, begun, answer } = change.operation;
        let is_newer = |write: &Recorded| {
            write.operation.action != Action::Get
                && write.operation.answer.is_some_and(|(at, _)| at < begun)
                && write.version > change.based_on
        };
        let finds_nothing = match (action, answer.map(|(_, answer)| answer)) {
            (Action::Get | Action::Put(_), _) | (Action::Swap(..), Some(_)) => false,
            (_, None) => return change.may_exist().then_some(Truncation { begun, acknowledged: None }),
            (Action::Increment(by), Some(answer)) => answer == Answer::Value(Some(by)),
            (Action::Create(_), Some(answer)) => answer == Answer::Written,
            (Action::Update(_), Some(answer)) => answer == Answer::Unmet,
        };
        (finds_nothing && !self.requests.iter().any(is_newer))
            .then_some(Truncation { begun, acknowledged: answer.map(|(at, _)| at) })
    }

    /// Checks the writes, the reads at levels that are ordered, and the last read, as they were known at the time `until`.
    fn unexplained(
        &self,
        cx: &Context<'_>,
        key: &Key,
        truncations: &[Truncation],
        until: Mono,
    ) -> Option<String> {
        let is_cache = cx.plan.is_cache(key.space);
        let evictions = self.requests.iter().filter(|_| is_cache).filter_map(|one| self.eviction_before(one));
        let truncations: Vec<Truncation> = (truncations.iter().copied().chain(evictions))
            .filter(|it| it.begun < until)
            .map(|it| Truncation { acknowledged: it.acknowledged.filter(|at| *at < until), ..it })
            .collect();
        let is_last = |one: &Recorded| self.requests.last().is_some_and(|last| std::ptr::eq(last, one));
        let counts = |one: &&Recorded| match one.operation.action {
            _ if one.operation.begun >= until => false,
            Action::Get if one.span().to >= until => false,
            // docs/cache.md: "may miss a key that the next read still finds, and an atomic command may still build on
            // it"
            Action::Get if is_cache && matches!(one.operation.answer, Some((_, Answer::Value(None)))) => {
                false
            }
            Action::Get => is_last(one) || (is_ordered(cx, key, one) && !self.may_be_early(one)),
            _ => one.may_exist() && !self.may_be_early(one),
        };
        let as_known = |one: &Recorded| Operation {
            answer: one.operation.answer.filter(|(at, _)| *at < until),
            ..one.operation
        };
        let mut operations: Vec<Operation> = self.requests.iter().filter(counts).map(as_known).collect();
        if self.requests.len() > OPERATIONS_MAX / 2
            && operations.iter().all(|one| matches!(one.action, Action::Get | Action::Increment(_)))
        {
            return miscounted(&operations, &truncations);
        }
        operations.extend(truncations.iter().map(|&Truncation { begun, acknowledged }| Operation {
            action: Action::Put(None),
            begun,
            answer: acknowledged.map(|at| (at, Answer::Written)),
        }));
        match is_linearizable(&operations) {
            Some(true) => None,
            Some(false) => Some(format!("no order explains the answers: {operations:?}")),
            None => Some(format!("{} operations are too many to check; use more keys", operations.len())),
        }
    }
}

/// Each value of a counter lies between the sum of what was acknowledged before it, and of what was sent. The first leaves
/// out what a truncation may have deleted, and the second what one has deleted.
fn miscounted(operations: &[Operation], truncations: &[Truncation]) -> Option<String> {
    let sum = |counts: &dyn Fn(&Operation) -> bool| -> i64 {
        let increment = |one: &Operation| if let Action::Increment(by) = one.action { by } else { 0 };
        operations.iter().filter(|one| counts(one)).map(increment).sum()
    };
    operations.iter().find_map(|operation| {
        let (ended, Answer::Value(value)) = operation.answer? else { return None };
        let is_kept =
            |one: &Operation| !truncations.iter().any(|it| it.begun <= ended && it.may_follow(one.begun));
        let is_deleted = |(at, _)| truncations.iter().any(|it| it.is_between(at, operation.begun));
        let least = sum(&|one| one.answer.is_some_and(|(at, _)| at < operation.begun) && is_kept(one));
        let bounds = least..=sum(&|one| one.begun <= ended && !one.answer.is_some_and(is_deleted));
        (!bounds.contains(&value.unwrap_or(0)))
            .then(|| format!("the counter is not within {bounds:?}: {operation:?}"))
    })
}

impl Recorded {
    fn span(&self) -> Span {
        Span::new(self.operation.begun, self.operation.answer.map_or(NEVER, |(at, _)| at))
    }

    fn may_exist(&self) -> bool {
        matches!(self.failure, None | Some(Expect::Indeterminate))
    }

    /// Whether it is a put or delete that gets its first version without asking the replicas.
    fn may_move(&self) -> bool {
        matches!(self.operation.action, Action::Put(_))
            && self.request.level != Level::Linearizable
            && self.may_exist()
    }

    fn fail(&mut self, body: &ResponseBody) -> Option<usize> {
        let (failure, first) = match body {
            ResponseBody::Write(WriteOutcome::Indeterminate { version, .. }) => {
                (Expect::Indeterminate, *version)
            }
            ResponseBody::Failed(_, Failure::Unavailable { .. }) => (Expect::Unavailable, None),
            _ => (Expect::Rejected, None),
        };
        self.failure.get_or_insert(failure);
        self.body.set_version(first);
        first.and(self.request.retry_by.take())
    }

    fn unexpected(&self) -> Option<String> {
        let (expect, answer) = (self.request.expect?, self.operation.answer.map(|(_, answer)| answer));
        let is_met = match expect {
            Expect::Written => answer.is_some_and(|answer| answer != Answer::Unmet),
            Expect::Unmet => answer == Some(Answer::Unmet),
            Expect::Sees(request) => answer == Some(Answer::Value(Some(value_of(request)))),
            Expect::NotFound | Expect::Deleted => answer == Some(Answer::Value(None)),
            Expect::Fails => self.failure.is_some(),
            _ => self.failure == Some(expect),
        };
        (!is_met).then(|| {
            format!("#{}: expected: {expect}; it was {answer:?}, {:?}", self.request.id, self.failure)
        })
    }
}
