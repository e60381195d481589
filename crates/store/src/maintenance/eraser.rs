//! Erases deleted and overwritten values from the files of a node, within `scrub_interval` or when an operator asks.
//!
//! The [`Compactor`](super::Compactor) takes these stages in small steps:
//! 1. Hint logs are erased once their hints are delivered. Hints that wait too long are deleted, as on a disk that runs low.
//! 2. The log continues in a clean segment, and a checkpoint frees the others. The runs then know of every earlier deletion.
//! 3. Each run with a dead record is rewritten.
//!
//! An erasure counts only when it is complete. After a failure or a crash, the next one begins with the first stage.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_types::{Mono, NodeId, Now, crash_point, mutant};
use quorate_wal::{Io, Lsn};
use thiserror::Error;

use super::erasure_schedule::Schedule;
use super::erasures::{ErasureTask, Erasures};
use super::{CompactorEvent, DiskContext};
use crate::disk::erasure::{ErasureStep, RunErasure};
use crate::disk::{Checkpoints, Merger, SpaceLevel, lock_checkpoints};
use crate::error::DiskError;

/// How often it looks whether another thread has done its part.
const POLL_EVERY: Duration = Duration::from_millis(50);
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
    Hints { since: Mono },
    Log { through: Lsn },
    Runs(RunErasure),
}

/// Begins the erasures of a node, and takes them through their stages.
pub struct Eraser {
    schedule: Schedule,
    stage: Stage,
    begun_ms: u64,
}

impl Eraser {
    /// That of `node`, which starts `now` from the data directory `dir`.
    pub fn open(io: Arc<dyn Io>, dir: &Path, node: NodeId, now: Now, erasures: &Erasures) -> Eraser {
        let schedule = Schedule::open(io, dir, node, now);
        erasures.lock().last_ms = schedule.last_ms;
        Eraser { schedule, stage: Stage::Idle, begun_ms: 0 }
    }

    /// Takes one step, and returns the time until the next one if an erasure is in progress.
    pub(super) fn step(
        &mut self,
        cx: &DiskContext<'_>,
        merger: &mut Merger,
        checkpoints: &Mutex<Checkpoints>,
        events: &mut Vec<CompactorEvent>,
    ) -> Option<Duration> {
        if matches!(self.stage, Stage::Idle) && !self.is_due(cx, events) {
            return None;
        }
        let step = match self.stage {
            Stage::Idle => self.begin(cx),
            Stage::Hints { since } => self.erase_hints(cx, since),
            Stage::Log { through } => self.erase_log(cx, through, checkpoints),
            Stage::Runs(ref mut runs) => match is_task_done(cx) {
                Ok(true) => runs.step(merger, checkpoints, cx.settings.step_bytes).map_err(Into::into),
                unfinished => unfinished.map(|_| ErasureStep::Waiting),
            },
        };
        match step {
            Ok(ErasureStep::Continued) => return Some(Duration::ZERO),
            Ok(ErasureStep::Waiting) => return Some(POLL_EVERY),
            Ok(ErasureStep::NeedsCheckpoint) => {
                cx.erasures.lock().task = ErasureTask::Checkpoint;
                return Some(POLL_EVERY);
            }
            Ok(ErasureStep::Done) => self.end(cx, None, events),
            Err(failure) => self.end(cx, Some(failure.to_string()), events),
        }
        None
    }

    fn is_due(&mut self, cx: &DiskContext<'_>, events: &mut Vec<CompactorEvent>) -> bool {
        let is_scheduled = cx.settings.erasure_interval.is_some_and(|interval| {
            events.extend(
                self.schedule.save_if_missing(cx.now.mono).err().map(CompactorEvent::ScheduleNotSaved),
            );
            self.schedule.is_due(cx.now, interval)
        });
        is_scheduled || cx.erasures.lock().is_requested()
    }

