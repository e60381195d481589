//! What a store does about damaged runs.
//!
//! A bucket with damage in any run is *rewritten*: its records go into the next checkpoints, a part at a time. When the last part is
//! published, the damaged section is *replaced*, and a merge puts an empty floor in its place. A bucket of one part gets its floor
//! with that part.
//!
//! A value that can't be read is *lost*: its record stays, so the store never shows an older one, until the owner restores the value
//! from another replica, or the key is written again. Lost [siblings](crate::siblings) take no write, because it would replace them unseen.
//!
//! Invariant: after an I/O error, a value's run stays until it can be read or replaced. The exception is a write that needs the
//! value, and holds up all later writes: it waits only for some seconds.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_types::{BucketId, KeyspaceId, PageStart, RecordRef, Token, value_hash};

use crate::bucket::HashedKey;
use crate::disk::Runs;
use crate::fetch::{FetchedValues, Purpose, Unreadable};
use crate::held::{Held, Residency};
use crate::memory::Store;
use crate::order::Bounds;

/// Most lost values that are listed; others are found again when they are read.
const LOST_MAX: usize = 65_536;
/// A part of a rewrite ends at this size, or with the records of so many slices.
const PART_BYTES_MAX: usize = 1 << 20;
const PART_SLICES: usize = 2;
/// One part follows the other at once while the changes are smaller than this, and than half of their limit.
const CHANGES_BYTES_MAX: usize = 8 << 20;
/// Most buckets that are rewritten after one call of [`Store::check_damage`].
const BUCKETS_MAX: usize = 64;

/// A record whose value can't be read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LostValue {
    /// Its keyspace.
    pub keyspace: KeyspaceId,
    /// The token of its key.
    pub token: Token,
    /// Its key.
    pub key: Bytes,
}

impl LostValue {
    pub(crate) fn hashed(&self) -> HashedKey<'_> {
        HashedKey { token: self.token, key: &self.key }
    }
}

/// The progress of a rewrite. Each record before its position has changed since it began, or was written again.
#[derive(Clone, Debug)]
enum Rewrite {
    Continues(PageStart),
    /// This checkpoint has the last part.
    EndsIn(u64),
}

#[derive(Debug, Default)]
pub(crate) struct DamageState {
    lost: BTreeMap<LostValue, Unreadable>,
    /// Each with the last checkpoint that was published when it began.
    rewrites: BTreeMap<BucketId, (u64, Rewrite)>,
    is_fetching: bool,
    /// The bucket whose rewrite was tried last.
    last: Option<BucketId>,
    /// The buckets whose rewrites follow that one without a pause.
    next: VecDeque<BucketId>,
}

impl DamageState {
    pub fn add_lost(
        &mut self,
        keyspace: KeyspaceId,
        HashedKey { token, key }: HashedKey<'_>,
        why: Unreadable,
    ) {
        if self.lost.len() < LOST_MAX {
            self.lost.insert(LostValue { keyspace, token, key: Bytes::copy_from_slice(key) }, why);
        }
    }

    /// Ends the rewrites that `runs` have in full.
    pub fn on_published(&mut self, runs: &Runs) {
        let is_published =
            |rewrite: &Rewrite| matches!(rewrite, Rewrite::EndsIn(last) if *last <= runs.checkpoint());
        for (bucket, (began, _)) in self.rewrites.extract_if(.., |_, (_, rewrite)| is_published(rewrite)) {
            runs.note_replaced(bucket, began);
        }
    }

    /// The key's record was replaced or removed.
    #[inline]
    pub fn on_changed(&mut self, keyspace: KeyspaceId, HashedKey { token, key }: HashedKey<'_>) {
        if !self.lost.is_empty() {
            self.lost.remove(&LostValue { keyspace, token, key: Bytes::copy_from_slice(key) });
        }
    }
}

impl Store {
    /// The values that could not be read, and why.
    pub fn lost_values(&self) -> &BTreeMap<LostValue, Unreadable> {
        &self.damage.lost
    }

    /// Whether the key has siblings that could not be read. No write can merge with them.
    pub fn has_lost_siblings(&self, keyspace: KeyspaceId, token: Token, key: &Bytes) -> bool {
        !self.damage.lost.is_empty()
            && self.damage.lost.contains_key(&LostValue { keyspace, token, key: key.clone() })
            && self.held(keyspace, token, key).is_some_and(Held::has_siblings)
    }

