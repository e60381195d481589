//! What a replica answers to each source of records, by the kind of its keyspace and by what it lacks.

use std::sync::Arc;

use bytes::Bytes;
use quorate_coordinator::{CoordinatorConfig, KeyspacePolicy, WriteResult};
use quorate_membership::Topology;
use quorate_ring::{Member, Ring};
use quorate_store::disk::{DiskRoom, SpaceLevel};
use quorate_store::{MemoryLimits, Store, StoreConfig};
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{
    Generation, KeyedRecord, KeyspaceId, Limit, Mono, NodeId, Now, Record, Refusal, Timestamp, Token, Version,
};
use quorate_wire::{
    ChainedRecord, KeyspaceSpec, LinkEpoch, PeerMessage, Proposal, Purpose, ReplicaWrite, WriteBatch,
};

use crate::clock::Clock;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::counters::NodeCounters;
use crate::cross_shard::ActiveTopology;
use crate::effects::Effects;
use crate::event::{Direction, LinkId, LinkPeer};
use crate::peers::Peers;
use crate::replica::LocalReplica;
use crate::report::Report;
use crate::topology::ShardTopology;
use crate::waiter::{Mutation, ReplyTo, Waiter};

/// The others suffice in the serial keyspace `spare`, and are down in `needed`. A record is a value for a `new` key, a `huge` one, a
/// `larger` or `smaller` one for a key that has a value, or the deletion of such a key (`delete`) or of an absent one (`absent`).
/// An answer is `ok`, or a refusal of [`name_of`].
const TABLE: &str = "
    keyspace  shortages             record   own      peer     pull     accept   prepare
    ordinary  none                  huge     ok       ok       ok       ok       ok
    ordinary  exhausted             delete   disk     disk     disk     disk     disk
    needed    exhausted             delete   disk     disk     disk     disk     disk
    ordinary  full                  new      disk     disk     disk     disk     ok
    ordinary  full                  larger   disk     disk     disk     disk     ok
    ordinary  full                  smaller  disk     disk     disk     ok       ok
    ordinary  full,no-smaller       smaller  disk     disk     disk     disk     ok
    ordinary  full                  delete   ok       ok       ok       ok       ok
    spare     full                  new      disk     disk     disk     ok       ok
    spare     full                  delete   ok       ok       ok       ok       ok
    needed    full                  new      ok       ok       disk     ok       ok
    ordinary  stalled               delete   stall    stall    stall    stall    stall
    needed    stalled               delete   stall    stall    stall    stall    stall
    ordinary  backlog               delete   backlog  backlog  backlog  backlog  backlog
    ordinary  tight                 new      ok       ok       ok       ok       ok
    ordinary  tight                 huge     disk     disk     disk     disk     ok
    needed    tight                 huge     disk     disk     disk     ok       ok
    ordinary  small-log             huge     log      log      log      vote     ok
    needed    small-log             huge     log      log      log      vote     ok
    ordinary  memory-low            new      ok       ok       ok       ok       memory
    ordinary  memory                new      memory   memory   memory   ok       memory
    ordinary  memory                larger   ok       ok       ok       ok       ok
    ordinary  memory                absent   ok       ok       ok       ok       memory
    spare     memory                new      memory   memory   memory   ok       ok
    spare     memory                larger   ok       ok       ok       ok       ok
    spare     memory                absent   memory   memory   ok       ok       ok
    needed    memory                new      ok       ok       memory   ok       ok
    needed    memory                absent   ok       ok       ok       ok       ok
    ordinary  full,stalled          new      disk     disk     disk     disk     stall
    needed    full,stalled          new      stall    stall    disk     stall    stall
    ordinary  stalled,backlog       new      stall    stall    stall    stall    stall
    ordinary  stalled,tight         huge     stall    stall    stall    disk     stall
    ordinary  exhausted,small-log   huge     disk     disk     disk     vote     disk
    ordinary  tight,small-log       huge     disk     disk     disk     vote     ok
    ordinary  small-log,memory      huge     log      log      log      vote     memory
    ordinary  full,memory           new      disk     disk     disk     disk     memory
    ordinary  stalled,memory        new      stall    stall    stall    stall    stall";

const SEED: u64 = 7;
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const LINK: LinkId = LinkId(9);
const NOW: Now = Now { mono: Mono(1), wall_ms: 1 };

