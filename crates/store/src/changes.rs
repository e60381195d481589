//! What a shard has changed since its last checkpoint, as the entries of the next run.
//!
//! A change appends the key's new state to a buffer. A checkpoint takes the whole buffer, so it has the shard's exact state
//! at that moment, and sorts it in its own thread.
//!
//! A large record is not copied into the buffer, but shared with the slab.
//!
//! From there, a value takes these steps:
//! 1. The checkpoint, by default twice a second under load, writes it into a run and truncates the log (`disk/checkpoints.rs`).
//! 2. The value may now be evicted from memory (`cache.rs`). Its key, versions and hash stay, and a later write updates them in
//!    place (`unpublished.rs`).
//! 3. A read of an evicted value waits until a reader thread has fetched it, and then starts again (`fetch.rs`).
//! 4. Another thread merges runs and verifies their checksums, a few blocks at a time (`disk/merge.rs`, `disk/scrub.rs`). A damaged
//!    bucket is rewritten (`damage.rs`), and its lost values are copied from other replicas (`node/background/lost_values.rs`).
//! 5. After the value is deleted or overwritten, that thread also erases it from the files (`server/disk/erasure.rs`).
//!
//! As the disk fills, checkpoints come sooner and merges reclaim more space. Finally, new values are refused while there is still
//! room to delete data (`disk/space.rs`, `node/replica/room.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{
    BucketId, KeyspaceId, PartitionId, Timestamp, Token, TruncationMark, crash_point, mutant, prefetch,
    prefetch_after,
};

use crate::bucket::HashedKey;
use crate::disk::KeyspaceSummary;
use crate::entry::{self, Entry, Kind};
use crate::held::{self, Held};
use crate::memory::Store;
use crate::unpublished::ColdEntries;

/// Marks an entry whose key has an earlier one.
const REPEAT: u128 = 1;
/// Sorted entries are scattered over the buffer. So many bytes of each are prefetched, so many entries before it is read.
const PREFETCHED_BYTES: usize = 160;
const PREFETCH_DISTANCE: usize = 16;
/// A shard with fewer bytes of changes has a light load: their checkpoint would mostly write the metadata of files.
const LIGHT_BYTES_MAX: usize = 256 << 10;

/// What one or several shards have for the next checkpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PendingChanges {
    pub(crate) exist: bool,
    /// Whether they are many, or something waits for that checkpoint.
    pub(crate) are_urgent: bool,
}

impl PendingChanges {
    /// Those of the shard that has `store`.
    #[inline]
    pub fn of(store: &Store) -> PendingChanges {
        let changes = &store.changes;
        let is_awaited = changes.is_watched || changes.is_needed || !changes.floors.is_empty();
        PendingChanges {
            exist: !changes.is_empty(),
            are_urgent: is_awaited || changes.bytes() >= LIGHT_BYTES_MAX,
        }
    }
}

impl std::iter::Sum for PendingChanges {
    fn sum<I: Iterator<Item = Self>>(shards: I) -> Self {
        shards.fold(Self::default(), |a, b| Self {
            exist: a.exist || b.exist,
            are_urgent: a.are_urgent || b.are_urgent,
        })
    }
}

/// The changes of one shard between two checkpoints: see [`Store::take_changes`].
#[derive(Debug, Default)]
pub struct Changes {
    /// The checkpoint that will have them; 0: this store records no changes.
    pub(crate) checkpoint: u64,
    /// The entries, until they are taken.
    bytes: Vec<u8>,
    /// The same afterwards, when the store may still read them.
    taken: Arc<Vec<u8>>,
    cold: ColdEntries,
    shared: SharedRecords,
    /// For each entry: keyspace u32, token u64, the complement of its offset u31, so that they sort newest first, and [`REPEAT`].
    places: Vec<u128>,
    /// After sorting, where the places of each bucket begin.
    starts: Vec<(BucketId, usize)>,
    /// The buckets for which older runs no longer count, nor entries before this offset.
    floors: BTreeMap<BucketId, usize>,
    /// The keyspaces when the changes were taken.
    pub(crate) keyspaces: Vec<KeyspaceSummary>,
    /// The partitions whose log the store had not replayed by then, in order.
    pub(crate) unloaded: Vec<PartitionId>,
    /// The keyspaces that had [hidden votes](Store::has_hidden_votes) then, each with [`Store::votes_separated_through`].
    pub(crate) hidden_votes: BTreeMap<KeyspaceId, Option<TruncationMark>>,
    /// Whether their checkpoint is needed even if no record changes.
    pub(crate) is_needed: bool,
    /// Whether a watch has been open at any time since the last checkpoint.
    is_watched: bool,
}

