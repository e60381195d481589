//! The owner of some stores, as a server is, but in one thread; and beside them a store in memory as the oracle.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex};

use quorate_store::disk::{self, Catalog, Checkpoints, Identity, MergeStep, Merger, OpenOptions, Opened};
use quorate_store::log::{self, PartitionMark};
use quorate_store::{
    Access, Changes, DiskError, Fetch, MemoryLimits, Store, StoreConfig, Ticket, Totals, Unreadable,
};
use quorate_types::{
    AsOf, BucketId, ClusterId, KeyspaceId, Merge, NodeId, PageStart, PartitionId, RangeCount, Record,
    Timestamp, Token, TruncationMark, Version,
};
use quorate_wal::testkit::{SimIo, SplitMix};
use quorate_wal::{Maintenance, Options, Wal};

pub const SEED: u64 = 42;
pub const KEYSPACE: KeyspaceId = KeyspaceId(7);
pub const PARTITIONS: [u16; 6] = [0, 1, 2, 7, 2048, 4095];
pub const NO_CACHE: MemoryLimits =
    MemoryLimits { bytes_max: 0, index_bytes_max: usize::MAX, changes_bytes_max: usize::MAX };

/// Sixteen keys of each of [`PARTITIONS`], in turn.
pub static KEYS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let mut keys = PARTITIONS.map(|_| Vec::new());
    for key in (0u32..200_000).map(u32::to_be_bytes) {
        if let Ok(at) = PARTITIONS.binary_search(&partition(&key).0) {
            keys[at].push(key.to_vec());
        }
    }
    (0..16).flat_map(|i| keys.iter().map(move |keys| keys[i].clone())).collect()
});

/// A parameter of a sweep: `fine` if `TEST_SEEDS` names several seeds.
pub fn usual_or_fine<T>(usual: T, fine: T) -> T {
    if all_tests::seeds!(0..1).nth(1).is_some() { fine } else { usual }
}

pub fn dir() -> &'static Path {
    Path::new("/data/n1")
}

pub fn token(key: &[u8]) -> Token {
    Token::of(key, SEED)
}

pub fn partition(key: &[u8]) -> PartitionId {
    token(key).partition()
}

pub fn bucket(key: &[u8]) -> BucketId {
    BucketId { keyspace: KEYSPACE, partition: partition(key) }
}

/// A version of the `ms`-th millisecond.
pub fn version(ms: u64) -> Version {
    Version::new(Timestamp::from_parts(ms, 0), NodeId(1))
}

/// Bytes that can't be compressed.
pub fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let mut chance = SplitMix::new(seed);
    std::iter::repeat_with(|| chance.bits().to_le_bytes()).flatten().take(bytes).collect()
}

/// A value that no other key or time has.
pub fn value_of(key: &[u8], ms: u64, bytes: usize) -> Record {
    Record::put(version(ms), noise(token(key).0 ^ ms, bytes), None)
}

pub fn options(shards: usize) -> OpenOptions {
    let identity = Identity {
        cluster: ClusterId::of_name("ring"),
        cluster_name: "ring".into(),
        node: NodeId::of_name("n1"),
        node_name: "n1".into(),
    };
    let wal = Options::new(disk::wal_dir(dir())).segment_bytes(32 << 10).maintenance(Maintenance::Inline);
    OpenOptions { identity, shards, hash_seed: SEED, wal }
}

pub fn run_files(sim: &SimIo) -> Vec<PathBuf> {
    sim.paths().into_iter().filter(|path| path.extension().is_some_and(|it| it == "run")).collect()
}

/// An entry of the log.
#[derive(Clone, Debug)]
pub enum Write {
    Record(KeyspaceId, Vec<u8>, Record),
    Vote(KeyspaceId, Vec<u8>, Record, Option<Record>),
    Seal(PartitionMark),
    Purge(PartitionMark),
    Drop(BucketId),
    Truncation(KeyspaceId, TruncationMark),
}

impl Write {
    pub fn log(&self, wal: &Wal) {
        let mut out = Vec::new();
        let (kind, ()) = match self {
            Write::Record(id, key, record) => {
                (log::KIND_MUTATION, log::encode_mutation(&mut out, *id, key, record))
            }
            Write::Vote(id, key, vote, record) => {
                (log::KIND_VOTE, log::encode_vote(&mut out, *id, key, vote, record.as_ref()))
            }
            Write::Seal(mark) => (log::KIND_SEAL, log::encode_partition_mark(&mut out, *mark)),
            Write::Purge(mark) => (log::KIND_PURGE, log::encode_partition_mark(&mut out, *mark)),
            Write::Drop(bucket) => (log::KIND_DROP, log::encode_drop(&mut out, *bucket)),
            Write::Truncation(id, mark) => {
                (log::KIND_TRUNCATION, log::encode_truncation(&mut out, *id, *mark))
            }
        };
        wal.sync_to(wal.stage(kind, &[&out]).unwrap()).unwrap();
    }

