//! Waiting for records that are not staged yet, and cancelling a wait.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::thread;

use quorate_wal::testkit::SimIo;
use quorate_wal::{Append, Error, Lsn, SyncPolicy, Wal};

use crate::waiting::{await_until, gated};
use crate::{append, block_on, new_log, options, shared};

/// A waker whose references are counted.
struct Counted;

impl Wake for Counted {
    fn wake(self: Arc<Self>) {}
}

fn is_pending(future: &mut Pin<Box<Append>>) -> bool {
    future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending()
}

/// Takes records, and makes none of them durable, until `last` is taken.
fn stage_until(wal: &Wal, last: Lsn) {
    while wal.stage(1, &[b"x"]).unwrap() < last {}
}

#[test]
fn a_waiter_for_a_future_record_completes_when_it_is_durable_and_not_before() {
    let disk = SimIo::new(1);
    let (wal, _) = Wal::open(&options().sync(SyncPolicy::Os), shared(&disk)).unwrap();
    append(&wal, b"the only one");
    let tenth = Lsn::new(10);
    thread::scope(|scope| {
        let blocked = scope.spawn(|| (wal.when_durable(tenth).wait(), wal.durable_lsn()));
        let awaited = scope.spawn(|| (block_on(wal.when_durable(tenth)), wal.durable_lsn()));
        // Nobody asks for a sync but those who wait: they are there.
        wal.subscribe().wait_reached(Lsn::new(1)).unwrap();
        stage_until(&wal, Lsn::new(9));
        assert!(!wal.when_durable(tenth).is_done());
        stage_until(&wal, tenth);
        for (outcome, durable) in [blocked.join().unwrap(), awaited.join().unwrap()] {
            assert_eq!(outcome.unwrap(), tenth);
            assert!(durable >= tenth, "told at {durable}");
        }
    });
}

#[test]
fn a_request_for_future_records_does_not_spin_and_ends_with_its_waiter() {
    let disk = SimIo::new(1);
    let (wal, _) = Wal::open(&options().sync(SyncPolicy::Os), shared(&disk)).unwrap();
    append(&wal, b"the only one");
    let mut early = Box::pin(wal.when_durable(Lsn::new(100)));
    assert!(is_pending(&mut early));
    // Made durable on the way, by the flusher; it then has nothing to do.
    wal.subscribe().wait_reached(Lsn::new(1)).unwrap();
    let batches = || wal.stats().flusher_batches;
    for _ in 0..1000 {
        thread::yield_now();
    }
    assert!(batches() <= 2, "{} turns of the flusher for one record", batches());
    drop(early);
    stage_until(&wal, Lsn::new(100));
    // The flusher does first what is to be durable.
    wal.request_commit();
    await_until("nobody writes", || wal.committed_lsn() >= Lsn::new(100));
    assert_eq!(wal.durable_lsn(), Lsn::new(1), "no sync for who is gone");
}

#[test]
fn a_waiter_for_a_record_that_never_comes_gets_the_reason_the_log_stopped() {
    let never = Lsn::new(1000);
    let ended = |end: fn(Wal, &SimIo)| {
        let (disk, wal) = new_log(1);
        append(&wal, b"the only one");
        let (blocked, mut awaited) = (wal.when_durable(never), Box::pin(wal.when_durable(never)));
        assert!(is_pending(&mut awaited));
        thread::scope(|scope| {
            let blocked = scope.spawn(move || blocked.wait());
            end(wal, &disk);
            [blocked.join().unwrap().unwrap_err(), block_on(awaited).unwrap_err()]
        })
    };
    let closed = ended(|wal, _| wal.close().unwrap());
    assert!(closed.iter().all(|error| matches!(error, Error::Closed)), "{closed:?}");
    let dropped = ended(|wal, _| drop(wal));
    assert!(dropped.iter().all(|error| matches!(error, Error::Dropped { .. })), "{dropped:?}");
    let poisoned = ended(|wal, disk| {
        disk.fail_sync_after(1);
        wal.append(1, &[b"lost"]).unwrap().wait().unwrap_err();
    });
    assert!(poisoned.iter().all(|error| matches!(error, Error::Poisoned { .. })), "{poisoned:?}");
}

#[test]
fn a_cancelled_wait_leaves_no_waker() {
    let (gate, wal) = gated();
    let counted = Arc::new(Counted);
    let waker = Waker::from(Arc::clone(&counted));
    gate.close();
    for n in 0..1000 {
        let future =
            if n % 2 == 0 { wal.append(1, &[b"x"]).unwrap() } else { wal.when_durable(Lsn::new(1 << 40)) };
        let mut future = Box::pin(future);
        assert!(future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    }
    assert_eq!(Arc::strong_count(&counted), 2, "the test's own, and its waker's");
    gate.open();
    let last = wal.append(1, &[b"x"]).unwrap();
    assert_eq!(block_on(last).unwrap(), Lsn::new(501), "the records of those who gave up are there");
}

#[test]
fn a_completed_wait_leaves_no_waker() {
    let (gate, wal) = gated();
    let counted = Arc::new(Counted);
    let waker = Waker::from(Arc::clone(&counted));
    gate.close();
    let mut future = Box::pin(wal.append(1, &[b"x"]).unwrap());
    assert!(future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    gate.open();
    wal.sync_to(Lsn::new(1)).unwrap();
    assert!(future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready());
    wal.close().unwrap();
    assert_eq!(Arc::strong_count(&counted), 2);
}
