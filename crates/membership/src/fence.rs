//! Decides which requests a replica serves. Each request carries a *tag*, which names the epoch that it was planned by.
//!
//! - An **older** request is served if its partition has not changed since. An exchange ends only after every old
//!   replica has its epoch, so a request that does not know of it can't reach its level afterwards.
//! - A **newer** request is served if this node holds the partition by its own topology too. It held it in every epoch
//!   between: a node gets a partition back only by a step that it proposes. So a new epoch delays no other partition.

use quorate_types::{BucketId, NodeId, Refusal};

use crate::mutants::mutant;
use crate::{EPOCH_FIRST, Topology};

/// The epoch of the founding, which keeps the tag of the configuration.
const EPOCH_FOUNDED: u64 = EPOCH_FIRST + 1;
/// Far more than steps can reach; few enough that a tag of another cluster is not taken for an epoch.
pub(crate) const EPOCH_MAX: u64 = 1 << 36;

impl Topology {
    /// The tag of requests that are planned by this topology.
    #[inline]
    pub fn tag(&self) -> u64 {
        let tags = &self.view().tags;
        tags.first.filter(|_| self.epoch() <= EPOCH_FOUNDED).unwrap_or(tags.base.wrapping_add(self.epoch()))
    }

    /// The epoch that `tag` names, possibly a later one. `None`: no request with it may be served.
    pub fn epoch_of(&self, tag: u64) -> Option<u64> {
        let tags = &self.view().tags;
        if tags.first == Some(tag) {
            return Some(self.epoch().min(EPOCH_FOUNDED));
        }
        Some(tag.wrapping_sub(tags.base)).filter(|epoch| self.is_founded() && *epoch < EPOCH_MAX)
    }

    /// Whether `tag` names a later epoch.
    pub fn is_older_than(&self, tag: u64) -> bool {
        self.epoch_of(tag) > Some(self.epoch())
    }

    /// Whether requests for a bucket that `older` planned are refused now.
    pub fn has_changed_since(&self, older: &Topology, bucket: BucketId) -> bool {
        let changed =
            self.keyspace(bucket.keyspace).map_or(u64::MAX, |keyspace| keyspace.changed(bucket.partition));
        self.epoch_of(older.tag()) < Some(changed)
    }

    /// Whether `node` may serve a request with `tag` for a bucket.
    ///
    /// # Errors
    /// `RingMismatch` if the sender has another topology: it may try again.
    #[inline]
    pub fn admits(&self, tag: u64, bucket: BucketId, node: NodeId) -> Result<(), Refusal> {
        let keyspace = self.keyspace(bucket.keyspace);
        let held = keyspace.filter(|keyspace| keyspace.is_held_by(bucket.partition, node));
        let ours = self.tag();
        mutant!(OlderServed if held.is_some() => return Ok(()));
        match held {
            Some(held) if tag == ours || self.epoch_of(tag) >= Some(held.changed(bucket.partition)) => Ok(()),
            None if tag == ours && keyspace.is_none() => Err(Refusal::UnknownKeyspace),
            None if tag == ours => Err(Refusal::NotReplica),
            _ => Err(Refusal::RingMismatch { theirs: tag, ours }),
        }
    }
}
