//! Rebuilds a node whose disk was replaced: pulls each partition from all other replicas before it is read.
//!
//! Invariants:
//! - a partition is complete when it was pulled from *every* other replica: a write acknowledged at ONE may be on any of them;
//! - it then refuses the same late writes as the others: their tombstones may be purged;
//! - incomplete replicas are pulled last: records that the complete ones have purged do not come back.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_antientropy::{PullScope, Pulled, Source};
use quorate_ring::Ring;
use quorate_store::log::PartitionMark;
use quorate_types::{BucketId, Mono, NodeId, Now, PartitionId, Timestamp, mutant};

use super::Shard;
use crate::effects::Effects;

/// The ticket of a seal that nobody waits for.
const NOBODY: u64 = 0;
/// The delay before a failed pull is retried.
const RETRY: Duration = Duration::from_secs(1);

/// After this many refusals an incomplete replica is pulled as it is: a starting node refuses for a moment only.
const BEHIND_AFTER: u8 = 3;

/// A replica from which a bucket must still be pulled.
#[derive(Clone, Copy, Debug, Default)]
struct SourceReplica {
    is_pulling: bool,
    /// How often it refused because it is incomplete.
    refusals: u8,
}

/// A bucket that is not pulled completely.
#[derive(Debug, Default)]
struct PendingBucket {
    sources: BTreeMap<NodeId, SourceReplica>,
    /// Up to when the complete replicas refuse late writes: older tombstones may be purged.
    sealed: Timestamp,
}

impl PendingBucket {
    fn are_all_incomplete(&self) -> bool {
        self.sources.values().all(|other| other.refusals >= BEHIND_AFTER)
    }
}

/// The partitions being pulled.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    partitions: BTreeMap<PartitionId, BTreeMap<BucketId, PendingBucket>>,
    due: Mono,
}

impl Shard {
    /// When the next pulls are due.
    pub(super) fn next_catch_up(&self) -> Option<Mono> {
        let may_pull = !self.topology.are_all_readable()
            && self.active_topology().is_disk_registered
            && !self.is_ending();
        (may_pull && !self.active_topology().behind.is_empty()).then_some(self.catch_up.due)
    }

    pub(super) fn continue_catch_up(&mut self, now: Now, out: &mut Effects) {
        if self.next_catch_up().is_none_or(|due| now.mono < due) {
            return;
        }
        self.catch_up.due = now.mono + RETRY;
        let partitions: Vec<PartitionId> = self.incomplete_partitions().collect();
        for partition in partitions {
            let new = || pending(self.topology.ring(), partition, self.config.node);
            let buckets = self.catch_up.partitions.entry(partition).or_insert_with(new);
            for (bucket, pending) in buckets.iter_mut() {
                let source = if pending.are_all_incomplete() { Source::Any } else { Source::Complete };
                for (from, other) in pending.sources.iter_mut().filter(|(_, other)| !other.is_pulling) {
                    other.is_pulling = true;
                    self.repair.machine.pull_everything(*bucket, *from, source);
                }
            }
            self.complete_if_pulled(partition, out);
        }
    }

    /// A pull has ended.
    pub(super) fn on_copy_pulled(&mut self, pulled: Pulled, out: &mut Effects) {
        let partition = pulled.bucket.partition;
        let buckets = self.catch_up.partitions.get_mut(&partition);
        let Some(pending) = buckets.and_then(|buckets| buckets.get_mut(&pulled.bucket)) else { return };
        if pulled.scope == PullScope::Settled {
            return;
        }
        if pulled.is_complete {
            pending.sealed = pending.sealed.max(pulled.sealed);
            pending.sources.remove(&pulled.from);
            mutant!(CaughtUpFromOne => pending.sources.clear());
        } else if let Some(other) = pending.sources.get_mut(&pulled.from) {
            let refusals = if pulled.is_source_behind { other.refusals.saturating_add(1) } else { 0 };
            *other = SourceReplica { is_pulling: false, refusals };
        }
        if pending.are_all_incomplete() {
            let through = pending.sealed;
            self.seal_pulled(PartitionMark { keyspace: pulled.bucket.keyspace, partition, through }, out);
        }
        self.complete_if_pulled(partition, out);
    }

    /// From now on refuses the same late writes as the replicas that were pulled from, even if incomplete replicas
    /// still hold them.
    fn seal_pulled(&mut self, mark: PartitionMark, out: &mut Effects) {
        if mark.through > self.replica.store.sealed(mark.keyspace, mark.partition) && self.check_log().is_ok()
        {
            self.seal(mark);
            self.replica.log.append_seal(mark, NOBODY, &mut out.log);
        }
    }

    fn complete_if_pulled(&mut self, partition: PartitionId, out: &mut Effects) {
        let buckets = self.catch_up.partitions.get(&partition);
        if buckets.is_some_and(|buckets| buckets.values().all(|pending| pending.sources.is_empty())) {
            self.catch_up.partitions.remove(&partition);
            self.on_pulled(partition, out);
        }
    }
}

/// The buckets of a partition that `node` holds, with their other replicas.
fn pending(ring: &Ring, partition: PartitionId, node: NodeId) -> BTreeMap<BucketId, PendingBucket> {
    let own = ring.keyspaces().iter().filter(|(_, n)| ring.is_replica(partition, *n, node));
    let buckets = own.map(|&(keyspace, n)| {
        let sources = ring.replicas(partition, n).iter().filter(|other| **other != node);
        let sources = sources.map(|other| (*other, SourceReplica::default())).collect();
        (BucketId { keyspace, partition }, PendingBucket { sources, ..PendingBucket::default() })
    });
    buckets.collect()
}
