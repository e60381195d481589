//! What a configuration says about members and keyspaces. Once the cluster is founded, its topology has priority.

use std::sync::Arc;
use std::time::Duration;

use quorate_node::Topology;
use quorate_ring::{Member, Ring};
use quorate_types::ConflictPolicy;
use quorate_wire::{Endpoints, IS_FOUNDED, KeyspaceSpec, PROTOCOL_MAX};

use super::table::KeyspaceOptions;
use super::{Config, KeyspaceConfig, NodeConfig, Origin};

impl Config {
    /// `cluster.seeds`: addresses of nodes that know the members.
    pub fn seeds(&self) -> &[String] {
        &self.join.seeds.0
    }

    /// `conflict` of the keyspace with this name.
    pub fn conflict(&self, keyspace: &str) -> ConflictPolicy {
        let mut all = self.keyspaces.iter().zip(&self.options);
        all.find(|(known, _)| known.name == keyspace).map(|(_, quorum)| quorum.conflict).unwrap_or_default()
    }

    /// Whether `nodes` are the first members of the cluster. If not, they are only settings of nodes that join it.
    pub fn has_member_list(&self) -> bool {
        self.seeds().is_empty() && !self.has_unlisted_node
    }

    /// The same for the first node of a cluster without a list: if it has no data and no seed answers, it founds the cluster.
    #[must_use]
    pub fn with_bootstrap(self) -> Config {
        Config { may_bootstrap: true, ..self }
    }

    /// The ring of these nodes and keyspaces. Milliseconds of work: keep it.
    ///
    /// # Panics
    /// May panic unless [`Config::has_member_list`].
    pub fn ring(&self) -> Arc<Ring> {
        self.ring_of(&self.nodes)
    }

    fn ring_of(&self, nodes: &[NodeConfig]) -> Arc<Ring> {
        let zone = |node: &NodeConfig| (!node.zone.is_empty()).then(|| node.zone.clone());
        let members: Vec<Member> =
            nodes.iter().map(|node| Member::new(node.number(), node.capacity, zone(node))).collect();
        let keyspaces: Vec<_> =
            self.keyspaces.iter().map(|keyspace| (keyspace.number(), keyspace.n)).collect();
        let ring = Ring::build(self.cluster_id().0, &members, &keyspaces);
        Arc::new(ring.expect("what the ring refuses, the check of the configuration has refused"))
    }

    /// The topology with which `nodes` found a cluster.
    pub(crate) fn first_topology(&self, nodes: &[NodeConfig]) -> Arc<Topology> {
        let describe = |number| {
            self.node_by_number(number).map(|node| (node.id.clone(), node.addr.clone())).unwrap_or_default()
        };
        Arc::new(Topology::listed(self.ring_of(nodes), self.keyspace_specs(), describe))
    }

    /// The keyspaces whose edits change the cluster. A node that joins without entries must not impose the defaults.
    pub(crate) fn configured_keyspaces(&self) -> Vec<KeyspaceSpec> {
        if self.has_keyspace_entries() || self.has_member_list() { self.keyspace_specs() } else { Vec::new() }
    }

    pub(crate) fn has_keyspace_entries(&self) -> bool {
        self.origins.keys().any(|path| path.starts_with("keyspace."))
    }

    /// Whether other nodes must be able to connect to these.
    pub(crate) fn has_peers(&self) -> bool {
        self.nodes.len() > 1 || !self.has_member_list()
    }

    /// The time after which a peer that is dialled has noticed the end of this node's last process.
    pub(crate) fn seen_down_within(&self) -> Duration {
        self.liveness.silent_after + Duration::from_secs(2)
    }

    /// The newest protocol for links to peers, as a hello has it.
    pub(crate) fn peer_protocol(&self, topology: &Topology) -> u16 {
        if topology.is_founded() { PROTOCOL_MAX | IS_FOUNDED } else { self.join.protocol_max }
    }

    /// Whether the file, a variable or a flag sets `path`.
    pub(crate) fn is_set(&self, path: &str) -> bool {
        self.origin(path) != Origin::Default
    }

    fn keyspace_specs(&self) -> Vec<KeyspaceSpec> {
        let spec = |(index, keyspace): (usize, &KeyspaceConfig)| {
            let policy = keyspace.policy(self.options.get(index).unwrap_or(&KeyspaceOptions::default()));
            KeyspaceSpec::new(&keyspace.name, policy)
        };
        self.keyspaces.iter().enumerate().map(spec).collect()
    }
}

impl NodeConfig {
    /// The addresses that it reports to the other nodes.
    pub(crate) fn endpoints(&self) -> Endpoints {
        let listeners: Vec<String> = self.resp_addr.0.iter().map(ToString::to_string).collect();
        Endpoints {
            addr: self.addr.clone(),
            resp_addr: listeners.join(", "),
            http_addr: self.http_addr.clone(),
        }
    }
}
