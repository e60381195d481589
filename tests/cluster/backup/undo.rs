//! Restores of some keys beside newer ones, and dry runs that agree with the real ones.

use std::collections::BTreeMap;

use quorate_test_support::cluster::{Cluster, Spec};
use serde_json::{Value, json};

use super::incomplete::{MARKED, damage};
use super::{one, run};

/// The line of an export that has a whole collection or stream.
fn collection(key: &str, kind: &str, elements: &Value) -> String {
    let value = json!({ "part": 0, "last": true, "type": kind, "elements": elements });
    format!(
        "{}\n",
        json!({ "key": key, "value": value, "encoding": "collection", "expires_at_ms": 4_102_444_800_000_u64 })
    )
}

/// A serial keyspace with five large values whose keys begin with `q:` and the strings `q:text` and `other`, and its backup.
fn backed_up() -> Cluster {
    let cluster = Cluster::start(&Spec { keyspace: "serial = true", ..one() });
    cluster.await_members(&[1]);
    let member = |i| format!("{i:0100}");
    let pairs: Value = (0..150).map(|i| json!([member(i), i.to_string()])).collect();
    let stream = json!([
        ["1-1", "a", "b"],
        ["state", "3-0", "5", "1-0"],
        ["group", "g", "1-1", "1"],
        ["consumer", "g", "c"],
        ["pending", "g", "c", "1-1", "1700000000000", "4"]
    ]);
    let lines = [
        collection(
            "q:list",
            "list",
            &(0..2_100).map(|i| format!("job-{i}")).chain([MARKED[0].to_owned()]).collect(),
        ),
        collection("q:set", "set", &(0..150).map(member).collect()),
        collection("q:hash", "hash", &pairs),
        collection("q:zset", "zset", &pairs),
        collection("q:stream", "stream", &stream),
        format!(
            "{}\n{}\n",
            json!({ "key": "q:text", "value": "t".repeat(30_000) }),
            json!({ "key": "other", "value": "old" })
        ),
    ];
    cluster.write("in.jsonl", &lines.concat());
    run(&cluster, "import @/in.jsonl --timeout 30s", 0, "7 records imported");
    run(&cluster, "backup --to @/b", 0, "");
    cluster
}

/// The values and expiries of the keys that begin with `q:` in a backup.
fn queues(cluster: &Cluster, flags: &str) -> BTreeMap<String, Vec<[Value; 2]>> {
    let mut keys = BTreeMap::<_, Vec<_>>::new();
    for line in run(cluster, &format!("snapshot dump --prefix q: {flags}"), 0, "").stdout.lines() {
        let line: Value = line.parse().expect("JSON");
        let key = line["key"]["utf8"].as_str().expect("text").to_owned();
        keys.entry(key).or_default().push([line["value"].clone(), line["expires_at"].clone()]);
    }
    keys
}

#[all_tests::only("long")]
#[test]
fn deleted_keys_of_every_type_come_back_and_newer_keys_stay() {
    let cluster = backed_up();
    let restore = |flags: &str, code, text| {
        run(&cluster, &format!("restore --from @/b --into test {flags}"), code, text)
    };
    run(&cluster, "put other new", 0, "");
    restore("--prefix q:", 2, "has keys with that prefix");
    restore("--prefix none", 0, "has no key with that prefix");
    run(&cluster, "del --prefix q: --yes", 0, "");
    restore("--prefix q:s", 0, "2 keys written");
    run(&cluster, "put q:list newer", 0, "");
    restore("--if-absent", 0, "3 keys written into cluster test, 4 existed already");
    run(&cluster, "get q:list", 0, "newer");
    restore("--prefix q:l --replace", 0, "1 key written");
    restore("--as whole", 0, "7 keys written");
    run(&cluster, "get other", 0, "new");
    run(&cluster, "get other -k whole", 0, "old");
    run(&cluster, "keyspace create dumped -n 1 --serial", 0, "");
    cluster.write("dump.jsonl", &run(&cluster, "snapshot dump --from @/b", 0, "").stdout);
    run(&cluster, "import @/dump.jsonl -k dumped --timeout 30s", 0, "7 records imported");

    run(&cluster, "snapshot create after", 0, "");
    let before = queues(&cluster, "--from @/b");
    assert_eq!((before.len(), &before["q:list"][1][0]["elements"][99]), (6, &json!("job-2099")));
    assert_eq!(
        before["q:stream"][2][0]["elements"],
        json!([["pending", "g", "c", "1-1", "1700000000000", "4"]])
    );
    for keyspace in ["default", "whole", "dumped"] {
        assert!(queues(&cluster, &format!("after -k {keyspace}")) == before, "{keyspace}");
    }

    damage(&cluster.file("b/node-n1"), MARKED[0]);
    run(&cluster, "snapshot dump --from @/b", 12, "default/q:list");
    restore("--as rest --dry-run", 12, "default/q:list");
    restore("--as rest --partial", 8, "default/q:list");
    run(&cluster, "get q:list -k rest", 1, "");
}