/// Three nodes, each with a copy of the one keyspace.
fn topology(keyspace: &str) -> ActiveTopology {
    let mut spec = KeyspaceSpec::new("k", KeyspacePolicy::default());
    spec.policy.serial = keyspace != "ordinary";
    let ring = Ring::build(SEED, &NODES.map(|node| Member::new(node, 1.0, None)), &[(spec.id, 3)]).unwrap();
    let topology = Topology::listed(Arc::new(ring), vec![spec], |node| (node.to_string(), String::new()));
    ActiveTopology::fixed(Arc::new(topology))
}

/// A write of `key` in that keyspace: a value of so many `bytes`, or a deletion.
fn write_of(key: &[u8], time: u64, bytes: Option<usize>) -> KeyedRecord {
    let version = Version::new(Timestamp(time), NODES[1]);
    KeyedRecord {
        keyspace: KeyspaceId::of_name("k"),
        token: Token::of(key, SEED),
        key: Bytes::copy_from_slice(key),
        record: bytes.map_or(Record::tombstone(version), |bytes| Record::put(version, vec![0; bytes], None)),
    }
}

fn repair(write: KeyedRecord) -> Mutation {
    Mutation { write, purpose: Purpose::Repair, waiter: Waiter::Forward(0) }
}

/// A replica with the record `held` and with `shortages`. One other write waits for its log.
fn replica_with(cx: &mut Context, held: &KeyedRecord, shortages: &str) -> LocalReplica {
    let mut store = Store::new(StoreConfig { hash_seed: SEED, shard: 0, shards: 1 });
    store.apply(held.keyspace, held.token, &held.key, &held.record).ready().unwrap();
    let mut replica = LocalReplica::new(cx.config, cx.topology.current(), store);
    assert_eq!(replica.write(cx, repair(write_of(b"waiting", 1, Some(1)))), None);
    replica.memory.maintain_store(cx, &mut replica.storage);
    let (mut disk, mut limits) = (DiskRoom::default(), MemoryLimits::default());
    for shortage in shortages.split(',') {
        match shortage {
            "exhausted" => disk.level = SpaceLevel::Exhausted,
            "full" => disk.level = SpaceLevel::Full,
            "no-smaller" => disk.takes_smaller_values = false,
            "stalled" => replica.storage.set_log_overflow(1),
            "backlog" => disk.backlog_bytes_max = 0,
            "tight" => disk.backlog_bytes_max = 1_000,
            "memory-low" => limits.index_bytes_max = replica.store().memory().index_bytes + 1,
            "memory" => limits.index_bytes_max = replica.store().memory().index_bytes,
            "none" | "small-log" => {}
            other => panic!("no shortage is called {other}"),
        }
    }
    replica.storage.set_disk_room(disk);
    replica.storage.set_memory_limits(limits);
    replica.memory.maintain_store(cx, &mut replica.storage);
    replica
}

/// Hands `write` to the replica as `source` does, and returns the refusal.
fn offer(cx: &mut Context, replica: &mut LocalReplica, source: &str, write: KeyedRecord) -> Option<Refusal> {
    let KeyedRecord { keyspace, token, key, record } = write.clone();
    match source {
        "own" => replica.write(cx, repair(write)).map(|result| match result {
            WriteResult::Refused(why) => why,
            other => panic!("{other:?} before the write is logged"),
        }),
        "peer" => {
            let write = ReplicaWrite::from_record(keyspace, key, record);
            let writes = vec![ReplicaWrite { purpose: Purpose::Repair, time_left_ms: 1_000, ..write }];
            let epoch = LinkEpoch { generation: Generation(1), connection: 1 };
            let ring_hash = cx.topology.current().tag();
            assert!(replica.on_writes(cx, LINK, WriteBatch { epoch, batch: 1, ring_hash, writes }));
            Some(cx.peers.inbound(LINK).unwrap().take_acks(0)?.partial[0].refused[0].1.clone())
        }
        "pull" => replica.append_pulled(cx, 0, write, None).err(),
        "accept" | "prepare" => {
            let ballot = record.version;
            let accept = (source == "accept").then_some(ChainedRecord { record: Some(record), chain: None });
            let proposal = Proposal { keyspace, key, ballot, accept, next: None, omits_value: false };
            replica.acceptor().vote(cx, token, proposal, ReplyTo::Link(LINK, 0));
            cx.out.sends.iter().find_map(|(_, message)| match message {
                PeerMessage::ProposeReply { result, .. } => result.clone().err(),
                _ => None,
            })
        }
        other => panic!("no source is called {other}"),
    }
}

