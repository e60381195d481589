//! The thread that takes the steps of the store's [`Compactor`]: it merges runs, scrubs them, and erases deleted values.
//!
//! It has a lower priority than the shards.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_store::disk::{Checkpoints, Merger, RunDamage, lock_checkpoints};
use quorate_store::{Compactor, CompactorEvent, DiskError, Eraser, SmallFile};
use quorate_types::Mono;
use tracing::{error, info, warn};

use super::checkpoints::announce_runs;
use super::context;
use crate::release_memory::ThreadMemory;
use crate::state::NodeState;
use crate::state::clock::wall_ms;

#[cfg(target_os = "linux")]
const NICENESS: i32 = 5;
/// How often the small files are checked, unless `scrub_interval` asks for more. Only a running node can repair them.
const SMALL_FILES_EVERY: Duration = Duration::from_mins(1);
/// Most damaged places that are logged between two such checks. One bad block of a disk can span hundreds of partitions.
const DAMAGE_LINES_MAX: usize = 20;

pub(super) struct MergeThread {
    state: Arc<NodeState>,
    checkpoints: Arc<Mutex<Checkpoints>>,
    compactor: Compactor,
    /// Whether the last failure that was logged was a full disk.
    last_failure: Option<bool>,
    small_files_checked: Mono,
    /// The damaged places that were found since then.
    damaged_places: usize,
}

impl MergeThread {
    pub(super) fn new(
        state: Arc<NodeState>,
        checkpoints: Arc<Mutex<Checkpoints>>,
        eraser: Eraser,
    ) -> MergeThread {
        let merger = Merger::default().with_space(Arc::clone(&state.info.disk_space));
        let compactor = Compactor::new(merger, eraser, state.clock.mono());
        let small_files_checked = state.clock.mono();
        MergeThread {
            state,
            checkpoints,
            compactor,
            last_failure: None,
            small_files_checked,
            damaged_places: 0,
        }
    }

    /// `published` gets a message for each checkpoint; the thread ends with its sender.
    pub(super) fn run(mut self, published: &Receiver<()>, mut memory: ThreadMemory) {
        lower_priority();
        while self.state.run_state.may_run() {
            let mut events = Vec::new();
            let due = self.compactor.step(&context(&self.state), &self.checkpoints, &mut events);
            for event in events {
                self.report(event);
            }
            self.check_directory();
            match memory.receive(published, due.since(self.state.clock.mono())) {
                Ok(()) => self.compactor.on_checkpoint(self.state.clock.mono()),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn check_directory(&mut self) {
        let (state, now) = (&self.state, self.state.clock.mono());
        state.info.data_dir.update_replaced();
        let every = SMALL_FILES_EVERY.min(state.settings.current().checkpoint.scrub_interval / 2);
        if now.since(self.small_files_checked) >= every {
            (self.small_files_checked, self.damaged_places) = (now, 0);
            state.repair_identity_and_topology();
            state.repair_file(SmallFile::Manifest(&lock_checkpoints(&self.checkpoints)));
        }
    }

    fn report(&mut self, event: CompactorEvent) {
        match event {
            CompactorEvent::Merged => {
                announce_runs(&self.state, &lock_checkpoints(&self.checkpoints));
                self.state.counters.merges_published.increment();
                self.last_failure = None;
            }
            CompactorEvent::MergeFailed(failure) => {
                self.state.counters.merges_failed.increment();
                self.report_failure(
                    "a merge failed: the data files are unchanged, and it is tried again",
                    &failure,
                );
            }
            CompactorEvent::Scrubbed(result) => {
                let config = self.state.settings.current();
                self.state.storage.set_runs(&lock_checkpoints(&self.checkpoints), &config);
                if let Err(failure) = result {
                    self.report_failure("can't record the progress of the scrub", &failure);
                }
            }
            CompactorEvent::Damaged(damage) => self.report_damage(damage),
            CompactorEvent::Erased { begun_ms } => {
                info!(took_ms = wall_ms().saturating_sub(begun_ms), "deleted values erased");
            }
            CompactorEvent::ErasureFailed(failure) => warn!(
                failure,
                "can't erase deleted values from the disk; live data is unchanged, and it is tried again"
            ),
            CompactorEvent::ScheduleNotSaved(failure) => {
                warn!(%failure, "can't store when deleted values were erased; a restart forgets it");
            }
        }
    }

    fn report_damage(&mut self, RunDamage { bucket, error }: RunDamage) {
        self.state.storage.on_damage();
        self.state.storage.set_runs(&lock_checkpoints(&self.checkpoints), &self.state.settings.current());
        self.damaged_places += 1;
        if self.damaged_places > DAMAGE_LINES_MAX {
            return;
        }
        let damage = match error {
            DiskError::Corrupt { path, offset, damage } => {
                format!("{} is corrupt at byte {offset}: {damage}", path.display())
            }
            DiskError::Io { path, source, .. } => format!("can't read {}: {source}", path.display()),
            other => other.to_string(),
        };
        let keyspace = bucket.map(|bucket| self.state.info.keyspace_name(bucket.keyspace));
        error!(
            damage,
            keyspace,
            partition = bucket.map(|bucket| bucket.partition.0),
            "a data file is damaged: none of these bytes are used, lost values are copied from other replicas, and the file \
             is written again. Check the disk"
        );
    }

    fn report_failure(&mut self, what: &str, failure: &DiskError) {
        let is_full = failure.is_disk_full();
        // Damage has a line of its own.
        if !matches!(failure, DiskError::Corrupt { .. })
            && self.last_failure.replace(is_full) != Some(is_full)
        {
            warn!(%failure, "{what}");
        }
    }
}

/// Linux has a priority for each thread.
fn lower_priority() {
    #[cfg(target_os = "linux")]
    let _ = rustix::process::nice(NICENESS);
}
