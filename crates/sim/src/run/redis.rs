//! Redis clients with pipelines and messages, judged by their commands and replies alone:
//!
//! - R1: the reads of a connection never return a lower number than an earlier one of them;
//! - R2: a read that is sent after a message returns at least its number, if the write of that number was acknowledged;
//! - R3: the messages of a connection arrive in order, and at most once.
//!
//! The connections and the queues of held messages are production code. The way of a message between the nodes is not: it takes
//! no time within a data centre, half a round trip between two, and is never lost.

pub(super) mod connection;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use quorate_resp::HeldMessages;
use quorate_types::Level::{All, Quorum};
use quorate_types::{Level, Mono};
use quorate_wire::{Broadcast, ChannelRequest};

use self::connection::RedisConnection;
use super::context::Context;
use super::datacenters::time_of_first;
use super::recorder::Key;
use super::timeline::{Cause, Span};
use super::watches::read_by;
use crate::cluster::responses::ClientResponse;
use crate::cluster::{ReadRepairPolicy, Tuning};
use crate::cuts::Cut;
use crate::plan::{Action, Fault, RedisClients};
use crate::rules::{Excuse, Rule};

/// The reads of each reader in the time between two writes.
const READS_PER_WRITE: u32 = 4;

/// The Redis clients of all steps so far.
#[derive(Default)]
pub(super) struct Redis {
    groups: Vec<Group>,
    /// Connections whose process has ended. Answers may still be on their way to them.
    closed: Vec<RedisConnection>,
}

/// The clients of one key.
struct Group {
    key: Key,
    writer: RedisConnection,
    /// For each command of the writer without a reply: the number that it writes, if it is a `SET`.
    unanswered: VecDeque<Option<u64>>,
    acknowledged: BTreeSet<u64>,
    readers: Vec<Reader>,
    begun: Mono,
    ticks: u64,
    tick: Duration,
    next_tick: Option<Mono>,
    until: Mono,
}

/// A subscriber that reads the key.
struct Reader {
    connection: RedisConnection,
    held: HeldMessages,
    /// The messages on their way, each with the time of its arrival.
    arriving: VecDeque<(Mono, u64)>,
    /// The number in the last message, and that in the last reply of this connection.
    announced: u64,
    returned: u64,
    /// The value of `announced` when each read without a reply was sent.
    unanswered: VecDeque<u64>,
    reads: Vec<Read>,
}

/// A read that succeeded, and the numbers that its client had seen before. A missing key counts as 0.
struct Read {
    /// The time of its reply, since the plan began.
    at: Mono,
    number: u64,
    announced: u64,
    returned: u64,
}

impl Redis {
    pub fn names(&self) -> impl Iterator<Item = &Key> {
        self.groups.iter().map(|group| &group.key)
    }

    pub fn begin(&mut self, cx: &mut Context<'_>, clients: &RedisClients) {
        let key = cx.key(0, &format!("redis-{}", self.groups.len()));
        cx.cluster.track(key.space, &key.name);
        let reader = |node: &usize| {
            let (held, arriving, announced, returned, unanswered, reads) = Default::default();
            let connection = RedisConnection::open(cx, *node);
            Reader { connection, held, arriving, announced, returned, unanswered, reads }
        };
        self.groups.push(Group {
            key,
            writer: RedisConnection::open(cx, clients.writer),
            unanswered: VecDeque::new(),
            acknowledged: BTreeSet::new(),
            readers: clients.readers.iter().map(reader).collect(),
            begun: cx.now(),
            ticks: 0,
            tick: Duration::from_millis(clients.every_ms.max(1)) / READS_PER_WRITE,
            next_tick: Some(cx.now()),
            until: cx.after(clients.for_ms),
        });
    }

    /// Reads each key at ALL, so that read repair makes its copies equal.
    pub fn read_all(&self, cx: &mut Context<'_>) {
        const PAUSE: Duration = Duration::from_millis(100);
        for key in self.names() {
            let by = cx.running().next().expect("nodes run after the faults");
            if let Err(why) = read_by(cx, by, key, PAUSE) {
                cx.fail_key(key, format!("a read at ALL after the faults {why}"));
            }
            cx.cluster.run_for(PAUSE);
        }
    }

