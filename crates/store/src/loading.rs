//! Loads the partitions from the runs after a start, one by one, so that a node can serve before it has read all its keys.
//!
//! Recovery only sorts the log by partition. If a request needs partition 3,000 while partition 10 is being loaded, 3,000 goes
//! first: its keys are read from the runs, its log entries are replayed on top, and then the request continues.
//!
//! Invariants:
//! - a partition's records, seal and digest are used only when it is loaded;
//! - its entries of the log wait until then, and are replayed in their order;
//! - what concerns a whole keyspace is known from the start: its truncation, its newest stamp and its latest seal.

mod waiting_log;

use std::collections::BTreeMap;

use quorate_types::{BucketId, KeyspaceId, PARTITIONS, PartitionId, RecordRef, Token, crash_point, mutant};

use crate::bucket::HashedKey;
use crate::counts::Totals;
use crate::disk::{Contents, KeyspaceSummary, Runs};
use crate::entry::{Entry, Kind};
use crate::error::DiskError;
use crate::fetch::{Job, Unreadable};
use crate::log::LogEntry;
use crate::memory::{Access, Store, StoreConfig, Ticket};
use waiting_log::{Place, WaitingLog};

/// Partitions that are read at a time without being asked for.
const BACKGROUND_MAX: usize = 4;
/// What a resident record takes beside key and value.
const RECORD_BYTES: u64 = 40;

#[derive(Debug, Default)]
pub(crate) struct Loading {
    /// The state of each partition that is not loaded yet. The list is empty once all are loaded.
    unloaded: Vec<Option<Unloaded>>,
    /// How many are not loaded.
    left: usize,
    /// No partition before this one is [`Phase::Waiting`].
    next: u16,
    reading: usize,
    /// This shard's share of the counts at the last checkpoint.
    estimates: BTreeMap<KeyspaceId, Totals>,
    log: WaitingLog,
}

#[derive(Clone, Copy, Debug, Default)]
struct Unloaded {
    phase: Phase,
    /// The last log entry that waits for this partition.
    last: Option<Place>,
    /// How many of its waiting log entries have been applied.
    replayed: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Waiting,
    Reading,
    /// Its records are in memory; the first entry of the log may wait for a value.
    Replaying(Option<Ticket>),
}

impl Loading {
    #[inline]
    pub fn contains(&self, partition: PartitionId) -> bool {
        self.unloaded.get(usize::from(partition.0)).is_some_and(Option::is_some)
    }

    fn get_mut(&mut self, partition: PartitionId) -> Option<&mut Unloaded> {
        self.unloaded.get_mut(usize::from(partition.0))?.as_mut()
    }

    pub fn partitions(&self) -> Vec<PartitionId> {
        PartitionId::all().take(self.unloaded.len()).filter(|partition| self.contains(*partition)).collect()
    }

    pub fn estimate(&self, keyspace: KeyspaceId) -> Option<Totals> {
        self.estimates.get(&keyspace).copied().filter(|_| self.left > 0)
    }
}

/// The newest entries of a partition.
#[derive(Clone, Debug)]
pub(crate) struct Loaded {
    partition: PartitionId,
    buckets: Vec<LoadedBucket>,
}

#[derive(Clone, Debug)]
struct LoadedBucket {
    keyspace: KeyspaceId,
    bytes: Vec<u8>,
    /// Token and checkpoint of each entry in `bytes`.
    places: Vec<(Token, u64)>,
}

impl Loaded {
    pub fn read(
        runs: &Runs,
        partition: PartitionId,
        keyspaces: &[KeyspaceId],
        contents: Contents,
    ) -> Result<Loaded, DiskError> {
        let mut buckets = Vec::new();
        for &keyspace in keyspaces {
            let sections = runs.read_either(BucketId { keyspace, partition }, .., contents)?;
            let mut entries = sections.newest()?;
            entries.retain(|entry| entry.kind != Kind::Removed);
            mutant!(TombstonesNotInCheckpoint => entries.retain(|entry| entry.held().is_none_or(|held| !held.is_tombstone())));
            let mut bytes = Vec::with_capacity(entries.iter().map(|entry| entry.bytes.len()).sum());
            for entry in &entries {
                bytes.extend_from_slice(entry.bytes);
            }
            let places = entries.iter().map(|entry| (entry.hashed.token, entry.checkpoint)).collect();
            buckets.extend((!bytes.is_empty()).then_some(LoadedBucket { keyspace, bytes, places }));
        }
        Ok(Loaded { partition, buckets })
    }
}