    /// Takes a lost value from another replica's record; whether that has it.
    pub fn restore_value(&mut self, lost: &LostValue, other: RecordRef<'_>) -> bool {
        let is_same = |held: &Held<'_>| held.is_cold() && held.value_hash() == other.value.map(value_hash);
        let held = self.unchecked(lost.keyspace, lost.hashed()).filter(is_same);
        let (Some(held), Some(value)) = (held, other.value) else { return false };
        self.replace(lost.keyspace, lost.hashed(), Some(held.with(value, Residency::Cached)));
        true
    }

    /// Removes the record of a corrupt value that no replica has; whether there was one. The store may then get an older one.
    pub fn give_up_value(&mut self, lost: &LostValue) -> bool {
        self.damage.lost.get(lost) == Some(&Unreadable::Corrupt) && self.remove_lost_value(lost)
    }

    /// The same for any lost value, even after an I/O error that may pass. Only an operator can decide that.
    pub fn remove_lost_value(&mut self, lost: &LostValue) -> bool {
        let is_lost = self.damage.lost.contains_key(lost)
            && self.unchecked(lost.keyspace, lost.hashed()).is_some_and(Held::is_cold);
        if is_lost {
            self.replace(lost.keyspace, lost.hashed(), None);
            let bucket = BucketId { keyspace: lost.keyspace, partition: lost.token.partition() };
            let (slot, checkpoint) = (self.slot(bucket.partition), self.changes.checkpoint);
            self.keyspace(lost.keyspace).horizons.raise(slot, checkpoint);
            self.write_marks(bucket);
        }
        is_lost
    }

    /// Sets or removes a key's record without merging.
    pub(crate) fn replace(&mut self, id: KeyspaceId, hashed: HashedKey<'_>, new: Option<Held<'_>>) {
        let old = self.unchecked(id, hashed).filter(|old| Some(old.version()) == new.map(Held::version));
        let (chain, checkpoint) =
            (&old.map(|old| old.chain.to_vec()).unwrap_or_default(), self.changes.checkpoint);
        let new = new.map(|new| Held { chain, ..Held::new(new.record, new.residency, checkpoint) });
        let keyspace = self.keyspaces.or_new(id, self.config);
        keyspace.remove(hashed);
        match new {
            Some(new) => {
                let bucket = keyspace.bucket_of(hashed.token.partition());
                let applied = keyspace.apply(bucket, hashed, new, &mut self.changes);
                assert!(applied.is_ok(), "a key without a record needs no value");
            }
            None => self.changes.remove(id, hashed),
        }
        self.separate_displaced(id);
        if let Some(journal) = &mut self.journal {
            journal.push(id, hashed);
        }
        if !new.is_some_and(Held::is_cold) {
            self.damage.on_changed(id, hashed);
        }
    }

    pub(crate) fn note_lost(&mut self, FetchedValues { bucket, values, .. }: &FetchedValues) {
        for (wanted, value) in values {
            let is_current = |held: Held<'_>| held.is_cold() && held.checkpoint == wanted.checkpoint;
            if (value.is_ok() && self.damage.lost.is_empty())
                || !self.unchecked(bucket.keyspace, wanted.hashed()).is_some_and(is_current)
            {
                continue;
            }
            match value {
                Ok(_) => self.damage.on_changed(bucket.keyspace, wanted.hashed()),
                Err(why) => self.damage.add_lost(bucket.keyspace, wanted.hashed(), *why),
            }
        }
    }

