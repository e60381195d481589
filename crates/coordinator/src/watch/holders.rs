//! Which nodes a watch asks, and which of them are a majority for each partition.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_membership::{Placement, Topology};
use quorate_types::{KeyspaceId, Level, NodeId};

use super::partitions::{Partitions, Scope};
use crate::quorum::Quorum;

/// The replicas that count for LOCAL_QUORUM on the serving node, in one topology.
#[derive(Debug, Default)]
pub(super) struct Holders {
    /// The partitions whose data each node has. A node that is still getting its first one is listed with none.
    held: BTreeMap<NodeId, Partitions>,
    /// At index `i`, the partitions whose majority is `i + 1` nodes.
    by_majority: Vec<Partitions>,
    all: Partitions,
    /// The partitions that are getting new holders.
    moving: Partitions,
}

impl Holders {
    fn new(topology: &Topology, keyspace: Placement, scope: Scope, node: NodeId) -> Holders {
        let mut holders = Holders::default();
        for (index, partition) in scope.partitions().enumerate() {
            let quorum = Quorum::of(topology, keyspace, partition, Level::LocalQuorum, node);
            for member in quorum.counted().iter() {
                let held = holders.held.entry(quorum.replicas.node(member)).or_default();
                if quorum.old_set().contains(member) {
                    held.insert(index);
                }
            }
            let majority = usize::from(quorum.old_set().majority());
            holders.by_majority.resize_with(holders.by_majority.len().max(majority), Partitions::default);
            holders.by_majority[majority - 1].insert(index);
            holders.all.insert(index);
            if quorum.counted() != quorum.old_set() {
                holders.moving.insert(index);
            }
        }
        holders
    }

    /// The nodes in ascending order, each with the partitions that it holds.
    pub(super) fn nodes(&self) -> impl Iterator<Item = (NodeId, &Partitions)> {
        self.held.iter().map(|(node, held)| (*node, held))
    }

    pub(super) fn all(&self) -> &Partitions {
        &self.all
    }

    pub(super) fn moving(&self) -> &Partitions {
        &self.moving
    }

    /// The size of the largest majority.
    pub(super) fn majority(&self) -> usize {
        self.by_majority.len()
    }

    /// The partitions that are in `of_node` for a majority of their holders.
    pub(super) fn at_majority(&self, of_node: impl Fn(NodeId) -> Partitions) -> Partitions {
        // At index `i`, the partitions that at least `i` nodes have named so far.
        let mut at_least = vec![Partitions::default(); self.majority() + 1];
        at_least[0].add(&self.all);
        for (node, held) in self.nodes() {
            let named = of_node(node).and(held);
            for count in (0..self.majority()).rev() {
                let once_more = at_least[count].and(&named);
                at_least[count + 1].add(&once_more);
            }
        }
        let mut reached = Partitions::default();
        for (named, needed) in at_least[1..].iter().zip(&self.by_majority) {
            reached.add(&named.and(needed));
        }
        reached
    }

    /// Whether [`Self::at_majority`] returns every partition.
    pub(super) fn have_majority(&self, of_node: impl Fn(NodeId) -> Partitions) -> bool {
        self.all.without(&self.at_majority(of_node)).is_empty()
    }
}

/// The holders of each keyspace, which all watches of prefixes on a shard share.
#[derive(Debug, Default)]
pub struct HoldersCache {
    topology_hash: u64,
    by_keyspace: BTreeMap<KeyspaceId, Arc<Holders>>,
}

impl HoldersCache {
    pub(super) fn of(
        &mut self,
        topology: &Topology,
        keyspace: Placement,
        scope: Scope,
        node: NodeId,
    ) -> Arc<Holders> {
        if std::mem::replace(&mut self.topology_hash, topology.hash()) != topology.hash() {
            self.by_keyspace.clear();
        }
        let compute = || Arc::new(Holders::new(topology, keyspace, scope, node));
        match scope {
            Scope::One(_) => compute(),
            Scope::All => Arc::clone(self.by_keyspace.entry(keyspace.spec().id).or_insert_with(compute)),
        }
    }
}
