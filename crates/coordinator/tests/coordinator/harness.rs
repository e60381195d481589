//! One coordinator, driven step by step: every call returns all effects, as text.
//!
//! The replicas of the one key are called r0, r1, … in the order of the ring; the coordinator is no replica unless a
//! test makes it one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::machine::{ClientWrite, Coordinator, Effect};
use quorate_coordinator::{
    ClientPage, CoordinatorConfig, Head, KeyspacePolicy, Liveness, Origin, Owner, PageHandle, PageReply,
    ProposeReply, ReadHandle, ReadReply, RecordPart, RequestTarget, SlowRequest, StampHandle, Tag,
    WriteHandle, WriteReply, WriteResult, WriteVersion,
};
use quorate_membership::Topology;
use quorate_ring::{Member, Ring};
use quorate_types::{
    Expiry, KeyspaceId, Level, Mono, NodeId, Now, PageStart, ReadOutcome, Receipt, Record, Refusal,
    SessionId, Timestamp, Token, Version, WriteOutcome,
};
use quorate_wire::{
    FailedIn, Failure, FullIf, IfBehind, PageOutcome, PageResult, Promise, Purpose, ReadDigest, ReadResult,
    Response, ResponseBody,
};

pub const KEYSPACE: KeyspaceId = KeyspaceId(7);
pub const KEY: &[u8] = b"key";

#[derive(Default)]
pub struct Beliefs {
    pub down: BTreeSet<NodeId>,
    /// Whether some member runs a release without rounds.
    pub lacks_rounds: bool,
    pub p99: BTreeMap<NodeId, Duration>,
}

impl Liveness for Beliefs {
    fn takes_rounds(&self, _: &Topology) -> bool {
        !self.lacks_rounds
    }

    fn is_alive(&self, node: NodeId) -> bool {
        !self.down.contains(&node)
    }

    fn read_p99(&self, node: NodeId) -> Option<Duration> {
        self.p99.get(&node).copied()
    }
}

pub fn at(t: u64) -> Version {
    Version::new(Timestamp::from_parts(t, 0), NodeId(1))
}

pub fn put(t: u64, value: &str) -> Record {
    Record::put(at(t), value.to_owned(), None)
}

pub struct Harness {
    pub coordinator: Coordinator,
    pub ring: Arc<Ring>,
    pub live: Beliefs,
    pub now: Now,
    pub replicas: Vec<NodeId>,
    /// Whether the next requests ask for a receipt.
    pub want_receipt: bool,
    pub receipt: Option<Box<Receipt>>,
    pub last_answer: Option<ResponseBody>,
    pub last_write: Option<Record>,
    pub write: Option<WriteHandle>,
    read: Option<ReadHandle>,
    page: Option<PageHandle>,
    stamp: Option<StampHandle>,
    numbers: u64,
}

/// The coordinator's node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Seat {
    Outside,
    Replica(usize),
}

impl Harness {
    /// Three replicas and a coordinator beside them.
    pub fn new(policy: KeyspacePolicy) -> Harness {
        Harness::with(policy, Seat::Outside, |_| {})
    }

    pub fn with(policy: KeyspacePolicy, seat: Seat, adjust: impl Fn(&mut CoordinatorConfig)) -> Harness {
        let nodes: Vec<_> = (1..=policy.n as u32 + 1).map(NodeId).collect();
        let members: Vec<_> = nodes.iter().map(|&node| Member::new(node, 1.0, None)).collect();
        let ring = Arc::new(Ring::build(7, &members, &[(KEYSPACE, policy.n)]).expect("these members suit"));
        let replicas = ring.replicas(ring.token(KEY).partition(), policy.n).to_vec();
        let outside = nodes.iter().find(|node| !replicas.contains(node)).expect("one more than replicas");
        let own = match seat {
            Seat::Outside => *outside,
            Seat::Replica(i) => replicas[i],
        };
        let mut config = CoordinatorConfig::new(own);
        config.keyspaces.insert(KEYSPACE, policy);
        adjust(&mut config);
        Harness {
            coordinator: Coordinator::new(config, Arc::clone(&ring)),
            ring,
            live: Beliefs::default(),
            now: Now { mono: Mono(0), wall_ms: 1_000_000 },
            replicas,
            want_receipt: true,
            receipt: None,
            last_answer: None,
            last_write: None,
            write: None,
            read: None,
            page: None,
            stamp: None,
            numbers: 0,
        }
    }

