//! Nodes without room: for new keys, for the copies of a change, or for one large value.

use quorate_types::Refusal;
use std::time::Duration;

use quorate_client::{ClientError, Level, Options};
use quorate_test_support::cluster::{Cluster, Spec, copy_at, node_id};

const MEMORY: &str = "KV__LIMITS__MEMORY_BYTES_MAX";
/// Repair runs each second, and `purge_delay` is three seconds.
const QUICK_REPAIR: &str = "[repair]\nrepair_interval = \"1s\"\npurge_delay = \"1s\"\n\n[limits]\nrequest_deadline = \"1s\"\n\n\
                            [clock]\nclock_skew_max = \"500ms\"\n";

/// n1 has memory for about 500 [long keys](long_key); the others have plenty.
fn start_with_small_n1(nodes: usize, n: usize) -> Cluster {
    let mut cluster = Cluster::prepare(&Spec { nodes, n, more: QUICK_REPAIR, ..Spec::default() });
    cluster.set_variable(1, MEMORY, "32MiB");
    cluster.start_all();
    cluster.await_members(&cluster.running());
    cluster
}

fn long_key(number: usize) -> String {
    format!("{number:030000}")
}

fn await_output(cluster: &Cluster, verb: &str, text: &str) {
    cluster.await_that(&format!("`kvctl {verb}` says {text:?}"), || {
        cluster.kvctl(&[verb]).stdout.contains(text)
    });
}

fn restart_with(cluster: &mut Cluster, k: usize, variables: &[(&str, &str)]) {
    if cluster.pid(k).is_some() {
        cluster.kill(k);
    }
    for (name, value) in variables {
        cluster.set_variable(k, name, value);
    }
    cluster.start_all();
}

#[all_tests::only("long")]
#[test]
fn expired_keys_that_a_dead_node_keeps_in_memory_are_reported_early_and_purged_once_it_is_replaced() {
    let mut cluster = start_with_small_n1(3, 3);
    cluster.kill(3);
    cluster.await_peers_up(2, 1);
    let client = cluster.client_of(&[2]).unwrap();
    let options = Options::default().coordinator(node_id(2)).without_retries();
    let put = |key: String, options: &Options| cluster.block_on(client.put(key, "v", options)).err();
    let put_expiring = |number| put(long_key(number), &options.clone().ttl(Duration::from_millis(1)));

    assert!((0..150).find_map(put_expiring).is_none());
    await_output(&cluster, "status", "n3 holds purges back");
    await_output(&cluster, "status", "start n3, or run `kvctl topology replace n3 --with NEW --lost`");

    for error in [(150..2_000).find_map(put_expiring), put("refused".to_owned(), &options)] {
        let is_exact = matches!(&error, Some(ClientError::Overloaded { reason, .. } | ClientError::Rejected { reason, .. }) if matches!(reason, Refusal::MemoryFull));
        assert!(is_exact, "{error:?}");
    }
    await_output(&cluster, "status", "the memory of n1 is full");

    cluster.change("topology replace n3 --with n4 --lost --yes");
    let new = cluster.add_node("--join @.1:7381");
    for (name, value) in [
        ("REPAIR__PURGE_DELAY", "1s"),
        ("LIMITS__REQUEST_DEADLINE", "1s"),
        ("CLOCK__CLOCK_SKEW_MAX", "500ms"),
    ] {
        cluster.set_variable(new, &format!("KV__{name}"), value);
    }
    cluster.spawn(new);
    cluster.await_members(&[1, 2, new]);
    cluster.await_that("new keys are written", || cluster.put(2, "new", "v", Level::All).is_ok());
    assert_eq!(cluster.get(2, "refused", Level::All).unwrap(), None);
}

#[all_tests::only("long")]
#[test]
fn the_command_that_status_names_lets_two_nodes_purge_and_no_deleted_key_returns_with_the_third() {
    let mut cluster = Cluster::prepare(&Spec { nodes: 3, n: 3, more: QUICK_REPAIR, ..Spec::default() });
    for k in 1..=3 {
        cluster.set_variable(k, MEMORY, "32MiB");
        cluster.set_variable(k, "KV__LIVENESS__GOSSIP_EVERY", "50ms");
    }
    cluster.start_all();
    cluster.await_members(&[1, 2, 3]);
    for key in ["deleted", "kept"] {
        cluster.put(1, key, "v", Level::All).unwrap();
    }
    cluster.kill(3);
    cluster.await_peers_up(1, 1);
    let client = cluster.client_of(&[1]).unwrap();
    let options = Options::default().coordinator(node_id(1));
    for key in (0..250).map(long_key).chain(["deleted".to_owned()]) {
        cluster.block_on(client.delete(key, &options)).unwrap();
    }
    await_output(&cluster, "status", "`kvctl keyspace alter default --purge-by-majority`");

    cluster.change("keyspace alter default --purge-by-majority");
    await_output(&cluster, "status", "n3 is set aside in keyspace default");
    cluster
        .await_eq(|| [1, 2].map(|k| cluster.status(k).map(|it| it.keyspaces[0].tombstones)), &[Some(0); 2]);
    let to = cluster.folder().join("backup");
    let backup = cluster.kvctl(&["backup", "--to", to.to_str().unwrap(), "-o", "json"]).json();
    assert_eq!(backup["skipped"][0], "n3");

    cluster.spawn(3);
    cluster
        .await_that("n3 is read again", || cluster.get(3, "kept", Level::All).is_ok_and(|it| it.is_some()));
    cluster.await_that("n3 is taken back", || {
        cluster.report(3).is_some_and(|it| it.topology.keyspaces[0].spec.aside.is_none())
    });
    assert_eq!(cluster.get(3, "deleted", Level::All).unwrap(), None);
    assert_eq!(cluster.status(3).unwrap().keyspaces[0].keys, 1);
}

