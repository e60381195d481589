//! Which values stay in memory.
//!
//! A hand passes over the cached values, as in CLOCK, whenever memory is over its limit. A value starts *on probation*, and is
//! evicted when the hand comes unless it was read meanwhile: then it is *protected*. Protected values age only while they fill
//! nine tenths of the cache, so values that are read or written once, as in a scan, don't displace them. A value that is read
//! soon after its eviction is protected at once. A write to a cold key [bypasses the cache](crate::unpublished).
//!
//! [Expired values](expired) are evicted first.
//!
//! Invariant: a value is evicted only when a published run has it.
//!
//! Source: Yang et al., FIFO Queues are All You Need for Cache Eviction (SOSP 2023): S3-FIFO, with its three queues as marks in
//! the records.

mod expired;

use quorate_types::{KeyspaceId, Token, mutant};
use smallvec::SmallVec;

use self::expired::ExpiredSearch;
use crate::bucket::HashedKey;
use crate::disk::DiskRoom;
use crate::held::{self, Held, Residency};
use crate::keyspace::Keyspace;
use crate::memory::Store;
use crate::prefetch;
use crate::slab::{Pool, Position};

const READS_MAX: u8 = 3;
const PROTECTED: u8 = 4;
/// An epoch ends when half of the cache was evicted. They count from 1, in a circle.
const EPOCHS: u8 = 63;

/// Six bits of a record. In a cached one: its reads, and [`PROTECTED`]. In a cold one: the epoch of its eviction, or 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Heat(pub u8);

impl Heat {
    pub fn after_read(self) -> Heat {
        Heat(self.0 + u8::from(self.0 & READS_MAX < READS_MAX))
    }
}

/// How much memory a store may use, bytes. The default is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryLimits {
    /// Above this, values are evicted.
    pub bytes_max: usize,
    /// An index of this size [is full](Store::is_full).
    pub index_bytes_max: usize,
    /// With so many changes the store [waits for a checkpoint](Store::needs_checkpoint).
    pub changes_bytes_max: usize,
}

impl Default for MemoryLimits {
    fn default() -> MemoryLimits {
        MemoryLimits { bytes_max: usize::MAX, index_bytes_max: usize::MAX, changes_bytes_max: usize::MAX }
    }
}

/// The memory of a store, and how well it serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryUse {
    /// What can't be evicted: keys and versions of cold records, tombstones, small values, votes, and the
    /// tables of many keyspaces.
    pub index_bytes: usize,
    /// Records whose values can be evicted, now or after the next checkpoint.
    pub cache_bytes: usize,
    /// How much larger `cache_bytes` would be without compression.
    pub saved_bytes: usize,
    /// Copies of changed records, for the next checkpoint.
    pub changes_bytes: usize,
    /// Reads of a value that was in memory.
    pub hits: u64,
    /// Reads of a value that was not.
    pub misses: u64,
    /// Values that were evicted.
    pub evictions: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Cache {
    pub limits: MemoryLimits,
    disk_room: DiskRoom,
    pub hits: u64,
    pub misses: u64,
    evictions: u64,
    /// The number of a keyspace, and the position in it.
    hand: (u32, Position),
    /// The records after the hand that were prefetched.
    prefetched: usize,
    round: Round,
    /// Whether protected values age in this round.
    is_aging: bool,
    /// Whether the last round found only values that no run has yet.
    is_stuck: bool,
    /// The epoch, less one, and the bytes evicted in it.
    epoch: (u8, usize),
    search: ExpiredSearch,
    /// The time of [`Store::set_time`].
    pub wall_ms: u64,
    /// How many values have expired while the store had them.
    pub values_expired: u64,
}

/// The bytes that the hand has passed in this round, without changed records.
#[derive(Debug, Default)]
struct Round {
    seen: usize,
    protected: usize,
    /// Whether values behind the hand may have become evictable.
    is_outdated: bool,
}

impl Cache {
    /// There may be new values that can be evicted.
    pub fn wake(&mut self) {
        (self.is_stuck, self.round.is_outdated) = (false, true);
    }

    /// The heat of a value that comes back from disk.
    pub fn heat_after_fetch(&self, Heat(evicted): Heat) -> Heat {
        let is_recent = evicted > 0 && (self.epoch.0 + 1 + EPOCHS - evicted) % EPOCHS <= 1;
        Heat(if is_recent { PROTECTED } else { 0 })
    }

    /// The heat of a value after the hand has passed; `None`: it is evicted.
    fn pass(&mut self, Heat(heat): Heat, bytes: usize) -> Option<Heat> {
        self.round.seen += bytes;
        let kept = match heat & READS_MAX {
            _ if heat & PROTECTED != 0 && !self.is_aging => heat,
            0 => return None,
            reads => PROTECTED | (reads - 1),
        };
        self.round.protected += bytes;
        Some(Heat(kept))
    }

    fn end_round(&mut self) {
        let Round { seen, protected, is_outdated } = std::mem::take(&mut self.round);
        (self.is_aging, self.is_stuck) = (protected > seen / 10 * 9, seen == 0 && !is_outdated);
        self.hand = Default::default();
    }

    /// Counts an eviction, and returns the heat of the cold record.
    fn on_evicted(&mut self, bytes: usize, cache_bytes: usize) -> Heat {
        self.evictions += 1;
        self.epoch.1 += bytes;
        if self.epoch.1 > cache_bytes / 2 {
            self.epoch = ((self.epoch.0 + 1) % EPOCHS, 0);
        }
        Heat(self.epoch.0 + 1)
    }
}

