//! Limits, slow clients and shutdown.

use std::time::Duration;

use quorate_types::{Limit, NodeId, Timestamp, Version, WriteOutcome};
use quorate_wire::{Response, ResponseBody};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Reply, TestServer};
use crate::connection::Stop;
use crate::limits::Limits;
use crate::node::Counter;

fn small() -> Limits {
    Limits {
        head_bytes_max: 8 << 10,
        body_bytes_max: 1_000,
        bodies_bytes_max: 1_500,
        requests_max: 1,
        head_timeout: Duration::from_secs(10),
        body_timeout: Duration::from_secs(20),
        write_timeout: Duration::from_secs(15),
        ..Limits::default()
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_is_refused_by_its_length_before_it_is_read_and_by_its_bytes_if_it_says_none() {
    let server = TestServer::with(small());
    let head = "PUT /api/v1/store/k HTTP/1.1\r\nhost: h\r\nconnection: close\r\n";
    let announced = format!("{head}content-length: 1001\r\nexpect: 100-continue\r\n\r\n");
    let chunked =
        format!("{head}transfer-encoding: chunked\r\n\r\n3e9\r\n{}\r\n0\r\n\r\n", "x".repeat(1_001));
    for request in [announced, chunked] {
        let reply = Reply::parse(&server.exchange(request.as_bytes()).await);
        assert_eq!((reply.status, reply.problem()), (413, ("body-too-large".into(), "rejected".into())));
    }
    assert_eq!(server.node.counted(Counter::Hit(Limit::HttpBodyBytes)), 2);
    let fits = format!("{head}transfer-encoding: chunked\r\n\r\n3e8\r\n{}\r\n0\r\n\r\n", "x".repeat(1_000));
    assert_eq!(Reply::parse(&server.exchange(fits.as_bytes()).await).status, 201);
}

#[tokio::test(start_paused = true)]
async fn memory_for_bodies_is_bounded_and_released_after_a_timeout() {
    let server = TestServer::with(small());
    let mut slow = server.connect(64 << 10);
    let head = "PUT /api/v1/store/k HTTP/1.1\r\nhost: h\r\ncontent-length: 1000\r\n\r\nx";
    slow.write_all(head.as_bytes()).await.unwrap();
    // Until the server has reserved memory for it.
    while server.frontend.reserve_body(1_000).is_ok() {
        tokio::task::yield_now().await;
    }
    let full = server.send("PUT /api/v1/store/k", "", "x".repeat(600)).await;
    assert_eq!((full.status, full.problem()), (429, ("overloaded".into(), "failed".into())));
    let mut answer = Vec::new();
    let before = tokio::time::Instant::now();
    slow.read_to_end(&mut answer).await.unwrap();
    assert_eq!(before.elapsed().as_secs(), 20);
    let late = Reply::parse(&answer);
    assert_eq!((late.status, late.problem()), (408, ("body-timeout".into(), "failed".into())));
    assert_eq!(server.send("PUT /api/v1/store/k", "", "x".repeat(600)).await.status, 201);
}

#[tokio::test(start_paused = true)]
async fn an_answer_counts_as_unsent_until_it_is_read_or_its_connection_ends() {
    let server = TestServer::with(Limits::default());
    assert_eq!(server.send("PUT /api/v1/store/k", "", "x".repeat(100_000)).await.status, 201);
    let (mut stuck, unsent) = (server.connect(1 << 10), &server.frontend.room.unsent);
    assert_eq!(unsent.used(), 0);
    stuck.write_all(b"GET /api/v1/store/k HTTP/1.1\r\nhost: h\r\n\r\n").await.unwrap();
    stuck.read_u8().await.unwrap();
    assert!(unsent.used() > 100_000);
    drop(stuck);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(unsent.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_head_that_does_not_come_or_is_too_long_ends_the_connection() {
    let server = TestServer::with(small());
    for begun in ["", "GET /api/v1/store/k HTTP/1.1\r\nhost: h\r\nx-slow: "] {
        let mut silent = server.connect(64 << 10);
        silent.write_all(begun.as_bytes()).await.unwrap();
        let before = tokio::time::Instant::now();
        let mut answer = Vec::new();
        silent.read_to_end(&mut answer).await.unwrap();
        assert_eq!(before.elapsed().as_secs(), 10, "{begun:?}");
    }
    let long = format!("GET /api/v1/store/{} HTTP/1.1\r\nhost: h\r\n\r\n", "k".repeat(20_000));
    let refused = Reply::parse(&server.exchange(long.as_bytes()).await);
    assert_eq!((refused.status, refused.problem()), (431, ("head-too-large".into(), "rejected".into())));
}

/// A request whose head has exactly `bytes`.
fn head_of(bytes: usize) -> Vec<u8> {
    let begin = "GET /health/live HTTP/1.1\r\nhost: h\r\nconnection: close\r\nx-long: ";
    let filled = "x".repeat(bytes - begin.len() - 4);
    format!("{begin}{filled}\r\n\r\n").into_bytes()
}

#[tokio::test(start_paused = true)]
async fn heads_are_limited_to_the_byte_in_one_piece_and_in_several() {
    for limit in [8 << 10, 64 << 10] {
        let server = TestServer::with(Limits { head_bytes_max: limit, ..small() });
        for (bytes, status) in [(limit, 200), (limit + 1, 431), (limit + 5_000, 431), (2 * limit, 431)] {
            let burst = Reply::parse(&server.exchange(&head_of(bytes)).await);
            assert_eq!(burst.status, status, "{bytes} of {limit} in a burst");
            let (client, serving) = server.connected(1_000);
            let (mut read, mut write) = tokio::io::split(client);
            let (mut answer, head) = (Vec::new(), head_of(bytes));
            let sending = async {
                // The server may refuse before it has read everything.
                let _ = write.write_all(&head).await;
            };
            let ((), read) = tokio::join!(sending, read.read_to_end(&mut answer));
            read.unwrap();
            serving.await.unwrap();
            let pieces = Reply::parse(&answer);
            assert_eq!(pieces.status, status, "{bytes} of {limit} in pieces");
            if status == 431 {
                assert_eq!([burst.problem().0, pieces.problem().0], ["head-too-large", "head-too-large"]);
                assert_eq!([burst.header("connection"), pieces.header("connection")], [Some("close"); 2]);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_has_a_hundred_headers_and_not_one_more() {
    let server = TestServer::new();
    for (headers, status) in [(100, 200), (101, 431), (5_000, 431)] {
        let more = (2..headers).fold(String::new(), |more, number| more + &format!("x{number}: 1\r\n"));
        let request = format!("GET /health/live HTTP/1.1\r\nhost: h\r\nconnection: close\r\n{more}\r\n");
        let reply = Reply::parse(&server.exchange(request.as_bytes()).await);
        assert_eq!(reply.status, status, "{headers}");
        if status == 431 {
            assert_eq!(reply.problem(), ("head-too-large".into(), "rejected".into()), "{headers}");
        }
    }
    assert_eq!(server.node.counted(Counter::HeadBroken), 2);
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_has_served_a_request_stays_open_for_the_idle_timeout() {
    let server = TestServer::with(small());
    let mut client = server.connect(64 << 10);
    client.write_all(b"GET /version HTTP/1.1\r\nhost: h\r\n\r\n").await.unwrap();
    tokio::time::sleep(Duration::from_secs(61)).await;
    client.write_all(b"GET /health/live HTTP/1.1\r\nhost: h\r\n\r\n").await.unwrap();
    let before = tokio::time::Instant::now();
    let mut answer = Vec::new();
    client.read_to_end(&mut answer).await.unwrap();
    assert_eq!(String::from_utf8(answer).unwrap().matches("HTTP/1.1 200").count(), 2);
    assert_eq!(before.elapsed().as_secs(), 75);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_its_answer_is_disconnected() {
    let server = TestServer::with(Limits { body_bytes_max: 1 << 20, bodies_bytes_max: 1 << 20, ..small() });
    server.send("PUT /api/v1/store/k", "", vec![b'v'; 100_000]).await;
    let mut client = server.connect(1_000);
    client.write_all(b"GET /api/v1/store/k HTTP/1.1\r\nhost: h\r\n\r\n").await.unwrap();
    let before = tokio::time::Instant::now();
    while server.node.counted(Counter::Hit(Limit::HttpWriteTimeout)) == 0 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert!(before.elapsed() < Duration::from_mins(1), "it was not cut off");
    }
    assert!(before.elapsed() >= Duration::from_secs(15), "{:?}", before.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_request_that_was_sent_before_a_drain_is_answered_and_then_the_connection_closes() {
    let server = TestServer::with(small());
    let (mut busy, mut idle) = (server.connect(64 << 10), server.connect(64 << 10));
    server.stop.send_replace(Stop::Drain);
    tokio::time::sleep(crate::DRAIN_GRACE / 2).await;
    busy.write_all(b"GET /health/live HTTP/1.1\r\nhost: h\r\n\r\n").await.unwrap();
    let mut rest = Vec::new();
    busy.read_to_end(&mut rest).await.unwrap();
    let reply = Reply::parse(&rest);
    assert_eq!((reply.status, reply.header("connection")), (200, Some("close")));
    assert_eq!(idle.read_to_end(&mut rest).await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn requests_above_the_limit_are_refused_and_those_in_progress_are_answered_before_the_end() {
    let server = TestServer::with(small());
    *server.node.held.lock().unwrap() = Some(Vec::new());
    let mut held = server.connect(64 << 10);
    held.write_all(b"PUT /api/v1/store/k HTTP/1.1\r\nhost: h\r\ncontent-length: 1\r\n\r\nv").await.unwrap();
    while server.node.held.lock().unwrap().as_ref().is_some_and(Vec::is_empty) {
        tokio::task::yield_now().await;
    }
    let second = server.send("GET /api/v1/store/k", "", "").await;
    assert_eq!((second.status, second.problem()), (429, ("overloaded".into(), "failed".into())));

    server.stop.send_replace(Stop::Drain);
    let (request, answer) = server.node.held.lock().unwrap().take().unwrap().pop().unwrap();
    let version = Version::new(Timestamp::from_parts(5, 1), NodeId(9));
    let body = WriteOutcome::Written { version, expires_at_ms: None, acked: 1, required: 1 };
    let body = ResponseBody::Write(body);
    answer.send(Response { number: request.number, body, receipt: None }).unwrap();
    let mut rest = Vec::new();
    held.read_to_end(&mut rest).await.unwrap();
    let reply = Reply::parse(&rest);
    assert_eq!((reply.status, reply.header("connection")), (201, Some("close")));
}

#[tokio::test(start_paused = true)]
async fn too_many_commands_or_words_are_refused_by_a_counted_limit() {
    let server = TestServer::new();
    for commands in [vec![vec!["GET", "k"]; 129], vec![vec!["DEL"; 129]], vec![vec!["DEL"; 200]; 200]] {
        let reply = server.send("POST /api/v1/commands", "", serde_json::to_vec(&commands).unwrap()).await;
        assert!(reply.status == 400 && reply.text().contains("transaction_size_max"), "{}", reply.text());
    }
    assert_eq!(server.node.counted(Counter::Hit(Limit::TransactionSize)), 3);
}
