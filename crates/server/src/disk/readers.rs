//! The threads that read values and partitions from runs, so that no shard waits for the disk.
//!
//! While reads come from the page cache, one thread takes all reads of a tick: waking another costs more than a read. While they
//! are slow, each gets a thread, up to [`THREADS_MAX`]. Threads are started when they are needed, and stay until the node stops.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use quorate_node::internal::Event;
use quorate_store::Fetch;
use tracing::{error, warn};

use crate::error::StartError;
use crate::inbox::message::ShardMessage;
use crate::mutex::Mutex;
use crate::state::NodeState;

/// These start with the node, so that a read which hangs does not hold up all others.
const THREADS_MIN: usize = 8;
/// A network volume serves this many reads at once, each in about a millisecond.
const THREADS_MAX: usize = 128;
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
    is_closed: bool,
}

impl Queue {
    /// Whether a thread that begins a read should get another one to take the next.
    fn needs_help(&self) -> bool {
        self.slow_share >= SPREAD_FROM && !self.fetches.is_empty()
    }

    /// Whether a new thread is to be started, because the reads that wait are more than the threads that do.
    fn take_thread(&mut self) -> bool {
        let is_needed = self.needs_help() && self.fetches.len() > self.idle && self.threads_left > 0;
        self.threads_left -= usize::from(is_needed);
        is_needed
    }
}

/// The queue of the threads, which end when it is dropped.
pub(crate) struct Readers(Arc<Shared>);

impl Shared {
    fn spawn(self: &Arc<Self>, state: &Arc<NodeState>) -> Result<JoinHandle<()>, StartError> {
        let (shared, node) = (Arc::clone(self), Arc::clone(state));
        state.spawn("reader", move || shared.run(&node))
    }

    /// Reads until the queue is closed, and then waits for the threads that it has started.
    fn run(self: &Arc<Self>, state: &Arc<NodeState>) {
        let mut started = Vec::new();
        let mut queue = self.queue.lock();
        while !queue.is_closed {
            let Some((shard, fetch)) = queue.fetches.pop_front() else {
                queue.idle += 1;
                queue = self.ready.wait(queue).unwrap_or_else(PoisonError::into_inner);
                queue.idle -= 1;
                continue;
            };
            let (needs_help, needs_thread) = (queue.needs_help(), queue.take_thread());
            drop(queue);
            if needs_help {
                self.ready.notify_one();
            }
            if needs_thread {
                started.extend(self.add_thread(state));
            }
            let begun = Instant::now();
            let fetched = fetch.run();
            let is_slow = begun.elapsed() >= SLOW;
            if let Some(failure) = fetched.failure() {
                error!(%failure, "can't load a partition: neither its blocks nor its index can be read");
                state.info.data_dir.note_failed_load();
                state.fail(&failure.to_string());
            }
            state.inboxes[shard].push(ShardMessage::Event(Box::new(Event::Fetched(Box::new(fetched)))));
            queue = self.queue.lock();
            queue.slow_share = queue.slow_share * 15 / 16 + if is_slow { 16 } else { 0 };
        }
        drop(queue);
        for thread in started {
            // A thread that has panicked has reported that itself.
            let _ = thread.join();
        }
    }

    fn add_thread(self: &Arc<Self>, state: &Arc<NodeState>) -> Option<JoinHandle<()>> {
        let failed = |error: &StartError| {
            self.queue.lock().threads_left = 0;
            warn!(%error, "no further thread for reads from disk: they wait longer; raise the limit on threads, then restart");
        };
        self.spawn(state).inspect_err(failed).ok()
    }
}

impl Readers {
    /// Starts the first threads, and adds them to `threads`.
    pub(crate) fn start(
        state: &Arc<NodeState>,
        threads: &mut Vec<(&'static str, JoinHandle<()>)>,
    ) -> Result<Readers, StartError> {
        let readers = Readers(Arc::default());
        readers.0.queue.lock().threads_left = THREADS_MAX - THREADS_MIN;
        for _ in 0..THREADS_MIN {
            threads.push(("a reader", readers.0.spawn(state)?));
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
