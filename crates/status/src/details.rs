//! What the dashboard shows in addition to the [`View`](crate::View): resources, keyspaces, moves and snapshots.
//!
//! The schema `ViewDetails` in crates/http/openapi.json describes the fields. A node of the previous release lacks the newer figures.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quorate_types::{KeyspaceId, NodeId, PARTITIONS, PartitionId};
use quorate_wire::{Figure, NodeStatus, RingKeyspace, ShownIn};
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::admin_json;
use crate::cluster::ClusterStatus;
use crate::moves::is_settled;

/// The snapshots of one name on all nodes that answered.
#[derive(Default, Serialize)]
struct Snapshot<'a> {
    name: &'a str,
    created_ms: Option<u64>,
    bytes: u64,
    nodes: BTreeSet<&'a str>,
    damaged: BTreeSet<&'a str>,
}

impl ClusterStatus {
    /// The member `details` of `/api/v1/view`.
    pub fn details(&self) -> Value {
        let nodes = self.answering().map(node);
        let history = self.topology.iter().flat_map(|topology| &topology.view().history);
        json!({
            "findings": self.findings(),
            "nodes": nodes.collect::<Value>(),
            "keyspaces": keyspaces(self),
            "moves": moves(self),
            "history": history.map(admin_json::past_change).collect::<Value>(),
            "snapshots": snapshots(self),
        })
    }
}

fn node(status: &NodeStatus) -> Value {
    let mut fields = json!({
        "id": status.name,
        "version": status.version,
        "shards": status.shards,
        "sync": status.wal.sync,
    });
    for figure in Figure::ALL.iter().filter(|figure| figure.name_in(ShownIn::Dashboard).is_some()) {
        fields[figure.name()] = json!(figure.of(status));
    }
    fields
}

/// Keys and bytes count each key once. If nodes are missing, they are extrapolated from the partitions of the others.
fn keyspaces(cluster: &ClusterStatus) -> Vec<Value> {
    let mut totals: BTreeMap<KeyspaceId, [u64; 3]> = BTreeMap::new();
    for keyspace in cluster.answering().flat_map(|status| &status.keyspaces) {
        let [keys, visible, bytes] = totals.entry(keyspace.id).or_default();
        *keys += keyspace.keys;
        *visible += keyspace.visible_keys();
        *bytes += keyspace.bytes;
    }
    let settings = cluster.topology.iter().flat_map(|topology| admin_json::keyspaces(topology.view()));
    let mut settings: Map<String, Value> =
        settings.filter_map(|fields| Some((fields["name"].as_str()?.to_owned(), fields))).collect();
    let mut copies_by_layout = BTreeMap::new();
    let describe = |keyspace @ RingKeyspace { id, name, n, .. }: &RingKeyspace| {
        let layout = (*n, cluster.placement(keyspace).map(|placement| placement.entry.layout));
        let copies = *copies_by_layout.entry(layout).or_insert_with(|| CopiesReported::of(cluster, keyspace));
        let [keys, visible, bytes] = totals.get(id).copied().unwrap_or_default();
        json!({
            "name": name,
            "keys": copies.once(keys),
            "visible_keys": copies.once(visible),
            "bytes": copies.once(bytes),
            "settings": settings.remove(name),
            "cache": cluster.cache(keyspace),
            "quotas": cluster.quotas(name),
            "runner": cluster.runner(keyspace),
        })
    };
    cluster.view.keyspaces.iter().map(describe).collect()
}

/// How many copies of the partitions of a keyspace are on the nodes that answered.
#[derive(Clone, Copy)]
pub(crate) struct CopiesReported(u64);

impl CopiesReported {
    pub(crate) fn of(cluster: &ClusterStatus, keyspace: &RingKeyspace) -> CopiesReported {
        let answered: BTreeSet<NodeId> = cluster.answering().map(|status| status.node).collect();
        let replicas = PartitionId::all().flat_map(|partition| cluster.holders(keyspace, partition));
        CopiesReported(replicas.filter(|node| answered.contains(*node)).count() as u64)
    }

    /// What one copy of all partitions has of the `total` of these nodes.
    pub(crate) fn once(self, total: u64) -> Option<u64> {
        (total.saturating_mul(PARTITIONS as u64) + self.0 / 2).checked_div(self.0)
    }
}

fn moves(cluster: &ClusterStatus) -> Vec<Value> {
    let changing = cluster.topology.iter().filter(|topology| !is_settled(topology.view()));
    let members = changing.flat_map(|topology| topology.moves(|_| None, 0).members);
    members.map(|member| admin_json::copies(&member)).collect()
}

/// The newest is first.
fn snapshots(cluster: &ClusterStatus) -> Vec<Snapshot<'_>> {
    let mut by_name: BTreeMap<&str, Snapshot<'_>> = BTreeMap::new();
    for status in cluster.answering() {
        for own in &status.snapshots {
            let snapshot = by_name.entry(&own.name).or_default();
            if own.damage.is_some() {
                snapshot.damaged.insert(&status.name);
                continue;
            }
            snapshot.bytes += own.bytes;
            snapshot.nodes.insert(&status.name);
            snapshot.created_ms = snapshot.created_ms.into_iter().chain([own.created_ms]).min();
        }
    }
    let mut all: Vec<_> = by_name.into_iter().map(|(name, snapshot)| Snapshot { name, ..snapshot }).collect();
    all.sort_by_key(|snapshot| Reverse(snapshot.created_ms));
    all
}
