//! An erasure leaves no byte of old records, and loses no later one.

use std::path::Path;

use quorate_wal::testkit::SimIo;
use quorate_wal::{Io, Maintenance, Wal};

use crate::{DIR, append, new_log, open, options, records, shared};

const OLD: [u8; 100] = [0xa7; 100];

fn has_old_bytes(disk: &SimIo) -> bool {
    let mut files = disk
        .list(Path::new(DIR))
        .unwrap()
        .into_iter()
        .filter_map(|name| disk.contents(format!("{DIR}/{name}")));
    files.any(|bytes| bytes.windows(16).any(|window| window == &OLD[..16]))
}

#[test]
fn no_file_keeps_an_old_record_wherever_the_log_stands_and_whatever_it_has_reused() {
    for old in 1..100 {
        let (disk, mut wal) = new_log(old);
        (0..old).for_each(|_| wal.checkpoint(append(&wal, &OLD)));
        assert!(has_old_bytes(&disk));
        if old % 2 == 0 {
            drop(wal);
            wal = open(&disk).unwrap().0;
        }
        wal.checkpoint(wal.begin_erasure().unwrap());
        let later: Vec<_> =
            (0..old % 3 * 20).map(|_| (append(&wal, &[1; 100]).get(), 1, vec![1; 100])).collect();
        assert!(wal.finish_erasure().unwrap());
        assert!(!has_old_bytes(&disk), "after {old} records");
        drop(wal);
        let (wal, recovery) = open(&disk).unwrap();
        assert_eq!(records(&recovery).unwrap(), later);
        assert_eq!(wal.last_lsn().get(), old + later.len() as u64);
    }
}

#[test]
fn erasures_beside_writers_keep_all_records_that_are_not_checkpointed() {
    let disk = SimIo::new(1);
    let (wal, _) = Wal::open(&options().maintenance(Maintenance::Thread), shared(&disk)).unwrap();
    append(&wal, &OLD);
    std::thread::scope(|scope| {
        let writers = [(); 3].map(|()| scope.spawn(|| (0..100).for_each(|_| _ = append(&wal, &OLD))));
        while !writers.iter().all(std::thread::ScopedJoinHandle::is_finished) {
            wal.begin_erasure().unwrap();
            assert!(!wal.finish_erasure().unwrap());
        }
    });
    drop(wal);
    assert_eq!(records(&open(&disk).unwrap().1).unwrap().len(), 301);
}

#[test]
fn a_power_cut_at_any_step_of_an_erasure_keeps_the_records_and_the_next_erasure_succeeds() {
    for (operations, old) in (0..45).flat_map(|operations| [3, 40, 70].map(|old| (operations, old))) {
        let (disk, wal) = new_log(operations);
        (0..old).for_each(|_| wal.checkpoint(append(&wal, &OLD)));
        disk.cut_power_after(operations);
        let _ = wal.begin_erasure().map(|lsn| wal.checkpoint(lsn)).and_then(|()| wal.finish_erasure());
        drop(wal);
        disk.cut_power();
        disk.end_faults();
        let (wal, recovery) = open(&disk).unwrap();
        assert_eq!(recovery.last_lsn().get(), old);
        assert!(records(&recovery).unwrap().iter().all(|(_, _, payload)| *payload == OLD));
        wal.checkpoint(wal.begin_erasure().unwrap());
        assert!(
            wal.finish_erasure().unwrap() && !has_old_bytes(&disk),
            "{old} records, {operations} operations"
        );
    }
}
