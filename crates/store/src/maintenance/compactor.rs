//! Decides when runs are merged, sampled for dead entries and scrubbed, and takes the steps of erasures between those of merges.
//!
//! Which runs are merged is decided by the [`Merger`].

use std::sync::Mutex;
use std::time::Duration;

use quorate_types::{Mono, rarely};

use super::DiskContext;
use super::eraser::Eraser;
use crate::disk::{Checkpoints, MergeStep, Merger, RunDamage, Scrub, lock_checkpoints};
use crate::error::DiskError;

/// How often it looks for damage and for runs to scrub.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The time between two attempts after a merge has failed.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// The same for the scrub.
const SCRUB_AGAIN_AFTER: Duration = Duration::from_mins(1);
/// Runs are sampled for dead entries when no checkpoint has come for this long. Until then, merges of neighbours do the same work.
const SAMPLE_WHEN_QUIET: Duration = Duration::from_secs(3);
/// Or this long after the first checkpoint or merge since the last sample.
const SAMPLE_WHEN_BUSY: Duration = Duration::from_mins(1);
/// The scrub reads faster only if it would not end in time.
const SCRUB_BYTES_PER_SECOND: f64 = (16 << 20) as f64;

/// What has happened in a step of a [`Compactor`].
#[derive(Debug)]
pub enum CompactorEvent {
    /// A merge has ended: the shards need the new [`Checkpoints::runs`].
    Merged,
    /// A merge was given up. The runs are unchanged.
    MergeFailed(DiskError),
    /// The scrub has taken a step, or could not record its progress.
    Scrubbed(Result<(), DiskError>),
    /// A shard, a merge or the scrub has found damage.
    Damaged(RunDamage),
    /// An erasure is complete.
    Erased {
        /// When it began, in wall milliseconds.
        begun_ms: u64,
    },
    /// An erasure was given up for this reason. The live data is unchanged.
    ErasureFailed(String),
    /// The time of the last erasure could not be stored.
    ScheduleNotSaved(std::io::Error),
}

/// The merges, the scrub and the erasures of a running node.
pub struct Compactor {
    merger: Merger,
    /// Whether disk space was low at the last step.
    was_urgent: bool,
    scrub: Scrub,
    eraser: Eraser,
    merge_due: Mono,
    scrub_due: Mono,
    /// When the runs first changed after the last sample.
    unsampled_since: Option<Mono>,
    last_checkpoint: Mono,
}

impl Compactor {
    /// That of a node which starts `now`.
    pub fn new(merger: Merger, eraser: Eraser, now: Mono) -> Compactor {
        // A start has the disk to itself at first.
        let later = now + CHECK_EVERY;
        Compactor {
            merger,
            was_urgent: false,
            scrub: Scrub::default(),
            eraser,
            merge_due: later,
            scrub_due: later,
            unsampled_since: Some(later),
            last_checkpoint: later,
        }
    }

    /// A checkpoint was published. The next step is due at once.
    pub fn on_checkpoint(&mut self, now: Mono) {
        self.last_checkpoint = now;
        self.unsampled_since.get_or_insert(now);
    }

    /// Takes one step of everything that is due, and adds what happens to `events`. Returns when the next step is due.
    pub fn step(
        &mut self,
        cx: &DiskContext<'_>,
        checkpoints: &Mutex<Checkpoints>,
        events: &mut Vec<CompactorEvent>,
    ) -> Mono {
        let is_merging = self.merge(cx, checkpoints, events);
        let until_erasure = self.eraser.step(cx, &mut self.merger, checkpoints, events);
        if cx.now.mono >= self.scrub_due {
            self.scrub_due = cx.now.mono + self.scrub(cx, checkpoints, events);
        }
        let runs = lock_checkpoints(checkpoints).runs().clone();
        events.extend(runs.take_damage().into_iter().map(CompactorEvent::Damaged));
        // Damaged values have one copy less until they are found, so this check is not paced.
        if cx.settings.scrub_interval.is_some() && self.scrub.suspect(&runs).is_some() {
            self.scrub_due = cx.now.mono;
        }
        let wait = if is_merging { Duration::ZERO } else { until_erasure.unwrap_or(CHECK_EVERY) };
        self.scrub_due.min(cx.now.mono + wait)
    }

    /// Returns whether another step may follow at once.
    fn merge(
        &mut self,
        cx: &DiskContext<'_>,
        checkpoints: &Mutex<Checkpoints>,
        events: &mut Vec<CompactorEvent>,
    ) -> bool {
        let now = cx.now.mono;
        if now < self.merge_due {
            return false;
        }
        let is_urgent = self.merger.is_urgent();
        if std::mem::replace(&mut self.was_urgent, is_urgent) != is_urgent {
            self.unsampled_since.get_or_insert(now);
        }
        // Otherwise a light load would cause a sample after each of its checkpoints.
        let quiet_min =
            SAMPLE_WHEN_QUIET.max(cx.settings.light_checkpoint_interval.unwrap_or_default() + CHECK_EVERY);
        let quiet = if rarely!("merge.impatient") { quiet_min } else { now.since(self.last_checkpoint) };
        let wait = if quiet >= quiet_min || is_urgent { CHECK_EVERY } else { SAMPLE_WHEN_BUSY };
        if self.unsampled_since.take_if(|since| now >= *since + wait).is_some() {
            self.merger.find_waste(checkpoints);
        }
        self.merger.set_quiet_for(quiet);
        match self.merger.step(checkpoints, cx.settings.step_bytes) {
            Ok(MergeStep::Idle) => return false,
            Ok(MergeStep::Continued) => {}
            Ok(MergeStep::Published) => {
                self.unsampled_since.get_or_insert(now);
                events.push(CompactorEvent::Merged);
            }
            Err(failure) => {
                self.merge_due = now + if is_urgent { CHECK_EVERY } else { RETRY_AFTER };
                events.push(CompactorEvent::MergeFailed(failure));
            }
        }
        true
    }

    /// Returns the time until the next step of the scrub.
    fn scrub(
        &mut self,
        cx: &DiskContext<'_>,
        checkpoints: &Mutex<Checkpoints>,
        events: &mut Vec<CompactorEvent>,
    ) -> Duration {
        let Some(interval) = cx.settings.scrub_interval else { return CHECK_EVERY };
        let scrubbed = self.scrub.step(checkpoints, (cx.now.wall_ms, interval), cx.settings.step_bytes);
        let all_bytes = lock_checkpoints(checkpoints).catalog().bytes();
        let rate = SCRUB_BYTES_PER_SECOND.max(4.0 * all_bytes as f64 / interval.as_secs_f64());
        let wait = match scrubbed {
            Ok(0) => CHECK_EVERY.min(interval / 4),
            Ok(bytes) => Duration::from_secs_f64(bytes as f64 / rate),
            Err(_) => SCRUB_AGAIN_AFTER,
        };
        events.push(CompactorEvent::Scrubbed(scrubbed.map(drop)));
        wait
    }
}
