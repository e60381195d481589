use std::collections::BTreeMap;

use quorate_types::{BucketId, NodeId, Record, Timestamp, TruncationMark, Version};
use quorate_wal::testkit::SplitMix;

use super::*;
use crate::StoreConfig;

const KEYSPACE: KeyspaceId = KeyspaceId(1);

fn store() -> Store {
    Store::new(StoreConfig { hash_seed: 0, shard: 0, shards: 1 })
}

fn set_ordered(store: &mut Store, keyspaces: &[KeyspaceId]) {
    store.set_ordered(keyspaces);
    while store.continue_indexing() {}
}

fn put(store: &mut Store, key: &[u8], time: u64) {
    let record = Record::put(Version::new(Timestamp(time), NodeId(1)), "v".repeat(time as usize % 3), None);
    let _ = store.apply(KEYSPACE, Token::of(key, 0), key, &record);
}

fn delete(store: &mut Store, key: &[u8], time: u64) {
    let record = Record::tombstone(Version::new(Timestamp(time), NodeId(1)));
    let _ = store.apply(KEYSPACE, Token::of(key, 0), key, &record);
}

fn all_keys(store: &Store) -> Vec<Vec<u8>> {
    store.keys_in_order(KEYSPACE, (Unbounded, Unbounded)).map(|(_, key, _)| key.to_vec()).collect()
}

/// Keys that all have one token: these first bytes cancel the constant by which XXH3 multiplies the next eight.
fn colliding_key(number: u64) -> Vec<u8> {
    [&0xb8fe_6c39_23a4_4bbe_u64.to_be_bytes()[..], &number.to_be_bytes(), &[0; 16]].concat()
}

/// A key that shares much or little with others, is a prefix of others, or has their token.
fn any_key(chance: &mut SplitMix) -> Vec<u8> {
    match chance.below(10) {
        0 => colliding_key(chance.below(6)),
        1 => [&colliding_key(chance.below(6))[..16], &[chance.below(40) as u8]].concat(),
        2 | 3 => format!("customer:{}:order:{}", chance.below(12), chance.below(120)).into_bytes(),
        4 => [vec![b'x'; chance.below(90) as usize], vec![chance.bits() as u8]].concat(),
        5 => chance.bits().to_be_bytes().to_vec(),
        _ => (0..=chance.below(12)).map(|_| [0, 0, 255][chance.below(3) as usize]).collect(),
    }
}

/// A store, and for each key the time of its last write and whether that deleted it.
struct World {
    chance: SplitMix,
    store: Store,
    model: BTreeMap<Vec<u8>, (u64, bool)>,
    compared: usize,
}

impl World {
    fn step(&mut self, now: u64) {
        let World { chance, store, model, .. } = self;
        let key = any_key(chance);
        let partition = Token::of(&key, 0).partition();
        let is_here = |key: &[u8]| Token::of(key, 0).partition() == partition;
        match chance.below(1_000) {
            0 => {
                let mark = TruncationMark(Timestamp(now - chance.below(now)));
                let _ = if now.is_multiple_of(2) {
                    store.truncate(KEYSPACE, mark)
                } else {
                    store.evict_through(KEYSPACE, mark)
                };
                model.retain(|_, (time, _)| *time > mark.0.0);
            }
            1 => store.set_ordered(&[]),
            2..10 => store.set_ordered(&[KEYSPACE]),
            10..40 => (0..chance.below(50)).for_each(|_| _ = store.continue_indexing()),
            40..50 => drop(store.sweep(500)),
            50..60 => {
                store.drop_bucket(BucketId { keyspace: KEYSPACE, partition });
                model.retain(|key, _| !is_here(key));
            }
            60..120 => {
                store.purge(KEYSPACE, partition, Timestamp(now));
                model.retain(|key, (_, is_deleted)| !(*is_deleted && is_here(key)));
            }
            120..130 => self.compare(&key),
            130..400 => {
                delete(store, &key, now + 1);
                model.insert(key, (now + 1, true));
            }
            _ => {
                put(store, &key, now + 1);
                model.insert(key, (now + 1, false));
            }
        }
    }

    /// Compares the values between `start` and another key, which may be before it.
    fn compare(&mut self, start: &[u8]) {
        assert_eq!(self.store.check_ordered_index(KEYSPACE), Ok(()));
        if !self.store.is_all_indexed(KEYSPACE) {
            return;
        }
        let end = any_key(&mut self.chance);
        let mut bound = |key| [Included(key), Excluded(key), Unbounded][self.chance.below(3) as usize];
        let range = (bound(start), bound(&end));
        let live = self.model.iter().filter(|(_, (_, is_deleted))| !is_deleted).map(|(key, _)| &key[..]);
        let expected: Vec<_> = live.filter(|key| RangeBounds::<[u8]>::contains(&range, *key)).collect();
        let listed =
            || self.store.keys_in_order(KEYSPACE, range).filter(|it| !it.2.is_tombstone()).map(|it| it.1);
        assert_eq!(listed().collect::<Vec<_>>(), expected);
        assert!(listed().rev().eq(expected.iter().rev().copied()));
        self.compared += expected.len();
    }
}

