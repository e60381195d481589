//! The requests of `DEL`, and of the other commands that read and then write, at each level. tests/faults lets clients race for keys on real nodes.

use quorate_types::{
    ConflictPolicy, KeyspacePolicy, ReadOutcome, ReadRepairPolicy, Record, Refusal, Version, WriteOutcome,
};
use quorate_wire::{ChangeId, Changed, FailedIn, Failure, RequestBody, ResponseBody};

use super::node::TestClient;

const ALL: &str = "KV.CONSISTENCY WRITE ALL";

fn version() -> Version {
    "1.0@00000001".parse().unwrap()
}

fn response(name: &str) -> ResponseBody {
    let (version, expires_at_ms) = (version(), None);
    match name {
        "found" => ResponseBody::Read(ReadOutcome::Found { record: Record::put(version, "v", None) }),
        "absent" => ResponseBody::Read(ReadOutcome::Deleted { version }),
        "timeout" => ResponseBody::Failed(FailedIn::Read, Failure::TimedOut { answered: 2, required: 3 }),
        "unrepaired" => ResponseBody::Failed(
            FailedIn::Read,
            Failure::Refused(quorate_types::Refusal::MemoryFull.of_needed_replica().unwrap()),
        ),
        "down" => ResponseBody::Failed(FailedIn::Read, Failure::Unavailable { required: 3, alive: 2 }),
        "unmet" => ResponseBody::Changed(Box::default()),
        "made" => ResponseBody::Changed(
            Changed { is_written: true, version: Some(version), ..Changed::default() }.into(),
        ),
        "written" => {
            ResponseBody::Write(WriteOutcome::Written { version, expires_at_ms, acked: 3, required: 3 })
        }
        "unknown" => ResponseBody::Write(WriteOutcome::Indeterminate {
            acked: 0,
            required: 2,
            version: Some(version),
            expires_at_ms,
        }),
        "full" => ResponseBody::Failed(FailedIn::Write, Failure::Refused(Refusal::MemoryFull)),
        "older" => ResponseBody::refused(Refusal::Unsupported { what: "compare-and-set".to_owned() }),
        _ => ResponseBody::refused(Refusal::ShuttingDown),
    }
}

fn describe(request: &RequestBody) -> String {
    match request {
        RequestBody::Exists { level: None, .. } => "get".to_owned(),
        RequestBody::Exists { level: Some(level), .. } => format!("get {level}"),
        RequestBody::CausalGet { level: Some(level), .. } => format!("session get {level}"),
        RequestBody::Change { id: ChangeId::New, .. } => "change".to_owned(),
        RequestBody::Change { .. } => "same change".to_owned(),
        RequestBody::Delete { .. } => "delete".to_owned(),
        RequestBody::CausalWrite { value: None, .. } => "session delete".to_owned(),
        other => panic!("unexpected request: {other:?}"),
    }
}

fn client(policy: KeyspacePolicy, setup: &str) -> TestClient {
    let mut client = TestClient::new();
    client.connection.set_policy(Some(policy));
    client.call(setup);
    client
}

/// Sends `DEL k`. `steps` has each request that must follow, with its response.
#[track_caller]
fn assert_del(policy: KeyspacePolicy, setup: &str, steps: &str, reply: &str) {
    let mut client = client(policy, setup);
    client.sends("DEL k\r\n".into());
    for (request, answer) in steps.split(", ").map(|step| step.split_once(": ").unwrap()) {
        assert_eq!(describe(&client.answer_with(response(answer))), request, "{steps}");
    }
    let output = client.output();
    assert!(output.starts_with(reply) && client.waiting.is_empty(), "{steps}: {output}");
}

#[test]
fn at_a_majority_del_is_one_change_that_is_repeated_once_or_replaced_if_it_can_not_be_made() {
    for (steps, reply) in [
        ("change: made", ":1"),
        ("change: unmet", ":0"),
        ("change: draining", "-TRYAGAIN "),
        ("change: unknown, same change: made", ":1"),
        ("change: unknown, same change: unknown", "-WRITETIMEOUT acks=0 needed=2 version=1.0@00000001"),
        ("change: unknown, same change: full", "-WRITETIMEOUT "),
        ("change: older, get: found, delete: written", ":1"),
        ("change: full, get: absent, delete: written", ":0"),
    ] {
        assert_del(KeyspacePolicy::default(), "PING", steps, reply);
    }
}