    /// Continues to rewrite the damaged buckets, and retries the fetches of writes. Call it a few times a second.
    pub fn check_damage(&mut self) {
        self.fetches.resume();
        let mut lost = std::mem::take(&mut self.damage.lost);
        // Purged, dropped or truncated since.
        lost.retain(|lost, _| self.unchecked(lost.keyspace, lost.hashed()).is_some_and(Held::is_cold));
        self.damage.lost = lost;
        let mut damaged = self.runs.damaged_buckets();
        self.damage.rewrites.retain(|bucket, _| damaged.contains(bucket));
        damaged.retain(|bucket| {
            bucket.partition.shard(self.config.shards) == self.config.shard
                && self.is_loaded(bucket.partition)
                && !matches!(self.damage.rewrites.get(bucket), Some((_, Rewrite::EndsIn(_))))
        });
        let (later, earlier): (Vec<_>, Vec<_>) =
            damaged.into_iter().partition(|bucket| Some(*bucket) > self.damage.last);
        self.damage.next = later.into_iter().chain(earlier).take(BUCKETS_MAX).collect();
        self.rewrite_next();
    }

    fn rewrite_next(&mut self) {
        if !self.damage.is_fetching
            && !self.needs_checkpoint()
            && let Some(bucket) = self.damage.next.pop_front()
        {
            let begun = (self.runs.checkpoint(), Rewrite::Continues(PageStart::First));
            self.damage.rewrites.entry(bucket).or_insert(begun);
            self.fetch_part(bucket);
        }
    }

    /// The bounds of the next part of a rewrite, if it has one.
    fn next_part(&self, bucket: BucketId) -> Option<Bounds<'_>> {
        let (_, Rewrite::Continues(start)) = self.damage.rewrites.get(&bucket)? else { return None };
        Some(Bounds::new(start.as_deref(), PART_SLICES * self.keyspaces.slicing.records(), PART_BYTES_MAX))
    }

    fn fetch_part(&mut self, bucket @ BucketId { keyspace, partition }: BucketId) {
        let Some(bounds) = self.next_part(bucket) else { return };
        let wanted = self.available_values(keyspace).wanted(&self.ordered(keyspace, partition, bounds).0);
        (self.damage.is_fetching, self.damage.last) = (true, Some(bucket));
        self.fetch_values(keyspace, partition, wanted, Purpose::Rewrite);
    }

    /// The cold values of the next part are in memory. If one is missing, a later attempt fetches them again.
    pub(crate) fn rewrite_part(&mut self, bucket @ BucketId { keyspace, partition }: BucketId) {
        self.damage.is_fetching = false;
        // Truncated records are not written again, so their votes must be separate first.
        if self.has_hidden_votes(keyspace) {
            return;
        }
        let Some(bounds) = self.next_part(bucket) else { return };
        let mut available = self.available_values(keyspace);
        let copy = |(hashed, held): (HashedKey<'_>, Held<'_>)| {
            let fetched = if held.is_cold() { Some(available.value(hashed, held)?) } else { None };
            let held = match &fetched {
                Some(Ok(value)) => held.with(value, Residency::Cached),
                Some(Err(Unreadable::Io)) => return None,
                Some(Err(Unreadable::Corrupt)) | None => held,
            };
            let record = self.record_of(keyspace, held).unwrap_or_else(|| held.record.to_record());
            let residency = if held.is_cached() { Residency::Cached } else { held.residency };
            Some((hashed.token, Bytes::copy_from_slice(hashed.key), record, residency))
        };
        let (found, is_last) = self.ordered(keyspace, partition, bounds);
        let Some(records) = found.into_iter().map(copy).collect::<Option<Vec<_>>>() else { return };
        if is_last && bounds.start == PageStart::First {
            self.changes.raise_floor(bucket);
        }
        self.write_marks(bucket);
        for (token, key, record, residency) in &records {
            let hashed = HashedKey { token: *token, key };
            self.replace(keyspace, hashed, Some(Held::new(record.view(), *residency, 0)));
        }
        let next = match records.last().filter(|_| !is_last) {
            Some((_, key, ..)) => Rewrite::Continues(PageStart::After(key.clone())),
            None => Rewrite::EndsIn(self.changes.checkpoint),
        };
        self.damage.rewrites.entry(bucket).and_modify(|(_, rewrite)| *rewrite = next);
        // Writes of clients would wait if the changes reached their limit.
        let bytes = self.changes.bytes();
        if bytes < CHANGES_BYTES_MAX.min(self.limits().changes_bytes_max / 2)
            && !self.exceeds_disk_room(2 * bytes)
        {
            if is_last {
                self.rewrite_next();
            } else {
                self.fetch_part(bucket);
            }
        }
    }
}
