//! Large buckets: their slices give the answers of a plain map, and a pass reads about as many records as have changed.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_store::log::PartitionMark;
use quorate_store::{Bounds, BucketDigest, Store, StoreConfig, record_digest};
use quorate_types::{
    Actor, AsOf, BucketId, Dot, DotRange, Expiry, KeyspaceId, NodeId, PageStart, PartitionId, RangeCount,
    Record, Sibling, Siblings, Timestamp, Token, TruncationMark, Version,
};

const KEYSPACE: KeyspaceId = KeyspaceId(1);
const PARTITION: PartitionId = PartitionId(4095);
const BUCKET: BucketId = BucketId { keyspace: KEYSPACE, partition: PARTITION };
/// The most records that a slice of the usual size has in these tests.
const SLICE: u64 = 500;

/// The `number`-th key of the partition. A search would take 4,096 hashes for each, so this undoes the steps of XXH3 for 8 bytes.
fn key(number: u64) -> [u8; 8] {
    const FACTOR: u64 = 0x9FB2_1C65_1E98_DF25;
    let inverse = (0..5).fold(FACTOR, |x: u64, _| x.wrapping_mul(2u64.wrapping_sub(FACTOR.wrapping_mul(x))));
    let token = PARTITION.first_token().0 | Token::of(&number.to_le_bytes(), 1).0 >> 12;
    let mut hash = (token ^ token >> 28 ^ token >> 56).wrapping_mul(inverse);
    hash = (hash ^ ((hash >> 35) + 8)).wrapping_mul(inverse);
    for (a, b) in [(49, 24), (34, 48), (4, 32), (56, 0)] {
        hash ^= hash.rotate_left(a) ^ hash.rotate_left(b);
    }
    let key = (hash ^ 0xC73A_B174_C5EC_D5A2).rotate_left(32).to_le_bytes();
    assert_eq!(Token::of(&key, 0), Token(token));
    key
}

fn second(seconds: u64) -> Timestamp {
    Timestamp::from_parts(seconds * 1_000, 0)
}

fn version(seconds: u64) -> Version {
    Version::new(second(seconds), NodeId(1))
}

fn store() -> Store {
    Store::new(StoreConfig { hash_seed: 0, shard: 0, shards: 1 })
}

fn write(store: &mut Store, number: u64, record: &Record) {
    let key = key(number);
    store.apply(KEYSPACE, Token::of(&key, 0), &key, record).ready().expect("memory answers at once");
}

#[derive(Clone, Debug)]
enum Step {
    Write(u64, Record),
    /// Writes so many keys, so that slices are split.
    Fill(u64, Record),
    Seal(Timestamp),
    Prove(Timestamp),
    Purge(Timestamp),
    Truncate(TruncationMark),
    Evict(TruncationMark),
    Sweep(usize),
    Compare(AsOf, RangeCount, usize),
}

/// Times within two rounds of the timing wheel.
fn times() -> impl Strategy<Value = u64> + Clone {
    (1u64..60).prop_map(|step| step * 35)
}

fn plain_records() -> BoxedStrategy<Record> {
    let value = prop::option::weighted(0.7, "[a-z]{0,20}");
    let parts = (times(), value, prop::option::weighted(0.2, times()), prop::option::of(times()));
    let record = parts.prop_map(|(written, value, touched, end)| Record {
        version: version(written),
        value: value.map(Into::into),
        expiry: Expiry { version: version(touched.unwrap_or(written)), at_ms: end.map(|end| end * 1_000) },
    });
    record.boxed()
}

fn records_with_siblings() -> BoxedStrategy<Record> {
    let record = (times(), 1u32..4, prop::option::of(times())).prop_map(|(written, node, end)| {
        let version = Version::new(second(written), NodeId(node));
        let dot = Dot { actor: Actor { node: version.node, incarnation: 1 }, at: version.timestamp };
        let mut siblings = Siblings::default();
        siblings.context.extend([DotRange::from(dot)]);
        siblings.values.push(Sibling {
            version,
            dot,
            value: "v".into(),
            expires_at_ms: end.map(|end| end * 1_000),
        });
        siblings.into_record(version)
    });
    record.boxed()
}

