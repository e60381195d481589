//! The active topology of this shard, and which of its partitions are incomplete.
//!
//! Invariants:
//! - a partition that is *behind* (its disk replaced a lost one) accepts writes, but is read only together with all
//!   other replicas: acknowledged writes may exist on the others alone;
//! - after a start, once a peer is linked, reads wait until shard 0 has verified that this disk is the one that the
//!   cluster has recorded ([`super::agreement`]);
//! - a request planned by an older topology is served if the partition has not moved since. Each request carries the
//!   tag of the topology that it was planned by.

use std::sync::Arc;

use quorate_coordinator::IfBehind;
use quorate_membership::{Fence, PartitionSet, Topology};
use quorate_ring::Ring;
use quorate_types::{KeyspaceId, Now, PartitionId, Refusal, mutant};
use quorate_wire::PROTOCOL_REPAIR;

use super::Shard;
use crate::effects::Effects;
use crate::event::LinkId;

/// The active topology, as shard 0 sends it to the other shards and to the driver.
#[derive(Clone, Debug, PartialEq)]
pub struct ActiveTopology {
    /// The topology that the members agreed on.
    pub topology: Arc<Topology>,
    /// The topology that places keys: the same, unless the configured nodes were edited after the founding.
    pub placement: Arc<Topology>,
    /// Partitions that are incomplete on this node.
    pub behind: Arc<PartitionSet>,
    /// Whether this node's disk was compared with the reports of peers: it is the same one, or registered as new.
    pub is_disk_verified: bool,
    /// Whether the topology contains this node's disk. Only then does a pulled partition count as complete.
    pub is_disk_registered: bool,
}

/// A message between the shards of a node about the topology.
#[derive(Clone, Debug, PartialEq)]
pub enum TopologyUpdate {
    /// From shard 0 to all others.
    Active(ActiveTopology),
    /// To shard 0: this partition was pulled from all its other replicas.
    Pulled(PartitionId),
}

/// The topology of a shard, and what is derived from it.
#[derive(Debug)]
pub(super) struct ShardTopology {
    active: ActiveTopology,
    fence: Fence,
    /// The tag of requests planned by the active topology.
    tag: u64,
    /// Whether every partition may be read: the usual case, and then a read checks nothing else.
    are_all_readable: bool,
}

impl ShardTopology {
    /// With all partitions complete, and the topology that `ring` gives.
    pub(super) fn new(ring: Arc<Ring>) -> ShardTopology {
        let topology = Arc::new(Topology::of_ring(ring));
        let (placement, behind) = (Arc::clone(&topology), Arc::new(PartitionSet::EMPTY));
        ShardTopology::of(ActiveTopology {
            topology,
            placement,
            behind,
            is_disk_verified: true,
            is_disk_registered: true,
        })
    }

    pub(super) fn of(active: ActiveTopology) -> ShardTopology {
        let fence = Fence::new(Arc::clone(&active.topology), active.placement.ring().hash());
        let are_all_readable = active.is_disk_verified && active.behind.is_empty();
        ShardTopology { tag: fence.tag(), fence, active, are_all_readable }
    }

    pub(super) fn placement(&self) -> &Arc<Topology> {
        &self.active.placement
    }

    pub(super) fn ring(&self) -> &Ring {
        self.active.placement.ring()
    }

    pub(super) fn is(&self, active: &ActiveTopology) -> bool {
        self.active == *active
    }

    pub(super) fn active_topology(&self) -> &ActiveTopology {
        &self.active
    }

    /// Whether every partition may be read.
    pub(super) fn are_all_readable(&self) -> bool {
        self.are_all_readable
    }

    pub(super) fn topology(&self) -> &Topology {
        &self.active.topology
    }

    /// The topology tag of a request, and whether an incomplete partition answers it: the sender marks that by
    /// sending the complement of the tag.
    pub(super) fn decode_tag(&self, tag: u64) -> (u64, IfBehind) {
        if tag == !self.tag { (self.tag, IfBehind::Answer) } else { (tag, IfBehind::Refuse) }
    }
}

impl Shard {
    /// The active topology, and which partitions of this node are incomplete.
    pub fn active_topology(&self) -> &ActiveTopology {
        &self.topology.active
    }

    /// The incomplete partitions of this shard. None before the node's disk is registered.
    pub fn incomplete_partitions(&self) -> impl Iterator<Item = PartitionId> + '_ {
        let ActiveTopology { behind, is_disk_registered, .. } = &self.topology.active;
        behind.iter().filter(|partition| *is_disk_registered && self.owns(*partition))
    }

    /// `partition` was pulled from all other replicas and is durable. It is read again once shard 0 has confirmed that.
    pub fn on_pulled(&mut self, partition: PartitionId, out: &mut Effects) {
        if self.config.shard == 0 {
            self.complete(partition);
        } else {
            out.topology_updates.push(TopologyUpdate::Pulled(partition));
        }
    }

    pub(super) fn on_topology_update(&mut self, now: Now, update: TopologyUpdate, out: &mut Effects) {
        match update {
            TopologyUpdate::Active(active) => self.apply_topology(now, active, out),
            TopologyUpdate::Pulled(partition) => self.complete(partition),
        }
    }

    /// Switches to a new topology. Pending writes are sent first, with the tag that they were planned by.
    pub(super) fn apply_topology(&mut self, now: Now, active: ActiveTopology, out: &mut Effects) {
        if active.topology.epoch() != self.topology.topology().epoch() {
            for (link, outbound) in self.links.all_outbound() {
                outbound.flush(now.mono, link, &mut out.sends);
                outbound.set_topology(&active.topology);
            }
            self.topology.fence.advance(Arc::clone(&active.topology));
            self.topology.tag = self.topology.fence.tag();
        }
        self.topology.are_all_readable = active.is_disk_verified && active.behind.is_empty();
        self.coordinator.on_topology(Arc::clone(&active.placement));
        self.topology.active = active;
        self.read_held_back(now, out);
    }

    /// Refuses a request if its sender chose this replica by a topology that no longer holds for the partition.
    pub(super) fn check_tag(
        &self,
        tag: u64,
        keyspace: KeyspaceId,
        partition: PartitionId,
    ) -> Result<(), Refusal> {
        let ShardTopology { tag: ours, fence, .. } = &self.topology;
        let admits = |n| self.owns(partition) && fence.admits(tag, partition, n);
        if tag == *ours || self.topology.ring().n(keyspace).is_some_and(admits) {
            return Ok(());
        }
        Err(Refusal::RingMismatch { theirs: tag, ours: *ours })
    }

    /// Whether reads must wait until this node's disk is verified.
    pub(super) fn must_hold_reads(&self) -> bool {
        !self.topology.active.is_disk_verified && self.links.speaking(PROTOCOL_REPAIR).next().is_some()
    }

    /// Refuses a read of an incomplete partition, unless the request allows it.
    pub(super) fn check_copy(&self, partition: PartitionId, if_behind: IfBehind) -> Result<(), Refusal> {
        mutant!(ReadWhileBehind => return Ok(()));
        let may_read = self.topology.are_all_readable
            || if_behind == IfBehind::Answer
            || !self.topology.active.behind.contains(partition);
        if may_read { Ok(()) } else { Err(Refusal::CatchingUp) }
    }

    /// `refusal`, translated for peers that speak an older protocol.
    pub(super) fn refusal_for(&self, link: LinkId, refusal: Refusal) -> Refusal {
        if self.links.inbound_speaks(link, PROTOCOL_REPAIR) { refusal } else { refusal.for_older() }
    }
}
