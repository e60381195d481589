//! A node's directory and the writes that a shard would make in it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_store::disk::{self, FirstTopology, Identity, OpenOptions, Opened};
use quorate_store::{Changes, DiskError, Store, log};
use quorate_types::{
    ClusterId, KeyspaceId, NodeId, PageStart, PartitionId, Record, Timestamp, Token, TruncationMark, Version,
};
use quorate_wal::{Io, Lsn, Maintenance, Options, StdIo};
use tempfile::TempDir;

pub const SEED: u64 = 42;
pub const KEYSPACE: KeyspaceId = KeyspaceId(7);
/// A keyspace that no configuration names any more.
pub const REMOVED: KeyspaceId = KeyspaceId(u32::MAX);
pub const WALL_MS: u64 = 5_000;

pub type Contents = BTreeMap<(KeyspaceId, Vec<u8>), Record>;

pub struct Disk {
    pub io: Arc<dyn Io>,
    pub dir: PathBuf,
    _temp: Option<TempDir>,
}

pub fn identity() -> Identity {
    Identity {
        cluster: ClusterId::of_name("ring"),
        cluster_name: "ring".into(),
        node: NodeId::of_name("n1"),
        node_name: "n1".into(),
    }
}

pub fn version(t: u64) -> Version {
    Version::new(Timestamp(t), NodeId(1))
}

pub fn put(t: u64, value: &str) -> Record {
    Record::put(version(t), value.to_owned(), None)
}

impl Disk {
    pub fn real() -> Disk {
        let temp = tempfile::tempdir().unwrap();
        Disk { io: StdIo::shared(), dir: temp.path().join("data/n1"), _temp: Some(temp) }
    }

    pub fn on(io: Arc<dyn Io>) -> Disk {
        Disk { io, dir: PathBuf::from("/data/n1"), _temp: None }
    }

    pub fn options(&self, shards: usize) -> OpenOptions {
        let wal =
            Options::new(disk::wal_dir(&self.dir)).segment_bytes(16 << 10).maintenance(Maintenance::Inline);
        OpenOptions { identity: identity(), shards, hash_seed: SEED, wal }
    }

    /// Opens the directory and loads all its partitions.
    pub fn try_open(&self, options: OpenOptions) -> Result<Opened, DiskError> {
        let first = FirstTopology { in_empty: b"empty".to_vec(), beside_data: b"older".to_vec() };
        let mut node = disk::open_lazily(Arc::clone(&self.io), &self.dir, options, Some(first), WALL_MS)?;
        node.stores.iter_mut().try_for_each(Store::finish_fetches)?;
        Ok(node)
    }

    /// Stops `node`, opens the directory again, and checks that it has the same contents.
    pub fn restart(&self, node: Opened, shards: usize) -> Opened {
        let expected = contents(&node.stores);
        drop(node);
        let node = self.open(shards);
        assert_eq!(contents(&node.stores), expected);
        node
    }

    pub fn open(&self, shards: usize) -> Opened {
        self.try_open(self.options(shards)).unwrap()
    }

    pub fn refused(&self) -> DiskError {
        self.try_open(self.options(1)).err().expect("it was opened")
    }

    /// The one file in `dir/sub` whose name ends with `suffix`.
    pub fn file(&self, sub: &str, suffix: &str) -> PathBuf {
        let dir = self.dir.join(sub);
        let names = self.io.list(&dir).unwrap();
        let mut found = names.iter().filter(|name| name.ends_with(suffix));
        let path = dir.join(found.next().unwrap());
        assert_eq!(found.next(), None);
        path
    }

    pub fn damage(&self, path: &std::path::Path, offset: usize) {
        let mut bytes = self.io.read(path, 1 << 30).unwrap();
        bytes[offset] ^= 0x10;
        self.io.replace(path, &bytes).unwrap();
    }
}

/// Stages a mutation as a shard does; it is applied once it is durable.
pub fn stage(node: &Opened, keyspace: KeyspaceId, key: &[u8], record: &Record) -> Result<Lsn, DiskError> {
    let mut payload = Vec::new();
    log::encode_mutation(&mut payload, keyspace, key, record);
    Ok(node.wal.stage(log::KIND_MUTATION, &[&payload])?)
}

pub fn apply(stores: &mut [Store], keyspace: KeyspaceId, key: &[u8], record: &Record) {
    let token = Token::of(key, SEED);
    let shard = token.partition().shard(stores.len());
    let _ = stores[shard].apply(keyspace, token, key, record);
}

/// Logs one entry and waits until it is durable.
pub fn append(node: &Opened, kind: u8, encode: impl FnOnce(&mut Vec<u8>)) -> Result<(), DiskError> {
    let mut payload = Vec::new();
    encode(&mut payload);
    Ok(node.wal.sync_to(node.wal.stage(kind, &[&payload])?)?)
}

/// Logs, syncs, applies to all shards.
pub fn truncate(node: &mut Opened, keyspace: KeyspaceId, mark: TruncationMark) -> Result<(), DiskError> {
    append(node, log::KIND_TRUNCATION, |out| log::encode_truncation(out, keyspace, mark))?;
    for store in &mut node.stores {
        let _ = store.truncate(keyspace, mark);
    }
    Ok(())
}

/// Logs, syncs, applies.
pub fn write(node: &mut Opened, keyspace: KeyspaceId, key: &[u8], record: &Record) {
    let lsn = stage(node, keyspace, key, record).unwrap();
    node.wal.sync_to(lsn).unwrap();
    apply(&mut node.stores, keyspace, key, record);
}

/// Takes a whole checkpoint.
pub fn checkpoint(node: &mut Opened, ceiling: Timestamp) -> Result<(), DiskError> {
    collect(node, ceiling, |_| Ok(()))?;
    publish(node)
}

/// Collects the data of a checkpoint. Calls `meanwhile` after the changes of each shard.
pub fn collect(
    node: &mut Opened,
    ceiling: Timestamp,
    mut meanwhile: impl FnMut(&mut Opened) -> Result<(), DiskError>,
) -> Result<(), DiskError> {
    for shard in node.checkpoints.added()..node.stores.len() {
        let changes = node.stores[shard].take_changes(Changes::default());
        node.checkpoints.add(changes, node.wal.last_lsn(), ceiling);
        meanwhile(node)?;
    }
    Ok(())
}

/// Publishes the checkpoint that has the data of all shards.
pub fn publish(node: &mut Opened) -> Result<(), DiskError> {
    node.checkpoints.write(&node.wal)?;
    for store in &mut node.stores {
        store.set_runs(node.checkpoints.runs().clone());
    }
    Ok(())
}

/// Everything the stores hold; digests are checked on the way.
pub fn contents(stores: &[Store]) -> Contents {
    let mut contents = Contents::new();
    let keyspaces: std::collections::BTreeSet<_> =
        stores.iter().flat_map(|store| store.stats().map(|(keyspace, _)| keyspace)).collect();
    for keyspace in keyspaces {
        for partition in PartitionId::all() {
            let store = &stores[partition.shard(stores.len())];
            assert_eq!(store.digest(keyspace, partition), store.recomputed_digest(keyspace, partition));
            let page =
                store.page(keyspace, partition, PageStart::First, usize::MAX, usize::MAX).ready().unwrap();
            for (key, record) in page.entries {
                contents.insert((keyspace, key.to_vec()), record);
            }
        }
    }
    contents
}
