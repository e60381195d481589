//! Large partitions are merged, scrubbed, loaded and rewritten in parts, and a start reads only a few partitions at a time.

use std::time::Duration;

use quorate_store::disk::{MergeStep, Merger, Scrub};
use quorate_store::log::PartitionMark;
use quorate_store::{Bounds, ListedValues, MemoryLimits};
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{PageStart, PartitionId, Record, TruncationMark};

use crate::node::*;

const VALUE_BYTES: usize = 12_000;

/// 64 keys of partition 0. With their values they take 768 KB.
fn keys() -> Vec<Vec<u8>> {
    let all = (0u32..).map(u32::to_be_bytes).filter(|key| partition(key) == PartitionId(0));
    all.take(64).map(Vec::from).collect()
}

fn one_run() -> (Node, Oracle) {
    let (mut node, mut oracle) = Node::new(1);
    node.put(&mut oracle, &keys(), 10, VALUE_BYTES);
    node.checkpoint();
    (node, oracle)
}

/// Restarts with room for all values. Returns the number of reads and the most bytes that one of them added to the cache.
fn load_with_values(node: &mut Node) -> (usize, usize) {
    node.restart(1);
    node.stores[0].set_limits(MemoryLimits::default());
    let (mut reads, mut bytes_max) = (0, 0);
    while node.stores[0].is_loading() {
        let before = node.stores[0].memory().cache_bytes;
        node.take_fetches();
        node.fetch(0);
        (reads, bytes_max) = (reads + 1, bytes_max.max(node.stores[0].memory().cache_bytes - before));
    }
    (reads, bytes_max)
}

#[test]
fn a_merge_of_one_large_partition_takes_many_steps_and_keeps_the_newest_entries() {
    let ((mut node, mut oracle), keys) = (one_run(), keys());
    node.put(&mut oracle, &keys[10..], 11, VALUE_BYTES);
    node.checkpoint();
    node.put(&mut oracle, &keys[20..], 12, VALUE_BYTES);
    for key in keys.iter().step_by(7) {
        node.write(&mut oracle, &Write::Record(KEYSPACE, key.clone(), Record::tombstone(version(13))));
    }
    let mark =
        PartitionMark { keyspace: KEYSPACE, partition: PartitionId(0), through: version(13).timestamp };
    node.write(&mut oracle, &Write::Purge(mark));
    node.checkpoint();
    node.merger = Merger::eager();

    let mut step = || node.merger.step(&node.checkpoints, 1).unwrap();
    let steps = (0..1_000).take_while(|_| step() == MergeStep::Continued).count();
    assert!((10..64).contains(&steps), "{steps}");
    let entries: Vec<u64> = node.catalog().runs.iter().map(|run| run.entries).collect();
    assert_eq!(entries, [54 + 1], "the keys that were not purged, and the marks");
    node.restart(1);
    node.check(&mut oracle);
}

#[test]
fn a_step_of_the_scrub_reads_a_part_of_a_large_partition() {
    let ((node, _), mut scrub) = (one_run(), Scrub::default());
    let step = || scrub.step(&node.checkpoints, (1 << 50, Duration::from_secs(2)), 50_000).unwrap();
    let steps: Vec<u64> = std::iter::repeat_with(step).take(100).take_while(|bytes| *bytes > 0).collect();
    assert!(steps.iter().all(|bytes| *bytes < 70_000), "{steps:?}");
    assert!((768_000..800_000).contains(&steps.iter().sum::<u64>()), "{steps:?}");
}

#[test]
fn a_large_partition_is_loaded_in_parts() {
    let (mut node, mut oracle) = one_run();
    let (reads, bytes_max) = load_with_values(&mut node);
    assert!(reads >= 3 && bytes_max < 400_000, "{reads} reads of up to {bytes_max} bytes");
    node.check(&mut oracle);
}

#[test]
fn a_load_that_meets_a_damaged_block_takes_the_remaining_keys_from_the_index() {
    let (mut node, _) = one_run();
    node.sim.flip_bit(node.catalog().runs[0].path(dir()), 400_000, 0);
    load_with_values(&mut node);
    assert_eq!(node.stores[0].records_in(bucket(&keys()[0])), 64);
    assert_eq!(keys().iter().filter(|key| node.get(KEYSPACE, key).is_err()).count(), 1);
}

/// An old run with all keys, and a newer one that has purged the first ten. Both copies of its keys are damaged.
fn unreadable_removals() -> (Node, Oracle) {
    let ((mut node, mut oracle), keys) = (one_run(), keys());
    for key in &keys[..10] {
        node.write(&mut oracle, &Write::Record(KEYSPACE, key.clone(), Record::tombstone(version(11))));
    }
    let mark =
        PartitionMark { keyspace: KEYSPACE, partition: PartitionId(0), through: version(11).timestamp };
    node.write(&mut oracle, &Write::Purge(mark));
    node.checkpoint();
    let run = node.catalog().runs[1];
    for offset in [40, run.directory_at - 2] {
        node.sim.flip_bit(run.path(dir()), offset, 0);
    }
    assert_eq!(crate::damage::scrub(&mut node).len(), 1);
    node.stores[0].set_slice_records(4);
    node.stores[0].set_limits(MemoryLimits { changes_bytes_max: 300_000, ..NO_CACHE });
    (node, oracle)
}

