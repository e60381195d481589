//! The blocking driver of the [`Machine`]: threads, waiting and waking.
//!
//! A waiter becomes the leader if there is none: it writes and syncs all staged records (group commit without delay).
//! Records that arrive meanwhile form the next batch.
//!
//! Invariants:
//! - the lock of the state is never held across a call to the disk;
//! - a leader that finishes wakes the waiters of its batch, and hands over to a blocked waiter of the next batch, or else
//!   to the flusher thread. So a sync request never has to be repeated;
//! - the next leader yields to the woken writers, which usually append again. Otherwise full batches alternate with batches
//!   of a single record;
//! - callbacks, wakers and hooks run without the lock (except `on_append`); a panic in one stops the log, and the others
//!   are still called;
//! - a sync request covers staged records only; one for a future LSN takes effect when that is staged;
//! - the directory's lock is released last, when no batch or task is running or can start.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, PoisonError};
use std::task::Waker;
use std::time::Duration;

use crate::checkpoint::Stored;
use crate::directory::Directory;
use crate::hooks::Listener;
use crate::io::{Io, LockGuard};
use crate::machine::{Machine, Marks};
use crate::options::{Durability, Maintenance, Options, SyncPolicy};
use crate::space::SpaceReclaimer;
use crate::stats::{RecentSync, Stats};
use crate::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::sync::thread::JoinHandle;
use crate::sync::{Condvar, Mutex, MutexGuard};
use crate::{Error, Lsn};

// This one comes first, so that the documentation of `Wal` begins with its methods.
mod wal;

mod append;
mod backpressure;
mod callbacks;
mod checkpoint;
mod erasure;
mod lead;
mod read;
mod read_cache;
mod retain;
mod stepped;
mod tail;
mod threads;
mod watermark;

pub use append::Append;
use append::OnFullDisk;
pub use read::OwnedRecord;
use read_cache::ReadCache;
pub use retain::Retention;
pub use stepped::Underway;
pub use tail::Tail;
pub use wal::{Lead, Stager, Wal};
pub use watermark::Watermark;

/// Called when the log has advanced, with the LSN up to which its policy is satisfied, or when it stopped.
pub type OnDurable = Arc<dyn Fn(Lsn) + Send + Sync>;

pub(crate) struct Shared {
    pub(crate) io: Arc<dyn Io>,
    pub(crate) dir: PathBuf,
    directory: Arc<Directory>,
    /// Locked before `state`, and while a checkpoint is being stored.
    stored: Mutex<Stored>,
    /// What appends wait for.
    pub(crate) durability: Durability,
    pub(crate) maintenance: Maintenance,
    pub(crate) listener: Listener,
    /// Staged bytes that end the group delay; `None`: no delay.
    group_bytes: Option<u64>,
    /// A leader syncs, without the timer, if a record has been unsynced for this long.
    overdue: Option<Duration>,
    /// The timer's period, and the durability that it requests.
    tick: Option<(Duration, Durability)>,
    state: Mutex<State>,
    /// One queue for the batch in flight and one for the next; they swap with each batch.
    queues: [Condvar; 2],
    flusher: Condvar,
    preparer: Condvar,
    task_done: Condvar,
    written: AtomicU64,
    durable: AtomicU64,
    recent_sync_ns: AtomicU64,
    /// Whether the next segment can't be made because the disk is full.
    is_short_of_room: AtomicBool,
    /// Whether little is left of the active one, too.
    is_out_of_room: AtomicBool,
    space: SpaceReclaimer,
    read_cache: ReadCache,
    callbacks: Mutex<Vec<OnDurable>>,
    lock: Mutex<Option<Box<dyn LockGuard>>>,
}

