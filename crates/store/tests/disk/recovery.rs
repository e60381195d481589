//! What is durable comes back: from the log, from a checkpoint, from both, with any number of shards.

use std::collections::BTreeSet;

use quorate_store::Store;
use quorate_store::disk::Opened;
use quorate_store::log::{self, KIND_CLOCK_CEILING, KIND_DROP, KIND_PURGE, KIND_SEAL, PartitionMark};
use quorate_types::{BucketId, Generation, PartitionId, Record, Timestamp, Token, TruncationMark};

use crate::support::*;

fn key(i: u32) -> Vec<u8> {
    format!("key-{i}").into_bytes()
}

#[test]
fn a_first_start_makes_a_directory_and_the_next_finds_it() {
    let disk = Disk::real();
    let first = disk.open(1);
    assert_eq!(first.generation, Generation(5));
    assert_eq!((first.report.checkpoint, first.report.log_records), (0, 0));
    let log_id = first.checkpoints.manifest().log_id;
    drop(first);
    let second = disk.open(1);
    assert_eq!(second.generation, Generation(6));
    assert_eq!(second.checkpoints.manifest().log_id, log_id);
}

#[test]
fn the_log_alone_brings_everything_back_whatever_the_number_of_shards() {
    let disk = Disk::real();
    let mut node = disk.open(1);
    for i in 0..500 {
        write(&mut node, KEYSPACE, &key(i % 300), &put(u64::from(i) + 1, &format!("value {i}")));
    }
    write(&mut node, KEYSPACE, &key(5), &Record::tombstone(version(900)));
    write(&mut node, REMOVED, &key(5), &put(1, "kept though no config names the keyspace"));
    for shards in [2, 1, 3, 8] {
        node = disk.restart(node, shards);
        assert_eq!(node.stores.len(), shards);
        assert_eq!(node.report.log_records, 502);
    }
}

#[test]
fn the_log_is_replayed_on_top_of_the_checkpoint() {
    for shards in [1, 2] {
        let disk = Disk::real();
        let mut node = disk.open(shards);
        for i in 0..200 {
            write(&mut node, KEYSPACE, &key(i), &put(1, "before"));
        }
        checkpoint(&mut node, Timestamp(0)).unwrap();
        write(&mut node, KEYSPACE, &key(1), &put(2, "after"));
        write(&mut node, KEYSPACE, &key(2), &Record::tombstone(version(2)));
        let expected = contents(&node.stores);
        let node = disk.restart(node, shards);
        assert_eq!(expected[&(KEYSPACE, key(1))], put(2, "after"));
        assert_eq!(expected[&(KEYSPACE, key(2))], Record::tombstone(version(2)));
        assert_eq!((node.report.checkpoint, node.report.checkpoint_records), (1, 200));
        assert_eq!(node.report.log_records, 2);
    }
}

#[test]
fn a_truncation_survives_the_log_and_the_checkpoint_and_hides_what_is_replayed_after_it() {
    let disk = Disk::real();
    let mut node = disk.open(2);
    (0..200).for_each(|i| write(&mut node, KEYSPACE, &key(i), &put(u64::from(i) + 1, "before")));
    write(&mut node, REMOVED, &key(1), &put(1, "of another keyspace"));
    truncate(&mut node, KEYSPACE, TruncationMark(Timestamp(150))).unwrap();
    let expected = contents(&node.stores);
    assert_eq!(expected.len(), 50 + 1);
    // From the log alone, then from a checkpoint alone, each with another number of shards.
    let mut node = disk.restart(node, 1);
    checkpoint(&mut node, Timestamp(0)).unwrap();
    let mut node = disk.restart(node, 3);
    assert_eq!((node.report.log_records, node.report.checkpoint_records), (0, 51));
    // A hint from before the truncation arrives late.
    write(&mut node, KEYSPACE, &key(7), &put(8, "before"));
    assert_eq!(contents(&node.stores), expected);
    disk.restart(node, 2);
}

