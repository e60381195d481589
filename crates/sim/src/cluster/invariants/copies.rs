//! T3 and P1: when a copy is complete, and when it may be purged or dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_node::{LinkId, Placement, Topology};
use quorate_store::log::PartitionMark;
use quorate_types::{BucketId, Mono, NodeId, PartitionId, Timestamp};
use quorate_wire::{Outline, Outlined, PeerMessage, Purpose};

use super::ReadId;
use crate::cluster::links::ShardId;
use crate::cluster::{Cluster, node_id};

/// A bucket on a node.
type CopyId = (NodeId, BucketId);

#[derive(Default)]
pub(super) struct Copies {
    /// Unanswered first requests of pulls.
    pulls: BTreeMap<ReadId, BucketId>,
    /// The epoch in which a replica last answered the pull of a copy.
    pulled: BTreeMap<(CopyId, NodeId), u64>,
    /// When the last pull of a sealed copy began.
    pull_began: BTreeMap<CopyId, Mono>,
    /// Pulls that began before this time have ended with a purge.
    cancelled_before: BTreeMap<CopyId, Mono>,
    /// The seals of each copy, and when they were logged.
    seals: BTreeMap<CopyId, Vec<(Timestamp, Mono)>>,
    dropped: BTreeSet<CopyId>,
    /// The buckets of which a node has sent hints.
    handed_over: BTreeSet<CopyId>,
}

impl Cluster {
    /// Whether node `k` has ever dropped its copy of a bucket.
    pub(crate) fn has_dropped(&self, k: usize, bucket: BucketId) -> bool {
        self.invariants.copies.dropped.contains(&(node_id(k), bucket))
    }

    /// A shard sends a message to node `to`.
    pub(super) fn check_pull(&mut self, link: LinkId, from: ShardId, to: usize, message: &PeerMessage) {
        let (epoch, sender) = (self.topology_of(from).epoch(), self.replicas[from.0 - 1].id);
        let copies = &mut self.invariants.copies;
        match message {
            PeerMessage::Outline(request) => {
                let copy = (sender, request.bucket);
                if matches!(request.outline, Outline::Ranges(_)) {
                    copies.pulls.insert((link, request.id), request.bucket);
                    copies
                        .pull_began
                        .extend(copies.seals.contains_key(&copy).then_some((copy, self.kernel.now())));
                } else if copies.pull_began.get(&copy) < copies.cancelled_before.get(&copy) {
                    self.violated(format!(
                        "n{} continues a pull of partition {} after its purge",
                        from.0, copy.1.partition
                    ));
                }
            }
            // A request that was refused may be answered too, if the network duplicates it.
            PeerMessage::Outlined {
                id,
                result: Outlined::Ranges { .. } | Outlined::RangesWithVotes { .. },
            } => {
                let (answered, puller) = (copies.pulls.remove(&(link, *id)), self.replicas[to - 1].id);
                copies.pulled.extend(answered.map(|bucket| (((puller, bucket), sender), epoch)));
            }
            // It answers a pull for each keyspace that it leaves out.
            PeerMessage::Inventory(inventory) if copies.pulls.remove(&(link, inventory.id)).is_some() => {
                let (puller, (partition, listed)) = (self.replicas[to - 1].id, &inventory.partitions[0]);
                let all = self.topology_of(from).keyspaces().map(Placement::id);
                for keyspace in all.filter(|id| !listed.contains(id)).collect::<Vec<_>>() {
                    let bucket = BucketId { keyspace, partition: *partition };
                    self.invariants.copies.pulled.insert(((puller, bucket), sender), epoch);
                }
            }
            PeerMessage::Writes(batch) => {
                for hint in batch.writes.iter().filter(|write| write.purpose == Purpose::Hint) {
                    let bucket =
                        BucketId { keyspace: hint.keyspace, partition: self.partition_of(&hint.key) };
                    self.invariants.copies.handed_over.insert((sender, bucket));
                }
            }
            _ => {}
        }
    }

    /// Whether every other replica that is not lost has answered a pull of `copy` in epoch `since` or later.
    fn has_pulled(&self, copy: CopyId, topology: &Topology, since: u64) -> bool {
        let mut others =
            topology.replicas(copy.1).iter().filter(|one| **one != copy.0 && !topology.is_lost(**one));
        others.all(|other| self.invariants.copies.pulled.get(&(copy, *other)) >= Some(&since))
    }

