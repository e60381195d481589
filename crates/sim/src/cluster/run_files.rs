//! The work on a replica's runs: the threads for checkpoints and merges, and the reads for its shards.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use quorate_node::{Event, Shard, SnapshotOrder};
use quorate_store::disk::{Checkpoints, Scrub, lock_checkpoints};
use quorate_store::{CheckpointStep, Checkpointer, Compactor, CompactorEvent, Fetch, PendingChanges};
use quorate_types::Mono;

use super::disk_threads::{SharedDisk, Wakeup};
use super::log_writer::LogWriter;
use super::machine::{DiskEvent, Exit, Host};
use super::snapshots::Orders;
use super::tasks::Work;

/// The state of that work in a running replica.
pub(crate) struct RunFiles {
    checkpoints: Mutex<Checkpoints>,
    checkpointer: Checkpointer,
    checkpoint_wakeup: Wakeup,
    compactor: Compactor,
    merge_wakeup: Wakeup,
    /// When the free space was last measured.
    measured: Mono,
    /// The reads that have begun, by number.
    fetches: BTreeMap<u64, Fetch>,
    fetches_begun: u64,
    snapshots: Orders,
}

impl RunFiles {
    pub fn new(checkpoints: Checkpoints, compactor: Compactor, shards: usize, now: Mono) -> RunFiles {
        RunFiles {
            checkpoints: Mutex::new(checkpoints),
            checkpointer: Checkpointer::new(shards, now),
            checkpoint_wakeup: Wakeup::new(Work::Checkpoint),
            compactor,
            merge_wakeup: Wakeup::new(Work::Merge),
            measured: now,
            fetches: BTreeMap::new(),
            fetches_begun: 0,
            snapshots: Orders::default(),
        }
    }