#[test]
fn the_log_is_cut() {
    let disk = Disk::real();
    let mut node = disk.open(2);
    let value = "v".repeat(1000);
    for round in 1..=5 {
        for i in 0..100 {
            write(&mut node, KEYSPACE, &key(i), &put(round, &value));
        }
        checkpoint(&mut node, Timestamp(0)).unwrap();
    }
    assert!(node.wal.oldest_lsn() > quorate_wal::Lsn::new(450), "{}", node.wal.oldest_lsn());
    disk.restart(node, 1);
}

#[test]
fn writes_between_two_shards_of_a_checkpoint_are_replayed() {
    let disk = Disk::real();
    let mut node = disk.open(2);
    (0..100).for_each(|i| write(&mut node, KEYSPACE, &key(i), &put(1, "old")));
    let mut unwritten = 0..100;
    collect(&mut node, Timestamp(0), |node| {
        unwritten.by_ref().for_each(|i| write(node, KEYSPACE, &key(i), &put(2, "new")));
        Ok(())
    })
    .unwrap();
    publish(&mut node).unwrap();
    assert_eq!(node.checkpoints.manifest().replay_point.get(), 100);
    assert_eq!(disk.restart(node, 2).report.log_records, 100);
}

#[test]
fn the_clock_starts_above_every_ceiling_in_manifest_and_log() {
    let disk = Disk::real();
    let mut node = disk.open(1);
    assert_eq!(node.clock_start, Timestamp(0));
    raise(&mut node, Timestamp(1_000));
    drop(node);
    let mut node = disk.open(1);
    assert_eq!(node.clock_start, Timestamp(1_000));
    checkpoint(&mut node, Timestamp(2_000)).unwrap();
    drop(node);
    let mut node = disk.open(1);
    assert_eq!((node.clock_start, node.report.log_records), (Timestamp(2_000), 0));
    raise(&mut node, Timestamp(1_500));
    drop(node);
    assert_eq!(disk.open(1).clock_start, Timestamp(2_000));
}

fn mark(node: &mut Opened, kind: u8, key: &[u8], through: u64) {
    let partition = Token::of(key, SEED).partition();
    let mark = PartitionMark { keyspace: KEYSPACE, partition, through: Timestamp(through) };
    append(node, kind, |out| log::encode_partition_mark(out, mark)).unwrap();
}

fn seals(stores: &[Store]) -> BTreeSet<(u16, Timestamp)> {
    let of_keyspace = |keyspace| {
        PartitionId::all().map(move |at| (at.0, stores[at.shard(stores.len())].sealed(keyspace, at)))
    };
    [KEYSPACE, REMOVED]
        .into_iter()
        .flat_map(of_keyspace)
        .filter(|(_, through)| *through > Timestamp(0))
        .collect()
}

#[test]
fn seals_and_purges_are_replayed_in_their_place_among_the_writes_and_survive_the_checkpoint() {
    let disk = Disk::real();
    let mut node = disk.open(2);
    write(&mut node, KEYSPACE, b"gone", &Record::tombstone(version(5)));
    write(&mut node, KEYSPACE, b"kept", &Record::tombstone(version(5)));
    mark(&mut node, KIND_PURGE, b"gone", 7);
    mark(&mut node, KIND_SEAL, b"kept", 8);
    write(&mut node, KEYSPACE, b"late", &Record::tombstone(version(6)));
    mark(&mut node, KIND_PURGE, b"late", 5);
    drop(node);
    let mut node = disk.open(3);
    let held: Vec<Vec<u8>> = contents(&node.stores).into_keys().map(|(_, key)| key).collect();
    assert_eq!(held, [b"kept", b"late"]);
    let sealed = [(b"gone", 7), (b"kept", 8), (b"late", 5)]
        .map(|(key, through)| (Token::of(key, SEED).partition().0, Timestamp(through)));
    assert_eq!(seals(&node.stores), BTreeSet::from(sealed));
    checkpoint(&mut node, Timestamp(0)).unwrap();
    drop(node);
    let node = disk.open(1);
    assert_eq!((node.report.log_records, seals(&node.stores)), (0, BTreeSet::from(sealed)));
}