pub(crate) struct State {
    pub(crate) machine: Machine,
    waiters: Waiters,
    /// The highest non-blocking request, by durability.
    requested: [Lsn; 2],
    wakers: [BTreeMap<(Lsn, u64), (Waker, OnFullDisk)>; 2],
    /// Futures that wait for records not staged yet to be durable.
    early: BTreeSet<(Lsn, u64)>,
    last_waker_id: u64,
    /// Appends that wait for room in the staging area, in the order of their arrival.
    waiting_appends: BTreeMap<u64, Option<Waker>>,
    /// The flusher's timer runs.
    ticking: bool,
    /// The flusher's timer fired during another leader's batch, and waits for its end.
    flusher_is_due: bool,
    /// When the oldest batch was written that no sync has covered, under a policy that bounds its age.
    unsynced_since: Option<Duration>,
    /// When the oldest record was staged that no batch has taken; kept for the hooks, if there are any.
    staged_since: Option<Duration>,
    /// The time of the last attempt that hit a full disk.
    disk_full_at: Duration,
    /// Whether `on_poison` was called.
    poison_reported: bool,
    /// The durable LSN of the last idle watermark.
    marked: Lsn,
    threads: Threads,
    pub(crate) stats: Stats,
    recent_sync: RecentSync,
}

/// The threads. They are started when they are needed, and again later if that fails.
#[derive(Default)]
struct Threads {
    closing: bool,
    flusher: Flusher,
    preparer_started: bool,
    handles: Vec<JoinHandle<()>>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Flusher {
    #[default]
    Unneeded,
    Running,
    /// It could not be started.
    Missing,
    /// It is missing, and another thread does its work just now.
    Replaced,
}

/// The state of the two wait queues.
#[derive(Default)]
struct Waiters {
    /// The queue of the next batch.
    next: usize,
    in_flight_last: Lsn,
    in_flight_syncs: bool,
    /// Blocked waiters per queue.
    asleep: [usize; 2],
    /// How often each queue was released.
    released: [u64; 2],
    /// Woken waiters that have not run yet.
    returning: usize,
}

impl Waiters {
    /// Counts a queue's waiters as woken; returns whether there are any.
    fn release(&mut self, queue: usize) -> bool {
        self.released[queue] += 1;
        let woken = std::mem::take(&mut self.asleep[queue]);
        self.returning += woken;
        woken > 0
    }
}

pub(crate) type Guard<'a> = MutexGuard<'a, State>;

/// The timer of a policy that writes but does not wait for it.
const OS_TICK: Duration = Duration::from_millis(100);

impl Shared {
    fn new(
        options: &Options,
        io: Arc<dyn Io>,
        machine: Machine,
        lock: Box<dyn LockGuard>,
        stored: Stored,
    ) -> Self {
        use Durability::{Durable, Written};
        let (durability, tick, group_bytes, overdue) = match options.sync {
            SyncPolicy::Group { max_wait } if !max_wait.is_zero() => {
                (Durable, Some((max_wait, Durable)), Some(options.staged_bytes_max / 2), None)
            }
            SyncPolicy::Always | SyncPolicy::Group { .. } => (Durable, None, None, None),
            SyncPolicy::Interval { every } => (Written, Some((every, Durable)), None, Some(every)),
            SyncPolicy::Os => (Written, Some((OS_TICK, Written)), None, None),
        };
        let marks = machine.marks();
        Self {
            io: machine.directory.io.clone().unwrap_or(io),
            dir: options.dir.clone(),
            directory: Arc::clone(&machine.directory),
            stored: Mutex::new(stored),
            durability,
            maintenance: options.maintenance,
            listener: options.listener.clone(),
            group_bytes,
            overdue,
            tick,
            state: Mutex::new(State::new(machine)),
            queues: [Condvar::new(), Condvar::new()],
            flusher: Condvar::new(),
            preparer: Condvar::new(),
            task_done: Condvar::new(),
            written: AtomicU64::new(marks.written.get()),
            durable: AtomicU64::new(marks.durable.get()),
            recent_sync_ns: AtomicU64::new(0),
            is_short_of_room: AtomicBool::new(false),
            is_out_of_room: AtomicBool::new(false),
            space: options.space.clone(),
            read_cache: ReadCache::default(),
            callbacks: Mutex::new(Vec::new()),
            lock: Mutex::new(Some(lock)),
        }
    }

