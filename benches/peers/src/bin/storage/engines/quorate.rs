//! `quorate-store` with `quorate-wal`, driven as by `crates/server/src/disk` for one shard, with its defaults: a thread for
//! checkpoints and one for merges. Unlike there, values are read from disk in the calling thread, as the other engines do.

use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use quorate_store::disk::{
    self, Checkpoints, Identity, MergeStep, Merger, OpenOptions, Opened, Runs, lock_checkpoints,
};
use quorate_store::{Access, Changes, DiskError, Fetch, MemoryLimits, Store, log};
use quorate_types::{
    BucketId, ClusterId, KeyspaceId, NodeId, PageStart, PartitionId, Record, Timestamp, Token, Version,
};
use quorate_wal::{Lsn, Options, StdIo, Wal};

use super::{Engine, Found, Visit};
use crate::records::{KEY_BYTES, Pair};

const SEED: u64 = 7;
const KEYSPACE: KeyspaceId = KeyspaceId(2);
const NODE: NodeId = NodeId(1);
const CHECKPOINT_EVERY: Duration = Duration::from_millis(500);
/// That of a node with 1 GiB or more, and the size of the memtables of fjall and RocksDB.
const CHANGES_BYTES_MAX: usize = 64 << 20;
const MERGE_STEP_BYTES: u64 = 256 << 10;
const SAMPLE_EVERY: Duration = Duration::from_secs(5);
const READ_AHEAD: usize = 32;
const PAGE_RECORDS: usize = 1000;
const PAGE_BYTES: usize = 1 << 20;

/// New runs, with the spare memory of a checkpoint if that made them.
type Published = Result<(Runs, Option<Changes>), DiskError>;

pub struct Quorate {
    store: Store,
    wal: Wal,
    to_write: Sender<(Changes, Lsn)>,
    published: Receiver<Published>,
    /// `None` while a checkpoint is written.
    spare: Option<Changes>,
    last_checkpoint: Instant,
    fetches: Vec<Fetch>,
}

impl Quorate {
    pub fn open(dir: &Path, memory_bytes: u64) -> Result<Self> {
        let identity = Identity {
            cluster: ClusterId(SEED),
            cluster_name: "bench".into(),
            node: NODE,
            node_name: "n1".into(),
        };
        let wal = Options::new(disk::wal_dir(dir)).segment_bytes(20 << 20).spare_segments_max(12);
        let options = OpenOptions { identity, shards: 1, hash_seed: SEED, wal };
        let Opened { mut stores, wal, checkpoints, .. } =
            disk::open_lazily(StdIo::shared(), dir, options, None, 0)?;
        let mut store = stores.pop().context("no store")?;
        let limits = MemoryLimits {
            bytes_max: memory_bytes as usize,
            changes_bytes_max: CHANGES_BYTES_MAX,
            ..MemoryLimits::default()
        };
        store.set_limits(limits);
        let (to_write, published) = start_threads(checkpoints, wal.clone());
        let (spare, last_checkpoint) = (Some(Changes::default()), Instant::now());
        Ok(Self { store, wal, to_write, published, spare, last_checkpoint, fetches: Vec::new() })
    }

    fn on_published(&mut self, published: Published) -> Result<()> {
        let (runs, spare) = published?;
        self.store.set_runs(runs);
        self.spare = self.spare.take().or(spare);
        Ok(())
    }

    /// Carries out the reads that the store has asked for. The values of the last stay at hand.
    fn fetch(&mut self) -> Result<()> {
        self.store.take_fetches(&mut self.fetches);
        for fetched in self.fetches.drain(..).map(Fetch::run) {
            fetched.failure().cloned().map_or(Ok(()), Err)?;
            self.store.on_fetched(fetched);
        }
        Ok(())
    }

    /// The answer to `call`, after the fetches that it needs.
    fn answer<T>(&mut self, partition: PartitionId, call: impl Fn(&mut Store) -> Access<T>) -> Result<T> {
        loop {
            if self.store.load(partition)
                && let Access::Ready(answer) = call(&mut self.store)
            {
                self.store.release_fetched();
                return Ok(answer);
            }
            self.fetch()?;
        }
    }
}

impl Engine for Quorate {
    fn write(&mut self, batch: &[Pair]) -> Result<()> {
        let first = self.store.newest().0 + 1;
        let record = |(stamp, (_, value)): (u64, &Pair)| {
            Record::put(Version::new(Timestamp(stamp), NODE), value.clone(), None)
        };
        let records: Vec<Record> = (first..).zip(batch).map(record).collect();
        let (mut stager, mut payload) = (self.wal.stager(), Vec::new());
        for ((key, _), record) in batch.iter().zip(&records) {
            payload.clear();
            log::encode_mutation(&mut payload, KEYSPACE, key, record);
            stager.stage(log::KIND_MUTATION, &[&payload])?;
        }
        drop(stager);
        self.wal.sync_to(self.wal.last_lsn())?;
        for (pairs, records) in batch.chunks(READ_AHEAD).zip(records.chunks(READ_AHEAD)) {
            let tokens: Vec<Token> = pairs.iter().map(|(key, _)| Token::of(key, SEED)).collect();
            self.store.read_ahead(tokens.iter().map(|token| (KEYSPACE, *token)));
            for (((key, _), record), token) in pairs.iter().zip(records).zip(tokens) {
                let applied = self.store.apply(KEYSPACE, token, key, record);
                ensure!(applied.ready().is_some(), "an overwrite waits for the disk");
            }
        }
        self.tick()
    }

