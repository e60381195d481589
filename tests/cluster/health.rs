//! What `status`, `top`, the dashboard, health checks and metrics say about bad states, and the ways out of them.

use std::collections::BTreeSet;
use std::fs;

use quorate_client::{Level, Options};
use quorate_test_support::cluster::{Cluster, Spec, is_replica, node_id};
use quorate_test_support::connection::Connection;
use quorate_test_support::http::request;
use serde_json::{Value, json};

/// A healthy cluster whose nodes have HTTP and admin listeners, and don't compress their values.
fn start(nodes: usize, n: usize) -> Cluster {
    let mut cluster = Cluster::prepare(&Spec { nodes, n, shards: 2, ..Spec::default() });
    for k in 1..=nodes {
        let (id, http, admin) = (format!("id = \"n{k}\"\n"), http(&cluster, k), cluster.listener(k, 7382));
        let listeners = format!("{id}http_addr = \"{http}\"\nadmin_addr = \"{admin}\"\n");
        cluster.edit_config(|text| text.replace(&id, &listeners));
    }
    cluster.edit_config(|text| text.replace("[[keyspace]]\n", "[[keyspace]]\ncompression = \"none\"\n"));
    cluster.start_all();
    cluster.await_members(&cluster.running());
    await_healthy(&cluster);
    cluster
}

fn await_healthy(cluster: &Cluster) {
    cluster.await_that("the cluster is healthy", || cluster.attempt("status --exit-code").code == 0);
}

fn http(cluster: &Cluster, k: usize) -> String {
    cluster.listener(k, 7380)
}

fn ready(cluster: &Cluster, k: usize) -> (u16, Value) {
    request(&http(cluster, k), "GET /health/ready")
}

/// The verdict on the dashboard of node `k`.
fn verdict(cluster: &Cluster, k: usize) -> Value {
    request(&http(cluster, k), "GET /api/v1/view").1["verdict"].take()
}

fn has_metric_of(cluster: &Cluster, k: usize, reason: &str) -> bool {
    let (_, metrics) =
        Connection::to(&http(cluster, k), None).http("GET /metrics", "", "").expect("an answer");
    metrics.contains(&format!("quorate_health_reason{{reason=\"{reason}\"}} 1"))
}

/// Writes `keys`, and restarts n1 with their values corrupt on its disk. The nodes in `stopped` stay down.
fn corrupt_on_n1(cluster: &mut Cluster, keys: &[String], stopped: &[usize]) {
    const MARK: &str = "this value will be corrupt";
    for key in keys {
        cluster.put(1, key, &format!("{MARK:.^8000}"), Level::All).expect("written");
    }
    for k in stopped.iter().chain(&[1]) {
        assert_eq!(cluster.terminate(*k), Some(0));
    }
    for run in fs::read_dir(cluster.data_dir(1).join("runs")).expect("runs") {
        let path = run.expect("a run").path();
        let mut bytes = fs::read(&path).expect("read");
        for at in 0..bytes.len() {
            bytes[at] ^= u8::from(bytes[at..].starts_with(MARK.as_bytes()));
        }
        fs::write(path, bytes).expect("written");
    }
    cluster.spawn(1);
    let client = cluster.client_of(&[1]).expect("connected");
    let once = Options::default().level(Level::One).coordinator(node_id(1)).without_retries();
    cluster.await_that("the loss is found", || {
        keys.iter().all(|key| cluster.block_on(client.get(key.clone(), &once)).is_err())
            && cluster.counter(1, "lost_values") == Some(keys.len() as u64)
    });
}

fn printed_keys(cluster: &Cluster, line: &str) -> BTreeSet<String> {
    cluster.run(&format!("{line} -o raw")).stdout.lines().map(str::to_owned).collect()
}

