//! Rounds of comparisons: the first live replica of each bucket compares it with the others.
//!
//! Invariants:
//! - records are read only for buckets whose digests differ, at most [`RECORDS_PER_STEP`] per step;
//! - a bucket counts as identical when every other replica confirmed it since the last pull changed it;
//! - a round starts only after the last one has ended.
//!
//! A replica that misses some write in every interval differs in every round, although it has pulled all earlier ones. Its bucket
//! would never be found identical, and so never be purged. Such a bucket is therefore compared once more just before the next
//! round, as of the same time as before.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_types::{
    AsOf, BucketId, Mono, NodeId, Now, PARTITIONS, PartitionId, RangeCount, Timestamp, mutant,
};
use quorate_wire::{BucketSummary, DifferenceKind, Stage};

use crate::replica::Replica;
use crate::status::BucketReport;

/// The time between two steps of a round.
pub(crate) const STEP: Duration = Duration::from_millis(20);
/// Records read per step: about a millisecond.
pub(crate) const RECORDS_PER_STEP: usize = 16_384;
/// Buckets whose digests are sent in one step.
const BUCKETS_PER_STEP: usize = 8_192;
/// Most buckets of one message.
pub(crate) const BUCKETS_MAX: usize = 1_024;
/// Steps that read records go on while fewer of their comparisons are unanswered, so that a long link does not slow them down.
const SETTLED_OPEN_MAX: usize = 64;

/// A bucket whose first live replica is this node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LedBucket {
    /// The last round that has included it.
    round: u32,
    /// Replicas found equal in this round, by their position among the bucket's replicas.
    equal: u16,
    /// Replicas that may differ: found unequal, or unanswered for a round.
    differing: u16,
    /// The time that this round's comparison refers to.
    as_of_ms: u64,
    /// The latest wall time as of which all replicas were identical.
    identical_ms: Option<u64>,
    /// The wall time since which `differing` has not been empty.
    unequal_since_ms: Option<u64>,
    /// The last round in which it has differed even without recent writes.
    differed_in: Option<u32>,
}

impl LedBucket {
    /// Marks replicas that may differ, from `wall_ms` on at the latest.
    fn mark_differing(&mut self, wall_ms: u64, replicas: u16) {
        self.differing |= replicas;
        if self.differing != 0 {
            self.unequal_since_ms.get_or_insert(wall_ms);
        }
    }
}

/// Comparisons for several replicas, one message per connection.
#[derive(Debug, Default)]
pub(crate) struct Batches(BTreeMap<(NodeId, u64), Vec<BucketSummary>>);

impl Batches {
    /// Adds a comparison for every replica of a bucket except `node`. Returns whether all are connected or left out.
    pub(crate) fn add_all(&mut self, replica: &dyn Replica, node: NodeId, summary: BucketSummary) -> bool {
        let others = replica.replicas(summary.bucket).iter().filter(|other| **other != node);
        others.filter(|other| !self.add(replica, **other, summary)).count() == 0
    }

    fn add(&mut self, replica: &dyn Replica, to: NodeId, summary: BucketSummary) -> bool {
        if replica.is_left_out(summary.bucket, to) {
            return true;
        }
        let connection = replica.connection(to, summary.bucket.partition);
        if let Some(connection) = connection {
            self.0.entry((to, connection)).or_default().push(summary);
        }
        connection.is_some()
    }

