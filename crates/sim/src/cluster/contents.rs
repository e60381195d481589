//! What the stores of a replica hold, and what they have lost.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_store::log::LogEntry;
use quorate_store::{Held, LostValue, record_digest};
use quorate_types::{BucketId, CausalContext, PageStart, Siblings, Timestamp, value_hash};

use super::Cluster;

/// The digest, seal and purge of each bucket that is in use, votes included.
pub(crate) type Contents = BTreeMap<BucketId, (u128, Timestamp, Timestamp)>;

impl Cluster {
    /// Keeps the buckets and the value of an entry that replica `k` logs.
    pub(super) fn note_logged(&mut self, k: usize, entry: &LogEntry<'_>) {
        let (keyspace, partition, record) = match *entry {
            LogEntry::Mutation { keyspace, key, record } => (keyspace, self.partition_of(key), Some(record)),
            LogEntry::Vote { keyspace, key, record, .. } => (keyspace, self.partition_of(key), record),
            LogEntry::Seal(mark) | LogEntry::Purge(mark) => (mark.keyspace, mark.partition, None),
            _ => return,
        };
        let votes = matches!(entry, LogEntry::Vote { .. }).then(|| keyspace.for_votes());
        let buckets = votes.into_iter().chain([keyspace]).map(|keyspace| BucketId { keyspace, partition });
        self.replica(k).logged_buckets.extend(buckets);
        self.replica(k).vote_keyspaces.extend(votes);
        if let Some(value) = record.and_then(|record| record.value) {
            self.values.entry(value_hash(value)).or_insert_with(|| Bytes::copy_from_slice(value));
        }
    }

    /// The digest of what a replay must reproduce of a bucket. It may apply a truncation earlier than the shard did, and then
    /// lacks the dots of truncated siblings.
    pub(super) fn replayed_digest(&self, k: usize, BucketId { keyspace, partition }: BucketId) -> u128 {
        let store = self.running(k).store_of(partition);
        let has_siblings =
            self.spec.keyspaces.iter().any(|space| space.has_siblings() && space.id() == keyspace);
        if !has_siblings || store.truncation(keyspace).is_none() {
            return store.digest(keyspace, partition).0;
        }
        let page = store.page(keyspace, partition, PageStart::First, usize::MAX, usize::MAX).ready();
        let digests =
            page.expect("siblings are never on disk only").entries.into_iter().map(|(key, record)| {
                let values = Siblings { context: CausalContext::default(), ..Siblings::of(record.view()) };
                record_digest(&key, values.into_record(record.version).view())
            });
        digests.fold(0, u128::wrapping_add)
    }

    /// What replica `k`, which runs, holds.
    pub(crate) fn contents(&self, k: usize) -> Contents {
        let state = |&BucketId { keyspace, partition }: &BucketId| {
            let store = self.running(k).store_of(partition);
            let (sealed, purged) = (store.sealed(keyspace, partition), store.purged(keyspace, partition));
            // A promise is applied before it is durable, so it can overtake a purge, and keep a vote that a replay drops.
            let may_differ = purged > Timestamp(0) && self.replicas[k - 1].vote_keyspaces.contains(&keyspace);
            (
                if may_differ { 0 } else { self.replayed_digest(k, BucketId { keyspace, partition }) },
                sealed,
                purged,
            )
        };
        let all = self.replicas[k - 1].logged_buckets.iter().map(|bucket| (*bucket, state(bucket)));
        all.filter(|(_, state)| *state != (0, Timestamp(0), Timestamp(0))).collect()
    }

    /// Whether the stores of replica `k`, which runs, have exactly what its log says.
    pub(crate) fn has_applied_log(&self, k: usize) -> bool {
        let running = self.running(k);
        !running.failed
            && running
                .shards
                .iter()
                .all(|shard| shard.has_applied_log() && shard.counters().values_given_up == 0)
    }

    /// The values that replica `k` could not read from its runs.
    pub(crate) fn lost_values(&self, k: usize) -> Vec<LostValue> {
        let shards = self.replicas[k - 1].running.iter().flat_map(|running| &running.shards);
        shards.flat_map(|shard| shard.store().lost_values().keys().cloned()).collect()
    }

    /// Does on replica `k`, which runs, what `kvctl lost give-up` does. Returns the values that it has given up.
    pub(crate) fn give_up_lost_values(&mut self, k: usize) -> Vec<LostValue> {
        let mut lost = self.lost_values(k);
        let shards = &mut self.replica(k).running_mut().shards;
        lost.retain(|lost| shards.iter_mut().any(|shard| shard.give_up_only_copy(lost)));
        if !lost.is_empty() {
            self.begin_checkpoint(k);
        }
        lost
    }

    /// How the copy of each other replica compares with one whose value replica `k` has lost; `None`: it can't answer.
    pub(crate) fn other_copies(&self, k: usize, lost: &LostValue) -> Vec<Option<Ordering>> {
        let (keyspace, partition) = (lost.keyspace, lost.token.partition());
        let version =
            |k| self.running(k).store_of(partition).held(keyspace, lost.token, &lost.key).map(Held::version);
        let topology = self.topology();
        let replicas =
            topology.keyspace(keyspace).into_iter().flat_map(|it| it.replica_sets(partition).replicas());
        let others = replicas.filter(|id| !topology.is_lost(*id)).map(|id| self.number_of(id));
        let compare = |other| {
            (self.is_up(other) && !self.lost_values(other).contains(lost))
                .then(|| version(other).cmp(&version(k)))
        };
        others.filter(|other| *other != k).map(compare).collect()
    }
}
