//! The shard's data and links, as anti-entropy reads them.

use std::time::Duration;

use bytes::Bytes;
use quorate_antientropy::{HeldRecord, Replica};
use quorate_serial::is_journal_key;
use quorate_store::{Held, Store};
use quorate_types::{AsOf, BucketId, NodeId, PartitionId, RangeCount, Timestamp, Version, mutant};

use super::transfers::Transfers;
use crate::peers::Peers;
use crate::replica::incoming::Incoming;
use crate::topology::ShardTopology;
use crate::topology::inventories::{self, placed};

pub(super) struct ShardReplica<'a> {
    pub(super) node: NodeId,
    pub(super) topology: &'a ShardTopology,
    pub(super) store: &'a Store,
    pub(super) peers: &'a Peers,
    pub(super) transfers: &'a Transfers,
    pub(super) incoming: &'a Incoming,
    pub(super) is_clock_ahead: bool,
    pub(super) is_busy: bool,
}

impl Replica for ShardReplica<'_> {
    /// Only moves yield: copies that are missing after the loss of a disk are urgent.
    fn should_yield(&self) -> bool {
        self.is_busy && !self.incoming.is_empty() && self.topology.are_all_readable()
    }

    fn replicated(&self, partition: PartitionId) -> Vec<BucketId> {
        let (topology, inventories) = (self.topology.current(), self.topology.inventories());
        if !self.topology.owns(partition) {
            return Vec::new();
        }
        let bucket = |keyspace| BucketId { keyspace, partition };
        let in_use = inventories::keyspaces_in_use(self.store, topology, partition);
        let covered = in_use.into_iter().filter(|keyspace| inventories.of(*keyspace).is_some());
        let roots = inventories.layouts(topology).map(|layout| inventories.root(layout.id(), partition));
        let mut buckets: Vec<BucketId> = covered.map(bucket).chain(roots).collect();
        buckets.retain(|bucket| {
            let replicas = self.replicas(*bucket);
            replicas.len() > 1 && replicas.contains(&self.node)
        });
        buckets
    }

    fn inventory_of(&self, bucket: BucketId) -> Option<BucketId> {
        self.topology.inventories().covering(bucket)
    }

    fn replicas(&self, bucket: BucketId) -> &[NodeId] {
        let topology = self.topology.current();
        topology.replicas(placed(topology, bucket))
    }

    fn may_prove(&self, bucket: BucketId, through: Timestamp) -> bool {
        self.topology.may_prove(bucket, through)
    }

    fn is_left_out(&self, bucket: BucketId, node: NodeId) -> bool {
        self.topology.current().may_purge_without(bucket, node)
    }

    fn is_new(&self, bucket: BucketId) -> bool {
        self.transfers.is_new(bucket)
    }

    fn connection(&self, node: NodeId, partition: PartitionId) -> Option<u64> {
        self.peers.links().link_to(node, partition).map(|link| link.0)
    }

    fn is_remote(&self, node: NodeId) -> bool {
        self.topology.is_remote(node)
    }

    fn distance(&self, node: NodeId) -> Duration {
        self.peers.detector().distance(node)
    }

    fn may_seal(&self) -> bool {
        !self.is_clock_ahead
    }

    fn is_behind(&self, bucket: BucketId) -> bool {
        let active = self.topology.active();
        !active.is_disk_verified
            || self.topology.is_catching_up(bucket)
            || self.incoming.is_pending(bucket)
            || !self.replicas(bucket).contains(&self.node)
    }

    fn records(&self, bucket: BucketId) -> usize {
        self.store.records_in(bucket)
    }

    fn digest(&self, bucket: BucketId) -> u128 {
        self.store.digest(bucket.keyspace, bucket.partition).0
    }

    fn digest_cost(&self, bucket: BucketId) -> usize {
        self.store.outline_cost(bucket, AsOf::stamped(Timestamp(u64::MAX), Timestamp(0)))
    }

    fn outline(&self, bucket: BucketId, as_of: AsOf, cut: RangeCount) -> Vec<u128> {
        self.store.outline(bucket, as_of, cut).into_iter().map(|digest| digest.0).collect()
    }

    fn outline_cost(&self, bucket: BucketId, as_of: AsOf) -> usize {
        self.store.outline_cost(bucket, as_of)
    }

    fn finest_cheap_cut(&self, bucket: BucketId) -> RangeCount {
        self.store.finest_cheap_cut(bucket)
    }

    fn keys(&self, bucket: BucketId, as_of: AsOf, range: (RangeCount, u8)) -> Vec<Bytes> {
        let listing = self.store.listing(bucket, as_of, range, None, usize::MAX);
        // A journal is never deleted. A source lacks it only because it has missed all commits.
        let is_journal = |key: &Bytes| is_journal_key(key) && self.topology.is_serial(bucket.keyspace);
        listing.entries.into_iter().map(|listed| listed.key).filter(|key| !is_journal(key)).collect()
    }

    fn value_version(&self, bucket: BucketId, key: &[u8]) -> Option<Version> {
        let held = self.store.held(bucket.keyspace, self.topology.ring().token(key), key)?;
        mutant!(returns::ExpiryRescuesValue => return Some(held.newest()));
        Some(held.version())
    }

    fn held(&self, bucket: BucketId, key: &[u8]) -> Option<HeldRecord> {
        let token = self.topology.ring().token(key);
        let record = self.store.held(bucket.keyspace, token, key)?;
        let is_of_one_write = record.version() == record.expiry().version;
        Some(HeldRecord {
            newest: record.newest().timestamp,
            digest: self.store.held_digest(bucket.keyspace, token, key, record) as u64,
            is_of_one_write,
        })
    }

    fn has_siblings(&self, bucket: BucketId, key: &[u8]) -> bool {
        self.store.held(bucket.keyspace, self.topology.ring().token(key), key).is_some_and(Held::has_siblings)
    }

    fn sealed(&self, bucket: BucketId) -> Timestamp {
        self.store.sealed(bucket.keyspace, bucket.partition)
    }

    fn purged(&self, bucket: BucketId) -> Timestamp {
        self.store.purged(bucket.keyspace, bucket.partition)
    }

    fn is_due(&self, bucket: BucketId, through: Timestamp) -> bool {
        self.store.is_due(bucket, through)
    }
}