/// The changes that share their records with the slab.
#[derive(Debug, Default)]
struct SharedRecords {
    /// The newest one of each token, with its offset among the entries. It gets its place when the changes are taken.
    newest: BTreeMap<(KeyspaceId, Token), (usize, Bytes)>,
    /// Their size, including those that were replaced: the log has them all, and the limit of the changes bounds its replay too.
    bytes: usize,
}

impl Changes {
    /// How long their memory should be kept without writes. Getting it back costs a tenth of a write's time.
    pub const KEPT_FOR: Duration = Duration::from_secs(3);

    /// The memory that these changes take at most, in bytes.
    pub fn bytes(&self) -> usize {
        let entries = self.bytes.len() + self.taken.len();
        entries + size_of_val(&self.places[..]) + self.cold.bytes() + self.shared.bytes
    }

    /// Whether no record has changed, and nothing else needs a checkpoint.
    pub fn is_empty(&self) -> bool {
        self.places.is_empty() && self.shared.bytes == 0 && self.floors.is_empty() && !self.is_needed
    }

    /// False in a store that keeps everything in memory.
    #[inline]
    pub(crate) fn is_recording(&self) -> bool {
        self.checkpoint > 0
    }

    #[inline]
    pub(crate) fn put(&mut self, keyspace: KeyspaceId, hashed: HashedKey<'_>, held: Held<'_>) {
        self.push(keyspace, hashed.token, |out| entry::write_record(out, hashed.key, held));
    }

    /// [`Changes::put`] over a record that the checkpoint `replaced` has.
    #[inline]
    pub(crate) fn replace(
        &mut self,
        keyspace: KeyspaceId,
        hashed: HashedKey<'_>,
        held: Held<'_>,
        replaced: u64,
    ) {
        self.put(keyspace, hashed, held);
        if let Some(place) = self.places.last_mut().filter(|_| replaced == self.checkpoint) {
            *place |= REPEAT;
        }
    }

    /// [`Changes::put`] for a record that stays cold, so that [`Changes::cold_value`] finds its value.
    #[inline]
    pub(crate) fn put_cold(&mut self, keyspace: KeyspaceId, hashed: HashedKey<'_>, held: Held<'_>) {
        self.cold.insert(keyspace, hashed, self.bytes.len());
        self.put(keyspace, hashed, held);
    }

    /// [`Changes::put`] without a copy, for a cached record as the slab has `stored` it.
    #[inline(never)]
    pub(crate) fn share(&mut self, keyspace: KeyspaceId, hashed: HashedKey<'_>, stored: &Bytes) {
        let (SharedRecords { newest, bytes }, id) = (&mut self.shared, (keyspace, hashed.token));
        if newest.get(&id).is_some_and(|(_, other)| held::key_of(other) != hashed.key) {
            self.put(keyspace, hashed, Held::unpack(stored).1);
        } else if self.checkpoint > 0 {
            newest.insert(id, (self.bytes.len(), stored.clone()));
            *bytes += stored.len();
            // One unused byte gives it an offset of its own, which orders it among the other entries and the floors.
            self.bytes.push(0);
        }
    }

    pub(crate) fn cold_value(&self, keyspace: KeyspaceId, hashed: HashedKey<'_>) -> Option<&[u8]> {
        self.cold.value(&self.bytes, keyspace, hashed)
    }

