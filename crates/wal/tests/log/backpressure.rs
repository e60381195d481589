//! Appends that meet a full staging area or a full disk.

use std::pin::{Pin, pin};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::thread;
use std::time::Duration;

use quorate_wal::testkit::SimIo;
use quorate_wal::{Error, Lsn, Maintenance, Options, SyncPolicy, Underway, Wal};

use crate::{TIMEOUT, block_on, options, shared};

pub fn poll<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// Ends a full disk, and lets the time pass until the next retry.
pub fn free_space(disk: &SimIo) {
    disk.set_capacity(None);
    disk.advance(Duration::from_secs(1));
}

/// Polls a future that must be pending; the result receives its wake-up.
fn pending<F: Future>(future: Pin<&mut F>) -> mpsc::Receiver<()> {
    struct Notify(mpsc::Sender<()>);
    impl Wake for Notify {
        fn wake(self: Arc<Self>) {
            let _ = self.0.send(());
        }
    }
    let (sender, woken) = mpsc::channel();
    assert!(future.poll(&mut Context::from_waker(&Arc::new(Notify(sender)).into())).is_pending());
    woken
}

fn small_log(options: Options) -> (SimIo, Wal) {
    let disk = SimIo::new(1);
    let (wal, _) = Wal::open(&options.staged_bytes_max(2000), shared(&disk)).unwrap();
    (disk, wal)
}

/// A log whose staging area stays three quarters full until the batch is completed.
fn occupied() -> (Wal, Underway) {
    let (_, wal) = small_log(options());
    wal.stage(1, &[&[0; 1500]]).unwrap();
    let batch = wal.begin_batch().unwrap().unwrap();
    (wal, batch)
}

/// A log on a full disk, with two records and no room for a third of 500 bytes.
fn on_a_full_disk(options: Options) -> (SimIo, Wal) {
    let (disk, wal) = small_log(options);
    disk.set_capacity(Some(disk.used_bytes()));
    for _ in 0..2 {
        wal.sync_to(wal.stage(1, &[&[0; 1800]]).unwrap()).unwrap();
    }
    (disk, wal)
}

fn kinds(wal: &Wal) -> Vec<u8> {
    wal.sync_to(wal.last_lsn()).unwrap();
    wal.read_range(Lsn::ZERO..=wal.last_lsn(), usize::MAX).unwrap().iter().map(|record| record.kind).collect()
}

#[test]
fn a_writer_that_never_waits_for_its_records_stays_within_the_staging_area() {
    let long = Duration::from_hours(1);
    for policy in [
        SyncPolicy::Always,
        SyncPolicy::Os,
        SyncPolicy::Interval { every: long },
        SyncPolicy::Group { max_wait: long },
    ] {
        let (_, wal) = small_log(options().sync(policy));
        for kind in (0..60).step_by(3) {
            drop(wal.append_blocking(kind, &[&[0; 1200]]).unwrap());
            drop(
                block_on(wal.append_batch_async(&[(kind + 1, &[&[0; 600]]), (kind + 2, &[&[0; 600]])]))
                    .unwrap(),
            );
            assert!(wal.stats().staged_bytes <= 2000);
        }
        assert!(kinds(&wal).into_iter().eq(0..60), "{policy:?}");
    }
}

#[test]
fn a_small_record_does_not_pass_a_large_one_that_waits() {
    let (wal, batch) = occupied();
    let (mut large, mut small) = (pin!(wal.append_async(2, &[&[0; 1500]])), pin!(wal.append_async(3, &[])));
    let woken = [pending(large.as_mut()), pending(small.as_mut())];
    batch.complete().unwrap();
    for (append, woken) in [large, small].into_iter().zip(woken) {
        woken.recv_timeout(TIMEOUT).unwrap();
        assert!(matches!(poll(append), Poll::Ready(Ok(_))));
    }
    assert_eq!(kinds(&wal), [1, 2, 3]);
}

