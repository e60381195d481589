//! The streams of changed keys between nodes.

use quorate_types::{PartitionId, Timestamp, Token, TruncationMark};
use quorate_wire::{
    ChangedKey, ChangedKeys, ChangesAsk, ChangesReply, ChangesRequest, Coverage, Message, NextPage,
    PeerMessage, Position, Since, WatchFilter,
};

pub fn all() -> Vec<Message> {
    let position = Position { disk: 9, checkpoint: 8, epoch: 2 };
    let next = Some(NextPage { token: Token(5), key: "ab".into() });
    let request = |since, page| {
        let (keyspace, filter) = (super::KS, WatchFilter::Prefix("a".into()));
        ChangesAsk::Next(Box::new(ChangesRequest {
            sequence: 3,
            keyspace,
            filter,
            since,
            page,
            bytes_max: 100,
            wait_ms: 50,
        }))
    };
    let asks = [
        request(Since::Now, None),
        request(Since::Beginning, None),
        request(Since::Position(position), next.clone()),
        ChangesAsk::Hurry,
        ChangesAsk::Close,
    ];
    let result = Ok(ChangedKeys {
        position,
        mark: Some(TruncationMark(Timestamp(4))),
        keys: vec![ChangedKey { key: "a".into(), digest: 6, value_bytes: 10 }],
        next,
        coverage: Some(Coverage { vouched: vec![PartitionId(1)], unvouched: vec![PartitionId(2)] }),
    });
    let reply = PeerMessage::Changed(Box::new(ChangesReply { stream: 7, sequence: 3, result }));
    asks.into_iter()
        .map(|ask| PeerMessage::Changes { stream: 7, ask })
        .chain([reply])
        .map(Message::Peer)
        .collect()
}