    pub fn down(mut self, replica: usize) -> Harness {
        self.live.down.insert(self.replicas[replica]);
        self
    }

    /// All replicas are known to be as fast as each other, so that they are asked in the order of the ring.
    pub fn measured(mut self) -> Harness {
        let p99 = Duration::from_micros(200);
        self.live.p99.extend(self.replicas.iter().map(|&node| (node, p99)));
        self
    }

    pub fn token(&self) -> Token {
        self.ring.token(KEY)
    }

    fn origin(&mut self) -> Origin {
        self.numbers += 1;
        Origin { connection: 3, session: SessionId(4), number: self.numbers, tag: Tag::new(self.now.mono, 0) }
    }

    fn deadline(&self) -> Mono {
        self.now.mono + Duration::from_secs(2)
    }

    pub fn head(&mut self, level: Level) -> Head {
        Head {
            owner: Owner::Client(self.origin()),
            keyspace: KEYSPACE,
            key: Bytes::from_static(KEY),
            token: self.token(),
            level: Some(level),
            deadline: self.deadline(),
            want_receipt: self.want_receipt,
            needs_value: true,
        }
    }

    pub fn client_write(&mut self, value: &str, level: Level) -> ClientWrite {
        let value = Some(value.to_owned().into());
        ClientWrite { head: self.head(level), value, part: RecordPart::Both, expires_at_ms: None }
    }

    /// A put of version 5.
    pub fn put(&mut self, level: Level) -> Vec<String> {
        let write = self.client_write("v5", level);
        self.start_write(write, WriteVersion::New(at(5)))
    }

    /// A put that its client repeats with `version`.
    pub fn retry(&mut self, version: u64, level: Level) -> Vec<String> {
        let write = self.client_write(&format!("v{version}"), level);
        self.start_write(write, WriteVersion::Repeated(at(version)))
    }

    pub fn start_write(&mut self, write: ClientWrite, version: WriteVersion) -> Vec<String> {
        let mut out = Vec::new();
        self.coordinator.start_write(self.now, &self.live, write, version, &mut out);
        self.describe(out)
    }

    /// A put of `value` at LINEARIZABLE, which has no version yet.
    pub fn put_unstamped(&mut self, value: &str) -> Vec<String> {
        let (write, mut out) = (self.client_write(value, Level::Linearizable), Vec::new());
        self.coordinator.start_unstamped_write(self.now, &self.live, write, &mut out);
        self.describe(out)
    }

    /// The clock issues this version, or says why not.
    pub fn stamp(&mut self, stamp: Result<u64, Refusal>) -> Vec<String> {
        let handle = self.stamp.expect("a stamp was asked for");
        let mut out = Vec::new();
        self.coordinator.on_stamp(self.now, &self.live, handle, stamp.map(at), &mut out);
        self.describe(out)
    }

    pub fn get(&mut self, level: Level) -> Vec<String> {
        let read = self.head(level);
        self.start_read(read)
    }

    pub fn start_read(&mut self, read: Head) -> Vec<String> {
        let mut out = Vec::new();
        self.coordinator.start_read(self.now, &self.live, read, &mut out);
        self.describe(out)
    }

    pub fn page(&mut self, level: Level, limit: u32) -> Vec<String> {
        let page = ClientPage {
            scope: None,
            owner: quorate_coordinator::Owner::Client(self.origin()),
            keyspace: KEYSPACE,
            partition: self.token().partition(),
            start: PageStart::First,
            limit,
            level: Some(level),
            deadline: self.deadline(),
        };
        let mut out = Vec::new();
        self.coordinator.start_page(self.now, &self.live, page, &mut out);
        self.describe(out)
    }

