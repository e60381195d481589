//! The disk space of a program that runs briefly and often.

use std::sync::LazyLock;

use quorate_wal::testkit::SimIo;
use quorate_wal::{Error, Lsn, Maintenance, Options, SEGMENT_BYTES, Wal};

use crate::{DIR, append, new_log, open, options, segment, shared};

/// The runs, each with the record `job`, that [`after_short_runs`] has seen.
pub const RUNS: u64 = 4;

fn open_large(disk: &SimIo) -> Wal {
    Wal::open(&Options::new(DIR).segment_bytes(SEGMENT_BYTES).maintenance(Maintenance::Inline), shared(disk))
        .unwrap()
        .0
}

/// A disk whose log begins its runs with small segments. The zeros of the large ones are cut off, which makes tests fast.
pub fn after_short_runs() -> SimIo {
    static DISK: LazyLock<SimIo> = LazyLock::new(|| {
        let (disk, small) = (SimIo::new(1), SimIo::new(1));
        for _ in 0..RUNS {
            let wal = open_large(&disk);
            append(&wal, b"job");
            wal.close().unwrap();
        }
        assert_eq!(disk.used_bytes(), 3 * (4 << 20) + 4096);
        for path in (1..=RUNS).map(segment) {
            small.set_contents(&path, disk.contents(&path).unwrap()[..4096].to_vec());
        }
        small
    });
    DISK.fork(1)
}

#[test]
fn a_short_run_takes_4_kib_whether_it_closes_the_log_or_not() {
    let disk = after_short_runs();
    for run in RUNS + 1..=50 {
        let before = disk.operations();
        let wal = open_large(&disk);
        assert!(disk.operations() - before < 20, "opening syncs every segment");
        assert_eq!(append(&wal, b"job").get(), run);
        assert_eq!(disk.used_bytes(), run * 4096);
        if run % 3 == 0 {
            wal.close().unwrap();
            open_large(&disk).close().unwrap();
        }
    }
    assert_eq!(open_large(&disk).read_range(Lsn::ZERO..=Lsn::new(99), usize::MAX).unwrap().len(), 50);
}

#[test]
fn runs_that_store_their_checkpoint_just_before_they_close_leave_no_old_segments() {
    let disk = SimIo::new(1);
    for _ in 0..30 {
        let (wal, _) = Wal::open(&Options::new(DIR), shared(&disk)).unwrap();
        wal.store_checkpoint(append(&wal, b"job").prev()).unwrap();
        wal.close().unwrap();
        let segments = disk.paths().into_iter().filter(|path| path.extension().is_some_and(|is| is == "seg"));
        assert!(segments.count() <= 2, "{:?}", disk.paths());
    }
}

#[test]
fn a_log_for_nearly_full_disks_keeps_its_first_segment_as_a_reserve() {
    let disk = after_short_runs();
    Wal::open(&options().segment_bytes(128 << 10).shrink_segments(), shared(&disk)).unwrap();
    assert_eq!(disk.contents(segment(RUNS + 1)).unwrap().len(), 128 << 10);
}

#[test]
fn the_segments_of_a_longer_run_grow_with_its_records() {
    let disk = after_short_runs();
    let wal = open_large(&disk);
    // The last record does not fit into the segment that was prepared for it.
    for bytes in [3000, 3000, 3000, 100_000] {
        let lsn = append(&wal, &vec![7; bytes]);
        assert_eq!(wal.read(lsn).unwrap().unwrap().payload, vec![7; bytes]);
    }
    assert_eq!(
        [5, 6, 7, 8].map(|index| disk.contents(segment(index)).unwrap().len() >> 10),
        [4, 16, 196, 784]
    );
}

#[test]
fn after_recycle_no_power_cut_brings_a_freed_segment_back() {
    let disk = SimIo::new(1);
    let (wal, _) = Wal::open(&options().maintenance(Maintenance::Thread), shared(&disk)).unwrap();
    for _ in 0..100 {
        append(&wal, &[7; 1000]);
    }
    let oldest_after_recycle = || {
        wal.recycle().unwrap();
        let copy = disk.fork(2);
        copy.cut_power();
        open(&copy).unwrap().1.oldest_lsn().get()
    };
    assert_eq!(oldest_after_recycle(), 1);
    let pin = wal.retain("reader", Lsn::new(50)).unwrap();
    wal.checkpoint(Lsn::new(u64::MAX));
    assert_eq!(oldest_after_recycle(), 49);
    drop(pin);
    assert_eq!([oldest_after_recycle(), oldest_after_recycle()], [100, 100]);
    wal.close().unwrap();
    assert!(matches!(wal.recycle(), Err(Error::Closed)));
}

#[test]
fn recycle_reports_a_segment_that_could_not_be_retired() {
    let (disk, wal) = new_log(1);
    for _ in 0..4 {
        append(&wal, &[7; 1000]);
    }
    disk.fail_dir_sync_after(1);
    wal.checkpoint(wal.last_lsn());
    assert!(matches!(wal.recycle(), Err(Error::Poisoned { action: "retire a segment", .. })));
}
