//! What operators and the threads of the disk tell each other about erasures of deleted values.

/// Erasures are numbered from 1 at each start, and one runs at a time.
#[derive(Debug, Default)]
pub(crate) struct Erasures {
    /// The last one that has begun.
    pub(crate) begun: u64,
    /// The last one that has ended.
    pub(crate) ended: u64,
    /// Why that one is incomplete, if it is.
    pub(crate) failure: Option<String>,
    /// The last one that an operator has asked for.
    pub(crate) requested: u64,
    /// When the last complete one began, in wall milliseconds; 0 if there was none.
    pub(crate) last_ms: u64,
    pub(crate) task: ErasureTask,
}

/// The part of an erasure for which the merge thread waits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum ErasureTask {
    #[default]
    None,
    /// The hint thread erases each log as soon as its hints are delivered.
    EraseHints,
    /// It deletes the hints of the remaining logs first.
    DiscardHints,
    /// The checkpoint thread writes a checkpoint.
    Checkpoint,
    /// The last task has failed for this reason.
    Failed(String),
}

impl Erasures {
    /// Asks for an erasure, and returns its number. One that has begun may have missed the latest deletions.
    pub(crate) fn request(&mut self) -> u64 {
        self.requested = self.begun + 1;
        self.requested
    }

    /// Whether an operator waits.
    pub(crate) fn is_requested(&self) -> bool {
        self.requested > self.ended
    }

    /// Reports the result of the task.
    pub(crate) fn end_task(&mut self, result: Result<(), impl ToString>) {
        self.task =
            result.map_or_else(|failure| ErasureTask::Failed(failure.to_string()), |()| ErasureTask::None);
    }
}