    pub(crate) fn state(&self) -> Guard<'_> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The last LSN that has reached `durability`. No lock.
    pub(crate) fn mark(&self, durability: Durability) -> Lsn {
        Lsn::new(match durability {
            Durability::Written => self.written.load(Ordering::Acquire),
            Durability::Durable => self.durable.load(Ordering::Acquire),
        })
    }

    fn publish(&self, marks: Marks) {
        self.written.store(marks.written.get(), Ordering::Release);
        self.durable.store(marks.durable.get(), Ordering::Release);
    }

    /// Whether the group delay still applies.
    fn is_gathering(&self, state: &State) -> bool {
        self.group_bytes.is_some_and(|enough| state.machine.staged_bytes() < enough)
    }

    /// Requests `durability` for the staged records up to `lsn`; the next leader or the flusher does the work.
    fn request(self: &Arc<Self>, state: &mut State, lsn: Lsn, durability: Durability) {
        let staged = state.machine.marks().staged;
        let requested = &mut state.requested[durability as usize];
        *requested = (*requested).max(lsn.min(staged));
        if !state.machine.is_busy() && state.pending_request().is_some() {
            self.wake_flusher(state);
        }
    }

    /// Requests `durability` for all staged records.
    fn request_all(self: &Arc<Self>, durability: Durability) {
        let mut state = self.state();
        self.request(&mut state, Lsn::new(u64::MAX), durability);
        self.replace_flusher(state);
    }

    /// Requests a sync for newly staged records that a future already waits for.
    #[cold]
    fn request_early(self: &Arc<Self>, state: &mut State) {
        let staged = state.machine.marks().staged;
        let later = state.early.split_off(&(staged.next(), 0));
        let here = std::mem::replace(&mut state.early, later);
        if let Some((lsn, _)) = here.last() {
            self.request(state, *lsn, Durability::Durable);
        }
    }
}

impl State {
    fn new(machine: Machine) -> Self {
        Self {
            marked: machine.marks().durable,
            machine,
            waiters: Waiters::default(),
            requested: [Lsn::ZERO; 2],
            wakers: [BTreeMap::new(), BTreeMap::new()],
            early: BTreeSet::new(),
            last_waker_id: 0,
            waiting_appends: BTreeMap::new(),
            ticking: false,
            flusher_is_due: false,
            unsynced_since: None,
            staged_since: None,
            disk_full_at: Duration::ZERO,
            poison_reported: false,
            threads: Threads::default(),
            stats: Stats::default(),
            recent_sync: RecentSync::default(),
        }
    }

    /// The strongest pending non-blocking request.
    fn pending_request(&self) -> Option<Durability> {
        let marks = self.machine.marks();
        [Durability::Durable, Durability::Written]
            .into_iter()
            .find(|durability| self.requested[*durability as usize] > marks.at(*durability))
    }

    /// Why the log stopped permanently; once, for the hooks.
    fn unreported_poison(&mut self) -> Option<Error> {
        let cause = self.machine.stopped().filter(|cause| matches!(cause, Error::Poisoned { .. }))?.clone();
        (!std::mem::replace(&mut self.poison_reported, true)).then_some(cause)
    }

    /// Takes the wakers whose LSN is reached, or all if the log has stopped.
    fn ready_wakers(&mut self) -> Vec<Waker> {
        let marks = self.machine.marks();
        let stopped = self.machine.stopped().is_some();
        let mut ready = Vec::new();
        for durability in [Durability::Written, Durability::Durable] {
            let waiting = &mut self.wakers[durability as usize];
            let later =
                if stopped { BTreeMap::new() } else { waiting.split_off(&(marks.at(durability).next(), 0)) };
            ready.extend(std::mem::replace(waiting, later).into_values().map(|(waker, _)| waker));
        }
        ready
    }
}
