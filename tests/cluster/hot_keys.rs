//! `kvctl hot-keys` and the counters of keyspaces and clients, on real processes.

use quorate_test_support::cluster::{Cluster, Spec};
use quorate_test_support::connection::Connection;
use quorate_test_support::http::request;
use serde_json::{Value, json};

pub const REDIS: u16 = 7379;
pub const HTTP: u16 = 7380;

pub fn start(spec: &Spec) -> Cluster {
    let mut cluster = Cluster::prepare(spec);
    let listeners =
        format!("id = \"n1\"\nresp_addr = \"{}\"\nhttp_addr = \"{}\"\n", cluster.at(REDIS), cluster.at(HTTP));
    cluster.edit_config(|text| text.replace("id = \"n1\"\n", &listeners));
    cluster.start_all();
    cluster
}

/// The key and one figure of each row of a list.
fn rows(report: &Value, list: &str, figure: &str) -> Value {
    let rows = report[list].as_array().expect("a list").iter();
    rows.map(|row| json!([row["key"].get("utf8").unwrap_or(&row["key"]), row[figure]])).collect()
}

/// Repeats `load` until the report `is_expected`. On a slow machine, requests leave the window before the report.
fn await_report(cluster: &Cluster, mut load: impl FnMut(), is_expected: impl Fn(&Value) -> bool) {
    cluster.await_that("the expected report", || {
        load();
        is_expected(&cluster.run("hot-keys --timeout 1m -o json").json())
    });
}

#[test]
fn the_requests_of_all_front_ends_nodes_and_shards_count_and_the_largest_keys_follow_the_store() {
    let mut cluster = start(&Spec { nodes: 2, n: 2, shards: 2, ..Spec::default() });
    let (mut redis, mut http) =
        (Connection::to(&cluster.at(REDIS), None), Connection::to(&cluster.at(HTTP), None));
    let load = || {
        assert_eq!(redis.redis(&format!("SET redis {}", "v".repeat(300))).expect("a reply"), "+OK");
        assert!(http.http("PUT /api/v1/store/http", "", &"v".repeat(200)).expect("an answer").0 < 300);
        cluster.run("put native v --coordinator n2");
    };
    await_report(&cluster, load, |report| {
        let busiest = rows(report, "busiest", "reads");
        ["redis", "http", "native"]
            .iter()
            .all(|key| busiest.as_array().expect("rows").contains(&json!([key, 0])))
            && rows(report, "largest", "bytes") == json!([["redis", 300], ["http", 200], ["native", 1]])
    });
    cluster.run("del redis");
    cluster.await_that("the dashboard's report without the deleted key", || {
        let report = request(&cluster.at(HTTP), "GET /api/v1/hot-keys?limit=1").1;
        rows(&report, "largest", "bytes") == json!([["http", 200]]) && report["unanswered_nodes"] == json!([])
    });
    cluster.kill(2);
    let ran = cluster.run("hot-keys --timeout 1m");
    assert!(ran.stdout.contains("default   http") && ran.stderr.contains("No figures from n2"), "{ran:?}");
}

#[test]
fn a_serial_keyspace_shows_the_keys_of_its_commands_and_no_reserved_one() {
    let more = "[limits]\nserial_page_bytes = \"64B\"\nrequest_deadline = \"30s\"\n";
    let cluster = start(&Spec { nodes: 1, n: 1, keyspace: "serial = true", more, ..Spec::default() });
    let mut redis = Connection::to(&cluster.at(REDIS), None);
    assert_eq!(redis.redis(&format!("RPUSH jobs{}", " job".repeat(200))).expect("a reply"), ":200");
    let load = || assert_eq!(redis.redis("LMOVE jobs jobs LEFT RIGHT").expect("a reply"), "job");
    await_report(&cluster, load, |report| {
        rows(report, "busiest", "reads") == json!([["jobs", 0]])
            && rows(report, "largest", "elements") == json!([["jobs", 200]])
    });
}

#[test]
fn requests_bytes_and_errors_are_counted_by_keyspace_and_commands_of_all_shards_by_name() {
    let cluster = start(&Spec { nodes: 1, n: 1, shards: 2, ..Spec::default() });
    cluster.run("keyspace create carts");
    cluster.run("put -k carts ann milk");
    cluster.run("get -k carts ann");
    assert_ne!(cluster.attempt("get -k carts ann -r 3 --no-retry").code, 0);
    // Consecutive connections belong to different shards.
    let mut connections = [(); 2].map(|()| Connection::to(&cluster.at(REDIS), None));
    for redis in &mut connections {
        assert_eq!(redis.redis("SET k value").expect("a reply"), "+OK");
    }
    assert!(connections[0].redis("INFO commandstats").expect("a reply").contains("cmdstat_set:calls=2,"));
    let (_, metrics) =
        Connection::to(&cluster.at(HTTP), None).http("GET /metrics", "", "").expect("an answer");
    for (keyspace, counts) in [("carts", [3, 1, 13, 4]), ("default", [2, 0, 12, 0])] {
        for (name, count) in ["requests", "errors", "request_bytes", "response_bytes"].into_iter().zip(counts)
        {
            let start = format!("quorate_keyspace_{name}_total{{keyspace=\"{keyspace}\"}} ");
            let found = metrics.lines().find_map(|line| line.strip_prefix(&start));
            assert_eq!(found, Some(&*count.to_string()), "{start}");
        }
    }
}

#[test]
fn the_commands_errors_and_bytes_of_a_connection_are_counted_once() {
    let cluster = start(&Spec { nodes: 1, n: 1, shards: 2, ..Spec::default() });
    let [mut redis, mut other] = [(); 2].map(|()| Connection::to(&cluster.at(REDIS), None));
    let commands = ["SET k text", "INCR k", "LLEN k", "EXEC", "GET", "CLIENT SETNAME a", "CLIENT SETNAME b"];
    let sent: usize = commands.iter().map(|command| command.len() + 2).sum();
    let received: usize = commands.iter().map(|command| redis.redis(command).unwrap().len() + 2).sum();
    let totals = format!("tot-net-in={sent} tot-net-out={received} tot-cmds=7\n");
    cluster.await_that(&totals, || other.redis("CLIENT LIST").unwrap().contains(&totals));
    drop(redis);
    let (_, metrics) = Connection::to(&cluster.at(HTTP), None).http("GET /metrics", "", "").unwrap();
    assert!(metrics.contains("quorate_user_errors_total{user=\"default\"} 4\n"), "{metrics}");
}
