//! Preparing and recycling segments, in the background or inline.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use quorate_wal::{Error, Lead, Lsn, Maintenance};
use shuttle::future;
use shuttle::thread;

use crate::disk::{Disk, assert_holds};
use crate::{explore, join_all, open, options, payload, spawn_each};

/// A few of these fill a segment of 4 KiB.
const BALLAST: [u8; 900] = [0; 900];

fn assert_all_there(disk: &Disk, writers: u8, each: u8, lsns: &[Vec<Lsn>]) {
    let found = disk.after_power_cut();
    assert_eq!(found.len(), usize::from(writers) * usize::from(each));
    for (writer, lsns) in (0..).zip(lsns) {
        (0..).zip(lsns).for_each(|(nth, lsn)| assert_holds(&found, *lsn, &payload(writer, nth)));
    }
}

fn rotating(maintenance: Maintenance) {
    let (disk, wal) = open(&options().segment_bytes(4096).maintenance(maintenance));
    let writers = spawn_each(3, {
        let wal = wal.clone();
        move |writer| {
            (0..4)
                .map(|nth| {
                    let append = wal.append(1, &[&payload(writer, nth), &BALLAST]).unwrap();
                    if writer == 2 { future::block_on(append).unwrap() } else { append.wait().unwrap() }
                })
                .collect()
        }
    });
    assert_all_there(&disk, 3, 4, &join_all(writers));
    assert!(wal.stats().rotations >= 2, "{} rotations", wal.stats().rotations);
}

#[test]
fn writers_wait_for_the_preparer_at_a_full_segment_and_are_woken() {
    explore(|| rotating(Maintenance::Thread));
}

#[test]
fn a_full_segment_is_followed_by_one_made_in_the_callers_thread() {
    explore(|| rotating(Maintenance::Inline));
}

#[test]
fn an_event_loop_that_finds_no_segment_hands_over_to_the_flusher() {
    explore(|| {
        let (disk, wal) = open(&options().segment_bytes(4096));
        let loops = spawn_each(2, {
            let wal = wal.clone();
            move |which| {
                (0..5)
                    .map(|nth| {
                        let lsn = wal.stage(1, &[&payload(which, nth), &BALLAST]).unwrap();
                        if wal.try_lead().unwrap() == Lead::HandedOver {
                            wal.subscribe().wait_reached(lsn).unwrap();
                        }
                        lsn
                    })
                    .collect()
            }
        });
        assert_all_there(&disk, 2, 5, &join_all(loops));
    });
}

#[test]
fn one_checkpoint_is_enough_to_retire_its_segments() {
    explore(|| {
        let (disk, wal) = open(&options().segment_bytes(4096));
        for nth in 0..9 {
            wal.append(1, &[&payload(0, nth), &BALLAST]).unwrap().wait().unwrap();
        }
        wal.checkpoint(Lsn::new(9));
        while wal.stats().segments > 1 {
            thread::yield_now();
        }
        wal.close().unwrap();
        assert!(disk.sim.paths().iter().any(|path| path.extension().is_some_and(|is| is == "free")));
    });
}

#[test]
fn checkpoints_beside_appends_recycle_nothing_that_is_pinned_or_new() {
    explore(|| {
        let (disk, wal) = open(&options().segment_bytes(4096));
        let pin = wal.retain("a slow reader", Lsn::new(4)).unwrap();
        let mut tail = wal.tail(Lsn::new(4)).unwrap();
        let reader = thread::spawn(move || {
            (4..=10).for_each(|lsn| assert_eq!(tail.wait_next().unwrap().unwrap().lsn, Lsn::new(lsn)));
            drop(pin);
        });
        let writers = spawn_each(2, {
            let wal = wal.clone();
            move |writer| {
                for nth in 0..5 {
                    let append = wal.append(1, &[&payload(writer, nth), &BALLAST]).unwrap();
                    wal.checkpoint(append.wait().unwrap());
                }
            }
        });
        join_all(writers);
        assert!(wal.oldest_lsn() <= Lsn::new(11));
        reader.join().unwrap();
        wal.close().unwrap();
        let found = disk.after_power_cut();
        let oldest = wal.oldest_lsn();
        assert!(found.first().is_none_or(|(first, _)| *first == oldest), "{oldest:?}");
        assert_eq!(found.len() as u64, 11 - oldest.get(), "no gap");
    });
}

#[test]
fn appends_that_wait_for_room_are_all_staged_although_one_is_cancelled() {
    explore(|| {
        let (disk, wal) = open(&options().segment_bytes(4096).staged_bytes_max(2000));
        let writers = spawn_each(3, move |writer| {
            let append = |nth| {
                let parts = [&payload(writer, nth)[..], &BALLAST];
                if writer == 0 {
                    return wal.append_blocking(1, &parts).unwrap();
                }
                let first = pin!(wal.append_async(1, &parts)).poll(&mut Context::from_waker(Waker::noop()));
                match first {
                    Poll::Ready(append) => append.unwrap(),
                    Poll::Pending => future::block_on(wal.append_async(1, &parts)).unwrap(),
                }
            };
            [0, 1].map(append).iter().map(|append| append.wait().unwrap()).collect()
        });
        assert_all_there(&disk, 3, 2, &join_all(writers));
    });
}

#[test]
fn a_read_beside_recycling_and_reuse_returns_its_record_or_says_that_it_is_gone() {
    explore(|| {
        let (_disk, wal) = open(&options().segment_bytes(4096));
        let append = |nth| assert!(wal.append(1, &[&payload(0, nth), &BALLAST]).unwrap().wait().is_ok());
        (1..=5).for_each(append);
        let reader = wal.clone();
        let readers = spawn_each(2, move |_| {
            for nth in 2..=5 {
                match reader.read(Lsn::new(nth.into())) {
                    Err(Error::Recycled { .. }) => assert!(nth < 5),
                    found => assert_eq!(found.unwrap().unwrap().payload[..2], payload(0, nth)),
                }
            }
        });
        wal.checkpoint(Lsn::new(4));
        wal.recycle().unwrap();
        assert_eq!(wal.oldest_lsn(), Lsn::new(5));
        (6..=10).for_each(append);
        join_all(readers);
    });
}
