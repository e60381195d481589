//! Increments and changes of expiry whose outcome is unknown, and mistakes in their requests.

use quorate_types::{Timestamp, Version, WriteOutcome};
use quorate_wire::{Changed, CommandResult, FailedIn, Failure, ResponseBody};
use serde_json::Value;

use super::TestServer;
use super::node::N1;

const FIRST: Version = Version { timestamp: Timestamp(1 << 20), node: N1 };

/// The `version` with which to repeat `line`, after too few replicas have acknowledged it.
async fn unknown(server: &TestServer, line: &str, expires_at_ms: Option<u64>) -> String {
    let outcome = WriteOutcome::Indeterminate { acked: 1, required: 2, version: Some(FIRST), expires_at_ms };
    server.node.respond_with(ResponseBody::Write(outcome));
    let reply = server.send(line, "", "").await;
    assert_eq!((reply.status, reply.problem().1.as_str()), (504, "unknown"));
    serde_json::from_slice::<Value>(&reply.body).unwrap()["version"].as_str().unwrap().to_owned()
}

#[tokio::test(start_paused = true)]
async fn an_increment_is_repeated_under_its_first_id_and_only_with_the_same_amount() {
    let server = TestServer::new();
    let version = unknown(&server, "POST /api/v1/increment?key=n&by=-2&ttl=1m", None).await;
    let other = server.send(&format!("POST /api/v1/increment?key=n&by=2&version={version}"), "", "").await;
    assert_eq!(other.problem().0, "retry-differs");

    let repeat = format!("POST /api/v1/increment?key=n&by=-2&ttl=1m&version={version}");
    server
        .node
        .respond_with(ResponseBody::Failed(FailedIn::Write, Failure::Unavailable { required: 2, alive: 1 }));
    assert_eq!(server.send(&repeat, "", "").await.problem().1, "unknown", "the first attempt may be applied");
    let results = vec![CommandResult::Integer(-2)];
    let changed = Changed { results, is_written: true, is_repeated: true, ..Changed::default() };
    server.node.respond_with(ResponseBody::Changed(Box::new(changed)));
    assert_eq!(server.send(&repeat, "", "").await.text(), r#"{"message":"incremented","value":-2}"#);
    assert_eq!(server.node.last().body.first_attempt().map(|(version, _)| version), Some(FIRST));
}

#[tokio::test(start_paused = true)]
async fn a_change_of_expiry_is_repeated_with_the_time_of_its_first_answer() {
    let server = TestServer::new();
    let version = unknown(&server, "PUT /api/v1/expiry?key=k&ttl=1m", Some(9)).await;
    let repeat = |at_ms| format!("PUT /api/v1/expiry?key=k&expires-at-ms={at_ms}&version={version}");
    assert_eq!(server.send(&repeat(8), "", "").await.problem().0, "retry-differs");
    assert_eq!(unknown(&server, &repeat(9), Some(9)).await, version);
    assert_eq!(server.node.last().body.first_attempt().map(|(version, _)| version), Some(FIRST));
}

#[tokio::test(start_paused = true)]
async fn what_would_be_ignored_or_is_ambiguous_is_refused_before_anything_is_sent() {
    let server = TestServer::new();
    for (line, headers, body, kind) in [
        ("POST /api/v1/increment?key=n", "", r#"{"by":5}"#, "unexpected-body"),
        ("POST /api/v1/increment?key=n&by=1.5", "", "", "bad-parameter"),
        ("POST /api/v1/increment", "", "", "key-missing"),
        ("POST /api/v1/increment?key=n", "if-match: *", "", "conditional-writes-not-atomic"),
        ("PUT /api/v1/expiry?key=k", "", "", "bad-parameter"),
        ("PUT /api/v1/expiry?key=k&ttl=1m", "if-match: *", "", "conditional-writes-not-atomic"),
        ("DELETE /api/v1/expiry?key=k&ttl=1m", "", "", "unknown-parameter"),
        ("PUT /api/v1/store/k?ttl=1m&keep-ttl=true", "", "v", "bad-parameter"),
    ] {
        assert_eq!(
            server.send(line, headers, body).await.problem(),
            (kind.into(), "rejected".into()),
            "{line}"
        );
    }
    assert_eq!(server.node.asked.lock().unwrap().len(), 0);
}
