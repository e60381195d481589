//! All requests for one key with their answers, and what these and the last copies must satisfy. Nothing here is ever purged.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_checker::atomic::{Action, Answer, Operation, is_linearizable};
use quorate_types::{
    CausalContext, ConflictPolicy, KeyspaceId, Mono, Now, ReadOutcome, Record, Siblings, WriteOutcome,
};
use quorate_wire::{ChangeId, Command, CommandResult, ExpiryRequest, RequestBody, ResponseBody};

use super::world::Kind;

const TTL: Duration = Duration::from_secs(1);
/// An expiry is a whole millisecond.
const TTL_LEAST: Duration = Duration::from_millis(999);
const NEVER: Mono = Mono(u64::MAX);

struct Op {
    kind: Kind,
    /// The value that it puts. Increments never reach that of another request.
    value: i64,
    begun: Mono,
    /// When it succeeded.
    ended: Mono,
    /// Whether its answer says that nothing was written.
    is_refused: bool,
    /// The values in its answer.
    found: BTreeSet<i64>,
    /// The siblings in its context.
    seen: BTreeSet<i64>,
}

pub struct History {
    conflict: ConflictPolicy,
    keyspace: KeyspaceId,
    pub key: Bytes,
    ops: Vec<Op>,
    /// The last context that the client has got, and the siblings in it.
    context: (CausalContext, BTreeSet<i64>),
}

fn number(value: &[u8]) -> i64 {
    str::from_utf8(value).unwrap().parse().unwrap()
}

impl History {
    pub fn new(conflict: ConflictPolicy, keyspace: KeyspaceId, key: Bytes) -> History {
        History { conflict, keyspace, key, ops: Vec::new(), context: Default::default() }
    }

    /// Adds a request. Returns its place and its body.
    pub fn begin(&mut self, kind: Kind, now: Now) -> (usize, RequestBody) {
        let (place, keyspace, key, level, version) =
            (self.ops.len(), self.keyspace, self.key.clone(), None, None);
        let (context, seen) = if kind == Kind::Put { Default::default() } else { self.context.clone() };
        let (value, found) = (100 * i64::try_from(place + 1).unwrap(), BTreeSet::new());
        self.ops.push(Op { kind, value, begun: now.mono, ended: NEVER, is_refused: false, found, seen });
        let value = Bytes::from(value.to_string());
        let expires = ExpiryRequest::AtMs(now.wall_ms + TTL.as_millis() as u64);
        let expiry = if kind == Kind::Expire { expires } else { ExpiryRequest::Never };
        let body = match (self.conflict, kind) {
            (ConflictPolicy::Siblings, Kind::Get) => {
                RequestBody::CausalGet { keyspace, key, level, context: Box::default() }
            }
            (ConflictPolicy::Siblings, _) => {
                let (value, context) = ((kind != Kind::Delete).then(|| Box::new(value)), Box::new(context));
                RequestBody::CausalWrite { keyspace, key, value, level, expiry, version, context }
            }
            (_, Kind::Get) => RequestBody::Get { keyspace, key, level },
            (_, Kind::Put) => RequestBody::Put { keyspace, key, value, level, expiry, version },
            (_, Kind::Delete) => RequestBody::Delete { keyspace, key, level, version },
            (_, Kind::Expire) => {
                RequestBody::Expire { keyspace, key, expiry, read: level, write: level, version }
            }
            (_, Kind::Update) => RequestBody::Change {
                keyspace,
                key,
                commands: vec![Command::Increment(1)],
                id: ChangeId::New,
            },
        };
        (place, body)
    }

    /// Adds the answer to a request.
    pub fn end(&mut self, place: usize, at: Mono, answer: ResponseBody) {
        let op = &mut self.ops[place];
        match answer {
            ResponseBody::Write(WriteOutcome::Indeterminate { .. }) => return,
            ResponseBody::Write(WriteOutcome::Written { .. }) => {}
            // An expire that finds no value is only a read.
            ResponseBody::Read(ReadOutcome::Deleted { .. } | ReadOutcome::NotFound { .. }) => {
                op.kind = Kind::Get;
            }
            ResponseBody::Read(ReadOutcome::Found { record }) => {
                op.found = [number(&record.value.unwrap())].into();
            }
            ResponseBody::Changed(changed) => {
                let [CommandResult::Integer(sum)] = changed.results[..] else { panic!("{changed:?}") };
                op.found = [sum].into();
            }
            ResponseBody::Siblings(siblings) => {
                op.found = siblings.values.iter().map(|sibling| number(&sibling.value)).collect();
                self.context = (siblings.context, op.found.clone());
            }
            ResponseBody::SiblingWritten { context, .. } => {
                self.context = (*context, &op.seen | &[op.value].into());
            }
            _ => return op.is_refused = true,
        }
        op.ended = at;
    }

