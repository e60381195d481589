//! Invariants of topologies that are checked all the time:
//!
//! - all nodes have the same topology of one epoch;
//! - an incomplete copy only answers reads that ask every replica.

use std::collections::BTreeMap;

use quorate_node::{ActiveTopology, LinkId};
use quorate_types::PartitionId;
use quorate_wire::{PageResult, PeerMessage, ReadResult};

use super::Cluster;

/// A link and the id of a read on it.
type ReadId = (LinkId, u64);

/// See the module.
#[derive(Default)]
pub(super) struct Invariants {
    /// The hash of each topology, by epoch.
    topologies: BTreeMap<u64, u64>,
    /// Partitions that are read from incomplete copies, by requests that do not ask every replica.
    asked: BTreeMap<ReadId, PartitionId>,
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
