//! The leader of a group commit, which writes one batch for all waiting threads and then hands over.
//!
//! A sync costs about as much for many records as for one. Suppose that thread A appends while the log is idle: it becomes the
//! leader, and syncs its record at once. B and C append during that sync, and wait. When A is done it hands over to B, which
//! syncs the records of both B and C. Batches thus grow with the load, and no timer delays a single writer.

use std::io;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use super::{Flusher, Guard, Shared, State};
use crate::batch::Batch;
use crate::hooks::BatchReport;
use crate::machine::Take;
use crate::options::{Durability, Maintenance};
use crate::sync::atomic::Ordering;
use crate::sync::{Condvar, thread};
use crate::{Error, FrameKind, Lsn, space};

/// Approximate time until a woken thread appends again, on two processors. With syncs of 75 us, always waiting costs a
/// quarter of the throughput at 64 writers, never waiting a fifth at 16. With syncs of 180 us, waiting for all 64 costs
/// nothing and saves two of five syncs.
const RETURN_NANOS: u64 = 2_500;

/// Recorded when a batch starts.
#[derive(Clone, Copy)]
pub(crate) struct BatchStart {
    /// The queue of its waiters.
    batch_queue: usize,
    /// How long its first record had waited.
    queue_wait: Duration,
}

impl Shared {
    /// Runs one batch at `durability`, if there is one and no other leader. Returns whether the next segment is needed first.
    pub(crate) fn lead(self: &Arc<Self>, mut state: Guard<'_>, durability: Durability) -> bool {
        if durability == Durability::Durable || self.is_overdue(&state) {
            let staged = state.machine.marks().staged;
            state.machine.demand(staged);
        }
        match state.machine.take_batch() {
            Take::Batch(batch) => self.run(state, batch),
            Take::NeedsSegment => return true,
            Take::Nothing | Take::Busy => {}
        }
        false
    }

    /// Whether the timer is late with a sync.
    fn is_overdue(&self, state: &State) -> bool {
        self.overdue
            .zip(state.unsynced_since)
            .is_some_and(|(every, since)| self.io.monotonic() >= since + every)
    }

    /// Tracks the age of the oldest unsynced batch.
    fn note_unsynced(&self, state: &mut State, batch: &Batch) {
        if batch.syncs() {
            state.unsynced_since = None;
        } else if self.overdue.is_some() && state.unsynced_since.is_none() {
            state.unsynced_since = Some(self.io.monotonic());
        }
    }

    pub(crate) fn run(self: &Arc<Self>, mut state: Guard<'_>, mut batch: Batch) {
        let start = self.start_batch(&mut state, &batch);
        drop(state);
        let (result, sync_time) = self.write_and_sync(&mut batch);
        self.finish_batch(batch, start, result, sync_time);
    }

    /// Marks `batch` as in flight: later records wait for the next one.
    pub(crate) fn start_batch(&self, state: &mut State, batch: &Batch) -> BatchStart {
        let waited = state.staged_since.map(|since| self.io.monotonic().saturating_sub(since));
        if batch.last_lsn() == state.machine.marks().staged {
            state.staged_since = None;
        }
        let waiters = &mut state.waiters;
        let batch_queue = waiters.next;
        waiters.next ^= 1;
        (waiters.in_flight_last, waiters.in_flight_syncs) = (batch.last_lsn(), batch.syncs());
        BatchStart { batch_queue, queue_wait: waited.unwrap_or_default() }
    }

