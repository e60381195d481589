//! Erases deleted and overwritten values from the files of a node, within `scrub_interval` or when an operator asks.
//!
//! The merge thread takes these stages in small steps:
//! 1. Hint logs are erased once their hints are delivered. Hints that wait too long are deleted, as on a disk that runs low.
//! 2. The log continues in a clean segment, and a checkpoint frees the others. The runs then know of every earlier deletion.
//! 3. Each run with a dead record is rewritten.
//!
//! An erasure counts only when it is complete. After a failure or a crash, the next one begins with the first stage.

mod schedule;

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quorate_store::DiskError;
use quorate_store::disk::{Checkpoints, Merger, SpaceLevel, lock_checkpoints};
use quorate_store::internal::{ErasureStep, RunErasure};
use quorate_wal::{Io, Lsn};
use quorate_wire::StorageFailureKind::Unavailable;
use quorate_wire::{StorageFailure, StorageReply};
use thiserror::Error;
use tracing::{info, warn};

use self::schedule::Schedule;
use crate::state::NodeState;
use crate::state::clock::wall_ms;
use crate::state::erasures::ErasureTask;

/// How often a thread looks whether another one has done its part.
pub(super) const POLL_EVERY: Duration = Duration::from_millis(50);
/// An operator gets a reply after this time at the latest, so that an abandoned request ends.
const REPLY_WITHIN: Duration = Duration::from_secs(10);
/// The time for the delivery of hints while an operator waits.
const DELIVERY_WHEN_REQUESTED: Duration = Duration::from_secs(1);

