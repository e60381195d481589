//! The data centres of a simulated cluster.
//!
//! A plan and its history always use the first name of a data centre, also after the cluster has renamed it.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_node::{Founder, Topology};
use quorate_ring::Member;
use quorate_types::{ByteSize, Copies, DEFAULT_DATACENTER};
use quorate_wire::KeyspaceSpec;
use serde::{Deserialize, Serialize};

use super::{ClusterSpec, node_id};

/// Where the nodes and the first copies are. By default there is one data centre, and each keyspace has its `n`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Datacenters {
    /// The numbers of the nodes of each data centre, including the spares.
    pub nodes: BTreeMap<String, Vec<usize>>,
    /// The round trip between two data centres, in addition to the other delays of a link.
    pub rtt_ms: u64,
    /// The copies that every keyspace has at first, in place of its `n`.
    pub copies: BTreeMap<String, u8>,
    /// The home that every keyspace has at first.
    pub home: Option<String>,
}

impl Datacenters {
    pub(crate) fn is_default(&self) -> bool {
        *self == Datacenters::default()
    }

    /// The data centre of node `k`.
    pub(crate) fn of(&self, k: usize) -> &str {
        self.nodes.iter().find(|(_, nodes)| nodes.contains(&k)).map_or(DEFAULT_DATACENTER, |(name, _)| name)
    }

    pub(crate) fn nodes_in(&self, name: &str) -> &[usize] {
        self.nodes.get(name).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn round_trip(&self) -> Duration {
        Duration::from_millis(self.rtt_ms)
    }

    /// The name that a data centre has in `topology`.
    pub(crate) fn name_in<'a>(&self, topology: &'a Topology, name: &'a str) -> &'a str {
        let member = self.nodes_in(name).iter().find_map(|k| topology.member(node_id(*k)));
        member.map_or(name, |member| &member.datacenter)
    }

    /// The copies that a keyspace with this `n` has at first, in all data centres together.
    pub(crate) fn total_copies(&self, n: usize) -> usize {
        if self.is_default() { n } else { self.copies.values().copied().map(usize::from).sum() }
    }

    /// Checks that each of so many nodes is in one data centre, and that each has enough nodes for its copies.
    pub(crate) fn check(&self, nodes: usize) -> Result<(), String> {
        if let Some((name, copies)) =
            self.copies.iter().find(|(name, copies)| self.nodes_in(name).len() < usize::from(**copies))
        {
            return Err(format!("data centre {name:?} has too few nodes for {copies} copies"));
        }
        let mut listed: Vec<usize> = self.nodes.values().flatten().copied().collect();
        listed.sort_unstable();
        if self.is_default() || listed.into_iter().eq(1..=nodes) {
            return Ok(());
        }
        Err(format!("datacenters.nodes must list each of the nodes 1 to {nodes} once"))
    }

    /// The first topology, or why there can be none.
    pub(super) fn first_topology(&self, hash_seed: u64, founders: &ClusterSpec) -> Result<Topology, String> {
        let founder = |k| Founder {
            member: Member::new(node_id(k), 1.0, None),
            name: format!("n{k}"),
            addr: String::new(),
            datacenter: self.of(k).to_owned(),
        };
        let keyspaces = founders.keyspaces.iter().map(|space| {
            let kind = space.kind;
            let mut spec = KeyspaceSpec::new(&space.name, space.policy());
            if kind.is_cache() {
                spec.policy.cache_bytes_max = ByteSize(super::CACHE_BYTES_MAX);
            }
            spec.policy.serial = kind.is_serial();
            spec.policy.ordered = space.ordered;
            spec.policy.default_ttl = space.ttl();
            if let Some(keys_max) = space.keys_max {
                spec.policy.evict = quorate_types::Evict::Expiring;
                spec.policy.keys_max = keys_max;
            }
            if kind.is_notifying() {
                spec.policy.notify_keyspace_events = "EA".parse().expect("the flags are valid");
            }
            if !self.is_default() {
                spec.set_copies(Copies(self.copies.clone()));
                spec.policy.home.0.clone_from(&self.home);
            }
            spec
        });
        let nodes: Vec<Founder> = (1..=founders.nodes).map(founder).collect();
        Topology::founding_of(hash_seed, &nodes, keyspaces.collect()).map_err(|why| why.to_string())
    }
}
