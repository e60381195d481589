//! The names of members and keyspaces, which change while a listener serves.

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::{KeyspaceId, NodeId};
use quorate_wire::{RingView, TopologyView};

/// The names in one topology.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    pub(crate) nodes: BTreeMap<NodeId, String>,
    pub(crate) keyspaces: BTreeSet<String>,
    /// The keyspaces with `conflict = "siblings"`.
    pub(crate) with_siblings: BTreeSet<KeyspaceId>,
}

impl Names {
    /// Those of `topology`.
    pub fn of_topology(topology: &TopologyView) -> Names {
        let with_siblings = topology.keyspaces.iter().filter(|entry| entry.spec.policy.has_siblings());
        Names {
            nodes: topology.members.iter().map(|member| (member.node, member.name.clone())).collect(),
            keyspaces: topology.keyspaces.iter().map(|entry| entry.spec.name.clone()).collect(),
            with_siblings: with_siblings.map(|entry| KeyspaceId::of_name(&entry.spec.name)).collect(),
        }
    }

    /// Those of `ring`, for nodes without a topology.
    pub fn of_ring(ring: &RingView) -> Names {
        Names {
            nodes: ring.nodes.iter().map(|member| (member.node, member.name.clone())).collect(),
            keyspaces: ring.keyspaces.iter().map(|keyspace| keyspace.name.clone()).collect(),
            with_siblings: BTreeSet::new(),
        }
    }

    /// The name of `node`, or its number if it is not a member.
    pub(crate) fn name(&self, node: NodeId) -> String {
        self.nodes.get(&node).cloned().unwrap_or_else(|| node.to_string())
    }
}
