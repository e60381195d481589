//! A full disk that refuses new names as XFS does, or every write as btrfs does.

use std::io::ErrorKind::StorageFull;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorate_wal::testkit::{SimIo, SplitMix};
use quorate_wal::{Error, Io, Lsn, Options, TailState, Wal, repair};

use crate::intercept::{Call, intercept};
use crate::tally::{Tally, size, sweep};
use crate::{DIR, append, new_log, open, options, records, segment, shared};

const NAME_BYTES: u64 = 8 << 10;
const RESERVE_BYTES: usize = 24 << 10;
const RESERVE: &str = "/log/wal.reserve";
const RECORD: [u8; 1000] = [7; 1000];

fn xfs(seed: u64) -> SimIo {
    let disk = SimIo::new(seed);
    disk.refuse_names_below(NAME_BYTES);
    disk.tell_room();
    disk
}

/// As if another program took all free space.
fn fill(disk: &SimIo) {
    disk.set_capacity(Some(disk.used_bytes()));
}

/// A log with three records in each of its full segments.
fn log_of(disk: &SimIo, options: &Options, count: u64) -> Wal {
    let (wal, _) = Wal::open(options, shared(disk)).unwrap();
    (0..count).for_each(|_| _ = append(&wal, &RECORD));
    wal
}

fn reserve_bytes(disk: &SimIo) -> usize {
    disk.contents(RESERVE).unwrap().len()
}

fn spares(disk: &SimIo) -> usize {
    disk.paths().iter().filter(|path| path.extension().is_some_and(|it| it == "free")).count()
}

#[test]
fn logs_that_share_a_full_disk_are_opened_and_drained_again_and_again() {
    let seen = sweep(size(40, 400), "logs_that_share_a_full_disk", |seed| {
        let (disk, mut chance, mut seen) = (xfs(seed), SplitMix::new(seed), Tally::default());
        let options_of = |log| {
            let options = Options::new(format!("/log-{log}")).maintenance(quorate_wal::Maintenance::Inline);
            let options = options.segment_bytes(4096 << (seed % 3));
            if seed % 2 == 0 { options.shrink_segments() } else { options }
        };
        let mut logs: Vec<_> = (0..=chance.below(3)).map(|log| log_of(&disk, &options_of(log), 1)).collect();
        for _ in 0..4 {
            disk.set_capacity(Some(disk.used_bytes() + (40 << 10) + chance.below(100 << 10)));
            disk.advance(Duration::from_secs(1));
            for wal in &logs {
                wal.retry_preparation();
                while !wal.is_out_of_room() && wal.append(1, &[&RECORD[..500]]).unwrap().wait().is_ok() {}
                assert!(wal.stopped().is_none(), "{:?}", wal.stopped());
            }
            let durable: Vec<Lsn> = logs.drain(..).map(|wal| wal.durable_lsn()).collect();
            disk.cut_power();
            let is_filled_by_another = chance.one_in(2);
            seen.note(if is_filled_by_another { "filled by another" } else { "filled by the logs" });
            for (log, durable) in (0..).zip(durable) {
                let take_the_rest = || is_filled_by_another.then(|| fill(&disk));
                take_the_rest();
                let (wal, recovery) = Wal::open(&options_of(log), shared(&disk)).unwrap();
                assert_eq!(recovery.last_lsn(), durable);
                for lsn in [recovery.resume_lsn().min(durable), durable] {
                    take_the_rest();
                    assert_eq!(wal.store_checkpoint(lsn).unwrap(), lsn);
                }
                wal.recycle().unwrap();
                assert_eq!(wal.stats().segments, 1);
                logs.push(wal);
            }
        }
        seen
    });
    seen.require(&["filled by another", "filled by the logs"]);
}

#[test]
fn checkpoints_that_free_nothing_because_of_a_pin_leave_the_reserve_whole() {
    let disk = xfs(1);
    let wal = log_of(&disk, &options(), 20);
    let _pin = wal.retain("reader", Lsn::new(1)).unwrap();
    for lsn in (1..=20).map(Lsn::new) {
        fill(&disk);
        assert_eq!(wal.store_checkpoint(lsn).unwrap(), lsn);
        assert_eq!((reserve_bytes(&disk), wal.oldest_lsn().get()), (RESERVE_BYTES, 1));
    }
}

