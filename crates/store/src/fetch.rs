//! Reads of values that are not in memory. The store asks for them, and its owner carries them out in any thread.
//!
//! A shard must not wait for the disk, so a `get` of an evicted value returns a ticket, and the caller repeats the call when the
//! fetch is done. If the key was overwritten in between, the second call finds the new record and ignores the fetched value.
//!
//! ```text
//! get ─► Pending(ticket)     take_fetches ─► Fetch::run ─► Fetched
//!                                            on_fetched(Fetched) ─► get again ─► Ready     release_fetched
//! ```
//!
//! Invariants:
//! - a call is repeated on the state after the fetch, so its answer is never older than the moment at which it is given;
//! - fetched values stay in memory until [`Store::release_fetched`], however little memory there is;
//! - a value is used only if it has the hash that the record names.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_types::{BucketId, KeyspaceId, PageStart, PartitionId, Record, RecordRef, Token, rarely};

use crate::bucket::HashedKey;
use crate::cache::Heat;
use crate::damage::LostValue;
use crate::disk::{Runs, ValueReader};
use crate::error::DiskError;
use crate::held::{self, Held, Residency};
use crate::loading::{Loaded, PartitionReader};
use crate::memory::{Access, Page, Store, Ticket};
use crate::order::Bounds;

/// Most bytes of values on their way from the disk; further fetches wait.
const IN_FLIGHT_BYTES_MAX: usize = 8 << 20;
/// With little memory the limit is this part of the memory for keys, but at least [`IN_FLIGHT_BYTES_MIN`].
const IN_FLIGHT_PART: usize = 32;
const IN_FLIGHT_BYTES_MIN: usize = 256 << 10;
/// What a fetch counts as at least.
const FETCH_BYTES_MIN: usize = 4 << 10;
/// How often a write that needs a value waits for the next [`Store::check_damage`] after an I/O error.
const RETRIES_MAX: u32 = 20;

/// Why a value can't be read from its run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// Its bytes are corrupt.
    Corrupt,
    /// The disk reports an error, which may pass.
    Io,
}

/// A value that is to be read from a run.
#[derive(Clone, Debug)]
pub(crate) struct Wanted {
    pub token: Token,
    pub key: Bytes,
    pub checkpoint: u64,
    pub hash: u64,
    bytes: usize,
}

impl Wanted {
    pub fn of(HashedKey { token, key }: HashedKey<'_>, held: Held<'_>) -> Wanted {
        Wanted::new(token, Bytes::copy_from_slice(key), held)
    }

    fn new(token: Token, key: Bytes, held: Held<'_>) -> Wanted {
        let (hash, bytes) = (held.value_hash().unwrap_or_default(), held.value_bytes());
        Wanted { token, key, checkpoint: held.checkpoint, hash, bytes }
    }

    pub fn hashed(&self) -> HashedKey<'_> {
        HashedKey { token: self.token, key: &self.key }
    }
}

pub(crate) fn joined<'a>(keys: impl Iterator<Item = &'a [u8]>) -> Bytes {
    let mut all = Vec::new();
    keys.for_each(|key| all.extend_from_slice(key));
    all.into()
}

/// What fetched values are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A read of one key: the value is cached.
    Read,
    /// A page or a merge: it is not.
    Once,
    /// The rewrite of a damaged bucket.
    Rewrite,
}

#[derive(Clone, Debug)]
pub(crate) enum Job {
    /// Reads values in (token, key) order. Those of a range may go on in later buckets of the keyspace.
    Values { bucket: BucketId, wanted: Vec<Wanted>, purpose: Purpose },
    /// Reads the next part of a partition.
    Partition(Box<PartitionReader>),
}

/// A read from disk that a store waits for.
#[derive(Debug)]
pub struct Fetch {
    ticket: Ticket,
    bytes: usize,
    runs: Runs,
    job: Job,
}

/// The result of a [`Fetch`], for [`Store::on_fetched`].
#[derive(Clone, Debug)]
pub struct Fetched {
    ticket: Ticket,
    bytes: usize,
    result: Outcome,
}

