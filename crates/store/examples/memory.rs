//! The cost of a record: fills a store and prints resident bytes per record, and the time of an apply and a read. With `cold`,
//! the values are on disk. `cargo run --release -p quorate-store --example memory [RECORDS [cold]]`
//!
//! Resident memory is the whole process's, from `/proc/self/statm`, so malloc's rounding and the tables' free
//! slots are in it. Keys are 16 bytes, values 100.
#![allow(clippy::disallowed_methods)] // an example measures with the clock

use std::error::Error;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use quorate_store::disk::{self, Identity, MergeStep, Merger, OpenOptions, Opened, lock_checkpoints};
use quorate_store::{Changes, MemoryLimits, Store, StoreConfig};
use quorate_types::{ClusterId, KeyspaceId, NodeId, Record, Timestamp, Token, Version};
use quorate_wal::{Lsn, Options, StdIo};

const KEY_BYTES: usize = 16;
const VALUE_BYTES: usize = 100;
const PAGE_BYTES: usize = 4096;
const KEYSPACE: KeyspaceId = KeyspaceId(1);

fn main() -> Result<(), Box<dyn Error>> {
    let records: u64 = std::env::args().nth(1).map_or(Ok(1_000_000), |n| n.parse())?;
    if std::env::args().nth(2).is_some_and(|mode| mode == "cold") {
        return cold(records);
    }
    let mut store = Store::new(StoreConfig { hash_seed: 7, shard: 0, shards: 1 });
    let insert = timed(records, |i| apply(&mut store, i, 1));
    let resident = resident_bytes()?;
    let overhead = resident as f64 / records as f64 - (KEY_BYTES + VALUE_BYTES) as f64;
    println!("{records} records of {KEY_BYTES} + {VALUE_BYTES} bytes: {resident} bytes resident");
    println!("{overhead:.1} bytes per record over key and value");
    println!("insert    {insert:?}");
    println!("overwrite {:?}", timed(records, |i| apply(&mut store, scattered(i, records), 2)));
    println!("stale     {:?}", timed(records, |i| apply(&mut store, scattered(i, records), 1)));
    println!("read      {:?}", timed(records, |i| read(&store, scattered(i, records))));
    let resident = resident_bytes()?;
    let overhead = resident as f64 / records as f64 - (KEY_BYTES + VALUE_BYTES) as f64;
    println!("{overhead:.1} bytes per record over key and value after overwriting all");
    Ok(())
}

/// Writes the records in checkpoints of 10,000, with no memory for values, and without a log.
fn cold(records: u64) -> Result<(), Box<dyn Error>> {
    let temp = tempfile::tempdir()?;
    let identity = Identity {
        cluster: ClusterId(1),
        cluster_name: "ring".into(),
        node: NodeId(1),
        node_name: "n1".into(),
    };
    let wal = Options::new(disk::wal_dir(temp.path())).segment_bytes(1 << 20);
    let options = OpenOptions { identity, shards: 1, hash_seed: 7, wal };
    let Opened { mut stores, wal, checkpoints, .. } =
        disk::open_lazily(StdIo::shared(), temp.path(), options, None, 1_000)?;
    let (store, checkpoints, mut merger) = (&mut stores[0], Mutex::new(checkpoints), Merger::default());
    store.set_limits(MemoryLimits { bytes_max: 0, ..MemoryLimits::default() });
    for first in (0..records).step_by(10_000) {
        (first..records.min(first + 10_000)).for_each(|i| apply(store, i, 1));
        lock_checkpoints(&checkpoints).add(store.take_changes(Changes::default()), Lsn::ZERO, Timestamp(0));
        lock_checkpoints(&checkpoints).write(&wal)?;
        while merger.step(&checkpoints, u64::MAX)? != MergeStep::Idle {}
        store.set_runs(lock_checkpoints(&checkpoints).runs().clone());
        while store.evict(10_000) {}
    }
    let per_record = |bytes: usize| bytes as f64 / records as f64;
    println!("{records} cold records with keys of {KEY_BYTES} bytes, bytes per record, key included:");
    println!("{:.1} by the store's count", per_record(store.memory().index_bytes));
    println!("{:.1} resident", per_record(resident_bytes()?));
    let read = timed(records.min(100_000), |i| {
        let key = key(scattered(i, records));
        let found = store.read_blocking(KEYSPACE, Token::of(&key, 7), &key);
        assert_eq!(found.ok().flatten().and_then(|record| record.value).as_deref(), Some(&VALUE[..]));
    });
    println!("{:.1} resident after reads from disk, each in {read:?}", per_record(resident_bytes()?));
    Ok(())
}

fn timed(records: u64, mut each: impl FnMut(u64)) -> Duration {
    let start = Instant::now();
    (0..records).for_each(&mut each);
    start.elapsed() / u32::try_from(records).unwrap_or(u32::MAX)
}

fn apply(store: &mut Store, i: u64, time: u64) {
    let key = key(i);
    let version = Version::new(Timestamp(time), NodeId(1));
    let record = Record::put(version, &VALUE[..], None);
    let _ = store.apply(KEYSPACE, Token::of(&key, 7), &key, &record);
}

fn read(store: &Store, i: u64) {
    let key = key(i);
    let found = store.read(KEYSPACE, Token::of(&key, 7), &key).ready().flatten();
    assert_eq!(found.and_then(|record| record.value).map(|value| value.len()), Some(VALUE_BYTES));
}

static VALUE: [u8; VALUE_BYTES] = [7; VALUE_BYTES];

fn key(i: u64) -> [u8; KEY_BYTES] {
    let mut key = *b"user00000000....";
    key[8..].copy_from_slice(&i.to_be_bytes());
    key
}

/// A walk over `0..records` that no prefetcher follows.
fn scattered(i: u64, records: u64) -> u64 {
    i.wrapping_mul(0x9e37_79b9_7f4a_7c15) % records
}

fn resident_bytes() -> Result<usize, Box<dyn Error>> {
    let statm = String::from_utf8(std::fs::read("/proc/self/statm")?)?;
    let pages = statm.split_whitespace().nth(1).ok_or("no resident column")?;
    Ok(pages.parse::<usize>()? * PAGE_BYTES)
}
