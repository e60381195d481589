//! Lost values, backups, and what nodes report to each other about themselves.

use quorate_types::{NodeId, Timestamp, Token};
use quorate_wire::{
    ClientKey, ClientsReport, ConversionReport, Delays, Health, LostKey, Message, PeerMessage, QuotaPart,
    Readiness, SlowCause, SlowNode, StorageReply, StorageRequest, SyncTime,
};

pub fn all() -> Vec<Message> {
    let lost = LostKey { keyspace: super::KS, token: Token(7), key: "k".into(), is_only_copy: true };
    let mut health = Health::new(vec![NodeId(2), NodeId(300)]);
    health.is_disk_full = true;
    let mut readiness = Readiness::default();
    (readiness.since_ms, readiness.longest_ready) = (Some(300), Some((7, NodeId(2))));
    readiness.sentinel_addr.push_str("h:1");
    vec![
        Message::StorageRequest(StorageRequest::LostKeys { after: Some(lost.clone()) }),
        Message::StorageRequest(StorageRequest::GiveUp(vec![lost.clone()])),
        Message::StorageReply(StorageReply::LostKeys(vec![lost])),
        Message::Peer(PeerMessage::Reasons(vec!["values-lost".to_owned()])),
        Message::Peer(PeerMessage::ValueSizes { bytes_max: 8 << 20, large_bytes: 3 << 20 }),
        Message::StorageRequest(StorageRequest::BackedUp { created_ms: 300 }),
        Message::StorageRequest(StorageRequest::Erase { number: Some(3) }),
        Message::StorageReply(StorageReply::Erasing { number: 3 }),
        Message::Peer(PeerMessage::Health(health)),
        Message::Peer(PeerMessage::Readiness(Box::new(readiness))),
        Message::Peer(PeerMessage::Conversion(Box::new(ConversionReport {
            epoch: 5,
            newest: Timestamp(9),
            marks: (Timestamp(0), Timestamp(2)),
            balance: 300,
            is_incomplete: false,
            has_reserved_keys: true,
        }))),
    ]
}

pub fn delays() -> Message {
    let suspects = vec![SlowNode { node: NodeId(2), cause: SlowCause::Disk, ms: 300, is_current: true }];
    Message::Peer(PeerMessage::Delays(Box::new(Delays {
        sync: SyncTime { is_recent: true, ms: 7 },
        suspects,
    })))
}

pub fn expiring() -> Message {
    let part = QuotaPart { keyspace: super::KS, mark: None, bytes: 300, keys: 2, partitions: 7 };
    Message::Peer(PeerMessage::Expiring(vec![part]))
}

pub fn quotas_and_clients() -> Vec<Message> {
    let client = ClientKey { user: "u".into(), host: "h".into(), protocol: "resp".into(), name: "n".into() };
    vec![
        Message::Peer(PeerMessage::Quotas(vec![QuotaPart {
            keyspace: super::KS,
            mark: None,
            bytes: 300,
            keys: 2,
            partitions: 7,
        }])),
        Message::StorageRequest(StorageRequest::Clients),
        Message::StorageReply(StorageReply::Clients(ClientsReport {
            uptime_ms: 300,
            clients: vec![(client, [1, 2, 3, 4])],
        })),
    ]
}
