//! Exit code 0 means all of the data: with several databases, more keys than a page, and writes meanwhile.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_test_support::cluster::{Cluster, Ran, Spec};
use quorate_test_support::connection::Connection;
use serde_json::Value;

const JOBS: usize = 50;

/// Nodes with a serial keyspace `default`, of which the first serves Redis clients; no process runs yet.
fn prepare(nodes: usize, more: &str) -> Cluster {
    let cluster = Cluster::prepare(&Spec { nodes, n: nodes, keyspace: "serial = true", ..Spec::default() });
    let listener = format!("id = \"n1\"\nresp_addr = \"{}\"\n", cluster.at(7379));
    let limits = "[limits]\nserial_page_bytes = \"64B\"\nrequest_deadline = \"30s\"\n";
    cluster.edit_config(|text| text.replace("id = \"n1\"\n", &listener) + limits + more);
    cluster
}

fn start(nodes: usize, more: &str) -> Cluster {
    let mut cluster = prepare(nodes, more);
    cluster.start_all();
    cluster.await_members(&(1..=nodes).collect::<Vec<_>>());
    cluster
}

/// The reply to the last of `commands`, which are separated by `; `.
fn redis(cluster: &Cluster, commands: &str) -> String {
    let mut connection = Connection::to(&cluster.at(7379), None);
    let replies = commands.split("; ").map(|command| connection.redis(command).expect("a reply"));
    replies.inspect(|reply| assert!(!reply.starts_with('-'), "{reply}")).last().expect("a command")
}

#[track_caller]
fn run(cluster: &Cluster, line: &str, code: i32, text: &str) -> Ran {
    let ran = cluster.attempt(&format!("{line} --timeout 30s"));
    assert!(ran.code == code && (ran.stdout.contains(text) || ran.stderr.contains(text)), "{line}: {ran:?}");
    ran
}

fn words(count: usize, word: impl Fn(usize) -> String) -> String {
    (0..count).map(word).collect::<Vec<_>>().join(" ")
}

#[test]
fn each_database_moves_to_its_own_keyspace_and_one_that_is_left_out_is_an_error() {
    let source = start(1, "");
    let target = start(1, "[resp]\ndatabases = [\"sessions\"]\n");
    run(&source, "keyspace create db2 -n 1 --wait", 0, "");
    redis(&source, "SET k zero; SELECT 1; SET k one; SELECT 2; SET k two; SELECT 3");
    let url = format!("redis://{}", source.at(7379));
    run(&target, &format!("import {url}"), 8, "database 1 is left out");
    run(&target, &format!("import {url}/1 --dry-run"), 0, "1 record checked");
    run(&target, "scan -k sessions", 2, "no keyspace");
    run(&target, &format!("import {url}/1"), 0, "1 record imported");
    run(&target, &format!("import {url}/99"), 2, "name it with -k");
    run(&target, &format!("import {url}/?db=1"), 2, "not a number");

    run(&source, "export @all.jsonl", 8, "keyspace db1 is left out");
    run(&source, "export @all.jsonl -k default", 0, "1 key exported");
    run(&source, "export @all.rdb", 0, "3 keys exported");
    run(&target, &format!("import {} --db 2", source.file("all.rdb").display()), 0, "1 record imported");
    let values = ["0", "1", "2"].map(|database| redis(&target, &format!("SELECT {database}; GET k")));
    assert_eq!(values, ["zero", "one", "two"]);

    run(&target, "export @back.rdb", 0, "3 keys exported");
    run(&target, "import @back.rdb --db 1 -k default", 0, "1 record imported");
    assert_eq!(redis(&target, "GET k"), "one");
}

