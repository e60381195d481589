use quorate_types::{KeyspaceId, NodeId, PartitionId};
use quorate_wire::DifferingPartition;

use super::*;
use quorate_status::sample::cluster;

const NOW: u64 = 1_795_160_463_112;

/// What one of four nodes says that compares a quarter of the partitions.
fn quarter() -> RepairView {
    let keyspace = KeyspaceRepair {
        compared: 1_024,
        identical: 1_024,
        identical_ms: Some(NOW - 8_000),
        ..KeyspaceRepair::new(KeyspaceId::of_name("default"))
    };
    RepairView { wall_ms: NOW, keyspaces: vec![keyspace], ..RepairView::default() }
}

/// The same, of which one partition differs on a node.
fn with_difference(node: &str, partitions: u32) -> RepairView {
    let (mut view, since_ms) = (quarter(), NOW - 41_000);
    let keyspace = &mut view.keyspaces[0];
    keyspace.identical -= partitions;
    keyspace.differing = vec![DifferingReplica { node: NodeId::of_name(node), partitions, since_ms }];
    keyspace.partitions = (0..partitions.min(100) as u16)
        .map(|index| DifferingPartition { since_ms, partition: PartitionId(1203 + index) })
        .collect();
    view
}

fn shown(copies: &RepairStatus) -> Answer {
    render(copies, &Names::of(&copies.cluster.view), None)
}

#[test]
fn all_partitions_are_identical_as_of_the_oldest_comparison() {
    let mut views = [quarter(), quarter(), quarter(), quarter()];
    (views[1].pulled_records, views[1].pulled_bytes) = (3, 2_048);
    views[2].keyspaces[0].identical_ms = Some(NOW - 9_000);
    let copies = RepairStatus::of(cluster(4, &[]), views.map(Some).into());
    let answer = shown(&copies);
    assert_eq!(
        answer.text,
        "default: all 4,096 partitions identical on all 3 replicas, as of 9s ago\n\
         0 pulls in progress; 3 records pulled since the nodes started (2.0 KiB with digests)\n"
    );
    assert_eq!((answer.exit, &answer.json["result"]), (Exit::Ok, &json!("identical")));
}

#[test]
fn a_partition_that_differs_is_named_with_its_node_and_with_what_is_not_purged_yet() {
    let mut differing = with_difference("n4", 1);
    differing.pulls = 1;
    differing.keyspaces[0].dead = 812_004;
    differing.keyspaces[0].dead_since_ms = Some(NOW - 60_000);
    let copies =
        RepairStatus::of(cluster(4, &[]), [quarter(), differing, quarter(), quarter()].map(Some).into());
    let answer = shown(&copies);
    assert_eq!(
        answer.text,
        "default: 4,095 of 4,096 partitions identical on all 3 replicas, as of 8s ago\n\
         \x20 n4: 1 partition not identical for 41s\n\
         \x20 partitions that differ: 1203\n\
         \x20 812,004 records of deleted and expired keys not purged yet; those from before \
         2026-11-20T07:40:03.112Z are purged\n\
         1 pull in progress; 0 records pulled since the nodes started (0 B with digests)\n"
    );
    assert_eq!(answer.exit.code(), 1);
    assert_eq!(answer.json["keyspaces"][0]["differing"][0]["node"], "n4");
}

#[test]
fn a_node_that_is_down_is_named_with_what_it_holds_back_and_one_that_does_not_answer_as_such() {
    let mut replies = vec![Some(with_difference("n3", 1_000)), None, None];
    replies.push(Some(quarter()));
    let answer = shown(&RepairStatus::of(cluster(4, &[3]), replies));
    let lines: Vec<&str> = answer.text.lines().collect();
    assert_eq!(lines[0], "default: 1,048 of 4,096 partitions identical on all 3 replicas, as of 8s ago");
    assert_eq!(
        lines[1],
        "  n3 is down, 38s: 1,000 partitions can't be compared, so their deleted and expired keys are not purged"
    );
    assert_eq!(lines[2], "  partitions that differ: 1203, 1204, 1205, 1206, 1207, 1208, 1209, 1210, …");
    assert_eq!(lines[3], "  2,048 partitions not compared yet");
    assert_eq!(lines[4], "n2 did not answer");
    assert_eq!(lines[5], "n3 did not answer");
    assert_eq!((answer.exit, &answer.json["keyspaces"][0]["differing"][0]["down"]), (Exit::No, &json!(true)));
}

#[test]
fn copies_are_identical_since_a_moment_when_all_were_compared_after_it() {
    let of = |as_of: u64| {
        let mut views = [quarter(), quarter(), quarter(), quarter()];
        views[3].keyspaces[0].identical_ms = Some(as_of);
        RepairStatus::of(cluster(4, &[]), views.map(Some).into())
    };
    let mut since = of(NOW).clocks().into_keys().map(|node| (node, NOW - 8_000)).collect();
    assert!(of(NOW - 8_000).are_identical_since(&since, None));
    assert!(!of(NOW - 8_001).are_identical_since(&since, None));
    since.pop_first();
    assert!(!of(NOW - 8_000).are_identical_since(&since, None), "one has not begun yet");
    assert!(of(NOW - 8_001).are_identical(Some("default")));
}
