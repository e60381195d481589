//! The status of a node: its JSON, and the counters that protocol 11 has in place of most fields.

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::{KeyspaceId, NodeId};
use quorate_wire::{
    CacheFigures, Conditions, DifferingSetting, FrameWriter, KeyspaceStatus, Kind, Message, NodeStatus,
    PROTOCOL_MAX, PROTOCOL_MIN, Response, ResponseBody, ShownValue, SnapshotSummary, WireError, decode,
};

use crate::frames::{framed, message};

/// The counters by which 0.8.0 reports [`full`].
const COUNTERS: &str = "\
    awaited_peer:a=1 cache_bytes_max:ks=10 cache_expired_bytes:ks=13 differing_setting:auth.shared:n1:\"a:b\"=21 \
    differing_setting:users:n2:#1=22 evicted_keys:ks=9 hints_taken=8 key_requests_latency_bucket_10=23 \
    keys_expired_ks=2 keys_expiring_ks=1 keys_reserved:ks=3 keyspace_hits:ks=0 keyspace_misses:ks=11 \
    large_collection_bytes:77=4 listener_keyspace_missing:l=1 needs_restart:k=1 not_replaced:h=1 \
    nothing_to_evict:ks=0 oldest_key_age_ms:ks=12 other_lineage:c=1 overloaded_node:b=1 pages_missing:ks=1 \
    peer_kept_newer:e=1 peer_went_back:d=1 protocol_of_peer:n4=18 quota_max:bytes_max:ks=5 quota_max:keys_max:ks=6 \
    quota_used:keys_max:ks=0 read_only:ks=1 refused_protocol:n5=19 replaced_data:o=1 replication_lag_ms:us=0 \
    serial_refusals:serial_time_max:ks=15 serial_refusals:serial_work_bytes_max:ks=0 serial_runner:ks=14 \
    shard_stalled_seconds:3=20 slow_ping_ms:n2=16 slow_sync_ms:n3=17 snapshot_bytes:good=24 \
    snapshot_created_ms:good=25 snapshot_damaged:bad=1 unconfirmed_voter:f:g=1 user_edit_ignored:m=1 \
    user_outdated:n=1 value_limit_of_peer:i=1 value_limit_of_setting:j=1 version:0.8.0=1";

fn names(name: &str) -> BTreeSet<String> {
    [name.to_owned()].into()
}

fn map(entries: &[(&str, u64)]) -> BTreeMap<String, u64> {
    entries.iter().map(|(name, value)| ((*name).to_owned(), *value)).collect()
}

/// A status with every fact that 0.8.0 reports in the name of a counter.
fn full() -> NodeStatus {
    let keyspace = KeyspaceStatus {
        id: KeyspaceId(77),
        name: "ks".to_owned(),
        expiring: 1,
        expired: 2,
        reserved: 3,
        is_read_only: true,
        large_collection_bytes: 4,
        quota_max: map(&[("bytes_max", 5), ("keys_max", 6)]),
        quota_used: map(&[("keys_max", 0)]),
        evicted_keys: Some(9),
        cache: Some(CacheFigures {
            bytes_max: 10,
            hits: 0,
            misses: 11,
            oldest_age_ms: 12,
            expired_bytes: 13,
        }),
        runner: Some(NodeId(14)),
        serial_refusals: map(&[("serial_time_max", 15), ("serial_work_bytes_max", 0)]),
        lacks_pages: true,
        has_nothing_to_evict: Some(false),
        ..KeyspaceStatus::default()
    };
    let good = SnapshotSummary { name: "good".to_owned(), bytes: 24, created_ms: 25, ..Default::default() };
    let bad = SnapshotSummary { name: "bad".to_owned(), damage: Some(String::new()), ..Default::default() };
    NodeStatus {
        keyspaces: vec![keyspace],
        counters: vec![("hints_taken".to_owned(), 8)],
        version: Some("0.8.0".to_owned()),
        replication_lag_ms: map(&[("us", 0)]),
        latency: std::array::from_fn(|at| if at == 10 { 23 } else { 0 }),
        snapshots: vec![good, bad],
        conditions: conditions(),
        ..NodeStatus::default()
    }
}