    pub fn explain(&mut self) -> Vec<String> {
        let explain = self.head(Level::All);
        let mut out = Vec::new();
        self.coordinator.start_explain(self.now, &self.live, explain, &mut out);
        self.describe(out)
    }

    /// The last write or repair was acknowledged by a replica.
    pub fn ack(&mut self, replica: usize) -> Vec<String> {
        self.ack_from(self.replicas[replica])
    }

    pub fn ack_from(&mut self, node: NodeId) -> Vec<String> {
        self.settle(node, WriteResult::Acked)
    }

    fn settle(&mut self, from: NodeId, result: WriteResult) -> Vec<String> {
        let (handle, mut out) = (self.write.expect("a write was sent"), Vec::new());
        self.coordinator.on_write_result(self.now, &self.live, WriteReply { from, handle, result }, &mut out);
        self.describe(out)
    }

    /// The replica goes by another topology than the write was planned by.
    pub fn is_elsewhere(&mut self, replica: usize) -> Vec<String> {
        self.refuse_as(replica, Refusal::RingMismatch { theirs: 1, ours: 2 })
    }

    pub fn refuse(&mut self, replica: usize) -> Vec<String> {
        self.refuse_as(replica, Refusal::LogFailed)
    }

    /// The replica has purged around the key since the write was stamped.
    pub fn has_purged(&mut self, replica: usize) -> Vec<String> {
        self.refuse_as(replica, Refusal::TooLate)
    }

    /// The replica has a newer record of this time.
    pub fn has_newer(&mut self, replica: usize, newest_ms: u64) -> Vec<String> {
        self.refuse_as(replica, Refusal::Superseded { version: at(newest_ms) })
    }

    /// A replica of an older release holds a version of this time, which lies in the future.
    pub fn is_ahead(&mut self, replica: usize, newest_ms: u64) -> Vec<String> {
        self.refuse_as(replica, Refusal::ClockBehind { newest_ms, ours_ms: 5, skew_max_ms: 1 })
    }

    pub fn refuse_as(&mut self, replica: usize, reason: Refusal) -> Vec<String> {
        self.settle(self.replicas[replica], WriteResult::Refused(reason))
    }

    pub fn lose(&mut self, replica: usize) -> Vec<String> {
        self.settle(self.replicas[replica], WriteResult::Lost)
    }

    /// A replica answers the last read or explain.
    pub fn reply(&mut self, replica: usize, result: ReadResult) -> Vec<String> {
        let handle = self.read.expect("a read was sent");
        let mut out = Vec::new();
        let reply = ReadReply { from: self.replicas[replica], handle, result };
        self.coordinator.on_read_reply(self.now, &self.live, reply, &mut out);
        self.describe(out)
    }

    /// A replica answers the last proposal.
    pub fn votes(&mut self, replica: usize, promise: Promise) -> Vec<String> {
        let (from, handle) = (self.replicas[replica], self.read.expect("a proposal was sent"));
        let (reply, mut out) = (ProposeReply { from, handle, result: Ok(promise) }, Vec::new());
        self.coordinator.on_propose_reply(self.now, &self.live, reply, &mut out);
        self.describe(out)
    }

    pub fn holds(&mut self, replica: usize, record: &Record) -> Vec<String> {
        self.reply(replica, ReadResult::Record(Some(record.clone())))
    }

    pub fn holds_digest(&mut self, replica: usize, record: &Record) -> Vec<String> {
        self.reply(replica, ReadResult::Digest(ReadDigest::of(record)))
    }

    pub fn holds_nothing(&mut self, replica: usize) -> Vec<String> {
        self.reply(replica, ReadResult::Record(None))
    }

    pub fn will_not_read(&mut self, replica: usize) -> Vec<String> {
        self.reply(replica, ReadResult::Refused(Refusal::NotReplica))
    }

