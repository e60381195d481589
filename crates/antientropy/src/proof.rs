//! Proves that all replicas of some buckets are equal up to a time, so that their tombstones may be purged.
//!
//! Equal digests alone would not prove that: a write with timestamp 5 could reach one replica just after all were compared up to
//! 7. So each replica first logs a *seal* at 7, which makes it refuse such late writes, and only then computes its digest.
//!
//! Invariants:
//! - the digest of a replica is taken when its seal is applied, in log order: earlier writes are included, and no
//!   write as old can follow;
//! - a seal is never later than the time as of which the replicas were found identical, so it keeps out no hint that is
//!   still needed;
//! - a bucket is proven when *every* other replica is equal as of the seal, except one that is set aside;
//! - one proof at a time, for as many buckets as a step may read.

use std::collections::BTreeMap;

use quorate_types::{AsOf, BucketId, NodeId, RangeCount, Timestamp, mutant};
use quorate_wire::BucketSummary;

use crate::replica::Replica;
use crate::rounds::{BUCKETS_MAX, Batches, RECORDS_PER_STEP};

#[derive(Debug, Default)]
pub(crate) struct Proofs {
    /// The buckets that were found identical, and as of when.
    pub(crate) candidates: BTreeMap<BucketId, Timestamp>,
    running: Option<Proof>,
}

#[derive(Debug)]
struct Proof {
    through: Timestamp,
    /// `None` until the local replica is sealed.
    buckets: BTreeMap<BucketId, Option<BucketSummary>>,
    /// Unanswered comparisons.
    open: usize,
}

impl Proofs {
    /// Starts a proof up to `latest` or an earlier time. Returns that time and the buckets to seal.
    pub(crate) fn begin(
        &mut self,
        replica: &dyn Replica,
        latest: Timestamp,
    ) -> Option<(Timestamp, Vec<BucketId>)> {
        while self.running.is_none() {
            let through = latest.min(*self.candidates.first_key_value()?.1);
            let batch = self.take_batch(replica, through, |as_of| latest.min(as_of) == through);
            if !batch.is_empty() {
                let buckets = batch.iter().map(|bucket| (*bucket, None)).collect();
                self.running = Some(Proof { through, buckets, open: 0 });
                return Some((through, batch));
            }
        }
        None
    }

    /// Removes candidates whose time `fits`, until those with something to purge fill a step. Returns these.
    fn take_batch(
        &mut self,
        replica: &dyn Replica,
        through: Timestamp,
        fits: impl Fn(Timestamp) -> bool,
    ) -> Vec<BucketId> {
        let (mut batch, mut records) = (Vec::new(), 0);
        let mut candidates = self.candidates.extract_if(.., |_, as_of| fits(*as_of));
        while records < RECORDS_PER_STEP
            && batch.len() < BUCKETS_MAX
            && let Some((bucket, _)) = candidates.next()
        {
            if replica.is_due(bucket, through) && replica.may_prove(bucket, through) {
                records += replica.outline_cost(bucket, AsOf::stamped(through, through));
                batch.push(bucket);
            }
        }
        batch
    }

    /// A bucket is sealed here. Once all are, returns the comparisons for the other replicas.
    pub(crate) fn on_sealed(
        &mut self,
        node: NodeId,
        replica: &dyn Replica,
        bucket: BucketId,
        purged: Timestamp,
    ) -> Option<(Timestamp, Batches)> {
        let proof = self.running.as_mut()?;
        let digest = replica.outline(bucket, AsOf::stamped(proof.through, purged), RangeCount::WHOLE)[0];
        *proof.buckets.get_mut(&bucket)? = Some(BucketSummary { bucket, digest, purged });
        let sealed: Vec<BucketSummary> = proof.buckets.values().copied().collect::<Option<_>>()?;
        let mut batches = Batches::default();
        for summary in sealed {
            if !replica.may_prove(summary.bucket, proof.through) {
                proof.buckets.remove(&summary.bucket);
            } else if !batches.add_all(replica, node, summary) {
                mutant!(PurgeOneMissing => continue);
                proof.buckets.remove(&summary.bucket);
            }
        }
        Some((proof.through, batches))
    }

    /// Cancels the running proof.
    pub(crate) fn give_up(&mut self) {
        self.running = None;
    }

    /// The number of comparisons that were sent.
    pub(crate) fn on_requests_sent(&mut self, requests: usize) {
        if let Some(proof) = &mut self.running {
            proof.open = requests;
        }
    }

    /// A comparison was answered or timed out: these buckets are not equal.
    pub(crate) fn on_answer(&mut self, unequal: impl Iterator<Item = BucketId>) {
        let Some(proof) = &mut self.running else { return };
        for bucket in unequal {
            proof.buckets.remove(&bucket);
        }
        proof.open = proof.open.saturating_sub(1);
    }

    /// The proven buckets, once all replicas have answered.
    pub(crate) fn take_proven(&mut self) -> Option<(Timestamp, Vec<BucketId>)> {
        let is_over = |proof: &mut Proof| proof.open == 0 && proof.buckets.values().all(Option::is_some);
        let Proof { through, buckets, .. } = self.running.take_if(is_over)?;
        Some((through, buckets.into_keys().collect()))
    }
}
