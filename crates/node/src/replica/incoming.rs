//! Which buckets are being transferred to this replica. Until a bucket is complete, the replica does not know its seal.

use std::collections::{BTreeMap, BTreeSet};

use quorate_membership::Placement;
use quorate_types::{BucketId, PartitionId};

use crate::topology::inventories::Inventories;

/// The buckets being pulled, and those that wait for the step that ends their move.
#[derive(Debug, Default)]
pub(crate) struct Incoming {
    /// Whether each of them must still be pulled.
    buckets: BTreeMap<BucketId, bool>,
    /// How many of them are not complete, for each [root](Inventories::root) that has any.
    pending: BTreeMap<BucketId, usize>,
    /// Those that were pulled from all other replicas in this node's data centre, of which there is at least one.
    pulled_locally: BTreeSet<BucketId>,
    /// The inventories by which the transfers were planned.
    inventories: Inventories,
}

impl Incoming {
    /// Forgets all buckets. Returns whether they were planned by the same inventories.
    pub(crate) fn reset(&mut self, inventories: &Inventories) -> bool {
        let new = Incoming { inventories: inventories.clone(), ..Incoming::default() };
        std::mem::replace(self, new).inventories == *inventories
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Whether a bucket must still be pulled, or its inventory may yet show that.
    pub(crate) fn is_pending(&self, bucket: BucketId) -> bool {
        let of_inventory = || self.buckets.get(&self.inventories.covering(bucket)?);
        !self.is_empty() && self.buckets.get(&bucket).or_else(of_inventory) == Some(&true)
    }

    /// Whether a partition was pulled in all keyspaces of a layout.
    pub(crate) fn is_complete(&self, layout: Placement<'_>, partition: PartitionId) -> bool {
        let root = self.inventories.root(layout.id(), partition);
        self.buckets.contains_key(&root) && !self.pending.contains_key(&root)
    }

    /// Whether a bucket was pulled from all other replicas in this node's data centre, or none of them has it in its inventory.
    pub(crate) fn is_pulled_locally(&self, bucket: BucketId) -> bool {
        let inventory = self.inventories.covering(bucket).filter(|_| !self.buckets.contains_key(&bucket));
        self.pulled_locally.contains(&inventory.unwrap_or(bucket))
    }

    pub(crate) fn set_pulled_locally(&mut self, bucket: BucketId) {
        self.pulled_locally.insert(bucket);
    }

    pub(crate) fn insert(&mut self, bucket: BucketId) {
        self.buckets.insert(bucket, true);
        *self.pending.entry(self.inventories.root(bucket.keyspace, bucket.partition)).or_default() += 1;
    }

    pub(crate) fn complete(&mut self, bucket: BucketId) {
        self.buckets.insert(bucket, false);
        let root = self.inventories.root(bucket.keyspace, bucket.partition);
        if let Some(pending @ 2..) = self.pending.remove(&root) {
            self.pending.insert(root, pending - 1);
        }
    }
}