    pub fn shows(&mut self, replica: usize, result: PageResult) -> Vec<String> {
        let handle = self.page.expect("a page was asked for");
        let mut out = Vec::new();
        let reply = PageReply { from: self.replicas[replica], handle, result };
        self.coordinator.on_page_reply(self.now, &self.live, reply, &mut out);
        self.describe(out)
    }

    /// A replica is found dead.
    pub fn dies(&mut self, replica: usize) -> Vec<String> {
        let node = self.replicas[replica];
        self.live.down.insert(node);
        let mut out = Vec::new();
        self.coordinator.on_peer_down(self.now, &self.live, node, &mut out);
        self.describe(out)
    }

    /// Advances the time; the driver wakes at every timer.
    pub fn wait(&mut self, time: Duration) -> Vec<String> {
        let end = self.now.mono + time;
        let mut out = Vec::new();
        while let Some(at) = self.coordinator.next_timer().filter(|&at| at <= end) {
            self.now.mono = self.now.mono.max(at);
            self.coordinator.on_tick(self.now, &self.live, &mut out);
        }
        self.now.mono = end;
        self.now.wall_ms += time.as_millis() as u64;
        self.describe(out)
    }

    pub fn wait_ms(&mut self, ms: u64) -> Vec<String> {
        self.wait(Duration::from_millis(ms))
    }

    /// Nothing is left of any request.
    pub fn is_idle(&self) -> bool {
        self.coordinator.in_flight().is_idle()
    }

    pub fn describe(&mut self, effects: Vec<Effect>) -> Vec<String> {
        effects.into_iter().map(|effect| self.text_of(effect)).collect()
    }

    fn name(&self, node: NodeId) -> String {
        match self.replicas.iter().position(|&r| r == node) {
            Some(i) => format!("r{i}"),
            None => format!("{node}"),
        }
    }

    fn text_of(&mut self, effect: Effect) -> String {
        match effect {
            Effect::Write { to, handle, write, purpose, .. } => {
                assert_eq!(write.keyspace == KEYSPACE.for_stand_ins(), purpose == Purpose::StandIn);
                self.last_write = Some(write.record.clone());
                self.write = Some(handle);
                let verb = match purpose {
                    Purpose::Write => "write",
                    Purpose::Repair => "repair",
                    Purpose::Hint => "hint to",
                    Purpose::Forward => unreachable!("a forward has an effect of its own"),
                    Purpose::StandIn => "stand-in",
                };
                format!("{verb} {} {}", self.name(to), text(&write.record))
            }
            Effect::Forward { to, write } => format!("forward {} {}", self.name(to), text(&write.record)),
            Effect::Propose { to, handle, .. } => {
                self.read = Some(handle);
                format!("propose {}", self.name(to))
            }
            Effect::Read { to, handle, keyspace, full, if_behind, .. } => {
                self.read = Some(handle);
                let behind = if if_behind == IfBehind::Answer { ", though behind" } else { "" };
                let full = match full {
                    FullIf::Always | FullIf::Session => "whole".to_owned(),
                    FullIf::UpTo(bytes) => format!("up to {bytes}"),
                };
                let role = if keyspace == KEYSPACE.for_stand_ins() { "stand-in " } else { "" };
                format!("read {role}{} {full}{behind}", self.name(to))
            }
            Effect::ReadPage { to, handle, ask } => {
                self.page = Some(handle);
                let behind = if ask.if_behind == IfBehind::Answer { ", though behind" } else { "" };
                format!("page {} limit {}{behind}", self.name(to), ask.limit)
            }
            Effect::Stamp { handle, above } => {
                self.stamp = Some(handle);
                format!("stamp above {:?}", above.map(|v| v.timestamp.wall_ms()))
            }
            Effect::Slow(slow) => self.slow(&slow),
            Effect::Hint { target, hint } => format!("hint for {} {}", self.name(target), text(&hint.record)),
            Effect::Answer { origin, response } => {
                assert_eq!((origin.number, origin.connection), (response.number, 3));
                self.answered(response)
            }
            other => panic!("no request of a client causes {other:?}"),
        }
    }

