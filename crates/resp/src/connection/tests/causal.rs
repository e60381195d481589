//! The contexts that the requests of a session carry.

use quorate_types::{Limit, NodeId, ReadOutcome, Timestamp, Version, WriteOutcome};
use quorate_wire::{RequestBody, ResponseBody};

use super::node::TestClient;
use crate::seen::SESSION_KEYS_MAX;

/// Answers the only request with a version of `time`; returns the time in its context.
fn answer(client: &mut TestClient, time: u64) -> Option<u64> {
    assert_eq!(client.waiting.len(), 1);
    let version = Version::new(Timestamp(time), NodeId(1));
    let response = match client.waiting[0].body {
        RequestBody::Get { .. } | RequestBody::CausalGet { .. } => {
            ResponseBody::Read(ReadOutcome::Deleted { version })
        }
        _ => {
            ResponseBody::Write(WriteOutcome::Written { version, expires_at_ms: None, acked: 1, required: 1 })
        }
    };
    match client.answer_with(response) {
        RequestBody::CausalGet { context, .. } | RequestBody::CausalWrite { context, .. } => {
            Some(context.version()?.timestamp.0)
        }
        _ => None,
    }
}

#[test]
fn each_request_of_a_pipeline_has_the_version_of_the_one_before() {
    let mut client = TestClient::new();
    client.sends(
        "KV.SESSION ON\r\nSET k v\r\nGET k\r\nMGET k\r\nEXPIRE k 9\r\nDEL k\r\nKV.SESSION OFF\r\nGET k\r\n"
            .into(),
    );
    let contexts = [1, 2, 3, 4, 5, 6, 7].map(|time| answer(&mut client, time));
    assert_eq!(contexts, [None, Some(1), Some(2), None, Some(3), Some(5), None]);
    client.sends("KV.SESSION ON\r\nGET k\r\n".into());
    assert_eq!(answer(&mut client, 8), None, "a new session");
}

#[test]
fn a_session_forgets_the_least_recently_used_key_and_counts_it() {
    let mut client = TestClient::new();
    client.call("KV.SESSION ON");
    let mut is_known = |key: usize| {
        client.sends(format!("GET {key}\r\n").into());
        answer(&mut client, 1).is_some()
    };
    assert!(!(0..SESSION_KEYS_MAX).any(&mut is_known));
    assert_eq!([0, SESSION_KEYS_MAX, 0, 2, 1].map(is_known), [true, false, true, true, false]);
    assert_eq!(client.hits(Limit::SessionKeys), 2);
}