    fn begin(&mut self, cx: &DiskContext<'_>) -> Result<ErasureStep, ErasureFailure> {
        cx.erasures.lock().begun += 1;
        check_room(cx)?;
        (self.stage, self.begun_ms) = (Stage::Hints { since: cx.now.mono }, cx.now.wall_ms);
        cx.erasures.lock().task = ErasureTask::EraseHints;
        Ok(ErasureStep::Waiting)
    }

    fn erase_hints(&mut self, cx: &DiskContext<'_>, since: Mono) -> Result<ErasureStep, ErasureFailure> {
        if is_task_done(cx)? {
            crash_point!("erasure.hints_erased");
            check_room(cx)?;
            self.stage = Stage::Log { through: cx.wal.begin_erasure()? };
            crash_point!("erasure.log_continued");
            return Ok(ErasureStep::Continued);
        }
        // After `hint_window`, the hints from before the erasure would no longer be delivered anyway.
        let usual = cx.settings.hint_window.min(cx.settings.erasure_interval.unwrap_or_default() / 4);
        let mut erasures = cx.erasures.lock();
        let delivery = if erasures.is_requested() { DELIVERY_WHEN_REQUESTED } else { usual };
        if erasures.task == ErasureTask::EraseHints && cx.now.mono.since(since) >= delivery {
            erasures.task = ErasureTask::DiscardHints;
        }
        Ok(ErasureStep::Waiting)
    }

    fn erase_log(
        &mut self,
        cx: &DiskContext<'_>,
        through: Lsn,
        checkpoints: &Mutex<Checkpoints>,
    ) -> Result<ErasureStep, ErasureFailure> {
        if !is_task_done(cx)? {
            return Ok(ErasureStep::Waiting);
        }
        let replay_point = lock_checkpoints(checkpoints).manifest().replay_point;
        // A node that has written no checkpoint since its start may not have passed this point to its log.
        cx.wal.checkpoint(replay_point);
        mutant!(erasure::LogNotErased if replay_point >= through => {
            self.stage = Stage::Runs(RunErasure::new(&lock_checkpoints(checkpoints)));
            return Ok(ErasureStep::Continued);
        });
        if replay_point < through {
            // One may not be enough, because the replay point stays behind while partitions are loaded.
            return Ok(ErasureStep::NeedsCheckpoint);
        }
        if cx.wal.finish_erasure()? {
            cx.space.overwrite_reserve()?;
            crash_point!("erasure.log_erased");
            mutant!(erasure::RunsNotErased => return Ok(ErasureStep::Done));
            self.stage = Stage::Runs(RunErasure::new(&lock_checkpoints(checkpoints)));
        }
        Ok(ErasureStep::Waiting)
    }

    fn end(&mut self, cx: &DiskContext<'_>, failure: Option<String>, events: &mut Vec<CompactorEvent>) {
        if let Some(failure) = &failure {
            events.push(CompactorEvent::ErasureFailed(failure.clone()));
            self.schedule.on_failure(cx.now.mono);
        } else {
            crash_point!("erasure.runs_erased");
            events.push(CompactorEvent::Erased { begun_ms: self.begun_ms });
            events
                .extend(self.schedule.on_success(self.begun_ms).err().map(CompactorEvent::ScheduleNotSaved));
        }
        self.stage = Stage::Idle;
        let erasures = &mut *cx.erasures.lock();
        (erasures.ended, erasures.failure, erasures.last_ms) =
            (erasures.begun, failure, self.schedule.last_ms);
    }
}

/// On a full disk, new segments would take the space that deletions need.
fn check_room(cx: &DiskContext<'_>) -> Result<(), ErasureFailure> {
    if cx.room().level < SpaceLevel::Full { Ok(()) } else { Err(ErasureFailure::DiskFull) }
}

fn is_task_done(cx: &DiskContext<'_>) -> Result<bool, ErasureFailure> {
    match &cx.erasures.lock().task {
        ErasureTask::Failed(why) => Err(ErasureFailure::Task(why.clone())),
        task => Ok(*task == ErasureTask::None),
    }
}
