//! Nodes that found or join a cluster without a list, and starts that are refused.

use std::path::Path;
use std::process::{Command, Stdio};

use quorate_test_support::cluster::{Cluster, Spec, node_id};
use quorate_test_support::http::request;
use quorate_types::Level;

/// Every key on each of `nodes` listed nodes.
pub fn listed(nodes: usize) -> Cluster {
    Cluster::with_keys(&Spec { nodes, n: nodes, ..Spec::default() })
}

/// Nodes without a file, all started at once with the same seeds.
pub fn unlisted(nodes: usize) -> Cluster {
    let mut cluster = Cluster::prepare(&Spec { nodes: 0, ..Spec::default() });
    cluster.edit_config(|_| format!("[cluster]\nseeds = [\"{}\"]\n", cluster.listener(1, 7381)));
    let all: Vec<usize> = (0..nodes).map(|_| cluster.add_node("--join @.2:7381,@.1:7381")).collect();
    cluster.set_flags(1, "--join @.2:7381,@.1:7381 --bootstrap --cluster test");
    cluster.spawn_together(&all);
    cluster.await_members(&all);
    cluster.write_keys();
    cluster
}

/// scylladb#7726: the first seed is down. scylladb#14945: a restart fails for a seed that is gone.
#[all_tests::only("long")]
#[test]
fn nodes_join_at_once_past_dead_seeds_and_restart_without_any() {
    let mut cluster = listed(3);
    let new = ["--join @.99:7381,@.4:7381,@.1:7381", "--join @.4:7381 --capacity 0.5"]
        .map(|flags| cluster.add_node(flags));
    cluster.set_variable(4, "KV__SERVER__SHARDS", "2");
    cluster.spawn_together(&new);
    cluster.await_members(&[1, 2, 3, 4, 5]);
    let members = cluster.report(1).expect("it answers").topology.members;
    assert_eq!(
        members.iter().find(|member| member.node == node_id(5)).map(|n5| n5.capacity),
        Some(0.5.into())
    );
    cluster.kill_all();
    cluster.set_flags(4, "");
    cluster.set_flags(5, "--join @.99:7381");
    cluster.spawn_together(&new);
    cluster.start_all();
    cluster.assert_keys(5);
    cluster.await_log(1, "the members differ from the [[node]] list");
}

/// scylladb#3889, scylla-operator#1349: an empty node that is its own seed founds a second cluster.
#[all_tests::only("long")]
#[test]
fn the_first_node_founds_no_second_cluster_after_it_lost_its_disk() {
    let mut cluster = unlisted(3);
    cluster.destroy(1);
    cluster.set_flags(1, "--bootstrap --cluster test");
    cluster.assert_refused(1, 2, "this node is a member of the running cluster \"test\"");
    cluster.set_flags(1, "--bootstrap --join @.1:7381,@.2:7381");
    cluster.spawn(1);
    cluster.await_members(&[1, 2, 3]);
    cluster.assert_keys(1);
}

#[all_tests::only("long")]
#[test]
fn a_node_that_lists_only_itself_and_lost_its_disk_is_not_ready_and_answers_for_no_copy() {
    let mut cluster = listed(1);
    cluster.add_node("--join @.1:7381");
    cluster.spawn(2);
    cluster.change("keyspace alter default -n 2");
    cluster.await_members(&[1, 2]);
    cluster.destroy(1);
    cluster.set_flags(1, "--addr @.1:7381 --http-addr @.1:7380");
    // If a member dials it before it has founded a cluster, it catches up.
    cluster.signal(2, "STOP");
    cluster.spawn(1);
    cluster.await_members(&[1]);
    cluster.signal(2, "CONT");
    let http = cluster.at(7380);
    cluster.await_that("it is not ready", || {
        request(&http, "GET /health/ready").1.to_string().contains("--join")
    });
    assert_ne!(
        cluster.kvctl(&["--endpoints", &cluster.addr(2), "put", "k", "v", "--coordinator", "n2"]).code,
        0
    );
    cluster.destroy(1);
    cluster.set_flags(1, "--join @.2:7381");
    cluster.spawn(1);
    cluster.await_members(&[1, 2]);
    cluster.assert_keys(1);
}

#[test]
fn a_single_node_grows_by_a_file_with_seeds_and_is_then_removed() {
    let mut cluster = listed(1);
    cluster.edit_config(|_| format!("[cluster]\nseeds = \"{}\"\n", cluster.addr(1)));
    cluster.add_node("--addr @.2:7381");
    cluster.launch(2).has_no_file = false;
    cluster.spawn(2);
    cluster.change("topology remove n1");
    cluster.await_members(&[2]);
    cluster.kill_all();
    cluster.spawn(2);
    cluster.assert_keys(2);
}

