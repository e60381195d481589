//! Scheduling of the tasks that prepare and retire segments.
//!
//! Invariants: one task at a time; the next segment is prepared only once the change to the active one is complete, so
//! at most one `.seg` is without a header; segments retire oldest first, one by one.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use super::{InFlight, Machine, segment_bytes_for};
use crate::recovery::FIRST_BYTES;
use crate::space::{SMALL_SEGMENT_BYTES, is_full, is_lack_of_descriptors};
use crate::task::{Blank, Disposal, SegmentTask, TaskKind, TaskOutcome, TaskResult};
use crate::{Lsn, SEGMENT_BYTES_MIN};

impl Machine {
    /// Everything up to `lsn` is safe elsewhere: whole segments below it may go.
    pub fn checkpoint(&mut self, lsn: Lsn) {
        self.cut = self.cut.max(lsn.min(self.marks.durable));
    }

    /// The next task that is due, if none is in flight. Segments are made ready when a quarter of the active one is
    /// filled.
    pub fn take_task(&mut self) -> Option<SegmentTask> {
        if self.is_preparation_due() && self.can_prepare() {
            return self.take_task_now();
        }
        if !self.may_start_task() || !self.may_retire() {
            return None;
        }
        // From now on readers get `Recycled` for its records, however long the task takes.
        let oldest = self.kept.pop_front()?;
        let spare = self.free.len() < self.limits.spare_segments_max && self.holds.allow_reuse();
        let disposal = if spare { Disposal::Spare } else { Disposal::Removed };
        Some(self.begin_task(TaskKind::Retire { index: oldest.index, disposal }))
    }

    /// As [`Machine::take_task`], after [`Take::NeedsSegment`](crate::Take::NeedsSegment).
    pub fn take_task_now(&mut self) -> Option<SegmentTask> {
        if self.may_start_task()
            && let Some(unfinished) = self.unfinished.take()
        {
            return Some(self.begin_task(unfinished));
        }
        if !self.may_start_task() || !self.can_prepare() {
            return None;
        }
        let (index, mut size) = (self.active.header.index + 1, self.limits.segment_size);
        let needed = self.staging.oldest_frame_bytes().map_or(0, segment_bytes_for);
        // A segment that shrinks with the free space has its size from that alone.
        let bytes_min = if self.shrinks() { size.most } else { SMALL_SEGMENT_BYTES.max(needed) };
        size.least = size.least.max(needed);
        let new_bytes_max = self.new_bytes_max(needed);
        let from = self.free.pop();
        let blank = if from.is_some_and(|from| from < self.clean_from) { Blank::Whole } else { Blank::Start };
        Some(self.begin_task(TaskKind::Prepare { index, from, blank, size, new_bytes_max, bytes_min }))
    }

    fn shrinks(&self) -> bool {
        self.limits.segment_size.least < self.limits.segment_size.most
    }

    /// The size of a new file for the next segment, which needs at least `needed` bytes. Syncs wait while zeros are written,
    /// so the segments grow with what the log has taken since it was opened.
    fn new_bytes_max(&self, needed: u64) -> u64 {
        let (active, most) = (self.active.header.segment_bytes, self.limits.segment_size.most);
        let small = (4 * active).max(2 * needed).next_multiple_of(SEGMENT_BYTES_MIN);
        if self.limits.starts_small && small <= FIRST_BYTES {
            return small;
        }
        // Small segments can't be reused, so they stop doubling at a quarter of the full size.
        let doubled = active.max(FIRST_BYTES).saturating_mul(2);
        if (needed..=most / 4).contains(&doubled) { doubled } else { most }
    }

    /// How many spare segments a caller who asks for space leaves.
    pub(crate) fn spares_after_recycle(&self) -> usize {
        self.limits.spares_after_recycle
    }

    /// Gives up the spare segments but the last `keep`. The caller removes their files.
    pub(crate) fn take_spares(&mut self, keep: usize) -> Vec<u64> {
        if self.stopped.is_some() {
            return Vec::new();
        }
        // Tasks may use the names of segments that are not retired yet.
        let oldest = self.kept.front().map_or(self.active.header.index, |kept| kept.index);
        self.free.extract_if(..self.free.len().saturating_sub(keep), |index| *index < oldest).collect()
    }

    fn begin_task(&mut self, kind: TaskKind) -> SegmentTask {
        self.task_in_flight = true;
        SegmentTask(kind, AssertUnwindSafe(Arc::clone(&self.directory)))
    }

    fn may_start_task(&self) -> bool {
        !self.task_in_flight && self.stopped.is_none()
    }

    /// Whether [`Machine::take_task`] has one.
    pub fn task_is_due(&self) -> bool {
        self.may_start_task() && (self.may_retire() || self.is_preparation_due() && self.can_prepare())
    }

    pub(crate) fn may_retire(&self) -> bool {
        let retirable = self.retirable();
        self.unfinished.is_none() && self.kept.front().is_some_and(|kept| kept.last_lsn <= retirable)
    }

    /// Whether a retirement waits for a descriptor or for space.
    pub(crate) fn is_retirement_unfinished(&self) -> bool {
        self.unfinished.is_some()
    }

    fn is_preparation_due(&self) -> bool {
        self.active.offset > self.active.header.segment_bytes / 4 && self.prepare_failed.is_none()
    }

    pub(super) fn can_prepare(&self) -> bool {
        self.next.is_none() && self.in_flight != InFlight::Rotation && self.postponed.is_none()
    }

    /// Whether a batch waits for the next segment.
    pub fn needs_segment(&self) -> bool {
        self.next.is_none() && self.staging.oldest_frame_bytes().is_some_and(|first| self.is_full(first))
    }

    /// Whether a task is running.
    pub fn task_in_flight(&self) -> bool {
        self.task_in_flight
    }

    /// Reports the result of a task. A failed preparation is retried when the active segment is full; only a second failure
    /// poisons the log.
    pub fn task_completed(&mut self, task: &SegmentTask, done: TaskResult) {
        assert!(self.task_in_flight, "completed without a task in flight");
        self.task_in_flight = false;
        match done.0 {
            TaskOutcome::Prepared(prepared) => {
                self.prepare_failed = None;
                self.next = Some(prepared);
            }
            TaskOutcome::Retired => {
                self.prepare_failed = None;
                if let TaskKind::Retire { index, disposal: Disposal::Spare }
                | TaskKind::FinishRetirement { index, disposal: Disposal::Spare } = task.0
                {
                    self.free.push(index);
                }
            }
            TaskOutcome::Failed(source) => {
                match task.0 {
                    TaskKind::Retire { .. } if is_full(&source) => self.unfinished = Some(task.0),
                    TaskKind::Retire { index, disposal } | TaskKind::FinishRetirement { index, disposal } => {
                        self.unfinished = Some(TaskKind::FinishRetirement { index, disposal });
                    }
                    TaskKind::Prepare { from, .. } if is_lack_of_descriptors(&source) => {
                        self.free.extend(from);
                    }
                    // The next attempt has the space of another spare, and need not wait.
                    TaskKind::Prepare { .. }
                        if is_full(&source) && !self.shrinks() && !self.free.is_empty() =>
                    {
                        return;
                    }
                    TaskKind::Prepare { .. } => {}
                }
                self.prepare_failed = Some(source.into());
            }
            TaskOutcome::Broken(action, source) => self.poison(action, source),
        }
    }

    /// Poisons the log if the segment that it needs now could not be prepared.
    pub fn stop_if_prepare_failed(&mut self) {
        if let Some(source) = self.prepare_failed.take() {
            self.poison("make the next segment", source);
        }
    }
}
