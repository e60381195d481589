//! The topology as clients get it.

use std::collections::BTreeMap;

use quorate_node::{ActiveTopology, Topology};
use quorate_types::{DEFAULT_DATACENTER, NodeId, PartitionId};
use quorate_wire::{
    DatacenterView, Datacenters, KeyspaceEntry, RingKeyspace, RingNode, RingView, TopologyMember,
};

use crate::state::NodeState;

impl NodeState {
    /// The members by data centre.
    pub(crate) fn datacenters(&self) -> Datacenters {
        let active = self.active_topology();
        let mut by_name: BTreeMap<String, DatacenterView> = BTreeMap::new();
        for member in active.topology.members() {
            by_name.entry(member.datacenter.clone()).or_default().nodes.insert(member.node);
        }
        for datacenter in active.topology.datacenters() {
            let copies = datacenter
                .ring
                .iter()
                .flat_map(|ring| ring.keyspaces())
                .map(|&(keyspace, n)| (keyspace, n as u8));
            by_name.entry(datacenter.name.clone()).or_default().copies.extend(copies);
        }
        Datacenters::new(self.ring_view(&active), self.local_datacenter(&active.topology).to_owned(), by_name)
    }

    /// The name of the data centre to which this node sends its clients. One that is no member goes by its configuration.
    pub(crate) fn local_datacenter<'a>(&self, topology: &'a Topology) -> &'a str {
        let (members, configured) =
            (topology.members(), self.settings.at_start().datacenter(&self.identity.name));
        let neighbour = || members.iter().find(|member| member.datacenter == configured).or(members.first());
        topology
            .member(self.identity.node)
            .or_else(neighbour)
            .map_or(DEFAULT_DATACENTER, |member| &member.datacenter)
    }

    /// All members with their vnodes: where copies are once all moves have ended. Only active members have vnodes.
    pub(crate) fn ring_view(&self, active: &ActiveTopology) -> RingView {
        let (ring, down) = (active.topology.ring(), self.peer_health.down());
        let node = |member: &TopologyMember| RingNode {
            node: member.node,
            name: member.name.clone(),
            addr: self.addresses(active, member).into_iter().next().unwrap_or_default(),
            capacity: member.capacity,
            zone: member.zone.clone(),
            alive: !down.contains(&member.node),
            vnodes: member.vnodes.clone(),
            owned_partitions: 0,
        };
        let members = active.topology.members().iter();
        let mut nodes: BTreeMap<NodeId, RingNode> =
            members.map(|member| (member.node, node(member))).collect();
        for ring in active.topology.datacenters().iter().filter_map(|datacenter| datacenter.ring.as_ref()) {
            for partition in PartitionId::all() {
                nodes.entry(ring.replicas(partition, 1)[0]).and_modify(|node| node.owned_partitions += 1);
            }
        }
        RingView {
            cluster: self.identity.cluster,
            cluster_name: self.identity.cluster_name.clone(),
            ring_hash: active.topology.ring_hash(),
            hash_seed: ring.seed(),
            nodes: nodes.into_values().collect(),
            keyspaces: self.keyspaces(&active.topology),
        }
    }

    /// The keyspaces of `topology`: those of the configuration in its order, then the others by name.
    pub(crate) fn keyspaces(&self, topology: &Topology) -> Vec<RingKeyspace> {
        let config = self.settings.current();
        let keyspace = |KeyspaceEntry { spec, .. }: &KeyspaceEntry| RingKeyspace {
            id: spec.id,
            name: spec.name.clone(),
            n: spec.policy.n as u8,
            read: spec.policy.read_level,
            write: spec.policy.write_level,
        };
        let mut all: Vec<RingKeyspace> = topology.view().keyspaces.iter().map(keyspace).collect();
        let listed: BTreeMap<&str, usize> =
            config.keyspaces.iter().map(|listed| listed.name.as_str()).zip(0..).collect();
        let position = |name: &str| listed.get(name).copied().unwrap_or(usize::MAX);
        all.sort_by_cached_key(|keyspace| (position(&keyspace.name), keyspace.name.clone()));
        all
    }
}