fn conditions() -> Conditions {
    let differing = |setting: &str, node: &str, value, age_seconds| DifferingSetting {
        setting: setting.to_owned(),
        node: node.to_owned(),
        value,
        age_seconds,
    };
    Conditions {
        awaited_peers: names("a"),
        overloaded_nodes: names("b"),
        slow_ping_ms: map(&[("n2", 16)]),
        slow_sync_ms: map(&[("n3", 17)]),
        other_lineages: names("c"),
        peers_gone_back: names("d"),
        peers_kept_newer: names("e"),
        unconfirmed_voter: Some(("f".to_owned(), "g".to_owned())),
        not_replaced: names("h"),
        peer_protocols: map(&[("n4", 18)]),
        refused_protocols: map(&[("n5", 19)]),
        value_limit_peer: Some("i".to_owned()),
        value_limit_setting: Some("j".to_owned()),
        needs_restart: names("k"),
        differing_settings: vec![
            differing("auth.shared", "n1", ShownValue::Text("\"a:b\"".to_owned()), 21),
            differing("users", "n2", ShownValue::Secret(1), 22),
        ],
        missing_keyspaces: names("l"),
        ignored_user_edits: names("m"),
        outdated_users: names("n"),
        shard_stalled_seconds: [(3, 20)].into(),
        replaced_data: names("o"),
        ..Conditions::default()
    }
}

fn response(status: NodeStatus) -> Message {
    Message::Response(Response { number: 1, body: ResponseBody::Status(Box::new(status)), receipt: None })
}

fn frame(protocol: u16, status: NodeStatus) -> bytes::Bytes {
    let mut writer = FrameWriter::for_protocol(protocol);
    writer.push(&response(status)).expect("it fits");
    writer.finish()
}

/// The message of a response whose status is `json`.
pub fn message_of(json: &str) -> Vec<u8> {
    let mut message =
        message(Kind::Response, &postcard::to_stdvec(&(1_u8, 4_u8, json, 0_u8)).expect("bytes"));
    message[1] = Kind::Response.version();
    message
}

fn decoded(json: &str) -> Option<Result<Message, WireError>> {
    decode(framed(&message_of(json))).next()
}

#[test]
fn a_status_arrives_whole_in_both_protocols() {
    for protocol in [PROTOCOL_MIN, PROTOCOL_MAX] {
        assert_eq!(decode(frame(protocol, full())).next(), Some(Ok(response(full()))), "{protocol}");
    }
}

#[test]
fn protocol_11_has_the_facts_as_the_counters_of_its_release() {
    let counter = |entry: &'static str| {
        let (name, value) = entry.rsplit_once('=').unwrap();
        (name, value.parse::<u64>().unwrap())
    };
    let counters: Vec<_> = COUNTERS.split(' ').map(counter).collect();
    // Only the absent receipt follows them.
    let end = postcard::to_stdvec(&(counters, 0_u8)).unwrap();
    let frame = frame(PROTOCOL_MIN, full());
    assert!(frame.ends_with(&end), "{frame:?}");
}

/// A field that was renamed would be missing here, and other releases would take its default.
#[test]
fn the_names_of_the_fields_are_frozen() {
    let status = NodeStatus {
        peers: vec![quorate_wire::PeerStatus::default()],
        hints: vec![quorate_wire::HintStatus::default()],
        ..full()
    };
    let frozen = include_str!("status.json");
    assert_eq!(decoded(frozen), Some(Ok(response(status.clone()))));
    let frozen: serde_json::Value = serde_json::from_str(frozen).unwrap();
    assert_has(&serde_json::to_value(status).unwrap(), &frozen);
}

/// Asserts that `value` has all that `part` has.
fn assert_has(value: &serde_json::Value, part: &serde_json::Value) {
    if let Some(fields) = part.as_object() {
        for (name, part) in fields {
            assert_has(value.get(name).unwrap_or_else(|| panic!("{name} is gone")), part);
        }
    } else if let Some(items) = part.as_array() {
        items.iter().enumerate().for_each(|(at, part)| assert_has(&value[at], part));
    } else {
        assert_eq!(value, part);
    }
}

#[test]
fn an_unknown_field_is_ignored_and_a_missing_one_has_its_default() {
    let json =
        r#"{"name":"n1","later":[{"a":1}],"keyspaces":[{"keys":3,"later":true}],"conditions":{"later":{}}}"#;
    let keyspaces = vec![KeyspaceStatus { keys: 3, ..KeyspaceStatus::default() }];
    let expected = NodeStatus { name: "n1".to_owned(), keyspaces, ..NodeStatus::default() };
    assert_eq!(decoded(json), Some(Ok(response(expected))));
}

#[test]
fn invalid_json_is_an_error_of_the_body_however_deeply_it_is_nested() {
    let deep = format!(r#"{{"later":{}"#, "[".repeat(1_000_000));
    for json in ["", "{", r#"{"shards":-1}"#, "{}{}", &deep] {
        assert!(matches!(decoded(json), Some(Err(WireError::Body { .. }))));
    }
}
