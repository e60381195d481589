//! The records of one shard: keyspaces of partition buckets, all under one owner, without locks.
//!
//! Invariants:
//! - a shard holds exactly the partitions p with p mod `shards` = `shard`; any other is a bug in the router and
//!   stops the process rather than misplace data;
//! - applying is commutative, associative and idempotent ([`quorate_types::Record::merge`]); nothing here looks at a clock;
//! - a keyspace exists from its first record on, whether the configuration names it or not, and until it is forgotten.
//!
//! Source: DeCandia et al., Dynamo (SOSP 2007) §6.2, strategy 3: fixed equal partitions.

mod keyspaces;
pub(crate) mod votes;

use std::sync::Arc;

use bytes::Bytes;
use quorate_types::intent::Intent;
use quorate_types::{
    BucketId, KeyspaceId, Merge, PARTITIONS, PageStart, PartitionId, Record, RecordRef, Timestamp, Token,
    TruncationMark, mutant,
};

use self::keyspaces::Keyspaces;
use crate::bucket::{Bucket, HashedKey};
use crate::cache::{Cache, Heat};
use crate::changes::Changes;
use crate::counts::Totals;
use crate::damage::DamageState;
use crate::digest::{BucketDigest, record_digest};
use crate::disk::{Runs, Starts};
use crate::fetch::{Fetches, Purpose, Unreadable, Wanted};
use crate::held::{Held, Residency};
use crate::journal::Journal;
use crate::keyspace::Keyspace;
use crate::loading::Loading;
use crate::order::Bounds;
use crate::prefetch;
use crate::slab::Slab;
use crate::unpublished::Unpublished;

/// The result of a store call: immediate from memory, or deferred until a value is read from disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access<T> {
    /// The answer.
    Ready(T),
    /// A value is on disk. Call again after the [`Fetched`](crate::Fetched) with this ticket.
    Pending(Ticket),
}

impl<T> Access<T> {
    /// The answer, if it is there.
    pub fn ready(self) -> Option<T> {
        match self {
            Access::Ready(answer) => Some(answer),
            Access::Pending(_) => None,
        }
    }

    /// The same with `change` applied to the answer.
    #[inline]
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Access<U> {
        match self {
            Access::Ready(answer) => Access::Ready(change(answer)),
            Access::Pending(ticket) => Access::Pending(ticket),
        }
    }
}

/// Identifies a deferred result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The ticket of calls that fetch nothing.
const NO_FETCH: Ticket = Ticket(0);

/// Which part of the ring a [`Store`] holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreConfig {
    /// Seed of the cluster's token hash.
    pub hash_seed: u64,
    /// This shard's number, below `shards`.
    pub shard: usize,
    /// Shards of this replica, 1 at least.
    pub shards: usize,
}

/// A range of one partition in (token, key) order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Keys with their records, tombstones and expired ones included.
    pub entries: Vec<(Bytes, Record)>,
    /// Whether the partition ends here.
    pub done: bool,
}

/// The records of one shard.
pub struct Store {
    pub(crate) config: StoreConfig,
    pub(crate) keyspaces: Keyspaces,
    pub(crate) newest: Timestamp,
    pub(crate) unfinished_applied: u64,
    pub(crate) runs: Runs,
    pub(crate) changes: Changes,
    pub(crate) unpublished: Unpublished,
    pub(crate) cache: Cache,
    pub(crate) fetches: Fetches,
    pub(crate) loading: Loading,
    pub(crate) damage: DamageState,
    pub(crate) journal: Option<Journal>,
    pub(crate) starts: Arc<Starts>,
}

impl Store {
    /// An empty store for the partitions of `config`, which keeps everything in memory.
    pub fn new(config: StoreConfig) -> Store {
        let StoreConfig { shard, shards, .. } = config;
        assert!(shard < shards && shards <= PARTITIONS, "shard {shard} of {shards}");
        Store {
            config,
            keyspaces: Keyspaces::default(),
            newest: Timestamp(0),
            unfinished_applied: 0,
            runs: Runs::default(),
            changes: Changes::default(),
            unpublished: Unpublished::default(),
            cache: Cache::default(),
            fetches: Fetches::default(),
            loading: Loading::default(),
            damage: DamageState::default(),
            journal: None,
            starts: Arc::default(),
        }
    }

    /// Its configuration.
    pub fn config(&self) -> StoreConfig {
        self.config
    }

    /// The keys that have changed. The store lists them only while its owner has put a journal here.
    pub fn journal_mut(&mut self) -> &mut Option<Journal> {
        &mut self.journal
    }

