//! The thread that takes the steps of the store's [`Checkpointer`], and collects the changes of the shards for it.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_http::{Checkpointed, NodeEvent};
use quorate_node::Event;
use quorate_store::disk::{Checkpoints, lock_checkpoints};
use quorate_store::{CheckpointStep, Checkpointer, DiskError, Eraser};
use quorate_types::Mono;
use thiserror::Error;
use tokio::sync::oneshot;
use tracing::{error, info};

use super::context;
use super::merges::MergeThread;
use crate::error::StartError;
use crate::inbox::message::{ChangesRequest, ShardMessage, TakenChanges};
use crate::release_memory::ThreadMemory;
use crate::state::NodeState;
use crate::state::disk_space::DiskSpaceMonitor;

/// How often the thread looks whether the node is stopped while it waits for a shard.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// Checkpoints that nobody asked for are logged and published as events this often.
const REPORT_EVERY: Duration = Duration::from_mins(1);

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
        state.storage.set_runs(&checkpoints, &state.settings.current());
        let checkpoints = Arc::new(Mutex::new(checkpoints));
        let ((requests, received), (published, publications)) = (mpsc::channel(), mpsc::channel());
        let merges = MergeThread::new(Arc::clone(state), Arc::clone(&checkpoints), eraser);
        let merges = state.spawn("merge", move |memory| merges.run(&publications, memory))?;
        let writer = Writer {
            state: Arc::clone(state),
            checkpoints,
            checkpointer: Checkpointer::new(state.inboxes.len(), state.clock.mono()),
            published,
            reported: None,
            disk_space: DiskSpaceMonitor::default(),
        };
        let writer = state.spawn("checkpoint", move |memory| writer.run(&received, memory))?;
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
    state.storage.set_runs(checkpoints, &state.settings.current());
    for inbox in &state.inboxes {
        inbox.push(ShardMessage::Event(Box::new(Event::Runs(Box::new(checkpoints.runs().clone())))));
    }
}

struct Writer {
    state: Arc<NodeState>,
    checkpoints: Arc<Mutex<Checkpoints>>,
    checkpointer: Checkpointer,
    published: mpsc::Sender<()>,
    /// When it last logged a checkpoint.
    reported: Option<Mono>,
    disk_space: DiskSpaceMonitor,
}

impl Writer {
    fn run(mut self, requests: &mpsc::Receiver<Option<AfterCheckpoint>>, mut memory: ThreadMemory) {
        let mut wait = Duration::ZERO;
        while !self.state.run_state.is_stopped() {
            self.disk_space.check(&self.state, self.checkpointer.failure());
            let request = memory.receive(requests, wait);
            match request {
                Ok(Some(_)) => {
                    self.reported = None;
                    self.checkpointer.request();
                }
                Ok(None) => self.checkpointer.hurry(),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            let result = self.take_steps().map_err(|failure| failure.to_string());
            wait = *result.as_ref().unwrap_or(&CHECK_EVERY);
            if let Ok(Some(then)) = request {
                then(result.map(|_| lock_checkpoints(&self.checkpoints)).as_deref().map_err(String::clone));
            }
        }
    }

    /// Goes on until a checkpoint has ended or none is due. Returns the time until the next step.
    fn take_steps(&mut self) -> Result<Duration, CheckpointFailure> {
        let state = Arc::clone(&self.state);
        loop {
            let cx = context(&state);
            match self.checkpointer.step(&cx, &self.checkpoints, state.storage.pending_changes()) {
                CheckpointStep::Idle { until } => return Ok(until.since(cx.now.mono)),
                CheckpointStep::Collect => self.collect()?,
                CheckpointStep::Published { begun, follows_failure } => {
                    self.reported.take_if(|_| follows_failure);
                    self.on_published(begun);
                    if !self.checkpointer.is_busy() {
                        return Ok(Duration::ZERO);
                    }
                }
                CheckpointStep::Failed { failure, follows_failure } => {
                    state.counters.checkpoints_failed.increment();
                    state.storage.on_failed_checkpoint();
                    if !follows_failure {
                        error!(%failure, "checkpoint failed: the last one and the whole log are kept, and it is tried again");
                        state.events.publish(&NodeEvent::CheckpointFailed { why: failure.to_string() });
                    }
                    return Err(failure.into());
                }
            }
        }
    }

    fn collect(&mut self) -> Result<(), CheckpointFailure> {
        let missing = lock_checkpoints(&self.checkpoints).added()..self.state.inboxes.len();
        for request in missing.map(|shard| self.request_changes(shard)).collect::<Vec<_>>() {
            let TakenChanges { changes, applied, ceiling } = self.receive(&request)?;
            lock_checkpoints(&self.checkpoints).add(changes, applied, ceiling);
        }
        Ok(())
    }

    fn request_changes(&mut self, shard: usize) -> mpsc::Receiver<TakenChanges> {
        let ((reply, taken), spare) = (mpsc::channel(), self.checkpointer.take_spare());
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

    fn on_published(&mut self, begun: Mono) {
        let (state, checkpoints) = (&self.state, lock_checkpoints(&self.checkpoints));
        announce_runs(state, &checkpoints);
        let now = state.clock.mono();
        let (checkpoint, took) = (checkpoints.manifest().checkpoint, now.since(begun));
        state.storage.on_checkpoint(took);
        state.counters.checkpoints_published.increment();
        let _ = self.published.send(());
        if self.reported.is_none_or(|at| now.since(at) >= REPORT_EVERY) {
            self.reported = Some(now);
            let took_ms = took.as_millis() as u64;
            info!(checkpoint, took_ms, "checkpoint published");
            state.events.publish(&NodeEvent::CheckpointPublished { checkpoint, took_ms });
        }
    }
}
