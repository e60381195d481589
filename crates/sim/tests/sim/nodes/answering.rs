//! One shard that answers peers: what it refuses, and what it never acknowledges.

use std::sync::Arc;

use bytes::Bytes;
use quorate_node::{Direction, Event, LinkId, LinkPeer, ShardConfig};
use quorate_ring::{Member, Ring};
use quorate_sim::manual::{Driver, EPOCH_MS, Node};
use quorate_types::{
    Expiry, Generation, KeyspaceId, Limit, Mono, Now, PageStart, PartitionId, Record, Refusal, Timestamp,
    Version,
};
use quorate_wire::{
    Acks, BatchRange, FullIf, LinkEpoch, PROTOCOL_MAX, PageResult, PartialBatch, PeerMessage, Purpose,
    ReadResult, ReplicaWrite, WriteBatch,
};

use super::harness::{id, keyspace};

const EPOCH: LinkEpoch = LinkEpoch { generation: Generation(4), connection: 2 };

/// Shard 0 of 2 of node 0, with one peer that dialled it.
struct Bench {
    driver: Driver,
    ring: Arc<Ring>,
    link: LinkId,
    batch: u64,
    /// Records appended and not durable.
    logged: u64,
}

impl Bench {
    fn new(tune: fn(&mut ShardConfig)) -> Bench {
        let members = [0, 1, 2, 3].map(|node| Member::new(id(node), 1.0, None));
        let ring = Arc::new(Ring::build(7, &members, &[(keyspace(), 3)]).expect("four nodes"));
        let mut driver = Driver::default();
        driver.start_fixed(id(0), &ring, keyspace(), |config| {
            config.shards = 2;
            tune(config);
        });
        let mut bench = Bench { driver, ring, link: LinkId(9), batch: 0, logged: 0 };
        bench.dialled(LinkId(9));
        bench.tick();
        bench.sync();
        bench
    }

    fn node(&mut self) -> &mut Node {
        self.driver.node(id(0))
    }

    fn dialled(&mut self, link: LinkId) {
        self.link = link;
        let peer = LinkPeer { node: id(1), generation: Generation(4), shard: 0, shards: 2 };
        self.event(Event::LinkUp {
            link,
            peer,
            direction: Direction::Inbound { protocol: quorate_wire::PROTOCOL_MIN },
        });
    }

    fn event(&mut self, event: Event) {
        self.driver.feed(id(0), event);
    }

    /// Ends the tick: what is said to the peer.
    fn tick(&mut self) -> Vec<PeerMessage> {
        let effects = std::mem::take(self.driver.tick(id(0)));
        self.logged = effects.log.last_sequence().unwrap_or(self.logged);
        effects.sends.into_iter().map(|(_, message)| message).collect()
    }

    /// A peer reads a key.
    fn read(&mut self, ring_hash: u64, key: Bytes, time_left_ms: u32) -> ReadResult {
        let read = PeerMessage::Read {
            id: 3,
            ring_hash,
            keyspace: keyspace(),
            key,
            full: FullIf::Always,
            time_left_ms,
        };
        match &self.ask(read)[..] {
            [PeerMessage::ReadReply { id: 3, result }] => result.clone(),
            other => panic!("{other:?}"),
        }
    }

    /// Everything appended is durable.
    fn sync(&mut self) -> Vec<PeerMessage> {
        let through = self.logged;
        self.event(Event::Logged { through });
        self.tick()
    }

    fn ask(&mut self, message: PeerMessage) -> Vec<PeerMessage> {
        self.event(Event::Peer { link: self.link, message });
        self.tick()
    }

    fn batch(&mut self, writes: Vec<ReplicaWrite>) -> Vec<PeerMessage> {
        self.batch += 1;
        let (epoch, batch, ring_hash) = (EPOCH, self.batch, self.ring.hash());
        self.ask(PeerMessage::Writes(WriteBatch { epoch, batch, ring_hash, writes }))
    }

    /// The one refusal of a batch of one write.
    fn refusal(&mut self, write: ReplicaWrite) -> Refusal {
        let said = self.batch(vec![write]);
        self.refused(&said)
    }

