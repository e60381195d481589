//! Decides when a checkpoint is due, has the driver collect the changes of all shards, and writes them.
//!
//! Invariants:
//! - a slow disk slows down the checkpoint, not the shards, until their changes reach a limit;
//! - a failed checkpoint leaves the last one and the whole log in place, and is tried again. If the disk is full, writes are refused
//!   until it succeeds;
//! - without changes, nothing is written;
//! - a light load defers only those checkpoints that time alone would trigger. Its changes are in the log meanwhile.
//!
//! The order of the writes, which makes every crash safe, is in [`Checkpoints`].

use std::sync::Mutex;
use std::time::Duration;

use quorate_types::Mono;

use super::DiskContext;
use super::erasures::ErasureTask;
use crate::changes::{Changes, PendingChanges};
use crate::disk::{Checkpoints, SpaceLevel, lock_checkpoints};
use crate::error::DiskError;

/// How often it looks at the free space and the size of the log.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// The least time between two checkpoints that the log's size triggers, and after a failed one.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// With so many runs, merges are behind or fail. Time alone then triggers no checkpoint, and the others are spaced, which slows
/// down writes.
const RUNS_MAX: usize = 64;
const SPACED_BY: Duration = Duration::from_millis(500);

/// What a step of a [`Checkpointer`] has done.
#[derive(Clone, Debug)]
pub enum CheckpointStep {
    /// Nothing is to be written.
    Idle {
        /// When the next step is due, unless a checkpoint is requested earlier.
        until: Mono,
    },
    /// The driver must [add](Checkpoints::add) the changes of the shards that are [missing](Checkpoints::added).
    Collect,
    /// The shards need the new [`Checkpoints::runs`].
    Published {
        /// When the checkpoint began.
        begun: Mono,
        /// Whether the attempt before it had failed.
        follows_failure: bool,
    },
    /// The last checkpoint and the log are unchanged.
    Failed {
        /// Why.
        failure: DiskError,
        /// Whether the attempt before it had failed too.
        follows_failure: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Idle,
    Requested,
    Collecting,
}

/// The checkpoints of a running node.
pub struct Checkpointer {
    shards: usize,
    stage: Stage,
    /// When the last attempt began.
    begun: Mono,
    written: Mono,
    is_hurried: bool,
    /// Whether the last checkpoint had a light load. Otherwise the next one is not deferred: after a burst it frees the buffers, and
    /// after a start, watches may need it for their first cursor.
    was_light: bool,
    /// Whether an erasure waits for the attempt in progress.
    is_for_erasure: bool,
    /// The error of the last attempt, if it failed. Its changes are kept, and are written before any others.
    failure: Option<DiskError>,
    /// The memory of the last checkpoint's changes.
    spares: Vec<Changes>,
}

impl Checkpointer {
    /// That of a node with so many shards, which starts `now`.
    pub fn new(shards: usize, now: Mono) -> Checkpointer {
        Checkpointer {
            shards,
            stage: Stage::Idle,
            begun: now,
            written: now,
            is_hurried: false,
            was_light: false,
            is_for_erasure: false,
            failure: None,
            spares: Vec::new(),
        }
    }

    /// Makes the next step begin a checkpoint, unless one is in progress. If that succeeds, the runs have every write that was applied
    /// when it began.
    pub fn request(&mut self) {
        if self.stage == Stage::Idle {
            self.stage = Stage::Requested;
        }
    }

    /// A shard has so many changes that it should not wait for the interval.
    pub fn hurry(&mut self) {
        self.is_hurried = true;
    }

    /// Whether a checkpoint is requested or in progress.
    pub fn is_busy(&self) -> bool {
        self.stage != Stage::Idle
    }

    /// The error of the last attempt, if it failed.
    pub fn failure(&self) -> Option<&DiskError> {
        self.failure.as_ref()
    }

    /// Memory in which a shard collects its next changes.
    pub fn take_spare(&mut self) -> Changes {
        self.spares.pop().unwrap_or_default()
    }

