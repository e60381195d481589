//! Counts, conversions, backups and the status beside the transactions of an ordinary keyspace.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;

use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::Connection;

use super::{Client, start};

const PATIENT: &str = "[limits]\nrequest_deadline = \"30s\"\n";
const KEYS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

/// Runs `test` after a client of n1 has begun to give all keys one value after the other. It stops when its connection fails.
fn while_writing(cluster: &mut Cluster, test: impl FnOnce(&mut Cluster)) {
    let (addr, written) = (cluster.listener(1, 7379), &AtomicU64::new(0));
    std::thread::scope(|scope| {
        let (_running, stopped) = mpsc::channel::<()>();
        scope.spawn(move || {
            let mut connection = Connection::to(&addr, None);
            for number in (0_u64..).take_while(|_| stopped.try_recv() == Err(mpsc::TryRecvError::Empty)) {
                let pairs = KEYS.map(|key| format!("{key} {number}")).join(" ");
                let Ok(reply) = connection.redis(&format!("MSET {pairs}")) else { return };
                written.fetch_add(u64::from(reply == "+OK"), Ordering::Relaxed);
            }
        });
        cluster.await_that("the keys are written", || written.load(Ordering::Relaxed) > 2);
        test(cluster);
    });
}

/// The keys of a dump, and its different values.
fn dumped(cluster: &Cluster, source: &str) -> (Vec<String>, BTreeSet<u64>) {
    let dump = cluster.attempt(&format!("snapshot dump {source}")).stdout;
    let rows: Vec<serde_json::Value> = dump.lines().map(|line| line.parse().expect("JSON")).collect();
    let text = |field: &serde_json::Value| field["utf8"].as_str().expect("text").to_owned();
    let mut keys: Vec<_> = rows.iter().map(|row| text(&row["key"])).collect();
    keys.sort();
    (keys, rows.iter().map(|row| text(&row["value"]).parse().expect("a number")).collect())
}

#[test]
fn a_commit_is_no_key_and_no_obstacle_to_a_conversion() {
    let cluster = start(1, PATIENT);
    cluster.await_members(&[1]);
    let mut client = Client::at(&cluster, 1);
    client.check(
        "MSET a 1 b 2 c 3 d 4; DBSIZE; DEL b c d; DBSIZE; KEYS *; RANDOMKEY",
        "+OK; :4; :3; :1; *[a]; a",
    );
    let info = client.0.redis("INFO keyspace").unwrap();
    assert!(info.contains("keys=1,expires=0"), "{info}");
    client.check("MSET a 1 b 2 c 3 d 4", "+OK");
    cluster.run("keyspace alter default --serial --wait");
    client.check("DEL b c d; KEYS *; DBSIZE", ":3; *[a]; :1");
}

#[test]
fn backups_and_the_snapshots_before_a_flush_have_all_writes_of_a_transaction_or_none() {
    let mut cluster = start(3, PATIENT);
    cluster.await_members(&[1, 2, 3]);
    while_writing(&mut cluster, |cluster| {
        for _ in 0..3 {
            cluster.await_that("a backup has no warning", || {
                cluster.run("backup --to @backup").stderr.is_empty()
            });
            let (keys, values) = dumped(cluster, "--from @backup");
            assert_eq!((keys, values.len()), (KEYS.map(str::to_owned).to_vec(), 1), "{values:?}");
        }
        Client::at(cluster, 2).check("FLUSHDB", "+OK");
    });
    cluster.run("undelete default --as before --timeout 1m");
    let values: BTreeSet<_> =
        KEYS.iter().map(|key| cluster.run(&format!("get {key} -k before")).stdout).collect();
    assert_eq!(values.len(), 1, "{values:?}");
}

#[all_tests::only("long")]
#[test]
fn a_transaction_that_stays_is_reported_and_ends_when_the_other_nodes_are_back() {
    let mut cluster = start(3, "");
    cluster.await_members(&[1, 2, 3]);
    let has_intent = |cluster: &Cluster, key: &str| {
        cluster.explain(1, key).replicas.iter().any(|it| it.copy.is_in_transaction())
    };
    let key = loop {
        while_writing(&mut cluster, Cluster::kill_all);
        cluster.spawn(1);
        cluster.await_eq(|| cluster.attempt("get a -c one").code, &0);
        match KEYS.into_iter().find(|key| has_intent(&cluster, key)) {
            Some(key) => break key,
            None => cluster.start_all(),
        }
    };
    cluster.await_that("the status says it", || {
        cluster.attempt("status").stdout.contains("in transactions that can't be finished")
    });
    cluster.await_log(1, "keys are in transactions that can't be finished");
    assert!(cluster.run(&format!("explain {key}")).stdout.contains("the key is in a transaction"));
    let created = cluster.run("snapshot create stuck --node n1");
    assert!(created.stderr.contains("transactions were unfinished"), "{created:?}");
    assert_eq!(dumped(&cluster, "stuck --node n1").0, KEYS);

    cluster.start_all();
    cluster.await_that("no key has an intent", || !KEYS.iter().any(|key| has_intent(&cluster, key)));
    cluster.await_eq(|| cluster.counter(1, "intents_stuck"), &Some(0));
    let values: BTreeSet<_> = KEYS.iter().map(|key| cluster.run(&format!("get {key}")).stdout).collect();
    assert_eq!(values.len(), 1, "{values:?}");
}
