//! What 0.3.0 left: the keys of 0.2.0 beside collections, a second data centre, an export and the cursor of a watch.
//! n1 to n3 are in its configuration, and n4 and u1 have joined.

use quorate_client::{Options, WatchEvent, WatchOptions};
use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::Connection;

use super::data_0_2::{Moment, assert_user_logs_in, restore, start_and_check, stored};
use super::interfaces::{LAG_METRIC, metrics};
use super::{Keys, assert_keys, text, unpack};

/// Of the user `app`; it was made for this test only.
const SECRET: &str = "56ceba4751d8c41eac11b54a51a01fce3774b324";

/// The three listed nodes. No process runs yet.
fn listed() -> Cluster {
    let cluster = Cluster::prepare_shipped(include_str!("../../released/0.3.0/cluster.toml"), 3);
    unpack(include_bytes!("../../released/0.3.0/data.tar.gz"), &cluster);
    cluster
}

/// All five nodes. No process runs yet.
fn unpacked() -> Cluster {
    let mut cluster = listed();
    cluster.add_node("--join @.1:7311");
    let far = cluster.add_node("--join @.1:7311 --datacenter us");
    cluster.launch(far).name = Some("u1");
    cluster
}

fn assert_replies(cluster: &Cluster, dialogue: &[(&str, &str)]) {
    let mut redis = Connection::to(&cluster.at(7319), None);
    for (command, reply) in dialogue {
        assert_eq!(redis.redis(command).expect("a reply"), *reply, "{command}");
    }
}

fn assert_collections(cluster: &Cluster) {
    let dialogue = [
        ("HLEN user", ":2"),
        ("HGET user name", "ann"),
        ("HGET user age", "43"),
        ("EXPIRETIME user", ":2100000000"),
        ("HLEN wide", ":3000"),
        ("HGET wide f1", "v1"),
        ("HGET wide f3000", "v3000"),
        ("SCARD tags", ":2"),
        ("SISMEMBER tags red", ":1"),
        ("SISMEMBER tags blue", ":1"),
        ("LLEN jobs", ":2"),
        ("LINDEX jobs 0", "b"),
        ("LINDEX jobs 1", "c"),
        ("ZCARD board", ":2"),
        ("ZSCORE board bob", "-inf"),
        ("ZSCORE board ann", "1.5"),
    ];
    assert_replies(cluster, &dialogue);
}

fn start_and_check_all(cluster: &mut Cluster, moment: Moment) {
    start_and_check(cluster, moment);
    assert_collections(cluster);
    assert_replies(cluster, &[("SELECT 1", "+OK"), ("GET other", "one")]);
    assert_keys(cluster, "packed", &Keys::from([("doc".into(), Some(text("lorem ".repeat(500))))]));
    assert_keys(cluster, "geo", &Keys::from([("cart".into(), Some(text("apples")))]));
    assert_eq!(cluster.run("get cart -k geo -r local_one --coordinator u1").stdout, "apples\n");
}

/// The cursor was saved before the keys `k1`, `k11` and so on got new values.
fn assert_watch_resumes(cluster: &Cluster) {
    let client = cluster.client_of(&[1]).expect("the cluster answers");
    let mut is_reported = false;
    cluster.block_on(async {
        let options = WatchOptions::prefix("k1").resume(cluster.text("cursor").trim());
        let mut watch = client.watch(options, &Options::default());
        loop {
            match watch.next().await.expect("the watch goes on").expect("the cursor is accepted") {
                WatchEvent::Put { key, value, .. } => is_reported |= key == "k11" && value == "new11",
                WatchEvent::Synced => break,
                _ => {}
            }
        }
    });
    assert!(is_reported);
}

#[all_tests::only("long")]
#[test]
fn what_release_0_3_0_stored_opens_whole_and_its_watch_and_user_go_on() {
    let mut cluster = unpacked();
    start_and_check_all(&mut cluster, Moment::End);
    cluster.run("snapshot verify first");
    cluster
        .await_that("the lag of the other data centre is shown", || metrics(&cluster).contains(LAG_METRIC));
    assert_watch_resumes(&cluster);
    assert_user_logs_in(&mut cluster, SECRET);
}

#[all_tests::only("long")]
#[test]
fn the_backup_of_release_0_3_0_is_restored() {
    let mut cluster = unpacked();
    restore(&cluster, |_| "@backup".to_owned());
    start_and_check_all(&mut cluster, Moment::Backup);
}

#[all_tests::only("long")]
#[test]
fn the_snapshots_of_release_0_3_0_are_restored() {
    let mut cluster = unpacked();
    restore(&cluster, |node| format!("@data/{node}/snapshots/first"));
    start_and_check_all(&mut cluster, Moment::Backup);
}

#[all_tests::only("long")]
#[test]
fn the_export_of_release_0_3_0_is_imported_into_an_empty_cluster() {
    let mut cluster = listed();
    std::fs::remove_dir_all(cluster.file("data")).expect("removed");
    cluster.start_all();
    cluster.await_members(&[1, 2, 3]);
    cluster.run("import @export.jsonl");
    assert_keys(&cluster, "default", &stored(Moment::Backup));
    assert_collections(&cluster);
}
