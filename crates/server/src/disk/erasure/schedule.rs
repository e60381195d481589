//! When the next erasure is due. The times are kept in a file, so that restarts don't put it off.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_types::NodeId;
use quorate_wal::Io;
use tracing::warn;

use crate::state::clock::wall_ms;

const FILE: &str = "last-erasure";
/// A missing file is written so long after the start, which has the disk to itself.
const FIRST_SAVE_AFTER: Duration = Duration::from_secs(30);
/// The number of attempts in one `scrub_interval` while erasures fail.
const ATTEMPTS: u32 = 32;

pub(super) struct Schedule {
    io: Arc<dyn Io>,
    path: PathBuf,
    /// The wall time from which the wait for the next erasure counts.
    since_ms: u64,
    /// When the last complete erasure began; 0 if there was none.
    pub(super) last_ms: u64,
    unsaved_since: Option<Instant>,
    failed_at: Option<Instant>,
}

impl Schedule {
    pub(super) fn open(io: Arc<dyn Io>, dir: &Path) -> Schedule {
        let path = dir.join(FILE);
        let saved = io.read(&path, 64).ok().and_then(|text| {
            let (since_ms, last_ms) = str::from_utf8(&text).ok()?.trim().split_once(' ')?;
            since_ms.parse().ok().zip(last_ms.parse().ok())
        });
        let (since_ms, last_ms) = saved.unwrap_or((wall_ms(), 0));
        Schedule {
            io,
            path,
            since_ms,
            last_ms,
            unsaved_since: saved.is_none().then(Instant::now),
            failed_at: None,
        }
    }

    /// Returns whether an erasure is due. That is so after three to four eighths of `interval`, which leaves half of it for the
    /// work. The share depends on the node, so that the replicas of a key are seldom busy together.
    pub(super) fn poll(&mut self, node: NodeId, interval: Duration) -> bool {
        if self.unsaved_since.is_some_and(|since| since.elapsed() >= FIRST_SAVE_AFTER) {
            self.save();
        }
        let period = interval.mul_f64((3.0 + f64::from(node.0) / f64::from(u32::MAX)) / 8.0);
        // A time far ahead, from a wrong clock, must not put it off.
        Duration::from_millis(wall_ms().abs_diff(self.since_ms)) >= period
            && self.failed_at.is_none_or(|at| at.elapsed() >= interval / ATTEMPTS)
    }

    pub(super) fn on_success(&mut self, begun_ms: u64) {
        (self.since_ms, self.last_ms) = (begun_ms, begun_ms);
        self.save();
    }

    pub(super) fn on_failure(&mut self) {
        self.failed_at = Some(Instant::now());
    }

    fn save(&mut self) {
        self.unsaved_since = None;
        if let Err(failure) =
            self.io.replace(&self.path, format!("{} {}\n", self.since_ms, self.last_ms).as_bytes())
        {
            warn!(%failure, "can't store when deleted values were erased; a restart forgets it");
        }
    }
}