    pub fn checkpoints(&self) -> MutexGuard<'_, Checkpoints> {
        lock_checkpoints(&self.checkpoints)
    }

    /// Has both threads look what is due.
    pub fn wake(&mut self, host: &mut Host<'_>) {
        self.checkpoint_wakeup.within(host, Duration::ZERO);
        self.merge_wakeup.within(host, Duration::ZERO);
    }

    pub fn begin_checkpoint(&mut self, host: &mut Host<'_>) {
        self.tell_checkpointer(host, Checkpointer::request);
    }

    pub fn begin_snapshot(&mut self, host: &mut Host<'_>, shard: usize, order: SnapshotOrder) {
        self.snapshots.add(host, shard, order);
        self.checkpoint_wakeup.within(host, slice(host));
    }

    pub fn hurry_checkpoint(&mut self, host: &mut Host<'_>) {
        self.tell_checkpointer(host, Checkpointer::hurry);
    }

    fn tell_checkpointer(&mut self, host: &mut Host<'_>, tell: fn(&mut Checkpointer)) {
        if !self.checkpointer.is_busy() {
            tell(&mut self.checkpointer);
            self.checkpoint_wakeup.within(host, Duration::ZERO);
        }
    }

    /// Writes a whole checkpoint at once.
    pub fn checkpoint(
        &mut self,
        host: &mut Host<'_>,
        disk: &SharedDisk,
        shards: &mut [Shard],
        log: &LogWriter,
    ) {
        // One that has begun may lack the last changes.
        for _ in 0..=u8::from(self.checkpointer.is_busy()) {
            self.checkpointer.request();
            while self.checkpointer.is_busy() {
                let step = self.checkpointer.step(&disk.context(host), &self.checkpoints, pending(shards));
                assert!(
                    !matches!(step, CheckpointStep::Failed { .. }),
                    "a checkpoint is not written: {step:?}"
                );
                self.carry_out(host, &step, shards, log);
            }
        }
    }

    /// Takes a step of the checkpoint thread, which also measures the free space between checkpoints.
    pub fn step_checkpoints(
        &mut self,
        host: &mut Host<'_>,
        disk: &SharedDisk,
        shards: &mut [Shard],
        log: &LogWriter,
    ) {
        if !self.checkpoint_wakeup.take_due(host) {
            return;
        }
        // A checkpoint that has begun may lack the last changes.
        if !self.checkpointer.is_busy() && self.snapshots.begin(shards) {
            self.checkpointer.request();
        }
        let cx = disk.context(host);
        let step = || self.checkpointer.step(&cx, &self.checkpoints, pending(shards));
        let Some(step) = host.on_disk(step) else { return };
        self.carry_out(host, &step, shards, log);
        if !self.checkpointer.is_busy() {
            let checkpoints =
                self.checkpointer.failure().is_none().then(|| lock_checkpoints(&self.checkpoints));
            if self.snapshots.end(host, shards, checkpoints.as_deref()) {
                self.checkpoint_wakeup.within(host, slice(host));
            }
        }
        if host.storage.watches_space() && !self.checkpointer.is_busy() {
            self.measure_space(host, disk, shards);
        }
    }

    fn carry_out(
        &mut self,
        host: &mut Host<'_>,
        step: &CheckpointStep,
        shards: &mut [Shard],
        log: &LogWriter,
    ) {
        match step {
            CheckpointStep::Idle { until } => return self.checkpoint_wakeup.set(host, *until),
            // One shard at a time, so that the others go on meanwhile.
            CheckpointStep::Collect => {
                let next = self.checkpoints().added();
                let shard = &mut shards[next];
                let (applied, ceiling) =
                    (log.replay_point(next, shard.applied_through()), shard.clock_ceiling());
                host.machine.evicted.note(shard);
                let changes = shard.take_changes(self.checkpointer.take_spare());
                self.checkpoints().add(changes, applied, ceiling);
                // Writes may have waited for this.
                host.feed(next, Event::Tick);
            }
            CheckpointStep::Published { .. } => {
                self.announce_runs(host);
                self.compactor.on_checkpoint(host.kernel.now());
                self.merge_wakeup.within(host, slice(host));
            }
            CheckpointStep::Failed { .. } => {}
        }
        self.checkpoint_wakeup.within(host, slice(host));
    }

    fn measure_space(&mut self, host: &mut Host<'_>, disk: &SharedDisk, shards: &mut [Shard]) {
        // The clock of a simulated disk does not run by itself.
        let now = host.kernel.now();
        host.machine.disk().advance(now.since(std::mem::replace(&mut self.measured, now)));
        host.on_disk(|| {
            disk.wal.retry_preparation();
            // After an error the replica runs without a reserve.
            let _ = disk.space.check(&disk.wal, self.checkpointer.failure());
            for shard in shards {
                shard.set_disk_room(disk.space.room(&disk.wal));
            }
        });
    }

    /// Takes a step of the merge thread.
    pub fn step_merges(&mut self, host: &mut Host<'_>, disk: &SharedDisk) {
        if !self.merge_wakeup.take_due(host) {
            return;
        }
        let (cx, mut events) = (disk.context(host), Vec::new());
        let Some(due) = host.on_disk(|| self.compactor.step(&cx, &self.checkpoints, &mut events)) else {
            return;
        };
        if events.iter().any(|event| matches!(event, CompactorEvent::Merged)) {
            self.announce_runs(host);
        }
        self.merge_wakeup.set(host, due.max(cx.now.mono + slice(host)));
    }

    fn announce_runs(&self, host: &mut Host<'_>) {
        host.feed_all(|| Event::Runs(Box::new(self.checkpoints().runs().clone())));
    }

    pub fn scrub_all(&self, host: &mut Host<'_>) {
        let (time, mut scrub) = ((host.now().wall_ms, Duration::from_millis(2)), Scrub::default());
        while matches!(host.on_disk(|| scrub.step(&self.checkpoints, time, u64::MAX)), Some(Ok(1..))) {}
    }

    pub fn begin_fetch(&mut self, host: &mut Host<'_>, shard: usize, fetch: Fetch) {
        let takes = host.disk_time(1, host.storage.read_us_most);
        self.fetches_begun += 1;
        self.fetches.insert(self.fetches_begun, fetch);
        host.schedule(takes, Work::Fetch { shard, number: self.fetches_begun });
    }

    /// Passes what was read to the shard. A partition that can't be loaded ends the process.
    pub fn end_fetch(&mut self, host: &mut Host<'_>, shard: usize, number: u64) {
        let Some(Some(fetched)) = host.on_disk(|| self.fetches.remove(&number).map(Fetch::run)) else {
            return;
        };
        if let Some(failure) = fetched.failure() {
            host.exit = Some(Exit::LoadFailure);
            return host.report(DiskEvent::LoadFailed(failure.clone()));
        }
        host.feed(shard, Event::Fetched(Box::new(fetched)));
    }
}

fn pending(shards: &[Shard]) -> PendingChanges {
    shards.iter().map(|shard| PendingChanges::of(shard.store())).sum()
}

/// The time that a step takes.
fn slice(host: &Host<'_>) -> Duration {
    Duration::from_micros(host.tuning().slice_us)
}
