//! What each node has logged: versions, values, buckets and clock ceilings, and which of them are durable.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_ring::Ring;
use quorate_store::log::LogEntry;
use quorate_types::{BucketId, KeyspaceId, NodeId, RecordRef, Timestamp, Token, Version, value_hash};

use crate::cluster::node_id;
use crate::cluster::tasks::ShardId;

type Key = (KeyspaceId, Bytes);

#[derive(Default)]
pub(crate) struct Logged {
    newest: BTreeMap<Key, BTreeMap<NodeId, Newest>>,
    /// The records of each shard that wait for a sync, each with the last sequence number of its tick.
    unsynced: BTreeMap<ShardId, VecDeque<(u64, Key, Version)>>,
    /// Since the last start of each shard.
    ceilings: BTreeMap<ShardId, Ceilings>,
    /// All values by hash, so that inspection never reads a disk.
    values: BTreeMap<u64, Bytes>,
    /// The hash of the value that each version of a key has.
    hashes: BTreeMap<(Token, Version), u64>,
    /// The buckets for which each node has logged anything, and whether they hold votes.
    buckets: BTreeMap<usize, BTreeMap<BucketId, bool>>,
    /// The newest version or promise that each node has logged in a bucket, and that when it last dropped the bucket.
    newest_in: BTreeMap<(usize, BucketId), Version>,
    dropped: BTreeMap<(usize, BucketId), Version>,
}

#[derive(Default)]
struct Ceilings {
    durable: Option<Timestamp>,
    /// Each with the last sequence number of its tick. To get a sync, a shard repeats its ceiling, which may be in flight.
    unsynced: VecDeque<(u64, Timestamp)>,
}

#[derive(Default)]
struct Newest {
    appended: Option<Version>,
    durable: Option<Version>,
    /// Without those that only a recovery may have found.
    synced: Option<Version>,
}

impl Logged {
    /// Notes an entry of a tick whose last sequence number is `through`.
    pub fn on_entry(&mut self, ring: &Ring, shard: ShardId, through: u64, entry: &LogEntry<'_>) {
        let buckets = self.buckets.entry(shard.0).or_default();
        let mut note = |keyspace, partition, has_votes: bool| {
            *buckets.entry(BucketId { keyspace, partition }).or_default() |= has_votes;
        };
        let (keyspace, key, record, promise) = match *entry {
            LogEntry::Mutation { keyspace, key, record } => (keyspace, key, Some(record), None),
            LogEntry::Vote { keyspace, key, vote, record } => {
                note(keyspace.for_votes(), ring.token(key).partition(), true);
                (keyspace, key, record, Some(vote.newest()))
            }
            LogEntry::Seal(mark) | LogEntry::Purge(mark) => {
                return note(mark.keyspace, mark.partition, false);
            }
            LogEntry::ClockCeiling(ceiling) => return self.on_ceiling(shard, through, ceiling),
            LogEntry::Drop(bucket) => {
                let id = (shard.0, bucket);
                return self.dropped.extend(self.newest_in.get(&id).map(|newest| (id, *newest)));
            }
            LogEntry::Truncation { .. } => return,
        };
        let token = ring.token(key);
        let partition = token.partition();
        note(keyspace, partition, false);
        if let Some(version) = promise.max(record.map(RecordRef::newest)) {
            let newest = self.newest_in.entry((shard.0, BucketId { keyspace, partition })).or_insert(version);
            *newest = version.max(*newest);
        }
        let Some(record) = record else { return };
        if let Some(value) = record.value {
            let hash = value_hash(value);
            self.values.entry(hash).or_insert_with(|| Bytes::copy_from_slice(value));
            self.hashes.insert((token, record.version), hash);
        }
        self.on_appended(shard, through, (keyspace, Bytes::copy_from_slice(key)), record.newest());
    }

    /// The keys of which any node has logged a record.
    pub fn keys_of(&self, keyspace: KeyspaceId) -> impl Iterator<Item = &Bytes> {
        self.newest.keys().filter(move |(of, _)| *of == keyspace).map(|(_, key)| key)
    }

    pub fn value(&self, hash: u64) -> Option<&Bytes> {
        self.values.get(&hash)
    }

    pub fn value_of(&self, token: Token, version: Version) -> Option<&Bytes> {
        self.value(*self.hashes.get(&(token, version))?)
    }

    pub fn buckets(&self, k: usize) -> impl Iterator<Item = (&BucketId, &bool)> {
        self.buckets.get(&k).into_iter().flatten()
    }

    /// Whether node `k` may have dropped a record or a promise of this `version` with its copy of a bucket.
    pub fn has_dropped(&self, k: usize, bucket: BucketId, version: Version) -> bool {
        self.dropped.get(&(k, bucket)) >= Some(&version)
    }

    fn on_appended(&mut self, shard: ShardId, through: u64, key: Key, version: Version) {
        let newest = self.newest.entry(key.clone()).or_default().entry(node_id(shard.0)).or_default();
        newest.appended = newest.appended.max(Some(version));
        self.unsynced.entry(shard).or_default().push_back((through, key, version));
    }

    fn on_ceiling(&mut self, shard: ShardId, through: u64, ceiling: Timestamp) {
        self.ceilings.entry(shard).or_default().unsynced.push_back((through, ceiling));
    }

    /// Whether only a ceiling that is not durable yet lies above `stamp`.
    pub fn awaits_ceiling(&self, shard: ShardId, stamp: Timestamp) -> bool {
        let Some(Ceilings { durable: Some(durable), unsynced }) = self.ceilings.get(&shard) else {
            return false;
        };
        unsynced.iter().any(|(_, ceiling)| (*durable..*ceiling).contains(&stamp))
    }

    pub fn on_durable(&mut self, shard: ShardId, through: u64) {
        let ceilings = self.ceilings.entry(shard).or_default();
        while let Some((_, ceiling)) = ceilings.unsynced.pop_front_if(|(last, _)| *last <= through) {
            ceilings.durable = ceilings.durable.max(Some(ceiling));
        }
        let unsynced = self.unsynced.entry(shard).or_default();
        while let Some((_, key, version)) = unsynced.pop_front_if(|(last, ..)| *last <= through) {
            let newest = self.newest.entry(key).or_default().entry(node_id(shard.0)).or_default();
            newest.durable = newest.durable.max(Some(version));
            newest.synced = newest.synced.max(Some(version).filter(|_| through != u64::MAX));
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

    pub fn newest_synced(&self, node: NodeId, key: &Key) -> Option<Version> {
        self.newest.get(key)?.get(&node)?.synced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Seed 11390000308 with 256 partitions.
    #[test]
    fn a_ceiling_is_durable_with_its_first_record_although_a_second_one_is_in_flight() {
        let (mut logged, shard) = (Logged::default(), (1, 0));
        for (sequence, ceiling) in [(1, 100), (2, 200), (3, 200)] {
            logged.on_ceiling(shard, sequence, Timestamp(ceiling));
        }
        logged.on_durable(shard, 1);
        assert!(logged.awaits_ceiling(shard, Timestamp(150)));
        logged.on_durable(shard, 2);
        assert!(!logged.awaits_ceiling(shard, Timestamp(150)));
    }
}