/// Why an erasure is incomplete. The live data is unchanged.
#[derive(Debug, Error)]
enum ErasureFailure {
    #[error("the disk is full")]
    DiskFull,
    #[error(transparent)]
    Log(#[from] quorate_wal::Error),
    #[error(transparent)]
    Runs(#[from] DiskError),
    #[error("{0}")]
    Task(String),
}

enum Stage {
    Idle,
    Hints { since: Instant },
    Log { through: Lsn },
    Runs(RunErasure),
}

/// Begins the erasures of a node, and takes them through their stages.
pub(crate) struct Eraser {
    state: Arc<NodeState>,
    schedule: Schedule,
    stage: Stage,
    begun_ms: u64,
}

impl Eraser {
    pub(crate) fn new(state: &Arc<NodeState>, io: &Arc<dyn Io>, data_dir: &Path) -> Eraser {
        let schedule = Schedule::open(Arc::clone(io), data_dir);
        state.storage.erasures.lock().last_ms = schedule.last_ms;
        Eraser { state: Arc::clone(state), schedule, stage: Stage::Idle, begun_ms: 0 }
    }

    /// Takes one step, and returns the time until the next one if an erasure is in progress.
    pub(super) fn step(
        &mut self,
        merger: &mut Merger,
        checkpoints: &Mutex<Checkpoints>,
        bytes_max: u64,
    ) -> Option<Duration> {
        if matches!(self.stage, Stage::Idle) && !self.is_due() {
            return None;
        }
        let step = match self.stage {
            Stage::Idle => self.begin(),
            Stage::Hints { since } => self.erase_hints(since),
            Stage::Log { through } => self.erase_log(through, checkpoints),
            Stage::Runs(ref mut runs) => runs.step(merger, checkpoints, bytes_max).map_err(Into::into),
        };
        match step {
            Ok(ErasureStep::Continued) => return Some(Duration::ZERO),
            Ok(ErasureStep::Waiting) => return Some(POLL_EVERY),
            Ok(ErasureStep::Done) => self.end(None),
            Err(failure) => self.end(Some(failure.to_string())),
        }
        None
    }

    fn is_due(&mut self) -> bool {
        let interval = self.state.security.policy().config.scrub_interval();
        self.schedule.poll(self.state.identity.node, interval)
            || self.state.storage.erasures.lock().is_requested()
    }

    fn begin(&mut self) -> Result<ErasureStep, ErasureFailure> {
        self.state.storage.erasures.lock().begun += 1;
        self.check_room()?;
        (self.stage, self.begun_ms) = (Stage::Hints { since: Instant::now() }, wall_ms());
        self.state.storage.erasures.lock().task = ErasureTask::EraseHints;
        Ok(ErasureStep::Waiting)
    }

    /// On a full disk, new segments would take the space that deletions need.
    fn check_room(&self) -> Result<(), ErasureFailure> {
        if self.state.info.disk_room().level < SpaceLevel::Full {
            Ok(())
        } else {
            Err(ErasureFailure::DiskFull)
        }
    }

    fn is_task_done(&self) -> Result<bool, ErasureFailure> {
        match &self.state.storage.erasures.lock().task {
            ErasureTask::Failed(why) => Err(ErasureFailure::Task(why.clone())),
            task => Ok(*task == ErasureTask::None),
        }
    }

    fn erase_hints(&mut self, since: Instant) -> Result<ErasureStep, ErasureFailure> {
        if self.is_task_done()? {
            self.check_room()?;
            self.stage = Stage::Log { through: self.state.info.wal.begin_erasure()? };
            return Ok(ErasureStep::Continued);
        }
        let policy = self.state.security.policy();
        // After `hint_window`, the hints from before the erasure would no longer be delivered anyway.
        let usual = policy.config.hints.hint_window.min(policy.config.scrub_interval() / 4);
        let mut erasures = self.state.storage.erasures.lock();
        let delivery = if erasures.is_requested() { DELIVERY_WHEN_REQUESTED } else { usual };
        if erasures.task == ErasureTask::EraseHints && since.elapsed() >= delivery {
            erasures.task = ErasureTask::DiscardHints;
        }
        Ok(ErasureStep::Waiting)
    }

    fn erase_log(
        &mut self,
        through: Lsn,
        checkpoints: &Mutex<Checkpoints>,
    ) -> Result<ErasureStep, ErasureFailure> {
        if !self.is_task_done()? {
            return Ok(ErasureStep::Waiting);
        }
        let wal = &self.state.info.wal;
        let replay_point = lock_checkpoints(checkpoints).manifest().replay_point;
        // A node that has written no checkpoint since its start may not have passed this point to its log.
        wal.checkpoint(replay_point);
        if replay_point < through {
            // One may not be enough, because the replay point stays behind while partitions are loaded.
            self.state.storage.erasures.lock().task = ErasureTask::Checkpoint;
        } else if wal.finish_erasure()? {
            self.stage = Stage::Runs(RunErasure::new(&lock_checkpoints(checkpoints)));
        }
        Ok(ErasureStep::Waiting)
    }

    fn end(&mut self, failure: Option<String>) {
        if let Some(failure) = &failure {
            warn!(
                failure,
                "can't erase deleted values from the disk; live data is unchanged, and it is tried again"
            );
            self.schedule.on_failure();
        } else {
            info!(took_ms = wall_ms().saturating_sub(self.begun_ms), "deleted values erased");
            self.schedule.on_success(self.begun_ms);
        }
        self.stage = Stage::Idle;
        let erasures = &mut *self.state.storage.erasures.lock();
        (erasures.ended, erasures.failure, erasures.last_ms) =
            (erasures.begun, failure, self.schedule.last_ms);
    }
}

/// Waits some seconds for the erasure `number`, or for a new one. A later erasure covers all that an earlier one does.
pub(super) fn wait_for(state: &NodeState, number: Option<u64>) -> Result<StorageReply, StorageFailure> {
    let (erasures, since) = (&state.storage.erasures, Instant::now());
    let number = number.unwrap_or_else(|| erasures.lock().request());
    while erasures.lock().ended < number {
        if state.storage_queue.is_closed() {
            return Err(Unavailable.because("the node is shutting down"));
        } else if since.elapsed() >= REPLY_WITHIN {
            return Ok(StorageReply::Erasing { number });
        }
        std::thread::sleep(POLL_EVERY);
    }
    erasures.lock().failure.as_ref().map_or(Ok(StorageReply::Done), |why| Err(Unavailable.because(why)))
}
