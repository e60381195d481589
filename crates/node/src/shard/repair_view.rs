//! Reports for operators: how this shard's replicas compare with the others, and what one bucket contains.

use std::collections::BTreeMap;

use quorate_antientropy::{BucketReport, RepairStatus};
use quorate_membership::Placement;
use quorate_types::{AsOf, BucketId, KeyspaceId, NodeId, Now, RangeCount, Refusal, Timestamp};
use quorate_wire::{
    DifferingPartition, DifferingReplica, KeyspaceRepair, Outline, Outlined, PROTOCOL_REPAIR, RepairView,
    ResponseBody,
};

use super::Shard;
use super::requests::wrong_shard;
use crate::inventories::placed;

/// Most keys of one answer to a client: with the longest keys they still fit into a frame.
const KEYS_MAX: usize = 256;

impl Shard {
    /// Compares this shard's replicas with the others. O(partitions × keyspaces in use).
    pub fn repair_view(&self, now: Now) -> RepairView {
        let mut reports: BTreeMap<KeyspaceId, Vec<BucketReport>> = BTreeMap::new();
        for report in self.repair.machine.buckets().filter(|report| self.leads(report.bucket)) {
            reports.entry(report.bucket.keyspace).or_default().push(report);
        }
        // The keyspaces of one inventory that are not in use all have the same result.
        let mut unused: BTreeMap<Option<KeyspaceId>, KeyspaceRepair> = BTreeMap::new();
        let keyspaces = self.topology.topology().keyspaces().map(Placement::id).map(|keyspace| {
            let inventory = self.topology.inventories.of(keyspace);
            let of_inventory = inventory.and_then(|id| reports.get(&id)).map_or(&[][..], Vec::as_slice);
            let compared = match reports.get(&keyspace) {
                Some(own) => self.compared(keyspace, &with_unused(own, of_inventory)),
                None => {
                    unused.entry(inventory).or_insert_with(|| self.compared(keyspace, of_inventory)).clone()
                }
            };
            self.with_dead(now, KeyspaceRepair { keyspace, ..compared })
        });
        let RepairStatus { pulls, records: pulled_records, bytes: pulled_bytes } =
            self.repair.machine.status();
        RepairView {
            wall_ms: now.wall_ms,
            keyspaces: keyspaces.collect(),
            pulls,
            pulled_records,
            pulled_bytes,
        }
    }

    /// Whether this node is the first live replica now: that may have changed since the last round started.
    fn leads(&self, bucket: BucketId) -> bool {
        let (node, links) = (self.config.node, &self.links);
        let (topology, partition) = (self.topology.topology(), bucket.partition);
        let replicas = topology.replicas(placed(topology, bucket));
        let is_up =
            |other: NodeId| other == node || links.speaking_to(other, partition, PROTOCOL_REPAIR).is_some();
        replicas.iter().copied().find(|replica| is_up(*replica)) == Some(node)
    }

    fn compared(&self, keyspace: KeyspaceId, reports: &[BucketReport]) -> KeyspaceRepair {
        let identical = reports.iter().filter(|report| report.unequal_since_ms.is_none());
        let mut replicas: BTreeMap<NodeId, DifferingReplica> = BTreeMap::new();
        let mut partitions = Vec::new();
        for report in reports {
            let Some(since_ms) = report.unequal_since_ms else { continue };
            let partition = report.bucket.partition;
            partitions.push(DifferingPartition { since_ms, partition });
            let places =
                self.topology.topology().replicas(BucketId { keyspace, partition }).iter().enumerate();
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

    fn with_dead(&self, now: Now, compared: KeyspaceRepair) -> KeyspaceRepair {
        let (store, keyspace) = (&self.replica.store, compared.keyspace);
        let since_ms = store.dead_since(keyspace).wall_ms();
        KeyspaceRepair {
            dead: self.dead_records(now, keyspace),
            dead_since_ms: (since_ms <= now.wall_ms).then_some(since_ms),
            ..compared
        }
    }

    /// What this node's replica of a bucket contains.
    pub(super) fn outline_of(
        &self,
        bucket: BucketId,
        as_of: AsOf,
        outline: &Outline,
    ) -> Result<ResponseBody, Refusal> {
        let BucketId { keyspace, partition } = bucket;
        let placement = self.topology.topology().keyspace(keyspace).ok_or(Refusal::UnknownKeyspace)?;
        if !self.owns(partition) {
            return Err(wrong_shard());
        }
        if !placement.is_held_by(partition, self.config.node) {
            return Err(Refusal::NotReplica);
        }
        let everything = AsOf::stamped(Timestamp(u64::MAX), Timestamp(0));
        let outlined = match outline {
            // Maintained incrementally: no record is read.
            Outline::Ranges(RangeCount::WHOLE) if as_of == everything => {
                let store = &self.replica.store;
                Outlined::Ranges {
                    digests: vec![store.digest(keyspace, partition).0],
                    sealed: store.sealed(keyspace, partition),
                }
            }
            outline => self.outlined(bucket, as_of, outline, KEYS_MAX),
        };
        Ok(ResponseBody::Outlined { purged: self.replica.store.purged(keyspace, partition), outlined })
    }
}

/// The reports of a keyspace, which are ordered by partition, and those of its inventory for the other partitions.
fn with_unused(own: &[BucketReport], of_inventory: &[BucketReport]) -> Vec<BucketReport> {
    let partition = |report: &BucketReport| report.bucket.partition;
    let unused =
        of_inventory.iter().filter(|report| own.binary_search_by_key(&partition(report), partition).is_err());
    own.iter().chain(unused).copied().collect()
}