    /// Takes the next step. `pending` is the sum of all shards.
    pub fn step(
        &mut self,
        cx: &DiskContext<'_>,
        checkpoints: &Mutex<Checkpoints>,
        pending: PendingChanges,
    ) -> CheckpointStep {
        if self.stage == Stage::Collecting {
            let has_all = lock_checkpoints(checkpoints).added() == self.shards;
            return if has_all { self.write(cx, checkpoints) } else { CheckpointStep::Collect };
        }
        self.is_for_erasure = cx.erasures.lock().task == ErasureTask::Checkpoint;
        let has_changes =
            pending.exist || cx.wal.committed_lsn() > lock_checkpoints(checkpoints).manifest().replay_point;
        // A damaged run is replaced only after a checkpoint.
        let is_light = !pending.are_urgent && !lock_checkpoints(checkpoints).runs().has_damage();
        let deferral =
            cx.settings.light_checkpoint_interval.filter(|_| has_changes && is_light && self.was_light);
        if (!has_changes || deferral.is_some()) && cx.now.mono.since(self.written) >= Changes::KEPT_FOR {
            self.spares.clear();
        }
        let interval = cx.settings.checkpoint_interval.max(deferral);
        if self.stage == Stage::Idle && !self.is_for_erasure && !self.is_due(cx, checkpoints, interval) {
            return self.idle(cx, interval);
        }
        self.begun = cx.now.mono;
        if self.failure.is_some() {
            self.stage = Stage::Requested;
            return self.write(cx, checkpoints);
        }
        self.is_hurried = false;
        if has_changes {
            (self.stage, self.was_light) = (Stage::Collecting, is_light);
            return CheckpointStep::Collect;
        }
        self.end(cx, Ok(()));
        self.idle(cx, interval)
    }

    fn idle(&self, cx: &DiskContext<'_>, interval: Option<Duration>) -> CheckpointStep {
        let since = cx.now.mono.since(self.begun);
        let left = interval.and_then(|interval| interval.checked_sub(since));
        let wait = left.filter(|left| !left.is_zero()).map_or(CHECK_EVERY, |left| left.min(CHECK_EVERY));
        CheckpointStep::Idle { until: cx.now.mono + wait }
    }

    fn is_due(
        &self,
        cx: &DiskContext<'_>,
        checkpoints: &Mutex<Checkpoints>,
        interval: Option<Duration>,
    ) -> bool {
        let since = cx.now.mono.since(self.begun);
        if self.failure.is_some() {
            return since >= RETRY_AFTER && cx.wal.stopped().is_none();
        }
        let is_time = interval.is_some_and(|interval| since >= interval);
        let is_large = || cx.wal.stats().retained_bytes > cx.settings.wal_bytes_max;
        let has_few_runs = || lock_checkpoints(checkpoints).catalog().runs.len() < RUNS_MAX;
        (self.is_hurried || is_time) && has_few_runs()
            || self.is_hurried && since >= SPACED_BY
            || since >= RETRY_AFTER && (is_large() || cx.room().level >= SpaceLevel::Low)
    }

    /// Writes the changes that were added. After those of a failed attempt, the checkpoint goes on with the newer ones.
    fn write(&mut self, cx: &DiskContext<'_>, checkpoints: &Mutex<Checkpoints>) -> CheckpointStep {
        let follows_failure = self.failure.take().is_some();
        match cx.space.retry_if_full(cx.wal, || Checkpoints::write_shared(checkpoints, cx.wal)) {
            Ok(spares) => {
                (self.spares, self.written) = (spares, cx.now.mono);
                if !follows_failure {
                    self.end(cx, Ok(()));
                }
                CheckpointStep::Published { begun: self.begun, follows_failure }
            }
            Err(failure) => {
                self.failure = Some(failure.clone());
                self.end(cx, Err(failure.clone()));
                CheckpointStep::Failed { failure, follows_failure }
            }
        }
    }

    fn end(&mut self, cx: &DiskContext<'_>, result: Result<(), DiskError>) {
        self.stage = Stage::Idle;
        if self.is_for_erasure {
            cx.erasures.lock().end_task(result);
        }
    }
}
