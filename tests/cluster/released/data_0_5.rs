//! What 0.5.0 left: an ordered keyspace with embedded votes, the converted serial keyspace `db1`, `db2` with notifications, and two
//! kept backups. Its three nodes were killed in the middle of transactions. n3 was set aside, and the others have purged keys of
//! `db3` that it still has.

use quorate_test_support::cluster::Cluster;

use super::data_0_2::restore;
use super::replies::{assert_same_lines, replies};
use super::unpack;

const READS: &str = include_str!("../../released/0.5.0/reads.txt");

/// No process runs yet.
fn unpacked() -> Cluster {
    let cluster = Cluster::prepare_shipped(include_str!("../../released/0.5.0/cluster.toml"), 3);
    unpack(include_bytes!("../../released/0.5.0/data.tar.gz"), &cluster);
    cluster
}

#[test]
fn what_release_0_5_0_stored_gives_the_same_replies_and_has_no_half_transaction() {
    let mut cluster = unpacked();
    cluster.start_all();
    assert_same_lines(&replies(&cluster, READS), &cluster.text("replies-of-data.txt"));
    assert_eq!(replies(&cluster, "SELECT 1\nGET left"), replies(&cluster, "SELECT 1\nLLEN right"));
}

#[all_tests::only("long")]
#[test]
fn keys_that_release_0_5_0_purged_stay_deleted_when_the_absent_member_is_repaired() {
    let mut cluster = unpacked();
    cluster.start_all();
    cluster.await_that("the copies are identical", || cluster.attempt("repair --now --timeout 1m").code == 0);
    assert_same_lines(&replies(&cluster, READS), &cluster.text("replies-of-data.txt"));
    assert_eq!(cluster.run("scan --prefix doomed -k db3 -r all").stdout, "");
}

#[all_tests::only("long")]
#[test]
fn the_backup_of_release_0_5_0_is_restored() {
    let mut cluster = unpacked();
    restore(&cluster, |_| "@backup".to_owned());
    cluster.start_all();
    assert_same_lines(&replies(&cluster, READS), &cluster.text("replies-of-backup.txt"));
}
