//! The status of a node, and its view of the ring.

use quorate_types::{ClusterId, Generation, Level, PartitionId};
use quorate_wire::{
    HintStatus, KeyspaceStatus, NodeStatus, PeerStatus, RingKeyspace, RingNode, RingView, WalStatus,
};

use super::{KS, N1, N2};

pub fn status() -> NodeStatus {
    NodeStatus {
        node: N1,
        name: "n1".to_owned(),
        cluster: ClusterId(0xc1),
        generation: Generation(1700),
        uptime_ms: 10,
        shards: 2,
        ring_hash: 0x77,
        peers: vec![PeerStatus {
            node: N2,
            alive: false,
            since_ms: 20,
            rtt_us: 30,
            in_flight: 40,
            why_down: Some("refused".to_owned()),
        }],
        keyspaces: vec![KeyspaceStatus {
            id: KS,
            name: "default".to_owned(),
            n: 3,
            keys: 1,
            tombstones: 2,
            bytes: 3,
            ..KeyspaceStatus::default()
        }],
        hints: vec![HintStatus { target: N2, durable: 5, bytes: 6, oldest_wall_ms: Some(7) }],
        wal: wal_status(),
        counters: vec![("hints_taken".to_owned(), 8)],
        ..NodeStatus::default()
    }
}

fn wal_status() -> WalStatus {
    WalStatus {
        sync: "always".to_owned(),
        inline_sync: true,
        appended_lsn: 1,
        durable_lsn: 2,
        segments: 3,
        bytes: 4,
        syncs: 5,
        synced_records: 6,
        sync_us: 7,
        checkpoint: 8,
        replay_lsn: 9,
        failed: None,
    }
}

pub fn ring() -> RingView {
    RingView {
        cluster: ClusterId(0xc1),
        cluster_name: "demo".to_owned(),
        ring_hash: 0x77,
        hash_seed: 0xc1,
        nodes: vec![RingNode {
            node: N1,
            name: "n1".to_owned(),
            addr: "127.0.0.1:7381".to_owned(),
            capacity: 1.5.into(),
            zone: Some("a".to_owned()),
            alive: true,
            vnodes: vec![PartitionId(0), PartitionId(200)],
            owned_partitions: 1024,
        }],
        keyspaces: vec![RingKeyspace {
            id: KS,
            name: "default".to_owned(),
            n: 3,
            read: Level::Quorum,
            write: Level::Quorum,
        }],
    }
}
