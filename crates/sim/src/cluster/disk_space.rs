//! Replicas that watch their free disk space as a server does, with smaller limits.

use std::path::PathBuf;
use std::time::Duration;

use quorate_store::disk::{SpaceLevel, SpaceLimits};
use serde::{Deserialize, Serialize};

use super::replica::Running;
use super::{Cluster, Task};

const CHECK_EVERY: Duration = Duration::from_millis(250);
const RESERVE_BYTES: u64 = 512 << 10;

/// How the operator gives data up when it has filled the disks or the memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Remedy {
    /// Deletes each key.
    Delete,
    /// Truncates the keyspace.
    Truncate,
    /// Drops the keyspace.
    Drop,
}

pub(super) fn limits(segment_bytes: u64) -> SpaceLimits {
    let mut limits = SpaceLimits::new(segment_bytes, 0);
    (limits.reserve_bytes, limits.margin_bytes) = (RESERVE_BYTES, RESERVE_BYTES / 2);
    limits
}

impl Running {
    fn check_space(&mut self) -> SpaceLevel {
        self.wal.retry_preparation();
        // After an error the replica runs without a reserve.
        let _ = self.space.check(&self.wal, self.files.checkpoint_failure.as_ref());
        let room = self.space.room(&self.wal);
        self.shards.iter_mut().for_each(|shard| shard.set_disk_room(room));
        room.level
    }
}

impl Cluster {
    /// The room and the files of replica `k`, for the report of a violation.
    pub(crate) fn describe_disk(&self, k: usize) -> String {
        let room = self.replicas[k - 1].running.as_ref().map(|running| running.space.room(&running.wal));
        format!("  n{k}: {room:?}, {:?}", self.file_sizes(k))
    }

    fn file_sizes(&self, k: usize) -> Vec<(PathBuf, u64)> {
        let disk = &self.replicas[k - 1].disk;
        let with_size = |path: PathBuf| disk.contents(&path).map(|bytes| (path, bytes.len() as u64));
        disk.paths().into_iter().filter_map(with_size).collect()
    }

    /// Leaves replica `k` no other space than that of its reserve, which it may be using just now.
    pub(crate) fn leave_only_the_reserve(&mut self, k: usize) {
        let reserve = self.file_sizes(k).into_iter().find(|(path, _)| path.ends_with("reserve"));
        self.set_free_space(k, Some(RESERVE_BYTES - reserve.map_or(0, |(_, bytes)| bytes)));
    }

    /// Without this, a log that finds its disk full counts as failed.
    pub(super) fn watches_space(&self) -> bool {
        self.storage.full_disks.is_some()
    }

    /// Measures the space of replica `k`, if that is watched. `None` if it is not, or if the replica has lost power.
    pub(super) fn check_space(&mut self, k: usize) -> Option<SpaceLevel> {
        self.watches_space().then(|| self.on_disk(k, Running::check_space))?
    }

    pub(super) fn schedule_space_check(&mut self, k: usize, after: Duration) {
        if self.watches_space() {
            self.kernel
                .at(self.kernel.now() + after, Task::CheckSpace { k, incarnation: self.incarnation(k) });
        }
    }

    /// While space is low, checkpoints and merges follow every change.
    pub(super) fn on_space_check(&mut self, k: usize, incarnation: u64) {
        if !self.may_work(k, incarnation, Task::CheckSpace { k, incarnation }) {
            return;
        }
        self.schedule_space_check(k, CHECK_EVERY);
        self.replica(k).disk.advance(CHECK_EVERY);
        if self.check_space(k) >= Some(SpaceLevel::Low) {
            let running = self.running(k);
            let is_covered = running.wal.durable_lsn() <= running.files.checkpoints().manifest().replay_point;
            if !is_covered {
                self.begin_checkpoint(k);
            }
            self.replica(k).running_mut().files.find_waste();
            self.begin_merges(k);
        }
        // Records may have waited for a segment.
        self.begin_batch(k);
    }
}