    /// [`Write::log`] as a node does it, with an embedded vote if that is possible.
    fn log_embedding(&self, wal: &Wal) {
        if let Write::Vote(id, key, vote, Some(record)) = self
            && let Some(chain) = Store::chain_to_embed(vote.view(), record.view())
        {
            let mut out = Vec::new();
            log::encode_embedded_vote(&mut out, *id, key, record, chain);
            return wal.sync_to(wal.stage(log::KIND_EMBEDDED_VOTE, &[&out]).unwrap()).unwrap();
        }
        self.log(wal);
    }

    /// Returns a summary of its effect.
    pub fn apply(&self, store: &mut Store) -> Access<usize> {
        let summary = |access: Access<Merge>| match access {
            Access::Ready(merge) => Access::Ready(merge as usize),
            Access::Pending(ticket) => Access::Pending(ticket),
        };
        match self {
            Write::Record(id, key, record) => summary(store.apply(*id, token(key), key, record)),
            Write::Vote(id, key, vote, Some(record)) => {
                summary(store.apply_accepted(*id, token(key), key, vote.view(), record.view()))
            }
            Write::Vote(id, key, vote, None) => {
                store.apply_vote(*id, token(key), key, vote.view());
                Access::Ready(0)
            }
            Write::Seal(mark) => {
                store.seal(mark.keyspace, mark.partition, mark.through);
                Access::Ready(0)
            }
            Write::Purge(mark) => {
                let dropped = store.purge(mark.keyspace, mark.partition, mark.through);
                // Embedded votes are not counted.
                Access::Ready(if mark.keyspace == KEYSPACE.for_votes() { 0 } else { dropped })
            }
            Write::Drop(bucket) => Access::Ready(store.drop_bucket(*bucket)),
            Write::Truncation(id, mark) => Access::Ready(store.truncate(*id, *mark) as usize),
        }
    }

    fn partition(&self) -> Option<PartitionId> {
        match self {
            Write::Record(_, key, _) | Write::Vote(_, key, ..) => Some(partition(key)),
            Write::Seal(mark) | Write::Purge(mark) => Some(mark.partition),
            Write::Drop(bucket) => Some(bucket.partition),
            Write::Truncation(..) => None,
        }
    }
}

/// A store in memory that got all writes. All its votes are separate.
pub struct Oracle {
    pub store: Store,
    buckets: BTreeSet<BucketId>,
}

impl Oracle {
    pub fn new() -> Oracle {
        let store = Store::new(StoreConfig { hash_seed: SEED, shard: 0, shards: 1 });
        Oracle { store, buckets: BTreeSet::new() }
    }

    pub fn apply(&mut self, write: &Write) -> usize {
        if let Write::Vote(id, key, vote, Some(record)) = write {
            let effect = self.apply(&Write::Record(*id, key.clone(), record.clone()));
            self.apply(&Write::Vote(*id, key.clone(), vote.clone(), None));
            return effect;
        }
        let effect = write.apply(&mut self.store).ready().unwrap();
        if let Some(partition) = write.partition() {
            self.buckets.extend(self.store.stats().map(|(keyspace, _)| BucketId { keyspace, partition }));
        }
        effect
    }

    pub fn read(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<Record> {
        self.store.read(keyspace, token(key), key).ready().unwrap()
    }
}

pub struct Node {
    pub sim: SimIo,
    pub stores: Vec<Store>,
    pub wal: Wal,
    pub checkpoints: Mutex<Checkpoints>,
    pub merger: Merger,
    /// Fetches that were taken, each with its shard.
    pub fetches: Vec<(usize, Fetch)>,
}

impl Node {
    /// No value stays in memory that can be evicted.
    pub fn open(sim: &SimIo, shards: usize) -> Result<Node, DiskError> {
        let opened = disk::open_lazily(Arc::new(sim.clone()), dir(), options(shards), None, 1_000)?;
        let Opened { mut stores, wal, checkpoints, .. } = opened;
        for store in &mut stores {
            store.set_limits(NO_CACHE);
        }
        let (checkpoints, merger) = (Mutex::new(checkpoints), Merger::default());
        Ok(Node { sim: sim.clone(), stores, wal, checkpoints, merger, fetches: Vec::new() })
    }

    pub fn new(shards: usize) -> (Node, Oracle) {
        (Node::open(&SimIo::new(1), shards).unwrap(), Oracle::new())
    }

    /// After a power cut.
    pub fn restart(&mut self, shards: usize) {
        self.sim.cut_power();
        self.sim.end_faults();
        *self = Node::open(&self.sim, shards).unwrap();
    }

