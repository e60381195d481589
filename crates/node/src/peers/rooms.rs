//! How much memory and disk space the peers have reported to be free.

use std::collections::BTreeMap;

use quorate_types::NodeId;
use quorate_wire::Room;

use crate::event::LinkId;

/// What the shards at the other end of the outbound links have last reported.
#[derive(Debug, Default)]
pub(crate) struct PeerRooms {
    by_link: BTreeMap<LinkId, (NodeId, Room)>,
    /// How many of them have full memory.
    full: usize,
}

impl PeerRooms {
    pub(crate) fn insert(&mut self, link: LinkId, peer: NodeId, room: Room) {
        self.remove(link);
        self.by_link.insert(link, (peer, room));
        self.full += usize::from(room.is_memory_full);
    }

    pub(crate) fn remove(&mut self, link: LinkId) {
        self.full -= usize::from(self.by_link.remove(&link).is_some_and(|(_, room)| room.is_memory_full));
    }

    #[inline]
    pub(crate) fn is_any_full(&self) -> bool {
        self.full > 0
    }

    /// Whether the disk of a peer has no room beyond its margin.
    pub(crate) fn is_any_disk_full(&self) -> bool {
        self.by_link.values().any(|(_, room)| room.disk_bytes == Some(0))
    }

    pub(crate) fn is_full(&self, link: LinkId) -> bool {
        self.by_link.get(&link).is_some_and(|(_, room)| room.is_memory_full)
    }

    /// The report of any shard of `peer`. There is none if it is down or runs an older release.
    pub(crate) fn of(&self, peer: NodeId) -> Option<Room> {
        self.by_link.values().find(|(node, _)| *node == peer).map(|(_, room)| *room)
    }
}
