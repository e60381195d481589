//! The two lazily started threads: the flusher leads for non-blocking callers, the preparer creates and retires segments.
//!
//! While one of them can't be started, the caller that needs it does its work.

use std::io;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use super::{Flusher, Guard, OnFullDisk, Shared, State};
use crate::machine::Machine;
use crate::options::{Durability, Maintenance};
use crate::segment::FileRole;
use crate::sync::atomic::Ordering;
use crate::sync::{Condvar, thread};
use crate::task::{SegmentTask, TaskKind};
use crate::{Error, space};

/// After this much idleness the flusher writes the durable mark.
const IDLE: Duration = Duration::from_millis(50);

impl Shared {
    /// Wakes or starts the flusher.
    pub(crate) fn wake_flusher(self: &Arc<Self>, state: &mut State) {
        if matches!(state.threads.flusher, Flusher::Unneeded | Flusher::Missing) && !state.threads.closing {
            // A failure shows in `threads.flusher`.
            let _ = self.start_flusher(state);
        }
        self.flusher.notify_one();
    }

    pub(super) fn start_flusher(self: &Arc<Self>, state: &mut State) -> io::Result<()> {
        let shared = Arc::clone(self);
        let started = start(state, "wal-flusher", move || shared.flush());
        state.threads.flusher = if started.is_ok() { Flusher::Running } else { Flusher::Missing };
        started
    }

