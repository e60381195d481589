//! How much more a shard and its peers can take.
//!
//! As the keys fill the limit of the index, one source of new keys after the other is stopped:
//!
//! | share of the limit | from here on | why |
//! |---|---|---|
//! | 14/16 | moves to this node pause | clients come first |
//! | 15/16 | memory is *full*: coordinators refuse a new key that needs this replica | the answer is exact only if no replica gets the write |
//! | 16/16 | the replica itself refuses new keys | writes that were in flight have found room |
//! | 18/16 | it refuses even the records that a purge waits for | a purge needs equal replicas, and is what frees memory |

use std::time::Duration;

use quorate_store::Store;
use quorate_types::{Mono, Now};
use quorate_wire::Room;

use crate::config::ShardConfig;

/// Sixteenths of the limit of the index, as in the table above.
const MOVES_SHARE: u64 = 14;
const CLIENTS_SHARE: u64 = 15;
const PURGES_SHARE: u64 = 18;

/// Within this time a record is in a run, and the free disk space shows it.
const MEASURED_WITHIN: Duration = Duration::from_secs(1);
/// A value that was too large is reported for this many rounds of repair. Each round offers it again.
const OVERSIZED_ROUNDS: u32 = 3;

/// What moves to a node wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Shortage {
    /// Disk space.
    Disk,
    /// Memory for keys.
    Memory,
}

/// How full a shard is, for `status` and metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fullness {
    /// The memory that its keys need, bytes.
    pub key_bytes: u64,
    /// The part of that for deleted and expired keys.
    pub dead_key_bytes: u64,
    /// From this many bytes on, new keys are refused.
    pub key_bytes_max: u64,
    /// Why moves to it are paused.
    pub shortage: Option<Shortage>,
    /// Whether the copies that it lost with its disk wait for disk space.
    pub is_refill_paused: bool,
    /// The size of the largest value that its log could not take recently; 0 if there was none.
    pub oversized_value_bytes: u64,
}

/// The free memory and disk space of one shard.
#[derive(Debug, Default)]
pub(crate) struct Headroom {
    shards: u64,
    disk_margin_bytes: u64,
    /// The limit of the index, and what the keys need of it.
    limit: Option<u64>,
    key_bytes: u64,
    dead_key_bytes: u64,
    /// The disk space of the node that moves may take.
    disk_bytes: Option<u64>,
    /// The bytes that have moved here in the last and in the current period of [`MEASURED_WITHIN`], and when that ends.
    moved: ([u64; 2], Mono),
    /// Whether a lost member is being replaced. Its partitions can't be purged before they have moved.
    is_replacing: bool,
    /// While moves are paused: the size of the record that did not fit.
    paused_at: Option<u64>,
    /// The same for the copies that were lost with a disk.
    refill_paused_at: Option<u64>,
    /// The largest value that did not fit into the log, and when the last one was refused.
    oversized: Option<(u64, Mono)>,
    oversized_for: Duration,
}

impl Headroom {
    pub(crate) fn new(config: &ShardConfig) -> Headroom {
        Headroom {
            shards: config.shards as u64,
            disk_margin_bytes: config.membership.disk_margin_bytes,
            oversized_for: config.repair.interval * OVERSIZED_ROUNDS,
            ..Headroom::default()
        }
    }

    pub(crate) fn set_limits(&mut self, config: &ShardConfig) {
        self.oversized_for = config.repair.interval * OVERSIZED_ROUNDS;
    }

    /// Measures the keys, at the end of each tick. Returns whether [`Headroom::is_memory_full`] has changed.
    pub(crate) fn measure_keys(&mut self, store: &Store, index_bytes: usize) -> bool {
        let (was_full, limit) = (self.is_memory_full(), store.limits().index_bytes_max);
        self.limit = (limit < usize::MAX).then_some(limit as u64);
        self.key_bytes = store.index_bytes_needed().max(index_bytes as u64);
        self.is_memory_full() != was_full
    }

    /// Measures the rest, a few times a second, and resumes the moves if there is room for them.
    pub(crate) fn measure(&mut self, now: Now, store: &Store, lost_members: usize) {
        self.dead_key_bytes = store.dead_index_bytes(now.wall_ms).map(|(_, bytes)| bytes).sum();
        // Clients go on writing, and merges need room in proportion to the data.
        let margin = self.disk_margin_bytes.max(store.run_bytes() / 10);
        self.disk_bytes = store.disk_room().available_bytes.map(|bytes| bytes.saturating_sub(margin));
        self.is_replacing = lost_members > 0;
        let ([_, current], period_end) = self.moved;
        if now.mono >= period_end {
            self.moved = ([current, 0], now.mono + MEASURED_WITHIN);
        }
        self.paused_at = self.paused_at.filter(|bytes| !self.fits(*bytes));
        self.refill_paused_at =
            self.refill_paused_at.filter(|bytes| self.lacks_disk(bytes + self.unmeasured()));
        self.oversized = self.oversized.filter(|(_, at)| now.mono.since(*at) < self.oversized_for);
    }

