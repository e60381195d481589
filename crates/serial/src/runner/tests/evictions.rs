//! What a runner evicts, what that costs, and who waits for it.

use quorate_types::Evict;

use super::*;
use crate::access::NO_ROOM;

/// A runner whose nodes all report `reported` keys, and whose keyspace has so many `keys` without an expiry.
fn runner_of(keys: usize, reported: i64, policy: Evict, keys_max: i64) -> (Host, Records) {
    let state = |number| Stored {
        value: Some("v".into()),
        expires_at_ms: None,
        version: Some(Version::new(Timestamp(1), NodeId(number as u32))),
    };
    let others = (0..keys).map(|number| (format!("k{number}").into(), state(number))).collect();
    let (mut host, mut records) = (Host::new(1), Records { others, ..Records::default() });
    let size = [[0, reported], [0, 0]];
    host.fullness = Some(Fullness {
        policy,
        least: size,
        likely: size,
        limit: [1 << 56, keys_max],
        can_writes_wait: true,
    });
    host.call(&mut records, "SET k0 v");
    (host, records)
}

fn live_keys(host: &mut Host, records: &mut Records) -> Vec<Bytes> {
    host.wait(100);
    host.run(records);
    records.others.iter().filter(|(_, it)| it.value.is_some()).map(|(key, _)| key.clone()).collect()
}

#[test]
fn nothing_is_evicted_for_a_size_that_all_nodes_report_and_no_scan_finds() {
    for (keys, left) in [(80, 80), (150, 89)] {
        let (mut host, mut records) = runner_of(keys, 400, Evict::All, 100);
        assert_eq!(live_keys(&mut host, &mut records).len(), left, "of {keys}");
    }
}

#[test]
fn locks_beside_a_backlog_cost_no_scan_and_stay_until_the_quota_is_reached() {
    let (mut host, mut records) = runner_of(95, 95, Evict::Expiring, 100);
    let scans = records.scans;
    for lock in [1, 2, 3, 4, 1, 1] {
        host.call(&mut records, &format!("SET lock{lock} me EX 60"));
    }
    assert_eq!(live_keys(&mut host, &mut records).len(), 99);
    assert!(host.runner.has_too_little_to_evict());
    host.call(&mut records, "SET job v");
    assert_eq!(live_keys(&mut host, &mut records)[96..], ["lock1", "lock3", "lock4"]);
    assert_eq!(records.scans, scans);
}

#[test]
fn without_room_a_batch_ends_after_its_first_writes_that_add_data_and_other_requests_run() {
    let results = |lines: &[&str]| {
        let (mut host, mut records) = runner_of(80, 80, Evict::All, 100);
        host.submit(&format!(
            "MSET {}",
            (0..40).map(|key| format!("n{key} v")).collect::<Vec<_>>().join(" ")
        ));
        host.run_until(&mut records, |host, _| !host.replies.is_empty());
        host.submit_batch(lines);
        host.run_until(&mut records, |host, _| host.replies.len() == 2);
        let BatchReply::Ran(results) = &host.replies[1] else { panic!("{:?}", host.replies) };
        results.iter().map(|result| *result != *NO_ROOM).collect::<Vec<_>>()
    };
    assert_eq!(
        results(&["GET n1", "DEL n2", "SET n3 w", "SET a v", "SET b v", "GET a"]),
        [true, true, true, false, false]
    );
    assert_eq!(results(&["SET a v", "DEL a"]), [false]);
}

#[test]
fn among_many_keys_the_older_ones_are_evicted() {
    let (mut host, mut records) = runner_of(6_000, 6_000, Evict::All, 6_000);
    let left = live_keys(&mut host, &mut records);
    assert!((5_340..=5_400).contains(&left.len()), "{}", left.len());
    assert!((1_000..6_000).all(|number| records.others[format!("k{number}").as_bytes()].value.is_some()));
}
