//! Counts the answers of the replicas to a truncation. It applies to every key, so each partition needs its level.
//!
//! The rule is that of a write, applied to each distinct set of replicas.

use std::collections::BTreeSet;

use quorate_membership::{Placement, Topology};
use quorate_types::{Level, NodeId, PartitionId, Receipt, Refusal, mutant};

use crate::context::lost_members;
use crate::plan::check_level;
use crate::quorum::{Quorum, required_of};
use crate::replicas::ReplicaMask;
use crate::shortage::shortage;

/// The state of one truncation. It sends nothing: the caller asks the nodes and passes in their answers.
#[derive(Clone, Debug)]
pub struct Truncation {
    level: Level,
    coordinator: NodeId,
    required: u8,
    /// The quorums of the partitions, each once.
    quorums: Vec<Quorum>,
    /// Members that are declared lost: they don't count.
    lost: Vec<NodeId>,
    acked: BTreeSet<NodeId>,
    refused: BTreeSet<NodeId>,
}

impl Truncation {
    /// A truncation of `keyspace` that `coordinator` has received, unless its level can never be met. O(partitions).
    pub fn new(
        topology: &Topology,
        keyspace: Placement<'_>,
        level: Level,
        coordinator: NodeId,
    ) -> Result<Truncation, Refusal> {
        check_level(keyspace.spec(), level)?;
        let quorums = quorums_of(topology, keyspace, level, coordinator);
        let of_all_copies = required_of(level, keyspace.policy().n);
        let of_counted = quorums.iter().map(|quorum| quorum.required).max().unwrap_or(of_all_copies);
        Ok(Truncation {
            level,
            coordinator,
            // A cluster may have fewer nodes than the keyspace has copies.
            required: if topology.has_datacenters() { of_counted } else { of_counted.min(of_all_copies) },
            quorums,
            lost: lost_members(topology),
            acked: BTreeSet::new(),
            refused: BTreeSet::new(),
        })
    }

    /// The topology has changed. The caller passes in again the confirmations that still count.
    pub fn replan(&mut self, topology: &Topology, keyspace: Placement<'_>) {
        (self.quorums, self.lost) =
            (quorums_of(topology, keyspace, self.level, self.coordinator), lost_members(topology));
        self.acked.clear();
    }

    /// How many replicas of each key must confirm it.
    pub fn required(&self) -> u8 {
        self.required
    }

    /// The smallest number of replicas of any partition for which `predicate` holds.
    pub fn min_replicas_where(&self, predicate: impl Fn(NodeId) -> bool) -> u8 {
        // While `n` changes, a partition may need more or fewer than `required`.
        let count = |quorum: &Quorum| {
            (quorum.count(self.members(quorum, &predicate)) + self.required).saturating_sub(quorum.required)
        };
        self.quorums.iter().map(count).min().unwrap_or(0)
    }

    /// A receipt that names a data centre with too few live replicas, if the cluster has several.
    pub fn shortage(&self, topology: &Topology, is_alive: impl Fn(NodeId) -> bool) -> Option<Box<Receipt>> {
        self.quorums
            .iter()
            .find_map(|quorum| shortage(topology, self.coordinator, quorum, self.members(quorum, &is_alive)))
    }

    fn members(&self, quorum: &Quorum, predicate: impl Fn(NodeId) -> bool) -> ReplicaMask {
        quorum.replicas.members_where(|node| predicate(node) && !self.lost.contains(&node))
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

    /// `node` refused it.
    pub fn on_refused(&mut self, node: NodeId) {
        self.refused.insert(node);
    }
}

fn quorums_of(
    topology: &Topology,
    keyspace: Placement<'_>,
    level: Level,
    coordinator: NodeId,
) -> Vec<Quorum> {
    let mut seen = BTreeSet::new();
    let is_new = |partition: &PartitionId| {
        let sets: Vec<BTreeSet<&NodeId>> =
            keyspace.replica_sets(*partition).sets().map(BTreeSet::from_iter).collect();
        seen.insert((sets, keyspace.homes(*partition)))
    };
    PartitionId::all()
        .filter(is_new)
        .map(|partition| Quorum::of(topology, keyspace, partition, level, coordinator))
        .collect()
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
        Truncation::new(&topology, topology.keyspace(KeyspaceId(1)).unwrap(), Level::Quorum, NODES[0])
            .unwrap()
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