    /// Merges `incoming` into `key`'s record; `token` is the key's.
    ///
    /// Copies the record into the slab. Allocates once in thousands of calls, and for each large record.
    ///
    /// [`Access::Pending`], with nothing applied, only if a cold value stays and its expiry changes, or siblings are merged with it.
    /// After an I/O error it stays pending for up to 20 calls of [`Store::check_damage`]; then the value counts as lost. Lost siblings
    /// stay unchanged.
    #[inline]
    pub fn apply(
        &mut self,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
        incoming: &Record,
    ) -> Access<Merge> {
        self.apply_view(keyspace, token, key, incoming.view())
    }

    /// [`Store::apply`] for a borrowed record.
    pub fn apply_view(
        &mut self,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
        incoming: RecordRef<'_>,
    ) -> Access<Merge> {
        self.try_apply(keyspace, token, key, incoming).map(|merge| merge.unwrap_or(Merge::Unchanged))
    }

    /// [`Store::apply_view`] with an error if nothing was applied because the siblings of the key can't be read.
    pub fn try_apply(
        &mut self,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
        incoming: RecordRef<'_>,
    ) -> Access<Result<Merge, Unreadable>> {
        let hashed = HashedKey { token, key };
        match self.merge(keyspace, hashed, incoming, Residency::Cached, &[]) {
            Some(merge) => Access::Ready(Ok(merge)),
            None => self.merge_with_value(keyspace, hashed, incoming),
        }
    }

    /// `None`: it needs the value of a cold record. Only votes arrive pinned. `chain` is that of a vote to embed, or empty.
    #[inline]
    fn merge(
        &mut self,
        id: KeyspaceId,
        hashed: HashedKey<'_>,
        record: RecordRef<'_>,
        residency: Residency,
        chain: &[u8],
    ) -> Option<Merge> {
        let slot = self.slot(hashed.token.partition());
        debug_assert_eq!(
            hashed.token,
            Token::of(hashed.key, self.config.hash_seed),
            "the token of another key"
        );
        self.newest = self.newest.max(record.newest().timestamp);
        let incoming =
            Held { record, residency, heat: Heat::default(), checkpoint: self.changes.checkpoint, chain };
        let keyspace = self.keyspaces.or_new(id, self.config);
        keyspace.keeps_digests &= residency != Residency::Pinned;
        let merge = keyspace.apply(slot, hashed, incoming, &mut self.changes);
        if !keyspace.displaced.0.is_empty() {
            self.separate_displaced(id);
        }
        let merge = merge.ok()?;
        if merge == Merge::Changed {
            self.unfinished_applied +=
                u64::from(record.expiry.is_unfinished() || record.value.is_some_and(Intent::marks));
            self.damage.on_changed(id, hashed);
            if let Some(journal) = &mut self.journal {
                journal.push(id, hashed);
            }
        }
        Some(merge)
    }

    #[cold]
    fn merge_with_value(
        &mut self,
        id: KeyspaceId,
        hashed: HashedKey<'_>,
        incoming: RecordRef<'_>,
    ) -> Access<Result<Merge, Unreadable>> {
        let held = self.unchecked(id, hashed).expect("the merge found a cold record");
        let has_siblings = held.has_siblings();
        mutant!(cold::MergeDropsColdSiblings if has_siblings => {
            self.replace(id, hashed, None);
            return self.try_apply(id, hashed.token, hashed.key, incoming);
        });
        let (wanted, stub) = (Wanted::of(hashed, held), held.stub());
        let mut lost = held.with(&stub, Residency::Cold);
        lost.record.expiry = incoming.expiry;
        let (partition, fetched) = (hashed.token.partition(), self.available_values(id).value(hashed, held));
        let is_retry = fetched == Some(Err(Unreadable::Io)) && self.fetches.may_retry();
        let Some(fetched) = fetched.filter(|_| !is_retry) else {
            let ticket = self.fetch_values(id, partition, vec![wanted], Purpose::Once);
            if is_retry {
                self.fetches.delay_last();
            }
            return Access::Pending(ticket);
        };
        self.fetches.retries = 0;
        match fetched {
            Ok(value) => self.admit(id, hashed, wanted.hash, &value),
            Err(why) if has_siblings => return Access::Ready(Err(why)),
            Err(_) if !incoming.kind().merges_by_version() => self.replace(id, hashed, None),
            Err(_) => {
                self.replace(id, hashed, Some(lost));
                return Access::Ready(Ok(Merge::Changed));
            }
        }
        self.try_apply(id, hashed.token, hashed.key, incoming)
    }

