//! The active topology of this shard, and which of its partitions are incomplete.
//!
//! Invariants:
//! - a partition that is *behind* (its disk replaced a lost one) accepts writes, but is read only together with all
//!   other replicas: acknowledged writes may exist on the others alone;
//! - after a start, once a peer is linked, reads wait until shard 0 has verified that this disk is the one that the
//!   cluster has recorded ([`super::agreement`]);
//! - each request carries the tag of the topology that it was planned by, which [`Topology::admits`] checks.

use std::sync::Arc;

use quorate_coordinator::{IfBehind, WriteResult};
use quorate_membership::{Contacts, PartitionSet, ReplicaSets, Topology};
use quorate_ring::Ring;
use quorate_types::{BucketId, KeyedRecord, NodeId, Now, PartitionId, Refusal, Timestamp, mutant};
use quorate_wire::{ClusterReport, PROTOCOL_CHANGES, PROTOCOL_REPAIR, PROTOCOL_TOPOLOGY};

use super::Shard;
use super::progress::Progress;
use crate::effects::Effects;
use crate::event::{LinkId, LinkLoss};
use crate::handoff::HintSlot;
use crate::inventories::Inventories;
use crate::log_queue::Waiter;

/// The active topology, as shard 0 sends it to the other shards and to the driver.
#[derive(Clone, Debug, PartialEq)]
pub struct ActiveTopology {
    /// The topology that the members agreed on. The driver keeps links to all of them.
    pub topology: Arc<Topology>,
    /// The addresses that the other members reported.
    pub contacts: Arc<Contacts>,
    /// Partitions that are incomplete on this node.
    pub behind: Arc<PartitionSet>,
    /// Whether this node's disk was compared with the reports of peers: it is the same one, or registered as new.
    pub is_disk_verified: bool,
    /// Whether the topology contains this node's disk. Only then does a pulled partition count as complete.
    pub is_disk_registered: bool,
    /// Whether new or edited `[[keyspace]]` entries of this node's configuration wait for a decision.
    pub has_pending_edits: bool,
}

impl ActiveTopology {
    /// With all partitions complete.
    pub(super) fn fixed(topology: Arc<Topology>) -> ActiveTopology {
        ActiveTopology {
            topology,
            contacts: Arc::default(),
            behind: Arc::new(PartitionSet::EMPTY),
            is_disk_verified: true,
            is_disk_registered: true,
            has_pending_edits: false,
        }
    }

    fn has_siblings(&self) -> bool {
        self.topology.keyspaces().any(|keyspace| keyspace.policy().has_siblings())
    }

    fn are_all_readable(&self) -> bool {
        self.is_disk_verified && self.behind.is_empty()
    }
}

/// A message about the topology within a node.
#[derive(Clone, Debug, PartialEq)]
pub enum TopologyUpdate {
    /// From shard 0 to all others.
    Active(ActiveTopology),
    /// To shard 0: this partition was pulled from all its other replicas.
    Pulled(PartitionId),
    /// From the driver to shard 0: the answer of a seed, for a node that reaches none of the members that it knows.
    Seed(Box<ClusterReport>),
    /// Of no concern to the driver, which only passes it on.
    Shard(ShardUpdate),
}

/// A message between the shards of a node.
#[derive(Clone, Debug, PartialEq)]
pub struct ShardUpdate(Box<Update>);

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Update {
    /// To shard 0.
    Progress(Box<Progress>),
    /// From shard 0: no member holds an older write as a stand-in.
    Owed(Timestamp),
    /// To the shard of its key: a hint whose partition has moved to this node.
    Hint(HintSlot, KeyedRecord),
    HintResult(HintSlot, WriteResult),
}

impl From<Update> for TopologyUpdate {
    fn from(update: Update) -> TopologyUpdate {
        TopologyUpdate::Shard(ShardUpdate(Box::new(update)))
    }
}

/// The topology of a shard, and what is derived from it.
#[derive(Debug)]
pub(super) struct ShardTopology {
    active: ActiveTopology,
    /// Whether every partition may be read: the usual case, and then a read checks nothing else.
    are_all_readable: bool,
    /// Whether any keyspace has siblings.
    pub(super) has_siblings: bool,
    pub(super) inventories: Inventories,
    /// The last log record that was accepted under an older topology.
    older_writes: u64,
    pub(super) owed: Timestamp,
    /// What shard 0 knows of this shard, and whether that may be outdated.
    pub(super) reported: Option<Progress>,
    pub(super) is_report_due: bool,
}

impl ShardTopology {
    pub(super) fn new(active: ActiveTopology) -> ShardTopology {
        let are_all_readable = active.are_all_readable();
        ShardTopology {
            has_siblings: active.has_siblings(),
            inventories: Inventories::new(&active.topology),
            active,
            are_all_readable,
            older_writes: 0,
            owed: Timestamp(0),
            reported: None,
            is_report_due: true,
        }
    }

    pub(super) fn ring(&self) -> &Ring {
        self.active.topology.ring()
    }

    pub(super) fn active_topology(&self) -> &ActiveTopology {
        &self.active
    }

    /// Whether every partition may be read.
    pub(super) fn are_all_readable(&self) -> bool {
        self.are_all_readable
    }

    pub(super) fn topology(&self) -> &Arc<Topology> {
        &self.active.topology
    }