fn steps(records: BoxedStrategy<Record>) -> impl Strategy<Value = Vec<Step>> {
    let marks = || (1u64..1_200).prop_map(|at| TruncationMark(second(at)));
    let as_of = (times(), times(), any::<bool>()).prop_map(|(written, purged, is_settled)| {
        let as_of = if is_settled { AsOf::settled } else { AsOf::stamped };
        as_of(second(written - 5), second(purged / 2))
    });
    let cut = (0u32..9).prop_map(|bits| RangeCount::of_at_least(1 << bits));
    let step = prop_oneof![
        30 => (0u64..80, records.clone()).prop_map(|(key, record)| Step::Write(key, record)),
        3 => (0u64..80, records).prop_map(|(keys, record)| Step::Fill(keys, record)),
        2 => times().prop_map(|at| Step::Seal(second(at / 2))),
        2 => times().prop_map(|at| Step::Prove(second(at / 2))),
        3 => times().prop_map(|at| Step::Purge(second(at))),
        1 => marks().prop_map(Step::Truncate),
        1 => marks().prop_map(Step::Evict),
        2 => (4_096usize..4_150).prop_map(Step::Sweep),
        8 => (as_of, cut, 1usize..20).prop_map(|(as_of, cut, limit)| Step::Compare(as_of, cut, limit)),
    ];
    prop::collection::vec(step, 0..100)
}

/// The visible records in the order of their tokens.
#[derive(Default)]
struct Model {
    records: BTreeMap<(Token, [u8; 8]), Record>,
    mark: Option<TruncationMark>,
}

impl Model {
    fn write(&mut self, number: u64, record: &Record) {
        let Some(left) = self.mark.map_or(Some(record.view()), |mark| mark.over(record.view())) else {
            return;
        };
        let (key, left) = (key(number), left.to_record());
        let _ = self.records.entry((Token::of(&key, 0), key)).or_insert_with(|| left.clone()).merge(&left);
    }

    fn raise_mark(&mut self, mark: TruncationMark) {
        self.mark = self.mark.max(Some(mark));
        let records = std::mem::take(&mut self.records).into_iter();
        self.records =
            records.filter_map(|(key, record)| Some((key, mark.over(record.view())?.to_record()))).collect();
    }

    /// The digests of the records that replicas compare. Of a record with a later sibling, they compare the earlier ones.
    fn compared(&self, as_of: AsOf) -> impl Iterator<Item = (Token, &[u8], u128)> {
        self.records.iter().filter_map(move |((token, key), record)| {
            let mut parts = vec![record.clone()];
            if record.view().has_siblings() && as_of.is_later(record.version.timestamp) {
                parts = Siblings::of(record.view()).values.iter().map(Sibling::to_record).collect();
            }
            let included = parts.iter().filter(|part| as_of.includes(part.view()));
            let digest = included.map(|part| record_digest(key, part.view())).reduce(u128::wrapping_add)?;
            Some((*token, &key[..], digest))
        })
    }
}

fn take(store: &mut Store, model: &mut Model, step: &Step) {
    match *step {
        Step::Write(number, ref record) => {
            write(store, number, record);
            model.write(number, record);
        }
        Step::Fill(keys, ref record) => {
            (0..keys).for_each(|number| take(store, model, &Step::Write(number, record.clone())));
        }
        Step::Seal(through) => store.seal(KEYSPACE, PARTITION, through),
        Step::Prove(through) => {
            store.seal(KEYSPACE, PARTITION, through);
            store.prepare_proof(KEYSPACE, PARTITION);
        }
        Step::Purge(through) => {
            let before = model.records.len();
            model.records.retain(|_, record| record.view().dead_from().is_none_or(|from| from > through));
            assert!(before == model.records.len() || store.is_due(BUCKET, through) || store.is_sweeping());
            assert_eq!(store.purge(KEYSPACE, PARTITION, through), before - model.records.len());
        }
        Step::Truncate(mark) => {
            let _ = store.truncate(KEYSPACE, mark);
            model.raise_mark(mark);
        }
        Step::Evict(mark) => {
            let _ = store.evict_through(KEYSPACE, mark);
            model.raise_mark(mark);
        }
        Step::Sweep(records) => drop(store.sweep(records)),
        Step::Compare(as_of, cut, limit) => compare(store, model, as_of, cut, limit),
    }
}

fn compare(store: &Store, model: &Model, as_of: AsOf, cut: RangeCount, limit: usize) {
    let (mut digests, mut listed) = (vec![BucketDigest(0); cut.ranges()], Vec::new());
    for (token, _, digest) in model.compared(as_of) {
        let sum = &mut digests[usize::from(cut.range_of(token))].0;
        *sum = sum.wrapping_add(digest);
    }
    assert_eq!(store.outline(BUCKET, as_of, cut), digests);
    for range in (0..=u8::MAX).take(cut.ranges()) {
        let mut after: Option<Bytes> = None;
        loop {
            let page = store.listing(BUCKET, as_of, (cut, range), after.as_deref(), limit);
            after = page.entries.last().map(|last| last.key.clone());
            listed.extend(page.entries.into_iter().map(|entry| (entry.key.to_vec(), entry.digest)));
            if page.done {
                break;
            }
        }
    }
    let wanted: Vec<_> =
        model.compared(as_of).map(|(_, key, digest)| (key.to_vec(), digest as u64)).collect();
    assert_eq!(listed, wanted);
    let wanted = model.records.iter().map(|((_, key), record)| (Bytes::copy_from_slice(key), record.clone()));
    assert_eq!(paged(store, limit), wanted.collect::<Vec<_>>());
    let all = model.compared(AsOf::stamped(Timestamp(u64::MAX), Timestamp(0)));
    assert_eq!(store.digest(KEYSPACE, PARTITION).0, all.fold(0, |sum: u128, (.., it)| sum.wrapping_add(it)));
}

