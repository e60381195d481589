//! The messages of a range.

use quorate_types::{Direction, KeyRange, Level, Timestamp, TruncationMark};
use quorate_wire::{
    Completeness, Message, PageResult, PeerMessage, RangeAsk, RangePage, RangeRequest, RangeValues, Request,
    RequestBody, ScanContent,
};

use super::{KS, record};

pub fn all() -> Vec<Message> {
    let range = KeyRange::all(Direction::Descending).with_prefix(b"k");
    let (level, content) = (Some(Level::Quorum), ScanContent::Keys);
    let body = RequestBody::Range(Box::new(RangeRequest {
        keyspace: KS,
        range: range.clone(),
        limit: 9,
        level,
        content,
    }));
    let values = RangeValues::WithinShare;
    let ask =
        RangeAsk { keyspace: KS, range, tag: 7, limit: 9, bytes_max: 300, partitions_held: 4_096, values };
    let page = RangePage {
        entries: vec![("k2".into(), record())],
        next: Some("k1".into()),
        has_values: true,
        mark: Some(TruncationMark(Timestamp(5))),
        completeness: Completeness::Complete,
        shards: 3,
    };
    vec![
        Message::Request(Request { number: 1, time_left_ms: 2, want_receipt: false, body }),
        Message::Peer(PeerMessage::ReadRange { id: 6, ask: Box::new(ask) }),
        Message::Peer(PeerMessage::PageReply { id: 6, result: PageResult::Range(Box::new(page)) }),
    ]
}
