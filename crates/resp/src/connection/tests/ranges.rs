//! `KV.SCAN`, and `SCAN` and `KEYS` in an ordered keyspace.

use quorate_types::{NodeId, Refusal};

use super::node::TestClient;

/// An ordered keyspace with the keys from `a:0000` on, and two beside them.
fn client_with(keys: usize) -> TestClient {
    let mut client = TestClient::of_ordered();
    for key in (0..keys).map(|number| format!("a:{number:04}")).chain(["a".into(), "b".into()]) {
        client.call(&format!("SET {key} v"));
    }
    client
}

/// The strings of a reply, with `nil` for null.
fn words(reply: &str) -> String {
    let reply = reply.replace("$-1", "nil");
    reply.lines().filter(|line| !line.starts_with(['*', '$'])).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_range_has_its_bounds_direction_limit_and_cursor() {
    let mut client = client_with(3);
    client.call("HSET a:hash field v");
    for (options, expected) in [
        ("\"\"", "nil a a:0000 a:0001 a:0002 a:hash b"),
        ("a FROM a:0001 TO a:0002", "nil a:0001 a:0002"),
        ("a: rev limit 2 withvalues", "a:0002 a:hash nil a:0002 v"),
        ("a: REV AFTER a:0002", "nil a:0001 a:0000"),
        ("a:0 REV AFTER \"\" TO \"\" LIMIT 9223372036854775807", "nil a:0002 a:0001 a:0000"),
        ("a: AFTER a:z", "nil"),
        (
            "a FROM b TO a REV",
            "-ERR from is above to; from is the lowest key and to the highest, also in reverse",
        ),
        ("a LIMIT 0", "-ERR LIMIT must be at least 1"),
        ("a FROM", "-ERR syntax error"),
        ("a COUNT 1", "-ERR syntax error"),
    ] {
        assert_eq!(words(&client.call(&format!("KV.SCAN {options}"))), expected, "{options}");
    }
    assert_eq!(words(&client.call("SET c v\r\nKV.SCAN c\r\nDEL c")), "+OK nil c :1");
}

#[test]
fn a_call_passes_deleted_keys_until_its_time_is_over_and_then_returns_a_cursor() {
    let mut client = client_with(250);
    (0..249).for_each(|number| drop(client.call(&format!("DEL a:{number:04}"))));
    assert_eq!(words(&client.call("KV.SCAN a:")), "nil a:0249");
    client.sends("KV.SCAN a:\r\n".into());
    client.passes(500);
    client.answer_all();
    assert_eq!(words(&client.output()), "a:0099");
}

#[test]
fn a_pattern_with_a_prefix_is_one_range_if_its_keys_fit_into_the_reply() {
    let mut client = client_with(1_001);
    let asked = client.asked;
    assert_eq!(words(&client.call("KEYS a:000[12]")), "a:0001 a:0002");
    assert_eq!(words(&client.call("SCAN 0 MATCH a:000[12] COUNT 1 TYPE string")), "0 a:0001 a:0002");
    assert_eq!(client.asked, asked + 2);
    let (keys, cursors) = client.scans("0", "MATCH a:* COUNT 2000");
    assert_eq!((keys.len(), cursors), (1_001, vec![0]));
    let (from_ring, cursors) = client.scans("0", "MATCH a:* COUNT 400");
    assert!(cursors.len() > 1 && from_ring == keys, "{cursors:?}");
}

#[test]
fn cluster_clients_get_each_match_from_one_node_and_a_range_from_any() {
    let mut client = client_with(30);
    let all = words(&client.call("KEYS a:*"));
    for (nodes, down) in [(&[1, 2, 3][..], vec![]), (&[1, 3], vec![NodeId(2)])] {
        let mut found = Vec::new();
        client.down = down;
        for node in nodes {
            client.goes_to(*node);
            found.extend(client.scans("0", "MATCH a:*").0);
            assert_eq!(words(&client.call("KV.SCAN a:")), format!("nil {all}"));
        }
        found.sort();
        assert_eq!(found.join(" "), all);
    }
}

#[test]
fn without_the_index_a_range_fails_and_a_pattern_uses_the_ring() {
    let mut client = client_with(1);
    for (refusal, error) in [
        (Refusal::NotOrdered { keyspace: "default".into() }, "-UNSUPPORTED "),
        (Refusal::Indexing, "-TRYAGAIN "),
    ] {
        client.refusal_of_ranges = Some(refusal.clone());
        let reply = client.call("KV.SCAN a");
        assert!(reply.starts_with(error) && reply.contains(&refusal.to_string()), "{reply}");
        assert_eq!(words(&client.call("KEYS a:*")), "a:0000");
    }
    assert_eq!(client.counts.errors, 2);
}
