//! `kvctl` and HTTP with serial keyspaces, on real processes. Pages are tiny, so that a few elements make a large collection.

use std::sync::atomic::{AtomicBool, Ordering};

use quorate_backup::bulk::Transactions;
use quorate_client::{Options, ScanOptions};
use quorate_commands::instruction;
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_test_support::connection::Connection;
use quorate_test_support::http::request;
use serde_json::{Value, json};

mod large_runs;

const TINY_PAGES: &str =
    "[limits]\nserial_page_bytes = \"64B\"\nscript_time_max = \"5s\"\nrequest_deadline = \"30s\"\n";

fn prepare(nodes: usize, more: &'static str) -> Cluster {
    let cluster =
        Cluster::prepare(&Spec { nodes, n: nodes, keyspace: "serial = true", more, ..Spec::default() });
    let listeners =
        format!("id = \"n1\"\nresp_addr = \"{}\"\nhttp_addr = \"{}\"\n", cluster.at(7379), cluster.at(7380));
    cluster.edit_config(|text| text.replace("id = \"n1\"\n", &listeners));
    cluster
}

fn start(nodes: usize) -> Cluster {
    let mut cluster = prepare(nodes, TINY_PAGES);
    cluster.start_all();
    cluster.await_members(&(1..=nodes).collect::<Vec<_>>());
    cluster
}

fn redis(cluster: &Cluster, commands: &[&str]) {
    let mut connection = Connection::to(&cluster.at(7379), None);
    for command in commands {
        let reply = connection.redis(command).expect("a reply");
        assert!(!reply.starts_with('-'), "{command}: {reply}");
    }
}

#[track_caller]
fn assert_fails(cluster: &Cluster, line: &str, code: i32, text: &str) {
    let ran = cluster.attempt(line);
    assert!(ran.code == code && ran.stderr.contains(text), "{line}: {ran:?}");
}

fn numbers(count: usize) -> String {
    (0..count).map(|number| format!("{number:03}")).collect::<Vec<_>>().join(" ")
}