impl Keyspace {
    /// Makes a cached record cold, and returns the bytes that this has freed.
    pub fn evict(&mut self, hashed: HashedKey<'_>, heat: Heat) -> usize {
        let bytes = |it: &Keyspace| it.records.bytes(Pool::Index) + it.records.bytes(Pool::Cache);
        let before = bytes(self);
        let mut stub = SmallVec::new();
        let stub = &mut stub;
        self.convert(hashed, move |held| {
            *stub = held.whole_stub();
            Some(Held { heat, ..held.with(stub, Residency::Cold) })
        });
        before.saturating_sub(bytes(self))
    }
}

impl Store {
    /// Sets the limits. [`Store::evict`] enforces them.
    pub fn set_limits(&mut self, limits: MemoryLimits) {
        self.cache.limits = limits;
    }

    /// Sets what the disk has room for. A nearly full disk lowers the limit of [`Store::needs_checkpoint`].
    pub fn set_disk_room(&mut self, room: DiskRoom) {
        self.cache.disk_room = room;
    }

    /// What the disk of the whole node has room for.
    #[inline]
    pub fn disk_room(&self) -> DiskRoom {
        self.cache.disk_room
    }

    /// Whether a backlog of `bytes` is more than this shard's share of [`DiskRoom::backlog_bytes_max`].
    #[inline]
    pub fn exceeds_disk_room(&self, bytes: usize) -> bool {
        bytes.saturating_mul(self.config().shards) > self.cache.disk_room.backlog_bytes_max
    }

    /// How much memory the store uses. O(keyspaces that have changed since [`Store::evict`]).
    pub fn memory(&self) -> MemoryUse {
        let (Cache { hits, misses, evictions, .. }, usage) = (&self.cache, self.keyspaces.usage());
        MemoryUse {
            index_bytes: (usage.index_bytes + usage.counted_overhead_bytes()) as usize,
            cache_bytes: usage.cache_bytes as usize,
            saved_bytes: usage.saved_bytes as usize,
            changes_bytes: self.changes.bytes(),
            hits: *hits,
            misses: *misses,
            evictions: *evictions,
        }
    }

    /// Whether the index has reached its limit, so that the caller should refuse new keys.
    pub fn is_full(&self) -> bool {
        self.memory().index_bytes >= self.cache.limits.index_bytes_max
    }

    /// Whether the changes have reached their limit, so that the caller should apply no more until they are taken.
    #[inline]
    pub fn needs_checkpoint(&self) -> bool {
        let bytes = self.changes.bytes();
        bytes >= self.cache.limits.changes_bytes_max
            || self.exceeds_disk_room(bytes) && !self.changes.is_empty()
    }

    /// Evicts values until the memory is within its limit, or `records_max` were looked at; whether more may be evicted now.
    ///
    /// Only a store of [`open_lazily`](crate::disk::open_lazily) evicts.
    pub fn evict(&mut self, records_max: usize) -> bool {
        // The owner calls this in every tick, which keeps the sums over all keyspaces cheap.
        self.keyspaces.settle();
        if !self.changes.is_recording() {
            return false;
        }
        let MemoryUse { index_bytes, cache_bytes, changes_bytes, .. } = self.memory();
        let mut excess =
            (index_bytes + cache_bytes + changes_bytes).saturating_sub(self.cache.limits.bytes_max);
        if excess > 0 && self.evict_expired(&mut excess, records_max) {
            return true;
        }
        let (cache, mut published, mut key) = (&mut self.cache, self.runs.checkpoint(), Vec::new());
        mutant!(ChangedRecordEvicted => published = u64::MAX);
        for _ in 0..records_max {
            if excess == 0 || cache.is_stuck {
                cache.search.end();
                return false;
            }
            let Some((id, keyspace)) = self.keyspaces.first_from(KeyspaceId(cache.hand.0)) else {
                cache.end_round();
                continue;
            };
            if id.0 != cache.hand.0 {
                cache.hand = (id.0, Position::default());
            }
            let Some(slot) = keyspace.records.next_cached(&mut cache.hand.1) else {
                match id.0.checked_add(1) {
                    Some(next) => cache.hand = (next, Position::default()),
                    None => cache.end_round(),
                }
                continue;
            };
            cache.prefetched = cache.prefetched.saturating_sub(1);
            let (heat, stored) = (held::heat_of(keyspace.records.get_mut(slot)), keyspace.records.get(slot));
            if held::checkpoint_of(stored) > published {
                continue;
            }
            if let Some(heat) = cache.pass(heat, stored.len()) {
                held::set_heat(keyspace.records.get_mut(slot), heat);
                continue;
            }
            let heat = cache.on_evicted(stored.len(), cache_bytes);
            held::key_of(stored).clone_into(&mut key);
            let hashed = HashedKey { token: Token::of(&key, self.config.hash_seed), key: &key };
            excess = excess.saturating_sub(keyspace.evict(hashed, heat));
            if cache.prefetched == 0 {
                keyspace.prefetch_tables(keyspace.records.upcoming(cache.hand.1));
                cache.prefetched = prefetch::LOOKUPS_MAX + 1;
            }
        }
        true
    }
}