    pub fn catalog(&self) -> Catalog {
        self.checkpoints.lock().unwrap().catalog().clone()
    }

    pub fn take_fetches(&mut self) {
        for (shard, store) in self.stores.iter_mut().enumerate() {
            let mut taken = Vec::new();
            store.take_fetches(&mut taken);
            self.fetches.extend(taken.into_iter().map(|fetch| (shard, fetch)));
        }
    }

    /// Carries out one of the fetches, and leaves its values in memory.
    pub fn fetch(&mut self, at: usize) -> (usize, Ticket) {
        let (shard, fetch) = self.fetches.remove(at);
        let fetched = fetch.run();
        assert!(fetched.failure().is_none(), "{:?}", fetched.failure());
        let ticket = fetched.ticket();
        self.stores[shard].on_fetched(fetched);
        (shard, ticket)
    }

    /// Carries out the newest fetch, so that older ones get stale.
    fn fetch_newest(&mut self) -> (usize, Ticket) {
        self.take_fetches();
        self.fetch(self.fetches.len().checked_sub(1).expect("a call waits, but nothing is fetched"))
    }

    /// Loads `partition`, and repeats `call` until it has its values.
    pub fn call<T>(&mut self, partition: PartitionId, mut call: impl FnMut(&mut Store) -> Access<T>) -> T {
        let shard = partition.shard(self.stores.len());
        while !self.stores[shard].load(partition) {
            self.fetch_newest();
        }
        for _ in 0..3 {
            let answer = call(&mut self.stores[shard]);
            self.stores[shard].release_fetched();
            match answer {
                Access::Ready(answer) => return answer,
                Access::Pending(ticket) => while self.fetch_newest() != (shard, ticket) {},
            }
        }
        panic!("a call is still pending after its fetches")
    }

    /// Logs and applies `write`, and compares its effect with that on the oracle.
    pub fn write(&mut self, oracle: &mut Oracle, write: &Write) {
        write.log_embedding(&self.wal);
        let expected = oracle.apply(write);
        match write.partition() {
            Some(partition) => assert_eq!(self.call(partition, |it| write.apply(it)), expected, "{write:?}"),
            None => {
                for store in &mut self.stores {
                    write.apply(store);
                }
            }
        }
    }

    /// Writes [`value_of`] each key.
    pub fn put(&mut self, oracle: &mut Oracle, keys: &[Vec<u8>], ms: u64, bytes: usize) {
        for key in keys {
            self.write(oracle, &Write::Record(KEYSPACE, key.clone(), value_of(key, ms, bytes)));
        }
    }

    pub fn get(&mut self, keyspace: KeyspaceId, key: &[u8]) -> Result<Option<Record>, Unreadable> {
        self.call(partition(key), |store| store.get(keyspace, token(key), key))
    }

    /// Adds the changes of the next shard; false if all have added theirs.
    pub fn add_changes(&mut self) -> bool {
        let checkpoints = self.checkpoints.get_mut().unwrap();
        let Some(store) = self.stores.get_mut(checkpoints.added()) else { return false };
        checkpoints.add(store.take_changes(Changes::default()), self.wal.durable_lsn(), Timestamp(0));
        true
    }

    /// Begins or repeats a checkpoint, without telling the stores.
    pub fn write_checkpoint(&mut self) -> Result<(), DiskError> {
        while self.add_changes() {}
        self.checkpoints.get_mut().unwrap().write(&self.wal).map(drop)
    }

    pub fn checkpoint(&mut self) {
        self.write_checkpoint().unwrap();
        self.set_runs();
    }

    /// Gives the stores the current runs, and evicts.
    pub fn set_runs(&mut self) {
        for store in &mut self.stores {
            store.set_runs(self.checkpoints.get_mut().unwrap().runs().clone());
            while store.evict(1_000) {}
        }
    }

    /// Merges until nothing is due, and returns the number of merges.
    pub fn merge(&mut self) -> Result<usize, DiskError> {
        for merges in 0..100 {
            self.merger.find_waste(&self.checkpoints);
            if self.merger.step(&self.checkpoints, u64::MAX)? == MergeStep::Idle {
                return Ok(merges);
            }
            self.set_runs();
        }
        panic!("the merges don't end")
    }

    pub fn finish_fetches(&mut self) -> Result<(), DiskError> {
        while !self.fetches.is_empty() {
            self.fetch(0);
        }
        self.stores.iter_mut().try_for_each(Store::finish_fetches)
    }

