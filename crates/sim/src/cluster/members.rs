//! The first members of a cluster, and the topologies that it has had since.
//!
//! Every node runs from the start. One that is not a member, not yet or no longer, only coordinates requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_node::{ActiveTopology, MembershipConfig, Topology};
use quorate_types::{BucketId, KeyspaceId, NodeId};
use quorate_wire::Aside;
use serde::{Deserialize, Serialize};

use super::{ClusterSpec, Datacenters, Storage, node_id};
use crate::random::Streams;

/// With this time between two heartbeats, a silent member is suspected within three seconds.
const QUICK_GOSSIP_EVERY: Duration = Duration::from_millis(150);

/// Which nodes are members at first, and how members change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Membership {
    /// So many nodes, the last ones, are not members at first.
    pub spares: usize,
    /// `replace_after`.
    pub replace_after_ms: Option<u64>,
    /// The partitions that move to a node at a time.
    pub moves_max: Option<usize>,
}

impl Membership {
    pub(crate) fn is_default(&self) -> bool {
        *self == Membership::default()
    }

    pub(super) fn config(self, storage: &Storage) -> MembershipConfig {
        let mut config = MembershipConfig::default();
        config.set_aside.after = storage.set_aside_after_ms.map(Duration::from_millis);
        if config.set_aside.after.is_some() {
            (config.set_aside.dead_percent, config.gossip_every) = (0, QUICK_GOSSIP_EVERY);
        }
        config.replace_from_minority = storage.replace_from_minority;
        if self.replace_after_ms.is_some() && !config.replace_from_minority {
            config.gossip_every = QUICK_GOSSIP_EVERY;
        }
        config.replace_after = self.replace_after_ms.map(Duration::from_millis);
        config.moves_max = self.moves_max.unwrap_or(config.moves_max);
        config
    }
}

/// The first topology of a cluster, or why there can be no such cluster.
pub(crate) fn listed(
    seed: u64,
    spec: &ClusterSpec,
    membership: Membership,
    datacenters: &Datacenters,
) -> Result<Topology, String> {
    // The copies in data centres replace `n`.
    let spec = if datacenters.is_default() { spec.clone() } else { spec.clone().with_n(1) };
    spec.check()?;
    datacenters.check(spec.nodes)?;
    let founders = spec.clone().with_nodes(spec.nodes.saturating_sub(membership.spares));
    founders.check().map_err(|why| format!("without the spares, {why}"))?;
    datacenters.first_topology(Streams::new(seed).number("ring", &[]), &founders)
}

/// The member that is set aside in a keyspace, or is returning.
pub(crate) fn aside_in(topology: &Topology, keyspace: KeyspaceId) -> Option<Aside> {
    topology.keyspace(keyspace)?.spec().aside
}

/// The replica of a bucket that is set aside, and has not begun its return.
pub(crate) fn absent_replica(topology: &Topology, bucket: BucketId) -> Option<NodeId> {
    let away = aside_in(topology, bucket.keyspace).filter(|aside| aside.is_away());
    away.map(Aside::node).filter(|node| topology.replicas(bucket).contains(node))
}

/// All topologies that nodes have had.
#[derive(Default)]
pub(crate) struct Topologies {
    by_epoch: BTreeMap<u64, Arc<Topology>>,
    /// The last topology of each replica, with its incarnation.
    active: BTreeMap<usize, (u64, ActiveTopology)>,
    /// The epochs that no disk has any more. They may be decided again.
    erased: BTreeSet<u64>,
    /// The nodes that have returned with an older copy of their disk.
    old_disks: BTreeSet<usize>,
}

impl Topologies {
    pub fn new(first: Topology) -> Topologies {
        Topologies { by_epoch: BTreeMap::from([(first.epoch(), Arc::new(first))]), ..Topologies::default() }
    }

    pub fn by_epoch(&self) -> &BTreeMap<u64, Arc<Topology>> {
        &self.by_epoch
    }

    /// The newest topology that any node has had.
    pub fn newest(&self) -> &Arc<Topology> {
        self.by_epoch.values().next_back().expect("there is a first topology")
    }