#[test]
fn below_a_majority_in_sloppy_keyspaces_and_with_siblings_del_reads_and_deletes() {
    let usual = KeyspacePolicy::default;
    for (policy, setup) in [
        (usual(), "KV.CONSISTENCY WRITE ONE"),
        (KeyspacePolicy { sloppy: true, ..usual() }, "PING"),
        (KeyspacePolicy { conflict: ConflictPolicy::Siblings, ..usual() }, "PING"),
    ] {
        assert_del(policy, setup, "get: found, delete: written", ":1");
    }
    assert_del(KeyspacePolicy { n: 1, ..usual() }, "KV.CONSISTENCY WRITE ONE", "change: made", ":1");
}

#[test]
fn at_all_del_looks_at_all_replicas_before_the_change_and_reaches_all_after_it() {
    for (steps, reply) in [
        ("get ALL: absent", ":0"),
        ("get ALL: down", "-NOREPLICAS "),
        ("get ALL: found, change: made, get ALL: absent", ":1"),
        ("get ALL: found, change: unmet, get ALL: absent", ":0"),
        ("get ALL: unrepaired, change: made, delete: written", ":1"),
        ("get ALL: timeout, change: made, delete: written", ":1"),
        ("get ALL: found, change: made, get ALL: timeout, delete: written", ":1"),
        ("get ALL: found, change: made, get ALL: down, delete: draining", "-WRITETIMEOUT acks=2 needed=3 "),
    ] {
        assert_del(KeyspacePolicy::default(), ALL, steps, reply);
    }
}

#[test]
fn in_a_session_del_first_reads_what_was_seen_and_without_blocking_repair_it_ends_with_a_delete() {
    let (policy, session) = (KeyspacePolicy::default(), "KV.SESSION ON");
    assert_del(policy.clone(), session, "session get QUORUM: found, change: made", ":1");
    assert_del(policy.clone(), session, "session get QUORUM: absent", ":0");
    let policy = KeyspacePolicy { read_repair: ReadRepairPolicy::Off, ..policy };
    assert_del(
        policy.clone(),
        session,
        "session get QUORUM: found, change: made, session delete: written",
        ":1",
    );
    assert_del(policy.clone(), ALL, "get ALL: absent, change: unmet, delete: written", ":0");
    assert_del(policy, "PING", "change: made", ":1");
}

#[test]
fn several_keys_are_a_change_each_and_wait_counts_their_replicas() {
    let mut client = client(KeyspacePolicy::default(), "PING");
    client.sends("DEL a b a\r\nWAIT 1 0\r\n".into());
    assert_eq!(client.waiting.len(), 2, "the second deletion of a key waits for the first");
    for answer in ["made", "made", "unmet"] {
        assert_eq!(describe(&client.answer_with(response(answer))), "change");
    }
    assert_eq!(client.output(), ":2\r\n:1\r\n");
    assert_eq!(client.call("WAIT 2 0"), ":2\r\n");
    assert_eq!(client.asked, 7, "a read and an explanation of both keys");
}

#[test]
fn unlink_deletes_even_if_it_cannot_count() {
    let mut client = TestClient::new();
    client.call("SET k v");
    client.sends("UNLINK k\r\n".into());
    client.answer_with(ResponseBody::Failed(FailedIn::Read, Failure::Unavailable { required: 2, alive: 1 }));
    assert_eq!(client.call("GET k"), ":1\r\n$-1\r\n");
}

#[test]
fn a_command_that_reads_and_then_writes_is_a_change_only_where_its_levels_are_a_majority() {
    let usual = KeyspacePolicy::default;
    for (policy, setup, is_change) in [
        (usual(), "PING", true),
        (usual(), "KV.CONSISTENCY READ ONE", true),
        (KeyspacePolicy { n: 1, ..usual() }, "KV.CONSISTENCY READ ONE WRITE ONE", true),
        (usual(), "KV.CONSISTENCY READ ONE WRITE ONE", false),
        (usual(), ALL, false),
        (usual(), "KV.SESSION ON", false),
        (KeyspacePolicy { sloppy: true, ..usual() }, "PING", false),
        (KeyspacePolicy { conflict: ConflictPolicy::Siblings, ..usual() }, "PING", false),
    ] {
        for command in
            ["GETEX k EX 9", "PERSIST k", "EXPIRE k 0", "PEXPIREAT k 1", "SET k v KEEPTTL", "UNLINK k"]
        {
            let mut client = client(policy.clone(), setup);
            client.sends(format!("{command}\r\n").into());
            let first = &client.waiting[0].body;
            assert_eq!(matches!(first, RequestBody::Change { .. }), is_change, "{setup}: {first:?}");
        }
    }
}
