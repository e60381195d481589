//! A lack of disk space, descriptors or threads.

use quorate_wal::testkit::SimIo;
use quorate_wal::{Error, Lsn, Maintenance, Options, Wal};

use crate::{DIR, append, new_log, open, options, records, segment, shared};

#[test]
fn a_log_goes_on_with_smaller_segments_on_a_disk_that_lacks_room_for_two_whole_ones() {
    for (capacity, tells_room) in [(1 << 20, true), (1 << 20, false), (1500 << 10, true)] {
        let disk = SimIo::new(1);
        disk.set_capacity(Some(capacity));
        disk.set_contents("/other", vec![0; 4096]);
        if tells_room {
            disk.tell_room();
        }
        let (wal, _) = Wal::open(&options().segment_bytes(1 << 20), shared(&disk)).unwrap();
        (0..60).for_each(|_| wal.checkpoint(append(&wal, &vec![7; 40_000])));
    }
}

#[test]
fn a_power_cut_while_a_segment_is_made_smaller_loses_nothing() {
    let options = options().segment_bytes(128 << 10);
    let program = |disk: &SimIo| {
        disk.set_capacity(Some(200 << 10));
        let Ok((wal, _)) = Wal::open(&options, shared(disk)) else { return 0 };
        while wal.append(1, &[&vec![7; 60_000]]).and_then(|append| append.wait()).is_ok() {}
        wal.durable_lsn().get()
    };
    assert_eq!(program(&SimIo::new(1)), 3);
    for operation in 1..40 {
        let disk = SimIo::new(operation);
        disk.cut_power_after(operation);
        let durable = program(&disk);
        for state in disk.crash_states(1).take(crate::tally::size(2, 20)) {
            state.end_faults();
            assert!(records(&open(&state).unwrap().1).unwrap().len() as u64 >= durable);
        }
    }
}

#[test]
fn a_log_opens_with_4_kib_of_free_space() {
    let disk = SimIo::new(1);
    disk.set_capacity(Some(4096));
    let (wal, _) = Wal::open(&options().segment_bytes(1 << 20), shared(&disk)).unwrap();
    assert_eq!(append(&wal, b"fits").get(), 1);
}

#[test]
fn with_the_default_sizes_the_space_of_a_log_follows_its_records() {
    let disk = SimIo::new(1);
    let open = || Wal::open(&Options::new(DIR).maintenance(Maintenance::Inline), shared(&disk)).unwrap().0;
    for kib in [32, 36, 40] {
        let wal = open();
        append(&wal, &[7; 100]);
        wal.close().unwrap();
        assert_eq!(disk.used_bytes(), kib << 10);
    }
    let wal = open();
    (0..30).for_each(|_| _ = append(&wal, &[7; 1000]));
    assert_eq!([4, 5, 6].map(|index| disk.contents(segment(index)).unwrap().len() >> 10), [4, 16, 64]);
}

#[test]
fn recycle_keeps_one_spare_unless_a_number_was_chosen() {
    for (options, spares) in [(options(), 1), (options().spare_segments_max(3), 3)] {
        let disk = SimIo::new(1);
        let (wal, _) = Wal::open(&options, shared(&disk)).unwrap();
        (0..20).for_each(|_| _ = append(&wal, &[7; 1000]));
        wal.checkpoint(wal.last_lsn());
        wal.recycle().unwrap();
        assert_eq!(disk.used_bytes(), (2 + spares) * 4096, "with the active and the prepared segment");
    }
}

#[test]
fn a_close_that_fails_on_a_full_disk_stops_and_unlocks_the_log() {
    let (disk, wal) = new_log(1);
    disk.set_capacity(Some(disk.used_bytes()));
    while wal.append(1, &[&[7; 1000]]).unwrap().wait().is_ok() {}
    assert!(matches!(wal.close(), Err(Error::NoRoom { .. })));
    assert!(matches!(wal.append(1, &[b"late"]), Err(Error::Dropped { .. })));
    disk.end_faults();
    assert_eq!(open(&disk).unwrap().1.last_lsn(), Lsn::new(3));
}

#[cfg(unix)]
#[test]
fn a_lack_of_descriptors_from_any_call_on_delays_the_log_and_loses_nothing() {
    use std::sync::Arc;
    use std::sync::atomic::AtomicI64;
    use std::sync::atomic::Ordering::Relaxed;
    use std::time::Duration;

    use crate::intercept::{Call, intercept};

    let mut refusals = 0;
    for granted in 0..30 {
        let (disk, left) = (SimIo::new(1), Arc::new(AtomicI64::new(i64::MAX)));
        let counter = Arc::clone(&left);
        let io = intercept(&disk, move |call| match call {
            Call::Open | Call::SyncDir(_) if counter.fetch_sub(1, Relaxed) <= 0 => {
                Err(rustix::io::Errno::MFILE.into())
            }
            _ => Ok(()),
        });
        let (wal, _) = Wal::open(&options(), io).unwrap();
        left.store(granted, Relaxed);
        for _ in 0..20 {
            let lsn = wal.stage(1, &[&[7; 1000]]).unwrap();
            let work = || {
                wal.sync_to(lsn)?;
                wal.store_checkpoint(lsn)?;
                wal.recycle()
            };
            if let Err(error) = work() {
                assert!(
                    error.to_string().contains("Too many open files") && !error.to_string().contains("space")
                );
                refusals += 1;
                left.store(i64::MAX, Relaxed);
                disk.advance(Duration::from_secs(1));
                work().unwrap();
            }
        }
        assert!(disk.used_bytes() <= 4 * 4096, "a spare was forgotten: {:?}", disk.paths());
        disk.cut_power();
        let (_, recovery) = open(&disk).unwrap();
        assert_eq!([recovery.oldest_lsn().get(), recovery.resume_lsn().get()], [19, 21]);
    }
    assert_eq!(refusals, 30);
}

/// It runs itself in a process whose threads ask for a stack that no machine has.
#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
#[test]
fn callers_do_the_work_of_threads_that_cannot_be_started() {
    const STACK: &str = "1000000000000000000";
    if std::env::var("RUST_MIN_STACK").as_deref() != Ok(STACK) {
        let run = std::process::Command::new(std::env::current_exe().unwrap())
            .args(["--test-threads", "1", "callers_do_the_work_of_threads"])
            .env("RUST_MIN_STACK", STACK)
            .output()
            .unwrap();
        return assert!(String::from_utf8_lossy(&run.stdout).contains("ok. 1 passed"), "{run:?}");
    }
    assert!(std::thread::Builder::new().spawn(|| ()).is_err());
    let (disk, options) = (SimIo::new(1), options().maintenance(Maintenance::Thread));
    let (wal, _) = Wal::open(&options, shared(&disk)).unwrap();
    for _ in 0..10 {
        crate::block_on(wal.append(1, &[&[7; 1000]]).unwrap()).unwrap();
        let lsn = wal.stage(1, &[&[7; 1000]]).unwrap();
        wal.request_sync();
        assert_eq!(wal.durable_lsn(), lsn);
        wal.checkpoint(lsn);
    }
    assert_eq!(wal.stats().segments, 1);
    wal.close().unwrap();
    let timed = options.sync(quorate_wal::SyncPolicy::Os);
    assert!(matches!(Wal::open(&timed, shared(&disk)), Err(Error::Io { action: "start a thread for", .. })));
    assert_eq!(open(&disk).unwrap().1.last_lsn().get(), 20);
}
