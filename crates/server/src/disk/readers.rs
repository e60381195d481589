//! The threads that read values and partitions from runs, so that no shard waits for the disk.
//!
//! While reads come from the page cache, one thread takes all reads of a tick: waking another costs more than a read. While they
//! are slow, each gets a thread.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use quorate_node::Event;
use quorate_store::Fetch;
use tracing::error;

use crate::error::StartError;
use crate::inbox::message::ShardMessage;
use crate::mutex::Mutex;
use crate::state::NodeState;

const THREADS_PER_SHARD: usize = 8;
const THREADS_MAX: usize = 32;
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
    is_closed: bool,
}

/// The queue of the threads, which end when it is dropped.
pub(crate) struct Readers(Arc<Shared>);

impl Shared {
    fn run(&self, state: &NodeState) {
        let mut queue = self.queue.lock();
        while !queue.is_closed {
            let Some((shard, fetch)) = queue.fetches.pop_front() else {
                queue = self.ready.wait(queue).unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            let needs_help = queue.slow_share >= SPREAD_FROM && !queue.fetches.is_empty();
            drop(queue);
            if needs_help {
                self.ready.notify_one();
            }
            let begun = Instant::now();
            let fetched = fetch.run();
            let is_slow = begun.elapsed() >= SLOW;
            if let Some(failure) = fetched.failure() {
                error!(%failure, "can't load a partition: neither its blocks nor its index can be read");
                state.fail(&failure.to_string());
            }
            state.inboxes[shard].push(ShardMessage::Event(Box::new(Event::Fetched(Box::new(fetched)))));
            queue = self.queue.lock();
            queue.slow_share = queue.slow_share * 15 / 16 + if is_slow { 16 } else { 0 };
        }
    }
}

impl Readers {
    /// Starts the threads, and adds them to `threads`.
    pub(crate) fn start(
        state: &Arc<NodeState>,
        threads: &mut Vec<(&'static str, JoinHandle<()>)>,
    ) -> Result<Readers, StartError> {
        let readers = Readers(Arc::default());
        for _ in 0..THREADS_MAX.min(THREADS_PER_SHARD * state.inboxes.len()) {
            let (shared, node) = (Arc::clone(&readers.0), Arc::clone(state));
            threads.push(("a reader", state.spawn("reader", move || shared.run(&node))?));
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
