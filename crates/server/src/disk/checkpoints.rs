//! The thread that writes checkpoints: it takes the changes of each shard, writes them as a run, and then truncates the log.
//!
//! Invariants:
//! - a slow disk slows down the checkpoint, not the shards, until their changes reach a limit;
//! - a failed checkpoint leaves the last one and the whole log in place, and is tried again. If the disk is full, writes are refused
//!   until it succeeds;
//! - without changes, nothing is written.
//!
//! The order of the steps, which makes every crash safe, is in the store (`disk::Checkpoints`).

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use quorate_http::{Checkpointed, NodeEvent};
use quorate_node::internal::Event;
use quorate_store::disk::{Checkpoints, SpaceLevel, lock_checkpoints};
use quorate_store::{Changes, DiskError};
use thiserror::Error;
use tokio::sync::oneshot;
use tracing::{error, info};

use super::erasure::Eraser;
use super::merges::MergeThread;
use crate::error::StartError;
use crate::inbox::message::{ChangesRequest, ShardMessage, TakenChanges};
use crate::state::NodeState;
use crate::state::disk_space::DiskSpaceMonitor;
use crate::state::erasures::ErasureTask;

/// How often the thread checks the disk's space and the size of the log, and whether the node is stopped.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// The least time between two checkpoints that the log's size triggers, and after a failed one.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Checkpoints that nobody asked for are logged and published as events this often.
const REPORT_EVERY: Duration = Duration::from_mins(1);
/// With so many runs, merges are behind or fail. Time alone then triggers no checkpoint, and the others are spaced, which slows
/// down writes.
const RUNS_MAX: usize = 64;
const SPACED_BY: Duration = Duration::from_millis(500);

/// Why there is no new checkpoint. The last one and the log are unchanged.
#[derive(Debug, Error)]
enum CheckpointFailure {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("the node was stopped")]
    Stopped,
}

/// The running threads of checkpoints and merges.
pub(crate) struct CheckpointThread {
    pub(crate) requests: CheckpointRequests,
    threads: Vec<JoinHandle<()>>,
}

/// Requests checkpoints. The threads end when the last of these is dropped.
#[derive(Clone)]
pub(crate) struct CheckpointRequests(mpsc::Sender<Option<AfterCheckpoint>>);

type AfterCheckpoint = Box<dyn FnOnce(Result<&Checkpoints, String>) + Send>;

impl CheckpointRequests {
    /// Writes a checkpoint with every write that is applied by now, then calls `then` while no run can be removed. It is dropped
    /// without a call if the node is stopped.
    pub(crate) fn after_checkpoint(&self, then: impl FnOnce(Result<&Checkpoints, String>) + Send + 'static) {
        // Fails only if the thread has ended.
        let _ = self.0.send(Some(Box::new(then)));
    }

    /// Requests a checkpoint now. The sender is dropped without a result if the node is stopped.
    pub(crate) fn request(&self) -> oneshot::Receiver<Result<Checkpointed, String>> {
        let (reply, result) = oneshot::channel();
        self.after_checkpoint(move |checkpoints| {
            let _ = reply.send(checkpoints.map(Checkpoints::manifest).map(|manifest| Checkpointed {
                checkpoint: manifest.checkpoint,
                replay_lsn: manifest.replay_point.get(),
            }));
        });
        result
    }

    /// A shard has so many changes that it should not wait for the interval.
    pub(crate) fn request_early(&self) {
        let _ = self.0.send(None);
    }
}

impl CheckpointThread {
    pub(crate) fn start(
        state: &Arc<NodeState>,
        checkpoints: Checkpoints,
        eraser: Eraser,
    ) -> Result<CheckpointThread, StartError> {
        state.storage.set_runs(&checkpoints);
        let checkpoints = Arc::new(Mutex::new(checkpoints));
        let ((requests, received), (published, publications)) = (mpsc::channel(), mpsc::channel());
        let merges = MergeThread::new(Arc::clone(state), Arc::clone(&checkpoints), eraser);
        let merges = state.spawn("merge", move || merges.run(&publications))?;
        let writer = Writer {
            state: Arc::clone(state),
            checkpoints,
            published,
            spares: Vec::new(),
            last: Instant::now(),
            last_written: Instant::now(),
            reported: None,
            is_hurried: false,
            failure: None,
            disk_space: DiskSpaceMonitor::default(),
        };
        let writer = state.spawn("checkpoint", move || writer.run(&received))?;
        Ok(CheckpointThread { requests: CheckpointRequests(requests), threads: vec![writer, merges] })
    }

    /// Begins the final checkpoint and waits until it is written, `timeout` at most. The returned function waits for its end,
    /// and returns whether it was written.
    pub(crate) fn write_within(&self, timeout: Duration) -> impl FnOnce() -> bool + use<> {
        let (done, written) = mpsc::channel();
        self.requests.after_checkpoint(move |checkpoint| {
            let _ = done.send(checkpoint.is_ok());
        });
        let in_time = written.recv_timeout(timeout);
        move || in_time.or_else(|_| written.recv()).unwrap_or(false)
    }

    /// Ends the threads and waits for them.
    pub(crate) fn join(self) {
        drop(self.requests);
        for thread in self.threads {
            if thread.join().is_err() {
                error!("the thread of checkpoints or merges panicked");
            }
        }
    }
}

/// Gives the shards the current runs. Called under the lock, so that they get them in order.
pub(super) fn announce_runs(state: &NodeState, checkpoints: &Checkpoints) {
    state.info.checkpointed(checkpoints.manifest());
    state.storage.set_runs(checkpoints);
    for inbox in &state.inboxes {
        inbox.push(ShardMessage::Event(Box::new(Event::Runs(Box::new(checkpoints.runs().clone())))));
    }
}

