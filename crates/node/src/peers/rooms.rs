//! How much memory and disk space the peers have reported to be free.
//!
//! In a serial keyspace a full replica counts as down while the others are a majority with room. Reports may be outdated. That
//! only delays a write, which stays in the journal until a majority has it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_membership::Topology;
use quorate_types::{BucketId, NodeId};
use quorate_wire::Room;

use crate::event::LinkId;

/// Whether a node can take more data of a partition, from the best case to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NodeRoom {
    Free,
    MemoryFull,
    DiskFull,
    Down,
}

impl NodeRoom {
    pub(crate) fn is_full(self) -> bool {
        matches!(self, NodeRoom::MemoryFull | NodeRoom::DiskFull)
    }
}

/// Whether the nodes that `count` are a majority of the voters of `bucket`. During a move, they must be one in both sets.
pub(crate) fn is_majority(topology: &Topology, bucket: BucketId, count: impl Fn(NodeId) -> bool) -> bool {
    topology.keyspace(bucket.keyspace).is_some_and(|keyspace| {
        keyspace.replica_sets(bucket.partition).sets().zip(keyspace.homes(bucket.partition)).all(
            |(set, home)| {
                let counted =
                    topology.within(home, set).filter(|node| count(*node) && !topology.is_lost(*node));
                2 * counted.count() > topology.within(home, set).count()
            },
        )
    })
}

/// What the shards at the other end of the outbound links have last reported.
#[derive(Debug, Default)]
pub(crate) struct PeerRooms {
    by_link: BTreeMap<LinkId, (NodeId, Room)>,
    /// How many of them have full memory.
    full: usize,
    full_disks: BTreeSet<NodeId>,
    /// How often a shard or a disk has become full, or has got room.
    changes: u64,
}

impl PeerRooms {
    pub(crate) fn insert(&mut self, link: LinkId, peer: NodeId, room: Room) {
        let was_full = self.by_link.insert(link, (peer, room)).is_some_and(|(_, old)| old.is_memory_full);
        self.full = self.full + usize::from(room.is_memory_full) - usize::from(was_full);
        self.changes += u64::from(room.is_memory_full != was_full);
    }

    pub(crate) fn remove(&mut self, link: LinkId) {
        let was_full = self.by_link.remove(&link).is_some_and(|(_, room)| room.is_memory_full);
        self.full -= usize::from(was_full);
        self.changes += u64::from(was_full);
    }

    pub(crate) fn on_disk_full(&mut self, peer: NodeId) {
        self.changes += u64::from(self.full_disks.insert(peer));
    }

    pub(crate) fn forget_full_disk(&mut self, peer: NodeId) {
        self.changes += u64::from(self.full_disks.remove(&peer));
    }

    /// A number that changes whenever the set of full shards and disks does.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    #[inline]
    pub(crate) fn is_any_full(&self) -> bool {
        self.full > 0
    }

    /// Whether no peer has full memory or a full disk.
    pub(crate) fn have_all_room(&self) -> bool {
        self.full == 0 && self.full_disks.is_empty()
    }

    pub(crate) fn is_disk_full(&self, peer: NodeId) -> bool {
        self.full_disks.contains(&peer)
    }

    pub(crate) fn is_full(&self, link: LinkId) -> bool {
        self.by_link.get(&link).is_some_and(|(_, room)| room.is_memory_full)
    }

    /// The report of any shard of `peer`. There is none if it is down.
    pub(crate) fn of(&self, peer: NodeId) -> Option<Room> {
        self.by_link.values().find(|(node, _)| *node == peer).map(|(_, room)| *room)
    }
}