/// Runs `test` while a client renames all jobs in each of its transactions.
fn while_jobs_move<T>(cluster: &Cluster, login: &str, test: impl FnOnce() -> T) -> T {
    redis(cluster, &format!("{login}; MSET {}", words(JOBS, |job| format!("job:{job}:a 1"))));
    let addr = cluster.at(7379);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut connection = Connection::to(&addr, None);
            let mut send = |command: &str| connection.redis(command).expect("a reply");
            send(login);
            for (from, to) in
                [('a', 'b'), ('b', 'a')].into_iter().cycle().take_while(|_| !is_done.load(Ordering::Relaxed))
            {
                let script = format!(
                    "for j=0,{} do redis.call('rename','job:'..j..':{from}','job:'..j..':{to}') end",
                    JOBS - 1
                );
                assert_eq!(send(&format!("EVAL \"{script}\" 0")), "$-1");
            }
        });
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(test));
        is_done.store(true, Ordering::Relaxed);
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

#[track_caller]
fn assert_one_moment(export: &Ran) {
    let lines = export.stdout.lines().map(|line| line.parse::<Value>().expect("JSON"));
    let ends: Vec<_> = lines.map(|line| line["key"].as_str().expect("text").chars().last()).collect();
    assert_eq!((ends.len(), BTreeSet::from_iter(ends).len()), (JOBS, 1), "{export:?}");
}

#[test]
fn a_busy_serial_keyspace_is_exported_at_one_moment_although_a_node_is_down() {
    let mut cluster = start(3, "");
    cluster.kill(3);
    cluster.await_peers_up(1, 1);
    assert_one_moment(&while_jobs_move(&cluster, "PING", || run(&cluster, "export -", 0, "")));
}

#[test]
fn without_the_permission_for_snapshots_only_the_export_of_a_quiet_keyspace_succeeds() {
    let mut cluster = prepare(1, "[auth]\nusers_file = \"users.toml\"\n");
    cluster.add_user("admin --read * --write * --operate");
    cluster.add_user("reader --read default");
    cluster.spawn(1);
    let login = format!("AUTH admin {}", cluster.secret("admin"));
    let by = |user: &str| format!("export - --user {user} --secret-file @{user}.secret");
    run(&cluster, &by("reader"), 0, "0 keys exported");
    while_jobs_move(&cluster, &login, || {
        cluster.await_that("a write meets the export", || {
            let ran = cluster.attempt(&by("reader"));
            if ran.code == 0 {
                assert_one_moment(&ran);
            }
            ran.code == 8 && ran.stderr.contains("may have changed while it was read")
        });
    });
    // The runner commits once more a moment after the last write, and an export can't tell that from a write.
    let quiet_export = || {
        let mut ran = None;
        cluster.await_that("an export without a commit", || {
            ran.insert(cluster.attempt(&by("reader"))).code == 0
        });
        ran.expect("it has run")
    };
    assert_one_moment(&quiet_export());

    // Snapshots give the same records as a scan.
    let elements = words(2_100, |number| number.to_string());
    redis(
        &cluster,
        &format!("{login}; RPUSH list {elements}; ZADD zset {elements}; EXPIRE list 9999; XADD log 1-1 a b"),
    );
    let scanned = quiet_export().stdout;
    let copied = run(&cluster, &by("admin"), 0, "53 keys").stdout;
    assert!(scanned.lines().collect::<BTreeSet<_>>() == copied.lines().collect());
}

#[test]
fn a_program_gets_all_keys_and_elements_or_an_error_unless_it_names_a_limit() {
    let cluster = start(1, "");
    redis(&cluster, &format!("MSET {}", words(2_100, |key| format!("k{key} v"))));
    let page = run(&cluster, "scan -o json --limit 1500", 0, "continue with --cursor");
    let rest =
        run(&cluster, &format!("scan --cursor {}", page.json()["cursor"].as_str().expect("text")), 0, "");
    assert_eq!(rest.stdout.lines().count(), 600);
    assert_eq!(run(&cluster, "scan", 0, "").stdout.lines().count(), 2_100);
    cluster.write("page.json", &page.stdout);
    run(&cluster, "import @page.json --dry-run", 8, "only a part of the keys");

    redis(&cluster, &format!("RPUSH list {}", words(101, |number| number.to_string())));
    run(&cluster, "get list --offset 0", 2, "more than 100 elements");
    run(&cluster, "get list --offset 1", 0, "\"100\"]");
    run(&cluster, "get list --limit 101", 0, "\"100\"]");
}
