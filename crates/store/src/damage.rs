//! What a store does about damaged runs.
//!
//! A bucket with damage in any run is *rewritten*: all its records go into the next checkpoint, above a floor. A value that can't
//! be read is *lost*: its record stays, so the store never shows an older one, until the owner restores the value from another
//! replica, or the key is written again.
//!
//! Invariant: after an I/O error, a value's run stays until it can be read or replaced. The exception is a write that needs the
//! value, and holds up all later writes: it waits only for some seconds.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_types::{BucketId, KeyspaceId, PageStart, RecordRef, Token, value_hash};

use crate::bucket::HashedKey;
use crate::fetch::{FetchedValues, Purpose, Unreadable};
use crate::held::{Held, Residency};
use crate::memory::Store;
use crate::order::Bounds;

/// Most lost values that are listed; others are found again when they are read.
const LOST_MAX: usize = 65_536;
const ALL: Bounds<'_> =
    Bounds { start: PageStart::First, prefix: &[], limit: usize::MAX, bytes_max: usize::MAX };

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
    fn hashed(&self) -> HashedKey<'_> {
        HashedKey { token: self.token, key: &self.key }
    }
}

#[derive(Debug, Default)]
pub(crate) struct DamageState {
    lost: BTreeMap<LostValue, Unreadable>,
    /// Rewritten buckets, each with the checkpoint that has its floor.
    rewritten: BTreeMap<BucketId, u64>,
    is_fetching: bool,
    /// The bucket whose rewrite was tried last.
    last: Option<BucketId>,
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
        let new = new.map(|new| Held::new(new.record, new.residency, self.changes.checkpoint));
        let keyspace = self.keyspace(id);
        keyspace.remove(hashed);
        keyspace.insert(hashed.token.partition(), new.map(|new| (hashed, new)).into_iter());
        match new {
            Some(new) => self.changes.put(id, hashed, new),
            None => self.changes.remove(id, hashed),
        }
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

    /// Begins to rewrite one damaged bucket, if there is one, and retries the fetches of writes. Call it a few times a second.
    pub fn check_damage(&mut self) {
        self.fetches.resume();
        let mut lost = std::mem::take(&mut self.damage.lost);
        // Purged, dropped or truncated since.
        lost.retain(|lost, _| self.unchecked(lost.keyspace, lost.hashed()).is_some_and(Held::is_cold));
        self.damage.lost = lost;
        let published = self.runs.checkpoint();
        self.damage.rewritten.retain(|_, checkpoint| *checkpoint > published);
        let mut damaged = self.runs.damaged_buckets();
        damaged.retain(|bucket| {
            bucket.partition.shard(self.config.shards) == self.config.shard
                && self.is_loaded(bucket.partition)
                && !self.damage.rewritten.contains_key(bucket)
        });
        let next = damaged.iter().find(|bucket| Some(**bucket) > self.damage.last).or(damaged.first());
        let Some(&bucket) = next.filter(|_| !self.damage.is_fetching) else { return };
        let wanted = self
            .available_values(bucket.keyspace)
            .wanted(&self.ordered(bucket.keyspace, bucket.partition, ALL).0);
        (self.damage.is_fetching, self.damage.last) = (true, Some(bucket));
        self.fetch_values(bucket.keyspace, bucket.partition, wanted, Purpose::Rewrite);
    }

    /// The cold values of a damaged bucket are in memory. If one is missing, a later attempt fetches them again.
    pub(crate) fn finish_rewrite(&mut self, bucket: BucketId) {
        self.damage.is_fetching = false;
        let BucketId { keyspace, partition } = bucket;
        let slot = self.slot(partition);
        self.keyspace(keyspace).sweep_bucket(slot);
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
            Some((hashed.token, hashed.key.to_vec(), record, residency))
        };
        let records = self.ordered(keyspace, partition, ALL).0.into_iter().map(copy);
        let Some(records) = records.collect::<Option<Vec<_>>>() else { return };
        self.changes.raise_floor(bucket);
        self.write_marks(bucket);
        for (token, key, record, residency) in &records {
            let hashed = HashedKey { token: *token, key };
            self.replace(keyspace, hashed, Some(Held::new(record.view(), *residency, 0)));
        }
        self.damage.rewritten.insert(bucket, self.changes.checkpoint);
    }
}