    pub(crate) fn remove(&mut self, keyspace: KeyspaceId, hashed: HashedKey<'_>) {
        self.push(keyspace, hashed.token, |out| entry::write_removal(out, hashed.key));
    }

    pub(crate) fn mark(&mut self, bucket: BucketId, sealed: Timestamp, purged: Timestamp) {
        self.push(bucket.keyspace, bucket.partition.first_token(), |out| {
            entry::write_marks(out, sealed, purged);
        });
    }

    /// From now on the bucket has only what is added after this.
    pub(crate) fn raise_floor(&mut self, bucket: BucketId) {
        if self.is_recording() {
            self.floors.insert(bucket, self.bytes.len());
            crash_point!("store.floor");
        }
    }

    #[inline]
    fn push(&mut self, keyspace: KeyspaceId, token: Token, write: impl FnOnce(&mut Vec<u8>)) {
        if self.is_recording() {
            self.places.push(place_of(keyspace, token, self.bytes.len()));
            write(&mut self.bytes);
            prefetch_after(&self.bytes[..]);
            prefetch_after(&self.places[..]);
        }
    }

    /// Sorts the entries, and returns the changed buckets in order.
    pub(crate) fn sort(&mut self) -> Vec<BucketId> {
        self.places.sort_unstable();
        self.drop_replaced();
        let mut start = 0;
        self.starts.clear();
        for places in self.places.chunk_by(|a, b| bucket_of(*a) == bucket_of(*b)) {
            self.starts.push((bucket_of(places[0]), start));
            start += places.len();
        }
        let mut buckets: Vec<BucketId> = self.starts.iter().map(|(bucket, _)| *bucket).collect();
        buckets.extend(self.floors.keys());
        buckets.sort_unstable();
        buckets.dedup();
        buckets
    }

    /// Drops replaced entries without reading them. If all entries of a token but the oldest are repeats, they have one key.
    fn drop_replaced(&mut self) {
        let (mut from, mut kept) = (0, 0);
        while let Some(&newest) = self.places.get(from) {
            let same = self.places[from..].iter().take_while(|place| **place >> 32 == newest >> 32);
            let (count, firsts) =
                same.fold((0, 0), |(all, firsts), place| (all + 1, firsts + (!place & REPEAT)));
            let keep = if firsts == 1 { 1 } else { count };
            for at in 0..keep {
                self.places[kept + at] = self.places[from + at];
            }
            (from, kept) = (from + count, kept + keep);
        }
        self.places.truncate(kept);
    }

    /// After [`Changes::sort`]: fills `entries` with the newest one of each key of a bucket, and returns whether it has a floor.
    pub(crate) fn entries<'a>(&'a self, bucket: BucketId, entries: &mut Vec<Entry<'a>>) -> bool {
        let floor = self.floors.get(&bucket).copied();
        let first = self.starts.binary_search_by_key(&bucket, |(bucket, _)| *bucket);
        let places = first.map_or(&[][..], |at| &self.places[self.starts[at].1..]);
        let offset = |place: u128| (!(place as u32) >> 1) as usize;
        entries.clear();
        for (at, &place) in places.iter().take_while(|place| bucket_of(**place) == bucket).enumerate() {
            if let Some(&later) = places.get(at + PREFETCH_DISTANCE) {
                self.taken[offset(later)..].first_chunk::<PREFETCHED_BYTES>().into_iter().for_each(prefetch);
            }
            if offset(place) < floor.unwrap_or(0) {
                continue;
            }
            let entry = self.entry_at(bucket.keyspace, Token((place >> 32) as u64), offset(place));
            if entries.last().is_none_or(|newer| newer.hashed != entry.hashed) {
                entries.push(entry);
            }
        }
        // The entries can be out of order only if two keys have the same token.
        if !entries.is_sorted_by(|a, b| a.hashed < b.hashed) {
            entry::keep_first(entries);
        }
        mutant!(WalkSkipsRecords if entries.len() > 1 => entries.remove(1));
        mutant!(FloorForgotten => return false);
        floor.is_some()
    }

    #[inline]
    fn entry_at(&self, keyspace: KeyspaceId, token: Token, offset: usize) -> Entry<'_> {
        if let Some((_, stored)) = self.shared.newest.get(&(keyspace, token)).filter(|(at, _)| *at == offset)
        {
            let hashed = HashedKey { token, key: held::key_of(stored) };
            return Entry {
                hashed,
                kind: Kind::Value,
                body: held::packed_of(stored),
                checkpoint: self.checkpoint,
            };
        }
        let (kind, key, bytes) = Entry::split(&mut &self.taken[offset..]).expect("this store wrote it");
        Entry::new(HashedKey { token, key }, kind, bytes, self.checkpoint)
    }
}

