//! The data directories, snapshots, backup and users of 0.2.0. n1 to n3 are in its configuration, and n4 has joined.

use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::Connection;

use super::{Keys, assert_keys, text, unpack};

const EXPIRY_MS: u64 = 2_100_000_000_000;
/// Of the user `app`; it was made for this test only.
const SECRET: &str = "758b3b775c31d9fc16470a52f6a0815026e8a5ab";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Moment {
    /// Of the backup and the snapshot.
    Backup,
    /// When the nodes were killed. n3 has missed the writes since the backup.
    End,
}

pub(super) fn stored(moment: Moment) -> Keys {
    let mut keys = Keys::new();
    for i in 0..2_000 {
        let value = match i % 10 {
            0 => None,
            1 if moment == Moment::End => Some(text(format!("new{i}"))),
            _ => Some(text(format!("v{i}"))),
        };
        keys.insert(format!("k{i}").into(), value);
    }
    keys.extend(
        (0..100).map(|i| (format!("ttl{i}").into(), Some((format!("t{i}").into(), Some(EXPIRY_MS))))),
    );
    keys.extend((0..10).map(|i| (format!("empty{i}").into(), Some(text("")))));
    keys.extend((0..5).map(|i| (format!("big{i}").into(), Some(text(format!("x{i}").repeat(20_000))))));
    keys.insert("binary".into(), Some(text([0, 1, 0xfe, 0xff])));
    keys.insert("ünï".into(), Some(text("wert-ß")));
    keys.insert("lock".into(), Some(text("owner")));
    keys.insert("hits".into(), Some(text(if moment == Moment::End { "43" } else { "42" })));
    keys.insert("last".into(), (moment == Moment::End).then(|| text("written")));
    keys
}

/// No process runs yet.
fn unpacked() -> Cluster {
    let mut cluster = Cluster::prepare_shipped(include_str!("../../released/0.2.0/cluster.toml"), 3);
    unpack(include_bytes!("../../released/0.2.0/data.tar.gz"), &cluster);
    cluster.add_node("--join @.1:7311");
    cluster
}

/// Restores all nodes from the directory that `source` names for each.
pub(super) fn restore(cluster: &Cluster, source: impl Fn(&str) -> String) {
    for node in (1..=cluster.nodes()).map(|k| cluster.name(k)) {
        cluster.run(&format!(
            "restore --from {} --node {node} --data-dir @data/{node} --replace",
            source(&node)
        ));
    }
}

pub(super) fn start_and_check(cluster: &mut Cluster, moment: Moment) {
    cluster.start_all();
    assert_keys(cluster, "default", &stored(moment));
    assert_keys(
        cluster,
        "pair",
        &(0..20).map(|i| (format!("p{i}").into(), Some(text(format!("q{i}"))))).collect(),
    );
    assert_keys(cluster, "emptied", &Keys::from([("after".into(), Some(text("kept")))]));
    let cart = cluster.attempt("get ann --keyspace carts");
    assert!(cart.code == 6 && cart.stdout.contains("socks") && cart.stdout.contains("shoes"), "{cart:?}");
    let keyspaces = cluster.run("keyspace list").stdout;
    assert!(keyspaces.contains("emptied") && !keyspaces.contains("dropped"), "{keyspaces}");
}

/// Restarts all nodes with the users file.
pub(super) fn assert_user_logs_in(cluster: &mut Cluster, secret: &str) {
    cluster.kill_all();
    cluster.edit_config(|text| text + "[auth]\nusers_file = \"users.toml\"\n");
    cluster.spawn_together(&(1..=cluster.nodes()).collect::<Vec<_>>());
    let mut redis = Connection::to(&cluster.at(7319), None);
    assert!(redis.redis("INCR hits").expect("a reply").starts_with("-NOAUTH"));
    assert_eq!(redis.redis(&format!("AUTH app {secret}")).expect("a reply"), "+OK");
    cluster.await_that("the counter is read", || redis.redis("GET hits").expect("a reply") == "43");
}

#[all_tests::only("long")]
#[test]
fn what_release_0_2_0_stored_opens_whole_and_its_user_logs_in() {
    let mut cluster = unpacked();
    start_and_check(&mut cluster, Moment::End);
    assert_user_logs_in(&mut cluster, SECRET);
}

#[all_tests::only("long")]
#[test]
fn the_backup_of_release_0_2_0_is_restored() {
    let mut cluster = unpacked();
    restore(&cluster, |_| "@backup".to_owned());
    start_and_check(&mut cluster, Moment::Backup);
}

#[all_tests::only("long")]
#[test]
fn the_snapshots_of_release_0_2_0_are_restored() {
    let mut cluster = unpacked();
    restore(&cluster, |node| format!("@data/{node}/snapshots/first"));
    start_and_check(&mut cluster, Moment::Backup);
}
