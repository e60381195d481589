//! Anti-entropy of one shard, step by step: when it purges, and how that affects a running pull.

// clippy's `allow-unwrap-in-tests` does not cover the plain functions of a test crate.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use bytes::Bytes;
use quorate_antientropy::{Answer, AntiEntropy, Effect, HeldRecord, RepairConfig, Replica, Request, Source};
use quorate_types::{
    AsOf, BucketId, KeyspaceId, Mono, NodeId, Now, PartitionId, RangeCount, Record, Timestamp, Version,
};
use quorate_wire::{Outlined, PageResult};

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const BUCKET: BucketId = BucketId { keyspace: KeyspaceId(1), partition: PartitionId(0) };
const PURGE_DELAY: Duration = Duration::from_secs(30);

/// A bucket without records, of which some may be due for a purge.
struct Bucket;

impl Replica for Bucket {
    fn replicated(&self, partition: PartitionId) -> Vec<BucketId> {
        Vec::from_iter((partition == BUCKET.partition).then_some(BUCKET))
    }

    fn replicas(&self, _: BucketId) -> &[NodeId] {
        &NODES
    }

    fn connection(&self, _: NodeId, _: PartitionId) -> Option<u64> {
        Some(1)
    }

    fn may_seal(&self) -> bool {
        true
    }

    fn is_behind(&self, _: BucketId) -> bool {
        false
    }

    fn records(&self, _: BucketId) -> usize {
        0
    }

    fn digest(&self, _: BucketId) -> u128 {
        7
    }

    fn outline(&self, _: BucketId, _: AsOf, _: RangeCount) -> Vec<u128> {
        vec![7]
    }

    fn keys(&self, _: BucketId, _: AsOf, _: (RangeCount, u8)) -> Vec<Bytes> {
        Vec::new()
    }

    fn value_version(&self, _: BucketId, _: &[u8]) -> Option<Version> {
        None
    }

    fn held(&self, _: BucketId, _: &[u8]) -> Option<HeldRecord> {
        None
    }

    fn sealed(&self, _: BucketId) -> Timestamp {
        Timestamp(0)
    }

    fn purged(&self, _: BucketId) -> Timestamp {
        Timestamp(0)
    }

    fn is_due(&self, _: BucketId, _: Timestamp) -> bool {
        true
    }
}

struct Bench {
    machine: AntiEntropy,
    now: Now,
    /// A request of a pull that is not answered.
    open: Option<u64>,
    purged_at: Option<Mono>,
    applied: usize,
}

impl Bench {
    fn new() -> Bench {
        let config = RepairConfig { purge_delay: PURGE_DELAY, ..RepairConfig::default() };
        let now = Now { mono: Mono(0), wall_ms: 1_000_000 };
        let machine = AntiEntropy::new(NODES[0], config);
        Bench { machine, now, open: None, purged_at: None, applied: 0 }
    }

    /// Lets time pass until the next timer, but at most until `end`, and answers what is asked: all replicas are equal. The page of
    /// a pull is not answered.
    fn step(&mut self, end: Mono) {
        let next = self.machine.next_timer().max(self.now.mono).min(end);
        self.now.wall_ms += next.since(self.now.mono).as_millis() as u64;
        self.now.mono = next;
        let mut effects = Vec::new();
        self.machine.poll(self.now, &Bucket, &mut effects);
        while let Some(effect) = effects.pop() {
            match effect {
                Effect::Ask {
                    ticket, request: Request::Compare { .. } | Request::CompareSum { .. }, ..
                } => {
                    let equal = Answer::Compared(Ok(Vec::new()));
                    self.machine.on_answer(self.now, ticket, equal, &Bucket, &mut effects);
                }
                Effect::Ask { ticket, request: Request::Outline { .. }, .. } => {
                    let differs = Outlined::Ranges { digests: vec![8], sealed: Timestamp(0) };
                    self.machine.on_answer(
                        self.now,
                        ticket,
                        Answer::Outlined(differs),
                        &Bucket,
                        &mut effects,
                    );
                }
                Effect::Ask { ticket, .. } => self.open = Some(ticket),
                Effect::Seal { ticket, .. } => {
                    self.machine.on_sealed(self.now, ticket, &Bucket, &mut effects);
                }
                Effect::Purge { .. } => self.purged_at = self.purged_at.or(Some(self.now.mono)),
                Effect::Apply { .. } | Effect::DeleteSiblings { .. } => self.applied += 1,
                Effect::Reply { .. } | Effect::Pulled(_) => {}
            }
        }
    }

    fn run(&mut self, end: Mono, is_over: impl Fn(&Bench) -> bool) {
        while self.now.mono < end && !is_over(self) {
            self.step(end);
        }
    }

    fn answer_pull(&mut self) {
        let record = Record::put(Version::new(Timestamp(1), NODES[1]), "old", None);
        let page = PageResult::Page { entries: vec![("k".into(), record)], done: true };
        let mut effects = Vec::new();
        let ticket = self.open.take().unwrap();
        self.machine.on_answer(self.now, ticket, Answer::Page(page), &Bucket, &mut effects);
        self.applied += effects.iter().filter(|effect| matches!(effect, Effect::Apply { .. })).count();
    }
}

/// No request that began before the proof is under way by then.
#[test]
fn a_purge_follows_the_proof_after_purge_delay() {
    let mut bench = Bench::new();
    bench.run(Mono(0) + Duration::from_mins(2), |bench| bench.purged_at.is_some());
    // The first round begins after a tenth of the interval; all answers come at once.
    assert_eq!(bench.purged_at, Some(Mono(0) + Duration::from_secs(1) + PURGE_DELAY));
}

#[test]
fn what_a_pull_brings_after_the_purge_is_not_applied() {
    for (is_purged, applied) in [(false, 1), (true, 0)] {
        let mut bench = Bench::new();
        bench.machine.pull_everything(BUCKET, NODES[1], Source::Complete);
        bench.run(Mono(0) + Duration::from_mins(2), |bench| {
            if is_purged { bench.purged_at.is_some() } else { bench.open.is_some() }
        });
        bench.answer_pull();
        assert_eq!(bench.applied, applied, "purged before: {is_purged}");
    }
}