    /// Handles the result of `batch`.
    pub(crate) fn finish_batch(
        self: &Arc<Self>,
        batch: Batch,
        start: BatchStart,
        result: Result<(), (&'static str, io::Error)>,
        sync_time: Duration,
    ) {
        let result = match result {
            Err(("write", error)) if space::is_full(&error) && batch.control != Some(FrameKind::Close) => {
                return self.postpone(batch, error, start.batch_queue);
            }
            result => result,
        };
        let mut state = self.state();
        count(&mut state, &batch, sync_time);
        self.note_unsynced(&mut state, &batch);
        self.recent_sync_ns.store(state.recent_sync.nanos(), Ordering::Relaxed);
        let rotated_to = batch.rotation.as_ref().map(|rotation| rotation.header.index);
        let report = result.is_ok().then(|| BatchReport {
            last_lsn: batch.last_lsn(),
            records: batch.records(),
            bytes: batch.bytes(),
            synced: batch.syncs(),
            queue_wait: start.queue_wait,
        });
        state.machine.completed(batch, result);
        if self.is_short_of_room.load(Ordering::Relaxed) {
            self.publish_space(&state.machine);
        }
        let poison = state.unreported_poison();
        self.hand_over(state, start.batch_queue);
        if let Some(report) = &report {
            self.call_hooks(|hooks| {
                if let Some(index) = rotated_to {
                    hooks.on_rotate(index);
                }
                if report.synced {
                    hooks.on_sync(sync_time);
                }
                hooks.on_batch(report);
            });
        }
        if let Some(cause) = &poison {
            self.call_hooks(|hooks| hooks.on_poison(cause));
        }
    }

    /// Reports a full disk to the batch's waiters, and keeps the batch for a retry.
    fn postpone(self: &Arc<Self>, batch: Batch, error: io::Error, batch_queue: usize) {
        let (last, syncs) = (batch.last_lsn(), batch.syncs());
        let mut state = self.state();
        state.machine.postpone(batch, error);
        state.disk_full_at = self.io.monotonic();
        self.publish_space(&state.machine);
        if self.maintenance == Maintenance::Thread {
            let durability = if syncs { Durability::Durable } else { Durability::Written };
            self.request(&mut state, last, durability);
        }
        self.hand_over(state, batch_queue);
    }

    /// Fails while the disk is full and the next retry is not due.
    pub(super) fn check_retry_due(&self, state: &State) -> Result<(), Error> {
        let retry_at = state.disk_full_at + space::RETRY_INTERVAL;
        state.machine.no_room().filter(|_| self.io.monotonic() < retry_at).map_or(Ok(()), Err)
    }

    /// Fails if the pending record `lsn` waits for disk space, and the next retry is not due.
    pub(super) fn check_room_for(&self, state: &State, lsn: Lsn) -> Result<(), Error> {
        if state.machine.is_blocked(lsn) { self.check_retry_due(state) } else { Ok(()) }
    }

    /// Retries the postponed batch, if that is due.
    pub(crate) fn write_postponed(self: &Arc<Self>) -> Result<(), Error> {
        let mut state = self.state();
        self.check_retry_due(&state)?;
        let Some(batch) = state.machine.take_postponed() else { return Ok(()) };
        self.run(state, batch);
        let state = self.state();
        state.machine.no_room().filter(|_| state.machine.is_postponed()).map_or(Ok(()), Err)
    }

    fn write_and_sync(&self, batch: &mut Batch) -> (Result<(), (&'static str, io::Error)>, Duration) {
        let written = self.space.write(|| match batch.control {
            Some(FrameKind::Close) => self.directory.reserve.lend(&*self.io, &self.dir, || batch.write()),
            _ => batch.write(),
        });
        if let Err(error) = written {
            return (Err(("write", error)), Duration::ZERO);
        }
        if !batch.syncs() {
            return (Ok(()), Duration::ZERO);
        }
        let begun = self.io.monotonic();
        let result = batch.sync().map_err(|error| ("sync", error));
        (result, self.io.monotonic().saturating_sub(begun))
    }

    /// Wakes the waiters of the finished batch, and a leader for the next.
    fn hand_over(self: &Arc<Self>, mut state: Guard<'_>, batch_queue: usize) {
        self.publish(state.machine.marks());
        let wakers = state.ready_wakers();
        let (waited, next) = (state.waiters.release(batch_queue), state.waiters.asleep[batch_queue ^ 1] > 0);
        let stopped = state.machine.stopped().is_some();
        let due = state.flusher_is_due || state.pending_request().is_some() && !next;
        if due && !stopped {
            self.wake_flusher(&mut state);
        }
        let task = self.assign_tasks(&mut state);
        let lacks_flusher = state.threads.flusher == Flusher::Missing;
        drop(state);
        if waited {
            self.queues[batch_queue].notify_all();
        }
        if next && self.group_bytes.is_some() {
            // A waiter in the group delay would take the only wake-up and not lead.
            self.queues[batch_queue ^ 1].notify_all();
        } else if next {
            self.queues[batch_queue ^ 1].notify_one();
        }
        if stopped {
            self.announce_stop();
        }
        self.notify(wakers);
        if task {
            self.run_due_tasks();
        }
        if lacks_flusher {
            self.replace_flusher(self.state());
        }
    }

    /// Wakes all blocked threads.
    pub(crate) fn announce_stop(&self) {
        for waiting in [&self.queues[0], &self.queues[1], &self.flusher, &self.preparer, &self.task_done] {
            waiting.notify_all();
        }
    }

    /// Blocks until `lsn` has reached `durability`; leads if there is no leader.
    pub(crate) fn wait_for(self: &Arc<Self>, lsn: Lsn, durability: Durability) -> Result<(), Error> {
        if self.mark(durability) >= lsn {
            return Ok(());
        }
        let mut state = self.state();
        let lsn = lsn.min(state.machine.marks().staged);
        let mut may_yield = durability == Durability::Durable;
        loop {
            if state.machine.marks().at(durability) >= lsn {
                return Ok(());
            }
            state.machine.check_running()?;
            if state.machine.is_busy() {
                state = self.wait_queued(state, lsn, durability);
                continue;
            }
            if may_yield && is_yield_worthwhile(&state) {
                (state, may_yield) = (self.yield_to_writers(state), false);
                continue;
            }
            let needs_segment = self.lead(state, durability);
            if needs_segment {
                // The waiters of the next batch have no leader: they must see an error too.
                self.make_segment().inspect_err(|_| self.queues.iter().for_each(Condvar::notify_all))?;
            }
            state = self.state();
        }
    }

    /// Yields to the writers of the last batch, so that their next records share this sync. Waits only for them to be
    /// scheduled, and no longer than a sync takes.
    fn yield_to_writers<'a>(&'a self, mut state: Guard<'a>) -> Guard<'a> {
        let until = self.io.monotonic() + Duration::from_nanos(state.recent_sync.nanos());
        while state.waiters.returning > 0 && !state.machine.is_busy() && self.io.monotonic() < until {
            drop(state);
            thread::yield_now();
            state = self.state();
        }
        state
    }

    /// As [`Shared::wait_for`], with the policy's group delay, after which the flusher leads.
    pub(crate) fn wait_in_group(self: &Arc<Self>, lsn: Lsn, durability: Durability) -> Result<(), Error> {
        if self.group_bytes.is_none() || durability == Durability::Written {
            return self.wait_for(lsn, durability);
        }
        let mut state = self.state();
        let lsn = lsn.min(state.machine.marks().staged);
        while state.machine.marks().durable < lsn {
            state.machine.check_running()?;
            if !self.is_gathering(&state) {
                drop(state);
                return self.wait_for(lsn, durability);
            }
            self.check_room_for(&state, lsn)?;
            state = self.wait_queued(state, lsn, durability);
        }
        Ok(())
    }

    pub(crate) fn wait_queued<'a>(
        &'a self,
        mut state: Guard<'a>,
        lsn: Lsn,
        durability: Durability,
    ) -> Guard<'a> {
        let waiters = &state.waiters;
        let in_flight =
            lsn <= waiters.in_flight_last && (waiters.in_flight_syncs || durability == Durability::Written);
        let queue = if in_flight { waiters.next ^ 1 } else { waiters.next };
        let released = state.waiters.released[queue];
        state.waiters.asleep[queue] += 1;
        let mut state = self.queues[queue].wait(state).unwrap_or_else(PoisonError::into_inner);
        if state.waiters.released[queue] == released {
            state.waiters.asleep[queue] -= 1;
        } else {
            state.waiters.returning -= 1;
        }
        state
    }