    pub fn next_timer(&self) -> Option<Mono> {
        let readers = self.groups.iter().flat_map(|group| &group.readers);
        let arrivals = readers.filter_map(|reader| Some(reader.arriving.front()?.0));
        self.groups.iter().filter_map(|group| group.next_tick).chain(arrivals).min()
    }

    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) {
        let open = self.groups.iter_mut().flat_map(|Group { writer, readers, .. }| {
            readers.iter_mut().map(|reader| &mut reader.connection).chain([writer])
        });
        open.chain(&mut self.closed).for_each(|connection| connection.on_answer(cx, answer));
    }

    /// Takes replies, moves messages, and sends the commands that are due.
    pub fn advance(&mut self, cx: &mut Context<'_>) {
        for group in &mut self.groups {
            group.take_replies(cx);
            group.reconnect(cx, &mut self.closed);
            group.move_messages(cx);
            if group.next_tick.is_some_and(|due| due <= cx.now()) {
                group.on_tick(cx);
            }
        }
    }

    pub fn check(&self, cx: &mut Context<'_>) {
        for group in &self.groups {
            group.readers.iter().for_each(|reader| group.check(cx, reader));
        }
    }
}

impl Group {
    fn on_tick(&mut self, cx: &mut Context<'_>) {
        let (key, number) = (&self.key.name, 1 + self.ticks / u64::from(READS_PER_WRITE));
        let is_sending = cx.now() < self.until && !cx.is_quiescent;
        if is_sending && self.ticks.is_multiple_of(READS_PER_WRITE.into()) && self.writer.is_open(cx) {
            self.unanswered.extend([Some(number), None]);
            self.writer.send(cx, format!("SET {key} {number}\r\nPUBLISH {key} {number}\r\n"));
        }
        self.readers.iter_mut().filter(|_| is_sending).for_each(|reader| reader.read(cx, key));
        self.ticks += 1;
        // Held messages need ticks too.
        let is_busy =
            !self.unanswered.is_empty() || self.readers.iter().any(|reader| !reader.held.is_empty());
        self.next_tick = (!cx.is_quiescent && (is_sending || is_busy)).then(|| cx.now() + self.tick);
    }

    fn take_replies(&mut self, cx: &mut Context<'_>) {
        for reply in self.writer.take_replies() {
            let number = self.unanswered.pop_front().expect("each reply has its command");
            self.acknowledged.extend(number.filter(|_| reply == "+OK"));
        }
        for reader in &mut self.readers {
            for reply in reader.connection.take_replies() {
                let announced = reader.unanswered.pop_front().expect("each reply has its command");
                if !reply.starts_with('-') {
                    let number = reply.parse().unwrap_or(0);
                    let returned = std::mem::replace(&mut reader.returned, number);
                    let at = Mono(0) + cx.now().since(cx.begin);
                    reader.reads.push(Read { at, number, announced, returned });
                }
            }
        }
    }

    /// Replaces the connections to processes that have ended, once their nodes run again.
    fn reconnect(&mut self, cx: &Context<'_>, closed: &mut Vec<RedisConnection>) {
        let mut renew = |connection: &mut RedisConnection| {
            let is_due = !connection.is_open(cx) && cx.takes_requests(connection.node);
            closed.extend(
                is_due.then(|| std::mem::replace(connection, RedisConnection::open(cx, connection.node))),
            );
            is_due
        };
        if !self.writer.is_open(cx) {
            // The messages that its process held are lost.
            self.writer.published.clear();
            self.unanswered.clear();
            self.readers.iter_mut().for_each(|reader| reader.held = HeldMessages::default());
            renew(&mut self.writer);
        }
        for reader in &mut self.readers {
            if renew(&mut reader.connection) {
                (reader.unanswered, reader.returned) = (VecDeque::new(), 0);
            }
        }
    }

    fn move_messages(&mut self, cx: &mut Context<'_>) {
        let (published, from) = (std::mem::take(&mut self.writer.published), self.writer.node);
        for reader in &mut self.readers {
            let (datacenters, to) = (&cx.plan.datacenters, reader.connection.node);
            published.iter().cloned().for_each(|(last_write, message)| reader.held.push(last_write, message));
            let is_there = |node| datacenters.of(cx.cluster.number_of(node)) == datacenters.of(to);
            let shards = cx.cluster.replica(from).shards().iter().filter(|_| !reader.held.is_empty());
            let lacking = shards.flat_map(|shard| shard.unacknowledged(cx.cluster.now_at(from)));
            let oldest = lacking.filter(|(node, _)| is_there(*node)).map(|(_, time)| time).min();
            let is_far = datacenters.of(from) != datacenters.of(to);
            let arrival = cx.now() + if is_far { datacenters.round_trip() / 2 } else { Duration::ZERO };
            while let Some(message) = reader.held.pop_ready(oldest) {
                reader.arriving.push_back((arrival, number_in(&message)));
            }
            reader.held.drop_overdue(cx.now());
            while let Some((_, number)) = reader.arriving.pop_front_if(|(at, _)| *at <= cx.now()) {
                let before = std::mem::replace(&mut reader.announced, number);
                if number <= before {
                    cx.fail_key(&self.key, format!("n{to} got the message {number} after {before} (R3)"));
                }
                if !cx.is_quiescent {
                    reader.read(cx, &self.key.name);
                }
            }
        }
    }

