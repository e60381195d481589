//! What 0.7.0 left after three starts: the files `log-ends` and `deletions`, the snapshot before a flush in a transaction of `db1`,
//! and those of two of the four flushes of `db2`. Its three nodes were killed, and so was a `replica --redis`.

use quorate_test_support::cluster::Cluster;
use serde_json::Value;

use super::data_0_2::restore;
use super::data_0_6::{assert_single_node_replies, assert_upgrade_is_unfinished, renew_snapshots};
use super::replies::{assert_same_lines, replies};
use super::unpack;

const READS: &str = include_str!("../../released/0.7.0/reads.txt");

/// No process runs yet.
fn unpacked() -> Cluster {
    let cluster = Cluster::prepare_shipped(include_str!("../../released/0.7.0/cluster.toml"), 3);
    unpack(include_bytes!("../../released/0.7.0/data.tar.gz"), &cluster);
    cluster
}

/// The list of `kvctl undelete`, in which `kept_until` only says whether there is such a time.
fn without_expiries(mut listed: Value) -> Value {
    for deletion in listed["deletions"].as_array_mut().expect("a list") {
        deletion["kept_until"] = deletion["kept_until"].is_string().into();
    }
    listed
}

#[test]
fn what_release_0_7_0_stored_gives_the_same_replies_and_lists_the_same_deletions() {
    let mut cluster = unpacked();
    (1..=3).for_each(|k| renew_snapshots(&cluster, k));
    cluster.start_all();
    assert_same_lines(&replies(&cluster, READS), &cluster.text("replies-of-data.txt"));
    let recorded = serde_json::from_str(&cluster.text("deletions.json")).unwrap();
    assert_eq!(without_expiries(cluster.run("undelete -o json").json()), without_expiries(recorded));
    assert_upgrade_is_unfinished(&cluster, "");
}

#[all_tests::only("long")]
#[test]
fn the_kept_flushes_of_release_0_7_0_are_undone_after_the_finish_of_the_upgrade() {
    let mut cluster = unpacked();
    (1..=3).for_each(|k| renew_snapshots(&cluster, k));
    cluster.start_all();
    cluster.await_that("the upgrade is finished", || cluster.attempt("upgrade finish --yes").code == 0);
    assert_same_lines(&replies(&cluster, READS), &cluster.text("replies-of-data.txt"));
    let refused = cluster.attempt("undelete db2");
    assert!(refused.code == 2 && refused.stderr.contains("was not kept"), "{refused:?}");
    cluster.run("undelete db1 --timeout 1m");
    cluster.run("undelete db2 --at 13:28:05.033 --timeout 1m");
    assert_eq!(replies(&cluster, "SELECT 1\nLLEN jobs\nSELECT 2\nDBSIZE"), "OK\n1000\nOK\n10\n");
}

#[all_tests::only("long")]
#[test]
fn the_backup_of_release_0_7_0_is_restored() {
    let mut cluster = unpacked();
    restore(&cluster, |_| "@backup".to_owned());
    cluster.start_all();
    assert_same_lines(&replies(&cluster, READS), &cluster.text("replies-of-backup.txt"));
}

#[test]
fn the_single_node_for_redis_of_release_0_7_0_gives_the_same_replies() {
    assert_single_node_replies(unpacked(), include_str!("../../released/0.7.0/reads-of-redis.txt"));
}
