//! V1: when a keyspace becomes serial, the replicas of each key are equal, and no record has a timestamp above the first `top`.
//! V2: afterwards a replica logs only those records, the journal and committed puts, and no round runs on another key.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_node::Topology;
use quorate_serial::is_journal_key;
use quorate_store::log::LogEntry;
use quorate_types::{BucketId, KeyVote, KeyspaceId, RecordRef, Timestamp, TruncationMark, Version};
use quorate_wire::Conversion;

use super::Context;
use super::journals::Journals;
use crate::cluster::node_id;

/// The keyspace that has become serial.
pub(super) struct Converted {
    keyspace: KeyspaceId,
    epoch: u64,
    top: Timestamp,
    /// What was dead by then may differ between replicas.
    dead_by: Timestamp,
    mark: Option<TruncationMark>,
    /// The newest version of each key that was not dead, or `None`. Keys without a running replica are missing.
    compared: BTreeMap<Bytes, Option<Version>>,
    /// Checks the puts.
    pub journals: Journals,
}

impl Converted {
    /// Checks V1, if a keyspace has become serial with the new `topology`.
    pub fn of(cx: &mut Context<'_>, topology: &Topology) -> Option<Converted> {
        let (_, before) = cx.topologies.range(..topology.epoch()).next_back()?;
        let (keyspace, Conversion::Sealed { dead_by, .. }) = before.conversion()? else { return None };
        let (keyspace, epoch) = (keyspace.id(), topology.epoch());
        let top = topology.keyspace(keyspace)?.spec().converted_at()?;
        let (compared, journals) = (BTreeMap::new(), Journals::new(Some(keyspace)));
        let mut converted = Converted { keyspace, epoch, top, dead_by, mark: None, compared, journals };
        for key in cx.logged.keys_of(keyspace) {
            converted.compare(cx, topology, key);
        }
        Some(converted)
    }

    fn compare(&mut self, cx: &mut Context<'_>, topology: &Topology, key: &Bytes) {
        let (partition, mut copies) = (cx.partition_of(key), BTreeMap::new());
        for node in topology.replicas(BucketId { keyspace: self.keyspace, partition }) {
            // A node may have failed since its report.
            let k = cx.replicas.number_of(*node);
            let has_its_disk = || cx.replicas[k].shards()[0].active_topology().is_disk_registered;
            if !cx.replicas[k].is_up() || !has_its_disk() || !cx.store_of(k, key).is_loaded(partition) {
                continue;
            }
            let store = cx.store_of(k, key);
            self.mark = self.mark.max(store.truncation(self.keyspace));
            let held = store.held(self.keyspace, cx.ring.token(key), key).map(|held| RecordRef {
                version: held.version(),
                value: (!held.is_tombstone()).then_some(&[][..]),
                expiry: held.expiry(),
            });
            copies.insert(k, held.filter(|record| !self.is_dead(*record)).map(RecordRef::newest));
        }
        let (Some(&oldest), Some(&newest)) = (copies.values().min(), copies.values().max()) else { return };
        let name = key.escape_ascii();
        if oldest != newest {
            cx.violated(format!("the keyspace becomes serial with these copies of {name}: {copies:?} (V1)"));
        } else if let Some(version) = newest.filter(|version| version.timestamp > self.top) {
            cx.violated(format!("{version} of {name} is above the first journal, {:?} (V1)", self.top));
        }
        self.compared.insert(key.clone(), newest);
    }

    fn is_dead(&self, record: RecordRef<'_>) -> bool {
        record.dead_from().is_some_and(|from| from <= self.dead_by)
            || self.mark.is_some_and(|mark| record.newest().timestamp <= mark.0)
    }

    /// Checks an entry that node `k` logs in `epoch`.
    pub fn check_entry(&mut self, cx: &mut Context<'_>, (k, epoch): (usize, u64), entry: &LogEntry<'_>) {
        // A node that was declared lost may go on by itself with its old topology.
        // docs/operations/topology.md: "Keep a member stopped once you have declared it lost."
        if epoch < self.epoch && cx.topologies[&self.epoch].is_lost(node_id(k)) {
            return;
        }
        match *entry {
            LogEntry::Vote { keyspace, key, vote, .. }
                if keyspace == self.keyspace
                    && !is_journal_key(key)
                    && (KeyVote(vote).is_open() || KeyVote(vote).promise().timestamp > self.top) =>
            {
                cx.violated(format!(
                    "n{k} promises a round on {} in a serial keyspace (V2)",
                    key.escape_ascii()
                ));
            }
            LogEntry::Mutation { keyspace, key, record }
            | LogEntry::Vote { keyspace, key, record: Some(record), .. }
                if keyspace == self.keyspace
                    && record.newest().timestamp <= self.top
                    && !is_journal_key(key) =>
            {
                let version = record.newest();
                // A read repair passes on the mark of the first flush as a tombstone.
                let is_flushed = record.value.is_none() && version.timestamp == self.top;
                let is_known = match self.compared.get(key) {
                    Some(compared) => Some(version) <= *compared,
                    None => cx.logged.keys_of(keyspace).any(|known| known == key),
                };
                if !is_known && !is_flushed && !self.is_dead(record) {
                    cx.violated(format!(
                        "n{k} stores the old write {version} of {} in a serial keyspace (V2)",
                        key.escape_ascii()
                    ));
                }
            }
            LogEntry::Truncation { keyspace, mark }
                if keyspace == self.keyspace && Some(mark) <= self.mark => {}
            _ => self.journals.check_entry(cx, k, entry),
        }
    }
}
