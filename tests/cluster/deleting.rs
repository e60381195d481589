//! Deleting the keys with a prefix, with `kvctl` and over HTTP.

use std::process::{Command, Stdio};

use quorate_test_support::binary;
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_test_support::connection::Connection;
use quorate_test_support::http::request;
use serde_json::Value;

const HTTP: u16 = 7380;

fn start(spec: &Spec) -> Cluster {
    let mut cluster = Cluster::prepare(spec);
    let listener = format!("id = \"n1\"\nhttp_addr = \"{}\"\n", cluster.at(HTTP));
    cluster.edit_config(|text| text.replace("id = \"n1\"\n", &listener));
    // A scan of all partitions can take long on a busy machine.
    cluster.edit_config(|text| text + "[limits]\nrequest_deadline = \"30s\"\n");
    cluster.start_all();
    cluster.await_members(&(1..=spec.nodes).collect::<Vec<_>>());
    cluster
}

/// Writes `count` keys that begin with `prefix`.
fn write(cluster: &Cluster, keyspace: &str, prefix: &str, count: usize) {
    let line = |i| format!("{{\"op\":\"put\",\"key\":\"{prefix}{i}\",\"value\":\"v\"}}\n");
    let lines: Vec<String> = (0..count).map(line).collect();
    let batch = format!("POST /api/v1/batch?keyspace={keyspace}");
    let (_, answer) =
        Connection::to(&cluster.at(HTTP), None).http(&batch, "", &lines.concat()).expect("an answer");
    assert_eq!(answer.matches("\"status\":201").count(), count, "{answer}");
}

/// The number of keys that a scan with these flags finds.
fn keys(cluster: &Cluster, flags: &str) -> u64 {
    cluster.run(&format!("scan --all --keys-only --timeout 30s {flags}")).stdout.lines().count() as u64
}

/// Follows the cursors, and returns the sums of `matched` and `deleted`.
fn over_http(cluster: &Cluster, query: &str) -> [u64; 2] {
    let (mut sums, mut cursor) = ([0, 0], String::new());
    loop {
        let (status, answer) =
            request(&cluster.at(HTTP), &format!("POST /api/v1/delete-prefix?{query}{cursor}"));
        assert_eq!(status, 200, "{answer}");
        sums = [sums[0] + number(&answer, "matched"), sums[1] + number(&answer, "deleted")];
        let Some(next) = answer["next"].as_str() else { return sums };
        cursor = format!("&cursor={next}");
    }
}

fn number(answer: &Value, name: &str) -> u64 {
    answer[name].as_u64().unwrap_or_else(|| panic!("no {name} in {answer}"))
}

#[test]
fn exactly_the_keys_with_the_prefix_are_deleted_in_every_kind_of_keyspace() {
    let more = "[[keyspace]]\nname = \"cache\"\nn = 1\ncache_bytes_max = \"8MiB\"\n\
                [[keyspace]]\nname = \"serial\"\nn = 1\nserial = true\n\
                [[keyspace]]\nname = \"siblings\"\nn = 1\nconflict = \"siblings\"\n";
    let cluster = start(&Spec { nodes: 1, n: 1, shards: 2, more, ..Spec::default() });
    for name in ["default", "cache", "serial", "siblings"] {
        // The second write of a key makes a sibling.
        for (prefix, count) in [("a:", 20), ("a:", 20), ("b:", 10), ("a", 3)] {
            write(&cluster, name, prefix, count);
        }
        let counted = cluster.run(&format!("del --prefix a: -k {name} --dry-run --timeout 30s")).stdout;
        assert_eq!(counted, format!("20 keys with the prefix \"a:\" in keyspace {name} would be deleted\n"));
        assert_eq!(
            cluster.run(&format!("del --prefix a: -k {name} --yes --timeout 30s -o json")).json()["deleted"],
            20
        );
        assert_eq!(over_http(&cluster, &format!("keyspace={name}&prefix=b:&dry-run=true")), [10, 0]);
        assert_eq!(over_http(&cluster, &format!("keyspace={name}&prefix=b:&confirm=b:")), [10, 10]);
        assert_eq!(keys(&cluster, &format!("-k {name}")), 3, "{name}");
    }

    for line in [
        "del --prefix= --yes",
        "del --prefix a",
        "del a0 --dry-run",
        "del a0 --prefix a --yes",
        "del --prefix a --yes --rate 0",
    ] {
        assert_eq!(cluster.attempt(line).code, 2, "{line}");
    }
    for query in ["", "prefix=&confirm=", "prefix=a", "prefix=a&confirm=true", "prefix=a&confirm=a&rate=0"] {
        assert_eq!(
            request(&cluster.at(HTTP), &format!("POST /api/v1/delete-prefix?{query}")).0,
            400,
            "{query}"
        );
    }
    assert_eq!(keys(&cluster, "-k default"), 3);
}

#[all_tests::only("long")]
#[test]
fn an_interrupted_or_failed_deletion_says_how_many_keys_it_has_deleted_and_can_be_run_again() {
    const KEYS: u64 = 1_000;
    let mut cluster = start(&Spec { nodes: 2, n: 2, read: "one", write: "all", ..Spec::default() });
    write(&cluster, "default", "a:", KEYS as usize);
    let mut left = KEYS;
    for (code, stops_node) in [(130, false), (8, true)] {
        let mut kvctl = Command::new(binary("kvctl"));
        kvctl.args(["--endpoints", &cluster.addr(1)]).stdout(Stdio::piped()).stderr(Stdio::piped());
        let kvctl = kvctl
            .args(
                "del --prefix a: --yes --rate 10 --no-retry --coordinator n1 --timeout 30s -o json"
                    .split(' '),
            )
            .spawn()
            .unwrap();
        cluster.await_that("it has begun", || keys(&cluster, "-r all") < left);
        if stops_node {
            cluster.kill(2);
        } else {
            assert!(Command::new("kill").args(["-INT", &kvctl.id().to_string()]).status().unwrap().success());
        }
        let ended = kvctl.wait_with_output().unwrap();
        let answer: Value = serde_json::from_slice(&ended.stdout).unwrap();
        assert_eq!(ended.status.code(), Some(code), "{answer}");
        let (deleted, unknown) = (number(&answer, "deleted"), number(&answer, "unknown"));
        let now = keys(&cluster, "--coordinator n1");
        assert!((deleted..=deleted + unknown).contains(&(left - now)), "{left} to {now}: {answer}");
        left = now;
    }

    cluster.await_peers_up(1, 0);
    let (status, answer) = request(&cluster.at(HTTP), "POST /api/v1/delete-prefix?prefix=a:&confirm=a:");
    assert_eq!((status, number(&answer, "deleted"), number(&answer, "unknown")), (503, 0, 0), "{answer}");
    assert_eq!(cluster.run("del --prefix a: --yes -w one --timeout 30s -o json").json()["deleted"], left);
    assert_eq!(keys(&cluster, "-r one"), 0);
}
