//! The snapshots before a truncation or a drop.

use quorate_types::{NodeId, Timestamp};
use quorate_wire::{
    Deletion, JournalState, KeptSnapshot, KeyCount, Message, PeerMessage, StorageReply, StorageRequest,
    UndeleteMessage, UnkeptDeletion,
};

pub fn all() -> Vec<Message> {
    let ([mark, newest, at], id, journal) = ([1, 2, 3].map(Timestamp), (NodeId(4), 5), JournalState::Stored);
    let deletion = Deletion { keyspace: "k".into(), mark, newest, at, id, keys: 6, is_drop: false, journal };
    let peer = |message| Message::Peer(PeerMessage::Undelete(Box::new(message)));
    let client = Some(("u".into(), "a".into()));
    let unkept = UnkeptDeletion { deletion: deletion.clone(), noted_ms: 8, client: None, why: "w".into() };
    vec![
        peer(UndeleteMessage::Count(5, super::KS)),
        peer(UndeleteMessage::Counted(5, KeyCount { keys: 6, partitions: 7, mark, newest })),
        peer(UndeleteMessage::Snapshot(deletion.clone())),
        peer(UndeleteMessage::Ended(5)),
        Message::StorageRequest(StorageRequest::Deletions),
        Message::StorageReply(StorageReply::Deletions(vec![KeptSnapshot {
            name: "s".into(),
            deletion,
            created_ms: 8,
            client,
        }])),
        Message::StorageRequest(StorageRequest::AllDeletions),
        Message::StorageReply(StorageReply::AllDeletions(Vec::new(), vec![unkept])),
    ]
}
