//! Recovery time: opens a directory with a log of a million writes, takes a checkpoint, and opens it again, with and without
//! memory for the values. One thread does everything.
//! `cargo run --release -p quorate-store --example recovery [RECORDS]`
#![allow(clippy::disallowed_methods)] // an example measures with the clock

use std::error::Error;
use std::path::Path;
use std::time::Instant;

use quorate_store::disk::{self, Identity, OpenOptions, Opened};
use quorate_store::{Changes, MemoryLimits, Store, log};
use quorate_types::{ClusterId, KeyspaceId, NodeId, Record, Timestamp, Version};
use quorate_wal::{Options, StdIo};

const HASH_SEED: u64 = 7;

fn main() -> Result<(), Box<dyn Error>> {
    let records: u64 = std::env::args().nth(1).map_or(Ok(1_000_000), |n| n.parse())?;
    let temp = tempfile::tempdir()?;
    let node = open(temp.path(), "empty", usize::MAX)?;
    fill(&node, records)?;
    node.wal.close()?;
    drop(node);
    let mut node = open(temp.path(), "log only", usize::MAX)?;
    checkpoint(&mut node)?;
    node.wal.close()?;
    drop(node);
    open(temp.path(), "runs, with values", usize::MAX)?.wal.close()?;
    open(temp.path(), "runs, keys only", 0)?.wal.close()?;
    Ok(())
}

fn open(dir: &Path, what: &str, bytes_max: usize) -> Result<Opened, Box<dyn Error>> {
    let identity = Identity {
        cluster: ClusterId(1),
        cluster_name: "ring".into(),
        node: NodeId(1),
        node_name: "n1".into(),
    };
    let options =
        OpenOptions { identity, shards: 2, hash_seed: HASH_SEED, wal: Options::new(disk::wal_dir(dir)) };
    let start = Instant::now();
    let mut node = disk::open_lazily(StdIo::shared(), dir, options, None, 1_000)?;
    let opened = start.elapsed();
    for store in &mut node.stores {
        store.set_limits(MemoryLimits { bytes_max, ..MemoryLimits::default() });
        store.finish_fetches()?;
    }
    let keys: u64 = node.stores.iter().flat_map(Store::stats).map(|(_, totals)| totals.keys).sum();
    println!("{what}: open after {opened:?}, {keys} keys loaded after {:?}", start.elapsed());
    Ok(node)
}

fn fill(node: &Opened, records: u64) -> Result<(), Box<dyn Error>> {
    let mut payload = Vec::new();
    for i in 0..records {
        payload.clear();
        let record = Record::put(Version::new(Timestamp(1), NodeId(1)), &[7; 100][..], None);
        log::encode_mutation(&mut payload, KeyspaceId(1), &i.to_be_bytes().repeat(2), &record);
        let lsn = node.wal.stage(log::KIND_MUTATION, &[&payload])?;
        if i % 1000 == 999 {
            node.wal.sync_to(lsn)?;
        }
    }
    Ok(())
}

fn checkpoint(node: &mut Opened) -> Result<(), Box<dyn Error>> {
    let start = Instant::now();
    for store in &mut node.stores {
        node.checkpoints.add(store.take_changes(Changes::default()), node.wal.durable_lsn(), Timestamp(0));
    }
    node.checkpoints.write(&node.wal)?;
    println!("checkpoint: {} bytes in {:?}", node.checkpoints.bytes_written(), start.elapsed());
    Ok(())
}
