//! The first start on a directory with an older manifest.

use std::path::PathBuf;

use bytes::BufMut;
use quorate_store::disk::snapshot::{Restore, Snapshot};
use quorate_store::disk::{self, Catalog, Manifest, OpenOptions};
use quorate_store::{Damage, DiskError, RewriteStep, log};
use quorate_types::{Record, Timestamp};
use quorate_wal::testkit::SimIo;
use quorate_wal::{Options, StdIo};

use crate::node::*;
use crate::old_directories::{with_image, with_runs};

fn manifest_version(sim: &SimIo) -> u8 {
    sim.contents(Manifest::path(dir())).unwrap()[8]
}

fn part(shard: usize) -> PathBuf {
    dir().join(format!("checkpoints/0000000001-{shard:02}.part"))
}

fn check_migrated(sim: &SimIo, oracle: &mut Oracle) {
    let mut node = Node::open(sim, 3).unwrap();
    node.check(oracle);
    node.check_files();
    assert_eq!(manifest_version(sim), 4);
    assert_eq!(node.checkpoints.get_mut().unwrap().manifest().clock_ceiling, Timestamp(77));
    assert!(sim.paths().iter().all(|path| path.extension().is_none_or(|it| it != "part")));
}

#[test]
fn votes_of_an_image_stay_in_memory() {
    let (sim, oracle) = with_image();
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
    let (base, mut oracle) = with_image();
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
    let (base, mut oracle) = with_image();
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
    let (sim, _) = with_image();
    for operation in 1.. {
        sim.cut_power_after(operation);
        if Node::open(&sim, 2).is_ok() {
            return;
        }
        sim.cut_power();
        assert!(run_files(&sim).len() <= 1, "{:?}", run_files(&sim));
    }
}

/// The error of a start, which must change no file that was there and leave no run.
fn refused_unchanged(sim: &SimIo) -> DiskError {
    let before: Vec<_> = sim.paths().into_iter().map(|path| (sim.contents(&path), path)).collect();
    let error = Node::open(sim, 1).err().expect("it was opened");
    for (contents, path) in before {
        assert_eq!(sim.contents(&path), contents, "{} changed", path.display());
    }
    assert_eq!(run_files(sim), Vec::<PathBuf>::new());
    error
}

#[test]
fn an_image_without_its_manifest_or_without_a_part_is_refused() {
    let manifest = Manifest::path(dir());
    for (lost, expected_proof) in [(manifest.clone(), part(0)), (part(1), manifest)] {
        let (sim, _) = with_image();
        sim.vanish(&lost);
        let DiskError::Lost { path, proof } = refused_unchanged(&sim) else { panic!() };
        assert_eq!((path, proof), (lost, expected_proof));
    }
}

#[test]
fn a_corrupt_part_is_named_with_the_block() {
    let (sim, _) = with_image();
    sim.flip_bit(part(0), 40, 4);
    let error = refused_unchanged(&sim);
    let expected = format!(
        "{} is corrupt at byte 28: its checksum is wrong. Nothing was overwritten",
        part(0).display()
    );
    assert!(error.to_string().starts_with(&expected), "{error}");
}

#[test]
fn another_part_is_not_taken() {
    let (sim, _) = with_image();
    sim.set_contents(part(1), sim.contents(part(0)).unwrap());
    let DiskError::Corrupt { path, damage, .. } = refused_unchanged(&sim) else { panic!() };
    assert_eq!((path, damage), (part(1), Damage::NotTheOne));
}

#[test]
fn a_corrupt_log_leaves_the_image() {
    let (sim, _) = with_image();
    let segment =
        sim.paths().into_iter().find(|path| path.extension().is_some_and(|it| it == "seg")).unwrap();
    // One of the last records, which the image does not have.
    let end = sim.contents(&segment).unwrap().iter().rposition(|byte| *byte != 0).unwrap();
    sim.flip_bit(segment, end as u64 - 1_000, 4);
    let error = refused_unchanged(&sim);
    assert!(matches!(error, DiskError::Wal(quorate_wal::Error::Corrupt(_))), "{error}");
}