    fn get(&mut self, keys: &[[u8; KEY_BYTES]], found: &mut Found<'_>) -> Result<()> {
        for (at, key) in keys.iter().enumerate() {
            let token = Token::of(key, SEED);
            let record = self.answer(token.partition(), |store| store.get(KEYSPACE, token, key))?;
            let record = record.map_err(|why| anyhow!("a value can't be read: {why:?}"))?;
            if let Some(value) = record.and_then(|record| record.value) {
                found(at, &value)?;
            }
        }
        self.tick()
    }

    fn scan(&mut self, visit: &mut Visit<'_>) -> Result<()> {
        for partition in PartitionId::all() {
            let (bucket, mut last) = (BucketId { keyspace: KEYSPACE, partition }, None::<Vec<u8>>);
            loop {
                let start = || last.as_deref().map_or(PageStart::First, PageStart::After);
                let page = self
                    .answer(partition, |store| store.get_page(bucket, start(), PAGE_RECORDS, PAGE_BYTES))?;
                let page = page.map_err(|lost| anyhow!("a value can't be read: {lost:?}"))?;
                for (key, record) in &page.entries {
                    visit(key, record.value.as_deref().context("a tombstone")?)?;
                }
                if page.done {
                    break;
                }
                last = page.entries.last().map(|(key, _)| key.to_vec());
            }
        }
        Ok(())
    }

    fn finish_opening(&mut self) -> Result<()> {
        while self.store.is_loading() {
            self.fetch()?;
        }
        Ok(())
    }

    fn tick(&mut self) -> Result<()> {
        loop {
            match self.published.try_recv() {
                Ok(published) => self.on_published(published)?,
                Err(TryRecvError::Empty) if self.spare.is_none() && self.store.needs_checkpoint() => {
                    self.on_published(self.published.recv()?)?;
                }
                Err(TryRecvError::Empty) => break,
                Err(TryRecvError::Disconnected) => bail!("the threads of checkpoints and merges have ended"),
            }
        }
        let changes = self.store.changes();
        let is_due = changes.bytes() >= CHANGES_BYTES_MAX / 2
            || !changes.is_empty() && self.last_checkpoint.elapsed() >= CHECKPOINT_EVERY;
        if let Some(spare) = self.spare.take_if(|_| is_due) {
            self.last_checkpoint = Instant::now();
            self.to_write.send((self.store.take_changes(spare), self.wal.last_lsn()))?;
        } else if self.store.changes().is_empty() && self.last_checkpoint.elapsed() >= Changes::KEPT_FOR {
            self.spare = self.spare.take().map(|_| Changes::default());
        }
        while self.store.evict(4096) {}
        Ok(())
    }
}

/// New runs are sent under the lock, so that they arrive in order.
fn start_threads(checkpoints: Checkpoints, wal: Wal) -> (Sender<(Changes, Lsn)>, Receiver<Published>) {
    let checkpoints = Arc::new(Mutex::new(checkpoints));
    let ((to_write, changes), (publish, published), (wake, woken)) = (channel(), channel(), channel());
    let (shared, publish_merge) = (Arc::clone(&checkpoints), publish.clone());
    std::thread::spawn(move || {
        if let Err(failure) = merge(&shared, &woken, &publish_merge) {
            drop(publish_merge.send(Err(failure)));
        }
    });
    std::thread::spawn(move || {
        for (changes, applied) in changes {
            let mut checkpoints = lock_checkpoints(&checkpoints);
            checkpoints.add(changes, applied, Timestamp(0));
            let written =
                checkpoints.write(&wal).map(|mut spares| (checkpoints.runs().clone(), spares.pop()));
            drop((publish.send(written), wake.send(())));
        }
    });
    (to_write, published)
}

fn merge(
    checkpoints: &Mutex<Checkpoints>,
    woken: &Receiver<()>,
    publish: &Sender<Published>,
) -> Result<(), DiskError> {
    let (mut merger, mut sampled) = (Merger::default(), Instant::now());
    while woken.recv().is_ok() {
        if sampled.elapsed() >= SAMPLE_EVERY {
            sampled = Instant::now();
            merger.find_waste(checkpoints);
        }
        loop {
            match merger.step(checkpoints, MERGE_STEP_BYTES)? {
                MergeStep::Idle => break,
                MergeStep::Continued => {}
                MergeStep::Published => {
                    let checkpoints = lock_checkpoints(checkpoints);
                    drop(publish.send(Ok((checkpoints.runs().clone(), None))));
                }
            }
        }
    }
    Ok(())
}