#[test]
fn a_cancelled_append_stages_nothing_and_wakes_the_next() {
    let (wal, batch) = occupied();
    let (mut first, mut next) =
        (Box::pin(wal.append_async(2, &[&[0; 1500]])), pin!(wal.append_async(3, &[])));
    pending(first.as_mut());
    let woken = pending(next.as_mut());
    drop(first);
    woken.try_recv().unwrap();
    assert!(matches!(poll(next), Poll::Ready(Ok(_))));
    batch.complete().unwrap();
    assert_eq!(kinds(&wal), [1, 3]);
}

#[test]
fn an_append_that_can_never_be_staged_fails() {
    let (wal, batch) = occupied();
    assert!(matches!(wal.append_blocking(2, &[&[0; 3000]]), Err(Error::TooLarge { .. })));
    assert!(matches!(wal.append_batch_blocking(&[]), Err(Error::EmptyBatch)));
    let mut waiting = pin!(wal.append_async(2, &[&[0; 1500]]));
    let woken = pending(waiting.as_mut());
    drop(batch);
    woken.recv_timeout(TIMEOUT).unwrap();
    assert!(matches!(poll(waiting), Poll::Ready(Err(Error::Poisoned { .. }))));
}

#[test]
fn on_a_full_disk_only_the_future_of_an_append_fails_and_its_record_is_stored_once() {
    for maintenance in [Maintenance::Inline, Maintenance::Thread] {
        let (disk, wal) = on_a_full_disk(options().maintenance(maintenance));
        let (lsn, mut tail) = (Lsn::new(3), wal.tail(Lsn::new(3)).unwrap());
        assert!(matches!(block_on(wal.append(2, &[&[0; 1500]]).unwrap()), Err(Error::NoRoom { .. })));
        assert!(poll(pin!(wal.when_durable(lsn))).is_pending());
        assert!(poll(pin!(wal.subscribe().reached(lsn))).is_pending());
        assert!(poll(pin!(tail.await_next())).is_pending());
        assert!(matches!(wal.append_blocking(3, &[&[0; 1500]]), Err(Error::DiskFull { .. })));
        assert!(matches!(block_on(wal.append_async(3, &[&[0; 1500]])), Err(Error::DiskFull { .. })));
        free_space(&disk);
        assert_eq!(block_on(wal.when_durable(lsn)).unwrap(), lsn);
        assert_eq!(kinds(&wal), [1, 1, 2]);
    }
}

#[test]
fn a_pending_future_is_woken_when_its_write_finds_no_space() {
    let (disk, wal) = small_log(options());
    disk.copy_on_write();
    disk.set_capacity(Some(disk.used_bytes()));
    let mut append = pin!(wal.append(1, &[b"record"]).unwrap());
    pending(append.as_mut()).recv_timeout(TIMEOUT).unwrap();
    assert!(matches!(poll(append), Poll::Ready(Err(Error::NoRoom { .. }))));
}

#[test]
fn a_future_does_not_report_a_full_disk_that_does_not_block_its_record() {
    let (disk, wal) = on_a_full_disk(options());
    assert_eq!(block_on(wal.append(1, &[b"fits"]).unwrap()).unwrap().get(), 3);
    free_space(&disk);
    assert_eq!(block_on(wal.append(1, &[&[0; 1500]]).unwrap()).unwrap().get(), 4);
}

#[test]
fn a_thread_in_the_group_delay_is_told_of_a_full_disk() {
    let (_, wal) = on_a_full_disk(options().sync(SyncPolicy::Group { max_wait: Duration::from_hours(1) }));
    let (append, (sender, result)) = (wal.append(1, &[&[0; 500]]).unwrap(), mpsc::channel());
    thread::spawn(move || sender.send(append.wait()));
    assert!(matches!(result.recv_timeout(TIMEOUT), Ok(Err(Error::NoRoom { .. }))));
}
