//! The names of members and keyspaces, which change while a listener serves.

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::{KeyspaceId, NodeId};
use quorate_wire::{KeyspaceSpec, RingView, TopologyView};
use serde_json::Value;

/// The names in one topology.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    pub(crate) nodes: BTreeMap<NodeId, String>,
    pub(crate) keyspaces: BTreeSet<String>,
    /// The keyspaces with `conflict = "siblings"`.
    pub(crate) with_siblings: BTreeSet<KeyspaceId>,
    /// The data centre of each member; empty if there is only one.
    pub(crate) datacenters: BTreeMap<NodeId, String>,
    pub(crate) specs: BTreeMap<KeyspaceId, KeyspaceSpec>,
}

impl Names {
    /// Those of `topology`.
    pub fn of_topology(topology: &TopologyView) -> Names {
        let with_siblings = topology.keyspaces.iter().filter(|entry| entry.spec.policy.has_siblings());
        let is_spread = topology.members.windows(2).any(|pair| pair[0].datacenter != pair[1].datacenter);
        let spread = topology.members.iter().filter(|_| is_spread);
        Names {
            datacenters: spread.map(|member| (member.node, member.datacenter.clone())).collect(),
            specs: topology.keyspaces.iter().map(|entry| (entry.spec.id, entry.spec.clone())).collect(),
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
            ..Names::default()
        }
    }

    /// `fields` with the data centre of `node`, if the cluster has several.
    pub(crate) fn with_datacenter(&self, node: NodeId, mut fields: Value) -> Value {
        if let Some(name) = self.datacenters.get(&node) {
            fields["datacenter"] = name.as_str().into();
        }
        fields
    }

    /// The name of `node`, or its number if it is not a member.
    pub(crate) fn name(&self, node: NodeId) -> String {
        self.nodes.get(&node).cloned().unwrap_or_else(|| node.to_string())
    }
}
