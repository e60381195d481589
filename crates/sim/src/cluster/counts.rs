//! Counts of hints and requests in each incarnation of a replica, and other data for the history.
//!
//! Hints and requests are counted here when they enter and leave the shards. The shards count what they did with them.
//! The checker compares both, so neither can lose one unnoticed.

use std::collections::{BTreeMap, BTreeSet};

use quorate_node::{Queue, Shard};
use quorate_store::hints::HintLogs;
use quorate_types::{BucketId, KeyspaceId, PartitionId};
use xxhash_rust::xxh3::xxh3_64;

use super::replica::Running;
use super::{Cluster, node_id};
use crate::history::{
    BucketDigests, HintCounts, NetworkCounts, NodeState, QueueDepth, RequestCounts, StateTime,
};

/// The counts of one incarnation.
#[derive(Clone, Debug, Default)]
pub(super) struct Counts {
    /// Hints on disk at its start.
    pub hints_found: u64,
    /// Hints that were added to the hint logs.
    pub hints_taken: u64,
    /// Whether a hint log failed. Then it is unknown which hints are stored.
    pub hint_log_failed: bool,
    /// Requests passed to the shards.
    pub requests: u64,
    /// Requests that they answered, or reported as not to be answered.
    pub answered: u64,
    /// The largest depth of each queue at the end of a tick.
    queues: BTreeMap<&'static str, Queue>,
}

impl Counts {
    /// The counts at a start with these hints.
    pub fn new(hints: &HintLogs) -> Counts {
        Counts { hints_found: totals(hints).0, ..Counts::default() }
    }

    /// Updates the depths of the queues of a shard.
    pub fn update_queues(&mut self, shard: &Shard) {
        for queue in shard.queues() {
            let fullest = self.queues.entry(queue.limit).or_insert(queue);
            fullest.depth = fullest.depth.max(queue.depth);
        }
    }
}

impl Cluster {
    /// The hint counts of the present incarnation of replica `k`, which runs. `None` if they are unknown: after a failure of a
    /// hint log, during a power cut, and if the disk had bad reads, misdirected writes or rotten hints.
    pub fn hint_counts(&self, k: usize, at_ns: u64) -> Option<HintCounts> {
        let running = self.running(k);
        let Counts { hints_found: found, hints_taken: taken, hint_log_failed, .. } = running.counts;
        let counters = self.counters(k);
        let count = |name| counters.get(name).copied().unwrap_or(0);
        let (left, durable) = totals(&running.hints);
        let disk = &self.replicas[k - 1].disk;
        let was_correct = disk.fired().reads_stale == 0 && disk.fired().writes_misdirected == 0;
        let is_known =
            !hint_log_failed && !disk.is_powered_off() && was_correct && !self.may_have_lost_hints(k);
        is_known.then(|| HintCounts {
            at_ns,
            node: node_id(k),
            life: Some(self.incarnation(k)),
            found,
            taken,
            delivered: count("hints_replayed"),
            expired: count("hints_expired"),
            dropped: count("hints_dropped"),
            left,
            durable,
        })
    }

    /// The request counts of the present incarnation of replica `k`, which runs and has nothing in flight.
    pub fn request_counts(&self, k: usize, at_ns: u64) -> RequestCounts {
        let Counts { requests: taken, answered, .. } = self.running(k).counts;
        RequestCounts { at_ns, node: node_id(k), taken, answered, under_way: 0 }
    }

    /// The largest depths of the queues of replica `k` in this incarnation.
    pub fn queue_depths(&self, k: usize, at_ns: u64) -> Vec<QueueDepth> {
        let queues = self.running(k).counts.queues.values();
        let seen = queues.map(|&Queue { limit, depth, bound }| QueueDepth {
            at_ns,
            node: Some(node_id(k)),
            name: limit.to_owned(),
            depth_max: depth,
            bound,
        });
        seen.collect()
    }

    /// The counts of frames.
    pub fn network_counts(&self, at_ns: u64) -> NetworkCounts {
        let counts = self.network.statistics();
        NetworkCounts {
            at_ns,
            sent: counts.sent,
            duplicated: counts.duplicated,
            delivered: counts.delivered,
            dropped: counts.dropped,
            under_way: self.network.in_flight(),
            reordered: counts.reordered,
        }
    }

    /// Everything that replica `k` holds in memory.
    pub fn state(&self, k: usize, at_ns: u64, moment: StateTime) -> NodeState {
        let running = self.running(k);
        let stored: BTreeSet<KeyspaceId> =
            running.shards.iter().flat_map(|shard| shard.store().stats()).map(|(id, _)| id).collect();
        let records = stored
            .into_iter()
            .filter(|id| self.topology().keyspace(id.for_votes()).is_none())
            .flat_map(|keyspace| PartitionId::all().map(move |partition| BucketId { keyspace, partition }))
            .map(|bucket| running.store_of(bucket.partition).records_in(bucket) as u64);
        let mut digests = Vec::new();
        for space in &self.spec.keyspaces {
            for partition in PartitionId::all() {
                let digest = self.replayed_digest(k, BucketId { keyspace: space.id(), partition });
                digests.extend_from_slice(&digest.to_le_bytes());
            }
        }
        let hash = format!("{:016x}", xxh3_64(&digests));
        NodeState { at_ns, node: node_id(k), moment, records: records.sum(), hash }
    }

    /// The digests of all buckets that are not empty, at all their replicas. All nodes must run.
    pub fn buckets(&self, at_ns: u64) -> Vec<BucketDigests> {
        let mut seen = Vec::new();
        for (place, space) in self.spec.keyspaces.iter().enumerate() {
            for partition in PartitionId::all() {
                let owners = self.topology().replicas(BucketId { keyspace: space.id(), partition });
                let digests = owners.iter().map(|node| {
                    (*node, self.replicas[self.number_of(*node) - 1].digests(space.id(), partition))
                });
                let digests: Vec<_> = digests.collect();
                if digests.iter().all(|(_, digests)| *digests == [0, 0]) {
                    continue;
                }
                seen.extend(digests.into_iter().map(|(node, [kept, recomputed])| BucketDigests {
                    at_ns,
                    node,
                    keyspace: (place > 0).then(|| space.name.clone()),
                    partition: partition.0,
                    kept: format!("{kept:032x}"),
                    recomputed: format!("{recomputed:032x}"),
                }));
            }
        }
        seen
    }

    pub(super) fn running(&self, k: usize) -> &Running {
        self.replicas[k - 1].running.as_ref().expect("it runs")
    }
}

/// The number of stored hints, and of the durable ones among them.
fn totals(hints: &HintLogs) -> (u64, u64) {
    let status = hints.status();
    (status.iter().map(|s| s.taken).sum(), status.iter().map(|s| s.durable).sum())
}
