//! The versions of each key and the clock ceilings that each node has logged, and which of them are durable.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_types::{KeyspaceId, NodeId, Timestamp, Version};

use crate::cluster::links::ShardId;
use crate::cluster::node_id;

type Key = (KeyspaceId, Bytes);

#[derive(Default)]
pub(in crate::cluster) struct Logged {
    newest: BTreeMap<Key, BTreeMap<NodeId, Newest>>,
    /// The records of each shard that wait for a sync, each with the last sequence number of its tick.
    unsynced: BTreeMap<ShardId, VecDeque<(u64, Key, Version)>>,
    /// Since the last start of each shard.
    ceilings: BTreeMap<ShardId, Ceilings>,
}

#[derive(Default)]
struct Ceilings {
    durable: Option<Timestamp>,
    /// With the last sequence number of its tick.
    unsynced: Option<(u64, Timestamp)>,
}

#[derive(Default)]
struct Newest {
    appended: Option<Version>,
    durable: Option<Version>,
}

impl Logged {
    pub fn on_appended(&mut self, shard: ShardId, through: u64, key: Key, version: Version) {
        let newest = self.newest.entry(key.clone()).or_default().entry(node_id(shard.0)).or_default();
        newest.appended = newest.appended.max(Some(version));
        self.unsynced.entry(shard).or_default().push_back((through, key, version));
    }

    pub fn on_ceiling(&mut self, shard: ShardId, through: u64, ceiling: Timestamp) {
        self.ceilings.entry(shard).or_default().unsynced = Some((through, ceiling));
    }

    /// Whether only a ceiling that is not durable yet lies above `stamp`.
    pub fn awaits_ceiling(&self, shard: ShardId, stamp: Timestamp) -> bool {
        let both = self.ceilings.get(&shard).and_then(|ceilings| ceilings.durable.zip(ceilings.unsynced));
        both.is_some_and(|(durable, (_, unsynced))| (durable..unsynced).contains(&stamp))
    }

    pub fn on_durable(&mut self, shard: ShardId, through: u64) {
        let ceilings = self.ceilings.entry(shard).or_default();
        if let Some((_, ceiling)) = ceilings.unsynced.take_if(|(last, _)| *last <= through) {
            ceilings.durable = ceilings.durable.max(Some(ceiling));
        }
        let unsynced = self.unsynced.entry(shard).or_default();
        while let Some((_, key, version)) = unsynced.pop_front_if(|(last, ..)| *last <= through) {
            let newest = self.newest.entry(key).or_default().entry(node_id(shard.0)).or_default();
            newest.durable = newest.durable.max(Some(version));
        }
    }

    /// Node `k` has started. Its recovery may have found, and synced, any record that it appended before.
    pub fn on_started(&mut self, k: usize) {
        let shards: Vec<_> = self.unsynced.keys().copied().filter(|shard| shard.0 == k).collect();
        for shard in shards {
            self.on_durable(shard, u64::MAX);
        }
        self.ceilings.retain(|shard, _| shard.0 != k);
    }

    pub fn newest_appended(&self, node: NodeId, key: &Key) -> Option<Version> {
        self.newest.get(key)?.get(&node)?.appended
    }

    pub fn newest_durable(&self, node: NodeId, key: &Key) -> Option<Version> {
        self.newest.get(key)?.get(&node)?.durable
    }
}
