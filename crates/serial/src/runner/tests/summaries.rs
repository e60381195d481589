//! What a runner reads and keeps of values that are larger than its cache.

use super::*;

const VALUE_BYTES: usize = 100_000;

/// The records `k0`, `k1` and so on. Each has [`VALUE_BYTES`], and expires 50 seconds after the start of a host.
fn large_values(count: usize) -> (Records, Vec<String>) {
    let version = Some(Version::new(Timestamp(1), NodeId(0)));
    let state =
        Stored { value: Some(vec![b'v'; VALUE_BYTES].into()), expires_at_ms: Some(1_050_000), version };
    let keys: Vec<String> = (0..count).map(|key| format!("k{key}")).collect();
    let others = keys.iter().map(|key| (key.clone().into(), state.clone())).collect();
    (Records { others, ..Records::default() }, keys)
}

fn integers(output: &Output) -> Vec<i64> {
    let Output::Finished { replies, .. } = output else { panic!("{output:?}") };
    replies
        .iter()
        .map(|reply| if let Reply::Integer(number) = reply { *number } else { panic!("{reply:?}") })
        .collect()
}

#[test]
fn a_deletion_of_far_more_than_the_allowance_succeeds() {
    let (mut records, keys) = large_values(500);
    let mut host = Host::new(1);
    assert_eq!(integers(&host.call(&mut records, &format!("DEL {}", keys.join(" ")))), [500]);
    assert_eq!(host.runner.take_counters().large_runs, 1, "its writes don't fit into the journal");
    assert_eq!(integers(&Host::new(2).call(&mut records, &format!("EXISTS {}", keys.join(" ")))), [0]);
}

#[test]
fn questions_about_a_key_share_one_read_and_its_value_takes_another() {
    let (mut records, _) = large_values(1);
    let mut host = Host::new(1);
    for (line, replies, reads) in [
        ("EXISTS k0", &[1][..], 1),
        ("TTL k0; TOUCH k0; SETNX k0 new", &[50, 1, 0], 1),
        ("EXISTS k0; STRLEN k0", &[1, 100_000], 2),
    ] {
        assert_eq!(integers(&host.call(&mut records, line)), replies, "{line}");
        assert_eq!(records.reads, reads, "{line}");
    }
}

#[test]
fn a_summary_without_its_value_is_enough_only_if_the_key_expires() {
    let (mut records, _) = large_values(2);
    (records.omits_values, records.others.get_mut(&b"k1"[..]).unwrap().expires_at_ms) = (true, None);
    let mut host = Host::new(1);
    for (line, reply, reads) in [("TTL k0", 50, 1), ("STRLEN k0", 100_000, 2), ("TTL k1", -1, 4)] {
        assert_eq!((integers(&host.call(&mut records, line)), records.reads), (vec![reply], reads), "{line}");
    }
}

#[test]
fn a_set_over_a_summary_keeps_the_expiry_and_replaces_the_summary_in_the_cache() {
    let (mut records, _) = large_values(1);
    let mut host = Host::new(1);
    assert_eq!(host.call(&mut records, "SET k0 new KEEPTTL"), replied(Reply::OK));
    for _ in 0..2 {
        host.wait(1_000);
        host.run(&mut records);
    }
    assert_eq!(integers(&host.call(&mut records, "TTL k0; STRLEN k0")), [48, 3]);
    assert_eq!(records.reads, 1);
}

#[test]
fn a_request_sees_one_state_of_a_key_that_is_purged_after_its_summary_was_read() {
    let (mut records, _) = large_values(1);
    let mut host = Host::new(1);
    assert_eq!(integers(&host.call(&mut records, "EXISTS k0")), [1]);
    records.others.clear();
    assert_eq!(integers(&host.call(&mut records, "EXISTS k0; STRLEN k0")), [0, 0]);
}

#[test]
fn the_pages_of_a_collection_are_freed_by_a_runner_that_has_only_its_summary() {
    let host = |node| Host { value_bytes_max: 1 << 20, page_bytes: 64, ..Host::new(node) };
    let (mut records, mut first, mut second) = (Records::default(), host(1), host(2));
    let fields: Vec<String> = (0..40).map(|field| format!("{field} {field:032}")).collect();
    first.call(&mut records, &format!("HSET hash {}", fields.join(" ")));
    let settle = |host: &mut Host, records: &mut Records| {
        for _ in 0..5 {
            host.wait(1_000);
            host.run(records);
        }
        records.others.values().filter(|state| state.value.is_some()).count()
    };
    assert!(settle(&mut first, &mut records) > 10);
    assert!(records.others[&b"hash"[..]].value.as_ref().unwrap().len() > 64);
    assert_eq!(integers(&second.call(&mut records, "DEL hash")), [1]);
    assert_eq!(settle(&mut second, &mut records), 0);
}

#[test]
fn a_batch_of_gets_reads_each_large_value_about_once() {
    let (mut records, keys) = large_values(100);
    let mut host = Host::new(1);
    let lines: Vec<String> = keys.iter().map(|key| format!("GET {key}")).collect();
    let mut rest: Vec<&str> = lines.iter().map(String::as_str).collect();
    while !rest.is_empty() {
        host.submit_batch(&rest);
        host.run(&mut records);
        let Some(BatchReply::Ran(results)) = host.replies.pop() else { panic!("it has not run") };
        assert!(results.iter().all(|result| result.bytes() > VALUE_BYTES));
        rest.drain(..results.len());
    }
    assert!(records.reads <= 120, "{} reads", records.reads);
}
