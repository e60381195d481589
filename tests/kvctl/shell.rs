//! `kvctl shell` and the verbs about keys, on a node in another process.

use quorate_test_support::cluster::{Cluster, Spec};
use serde_json::Value;

use crate::kvctl;
use crate::pty::Pty;

fn one_node() -> Spec {
    Spec { nodes: 1, n: 1, ..Spec::default() }
}

#[test]
fn a_script_has_the_cluster_user_and_keyspace_of_the_shell_and_exits_as_its_first_failure() {
    let mut cluster = Cluster::prepare(&one_node());
    cluster.edit_config(|text| format!("{text}\n[auth]\nusers_file = \"users.toml\"\n"));
    cluster.add_user("admin --read * --write * --operate");
    cluster.add_user("guest --observe");
    cluster.write("padded.secret", &format!("{} \t\r\n\n", cluster.secret("admin").trim()));
    cluster.spawn(1);
    let (elsewhere, folder) = (tempfile::tempdir().unwrap(), cluster.folder().display());
    let shell = |keyspace: &str, script: &str| {
        let login = format!("--user admin --secret-file {folder}/padded.secret");
        let line = format!("-k {keyspace} shell -o raw --endpoints {} {login}", cluster.addr(1));
        kvctl(elsewhere.path(), &line.split(' ').collect::<Vec<_>>(), script)
    };
    cluster.await_that("the node serves", || shell("default", "put k plain").code == 0);
    // `info` runs as a process of its own.
    let ran = shell("default", "# ann's cart\nkeyspace create carts\nset k milk -k carts\ninfo n1\n");
    assert_eq!((ran.code, ran.err.as_str()), (0, ""));
    let ran = shell("carts", "get k\nget missing\nfault kill n1\nget k -k default\nquit\nget k\n");
    assert_eq!((ran.code, ran.out.as_str()), (1, "milkplain"), "{}", ran.err);
    assert!(ran.err.contains("unrecognized subcommand 'fault'"), "{}", ran.err);
    let denied = shell("carts", &format!("get k --user guest --secret-file {folder}/guest.secret"));
    assert_eq!((denied.code, denied.out.as_str()), (2, ""), "{}", denied.err);
    for script in ["put k - -k unknown\nget k\n", "import -\nget k\n"] {
        let refused = shell("carts", script);
        assert_eq!((refused.code, refused.out.as_str()), (2, ""), "data was run as a command");
    }
}

#[test]
fn a_shell_on_a_terminal_knows_a_keyspace_that_was_created_while_it_waited() {
    let cluster = Cluster::start(&one_node());
    let mut shell = Pty::run(cluster.folder(), &["shell", "--endpoints", &cluster.addr(1)], &[]);
    shell.wait_for("connected to cluster ");
    shell.wait_for("kvctl> ");
    cluster.run("keyspace create carts");
    shell.press("put k v -k carts\r");
    shell.wait_for("ok  1/1");
    shell.wait_for("kvctl> ");
    shell.press("quit\r");
    assert_eq!(shell.wait().code(), Some(0));
}

#[test]
fn expire_changes_what_ttl_prints_and_keeps_the_value() {
    let cluster = Cluster::start(&one_node());
    let hours_left =
        || cluster.run("ttl k -o json").json()["ttl_ms"].as_u64().map(|ms| (ms + 1_800_000) / 3_600_000);
    assert_eq!([cluster.attempt("ttl k").code, cluster.attempt("expire k 1h").code], [1, 1]);
    cluster.run("put k v --ttl 7d");
    assert_eq!(hours_left(), Some(168));
    cluster.run("expire k 1d2h30m");
    assert!(cluster.run("ttl k").stdout.starts_with("1d 2h  expires 2"));
    cluster.run("expire k --never");
    assert_eq!(hours_left(), None);
    assert_eq!(
        ["ttl k", "ttl k -o raw", "get k"].map(|line| cluster.run(line).stdout),
        ["no expiry\n", "-1", "v\n"]
    );
    cluster.run("expire k 1ms");
    cluster.await_that("the value expires", || cluster.attempt("ttl k").code == 1);
}

#[test]
fn a_scan_at_its_limit_names_all_and_export_and_only_a_terminal_has_a_limit_by_default() {
    let cluster = Cluster::start(&one_node());
    assert_eq!(cluster.run("scan -o json").json()["entries"], Value::Array(Vec::new()));
    cluster.run("bench --preset read --keys 1100 --duration 10ms --connections 4 --keep");
    let config = cluster.config();
    let args = ["scan", "--keys-only", "--config", config.to_str().unwrap()];
    crate::pty::Pty::run(cluster.folder(), &args, &[]).wait_for("1000 listed");
    assert_eq!(cluster.run("scan --keys-only").stdout.lines().count(), 1100);
    let limited = cluster.run("scan --keys-only --limit 1000");
    assert_eq!(limited.stdout.lines().count(), 1000);
    assert!(
        limited.stderr.contains("--all") && limited.stderr.contains("kvctl export"),
        "{}",
        limited.stderr
    );
    let all = cluster.run("scan --all -o json");
    assert_eq!((all.json()["entries"].as_array().unwrap().len(), all.stderr.as_str()), (1100, ""));
}
