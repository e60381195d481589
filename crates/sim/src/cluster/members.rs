//! Members that change: the first ones, the newest topology, and operators' requests.
//!
//! Every node runs from the start. One that is not a member, not yet or no longer, only coordinates requests.

use std::sync::Arc;
use std::time::Duration;

use quorate_node::{MembershipConfig, Topology};
use quorate_ring::{Member, Ring};
use quorate_types::{BucketId, NodeId};
use quorate_wire::{Admin, AdminReply, MemberState, RequestBody, ResponseBody};
use serde::{Deserialize, Serialize};

use super::{Cluster, ClusterSpec, node_id};
use crate::random::Streams;

/// Which nodes are members at first, and how members change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Membership {
    /// So many nodes, the last ones, are not members at first.
    pub spares: usize,
    /// `replace_after`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replace_after_ms: Option<u64>,
    /// The partitions that move to a node at a time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moves_max: Option<usize>,
}

impl Membership {
    pub(crate) fn is_default(&self) -> bool {
        *self == Membership::default()
    }

    pub(super) fn config(self) -> MembershipConfig {
        let default = MembershipConfig::default();
        let replace_after = self.replace_after_ms.map(Duration::from_millis);
        MembershipConfig { replace_after, moves_max: self.moves_max.unwrap_or(default.moves_max), ..default }
    }

    /// The specification of the first members alone.
    pub(crate) fn founders(self, spec: &ClusterSpec) -> ClusterSpec {
        spec.clone().with_nodes(spec.nodes.saturating_sub(self.spares))
    }
}

/// The first topology of a cluster with a valid specification.
pub(crate) fn listed(seed: u64, founders: &ClusterSpec) -> Topology {
    let members: Vec<_> = (1..=founders.nodes).map(|k| Member::new(node_id(k), 1.0, None)).collect();
    let keyspaces: Vec<_> = founders.keyspaces.iter().map(|space| (space.id(), space.n)).collect();
    let hash_seed = Streams::new(seed).number("ring", &[]);
    let ring = Ring::build(hash_seed, &members, &keyspaces).expect("a checked specification makes a ring");
    let specs =
        founders.keyspaces.iter().map(|space| quorate_wire::KeyspaceSpec::new(&space.name, space.policy()));
    let name = |node| (1..=founders.nodes).find(|k| node_id(*k) == node).map(|k| format!("n{k}"));
    Topology::listed(Arc::new(ring), specs.collect(), |node| (name(node).unwrap_or_default(), String::new()))
}

impl Cluster {
    /// The newest topology that any node has had.
    pub fn topology(&self) -> &Arc<Topology> {
        self.topologies.values().next_back().expect("there is a first topology")
    }

    /// The topologies that nodes have had after `epoch`.
    pub(crate) fn topologies_after(&self, epoch: u64) -> impl Iterator<Item = &Arc<Topology>> {
        self.topologies.range(epoch + 1..).map(|(_, topology)| topology)
    }

    /// The topology of node `k` on an empty disk: that of its list of nodes, or else of a seed. A node that was ever removed
    /// has no list: cut off, it would serve as a cluster of its own (ADR 13). Nor has the last of the listed nodes to lose its disk
    /// after others have joined: they would found a second cluster (ADR 12).
    pub(super) fn initial_topology(&self, k: usize) -> Arc<Topology> {
        let was_always_member =
            self.topologies.values().all(|topology| topology.member(node_id(k)).is_some());
        let is_only_cluster = |listed: &Topology| {
            let is_listed = |node| listed.member(node).is_some();
            self.topology().members().iter().all(|member| is_listed(member.node))
                || self.nodes_with_founded_topology().any(|other| other != k && is_listed(node_id(other)))
        };
        let first = self.topologies.values().next();
        let listed = first.filter(|listed| was_always_member && is_only_cluster(listed));
        Arc::clone(listed.unwrap_or(self.topology()))
    }

    pub(crate) fn bucket_of(&self, space: usize, key: &[u8]) -> BucketId {
        BucketId { keyspace: self.spec.keyspaces[space].id(), partition: self.partition_of(key) }
    }

    /// Whether `nodes` were the replicas of a bucket in some epoch, in this order.
    pub(crate) fn were_replicas(&self, bucket: BucketId, nodes: &[NodeId]) -> bool {
        let mut keyspaces =
            self.topologies.values().filter_map(|topology| topology.keyspace(bucket.keyspace));
        keyspaces.any(|keyspace| keyspace.replica_sets(bucket.partition).replicas().eq(nodes.iter().copied()))
    }

    /// Sends an operator's request to node `k`, and waits for the reply.
    pub fn admin(&mut self, k: usize, admin: Admin) -> AdminReply {
        let request = self.request(RequestBody::Admin(Box::new(admin)));
        match self.ask(k, request).body {
            ResponseBody::Admin(reply) => *reply,
            other => panic!("{other:?} answers an operator's request"),
        }
    }

    /// What keeps the running nodes from having the newest topology, and the members from holding exactly the copies that
    /// belong on them. `None`: nothing.
    pub fn unbalanced(&self) -> Option<String> {
        let topology = self.topology();
        if let Some((id, place)) = topology.misplaced().next() {
            return Some(format!(
                "{} partitions must move, such as {id:?}: {place:?}",
                topology.misplaced().count()
            ));
        }
        (1..=self.spec.nodes).filter(|k| self.is_up(*k)).find_map(|k| {
            let active = self.active_topology(k);
            if active.topology != *topology {
                return Some(format!("n{k} has epoch {} of {}", active.topology.epoch(), topology.epoch()));
            }
            let state = topology.member(node_id(k))?.state;
            let shards = self.running(k).shards.iter();
            let surplus: u64 = shards.map(|shard| shard.status(self.now()).surplus_buckets).sum();
            let behind = active.behind.iter().count();
            (state != MemberState::Active || surplus > 0 || behind > 0).then(|| {
                format!("n{k} is {state:?}, has {surplus} surplus buckets, and lacks {behind} partitions")
            })
        })
    }

    /// The members that node `k`, which runs, suspects to have failed.
    pub fn suspected_by(&self, k: usize) -> Vec<usize> {
        let table = self.running(k).shards[0].gossip_table(self.kernel.now());
        let is_suspected = |k: &usize| table.iter().any(|row| row.node == node_id(*k) && row.is_suspected);
        (1..=self.spec.nodes).filter(is_suspected).collect()
    }
}
