//! Anti-entropy over long links: how much is in flight, and from which replica it comes.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::{
    AsOf, BucketId, KeyspaceId, Mono, NodeId, Now, PartitionId, RangeCount, Record, Timestamp, Version,
};
use quorate_wire::{
    BucketSummary, Compare, CompareSum, Difference, DifferenceKind, Outlined, PageResult, Stage,
};

use crate::{Answer, AntiEntropy, Effect, HeldRecord, RepairConfig, Replica, Request, Source};

const REMOTE: NodeId = NodeId(1);
const NEAR: NodeId = NodeId(2);
const OWN: NodeId = NodeId(3);

fn bucket(partition: u16) -> BucketId {
    BucketId { keyspace: KeyspaceId(1), partition: PartitionId(partition) }
}

/// With this digest, no bucket is swept yet, and each digest reads 10,000 records.
const UNSWEPT: u128 = 7;

/// Empty buckets on three replicas. The first has this digest.
struct Buckets(u128);

impl Replica for Buckets {
    fn replicated(&self, partition: PartitionId) -> Vec<BucketId> {
        vec![bucket(partition.0)]
    }

    fn replicas(&self, _: BucketId) -> &[NodeId] {
        &[REMOTE, NEAR, OWN]
    }

    fn connection(&self, _: NodeId, _: PartitionId) -> Option<u64> {
        Some(1)
    }

    fn is_remote(&self, node: NodeId) -> bool {
        node == REMOTE
    }

    fn distance(&self, node: NodeId) -> Duration {
        Duration::from_millis(if node == REMOTE { 250 } else { 0 })
    }

    fn digest(&self, of: BucketId) -> u128 {
        if of == bucket(0) { self.0 } else { 0 }
    }

    fn digest_cost(&self, _: BucketId) -> usize {
        if self.0 == UNSWEPT { 10_000 } else { 0 }
    }

    fn outline(&self, of: BucketId, _: AsOf, _: RangeCount) -> Vec<u128> {
        vec![self.digest(of)]
    }

    fn records(&self, _: BucketId) -> usize {
        0
    }

    fn keys(&self, _: BucketId, _: AsOf, _: (RangeCount, u8)) -> Vec<Bytes> {
        Vec::new()
    }

    fn may_seal(&self) -> bool {
        false
    }

    fn value_version(&self, _: BucketId, _: &[u8]) -> Option<Version> {
        None
    }

    fn is_behind(&self, _: BucketId) -> bool {
        false
    }

    fn held(&self, _: BucketId, _: &[u8]) -> Option<HeldRecord> {
        None
    }

    fn is_due(&self, _: BucketId, _: Timestamp) -> bool {
        false
    }

    fn sealed(&self, _: BucketId) -> Timestamp {
        Timestamp(0)
    }

    fn purged(&self, _: BucketId) -> Timestamp {
        Timestamp(0)
    }
}

type Asked = Vec<(NodeId, u64, Request)>;

fn at(second: u64) -> Now {
    Now { mono: Mono(0) + Duration::from_secs(second), wall_ms: 100_000 + second * 1_000 }
}

fn machine(node: NodeId) -> AntiEntropy {
    AntiEntropy::new(node, RepairConfig { bytes_per_second: u64::MAX, ..RepairConfig::default() })
}

/// Gives the same answer to all that was `asked`. Returns the next requests.
fn answer(machine: &mut AntiEntropy, second: u64, asked: &Asked, answer: &Answer) -> Asked {
    let mut effects = Vec::new();
    for (_, ticket, _) in asked {
        machine.on_answer(at(second), *ticket, answer.clone(), &Buckets(0), &mut effects);
    }
    machine.poll(at(second), &Buckets(0), &mut effects);
    let requests = effects.into_iter().filter_map(|effect| match effect {
        Effect::Ask { to, ticket, request, .. } => Some((to, ticket, request)),
        _ => None,
    });
    requests.collect()
}

fn poll(machine: &mut AntiEntropy, second: u64) -> Asked {
    answer(machine, second, &Vec::new(), &digest(0))
}

fn digest(digest: u128) -> Answer {
    Answer::Outlined(Outlined::Ranges { digests: vec![digest], sealed: Timestamp(0) })
}

/// The replicas that are pulled one after the other, if all turn out to be equal.
fn sources(machine: &mut AntiEntropy, second: u64) -> Vec<NodeId> {
    let (mut asked, mut sources) = (poll(machine, second), Vec::new());
    while let [(source, ..)] = asked[..] {
        sources.push(source);
        asked = answer(machine, second, &asked, &digest(0));
    }
    sources
}

fn pulling_from(source: NodeId) -> AntiEntropy {
    let mut machine = machine(OWN);
    (0..1_000).for_each(|partition| machine.pull_everything(bucket(partition), source, Source::Complete));
    machine
}

#[test]
fn a_bucket_is_pulled_from_the_nearest_replica_first() {
    let mut machine = machine(OWN);
    for source in [REMOTE, NEAR] {
        machine.pull_everything(bucket(0), source, Source::Complete);
    }
    assert_eq!(sources(&mut machine, 0), [NEAR, REMOTE]);
}

