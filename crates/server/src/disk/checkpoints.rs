//! The thread that writes checkpoints: it requests the records of each shard in slices, writes them beside the last
//! checkpoint, publishes the new one, and then truncates the log.
//!
//! Invariants:
//! - one shard at a time, one slice at a time: a slow disk slows down the checkpoint, not the shards;
//! - a failed checkpoint leaves the last one and the whole log in place; the next trigger tries again;
//! - without new records, no checkpoint is written.
//!
//! The order of the steps, which makes every crash safe, is in the store (`disk::Checkpoints`).

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use quorate_http::{Checkpointed, NodeEvent};
use quorate_store::DiskError;
use quorate_store::disk::{CheckpointRun, Checkpoints, PartDone};
use quorate_types::Timestamp;
use thiserror::Error;
use tokio::sync::oneshot;
use tracing::{error, info, warn};

use crate::error::StartError;
use crate::inbox::checkpoint_slice::{Slice, SliceRequest};
use crate::inbox::message::ShardMessage;
use crate::state::NodeState;
use crate::state::disk_space::DiskSpaceMonitor;

/// How often the thread checks the size of the log, and whether the node is stopped.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// The least time between two checkpoints that the log's size triggers, even if they truncate little.
const SIZE_TRIGGER_EVERY: Duration = Duration::from_secs(1);

/// The same after a failed checkpoint: the first value, and the maximum after further failures. On a full disk each attempt
/// uses the last space.
const AFTER_FAILURE: Duration = Duration::from_secs(10);
const AFTER_FAILURES: Duration = Duration::from_mins(5);

/// Why there is no new checkpoint. The last one and the log are unchanged.
#[derive(Debug, Error)]
pub(crate) enum CheckpointFailure {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("the node was stopped")]
    Stopped,
}

/// The running thread.
pub(crate) struct CheckpointThread {
    pub(crate) requests: CheckpointRequests,
    thread: JoinHandle<()>,
}

/// The new checkpoint, or why there is none.
type CheckpointResult = Result<Checkpointed, String>;

/// Requests checkpoints. The thread ends when the last of these is dropped.
#[derive(Clone)]
pub(crate) struct CheckpointRequests(mpsc::Sender<Reply>);

type Reply = Box<dyn FnOnce(CheckpointResult) + Send>;

impl CheckpointRequests {
    /// Requests a checkpoint now. The sender is dropped without a result if the node is stopped.
    pub(crate) fn request(&self) -> oneshot::Receiver<CheckpointResult> {
        let (reply, result) = oneshot::channel();
        // Fails only if the thread has ended.
        let _ = self.0.send(Box::new(move |checkpoint| drop(reply.send(checkpoint))));
        result
    }
}

impl CheckpointThread {
    pub(crate) fn start(
        state: Arc<NodeState>,
        checkpoints: Checkpoints,
    ) -> Result<CheckpointThread, StartError> {
        let (requests, received) = mpsc::channel();
        let writer = Writer {
            state,
            checkpoints,
            last: Instant::now(),
            size_trigger_after: SIZE_TRIGGER_EVERY,
            appends_covered: None,
            disk_space: DiskSpaceMonitor::default(),
        };
        let thread = Arc::clone(&writer.state).spawn("checkpoint", move || writer.run(&received))?;
        Ok(CheckpointThread { requests: CheckpointRequests(requests), thread })
    }

    /// Begins the final checkpoint and waits until it is written, `timeout` at most. The returned function waits for its end,
    /// and returns whether it was written.
    pub(crate) fn write_within(&self, timeout: Duration) -> impl FnOnce() -> bool + use<> {
        let (done, written) = mpsc::channel();
        // If the thread has ended, `done` is dropped.
        let _ = self.requests.0.send(Box::new(move |checkpoint| {
            let _ = done.send(checkpoint.is_ok());
        }));
        let in_time = written.recv_timeout(timeout);
        move || in_time.or_else(|_| written.recv()).unwrap_or(false)
    }

    /// Ends the thread and waits for it.
    pub(crate) fn join(self) {
        drop(self.requests);
        if self.thread.join().is_err() {
            error!("the checkpoint thread panicked");
        }
    }
}

struct Writer {
    state: Arc<NodeState>,
    checkpoints: Checkpoints,
    last: Instant,
    /// How long after the last checkpoint the log's size may trigger the next.
    size_trigger_after: Duration,
    /// [`NodeState::appends`] when the last checkpoint began.
    appends_covered: Option<u64>,
    disk_space: DiskSpaceMonitor,
}