/// Logs and applies the drop of a key's bucket. Returns the number of its records.
fn drop_bucket(node: &mut Opened, key: &[u8]) -> usize {
    let bucket = BucketId { keyspace: KEYSPACE, partition: Token::of(key, SEED).partition() };
    append(node, KIND_DROP, |out| log::encode_drop(out, bucket)).unwrap();
    let shard = bucket.partition.shard(node.stores.len());
    node.stores[shard].drop_bucket(bucket)
}

#[test]
fn a_drop_removes_the_earlier_records_and_seal_of_its_bucket_wherever_a_checkpoint_falls() {
    let steps: [fn(&mut Opened); 7] = [
        |node| write(node, KEYSPACE, b"gone", &Record::put(version(9), "expires", Some(99))),
        |node| write(node, KEYSPACE, b"back", &put(9, "newer")),
        |node| write(node, REMOVED, b"gone", &put(9, "kept")),
        |node| mark(node, KIND_SEAL, b"back", 8),
        |node| truncate(node, KEYSPACE, TruncationMark(Timestamp(1))).unwrap(),
        |node| assert_eq!([b"gone", b"back", b"none"].map(|key| drop_bucket(node, key)), [1, 1, 0]),
        |node| write(node, KEYSPACE, b"back", &put(5, "older")),
    ];
    let expected =
        [((KEYSPACE, b"back".to_vec()), put(5, "older")), ((REMOVED, b"gone".to_vec()), put(9, "kept"))];
    for checkpoint_at in 0..=steps.len() {
        let disk = Disk::real();
        let mut node = disk.open(1);
        steps[..checkpoint_at].iter().for_each(|step| step(&mut node));
        drop(node);
        let mut node = disk.open(2);
        checkpoint(&mut node, Timestamp(0)).unwrap();
        steps[checkpoint_at..].iter().for_each(|step| step(&mut node));
        drop(node);
        let stores = disk.open(3).stores;
        assert_eq!((contents(&stores), seals(&stores)), (expected.clone().into(), BTreeSet::new()));
        let keys: u64 = stores.iter().flat_map(Store::stats).map(|(_, totals)| totals.keys).sum();
        let expiring: u64 = stores.iter().flat_map(Store::expiring).map(|(_, count)| count).sum();
        assert_eq!((keys, expiring), (2, 0), "checkpoint after {checkpoint_at} steps");
    }
}

#[test]
fn buckets_that_are_dropped_during_a_checkpoint_stay_dropped() {
    let disk = Disk::real();
    let mut node = disk.open(1);
    (0..200).for_each(|i| write(&mut node, KEYSPACE, &key(i), &put(1, &"v".repeat(500))));
    let (mut keys, mut dropped) = ((0..).map(key), 0);
    collect(&mut node, Timestamp(0), |node| {
        dropped += drop_bucket(node, &keys.next().unwrap());
        Ok(())
    })
    .unwrap();
    publish(&mut node).unwrap();
    let node = disk.restart(node, 2);
    let left = contents(&node.stores).len();
    assert!(left == 200 - dropped && node.report.checkpoint_records as usize > left);
}

fn raise(node: &mut Opened, ceiling: Timestamp) {
    append(node, KIND_CLOCK_CEILING, |out| log::encode_ceiling(out, ceiling)).unwrap();
}

#[test]
fn an_abandoned_checkpoint_changes_nothing_and_its_files_go() {
    let disk = Disk::real();
    let mut node = disk.open(1);
    (0..50).for_each(|i| write(&mut node, KEYSPACE, &key(i), &put(1, "v")));
    collect(&mut node, Timestamp(0), |_| Ok(())).unwrap();
    let mut node = disk.restart(node, 1);
    assert_eq!(disk.io.list(&disk.dir.join("runs")).unwrap(), Vec::<String>::new());
    checkpoint(&mut node, Timestamp(0)).unwrap();
    disk.restart(node, 1);
}
