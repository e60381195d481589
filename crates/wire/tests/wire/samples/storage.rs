//! The messages of storage connections.

use quorate_wire::StorageFailureKind::{Damaged, Exists, Invalid, NotFound, TopologyChanging, Unavailable};
use quorate_wire::{
    BusyKey, Hello, HotKeys, KeyName, LargeKey, Message, Role, SnapshotSummary, StorageReply, StorageRequest,
};

pub fn all() -> Vec<Message> {
    let name = || "nightly".to_owned();
    let hello = Hello {
        protocol_min: 5,
        protocol_max: 5,
        cluster: None,
        cluster_name: String::new(),
        dialled: Some(super::N1),
        role: Role::Storage {},
    };
    let requests = [
        StorageRequest::Report,
        StorageRequest::List,
        StorageRequest::Create { name: Some(name()) },
        StorageRequest::Delete { name: name() },
        StorageRequest::Verify { name: name(), run: 3 },
        StorageRequest::Read { name: name(), file: "MANIFEST".to_owned(), offset: 7, bytes: 300 },
    ];
    let summary = SnapshotSummary {
        name: name(),
        created_ms: 1,
        epoch: 2,
        lsn: 3,
        runs: 4,
        records: 5,
        bytes: 6,
        damage: None,
    };
    let replies = [
        StorageReply::Report(vec![("runs".to_owned(), 14)]),
        StorageReply::Snapshots(vec![SnapshotSummary { damage: Some("why".to_owned()), ..summary.clone() }]),
        StorageReply::Created(summary),
        StorageReply::Done,
        StorageReply::Read { file_bytes: 9, bytes: "ab".into() },
    ];
    let failures = [Invalid, NotFound, Exists, Damaged, TopologyChanging, Unavailable]
        .map(|kind| StorageReply::Failed(kind.because("why")));
    let replies = replies.into_iter().chain(failures).map(Message::StorageReply);
    [Message::Hello(hello)].into_iter().chain(requests.map(Message::StorageRequest)).chain(replies).collect()
}

pub fn hot_keys() -> Vec<Message> {
    let (mut keys, name) = (HotKeys::default(), KeyName::new(super::KS, b"k"));
    (keys.requests, keys.unsearched_percent, keys.hidden) = (9, 8, [super::KS].into());
    keys.busiest.push(BusyKey::of_sample(name.clone(), 2, 3));
    keys.largest.push(LargeKey::new(name, 4, Some(5)));
    vec![Message::StorageRequest(StorageRequest::HotKeys), Message::StorageReply(StorageReply::HotKeys(keys))]
}
