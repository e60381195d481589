//! The requests for one key with their replies, and what these must satisfy.

use std::fmt::Write;
use std::time::Duration;

use quorate_checker::atomic::{Action, Answer, Operation, is_linearizable};
use quorate_types::{Level, ReadOutcome, Version, WriteOutcome};
use quorate_wire::{
    ChangeId, Command, CommandResult, Condition, ExpiryRequest, RequestBody, Response, ResponseBody,
};

use super::world::{Faults, KEYSPACE, NODES, World};

/// The node that makes the last read.
const READER: usize = NODES - 1;

/// A request with all its attempts.
#[derive(Clone, Copy, Debug)]
struct Op {
    operation: Operation,
    level: Level,
    /// The version of its first reply, and whether that leaves it open.
    version: Option<Version>,
    is_indeterminate: bool,
    /// Whether it was refused for good.
    is_refused: bool,
    must_succeed: bool,
    /// Its attempts without a reply, and how many began while another was open.
    open_attempts: usize,
    overlaps: usize,
}

pub struct Clients {
    pub world: World,
    ops: Vec<Op>,
    /// The operation of each request, by its number.
    requests: Vec<usize>,
    /// The first operation of the current key.
    first: usize,
    /// The value that the key must have in the end, if a script knows it.
    pub last_value: Option<i64>,
}

impl Clients {
    pub fn new(world: World) -> Clients {
        Clients { world, ops: Vec::new(), requests: Vec::new(), first: 0, last_value: None }
    }

    /// Continues with a key that has no history.
    pub fn next_key(&mut self) {
        self.first = self.ops.len();
        self.world.key = format!("key-{}", self.first).into();
    }

    /// Sends a request through `node`. Returns its operation.
    pub fn begin(&mut self, node: usize, action: Action, level: Level, time_left_ms: u32) -> usize {
        let operation = Operation { action, begun: self.world.now, answer: None };
        self.ops.push(Op {
            operation,
            level,
            version: None,
            is_indeterminate: false,
            is_refused: false,
            must_succeed: false,
            open_attempts: 0,
            overlaps: 0,
        });
        self.send(node, self.ops.len() - 1, time_left_ms);
        self.ops.len() - 1
    }

    /// Repeats a write with its version, if it was indeterminate and is not answered since. Repeats may overlap.
    pub fn repeat(&mut self, node: usize, op: usize, time_left_ms: u32) {
        if self.ops[op].is_indeterminate && self.ops[op].operation.answer.is_none() {
            self.send(node, op, time_left_ms);
        }
    }

    pub fn must_succeed(&mut self, op: usize) {
        self.ops[op].must_succeed = true;
    }

    fn send(&mut self, node: usize, op: usize, time_left_ms: u32) {
        let Op { operation, level, version, .. } = self.ops[op];
        let (keyspace, key, level) = (KEYSPACE, self.world.key.clone(), Some(level));
        let change = |command| RequestBody::Change {
            keyspace,
            key: key.clone(),
            commands: vec![command],
            id: ChangeId::after(version),
        };
        let body = match operation.action {
            Action::Increment(by) => change(Command::Increment(by)),
            Action::Update(None) => change(Command::Delete(Condition::Exists)),
            Action::Put(Some(number)) => {
                let (value, expiry) = (number.to_string().into(), ExpiryRequest::Never);
                RequestBody::Put { keyspace, key, value, level, expiry, version }
            }
            Action::Put(None) => RequestBody::Delete { keyspace, key, level, version },
            Action::Get => RequestBody::Get { keyspace, key, level },
            other => unreachable!("no client sends {other:?}"),
        };
        self.ops[op].overlaps += usize::from(self.ops[op].open_attempts > 0);
        self.ops[op].open_attempts += 1;
        self.requests.push(op);
        self.world.request(node, self.requests.len() as u64 - 1, time_left_ms, body);
    }

    pub fn run_ms(&mut self, ms: u64) {
        let until = self.world.now + Duration::from_millis(ms);
        loop {
            for response in std::mem::take(&mut self.world.responses) {
                self.record(response);
            }
            if !self.world.step(until) {
                return;
            }
        }
    }

