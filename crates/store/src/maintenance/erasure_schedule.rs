//! When the next erasure is due. The times are kept in a file, so that restarts don't put it off.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_types::{Mono, NodeId, Now};
use quorate_wal::Io;

const FILE: &str = "last-erasure";
/// A missing file is written so long after the start, which has the disk to itself.
const FIRST_SAVE_AFTER: Duration = Duration::from_secs(30);
/// The number of attempts in one interval while erasures fail.
const ATTEMPTS: u32 = 32;

pub(super) struct Schedule {
    io: Arc<dyn Io>,
    path: PathBuf,
    node: NodeId,
    /// The wall time from which the wait for the next erasure counts.
    since_ms: u64,
    /// When the last complete erasure began; 0 if there was none.
    pub last_ms: u64,
    unsaved_since: Option<Mono>,
    failed_at: Option<Mono>,
}

impl Schedule {
    pub fn open(io: Arc<dyn Io>, dir: &Path, node: NodeId, now: Now) -> Schedule {
        let path = dir.join(FILE);
        let saved = io.read(&path, 64).ok().and_then(|text| {
            let (since_ms, last_ms) = str::from_utf8(&text).ok()?.trim().split_once(' ')?;
            since_ms.parse().ok().zip(last_ms.parse().ok())
        });
        let (since_ms, last_ms) = saved.unwrap_or((now.wall_ms, 0));
        let unsaved_since = saved.is_none().then_some(now.mono);
        Schedule { io, path, node, since_ms, last_ms, unsaved_since, failed_at: None }
    }

    /// An erasure is due after three to four eighths of `interval`, which leaves half of it for the work. The share depends on the node,
    /// so that the replicas of a key are seldom busy together.
    pub fn is_due(&self, now: Now, interval: Duration) -> bool {
        let period = interval.mul_f64((3.0 + f64::from(self.node.0) / f64::from(u32::MAX)) / 8.0);
        // A time far ahead, from a wrong clock, must not put it off.
        Duration::from_millis(now.wall_ms.abs_diff(self.since_ms)) >= period
            && self.failed_at.is_none_or(|at| now.mono.since(at) >= interval / ATTEMPTS)
    }

    pub fn save_if_missing(&mut self, now: Mono) -> io::Result<()> {
        let is_time = self.unsaved_since.is_some_and(|since| now.since(since) >= FIRST_SAVE_AFTER);
        if is_time { self.save() } else { Ok(()) }
    }

    pub fn on_success(&mut self, begun_ms: u64) -> io::Result<()> {
        (self.since_ms, self.last_ms) = (begun_ms, begun_ms);
        self.save()
    }

    pub fn on_failure(&mut self, now: Mono) {
        self.failed_at = Some(now);
    }

    fn save(&mut self) -> io::Result<()> {
        self.unsaved_since = None;
        self.io.replace(&self.path, format!("{} {}\n", self.since_ms, self.last_ms).as_bytes())
    }
}