#[all_tests::only("long")]
#[test]
fn ranges_have_the_keys_of_a_sorted_map_whatever_happens_to_the_store() {
    for seed in 0..6 {
        let mut world =
            World { chance: SplitMix::new(seed), store: store(), model: BTreeMap::new(), compared: 0 };
        world.store.set_slice_records([2, 400][seed as usize % 2]);
        (1..6_000).for_each(|now| world.step(now));
        assert!(world.compared > 500, "seed {seed} has compared {} keys", world.compared);
    }
}

#[test]
fn keys_with_one_token_are_all_listed_also_after_the_first_is_purged() {
    let (mut store, keys) = (store(), [0, 1, 2].map(colliding_key));
    let token = Token::of(&keys[0], 0);
    assert_eq!(keys.each_ref().map(|key| Token::of(key, 0)), [token; 3]);
    set_ordered(&mut store, &[KEYSPACE]);
    for at in [1, 2, 0] {
        put(&mut store, &keys[at], 1);
    }
    assert_eq!(all_keys(&store), keys);
    delete(&mut store, &keys[1], 2);
    assert_eq!(store.purge(KEYSPACE, token.partition(), Timestamp(2)), 1);
    assert_eq!(all_keys(&store), [&keys[0][..], &keys[2]]);
}

#[test]
fn a_key_of_24_bytes_takes_at_most_25_in_any_order_and_after_deletions() {
    let shapes: [fn(u64) -> Vec<u8>; 3] = [
        |i| format!("{i:024}").into_bytes(),
        |i| format!("{:024}", u64::MAX - i).into_bytes(),
        |i| [SplitMix::new(i).bits().to_be_bytes(); 3].concat(),
    ];
    for key in shapes {
        let mut store = store();
        set_ordered(&mut store, &[KEYSPACE]);
        (0..10_000).for_each(|i| put(&mut store, &key(i), 1));
        for one_left_in in [1, 2, 4, 20] {
            (0..10_000).filter(|i| i % one_left_in != 0).for_each(|i| delete(&mut store, &key(i), 2));
            PartitionId::all().for_each(|partition| _ = store.purge(KEYSPACE, partition, Timestamp(2)));
            let bytes = store.ordered_index_bytes() as f64 / (10_000 / one_left_in) as f64;
            assert!((16.0..=25.0).contains(&bytes), "{bytes} bytes when one in {one_left_in} is left");
        }
        assert_eq!(store.check_ordered_index(KEYSPACE), Ok(()));
    }
}

#[test]
fn an_index_is_built_in_small_steps_counts_from_the_start_and_is_freed() {
    let mut store = store();
    (0..20_000u32).for_each(|i| put(&mut store, &i.to_be_bytes(), 1));
    let sizes = |store: &Store| (store.index_bytes_needed(), store.memory().index_bytes as u64);
    let (needed, used) = sizes(&store);
    store.set_ordered(&[KEYSPACE]);
    assert_eq!(store.index_bytes_needed(), needed + 20_000 * Store::ORDERED_KEY_BYTES);
    while !store.is_all_indexed(KEYSPACE) {
        let before = store.records_examined();
        assert_eq!(store.continue_indexing(), !store.is_all_indexed(KEYSPACE));
        assert!(store.records_examined() - before < 850);
    }
    assert_eq!((all_keys(&store).len(), sizes(&store).1), (20_000, used + store.ordered_index_bytes()));
    set_ordered(&mut store, &[]);
    assert_eq!((sizes(&store), store.is_all_indexed(KEYSPACE)), ((needed, used), false));
}

#[test]
fn the_keys_that_a_truncation_hides_are_listed_as_tombstones_without_reading_the_rest() {
    let mut store = store();
    set_ordered(&mut store, &[KEYSPACE]);
    (0..5_000u32).for_each(|i| put(&mut store, &i.to_be_bytes(), 1));
    let _ = store.truncate(KEYSPACE, TruncationMark(Timestamp(1)));
    let before = store.records_examined();
    let first = store.keys_in_order(KEYSPACE, (Unbounded, Unbounded)).take(10);
    assert_eq!(first.filter(|(_, _, held)| held.is_tombstone()).count(), 10);
    assert!(store.records_examined() - before <= 64);
    while store.sweep(1_000) {}
    assert_eq!(all_keys(&store).len(), 0);
}
