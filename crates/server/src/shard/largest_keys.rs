//! Searches the records of a shard for the largest keys, when an operator asks for them.
//!
//! Invariants:
//! - nothing runs without a request, and no value is read from disk;
//! - a search runs in steps between the other work of the shard, and ends at [`RECORDS_MAX`] or [`DURATION_MAX`];
//! - the next search continues where that one ended, and keeps the keys that it found while they exist. So repeated requests
//!   cover a store of any size.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc;
use std::time::Duration;

use quorate_store::{Held, Store};
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{BucketId, Head, KeyspaceId, Mono, Now, PARTITIONS, PartitionId, Token};
use quorate_wire::{HotKeys, KeyName, LargeKey};

const RECORDS_MAX: u32 = 1 << 20;
const DURATION_MAX: Duration = Duration::from_millis(250);
/// About so many records are examined in one step.
const STEP_RECORDS: u32 = 8_192;
/// The pause after a search for each record that it has examined, so that frequent requests can't occupy the shard.
const PAUSE_PER_RECORD: Duration = Duration::from_micros(2);
/// What an element counts for when a collection in pages is ranked.
const ELEMENT_BYTES: u64 = 64;

/// The bytes of a value, and its elements if it is stored in pages.
type Size = (u64, Option<u64>);

/// The largest keys that the searches of one shard have found, and the search in progress.
#[derive(Debug, Default)]
pub(crate) struct LargestKeys {
    /// In ascending order of size.
    found: BTreeMap<KeyspaceId, BTreeSet<(Size, Vec<u8>)>>,
    /// The index of the next partition among those of the shard.
    cursor: usize,
    /// Where the search continues within that partition, if it has begun it.
    rest: Option<(KeyspaceId, Token)>,
    /// The progress of the current or last search.
    partitions: usize,
    records: u32,
    ends: Mono,
    paused_until: Mono,
    requesters: Vec<mpsc::Sender<HotKeys>>,
}

impl LargestKeys {
    /// Adds a requester. Returns whether it is the first, for which [`LargestKeys::advance`] must be called.
    pub(crate) fn request(&mut self, now: Now, store: &Store, reply: mpsc::Sender<HotKeys>) -> bool {
        self.requesters.push(reply);
        if self.requesters.len() > 1 {
            return false;
        }
        self.refresh(now, store);
        self.ends = now.mono;
        if now.mono >= self.paused_until {
            (self.partitions, self.records, self.ends) = (0, 0, now.mono + DURATION_MAX);
        }
        true
    }

    /// Takes the next step. If the search is over, returns its result and who waits for it.
    pub(crate) fn advance(
        &mut self,
        now: Now,
        store: &Store,
    ) -> Option<(HotKeys, Vec<mpsc::Sender<HotKeys>>)> {
        let (config, step_end) = (store.config(), self.records + STEP_RECORDS);
        let own = PARTITIONS.saturating_sub(config.shard).div_ceil(config.shards);
        let keyspaces: Vec<KeyspaceId> = store.stats().map(|(keyspace, _)| keyspace).collect();
        while self.partitions < own && self.records < RECORDS_MAX && now.mono < self.ends {
            if self.records >= step_end {
                return None;
            }
            let partition = PartitionId((config.shard + self.cursor * config.shards) as u16);
            let (first, from) = self.rest.unwrap_or((KeyspaceId(0), partition.first_token()));
            self.rest = keyspaces.iter().filter(|keyspace| **keyspace >= first).find_map(|&keyspace| {
                let from = if keyspace == first { from } else { partition.first_token() };
                Some((keyspace, self.examine(store, (keyspace, from), step_end, now)?))
            });
            if self.rest.is_none() {
                (self.cursor, self.partitions) = ((self.cursor + 1) % own, self.partitions + 1);
            }
        }
        if now.mono >= self.paused_until {
            self.paused_until = now.mono + PAUSE_PER_RECORD * self.records.saturating_sub(8 * STEP_RECORDS);
        }
        self.refresh(now, store);
        let mut report = HotKeys::default();
        report.unsearched_percent = (100 * (own - self.partitions)).div_ceil(own) as u8;
        for (keyspace, keys) in &self.found {
            let large = |((bytes, elements), key): &(Size, Vec<u8>)| {
                LargeKey::new(KeyName::new(*keyspace, key), *bytes, *elements)
            };
            report.largest.extend(keys.iter().map(large));
        }
        Some((report, std::mem::take(&mut self.requesters)))
    }

    /// Examines a bucket from a token on, until `records` reaches `step_end`. Returns where its rest begins, if any is left.
    fn examine(
        &mut self,
        store: &Store,
        (keyspace, from): (KeyspaceId, Token),
        step_end: u32,
        now: Now,
    ) -> Option<Token> {
        // An empty bucket takes time too.
        self.records += 1;
        let bucket = Some(BucketId { keyspace, partition: from.partition() })
            .filter(|it| store.is_loaded(it.partition))?;
        let (found, records_max) =
            (self.found.entry(keyspace).or_default(), step_end.saturating_sub(self.records));
        let (examined, rest) =
            store.history(bucket)?.changes_from(from, 0, records_max as usize, |key, held| {
                let smallest = found.first().filter(|_| found.len() == HotKeys::PER_KEYSPACE_MAX);
                let Some(size) = size_of_live(held, now) else { return };
                if smallest.is_none_or(|(least, _)| size > *least) && !key.starts_with(&RESERVED_KEY_PREFIX) {
                    found.insert((size, key.to_vec()));
                    if found.len() > HotKeys::PER_KEYSPACE_MAX {
                        found.pop_first();
                    }
                }
            });
        self.records += examined as u32;
        rest
    }

    /// Gives the found keys their current sizes, and forgets those that are gone.
    fn refresh(&mut self, now: Now, store: &Store) {
        self.found.retain(|keyspace, keys| {
            let current = |(_, key): (Size, Vec<u8>)| {
                let held = store.held(*keyspace, Token::of(&key, store.config().hash_seed), &key)?;
                Some((size_of_live(held, now)?, key))
            };
            *keys = std::mem::take(keys).into_iter().filter_map(current).collect();
            !keys.is_empty()
        });
    }
}

/// The size of a value, unless it is deleted or has expired.
fn size_of_live(held: Held<'_>, now: Now) -> Option<Size> {
    let (size, expires_at_ms) = match held.resident().and_then(|record| Head::parse(record.value?)) {
        Some(head) => ((head.len as u64 * ELEMENT_BYTES, Some(head.len as u64)), head.expires_at_ms),
        None => ((held.value_bytes() as u64, None), held.expiry().at_ms),
    };
    (!held.is_tombstone() && expires_at_ms.is_none_or(|at_ms| at_ms > now.wall_ms)).then_some(size)
}
