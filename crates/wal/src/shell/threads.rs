//! The two threads, both started when first needed: the flusher, who leads for those that don't wait, and the preparer,
//! who makes and retires segments.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use super::{Guard, Shared, State};
use crate::chore::{Chore, ChoreKind};
use crate::machine::Machine;
use crate::options::{Chores, Durability};
use crate::sync::atomic::Ordering;
use crate::sync::thread;
use crate::{Error, room};

/// After this much idleness the flusher writes the durable mark.
const IDLE: Duration = Duration::from_millis(50);

impl Shared {
    /// The flusher shall look for work.
    pub(crate) fn wake_flusher(self: &Arc<Self>, state: &mut State) {
        if !state.threads.flusher_started && !state.threads.closing {
            state.threads.flusher_started = true;
            let shared = Arc::clone(self);
            start(state, "wal-flusher", move || shared.flush());
        }
        self.flusher.notify_one();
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
                        let waited = self.flusher.wait_timeout(state, room::TRY_EVERY);
                        state = waited.unwrap_or_else(PoisonError::into_inner).0;
                    }
                }
                _ => state = self.idle(state, tick),
            }
        }
    }

    /// What the flusher should do now. Keeps the timer: one that rings while another leads has rung until that is over.
    fn due(&self, state: &mut State, tick: &mut Option<Duration>) -> Option<Durability> {
        state.flusher_is_due = false;
        let wish = if self.is_gathering(state) && state.ticking { None } else { state.unfulfilled() };
        let Some((every, durability)) = self.tick.filter(|_| state.ticking) else { return wish };
        let marks = state.machine.marks();
        if marks.at(durability) >= marks.staged {
            state.ticking = false;
            *tick = None;
            return wish;
        }
        let now = self.io.monotonic();
        let at = *tick.get_or_insert(now + every);
        if now < at {
            return wish;
        }
        state.flusher_is_due = state.machine.is_busy();
        if !state.flusher_is_due {
            *tick = None;
        }
        let wished = &mut state.wished[durability as usize];
        *wished = (*wished).max(marks.staged);
        Some(durability)
    }

    /// Waits until somebody calls, the timer rings, or long enough to say what is durable.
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
            self.carry_out(state, batch);
        }
    }

    /// Gets due chores done: by the preparer, or (`true`) by the caller once it has let go of the lock.
    pub(crate) fn assign_chores(self: &Arc<Self>, state: &mut State) -> bool {
        if !state.machine.chore_is_due() {
            return false;
        }
        if self.chores == Chores::Inline {
            return true;
        }
        if !state.threads.preparer_started && !state.threads.closing {
            state.threads.preparer_started = true;
            let shared = Arc::clone(self);
            start(state, "wal-preparer", move || shared.prepare());
        }
        self.preparer.notify_one();
        false
    }

    /// As [`Shared::assign_chores`], and lets go of the lock.
    pub(crate) fn get_chores_done(self: &Arc<Self>, mut state: Guard<'_>) {
        let inline = self.assign_chores(&mut state);
        drop(state);
        if inline {
            self.do_chores();
        }
    }

    fn prepare(self: &Arc<Self>) {
        loop {
            self.do_chores();
            let state = self.state();
            if state.threads.closing || state.machine.stopped().is_some() {
                return;
            }
            if state.machine.no_room().is_some() {
                drop(self.preparer.wait_timeout(state, room::TRY_EVERY));
                // Whoever needs the segment is told why there is none.
                let _ = self.make_segment_now();
            } else if !state.machine.chore_is_due() {
                drop(self.preparer.wait(state).unwrap_or_else(PoisonError::into_inner));
            }
        }
    }

    /// Does all chores that are due.
    pub(crate) fn do_chores(self: &Arc<Self>) {
        let mut state = self.state();
        while !state.threads.closing {
            let Some(chore) = state.machine.take_chore() else { return };
            self.after_chore(self.run_task(state, &chore));
            // A failed retirement is reported through `on_poison` instead.
            if let ChoreKind::Retire { index, .. } = chore.0
                && self.state().machine.stopped().is_none()
            {
                self.tell_hooks(|hooks| hooks.on_recycle(index));
            }
            state = self.state();
        }
    }

    /// Makes the segment without which nothing can be written, or waits for whoever is at it; writes a batch that found no
    /// room. On a full disk that is tried again later; any other failure poisons the log.
    pub(crate) fn make_segment(self: &Arc<Self>) -> Result<(), Error> {
        let mut state = self.state();
        if state.machine.is_postponed() {
            drop(state);
            return self.write_postponed();
        }
        state.stats.rotation_stalls += 1;
        if state.machine.chore_in_flight() {
            drop(self.chore_done.wait(state).unwrap_or_else(PoisonError::into_inner));
            return Ok(());
        }
        if state.machine.is_busy() || !state.machine.needs_segment() {
            return Ok(());
        }
        drop(state);
        self.make_segment_now()
    }

    fn make_segment_now(self: &Arc<Self>) -> Result<(), Error> {
        let mut state = self.state();
        self.check_retry_due(&state)?;
        let Some(chore) = state.machine.take_chore_now() else { return Ok(()) };
        let mut state = self.run_task(state, &chore);
        let no_room = state.machine.no_room();
        if no_room.is_none() {
            state.machine.give_up_for_want_of_a_segment();
        }
        self.after_chore(state);
        no_room.map_or(Ok(()), Err)
    }

    /// Runs `chore` without the lock.
    fn run_task(&self, state: Guard<'_>, chore: &Chore) -> Guard<'_> {
        drop(state);
        let done = chore.carry_out(&*self.io, &self.dir);
        let mut state = self.state();
        state.machine.chore_completed(chore, done);
        state
    }

    /// Keeps for all to see whether there is room; whether that has changed.
    pub(crate) fn show_room(&self, machine: &Machine) -> bool {
        let is_short = machine.no_room().is_some();
        self.is_out_of_room.store(machine.is_out_of_room(), Ordering::Relaxed);
        self.is_short_of_room.swap(is_short, Ordering::Relaxed) != is_short
    }

    fn after_chore(self: &Arc<Self>, mut state: Guard<'_>) {
        self.chore_done.notify_all();
        if state.machine.no_room().is_some() {
            state.room_sought = self.io.monotonic();
        }
        if self.show_room(&state.machine) {
            self.preparer.notify_one();
        }
        if state.machine.stopped().is_some() {
            self.report_stop(state);
        } else if state.unfulfilled().is_some() && !state.machine.is_busy() {
            self.wake_flusher(&mut state);
        }
    }
}

fn start(state: &mut State, name: &str, body: impl FnOnce() + Send + 'static) {
    match thread::Builder::new().name(name.to_owned()).spawn(body) {
        Ok(handle) => state.threads.handles.push(handle),
        Err(error) => Machine::stop(&mut state.machine, "start a thread", error),
    }
}