    /// Deletes all records of `keyspace` up to `mark`, including those that arrive later. Idempotent. O(1): records are
    /// hidden at once and freed by [`Store::sweep`].
    ///
    /// From then on each key that holds nothing newer reads as a tombstone of the mark's version; pages leave it out.
    pub fn truncate(&mut self, keyspace: KeyspaceId, mark: TruncationMark) -> Merge {
        self.newest = self.newest.max(mark.0);
        self.keyspace(keyspace).truncate(mark)
    }

    /// Frees all records and votes of a bucket and forgets its seal; returns the number of records. O(records).
    pub fn drop_bucket(&mut self, bucket: BucketId) -> usize {
        self.drop_part(bucket, usize::MAX).0
    }

    /// The same for about `records_max`. Also returns whether that was all; if not, repeat it before any write to the bucket.
    pub fn drop_part(
        &mut self,
        BucketId { keyspace, partition }: BucketId,
        records_max: usize,
    ) -> (usize, bool) {
        let slot = self.slot(partition);
        let mut clear = |id| {
            let Some(keyspace) = self.keyspaces.get_mut(&id) else { return (0, true) };
            let (dropped, is_done) = keyspace.clear(slot, records_max);
            // Until then the runs keep all records, and the log has the drop.
            if is_done {
                self.changes.raise_floor(BucketId { keyspace: id, partition });
            }
            (dropped, is_done)
        };
        let (_, are_votes_gone) = clear(keyspace.for_votes());
        let result = if are_votes_gone { clear(keyspace) } else { (0, false) };
        self.separate_displaced(keyspace);
        result
    }

    /// Frees what is left of a dropped keyspace, of its votes and of its copies for stand-ins, if all their buckets are dropped.
    ///
    /// Only a truncation stays: the runs may have records that it hides, and peers would send it again.
    pub fn forget_keyspace(&mut self, keyspace: KeyspaceId) {
        let ids = [keyspace, keyspace.for_votes(), keyspace.for_stand_ins()];
        if self.is_loading() || !ids.iter().filter_map(|id| self.keyspaces.get(id)).all(Keyspace::is_unused) {
            return;
        }
        for id in ids {
            if let Some(mark) = self.keyspaces.remove(id).and_then(|forgotten| forgotten.mark) {
                let kept = self.keyspace(id);
                let _: Merge = kept.truncate(mark);
                kept.sweep(usize::MAX);
            }
        }
    }

    /// The keyspaces that were truncated, each with its last mark. O(keyspaces).
    pub fn truncations(&self) -> impl Iterator<Item = (KeyspaceId, TruncationMark)> {
        self.keyspaces.iter().filter_map(|(&id, keyspace)| Some((id, keyspace.mark?)))
    }

    /// Frees records that a truncation has hidden, until about `records_max` were looked at (one slice of a bucket at least);
    /// whether more may be left.
    ///
    /// About 0.2 µs per record. Until it is done, [`Store::stats`] omits the surviving records of unswept buckets after a
    /// truncation, and includes their hidden records after an eviction.
    pub fn sweep(&mut self, records_max: usize) -> bool {
        // Each keyspace gets a part, so that a cache does not wait for the sweep of a large truncation.
        let sweeping =
            self.keyspaces.iter().filter(|(id, it)| it.is_sweeping() && !self.is_sweep_paused(**id));
        let sweeping: Vec<KeyspaceId> = sweeping.map(|(id, _)| *id).collect();
        for &id in &sweeping {
            self.keyspace(id).sweep(records_max.div_ceil(sweeping.len()));
            self.separate_displaced(id);
        }
        self.is_sweeping()
    }

    /// Whether [`Store::sweep`] may have something to free.
    pub fn is_sweeping(&self) -> bool {
        self.keyspaces.values().any(Keyspace::is_sweeping)
    }

    pub(crate) fn keyspace(&mut self, keyspace: KeyspaceId) -> &mut Keyspace {
        self.keyspaces.or_new(keyspace, self.config)
    }

    /// The newest stamp that was ever merged into this store, of any key; recovery merges what was durable.
    pub fn newest(&self) -> Timestamp {
        self.newest
    }

    /// A stamp that no record or truncation of a loaded bucket exceeds. It reads no record, so it spares most writes a lookup.
    #[inline]
    pub fn newest_in(&self, BucketId { keyspace, partition }: BucketId) -> Timestamp {
        let keyspace = self.keyspaces.get(&keyspace);
        keyspace.map_or(Timestamp(0), |keyspace| keyspace.newest_in(keyspace.bucket_of(partition)))
    }

