//! Reads by position.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;

use quorate_wal::testkit::{SimIo, SplitMix};
use quorate_wal::{Durability, Error, Lsn, Maintenance, Wal};

use crate::intercept::{Call, intercept};
use crate::{append, new_log, open, options, segment, shared};

fn payload(lsn: u64) -> Vec<u8> {
    lsn.to_le_bytes().repeat(125)
}

fn fill(wal: &Wal, frames: u64, records_each: u64) {
    for _ in 0..frames {
        for _ in 0..records_each {
            wal.stage(1, &[&payload(wal.last_lsn().get() + 1)]).unwrap();
        }
        wal.sync_to(wal.last_lsn()).unwrap();
    }
}

/// The LSNs that a read returns, after their payloads were checked.
fn read(wal: &Wal, first: u64, last: u64, bytes_max: usize) -> Result<Vec<u64>, Error> {
    let records = wal.read_range(Lsn::new(first)..=Lsn::new(last), bytes_max)?;
    assert!(records.iter().all(|record| record.payload == payload(record.lsn.get())));
    Ok(records.iter().map(|record| record.lsn.get()).collect())
}

#[test]
fn a_range_ends_at_its_last_record_the_end_of_the_log_or_its_limit() {
    let (_, wal) = new_log(1);
    assert_eq!(wal.read(Lsn::new(1)).unwrap(), None);
    fill(&wal, 10, 1);
    assert_eq!(read(&wal, 2, 7, usize::MAX).unwrap(), [2, 3, 4, 5, 6, 7]);
    assert_eq!(read(&wal, 9, u64::MAX, usize::MAX).unwrap(), [9, 10]);
    assert_eq!(read(&wal, 0, 9, 2080).unwrap(), [1, 2]);
    assert_eq!(read(&wal, 1, 9, 2079).unwrap(), [1]);
    assert_eq!(read(&wal, 5, 9, 0).unwrap(), [5]);
    for (first, last) in [(0, 0), (5, 4), (11, 11), (u64::MAX, u64::MAX)] {
        assert!(read(&wal, first, last, usize::MAX).unwrap().is_empty());
    }
    wal.checkpoint(Lsn::new(4));
    assert!(matches!(read(&wal, 3, 5, 0), Err(Error::Recycled { oldest, .. }) if oldest.get() == 4));
}

#[test]
fn empty_records_are_readable_once_written_and_count_towards_the_limit() {
    let (_, wal) = new_log(1);
    let appends: Vec<_> = (0..50).map(|_| wal.append_with(Durability::Written, 7, &[]).unwrap()).collect();
    assert_eq!(wal.read(Lsn::new(1)).unwrap(), None);
    let last = appends[49].wait().unwrap();
    assert_eq!((wal.read(last).unwrap().unwrap().kind, wal.durable_lsn()), (7, Lsn::ZERO));
    assert_eq!(wal.read_range(Lsn::ZERO..=last, 400).unwrap().len(), 10);
}

#[test]
fn after_the_first_read_a_range_takes_one_call_and_a_tail_skips_the_start_of_the_segment() {
    let (disk, reads) = (SimIo::new(1), Arc::new(AtomicU64::new(0)));
    let counter = Arc::clone(&reads);
    let io = intercept(&disk, move |call| {
        counter.fetch_add(matches!(call, Call::Read).into(), Relaxed);
        Ok(())
    });
    let (wal, _) = Wal::open(&options().segment_bytes(1 << 20), io).unwrap();
    fill(&wal, 5, 100);
    assert_eq!(read(&wal, 500, 500, 0).unwrap(), [500]);
    // This is in record 150, whose frame ends with record 200.
    disk.fail_reads_at(segment(1), 150_500);
    reads.store(0, Relaxed);
    assert_eq!(read(&wal, 160, 220, usize::MAX).unwrap().len(), 61);
    assert_eq!(reads.load(Relaxed), 1);
    assert_eq!(wal.tail(Lsn::new(250)).unwrap().try_next().unwrap().unwrap().payload, payload(250));
    assert!(matches!(read(&wal, 150, 150, 0), Err(Error::Io { .. })));
}