#[derive(Clone, Debug)]
enum Outcome {
    Values(FetchedValues),
    Partition(Result<Loaded, DiskError>),
}

type FetchedValue = (Wanted, Result<Bytes, Unreadable>);

#[derive(Clone, Debug)]
pub(crate) struct FetchedValues {
    pub bucket: BucketId,
    pub values: Vec<FetchedValue>,
    purpose: Purpose,
}

impl Fetch {
    /// About the memory that its result takes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reads from disk. Blocking. Damage is noted in its run: see [`Runs::take_damage`].
    pub fn run(self) -> Fetched {
        let Fetch { ticket, bytes, runs, job } = self;
        let result = match job {
            Job::Values { bucket, wanted, purpose } => {
                let mut values = Vec::with_capacity(wanted.len());
                for same in wanted.chunk_by(|a, b| a.token.partition() == b.token.partition()) {
                    let bucket = BucketId { partition: same[0].token.partition(), ..bucket };
                    let mut reader = ValueReader::new(&runs, bucket, same.len());
                    values.extend(same.iter().map(|it| reader.read(it.hashed(), it.checkpoint, it.hash)));
                }
                let values = wanted.into_iter().zip(values).collect();
                Outcome::Values(FetchedValues { bucket, values, purpose })
            }
            Job::Partition(reader) => Outcome::Partition(reader.read()),
        };
        Fetched { ticket, bytes, result }
    }
}

impl Fetched {
    /// The ticket of the call that waits for it.
    pub fn ticket(&self) -> Ticket {
        self.ticket
    }

    /// Why a partition can't be loaded. Its keys are unknown, so the store can't go on.
    pub fn failure(&self) -> Option<&DiskError> {
        if let Outcome::Partition(Err(failure)) = &self.result { Some(failure) } else { None }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Fetches {
    queued: VecDeque<Fetch>,
    /// Failed fetches, which are tried again after [`Fetches::resume`].
    delayed: Vec<Fetch>,
    /// The number of retries since a write last stopped waiting for a value.
    pub retries: u32,
    in_flight_bytes: usize,
    last_ticket: u64,
    /// Between [`Store::on_fetched`] and [`Store::release_fetched`].
    available: Option<FetchedValues>,
}

impl Fetches {
    /// Whether a write should wait for another attempt to read its value.
    pub fn may_retry(&self) -> bool {
        self.retries < RETRIES_MAX
    }

    /// Makes the last fetch a retry, which waits for [`Fetches::resume`].
    pub fn delay_last(&mut self) {
        self.retries += 1;
        self.delayed.extend(self.queued.pop_back());
    }

    pub fn resume(&mut self) {
        self.queued.extend(self.delayed.drain(..));
    }
}

/// The values of a keyspace's cold records that are in memory: those of the last fetch, and those that no run has yet.
pub(crate) struct AvailableValues<'a> {
    store: &'a Store,
    keyspace: KeyspaceId,
    /// Without those before the last key that was asked for: the next key is usually the first.
    fetched: &'a [FetchedValue],
}

impl<'a> AvailableValues<'a> {
    /// The value of a cold record. Ask in the order of the keys.
    #[inline]
    pub fn value(&mut self, hashed: HashedKey<'_>, held: Held<'_>) -> Option<Result<Bytes, Unreadable>> {
        if let Some(value) = self.unpublished(hashed, held) {
            return Some(Ok(Bytes::copy_from_slice(value)));
        }
        if self.fetched.first()?.0.hashed() != hashed {
            let at = self.fetched.binary_search_by(|(it, _)| it.hashed().cmp(&hashed)).ok()?;
            self.fetched = &self.fetched[at..];
        }
        let (wanted, value) = self.fetched.split_off_first()?;
        // A failure says nothing about the same value in a later run.
        let is_current = value.is_ok() || wanted.checkpoint == held.checkpoint;
        (is_current && Some(wanted.hash) == held.value_hash()).then(|| value.clone())
    }

