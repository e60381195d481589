//! Keeps a shard running while a commit in its own thread hangs.
//!
//! On a fast disk, a commit in the shard's thread saves two switches between threads (docs/internals/adr/0005). But a call to the disk
//! can't be interrupted, and nothing tells in advance that it will hang. So each shard has two threads. The active one
//! suspends the event loop, leaves the runtime, and commits. The standby looks at it every [`CHECK_EVERY`]. If it finds the
//! same commit twice, it resumes the event loop and is the active thread from then on. The other becomes the standby when
//! its commit ends.
//!
//! Invariants:
//! - at most one thread runs the event loop and its runtime, because it must own the [`Task`] for that;
//! - the committing thread uses only the log. To the event loop, that commit is the same as one of the flusher thread.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Condvar, PoisonError};
use std::task::Poll;
use std::time::Duration;

use tokio::runtime::Runtime;

use crate::mutex::Mutex;
use crate::release_memory::ThreadMemory;
use crate::state::NodeState;

/// A commit blocks its shard for twice this time at most.
const CHECK_EVERY: Duration = Duration::from_millis(100);

thread_local! {
    /// Whether the event loop has just suspended itself in [`commit_inline`].
    static WANTS_COMMIT: Cell<bool> = const { Cell::new(false) };
}

/// The event loop of a shard. It ends when the node stops.
pub(crate) type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Commits the log in this thread, unless another one is committing. Returns when that has ended or takes too long.
pub(crate) async fn commit_inline() {
    WANTS_COMMIT.set(true);
    // No waker is needed: the thread that takes the task polls it at once.
    poll_fn(|_| if WANTS_COMMIT.get() { Poll::Pending } else { Poll::Ready(()) }).await;
}

/// What the two threads of a shard share.
pub(crate) struct ThreadPair {
    state: Arc<NodeState>,
    runtime: Runtime,
    suspended: Mutex<Suspended>,
    ended: Condvar,
}

#[derive(Default)]
struct Suspended {
    /// The number of the last commit that began.
    commit: u64,
    /// The event loop, while that commit runs and no thread has resumed it.
    task: Option<Task>,
}

impl Suspended {
    fn take_if_in(&mut self, commit: u64) -> Option<Task> {
        self.task.take_if(|_| self.commit == commit)
    }
}

impl ThreadPair {
    pub(crate) fn new(state: Arc<NodeState>, runtime: Runtime) -> ThreadPair {
        ThreadPair { state, runtime, suspended: Mutex::default(), ended: Condvar::new() }
    }

    /// Runs one of the threads until the node stops. The one without the task begins as the standby. The active one releases its
    /// memory in the event loop, after that has shrunk its buffers.
    pub(crate) fn run(&self, mut task: Option<Task>, mut memory: ThreadMemory) {
        while let Some(mut active) = task.or_else(|| self.stand_by(&mut memory)) {
            if !self.run_until_commit(&mut active) {
                let _checked_by_standby = self.suspended.lock();
                return self.ended.notify_all();
            }
            task = self.commit(active);
        }
    }

    /// Returns `false` if the task has ended instead.
    fn run_until_commit(&self, task: &mut Task) -> bool {
        self.runtime.block_on(poll_fn(|context| match task.as_mut().poll(context) {
            Poll::Ready(()) => Poll::Ready(false),
            Poll::Pending if WANTS_COMMIT.take() => Poll::Ready(true),
            Poll::Pending => Poll::Pending,
        }))
    }

    /// Returns the task, unless the standby has taken it meanwhile.
    fn commit(&self, task: Task) -> Option<Task> {
        let mut suspended = self.suspended.lock();
        let commit = suspended.commit + 1;
        *suspended = Suspended { commit, task: Some(task) };
        drop(suspended);
        // The event loop reads the result from the log.
        drop(self.state.info.wal.try_lead());
        self.suspended.lock().take_if_in(commit)
    }

    /// Waits until a commit takes too long, and returns the task. `None`: the node stops.
    fn stand_by(&self, memory: &mut ThreadMemory) -> Option<Task> {
        let is_running = || !self.state.run_state.is_stopped();
        while is_running() {
            let task = memory.wait(|_| {
                let suspended = self.suspended.lock();
                let seen = suspended.commit;
                let woken = self.ended.wait_timeout_while(suspended, CHECK_EVERY, |_| is_running());
                woken.unwrap_or_else(PoisonError::into_inner).0.take_if_in(seen)
            });
            if let Some(task) = task {
                self.state.counters.log_commits_taken_over.increment();
                return Some(task);
            }
        }
        None
    }
}