/// Adds a block for each of `records` to the last part of the image, which is too large to be stored then.
fn extend_image(sim: &SimIo, records: &[(Vec<u8>, Record)]) {
    let mut bytes = sim.contents(part(1)).unwrap();
    bytes.truncate(bytes.len() - 8);
    let blocks = records.iter().map(|(key, record)| {
        let mut mutation = Vec::new();
        log::encode_mutation(&mut mutation, KEYSPACE, key, record);
        [&(mutation.len() as u32).to_le_bytes()[..], &mutation].concat()
    });
    for payload in blocks.chain([Vec::new()]) {
        let (offset, length) = ((bytes.len() as u64).to_le_bytes(), (payload.len() as u32).to_le_bytes());
        let crc = crc32fast::hash(&[&1u64.to_le_bytes()[..], &offset, &length, &payload].concat());
        bytes.put_slice(&[&length[..], &crc.to_le_bytes(), &payload].concat());
    }
    // The manifest ends with the length, the records and the checksum of that part, and with its own checksum.
    let mut manifest = sim.contents(Manifest::path(dir())).unwrap();
    let end = manifest.split_off(manifest.len() - 24);
    manifest.put_u64_le(bytes.len() as u64);
    manifest.put_u64_le(u64::from_le_bytes(end[8..16].try_into().unwrap()) + records.len() as u64);
    manifest.put_u32_le(crc32fast::hash(&bytes));
    manifest.put_u32_le(crc32fast::hash(&manifest));
    sim.set_contents(Manifest::path(dir()), manifest);
    sim.set_contents(part(1), bytes);
}

#[test]
fn a_large_image_becomes_several_runs() {
    let (sim, mut oracle) = with_image();
    let large =
        |(key, byte): (&Vec<u8>, u8)| (key.clone(), Record::put(version(99), vec![byte; 7 << 20], None));
    let records: Vec<_> = KEYS[30..36].iter().zip(1..).map(large).collect();
    extend_image(&sim, &records);
    for (key, record) in records {
        oracle.apply(&Write::Record(KEYSPACE, key, record));
    }
    check_migrated(&sim, &mut oracle);
    assert_eq!(run_files(&sim).len(), 2);
}

/// Starts as a node does, up to the checkpoint with the rewritten siblings, and merges.
fn start_and_rewrite(sim: &SimIo) -> Result<(), DiskError> {
    let mut node = Node::open(sim, 1)?;
    assert_eq!(manifest_version(sim), 4);
    node.stores[0].finish_fetches()?;
    while node.stores[0].sweep(usize::MAX) {}
    while node.stores[0].rewrite_siblings(KEYSPACE) != RewriteStep::Idle {}
    node.write_checkpoint()?;
    node.merge().map(drop)
}

#[test]
fn a_power_cut_before_the_first_checkpoint_on_older_runs_loses_nothing() {
    for old_version in [2, 3] {
        let (base, mut oracle) = with_runs(old_version);
        assert_eq!(manifest_version(&base), old_version);
        for operation in 1.. {
            let sim = base.fork(operation);
            sim.cut_power_after(operation);
            let result = start_and_rewrite(&sim);
            for sim in sim.crash_states(usual_or_fine(2, 6)) {
                assert!(manifest_version(&sim) == 4 || run_files(&sim) == run_files(&base));
                Node::open(&sim, 2).unwrap().check(&mut oracle);
            }
            if !sim.is_powered_off() {
                assert!(result.is_ok() && operation > 10);
                break;
            }
        }
    }
}

#[test]
fn a_snapshot_of_older_runs_keeps_its_version_until_a_node_starts_on_its_restore() {
    for old_version in [2, 3] {
        let (sim, _) = with_runs(old_version);
        let (manifest, catalog) = Catalog::read(&sim, dir()).unwrap().unwrap();
        let (identity, records) = (options(1).identity, catalog.records());
        let snapshot = Snapshot { identity, manifest, catalog, topology: vec![1], created_ms: 1, epoch: 1 };
        let (io, target) = (StdIo::shared(), tempfile::tempdir().unwrap());
        let version = || Manifest::read(&*io, target.path()).unwrap().unwrap().version;
        let mut restore = Restore::begin(io.clone(), target.path()).unwrap();
        restore.prepare_from(&snapshot, (&sim, dir())).unwrap();
        restore.finish().unwrap();
        assert_eq!(version(), u32::from(old_version));

        let wal = Options::new(disk::wal_dir(target.path())).segment_bytes(32 << 10);
        let options = OpenOptions { wal, ..options(1) };
        let mut opened = disk::open_lazily(io.clone(), target.path(), options, None, 1_000).unwrap();
        let store = &mut opened.stores[0];
        store.finish_fetches().unwrap();
        assert_eq!((version(), store.stats().map(|(_, totals)| totals.keys).sum()), (4, records));
        assert!(store.vote(KEYSPACE, token(&KEYS[19]), &KEYS[19]).is_some());
    }
}