    /// Leads until all records staged before the call satisfy the policy. If there is another leader or no segment, leaves
    /// a request and returns `false` instead of waiting.
    pub(crate) fn try_lead(self: &Arc<Self>) -> Result<bool, Error> {
        let mut state = self.state();
        let wanted = state.machine.marks().staged;
        loop {
            if state.machine.marks().at(self.durability) >= wanted {
                return Ok(true);
            }
            state.machine.check_running()?;
            if state.machine.is_busy() {
                self.request(&mut state, wanted, self.durability);
                return Ok(false);
            }
            let needs_segment = self.lead(state, self.durability);
            state = self.state();
            if needs_segment {
                if self.maintenance == Maintenance::Thread {
                    self.request(&mut state, wanted, self.durability);
                    self.replace_flusher(state);
                    return Ok(false);
                }
                drop(state);
                self.make_segment()?;
                state = self.state();
            }
        }
    }
}

/// Whether the woken writers can run within the time of a sync. With many threads on few processors they cannot, and they
/// join the next batch.
fn is_yield_worthwhile(state: &State) -> bool {
    let (returning, sync_nanos) = (state.waiters.returning as u64, state.recent_sync.nanos());
    returning > 0 && returning.saturating_mul(RETURN_NANOS) <= sync_nanos
}

fn count(state: &mut Guard<'_>, batch: &Batch, sync_time: Duration) {
    let stats = &mut state.stats;
    stats.batches += 1;
    stats.batch_bytes += batch.bytes();
    stats.batch_records += batch.records();
    stats.rotations += u64::from(batch.rotates());
    if batch.syncs() {
        stats.syncs += 1;
        stats.sync_time += sync_time;
        stats.sync_time_max = stats.sync_time_max.max(sync_time);
        state.recent_sync.add(sync_time);
    }
}