    /// [`Store::newest`] of one keyspace.
    #[inline]
    pub fn newest_of(&self, keyspace: KeyspaceId) -> Timestamp {
        self.keyspaces.get(&keyspace).map_or(Timestamp(0), |keyspace| keyspace.newest)
    }

    /// Prefetches the records at `places` into the CPU cache; changes nothing.
    ///
    /// The cache misses of a lookup cost more than the rest of an apply. Useful for a handful to 32 keys.
    pub fn read_ahead(&self, places: impl Iterator<Item = (KeyspaceId, Token)> + Clone) {
        // A peer may name any key, also one of another shard or of a partition that is still loading.
        let StoreConfig { shard, shards, .. } = self.config;
        let is_here = |at: PartitionId| at.shard(shards) == shard && !self.loading.contains(at);
        let places = places.filter(|(_, token)| is_here(token.partition()));
        let lookups = places.filter_map(|(keyspace, token)| {
            let (bucket, records) = self.bucket(keyspace, token.partition())?;
            Some((bucket, token, records))
        });
        prefetch::records(&prefetch::tables(lookups));
    }

    /// [`Store::read_ahead`] for records that will be written.
    pub fn prefetch_for_writes(&self, places: impl Iterator<Item = (KeyspaceId, Token)>) {
        let lookups = places.filter_map(|(id, token)| Some(self.keyspaces.get(&id)?.lookup_for_write(token)));
        prefetch::records(&prefetch::tables(lookups));
    }

    /// `key`'s record, even if it is a tombstone or expired. A small value is copied, and a large one is shared.
    ///
    /// A value on disk is [`Access::Pending`] and is not fetched: [`Store::get`] does that.
    #[inline]
    pub fn read(&self, keyspace: KeyspaceId, token: Token, key: &[u8]) -> Access<Option<Record>> {
        let Some(held) = self.held(keyspace, token, key) else { return Access::Ready(None) };
        if let Some(value) = held.large_value()
            && let Some(large) = self.owner_of(value, keyspace, HashedKey { token, key })
        {
            return Access::Ready(Some(large.share(held)));
        }
        self.record_of(keyspace, held).map_or(Access::Pending(NO_FETCH), |record| Access::Ready(Some(record)))
    }

    /// [`Store::read`] with an empty value in place of the real one, which may be on disk. Only siblings and intents are read as usual.
    pub fn read_without_value(
        &self,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
    ) -> Access<Option<Record>> {
        match self.held(keyspace, token, key).map(Held::without_value) {
            Some(None) => self.read(keyspace, token, key),
            record => Access::Ready(record.flatten()),
        }
    }