#[test]
fn large_collections_and_streams_are_listed_by_their_heads_and_read_in_ranges() {
    let cluster = start(1);
    let [list, hash] = ["RPUSH list", "HSET hash"].map(|command| format!("{command} {}", numbers(200)));
    redis(
        &cluster,
        &[&list, &hash, "PEXPIREAT hash 4102444800000", "XADD log 1-1 a b", "XADD log 2-1 c d", "SET text t"],
    );

    let mut listed: Vec<String> = cluster.run("scan -o raw").stdout.lines().map(str::to_owned).collect();
    listed.sort();
    assert_eq!(
        listed,
        ["t", r#"{"type":"hash","length":100}"#, r#"{"type":"list","length":200}"#, r#"{"type":"stream"}"#]
    );
    let http = |line: &str| request(&cluster.at(7380), &format!("GET /api/v1/{line}"));
    assert_eq!(http("scan?prefix=hash").1["expires_at_ms"], 4_102_444_800_000_u64);

    for (flags, elements) in [
        ("list --offset 198", json!(["198", "199"])),
        ("hash --from 010 --to 014 --reverse --limit 2", json!([["014", "015"], ["012", "013"]])),
        ("log --from (1-1", json!([["2-1", "c", "d"]])),
        ("list --offset 200", json!([])),
    ] {
        assert_eq!(
            cluster.run(&format!("get {flags} -o json")).json()["value"]["elements"],
            elements,
            "{flags}"
        );
    }
    assert_eq!(
        http("range?key=log&limit=1"),
        (200, json!({ "type": "stream", "length": 2, "elements": [["1-1", "a", "b"]] }))
    );
    assert_eq!(
        ["range?key=none", "range?key=text", "range?key=list&from=a", "store/log"].map(|line| http(line).0),
        [404, 400, 400, 501]
    );
    assert!(http("store/log").1["detail"].as_str().is_some_and(|detail| detail.contains("/api/v1/range")));
    assert_fails(&cluster, "get log", 2, "--limit");
}

/// The records of `key` as a stream in parts of these rows.
fn stream_lines(key: &str, parts: &[Value]) -> String {
    let line = |(part, rows): (usize, &Value)| {
        let value =
            json!({ "part": part, "last": part + 1 == parts.len(), "type": "stream", "elements": rows });
        format!(
            "{}\n",
            json!({ "key": key, "value": value, "encoding": "collection", "expires_at_ms": 4_102_444_800_000_u64 })
        )
    };
    parts.iter().enumerate().map(line).collect()
}

#[test]
fn a_stream_is_imported_whole_or_not_at_all_and_exported_with_its_groups() {
    let cluster = start(1);
    let entries = json!([["1-1", "a", "b"], ["2-1", "c", { "base64": "/w==" }]]);
    let groups = json!([["state", "3-0", "5", "1-5"], ["group", "g", "2-1", "2"], ["consumer", "g", "c"]]);
    let pending = json!([["pending", "g", "c", "2-1", "1700000000000", "4"]]);
    let parts = [entries.clone(), groups, pending];
    let cut = stream_lines("cut", &parts).lines().next().expect("a line").to_owned() + "\n";
    let disordered =
        stream_lines("disordered", &[entries.clone(), entries.clone(), json!([["9-1", "a", "b"]])]);
    cluster.write("in.jsonl", &(cut + &stream_lines("log", &parts) + &disordered));
    let ran = cluster.attempt("import @in.jsonl --rejects @rejects");
    assert_eq!((ran.code, &*ran.stdout), (8, "1 record imported, 2 rejected\n"), "{ran:?}");
    assert_eq!(cluster.run("scan --keys-only").stdout, "log\n");
    assert_eq!(
        cluster.attempt("import @in.jsonl --if-absent --rejects @rejects").stdout,
        "0 records imported, 1 existed already, 2 rejected\n"
    );

    let exported = cluster.run("export -").stdout;
    let mut lines: Vec<Value> = exported.lines().map(|line| line.parse().expect("JSON")).collect();
    // The time of a delivery is computed from its age, by another clock.
    let delivered = &mut lines[2]["value"]["elements"][0][4];
    assert!(delivered.as_str().is_some_and(|ms| ms.starts_with("17000000")), "{delivered}");
    *delivered = json!("1700000000000");
    assert_eq!(
        lines,
        stream_lines("log", &parts)
            .lines()
            .map(|line| line.parse::<Value>().expect("JSON"))
            .collect::<Vec<_>>()
    );

    cluster.run("keyspace create plain -n 1");
    assert_fails(
        &cluster,
        "import @in.jsonl -k plain --rejects @rejects",
        8,
        "a serial keyspace takes streams",
    );
    assert_fails(&cluster, "get log -k plain --limit 1", 2, "needs a serial keyspace");
}

#[all_tests::only("long")]
#[test]
fn a_backup_under_load_has_only_whole_transactions_and_is_restored_with_its_pages() {
    let (cluster, is_done) = (start(3), AtomicBool::new(false));
    redis(&cluster, &["SET flushed 1", "FLUSHDB", &format!("RPUSH list {}", numbers(200)), "SET count 200"]);
    let addr = cluster.at(7379);
    let backup = std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut writer = Connection::to(&addr, None);
            while !is_done.load(Ordering::Relaxed) {
                let push = "EVAL \"redis.call('SET', 'count', redis.call('RPUSH', 'list', 'x'))\" 0";
                assert_eq!(writer.redis(push).expect("a reply"), "$-1");
            }
        });
        let ran = cluster.attempt("backup --to @backup");
        is_done.store(true, Ordering::Relaxed);
        ran
    });
    assert_eq!(backup.code, 0, "{backup:?}");
    let dump = cluster.run("snapshot dump --from @backup").stdout;
    assert_eq!(dump.lines().filter(|line| !line.contains("\"last\":false")).count(), 2);
    let restore = "restore --from @backup --into test --replace";
    assert_fails(&cluster, "restore --from @backup --into test", 2, "--replace overwrites");

    redis(&cluster, &["DEL list count"]);
    assert!(cluster.run(restore).stdout.contains("2 keys written"));
    let list =
        cluster.run("get list -o json").json()["value"]["elements"].as_array().expect("elements").clone();
    assert_eq!((format!("{}\n", list.len()), &list[199]), (cluster.run("get count").stdout, &json!("199")));

    cluster.run("keyspace create other");
    cluster.run("keyspace drop default --yes");
    cluster.run("keyspace create default");
    assert_fails(&cluster, restore, 2, "only a serial keyspace can hold");
}

