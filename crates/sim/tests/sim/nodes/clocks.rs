//! Keys written while clocks were ahead: a later acknowledged write is what is read.

use std::time::Duration;

use quorate_types::{Level, ReadOutcome, Refusal, WriteOutcome};
use quorate_wire::{ExpiryRequest, FailedIn, Failure, ResponseBody};

use super::harness::{
    Cluster, Plan, WALL_START_MS, expire_body, is_written, keep_body, put_body, version_of,
};

const HOUR_MS: u64 = 3_600_000;
const KEYS: [&str; 4] = ["a", "b", "c", "d"];

fn set_clocks(cluster: &mut Cluster, ahead_ms: u64) {
    (0..4).for_each(|node| cluster.set_clock(node, ahead_ms));
    cluster.run(Duration::from_secs(1));
}

/// A cluster whose clocks were an hour ahead when `KEYS` were written, and are right again.
fn set_right() -> Cluster {
    let mut cluster = Cluster::new(Plan::new(2));
    set_clocks(&mut cluster, HOUR_MS);
    for (node, key) in KEYS.into_iter().enumerate() {
        assert!(is_written(&cluster.put(node, key, "ahead", Level::All)));
    }
    set_clocks(&mut cluster, 0);
    cluster
}

fn write_and_read(cluster: &mut Cluster, key: &str) {
    for level in [Level::One, Level::Quorum, Level::Linearizable, Level::All] {
        for node in [0, 2, 1, 3, 3] {
            let value = format!("{level} {node}");
            let outcome = cluster.put(node, key, &value, level);
            assert!(is_written(&outcome), "{value}: {outcome:?}");
            assert_eq!(cluster.value((node + 1) % 4, key, Level::All), value, "{key}");
        }
    }
}

#[all_tests::only("long")]
#[test]
fn when_all_clocks_were_ahead_and_are_right_again_each_acknowledged_write_is_read() {
    let mut cluster = set_right();
    for key in KEYS.into_iter().chain(["new"]) {
        write_and_read(&mut cluster, key);
    }
    assert_eq!((0..4).map(|node| cluster.counter(node, "clock_ahead_refused")).sum::<u64>(), 0);
}

#[all_tests::only("long")]
#[test]
fn a_restart_with_a_ceiling_an_hour_ahead_and_one_with_an_empty_disk_change_nothing() {
    let mut cluster = set_right();
    for node in 0..4 {
        cluster.kill(node);
    }
    cluster.sim.wipe_disk(4);
    cluster.start_all();
    cluster.run(Duration::from_secs(1));
    for key in KEYS {
        write_and_read(&mut cluster, key);
    }
}

#[all_tests::only("long")]
#[test]
fn deletes_and_times_to_live_win_over_what_was_written_ahead() {
    let mut cluster = set_right();
    for (node, key) in KEYS.into_iter().enumerate() {
        assert!(is_written(
            &cluster.write(node, expire_body(key, ExpiryRequest::AtMs(WALL_START_MS + 900_000)))
        ));
        let outcome = cluster.write((node + 2) % 4, keep_body(key, "kept"));
        let expires = matches!(outcome, WriteOutcome::Written { expires_at_ms: Some(at), .. } if at == WALL_START_MS + 900_000);
        assert!(expires, "{outcome:?}");
        assert_eq!(cluster.value(node, key, Level::All), "kept");
        assert!(is_written(&cluster.put((node + 1) % 4, key, "for good", Level::Quorum)));
        let ReadOutcome::Found { record } = cluster.get(node, key, Level::All) else { panic!("{key}") };
        assert_eq!(record.expiry.at_ms, None, "the time to live went with its value");
        assert!(is_written(&cluster.delete((node + 3) % 4, key, Level::Quorum)));
        assert!(matches!(cluster.get(node, key, Level::All), ReadOutcome::Deleted { .. }));
    }
}

#[test]
fn a_coordinator_that_writes_above_a_future_version_stays_at_the_time_of_its_clock() {
    let mut cluster = Cluster::new(Plan::new(1));
    let replicas = cluster.replicas("k");
    let outside = cluster.outsider("k");
    cluster.kill(outside);
    set_clocks(&mut cluster, HOUR_MS);
    assert!(is_written(&cluster.put(replicas[0], "k", "ahead", Level::All)));
    set_clocks(&mut cluster, 0);
    cluster.start(outside);
    cluster.run(Duration::from_secs(1));

    let above = version_of(&cluster.put(outside, "k", "now", Level::One));
    assert!(above.timestamp.wall_ms() >= WALL_START_MS + HOUR_MS, "{above}");
    assert_eq!(cluster.value(replicas[2], "k", Level::One), "now");
    assert_eq!(cluster.counter(outside, "writes_restamped"), 1);
    let other = version_of(&cluster.put(outside, "new", "v", Level::Quorum));
    assert!(other.timestamp.wall_ms() < WALL_START_MS + 60_000, "{other}");

    // A retry keeps the version that is ahead, and is taken by any replica.
    for node in [outside, replicas[1]] {
        assert_eq!(version_of(&cluster.write(node, put_body("k", "now", Level::Quorum, Some(above)))), above);
    }
    let beyond = quorate_types::Version { timestamp: quorate_types::Timestamp(u64::MAX), ..above };
    let answer = cluster.call(outside, put_body("k", "typo", Level::Quorum, Some(beyond)));
    assert!(
        matches!(
            answer,
            ResponseBody::Failed(FailedIn::Admission, Failure::Refused(Refusal::ClockSkew { .. }))
        ),
        "{answer:?}"
    );
}