#[all_tests::only("long")]
#[test]
fn an_ordered_index_that_does_not_fit_is_refused_with_its_size_unless_it_is_forced() {
    let cluster = start_with_small_n1(1, 1);
    assert!((0..2_000).any(|number| cluster.put(1, &long_key(number), "v", Level::One).is_err()));
    let refused = cluster.kvctl(&["keyspace", "alter", "default", "--ordered"]);
    let problem =
        "the ordered index of default does not fit: n1 needs about 1 MiB more memory and can spare 0 MiB";
    assert!(refused.code == 2 && refused.stderr.contains(problem), "{refused:?}");
    cluster.change("keyspace alter default --ordered --force");
    await_output(&cluster, "keyspace", "ORDERED");
    cluster.change("keyspace alter default --ordered false");
    assert!(!cluster.kvctl(&["keyspace"]).stdout.contains("ORDERED"));
}

#[all_tests::only("long")]
#[test]
fn a_change_that_would_fill_the_memory_is_refused_and_if_forced_pauses_until_there_is_more() {
    let mut cluster = start_with_small_n1(2, 1);
    for number in 0..750 {
        cluster.put(1, &long_key(number), "v", Level::One).unwrap();
    }
    let alter = |flags: &[&str]| {
        cluster.kvctl(&[&["keyspace", "alter", "default", "-n", "2", "--coordinator", "n2"], flags].concat())
    };
    cluster.await_that("n1 has reported its room", || alter(&["--dry-run"]).code == 2);
    let refused = alter(&[]);
    assert!(
        refused.code == 2 && refused.stderr.contains("the copies don't fit: n1 needs about"),
        "{refused:?}"
    );
    assert!(refused.stderr.contains("more memory"), "{refused:?}");
    assert_eq!(alter(&["--dry-run", "--force"]).code, 0);
    assert_eq!(cluster.counter(2, "partitions_to_move"), Some(0));

    assert_eq!(alter(&["--force"]).code, 0);
    for verb in ["status", "topology"] {
        await_output(&cluster, verb, "moves to n1 are paused because its memory is nearly full");
    }
    cluster.write_keys();
    cluster.change("keyspace create other");

    restart_with(&mut cluster, 1, &[(MEMORY, "256MiB")]);
    cluster.await_members(&[1, 2]);
    assert_eq!(cluster.status(1).unwrap().keyspaces[0].keys, 850);
}

#[all_tests::only("long")]
#[test]
fn a_value_that_is_too_large_for_a_log_is_refused_on_every_path_and_arrives_once_the_log_is_larger() {
    let small_log = [
        ("KV__WAL__SEGMENT_BYTES", "1MiB"),
        ("KV__HINTS__HINT_SEGMENT_BYTES", "1MiB"),
        ("KV__LIMITS__VALUE_BYTES_MAX", "64KiB"),
    ];
    // With a limit of their own, the others don't follow that of n3.
    let more = QUICK_REPAIR.replace("[limits]\n", "[limits]\nvalue_bytes_max = \"1MiB\"\n").leak();
    let mut cluster = Cluster::with_keys(&Spec { nodes: 3, more, ..Spec::default() });
    let large = "x".repeat(900 << 10);
    cluster.put(1, "replayed", &large, Level::All).unwrap();
    cluster.kill(3);
    cluster.put(1, "hinted", &large, Level::Quorum).unwrap();
    restart_with(&mut cluster, 3, &small_log);
    assert_eq!(cluster.get(3, "replayed", Level::All).unwrap().as_ref(), Some(&large));
    cluster.put(1, "written", &large, Level::Quorum).unwrap();
    let conditional = ["create", "changed", "-", "--coordinator", "n1"];
    assert!(cluster.kvctl_in(&conditional, large.as_bytes()).status.success());
    cluster.await_that("the hints were offered", || cluster.hints_at(1) == Some(0));
    for k in [1, 3] {
        cluster.get(k, "hinted", Level::All).expect_err("the read can't repair n3");
    }
    let advice =
        "n3 can't store a value of 900.0 KiB that other nodes have: restart it with segment_bytes = \"3MiB\"";
    await_output(&cluster, "status", advice);
    cluster.write_keys();

    // With a new disk it pulls everything, as a node that joins does.
    cluster.destroy(3);
    cluster.start_all();
    await_output(&cluster, "status", advice);
    assert_eq!(cluster.ended(3), None);

    restart_with(&mut cluster, 3, &[("KV__WAL__SEGMENT_BYTES", "3MiB")]);
    cluster.await_members(&[1, 2, 3]);
    for key in ["replayed", "hinted", "written", "changed"] {
        assert!(copy_at(&cluster.explain(1, key), 3).is_some(), "{key}");
    }
}
