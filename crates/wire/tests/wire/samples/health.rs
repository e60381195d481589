//! Lost values, backups, and what nodes report to each other about themselves.

use quorate_types::Token;
use quorate_wire::internal::Message;
use quorate_wire::{LostKey, PeerMessage, StorageReply, StorageRequest};

pub fn all() -> Vec<Message> {
    let lost = LostKey { keyspace: super::KS, token: Token(7), key: "k".into(), is_only_copy: true };
    vec![
        Message::StorageRequest(StorageRequest::LostKeys { after: Some(lost.clone()) }),
        Message::StorageRequest(StorageRequest::GiveUp(vec![lost.clone()])),
        Message::StorageReply(StorageReply::LostKeys(vec![lost])),
        Message::Peer(PeerMessage::Reasons(vec!["values-lost".to_owned()])),
        Message::Peer(PeerMessage::ValueSizes { bytes_max: 8 << 20, large_bytes: 3 << 20 }),
        Message::StorageRequest(StorageRequest::BackedUp { created_ms: 300 }),
        Message::StorageRequest(StorageRequest::Erase { number: Some(3) }),
        Message::StorageReply(StorageReply::Erasing { number: 3 }),
    ]
}
