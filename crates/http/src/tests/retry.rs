//! Repeated writes.

use quorate_types::{NodeId, Timestamp, Version, WriteOutcome};
use quorate_wire::{ExpiryRequest, RequestBody, ResponseBody};

use super::{Reply, TestServer};

fn version() -> Version {
    Version::new(Timestamp::from_parts(5, 1), NodeId(9))
}

/// The next write has an unknown outcome.
fn unknown(server: &TestServer, expires_at_ms: Option<u64>) {
    let version = Some(version());
    server.node.respond_with(ResponseBody::Write(WriteOutcome::Indeterminate {
        acked: 1,
        required: 2,
        version,
        expires_at_ms,
    }));
}

/// The version that a problem document hands out.
fn handed_out(reply: &Reply) -> String {
    assert_eq!((reply.status, reply.problem().1.as_str()), (504, "unknown"));
    let document: serde_json::Value = serde_json::from_slice(&reply.body).unwrap();
    let text = document["version"].as_str().unwrap().to_owned();
    assert!(text.starts_with("5.1@00000009~"), "{text}");
    text
}

#[tokio::test(start_paused = true)]
async fn an_unknown_write_is_sent_again_under_its_version_and_another_value_is_not() {
    let server = TestServer::new();
    unknown(&server, Some(9));
    let text = handed_out(&server.send("PUT /api/v1/store/k?ttl=5ms", "", "v").await);
    let line = |name: &str, rest: &str| format!("PUT /api/v1/store/{name}?version={text}{rest}");
    let asked = server.node.asked.lock().unwrap().len();
    for (line, value) in [
        (line("k", "&expires-at-ms=9"), "w"),
        (line("l", "&expires-at-ms=9"), "v"),
        (line("k", "&expires-at-ms=9&keyspace=other"), "v"),
        (line("k", "&expires-at-ms=10"), "v"),
        (line("k", ""), "v"),
        (format!("DELETE /api/v1/store/k?version={text}"), ""),
    ] {
        let refused = server.send(&line, "", value).await;
        assert_eq!((refused.status, refused.problem().0.as_str()), (400, "retry-differs"), "{line}");
    }
    assert_eq!(server.node.asked.lock().unwrap().len(), asked, "nothing was asked");
    // In whatever form it comes, and unknown again: the same.
    unknown(&server, Some(9));
    let json = "content-type: application/json";
    let again = server.send(&line("k", "&expires-at-ms=9"), json, r#"{"value":"v"}"#).await;
    assert_eq!(handed_out(&again), text);
    let RequestBody::Put { expiry, version: sent, .. } = server.node.last().body else { panic!("a put") };
    assert_eq!((expiry, sent), (ExpiryRequest::AtMs(9), Some(version())));
}

#[tokio::test(start_paused = true)]
async fn an_unknown_delete_and_an_unknown_line_of_a_batch_are_sent_again_too() {
    let server = TestServer::new();
    unknown(&server, None);
    let text = handed_out(&server.send("DELETE /api/v1/store/k", "", "").await);
    let line = format!("DELETE /api/v1/store/k?version={text}&level=all");
    assert_eq!(server.send(&line, "", "").await.status, 204);
    let RequestBody::Delete { version: sent, .. } = server.node.last().body else { panic!("a delete") };
    assert_eq!(sent, Some(version()));

    unknown(&server, None);
    let batch = server.send("POST /api/v1/batch", "", r#"{"op":"put","key":"b","value":"v"}"#).await;
    let answer: serde_json::Value = serde_json::from_slice(&batch.body).unwrap();
    let line = format!("PUT /api/v1/store/b?version={}", answer["version"].as_str().unwrap());
    assert_eq!(server.send(&line, "", "w").await.problem().0, "retry-differs");
    assert_eq!(server.send(&line, "", "v").await.status, 201);
}

#[tokio::test(start_paused = true)]
async fn only_a_superseded_repeat_is_marked_in_header_and_body() {
    let server = TestServer::new();
    for (key, header, field) in [("superseded", Some("true"), r#","superseded":true"#), ("k", None, "")] {
        unknown(&server, None);
        let text = handed_out(&server.send(&format!("PUT /api/v1/store/{key}"), "", "v").await);
        let reply = server.send(&format!("PUT /api/v1/store/{key}?version={text}"), "", "v").await;
        assert_eq!((reply.status, reply.header("x-kv-superseded")), (201, header));
        assert_eq!(
            reply.text().trim(),
            format!(r#"{{"message":"key store","key":"{key}","value":"v"{field}}}"#)
        );
    }
}
