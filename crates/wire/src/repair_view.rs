//! A node's anti-entropy status, for operators.

use quorate_types::{KeyspaceId, NodeId, PartitionId};
use serde::{Deserialize, Serialize};

/// The status of the partitions that a node compares: those of which it is the first live replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairView {
    /// The node's wall clock, to which all other times here refer.
    pub wall_ms: u64,
    /// Each keyspace.
    pub keyspaces: Vec<KeyspaceRepair>,
    /// Queued and running pulls.
    pub pulls: u64,
    /// Records that the node lacked and has pulled since its start.
    pub pulled_records: u64,
    /// Bytes that it has pulled, digests and keys included.
    pub pulled_bytes: u64,
}

/// The copies of one keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceRepair {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// Partitions that the node compares; none, if there is one replica of each.
    pub compared: u32,
    /// Those of them that are identical on all replicas.
    pub identical: u32,
    /// As of when, at least, wall milliseconds.
    pub identical_ms: Option<u64>,
    /// Replicas that are not known to hold the same as this node.
    pub differing: Vec<DifferingReplica>,
    /// Partitions that are not known to be identical, some of them if there are many.
    pub partitions: Vec<DifferingPartition>,
    /// Deleted and expired records in this node's copies, of all partitions.
    pub dead: u64,
    /// All records dead before this time are purged, wall milliseconds; `None`: there are no dead records.
    pub dead_since_ms: Option<u64>,
}

/// A replica whose copies differ, or can't be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DifferingReplica {
    /// The replica.
    pub node: NodeId,
    /// Of how many partitions.
    pub partitions: u32,
    /// Since when the first of them has not been identical, wall milliseconds.
    pub since_ms: u64,
}

/// A partition that is not identical on all replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DifferingPartition {
    /// Since when, wall milliseconds.
    pub since_ms: u64,
    /// The partition.
    pub partition: PartitionId,
}

/// Most partitions that a view names.
const PARTITIONS_MAX: usize = 100;

impl RepairView {
    /// Adds the status of another shard or node.
    pub fn add(&mut self, other: RepairView) {
        self.wall_ms = self.wall_ms.max(other.wall_ms);
        self.pulls = self.pulls.saturating_add(other.pulls);
        self.pulled_records = self.pulled_records.saturating_add(other.pulled_records);
        self.pulled_bytes = self.pulled_bytes.saturating_add(other.pulled_bytes);
        for keyspace in other.keyspaces {
            let id = keyspace.keyspace;
            let known = self.keyspaces.iter().position(|known| known.keyspace == id);
            let at = known.unwrap_or(self.keyspaces.len());
            if known.is_none() {
                self.keyspaces.push(KeyspaceRepair::new(id));
            }
            self.keyspaces[at].add(keyspace);
        }
    }
}

impl KeyspaceRepair {
    /// An empty status.
    pub fn new(keyspace: KeyspaceId) -> KeyspaceRepair {
        KeyspaceRepair {
            keyspace,
            compared: 0,
            identical: 0,
            identical_ms: None,
            differing: Vec::new(),
            partitions: Vec::new(),
            dead: 0,
            dead_since_ms: None,
        }
    }

    /// The approximate time at which all compared partitions were last known to be identical; `None`: none is compared.
    pub fn proven_ms(&self) -> Option<u64> {
        let differing = self.partitions.iter().map(|partition| partition.since_ms);
        differing.chain(self.identical_ms).min()
    }

    fn add(&mut self, other: KeyspaceRepair) {
        self.compared = self.compared.saturating_add(other.compared);
        self.identical = self.identical.saturating_add(other.identical);
        self.identical_ms = earlier(self.identical_ms, other.identical_ms);
        for replica in other.differing {
            match self.differing.iter_mut().find(|known| known.node == replica.node) {
                Some(known) => {
                    known.partitions = known.partitions.saturating_add(replica.partitions);
                    known.since_ms = known.since_ms.min(replica.since_ms);
                }
                None => self.differing.push(replica),
            }
        }
        self.partitions.extend(other.partitions);
        self.partitions.sort_unstable();
        self.partitions.truncate(PARTITIONS_MAX);
        self.dead = self.dead.saturating_add(other.dead);
        self.dead_since_ms = earlier(self.dead_since_ms, other.dead_since_ms);
    }
}

fn earlier(a: Option<u64>, b: Option<u64>) -> Option<u64> {
    a.into_iter().chain(b).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(identical_ms: Option<u64>, partitions: std::ops::Range<u16>) -> RepairView {
        let partition = |partition| DifferingPartition { since_ms: 5, partition: PartitionId(partition) };
        let count = partitions.len() as u32;
        let keyspace = KeyspaceRepair {
            keyspace: KeyspaceId(1),
            compared: 1_000,
            identical: 1_000 - count,
            identical_ms,
            differing: vec![DifferingReplica { node: NodeId(count), partitions: count, since_ms: 5 }],
            partitions: partitions.map(partition).collect(),
            dead: 3,
            dead_since_ms: identical_ms,
        };
        RepairView { keyspaces: vec![keyspace], pulls: 1, ..RepairView::default() }
    }

    #[test]
    fn a_sum_has_the_oldest_times_and_names_some_partitions() {
        let mut sum = RepairView::default();
        for part in [view(None, 0..80), view(Some(8), 100..180), view(Some(7), 200..201)] {
            sum.add(part);
        }
        assert_eq!(sum.pulls, 3);
        let keyspace = &sum.keyspaces[0];
        assert_eq!((keyspace.compared, keyspace.identical, keyspace.dead), (3_000, 2_839, 9));
        assert_eq!((keyspace.identical_ms, keyspace.dead_since_ms), (Some(7), Some(7)));
        assert_eq!(keyspace.proven_ms(), Some(5));
        let differing: Vec<_> = keyspace.differing.iter().map(|replica| replica.partitions).collect();
        assert_eq!(differing, [160, 1]);
        assert_eq!((keyspace.partitions.len(), keyspace.partitions[99].partition), (100, PartitionId(119)));
    }
}
