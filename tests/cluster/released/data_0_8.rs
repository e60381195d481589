//! What 0.8.0 left: a serial keyspace that evicts, one with a default time to live, siblings in runs beside a manifest of version 4,
//! and a hint for n3. Its three nodes were killed. There is also a log with a stored checkpoint.
//!
//! A second archive has the nodes of 0.7.0 after 0.8.0 has run and written on them, without the finish of that upgrade.

use quorate_test_support::cluster::Cluster;
use quorate_wal::{Error, Options, StdIo, Wal};
use serde_json::Value;

use super::data_0_2::restore;
use super::replies::{assert_same_lines, replies};
use super::unpack;

const READS: &str = include_str!("../../released/0.8.0/reads.txt");

/// No process runs yet.
fn unpacked() -> Cluster {
    let cluster = Cluster::prepare_shipped(include_str!("../../released/0.8.0/cluster.toml"), 3);
    unpack(include_bytes!("../../released/0.8.0/data.tar.gz"), &cluster);
    cluster
}

/// Starts the nodes, and compares their replies with the file `recorded`, and the siblings and keyspaces with theirs.
fn assert_contents(mut cluster: Cluster, recorded: &str) {
    cluster.start_all();
    assert_same_lines(&replies(&cluster, READS), &cluster.text(recorded));
    let json_in = |file| serde_json::from_str::<Value>(&cluster.text(file)).expect("JSON");
    let cart = cluster.attempt("get cart7 --keyspace carts -o json --timeout 30s").json();
    assert_eq!(cart["siblings"], json_in("cart7.json")["siblings"]);
    assert_eq!(
        cluster.run("keyspace list -o json").json()["keyspaces"],
        json_in("keyspaces.json")["keyspaces"]
    );
}

#[test]
fn what_release_0_8_0_stored_gives_the_same_replies_siblings_and_options() {
    assert_contents(unpacked(), "replies-of-data.txt");
}

#[all_tests::only("long")]
#[test]
fn the_backup_of_release_0_8_0_is_restored() {
    let cluster = unpacked();
    restore(&cluster, |_| "@backup".to_owned());
    assert_contents(cluster, "replies-of-backup.txt");
}

#[test]
fn an_upgrade_that_release_0_8_0_has_not_finished_is_finished_by_this_one() {
    let mut cluster = Cluster::prepare_shipped(include_str!("../../released/0.7.0/cluster.toml"), 3);
    unpack(include_bytes!("../../released/0.8.0/unfinished.tar.gz"), &cluster);
    cluster.start_all();
    let assert_replies = || {
        let reads = include_str!("../../released/0.7.0/reads.txt");
        assert_same_lines(&replies(&cluster, reads), &cluster.text("replies-of-data.txt"));
        assert_eq!(replies(&cluster, "GET upgraded\nHGET profile:8 name"), "yes\nann\n");
    };
    assert_replies();
    assert_eq!(cluster.run("upgrade -o json").json()["floor"], 9);
    cluster.await_that("the upgrade is finished", || cluster.attempt("upgrade finish --yes").code == 0);
    assert_replies();
}

#[test]
fn the_log_of_release_0_8_0_has_its_records_and_resumes_after_its_checkpoint() {
    let cluster = unpacked();
    let (_wal, recovery) = Wal::open(&Options::new(cluster.file("log")), StdIo::shared()).unwrap();
    for (from, first) in [(recovery.oldest_lsn(), 1), (recovery.resume_lsn(), 61)] {
        let mut records = Vec::new();
        let replayed = recovery.replay(from).unwrap().for_each::<Error>(|record| {
            records.push(String::from_utf8_lossy(record.payload).into_owned());
            Ok(())
        });
        replayed.unwrap();
        assert_eq!(records, (first..=100).map(|number| format!("record {number}")).collect::<Vec<_>>());
    }
}