    /// Compares one bucket with the oracle's, in pages of `limit` records.
    pub fn check_bucket(&mut self, oracle: &Oracle, bucket: BucketId, limit: usize) {
        let BucketId { keyspace, partition } = bucket;
        if keyspace == KEYSPACE.for_votes() {
            self.check_votes(oracle, partition, limit);
        } else {
            self.check_pages(oracle, bucket, limit);
        }
        let summary = |store: &Store| {
            let digests = (store.digest(keyspace, partition), store.recomputed_digest(keyspace, partition));
            (digests, store.sealed(keyspace, partition), store.purged(keyspace, partition))
        };
        assert_eq!(
            summary(&self.stores[partition.shard(self.stores.len())]),
            summary(&oracle.store),
            "{bucket:?}"
        );
    }

    fn check_votes(&mut self, oracle: &Oracle, partition: PartitionId, limit: usize) {
        self.call(partition, |_| Access::Ready(()));
        let (store, bucket) =
            (&self.stores[partition.shard(self.stores.len())], BucketId { keyspace: KEYSPACE, partition });
        let votes = BucketId { keyspace: KEYSPACE.for_votes(), partition };
        let as_of = AsOf::stamped(Timestamp(u64::MAX), Timestamp(0));
        let list = |store: &Store, after| store.listing(votes, as_of, (RangeCount::WHOLE, 0), after, limit);
        assert_eq!(store.has_votes(bucket), oracle.store.has_votes(bucket));
        assert_eq!(list(store, None), list(&oracle.store, None));
        for key in KEYS.iter().filter(|key| token(key).partition() == partition) {
            let expected = oracle.store.vote(KEYSPACE, token(key), key);
            assert_eq!(store.vote(KEYSPACE, token(key), key), expected, "{key:?}");
            assert_eq!(list(store, Some(key)), list(&oracle.store, Some(key)));
            assert!(
                expected.and_then(|vote| vote.0.dead_from()).is_none_or(|dead| store.is_due(votes, dead))
            );
        }
    }

    fn check_pages(&mut self, oracle: &Oracle, bucket: BucketId, limit: usize) {
        let BucketId { keyspace, partition } = bucket;
        let mut found: Vec<(bytes::Bytes, Record)> = Vec::new();
        loop {
            let start = found.last().map_or(PageStart::First, |(key, _)| PageStart::After(&key[..]));
            let page = self.call(partition, |store| store.get_page(bucket, start, limit, 8 << 10)).unwrap();
            found.extend(page.entries);
            if page.done {
                break;
            }
        }
        let expected = oracle.store.page(keyspace, partition, PageStart::First, usize::MAX, usize::MAX);
        let expected = expected.ready().unwrap().entries;
        let brief = |all: &[(bytes::Bytes, Record)], others: &[_]| -> Vec<String> {
            let differing = all.iter().filter(|entry| !others.contains(*entry));
            let brief = |it: &Record| (it.version, it.expiry, it.value.as_ref().map(bytes::Bytes::len));
            differing.map(|(key, record)| format!("{key:?}: {:?}", brief(record))).collect()
        };
        assert!(
            found == expected,
            "{bucket:?}: {:?}, not {:?}",
            brief(&found, &expected),
            brief(&expected, &found)
        );
    }

    /// [`Node::check_records`], and no value is listed as lost.
    pub fn check(&mut self, oracle: &mut Oracle) {
        self.check_records(oracle);
        assert!(self.stores.iter().all(|store| store.lost_values().is_empty()));
    }

    /// Compares everything with the oracle.
    pub fn check_records(&mut self, oracle: &mut Oracle) {
        self.finish_fetches().unwrap();
        oracle.buckets.iter().for_each(|bucket| self.check_bucket(oracle, *bucket, usize::MAX));
        for store in self.stores.iter_mut().chain([&mut oracle.store]) {
            while store.sweep(usize::MAX) {}
        }
        for (id, expected) in oracle.store.stats() {
            let of_shards = self.stores.iter().flat_map(Store::stats).filter(|(other, _)| *other == id);
            let totals = of_shards.fold(Totals::default(), |sum, (_, totals)| Totals {
                keys: sum.keys + totals.keys,
                tombstones: sum.tombstones + totals.tombstones,
                bytes: sum.bytes + totals.bytes,
            });
            if id != KEYSPACE.for_votes() {
                assert_eq!(totals, expected, "{id:?}");
            }
            let newest = self.stores.iter().map(|store| store.newest_of(id)).max();
            assert_eq!(newest, Some(oracle.store.newest_of(id)), "{id:?}");
            assert!(self.stores.iter().all(|store| store.truncation(id) == oracle.store.truncation(id)));
        }
        assert_eq!(self.stores.iter().map(Store::latest_seal).max(), Some(oracle.store.latest_seal()));
    }

    /// Asserts that there is no run but those of the manifest.
    pub fn check_files(&self) {
        let named: Vec<_> = self.catalog().runs.iter().map(|run| run.path(dir())).collect();
        assert_eq!(run_files(&self.sim), named);
    }
}
