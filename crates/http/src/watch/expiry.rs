//! Reports the expiry of the one key that a stream watches. Nothing is written when a key expires, so no replica reports it.
//!
//! Invariants:
//! - an expiry is reported only after a read at a majority has found no value. The clock alone is not enough, because the
//!   event of a renewal may still be under way;
//! - the report has the version of the value that the client knows, so the versions of the stream never fall.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::{KeyspaceId, Level, Version};
use quorate_wire::{RequestBody, WatchEvent};

use super::OpenWatch;
use crate::outcome::{self, Read};
use crate::problem::Problem;

/// The least wait for an expiry that a read has found. In `kvctl`, the clock may be ahead of the coordinator's.
pub(super) const EXPIRY_WAIT_MIN: Duration = Duration::from_millis(50);
/// The pause after a read that failed. The watch itself reports that too few replicas answer.
const RETRY_MS: u64 = 1_000;

/// Follows the expiry of one key.
pub(super) struct ExpiryTimer {
    keyspace: KeyspaceId,
    pub(super) key: Bytes,
    /// The version of the key's value and the wall time at which to read the key, if that value expires.
    due: Option<(Version, u64)>,
}

impl ExpiryTimer {
    pub(super) fn new(keyspace: KeyspaceId, key: Bytes) -> ExpiryTimer {
        ExpiryTimer { keyspace, key, due: None }
    }

    /// Learns the expiry for a watch that does not begin with a listing. Returns the version of a value that has expired.
    ///
    /// Call it before the first request of the watch, so that no event is older than this read.
    pub(super) async fn start(&mut self, watch: &OpenWatch) -> Result<Option<Version>, Problem> {
        match self.read(watch).await? {
            Read::Found(record) => self.due = record.expiry.at_ms.map(|at_ms| (record.version, at_ms)),
            Read::Expired(version) => return Ok(Some(version)),
            Read::Deleted(_) | Read::Absent => {}
        }
        Ok(None)
    }

    pub(super) fn on_events(&mut self, events: &[WatchEvent]) {
        for event in events {
            match event {
                WatchEvent::Put { record, .. } => {
                    self.due = record.expiry.at_ms.map(|at_ms| (record.version, at_ms));
                }
                WatchEvent::Delete { .. } | WatchEvent::Reset(_) => self.due = None,
                WatchEvent::Synced | WatchEvent::Stalled => {}
            }
        }
    }

    /// The time until [`ExpiryTimer::poll`] has something to do.
    pub(super) fn time_left(&self, wall_ms: u64) -> Duration {
        self.due.map_or(Duration::MAX, |(_, at_ms)| Duration::from_millis(at_ms.saturating_sub(wall_ms)))
    }

    /// The version of the value if it has expired now. Each expiry is returned once.
    pub(super) async fn poll(&mut self, watch: &OpenWatch) -> Option<Version> {
        let wall_ms = || watch.frontend.node.wall_ms();
        let (version, _) = self.due.take_if(|(_, at_ms)| *at_ms <= wall_ms())?;
        let next_read_ms = match self.read(watch).await {
            Ok(Read::Found(record)) => {
                record.expiry.at_ms?.max(wall_ms() + EXPIRY_WAIT_MIN.as_millis() as u64)
            }
            // The watch reports this deletion itself.
            Ok(Read::Deleted(deleted)) if deleted > version => return None,
            Ok(_) => return Some(version),
            Err(_) => wall_ms() + RETRY_MS,
        };
        self.due = Some((version, next_read_ms));
        None
    }

    async fn read(&self, watch: &OpenWatch) -> Result<Read, Problem> {
        let level = Some(Level::LocalQuorum);
        outcome::read(
            watch.call(RequestBody::Get { keyspace: self.keyspace, key: self.key.clone(), level }, 0).await?,
        )
    }
}
