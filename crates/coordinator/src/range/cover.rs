//! The conditions that the answers to a range must meet. Any partition may have its next key, so all of them need their level.
//!
//! Partitions with the same replicas have the same condition. So three nodes with three copies have one instead of 4,096.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_membership::{Placement, ReplicaSets, Topology};
use quorate_types::{Level, NodeId, PARTITIONS, PartitionId, mutant};

use crate::quorum::Quorum;

/// The quorums of all partitions of a keyspace, at one level and in one topology.
#[derive(Debug)]
pub(super) struct Cover {
    /// One for each combination of replicas.
    pub(super) quorums: Vec<Quorum>,
    partitions_held: BTreeMap<NodeId, u16>,
}

impl Cover {
    fn new(topology: &Topology, keyspace: Placement, level: Level, coordinator: NodeId) -> Cover {
        let (mut quorums, mut partitions_held) = (BTreeMap::new(), BTreeMap::new());
        for partition in (0..PARTITIONS as u16).map(PartitionId) {
            let sets = keyspace.replica_sets(partition);
            sets.replicas().for_each(|node| *partitions_held.entry(node).or_default() += 1);
            let mut sorted: Vec<_> = sets.sets().map(<[NodeId]>::to_vec).collect();
            for set in &mut sorted {
                set.sort_unstable();
            }
            quorums.entry((sorted, keyspace.homes(partition))).or_insert_with(|| {
                mutant!(ranges::MissesLevel => return Quorum::new(sets, Level::One));
                if let ReplicaSets::Joint(_, new) = sets {
                    mutant!(ranges::LostInMove => return Quorum::new(ReplicaSets::Settled(new), level));
                }
                Quorum::of(topology, keyspace, partition, level, coordinator)
            });
        }
        Cover { quorums: quorums.into_values().collect(), partitions_held }
    }

    /// The number of partitions of which `node` has or is getting a copy.
    pub(super) fn partitions_held(&self, node: NodeId) -> u16 {
        self.partitions_held.get(&node).copied().unwrap_or(0)
    }
}

/// The covers that were needed in the active topology. Keyspaces with the same layout share them.
#[derive(Debug, Default)]
pub(super) struct Covers(Vec<((usize, Level), Arc<Cover>)>);

impl Covers {
    pub(super) fn of(
        &mut self,
        topology: &Topology,
        keyspace: Placement,
        level: Level,
        coordinator: NodeId,
    ) -> Arc<Cover> {
        let wanted = (usize::from(keyspace.entry.layout), level);
        let at = self.0.iter().position(|(known, _)| *known == wanted).unwrap_or_else(|| {
            self.0.push((wanted, Arc::new(Cover::new(topology, keyspace, level, coordinator))));
            self.0.len() - 1
        });
        Arc::clone(&self.0[at].1)
    }
}