#[inline]
fn place_of(keyspace: KeyspaceId, token: Token, offset: usize) -> u128 {
    let offset = u32::try_from(offset << 1).expect("writes wait long before 2 GiB have changed");
    u128::from(keyspace.0) << 96 | u128::from(token.0) << 32 | (u128::from(!offset) & !REPEAT)
}

fn bucket_of(place: u128) -> BucketId {
    BucketId {
        keyspace: KeyspaceId((place >> 96) as u32),
        partition: Token((place >> 32) as u64).partition(),
    }
}

impl Store {
    /// The changes since the last call, for [`Checkpoints::add`](crate::disk::Checkpoints::add). O(keyspaces).
    ///
    /// The store goes on in the memory of `spare`.
    ///
    /// # Panics
    /// If the store is not from [`open_lazily`](crate::disk::open_lazily).
    pub fn take_changes(&mut self, mut spare: Changes) -> Changes {
        assert!(self.changes.is_recording(), "this store records no changes");
        spare.checkpoint = self.changes.checkpoint + 1;
        spare.bytes = Arc::into_inner(std::mem::take(&mut spare.taken)).unwrap_or_default();
        spare.bytes.clear();
        spare.cold = self.changes.cold.successor();
        spare.shared = SharedRecords::default();
        spare.places.clear();
        spare.floors.clear();
        spare.is_watched = false;
        let hiding = self.keyspaces.keys().filter(|id| self.has_hidden_votes(**id));
        let hidden_votes: BTreeMap<_, _> = hiding.map(|&id| (id, self.votes_separated_through(id))).collect();
        // Merges can drop the rest of these truncations only after a further checkpoint.
        spare.is_needed = !hidden_votes.is_empty();
        let mut changes = std::mem::replace(&mut self.changes, spare);
        let shared = changes.shared.newest.iter();
        changes
            .places
            .extend(shared.map(|(&(keyspace, token), (offset, _))| place_of(keyspace, token, *offset)));
        changes.taken = Arc::new(std::mem::take(&mut changes.bytes));
        self.unpublished.add(changes.checkpoint, &changes.taken, std::mem::take(&mut changes.cold));
        let summaries = self.stats().map(|(id, totals)| {
            let keyspace = &self.keyspaces[&id];
            let mut mark = keyspace.mark;
            mutant!(TruncationNotInCheckpoint => mark = None);
            KeyspaceSummary { id, mark, newest: keyspace.newest, sealed: keyspace.sealed, totals }
        });
        Changes {
            keyspaces: summaries.collect(),
            unloaded: self.loading.partitions(),
            hidden_votes,
            ..changes
        }
    }

    /// What has changed since [`Store::take_changes`].
    pub fn changes(&self) -> &Changes {
        &self.changes
    }

    /// Keeps the next checkpoint from being deferred, because the cursor of a watch advances only with it.
    pub fn note_watch(&mut self) {
        self.changes.is_watched = true;
    }

    /// Frees the buffer of changes if it is empty.
    pub fn trim(&mut self) {
        if self.changes.is_empty() {
            let Changes { checkpoint, is_watched, .. } = self.changes;
            self.changes = Changes { checkpoint, is_watched, ..Changes::default() };
        }
    }
}
