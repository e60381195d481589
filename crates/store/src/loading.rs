//! Loads the partitions from the runs after a start, one by one, so that a node can serve before it has read all its keys.
//!
//! Recovery only sorts the log by partition. If a request needs partition 3,000 while partition 10 is being loaded, 3,000 goes
//! first: its keys are read from the runs, its log entries are replayed on top, and then the request continues.
//!
//! Invariants:
//! - a partition's records, seal and digest are used only when it is loaded;
//! - its entries of the log wait until then, and are replayed in their order;
//! - few partitions are read at a time, each in parts, so that little is in memory twice and no insertion takes long;
//! - what concerns a whole keyspace is known from the start: its truncation, its newest stamp and its latest seal.

mod reader;
mod waiting_log;

use std::collections::{BTreeMap, VecDeque};

use quorate_types::{KeyspaceId, PARTITIONS, PartitionId, Record, RecordRef, Token, crash_point, mutant};

use crate::bucket::HashedKey;
use crate::counts::Totals;
use crate::disk::{Contents, KeyspaceSummary, Runs};
use crate::entry::Kind;
use crate::fetch::{Job, Unreadable};
use crate::held::Held;
use crate::log::LogEntry;
use crate::memory::{Access, Store, StoreConfig, Ticket};
pub(crate) use reader::{Loaded, PartitionReader};
use waiting_log::{Place, WaitingLog};

/// Partitions that are read at a time. Under writes nearly all are requested at once.
const READING_MAX: usize = 16;
/// The same while none is requested.
const BACKGROUND_MAX: usize = 4;
/// Their indexes take at most this part of the memory for keys. It is small because they are measured while compressed.
const READING_PART_MAX: u64 = 256;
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
    /// The partitions that are read before all others, in the order of their requests.
    requested: VecDeque<PartitionId>,
    /// How many partitions are being read, and the sum of their [`Unloaded::index_bytes`].
    reading: usize,
    reading_bytes: u64,
    /// This shard's share of the counts at the last checkpoint.
    estimates: BTreeMap<KeyspaceId, Totals>,
    log: WaitingLog,
    /// The embedded votes that were displaced in partitions which are not loaded, each with its keyspace and key.
    pub displaced: BTreeMap<PartitionId, Vec<(KeyspaceId, Vec<u8>, Record)>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Unloaded {
    phase: Phase,
    /// The size of its indexes in the files. They are in memory while it is read.
    index_bytes: u64,
    /// The last log entry that waits for this partition.
    last: Option<Place>,
    /// How many of its waiting log entries have been applied.
    replayed: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Waiting,
    /// It is in [`Loading::requested`].
    Requested,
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

    /// Chooses a partition whose read begins now. Only a single read may have indexes of more than `bytes_max`.
    fn begin_next(&mut self, bytes_max: u64) -> Option<PartitionId> {
        let partition = match self.requested.front() {
            Some(&first) => (self.reading < READING_MAX).then_some(first)?,
            None => (self.reading < BACKGROUND_MAX).then(|| self.first_waiting())??,
        };
        let unloaded = self.unloaded[usize::from(partition.0)].as_mut().expect("it waits to be read");
        if self.reading > 0 && self.reading_bytes + unloaded.index_bytes > bytes_max {
            return None;
        }
        unloaded.phase = Phase::Reading;
        (self.reading, self.reading_bytes) = (self.reading + 1, self.reading_bytes + unloaded.index_bytes);
        self.requested.pop_front();
        Some(partition)
    }

    fn first_waiting(&mut self) -> Option<PartitionId> {
        let is_waiting = |it: &Option<Unloaded>| it.is_some_and(|unloaded| unloaded.phase == Phase::Waiting);
        self.next +=
            self.unloaded[usize::from(self.next)..].iter().take_while(|it| !is_waiting(it)).count() as u16;
        (usize::from(self.next) < PARTITIONS).then_some(PartitionId(self.next))
    }

    fn end_read(&mut self, partition: PartitionId) {
        let unloaded = self.unloaded[usize::from(partition.0)].as_mut().expect("it was being read");
        unloaded.phase = Phase::Replaying(None);
        (self.reading, self.reading_bytes) = (self.reading - 1, self.reading_bytes - unloaded.index_bytes);
    }

    pub fn partitions(&self) -> Vec<PartitionId> {
        PartitionId::all().take(self.unloaded.len()).filter(|partition| self.contains(*partition)).collect()
    }

    pub fn estimate(&self, keyspace: KeyspaceId) -> Option<Totals> {
        self.estimates.get(&keyspace).copied().filter(|_| self.left > 0)
    }
}

