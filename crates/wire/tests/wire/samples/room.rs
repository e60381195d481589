//! Inventories, reports of free room, and forced changes.

use quorate_types::{PartitionId, Timestamp, TruncationMark};
use quorate_wire::{Admin, Change, Inventory, Message, PeerMessage, RequestBody, Room};

use super::{KS, request};

pub fn all() -> Vec<Message> {
    let inventory = Inventory {
        id: 5,
        partitions: vec![(PartitionId(7), vec![KS])],
        truncations: vec![(KS, TruncationMark(Timestamp(77)))],
        differences: Some(Vec::new()),
    };
    let forced = |admin: Admin| request(RequestBody::Admin(Box::new(admin.forced())));
    vec![
        Message::Peer(PeerMessage::Inventory(Box::new(inventory))),
        Message::Peer(PeerMessage::Room(Room {
            is_memory_full: true,
            memory_bytes: Some(9),
            disk_bytes: None,
        })),
        forced(Admin::dry_run(Change::Undo)),
        forced(Admin::apply(0x55, Change::Undo)),
    ]
}