impl Writer {
    fn run(mut self, requests: &mpsc::Receiver<Reply>) {
        loop {
            if self.disk_space.check(&self.state) {
                self.size_trigger_after = SIZE_TRIGGER_EVERY;
            }
            match requests.recv_timeout(CHECK_EVERY) {
                Ok(reply) => reply(self.checkpoint()),
                Err(RecvTimeoutError::Timeout) if self.is_due() => drop(self.write()),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if self.state.run_state.is_stopped() {
                return;
            }
        }
    }

    fn checkpoint(&mut self) -> CheckpointResult {
        self.write().map_err(|failure| failure.to_string())?;
        let manifest = self.checkpoints.manifest();
        Ok(Checkpointed { checkpoint: manifest.checkpoint, replay_lsn: manifest.replay_point.get() })
    }

    fn is_due(&self) -> bool {
        let (since, info) = (self.last.elapsed(), &self.state.info);
        let is_large = || info.wal.stats().retained_bytes > info.config.wal.wal_bytes_max.0;
        since >= info.config.checkpoint.checkpoint_interval
            || since >= self.size_trigger_after && (is_large() || info.disk_space.is_low())
    }

    fn write(&mut self) -> Result<(), CheckpointFailure> {
        let begun = Instant::now();
        let appends = self.state.appends();
        self.last = begun;
        if self.appends_covered == Some(appends) {
            return Ok(());
        }
        let written = self.write_all();
        self.size_trigger_after = match written {
            Ok(()) => SIZE_TRIGGER_EVERY,
            Err(_) => (self.size_trigger_after * 2).clamp(AFTER_FAILURE, AFTER_FAILURES),
        };
        match &written {
            Ok(()) => {
                self.appends_covered = Some(appends);
                self.state.info.checkpointed(self.checkpoints.manifest());
                self.state.counters.checkpoints_published.increment();
                let checkpoint = self.checkpoints.manifest().checkpoint;
                let took_ms = begun.elapsed().as_millis() as u64;
                info!(checkpoint, took_ms, "checkpoint published");
                self.state.events.publish(&NodeEvent::CheckpointPublished { checkpoint, took_ms });
            }
            Err(CheckpointFailure::Stopped) => {}
            Err(failure) => {
                self.state.counters.checkpoints_failed.increment();
                error!(%failure, "checkpoint failed: the last one and the whole log are kept");
                // The log may need the space of its files.
                if let Err(failure) = self.checkpoints.sweep() {
                    warn!(%failure, "can't delete the files of a failed checkpoint");
                }
                self.state.events.publish(&NodeEvent::CheckpointFailed { why: failure.to_string() });
            }
        }
        written
    }

    fn write_all(&mut self) -> Result<(), CheckpointFailure> {
        let shards = self.state.inboxes.len();
        let run = self.checkpoints.begin(shards)?;
        let mut ceiling = Timestamp(0);
        let mut parts = Vec::with_capacity(shards);
        for shard in 0..shards {
            let (part, seen) = self.write_part(&run, shard)?;
            parts.push(part);
            ceiling = ceiling.max(seen);
        }
        self.checkpoints.publish(run, parts, &self.state.info.wal, ceiling)?;
        Ok(())
    }

    fn write_part(
        &self,
        run: &CheckpointRun,
        shard: usize,
    ) -> Result<(PartDone, Timestamp), CheckpointFailure> {
        let (reply, slices) = mpsc::channel();
        let request =
            |step: SliceRequest| self.state.inboxes[shard].push(ShardMessage::CheckpointSlice(step));
        request(SliceRequest { begin: true, buffer: Vec::new(), reply: reply.clone() });
        let mut slice = self.next(&slices)?;
        let (applied, ceiling) = slice.begun;
        let mut part = run.part_with(shard, applied, &slice.preamble)?;
        loop {
            part.write(&slice.buffer)?;
            if !slice.more {
                return Ok((part.finish()?, ceiling));
            }
            let mut buffer = slice.buffer;
            buffer.clear();
            request(SliceRequest { begin: false, buffer, reply: reply.clone() });
            slice = self.next(&slices)?;
        }
    }

    fn next(&self, slices: &mpsc::Receiver<Slice>) -> Result<Slice, CheckpointFailure> {
        loop {
            match slices.recv_timeout(CHECK_EVERY) {
                Ok(slice) => return Ok(slice),
                Err(_) if self.state.run_state.is_stopped() => return Err(CheckpointFailure::Stopped),
                Err(_) => {}
            }
        }
    }
}
