//! Reports for operators: how this shard's replicas compare with the others, and what one bucket contains.

use std::collections::BTreeMap;

use quorate_antientropy::{BucketReport, RepairStatus};
use quorate_membership::Placement;
use quorate_types::{BucketId, KeyspaceId, NodeId, Now};
use quorate_wire::{DifferingPartition, DifferingReplica, KeyspaceRepair, RepairView};

use super::Repair;
use crate::config::ShardConfig;
use crate::peers::Peers;
use crate::replica::LocalReplica;
use crate::topology::ShardTopology;
use crate::topology::inventories::placed;

impl Repair {
    /// Compares this shard's replicas with the others. O(partitions × keyspaces in use).
    pub(crate) fn view(
        &self,
        now: Now,
        config: &ShardConfig,
        topology: &ShardTopology,
        peers: &Peers,
        replica: &LocalReplica,
    ) -> RepairView {
        let mut reports: BTreeMap<KeyspaceId, Vec<BucketReport>> = BTreeMap::new();
        for report in self.machine.buckets().filter(|report| leads(config, topology, peers, report.bucket)) {
            reports.entry(report.bucket.keyspace).or_default().push(report);
        }
        // The keyspaces of one inventory that are not in use all have the same result.
        let mut unused: BTreeMap<Option<KeyspaceId>, KeyspaceRepair> = BTreeMap::new();
        let keyspaces = topology.current().keyspaces().map(Placement::id).map(|keyspace| {
            let inventory = topology.inventories().of(keyspace);
            let of_inventory = inventory.and_then(|id| reports.get(&id)).map_or(&[][..], Vec::as_slice);
            let compared = match reports.get(&keyspace) {
                Some(own) => compared(topology, keyspace, &with_unused(own, of_inventory)),
                None => unused
                    .entry(inventory)
                    .or_insert_with(|| compared(topology, keyspace, of_inventory))
                    .clone(),
            };
            with_dead(now, replica, KeyspaceRepair { keyspace, ..compared })
        });
        let RepairStatus { pulls, records: pulled_records, bytes: pulled_bytes } = self.machine.status();
        RepairView {
            wall_ms: now.wall_ms,
            keyspaces: keyspaces.collect(),
            pulls,
            pulled_records,
            pulled_bytes,
        }
    }
}

/// Whether this node is the first live replica now: that may have changed since the last round started.
fn leads(config: &ShardConfig, topology: &ShardTopology, peers: &Peers, bucket: BucketId) -> bool {
    let (node, links) = (config.node, peers.links());
    let (topology, partition) = (topology.current(), bucket.partition);
    let replicas = topology.replicas(placed(topology, bucket));
    let is_up = |other: NodeId| other == node || links.link_to(other, partition).is_some();
    replicas.iter().copied().find(|replica| is_up(*replica)) == Some(node)
}

fn compared(topology: &ShardTopology, keyspace: KeyspaceId, reports: &[BucketReport]) -> KeyspaceRepair {
    let identical = reports.iter().filter(|report| report.unequal_since_ms.is_none());
    let mut replicas: BTreeMap<NodeId, DifferingReplica> = BTreeMap::new();
    let mut partitions = Vec::new();
    for report in reports {
        let Some(since_ms) = report.unequal_since_ms else { continue };
        let partition = report.bucket.partition;
        partitions.push(DifferingPartition { since_ms, partition });
        let places = topology.current().replicas(BucketId { keyspace, partition }).iter().enumerate();
        for (_, &node) in places.filter(|(place, _)| report.differing >> place & 1 == 1) {
            let new = DifferingReplica { node, partitions: 0, since_ms };
            let known = replicas.entry(node).or_insert(new);
            known.partitions += 1;
            known.since_ms = known.since_ms.min(since_ms);
        }
    }
    KeyspaceRepair {
        compared: reports.len() as u32,
        identical: identical.clone().count() as u32,
        identical_ms: identical.filter_map(|report| report.identical_ms).min(),
        differing: replicas.into_values().collect(),
        partitions,
        ..KeyspaceRepair::new(keyspace)
    }
}

fn with_dead(now: Now, replica: &LocalReplica, compared: KeyspaceRepair) -> KeyspaceRepair {
    let (store, keyspace) = (replica.store(), compared.keyspace);
    let since_ms = store.dead_since(keyspace).wall_ms();
    KeyspaceRepair {
        dead: replica.store().dead_records(keyspace, now.wall_ms),
        dead_since_ms: (since_ms <= now.wall_ms).then_some(since_ms),
        ..compared
    }
}

/// The reports of a keyspace, which are ordered by partition, and those of its inventory for the other partitions.
fn with_unused(own: &[BucketReport], of_inventory: &[BucketReport]) -> Vec<BucketReport> {
    let partition = |report: &BucketReport| report.bucket.partition;
    let unused =
        of_inventory.iter().filter(|report| own.binary_search_by_key(&partition(report), partition).is_err());
    own.iter().chain(unused).copied().collect()
}