/// Also a proof for the planted bugs.
pub fn damage_a_record() {
    for is_indexed in [false, true] {
        let (disk, wal) = new_log(1);
        fill(&wal, 3, 1);
        if is_indexed {
            read(&wal, 3, 3, 0).unwrap();
        }
        disk.flip_bit(segment(1), 1500, 0);
        for _ in 0..2 {
            let Err(Error::Corrupt(found)) = read(&wal, 1, 3, usize::MAX) else { panic!("no damage found") };
            assert_eq!((found.offset, found.after_lsn.get()), (128 + 1040, 1));
            assert_eq!([read(&wal, 1, 1, 0).unwrap(), read(&wal, 3, 3, 0).unwrap()], [[1], [3]]);
        }
        assert_eq!(append(&wal, b"the log goes on").get(), 4);
    }
}

#[test]
fn a_damaged_record_is_an_error_and_its_neighbours_stay_readable() {
    damage_a_record();
}

/// Also a proof for the planted bugs.
pub fn reuse_an_lsn() {
    let (disk, wal) = new_log(1);
    fill(&wal, 1, 1);
    append(&wal, b"removed");
    drop(wal);
    quorate_wal::repair::truncate(&disk, crate::DIR.as_ref(), Lsn::new(1)).unwrap();
    let (wal, _) = open(&disk).unwrap();
    fill(&wal, 1, 1);
    assert_eq!(read(&wal, 1, 2, usize::MAX).unwrap(), [1, 2]);
}

#[test]
fn a_record_that_a_truncation_removed_is_not_read() {
    reuse_an_lsn();
}

#[test]
fn a_stale_read_does_not_spoil_the_index() {
    let (disk, wal) = new_log(1);
    fill(&wal, 3, 1);
    disk.stale_reads(segment(1), 1536..2048, 1);
    assert_eq!(read(&wal, 3, 3, 0).unwrap(), [3]);
    assert_eq!(read(&wal, 1, 3, usize::MAX).unwrap(), [1, 2, 3]);
}

#[test]
fn a_log_that_was_opened_on_a_full_disk_can_be_read_and_recycled() {
    let (disk, wal) = new_log(1);
    fill(&wal, 9, 1);
    wal.close().unwrap();
    disk.set_capacity(Some(disk.used_bytes()));
    let (wal, _) = open(&disk).unwrap();
    assert_eq!(read(&wal, 1, 9, usize::MAX).unwrap().len(), 9);
    wal.checkpoint(wal.last_lsn());
    wal.recycle().unwrap();
    assert_eq!(wal.oldest_lsn().get(), 10);
}

#[test]
fn threads_read_while_others_append_and_checkpoint() {
    let (wal, _) = Wal::open(&options().maintenance(Maintenance::Thread), shared(&SimIo::new(1))).unwrap();
    fill(&wal, 200, 1);
    thread::scope(|scope| {
        for seed in 0..3 {
            let (wal, mut chance) = (&wal, SplitMix::new(seed));
            scope.spawn(move || {
                for _ in 0..500 {
                    let first = wal.durable_lsn().get() - 1 - chance.below(160);
                    match read(wal, first, first + 1, usize::MAX) {
                        Err(Error::Recycled { .. }) => assert!(first < wal.oldest_lsn().get()),
                        result => assert_eq!(result.unwrap(), [first, first + 1]),
                    }
                }
            });
        }
        for cut in 50..350 {
            fill(&wal, 1, 1);
            wal.checkpoint(Lsn::new(cut));
        }
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn reads_keep_few_files_open_and_none_that_was_recycled() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().canonicalize().unwrap();
    let options = quorate_wal::Options::new(&path).segment_bytes(4096).maintenance(Maintenance::Inline);
    let (wal, _) = Wal::open(&options, quorate_wal::StdIo::shared()).unwrap();
    let open_files = || {
        let links = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
        links.filter(|link| link.path().read_link().is_ok_and(|file| file.starts_with(&path))).count()
    };
    fill(&wal, 1, 121);
    let before = open_files();
    assert_eq!(read(&wal, 1, 120, usize::MAX).unwrap().len(), 120);
    assert_eq!(open_files(), before + 32);
    wal.checkpoint(wal.last_lsn());
    assert_eq!(open_files(), before);
}
