//! Inventories, by which moves and repair skip the buckets that no replica uses.
//!
//! Each keyspace has 4,096 buckets, and with many keyspaces most of them are empty. So each layout with several keyspaces has an
//! *inventory bucket* for each partition. It has the replicas of these keyspaces, and is compared and pulled like any bucket,
//! but stores nothing. Instead, a replica answers with the keyspaces that it uses in that partition. Only their buckets are then
//! compared or pulled.
//!
//! Invariant: an inventory is answered under the same conditions as a request for each bucket that it covers. So leaving a
//! keyspace out of it means the same as answering that its bucket is empty.

use std::collections::BTreeMap;

use quorate_membership::{Placement, Topology};
use quorate_store::Store;
use quorate_types::{BucketId, KeyspaceId, PartitionId};
use quorate_wire::Inventory;

/// The inventory buckets of one topology.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Inventories {
    /// The first keyspace of each layout.
    firsts: Vec<KeyspaceId>,
    /// The number of the inventory of each keyspace that shares its layout.
    by_keyspace: BTreeMap<KeyspaceId, KeyspaceId>,
}

impl Inventories {
    pub(crate) fn new(topology: &Topology) -> Inventories {
        let mut inventories = Inventories::default();
        for keyspaces in topology.keyspaces_by_layout() {
            let first = keyspaces[0].id();
            inventories.firsts.push(first);
            if keyspaces.len() > 1 {
                inventories.by_keyspace.extend(keyspaces.iter().map(|one| (one.id(), inverted(first))));
            }
        }
        inventories
    }

    /// One keyspace of each layout.
    pub(crate) fn layouts<'a>(&self, topology: &'a Topology) -> impl Iterator<Item = Placement<'a>> {
        self.firsts.iter().filter_map(|first| topology.keyspace(*first))
    }

    /// The number of the inventory that covers a keyspace, unless that has a layout of its own.
    pub(crate) fn of(&self, keyspace: KeyspaceId) -> Option<KeyspaceId> {
        self.by_keyspace.get(&keyspace).copied()
    }

    /// The inventory bucket that covers `bucket`.
    pub(crate) fn covering(&self, bucket: BucketId) -> Option<BucketId> {
        Some(BucketId { keyspace: self.of(bucket.keyspace)?, ..bucket })
    }

    /// The bucket that represents a partition of the whole layout of `keyspace`: its inventory bucket, or its only bucket.
    pub(crate) fn root(&self, keyspace: KeyspaceId, partition: PartitionId) -> BucketId {
        BucketId { keyspace: self.of(keyspace).unwrap_or(keyspace), partition }
    }
}

/// Maps the first keyspace of a layout to the number of its inventory, and back. No keyspace may have that number.
fn inverted(id: KeyspaceId) -> KeyspaceId {
    id.for_stand_ins().for_votes()
}

/// Whether `bucket` is an inventory bucket, here or in the topology of a peer.
pub(crate) fn is_inventory(topology: &Topology, bucket: BucketId) -> bool {
    topology.keyspace(inverted(bucket.keyspace)).is_some()
}

/// The bucket under which `topology` has the replicas of `bucket`. Only for an inventory bucket is that another one.
pub(crate) fn placed(topology: &Topology, bucket: BucketId) -> BucketId {
    if is_inventory(topology, bucket) {
        BucketId { keyspace: inverted(bucket.keyspace), ..bucket }
    } else {
        bucket
    }
}

/// The keyspaces that have records, votes or a seal in a loaded partition of `store`.
pub(crate) fn keyspaces_in_use(
    store: &Store,
    topology: &Topology,
    partition: PartitionId,
) -> Vec<KeyspaceId> {
    let keyspace = |id: KeyspaceId| topology.keyspace(id).or_else(|| topology.keyspace(id.for_votes()));
    let mut keyspaces: Vec<_> =
        store.keyspaces_in(partition).filter_map(keyspace).map(Placement::id).collect();
    keyspaces.sort_unstable();
    keyspaces.dedup();
    keyspaces
}

/// The answer to request `id` for `buckets`, still without differences. `None` if none of them is an inventory bucket.
pub(crate) fn answer(
    store: &Store,
    topology: &Topology,
    id: u64,
    buckets: impl Iterator<Item = BucketId>,
) -> Option<Box<Inventory>> {
    let asked = buckets.filter(|bucket| is_inventory(topology, *bucket)).map(|bucket| bucket.partition);
    let partitions: Vec<_> =
        asked.map(|partition| (partition, keyspaces_in_use(store, topology, partition))).collect();
    (!partitions.is_empty()).then(|| {
        Box::new(Inventory { id, partitions, truncations: store.truncations().collect(), differences: None })
    })
}

/// The buckets in which the sender of `inventory` has anything, or has a truncation that `store` lacks.
pub(crate) fn listed(inventory: &Inventory, store: &Store) -> Vec<BucketId> {
    let lacking = inventory.truncations.iter().filter(|(id, mark)| store.truncation(*id) < Some(*mark));
    let truncated: Vec<KeyspaceId> = lacking.map(|(id, _)| *id).collect();
    let buckets = inventory.partitions.iter().flat_map(|(partition, keyspaces)| {
        keyspaces.iter().chain(&truncated).map(|&keyspace| BucketId { keyspace, partition: *partition })
    });
    buckets.collect()
}