#[test]
fn a_power_cut_at_any_step_on_a_full_disk_leaves_a_log_that_opens_there() {
    let disk = xfs(1);
    drop(log_of(&disk, &options(), 8));
    fill(&disk);
    let capacity = disk.used_bytes();
    for operation in 1.. {
        let fork = disk.fork(operation);
        fork.cut_power_after(operation);
        let stored = open(&fork).and_then(|(wal, _)| wal.store_checkpoint(Lsn::new(7))).unwrap_or_default();
        for state in fork.crash_states(size(1, 3)) {
            state.end_faults();
            state.refuse_names_below(NAME_BYTES);
            state.set_capacity(Some(capacity));
            let (wal, recovery) = open(&state).unwrap();
            assert_eq!(records(&recovery).unwrap().last().unwrap().0, 8);
            assert!(recovery.resume_lsn() > stored);
            assert_eq!(wal.store_checkpoint(Lsn::new(8)).unwrap().get(), 8);
            wal.recycle().unwrap();
        }
        if !fork.is_powered_off() {
            return assert_eq!(stored.get(), 7);
        }
    }
}

#[test]
fn a_log_reuses_its_spares_on_a_disk_that_refuses_renames() {
    let disk = xfs(1);
    let wal = log_of(&disk, &options(), 12);
    wal.checkpoint(wal.last_lsn());
    fill(&disk);
    assert_eq!(spares(&disk), 3);
    (13..=21).for_each(|lsn| assert_eq!(append(&wal, &RECORD).get(), lsn));
}

#[test]
fn a_log_without_a_reserve_gives_up_its_spares_and_then_makes_one() {
    for reopens in [false, true] {
        let (disk, mut wal) = new_log(1);
        (0..15).for_each(|_| _ = append(&wal, &RECORD));
        wal.checkpoint(wal.last_lsn());
        assert_eq!((spares(&disk), disk.contents(RESERVE)), (4, None));
        disk.refuse_names_below(NAME_BYTES);
        fill(&disk);
        if reopens {
            drop(wal);
            wal = open(&disk).unwrap().0;
        }
        assert_eq!(wal.store_checkpoint(Lsn::new(14)).unwrap().get(), 14);
        assert_eq!(spares(&disk), 0);
        disk.set_capacity(None);
        wal.store_checkpoint(Lsn::new(15)).unwrap();
        assert_eq!(reserve_bytes(&disk), RESERVE_BYTES);
    }
}

#[test]
fn a_backup_of_hard_links_does_not_keep_the_space_of_the_reserve() {
    let disk = xfs(1);
    let wal = log_of(&disk, &options(), 2);
    disk.link(RESERVE.as_ref(), "/backup.reserve".as_ref()).unwrap();
    fill(&disk);
    assert_eq!(wal.store_checkpoint(Lsn::new(1)).unwrap().get(), 1);
}

#[test]
fn a_new_segment_leaves_as_much_free_as_another_log_may_have_taken_out_of_its_reserve() {
    let disk = xfs(1);
    let wal = log_of(&disk, &options(), 0);
    disk.set_capacity(Some(disk.used_bytes() + RESERVE_BYTES as u64 + 2 * 4096));
    while wal.append(1, &[&RECORD]).unwrap().wait().is_ok() {}
    assert_eq!((wal.stats().segments, disk.free_bytes(DIR.as_ref())), (3, Some(RESERVE_BYTES as u64)));
}