impl LoadedBucket {
    fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let mut rest = &self.bytes[..];
        self.places.iter().map(move |&(token, checkpoint)| {
            let (kind, key, bytes) = Entry::split(&mut rest).expect("it was parsed when it was read");
            Entry { hashed: HashedKey { token, key }, kind, bytes, checkpoint }
        })
    }
}

impl Store {
    /// A store that has what `runs` have, once it is loaded, and records its changes.
    pub(crate) fn over(config: StoreConfig, runs: Runs, keyspaces: &[KeyspaceSummary]) -> Store {
        let mut store = Store::new(config);
        let own = runs.partitions().filter(|partition| partition.shard(config.shards) == config.shard);
        for partition in own {
            store.loading.unloaded.resize(PARTITIONS, None);
            store.loading.unloaded[usize::from(partition.0)] = Some(Unloaded::default());
            store.loading.left += 1;
        }
        for &KeyspaceSummary { id, mark, newest, sealed, totals } in keyspaces {
            let share = |all: u64| (all + (config.shards - 1 - config.shard) as u64) / config.shards as u64;
            let Totals { keys, tombstones, bytes } = totals;
            let totals = Totals { keys: share(keys), tombstones: share(tombstones), bytes: share(bytes) };
            store.loading.estimates.insert(id, totals);
            let keyspace = store.keyspace(id);
            let _ = mark.map(|mark| keyspace.truncate(mark));
            (keyspace.newest, keyspace.sealed) = (newest, sealed);
            store.newest = store.newest.max(newest);
        }
        store.changes.checkpoint = runs.checkpoint() + 1;
        store.runs = runs;
        store
    }

    /// Whether some partitions are not loaded yet. Until then [`Store::stats`] has the counts of the last checkpoint.
    #[inline]
    pub fn is_loading(&self) -> bool {
        self.loading.left > 0
    }

    /// How many partitions are not loaded yet.
    pub fn partitions_loading(&self) -> usize {
        self.loading.left
    }

    /// Whether a partition may be used. Any other call for one that is not loaded panics.
    pub fn is_loaded(&self, partition: PartitionId) -> bool {
        !self.loading.contains(partition)
    }

    /// [`Store::is_loaded`]; if it is not, it is loaded next.
    #[inline]
    pub fn load(&mut self, partition: PartitionId) -> bool {
        !self.is_loading() || self.load_next(partition)
    }

    fn load_next(&mut self, partition: PartitionId) -> bool {
        let Some(unloaded) = self.loading.get_mut(partition) else { return true };
        if unloaded.phase == Phase::Waiting {
            unloaded.phase = Phase::Reading;
            self.loading.reading += 1;
            let bytes = |all: &Totals| all.bytes + (all.keys + all.tombstones) * RECORD_BYTES;
            let all_bytes: u64 = self.loading.estimates.values().map(bytes).sum();
            // If all values fit, the node should not be slower than before its start.
            let fits = all_bytes <= self.cache.limits.bytes_max as u64 / 4 * 3;
            let contents = if fits { Contents::Blocks } else { Contents::Index };
            self.fetch(
                Job::Partition { partition, keyspaces: self.keyspaces.keys().copied().collect(), contents },
                0,
            );
        }
        false
    }

    pub(crate) fn continue_loading(&mut self) {
        while self.is_loading() && self.loading.reading < BACKGROUND_MAX {
            let mut rest = (self.loading.next..PARTITIONS as u16).map(PartitionId);
            let Some(partition) = rest.find(|partition| self.loading.contains(*partition)) else {
                return self.loading.next = PARTITIONS as u16;
            };
            self.loading.next = partition.0 + 1;
            self.load(partition);
        }
    }

    pub(crate) fn on_loaded(&mut self, Loaded { partition, buckets }: &Loaded) {
        self.loading.reading -= 1;
        for loaded in buckets {
            let keyspace = self.keyspace(loaded.keyspace);
            if let Some(first) = loaded.entries().next()
                && let Some(marks) = first.marks()
            {
                let (at, mut horizon) = (keyspace.bucket_of(*partition), first.checkpoint);
                (keyspace.buckets[at].sealed, keyspace.buckets[at].purged) = marks;
                mutant!(watches::FloorLostAtStart => horizon = 0);
                keyspace.horizons.raise(at, horizon);
            }
            let mut lost = Vec::new();
            let entries = loaded
                .entries()
                .inspect(|entry| lost.extend((entry.kind == Kind::Lost).then_some(entry.hashed)));
            keyspace.insert(*partition, entries.filter_map(|entry| Some((entry.hashed, entry.held()?))));
            for hashed in lost {
                self.damage.add_lost(loaded.keyspace, hashed, Unreadable::Corrupt);
            }
        }
        self.cache.wake();
        crash_point!("store.loaded");
        if let Some(unloaded) = self.loading.get_mut(*partition) {
            unloaded.phase = Phase::Replaying(None);
        }
        self.continue_replay(*partition, None);
    }

