//! Up to three replicas of one shard each, in one thread: encoded frames are passed in memory, with or without a disk.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::{Origin, Tag};
use quorate_node::{Effects, Event, LinkId, ShardStatus};
use quorate_types::{NodeId, PartitionId, ReadOutcome, SessionId, WriteOutcome};
use quorate_wal::{Lead, Wal};
use quorate_wire::{FrameWriter, PROTOCOL_MAX, PeerMessage, Request, Response, ResponseBody, decode};

use super::manual::{Driver, other_end};
use super::samples::{KEYS, keys, keyspace, put, ring, value};

/// The replica that coordinates. The others have the next numbers.
const FIRST: NodeId = NodeId(1);
/// Simulated time per tick.
const TICK: Duration = Duration::from_micros(50);

/// A replica's log.
pub(crate) enum Log {
    /// No log: records count as durable at once.
    Instant,
    /// A log on disk, synced once a tick.
    Disk(Wal),
}

impl Log {
    /// Makes the records of a tick durable; the last one's number, if there is one.
    fn commit(&self, effects: &mut Effects) -> Option<u64> {
        let through = effects.log.last_sequence();
        if let (Log::Disk(wal), Some(_)) = (self, through) {
            let mut stager = wal.stager();
            for record in effects.log.records() {
                stager.stage(record.kind, &[record.bytes]).expect("the disk works");
            }
            drop(stager);
            match wal.try_lead().expect("the disk works") {
                Lead::Led(lsn) => assert_eq!(lsn, wal.last_lsn(), "all of it is durable"),
                _ => wal.sync_to(wal.last_lsn()).expect("the disk works"),
            }
            wal.checkpoint(wal.durable_lsn());
        }
        effects.log.clear();
        through
    }
}

struct Replica {
    log: Log,
    /// Frames that wait for its next tick.
    inbox: Vec<(LinkId, Bytes)>,
    writers: BTreeMap<LinkId, FrameWriter>,
}

pub(crate) struct Cluster {
    replicas: Vec<Replica>,
    driver: Driver,
    prepared: Vec<Request>,
    next: usize,
    number: u64,
    requests: FrameWriter,
    answers: FrameWriter,
}

impl Cluster {
    /// A cluster whose links are up and whose replicas are empty.
    pub(crate) fn new(logs: [Log; 3]) -> Cluster {
        Cluster::sending(logs.into(), |key| put(0, key, value()))
    }

    /// A cluster with a replica of every key for each log, whose client sends `request` for one key after the other.
    pub(crate) fn sending(logs: Vec<Log>, request: impl Fn(Bytes) -> Request) -> Cluster {
        let ring = ring(logs.len() as u32);
        let mut driver = Driver::default();
        (FIRST.0..).take(logs.len()).for_each(|id| driver.start_fixed(NodeId(id), &ring, keyspace(), |_| ()));
        for from in driver.running() {
            for to in driver.running().into_iter().filter(|to| *to != from) {
                driver.connect(from, to, PROTOCOL_MAX);
            }
        }
        let replicas =
            logs.into_iter().map(|log| Replica { log, inbox: Vec::new(), writers: BTreeMap::new() });
        let (replicas, prepared) = (replicas.collect(), keys().into_iter().map(request).collect());
        let (requests, answers) = Default::default();
        let mut cluster = Cluster { replicas, driver, prepared, next: 0, number: 0, requests, answers };
        while cluster.tick() {}
        assert_eq!(cluster.run(1), 1, "the links are up");
        cluster
    }

    /// Replaces the request for each key.
    pub(crate) fn set_requests(&mut self, request: impl Fn(Bytes) -> Request) {
        self.prepared = keys().into_iter().map(request).collect();
    }

    /// Sends `count` requests of one client to the first replica, and returns how many of them succeeded.
    pub(crate) fn run(&mut self, count: usize) -> usize {
        let frame = self.request(count);
        for message in decode(frame) {
            let request = Request::try_from(message.expect("it is intact")).expect("it is a request");
            let origin =
                Origin { connection: 1, session: SessionId(1), number: request.number, tag: Tag::default() };
            self.driver.feed(FIRST, Event::Request { origin, request });
        }
        let mut succeeded = 0;
        while self.tick() {
            succeeded += self.answered();
        }
        succeeded + self.answered()
    }

    /// The status of the first replica.
    pub(crate) fn status(&self) -> ShardStatus {
        let first = &self.driver.nodes[&FIRST];
        first.shard.status(first.now(self.driver.now))
    }

    /// All replicas hold the same, bucket by bucket.
    pub(crate) fn assert_converged(&self) {
        for partition in PartitionId::all() {
            let mut digests =
                self.driver.nodes.values().map(|node| node.shard.store().digest(keyspace(), partition));
            let first = digests.next();
            assert!(digests.all(|digest| Some(digest) == first), "{partition} differs");
        }
    }

    fn request(&mut self, count: usize) -> Bytes {
        for _ in 0..count {
            self.next = (self.next + 1) % KEYS;
            self.number += 1;
            let request = &mut self.prepared[self.next];
            request.number = self.number;
            self.requests.push(request).expect("it fits");
        }
        self.requests.finish()
    }

    /// One tick of every replica; whether any had something to do.
    fn tick(&mut self) -> bool {
        self.driver.now = self.driver.now + TICK;
        let mut is_busy = false;
        for at in 0..self.replicas.len() {
            let node = NodeId(FIRST.0 + at as u32);
            for (link, frame) in self.replicas[at].inbox.drain(..) {
                for message in decode(frame) {
                    let message = PeerMessage::try_from(message.expect("it is intact")).expect("a peer's");
                    self.driver.feed(node, Event::Peer { link, message });
                }
            }
            // The same order as in a server: frames, then the log, then the effects of durability.
            loop {
                let (effects, Replica { log, writers, .. }) =
                    (self.driver.tick(node), &mut self.replicas[at]);
                assert!(effects.hints.is_empty(), "nobody is down");
                for (link, message) in effects.sends.drain(..) {
                    writers.entry(link).or_default().push(&message).expect("it fits");
                }
                let frames: Vec<_> =
                    writers.iter_mut().map(|(&link, writer)| (link, writer.finish())).collect();
                let logged = log.commit(effects);
                for (link, frame) in frames.into_iter().filter(|(_, frame)| !frame.is_empty()) {
                    self.replicas[(other_end(link, node).0 - FIRST.0) as usize].inbox.push((link, frame));
                    is_busy = true;
                }
                let Some(through) = logged else { break };
                self.driver.feed(node, Event::Logged { through });
                is_busy = true;
            }
        }
        is_busy
    }

    /// Writes that a quorum acknowledged since the last time; their answers' frame is encoded too.
    fn answered(&mut self) -> usize {
        let quorum = self.replicas.len() as u8 / 2 + 1;
        let mut succeeded = 0;
        for (_, response) in self.driver.node(FIRST).effects.answers.drain(..) {
            self.answers.push(&response).expect("it fits");
            succeeded += usize::from(is_success(&response, quorum));
        }
        black_box(self.answers.finish());
        succeeded
    }
}

fn is_success(response: &Response, quorum: u8) -> bool {
    matches!(response.body, ResponseBody::Write(WriteOutcome::Written { acked, .. }) if acked >= quorum)
        || matches!(response.body, ResponseBody::Read(ReadOutcome::Found { .. }))
        || matches!(&response.body, ResponseBody::Changed(changed) if changed.is_written)
}