    fn slow(&self, slow: &SlowRequest) -> String {
        assert_eq!(slow.keyspace, KEYSPACE);
        let target = match &slow.target {
            RequestTarget::Key(key) => key.escape_ascii().to_string(),
            RequestTarget::Truncation | RequestTarget::Keyspace => {
                unreachable!("the node's, not the coordinator's")
            }
            RequestTarget::Page { partition, start } => {
                assert_eq!(*partition, self.token().partition());
                format!("page {start:?}")
            }
        };
        let Receipt { queried, answered, hinted, .. } = &slow.replies.receipt;
        let mut lines = vec![format!("slow {target}, asked after {} ms", slow.sent_after.as_millis())];
        for (what, timings) in [("queried", queried), ("answered", answered)] {
            let timings = timings.iter();
            lines.extend(timings.map(|one| format!("{what} {} {}us", self.name(one.node), one.elapsed_us)));
        }
        for (what, nodes) in [("hinted", hinted), ("silent", &slow.replies.silent)] {
            lines.extend(nodes.iter().map(|&node| format!("{what} {}", self.name(node))));
        }
        lines.join("; ")
    }

    fn answered(&mut self, response: Response) -> String {
        self.receipt = response.receipt;
        self.last_answer = Some(response.body.clone());
        match response.body {
            ResponseBody::Write(outcome) => write_words(&outcome),
            ResponseBody::Read(outcome) => read_words(outcome),
            ResponseBody::Page(outcome) => page_words(outcome),
            ResponseBody::Failed(FailedIn::Admission, Failure::Refused(reason)) => {
                format!("refused: {reason}")
            }
            ResponseBody::Failed(_, Failure::Refused(reason)) => format!("rejected: {reason}"),
            ResponseBody::Failed(_, Failure::Unavailable { required, alive }) => {
                format!("unavailable: {alive} of {required} alive")
            }
            ResponseBody::Failed(_, Failure::TimedOut { answered, required }) => {
                format!("timed out: {answered} of {required}")
            }
            ResponseBody::Changed(changed) => format!("{:?}", changed.results),
            ResponseBody::Explain(_) => "explained".to_owned(),
            other => panic!("the coordinator does not answer {other:?}"),
        }
    }
}

fn write_words(outcome: &WriteOutcome) -> String {
    match *outcome {
        WriteOutcome::Written { version, acked, required, .. } => {
            format!("written {acked} of {required} as {}", version.timestamp.wall_ms())
        }
        WriteOutcome::Indeterminate { acked, required, version, .. } => {
            let version = version.map(|v| v.timestamp.wall_ms());
            format!("indeterminate {acked} of {required} as {version:?}")
        }
    }
}

fn read_words(outcome: ReadOutcome) -> String {
    match outcome {
        ReadOutcome::Found { record } => format!("found {}", text(&record)),
        ReadOutcome::Deleted { version } => format!("deleted {}", version.timestamp.wall_ms()),
        ReadOutcome::NotFound { expired } => {
            format!("not found, expired {:?}", expired.map(|v| v.timestamp.wall_ms()))
        }
    }
}

fn page_words(outcome: PageOutcome) -> String {
    match outcome {
        PageOutcome::Page { entries, next } => {
            let values: Vec<_> = entries.iter().map(|(_, record)| text(record)).collect();
            format!("page [{}] next {}", values.join(", "), next.is_some())
        }
        PageOutcome::WithFurther { .. } => panic!("no further partition was asked for"),
    }
}

/// `value@version`, `-@version` for a tombstone, with `until` if it expires.
fn text(record: &Record) -> String {
    let value = record.value.as_ref().map_or("-".into(), |v| String::from_utf8_lossy(&v[..v.len().min(8)]));
    let Expiry { at_ms, .. } = record.expiry;
    let until = at_ms.map_or(String::new(), |at| format!(" until {at}"));
    format!("{value}@{}{until}", record.version.timestamp.wall_ms())
}
