//! Buckets proven equal on all replicas, and when to purge them.
//!
//! Invariant: a purge follows its proof after [`RepairConfig::purge_delay`](crate::RepairConfig::purge_delay), when
//! every request that started before the proof has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_types::{BucketId, Mono, Timestamp, mutant};

use crate::replica::Replica;

#[derive(Debug, Default)]
pub(crate) struct Purges {
    proven: BTreeMap<BucketId, Timestamp>,
    due: BTreeSet<(Mono, BucketId, Timestamp)>,
    /// The buckets in `due`.
    waiting: BTreeSet<BucketId>,
}

impl Purges {
    /// Up to when all replicas of a bucket are known to have been equal.
    pub(crate) fn proven(&self, replica: &dyn Replica, bucket: BucketId) -> Timestamp {
        self.proven.get(&bucket).copied().unwrap_or_default().max(replica.purged(bucket))
    }

    /// All replicas of a bucket were equal up to a time. It is purged again if records that were dead by then arrived later.
    pub(crate) fn on_proven(
        &mut self,
        now: Mono,
        delay: Duration,
        replica: &dyn Replica,
        bucket: BucketId,
        through: Timestamp,
    ) {
        let is_new = through > self.proven(replica, bucket);
        if is_new {
            self.proven.insert(bucket, through);
        }
        if is_new || (replica.is_due(bucket, through) && !self.waiting.contains(&bucket)) {
            self.waiting.insert(bucket);
            mutant!(PurgeWithoutWaiting => self.due.insert((now, bucket, through)));
            self.due.insert((now + delay, bucket, through));
        }
    }

    /// The next purge that is due.
    pub(crate) fn next_due(&mut self, now: Mono) -> Option<(BucketId, Timestamp)> {
        let (_, bucket, through) = self.due.first().copied().filter(|(at, ..)| *at <= now)?;
        self.due.pop_first();
        self.waiting.remove(&bucket);
        Some((bucket, through))
    }

    pub(crate) fn next_timer(&self) -> Option<Mono> {
        self.due.first().map(|(at, ..)| *at)
    }
}
