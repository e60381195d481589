//! What operators and the threads of the disk tell each other about erasures of deleted values.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::error::DiskError;

/// The erasures of a node. They are numbered from 1 at each start, and one runs at a time.
#[derive(Debug, Default)]
pub struct Erasures(Mutex<Progress>);

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The last one that has begun.
    pub begun: u64,
    /// The last one that has ended.
    pub ended: u64,
    /// Why that one is incomplete, if it is.
    pub failure: Option<String>,
    /// The last one that an operator has asked for.
    requested: u64,
    /// When the last complete one began, in wall milliseconds; 0 if there was none.
    pub last_ms: u64,
    pub task: ErasureTask,
}

/// The part of an erasure for which the [`Eraser`](super::Eraser) waits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum ErasureTask {
    #[default]
    None,
    /// The [`HintKeeper`](super::HintKeeper) erases each log as soon as its hints are delivered.
    EraseHints,
    /// It deletes the hints of the remaining logs first.
    DiscardHints,
    /// The [`Checkpointer`](super::Checkpointer) writes a checkpoint.
    Checkpoint,
    /// The last task has failed for this reason.
    Failed(String),
}

impl Erasures {
    /// Asks for an erasure, and returns its number. One that has begun may have missed the latest deletions.
    pub fn request(&self) -> u64 {
        let mut progress = self.lock();
        progress.requested = progress.begun + 1;
        progress.requested
    }

    /// The result of the erasure `number`, once it has ended. A later erasure covers all that an earlier one does, and so replaces its
    /// result.
    pub fn result(&self, number: u64) -> Option<Result<(), String>> {
        let progress = self.lock();
        (progress.ended >= number).then(|| progress.failure.clone().map_or(Ok(()), Err))
    }

    /// Whether one has begun and not ended.
    pub fn is_in_progress(&self) -> bool {
        let progress = self.lock();
        progress.begun > progress.ended
    }

    /// Whether the last one is incomplete.
    pub fn is_failing(&self) -> bool {
        self.lock().failure.is_some()
    }

    /// When the last complete one began, in wall milliseconds; 0 if there was none.
    pub fn last_ms(&self) -> u64 {
        self.lock().last_ms
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Progress {
    /// Whether an operator waits.
    pub fn is_requested(&self) -> bool {
        self.requested > self.ended
    }

    /// Reports the result of the task.
    pub fn end_task(&mut self, result: Result<(), DiskError>) {
        self.task =
            result.map_or_else(|failure| ErasureTask::Failed(failure.to_string()), |()| ErasureTask::None);
    }
}