#[test]
fn commands_over_the_native_port_need_the_permissions_of_their_user() {
    let mut cluster = prepare(1, "[auth]\nusers_file = \"users.toml\"\n");
    for user in ["admin --read * --write * --operate", "reader --read *", "nobody --observe"] {
        cluster.add_user(user);
    }
    cluster.spawn(1);
    let by = |user: &str, line: &str| format!("{line} --user {user} --secret-file @{user}.secret");
    cluster.write("in.jsonl", &stream_lines("log", &[json!([["1-1", "a", "b"]])]));
    cluster.await_that("it is imported", || cluster.attempt(&by("admin", "import @in.jsonl")).code == 0);
    cluster.run(&by("reader", "get log --limit 1"));
    assert_fails(&cluster, &by("nobody", "get log --limit 1"), 2, "read in keyspace default");
    assert_fails(&cluster, &by("nobody", "snapshot create s"), 2, "can't pause");
    cluster.run(&by("admin", "snapshot create s"));
}

#[all_tests::only("long")]
#[test]
fn pipelines_that_exceed_the_queue_of_a_keyspace_together_wait_and_none_is_refused() {
    let cluster = start(1);
    let command = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$7000\r\n{}\r\n", "v".repeat(7_000));
    // One commit lets all pipelines begin.
    let (pipeline, addr) = (format!("BLPOP gate 0\r\n{}", command.repeat(500)), cluster.at(7379));
    std::thread::scope(|scope| {
        for _ in 0..40 {
            scope.spawn(|| {
                let mut connection = Connection::to(&addr, None);
                connection.send(pipeline.as_bytes()).expect("sent");
                while connection.line().expect("a reply") != "open" {}
                (0..500).for_each(|_| assert_eq!(connection.line().expect("a reply"), "+OK"));
            });
        }
        let mut control = Connection::to(&addr, None);
        cluster.await_that("all clients are blocked", || {
            control.redis("INFO clients").expect("a reply").contains("blocked_clients:40")
        });
        redis(&cluster, &[&format!("RPUSH gate{}", " open".repeat(40))]);
    });
}

#[all_tests::only("long")]
#[test]
fn a_request_that_meets_a_missing_page_degrades_the_cluster_and_one_that_reads_cold_pages_does_not() {
    let mut cluster = start(1);
    redis(&cluster, &[&format!("RPUSH list {}", numbers(200))]);
    let client = cluster.client_of(&[1]).expect("connected");
    let head = cluster.block_on(async {
        let mut scan = client.scan(ScanOptions::default(), &Options::default());
        loop {
            if let Some((_, record)) = scan.next().await.unwrap().unwrap().entries.pop() {
                break record.value.unwrap();
            }
        }
    });
    assert_eq!(cluster.terminate(1), Some(0));
    cluster.spawn(1);
    redis(&cluster, &["LRANGE list 0 -1"]);
    assert_eq!(cluster.counter(1, "serial_pages_missing"), Some(0));

    // The head returns without its pages.
    redis(&cluster, &["FLUSHDB"]);
    let restore = Transactions::new(&cluster.client_of(&[1]).expect("connected"), None, Options::default());
    cluster.block_on(restore.run(&[instruction([b"KV.LOAD", &b"list"[..], &head, b"0"])])).unwrap();
    let reply = Connection::to(&cluster.at(7379), None).redis("LRANGE list 0 -1").unwrap();
    assert!(reply.starts_with("-ERR a page of the key 'list' is missing"), "{reply}");
    cluster.await_eq(|| cluster.counter(1, "serial_pages_missing"), &Some(1));
    let status = cluster.attempt("status --exit-code");
    assert!(
        status.code == 9 && status.stdout.contains("n1 can't read a collection in keyspace default"),
        "{status:?}"
    );
}
