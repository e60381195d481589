//! From full images to runs, and back.

use std::sync::Arc;

use quorate_store::DiskError;
use quorate_store::disk::{self, Catalog, Opened};
use quorate_store::log::PartitionMark;
use quorate_types::{EncodedChain, KeyVote, Record, Timestamp, TruncationMark};
use quorate_wal::testkit::SimIo;

use crate::node::*;

fn open_whole(sim: &SimIo) -> Result<Opened, DiskError> {
    disk::open(Arc::new(sim.clone()), dir(), options(1), 1_000)
}

fn write(opened: &mut Opened, oracle: &mut Oracle, write: &Write) {
    write.log(&opened.wal);
    assert_eq!(write.apply(&mut opened.stores[0]).ready(), Some(oracle.apply(write)));
}

fn write_image(Opened { stores, wal, checkpoints, .. }: &mut Opened) {
    let image = checkpoints.begin(1).unwrap();
    let mut part = image.part_with(0, wal.durable_lsn(), &stores[0].preamble()).unwrap();
    let (mut walk, mut more) = (stores[0].begin_walk(), true);
    while more {
        let mut slice = Vec::new();
        more = walk.next_slice(&stores[0], &mut slice, 1 << 20);
        part.write(&slice).unwrap();
    }
    checkpoints.publish(image, vec![part.finish().unwrap()], wal, Timestamp(0)).unwrap();
}

/// An image with values, a tombstone, votes and all marks; and a log with more.
fn old_directory() -> (SimIo, Oracle) {
    let (sim, mut oracle) = (SimIo::new(1), Oracle::new());
    let mut opened = open_whole(&sim).unwrap();
    let put = |(key, ms): (&Vec<u8>, u64)| Write::Record(KEYSPACE, key.clone(), value_of(key, ms, 200));
    let mark = |ms| PartitionMark {
        keyspace: KEYSPACE,
        partition: partition(&KEYS[0]),
        through: version(ms).timestamp,
    };
    let closed =
        KeyVote::closed(version(50), Some(EncodedChain { ballot: version(50), bytes: noise(1, 90).into() }));
    let others = [
        Write::Truncation(KEYSPACE, TruncationMark(version(3).timestamp)),
        Write::Purge(mark(5)),
        Write::Seal(mark(6)),
        Write::Record(KEYSPACE, KEYS[9].clone(), Record::tombstone(version(40))),
        Write::Vote(KEYSPACE, KEYS[0].clone(), closed.clone(), None),
        Write::Vote(KEYSPACE, KEYS[1].clone(), closed.merged(&KeyVote::open(version(51))), None),
    ];
    KEYS[..24].iter().zip(1..).map(put).chain(others).for_each(|it| write(&mut opened, &mut oracle, &it));
    write_image(&mut opened);
    KEYS[20..30].iter().zip(60..).map(put).for_each(|it| write(&mut opened, &mut oracle, &it));
    sim.cut_power();
    (sim, oracle)
}

fn check_migrated(sim: &SimIo, oracle: &mut Oracle) {
    let mut node = Node::open(sim, 3).unwrap();
    node.check(oracle);
    node.check_files();
    assert!(sim.paths().iter().all(|path| path.extension().is_none_or(|it| it != "part")));
}

#[test]
fn votes_of_an_image_stay_in_memory() {
    let (sim, oracle) = old_directory();
    let mut node = Node::open(&sim, 1).unwrap();
    node.finish_fetches().unwrap();
    node.set_runs();
    for key in &KEYS[..2] {
        let expected = oracle.store.vote(KEYSPACE, token(key), key).unwrap();
        assert_eq!(node.stores[0].vote(KEYSPACE, token(key), key), Some(expected));
    }
}

#[test]
fn a_power_cut_at_any_step_of_a_migration_loses_nothing() {
    let (base, mut oracle) = old_directory();
    for operation in 1.. {
        let sim = base.fork(operation);
        sim.cut_power_after(operation);
        let result = Node::open(&sim, 2);
        sim.crash_states(usual_or_fine(2, 6)).for_each(|sim| check_migrated(&sim, &mut oracle));
        if !sim.is_powered_off() {
            return assert!(result.is_ok() && operation > 10);
        }
    }
}

#[test]
fn a_migration_on_a_full_disk_leaves_the_image_and_no_run() {
    let (base, mut oracle) = old_directory();
    for room in (0..).step_by(usual_or_fine(900, 50)) {
        let sim = base.fork(room);
        sim.set_capacity(Some(sim.used_bytes() + room));
        let Err(error) = Node::open(&sim, 2) else { return assert!(room > 4_000) };
        assert!(error.is_disk_full(), "{error}");
        assert_eq!((Catalog::read(&sim, dir()).unwrap(), run_files(&sim)), (None, vec![]), "{room}");
        sim.set_capacity(None);
        check_migrated(&sim, &mut oracle);
    }
}

#[test]
fn migrations_that_are_killed_leave_the_runs_of_only_one() {
    let (sim, _) = old_directory();
    for operation in 1.. {
        sim.cut_power_after(operation);
        if Node::open(&sim, 2).is_ok() {
            return;
        }
        sim.cut_power();
        assert!(run_files(&sim).len() <= 1, "{:?}", run_files(&sim));
    }
}

#[test]
fn a_migrated_directory_is_read_whole_and_gets_a_full_image_again() {
    let (sim, mut oracle) = old_directory();
    let mut node = Node::open(&sim, 2).unwrap();
    node.put(&mut oracle, &KEYS[..5], 100, 200);
    node.checkpoint();
    node.put(&mut oracle, &KEYS[3..8], 101, 200);
    sim.cut_power();
    let mut opened = open_whole(&sim).unwrap();
    write(&mut opened, &mut oracle, &Write::Record(KEYSPACE, KEYS[0].clone(), value_of(&KEYS[0], 102, 50)));
    opened.stores[0].set_limits(NO_CACHE);
    while opened.stores[0].evict(1_000) {}
    write_image(&mut opened);
    assert_eq!((Catalog::read(&sim, dir()).unwrap(), run_files(&sim)), (None, vec![]));
    sim.cut_power();
    check_migrated(&sim, &mut oracle);
}

#[test]
fn a_large_image_becomes_several_runs() {
    let (sim, mut oracle) = old_directory();
    let mut opened = open_whole(&sim).unwrap();
    for (key, byte) in KEYS[30..36].iter().zip(1..) {
        let write = Write::Record(KEYSPACE, key.clone(), Record::put(version(99), vec![byte; 7 << 20], None));
        assert_eq!(write.apply(&mut opened.stores[0]).ready(), Some(oracle.apply(&write)));
    }
    write_image(&mut opened);
    sim.cut_power();
    check_migrated(&sim, &mut oracle);
    assert_eq!(run_files(&sim).len(), 2);
}
