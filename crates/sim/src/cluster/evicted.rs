//! The values with siblings that a replica may have evicted, so that inspection never reads a disk.
//!
//! Other values are known from the log. These are the results of merges, which no log has.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_node::Shard;
use quorate_store::Held;
use quorate_types::{PartitionId, Record, value_hash};

/// The values of all checkpoints of one machine, by hash.
#[derive(Default)]
pub(crate) struct EvictedSiblings(BTreeMap<u64, Bytes>);

impl EvictedSiblings {
    /// Notes the siblings in memory before a checkpoint takes them. None is evicted without that.
    pub fn note(&mut self, shard: &Shard) {
        let store = shard.store();
        let keyspaces = shard.active_topology().topology.keyspaces();
        let (own, shards) = (store.config().shard, store.config().shards);
        for keyspace in keyspaces.filter(|it| it.policy().has_siblings()) {
            let partitions = PartitionId::all().filter(|partition| partition.shard(shards) == own);
            for (_, held) in partitions.flat_map(|partition| store.records_of(keyspace.id(), partition)) {
                if let Some(value) = held.resident().and_then(|record| record.value) {
                    self.0.entry(value_hash(value)).or_insert_with(|| Bytes::copy_from_slice(value));
                }
            }
        }
    }

    /// A record with its siblings. If these are unknown, as after damage that a replay has met, their hash stands for them.
    pub fn record(&self, held: Held<'_>) -> Record {
        if let Some(record) = held.resident() {
            return record.to_record();
        }
        let hash = held.value_hash().expect("a record on disk has a value");
        let value = self.0.get(&hash).cloned().unwrap_or_else(|| hash.to_le_bytes().to_vec().into());
        Record { version: held.version(), value: Some(value), expiry: held.expiry() }
    }
}
