//! Invariants of topologies and repair that are checked all the time:
//!
//! - all nodes have the same topology of one epoch;
//! - an incomplete copy only answers reads that ask every replica;
//! - it is complete only after every other replica has answered its pull;
//! - a bucket is purged only after all its replicas were sealed for `purge_delay`, which outlasts every request.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_node::{ActiveTopology, Effects, LinkId};
use quorate_store::log::{self, KIND_PURGE, KIND_SEAL, LogEntry, PartitionMark};
use quorate_types::{BucketId, Mono, NodeId, PartitionId, Timestamp};
use quorate_wire::{Outlined, PageResult, PeerMessage, ReadResult};

use super::{Cluster, node_id};

/// A link and the id of a read on it.
type ReadId = (LinkId, u64);

/// See the module.
#[derive(Default)]
pub(super) struct Invariants {
    /// The hash of each topology, by epoch.
    topologies: BTreeMap<u64, u64>,
    /// Partitions that are read from incomplete copies, by requests that do not ask every replica.
    asked: BTreeMap<ReadId, PartitionId>,
    /// The last topology of each replica, with its incarnation.
    active: BTreeMap<usize, (u64, ActiveTopology)>,
    /// Unanswered requests of pulls.
    pulls: BTreeMap<ReadId, BucketId>,
    /// Which replica got an answer for which bucket from which other one.
    pulled: BTreeSet<(usize, BucketId, NodeId)>,
    /// The seals of each copy, and when they were logged.
    seals: BTreeMap<(NodeId, BucketId), Vec<(Timestamp, Mono)>>,
    violated: Vec<String>,
}

impl Cluster {
    /// The violations so far.
    pub fn violations(&self) -> &[String] {
        &self.invariants.violated
    }

    pub(super) fn violated(&mut self, what: String) {
        self.invariants.violated.push(what);
    }

    pub(super) fn check_topology(&mut self, k: usize, active: &ActiveTopology) {
        let (epoch, hash) = (active.topology.epoch(), active.topology.hash());
        if *self.invariants.topologies.entry(epoch).or_insert(hash) != hash {
            self.violated(format!("n{k} has another topology of epoch {epoch} than other nodes"));
        }
        let incarnation = self.incarnation(k);
        if let Some((of, before)) = self.invariants.active.insert(k, (incarnation, active.clone()))
            && of == incarnation
            && before.is_disk_registered
        {
            for partition in before.behind.iter().filter(|partition| !active.behind.contains(*partition)) {
                self.check_caught_up(k, partition);
            }
        }
    }

    fn check_caught_up(&mut self, k: usize, partition: PartitionId) {
        let own = node_id(k);
        for &(keyspace, n) in self.ring.keyspaces() {
            let (bucket, replicas) = (BucketId { keyspace, partition }, self.ring.replicas(partition, n));
            let mut others = replicas.iter().filter(|other| **other != own);
            if replicas.contains(&own)
                && !others.all(|other| self.invariants.pulled.remove(&(k, bucket, *other)))
            {
                let what = format!("n{k} has caught up on partition {partition} without one of its replicas");
                return self.invariants.violated.push(what);
            }
        }
    }

    /// Checks the records that replica `k` appends to its log.
    pub(super) fn check_log(&mut self, k: usize, out: &Effects) {
        for record in out.log.records().filter(|record| matches!(record.kind, KIND_SEAL | KIND_PURGE)) {
            match log::decode(record.kind, record.bytes) {
                Ok(LogEntry::Seal(PartitionMark { keyspace, partition, through })) => {
                    let copy = (node_id(k), BucketId { keyspace, partition });
                    self.invariants.seals.entry(copy).or_default().push((through, self.kernel.now()));
                }
                Ok(LogEntry::Purge(mark)) => self.check_purge(k, mark),
                _ => self.violated(format!("n{k} logs an invalid seal or purge")),
            }
        }
    }

    fn check_purge(&mut self, k: usize, PartitionMark { keyspace, partition, through }: PartitionMark) {
        let replicas = self.ring.replicas(partition, self.ring.n(keyspace).unwrap_or(1));
        let (now, delay) = (self.kernel.now(), Duration::from_millis(self.spec.tuning.purge_delay_ms));
        let is_sealed = |node: &NodeId| {
            let seals = self.invariants.seals.get(&(*node, BucketId { keyspace, partition }));
            seals.into_iter().flatten().any(|&(sealed, at)| sealed >= through && at + delay <= now)
        };
        if replicas.len() > 1 && !replicas.iter().all(is_sealed) {
            self.violated(format!(
                "n{k} purges partition {partition} before all replicas were sealed for purge_delay"
            ));
        }
    }

    /// Checks a message from replica `from` to replica `to`.
    pub(super) fn check_message(&mut self, link: LinkId, from: usize, to: usize, message: &PeerMessage) {
        match message {
            PeerMessage::Read { id, ring_hash, key, .. } => {
                let partition = self.partition_of(key);
                self.check_read((link, *id), from, to, *ring_hash, partition);
            }
            PeerMessage::ReadPage { id, ring_hash, partition, .. } => {
                self.check_read((link, *id), from, to, *ring_hash, *partition);
            }
            PeerMessage::ReadReply { id, result: ReadResult::Refused(_) }
            | PeerMessage::PageReply { id, result: PageResult::Refused(_) } => {
                self.invariants.asked.remove(&(link, *id));
            }
            PeerMessage::ReadReply { id, .. } | PeerMessage::PageReply { id, .. } => {
                self.check_read_answer((link, *id), from);
            }
            PeerMessage::Outline(request) => {
                self.invariants.pulls.insert((link, request.id), request.bucket);
            }
            // A request that was refused may be answered too, if the network duplicates it.
            PeerMessage::Outlined { id, result: Outlined::Ranges { .. } | Outlined::Keys { .. } } => {
                let answered = self.invariants.pulls.remove(&(link, *id));
                self.invariants.pulled.extend(answered.map(|bucket| (to, bucket, node_id(from))));
            }
            _ => {}
        }
    }

    fn check_read(&mut self, read: ReadId, by: usize, of: usize, tag: u64, partition: PartitionId) {
        if !self.is_up(of) || !self.is_up(by) {
            return;
        }
        // Either of them may know a newer topology than the other.
        let marks = [by, of].map(|k| !self.active_topology(k).topology.tag_for(self.ring.hash()));
        if self.active_topology(of).behind.contains(partition) && !marks.contains(&tag) {
            self.invariants.asked.insert(read, partition);
        }
    }

    fn check_read_answer(&mut self, read: ReadId, by: usize) {
        let Some(partition) = self.invariants.asked.remove(&read) else { return };
        if self.active_topology(by).behind.contains(partition) {
            self.violated(format!(
                "n{by} answers a read of partition {partition}, of which its copy is incomplete"
            ));
        }
    }
}
