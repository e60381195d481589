//! `/api/v1/truncate`.

use quorate_types::{KeyspaceId, NodeId, Refusal, Timestamp, Version, WriteOutcome};
use quorate_wire::{FailedIn, Failure, RequestBody, ResponseBody};

use super::TestServer;

#[tokio::test(start_paused = true)]
async fn a_keyspace_is_emptied_when_it_is_named_and_no_other_is_touched() {
    let server = TestServer::new();
    for keyspace in ["default", "other"] {
        let put = format!("PUT /api/v1/store/k?keyspace={keyspace}");
        assert_eq!(server.send(&put, "", "v").await.status, 201);
    }
    let unnamed = server.send("POST /api/v1/truncate", "", "").await;
    assert_eq!((unnamed.status, unnamed.problem().0), (400, "keyspace-missing".to_owned()));
    let reply = server.send("POST /api/v1/truncate?keyspace=other", "", "").await;
    assert_eq!(reply.status, 200);
    assert!(reply.text().starts_with(r#"{"keyspace":"other","message":"truncated","version":""#));
    assert_eq!(server.send("GET /api/v1/store/k?keyspace=other", "", "").await.status, 404);
    assert_eq!(server.send("GET /api/v1/store/k?keyspace=default", "", "").await.status, 200);
}

#[tokio::test(start_paused = true)]
async fn a_protected_keyspace_is_refused_unless_forced_and_an_unknown_outcome_can_be_sent_again() {
    let server = TestServer::new();
    server.node.respond_with(ResponseBody::Failed(FailedIn::Write, Failure::Refused(Refusal::Protected)));
    let reply = server.send("POST /api/v1/truncate?keyspace=default", "", "").await;
    assert_eq!((reply.status, reply.problem()), (403, ("protected".to_owned(), "rejected".to_owned())));

    let version = Some(Version::new(Timestamp::from_parts(5, 1), NodeId(9)));
    let unknown = WriteOutcome::Indeterminate { acked: 1, required: 2, version, expires_at_ms: None };
    server.node.respond_with(ResponseBody::Write(unknown));
    let reply = server.send("POST /api/v1/truncate?keyspace=default&force=true", "", "").await;
    assert_eq!((reply.status, reply.problem().1), (504, "unknown".to_owned()));
    let document: serde_json::Value = serde_json::from_slice(&reply.body).unwrap();
    let again = document["version"].as_str().unwrap();
    let elsewhere = format!("POST /api/v1/truncate?keyspace=other&version={again}");
    assert_eq!(server.send(&elsewhere, "", "").await.problem().0, "retry-differs");
    let again = format!("POST /api/v1/truncate?keyspace=default&force=true&version={again}");
    assert_eq!(server.send(&again, "", "").await.status, 200);
    let keyspace = KeyspaceId::of_name("default");
    assert_eq!(
        server.node.last().body,
        RequestBody::Truncate { keyspace, level: None, version, force: true }
    );
}