    /// The topology tag of a request, and whether an incomplete partition answers it: the sender marks that by
    /// sending the complement of the tag.
    pub(super) fn decode_tag(&self, tag: u64) -> (u64, IfBehind) {
        let is_marked = tag != self.topology().tag() && self.topology().epoch_of(!tag).is_some();
        if is_marked { (!tag, IfBehind::Answer) } else { (tag, IfBehind::Refuse) }
    }

    /// Whether `node` is a replica of a bucket whose records up to a time are nowhere but on its replicas.
    pub(super) fn may_prove(&self, node: NodeId, bucket: BucketId, through: Timestamp) -> bool {
        self.topology().keyspace(bucket.keyspace).is_some_and(|keyspace| {
            matches!(keyspace.replica_sets(bucket.partition), ReplicaSets::Settled(replicas) if replicas.contains(&node))
                && (!keyspace.entry.was_sloppy || through < self.owed)
        })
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
            TopologyUpdate::Seed(report) => self.on_seed(*report),
            TopologyUpdate::Shard(ShardUpdate(update)) => match *update {
                Update::Progress(progress) => self.on_progress(*progress),
                Update::Owed(owed) => self.topology.owed = owed,
                Update::Hint(slot, write) if self.owns(write.token.partition()) => {
                    self.deliver(now, self.config.node, write, Waiter::Handoff(slot), out);
                }
                Update::HintResult(slot, result) if self.hints.handoff.serves(slot.target) => {
                    self.on_hint_result(slot, &result);
                }
                Update::Hint(..) | Update::HintResult(..) => {}
            },
        }
    }

    pub(super) fn apply_topology(&mut self, now: Now, active: ActiveTopology, out: &mut Effects) {
        // What was planned or admitted by the old topology is carried out under it.
        self.carry_out(now, out);
        self.answer_reads(now, out);
        self.topology.are_all_readable = active.are_all_readable();
        self.topology.has_siblings = active.has_siblings();
        let old = std::mem::replace(&mut self.topology.active, active);
        let new = &self.topology.active;
        if new.topology != old.topology {
            self.begin_epoch(now, &old, out);
        } else if new.is_disk_registered != old.is_disk_registered
            || new.behind.is_empty() != old.behind.is_empty()
        {
            self.plan_transfers();
        }
        self.topology.is_report_due |= self.topology.active.is_disk_registered != old.is_disk_registered;
        self.read_held_back(now, out);
    }

    fn begin_epoch(&mut self, now: Now, old: &ActiveTopology, out: &mut Effects) {
        let topology = Arc::clone(self.topology.topology());
        self.topology.inventories = Inventories::new(&topology);
        self.topology.older_writes = self.replica.log.next_sequence() - 1;
        self.topology.is_report_due = true;
        self.links.all_outbound().for_each(|(_, outbound)| outbound.set_tag(now.mono, topology.tag()));
        self.coordinator.on_topology(now, &self.peers, &topology, &mut self.scratch.effects);
        self.truncations.count(&topology);
        let members = topology.members().iter().map(|member| member.node);
        let rank = members.clone().filter(|node| *node < self.config.node).count();
        self.hints.handoff.set_rank(rank, members.len());
        for link in self.peers.set_members(now.mono, members) {
            out.close.push(link);
            self.on_link_down(now, link, LinkLoss::ClosedHere);
        }
        self.clear_recreated(out);
        let is_trusted = |active: &ActiveTopology| active.is_disk_verified && active.is_disk_registered;
        let trusted = (is_trusted(old) && is_trusted(&self.topology.active)).then_some(&*old.topology);
        self.update_surplus(&old.topology, trusted);
        self.plan_transfers();
    }

    /// Whether every write that was accepted under an older topology is in the store.
    pub(super) fn has_applied_older_writes(&self) -> bool {
        self.replica.log.applied_through() >= self.topology.older_writes
    }

    /// Refuses a request if its sender chose this node by a topology that does not hold for the partition.
    #[inline]
    pub(super) fn check_tag(&self, tag: u64, bucket: BucketId) -> Result<(), Refusal> {
        let ActiveTopology { topology, is_disk_verified, is_disk_registered, .. } = &self.topology.active;
        // A restored disk has forgotten steps that this node proposed.
        if !(*is_disk_verified && *is_disk_registered) {
            self.check_not_older(tag)?;
        }
        let admitted = topology.admits(tag, bucket, self.config.node);
        if admitted.is_err() && self.may_stand_in(bucket.keyspace) && topology.epoch_of(tag).is_some() {
            return Ok(());
        }
        admitted
    }

    /// Refuses a request of an epoch that this shard does not have yet.
    pub(super) fn check_not_older(&self, tag: u64) -> Result<(), Refusal> {
        let topology = self.topology.topology();
        if topology.is_older_than(tag) {
            Err(Refusal::RingMismatch { theirs: tag, ours: topology.tag() })
        } else {
            Ok(())
        }
    }

    /// Whether reads must wait until this node's disk is verified.
    pub(super) fn must_hold_reads(&self) -> bool {
        !self.topology.active.is_disk_verified && self.links.speaking(PROTOCOL_TOPOLOGY).next().is_some()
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
        let since =
            if matches!(refusal, Refusal::Promised { .. }) { PROTOCOL_CHANGES } else { PROTOCOL_REPAIR };
        if self.links.inbound_speaks(link, since) { refusal } else { refusal.for_older() }
    }
}