    /// Replays the log of a partition if it waits for `ticket`.
    pub(crate) fn continue_replay(&mut self, partition: PartitionId, ticket: Option<Ticket>) {
        let at = usize::from(partition.0);
        let is_waiting = |unloaded: &mut Unloaded| unloaded.phase == Phase::Replaying(ticket);
        let Some(Unloaded { last, replayed, .. }) =
            self.loading.unloaded.get_mut(at).and_then(|unloaded| unloaded.take_if(is_waiting))
        else {
            return;
        };
        let log = std::mem::take(&mut self.loading.log);
        for (replayed, entry) in log.entries(last).enumerate().skip(replayed) {
            if let Access::Pending(ticket) = self.apply_entry(entry) {
                self.loading.unloaded[at] =
                    Some(Unloaded { phase: Phase::Replaying(Some(ticket)), last, replayed });
                break;
            }
        }
        self.loading.left -= usize::from(!self.loading.contains(partition));
        self.loading.log = log;
        if !self.is_loading() {
            self.loading = Loading::default();
        }
    }

    /// Replays an entry of the log that concerns `partition`, now or when that is loaded.
    pub(crate) fn replay(
        &mut self,
        partition: PartitionId,
        entry: LogEntry<'_>,
        (kind, payload): (u8, &[u8]),
    ) {
        let Loading { unloaded, log, .. } = &mut self.loading;
        let Some(Some(Unloaded { last, .. })) = unloaded.get_mut(usize::from(partition.0)) else {
            let applied = self.apply_entry(entry);
            return assert_eq!(applied, Access::Ready(()), "a partition without runs has no cold value");
        };
        *last = Some(log.push(*last, kind, payload));
        match entry {
            LogEntry::Mutation { keyspace, record, .. } => self.observe(keyspace, record),
            LogEntry::Vote { keyspace, vote, record, .. } => {
                self.observe(keyspace.for_votes(), vote);
                if let Some(record) = record {
                    self.observe(keyspace, record);
                }
            }
            LogEntry::Seal(mark) | LogEntry::Purge(mark) => {
                let keyspace = self.keyspace(mark.keyspace);
                keyspace.sealed = keyspace.sealed.max(mark.through);
            }
            LogEntry::Drop(_) | LogEntry::ClockCeiling(_) | LogEntry::Truncation { .. } => {}
        }
    }

    fn observe(&mut self, keyspace: KeyspaceId, record: RecordRef<'_>) {
        let newest = record.newest().timestamp;
        self.newest = self.newest.max(newest);
        let keyspace = self.keyspace(keyspace);
        keyspace.newest = keyspace.newest.max(newest);
    }

    /// Applies an entry of the log that concerns a loaded partition or a whole keyspace.
    pub(crate) fn apply_entry(&mut self, entry: LogEntry<'_>) -> Access<()> {
        let seed = self.config.hash_seed;
        match entry {
            LogEntry::Mutation { keyspace, key, record } => {
                if let Access::Pending(ticket) = self.apply_view(keyspace, Token::of(key, seed), key, record)
                {
                    return Access::Pending(ticket);
                }
            }
            LogEntry::Vote { keyspace, key, vote, record } => {
                mutant!(PromiseNotReplayed if record.is_none() => return Access::Ready(()));
                self.apply_vote(keyspace, Token::of(key, seed), key, vote);
                if let Some(record) = record {
                    return self.apply_entry(LogEntry::Mutation { keyspace, key, record });
                }
            }
            LogEntry::Seal(mark) => self.seal(mark.keyspace, mark.partition, mark.through),
            LogEntry::Purge(mark) => drop(self.purge(mark.keyspace, mark.partition, mark.through)),
            LogEntry::Drop(bucket) => drop(self.drop_bucket(bucket)),
            LogEntry::Truncation { keyspace, mark } => drop(self.truncate(keyspace, mark)),
            LogEntry::ClockCeiling(_) => {}
        }
        Access::Ready(())
    }
}
