//! The stored checkpoint: across power cuts, truncations, lost tails and a full disk.

use std::path::PathBuf;

use quorate_wal::repair::truncate;
use quorate_wal::testkit::SimIo;
use quorate_wal::{Error, Lsn, Wal};

use crate::{DIR, append, in_every_crash_state, new_log, open, segment, shared};

/// Three of these fill a segment.
const RECORD: &[u8] = &[7; 1000];

fn resumes_at(disk: &SimIo) -> u64 {
    open(disk).unwrap().1.resume_lsn().get()
}

fn store(wal: &Wal, lsn: u64) -> u64 {
    wal.store_checkpoint(Lsn::new(lsn)).unwrap().get()
}

fn files(disk: &SimIo) -> Vec<PathBuf> {
    disk.paths().into_iter().filter(|path| path.extension().is_some_and(|is| is == "checkpoint")).collect()
}

/// Eight records in three segments, which are all kept, and a checkpoint at the fifth.
fn checkpointed(seed: u64) -> SimIo {
    let (disk, wal) = new_log(seed);
    (0..8).for_each(|_| _ = append(&wal, RECORD));
    let _pin = wal.retain("test", Lsn::ZERO).unwrap();
    assert_eq!(store(&wal, 5), 5);
    wal.close().unwrap();
    disk
}

/// The checkpoints are at the unconfirmed end of the log, within a frame, and at the end of a segment.
pub fn cut_the_power() {
    let program = |disk: &SimIo| {
        let (mut old, mut new) = (0, 0);
        let mut run = |records, lsn| {
            let (wal, _) = open(disk)?;
            (0..records).try_for_each(|_| wal.stage(1, &[&[7; 100]]).map(drop))?;
            new = lsn;
            old = wal.store_checkpoint(Lsn::new(lsn))?.get();
            wal.append(1, &[&[7; 600]])?.wait()
        };
        drop(run(1, 1).and_then(|_| run(3, 4)).and_then(|_| run(0, 6)));
        [old + 1, new + 1]
    };
    in_every_crash_state(&SimIo::new(1), program, |allowed, state| {
        let found = resumes_at(state);
        assert!(allowed.contains(&found), "it resumes at {found}, not at one of {allowed:?}");
        assert_eq!(resumes_at(state), found, "after a second start");
        assert!(files(state).len() <= 1);
    });
}

#[test]
fn a_power_cut_leaves_the_old_checkpoint_or_the_new_one() {
    cut_the_power();
}

pub fn truncate_below_the_checkpoint() {
    // If the segment of the checkpoint is put aside, nothing says where the old records end.
    for (last, expected) in [(7, 6), (5, 6), (4, 5), (3, 1), (2, 1), (0, 1)] {
        let disk = checkpointed(1);
        truncate(&*shared(&disk), DIR.as_ref(), Lsn::new(last)).unwrap();
        for _ in 0..2 {
            let (wal, recovery) = open(&disk).unwrap();
            assert_eq!(recovery.resume_lsn().get(), expected, "truncated after {last}");
            (0..6).for_each(|_| _ = append(&wal, RECORD));
        }
        assert_eq!(store(&open(&disk).unwrap().0, expected), expected);
        assert_eq!((resumes_at(&disk), files(&disk).len()), (expected + 1, 1));
    }
}

#[test]
fn a_checkpoint_covers_no_record_that_was_appended_after_a_truncation() {
    truncate_below_the_checkpoint();
}

#[test]
fn a_checkpoint_covers_no_record_that_was_appended_after_a_lost_tail() {
    let (disk, wal) = new_log(1);
    (0..3).for_each(|_| _ = append(&wal, RECORD));
    store(&wal, 3);
    drop(wal);
    disk.flip_bit(segment(1), 3000, 0);
    assert_eq!(append(&open(&disk).unwrap().0, b"new").get(), 3);
    assert_eq!(resumes_at(&disk), 3);
}

#[test]
fn a_checkpoint_of_another_log_or_with_a_damaged_name_covers_nothing() {
    let (ours, theirs) = (checkpointed(1), checkpointed(2));
    let name = files(&ours).remove(0);
    assert_eq!(resumes_at(&ours.fork(1)), 6);
    ours.vanish(&name);
    ours.set_contents(&files(&theirs)[0], Vec::new());
    ours.set_contents(name.to_str().unwrap().replacen("05-", "06-", 1), Vec::new());
    ours.set_contents("/log/my-own.checkpoint", b"state".to_vec());
    assert_eq!(resumes_at(&ours), 1);
    store(&open(&ours).unwrap().0, 2);
    assert_eq!(resumes_at(&ours), 3);
    assert_eq!(ours.contents("/log/my-own.checkpoint").unwrap(), b"state");
}

#[test]
fn a_checkpoint_never_falls_and_opening_frees_nothing_by_it() {
    let disk = checkpointed(1);
    let (wal, _) = open(&disk).unwrap();
    append(&wal, RECORD);
    assert_eq!(wal.oldest_lsn().get(), 1, "pins can still be taken");
    assert_eq!([store(&wal, 4), wal.oldest_lsn().get()], [5, 4]);
    wal.checkpoint(Lsn::new(6));
    assert_eq!([store(&wal, 6), store(&wal, u64::MAX)], [6, 9]);
    wal.close().unwrap();
    assert!(matches!(wal.store_checkpoint(Lsn::new(1)), Err(Error::Closed)));
    assert_eq!(resumes_at(&disk), 10);
}

#[test]
fn on_a_full_disk_the_checkpoint_is_stored_up_to_the_durable_records() {
    let (disk, wal) = new_log(1);
    disk.set_capacity(Some(disk.used_bytes()));
    while wal.append(1, &[RECORD]).unwrap().wait().is_ok() {}
    assert_eq!([wal.last_lsn().get(), store(&wal, 4)], [4, 3]);
    disk.cut_power();
    disk.end_faults();
    assert_eq!(resumes_at(&disk), 4);
}

#[test]
fn a_failed_sync_of_a_checkpoint_stops_the_log_and_frees_nothing() {
    let (disk, wal) = new_log(1);
    (0..5).for_each(|_| _ = append(&wal, RECORD));
    disk.fail_dir_sync_after(1);
    assert!(matches!(
        wal.store_checkpoint(Lsn::new(5)),
        Err(Error::Poisoned { action: "store a checkpoint", .. })
    ));
    assert!(wal.stopped().is_some() && disk.contents(segment(1)).is_some());
}
