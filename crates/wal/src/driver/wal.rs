//! The log's public handle.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use super::{Append, Guard, OnDurable, Retention, Shared, Tail, Watermark};
use crate::io::Io;
use crate::machine::{Machine, Marks, Opened, PinStats};
use crate::options::{Durability, Options};
use crate::recovery::Recovery;
use crate::stats::Stats;
use crate::sync::atomic::Ordering;
use crate::sync::thread;
use crate::{Error, LogId, Lsn};

/// The result of [`Wal::try_lead`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Lead {
    /// All records staged before the call satisfy the policy, up to this LSN.
    Led(Lsn),
    /// Another thread will write the staged records, and then calls [`Wal::on_durable`] callbacks.
    HandedOver,
}

/// A write-ahead log. Cheap to clone; all clones are the same log, from any thread.
///
/// An ordinary program needs [`open`](Wal::open), [`Recovery::replay`], [`append`](Wal::append), [`Append::wait`],
/// [`store_checkpoint`](Wal::store_checkpoint) and [`close`](Wal::close).
///
/// Dropping the last clone waits for running disk operations, stops the threads and releases the lock. It flushes
/// *nothing*: pending records are left as after a crash, and waiters get [`Error::Dropped`]. Use [`Wal::close`].
#[derive(Clone)]
pub struct Wal {
    owner: Arc<Owner>,
}

/// Stops the threads when the last user is gone.
struct Owner {
    shared: Arc<Shared>,
}

impl Wal {
    /// Opens the log in the options' directory, or makes it; recovers what is there without changing it. The log stays with
    /// that directory, whatever becomes of its path, and stops if the directory or its file `LOCK` is removed.
    ///
    /// Cost: reads the newest segment and the prepared one after it once each, and zero-fills a new one of at most 4 MiB.
    /// It also reads the header of every segment. Each run that appends leaves a segment until that is recycled.
    ///
    /// # Errors
    /// [`Error::Locked`], [`Error::Corrupt`], [`Error::Missing`], [`Error::Foreign`], [`Error::Behind`], [`Error::Option`],
    /// [`Error::Io`]: nothing that was in the log has been changed.
    pub fn open(options: &Options, io: Arc<dyn Io>) -> Result<(Self, Recovery), Error> {
        let Opened { machine, recovery, lock } = Machine::open(options, &io)?;
        let shared = Arc::new(Shared::new(options, io, machine, lock, recovery.stored.clone()));
        let wal = Self { owner: Arc::new(Owner { shared: Arc::clone(&shared) }) };
        if shared.tick.is_some() {
            // No caller could take the place of a timer.
            shared
                .start_flusher(&mut shared.state())
                .map_err(Error::io("start a thread for", &options.dir))?;
        }
        shared.listener.notify(|hooks| hooks.on_recover(&recovery.report()));
        Ok((wal, recovery))
    }

    /// Stages a record, the concatenation of `parts`; returns at once.
    ///
    /// # Errors
    /// [`Error::TooLarge`], [`Error::Full`], [`Error::Poisoned`], [`Error::Closed`]: it was rejected.
    pub fn append(&self, kind: u8, parts: &[&[u8]]) -> Result<Append, Error> {
        self.append_with(self.shared().durability, kind, parts)
    }

    /// Durably notes that the records up to `lsn` are no longer needed: the next run replays from
    /// [`Recovery::resume_lsn`]. Then it frees their segments like [`Wal::checkpoint`]. Blocks for a sync of the directory.
    /// A power cut leaves the old checkpoint or the new one.
    ///
    /// Returns the stored LSN, which never falls and never exceeds the durable one. Pending records up to `lsn` are synced
    /// first, except those that wait for disk space. On a full disk it uses the [reserve](crate#a-full-disk).
    ///
    /// # Errors
    /// [`Error::Io`], [`Error::NoRoom`]: the log goes on, and this can be called again. [`Error::Poisoned`], [`Error::Closed`].
    /// After each of them, the next run finds the old checkpoint or the new one.
    pub fn store_checkpoint(&self, lsn: Lsn) -> Result<Lsn, Error> {
        self.shared().store_checkpoint(lsn).inspect(|stored| self.checkpoint(lsn.min(*stored)))
    }