#[all_tests::only("long")]
#[test]
fn a_disk_from_the_days_as_a_single_node_catches_up_unless_it_has_taken_writes() {
    let mut cluster = listed(1);
    let (disk, copy) = (cluster.data_dir(1), cluster.folder().join("copy"));
    let copy_dir = |from: &Path, to: &Path| {
        assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("it starts").success());
    };
    let go_back = |cluster: &mut Cluster| {
        cluster.destroy(1);
        copy_dir(&copy, &disk);
    };
    cluster.kill(1);
    copy_dir(&disk, &copy);
    cluster.spawn(1);
    cluster.add_node("--join @.1:7381");
    cluster.spawn(2);
    cluster.change("keyspace alter default -n 2");
    cluster.await_members(&[1, 2]);
    cluster.put(2, "key-0", "later", Level::All).expect("written");

    go_back(&mut cluster);
    cluster.set_flags(1, "--addr @.1:7381 --join @.1:7381,@.2:7381");
    cluster.spawn(1);
    assert_eq!(
        cluster.report(1).expect("it answers").topology.members.len(),
        2,
        "it has asked its seed first"
    );
    cluster.await_members(&[1, 2]);
    assert_eq!(cluster.get(1, "key-0", Level::One).expect("read").as_deref(), Some("later"));
    let lineage = cluster.report(2).expect("it answers").topology.lineage;

    cluster.signal(2, "STOP");
    go_back(&mut cluster);
    cluster.set_flags(1, "--addr @.1:7381 --join @.1:7381");
    cluster.spawn(1);
    assert_eq!(cluster.get(1, "key-0", Level::One).expect("read").as_deref(), Some("value-0"));
    cluster.put(1, "key-0", "alone", Level::One).expect("written");
    cluster.signal(2, "CONT");
    cluster.await_log(1, "move the directory aside, and start with --join");
    cluster.kill(1);
    cluster.assert_refused(1, 11, "has taken writes that the other members don't have");

    std::fs::rename(&disk, cluster.folder().join("aside")).expect("moved");
    cluster.set_flags(1, "--addr @.1:7381 --join @.2:7381");
    cluster.spawn(1);
    cluster.await_members(&[1, 2]);
    assert_eq!(cluster.get(1, "key-0", Level::All).expect("read").as_deref(), Some("later"));
    assert_eq!(cluster.report(2).expect("it answers").topology.lineage, lineage);
}

#[test]
fn a_join_that_fails_says_why_and_leaves_no_member() {
    let mut cluster = listed(1);
    cluster.add_node("");
    cluster.set_variable(2, "KV__CLUSTER__JOIN_TIMEOUT", "0s");
    for (flags, code, text) in [
        ("", 2, "has no data, and there are no seeds"),
        ("--join 127.0.0.1", 2, "host:port"),
        ("--join @.2:7381", 3, "the first node of a new cluster needs --bootstrap"),
        ("--join @.1:7381 --cluster prod", 2, "belongs to cluster \"test\""),
        ("--join @.1:7381 --zone a", 2, "n2 would have a zone and n1 none"),
    ] {
        cluster.set_flags(2, flags);
        cluster.assert_refused(2, code, text);
    }
    cluster.set_flags(2, "--bootstrap --cluster test");
    cluster.spawn(2);
    cluster.kill(2);
    cluster.set_flags(2, "--join @.1:7381");
    cluster.assert_refused(2, 11, "clusters can't be merged");
    std::fs::remove_dir_all(cluster.data_dir(2)).expect("removed");
    std::fs::write(cluster.data_dir(2), "a file").expect("written");
    cluster.assert_refused(2, 11, "data/n2");
    assert_eq!(cluster.report(1).expect("it answers").topology.epoch, 2);
}

#[all_tests::only("long")]
#[test]
fn a_second_process_under_the_name_of_a_running_member_is_refused() {
    let mut cluster = listed(2);
    let running = format!("a node n2 is running at {}", cluster.addr(2));
    cluster.set_variable(2, "KV__LIVENESS__SILENT_AFTER", "500ms");
    let flags = format!("--addr @.9:7381 --data-dir {}", cluster.data_dir(9).display());
    for seed in ["--join @.1:7381", ""] {
        cluster.set_flags(2, &format!("{flags} {seed}"));
        cluster.assert_refused(2, 3, &running);
    }
    assert_eq!(cluster.report(1).expect("it answers").topology.epoch, 2);
    cluster.assert_keys(1);
}

/// scylladb#3554: a node that is restarted while it joins does not start again.
#[all_tests::only("long")]
#[test]
fn a_join_ends_though_both_sides_are_killed_again_and_again() {
    let mut cluster = Cluster::with_keys(&Spec { nodes: 2, n: 1, shards: 2, ..Spec::default() });
    cluster.add_node("--join @.1:7381 --capacity 4");
    let mut first = cluster.command(3).stdout(Stdio::null()).spawn().expect("it starts");
    cluster.await_log(1, "add n3");
    first.kill().and_then(|()| first.wait()).expect("killed");
    cluster.spawn(3);
    for victim in [3, 1, 3, 2, 3, 1] {
        let left = || cluster.counter(victim, "partitions_to_move");
        let before = left();
        cluster.await_that("copies move", || left() < before || before == Some(0));
        cluster.kill(victim);
        cluster.spawn(victim);
    }
    cluster.await_members(&[1, 2, 3]);
    cluster.assert_keys(3);
    let copies = (1..=3).map(|k| cluster.status(k).expect("it answers").keyspaces[0].keys);
    assert_eq!(copies.sum::<u64>(), 100);
}
