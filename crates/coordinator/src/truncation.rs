//! Counts the answers of the replicas to a truncation. It applies to every key, so each partition needs its level.
//!
//! The rule is that of a write, applied to each distinct set of replicas.

use std::collections::BTreeSet;

use quorate_membership::{Placement, Topology};
use quorate_types::{Consistency, NodeId, PartitionId, mutant};

use crate::context::lost_members;
use crate::quorum::required_of;

/// The state of one truncation. It sends nothing: the caller asks the nodes and passes in their answers.
#[derive(Clone, Debug)]
pub struct Truncation {
    level: Consistency,
    required: u8,
    /// The replicas of the partitions, each set once.
    sets: BTreeSet<BTreeSet<NodeId>>,
    /// Members that are declared lost: they don't count.
    lost: Vec<NodeId>,
    acked: BTreeSet<NodeId>,
    refused: BTreeSet<NodeId>,
}

impl Truncation {
    /// A truncation of `keyspace` at `level`. O(partitions).
    pub fn new(topology: &Topology, keyspace: Placement<'_>, level: Consistency) -> Truncation {
        let (required, sets) = (required_of(level, keyspace.policy().n), sets_of(keyspace));
        Truncation {
            level,
            required,
            sets,
            lost: lost_members(topology),
            acked: BTreeSet::new(),
            refused: BTreeSet::new(),
        }
    }

    /// The topology has changed. The caller passes in again the confirmations that still count.
    pub fn replan(&mut self, topology: &Topology, keyspace: Placement<'_>) {
        (self.sets, self.lost) = (sets_of(keyspace), lost_members(topology));
        self.acked.clear();
    }

    /// How many replicas of each key must confirm it.
    pub fn required(&self) -> u8 {
        self.required
    }

    /// The smallest number of replicas of any partition for which `predicate` holds.
    pub fn min_replicas_where(&self, predicate: impl Fn(NodeId) -> bool) -> u8 {
        let count = |set: &BTreeSet<NodeId>| {
            // While `n` changes, a set may need more or fewer than `required`.
            let count =
                set.iter().filter(|node| predicate(**node) && !self.lost.contains(node)).count() as u8;
            (count + self.required).saturating_sub(required_of(self.level, set.len()))
        };
        self.sets.iter().map(count).min().unwrap_or(0)
    }

    /// The smallest number of confirmations of any key.
    pub fn acked(&self) -> u8 {
        let acked = self.min_replicas_where(|node| self.acked.contains(&node));
        mutant!(TruncationOneShort => return acked + 1);
        acked
    }

    /// Whether the outcome is final: enough replicas confirmed it, or too many refused.
    pub fn is_decided(&self) -> bool {
        let possible_answers = |node| self.acked.contains(&node) || !self.refused.contains(&node);
        self.acked() >= self.required || self.min_replicas_where(possible_answers) < self.required
    }

    /// Whether `node` has confirmed or refused it.
    pub fn is_answered_by(&self, node: NodeId) -> bool {
        self.acked.contains(&node) || self.refused.contains(&node)
    }

    /// `node` has it on disk, on all its shards.
    pub fn on_acked(&mut self, node: NodeId) {
        self.acked.insert(node);
    }

    /// Starts again with another mark: earlier answers don't count.
    pub fn begin_again(&mut self) {
        (self.acked, self.refused) = (BTreeSet::new(), BTreeSet::new());
    }

    /// `node` refused it.
    pub fn on_refused(&mut self, node: NodeId) {
        self.refused.insert(node);
    }
}

fn sets_of(keyspace: Placement<'_>) -> BTreeSet<BTreeSet<NodeId>> {
    let sets = PartitionId::all().flat_map(|partition| keyspace.replica_sets(partition).sets());
    sets.map(|set| set.iter().copied().collect()).collect()
}

#[cfg(test)]
mod tests {
    use quorate_ring::{Member, Ring};
    use quorate_types::{KeyspaceId, KeyspacePolicy};

    use super::*;

    const NODES: [NodeId; 5] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4), NodeId(5)];

    fn truncation() -> Truncation {
        let members = NODES.map(|node| Member::new(node, 1.0, None));
        let ring = Ring::build(3, &members, &[(KeyspaceId(1), 3)]).unwrap();
        let topology = Topology::unnamed(ring.into(), &[(KeyspaceId(1), KeyspacePolicy::default())].into());
        Truncation::new(&topology, topology.keyspace(KeyspaceId(1)).unwrap(), Consistency::Quorum)
    }

    #[test]
    fn it_is_written_when_two_of_three_replicas_of_every_partition_have_it() {
        let mut truncation = truncation();
        for (node, acked) in NODES.into_iter().zip([0, 0, 1, 2]) {
            truncation.on_acked(node);
            assert_eq!((truncation.acked(), truncation.is_decided()), (acked, acked == 2), "{node:?}");
        }
    }

    #[test]
    fn it_is_lost_when_two_replicas_of_some_partition_refuse() {
        let mut truncation = truncation();
        truncation.on_refused(NODES[0]);
        assert!(!truncation.is_decided());
        truncation.on_refused(NODES[1]);
        assert!(truncation.is_decided() && truncation.acked() < truncation.required());
        assert_eq!(truncation.min_replicas_where(|node| node != NODES[4]), 2);
    }
}
