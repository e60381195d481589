//! The messages of a scan of many partitions.

use quorate_types::{PageStart, PartitionId};
use quorate_wire::{
    Message, PageOutcome, PageResult, PeerMessage, Request, RequestBody, Response, ResponseBody, ScanContent,
    ScanScope,
};

use super::{KS, read_page, record};

pub fn messages() -> Vec<Message> {
    let scope = Box::new(ScanScope::new("k".into(), vec![PartitionId(8), PartitionId(4095)]));
    let mut of_keys = scope.clone();
    of_keys.content = ScanContent::Keys;
    let entries = || vec![("k1".into(), record())];
    let result = PageResult::WithFurther { entries: Vec::new(), further: [entries()].into() };
    let further = [(PartitionId(8), entries())].into();
    let outcome = PageOutcome::WithFurther { entries: Vec::new(), further, is_cut: true };
    let (read, partition) = (read_page(Some(scope.clone())), PartitionId(7));
    let body =
        RequestBody::Scan { keyspace: KS, partition, start: PageStart::First, limit: 9, level: None, scope };
    vec![
        Message::Request(Request { number: 1, time_left_ms: 2, want_receipt: false, body }),
        Message::Peer(read),
        Message::Peer(PeerMessage::PageReply { id: 6, result }),
        Message::Response(Response { number: 1, body: ResponseBody::Page(outcome), receipt: None }),
        Message::Peer(read_page(Some(of_keys))),
    ]
}