    /// Takes the last copies for one more read, and tells what is wrong.
    pub fn violation(&mut self, now: Now, copies: &[Option<Record>; 3]) -> Option<String> {
        let [copy, ..] = copies;
        if copies.iter().any(|other| other != copy) {
            return Some(format!("the copies differ: {copies:?}"));
        }
        let siblings = copy.iter().flat_map(|record| Siblings::of(record.view()).values);
        let found = siblings.filter(|it| !it.is_expired(now.wall_ms)).map(|it| number(&it.value)).collect();
        self.ops.retain(|op| !op.is_refused && (op.kind != Kind::Get || op.ended != NEVER));
        let (begun, ended, seen) = (now.mono, now.mono, BTreeSet::new());
        self.ops.push(Op { kind: Kind::Get, value: 0, begun, ended, is_refused: false, found, seen });
        let is_explained = if self.conflict == ConflictPolicy::Siblings {
            self.ops.iter().all(|op| op.kind != Kind::Get || self.has_right_siblings(op))
        } else {
            is_linearizable(&self.ops.iter().filter_map(|op| self.operation(op)).collect::<Vec<_>>()).unwrap()
        };
        let lines = self.ops.iter().map(|Op { kind, value, begun, ended, found, .. }| {
            let (from, to) = (begun.since(Mono(0)), (*ended != NEVER).then(|| ended.since(Mono(0))));
            format!("\n{kind:?} #{value} from {from:?} to {to:?} finds {found:?}")
        });
        (!is_explained)
            .then(|| format!("nothing explains these answers:{}", lines.collect::<Vec<_>>().concat()))
    }

    /// What a request does to a register.
    fn operation(&self, op: &Op) -> Option<Operation> {
        let (mut begun, mut ended, found) = (op.begun, op.ended, op.found.first().copied());
        let put = |op: &Op| (op.kind == Kind::Put).then_some(op.value);
        let overwrites = |other: &&Op| matches!(other.kind, Kind::Put | Kind::Delete);
        let (action, answer) = match op.kind {
            Kind::Get => {
                // docs/consistency.md: "Until it is acknowledged, readers may see it appear twice."
                let is_last = self.ops.last().is_some_and(|last| last.begun == op.begun);
                let mut open = self.ops.iter().filter(overwrites).filter(|other| other.ended > op.begun);
                if !is_last && open.any(|other| other.begun < op.ended && put(other) == found) {
                    return None;
                }
                (Action::Get, Answer::Value(found))
            }
            Kind::Put | Kind::Delete => (Action::Put(put(op)), Answer::Written),
            Kind::Update => (Action::Increment(1), Answer::Value(found)),
            // It is a delete at the time of the expiry, which need not happen if another write may have replaced that expiry.
            Kind::Expire => {
                let may_replace = |other: &&Op| other.kind != Kind::Get && other.kind != Kind::Update;
                let mut others = self.ops.iter().filter(may_replace).filter(|other| other.value != op.value);
                begun = op.begun + TTL_LEAST;
                ended = if others.any(|other| other.ended > op.begun) {
                    NEVER
                } else {
                    ended.max(op.begun + TTL)
                };
                (Action::Put(None), Answer::Written)
            }
        };
        Some(Operation { action, begun, answer: (ended != NEVER).then_some((ended, answer)) })
    }

    /// Whether a read has each sibling that no write has seen, and no other.
    fn has_right_siblings(&self, read: &Op) -> bool {
        let writes = || self.ops.iter().filter(|op| op.kind != Kind::Get && op.begun < read.ended);
        let puts = || writes().filter(|op| op.kind != Kind::Delete);
        let is_reflected = |write: &Op| write.ended < read.begun || read.found.contains(&write.value);
        let is_right = |put: &Op| {
            let has_expired_by = |ttl, time| put.kind == Kind::Expire && put.begun + ttl <= time;
            if read.found.contains(&put.value) {
                return !has_expired_by(TTL, read.begun)
                    && !writes().any(|op| op.seen.contains(&put.value) && is_reflected(op));
            }
            // docs/concurrency.md: "Without one, it reads first and deletes what it finds."
            let deletes_all = |op: &Op| op.kind == Kind::Delete && op.seen.is_empty() && op.ended > put.begun;
            !is_reflected(put)
                || has_expired_by(TTL_LEAST, read.ended)
                || writes().any(|op| op.seen.contains(&put.value) || deletes_all(op))
        };
        puts().all(is_right) && read.found.iter().all(|value| puts().any(|put| put.value == *value))
    }
}