    fn record(&mut self, Response { number, body, receipt }: Response) {
        let op = &mut self.ops[self.requests[number as usize]];
        op.open_attempts -= 1;
        let (answer, version) = match body {
            _ if op.operation.answer.is_some() => return,
            // It may have lost against an earlier write, and says so.
            _ if receipt.is_some_and(|receipt| receipt.is_superseded()) => return,
            ResponseBody::Write(WriteOutcome::Written { version, .. }) => (Answer::Written, Some(version)),
            ResponseBody::Write(WriteOutcome::Indeterminate { version, .. }) => {
                return (op.version, op.is_indeterminate) = (version, true);
            }
            ResponseBody::Changed(changed) => match changed.results[..] {
                [CommandResult::Integer(sum)] => (Answer::Value(Some(sum)), None),
                _ => (if changed.is_written { Answer::Written } else { Answer::Unmet }, changed.based_on),
            },
            ResponseBody::Read(ReadOutcome::Found { record }) => {
                let number = str::from_utf8(&record.value.unwrap()).unwrap().parse().unwrap();
                (Answer::Value(Some(number)), Some(record.version))
            }
            ResponseBody::Read(ReadOutcome::Deleted { version }) => (Answer::Value(None), Some(version)),
            ResponseBody::Read(ReadOutcome::NotFound { .. }) => (Answer::Value(None), None),
            _ => return op.is_refused = op.version.is_none(),
        };
        let operation = Operation { answer: Some((self.world.now, answer)), ..op.operation };
        let answered = Op { operation, version, ..*op };
        // A false condition does not cancel another attempt that is under way.
        if answer == Answer::Unmet && op.overlaps > 0 {
            self.ops.push(answered);
        } else {
            *op = answered;
        }
    }

    /// Ends all faults, reads the key at ALL, and tells what is wrong with its history.
    pub fn violation(&mut self) -> Option<String> {
        self.world.faults = Faults::default();
        self.run_ms(3_000);
        self.world.end_suspicions();
        let last = self.begin(READER, Action::Get, Level::All, 2_000);
        self.must_succeed(last);
        self.run_ms(2_100);
        let ops = &self.ops[self.first..];
        let what = if ops.iter().any(|op| op.must_succeed && op.operation.answer.is_none()) {
            "a request failed that must succeed"
        } else if self.last_value.is_some_and(|value| last_value(ops) != Some(value)) {
            "the last value is another one"
        } else if has_earlier_put_won(ops) {
            "the last value is that of a put that was acknowledged before another one began"
        } else if ops.iter().all(|op| op.level != Level::One) && !has_order(ops) {
            "no order explains the replies"
        } else {
            return None;
        };
        Some(ops.iter().fold(what.to_owned(), |mut text, op| {
            write!(text, "; {op:?}").unwrap();
            text
        }))
    }
}

fn last_value(ops: &[Op]) -> Option<i64> {
    if let (_, Answer::Value(value)) = ops.last()?.operation.answer? { value } else { None }
}

fn has_earlier_put_won(ops: &[Op]) -> bool {
    let Some(last) = last_value(ops) else { return false };
    let acknowledged =
        |op: &&Op| matches!(op.operation.action, Action::Put(_)) && op.operation.answer.is_some();
    let required = |op: &Op| op.level.required(3).unwrap();
    let mut winners =
        ops.iter().filter(acknowledged).filter(|op| op.operation.action == Action::Put(Some(last)));
    winners.any(|winner| {
        let is_later = |op: &&Op| winner.operation.answer.is_some_and(|(at, _)| at < op.operation.begun);
        // A round may erase a put at ONE.
        let overlaps = |op: &Op| required(op) > 1 && required(op) + required(winner) > 3;
        ops.iter().filter(acknowledged).filter(is_later).any(overlaps)
    })
}

fn has_order(ops: &[Op]) -> bool {
    let counts =
        |(index, op): &(usize, &Op)| !op.is_refused && (index + 1 == ops.len() || !is_early_read(op, ops));
    let operations: Vec<Operation> =
        ops.iter().enumerate().filter(counts).map(|(_, op)| op.operation).collect();
    is_linearizable(&operations).expect("a schedule has few operations")
}

/// Whether a read or a false condition saw a put that is never acknowledged, or later and with another version.
fn is_early_read(read: &Op, ops: &[Op]) -> bool {
    let seen = match (read.operation.action, read.operation.answer) {
        (Action::Get, Some((_, Answer::Value(seen)))) => seen,
        (Action::Update(None), Some((_, Answer::Unmet))) => None,
        _ => return false,
    };
    let mut puts =
        ops.iter().filter(|op| op.operation.action == Action::Put(seen) && op.level != Level::Linearizable);
    puts.any(|put| {
        put.operation.answer.is_none_or(|(at, _)| at >= read.operation.begun && put.version != read.version)
    })
}