    /// Makes everything durable, says in the log that it was closed, stops the threads, releases the lock. Other
    /// clones then get [`Error::Closed`]. It first waits for the segments that a stored checkpoint has freed. After
    /// [`Wal::checkpoint`], call [`Wal::recycle`] for that.
    ///
    /// # Errors
    /// [`Error::Poisoned`], [`Error::NoRoom`]: the log is as a crash leaves it. It is stopped and unlocked, and
    /// pending records are lost. To keep those on a full disk, wait for [`Wal::sync_to`] first.
    pub fn close(&self) -> Result<(), Error> {
        let shared = self.shared();
        shared.retire_below_stored_checkpoint();
        let result = loop {
            let mut state = shared.state();
            match state.machine.stopped() {
                Some(Error::Closed) => break Ok(()),
                Some(error) => break Err(error.clone()),
                None => {}
            }
            if let Some(batch) = state.machine.take_close() {
                shared.run(state, batch);
                continue;
            }
            drop(state);
            if let Err(error) = shared.drain() {
                break Err(error);
            }
        };
        self.owner.stop();
        result
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.owner.shared
    }

    /// As [`Wal::append`], but durable regardless of the policy; the batch it is in syncs.
    pub fn append_durable(&self, kind: u8, parts: &[&[u8]]) -> Result<Append, Error> {
        self.append_with(Durability::Durable, kind, parts)
    }

    /// As [`Wal::append`], with `durability` instead of the policy. The strictest request in a batch applies to the whole
    /// batch and all earlier records.
    pub fn append_with(&self, durability: Durability, kind: u8, parts: &[&[u8]]) -> Result<Append, Error> {
        let lsn = self.stager().stage_with(durability, kind, parts)?;
        Ok(Append::new(Arc::clone(self.shared()), lsn, durability))
    }