    /// The record with its value.
    #[inline]
    pub fn record(&mut self, hashed: HashedKey<'_>, held: Held<'_>) -> Option<Result<Record, Unreadable>> {
        if let Some(record) = self.store.record_of(self.keyspace, held) {
            return Some(Ok(record));
        }
        let with = |value| Record { version: held.version(), value: Some(value), expiry: held.expiry() };
        let record = self.value(hashed, held)?.map(with);
        Some(record.map(|record| self.store.shortened(self.keyspace, record.view()).unwrap_or(record)))
    }

    /// The values of `records` that are only in runs, with one allocation for their keys.
    pub fn wanted(&self, records: &[(HashedKey<'_>, Held<'_>)]) -> Vec<Wanted> {
        let is_in_run = |hashed, held: Held<'_>| held.is_cold() && self.unpublished(hashed, held).is_none();
        let in_runs = || records.iter().filter(|&&(hashed, held)| is_in_run(hashed, held));
        let mut keys = joined(in_runs().map(|(hashed, _)| hashed.key));
        let mut all = Vec::with_capacity(if keys.is_empty() { 0 } else { records.len() });
        all.extend(
            in_runs().map(|&(hashed, held)| Wanted::new(hashed.token, keys.split_to(hashed.key.len()), held)),
        );
        all
    }

    #[inline]
    fn unpublished(&self, hashed: HashedKey<'_>, held: Held<'_>) -> Option<&'a [u8]> {
        self.store.unpublished.value(&self.store.changes, self.keyspace, hashed, held)
    }
}

impl Store {
    /// `key`'s record, even if it is a tombstone or expired. If its value is on disk, it is fetched: call again after
    /// [`Store::on_fetched`].
    pub fn get(
        &mut self,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
    ) -> Access<Result<Option<Record>, Unreadable>> {
        match self.get_cached(keyspace, token, key) {
            Some(record) => Access::Ready(Ok(record)),
            None => self.get_cold(keyspace, HashedKey { token, key }),
        }
    }

    /// The result of [`Store::get`], or `None` if the value is not in memory. Nothing is fetched.
    #[inline]
    pub fn get_cached(&mut self, keyspace: KeyspaceId, token: Token, key: &[u8]) -> Option<Option<Record>> {
        let (bucket, hashed) = (self.slot(token.partition()), HashedKey { token, key });
        let Some(records) = self.keyspaces.get_mut(&keyspace) else { return Some(None) };
        let is_evictable = |held: Held<'_>| held.is_cached() && held.checkpoint <= self.runs.checkpoint();
        if rarely!("store.pending")
            && self.changes.is_recording()
            && records.read(bucket, hashed).is_some_and(is_evictable)
        {
            records.evict(hashed, Heat::default());
        }
        let (slot, stored) = records.buckets[bucket].find(hashed, &records.records).unzip();
        if let Some(slot) = slot.filter(|slot| slot.is_large()) {
            let record = records.read_large(slot)?;
            self.cache.hits += 1;
            return Some(Some(record));
        }
        let Some(held) = records.visible(stored) else { return Some(None) };
        let record = records.compressor.record(held)?;
        self.cache.hits += 1;
        let heat = held.heat.after_read();
        if let Some(slot) = slot.filter(|_| held.is_cached() && heat != held.heat) {
            held::set_heat(records.records.get_mut(slot), heat);
        }
        Some(Some(record))
    }

    fn get_cold(
        &mut self,
        keyspace: KeyspaceId,
        hashed: HashedKey<'_>,
    ) -> Access<Result<Option<Record>, Unreadable>> {
        let held = self.unchecked(keyspace, hashed).expect("it was just found");
        if let Some(record) = self.available_values(keyspace).record(hashed, held) {
            self.cache.hits += u64::from(held.checkpoint > self.runs.checkpoint());
            return Access::Ready(record.map(Some));
        }
        let wanted = vec![Wanted::of(hashed, held)];
        self.cache.misses += 1;
        Access::Pending(self.fetch_values(keyspace, hashed.token.partition(), wanted, Purpose::Read))
    }