struct Writer {
    state: Arc<NodeState>,
    checkpoints: Arc<Mutex<Checkpoints>>,
    published: mpsc::Sender<()>,
    /// The memory of the last checkpoint's changes.
    spares: Vec<Changes>,
    last: Instant,
    last_written: Instant,
    reported: Option<Instant>,
    is_hurried: bool,
    /// The error of the last attempt, if it failed.
    failure: Option<DiskError>,
    disk_space: DiskSpaceMonitor,
}

impl Writer {
    fn run(mut self, requests: &mpsc::Receiver<Option<AfterCheckpoint>>) {
        while !self.state.run_state.is_stopped() {
            let interval = self.state.security.policy().config.checkpoint.checkpoint_interval;
            self.disk_space.check(&self.state, self.failure.as_ref());
            let left = interval.checked_sub(self.last.elapsed());
            match requests.recv_timeout(left.map_or(CHECK_EVERY, |left| left.min(CHECK_EVERY))) {
                Ok(Some(then)) => {
                    self.reported = None;
                    let written = self.checkpoint().map_err(|failure| failure.to_string());
                    then(
                        written
                            .map(|()| lock_checkpoints(&self.checkpoints))
                            .as_deref()
                            .map_err(String::clone),
                    );
                }
                Ok(None) => self.is_hurried = true,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if self.state.storage.erasures.lock().task == ErasureTask::Checkpoint {
                let written = self.checkpoint();
                self.state.storage.erasures.lock().end_task(written);
            } else if self.is_due(interval) {
                let _ = self.checkpoint();
            }
        }
    }

    fn is_due(&self, interval: Duration) -> bool {
        let (since, info) = (self.last.elapsed(), &self.state.info);
        if self.failure.is_some() {
            return since >= RETRY_AFTER && info.wal.stopped().is_none();
        }
        let is_large =
            || info.wal.stats().retained_bytes > self.state.security.policy().config.wal.wal_bytes_max.0;
        let has_few_runs = || lock_checkpoints(&self.checkpoints).catalog().runs.len() < RUNS_MAX;
        (self.is_hurried || since >= interval) && has_few_runs()
            || self.is_hurried && since >= SPACED_BY
            || since >= RETRY_AFTER && (is_large() || info.disk_room().level >= SpaceLevel::Low)
    }

    /// Afterwards the runs have every write that was applied before the call.
    fn checkpoint(&mut self) -> Result<(), CheckpointFailure> {
        self.last = Instant::now();
        if self.failure.is_some() {
            self.write()?;
        }
        self.is_hurried = false;
        let covered = lock_checkpoints(&self.checkpoints).manifest().replay_point;
        if self.state.info.wal.committed_lsn() <= covered && !self.state.storage.has_changes() {
            if self.last_written.elapsed() >= Changes::KEPT_FOR {
                self.spares.clear();
            }
            return Ok(());
        }
        let requests: Vec<_> =
            (0..self.state.inboxes.len()).map(|shard| self.request_changes(shard)).collect();
        for request in requests {
            let TakenChanges { changes, applied, ceiling } = self.receive(&request)?;
            lock_checkpoints(&self.checkpoints).add(changes, applied, ceiling);
        }
        self.write()
    }

    fn request_changes(&mut self, shard: usize) -> mpsc::Receiver<TakenChanges> {
        let ((reply, taken), spare) = (mpsc::channel(), self.spares.pop().unwrap_or_default());
        self.state.inboxes[shard].push(ShardMessage::TakeChanges(Box::new(ChangesRequest { spare, reply })));
        taken
    }

    fn receive(&self, from: &mpsc::Receiver<TakenChanges>) -> Result<TakenChanges, CheckpointFailure> {
        loop {
            match from.recv_timeout(CHECK_EVERY) {
                Ok(taken) => return Ok(taken),
                Err(RecvTimeoutError::Timeout) if !self.state.run_state.is_stopped() => {}
                Err(_) => return Err(CheckpointFailure::Stopped),
            }
        }
    }

    /// Writes the changes that were added.
    fn write(&mut self) -> Result<(), CheckpointFailure> {
        let state = &self.state;
        let written =
            state.info.retry_if_full(|| Checkpoints::write_shared(&self.checkpoints, &state.info.wal));
        self.spares = match written {
            Ok(spares) => spares,
            Err(failure) => {
                state.counters.checkpoints_failed.increment();
                if self.failure.replace(failure.clone()).is_none() {
                    error!(%failure, "checkpoint failed: the last one and the whole log are kept, and it is tried again");
                    state.events.publish(&NodeEvent::CheckpointFailed { why: failure.to_string() });
                }
                return Err(failure.into());
            }
        };
        self.last_written = Instant::now();
        let checkpoints = lock_checkpoints(&self.checkpoints);
        announce_runs(state, &checkpoints);
        let (checkpoint, took) = (checkpoints.manifest().checkpoint, self.last.elapsed());
        state.storage.on_checkpoint(took);
        state.counters.checkpoints_published.increment();
        let _ = self.published.send(());
        if self.failure.take().is_some() || self.reported.is_none_or(|at| at.elapsed() >= REPORT_EVERY) {
            self.reported = Some(Instant::now());
            let took_ms = took.as_millis() as u64;
            info!(checkpoint, took_ms, "checkpoint published");
            state.events.publish(&NodeEvent::CheckpointPublished { checkpoint, took_ms });
        }
        Ok(())
    }
}
