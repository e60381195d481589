//! The work on a replica's runs: checkpoints, merges, the scrub, and reads for its shards.
//!
//! Each is a chain of tasks with other events in between, as the threads of a server are.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_node::internal::{Event, Shard};
use quorate_store::disk::{Checkpoints, DiskSpace, MergeStep, Merger, Scrub, SpaceLevel, lock_checkpoints};
use quorate_store::{Changes, DiskError, Fetch};
use quorate_wal::Wal;

use super::log_writer::LogWriter;
use super::machine::{DiskEvent, Exit, Host};
use super::tasks::Work;

/// How long after a failure or during a pause a task is tried again.
pub(super) const RETRY_AFTER: Duration = Duration::from_millis(100);
/// The runs are sampled for dead entries after one in so many checkpoints.
const SAMPLE_ONE_IN: u64 = 4;
/// The bytes of a step of the scrub.
const SCRUB_BYTES: u64 = 16 << 10;
const CHECK_SPACE_EVERY: Duration = Duration::from_millis(250);

/// The state of that work in a running replica.
pub(crate) struct RunFiles {
    checkpoints: Mutex<Checkpoints>,
    is_checkpointing: bool,
    space: Arc<DiskSpace>,
    /// Why the last attempt failed.
    checkpoint_failure: Option<DiskError>,
    /// The buffers of the last checkpoint.
    spare: Vec<Changes>,
    merger: Merger,
    is_merging: bool,
    scrub: Scrub,
    /// The reads that have begun, by number.
    fetches: BTreeMap<u64, Fetch>,
    fetches_begun: u64,
}

/// What a step of a checkpoint has done.
#[derive(Clone, Copy)]
enum CheckpointStep {
    /// It has taken the changes of this shard.
    Taken(usize),
    Published,
}

impl RunFiles {
    pub fn new(checkpoints: Checkpoints, space: Arc<DiskSpace>) -> RunFiles {
        RunFiles {
            checkpoints: Mutex::new(checkpoints),
            is_checkpointing: false,
            checkpoint_failure: None,
            spare: Vec::new(),
            merger: Merger::eager().with_space(Arc::clone(&space)),
            space,
            is_merging: false,
            scrub: Scrub::default(),
            fetches: BTreeMap::new(),
            fetches_begun: 0,
        }
    }