fn paged(store: &Store, limit: usize) -> Vec<(Bytes, Record)> {
    let mut entries: Vec<(Bytes, Record)> = Vec::new();
    loop {
        let after = entries.last().map(|(key, _)| &key[..]);
        let page = store
            .page(KEYSPACE, PARTITION, after.into(), limit, usize::MAX)
            .ready()
            .expect("it is in memory");
        entries.extend(page.entries);
        if page.done {
            return entries;
        }
    }
}

fn run(steps: &[Step], slice_records: usize) {
    let (mut store, mut model) = (store(), Model::default());
    store.set_slice_records(slice_records);
    for step in steps {
        take(&mut store, &mut model, step);
        assert_eq!(store.check_slices(BUCKET), Ok(()), "after {step:?}");
    }
    while store.sweep(usize::MAX) {}
    compare(
        &store,
        &model,
        AsOf::stamped(store.sealed(KEYSPACE, PARTITION), Timestamp(0)),
        RangeCount::WHOLE,
        7,
    );
    let counted: u64 = store.stats().map(|(_, totals)| totals.keys + totals.tombstones).sum();
    assert_eq!(counted, model.records.len() as u64);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn slices_of_any_size_give_the_answers_of_a_map(steps in steps(plain_records()), slice_records in 1usize..40) {
        run(&steps, slice_records);
    }

    #[test]
    fn so_they_do_with_siblings(mut steps in steps(records_with_siblings()), slice_records in 1usize..40) {
        // What a mark leaves of siblings depends on the sweep.
        steps.retain(|step| !matches!(step, Step::Truncate(_) | Step::Evict(_)));
        run(&steps, slice_records);
    }
}

/// A bucket of so many keys, written at second 1.
fn filled(keys: u64, expires_at_ms: Option<u64>) -> Store {
    let (mut store, record) = (store(), Record::put(version(1), "v", expires_at_ms));
    (0..keys).for_each(|number| write(&mut store, number, &record));
    store
}

/// How many records `step` examines.
fn examined<T>(store: &mut Store, step: impl FnOnce(&mut Store) -> T) -> u64 {
    let before = store.records_examined();
    step(store);
    store.records_examined() - before
}

#[test]
fn proofs_and_purges_of_a_few_expiring_keys_read_only_those() {
    let mut store = filled(25_000, None);
    store.seal(KEYSPACE, PARTITION, second(2));
    let mut records = 0;
    for now in 20..60 {
        for number in (0..10).map(|nth| 25_000 + now * 10 + nth) {
            write(&mut store, number, &Record::put(version(now), "v", Some(now * 1_000 + 100)));
        }
        let as_of = AsOf::stamped(second(now - 6), second(now - 7));
        records += examined(&mut store, |store| {
            store.seal(KEYSPACE, PARTITION, as_of.written);
            store.prepare_proof(KEYSPACE, PARTITION);
            store.outline(BUCKET, as_of, RangeCount::WHOLE);
            store.purge(KEYSPACE, PARTITION, second(now - 13))
        });
    }
    assert_eq!(store.records_in(BUCKET), 25_000 + 140);
    assert!(records < 400 * 30, "{records} for 400 writes, each of which waits 13 rounds for its purge");
}

#[test]
fn keys_that_expire_much_later_are_not_due_again_every_minute() {
    let mut store = filled(2_000, Some(86_400_000));
    write(&mut store, 0, &Record::tombstone(version(2)));
    let mut purges = Vec::new();
    for now in (1..600).map(|minute| second(minute * 60)) {
        if store.is_due(BUCKET, now) {
            purges.push(store.purge(KEYSPACE, PARTITION, now));
        }
    }
    assert_eq!(purges, [1, 0]);
    assert_eq!(store.purge(KEYSPACE, PARTITION, second(86_400)), 1_999);
}

