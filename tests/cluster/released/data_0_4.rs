//! What 0.4.0 left: a value of 3 MB, the serial keyspace `db1` with trees and a stream, the cache `db2`, two kept backups and an
//! export. Its three nodes were killed in the middle of transactions, and n3 has missed the last writes.

use quorate_test_support::cluster::Cluster;

use super::data_0_2::restore;
use super::replies::{assert_same_lines, replies};
use super::unpack;

const READS: &str = include_str!("../../released/0.4.0/reads.txt");

/// No process runs yet.
fn unpacked() -> Cluster {
    let cluster = Cluster::prepare_shipped(include_str!("../../released/0.4.0/cluster.toml"), 3);
    // One of the reads hashes 3 MB, which takes an unoptimised build about as long as the default allows.
    cluster.edit_config(|text| text + "[limits]\nscript_time_max = \"5s\"\n");
    unpack(include_bytes!("../../released/0.4.0/data.tar.gz"), &cluster);
    cluster
}

#[all_tests::only("long")]
#[test]
fn what_release_0_4_0_stored_gives_the_same_replies_and_has_no_half_transaction() {
    let mut cluster = unpacked();
    cluster.start_all();
    assert_same_lines(&replies(&cluster, READS), &cluster.text("replies-of-data.txt"));
    assert_eq!(replies(&cluster, "SELECT 1\nGET left"), replies(&cluster, "SELECT 1\nLLEN right"));
}

#[all_tests::only("long")]
#[test]
fn the_backup_of_release_0_4_0_is_restored_and_its_export_is_imported() {
    let mut cluster = unpacked();
    restore(&cluster, |_| "@backup".to_owned());
    cluster.start_all();
    let expected = cluster.text("replies-of-backup.txt");
    assert_same_lines(&replies(&cluster, READS), &expected);
    assert_eq!(replies(&cluster, "SELECT 1\nFLUSHDB\nEXISTS list"), "OK\nOK\n0\n");
    cluster.run("import @export.jsonl -k db1");
    assert_same_lines(&replies(&cluster, READS), &expected);
}