    /// Whether a call is being repeated after its fetch.
    pub(crate) fn has_fetched_values(&self) -> bool {
        self.fetches.available.is_some()
    }

    pub(crate) fn available_values(&self, keyspace: KeyspaceId) -> AvailableValues<'_> {
        let fetched = self.fetches.available.as_ref().filter(|it| it.bucket.keyspace == keyspace);
        AvailableValues { store: self, keyspace, fetched: fetched.map_or(&[], |it| &it.values) }
    }

    /// [`Store::page`], with values on disk fetched as by [`Store::get`], but not cached. An error names a key that can't be read.
    pub fn get_page(
        &mut self,
        bucket: BucketId,
        start: PageStart<&[u8]>,
        limit: usize,
        bytes_max: usize,
    ) -> Access<Result<Page, LostValue>> {
        self.get_page_of_scan(bucket, Bounds::new(start, limit, bytes_max))
    }

    /// [`Store::get_page`] of the keys that begin with a prefix. The values of other keys are not read. If thousands of them
    /// come first, the page has only a tombstone with the next of these keys, after which the scan continues.
    pub fn get_page_of_scan(
        &mut self,
        BucketId { keyspace, partition }: BucketId,
        bounds: Bounds<'_>,
    ) -> Access<Result<Page, LostValue>> {
        let (found, done) = self.ordered(keyspace, partition, bounds);
        let (mut entries, mut available) = (Vec::with_capacity(found.len()), self.available_values(keyspace));
        let mut keys = joined(found.iter().map(|(hashed, _)| hashed.key));
        for &(hashed, held) in &found {
            let key = keys.split_to(hashed.key.len());
            match available.record(hashed, held) {
                Some(Ok(record)) => entries.push((key, record)),
                Some(Err(_)) => return Access::Ready(Err(LostValue { keyspace, token: hashed.token, key })),
                // Evicted during the fetch. A shorter page is as good.
                None if self.has_fetched_values() && !entries.is_empty() => {
                    return Access::Ready(Ok(Page { entries, done: false }));
                }
                None => {
                    let wanted = available.wanted(&found);
                    return Access::Pending(self.fetch_values(keyspace, partition, wanted, Purpose::Once));
                }
            }
        }
        Access::Ready(Ok(Page { entries, done }))
    }

    pub(crate) fn fetch_values(
        &mut self,
        keyspace: KeyspaceId,
        partition: PartitionId,
        wanted: Vec<Wanted>,
        purpose: Purpose,
    ) -> Ticket {
        let bytes = wanted.iter().map(|wanted| wanted.bytes).sum();
        self.fetch(Job::Values { bucket: BucketId { keyspace, partition }, wanted, purpose }, bytes)
    }

    pub(crate) fn fetch(&mut self, job: Job, bytes: usize) -> Ticket {
        self.fetches.last_ticket += 1;
        let (ticket, bytes) = (Ticket(self.fetches.last_ticket), bytes.max(FETCH_BYTES_MIN));
        self.fetches.queued.push_back(Fetch { ticket, bytes, runs: self.runs.clone(), job });
        ticket
    }

    /// Appends the reads that should begin now. Call it again when one has ended.
    pub fn take_fetches(&mut self, out: &mut Vec<Fetch>) {
        self.continue_loading();
        let share = self.cache.limits.index_bytes_max / IN_FLIGHT_PART;
        let bytes_max = share.clamp(IN_FLIGHT_BYTES_MIN, IN_FLIGHT_BYTES_MAX);
        let Fetches { queued, in_flight_bytes, .. } = &mut self.fetches;
        while let Some(fetch) = queued.pop_front_if(|_| *in_flight_bytes < bytes_max) {
            *in_flight_bytes += fetch.bytes;
            out.push(fetch);
        }
    }

    /// Takes the result of a fetch. Then repeat the call that got its ticket, and call [`Store::release_fetched`].
    pub fn on_fetched(&mut self, fetched: Fetched) {
        self.release_fetched();
        self.fetches.in_flight_bytes -= fetched.bytes;
        match fetched.result {
            Outcome::Partition(Ok(loaded)) => self.on_loaded(loaded),
            Outcome::Partition(Err(_)) => {}
            Outcome::Values(values) => {
                let (bucket, purpose) = (values.bucket, values.purpose);
                self.note_lost(&values);
                self.fetches.available = Some(values);
                if purpose == Purpose::Rewrite {
                    self.rewrite_part(bucket);
                }
                self.continue_replay(bucket.partition, Some(fetched.ticket));
            }
        }
    }

    /// Caches or frees the values of the last fetch.
    pub fn release_fetched(&mut self) {
        let Some(FetchedValues { bucket, values, purpose: Purpose::Read }) = self.fetches.available.take()
        else {
            return;
        };
        for (wanted, value) in values {
            if let Ok(value) = value {
                self.admit(bucket.keyspace, wanted.hashed(), wanted.hash, &value);
            }
        }
    }

    /// A fetched record without the siblings that the last truncation hides; `None` if it has no such siblings.
    #[inline]
    fn shortened(&self, keyspace: KeyspaceId, record: RecordRef<'_>) -> Option<Record> {
        record.has_siblings().then(|| self.truncation(keyspace)?.over_siblings(record))?
    }

    /// Caches `value` if the key's record is cold and has this hash. If a truncation shortens it, that is a change.
    pub(crate) fn admit(&mut self, keyspace: KeyspaceId, hashed: HashedKey<'_>, hash: u64, value: &[u8]) {
        let is_wanted = |held: &Held<'_>| held.is_cold() && held.value_hash() == Some(hash);
        if self.truncation(keyspace).is_some()
            && let Some(held) = self.unchecked(keyspace, hashed).filter(is_wanted)
            && let Some(left) = self.shortened(keyspace, held.with(value, Residency::Cached).record)
        {
            return self.replace(keyspace, hashed, Some(Held::new(left.view(), Residency::Cached, 0)));
        }
        let Some(keyspace) = self.keyspaces.get_mut(&keyspace) else { return };
        self.cache.wake();
        keyspace.convert(hashed, |held| {
            let heat = self.cache.heat_after_fetch(held.heat);
            is_wanted(&held).then(|| Held { heat, ..held.with(value, Residency::Cached) })
        });
    }

    /// The runs have changed, by a checkpoint or a merge.
    pub fn set_runs(&mut self, runs: Runs) {
        self.unpublished.release(runs.checkpoint());
        self.damage.on_published(&runs);
        self.runs = runs;
        self.cache.wake();
    }

    /// Carries out all fetches in this thread, and loads all partitions. Blocking.
    pub fn finish_fetches(&mut self) -> Result<(), DiskError> {
        let mut fetches = Vec::new();
        loop {
            self.fetches.resume();
            self.take_fetches(&mut fetches);
            if fetches.is_empty() {
                self.release_fetched();
                return Ok(());
            }
            for fetched in fetches.drain(..).map(Fetch::run) {
                if let Some(failure) = fetched.failure() {
                    return Err(failure.clone());
                }
                self.on_fetched(fetched);
            }
        }
    }

    /// `key`'s record, with its value read in this thread if it is on disk. For tools and tests.
    pub fn read_blocking(
        &self,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
    ) -> Result<Option<Record>, Unreadable> {
        let Some(held) = self.held(keyspace, token, key) else { return Ok(None) };
        let hashed = HashedKey { token, key };
        if let Some(record) = self.available_values(keyspace).record(hashed, held) {
            return record.map(Some);
        }
        let mut reader = ValueReader::new(&self.runs, BucketId { keyspace, partition: token.partition() }, 1);
        let value = reader.read(hashed, held.checkpoint, held.value_hash().unwrap_or_default())?;
        Ok(Some(Record { version: held.version(), value: Some(value), expiry: held.expiry() }))
    }
}
