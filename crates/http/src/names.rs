//! The names of members and keyspaces, which change while a listener serves.

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::NodeId;
use quorate_wire::{RingView, TopologyView};

/// The names in one topology.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    pub(crate) nodes: BTreeMap<NodeId, String>,
    pub(crate) keyspaces: BTreeSet<String>,
}

impl Names {
    /// Those of `topology`.
    pub fn of_topology(topology: &TopologyView) -> Names {
        Names {
            nodes: topology.members.iter().map(|member| (member.node, member.name.clone())).collect(),
            keyspaces: topology.keyspaces.iter().map(|entry| entry.spec.name.clone()).collect(),
        }
    }

    /// Those of `ring`.
    pub fn of_ring(ring: &RingView) -> Names {
        Names {
            nodes: ring.nodes.iter().map(|member| (member.node, member.name.clone())).collect(),
            keyspaces: ring.keyspaces.iter().map(|keyspace| keyspace.name.clone()).collect(),
        }
    }

    /// The name of `node`, or its number if it is not a member.
    pub(crate) fn name(&self, node: NodeId) -> String {
        self.nodes.get(&node).cloned().unwrap_or_else(|| node.to_string())
    }
}
