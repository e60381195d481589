//! The repair status of all nodes: which copies are identical.

use std::collections::BTreeMap;

use quorate_client::{Client, Round};
use quorate_status::{ClusterStatus, NodeHealth, total_repair};
use quorate_types::{NodeId, PARTITIONS};
use quorate_wire::{KeyspaceRepair, RepairView, RingKeyspace};

use crate::cluster::cluster_status::{ask_each, gather};
use crate::cluster::session::Session;
use crate::output::answer::Answer;
use crate::output::failure::RequestInfo;

/// The answers of all nodes, and their sum.
pub struct RepairStatus {
    pub cluster: ClusterStatus,
    /// The reply of each node, in the order of the ring's nodes; `None` if it did not answer in time.
    pub replies: Vec<Option<RepairView>>,
    /// The sum of the views.
    pub total: RepairView,
}

impl RepairStatus {
    /// Asks all nodes. With [`Round::Now`] they start to compare their copies.
    pub async fn gather(session: &Session, round: Round) -> Result<RepairStatus, Answer> {
        let cluster = gather(session, "repair").await?;
        let ask = |client: Client, _, options| async move { Ok(client.repair(round, &options).await?.value) };
        let replies = session.call(RequestInfo::of("repair"), ask_each(session, &cluster.view, ask)).await?;
        Ok(RepairStatus::of(cluster, replies))
    }

    /// Sums up the replies.
    pub fn of(cluster: ClusterStatus, replies: Vec<Option<RepairView>>) -> RepairStatus {
        let total = total_repair(replies.iter().flatten());
        RepairStatus { cluster, replies, total }
    }

    /// The keyspaces, or only `only`, each with its repair status.
    pub fn keyspaces(&self, only: Option<&str>) -> Vec<(&RingKeyspace, KeyspaceRepair)> {
        let wanted =
            self.cluster.view.keyspaces.iter().filter(|known| only.is_none_or(|name| name == known.name));
        let repair = |known: &RingKeyspace| {
            let repair = self.total.keyspaces.iter().find(|repair| repair.keyspace == known.id);
            repair.cloned().unwrap_or_else(|| KeyspaceRepair::new(known.id))
        };
        wanted.map(|known| (known, repair(known))).collect()
    }

    /// Whether all partitions are identical on all replicas.
    pub fn are_identical(&self, only: Option<&str>) -> bool {
        self.keyspaces(only)
            .iter()
            .all(|(keyspace, repair)| self.cluster.replicas_of(keyspace) < 2 || is_identical(repair))
    }

    /// Whether all partitions were found identical at `since` or later, by each node's clock.
    pub fn are_identical_since(&self, since: &BTreeMap<NodeId, u64>, only: Option<&str>) -> bool {
        let known = self.keyspaces(only);
        let is_fresh = |(node, view): (NodeId, &RepairView)| {
            let since = since.get(&node).copied();
            let is_wanted =
                |repair: &&KeyspaceRepair| known.iter().any(|(known, _)| known.id == repair.keyspace);
            let mut compared = view.keyspaces.iter().filter(is_wanted).filter(|repair| repair.compared > 0);
            compared.all(|repair| since.is_some() && repair.identical_ms >= since)
        };
        self.are_identical(only) && self.views().all(is_fresh)
    }

    fn views(&self) -> impl Iterator<Item = (NodeId, &RepairView)> {
        let replies = self.cluster.view.nodes.iter().zip(&self.replies);
        replies.filter_map(|(node, reply)| Some((node.node, reply.as_ref()?)))
    }

    /// When each node answered, by its own clock.
    pub fn clocks(&self) -> BTreeMap<NodeId, u64> {
        self.views().map(|(node, view)| (node, view.wall_ms)).collect()
    }

    /// By how much the counter `of` has risen on all nodes since `begun`.
    pub fn rise(&self, begun: &RepairStatus, of: fn(&RepairView) -> u64) -> u64 {
        let then: BTreeMap<_, _> = begun.views().collect();
        self.views().filter_map(|(node, now)| Some(of(now).saturating_sub(of(then.get(&node)?)))).sum()
    }

    /// How long a node has been down, in milliseconds; `None` if it is up.
    pub fn down_ms(&self, node: NodeId) -> Option<u64> {
        let lines = self.cluster.lines();
        let line = lines.iter().find(|line| line.node.node == node)?;
        let is_down = line.health == NodeHealth::Down;
        is_down.then(|| line.down.as_ref().map_or(0, |(since_ms, _)| *since_ms))
    }
}

/// Whether every partition was compared and found identical.
fn is_identical(repair: &KeyspaceRepair) -> bool {
    repair.identical as usize >= PARTITIONS && repair.identical == repair.compared
}