    /// Unlocks, and serves the pending requests in this thread if the flusher is missing. If there is another leader, that
    /// one does so after its batch.
    pub(super) fn replace_flusher<'a>(self: &'a Arc<Self>, mut state: Guard<'a>) {
        if state.threads.flusher != Flusher::Missing {
            return;
        }
        state.threads.flusher = Flusher::Replaced;
        let mut has_room = true;
        while let Some(durability) = state.pending_request()
            && has_room
            && !state.machine.is_busy()
            && state.machine.stopped().is_none()
        {
            has_room = !self.lead(state, durability) || self.make_segment().is_ok();
            state = self.state();
        }
        state.threads.flusher = Flusher::Missing;
    }

    /// Starts the timer, if the policy has one and it doesn't run.
    #[inline]
    pub(crate) fn start_tick(self: &Arc<Self>, state: &mut State) {
        if self.tick.is_some() && !state.ticking {
            state.ticking = true;
            self.wake_flusher(state);
        }
    }

    fn flush(self: &Arc<Self>) {
        let mut tick = None;
        let mut state = self.state();
        while !state.threads.closing && state.machine.stopped().is_none() {
            let due = self.due(&mut state, &mut tick);
            match due {
                Some(durability) if !state.machine.is_busy() => {
                    state.stats.flusher_batches += 1;
                    let needs_segment = self.lead(state, durability);
                    let is_out_of_room = needs_segment && self.make_segment().is_err();
                    state = self.state();
                    if is_out_of_room && !state.threads.closing {
                        state = self.report_full_disk(state);
                    }
                }
                _ => state = self.idle(state, tick),
            }
        }
    }

    /// Wakes the waiters that report a full disk. If no future does, waits for the next retry.
    fn report_full_disk<'a>(&'a self, mut state: Guard<'a>) -> Guard<'a> {
        // Threads in the group delay never lead, so they don't meet the error themselves.
        self.queues.iter().for_each(Condvar::notify_all);
        let State { wakers, machine, .. } = &mut *state;
        let mut failing = Vec::new();
        for waiting in wakers {
            // Any other future would request a sync again, and so keep this thread busy.
            let found = waiting
                .extract_if(.., |(lsn, _), (_, on)| *on == OnFullDisk::Fail && machine.is_blocked(*lsn));
            failing.extend(found.map(|(_, (waker, _))| waker));
        }
        if failing.is_empty() {
            return self
                .flusher
                .wait_timeout(state, space::RETRY_INTERVAL)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
        drop(state);
        self.wake(failing);
        self.state()
    }

    /// The durability that the flusher should establish now. A timer that fires during another batch stays due.
    fn due(&self, state: &mut State, tick: &mut Option<Duration>) -> Option<Durability> {
        state.flusher_is_due = false;
        let request = if self.is_gathering(state) && state.ticking { None } else { state.pending_request() };
        let Some((every, durability)) = self.tick.filter(|_| state.ticking) else { return request };
        let marks = state.machine.marks();
        if marks.at(durability) >= marks.staged {
            state.ticking = false;
            *tick = None;
            return request;
        }
        let now = self.io.monotonic();
        let at = *tick.get_or_insert(now + every);
        if now < at {
            return request;
        }
        state.flusher_is_due = state.machine.is_busy();
        if !state.flusher_is_due {
            *tick = None;
        }
        let requested = &mut state.requested[durability as usize];
        *requested = (*requested).max(marks.staged);
        Some(durability)
    }

    /// Waits for a notification, the timer, or the time to write an idle watermark.
    fn idle<'a>(self: &'a Arc<Self>, state: Guard<'a>, tick: Option<Duration>) -> Guard<'a> {
        let unmarked = state.marked < state.machine.marks().durable;
        let timeout = match tick {
            _ if state.flusher_is_due => None,
            Some(at) => Some(at.saturating_sub(self.io.monotonic())),
            None => unmarked.then_some(IDLE),
        };
        let Some(timeout) = timeout else {
            return self.flusher.wait(state).unwrap_or_else(PoisonError::into_inner);
        };
        let (state, waited) =
            self.flusher.wait_timeout(state, timeout).unwrap_or_else(PoisonError::into_inner);
        if waited.timed_out() && tick.is_none() && !state.threads.closing {
            self.mark_idle(state);
            return self.state();
        }
        state
    }

    /// Writes the durable mark, if the log is idle and it is not there yet.
    pub(crate) fn mark_idle(self: &Arc<Self>, mut state: Guard<'_>) {
        let durable = state.machine.marks().durable;
        if state.marked < durable
            && let Some(batch) = state.machine.take_watermark()
        {
            state.marked = durable;
            self.run(state, batch);
        }
    }

    /// Passes due tasks to the preparer; `true` if the caller must run them after unlocking.
    pub(crate) fn assign_tasks(self: &Arc<Self>, state: &mut State) -> bool {
        if !state.machine.task_is_due() {
            return false;
        }
        if self.maintenance == Maintenance::Inline {
            return true;
        }
        if !state.threads.preparer_started && !state.threads.closing {
            let shared = Arc::clone(self);
            if start(state, "wal-preparer", move || shared.prepare()).is_err() {
                return true;
            }
            state.threads.preparer_started = true;
        }
        self.preparer.notify_one();
        false
    }

    /// As [`Shared::assign_tasks`], then unlocks and runs inline tasks.
    pub(crate) fn dispatch_tasks(self: &Arc<Self>, mut state: Guard<'_>) {
        let inline = self.assign_tasks(&mut state);
        drop(state);
        if inline {
            self.run_due_tasks();
        }
    }

    fn prepare(self: &Arc<Self>) {
        loop {
            self.run_due_tasks();
            let state = self.state();
            if state.threads.closing || state.machine.stopped().is_some() {
                return;
            }
            if state.machine.no_room().is_some() {
                drop(self.preparer.wait_timeout(state, space::RETRY_INTERVAL));
                // Writers that need the segment get the error themselves.
                let _ = self.make_segment_now();
            } else if !state.machine.task_is_due() {
                drop(self.preparer.wait(state).unwrap_or_else(PoisonError::into_inner));
            }
        }
    }

    /// Does all tasks that are due.
    pub(crate) fn run_due_tasks(self: &Arc<Self>) {
        while self.run_due_task(self.state()) {}
    }

    /// Does the next task that is due; `false` if there is none.
    fn run_due_task(self: &Arc<Self>, mut state: Guard<'_>) -> bool {
        let Some(task) = state.machine.take_task() else { return false };
        self.after_task(self.run_task(state, &task));
        // A failed retirement is reported through `on_poison` instead.
        if let TaskKind::Retire { index, .. } = task.0
            && self.state().machine.stopped().is_none()
        {
            self.call_hooks(|hooks| hooks.on_recycle(index));
        }
        true
    }

    /// Runs or waits for tasks until the segments that may retire now have done so.
    pub(super) fn finish_retirements(self: &Arc<Self>) -> Result<(), Error> {
        let mut state = self.state();
        let first_needed = state.machine.retirable().next().max(state.machine.oldest_lsn());
        // Segments retire one by one. Once a later checkpoint has taken one, those that this call waits for are gone.
        while state.machine.stopped().is_none() && state.machine.oldest_lsn() <= first_needed {
            if state.machine.task_in_flight() {
                state = self.task_done.wait(state).unwrap_or_else(PoisonError::into_inner);
            } else if state.machine.is_retirement_unfinished() {
                drop(state);
                self.make_segment_now()?;
                state = self.state();
            } else if state.machine.may_retire() {
                self.run_due_task(state);
                state = self.state();
            } else {
                break;
            }
        }
        state.machine.check_running()?;
        // The preparer was not told of tasks that became due while this thread ran one.
        self.dispatch_tasks(state);
        Ok(())
    }

    /// Removes the spare segments but the last `keep`. Returns the first error, which leaves its file to the next run.
    pub(super) fn remove_spares(&self, keep: usize) -> Result<(), Error> {
        let spares = self.state().machine.take_spares(keep);
        let remove = |index| {
            let path = FileRole::Free(index).path(&self.dir);
            self.directory.check_lock().map_err(Error::io("remove", &path))?;
            match self.io.remove(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                removed => removed.map_err(Error::io("remove", &path)),
            }
        };
        spares.into_iter().map(remove).fold(Ok(()), Result::and)
    }

    /// Unblocks writing: prepares the next segment, waits for the running task, or writes the postponed batch. A full disk
    /// is retried later; any other failure poisons the log.
    pub(crate) fn make_segment(self: &Arc<Self>) -> Result<(), Error> {
        let mut state = self.state();
        if state.machine.is_postponed() {
            drop(state);
            return self.write_postponed();
        }
        state.stats.rotation_stalls += 1;
        if state.machine.task_in_flight() {
            drop(self.task_done.wait(state).unwrap_or_else(PoisonError::into_inner));
            return Ok(());
        }
        if state.machine.is_busy() || !state.machine.needs_segment() {
            return Ok(());
        }
        drop(state);
        self.make_segment_now()
    }

    pub(super) fn make_segment_now(self: &Arc<Self>) -> Result<(), Error> {
        let mut state = self.state();
        self.check_retry_due(&state)?;
        let Some(task) = state.machine.take_task_now() else { return Ok(()) };
        let mut state = self.run_task(state, &task);
        let no_room = state.machine.no_room();
        if no_room.is_none() {
            state.machine.stop_if_prepare_failed();
        }
        self.after_task(state);
        no_room.map_or(Ok(()), Err)
    }

    /// Runs `task` without the lock.
    fn run_task(&self, state: Guard<'_>, task: &SegmentTask) -> Guard<'_> {
        drop(state);
        if let TaskKind::Retire { index, .. } = task.0 {
            self.read_cache.retire(index);
        }
        if task.lacks_room(&*self.io, &self.dir) {
            self.space.reclaim();
        }
        let done = task.run(&*self.io, &self.dir);
        let mut state = self.state();
        state.machine.task_completed(task, done);
        state
    }

    /// Publishes the disk space flags; returns whether `is_short_of_room` changed.
    pub(crate) fn publish_space(&self, machine: &Machine) -> bool {
        let is_short = machine.no_room().is_some();
        self.is_out_of_room.store(machine.is_out_of_room(), Ordering::Relaxed);
        self.is_short_of_room.swap(is_short, Ordering::Relaxed) != is_short
    }

    fn after_task<'a>(self: &'a Arc<Self>, mut state: Guard<'a>) {
        self.task_done.notify_all();
        if state.machine.no_room().is_some() {
            state.disk_full_at = self.io.monotonic();
        }
        if self.publish_space(&state.machine) {
            self.preparer.notify_one();
        }
        if state.machine.stopped().is_some() {
            self.report_stop(state);
        } else if state.pending_request().is_some() && !state.machine.is_busy() {
            self.wake_flusher(&mut state);
            self.replace_flusher(state);
        }
    }
}

fn start(state: &mut State, name: &str, body: impl FnOnce() + Send + 'static) -> io::Result<()> {
    state.threads.handles.push(thread::Builder::new().name(name.to_owned()).spawn(body)?);
    Ok(())
}