    /// Checks the exchanges that end with a new topology.
    pub(super) fn check_moves(&mut self, new: &Topology) {
        let Some(old) = self.topologies.get(&(new.epoch() - 1)).cloned() else { return };
        for keyspace in old.keyspaces() {
            for (partition, exchange) in keyspace.exchanges() {
                let (bucket, since) =
                    (BucketId { keyspace: keyspace.id(), partition }, keyspace.changed(partition));
                let replicas = new.replicas(bucket);
                let has_ended = replicas.len() == exchange.next.len()
                    && exchange.next.iter().all(|one| replicas.contains(one));
                if has_ended
                    && !exchange.pulling.iter().all(|node| self.has_pulled((*node, bucket), &old, since))
                {
                    self.violated(format!(
                        "partition {partition} has moved without a pull from one of its replicas"
                    ));
                }
            }
        }
    }

    pub(super) fn check_caught_up(&mut self, k: usize, now: &Topology, partition: PartitionId) {
        let (own, disk) = (node_id(k), now.member(node_id(k)).map(|own| own.disk));
        for keyspace in now.keyspaces().map(Placement::id) {
            let bucket = BucketId { keyspace, partition };
            // The replicas may have changed since it pulled.
            let with_this_disk =
                self.topologies.values().filter(|one| one.member(own).map(|own| own.disk) == disk);
            let admitted = with_this_disk.clone().next().map_or(0, |first| first.epoch());
            let is_complete = |then: &Topology| {
                !then.replicas(bucket).contains(&own) || self.has_pulled((own, bucket), then, admitted)
            };
            if !with_this_disk.rev().any(|then| is_complete(then)) {
                return self.violated(format!(
                    "n{k} has caught up on partition {partition} without one of its replicas"
                ));
            }
        }
    }

    pub(super) fn check_drop(&mut self, by: ShardId, bucket: BucketId) {
        self.invariants.copies.dropped.insert((node_id(by.0), bucket));
        self.check_handover(by, bucket);
        if self.topology_of(by).is_held_by(bucket, node_id(by.0)) {
            self.violated(format!(
                "n{} drops partition {}, of which it is a replica",
                by.0, bucket.partition
            ));
        }
    }

    /// A stand-in drops its copies only after it has sent them.
    fn check_handover(&mut self, by: ShardId, stored: BucketId) {
        let (own, bucket) = (node_id(by.0), BucketId { keyspace: stored.keyspace.for_stand_ins(), ..stored });
        let has_others = |topology: &Arc<Topology>| topology.replicas(bucket).iter().any(|node| *node != own);
        if self.running(by.0).shards[by.1].store().records_in(stored) > 0
            && self.topologies.values().all(has_others)
            && !self.invariants.copies.handed_over.contains(&(own, bucket))
        {
            self.violated(format!("the stand-in n{} drops partition {} unsent", by.0, bucket.partition));
        }
    }

    pub(super) fn note_seal(
        &mut self,
        k: usize,
        PartitionMark { keyspace, partition, through }: PartitionMark,
    ) {
        let copy = (node_id(k), BucketId { keyspace, partition });
        self.invariants.copies.seals.entry(copy).or_default().push((through, self.kernel.now()));
    }

    /// A new replica takes over the purges of the old ones, so the replicas of any epoch may have proven it.
    pub(super) fn check_purge(
        &mut self,
        k: usize,
        PartitionMark { keyspace, partition, through }: PartitionMark,
    ) {
        let (now, delay) = (self.kernel.now(), Duration::from_millis(self.spec.tuning.purge_delay_ms));
        let (bucket, copies) = (BucketId { keyspace, partition }, &mut self.invariants.copies);
        let due_at = |node: &NodeId| {
            let mut seals = copies.seals.get(&(*node, bucket))?.iter();
            seals.find(|(sealed, _)| *sealed >= through).map(|(_, at)| *at + delay).filter(|due| *due <= now)
        };
        let is_proven_by =
            |replicas: &[NodeId]| replicas.len() == 1 || replicas.iter().all(|one| due_at(one).is_some());
        copies.cancelled_before.extend(due_at(&node_id(k)).map(|due| ((node_id(k), bucket), due)));
        let mut keyspaces = self.topologies.values().rev().filter_map(|topology| topology.keyspace(keyspace));
        if !keyspaces.any(|keyspace| is_proven_by(keyspace.replicas(partition))) {
            self.violated(format!(
                "n{k} purges partition {partition} before all replicas were sealed for purge_delay"
            ));
        }
    }
}
