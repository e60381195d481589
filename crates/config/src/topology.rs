//! What a configuration says about members and keyspaces. Once the cluster is founded, its topology has priority.

use std::sync::Arc;
use std::time::Duration;

use quorate_membership::{Founder, Topology, TopologyInvalid};
use quorate_ring::{Member, Ring};
use quorate_wire::{Endpoints, IS_FOUNDED, KeyspaceSpec, PROTOCOL_MAX, PROTOCOL_MIN};

use super::{Config, KeyspaceConfig, NodeConfig, Origin};

impl Config {
    /// `cluster.seeds`: addresses of nodes that know the members.
    pub fn seeds(&self) -> &[String] {
        &self.cluster.seeds.0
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

    /// The same for a node that moves itself to `zone` whenever it is a member in another one. An empty zone has no effect.
    #[doc(hidden)]
    #[must_use]
    pub fn with_kept_zone(self, zone: Option<&str>) -> Config {
        Config { kept_zone: zone.filter(|zone| !zone.is_empty()).map(str::to_owned), ..self }
    }

    /// The ring of these nodes and keyspaces; with several data centres, that of the first by name. Milliseconds of work: keep it.
    ///
    /// # Panics
    /// May panic unless [`Config::has_member_list`].
    pub fn ring(&self) -> Arc<Ring> {
        Arc::clone(self.listed_topology().ring())
    }

    /// The topology with which the listed nodes found a cluster. Its type is internal to Quorate.
    ///
    /// # Panics
    /// May panic unless [`Config::has_member_list`].
    #[doc(hidden)]
    pub fn listed_topology(&self) -> Arc<Topology> {
        self.first_topology(&self.nodes)
            .expect("what a topology refuses, the check of the configuration has refused")
    }

    /// The topology with which `nodes` found a cluster.
    pub fn first_topology(&self, nodes: &[NodeConfig]) -> Result<Arc<Topology>, TopologyInvalid> {
        let zone = |node: &NodeConfig| (!node.zone.is_empty()).then(|| node.zone.clone());
        let founder = |node: &NodeConfig| Founder {
            member: Member::new(node.number(), node.capacity, zone(node)),
            name: node.id.clone(),
            addr: node.addr.clone(),
            datacenter: node.datacenter.clone(),
        };
        let founders: Vec<Founder> = nodes.iter().map(founder).collect();
        Topology::founding_of(self.cluster_id().0, &founders, self.first_keyspaces(nodes)).map(Arc::new)
    }

    /// The keyspaces with which `nodes` found a cluster. If all are in one data centre, `n` means the copies there.
    pub(super) fn first_keyspaces(&self, nodes: &[NodeConfig]) -> Vec<KeyspaceSpec> {
        let datacenters = self.by_datacenter(nodes);
        let only = datacenters.keys().next().copied().filter(|_| datacenters.len() == 1);
        self.keyspace_specs().into_iter().map(|spec| spec.located_in(only)).collect()
    }

    /// Sets `n` of the keyspaces that only have `copies`.
    pub(super) fn derive_copies(&mut self) {
        for keyspace in &mut self.keyspaces {
            if !keyspace.copies.0.is_empty()
                && !self.origins.contains_key(&format!("keyspace.{}.n", keyspace.name))
            {
                keyspace.n = keyspace.copies.total();
            }
        }
    }

    /// The keyspaces whose edits change the cluster. A node that joins without entries must not impose the defaults.
    pub fn configured_keyspaces(&self) -> Vec<KeyspaceSpec> {
        if self.has_keyspace_entries() || self.has_member_list() { self.keyspace_specs() } else { Vec::new() }
    }

    /// Whether it does not say how many copies `keyspace` has. A new keyspace then gets the usual number, and an existing one keeps its own.
    pub fn leaves_copies_open(&self, keyspace: &str) -> bool {
        !["n", "copies"].iter().any(|key| self.is_set(&format!("keyspace.{keyspace}.{key}")))
    }

    /// Whether it has any `[[keyspace]]` entry.
    pub fn has_keyspace_entries(&self) -> bool {
        self.origins.keys().any(|path| path.starts_with("keyspace."))
    }

    /// Whether other nodes must be able to connect to these.
    pub fn has_peers(&self) -> bool {
        self.nodes.len() > 1 || !self.has_member_list()
    }

    /// The time after which a peer that is dialled has noticed the end of this node's last process.
    pub fn seen_down_within(&self) -> Duration {
        self.liveness.silent_after + Duration::from_secs(2)
    }

    /// The newest protocol for links to peers, as a hello has it.
    pub fn peer_protocol(&self, topology: &Topology) -> u16 {
        if topology.is_founded() { PROTOCOL_MAX | IS_FOUNDED } else { self.protocol_max() }
    }

    /// `cluster.protocol_max`, or the oldest protocol of this release if that is newer.
    pub fn protocol_max(&self) -> u16 {
        self.cluster.protocol_max.max(PROTOCOL_MIN)
    }

    /// Whether the file, a variable or a flag sets `path`.
    pub fn is_set(&self, path: &str) -> bool {
        self.origin(path) != Origin::Default
    }

    fn keyspace_specs(&self) -> Vec<KeyspaceSpec> {
        self.keyspaces.iter().map(KeyspaceConfig::spec).collect()
    }
}

impl NodeConfig {
    /// The addresses that it reports to the other nodes.
    pub fn endpoints(&self) -> Endpoints {
        let listeners: Vec<String> = self.resp_addr.0.iter().map(ToString::to_string).collect();
        Endpoints {
            addr: self.addr.clone(),
            resp_addr: listeners.join(", "),
            http_addr: self.http_addr.clone(),
        }
    }
}
