//! The messages between a watcher and its node.

use quorate_types::Refusal;
use quorate_wire::ResetReason::{ClusterChanged, CursorTooOld, Interrupted, Truncated};
use quorate_wire::{
    Message, Request, RequestBody, Response, ResponseBody, WatchEvent, WatchFilter, WatchQuery, WatchRequest,
    WatchStart, Watched,
};

use super::{KS, record, version};

pub fn messages() -> Vec<Message> {
    let watch = |filter, start| {
        let query = WatchQuery { keyspace: KS, filter, wants_values: true };
        RequestBody::Watch(Box::new(WatchRequest { id: 7, sequence: 8, query, start, wait_ms: 9 }))
    };
    let requests = [
        watch(WatchFilter::Key("k".into()), WatchStart::Listing),
        watch(WatchFilter::Key("k".into()), WatchStart::Now),
        watch(WatchFilter::Prefix("k".into()), WatchStart::Cursor("c".into())),
        watch(WatchFilter::Prefix("".into()), WatchStart::Reset),
        RequestBody::Unwatch { keyspace: KS, id: 7 },
    ];
    let mut events = vec![
        WatchEvent::Put { key: "k".into(), record: record() },
        WatchEvent::Delete { key: "k".into(), version: Some(version(1000)) },
        WatchEvent::Synced,
        WatchEvent::Stalled,
    ];
    events.extend([CursorTooOld, Truncated, ClusterChanged, Interrupted].map(WatchEvent::Reset));
    let responses = [
        ResponseBody::Watched(Box::new(Watched { events, cursor: Some("c".into()) })),
        ResponseBody::refused(Refusal::CursorDamaged),
        ResponseBody::refused(Refusal::CursorForeign),
        ResponseBody::refused(Refusal::ListingTooSlow),
    ];
    let request = |body| Message::Request(Request { number: 1, time_left_ms: 2, want_receipt: false, body });
    let response = |body| Message::Response(Response { number: 1, body, receipt: None });
    requests.map(request).into_iter().chain(responses.map(response)).collect()
}