impl Store {
    /// A store that has what `runs` have, once it is loaded, and records its changes.
    pub(crate) fn over(config: StoreConfig, runs: Runs, keyspaces: &[KeyspaceSummary]) -> Store {
        let mut store = Store::new(config);
        let stored = PartitionId::all().zip(runs.index_bytes_by_partition()).filter(|(_, bytes)| *bytes > 0);
        for (partition, index_bytes) in stored.filter(|(it, _)| it.shard(config.shards) == config.shard) {
            store.loading.unloaded.resize(PARTITIONS, None);
            store.loading.unloaded[usize::from(partition.0)] =
                Some(Unloaded { index_bytes, ..Unloaded::default() });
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
        // After a start, merges keep all truncated records with embedded votes until a checkpoint has released them.
        store.changes.is_needed = keyspaces.iter().any(|summary| summary.mark.is_some());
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
            unloaded.phase = Phase::Requested;
            self.loading.requested.push_back(partition);
        }
        false
    }

    /// Begins to read the next partitions, as far as the limits allow.
    pub(crate) fn continue_loading(&mut self) {
        while self.is_loading() {
            let bytes_max = self.cache.limits.index_bytes_max as u64 / READING_PART_MAX;
            let Some(partition) = self.loading.begin_next(bytes_max) else { return };
            let bytes = |all: &Totals| all.bytes + (all.keys + all.tombstones) * RECORD_BYTES;
            let all_bytes: u64 = self.loading.estimates.values().map(bytes).sum();
            // If all values fit, the node should not be slower than before its start.
            let fits = all_bytes <= self.cache.limits.bytes_max as u64 / 4 * 3;
            let contents = if fits { Contents::Blocks } else { Contents::Index };
            let keyspaces = self.keyspaces.keys().copied().collect();
            let reader = PartitionReader::new(&self.runs, partition, keyspaces, contents);
            self.fetch(Job::Partition(Box::new(reader)), 0);
        }
    }

    /// Inserts a part of a partition. After the last one, its log is replayed.
    pub(crate) fn on_loaded(&mut self, Loaded { partition, pieces, rest }: Loaded) {
        for loaded in pieces {
            let keyspace = self.keyspace(loaded.keyspace);
            if let Some(first) = loaded.entries().next()
                && let Some(marks) = first.marks()
            {
                let (at, mut horizon) = (keyspace.bucket_of(partition), first.checkpoint);
                (keyspace.buckets[at].sealed, keyspace.buckets[at].purged) = marks;
                mutant!(watches::FloorLostAtStart => horizon = 0);
                keyspace.horizons.raise(at, horizon);
            }
            let mut lost = Vec::new();
            let entries = loaded
                .entries()
                .inspect(|entry| lost.extend((entry.kind == Kind::Lost).then_some(entry.hashed)));
            let (at, mut ballots) = (keyspace.bucket_of(partition), Vec::new());
            let records = entries.filter_map(|entry| Some((entry.hashed, entry.held()?)));
            let ballot = |held: &Held<'_>| held.vote().map(|vote| vote.version.timestamp);
            keyspace.insert(partition, records.inspect(|(_, held)| ballots.extend(ballot(held))));
            for ballot in [ballots.iter().max(), ballots.iter().min()].into_iter().flatten() {
                self.keyspace(loaded.keyspace.for_votes()).buckets.add_embedded(at, *ballot);
            }
            self.separate_displaced(loaded.keyspace);
            for hashed in lost {
                self.damage.add_lost(loaded.keyspace, hashed, Unreadable::Corrupt);
            }
        }
        self.cache.wake();
        if let Some(reader) = rest {
            self.fetch(Job::Partition(reader), 0);
            return;
        }
        crash_point!("store.loaded");
        self.loading.end_read(partition);
        self.continue_replay(partition, None);
    }

    /// Replays the log of a partition if it waits for `ticket`.
    pub(crate) fn continue_replay(&mut self, partition: PartitionId, ticket: Option<Ticket>) {
        let at = usize::from(partition.0);
        let is_waiting = |unloaded: &mut Unloaded| unloaded.phase == Phase::Replaying(ticket);
        let Some(unloaded @ Unloaded { last, replayed, .. }) =
            self.loading.unloaded.get_mut(at).and_then(|unloaded| unloaded.take_if(is_waiting))
        else {
            return;
        };
        self.separate_displaced_in(partition);
        let log = std::mem::take(&mut self.loading.log);
        for (replayed, entry) in log.entries(last).enumerate().skip(replayed) {
            if let Access::Pending(ticket) = self.apply_entry(entry) {
                self.loading.unloaded[at] =
                    Some(Unloaded { phase: Phase::Replaying(Some(ticket)), replayed, ..unloaded });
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
                let token = Token::of(key, seed);
                match self.try_apply(keyspace, token, key, record) {
                    Access::Pending(ticket) => return Access::Pending(ticket),
                    Access::Ready(Err(_)) => self.note_unmerged(keyspace, HashedKey { token, key }),
                    Access::Ready(Ok(_)) => {}
                }
            }
            LogEntry::Vote { keyspace, key, vote, record: Some(record) } => {
                if let Access::Pending(ticket) =
                    self.apply_accepted(keyspace, Token::of(key, seed), key, vote, record)
                {
                    return Access::Pending(ticket);
                }
            }
            LogEntry::Vote { keyspace, key, vote, record: None } => {
                mutant!(PromiseNotReplayed => return Access::Ready(()));
                self.apply_vote(keyspace, Token::of(key, seed), key, vote);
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
