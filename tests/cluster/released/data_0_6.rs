//! What 0.6.0 left after a finished upgrade: quotas, users that only the cluster knows, and the snapshots before the flushes of
//! `db1` and `db3` and the drop of `db4`. Its three nodes were killed, and so was a `replica --redis`.

use std::time::UNIX_EPOCH;

use quorate_client::Credentials;
use quorate_store::disk::snapshot;
use quorate_test_support::cluster::{Cluster, Launch};
use quorate_test_support::connection::Connection;
use quorate_wal::StdIo;
use quorate_wire::{KeptSnapshot, UnkeptDeletion};

use super::data_0_2::restore;
use super::replies::{assert_same_lines, replies};
use super::unpack;

const READS: &str = include_str!("../../released/0.6.0/reads.txt");
const SECRET: &str = "fake-test-secret-admin";

/// No process runs yet.
fn unpacked() -> Cluster {
    let mut cluster = Cluster::prepare_shipped(include_str!("../../released/0.6.0/cluster.toml"), 3);
    unpack(include_bytes!("../../released/0.6.0/data.tar.gz"), &cluster);
    cluster.write("users.toml", include_str!("../../released/0.6.0/users.toml"));
    cluster.write("admin.secret", SECRET);
    cluster.credentials = Credentials::default().with_user("admin", SECRET);
    cluster
}

/// `users.toml` still has both logins.
fn assert_removed_logins_are_refused(cluster: &Cluster) {
    for login in ["AUTH gone fake-test-secret-gone", "AUTH rotated fake-test-secret-old"] {
        let reply = Connection::to(&cluster.at(7339), None).redis(login).expect("a reply");
        assert!(reply.starts_with("-WRONGPASS"), "{login}: {reply}");
    }
}

/// Dates the snapshots and the other deletions of node `k` to now, because a node forgets them after a year at the latest.
pub(super) fn renew_snapshots(cluster: &Cluster, k: usize) {
    let (dir, created_ms) =
        (cluster.data_dir(k), UNIX_EPOCH.elapsed().expect("after 1970").as_millis() as u64);
    for kept in snapshot::sweep_undescribed(&StdIo, &dir, KeptSnapshot::decode).expect("listed") {
        let kept = KeptSnapshot { created_ms, ..kept };
        snapshot::describe(&StdIo, &dir, &kept.name, &kept.encode()).expect("written");
    }
    if let Some(mut unkept) = snapshot::read_unkept(&StdIo, &dir, UnkeptDeletion::decode_all).expect("read") {
        for one in &mut unkept {
            one.noted_ms = created_ms;
        }
        snapshot::publish_unkept(&StdIo, &dir, &UnkeptDeletion::encode_all(&unkept)).expect("written");
    }
}

#[test]
fn what_release_0_6_0_stored_gives_the_same_replies_and_keeps_its_users_and_quotas() {
    let mut cluster = unpacked();
    cluster.start_all();
    assert_same_lines(&replies(&cluster, READS), &cluster.text("replies-of-data.txt"));
    assert_removed_logins_are_refused(&cluster);
    let mut redis = Connection::to(&cluster.at(7339), None);
    assert_eq!(redis.redis(&format!("AUTH admin {SECRET}")).unwrap(), "+OK");
    assert_eq!(redis.redis("SELECT 2").unwrap(), "+OK");
    cluster.await_that("db2 is at its quota", || redis.redis("SET k101 v").unwrap().starts_with("-OOM"));
    assert_upgrade_is_unfinished(&cluster, " --user admin --secret-file @admin.secret");
}

/// The stored floor is 9, and the upgrade has just begun, however old the data is. `login` has flags for `kvctl`.
pub(super) fn assert_upgrade_is_unfinished(cluster: &Cluster, login: &str) {
    let shown = cluster.run(&format!("upgrade{login}")).stdout;
    let expected = "the upgrade is not finished, so nodes can go back to 0.8.0\n\
                    these wait for `kvctl upgrade finish`: transactions on several keys in ordinary keyspaces\n";
    assert!(shown.ends_with(expected), "{shown}");
    let status = cluster.attempt(&format!("status{login}")).stdout;
    assert!(
        status.contains("the upgrade is not finished") && !status.contains("the upgrade began"),
        "{status}"
    );
}

#[all_tests::only("long")]
#[test]
fn the_flushes_and_the_drop_of_release_0_6_0_are_undone() {
    let mut cluster = unpacked();
    (1..=3).for_each(|k| renew_snapshots(&cluster, k));
    cluster.start_all();
    assert_same_lines(&replies(&cluster, READS), &cluster.text("replies-of-data.txt"));
    for deletion in ["db1 --as db5", "db3", "db4"] {
        cluster.run(&format!("undelete {deletion} --user admin --secret-file @admin.secret --timeout 1m"));
    }
    let reads = format!("AUTH admin {SECRET}\nSELECT 5\nLLEN jobs\nSELECT 3\nMGET k1 k2\nSELECT 4\nGET k100");
    assert_eq!(replies(&cluster, &reads), "OK\nOK\n1000\nOK\nlater\ndb3-2\nOK\ndb4-100\n");
}

#[all_tests::only("long")]
#[test]
fn the_backup_of_release_0_6_0_is_restored_with_its_users() {
    let mut cluster = unpacked();
    restore(&cluster, |_| "@backup".to_owned());
    cluster.start_all();
    assert_same_lines(&replies(&cluster, READS), &cluster.text("replies-of-backup.txt"));
    assert_removed_logins_are_refused(&cluster);
}

#[test]
fn the_single_node_for_redis_of_release_0_6_0_gives_the_same_replies() {
    assert_single_node_replies(unpacked(), include_str!("../../released/0.6.0/reads-of-redis.txt"));
}

/// Starts `replica --redis` on the directory `redis`, and compares its replies with `replies-of-redis.txt`.
pub(super) fn assert_single_node_replies(mut cluster: Cluster, reads: &str) {
    std::fs::remove_dir_all(cluster.data_dir(1)).expect("removed");
    std::fs::rename(cluster.file("redis"), cluster.data_dir(1)).expect("renamed");
    // The shell removes `--node n1`, which `--redis` does not allow.
    let before = ["sh", "-c", r#"shift 2; exec "$0" "$@""#].map(Into::into).to_vec();
    *cluster.launch(1) = Launch { before, has_no_file: true, ..Launch::default() };
    cluster.set_flags(1, "--redis --resp-addr @.1:7339 --http-addr @.1:7330");
    cluster.spawn(1);
    assert_same_lines(&replies(&cluster, reads), &cluster.text("replies-of-redis.txt"));
    assert_copies_must_be_chosen(&cluster);
}

/// The upgrade has kept the one copy of each key, which nobody had chosen.
fn assert_copies_must_be_chosen(cluster: &Cluster) {
    cluster.edit_config(|_| format!("[cluster]\nseeds = \"{}\"\n", cluster.addr(1)));
    let add = || cluster.kvctl(&["topology", "add", "n2"]);
    let refused = add().stderr;
    let names = refused.split_once("has n = 1 in ").and_then(|(_, rest)| rest.split_once(", so "));
    for name in names.expect(&refused).0.split(", ") {
        let n = if name == "default" { "3" } else { "1" };
        assert_eq!(add().code, 2, "{name} is still to be chosen");
        assert_eq!(cluster.kvctl(&["keyspace", "alter", name, "-n", n]).code, 0);
    }
    assert_eq!(add().code, 0);
}