    /// The buckets of each connection, with its node.
    pub(crate) fn into_connections(self) -> impl Iterator<Item = (NodeId, Vec<BucketSummary>)> {
        self.0.into_iter().map(|((to, _), buckets)| (to, buckets))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Rounds {
    /// When the next round begins; `None` before the first poll.
    due: Option<Mono>,
    /// The number of the current round.
    round: u32,
    /// The first partition whose digests this round has not sent; `None` once all are sent and answered.
    next_partition: Option<usize>,
    pub(crate) led: BTreeMap<BucketId, LedBucket>,
    /// Buckets to compare again without recent writes, with the replicas whose digests differed.
    differing_buckets: BTreeMap<BucketId, Vec<NodeId>>,
    /// Buckets that have differed in this round and the one before, and were not found identical since.
    lagging: BTreeSet<BucketId>,
    /// While these are compared once more: the time that their earlier comparisons referred to.
    repeated_as_of_ms: Option<u64>,
    /// Unanswered comparisons.
    open: usize,
    /// Those of them that leave out recent writes.
    open_settled: usize,
    step_due: Mono,
    /// The wall time at which this round began. `None` if it has skipped an incomplete bucket, or its result was taken.
    began_ms: Option<u64>,
}

impl Rounds {
    pub(crate) fn next_timer(&self) -> Mono {
        match (self.open, self.differing_buckets.is_empty() && self.next_partition.is_none()) {
            (0, true) => self.due.unwrap_or_default(),
            (0, false) => self.step_due,
            _ if self.may_compare_settled() && !self.differing_buckets.is_empty() => self.step_due,
            // Waits for answers first.
            _ => Mono(u64::MAX),
        }
    }

    fn may_compare_settled(&self) -> bool {
        self.open == self.open_settled && self.open < SETTLED_OPEN_MAX
    }

    pub(crate) fn on_sent(&mut self, stage: Stage) {
        self.open += usize::from(matches!(stage, Stage::Now | Stage::Written(_)));
        self.open_settled += usize::from(matches!(stage, Stage::Written(_)));
    }

    /// A comparison of this round was answered, or will not be.
    pub(crate) fn on_ended(&mut self, stage: Stage) {
        self.open -= 1;
        self.open_settled -= usize::from(stage != Stage::Now);
    }

    /// Once after each round: as of when all buckets that this shard compares were identical, if they ever were.
    pub(crate) fn take_identical_ms(&mut self) -> Option<u64> {
        let is_over = self.open == 0
            && self.differing_buckets.is_empty()
            && self.next_partition.is_none_or(|next| next == PARTITIONS);
        let began_ms = self.began_ms.take_if(|_| is_over)?;
        let mut led = self.led.values().filter(|led| led.round == self.round);
        led.try_fold(began_ms, |oldest, led| Some(oldest.min(led.identical_ms?)))
    }

    /// Starts the next round no later than at `latest`.
    pub(crate) fn start_round_by(&mut self, latest: Mono) {
        self.due = self.due.map(|due| due.min(latest));
    }

    /// Starts a round now.
    pub(crate) fn start_round_now(&mut self) {
        self.due = Some(Mono(0));
    }

    /// Starts a round if one is due. Returns the first comparisons of its next partitions.
    pub(crate) fn begin(
        &mut self,
        now: Now,
        interval: Duration,
        node: NodeId,
        replica: &dyn Replica,
    ) -> Option<Batches> {
        // By then a starting node has its connections.
        let due = *self.due.get_or_insert(now.mono + interval / 10);
        if self.open > 0 {
            return None;
        }
        if self.next_partition.take_if(|next| *next == PARTITIONS).is_some() {
            self.led.retain(|_, led| led.round == self.round);
        }
        let mut next = match self.next_partition {
            Some(next) if now.mono >= self.step_due => next,
            None if now.mono >= due && self.differing_buckets.is_empty() => {
                self.repeat_lagging(replica, node);
                if !self.differing_buckets.is_empty() {
                    return None;
                }
                (self.due, self.round) = (Some(now.mono + interval), self.round.wrapping_add(1));
                self.began_ms = Some(now.wall_ms);
                0
            }
            _ => return None,
        };
        let (mut batches, mut buckets) = (Batches::default(), 0);
        while next < PARTITIONS && buckets < BUCKETS_PER_STEP {
            for bucket in replica.replicated(PartitionId(next as u16)) {
                self.include(now, node, replica, bucket, &mut batches);
                buckets += 1 + replica.digest_cost(bucket) / 2;
            }
            next += 1;
        }
        if next < PARTITIONS {
            self.step_due = now.mono + STEP;
        }
        self.next_partition = Some(next);
        Some(batches)
    }

    /// Compares the lagging buckets again. Equality as of an earlier time is safe to report, because it is reported with that time.
    fn repeat_lagging(&mut self, replica: &dyn Replica, node: NodeId) {
        let mut lagging = std::mem::take(&mut self.lagging);
        lagging.retain(|bucket| !replica.is_behind(*bucket));
        self.repeated_as_of_ms =
            lagging.iter().filter_map(|bucket| Some(self.led.get(bucket)?.as_of_ms)).min();
        for bucket in lagging {
            self.compare_again(replica, node, bucket);
        }
    }

    /// Compares a bucket in this round if `node` is its first live replica.
    fn include(
        &mut self,
        now: Now,
        node: NodeId,
        replica: &dyn Replica,
        bucket: BucketId,
        batches: &mut Batches,
    ) {
        let replicas = replica.replicas(bucket);
        let is_up = |&other: &NodeId| {
            other == node
                || (replica.connection(other, bucket.partition).is_some()
                    && !replica.is_left_out(bucket, other))
        };
        if replicas.iter().copied().find(is_up) != Some(node) {
            return;
        }
        if replica.is_behind(bucket) {
            self.began_ms = None;
            return;
        }
        let mut led =
            self.led.get(&bucket).copied().or_else(|| self.inventory_of(replica, bucket)).unwrap_or_default();
        let is_known =
            |other| is_up(&other) && (other == node || led.equal & replica_bit(replicas, other) != 0);
        let bits_without = |is_one: &dyn Fn(NodeId) -> bool| {
            replicas
                .iter()
                .filter(|one| !is_one(**one))
                .fold(0, |bits, one| bits | replica_bit(replicas, *one))
        };
        led.mark_differing(now.wall_ms, bits_without(&is_known));
        (led.round, led.equal, led.as_of_ms) = (self.round, 0, now.wall_ms);
        mutant!(PurgeOneMissing => led.equal = bits_without(&|other| is_up(&other)));
        self.led.insert(bucket, led);
        let digest = replica.digest(bucket);
        batches.add_all(replica, node, BucketSummary { bucket, digest, purged: Timestamp(0) });
    }

    /// The state of the inventory bucket that covers `bucket`. A bucket that comes into use continues from it.
    fn inventory_of(&self, replica: &dyn Replica, bucket: BucketId) -> Option<LedBucket> {
        self.led.get(&replica.inventory_of(bucket)?).copied()
    }

    /// Another replica uses a bucket. If this round has left it out, it is compared like one whose digests differ.
    pub(crate) fn on_listed(&mut self, replica: &dyn Replica, node: NodeId, bucket: BucketId) {
        let known = self.led.get(&bucket).copied();
        if known.is_none_or(|led| led.round != self.round)
            && let Some(inventory) = self.inventory_of(replica, bucket)
            && !replica.is_behind(bucket)
        {
            let led =
                LedBucket { round: self.round, as_of_ms: inventory.as_of_ms, ..known.unwrap_or(inventory) };
            self.led.insert(bucket, led);
            self.compare_again(replica, node, bucket);
        }
    }

    /// Up to when writes are compared, if those up to `settled_ms` can't be in flight any more.
    pub(crate) fn written(&self, settled_ms: u64) -> Timestamp {
        Timestamp::from_parts(settled_ms.min(self.repeated_as_of_ms.unwrap_or(u64::MAX)), u16::MAX)
    }

    /// Compares buckets again whose digests differed, for records written up to `written`.
    pub(crate) fn compare_settled(
        &mut self,
        now: Mono,
        written: Timestamp,
        replica: &dyn Replica,
        purged: impl Fn(BucketId) -> Timestamp,
    ) -> Batches {
        let mut batches = Batches::default();
        if now < self.step_due || !self.may_compare_settled() {
            return batches;
        }
        let mut records = 0;
        while records < RECORDS_PER_STEP
            && let Some((bucket, others)) = self.differing_buckets.pop_first()
        {
            let purged = purged(bucket);
            records += replica.outline_cost(bucket, AsOf::settled(written, purged)) + 16;
            let digest = replica.outline(bucket, AsOf::settled(written, purged), RangeCount::WHOLE)[0];
            if let Some(led) = self.led.get_mut(&bucket) {
                led.as_of_ms = led.as_of_ms.min(written.wall_ms());
            }
            for other in others {
                batches.add(replica, other, BucketSummary { bucket, digest, purged });
            }
            self.step_due = now + STEP;
        }
        batches
    }

    /// `from` has the same bucket content. Returns as of when all replicas that a proof needs are identical, if it was the last one missing.
    pub(crate) fn on_equal(
        &mut self,
        replica: &dyn Replica,
        node: NodeId,
        bucket: BucketId,
        from: NodeId,
    ) -> Option<u64> {
        let led = self.led.get_mut(&bucket)?;
        let replicas = replica.replicas(bucket);
        led.equal |= replica_bit(replicas, from) | replica_bit(replicas, node);
        led.differing &= !led.equal;
        // A proof may begin without a replica that is left out, but the reports still show it as different.
        let is_known = |other: &NodeId| {
            led.equal & replica_bit(replicas, *other) != 0 || replica.is_left_out(bucket, *other)
        };
        if led.equal.count_ones() as usize == replicas.len() {
            (led.identical_ms, led.unequal_since_ms, led.differing) = (Some(led.as_of_ms), None, 0);
        } else if !replicas.iter().all(is_known) {
            return None;
        }
        self.lagging.remove(&bucket);
        Some(led.as_of_ms)
    }

    /// A bucket differs even without recent writes, so some replica has missed one.
    pub(crate) fn on_missed_write(&mut self, bucket: BucketId) {
        if let Some(led) = self.led.get_mut(&bucket)
            && led.differed_in.replace(self.round) == Some(self.round.wrapping_sub(1))
        {
            self.lagging.insert(bucket);
        }
    }

    /// `from` has other content in a bucket, or could not compare it.
    pub(crate) fn on_unequal(&mut self, wall_ms: u64, replica: &dyn Replica, bucket: BucketId, from: NodeId) {
        if let Some(led) = self.led.get_mut(&bucket) {
            led.mark_differing(wall_ms, replica_bit(replica.replicas(bucket), from));
        }
    }

    pub(crate) fn reports(&self) -> impl Iterator<Item = BucketReport> {
        self.led.iter().map(|(&bucket, led)| {
            let LedBucket { identical_ms, unequal_since_ms, differing, .. } = *led;
            BucketReport { bucket, identical_ms, unequal_since_ms, differing }
        })
    }

    /// The digests of all records differ: a write may still be in flight.
    pub(crate) fn on_difference(&mut self, bucket: BucketId, from: NodeId) {
        self.differing_buckets.entry(bucket).or_default().push(from);
    }

    /// Compares a bucket with all other replicas again, as after a pull has changed it here.
    pub(crate) fn compare_again(&mut self, replica: &dyn Replica, node: NodeId, bucket: BucketId) {
        if let Some(led) = self.led.get_mut(&bucket) {
            led.equal = 0;
            let others = replica.replicas(bucket).iter().copied().filter(|other| *other != node);
            self.differing_buckets.insert(bucket, others.collect());
        }
    }
}

/// The purge mark of the replica if its content differs; `None`: it could not compare.
pub(crate) fn differing(kind: DifferenceKind) -> Option<Timestamp> {
    if let DifferenceKind::Digest { purged } = kind { Some(purged) } else { None }
}

fn replica_bit(replicas: &[NodeId], node: NodeId) -> u16 {
    replicas.iter().position(|replica| *replica == node).map_or(0, |place| 1 << place)
}
