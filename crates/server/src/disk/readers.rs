//! The threads that read values and partitions from runs, so that no shard waits for the disk.
//!
//! While reads come from the page cache, one thread takes all reads of a tick: waking another costs more than a read. While they
//! are slow, each gets a thread, up to [`THREADS_MAX`]. Threads are started when they are needed, and end when they no longer are,
//! because each keeps some memory.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use quorate_node::Event;
use quorate_store::Fetch;
use tracing::{error, warn};

use crate::error::StartError;
use crate::inbox::message::ShardMessage;
use crate::mutex::Mutex;
use crate::release_memory::ThreadMemory;
use crate::state::NodeState;

/// These start with the node, so that a read which hangs does not hold up all others.
const THREADS_MIN: usize = 8;
/// A network volume serves this many reads at once, each in about a millisecond.
const THREADS_MAX: usize = 128;
/// A small node has fewer threads: one for so much of its budget.
const BUDGET_BYTES_PER_THREAD: u64 = 4 << 20;
/// Added threads end when no read has waited for a thread for this time.
const SPARE_AFTER: Duration = Duration::from_secs(1);
/// A read that takes longer has waited for the device.
const SLOW: Duration = Duration::from_micros(50);
/// The share of slow reads is kept in 256ths; from a quarter on, reads are spread over threads.
const SPREAD_FROM: u32 = 64;

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    ready: Condvar,
}

#[derive(Default)]
struct Queue {
    /// Each with its shard. The stores bound them.
    fetches: VecDeque<(usize, Fetch)>,
    slow_share: u32,
    /// The threads that wait for a read.
    idle: usize,
    /// How many more threads may be started.
    threads_left: usize,
    /// The threads beyond [`THREADS_MIN`]. Some may have ended.
    added: Vec<JoinHandle<()>>,
    /// When more reads last waited than threads did.
    all_busy_at: Option<Instant>,
    is_closed: bool,
}

impl Queue {
    /// Whether a thread that begins a read should get another one to take the next.
    fn needs_help(&self) -> bool {
        self.slow_share >= SPREAD_FROM && !self.fetches.is_empty()
    }

    /// Whether a new thread is to be started, because the reads that wait are more than the threads that do.
    fn take_thread(&mut self) -> bool {
        if !self.needs_help() || self.fetches.len() <= self.idle {
            return false;
        }
        self.all_busy_at = Some(Instant::now());
        let is_needed = self.threads_left > 0;
        self.threads_left -= usize::from(is_needed);
        is_needed
    }
}

/// The queue of the threads, which end when it is dropped.
pub(crate) struct Readers(Arc<Shared>);

/// How long a thread stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lifetime {
    Node,
    /// Until the others have sufficed for [`SPARE_AFTER`].
    WhileNeeded,
}

/// What a thread does after a wait.
enum Next {
    Read { shard: usize, fetch: Fetch, needs_help: bool, needs_thread: bool },
    Wait,
    End,
}

impl Shared {
    fn spawn(
        self: &Arc<Self>,
        state: &Arc<NodeState>,
        lifetime: Lifetime,
    ) -> Result<JoinHandle<()>, StartError> {
        let (shared, node) = (Arc::clone(self), Arc::clone(state));
        state.spawn("reader", move |memory| shared.run(&node, lifetime, memory))
    }

    /// Reads until the thread is no longer needed. The first threads then wait for those that were added.
    fn run(self: &Arc<Self>, state: &Arc<NodeState>, lifetime: Lifetime, mut memory: ThreadMemory) {
        let mut was_slow = None;
        loop {
            match memory.wait(|timeout| self.next(lifetime, was_slow.take(), timeout)) {
                Next::Read { shard, fetch, needs_help, needs_thread } => {
                    if needs_help {
                        self.ready.notify_one();
                    }
                    if needs_thread {
                        self.add_thread(state);
                    }
                    memory.on_passed(fetch.bytes());
                    was_slow = Some(read(state, shard, fetch) >= SLOW);
                }
                Next::Wait => {}
                Next::End => break,
            }
        }
        let added = || self.queue.lock().added.pop();
        while lifetime == Lifetime::Node
            && let Some(thread) = added()
        {
            // A thread that has panicked has reported that itself.
            let _ = thread.join();
        }
    }

    /// Counts the thread's last read, and waits up to `timeout` for another one.
    fn next(&self, lifetime: Lifetime, was_slow: Option<bool>, timeout: Duration) -> Next {
        let mut queue = self.queue.lock();
        if let Some(was_slow) = was_slow {
            queue.slow_share = queue.slow_share * 15 / 16 + if was_slow { 16 } else { 0 };
        }
        if queue.fetches.is_empty() && !queue.is_closed {
            if lifetime == Lifetime::WhileNeeded
                && queue.all_busy_at.is_none_or(|at| at.elapsed() >= SPARE_AFTER)
            {
                queue.threads_left += 1;
                return Next::End;
            }
            queue.idle += 1;
            queue = self.ready.wait_timeout(queue, timeout).unwrap_or_else(PoisonError::into_inner).0;
            queue.idle -= 1;
        }
        match queue.fetches.pop_front() {
            _ if queue.is_closed => Next::End,
            Some((shard, fetch)) => {
                Next::Read { shard, fetch, needs_help: queue.needs_help(), needs_thread: queue.take_thread() }
            }
            None => Next::Wait,
        }
    }

    fn add_thread(self: &Arc<Self>, state: &Arc<NodeState>) {
        match self.spawn(state, Lifetime::WhileNeeded) {
            Ok(thread) => {
                let mut queue = self.queue.lock();
                queue.added.retain(|other| !other.is_finished());
                queue.added.push(thread);
            }
            Err(error) => {
                self.queue.lock().threads_left = 0;
                warn!(%error, "no further thread for reads from disk: they wait longer; raise the limit on threads, then restart");
            }
        }
    }
}

/// Sends the result of `fetch` to `shard`, and returns how long it took.
fn read(state: &NodeState, shard: usize, fetch: Fetch) -> Duration {
    let begun = Instant::now();
    let fetched = fetch.run();
    let took = begun.elapsed();
    if let Some(failure) = fetched.failure() {
        error!(%failure, "can't load a partition: neither its blocks nor its index can be read");
        state.info.data_dir.note_failed_load();
        state.fail(&failure.to_string());
    }
    state.inboxes[shard].push(ShardMessage::Event(Box::new(Event::Fetched(Box::new(fetched)))));
    took
}

impl Readers {
    /// Starts the first threads, and adds them to `threads`.
    pub(crate) fn start(
        state: &Arc<NodeState>,
        threads: &mut Vec<(&'static str, JoinHandle<()>)>,
    ) -> Result<Readers, StartError> {
        let readers = Readers(Arc::default());
        let affordable = (state.storage.budget.bytes() / BUDGET_BYTES_PER_THREAD) as usize;
        readers.0.queue.lock().threads_left = affordable.clamp(THREADS_MIN, THREADS_MAX) - THREADS_MIN;
        for _ in 0..THREADS_MIN {
            threads.push(("a reader", readers.0.spawn(state, Lifetime::Node)?));
        }
        Ok(readers)
    }

    /// Takes the reads of one tick of `shard`.
    pub(crate) fn submit(&self, shard: usize, fetches: &mut Vec<Fetch>) {
        self.0.queue.lock().fetches.extend(fetches.drain(..).map(|fetch| (shard, fetch)));
        self.0.ready.notify_one();
    }
}

impl Drop for Readers {
    fn drop(&mut self) {
        self.0.queue.lock().is_closed = true;
        self.0.ready.notify_all();
    }
}