    /// Whether coordinators should refuse new keys that need this shard.
    #[inline]
    pub(crate) fn is_memory_full(&self) -> bool {
        self.key_bytes >= self.share(CLIENTS_SHARE)
    }

    /// Whether new keys would be accepted after a purge.
    pub(crate) fn is_purge_enough(&self) -> bool {
        self.live_key_bytes() < self.share(CLIENTS_SHARE)
    }

    /// Whether there is memory for a record that a purge waits for.
    pub(crate) fn has_room_for_purges(&self) -> bool {
        self.key_bytes < self.share(PURGES_SHARE)
    }

    /// Counts a record of `bytes` that moves here. Returns `false`, and pauses the moves, if there is no room for it.
    pub(crate) fn admit_moved(&mut self, bytes: u64) -> bool {
        let fits = self.fits(bytes);
        if fits {
            self.moved.0[1] += bytes;
        } else {
            self.paused_at = Some(bytes);
        }
        fits
    }

    /// As [`Headroom::admit_moved`], for a copy that was lost with a disk. It waits only for disk space: the keys must be
    /// able to take as much memory as they did before.
    pub(crate) fn admit_refilled(&mut self, bytes: u64) -> bool {
        let fits = !self.lacks_disk(bytes + self.unmeasured());
        if fits {
            self.moved.0[1] += bytes;
        } else {
            self.refill_paused_at = Some(bytes);
        }
        fits
    }

    pub(crate) fn is_refill_paused(&self) -> bool {
        self.refill_paused_at.is_some()
    }

    pub(crate) fn are_moves_paused(&self) -> bool {
        self.paused_at.is_some()
    }

    /// Ends a pause, because other copies move now. It begins again if they don't fit either.
    pub(crate) fn resume_moves(&mut self) {
        self.paused_at = None;
    }

    /// A value of `bytes` was refused because it does not fit into the log.
    pub(crate) fn on_oversized(&mut self, now: Mono, bytes: u64) {
        self.oversized = Some((self.oversized.map_or(bytes, |(largest, _)| largest.max(bytes)), now));
    }

    /// The free room that this shard reports to its peers.
    pub(crate) fn room(&self) -> Room {
        let memory_bytes = self.share(MOVES_SHARE).saturating_sub(self.live_key_bytes());
        Room {
            is_memory_full: self.is_memory_full(),
            memory_bytes: self.limit.map(|_| memory_bytes.saturating_mul(self.shards)),
            disk_bytes: self.disk_bytes,
        }
    }

    pub(crate) fn fullness(&self) -> Fullness {
        Fullness {
            key_bytes: self.key_bytes,
            dead_key_bytes: self.dead_key_bytes.min(self.key_bytes),
            key_bytes_max: self.share(CLIENTS_SHARE),
            // A pause that only waits for the next measurement is not worth a report.
            shortage: self.paused_at.and_then(|bytes| self.shortage(bytes)),
            is_refill_paused: self.refill_paused_at.is_some_and(|bytes| self.lacks_disk(bytes)),
            oversized_value_bytes: self.oversized.map_or(0, |(bytes, _)| bytes),
        }
    }

    fn fits(&self, bytes: u64) -> bool {
        self.shortage(bytes + self.unmeasured()).is_none()
    }

    /// The bytes that have moved here, and that the free disk space may not show yet.
    fn unmeasured(&self) -> u64 {
        self.moved.0.iter().sum()
    }

    fn shortage(&self, bytes: u64) -> Option<Shortage> {
        let key_bytes = if self.is_replacing { self.live_key_bytes() } else { self.key_bytes };
        if key_bytes >= self.share(MOVES_SHARE) || !self.has_room_for_purges() {
            return Some(Shortage::Memory);
        }
        self.lacks_disk(bytes).then_some(Shortage::Disk)
    }

    fn lacks_disk(&self, bytes: u64) -> bool {
        // Each byte is written to the log and to a run, and all shards share the disk.
        self.disk_bytes.is_some_and(|free| free < 2 * bytes * self.shards)
    }

    fn live_key_bytes(&self) -> u64 {
        self.key_bytes.saturating_sub(self.dead_key_bytes)
    }

    #[inline]
    fn share(&self, sixteenths: u64) -> u64 {
        self.limit.map_or(u64::MAX, |limit| (limit / 16).saturating_mul(sixteenths))
    }
}
