//! The stream of events, as a client sees it.

use std::sync::Arc;
use std::time::Duration;

use quorate_types::Limit;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::net::TcpListener;

use super::node::{EVENTS_KEPT, WALL_MS};
use super::{Reply, TestServer};
use crate::connection::Stop;
use crate::feed::NodeEvent;
use crate::limits::Limits;
use crate::node::Counter;

/// A client of the stream.
pub(super) struct Watcher {
    stream: DuplexStream,
    pub(super) text: String,
}

impl Watcher {
    async fn begin(server: &TestServer, bytes: usize, headers: &str) -> Watcher {
        Watcher::get(server, "events HTTP/1.1", bytes, headers).await
    }

    /// Sends a request whose line ends with `line`, on a connection that buffers `bytes`.
    pub(super) async fn get(server: &TestServer, line: &str, bytes: usize, headers: &str) -> Watcher {
        let mut stream = server.connect(bytes);
        let head = format!("GET /api/v1/{line}\r\nhost: h\r\n{headers}\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        Watcher { stream, text: String::new() }
    }

    /// Reads until `what` has come.
    pub(super) async fn reads(&mut self, what: &str) {
        let mut buffer = [0; 4096];
        while !self.text.contains(what) {
            let read = self.stream.read(&mut buffer).await.unwrap();
            assert_ne!(read, 0, "{what:?} did not come: {}", self.text);
            self.text.push_str(std::str::from_utf8(&buffer[..read]).unwrap());
        }
    }

    /// Reads to the end.
    pub(super) async fn ends(mut self) -> String {
        let mut rest = String::new();
        self.stream.read_to_string(&mut rest).await.unwrap();
        self.text + &rest
    }
}

fn up(server: &TestServer, peer: &str) {
    server.node.feed.publish(WALL_MS, &NodeEvent::PeerUp { peer: peer.to_owned() });
}

#[tokio::test(start_paused = true)]
async fn a_stream_starts_with_hello_and_has_events_and_heartbeats() {
    let server = TestServer::new();
    up(&server, "before");
    let mut watcher = Watcher::begin(&server, 64 << 10, "").await;
    watcher.reads("\"type\":\"hello\"}\n\n").await;
    assert!(watcher.text.contains("content-type: text/event-stream; charset=utf-8\r\n"), "{}", watcher.text);
    assert!(watcher.text.contains("x-accel-buffering: no\r\n"), "{}", watcher.text);
    let hello = format!(
        "id: 3-1\nevent: hello\ndata: {{\"at_ms\":{WALL_MS},\"generation\":3,\"node\":\"n1\",\"schema\":1"
    );
    assert!(watcher.text.contains(&hello), "{}", watcher.text);
    let begun = tokio::time::Instant::now();
    watcher.reads(": heartbeat\n\n").await;
    assert_eq!(begun.elapsed(), Duration::from_secs(10));
    up(&server, "n2");
    watcher.reads("id: 3-2\nevent: peer-up\n").await;
    assert!(!watcher.text.contains("before"), "{}", watcher.text);
}

#[tokio::test(start_paused = true)]
async fn a_reconnected_client_gets_missed_events_or_a_gap() {
    let server = TestServer::new();
    (1..=6).for_each(|n| up(&server, &format!("p{n}")));
    let mut back = Watcher::begin(&server, 64 << 10, "last-event-id: 3-4\r\n").await;
    back.reads("p6").await;
    assert!(back.text.contains("id: 3-5\n") && !back.text.contains("id: 3-4\n"), "{}", back.text);
    assert!(!back.text.contains("event: gap") && !back.text.contains("event: hello"), "{}", back.text);
    for (id, why) in [("3-1", "no longer kept"), ("2-4", "restarted"), ("3-9", "no such event")] {
        let mut late = Watcher::begin(&server, 64 << 10, &format!("last-event-id: {id}\r\n")).await;
        late.reads("p6").await;
        let (gap, rest) = (late.text.find("id: 3-2\nevent: gap\n"), late.text.find("id: 3-3\n"));
        assert!(gap.is_some() && gap < rest && late.text.contains(why), "{id}: {}", late.text);
    }
    let bad = server.send("GET /api/v1/events", "last-event-id: yesterday", "").await;
    assert_eq!((bad.status, bad.problem()), (400, ("bad-last-event-id".into(), "rejected".into())));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_falls_too_far_behind_gets_cut_off() {
    let server = TestServer::new();
    let mut slow = Watcher::begin(&server, 64, "").await;
    slow.reads("HTTP/1.1 200").await;
    // Its connection holds 64 bytes and hyper a few hundred KiB: what follows fits into neither.
    let large = "p".repeat(256 << 10);
    for _ in 0..4 * EVENTS_KEPT {
        up(&server, &large);
        tokio::task::yield_now().await;
    }
    let said = slow.ends().await;
    let last = said.rsplit("event: ").next().unwrap();
    assert!(last.starts_with("cut-off\n") && last.contains("http.events_kept_max"), "{last:.200}");
    assert_eq!(server.node.counted(Counter::Hit(Limit::HttpEventsKept)), 1);
}

#[tokio::test(start_paused = true)]
async fn streams_above_the_limit_are_refused_and_one_that_ends_makes_room() {
    let server = TestServer::with(Limits { subscribers_max: 1, ..Limits::default() });
    let mut first = Watcher::begin(&server, 64 << 10, "").await;
    first.reads("hello").await;
    let second = server.send("GET /api/v1/events", "", "").await;
    assert_eq!((second.status, second.problem()), (429, ("overloaded".into(), "failed".into())));
    assert!(second.text().contains("http.subscribers_max"), "{}", second.text());
    assert_eq!(server.node.counted(Counter::Hit(Limit::HttpSubscribers)), 1);
    drop(first);
    while server.frontend.reserve_subscriber().is_err() {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_stream_ends_with_the_node() {
    let server = TestServer::new();
    let mut watcher = Watcher::begin(&server, 64 << 10, "").await;
    watcher.reads("hello").await;
    server.stop.send_replace(Stop::Drain);
    server.node.feed.publish(WALL_MS, &NodeEvent::DrainBegun);
    let said = watcher.ends().await;
    assert!(said.contains("event: drain-begun\n"), "{said}");
    let server = TestServer::new();
    server.node.feed.publish(WALL_MS, &NodeEvent::DrainBegun);
}

/// What an `EventSource` needs to connect again (HTML §9.2.3): 200, its media type, and an end.
fn comes_back(reply: &Reply) {
    assert_eq!((reply.status, reply.header("content-type")), (200, Some("text/event-stream; charset=utf-8")));
    assert!(reply.text().starts_with("retry: 2000\n: "), "{}", reply.text());
}

#[tokio::test(start_paused = true)]
async fn an_event_source_that_can_not_be_served_now_comes_back() {
    let event_source = "accept: text/event-stream\ncache-control: no-cache";
    let server = TestServer::with(Limits { subscribers_max: 0, ..Limits::default() });
    comes_back(&server.send("GET /api/v1/events", event_source, "").await);
    let server = TestServer::new();
    server.node.feed.publish(WALL_MS, &NodeEvent::DrainBegun);
    for headers in [event_source, "", "last-event-id: 3-1"] {
        comes_back(&server.send("GET /api/v1/events", headers, "").await);
    }
}

#[tokio::test(start_paused = true)]
async fn limit_hits_are_reported_once_a_second_with_their_number() {
    let server = TestServer::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let frontend = tokio::spawn(Arc::clone(&server.frontend).serve(listener, server.stop.subscribe()));
    let mut watcher = Watcher::begin(&server, 64 << 10, "").await;
    watcher.reads("hello").await;
    *server.node.reached.lock().unwrap() = vec![("requests_max", 7), ("http.requests_max", 0)];
    watcher.reads("\"hits\":7,\"limit\":\"requests_max\",\"total\":7").await;
    *server.node.reached.lock().unwrap() = vec![("requests_max", 9)];
    watcher.reads("\"hits\":2,\"limit\":\"requests_max\",\"total\":9").await;
    assert_eq!(
        watcher.text.matches("limit-hit").count(),
        4,
        "two events, each named twice: {}",
        watcher.text
    );
    server.stop.send_replace(Stop::Now);
    frontend.await.unwrap();
}