#[all_tests::only("long")]
#[test]
fn lost_values_are_shown_everywhere_and_once_they_are_given_up_scans_and_moves_work() {
    let mut cluster = start(2, 1);
    let on_n1 = (0..).map(|i| format!("key-{i}")).filter(|key| is_replica(&cluster.explain(1, key), 1));
    let keys: Vec<String> = on_n1.take(4).collect();
    cluster.run(&format!("put {} intact", keys[0]));
    corrupt_on_n1(&mut cluster, &keys[1..], &[]);
    cluster.await_whole();

    let text = "n1 can't read 3 values from its disk: `kvctl lost list` shows the keys, and `kvctl lost give-up` deletes \
                those that have no other replica";
    let expected = json!({ "word": "degraded", "reasons": [text] });
    cluster.await_that("both dashboards show it", || (1..=2).all(|k| verdict(&cluster, k) == expected));
    let status = cluster.attempt("status --exit-code");
    assert!(status.code == 9 && status.stdout.contains(text), "{status:?}");
    assert_eq!(cluster.run("top --interval 100ms -o json").json()["verdict"], expected);
    cluster.await_eq(|| [1, 2].map(|k| has_metric_of(&cluster, k, "values-lost")), &[true, false]);
    assert_eq!(ready(&cluster, 1).0, 200, "it serves its other keys");
    for line in ["scan --no-retry", &format!("get {} --no-retry", keys[1])] {
        let refused = cluster.attempt(line);
        assert!(refused.code != 0 && refused.stderr.contains("`kvctl lost give-up`"), "{refused:?}");
    }

    assert_eq!(cluster.attempt("lost give-up").code, 2, "it is not confirmed");
    assert_eq!(printed_keys(&cluster, "lost list"), keys[1..].iter().cloned().collect());
    cluster.run(&format!("put {} again", keys[1]));
    cluster.run("topology remove n1");
    cluster.await_that("all other partitions have moved", || {
        cluster.counter(1, "partitions_to_move") == Some(2)
    });
    assert!(cluster.run("topology").stdout.contains("`kvctl lost give-up`"));
    assert_eq!(printed_keys(&cluster, "lost give-up --yes"), keys[2..].iter().cloned().collect());
    cluster.await_members(&[2]);
    await_healthy(&cluster);
    assert_eq!(printed_keys(&cluster, "scan --keys-only"), keys[..2].iter().cloned().collect());
}

#[all_tests::only("long")]
#[test]
fn several_pages_of_lost_values_are_given_up_and_stay_so_after_a_kill() {
    let mut cluster = start(1, 1);
    let keys: Vec<String> = (0..19).map(|i| format!("{i:030000}")).collect();
    corrupt_on_n1(&mut cluster, &keys, &[]);
    assert!(printed_keys(&cluster, "lost give-up --yes") == keys.iter().cloned().collect());
    cluster.kill(1);
    cluster.spawn(1);
    assert_eq!(cluster.run("lost list").stdout, "0 values lost\n");
    assert_eq!(cluster.get(1, &keys[0], Level::One).unwrap(), None);
}

#[all_tests::only("long")]
#[test]
fn a_lost_value_whose_other_replica_is_down_is_not_given_up_and_comes_back() {
    let mut cluster = start(2, 2);
    corrupt_on_n1(&mut cluster, &["k".to_owned()], &[2]);
    let kept = cluster.attempt("lost give-up --yes --skip n2");
    assert_eq!((kept.code, &*kept.stdout), (8, "0 values given up\n"), "{kept:?}");
    cluster.spawn(2);
    await_healthy(&cluster);
    cluster.await_eq(|| cluster.counter(1, "values_restored"), &Some(1));
}

#[all_tests::only("long")]
#[test]
fn a_keyspace_that_no_listener_uses_impairs_the_cluster_but_leaves_the_nodes_ready() {
    let mut cluster = start(3, 3);
    cluster.change("keyspace create scratch -n 1");
    cluster.kill(3);
    for k in [1, 2] {
        cluster.await_that("the shortage is seen", || has_metric_of(&cluster, k, "too-few-replicas"));
        assert_eq!(ready(&cluster, k).0, 200);
    }
    let status = cluster.run("status -o json").json();
    assert_eq!([&status["verdict"], &status["reasons"][0]["reason"]], ["impaired", "too-few-replicas"]);

    cluster.kill(2);
    cluster.edit_config(|text| text + "[[keyspace]]\nname = \"scratch\"\nn = 1\n");
    cluster.set_variable(2, "KV__HTTP__KEYSPACE", "scratch");
    cluster.spawn(2);
    let (code, why) = ready(&cluster, 2);
    assert!(code == 503 && why.to_string().contains("keyspace scratch: "), "{why}");
    cluster.spawn(3);
    await_healthy(&cluster);
    cluster.await_eq(|| ready(&cluster, 2).0, &200);
}

/// circleci/circleci-docs#446
#[test]
fn a_status_that_waits_also_waits_for_a_node_that_does_not_listen_yet() {
    let mut cluster = start(1, 1);
    cluster.kill(1);
    let mut command = std::process::Command::new(quorate_test_support::binary("kvctl"));
    command.args(["--endpoints", &cluster.addr(1), "status", "--wait", "5m", "--timeout", "500ms"]);
    let waiting = command.stdout(std::process::Stdio::piped()).spawn().expect("kvctl starts");
    // This gives up later than the first would without its `--wait`.
    assert_eq!(cluster.attempt("status --wait 2s --timeout 500ms").code, 3);
    cluster.spawn(1);
    let output = waiting.wait_with_output().expect("kvctl ends");
    assert!(
        output.status.success() && String::from_utf8_lossy(&output.stdout).contains("healthy"),
        "{output:?}"
    );
}