    /// [`Store::read`] without a copy. A compressed value is [`Access::Pending`] too.
    pub fn view(&self, keyspace: KeyspaceId, token: Token, key: &[u8]) -> Access<Option<RecordRef<'_>>> {
        match self.held(keyspace, token, key) {
            Some(held) if held.resident().is_none() => Access::Pending(NO_FETCH),
            held => Access::Ready(held.map(|held| held.record)),
        }
    }

    /// What is in memory of `key`'s record: its versions and digest always are.
    #[inline]
    pub fn held(&self, keyspace: KeyspaceId, token: Token, key: &[u8]) -> Option<Held<'_>> {
        let slot = self.slot(token.partition());
        self.keyspaces.get(&keyspace)?.read(slot, HashedKey { token, key })
    }

    /// [`Store::held`], also while the partition's log is replayed.
    pub(crate) fn unchecked(&self, keyspace: KeyspaceId, hashed: HashedKey<'_>) -> Option<Held<'_>> {
        let keyspace = self.keyspaces.get(&keyspace)?;
        keyspace.read(keyspace.bucket_of(hashed.token.partition()), hashed)
    }

    /// At most `limit` records from `start` on, in (token, key) order, until keys and values pass
    /// `bytes_max`; one at least unless the partition is done.
    ///
    /// With a value on disk it is [`Access::Pending`], and that is not fetched: [`Store::get_page`] does that.
    pub fn page(
        &self,
        keyspace: KeyspaceId,
        partition: PartitionId,
        start: PageStart<&[u8]>,
        limit: usize,
        bytes_max: usize,
    ) -> Access<Page> {
        let (found, done) = self.ordered(keyspace, partition, Bounds::new(start, limit, bytes_max));
        let entry = |(hashed, held): (HashedKey<'_>, Held<'_>)| {
            Some((Bytes::copy_from_slice(hashed.key), self.record_of(keyspace, held)?))
        };
        let entries: Option<Vec<_>> = found.into_iter().map(entry).collect();
        entries.map_or(Access::Pending(NO_FETCH), |entries| Access::Ready(Page { entries, done }))
    }

    /// The last truncation of `keyspace`.
    pub fn truncation(&self, keyspace: KeyspaceId) -> Option<TruncationMark> {
        self.keyspaces.get(&keyspace)?.mark
    }

    /// How many records a bucket has, tombstones and expired ones included. O(1).
    pub fn records_in(&self, BucketId { keyspace, partition }: BucketId) -> usize {
        self.bucket(keyspace, partition).map_or(0, |(bucket, _)| bucket.len())
    }

    /// The digest of one bucket, kept up to date by every apply. O(1), except for votes, and until the bucket is swept after a truncation or an eviction.
    pub fn digest(&self, keyspace: KeyspaceId, partition: PartitionId) -> BucketDigest {
        let is_of_votes =
            |it: &Keyspace| !it.keeps_digests || it.buckets.embedded(self.slot(partition)).is_some();
        if self.keyspaces.get(&keyspace).is_some_and(is_of_votes) {
            return self.recomputed_digest(keyspace, partition);
        }
        let (bucket, mark) = (self.bucket(keyspace, partition), self.truncation(keyspace));
        bucket.map(|(bucket, records)| bucket.digest(records, mark)).unwrap_or_default()
    }

    /// The same digest, recomputed from the records, for scrubbing.
    pub fn recomputed_digest(&self, keyspace: KeyspaceId, partition: PartitionId) -> BucketDigest {
        let (bucket, mark) = (self.bucket(keyspace, partition), self.truncation(keyspace));
        let mut digest =
            bucket.map(|(bucket, records)| bucket.recomputed_digest(records, mark)).unwrap_or_default();
        for (hashed, vote) in self.embedded_votes(keyspace, HashedKey::before(partition.first_token())) {
            digest.add(record_digest(hashed.key, vote));
        }
        digest
    }

    /// The keyspaces that hold anything, in order of their numbers, with their counts. O(keyspaces).
    pub fn stats(&self) -> impl Iterator<Item = (KeyspaceId, Totals)> {
        self.keyspaces
            .iter()
            .map(|(&id, keyspace)| (id, self.loading.estimate(id).unwrap_or(keyspace.counts.totals)))
    }

    /// The number of values with an expiry, past or future, by keyspace as in [`Store::stats`]. O(keyspaces).
    pub fn expiring(&self) -> impl Iterator<Item = (KeyspaceId, u64)> {
        self.keyspaces.iter().map(|(&id, keyspace)| (id, keyspace.counts.expiring))
    }

    /// The number of values whose keys are reserved in a serial keyspace, by keyspace as in [`Store::stats`]. O(keyspaces).
    pub fn reserved(&self) -> impl Iterator<Item = (KeyspaceId, u64)> {
        self.keyspaces.iter().map(|(&id, keyspace)| (id, keyspace.counts.reserved))
    }

    /// The records of a bucket with their keys, in no order; none while its partition is loaded.
    pub fn records_of(
        &self,
        keyspace: KeyspaceId,
        partition: PartitionId,
    ) -> impl Iterator<Item = (&[u8], Held<'_>)> {
        let keyspace = self.keyspaces.get(&keyspace).filter(|_| !self.loading.contains(partition));
        keyspace
            .into_iter()
            .flat_map(move |it| it.buckets[self.slot(partition)].visible(&it.records, it.mark))
    }

    /// The visible records of a bucket within `bounds`, and whether it ends with them.
    pub(crate) fn ordered(
        &self,
        keyspace: KeyspaceId,
        partition: PartitionId,
        bounds: Bounds<'_>,
    ) -> (Vec<(HashedKey<'_>, Held<'_>)>, bool) {
        let slot = self.slot(partition);
        self.keyspaces.get(&keyspace).map_or((Vec::new(), true), |keyspace| keyspace.ordered(slot, bounds))
    }

    #[inline]
    pub(crate) fn bucket(&self, keyspace: KeyspaceId, partition: PartitionId) -> Option<(&Bucket, &Slab)> {
        let slot = self.slot(partition);
        let keyspace = self.keyspaces.get(&keyspace)?;
        Some((&keyspace.buckets[slot], &keyspace.records))
    }

    #[inline]
    pub(crate) fn slot(&self, partition: PartitionId) -> usize {
        let StoreConfig { shard, shards, .. } = self.config;
        assert_eq!(
            partition.shard(shards),
            shard,
            "partition {partition} is not of shard {shard} of {shards}"
        );
        assert!(!self.loading.contains(partition), "partition {partition} is not loaded yet");
        usize::from(partition.0) / shards
    }
}