    fn check(&self, cx: &mut Context<'_>, reader: &Reader) {
        let (from, to) = (self.writer.node, reader.connection.node);
        let is_far = cx.plan.datacenters.of(from) != cx.plan.datacenters.of(to);
        // docs/consistency.md: "the same, with the default `read_repair = "blocking"` and `2 R > n`"
        let is_monotonic = cx.plan.cluster.keyspaces[0].read_repair == ReadRepairPolicy::Blocking;
        let fresh_until = if is_far { self.ordered_until(cx, to) } else { Mono(u64::MAX) };
        let (stand_ins, losses) = (cx.stand_ins(0), cx.losses_of(&self.key));
        let overlapping: &[_] = if cx.plan.datacenters.is_default() { &[Quorum, All] } else { &[All] };
        let (truncations, begin) = (cx.recorder.truncations(0, overlapping), cx.begin);
        for &Read { at, number, announced, returned } in &reader.reads {
            // docs/consistency.md: "The order is not guaranteed with stand-ins, while a replaced disk is still catching up"
            // docs/consistency.md: "A truncation counts as a delete of every key."
            let excuses = |written: u64, other| {
                let sent = self.begun + self.tick * READS_PER_WRITE * written.saturating_sub(1) as u32;
                let span = Span::new(sent, Mono(begin.0 + at.0));
                let may_be_truncated =
                    truncations.iter().any(|it| it.begun <= span.to && it.may_follow(sent));
                [
                    (Excuse::Settings, stand_ins.is_some_and(|it| it.overlaps(span))),
                    (Excuse::LostDisks, losses.during(span)),
                    (Excuse::Truncations, may_be_truncated),
                    other,
                ]
            };
            if cx.must_judge(Rule::R1, excuses(returned, (Excuse::Settings, !is_monotonic))) {
                cx.count("pipelined read checked");
                if number < returned {
                    let what = format!("a connection of n{to} read {returned}, and then {number} (R1)");
                    return cx.fail_key(&self.key, what);
                }
            }
            if self.acknowledged.contains(&announced)
                && cx.must_judge(Rule::R2, excuses(announced, (Excuse::Faults, at >= fresh_until)))
            {
                cx.count(if is_far {
                    "read after a far message checked"
                } else {
                    "read after a message checked"
                });
                if number < announced {
                    let what = format!("n{to} read {number} after the message {announced} of n{from} (R2)");
                    return cx.fail_key(&self.key, what);
                }
            }
        }
    }

    /// Until when R2 holds for node `to` of another data centre. That must have copies, and its replicas must take each write.
    ///
    /// docs/redis/pubsub.md: "That does not cover `FLUSHDB`, a write whose hint was dropped, one that the replicas there fail
    /// to take"
    fn ordered_until(&self, cx: &Context<'_>, to: usize) -> Mono {
        let near = cx.plan.datacenters.nodes_in(cx.plan.datacenters.of(to));
        let mut counted = cx.groups_ever_counted(&self.key, Level::LocalQuorum, to).flatten();
        let (tuning, usual) = (&cx.plan.cluster.tuning, Tuning::default());
        let may_drop_hints = tuning.hints_pending_max < usual.hints_pending_max
            || tuning.hint_bytes_per_target_max < usual.hint_bytes_per_target_max
            || tuning.hint_window_ms < usual.hint_window_ms
            || tuning.link_outstanding_bytes_max < usual.link_outstanding_bytes_max;
        if !counted.all(|k| near.contains(&k)) || may_drop_hints {
            return Mono(0);
        }
        let may_fail_writes = |action: &Action| match action {
            Action::Fault(Fault::Cut { ways: Cut::Datacenter(_), .. } | Fault::SlowDisk { .. }) => false,
            action => matches!(action, Action::Fault(_) | Action::Change { .. }),
        };
        let limited = [Cause::Limit, Cause::Burst].map(|cause| cx.timeline.disturbances.first(cause));
        time_of_first(cx, may_fail_writes).min(Mono(limited[0].min(limited[1]).0.saturating_sub(cx.begin.0)))
    }
}

impl Reader {
    fn read(&mut self, cx: &mut Context<'_>, key: &str) {
        if self.connection.is_open(cx) {
            self.unanswered.push_back(self.announced);
            self.connection.send(cx, format!("GET {key}\r\n"));
        }
    }
}

fn number_in(message: &Broadcast) -> u64 {
    let Broadcast::Channels(_, ChannelRequest::Publish { message, .. }) = message else {
        unreachable!("simulated clients only publish")
    };
    String::from_utf8_lossy(message).parse().expect("each message is a number")
}