    pub fn checkpoints(&self) -> MutexGuard<'_, Checkpoints> {
        lock_checkpoints(&self.checkpoints)
    }

    pub fn space(&self) -> &DiskSpace {
        &self.space
    }

    fn checkpoint_step(
        &mut self,
        shards: &mut [Shard],
        log: &LogWriter,
    ) -> Result<CheckpointStep, DiskError> {
        let next = self.checkpoints().added();
        if next == shards.len() {
            let written = self.space.retry_if_full(log.wal(), || self.checkpoints().write(log.wal()));
            self.checkpoint_failure = written.as_ref().err().cloned();
            (self.spare, self.is_checkpointing) = (written?, false);
            return Ok(CheckpointStep::Published);
        }
        let (applied, ceiling) = (log.applied_through(next), shards[next].clock_ceiling());
        let changes = shards[next].take_changes(self.spare.pop().unwrap_or_default());
        self.checkpoints().add(changes, applied, ceiling);
        Ok(CheckpointStep::Taken(next))
    }

    /// Writes a whole checkpoint at once.
    pub fn checkpoint(&mut self, host: &mut Host<'_>, shards: &mut [Shard], log: &LogWriter) {
        // One that has begun may lack the last changes.
        for _ in 0..=u8::from(self.is_checkpointing) {
            self.is_checkpointing = true;
            while self.is_checkpointing {
                let step = self.checkpoint_step(shards, log).expect("a checkpoint is written");
                self.on_checkpoint_step(host, step);
            }
        }
    }

    pub fn begin_checkpoint(&mut self, host: &mut Host<'_>) {
        if !std::mem::replace(&mut self.is_checkpointing, true) {
            host.schedule(Duration::ZERO, Work::Checkpoint);
        }
    }

    /// Takes the changes of the next shard, or writes all. After a failure it writes the same changes again.
    pub fn continue_checkpoint(&mut self, host: &mut Host<'_>, shards: &mut [Shard], log: &LogWriter) {
        if !self.is_checkpointing {
            return;
        }
        let Some(step) = host.on_disk(|| self.checkpoint_step(shards, log)) else { return };
        let Ok(step) = step else { return host.schedule(RETRY_AFTER, Work::Checkpoint) };
        self.on_checkpoint_step(host, step);
        if self.is_checkpointing {
            after_slice(host, Work::Checkpoint);
        } else {
            self.check_space(host, shards, log.wal());
        }
    }

    fn on_checkpoint_step(&mut self, host: &mut Host<'_>, step: CheckpointStep) {
        if let CheckpointStep::Taken(shard) = step {
            // Writes may have waited for this.
            return host.feed(shard, Event::Tick);
        }
        self.announce_runs(host);
        if host.machine.random().one_in(SAMPLE_ONE_IN) {
            self.merger.find_waste(&self.checkpoints);
        }
        self.begin_merges(host);
    }

    fn begin_merges(&mut self, host: &mut Host<'_>) {
        if !std::mem::replace(&mut self.is_merging, true) {
            after_slice(host, Work::Merge);
        }
    }

    /// Takes one step of a merge. After a failure, merges go on with the next checkpoint.
    pub fn continue_merge(&mut self, host: &mut Host<'_>) {
        let bytes_max = 4 * host.tuning().slice_bytes as u64;
        match host.on_disk(|| self.merger.step(&self.checkpoints, bytes_max)) {
            Some(Ok(MergeStep::Continued)) => after_slice(host, Work::Merge),
            Some(Ok(MergeStep::Published)) => {
                self.announce_runs(host);
                after_slice(host, Work::Merge);
            }
            Some(Ok(MergeStep::Idle) | Err(_)) | None => self.is_merging = false,
        }
    }

    fn announce_runs(&self, host: &mut Host<'_>) {
        host.feed_all(|| Event::Runs(Box::new(self.checkpoints().runs().clone())));
    }

    /// Begins a checkpoint if anything has changed or is damaged, and takes a step of the scrub.
    pub fn on_interval(&mut self, host: &mut Host<'_>, shards: &[Shard]) {
        schedule_interval(host);
        let has_changes = shards.iter().any(|shard| !shard.store().changes().is_empty());
        if has_changes || self.checkpoints().runs().has_damage() {
            self.begin_checkpoint(host);
        }
        if let Some(ms) = host.storage.scrub_interval_ms {
            let time = (host.wall_ms(), Duration::from_millis(ms));
            host.on_disk(|| self.scrub.step(&self.checkpoints, time, SCRUB_BYTES));
        }
    }

    pub fn scrub_all(&self, host: &mut Host<'_>) {
        let (time, mut scrub) = ((host.wall_ms(), Duration::from_millis(2)), Scrub::default());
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

    /// Measures the free space and tells the shards. Returns `None` if space is not watched or the power is lost.
    fn check_space(&self, host: &mut Host<'_>, shards: &mut [Shard], wal: &Wal) -> Option<SpaceLevel> {
        let check = || {
            wal.retry_preparation();
            // After an error the replica runs without a reserve.
            let _ = self.space.check(wal, self.checkpoint_failure.as_ref());
            let room = self.space.room(wal);
            for shard in shards {
                shard.set_disk_room(room);
            }
            room.level
        };
        host.storage.watches_space().then(|| host.on_disk(check))?
    }

    /// While space is low, checkpoints and merges follow every change.
    pub fn on_space_check(&mut self, host: &mut Host<'_>, shards: &mut [Shard], wal: &Wal) {
        schedule_space_check(host, CHECK_SPACE_EVERY);
        host.machine.disk().advance(CHECK_SPACE_EVERY);
        if self.check_space(host, shards, wal) >= Some(SpaceLevel::Low) {
            if wal.durable_lsn() > self.checkpoints().manifest().replay_point {
                self.begin_checkpoint(host);
            }
            self.merger.find_waste(&self.checkpoints);
            self.begin_merges(host);
        }
    }
}

pub(super) fn schedule_interval(host: &mut Host<'_>) {
    if let Some(ms) = host.storage.checkpoint_interval_ms {
        host.schedule(Duration::from_millis(ms), Work::Interval);
    }
}

pub(super) fn schedule_space_check(host: &mut Host<'_>, after: Duration) {
    if host.storage.watches_space() {
        host.schedule(after, Work::CheckSpace);
    }
}

fn after_slice(host: &mut Host<'_>, work: Work) {
    host.schedule(Duration::from_micros(host.tuning().slice_us), work);
}