    /// The topologies that nodes have had after `epoch`.
    pub fn after(&self, epoch: u64) -> impl Iterator<Item = &Arc<Topology>> {
        self.by_epoch.range(epoch + 1..).map(|(_, topology)| topology)
    }

    /// The topology of node `k` on an empty disk: that of its list of nodes, or else of a seed. A node that was ever removed
    /// has no list: cut off, it would serve as a cluster of its own (ADR 13). Nor has the last of the listed nodes to lose its disk
    /// after others have joined: they would found a second cluster (ADR 12).
    pub fn initial(&self, k: usize) -> Arc<Topology> {
        let was_always_member = self.by_epoch.values().all(|topology| topology.member(node_id(k)).is_some());
        let is_only_cluster = |listed: &Topology| {
            let is_listed = |node| listed.member(node).is_some();
            self.newest().members().iter().all(|member| is_listed(member.node))
                || self.active.iter().any(|(&other, (_, active))| {
                    other != k && active.topology.is_founded() && is_listed(node_id(other))
                })
        };
        let first = self.by_epoch.values().next();
        let listed = first.filter(|listed| was_always_member && is_only_cluster(listed));
        Arc::clone(listed.unwrap_or(self.newest()))
    }

    /// Whether `nodes` were the replicas of a bucket in some epoch, in this order.
    pub fn were_replicas(&self, bucket: BucketId, nodes: &[NodeId]) -> bool {
        let mut keyspaces = self.by_epoch.values().filter_map(|topology| topology.keyspace(bucket.keyspace));
        keyspaces.any(|keyspace| keyspace.replica_sets(bucket.partition).replicas().eq(nodes.iter().copied()))
    }

    /// For each topology that a disk has, its voters whose disks have what was decided next, or have the newest topology.
    pub fn voters_that_remember(&self) -> impl Iterator<Item = impl Iterator<Item = usize>> {
        self.active.values().map(move |(_, ActiveTopology { topology, .. })| {
            let decided = self.newest().epoch().min(topology.epoch() + 1);
            self.active.iter().filter_map(move |(k, (_, active))| {
                (active.topology.epoch() >= decided && topology.voters().contains(&node_id(*k))).then_some(*k)
            })
        })
    }

    /// Whether all voters have lost their disks and begun a new lineage without node `k`, which had no vote yet, or has since
    /// returned with a disk from before that.
    ///
    /// `own` is the topology with which it runs. `active` lacks that if the node has lost a part of its disk since it started.
    pub fn is_left_out(&self, k: usize, own: &Topology) -> bool {
        let (newest, old) = (self.newest(), self.newest().restored_from());
        let is_explained = newest.disk_of(node_id(k)).is_none() || self.old_disks.contains(&k);
        old.is_some() && is_explained && own.lineage() == old
    }

    pub fn on_old_disk(&mut self, k: usize) {
        self.old_disks.insert(k);
    }

    /// Node `k` lost its disk.
    pub fn forget(&mut self, k: usize) {
        self.active.remove(&k);
        let kept = self.active.values().map(|(_, active)| active.topology.epoch()).max();
        let erased = self.by_epoch.range(kept.unwrap_or(0) + 1..).map(|(epoch, _)| *epoch);
        self.erased.extend(erased);
    }

    /// Adds a topology if its epoch is new, or was erased and decided again. Returns whether it did.
    pub fn add(&mut self, topology: &Arc<Topology>) -> bool {
        let epoch = topology.epoch();
        if self.erased.remove(&epoch) && self.by_epoch.get(&epoch) != Some(topology) {
            self.by_epoch.retain(|known, _| *known < epoch);
            self.erased.retain(|erased| *erased < epoch);
        }
        let is_new = !self.by_epoch.contains_key(&epoch);
        self.by_epoch.entry(epoch).or_insert_with(|| Arc::clone(topology));
        is_new
    }

    /// Notes the topology of node `k`. Returns the previous one of the same incarnation.
    pub fn activate(&mut self, k: usize, incarnation: u64, active: ActiveTopology) -> Option<ActiveTopology> {
        let (of, before) = self.active.insert(k, (incarnation, active))?;
        (of == incarnation).then_some(before)
    }
}
