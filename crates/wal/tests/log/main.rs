//! The log from outside: its promises under crashes, damage, threads and strange bytes.
#![expect(clippy::unwrap_used, reason = "a test that unwraps an error fails, as it should")]

mod backpressure;
mod backups;
mod checkpoints;
mod damage;
mod directory;
mod early_waiters;
mod enumeration;
mod erasure;
mod examples;
mod failed_sync;
mod faults;
mod files;
mod golden;
mod hooks;
mod inspection;
mod intercept;
mod links;
#[cfg(feature = "mmap")]
mod mapped;
mod matrix;
#[cfg(feature = "metrics")]
mod measured;
#[cfg(feature = "mutants")]
mod mutants;
mod opening;
mod oracle;
mod panicking;
mod reading;
mod reading_ahead;
mod refusals;
mod repairing;
mod reserve;
mod retention;
mod rotation;
mod rotten;
mod short_runs;
mod shortages;
mod shown;
mod shrinking;
mod spent;
mod stepped;
mod stopping;
mod strange_bytes;
mod tailing;
mod tally;
mod timers;
#[cfg(feature = "tracing")]
mod traced;
#[cfg(feature = "typed")]
mod typed;
mod waiting;

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread;
use std::time::Duration;

use quorate_wal::testkit::SimIo;
use quorate_wal::{Error, Io, Lsn, Maintenance, Options, Record, Recovery, Wal};

const DIR: &str = "/log";
/// Long enough for anything but a hang.
const TIMEOUT: Duration = Duration::from_mins(1);

fn options() -> Options {
    Options::new(DIR).segment_bytes(4096).staged_bytes_max(1 << 20).maintenance(Maintenance::Inline)
}

/// The rules of Windows only add refusals, so the tests run with them.
fn shared(disk: &SimIo) -> Arc<dyn Io> {
    disk.apply_windows_rules();
    Arc::new(disk.clone())
}

fn open(disk: &SimIo) -> Result<(Wal, Recovery), Error> {
    Wal::open(&options(), shared(disk))
}

/// An empty log on a new disk.
fn new_log(seed: u64) -> (SimIo, Wal) {
    let disk = SimIo::new(seed);
    let (wal, _) = open(&disk).unwrap();
    (disk, wal)
}

/// Records as (LSN, kind, payload).
type Records = Vec<(u64, u8, Vec<u8>)>;

/// All the records of a log, the same in whichever way they are read.
fn records(recovery: &Recovery) -> Result<Records, Error> {
    let oldest = recovery.oldest_lsn();
    let mut replay = recovery.replay(oldest)?;
    let plain = gathered(|all| replay.next_record().map(|record| noted(all, record)));
    let mut replay = recovery.replay_ahead(oldest)?;
    let ahead = gathered(|all| replay.next_record().map(|record| noted(all, record)));
    assert!(plain.0 == ahead.0, "reading ahead delivers {} records, not {}", ahead.0.len(), plain.0.len());
    assert_eq!(format!("{:?}", plain.1), format!("{:?}", ahead.1));
    plain.1.map(|()| plain.0)
}

/// The records that `next` notes until it says that there are no more, and how that ended.
fn gathered(mut next: impl FnMut(&mut Records) -> Result<bool, Error>) -> (Records, Result<(), Error>) {
    let mut all = Records::new();
    loop {
        match next(&mut all) {
            Ok(true) => {}
            Ok(false) => return (all, Ok(())),
            Err(error) => return (all, Err(error)),
        }
    }
}

fn noted(all: &mut Records, record: Option<Record<'_>>) -> bool {
    all.extend(record.map(|record| (record.lsn.get(), record.kind, record.payload.to_vec())));
    record.is_some()
}

fn segment(index: u64) -> String {
    format!("{DIR}/{index:010}.seg")
}

fn append(wal: &Wal, payload: &[u8]) -> Lsn {
    wal.append(1, &[payload]).and_then(|append| append.wait()).expect("the disk works")
}

/// Runs `program` on a fork of `disk` with a power cut at each of its operations, and once without. `check` gets its result
/// with every state that this can leave.
fn in_every_crash_state<T>(disk: &SimIo, program: impl Fn(&SimIo) -> T, mut check: impl FnMut(&T, &SimIo)) {
    for operation in 1.. {
        let fork = disk.fork(operation);
        fork.cut_power_after(operation);
        let result = program(&fork);
        for state in fork.crash_states(3) {
            state.end_faults();
            check(&result, &state);
        }
        if !fork.is_powered_off() {
            return assert!(operation > 1, "the program does nothing");
        }
    }
}

/// An executor of twenty lines: parks the thread until woken.
fn block_on<F: Future>(future: F) -> F::Output {
    struct Unpark(thread::Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        thread::park_timeout(TIMEOUT);
    }
}