/// The word of the table for a refusal together with the limits that it has counted.
fn name_of(refusal: Option<Refusal>, counters: &NodeCounters) -> &'static str {
    let hits = Limit::ALL.iter().flat_map(|limit| vec![*limit; counters.hits[*limit] as usize]);
    match (refusal, &hits.collect::<Vec<_>>()[..]) {
        (None, []) => "ok",
        (Some(Refusal::DiskFull), []) => "disk",
        (Some(Refusal::DiskStalled), [Limit::DiskStall]) => "stall",
        (Some(why), [Limit::DiskBacklog]) if why == Refusal::overloaded(Limit::DiskBacklog) => "backlog",
        (Some(Refusal::MemoryFull), [Limit::MemoryBytes]) => "memory",
        (Some(Refusal::ValueTooLarge { .. }), [Limit::SegmentBytes]) => "log",
        (Some(Refusal::ValueTooLarge { .. }), []) => "vote",
        other => panic!("the table has no word for {other:?}"),
    }
}

fn answer(active: &ActiveTopology, [keyspace, shortages, record]: [&str; 3], source: &str) -> &'static str {
    let mut config = ShardConfig::new(CoordinatorConfig::new(NODES[0]), Generation(1), 0, 1);
    if shortages.contains("small-log") {
        config.limits.record_bytes_max = 1 << 20;
    }
    let topology = ShardTopology::new(&config, active.clone());
    let mut peers = Peers::new(&config, topology.current());
    let far_end = |node| LinkPeer { node, generation: Generation(1), shard: 0, shards: 1 };
    peers
        .add_link(
            NOW,
            &topology,
            LINK,
            far_end(NODES[1]),
            Direction::Inbound { protocol: quorate_wire::PROTOCOL_MIN },
        )
        .unwrap();
    if keyspace != "needed" {
        peers.detector_mut().on_outbound_up(NOW.mono, LinkId(1), far_end(NODES[1]));
        peers.detector_mut().on_outbound_up(NOW.mono, LinkId(2), far_end(NODES[2]));
    }
    let cx = &mut Context {
        now: NOW,
        config: &config,
        topology: &topology,
        peers: &mut peers,
        clock: &mut Clock::new(0, Generation(1), Timestamp(0), config.clock),
        report: &mut Report::default(),
        counters: &mut NodeCounters::default(),
        outcomes: &mut [].into(),
        out: &mut Effects::new(),
    };
    // The only rounds of a serial keyspace are those on its journal.
    let is_commit = keyspace != "ordinary" && matches!(source, "accept" | "prepare");
    let key = if is_commit { [&RESERVED_KEY_PREFIX[..], b"j"].concat() } else { b"key".to_vec() };
    let (held_key, bytes) = match record {
        "new" => (&b"other"[..], Some(10)),
        "huge" => (&b"other"[..], Some(2 << 20)),
        "absent" => (&b"other"[..], None),
        "larger" => (&key[..], Some(11)),
        "smaller" => (&key[..], Some(9)),
        "delete" => (&key[..], None),
        other => panic!("no record is called {other}"),
    };
    let mut replica = replica_with(cx, &write_of(held_key, 1, Some(10)), shortages);
    let waiting = replica.log().len();
    let refusal = offer(cx, &mut replica, source, write_of(&key, 2, bytes));
    assert_eq!(replica.log().len() - waiting, usize::from(refusal.is_none()), "{refusal:?}");
    name_of(refusal, cx.counters)
}

#[test]
fn each_source_is_refused_and_counted_as_the_table_says_and_logged_otherwise() {
    let rows: Vec<Vec<_>> = TABLE.trim().lines().map(|row| row.split_whitespace().collect()).collect();
    let sources = &rows[0][3..];
    for row in &rows[1..] {
        let (case, expected) = row.split_first_chunk().unwrap();
        let active = &topology(row[0]);
        let answers: Vec<_> = sources.iter().map(|source| answer(active, *case, source)).collect();
        assert_eq!(answers, expected, "{case:?}");
    }
}
