//! The data of a replica: the log on disk, and the store that is recovered from it.
//!
//! This miniature syncs each write by itself, and its log only grows. A real replica syncs many writes together
//! (`crates/node/src/replica/log_queue.rs`), and its checkpoints let the log forget (`crates/store/src/maintenance`).

use std::path::Path;

use quorate_store::disk::{self, Identity, OpenOptions, Opened};
use quorate_store::log;
use quorate_types::{KeyspaceId, NodeId, Record, Token};
use quorate_wal::{Options, StdIo};

use super::{CLUSTER, CLUSTER_NAME, HASH_SEED, Result, name};

const IN_MEMORY: &str = "without a checkpoint, every value is in memory";

pub(crate) struct Storage {
    /// The log, the store of the only shard, and the lock of the directory.
    pub(crate) opened: Opened,
}

impl Storage {
    /// Opens or creates the data directory, and replays its log into the store.
    pub(crate) fn open(node: NodeId, dir: &Path) -> Result<Storage> {
        let (cluster_name, node_name) = (CLUSTER_NAME.to_owned(), name(node));
        let identity = Identity { cluster: CLUSTER, cluster_name, node, node_name };
        let wal = Options::new(disk::wal_dir(dir)).segment_bytes(1 << 20);
        let options = OpenOptions { identity, shards: 1, hash_seed: HASH_SEED, wal };
        let mut opened = disk::open_lazily(StdIo::shared(), dir, options, None, StdIo::shared().unix_ms())?;
        // This loads all partitions now. A real node serves while it loads them.
        opened.stores[0].finish_fetches()?;
        Ok(Storage { opened })
    }

    /// Returns when the record is durable. The log comes first, so that no read sees a value that a crash could take back.
    pub(crate) fn write(&mut self, keyspace: KeyspaceId, key: &[u8], record: &Record) -> Result<()> {
        let mut payload = Vec::new();
        log::encode_mutation(&mut payload, keyspace, key, record);
        self.opened.wal.append(log::KIND_MUTATION, &[&payload])?.wait()?;
        self.opened.stores[0]
            .apply(keyspace, Token::of(key, HASH_SEED), key, record)
            .ready()
            .expect(IN_MEMORY);
        Ok(())
    }

    pub(crate) fn read(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<Record> {
        self.opened.stores[0].read(keyspace, Token::of(key, HASH_SEED), key).ready().expect(IN_MEMORY)
    }
}
