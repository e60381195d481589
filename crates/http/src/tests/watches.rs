//! Watches and long polls, as a client sees them.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Level, Limit, ReadOutcome, Record, Refusal, Siblings, Timestamp, Version};
use quorate_wire::WatchEvent::{self, Delete, Put, Reset, Stalled, Synced};
use quorate_wire::{FailedIn, Failure, RequestBody, ResetReason, ResponseBody, WatchStart, Watched};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::events::Watcher;
use super::node::{N1, WALL_MS};
use super::{Reply, TestServer};
use crate::feed::NodeEvent;
use crate::limits::Limits;
use crate::node::Counter;

fn version(number: u64) -> Version {
    Version::new(Timestamp::from_parts(number, 0), N1)
}

fn put(value: &str) -> WatchEvent {
    Put { key: "k".into(), record: Record::put(version(1), value.to_owned(), None) }
}

fn watched(events: &[WatchEvent], cursor: Option<&str>) -> ResponseBody {
    ResponseBody::Watched(Box::new(Watched { events: events.to_vec(), cursor: cursor.map(str::to_owned) }))
}

fn answering(responses: impl IntoIterator<Item = ResponseBody>) -> TestServer {
    let server = TestServer::new();
    responses.into_iter().for_each(|body| server.node.respond_with(body));
    server
}

/// Uses HTTP/1.0, as nginx does, so the body has no chunks.
async fn watch(server: &TestServer, query: &str, headers: &str) -> Watcher {
    Watcher::get(server, &format!("watch?{query} HTTP/1.0"), 1024, headers).await
}