/// scylladb#8275: a rolling restart goes on while peers still count the restarted node as down.
#[test]
fn a_node_that_reaches_its_peers_is_not_ready_until_they_reach_it() {
    let mut cluster = start(3, 3);
    cluster.kill(3);
    cluster.set_flags(3, "--listen @.13:7381");
    cluster.spawn(3);
    cluster.await_that("it reaches both peers", || {
        let (code, why) = ready(&cluster, 3);
        assert_eq!(code, 503);
        ["n1, n2", "n2, n1"]
            .iter()
            .any(|peers| why.to_string().contains(&format!("waits for {peers} to connect")))
    });
    assert_eq!(cluster.attempt("status --exit-code").code, 9);
    cluster.kill(3);
    cluster.set_flags(3, "");
    cluster.spawn(3);
    cluster.await_that("it is ready", || ready(&cluster, 3).0 == 200);
    await_healthy(&cluster);
}

/// scylladb#1460: the status of the cluster does not show a drained node.
#[all_tests::only("long")]
#[test]
fn a_drained_node_degrades_the_cluster_also_on_the_dashboard_of_its_peer_until_it_is_restarted() {
    let mut cluster = start(2, 2);
    let (code, body) = request(&cluster.listener(2, 7382), "POST /api/v1/admin/drain?confirm=n2");
    assert!((200..300).contains(&code), "{body}");
    cluster.await_that("n1 shows it", || {
        verdict(&cluster, 1).to_string().contains("n2: The node is shutting down")
    });
    assert_eq!(cluster.attempt("status --exit-code").code, 9);
    cluster.kill(2);
    cluster.spawn(2);
    cluster.await_that("n1 shows no reason", || {
        verdict(&cluster, 1) == json!({ "word": "healthy", "reasons": [] })
    });
}

#[all_tests::only("long")]
#[test]
fn checkpoints_that_keep_failing_degrade_the_cluster_until_one_succeeds() {
    let cluster = start(1, 1);
    let [runs, moved] = ["runs", "moved"].map(|name| cluster.data_dir(1).join(name));
    // Permissions would not stop root.
    fs::rename(&runs, &moved).unwrap();
    fs::write(&runs, "").unwrap();
    cluster.run("put k v");
    cluster.await_that("the metric shows it", || has_metric_of(&cluster, 1, "checkpoints-fail"));
    let status = cluster.attempt("status --exit-code");
    assert!(status.code == 9 && status.stdout.contains("the checkpoints of n1 keep failing"), "{status:?}");
    assert_eq!(ready(&cluster, 1).0, 200, "it serves all requests");
    fs::remove_file(&runs).unwrap();
    fs::rename(&moved, &runs).unwrap();
    await_healthy(&cluster);
}

#[all_tests::only("long")]
#[test]
fn a_cluster_that_is_not_founded_names_the_member_that_it_has_never_seen() {
    let mut cluster = Cluster::prepare(&Spec { nodes: 3, ..Spec::default() });
    cluster.spawn_together(&[1, 2]);
    let text =
        "n3 has never been seen; if this cluster had data, start n3, or start the others with `--join`";
    cluster.await_that("the status says so", || cluster.attempt("status").stdout.contains(text));
    cluster.spawn(3);
    cluster.await_members(&[1, 2, 3]);
    cluster.kill_all();
    cluster.spawn_together(&[1, 2]);
    let status = cluster.attempt("status").stdout;
    assert!(status.contains("n3 down") && !status.contains("never been seen"), "{status}");
}

#[test]
fn a_node_that_is_mostly_stopped_is_named_as_slow_and_the_cluster_stays_healthy() {
    let cluster = start(3, 3);
    cluster.await_that("the verdict", || {
        cluster.signal(3, "STOP");
        // This is the fault, and no wait for a condition.
        std::thread::park_timeout(std::time::Duration::from_millis(700));
        cluster.signal(3, "CONT");
        let (_, metrics) = Connection::to(&http(&cluster, 1), None).http("GET /metrics", "", "").unwrap();
        metrics.contains("quorate_slow_node_seconds{peer=\"n3\",cause=\"ping\"}")
    });
    cluster.await_log(1, "a node is much slower than the others");
    cluster.await_that("a warning", || {
        let status = cluster.attempt("status --exit-code");
        status.code == 0
            && status.stdout.contains("n3 is avoided as slow, because it has answered pings after")
    });
}