#[test]
fn a_conversion_names_values_that_it_cannot_change_and_its_backup_is_restored() {
    let cluster = Cluster::start(&Spec { more: "[limits]\nvalue_bytes_max = \"32KiB\"\n", ..one() });
    cluster.await_members(&[1]);
    run(&cluster, &format!("put q:text {}", "t".repeat(30_000)), 0, "");
    run(&cluster, "put q:small v", 0, "");
    for flag in [" --dry-run", ""] {
        let named = "key q:text: it exceeds serial_write_bytes_max = 24576";
        let output = run(&cluster, &format!("keyspace alter default --serial{flag}"), 0, named);
        assert!(!output.stdout.contains("q:small"));
    }
    cluster.write("in.jsonl", &collection("q:stream", "stream", &json!([["1-1", "a", "b"]])));
    run(&cluster, "import @/in.jsonl", 0, "");
    run(&cluster, "backup --to @/b", 0, "");
    run(&cluster, "restore --from @/b --into test --as copy", 0, "3 keys written");
    run(&cluster, "backup --to @/b", 0, "");
    assert_eq!(queues(&cluster, "--from @/b -k copy"), queues(&cluster, "--from @/b -k default"));
}

#[all_tests::only("long")]
#[test]
fn a_dry_run_ends_as_the_real_run_does_and_both_name_the_key() {
    let source = backed_up();
    let more = "[limits]\nvalue_bytes_max = \"32KiB\"\n";
    let mut target = Cluster::start(&Spec { nodes: 2, n: 2, more, ..Spec::default() });
    target.await_members(&[1, 2]);
    let both = |target: &Cluster, line: &str, code, text: &str| {
        run(target, &format!("{line} --dry-run"), code, text);
        run(target, line, code, text).stdout
    };
    let restore = format!("restore --from {} --into test", source.file("b").display());
    both(&target, &restore, 2, "default/q:stream (only a serial keyspace can hold");
    let fewer = "keyspace jobs gets n = 1, fewer copies than default with n = 2";
    assert!(both(&target, &format!("{restore} --as jobs"), 0, fewer).contains("7 keys written"));
    // A keyspace that is serial already can't take the string.
    run(&target, "keyspace create other --serial -n 1", 0, "");
    let unfit = "1 key: default/q:text (it exceeds serial_write_bytes_max";
    both(&target, &format!("{restore} --as other"), 2, unfit);
    assert!(both(&target, &format!("{restore} --as other --partial"), 8, unfit).contains("6 keys written"));
    // Without that key it is copied as a whole, in batches that fit the limit.
    run(&source, "del q:text", 0, "");
    run(&source, "backup --to @/b", 0, "");
    assert!(both(&target, &format!("{restore} --as whole"), 0, "").contains("6 keys written"));
    both(&source, "restore --from @/b --replace", 2, "a node is running");

    let faulty = [
        collection("disordered", "stream", &json!([["2-1", "a", "b"], ["1-1", "a", "b"]])),
        collection("huge", "list", &json!(["e".repeat(30_000)])),
    ];
    target.write("in.jsonl", &(source.text("in.jsonl") + &faulty.concat()));
    both(&target, "import @/in.jsonl -k jobs --rejects @/rejects --timeout 30s", 8, ", 3 rejected");

    target.kill(2);
    target.await_peers_up(1, 0);
    target.write("in.jsonl", r#"{"key":"k","value":"v"}"#);
    // The real runs would wait half a minute for the node.
    for line in ["import @/in.jsonl", "import @/in.jsonl -w all", &format!("{restore} --as new")] {
        run(&target, &format!("{line} --dry-run"), 4, "nothing was written");
    }
    both(&target, "import @/in.jsonl -w one", 0, "1 record");
}

/// <https://github.com/etcd-io/etcd/issues/13328>, <https://github.com/scylladb/scylladb/issues/20760>
#[all_tests::only("long")]
#[test]
fn a_snapshot_is_read_from_all_nodes_and_every_reader_says_what_it_lacks() {
    let mut cluster = Cluster::with_keys(&Spec::default());
    cluster.await_members(&[1, 2, 3, 4]);
    run(&cluster, "snapshot create all", 0, "");
    run(&cluster, "snapshot create half --node n1,n2", 0, "");
    run(&cluster, "truncate default --yes", 0, "");

    let of_one = format!("--from {}/snapshots/all", cluster.data_dir(1).display());
    for (reader, code) in [
        (format!("restore {of_one} --into test --dry-run"), 8),
        (format!("snapshot dump {of_one}"), 8),
        ("snapshot dump all --node n1".to_owned(), 0),
    ] {
        let warned = run(&cluster, &reader, code, "keyspace default lacks 1,024 partitions");
        assert!(warned.stderr.contains("restore --snapshot"), "{warned:?}");
    }
    assert_eq!(run(&cluster, "snapshot dump all", 0, "").stderr, "");
    run(&cluster, "restore --snapshot none --into test", 2, "no snapshot none");
    run(&cluster, "restore --snapshot all", 2, "--into");
    run(&cluster, "restore --snapshot half --into test", 4, "may lack acknowledged writes");
    run(
        &cluster,
        "restore --snapshot half --into test --partial --as half",
        8,
        "left out: without the data of",
    );

    // https://github.com/elastic/elasticsearch/issues/9433
    std::fs::remove_file(super::largest_run(&cluster.data_dir(4).join("snapshots/all"))).unwrap();
    let rescued = run(&cluster, "restore --snapshot all --into test --as intact", 0, "100 keys written");
    assert!(rescued.stderr.contains("the intact copies are used"), "{rescued:?}");

    cluster.kill(4);
    run(&cluster, "restore --snapshot all --into test", 0, "100 keys written");
    cluster.start_all();
    cluster.assert_keys(1);
}

#[all_tests::only("long")]
#[test]
fn a_backup_right_after_a_crash_has_the_writes_that_were_only_in_the_log() {
    let mut cluster = Cluster::start(&Spec { more: "[checkpoint]\ncheckpoint_interval = \"1h\"\n", ..one() });
    cluster.await_members(&[1]);
    let import = |prefix: &str, keys: usize| {
        let line = |i| json!({ "key": format!("{prefix}{i}"), "value": "v" }).to_string();
        cluster.write("in.jsonl", &(0..keys).map(line).collect::<Vec<_>>().join("\n"));
        run(&cluster, "import @/in.jsonl --timeout 30s", 0, "records imported");
    };
    // A node with fewer keys loads them all before it serves.
    import("early", 51_000);
    run(&cluster, "snapshot create early", 0, "");
    import("q:", 200);
    cluster.kill(1);
    cluster.spawn(1);
    cluster.await_that("the backup succeeds", || cluster.attempt("backup --to @b").code == 0);
    assert_eq!(queues(&cluster, "--from @/b").len(), 200);
}
