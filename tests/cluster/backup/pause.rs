//! Backups under a running queue, and with nodes that are down. The simulator's `pauses` test how long clients wait.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_client::{Client, ClientConfig, Options};
use quorate_test_support::cluster::{Cluster, Spec, node_id};
use serde_json::json;

use super::{dump, run, three};

/// Ends the writer, also if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs `test` while a client of n2 writes rising numbers to `count`. `test` can read the last that was acknowledged.
fn under_load(cluster: &Cluster, test: impl FnOnce(&AtomicU64)) {
    let (is_done, count) = (AtomicBool::new(false), AtomicU64::new(0));
    let (config, options) =
        (ClientConfig::new(&[cluster.addr(2)]), Options::default().coordinator(node_id(2)));
    std::thread::scope(|scope| {
        let _stop = Stop(&is_done);
        scope.spawn(|| {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            let client = runtime.block_on(Client::connect(config)).expect("n2 is up");
            for number in (1_u64..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                if runtime.block_on(client.put("count", number.to_string(), &options)).is_ok() {
                    count.store(number, Ordering::Relaxed);
                }
            }
        });
        cluster.await_that("it writes", || count.load(Ordering::Relaxed) > 0);
        test(&count);
    });
}

/// How many snapshots n1 has taken. Only an attempt after the first can have a pause.
fn snapshots(cluster: &Cluster, marker: &str) -> usize {
    run(cluster, &format!("snapshot create {marker} --node n1 --no-pause"), 0, "");
    cluster.await_log(1, marker);
    let log = std::fs::read_to_string(cluster.log(1)).expect("a log");
    assert!(!log.contains("can't delete a temporary snapshot"), "{log}");
    log.lines().filter(|line| line.contains("snapshot created") && line.contains(".backup-")).count()
}

/// <https://github.com/scylladb/scylla-manager/issues/1551>
#[all_tests::only("long")]
#[test]
fn a_backup_pauses_the_clients_of_skipped_nodes_too_and_only_once_it_can_succeed() {
    let mut cluster = Cluster::start(&Spec { keyspace: "serial = true", ..three() });
    cluster.await_members(&[1, 2, 3]);
    let back_up = |cluster: &Cluster, count: &AtomicU64, flags: &str| {
        let acknowledged = count.load(Ordering::Relaxed);
        let answer = run(cluster, &format!("backup --to @/b -o json {flags}"), 0, "").json();
        let copied =
            dump(cluster, "--from @/b")["count"]["value"]["utf8"].as_str().and_then(|it| it.parse().ok());
        assert!(copied >= Some(acknowledged), "{copied:?} is below {acknowledged}");
        answer
    };
    under_load(&cluster, |count| assert_eq!(back_up(&cluster, count, "--skip n2")["skipped"], json!(["n2"])));

    cluster.kill(3);
    under_load(&cluster, |count| {
        let answer = back_up(&cluster, count, "--skip-down");
        assert_eq!(answer["skipped"], json!(["n3"]));
        assert!(
            answer["warnings"].to_string().contains("has every write that was acknowledged at QUORUM"),
            "{answer}"
        );

        let before = snapshots(&cluster, "before-refusals");
        let refused = run(&cluster, "backup --to @/b", 4, "--skip-down");
        assert!(refused.stderr.starts_with("error: n3: "), "{refused:?}");
        run(&cluster, "backup --to @/b --skip-down --skip n2", 4, "may lack writes at QUORUM");
        assert_eq!(snapshots(&cluster, "after-refusals"), before + 1);
    });
}

#[all_tests::only("long")]
#[test]
fn a_backup_leaves_out_no_node_whose_writes_another_has_lost_with_its_disk() {
    let mut cluster = Cluster::with_keys(&three());
    cluster.await_members(&[1, 2, 3]);
    cluster.kill(3);
    run(&cluster, "backup --to @/b --skip-down", 0, "left out 1 node");
    cluster.destroy(2);
    run(&cluster, "backup --to @/b --skip-down", 4, "may lack writes at QUORUM");
    cluster.spawn(2);
    cluster.await_that("n2 takes snapshots", || cluster.attempt("snapshot create s --skip n3").code == 0);
    let refused = run(&cluster, "backup --to @/b --skip-down", 4, "may lack writes at QUORUM");
    assert!(!refused.stderr.contains("n2: "), "{refused:?}");
    assert_eq!(dump(&cluster, "--from @/b").len(), 100);
}
