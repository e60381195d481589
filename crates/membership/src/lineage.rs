//! Keeps nodes of different lineages apart.
//!
//! A lineage begins with the founding, and again when every voter has a new disk, as after a restore of all nodes. A node also begins
//! one if its peers have continued an older state of a serial keyspace, or if it has itself continued its days as a single node. A node
//! of another lineage would spread its topology, truncations and records, so it gets no link.
//!
//! Invariants:
//! - a node whose disk is not registered yet links only to the voters of its topology. It can't know whether it was restored
//!   alone or with all others, and in the second case any other node may have the data that the restore was meant to undo.
//!   The same holds for an empty node, which the backup may have skipped, from the moment that it has learned of the founding;
//! - a node changes its lineage only for one that has registered its new disk;
//! - a node that is not founded yet links to one lineage only, so that it passes nothing from one to another.

use quorate_types::{DiskId, NodeId, mutant};
use quorate_wire::{HandshakeRefusal, Lineage};
use xxhash_rust::xxh3::xxh3_64;

use crate::Topology;

/// In [`TopologyView::lineage`](quorate_wire::TopologyView::lineage), separates the id of a restore from the list of the backup.
pub(crate) const RESTORED_FROM: u64 = 0;

impl Topology {
    /// The id of its lineage; `None` before the founding.
    pub fn lineage(&self) -> Option<u64> {
        self.view().lineage.first().copied()
    }

    /// If its lineage began with a restore: the lineage in which the backup was made.
    pub fn restored_from(&self) -> Option<u64> {
        self.lineages().nth(1)
    }

    /// The id of the cluster's first lineage, which restores keep; `None` before the founding.
    pub fn founding(&self) -> Option<u64> {
        self.lineages().last()
    }

    /// Whether a node that goes from `older` to this topology has left its peers behind, and must close its links.
    pub fn is_separated_from(&self, older: &Topology) -> bool {
        older.is_founded() && self.is_founded() && self.founding() != older.founding()
    }

    /// The id of the lineage that a node begins if it leaves this one. Its upper half follows from the id of this lineage, so every
    /// node can tell from a handshake which side has gone back, also after a restart.
    pub(crate) fn lineage_after_leaving(&self) -> u64 {
        mutant!(old_disks::ForkUnexplained => return self.hash());
        upper_half_after(self.lineage().unwrap_or_default()) << u32::BITS | u64::from(self.hash() as u32)
    }

    /// Whether its nodes have left the lineage `other`, because the nodes there went back to older disks.
    pub fn has_left(&self, other: u64) -> bool {
        self.lineage().is_some_and(|own| own >> u32::BITS == upper_half_after(other))
    }

    /// Whether the nodes of the lineage `other` have left this one for the same reason.
    pub fn was_left_by(&self, other: u64) -> bool {
        self.lineage().is_some_and(|own| other >> u32::BITS == upper_half_after(own))
    }

    /// Its lineage and those before it, newest first.
    fn lineages(&self) -> impl Iterator<Item = u64> {
        self.view().lineage.split(|id| *id == RESTORED_FROM).filter_map(|ids| ids.first().copied())
    }

    /// The disk that is registered for `node`.
    pub fn disk_of(&self, node: NodeId) -> Option<DiskId> {
        self.member(node)?.disk
    }
}

fn upper_half_after(lineage: u64) -> u64 {
    xxh3_64(&lineage.to_le_bytes()) >> u32::BITS
}

/// Decides which peers one process may link to. Both sides of a handshake ask theirs.
#[derive(Clone, Debug)]
pub struct LineageGuard {
    node: NodeId,
    name: String,
    /// The disk with which the process started.
    disk: DiskId,
    /// Whether the node has had a founded topology.
    knows_founding: bool,
    /// The disk that the first such topology had registered for the node, if that is another one.
    replaced: Option<DiskId>,
    /// The lineage of the first founded peer. It stands in for the node's own until it has one.
    first_linked: Option<u64>,
}

impl LineageGuard {
    /// The guard of `node`, which is called `name` and starts with `topology` on `disk`.
    pub fn new(node: NodeId, name: &str, disk: DiskId, topology: &Topology) -> LineageGuard {
        let name = name.to_owned();
        let mut guard =
            LineageGuard { node, name, disk, knows_founding: false, replaced: None, first_linked: None };
        guard.note_replaced_disk(topology);
        guard
    }

    fn note_replaced_disk(&mut self, topology: &Topology) {
        if !self.knows_founding {
            self.knows_founding = topology.is_founded();
            self.replaced = topology.disk_of(self.node).filter(|registered| *registered != self.disk);
        }
    }

    /// What this node tells `peer`, or a client, while `topology` is active.
    pub fn announce(&self, topology: &Topology, peer: Option<NodeId>) -> Lineage {
        let mut lineage = Lineage::default();
        lineage.node_name.clone_from(&self.name);
        lineage.id = topology.lineage().or(self.first_linked);
        lineage.restored_from = topology.restored_from();
        lineage.new_disk = self.awaits_registration(topology).then_some(self.disk);
        lineage.receiver_disk = peer.and_then(|peer| topology.disk_of(peer));
        lineage
    }

    /// Whether this node may take a newer topology of its own lineage from `peer`.
    pub fn may_learn_from(&self, topology: &Topology, peer: NodeId) -> bool {
        !self.awaits_registration(topology) || topology.voters().contains(&peer)
    }

    /// Accepts a link with `peer`, which has announced `theirs`.
    ///
    /// # Errors
    /// The refusal for the peer; it names this node.
    pub fn admit(
        &mut self,
        topology: &Topology,
        peer: NodeId,
        theirs: Option<&Lineage>,
    ) -> Result<(), HandshakeRefusal> {
        self.note_replaced_disk(topology);
        if theirs.is_some_and(|theirs| are_separate(&self.announce(topology, Some(peer)), theirs)) {
            return Err(HandshakeRefusal::OtherLineage { node: self.name.clone() });
        }
        if !self.may_learn_from(topology, peer) {
            return Err(HandshakeRefusal::DiskNotRegistered { node: self.name.clone() });
        }
        self.first_linked = self.first_linked.or(theirs.and_then(|theirs| theirs.id));
        Ok(())
    }

    fn awaits_registration(&self, topology: &Topology) -> bool {
        self.replaced.is_some() && topology.disk_of(self.node) == self.replaced
    }
}

/// Two lineages are separate, unless one node has only missed the decision that began the other's and registered its disk.
fn are_separate(a: &Lineage, b: &Lineage) -> bool {
    let has_missed =
        |late: &Lineage, other: &Lineage| late.new_disk.is_some() && late.new_disk == other.receiver_disk;
    a.id.zip(b.id).is_some_and(|(a, b)| a != b) && !has_missed(a, b) && !has_missed(b, a)
}
