//! Lost values, and the reasons that nodes tell each other.

use quorate_types::Token;
use quorate_wire::{LostKey, Message, PeerMessage, StorageReply, StorageRequest};

pub fn all() -> Vec<Message> {
    let lost = LostKey { keyspace: super::KS, token: Token(7), key: "k".into(), is_only_copy: true };
    vec![
        Message::StorageRequest(StorageRequest::LostKeys { after: Some(lost.clone()) }),
        Message::StorageRequest(StorageRequest::GiveUp(vec![lost.clone()])),
        Message::StorageReply(StorageReply::LostKeys(vec![lost])),
        Message::Peer(PeerMessage::Reasons(vec!["values-lost".to_owned()])),
    ]
}