    /// Stages an atomic batch: after a crash all of its records exist, or none. The LSN is that of the last.
    ///
    /// # Errors
    /// As [`Wal::append`], and [`Error::EmptyBatch`]: none was appended.
    pub fn append_batch<'a, I>(&self, records: I) -> Result<Append, Error>
    where
        I: IntoIterator<Item = (u8, &'a [&'a [u8]])>,
        I::IntoIter: Clone,
    {
        self.append_batch_with(self.shared().durability, records)
    }

    /// As [`Wal::append_batch`], with `durability` instead of the policy.
    pub fn append_batch_with<'a, I>(&self, durability: Durability, records: I) -> Result<Append, Error>
    where
        I: IntoIterator<Item = (u8, &'a [&'a [u8]])>,
        I::IntoIter: Clone,
    {
        let lsn = self.stager().stage_batch_with(durability, records.into_iter())?;
        Ok(Append::new(Arc::clone(self.shared()), lsn, durability))
    }

    /// Stages a record without a handle to wait on: the hot path. Check [`Wal::committed_lsn`] later.
    ///
    /// # Errors
    /// As [`Wal::append`].
    #[inline]
    pub fn stage(&self, kind: u8, parts: &[&[u8]]) -> Result<Lsn, Error> {
        self.stager().stage(kind, parts)
    }

    /// Takes the staging lock once for many records. Drop it soon: it blocks all other users.
    pub fn stager(&self) -> Stager<'_> {
        Stager { shared: self.shared(), state: self.shared().state() }
    }

    /// Writes all staged records in this thread, and syncs them according to the policy. If there is another leader,
    /// returns at once; the next batch is then guaranteed to include them.
    ///
    /// # Errors
    /// [`Error::Poisoned`]: what was not durable may or may not be on disk.
    pub fn try_lead(&self) -> Result<Lead, Error> {
        let shared = self.shared();
        Ok(if shared.try_lead()? { Lead::Led(self.committed_lsn()) } else { Lead::HandedOver })
    }

    /// Asks the flusher thread to make all staged records durable; returns at once, unless that thread can't be started.
    pub fn request_sync(&self) {
        self.shared().request_all(Durability::Durable);
    }

    /// As [`Wal::request_sync`], with the policy's durability.
    pub fn request_commit(&self) {
        self.shared().request_all(self.shared().durability);
    }

    /// Blocks until everything up to `lsn` (or up to the last record staged, if that is less) is durable, whatever the
    /// policy. The caller leads if there is no leader.
    ///
    /// # Errors
    /// [`Error::Poisoned`]; [`Error::NoRoom`]: they wait in memory.
    pub fn sync_to(&self, lsn: Lsn) -> Result<(), Error> {
        self.shared().wait_for(lsn, Durability::Durable)
    }

    /// As [`Wal::sync_to`], with the policy's durability.
    pub fn commit_to(&self, lsn: Lsn) -> Result<(), Error> {
        self.shared().wait_in_group(lsn, self.shared().durability)
    }

    /// A handle that completes when `lsn` is durable. Staged records are synced at once, regardless of the policy; a future
    /// record is synced when it is staged. Fails if the log stops first. To wait without requesting a sync, use
    /// [`Wal::subscribe`]. Unlike that of an append, this future goes on waiting while the disk is full.
    pub fn when_durable(&self, lsn: Lsn) -> Append {
        Append::until_durable(Arc::clone(self.shared()), lsn)
    }

    /// Up to here everything survives power loss. No lock.
    pub fn durable_lsn(&self) -> Lsn {
        self.shared().mark(Durability::Durable)
    }

    /// The last LSN that satisfies the policy. No lock.
    pub fn committed_lsn(&self) -> Lsn {
        self.shared().mark(self.shared().durability)
    }

    /// The last record staged.
    pub fn last_lsn(&self) -> Lsn {
        self.marks().staged
    }

    /// The log's progress.
    pub fn marks(&self) -> Marks {
        self.shared().state().machine.marks()
    }

    /// Calls `callback` with [`Wal::committed_lsn`] after every batch and when the log stops, in the leader's thread and
    /// without a lock. Calls may be out of order: use the largest LSN. It must not block or drop the last clone of the log.
    /// A panic stops the log ([`Error::Poisoned`]); the other callbacks still run.
    pub fn on_durable(&self, callback: OnDurable) {
        self.shared().callbacks.lock().unwrap_or_else(PoisonError::into_inner).push(callback);
    }

    /// The recent sync duration: the first quartile of the last sixteen; zero before the first. No lock.
    pub fn recent_sync(&self) -> Duration {
        Duration::from_nanos(self.shared().recent_sync_ns.load(Ordering::Relaxed))
    }

    /// Everything up to `lsn` is safe elsewhere: whole segments below are recycled or removed, soon (with
    /// [`Maintenance::Inline`](crate::Maintenance::Inline): before this returns). A lack of space only delays that. After another
    /// failure the log stops ([`Error::Poisoned`]): [`Wal::stopped`] says so, and every later call.
    ///
    /// This checkpoint is **not stored**, and frees only whole segments of durable records, never the active one. The next run
    /// can therefore find records up to `lsn` again: store `lsn` with your state, or use [`Wal::store_checkpoint`].
    /// [`Wal::close`] does not wait for the segments to go; [`Wal::recycle`] does.
    pub fn checkpoint(&self, lsn: Lsn) {
        let mut state = self.shared().state();
        state.machine.checkpoint(lsn);
        self.shared().dispatch_tasks(state);
    }

    /// Blocks until the segments that earlier checkpoints have freed are durably gone from the log. Pinned segments and the
    /// active one stay. One file is kept for reuse, or as many as [`Options::spare_segments_max`] has set, until [`Wal::remove_spares`].
    ///
    /// # Errors
    /// [`Error::Poisoned`], [`Error::Closed`]: some segments may be left. Checkpoint again after the next open.
    /// [`Error::Io`], [`Error::NoRoom`]: some files are left, and the log goes on.
    pub fn recycle(&self) -> Result<(), Error> {
        self.shared().finish_retirements()?;
        let keep = self.shared().state().machine.spares_after_recycle();
        self.shared().remove_spares(keep)
    }

    /// Keeps the records from `lsn` on, whatever is checkpointed, until the result is dropped. `name` says whose it is,
    /// in [`Wal::pins`]. Not remembered across restarts: take it again before the first checkpoint.
    ///
    /// # Errors
    /// [`Error::Recycled`]: some of them are gone already.
    pub fn retain(&self, name: &str, lsn: Lsn) -> Result<Retention, Error> {
        Retention::take(self.shared(), name, lsn)
    }

    /// The pins, oldest first.
    pub fn pins(&self) -> Vec<PinStats> {
        self.shared().state().machine.pins().cloned().collect()
    }

    /// Reads records from `from` ([`Lsn::ZERO`]: from LSN 1) as they become durable. It requests no sync, so it gets
    /// nothing under a policy that never syncs. It finds its start through the index of [`Wal::read`].
    ///
    /// It pins nothing: use [`Wal::retain`] to keep unread records from being recycled.
    ///
    /// # Errors
    /// [`Error::Recycled`]: some of that is gone already.
    pub fn tail(&self, from: Lsn) -> Result<Tail, Error> {
        Tail::new(self.shared(), from)
    }

    /// The durable mark, to wait for or to await; any number of subscribers.
    pub fn subscribe(&self) -> Watermark {
        Watermark::new(self.shared())
    }

    /// Writes the durable mark after the last frame, without sync, if the log is idle. A crash after that cannot make
    /// corruption of the last batch look like a torn tail. The flusher thread, where there is one, does it after 50 ms.
    pub fn note_idle(&self) {
        self.shared().mark_idle(self.shared().state());
    }

    /// Which log this is.
    pub fn log_id(&self) -> LogId {
        self.shared().state().machine.log_id()
    }

    /// The oldest record that is still there; one more than the last if there is none.
    pub fn oldest_lsn(&self) -> Lsn {
        self.shared().state().machine.oldest_lsn()
    }

    /// Why the log stopped permanently, if it did.
    pub fn stopped(&self) -> Option<Error> {
        self.shared().state().machine.stopped().cloned()
    }

    /// Whether the disk has no space for the next segment, or the process no descriptor. Records still go into the active one; a checkpoint may free
    /// space before that is full. Rechecked every second. No lock.
    pub fn is_short_of_room(&self) -> bool {
        self.shared().is_short_of_room.load(Ordering::Relaxed)
    }

    /// Whether the disk has no space for the next segment, and the active one is three quarters full: reject new records if
    /// you can. Once it is full, records wait in memory and their appends report [`Error::NoRoom`]. No lock.
    pub fn is_out_of_room(&self) -> bool {
        self.shared().is_out_of_room.load(Ordering::Relaxed)
    }

    /// Tries again to prepare the segment that found no space, at most once a second. Only a log with
    /// [`Maintenance::Inline`](crate::Maintenance::Inline) needs this, because it has no thread that does so.
    pub fn retry_preparation(&self) {
        if self.is_short_of_room() {
            // The result shows in `is_short_of_room` and `stopped`.
            let _ = self.shared().make_segment_now();
        }
    }

    /// Removes the recycled segments that are kept for reuse, to free disk space. Blocks on the disk. A file that can't be
    /// removed becomes a spare again when the log is next opened.
    pub fn remove_spares(&self) {
        drop(self.shared().remove_spares(0));
    }

    /// The current values of the log's counters.
    pub fn stats(&self) -> Stats {
        let state = self.shared().state();
        let machine = &state.machine;
        Stats {
            staged_bytes: machine.staged_bytes(),
            segments: machine.segments() as u64,
            retained_bytes: machine.retained_bytes(),
            pins: machine.pins().count() as u64,
            pinned_lsn: machine.pins().map(|pin| pin.lsn).min(),
            ..state.stats
        }
    }
}