#[test]
fn a_difference_is_found_by_reading_one_range_of_a_few_hundred_keys() {
    let as_of = AsOf::settled(second(10), Timestamp(0));
    for (keys, ranges) in [(1_000, 4), (10_000, 32)] {
        let (mut ours, mut theirs) = (filled(keys, None), filled(keys - 1, None));
        let cut = ours.finest_cheap_cut(BUCKET);
        assert_eq!(cut.ranges(), ranges);
        for store in [&mut ours, &mut theirs] {
            assert_eq!(examined(store, |store| store.outline(BUCKET, as_of, cut)), 0);
            assert_eq!(store.outline_cost(BUCKET, as_of), 0);
        }
        let range = (cut, cut.range_of(Token::of(&key(keys - 1), 0)));
        assert!(examined(&mut ours, |store| store.listing(BUCKET, as_of, range, None, 4_096)) < SLICE);
    }
}

#[test]
fn no_insert_page_watch_or_sweep_reads_more_than_a_few_slices() {
    let (mut store, record) = (store(), Record::put(version(1), "v", None));
    let inserts = (0..30_000).map(|number| examined(&mut store, |store| write(store, number, &record)));
    assert!(inserts.max() < Some(2 * SLICE));

    let (after, everything) = (key(7), AsOf::stamped(second(1), Timestamp(0)));
    let page = |store: &mut Store| store.page(KEYSPACE, PARTITION, PageStart::After(&after), 100, usize::MAX);
    assert!(examined(&mut store, page) < 2 * SLICE);
    let listing =
        |store: &mut Store| store.listing(BUCKET, everything, (RangeCount::WHOLE, 0), Some(&after), 100);
    assert!(examined(&mut store, listing) < 2 * SLICE);

    let (history, mut found) = (store.history(BUCKET).unwrap(), 0);
    let mut next = Some(PARTITION.first_token());
    while let Some(from) = next {
        let (examined, rest) = history.changes_from(from, 0, 1_000, |_, _| found += 1);
        assert!((examined as u64) < 1_000 + SLICE);
        next = rest;
    }
    assert_eq!(found, 30_000);

    let _ = store.truncate(KEYSPACE, TruncationMark(second(2)));
    assert!(examined(&mut store, |store| write(store, 0, &Record::put(version(3), "v", None))) < SLICE);
    while store.is_sweeping() {
        assert!(examined(&mut store, |store| store.sweep(1_000)) < 1_000 + SLICE);
    }
    assert_eq!(store.records_in(BUCKET), 1);
}

/// Repeats a purge or a drop in parts of 1,000 records, and returns the number of removed records.
fn in_parts(store: &mut Store, part: impl Fn(&mut Store, usize) -> (usize, bool)) -> usize {
    let (mut removed, mut is_done) = (0, false);
    while !is_done {
        let step = |store: &mut Store| {
            let (records, is_last) = part(store, 1_000);
            (removed, is_done) = (removed + records, is_last);
        };
        assert!(examined(store, step) < 4_000);
        assert_eq!(store.check_slices(BUCKET), Ok(()));
    }
    removed
}

#[test]
fn a_large_purge_or_drop_takes_short_steps_even_before_a_sweep() {
    let mark = PartitionMark { keyspace: KEYSPACE, partition: PARTITION, through: second(5) };
    let mut stores = [(); 2].map(|()| filled(8_000, Some(2_000)));
    for store in &mut stores {
        write(store, 0, &Record::put(version(9), "v", None));
        let _ = store.truncate(KEYSPACE, TruncationMark(Timestamp(1)));
    }
    assert_eq!(in_parts(&mut stores[0], |store, records| store.purge_part(mark, records)), 7_999);
    stores[1].seal(KEYSPACE, PARTITION, second(5));
    assert_eq!(in_parts(&mut stores[1], |store, records| store.drop_part(BUCKET, records)), 8_000);
    let left = stores.map(|store| (store.totals(KEYSPACE).keys, store.sealed(KEYSPACE, PARTITION)));
    assert_eq!(left, [(1, second(5)), (0, Timestamp(0))]);
}

#[test]
fn a_page_with_a_rare_prefix_ends_early_and_the_scan_still_finds_its_key() {
    let mut store = filled(3_000, None);
    let (last, _) = paged(&store, usize::MAX).pop().unwrap();
    store.set_slice_records(15);
    let (mut after, mut found, mut pages) = (None::<Bytes>, Vec::new(), 0);
    loop {
        let mut bounds = Bounds::new(after.as_deref().into(), 10, usize::MAX);
        bounds.prefix = &last;
        let page = store.get_page_of_scan(BUCKET, bounds).ready();
        let page = page.unwrap().unwrap();
        (after, pages) = (page.entries.last().map(|(key, _)| key.clone()), pages + 1);
        found.extend(
            page.entries.into_iter().filter(|(_, record)| record.value.is_some()).map(|(key, _)| key),
        );
        if page.done {
            break;
        }
    }
    assert_eq!((found, pages), (vec![last], 4), "eight slices, of which each page skips two");
}