#[test]
fn more_pulls_run_at_once_over_a_long_link() {
    assert_eq!([NEAR, REMOTE].map(|source| poll(&mut pulling_from(source), 0).len()), [16, 512]);
}

#[test]
fn the_pages_in_flight_are_limited_by_their_size() {
    for (value_bytes, expected) in [(100, [8, 80, 512]), (4 << 20, [8, 2, 2])] {
        let mut machine = pulling_from(REMOTE);
        let record = Record::put(Version::new(Timestamp(1), REMOTE), vec![0; value_bytes], None);
        let page = Answer::Page(PageResult::Page { entries: vec![("k".into(), record)], done: false });
        let mut asked = poll(&mut machine, 0);
        let in_flight = [&digest(1), &page, &page].map(|next| {
            asked = answer(&mut machine, 0, &asked, next);
            asked.len()
        });
        assert_eq!(in_flight, expected);
    }
}

#[test]
fn only_the_first_replica_of_a_data_centre_pulls_from_another_unless_it_makes_no_progress() {
    let buckets = vec![BucketSummary { bucket: bucket(0), digest: 1, purged: Timestamp(0) }];
    let compare =
        Compare { id: 1, ring_hash: 0, stage: Stage::Written(Timestamp(1)), buckets, time_left_ms: 1 };
    let rounds = |node| {
        let mut machine = machine(node);
        [0, 10, 20].map(|second| {
            machine.on_compare(at(second), REMOTE, 1, &compare, &Buckets(0), &mut Vec::new());
            sources(&mut machine, second)
        })
    };
    assert_eq!(rounds(NEAR), [[REMOTE]; 3]);
    assert_eq!(rounds(OWN), [vec![NEAR], vec![NEAR], vec![NEAR, REMOTE]]);
}

#[test]
fn digests_are_sent_only_if_their_checksum_differs() {
    let mut leader = machine(REMOTE);
    leader.start_round_now();
    let asked = poll(&mut leader, 0);
    let [_, (OWN, _, Request::CompareSum { buckets, sum })] = &asked[..] else { panic!("{asked:?}") };
    let partitions = buckets.iter().map(|bucket| bucket.partition).collect();
    let request = CompareSum { id: 1, tag: 0, partitions, sum: *sum };
    assert_eq!(
        [0, 1].map(|digest| machine(OWN).on_compare_sum(REMOTE, &request, &Buckets(digest))),
        [true, false]
    );
    assert_eq!(answer(&mut leader, 0, &asked, &Answer::Compared(Ok(Vec::new()))), []);
    assert_eq!(leader.take_identical_ms(), Some(at(0).wall_ms));

    let differs = Answer::Compared(Ok(vec![Difference { index: 0, kind: DifferenceKind::Refused }]));
    let asked = poll(&mut leader, 10);
    let asked = answer(&mut leader, 10, &asked, &differs);
    assert_eq!(asked.len(), 8, "four messages for each replica");
    answer(&mut leader, 10, &asked, &differs);
    assert_eq!(leader.take_identical_ms(), Some(at(0).wall_ms));
}

#[test]
fn a_replica_that_is_sweeping_compares_only_a_few_buckets_in_one_step() {
    let summary = |partition| BucketSummary { bucket: bucket(partition), digest: 0, purged: Timestamp(0) };
    let compare = Compare {
        id: 1,
        ring_hash: 0,
        stage: Stage::Now,
        buckets: (1..5).map(summary).collect(),
        time_left_ms: 1,
    };
    let mut effects = Vec::new();
    machine(OWN).on_compare(at(0), REMOTE, 1, &compare, &Buckets(UNSWEPT), &mut effects);
    let [Effect::Reply { result: Ok(differences), .. }] = &effects[..] else { panic!("{effects:?}") };
    assert_eq!(differences[..], [2, 3].map(|index| Difference { index, kind: DifferenceKind::Refused }));
}

#[test]
fn a_bucket_is_found_identical_although_a_replica_misses_a_write_in_every_round() {
    let mut leader = machine(REMOTE);
    leader.start_round_now();
    let mut identical = Vec::new();
    for second in 0..=30 {
        // The others have pulled what was settled in the last round, and have missed a write since.
        let pulled_ms = at(second / 10 * 10).wall_ms - 12_000;
        let mut asked = poll(&mut leader, second);
        while let Some(one) = asked.pop() {
            let differs = match &one.2 {
                Request::Compare { stage: Stage::Written(written), .. } => written.wall_ms() > pulled_ms,
                Request::Compare { buckets, .. } => buckets[0].bucket == bucket(0),
                _ => true,
            };
            let difference = Difference { index: 0, kind: DifferenceKind::Digest { purged: Timestamp(0) } };
            let reply = match one.2 {
                Request::Compare { .. } | Request::CompareSum { .. } => {
                    Answer::Compared(Ok(differs.then_some(difference).into_iter().collect()))
                }
                _ => digest(0),
            };
            asked.extend(answer(&mut leader, second, &vec![one], &reply));
        }
        identical.extend(leader.buckets().next().unwrap().identical_ms);
    }
    identical.dedup();
    assert_eq!(identical, [at(7).wall_ms, at(18).wall_ms]);
}