impl Shared {
    /// Waits for running disk operations, including those in a waiter's thread.
    fn await_disk(&self) {
        let mut state = self.state();
        while state.machine.is_busy() {
            state = self.wait_queued(state, Lsn::ZERO, Durability::Written);
        }
        while state.machine.task_in_flight() {
            state = self.task_done.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Waits until nothing is staged or in flight and everything is durable.
    fn drain(self: &Arc<Self>) -> Result<(), Error> {
        let state = self.state();
        let marks = state.machine.marks();
        if state.machine.is_busy() && marks.durable == marks.staged {
            // Only an idle watermark can be in flight: no record waits for it, and it takes no sync.
            drop(self.wait_queued(state, Lsn::ZERO, Durability::Written));
            return Ok(());
        }
        drop(state);
        self.wait_for(marks.staged, Durability::Durable)
    }
}

/// Holds the staging lock for many records.
pub struct Stager<'a> {
    shared: &'a Arc<Shared>,
    pub(super) state: Guard<'a>,
}

impl Stager<'_> {
    /// As [`Wal::stage`].
    #[inline]
    pub fn stage(&mut self, kind: u8, parts: &[&[u8]]) -> Result<Lsn, Error> {
        self.stage_with(self.shared.durability, kind, parts)
    }

    /// As [`Stager::stage`], with this `durability`.
    #[inline]
    pub fn stage_with(&mut self, durability: Durability, kind: u8, parts: &[&[u8]]) -> Result<Lsn, Error> {
        let before = self.state.machine.staged_bytes();
        let lsn = self.state.machine.stage(kind, parts, durability)?;
        self.count(before, 1);
        Ok(lsn)
    }