/// The data of each event.
fn data(stream: &str) -> Vec<Value> {
    stream.lines().filter_map(|line| line.strip_prefix("data: ")).map(|data| data.parse().unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_cursor_comes_with_the_last_event_of_its_batch_and_a_listing_has_the_id_reset() {
    let server = answering([
        watched(&[Stalled, put("a"), put("b"), Synced], Some("c1")),
        watched(&[put("c"), put("d")], Some("c2")),
        watched(&[], Some("c2")),
        watched(&[], Some("c3")),
        watched(&[put("e"), Reset(ResetReason::Truncated), put("f"), Synced], Some("c4")),
        ResponseBody::refused(Refusal::UnknownKeyspace),
    ]);
    let text = watch(&server, "", "").await.ends().await;
    let (mut id, mut events) = ("none", Vec::new());
    for line in text.lines() {
        id = line.strip_prefix("id: ").unwrap_or(id);
        events.extend(line.strip_prefix("event: ").map(|kind| format!("{kind} {id}")));
    }
    assert_eq!(
        events.join(", "),
        "stalled none, put reset, put reset, synced c1, put c1, put c2, progress c3, \
         put c3, reset reset, put reset, synced c4, failed c4"
    );
}

#[tokio::test(start_paused = true)]
async fn events_carry_any_key_and_value_and_their_fields_are_in_the_openapi_document() {
    let (record, at) = (Record::put(version(1), &b"\xff"[..], Some(WALL_MS + 1)), version(1).to_string());
    let siblings = Siblings::of(Record::put(version(1), "s", None).view()).into_record(version(1));
    let events = [
        put("a\r\n\nid: 1"),
        Put { key: Bytes::from_static(b"\xff"), record },
        Put { key: "k".into(), record: siblings },
        Delete { key: "k".into(), version: None },
        Reset(ResetReason::Truncated),
    ];
    let received = async |query| {
        let server = answering([watched(&events, None), ResponseBody::refused(Refusal::ShuttingDown)]);
        data(&watch(&server, query, "").await.ends().await)
    };
    let sibling = json!({ "value": "s", "version": at, "expires_at_ms": null });
    let expected = [
        json!({ "event": "put", "key": "k", "value": "a\r\n\nid: 1", "version": at }),
        json!({ "event": "put", "key64": "_w", "value": "/w==", "encoding": "base64", "version": at, "expires_at_ms": WALL_MS + 1 }),
        json!({ "event": "put", "key": "k", "value": "s", "version": at, "siblings": [sibling] }),
        json!({ "event": "delete", "key": "k", "version": null }),
        json!({ "event": "reset", "reason": "truncated", "message": "the keyspace was truncated" }),
    ];
    let all = received("").await;
    assert_eq!(all[..5], expected);
    assert_eq!(received("keys-only=true").await[0], json!({ "event": "put", "key": "k", "version": at }));
    let described = &super::openapi::document()["components"]["schemas"]["WatchEvent"]["properties"];
    for name in all.iter().flat_map(|event| event.as_object().unwrap().keys()) {
        assert!(described[name].is_object(), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_event_id_overrides_the_url_and_is_repeated_before_the_first_heartbeat() {
    for (query, last_id, start, id_line) in [
        ("", "", WatchStart::Listing, ""),
        ("from=now", "", WatchStart::Now, ""),
        ("from=now&cursor=c1", "", WatchStart::Cursor("c1".into()), "id: c1\n"),
        ("cursor=c1", "c2", WatchStart::Cursor("c2".into()), "id: c2\n"),
        ("cursor=c1", "reset", WatchStart::Reset, "id: reset\n"),
    ] {
        let (server, began) = (TestServer::new(), Instant::now());
        let mut client = watch(&server, query, &format!("last-event-id: {last_id}\r\n")).await;
        client.reads(": heartbeat\n\n").await;
        assert_eq!(
            Reply::parse(client.text.as_bytes()).text(),
            format!("retry: 2000\n: watching\n{id_line}\n: heartbeat\n\n")
        );
        assert_eq!(began.elapsed().as_secs(), 10);
        assert!(matches!(server.node.last().body, RequestBody::Watch(request) if request.start == start));
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_request_gets_a_status_that_stops_an_event_source() {
    let server = answering([ResponseBody::refused(Refusal::CursorForeign)]);
    for (target, kind) in [
        ("watch?cursor=other", "foreign-cursor"),
        ("watch?cursor=a%0Ab", "bad-cursor"),
        ("watch?key=a&prefix=a", "bad-parameter"),
        ("watch?key=", "key-length"),
        ("watch?from=yesterday", "bad-parameter"),
        ("store/k?wait=30", "bad-parameter"),
        ("store/k?wait=30s&level=one", "bad-parameter"),
    ] {
        let reply = server.send(&format!("GET /api/v1/{target}"), "accept: text/event-stream, */*", "").await;
        assert_eq!((reply.status, reply.problem().0.as_str()), (400, kind), "{target}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_waits_a_few_seconds_for_a_node_that_has_just_started() {
    for (refusals, status) in [(3, "200 OK"), (100, "503 Service")] {
        let server = answering(vec![ResponseBody::refused(Refusal::CatchingUp); refusals]);
        let mut client = watch(&server, "", "").await;
        client.reads("\r\n").await;
        assert!(client.text.contains(status), "{}", client.text);
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_ends_the_stream_and_tells_an_event_source_to_come_back_with_its_id() {
    let server = TestServer::new();
    let mut client = watch(&server, "", "").await;
    client.reads("retry").await;
    server.node.feed.publish(WALL_MS, &NodeEvent::DrainBegun);
    let last = &data(&client.ends().await)[0];
    assert_eq!((&last["event"], &last["problem"]["title"]), (&json!("stalled"), &json!("shutting down")));
    assert_eq!(server.send("GET /api/v1/watch", "", "").await.status, 503);
    let again = server.send("GET /api/v1/watch", "accept: text/event-stream\nlast-event-id: c1", "").await;
    assert!(again.status == 200 && again.text().ends_with("\nid: c1\n\n"), "{again:?}");
}

#[tokio::test(start_paused = true)]
async fn watches_leave_room_for_writes_and_a_closed_connection_frees_its_place() {
    let server = TestServer::with(Limits { requests_max: 2, ..Limits::default() });
    for line in ["watch HTTP/1.1", "store/absent?wait=1h HTTP/1.1"] {
        let client = Watcher::get(&server, line, 1024, "").await;
        sleep(Duration::from_secs(1)).await;
        let refused = server.send("GET /api/v1/watch", "", "").await;
        assert!(refused.status == 429 && refused.text().contains("http_watches_max"), "{refused:?}");
        assert_eq!(server.send("PUT /api/v1/store/k", "", "v").await.status, 201);
        drop(client);
        sleep(Duration::from_millis(1)).await;
        assert!(matches!(server.node.last().body, RequestBody::Unwatch { .. }), "{line}");
    }
    assert_eq!(server.node.counted(Counter::Hit(Limit::HttpWatches)), 2);
}

#[tokio::test(start_paused = true)]
async fn a_stuck_reader_holds_one_batch_until_the_write_timeout_and_stops_only_other_large_batches() {
    let server = TestServer::with(Limits { bodies_bytes_max: 100_000, ..Limits::default() });
    let begin = async |value_bytes, expected| {
        server.node.respond_with(watched(&[put(&"v".repeat(value_bytes))], None));
        let mut client = watch(&server, "", "").await;
        client.reads(expected).await;
        client
    };
    let _stuck = begin(200_000, "event: put").await;
    sleep(Duration::from_secs(20)).await;
    assert_eq!(server.node.asked.lock().unwrap().len(), 1);
    begin(200_000, "http_unsent_bytes_max").await;
    begin(100, "event: put").await;
    assert_eq!(server.send("PUT /api/v1/store/k", "", "v").await.status, 201);
    sleep(Duration::from_secs(11)).await;
    begin(200_000, "event: put").await;
    assert_eq!(
        [Counter::Hit(Limit::HttpUnsentBytes), Counter::Hit(Limit::HttpWriteTimeout)]
            .map(|what| server.node.counted(what)),
        [1, 1]
    );
}

fn found(number: u64, expires_at_ms: Option<u64>) -> ResponseBody {
    ResponseBody::Read(ReadOutcome::Found { record: Record::put(version(number), "v", expires_at_ms) })
}

/// The status, the seconds and the entity tag of a long poll.
async fn poll(server: &TestServer, tag: &str) -> (u16, u64, String) {
    let began = Instant::now();
    let reply = server.send("GET /api/v1/store/k?wait=32s", &format!("if-none-match: {tag}"), "").await;
    (reply.status, began.elapsed().as_secs(), reply.header("etag").unwrap_or_default().to_owned())
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_waits_only_while_the_client_has_the_state_of_the_key() {
    let (server, absent) = (TestServer::new(), "\"absent\"");
    assert_eq!(poll(&server, "").await, (404, 32, absent.into()));
    server.send("PUT /api/v1/store/k", "", "v").await;
    let (status, seconds, tag) = poll(&server, absent).await;
    assert_eq!((status, seconds), (200, 0));
    assert!(matches!(server.node.last().body, RequestBody::Get { level: Some(Level::LocalQuorum), .. }));
    for known in [tag.as_str(), "*"] {
        assert_eq!(poll(&server, known).await, (304, 32, tag.clone()));
    }
    server.send("DELETE /api/v1/store/k", "", "").await;
    for (known, seconds) in [(tag.as_str(), 0), ("*", 0), (absent, 32)] {
        assert_eq!(poll(&server, known).await, (404, seconds, absent.into()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_notices_a_write_before_its_watch_began_an_expiry_and_a_lost_majority() {
    let tag = version(1).to_string();
    let server = answering([found(1, None), watched(&[Synced], None), found(2, None)]);
    assert_eq!(poll(&server, &tag).await, (200, 0, format!("\"{}.json\"", version(2))));
    let server = answering([found(1, Some(WALL_MS + 7_000))]);
    assert_eq!(poll(&server, &tag).await, (404, 7, "\"absent\"".into()));
    let unavailable = ResponseBody::Failed(FailedIn::Read, Failure::Unavailable { required: 2, alive: 1 });
    let server = answering([found(1, None), watched(&[Stalled], None), unavailable]);
    assert_eq!(poll(&server, &tag).await, (503, 0, String::new()));
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_notices_a_new_sibling_that_is_not_the_newest() {
    let siblings = |numbers: &[u64]| {
        let values =
            numbers.iter().flat_map(|&n| Siblings::of(Record::put(version(n), "v", None).view()).values);
        ResponseBody::Siblings(Box::new(Siblings { values: values.collect(), ..Siblings::default() }))
    };
    let server = answering([siblings(&[2]), siblings(&[2]), watched(&[put("")], None), siblings(&[2, 1])]);
    let (_, _, first) = poll(&server, "").await;
    let (status, _, second) = poll(&server, &first).await;
    assert!(status == 200 && second != first, "{status} {second}");
}

/// The events of a watch of `k` that asks for its expiry, up to the end of the `responses`.
async fn with_expiry(query: &str, responses: impl IntoIterator<Item = ResponseBody>) -> Vec<Value> {
    let server = answering(
        responses
            .into_iter()
            .chain([ResponseBody::Failed(FailedIn::Admission, Failure::Refused(Refusal::ShuttingDown))]),
    );
    let mut events = data(&watch(&server, &format!("key=k&expiry=true{query}"), "").await.ends().await);
    events.retain(|event| event["event"] == "delete");
    events
}

#[tokio::test(start_paused = true)]
async fn an_expiry_is_reported_once_and_only_after_a_read_has_confirmed_it() {
    let due =
        || watched(&[Put { key: "k".into(), record: Record::put(version(1), "v", Some(WALL_MS)) }], None);
    let gone = || ResponseBody::Read(ReadOutcome::NotFound { expired: Some(version(1)) });
    let report =
        [json!({ "event": "delete", "key": "k", "version": version(1).to_string(), "expired": true })];
    assert_eq!(with_expiry("", [due(), gone(), watched(&[], None)]).await, report);
    assert_eq!(with_expiry("&cursor=c1", [gone(), watched(&[Synced], None)]).await, report);
    assert_eq!(with_expiry("&from=now", [found(1, Some(WALL_MS)), watched(&[], None), gone()]).await, report);

    let renewed = found(1, Some(WALL_MS + 9_000));
    let unavailable = ResponseBody::Failed(FailedIn::Read, Failure::Unavailable { required: 2, alive: 1 });
    for read in [renewed, unavailable, ResponseBody::Read(ReadOutcome::Deleted { version: version(2) })] {
        assert_eq!(with_expiry("", [due(), read]).await, [] as [Value; 0]);
    }
    let refused = TestServer::new().send("GET /api/v1/watch?prefix=k&expiry=true", "", "").await;
    assert_eq!((refused.status, refused.problem().0.as_str()), (400, "bad-parameter"));
}
