//! Keeps `replace_after` from weakening a majority.
//!
//! A silent member may be only cut off, and still serve by its old topology. A move ends when it has pulled from every replica that
//! is not lost, and a replica answers a pull only once it has saved the epoch of the move. So if the lost replicas are no majority,
//! every old majority has a member that has passed its data on, and that refuses the old replica set for good.
//!
//! A lost replica stays in its set until its move has ended. So members that are given up one after the other count together for as
//! long as they could still answer together.

use quorate_types::{DatacenterId, NodeId, PartitionId};
use quorate_wire::{MemberState, TopologyMember};

use super::Topology;
use crate::Placement;

impl Topology {
    /// A keyspace in which `nodes` and the lost members together are a majority of an old or a new replica set.
    /// O(layouts × partitions).
    pub fn majority_lost_with(&self, nodes: &[NodeId]) -> Option<Placement<'_>> {
        let is_gone = |node: &NodeId| nodes.contains(node) || self.is_lost(*node);
        self.keyspaces_by_layout().into_iter().map(|keyspaces| keyspaces[0]).find(|keyspace| {
            PartitionId::all().any(|partition| {
                let mut sets = keyspace.replica_sets(partition).sets().zip(keyspace.homes(partition));
                sets.any(|(replicas, home)| self.has_majority(replicas, home, &is_gone))
            })
        })
    }

    /// Whether the selected ones are a majority of all `replicas`, of their `home`, or of a data centre with several of them.
    fn has_majority(
        &self,
        replicas: &[NodeId],
        home: Option<DatacenterId>,
        is_selected: &impl Fn(&NodeId) -> bool,
    ) -> bool {
        let copies_in = |datacenter| self.within(datacenter, replicas);
        let datacenters = self.datacenters().iter().map(|datacenter| Some(datacenter.id));
        let mut groups = datacenters.filter(|id| copies_in(*id).count() > 1).chain([None, home]);
        groups.any(|group| 2 * copies_in(group).filter(is_selected).count() > copies_in(group).count())
    }

    /// Whether a replica that has lost data must wait for `node`, although that counts as lost. A write may have been only on
    /// these two, and no operator has accepted its loss.
    pub fn is_still_awaited(&self, node: NodeId) -> bool {
        // A member that a restore has left out can't return with its data.
        let precedes_restore = |absent: &TopologyMember| {
            let mut voters = self.voters().iter().filter_map(|voter| self.member(*voter));
            self.restored_from().is_some() && voters.all(|voter| voter.since > absent.since)
        };
        self.member(node).is_some_and(|it| it.state == MemberState::Absent && !precedes_restore(it))
    }
}
