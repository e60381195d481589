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
    let mut listed = cluster.run("keyspace list -o json").json();
    // The number of a database is not stored, and 0.8.0 did not list it.
    for keyspace in listed["keyspaces"].as_array_mut().expect("a list") {
        keyspace.as_object_mut().expect("an object").remove("database");
    }
    assert_eq!(listed["keyspaces"], json_in("keyspaces.json")["keyspaces"]);
}

#[test]
fn what_release_0_8_0_stored_gives_the_same_replies_siblings_and_options() {
    assert_contents(unpacked(), "replies-of-data.txt");
}

#[test]
fn a_cluster_that_release_0_8_0_has_founded_gets_transactions_with_the_finish_of_its_upgrade() {
    let mut cluster = unpacked();
    cluster.start_all();
    cluster.run("keyspace create plain --wait");
    let transactions = || (1..=3).filter_map(|k| cluster.counter(k, "transactions")).sum::<u64>();
    let write = || assert_eq!(replies(&cluster, "SELECT plain\nMSET a 1 b 2\nMGET a b"), "OK\nOK\n1\n2\n");
    write();
    assert_eq!(transactions(), 0);
    super::data_0_6::assert_upgrade_is_unfinished(&cluster, "");
    cluster.await_that("the upgrade is finished", || cluster.attempt("upgrade finish --yes").code == 0);
    cluster.await_that("MSET is a transaction", || {
        write();
        transactions() > 0
    });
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
    assert_eq!(cluster.run("upgrade -o json").json()["finished"], false);
    // On this release, no feature of 0.8.0 waits for the finish.
    cluster.run("keyspace create sessions --default-ttl 1h");
    cluster.await_that("the upgrade is finished", || cluster.attempt("upgrade finish --yes").code == 0);
    cluster.await_that("all have heard it", || cluster.run("upgrade -o json").json()["finished"] == true);
    assert_replies();
}

#[test]
fn an_unfinished_upgrade_warns_after_a_week_and_its_finish_needs_every_member_upgraded() {
    let mut cluster = Cluster::prepare_shipped(include_str!("../../released/0.7.0/cluster.toml"), 3);
    unpack(include_bytes!("../../released/0.7.0/data.tar.gz"), &cluster);
    std::fs::write(cluster.data_dir(1).join("upgrade"), "12 1000\r\n").unwrap();
    cluster.spawn_together(&[1, 2]);
    let await_output = |line, text| {
        cluster.await_that(text, || {
            let ran = cluster.attempt(line);
            (ran.stdout + &ran.stderr).contains(text)
        });
    };
    await_output("status", "WARN  the upgrade began");
    await_output("upgrade finish --yes", "start or upgrade n3");
}

#[all_tests::only("long")]
#[test]
fn undelete_needs_a_time_if_a_node_of_release_0_6_could_have_flushed_again() {
    let mut cluster = Cluster::prepare_shipped(include_str!("../../released/0.7.0/cluster.toml"), 3);
    unpack(include_bytes!("../../released/0.8.0/unfinished.tar.gz"), &cluster);
    cluster.start_all();
    cluster.run("keyspace create db9 --serial --wait");
    let assert_needs_a_time = |cluster: &Cluster, why: &str| {
        let refused = cluster.attempt("undelete db9");
        assert!(
            refused.code == 2 && refused.stderr.contains(why) && refused.stderr.contains("--at"),
            "{refused:?}"
        );
    };
    cluster.run("put k v --keyspace db9 --timeout 30s");
    assert_eq!(replies(&cluster, "SELECT db9\nFLUSHDB"), "OK\nOK\n");
    cluster.run("undelete db9 --dry-run");
    cluster.kill(3);
    assert_needs_a_time(&cluster, "n3 does not answer");
    cluster.spawn(3);
    cluster.await_members(&[1, 2, 3]);
    // The flush of an empty keyspace leaves the same traces as one that was not announced.
    assert_eq!(replies(&cluster, "SELECT db9\nFLUSHDB"), "OK\nOK\n");
    assert_needs_a_time(&cluster, "emptied again");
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
