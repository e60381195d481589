//! `kvctl import` and `kvctl export` with real nodes. The formats themselves are tested in `crates/interchange`.

use std::io::Write as _;
use std::ops::Range;
use std::process::{Command, Stdio};

use quorate_client::Level;
use quorate_test_support::binary;
use quorate_test_support::cluster::{Cluster, Spec};
use serde_json::{Value, json};

use crate::transcript::replay;

#[test]
fn every_command_of_the_manual_answers_as_shown() {
    replay("../../docs/import.md");
}

#[test]
#[cfg_attr(not(all_tests), ignore = "uses redis-server: needs QUORATE_TESTS=all")]
fn keys_move_from_redis_and_back_as_the_manual_shows() {
    replay("../../docs/move-from-redis.md");
}

#[test]
#[cfg_attr(not(all_tests), ignore = "uses curl: needs QUORATE_TESTS=all")]
fn every_listing_imports_to_an_equal_keyspace() {
    replay("transcripts/listings.md");
}

fn lines(keys: Range<u32>, value: &str) -> String {
    keys.map(|key| json!({ "key": format!("{key:05}"), "value": value }).to_string() + "\n").collect()
}

#[test]
fn no_record_is_lost_with_a_node_and_the_last_one_of_a_key_wins() {
    let mut cluster = Cluster::start(&Spec { nodes: 3, ..Spec::default() });
    let mut import = Command::new(binary("kvctl"));
    import.args(["import", "-", "--endpoints", &cluster.addr(1)]).current_dir(cluster.folder());
    let mut import = import.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut input = import.stdin.take().unwrap();
    input.write_all(lines(0..600, "old").as_bytes()).unwrap();
    cluster.await_that("it has begun", || matches!(cluster.get(2, "00000", Level::Quorum), Ok(Some(_))));
    // The node that hangs collects requests which it will never answer.
    cluster.signal(1, "STOP");
    input.write_all((lines(600..2000, "new") + &lines(0..600, "new")).as_bytes()).unwrap();
    cluster.await_that("it goes on", || {
        (600..630).any(|key| matches!(cluster.get(2, &format!("{key:05}"), Level::Quorum), Ok(Some(_))))
    });
    cluster.kill(1);
    drop(input);
    let summary = String::from_utf8(import.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!(summary, "2,600 records imported, 600 with the key of an earlier one\n");
    let exported = String::from_utf8(cluster.kvctl_in(&["export", "-"], b"").stdout).unwrap();
    let mut exported: Vec<&str> = exported.split_inclusive('\n').collect();
    exported.sort_unstable();
    assert!(exported.concat() == lines(0..2000, "new"));
}

#[test]
fn a_dry_run_rejects_what_the_real_one_does_and_writes_nothing() {
    let cluster = Cluster::start(&Spec { nodes: 3, ..Spec::default() });
    cluster.put(1, "00000", "kept", Level::All).unwrap();
    let file = lines(0..2, "new")
        + &lines(2..3, &"x".repeat(2 << 20))
        + "{\"key\":\"\",\"value\":1}\n{\"key\":1,\"value\":1,\"expires_at_ms\":1}";
    let rejects = cluster.folder().join("rejects");
    for (flag, imported, value) in [("--dry-run", 2, None), ("--if-absent", 1, Some("new"))] {
        let ran = cluster.kvctl_in(
            &["import", "-", flag, "-o", "json", "--rejects", rejects.to_str().unwrap()],
            file.as_bytes(),
        );
        let counts = json!({ "imported": imported, "existing": 2 - imported, "rejected": 2, "expired": 1, "deleted": 0, "duplicates": 0 });
        assert_eq!(
            (ran.status.code(), &serde_json::from_slice::<Value>(&ran.stdout).unwrap()["records"]),
            (Some(8), &counts)
        );
        assert_eq!(cluster.get(1, "00000", Level::Quorum).unwrap().as_deref(), Some("kept"));
        assert_eq!(cluster.get(1, "00001", Level::Quorum).unwrap().as_deref(), value);
    }
}
