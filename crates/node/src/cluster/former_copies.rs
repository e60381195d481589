//! Drops the records that a node has from the time before a keyspace was serial, unless it took part in the conversion.
//!
//! A node that has missed the creation or conversion of a serial keyspace still takes ordinary writes into its own copy. Repair
//! would spread these behind the cache of the runner. So when the node learns of that step, each shard refuses the writes of the
//! keyspace and drops its buckets, and only then does shard 0 save the topology.
//!
//! Invariants:
//! - nothing is dropped that this disk has acknowledged to a runner: both steps change the base of the tags, so the node has refused
//!   the requests of runners so far;
//! - after a crash, the node has either the old topology, and drops the buckets again, or no former records.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_membership::{PartitionSet, Placement, Saved, Topology};
use quorate_types::{BucketId, KeyspaceId, NodeId, mutant};
use quorate_wire::Conversion;

use crate::background::surplus_buckets::is_in_use;
use crate::context::Context;
use crate::cross_shard::FormerCopies;
use crate::effects::TopologyState;
use crate::replica::LocalReplica;

impl FormerCopies {
    /// Those of `node`, which goes from the topology `old` to the state `new`.
    fn between(node: NodeId, old: &Topology, new: &Saved) -> Option<FormerCopies> {
        mutant!(returns::OrdinaryCopyKept => return None);
        let (mut recreated, mut converted) = (Vec::new(), Vec::new());
        let is_registered = new.topology.disk_of(node) == Some(new.disk);
        for keyspace in new.topology.keyspaces().filter(|keyspace| keyspace.spec().is_serial()) {
            let before = old.keyspace(keyspace.id());
            let took_ordinary_writes = |before: Placement<'_>| {
                !before.spec().is_serial()
                    && !matches!(before.spec().conversion, Some(Conversion::Sealed { .. }))
            };
            // Without a conversion, it was ordinary only in this node's configuration. A founder may have acknowledged puts of a
            // runner before it learned of the founding, so it keeps its copy. A new disk pulls everything anyway.
            let can_be_replaced = keyspace.spec().converted_at().is_some() || !is_registered;
            if before.and_then(|before| before.entry.cleared) != keyspace.entry.cleared {
                recreated.push(keyspace.id());
            } else if before.is_some_and(took_ordinary_writes) && can_be_replaced {
                converted.push(keyspace.id());
            }
        }
        (recreated.len() + converted.len() > 0).then(|| FormerCopies {
            topology: Arc::clone(&new.topology),
            recreated,
            converted,
        })
    }

    /// Whether they show that the disk of `node` is an older copy: each member with copies takes part in a conversion.
    pub(super) fn expose_disk_of(&self, node: NodeId) -> bool {
        !self.converted.is_empty() && !PartitionSet::held_by(node, &self.topology).is_empty()
    }

    pub(crate) fn keyspaces(&self) -> impl Iterator<Item = KeyspaceId> {
        self.recreated.iter().chain(&self.converted).copied()
    }

    /// A converted keyspace keeps its data, so a copy of it stays if no other replica can replace it.
    fn includes(&self, node: NodeId, bucket: BucketId) -> bool {
        let mut replicas = self.topology.replicas(bucket).iter();
        self.recreated.contains(&bucket.keyspace)
            || (self.topology.is_held_by(bucket, node)
                && replicas.any(|other| *other != node && !self.topology.is_lost(*other)))
    }
}

/// Holds back the saves of shard 0 until all shards have dropped their former copies.
#[derive(Debug)]
pub(super) struct HeldSave {
    /// The topology of the latest state.
    topology: Arc<Topology>,
    state: Option<TopologyState>,
    /// The number of answers that shards have yet to give.
    awaited: usize,
}

impl HeldSave {
    pub(super) fn new(topology: Arc<Topology>) -> HeldSave {
        HeldSave { topology, state: None, awaited: 0 }
    }

    /// Takes the next state to save. Returns the copies that each shard must drop before that.
    pub(super) fn insert(&mut self, cx: &Context, number: u64, state: &Saved) -> Option<FormerCopies> {
        self.state =
            Some(TopologyState { number, payload: state.encode().expect("memory suffices for a topology") });
        let old = std::mem::replace(&mut self.topology, Arc::clone(&state.topology));
        let copies = FormerCopies::between(cx.config.node, &old, state)?;
        self.awaited += cx.config.shards;
        Some(copies)
    }

    pub(super) fn on_dropped(&mut self) {
        self.awaited = self.awaited.checked_sub(1).expect("each shard answers once");
    }

    pub(super) fn take_ready(&mut self) -> Option<TopologyState> {
        mutant!(returns::TopologySavedBeforeDrop => return self.state.take());
        self.state.take_if(|_| self.awaited == 0)
    }
}

/// The former copies that a shard has yet to drop.
#[derive(Debug, Default)]
pub(super) struct Drops {
    /// Each step waits until the log is applied up to its record. It then drops these copies, or else reports that they are dropped.
    steps: VecDeque<(u64, Option<Arc<FormerCopies>>)>,
}

impl Drops {
    /// The shard must refuse further writes of these keyspaces already.
    pub(super) fn insert(&mut self, replica: &LocalReplica, copies: Arc<FormerCopies>) {
        self.steps.push_back((replica.log().next_sequence() - 1, Some(copies)));
    }

    /// Takes the steps that are due, up to the first report. Returns whether there is one.
    #[inline]
    pub(super) fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica) -> bool {
        while let Some((_, step)) = self.steps.pop_front_if(|(record, _)| {
            *record <= replica.log().applied_through()
                && !replica.store().is_loading()
                && !replica.log().has_failed()
        }) {
            let Some(copies) = step else { return true };
            for keyspace in copies.keyspaces() {
                for bucket in cx.topology.partitions().map(|partition| BucketId { keyspace, partition }) {
                    if is_in_use(replica, bucket) && copies.includes(cx.config.node, bucket) {
                        replica.storage.append_drop(bucket, cx.out);
                    }
                }
            }
            self.steps.push_back((replica.storage.sync_log(cx), None));
        }
        false
    }
}