#[test]
fn a_damaged_partition_is_rewritten_within_the_limit_of_changes_and_no_purged_key_returns() {
    let ((mut node, mut oracle), keys) = (unreadable_removals(), keys());
    let mut checkpoints = 0;
    node.merger = Merger::eager();
    while node.checkpoints.lock().unwrap().runs().has_damage() {
        node.stores[0].check_damage();
        node.finish_fetches().unwrap();
        assert!(node.stores[0].changes().bytes() < 300_000 && checkpoints < 10);
        // Writes and purges go on, before and after the position of the rewrite.
        let ms = 20 + checkpoints as u64;
        node.put(&mut oracle, &keys[20 + checkpoints..][..1], ms, 100);
        node.write(
            &mut oracle,
            &Write::Record(KEYSPACE, keys[40 + checkpoints].clone(), Record::tombstone(version(ms))),
        );
        let mark =
            PartitionMark { keyspace: KEYSPACE, partition: PartitionId(0), through: version(ms).timestamp };
        node.write(&mut oracle, &Write::Purge(mark));
        node.checkpoint();
        node.merge().unwrap();
        checkpoints += 1;
    }
    assert_eq!(checkpoints, 4);
    node.check(&mut oracle);
    node.restart(1);
    node.check(&mut oracle);
}

#[test]
fn a_listing_for_a_serial_keyspace_reads_only_the_values_that_may_be_heads() {
    let (mut node, mut oracle) = Node::new(1);
    let page = [&RESERVED_KEY_PREFIX[..], b"page"].concat();
    let cases = [(page, None, true), (b"session".to_vec(), Some(99), true), (b"list".to_vec(), None, false)];
    for (key, expires_ms, is_ready) in cases {
        let record = Record::put(version(10), noise(1, 100), expires_ms);
        node.write(&mut oracle, &Write::Record(KEYSPACE, key.clone(), record));
        node.checkpoint();
        let mut bounds = Bounds::new(PageStart::First, 10, usize::MAX);
        bounds.values = ListedValues::PossibleHeads;
        let listed = node.stores[0].get_page_of_scan(bucket(&key), bounds).ready();
        let expected = vec![(key.into(), Record::put(version(10), "", expires_ms))];
        assert_eq!(listed.map(|page| page.unwrap().entries), is_ready.then_some(expected));
    }
}

/// The partitions that are read at once after a start, if `requested` of 100 are waited for.
fn first_reads(requested: usize, index_bytes_max: usize) -> usize {
    let (mut node, mut oracle) = Node::new(1);
    let keys: Vec<_> = (0u32..100).map(|key| key.to_be_bytes().to_vec()).collect();
    node.put(&mut oracle, &keys, 10, 100);
    node.checkpoint();
    node.restart(1);
    node.stores[0].set_limits(MemoryLimits { index_bytes_max, ..NO_CACHE });
    assert!(keys[..requested].iter().all(|key| !node.stores[0].load(partition(key))));
    node.take_fetches();
    let reads = node.fetches.len();
    node.fetch(0);
    assert!(requested == 0 || node.stores[0].is_loaded(partition(&keys[0])));
    node.check(&mut oracle);
    reads
}

#[test]
fn a_start_reads_few_partitions_at_a_time_and_the_requested_ones_first() {
    assert_eq!(first_reads(0, usize::MAX), 4);
    assert_eq!(first_reads(100, usize::MAX), 16);
    assert_eq!(first_reads(100, 1_000), 1, "one index is more than its part of this memory");
}

#[test]
fn the_runs_have_whatever_has_become_of_a_busy_large_value() {
    let write = |record| Write::Record(KEYSPACE, b"k".into(), record);
    let through = version(5).timestamp;
    let purge = Write::Purge(PartitionMark { keyspace: KEYSPACE, partition: partition(b"k"), through });
    let endings = [
        vec![],
        vec![write(value_of(b"k", 4, 20))],
        vec![write(Record::tombstone(version(4))), purge],
        vec![Write::Truncation(KEYSPACE, TruncationMark(through))],
        vec![Write::Drop(bucket(b"k"))],
        vec![Write::Drop(bucket(b"k")), write(value_of(b"k", 2, VALUE_BYTES))],
    ];
    for compressed in [&[][..], &[KEYSPACE]] {
        for ending in &endings {
            let (mut node, mut oracle) = Node::new(1);
            node.stores[0].set_compressed(compressed);
            let busy = [1, 2, 3].map(|ms| write(Record::put(version(ms), vec![ms as u8; VALUE_BYTES], None)));
            busy.iter().chain(ending).for_each(|write| node.write(&mut oracle, write));
            node.checkpoint();
            node.restart(1);
            assert_eq!(node.get(KEYSPACE, b"k"), Ok(oracle.read(KEYSPACE, b"k")));
        }
    }
}
