//! Former names of public items.
#![allow(missing_docs, reason = "each note gives the documented name")]

use std::path::Path;

use crate::{Io, Machine, Maintenance, Options, SegmentTask, TaskResult};

#[deprecated(note = "renamed to `SegmentTask`")]
pub type Chore = SegmentTask;
#[deprecated(note = "renamed to `TaskResult`")]
pub type ChoreDone = TaskResult;
#[deprecated(note = "renamed to `Maintenance`")]
pub type Chores = Maintenance;

impl Options {
    #[must_use]
    #[deprecated(note = "renamed to `maintenance`")]
    pub fn chores(self, maintenance: Maintenance) -> Self {
        self.maintenance(maintenance)
    }
}

impl SegmentTask {
    #[deprecated(note = "renamed to `run`")]
    pub fn carry_out(&self, io: &dyn Io, dir: &Path) -> TaskResult {
        self.run(io, dir)
    }
}

impl Machine {
    #[deprecated(note = "renamed to `take_task`")]
    pub fn take_chore(&mut self) -> Option<SegmentTask> {
        self.take_task()
    }

    #[deprecated(note = "renamed to `take_task_now`")]
    pub fn take_chore_now(&mut self) -> Option<SegmentTask> {
        self.take_task_now()
    }

    #[deprecated(note = "renamed to `task_is_due`")]
    pub fn chore_is_due(&self) -> bool {
        self.task_is_due()
    }

    #[deprecated(note = "renamed to `task_in_flight`")]
    pub fn chore_in_flight(&self) -> bool {
        self.task_in_flight()
    }

    #[deprecated(note = "renamed to `task_completed`")]
    pub fn chore_completed(&mut self, task: &SegmentTask, done: TaskResult) {
        self.task_completed(task, done);
    }

    #[deprecated(note = "renamed to `stop_if_prepare_failed`")]
    pub fn give_up_for_want_of_a_segment(&mut self) {
        self.stop_if_prepare_failed();
    }
}

impl crate::testkit::SimIo {
    #[deprecated(note = "renamed to `power_off`")]
    pub fn darken(&self) {
        self.power_off();
    }

    #[deprecated(note = "renamed to `is_powered_off`")]
    pub fn is_dark(&self) -> bool {
        self.is_powered_off()
    }
}