    fn refused(&self, said: &[PeerMessage]) -> Refusal {
        match said {
            [PeerMessage::Acks(Acks { ranges, partial, .. })] if ranges.is_empty() => match &partial[..] {
                [PartialBatch { batch, refused }] if *batch == self.batch => refused[0].1.clone(),
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        }
    }

    /// A key for which `wanted` holds of (is a replica here, is of this shard).
    fn key(&self, wanted: (bool, bool)) -> Bytes {
        let fits = |key: &String| {
            let partition = self.ring.token(key.as_bytes()).partition();
            let here = self.ring.replicas(partition, 3).contains(&id(0));
            (here, partition.shard(2) == 0) == wanted
        };
        (0..100_000).map(|i| format!("key{i}")).find(fits).expect("some key fits").into()
    }

    fn write(&self) -> ReplicaWrite {
        Bench::write_of(self.key((true, true)))
    }

    fn write_of(key: Bytes) -> ReplicaWrite {
        let version = Version::new(Timestamp::from_parts(EPOCH_MS, 0), id(1));
        ReplicaWrite {
            keyspace: keyspace(),
            key,
            version,
            value: Some(Bytes::from_static(b"v")),
            expiry: Expiry { version, at_ms: None },
            purpose: Purpose::Write,
            time_left_ms: 1_000,
        }
    }

    fn ahead(&self, ms: u64, purpose: Purpose) -> ReplicaWrite {
        let version = Version::new(Timestamp::from_parts(EPOCH_MS + ms, 0), id(1));
        ReplicaWrite { version, purpose, ..self.write() }
    }
}

fn ranges(said: &[PeerMessage]) -> Vec<BatchRange> {
    match said {
        [] => Vec::new(),
        [PeerMessage::Acks(acks)] => acks.ranges.clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_batch_is_acknowledged_when_it_is_durable_and_applied_and_not_before() {
    let mut bench = Bench::new(|_| ());
    let write = bench.write();
    assert_eq!(bench.batch(vec![write.clone(), write.clone()]), []);
    let token = bench.ring.token(&write.key);
    assert_eq!(bench.node().shard.store().read(keyspace(), token, &write.key).ready(), Some(None));
    assert_eq!(ranges(&bench.sync()), [BatchRange { first: 1, last: 1 }]);
    assert_eq!(
        bench.node().shard.store().read(keyspace(), token, &write.key).ready(),
        Some(Some(write.keyed(token).record))
    );
}

#[test]
fn what_the_log_has_not_reached_is_neither_applied_nor_acknowledged() {
    let mut bench = Bench::new(|_| ());
    let first = bench.logged + 1;
    let (write, later) = (bench.write(), bench.write());
    let newer = Version::new(Timestamp::from_parts(EPOCH_MS, 7), later.version.node);
    bench.batch(vec![write.clone()]);
    bench.batch(vec![ReplicaWrite { version: newer, ..later }]);
    bench.event(Event::Logged { through: first });
    assert_eq!(ranges(&bench.tick()), [BatchRange { first: 1, last: 1 }]);
    let token = bench.ring.token(&write.key);
    let held = bench.node().shard.store().read(keyspace(), token, &write.key).ready().flatten();
    assert_eq!(held.map(|record| record.version), Some(write.version));
    assert_eq!(bench.node().shard.applied_through(), first);
    assert_eq!(ranges(&bench.sync()), [BatchRange { first: 2, last: 2 }]);
}

#[test]
fn a_peer_that_we_have_no_link_to_is_dialled_when_it_dials_us_and_when_it_says_anything() {
    let mut bench = Bench::new(|_| ());
    let n3 = id(2);
    let peer = LinkPeer { node: n3, generation: Generation(1), shard: 0, shards: 1 };
    let ping = || Event::Peer { link: LinkId(20), message: PeerMessage::Ping { number: 1, wall_ms: 0 } };
    let mut urged = |ms: u64, event: Event| {
        bench.driver.now = Mono(ms * 1_000_000);
        bench.event(event);
        std::mem::take(&mut bench.node().effects.redial)
    };
    let up = Event::LinkUp {
        link: LinkId(20),
        peer,
        direction: Direction::Inbound { protocol: quorate_wire::PROTOCOL_MIN },
    };
    assert_eq!(urged(0, up), [n3]);
    assert_eq!(urged(100, ping()), [], "it was urged just now");
    assert_eq!(urged(260, ping()), [n3]);
    let epoch = LinkEpoch { generation: Generation(1), connection: 1 };
    let ours = Event::LinkUp {
        link: LinkId(21),
        peer,
        direction: Direction::Outbound { epoch, protocol: PROTOCOL_MAX },
    };
    assert_eq!(urged(300, ours), []);
    assert_eq!(urged(900, ping()), []);
}

#[test]
fn each_write_that_may_not_be_taken_is_refused_by_name() {
    let mut bench = Bench::new(|config| config.limits.value_bytes_max = 10);
    let big = Some(Bytes::from(vec![0; 11]));
    let cases = [
        (ReplicaWrite { time_left_ms: 0, ..bench.write() }, Refusal::DeadlinePassed),
        (ReplicaWrite { keyspace: KeyspaceId(1), ..bench.write() }, Refusal::UnknownKeyspace),
        (Bench::write_of(bench.key((false, true))), Refusal::NotReplica),
        (
            ReplicaWrite { value: big.clone(), ..bench.write() },
            Refusal::ValueTooLarge { bytes: 11, bytes_max: 10 },
        ),
        (bench.ahead(5_001, Purpose::Write), Refusal::ClockSkew { ahead_ms: 5_001, skew_max_ms: 5_000 }),
    ];
    for (write, refusal) in cases {
        assert_eq!(bench.refusal(write), refusal);
    }
    let another = bench.refusal(Bench::write_of(bench.key((true, false))));
    assert!(matches!(another, Refusal::Unsupported { .. }), "{another}");
    // Hints and repairs are accepted whatever their timestamp, and above `value_bytes_max`.
    for purpose in [Purpose::Hint, Purpose::Repair] {
        let write = ReplicaWrite { value: big.clone(), ..bench.ahead(60_000, purpose) };
        assert_eq!(bench.batch(vec![write]), []);
    }
    assert_eq!(ranges(&bench.sync()), [BatchRange { first: 7, last: 8 }]);
}

#[test]
fn a_sender_with_another_ring_is_refused_whatever_it_asks() {
    let mut bench = Bench::new(|_| ());
    let (ours, theirs) = (bench.ring.hash(), 77);
    let mismatch = Refusal::RingMismatch { theirs, ours };
    let batch = WriteBatch { epoch: EPOCH, batch: 1, ring_hash: theirs, writes: vec![bench.write()] };
    bench.batch = 1;
    let said = bench.ask(PeerMessage::Writes(batch));
    assert_eq!(bench.refused(&said), mismatch);
    assert_eq!(bench.read(theirs, bench.key((true, true)), 5), ReadResult::Refused(mismatch));
}

#[test]
fn an_expired_write_among_good_ones_is_never_acknowledged_and_the_others_are() {
    let mut bench = Bench::new(|_| ());
    let expired = ReplicaWrite { time_left_ms: 0, ..bench.write() };
    bench.batch(vec![bench.write(), expired, bench.write()]);
    let said = bench.sync();
    let [PeerMessage::Acks(acks)] = &said[..] else { panic!("{said:?}") };
    assert_eq!(acks.ranges, []);
    assert_eq!(acks.partial, [PartialBatch { batch: 1, refused: vec![(1, Refusal::DeadlinePassed)] }]);
}

#[test]
fn work_for_other_coordinators_has_a_share_beyond_which_it_is_overloaded() {
    let mut bench = Bench::new(|config| config.limits.peer_requests_max = 2);
    bench.batch(vec![bench.write(), bench.write()]);
    assert_eq!(bench.refusal(bench.write()), Refusal::overloaded(Limit::PeerRequests));
    bench.sync();
    assert_eq!(bench.batch(vec![bench.write()]), [], "there is room again");
    let mut bench = Bench::new(|config| config.limits.peer_bytes_max = 150);
    bench.batch(vec![bench.write()]);
    let big = ReplicaWrite { value: Some(Bytes::from(vec![0; 40])), ..bench.write() };
    assert_eq!(bench.refusal(big.clone()), Refusal::overloaded(Limit::PeerBytes));
    bench.sync();
    bench.batch(vec![bench.write()]);
    assert_eq!(bench.refusal(big), Refusal::overloaded(Limit::PeerBytes), "no more and no less than before");
    for _ in 0..4 {
        bench.sync();
        assert_eq!(bench.batch(vec![bench.write(), bench.write()]), [], "there is room again");
    }
}

#[test]
fn the_credit_for_hints_shrinks_with_what_waits() {
    let mut bench = Bench::new(|config| config.limits.peer_bytes_max = 80_000);
    let credit = |said: &[PeerMessage]| match said {
        [PeerMessage::Acks(acks)] => acks.credit_bytes,
        other => panic!("{other:?}"),
    };
    let refused = ReplicaWrite { time_left_ms: 0, ..bench.write() };
    assert_eq!(credit(&bench.batch(vec![refused.clone()])), 10_000);
    let big = ReplicaWrite { value: Some(Bytes::from(vec![0; 40_000])), ..bench.write() };
    bench.batch(vec![big]);
    let later = credit(&bench.batch(vec![refused]));
    assert!(later < 5_000 && later > 4_900, "{later}");
}

#[test]
fn reads_and_pages_are_answered_from_our_copy_on_the_link_that_asked() {
    let mut bench = Bench::new(|_| ());
    let write = bench.write();
    bench.batch(vec![write.clone()]);
    bench.sync();
    let (ring_hash, key) = (bench.ring.hash(), write.key.clone());
    let partition = bench.ring.token(&key).partition();
    let record: Record = write.keyed(bench.ring.token(&key)).record;
    assert_eq!(bench.read(ring_hash, key.clone(), 9), ReadResult::Record(Some(record.clone())));
    assert_eq!(bench.read(ring_hash, key.clone(), 0), ReadResult::Refused(Refusal::DeadlinePassed));
    assert_eq!(bench.read(ring_hash, bench.key((false, true)), 9), ReadResult::Refused(Refusal::NotReplica));
    let page = |partition| PeerMessage::ReadPage {
        scope: None,
        id: 2,
        ring_hash,
        keyspace: keyspace(),
        partition,
        start: PageStart::First,
        limit: u32::MAX,
        bytes_max: u32::MAX,
        time_left_ms: 9,
    };
    let result = PageResult::Page { entries: vec![(key, record)], done: true };
    assert_eq!(bench.ask(page(partition)), [PeerMessage::PageReply { id: 2, result }]);
    // A partition that does not exist is refused.
    let said = bench.ask(page(PartitionId(u16::MAX)));
    assert!(matches!(said[..], [PeerMessage::PageReply { result: PageResult::Refused(_), .. }]), "{said:?}");
}

#[test]
fn after_the_log_failed_writes_are_refused_those_that_waited_are_not_answered_and_reads_go_on() {
    let mut bench = Bench::new(|_| ());
    bench.batch(vec![bench.write()]);
    bench.event(Event::LogFailed);
    assert_eq!(bench.node().effects.close, [LinkId(9)], "its sender need not wait for the deadline");
    assert_eq!(bench.tick(), [], "it may come back at the restart: neither acknowledged nor refused");
    bench.dialled(LinkId(10));
    assert_eq!(bench.refusal(bench.write()), Refusal::LogFailed);
    assert_eq!(bench.read(bench.ring.hash(), bench.key((true, true)), 5), ReadResult::Record(None));
}

#[test]
fn no_counter_of_the_node_hides_one_of_the_coordinator() {
    let all = quorate_node::NodeCounters::default().entries().count()
        + quorate_coordinator::Counters::default().entries().count()
        + quorate_types::Hits::default().entries().count();
    assert_eq!(Bench::new(|_| ()).node().shard.status(Now { mono: Mono(0), wall_ms: 0 }).counters.len(), all);
}

#[test]
fn messages_on_the_wrong_side_of_a_link_or_on_none_are_counted_and_change_nothing() {
    let mut bench = Bench::new(|_| ());
    assert_eq!(bench.ask(PeerMessage::Pong { number: 1, wall_ms: 0 }), []);
    let message = PeerMessage::Ping { number: 1, wall_ms: 0 };
    bench.event(Event::Peer { link: LinkId(1_000), message });
    assert_eq!(bench.tick(), []);
    assert_eq!(
        bench.node().shard.status(Now { mono: Mono(0), wall_ms: 0 }).counters["messages_unexpected"],
        2
    );
}