#[test]
fn refused_renames_and_removals_delay_the_log_and_leave_no_file_behind() {
    let (disk, refuses) = (SimIo::new(1), Arc::new([false, false].map(AtomicBool::new)));
    let flags = Arc::clone(&refuses);
    let io = intercept(&disk, move |call| match call {
        Call::Rename if flags[0].load(Relaxed) => Err(StorageFull.into()),
        Call::Remove if flags[1].load(Relaxed) => Err(StorageFull.into()),
        _ => Ok(()),
    });
    let refuse = |renames, removals| {
        refuses[0].store(renames, Relaxed);
        refuses[1].store(removals, Relaxed);
        disk.advance(Duration::from_secs(1));
    };
    let (wal, _) = Wal::open(&options(), io).unwrap();
    (0..6).for_each(|_| _ = append(&wal, &RECORD));
    refuse(true, false);
    (0..3).for_each(|_| _ = append(&wal, &RECORD));
    let waiting = wal.append(1, &[&RECORD]).unwrap();
    assert!(matches!(waiting.wait(), Err(Error::NoRoom { .. })));
    assert_eq!(disk.paths(), [1, 2, 3].map(segment).each_ref().map(Path::new));

    refuse(true, true);
    wal.checkpoint(Lsn::new(6));
    assert!(matches!(wal.recycle(), Err(Error::NoRoom { .. })));
    refuse(true, false);
    wal.recycle().unwrap();
    assert_eq!(disk.paths(), [Path::new(&segment(3))]);

    refuse(false, false);
    assert_eq!(waiting.wait().unwrap().get(), 10);
    disk.cut_power();
    assert_eq!(records(&open(&disk).unwrap().1).unwrap().len(), 4);
}

#[test]
fn a_log_opens_and_closes_where_every_write_needs_space() {
    let disk = xfs(1);
    drop(log_of(&disk, &options(), 5));
    disk.copy_on_write();
    for tail in [TailState::Open, TailState::Closed] {
        fill(&disk);
        let (wal, recovery) = open(&disk).unwrap();
        assert_eq!((recovery.last_lsn().get(), recovery.tail()), (5, tail));
        fill(&disk);
        wal.close().unwrap();
    }
}

#[test]
fn an_opening_that_finds_no_space_keeps_the_successor_of_a_sealed_segment() {
    let (disk, wal) = new_log(1);
    (0..3).for_each(|_| _ = append(&wal, &RECORD));
    // The first write is the seal, and the second the header of the next segment.
    disk.fail_write_after(2);
    assert!(wal.append(1, &[&RECORD]).unwrap().wait().is_err());
    drop(wal);
    disk.copy_on_write();
    disk.set_capacity(Some(4096));
    assert!(matches!(open(&disk), Err(Error::Io { source, .. }) if source.kind() == StorageFull));
    disk.end_faults();
    assert_eq!(open(&disk).unwrap().1.last_lsn().get(), 3);
}

#[test]
fn a_spare_that_cannot_be_overwritten_gives_its_space_back() {
    let (disk, wal) = new_log(1);
    (0..6).for_each(|_| _ = append(&wal, &RECORD));
    wal.checkpoint(Lsn::new(3));
    assert_eq!(spares(&disk), 1);
    disk.copy_on_write();
    disk.set_capacity(Some(disk.used_bytes() + 2000));
    append(&wal, &RECORD);
    wal.remove_spares();
    assert_eq!(spares(&disk), 0);
}

#[test]
fn truncating_and_passing_over_spent_damage_work_where_renames_are_refused() {
    let disk = xfs(1);
    drop(log_of(&disk, &options(), 12));
    fill(&disk);
    assert_eq!(repair::truncate(&disk, DIR.as_ref(), Lsn::new(8)).unwrap().aside.len(), 2);
    disk.flip_bit(segment(1), 20, 0);
    fill(&disk);
    let (_, recovery) = Wal::open(&options().spent_through(Lsn::new(4)), shared(&disk)).unwrap();
    assert_eq!([recovery.oldest_lsn().get(), recovery.last_lsn().get()], [4, 8]);
}

#[test]
fn an_erasure_writes_the_reserve_anew() {
    let disk = xfs(1);
    disk.set_contents(RESERVE, vec![7; RESERVE_BYTES]);
    let wal = log_of(&disk, &options(), 1);
    wal.checkpoint(wal.begin_erasure().unwrap());
    assert!(wal.finish_erasure().unwrap());
    let reserve = disk.contents(RESERVE).unwrap();
    assert_eq!((reserve.len(), reserve.windows(16).any(|bytes| bytes == [7; 16])), (RESERVE_BYTES, false));
}