    /// Stages an atomic batch; returns the LSN of its last record.
    ///
    /// # Errors
    /// As [`Wal::append_batch`].
    pub fn stage_batch<'a, I>(&mut self, records: I) -> Result<Lsn, Error>
    where
        I: Iterator<Item = (u8, &'a [&'a [u8]])> + Clone,
    {
        self.stage_batch_with(self.shared.durability, records)
    }

    /// As [`Stager::stage_batch`], with this `durability`.
    pub fn stage_batch_with<'a, I>(&mut self, durability: Durability, records: I) -> Result<Lsn, Error>
    where
        I: Iterator<Item = (u8, &'a [&'a [u8]])> + Clone,
    {
        let (before, first) = (self.state.machine.staged_bytes(), self.state.machine.marks().staged);
        let lsn = self.state.machine.stage_batch(records, durability)?;
        self.count(before, lsn.get() - first.get());
        Ok(lsn)
    }

    #[inline]
    fn count(&mut self, before: u64, records: u64) {
        let state = &mut *self.state;
        state.stats.appends += records;
        let headers = records * crate::frame::RECORD_HEADER_BYTES as u64;
        let bytes = state.machine.staged_bytes() - before - headers;
        state.stats.append_bytes += bytes;
        self.shared.start_tick(state);
        if !state.early.is_empty() {
            self.shared.request_early(state);
        }
        // Only hooks need the queue time. This reads the clock once per batch.
        if self.shared.listener.0.is_some() && state.staged_since.is_none() {
            state.staged_since = Some(self.shared.io.monotonic());
        }
        self.shared.listener.notify(|hooks| hooks.on_append(state.machine.marks().staged, records, bytes));
    }
}

impl Owner {
    fn stop(&self) {
        let mut state = self.shared.state();
        state.machine.abandon();
        state.threads.closing = true;
        let threads = std::mem::take(&mut state.threads.handles);
        let wakers = state.ready_wakers();
        drop(state);
        self.shared.wake(wakers);
        self.shared.announce_stop();
        self.shared.await_disk();
        for thread in threads {
            if thread.thread().id() != thread::current().id() {
                drop(thread.join());
            }
        }
        self.shared.state().machine.close_files();
        // A checkpoint may be under way.
        drop(self.shared.stored.lock());
        self.shared.lock.lock().unwrap_or_else(PoisonError::into_inner).take();
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.stop();
    }
}
