//! The thread that merges runs, scrubs them, reports their damage, and erases deleted values.
//!
//! It has a lower priority than the shards. The rules of a merge are in the store (`disk::Merger`).

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quorate_store::DiskError;
use quorate_store::disk::{Checkpoints, MergeStep, Merger, RunDamage, Scrub, lock_checkpoints};
use tracing::{error, warn};

use super::checkpoints::announce_runs;
use super::erasure::Eraser;
use crate::state::NodeState;
use crate::state::clock::wall_ms;

/// How often it looks for damage and for runs to scrub.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The time between two attempts after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Runs are sampled for dead entries when no checkpoint has come for this long. Until then, merges of neighbours do the same work.
const SAMPLE_WHEN_QUIET: Duration = Duration::from_secs(3);
/// Or this long after the first checkpoint or merge since the last sample.
const SAMPLE_WHEN_BUSY: Duration = Duration::from_mins(1);
/// The scrub reads faster only if it would not end in time.
const SCRUB_BYTES_PER_SECOND: f64 = (16 << 20) as f64;
#[cfg(target_os = "linux")]
const NICENESS: i32 = 5;

pub(super) struct MergeThread {
    state: Arc<NodeState>,
    checkpoints: Arc<Mutex<Checkpoints>>,
    merger: Merger,
    /// Whether disk space was low at the last step.
    was_urgent: bool,
    scrub: Scrub,
    eraser: Eraser,
    merge_due: Instant,
    scrub_due: Instant,
    /// When the runs first changed after the last sample.
    unsampled_since: Option<Instant>,
    last_checkpoint: Instant,
    /// Whether the last failure that was logged was a full disk.
    last_failure: Option<bool>,
}

impl MergeThread {
    pub(super) fn new(
        state: Arc<NodeState>,
        checkpoints: Arc<Mutex<Checkpoints>>,
        eraser: Eraser,
    ) -> MergeThread {
        // A start has the disk to itself at first.
        let later = Instant::now() + CHECK_EVERY;
        MergeThread {
            merger: Merger::default().with_space(Arc::clone(&state.info.disk_space)),
            was_urgent: false,
            state,
            checkpoints,
            scrub: Scrub::default(),
            eraser,
            merge_due: later,
            scrub_due: later,
            unsampled_since: Some(later),
            last_checkpoint: later,
            last_failure: None,
        }
    }

    /// `published` gets a message for each checkpoint; the thread ends with its sender.
    pub(super) fn run(mut self, published: &Receiver<()>) {
        lower_priority();
        while self.state.run_state.may_run() {
            let is_merging = self.merge();
            let step_bytes = self.step_bytes();
            let until_erasure = self.eraser.step(&mut self.merger, &self.checkpoints, step_bytes);
            self.scrub();
            self.report_damage();
            let until_scrub = self.scrub_due.saturating_duration_since(Instant::now());
            match published.recv_timeout(if is_merging {
                Duration::ZERO
            } else {
                until_scrub.min(until_erasure.unwrap_or(CHECK_EVERY))
            }) {
                Ok(()) => {
                    self.last_checkpoint = Instant::now();
                    self.unsampled_since.get_or_insert(self.last_checkpoint);
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// One step; whether another one may follow at once.
    fn merge(&mut self) -> bool {
        let now = Instant::now();
        if now < self.merge_due {
            return false;
        }
        let is_urgent = self.merger.is_urgent();
        if std::mem::replace(&mut self.was_urgent, is_urgent) != is_urgent {
            self.unsampled_since.get_or_insert(now);
        }
        let is_quiet = now >= self.last_checkpoint + SAMPLE_WHEN_QUIET;
        let wait = if is_quiet || is_urgent { CHECK_EVERY } else { SAMPLE_WHEN_BUSY };
        if self.unsampled_since.take_if(|since| now >= *since + wait).is_some() {
            self.merger.find_waste(&self.checkpoints);
        }
        self.merger.set_quiet_for(now.saturating_duration_since(self.last_checkpoint));
        let step_bytes = self.step_bytes();
        match self.merger.step(&self.checkpoints, step_bytes) {
            Ok(MergeStep::Idle) => return false,
            Ok(MergeStep::Continued) => {}
            Ok(MergeStep::Published) => {
                announce_runs(&self.state, &lock_checkpoints(&self.checkpoints));
                self.state.counters.merges_published.increment();
                self.unsampled_since.get_or_insert(now);
                self.last_failure = None;
            }
            Err(failure) => {
                self.state.counters.merges_failed.increment();
                self.merge_due = now + if is_urgent { CHECK_EVERY } else { RETRY_AFTER };
                self.report_failure(
                    "a merge failed: the runs are unchanged, and it is tried again",
                    &failure,
                );
            }
        }
        true
    }

    fn step_bytes(&self) -> u64 {
        self.state.security.policy().config.checkpoint.checkpoint_slice_bytes.0
    }

    fn scrub(&mut self) {
        let (begun, interval) = (Instant::now(), self.state.security.policy().config.scrub_interval());
        if begun < self.scrub_due {
            return;
        }
        let step_bytes = self.step_bytes();
        let scrubbed = self.scrub.step(&self.checkpoints, (wall_ms(), interval), step_bytes);
        let all_bytes = {
            let checkpoints = lock_checkpoints(&self.checkpoints);
            self.state.storage.set_runs(&checkpoints);
            checkpoints.catalog().bytes()
        };
        let rate = SCRUB_BYTES_PER_SECOND.max(4.0 * all_bytes as f64 / interval.as_secs_f64());
        self.scrub_due = match scrubbed {
            Ok(0) => begun + CHECK_EVERY.min(interval / 4),
            Ok(bytes) => begun + Duration::from_secs_f64(bytes as f64 / rate),
            Err(failure) => {
                self.report_failure("can't record the progress of the scrub", &failure);
                begun + CHECK_EVERY * 60
            }
        };
    }

    fn report_damage(&self) {
        let runs = lock_checkpoints(&self.checkpoints).runs().clone();
        for RunDamage { bucket, error } in runs.take_damage() {
            self.state.storage.on_damage();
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
                "a run is damaged: none of these bytes are used, lost values are copied from other replicas, and the run \
                 is written again. Check the disk"
            );
        }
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
