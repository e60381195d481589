//! A cluster with fixed figures, for examples, tests and benchmarks.

use std::sync::Arc;

use quorate_ring::{Member, Ring};
use quorate_types::{ClusterId, Generation, KeyspaceId, Level, NodeId, PARTITIONS};
use quorate_wire::{
    HintStatus, KeyspaceStatus, NodeStatus, PeerStatus, RingKeyspace, RingNode, RingView, WalStatus,
};

use crate::cluster::ClusterStatus;

/// The nodes n1, n2 … (at least 3) with n = 3; those with a number in `down` are down.
pub fn cluster(nodes: usize, down: &[usize]) -> ClusterStatus {
    let statuses = (1..=nodes).map(|k| (!down.contains(&k)).then(|| status(k, nodes, down))).collect();
    let (view, ring) = ring(nodes);
    ClusterStatus::new(view, Some(Arc::new(ring)), statuses)
}

fn number(k: usize) -> NodeId {
    NodeId::of_name(&format!("n{k}"))
}

fn ring(nodes: usize) -> (RingView, Ring) {
    let members: Vec<_> = (1..=nodes).map(|k| Member::new(number(k), 1.0, None)).collect();
    let ring = Ring::build(1, &members, &[(KeyspaceId::of_name("default"), 3)]).expect("distinct members");
    let node = |k: usize| RingNode {
        node: number(k),
        name: format!("n{k}"),
        addr: format!("127.0.0.1:{}", 7371 + 10 * k),
        capacity: 1.0.into(),
        zone: None,
        alive: true,
        vnodes: ring.vnodes().filter(|(_, holder)| *holder == number(k)).map(|(at, _)| at).collect(),
        owned_partitions: (PARTITIONS / nodes) as u32,
    };
    let view = RingView {
        cluster: ClusterId::of_name("demo"),
        cluster_name: "demo".into(),
        ring_hash: 0xabc,
        hash_seed: 1,
        nodes: (1..=nodes).map(node).collect(),
        keyspaces: vec![RingKeyspace {
            id: KeyspaceId::of_name("default"),
            name: "default".into(),
            n: 3,
            read: Level::Quorum,
            write: Level::Quorum,
        }],
    };
    (view, ring)
}

fn status(k: usize, nodes: usize, down: &[usize]) -> NodeStatus {
    let peer = |other: usize| PeerStatus {
        node: number(other),
        alive: !down.contains(&other),
        since_ms: 38_000,
        rtt_us: 210,
        in_flight: 0,
        why_down: down.contains(&other).then(|| "refused".to_owned()),
    };
    let hints =
        |to: &usize| HintStatus { target: number(*to), durable: 400, bytes: 60_000, oldest_wall_ms: None };
    NodeStatus {
        node: number(k),
        name: format!("n{k}"),
        cluster: ClusterId::of_name("demo"),
        generation: Generation(7),
        uptime_ms: 250_000,
        shards: 2,
        ring_hash: 0xabc,
        peers: (1..=nodes).filter(|other| *other != k).map(peer).collect(),
        keyspaces: vec![KeyspaceStatus {
            id: KeyspaceId::of_name("default"),
            name: "default".into(),
            n: 3,
            keys: 1_200,
            tombstones: 3,
            bytes: 150_000,
            ..KeyspaceStatus::default()
        }],
        hints: down.iter().map(hints).collect(),
        wal: WalStatus {
            sync: "always".into(),
            inline_sync: true,
            appended_lsn: 9,
            durable_lsn: 9,
            segments: 2,
            bytes: 1_000,
            syncs: 3,
            synced_records: 9,
            sync_us: 90,
            checkpoint: 1,
            replay_lsn: 1,
            failed: None,
        },
        counters: vec![("hints_taken".into(), 400)],
        ..NodeStatus::default()
    }
}