/// A value that kept an older time to live has two versions, and only one of them lies in the future.
#[test]
fn a_replica_that_was_restarted_takes_no_part_of_a_write_for_the_whole() {
    let mut cluster = Cluster::new(Plan::new(1));
    let replicas = cluster.replicas("k");
    let outside = cluster.outsider("k");
    assert!(is_written(&cluster.put(replicas[0], "k", "old", Level::All)));
    cluster.kill(outside);
    cluster.kill(replicas[2]);
    set_clocks(&mut cluster, HOUR_MS);
    assert!(is_written(&cluster.write(replicas[0], keep_body("k", "ahead"))));
    set_clocks(&mut cluster, 0);
    cluster.start(replicas[2]);
    cluster.run(Duration::from_secs(3));
    assert_eq!(cluster.copies("k"), vec![Some("ahead".to_owned()); 3]);

    cluster.kill(replicas[2]);
    cluster.start(replicas[2]);
    cluster.start(outside);
    cluster.run(Duration::from_secs(1));
    cluster.kill(replicas[0]);
    cluster.kill(replicas[1]);
    cluster.run(Duration::from_secs(3));
    assert!(is_written(&cluster.put(outside, "k", "now", Level::One)));
    assert_eq!(cluster.value(outside, "k", Level::One), "now");
}

#[all_tests::only("long")]
#[test]
fn a_node_whose_clock_is_wrong_goes_by_the_clocks_of_the_others() {
    let ttl = ExpiryRequest::TtlMs(60_000);
    for (own_ms, others_ms) in [(0, HOUR_MS), (24 * HOUR_MS, 0)] {
        let mut cluster = Cluster::new(Plan::new(1));
        let replicas = cluster.replicas("k");
        set_clocks(&mut cluster, others_ms);
        cluster.set_clock(replicas[0], own_ms);
        cluster.run(Duration::from_secs(10));
        // Its writes are read, those with a time to live too, unless it refuses them by name.
        for (node, value) in [(replicas[1], "right"), (replicas[0], "wrong"), (replicas[2], "again")] {
            let is_ahead = node == replicas[0] && own_ms > others_ms;
            assert_eq!(is_written_or_refused(&mut cluster, node, "k", value), !is_ahead);
            if !is_ahead {
                assert_eq!(cluster.value(replicas[1], "k", Level::One), value);
            }
        }
        assert!(is_written(&cluster.write(replicas[1], expire_body("k", ttl))));
        for node in 0..4 {
            assert_eq!(cluster.value(node, "k", Level::Quorum), "again", "it has not expired for {node}");
        }
        let asked = cluster.ask(replicas[0], expire_body("k", ttl));
        if own_ms < others_ms {
            assert!(is_written(&cluster.write_answer(asked)));
            assert_eq!(cluster.value(replicas[1], "k", Level::Quorum), "again", "a minute is left");
        }
    }
}

fn is_written_or_refused(cluster: &mut Cluster, node: usize, key: &str, value: &str) -> bool {
    let asked = cluster.start_put(node, key, value, Level::Quorum);
    match cluster.answer(asked).body {
        ResponseBody::Write(outcome) => is_written(&outcome),
        ResponseBody::Failed(FailedIn::Admission, Failure::Refused(Refusal::ClockAhead { .. })) => false,
        other => panic!("{other:?}"),
    }
}

#[all_tests::only("long")]
#[test]
fn hints_outlive_a_clock_that_jumps_a_day_ahead_or_began_in_1970() {
    for (writing_h, delivering_h) in [(0, 24), (24, 49)] {
        let mut cluster = Cluster::new(Plan::new(1));
        let replicas = cluster.replicas("k");
        set_clocks(&mut cluster, 24 * HOUR_MS);
        cluster.kill(replicas[2]);
        cluster.run(Duration::from_secs(1));
        // The coordinator's clock is wrong when it keeps the hint, or when it delivers it.
        cluster.set_clock(replicas[0], writing_h * HOUR_MS);
        cluster.run(Duration::from_secs(1));
        assert!(is_written(&cluster.put(replicas[0], "k", "v", Level::Quorum)));
        cluster.set_clock(replicas[0], delivering_h * HOUR_MS);
        cluster.run(Duration::from_secs(1));
        cluster.start(replicas[2]);
        cluster.run(Duration::from_secs(3));
        assert_eq!(cluster.copies("k"), vec![Some("v".to_owned()); 3]);
    }
}
