//! The view of real nodes, and faults at their listeners for operators.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::process::Stdio;

use quorate_test_support::cluster::{Cluster, Spec, copy_at};
use quorate_test_support::connection::{Connection, Tls, basic};
use quorate_test_support::http::request;
use quorate_types::Level;
use serde_json::{Value, json};

const HTTP: u16 = 7380;
const ADMIN: u16 = 7382;
const FAULTS: &str = "[admin]\nfaults = true\n";

/// Three nodes; n1 has all listeners.
fn prepare(more: &'static str) -> Cluster {
    let cluster = Cluster::prepare(&Spec { nodes: 3, shards: 2, more, ..Spec::default() });
    let [http, resp, admin] = [HTTP, 7379, ADMIN].map(|port| cluster.at(port));
    let n1 = format!("id = \"n1\"\nhttp_addr = \"{http}\"\nresp_addr = \"{resp}\"\nadmin_addr = \"{admin}\"");
    cluster.edit_config(|text| text.replace("id = \"n1\"", &n1));
    cluster
}

fn start(more: &'static str) -> Cluster {
    let mut cluster = prepare(more);
    cluster.start_all();
    cluster
}

fn ask(cluster: &Cluster, port: u16, line: &str) -> (u16, Value) {
    request(&cluster.at(port), line)
}

fn view(cluster: &Cluster, port: u16) -> Value {
    ask(cluster, port, "GET /api/v1/view").1
}

/// The first view with figures of n1: a node that answers late has none.
fn with_figures(cluster: &Cluster, view: impl Fn() -> Value) -> Value {
    let mut last = Value::Null;
    cluster.await_that("a view has figures", || {
        last = view();
        !last["nodes"][0]["generation"].is_null()
    });
    last
}

fn fault(cluster: &Cluster, query: &str) -> u16 {
    ask(cluster, ADMIN, &format!("POST /api/v1/admin/fault?{query}")).0
}

#[test]
fn a_node_without_a_quorum_has_a_view_with_its_requests_and_events() {
    let mut cluster = start("");
    assert_eq!(fault(&cluster, "do=pause&node=n1&for=1s"), 403);
    // On a loaded machine any write may time out.
    let mut statuses: Vec<_> =
        (0..20).map(|k| ask(&cluster, HTTP, &format!("PUT /api/v1/store/{k}")).0).collect();
    cluster.kill(2);
    cluster.kill(3);
    cluster.await_peers_up(1, 0);
    statuses.push(ask(&cluster, HTTP, "PUT /api/v1/store/k").0);
    assert!(statuses.contains(&201) && statuses[20] >= 503, "{statuses:?}");
    let requests = json!([21, statuses.iter().filter(|status| **status != 201).count()]);
    cluster.await_that("the event", || view(&cluster, HTTP)["events"].to_string().contains("n3 down: "));
    let view = with_figures(&cluster, || view(&cluster, HTTP));
    assert_eq!(view["seen_by"], "n1");
    let top = with_figures(&cluster, || cluster.kvctl(&["top", "--interval", "100ms", "-o", "json"]).json());
    for view in [view, top] {
        assert_eq!(
            [&view["nodes"][0]["requests"], &view["verdict"]["word"]],
            [&requests, &json!("impaired")]
        );
    }
}

#[all_tests::only("long")]
#[test]
fn the_view_of_a_node_has_earlier_changes_and_follows_peers_and_their_snapshots_through_a_restart() {
    let mut cluster = start("");
    cluster.change("keyspace create carts");
    cluster.await_members(&[1, 2, 3]);
    cluster.await_that("a write", || cluster.put(1, "k", "v", Level::All).is_ok());
    cluster.run("snapshot create nightly");
    let await_figures_of = |cluster: &Cluster, nodes: &[&str]| {
        cluster.await_that(&format!("figures of {nodes:?}"), || {
            let details = &view(cluster, HTTP)["details"];
            let mut keyspaces = details["keyspaces"].as_array().into_iter().flatten();
            details["snapshots"][0]["nodes"] == json!(nodes)
                && keyspaces.any(|keyspace| keyspace["name"] == "default" && keyspace["keys"] == 1)
        });
    };
    await_figures_of(&cluster, &["n1", "n2", "n3"]);
    let events = view(&cluster, HTTP)["events"].clone();
    let changes = events.as_array().expect("a list").iter().filter(|event| event["kind"] == "topology");
    assert_eq!(changes.filter(|event| event.to_string().contains("carts")).count(), 1, "{events}");
    cluster.kill(3);
    await_figures_of(&cluster, &["n1", "n2"]);
    cluster.start_all();
    await_figures_of(&cluster, &["n1", "n2", "n3"]);
    cluster.run("snapshot delete nightly");
    cluster.await_that("no snapshot", || view(&cluster, HTTP)["details"]["snapshots"] == json!([]));
}

#[test]
fn with_tls_and_users_a_node_gets_the_figures_of_its_peers_by_its_certificate() {
    let mut cluster = prepare("[tls]\nmode = \"required\"\n[auth]\nusers_file = \"users.toml\"\n");
    cluster.run("cert init");
    cluster.run("cert client admin");
    cluster.add_user("viewer --observe");
    cluster.credentials = cluster.credentials_of("viewer");
    cluster.start_all();
    let (tls, login) = (Tls::of(&cluster, None), basic("viewer", &cluster.secret("viewer")));
    let version = format!("\"version\":\"{}\"", env!("CARGO_PKG_VERSION"));
    cluster.await_that("the versions of three nodes", || {
        let answer = Connection::to(&cluster.at(HTTP), Some(&tls)).http("GET /api/v1/view", &login, "");
        answer.is_ok_and(|(_, text)| text.matches(&version).count() == 3)
    });
}

#[test]
fn a_drained_node_counts_towards_the_quorum() {
    let mut cluster = start("");
    assert!((200..300).contains(&ask(&cluster, ADMIN, "POST /api/v1/admin/drain?confirm=n1").0));
    cluster.kill(3);
    cluster.await_peers_up(2, 1);
    cluster.await_that("a write", || cluster.put(2, "k", "v", Level::Quorum).is_ok());
    cluster.await_that("degraded", || {
        let status = cluster.kvctl(&["status"]).stdout;
        status.contains(" degraded ") && status.contains("n1 suspect (no answer to clients; peers reach it)")
    });
}

#[test]
fn a_fault_needs_the_admin_listener_the_own_id_and_an_end_and_can_be_ended_early() {
    let cluster = start(FAULTS);
    assert_eq!(ask(&cluster, HTTP, "POST /api/v1/admin/fault?do=pause&node=n1&for=1s").0, 404);
    for (query, status) in [
        ("do=pause&node=n1", 400),
        ("do=pause&node=n1&for=601s", 400),
        ("do=pause&node=n1&for=0s", 400),
        ("do=pause&for=1s", 400),
        ("do=stop&node=n1&for=1s", 400),
        ("do=pause&node=n2&for=1s", 409),
        ("do=recover&node=n1", 409),
        ("do=pause&node=n1&for=10m", 200),
        ("do=isolate&node=n1&for=1s", 409),
    ] {
        assert_eq!(fault(&cluster, query), status, "{query}");
    }
    cluster.await_peers_up(2, 1);
    let nodes = &view(&cluster, ADMIN)["nodes"];
    assert_eq!([&nodes[0]["state"], &nodes[0]["fault"]["kind"]], ["down", "pause"]);
    assert_eq!([&nodes[0]["actions"], &nodes[1]["actions"]], [&json!(["recover"]), &json!([])]);
    assert!(view(&cluster, ADMIN)["verdict"]["reasons"].to_string().contains("n1 paused"));
    assert_eq!(fault(&cluster, "do=recover&node=n1"), 200);
    cluster.await_whole();
}

#[test]
fn an_isolated_node_refuses_quorum_requests_and_afterwards_gets_what_it_missed() {
    let cluster = start(FAULTS);
    assert_eq!(fault(&cluster, "do=isolate&node=n1&for=10m"), 200);
    cluster.await_that("n1 refuses", || ask(&cluster, HTTP, "PUT /api/v1/store/other").0 == 503);
    let version = cluster.put(2, "k", "v", Level::Quorum).expect("a majority");
    cluster
        .await_that("degraded", || cluster.kvctl(&["status", "-o", "json"]).json()["verdict"] == "degraded");
    assert_eq!(copy_at(&cluster.explain(1, "k"), 1), None);
    assert_eq!(fault(&cluster, "do=recover&node=n1"), 200);
    cluster.await_that("n1 has the key", || copy_at(&cluster.explain(1, "k"), 1) == Some(version));
}

#[all_tests::only("long")]
#[test]
fn every_fault_ends_by_itself_and_only_fail_restarts_the_node() {
    let cluster = start(FAULTS);
    cluster.await_that("a write", || cluster.put(1, "k", "v", Level::All).is_ok());
    let own = || with_figures(&cluster, || view(&cluster, ADMIN))["nodes"][0].clone();
    for action in ["fail", "pause", "isolate", "fail"] {
        let before = own();
        assert_eq!(fault(&cluster, &format!("do={action}&node=n1&for=300ms")), 200);
        cluster.await_that("the fault ends", || {
            own()["actions"] == json!(["fail", "pause", "isolate"]) && own()["keys"] == 1
        });
        cluster.await_whole();
        assert_eq!(own()["generation"] != before["generation"], action == "fail", "{action}");
    }
}

#[all_tests::only("long")]
#[test]
fn sigterm_ends_a_node_during_any_fault_and_the_next_start_has_none() {
    let mut cluster = start(FAULTS);
    for action in ["fail", "pause", "isolate"] {
        assert_eq!(fault(&cluster, &format!("do={action}&node=n1&for=10m")), 200);
        cluster.await_peers_up(2, 1);
        if action == "pause" {
            cluster
                .await_that("its shards count as hung", || ask(&cluster, ADMIN, "GET /health/live").0 == 503);
        }
        assert_eq!(cluster.terminate(1), Some(0), "{action}");
        cluster.start_all();
    }
    cluster.await_log(1, "ended by a signal during an injected fault");
}

#[all_tests::only("long")]
#[test]
fn the_data_directory_stays_locked_during_fail() {
    let cluster = start(FAULTS);
    assert_eq!(fault(&cluster, "do=fail&node=n1&for=10m"), 200);
    cluster.await_log(1, "down until the injected fault ends");
    let mut second = cluster.command(1).stdout(Stdio::piped()).spawn().expect("it starts");
    let ready = BufReader::new(second.stdout.take().expect("piped")).lines().next();
    if ready.is_some() {
        second.kill().expect("SIGKILL");
    }
    assert_eq!(second.wait().expect("reaped").code(), Some(11), "{ready:?}");
}

#[test]
fn sighup_during_fail_reloads_after_the_restart() {
    let cluster = start(FAULTS);
    assert_eq!(fault(&cluster, "do=fail&node=n1&for=2s"), 200);
    cluster.await_log(1, "down until the injected fault ends");
    cluster.signal(1, "HUP");
    cluster.await_log(1, "SIGHUP: reloaded");
}

#[test]
fn a_password_from_a_reload_is_still_required_after_fail() {
    let cluster = start(FAULTS);
    let reply = || {
        let mut stream = TcpStream::connect(cluster.at(7379)).ok()?;
        stream.write_all(b"GET k\r\n").ok()?;
        BufReader::new(stream).lines().next()?.ok()
    };
    let needs_password = || reply().is_some_and(|line| line.starts_with("-NOAUTH"));
    let text = std::fs::read_to_string(cluster.config()).expect("read");
    std::fs::write(cluster.config(), text + "[resp]\npassword_file = \"password\"\n").expect("written");
    std::fs::write(cluster.folder().join("password"), "secret").expect("written");
    cluster.signal(1, "HUP");
    cluster.await_that("the reload", needs_password);
    let fail = "POST /api/v1/admin/fault?do=fail&node=n1&for=1ms";
    let answer = Connection::to(&cluster.at(ADMIN), None).http(fail, &basic("default", "secret"), "");
    assert_eq!(answer.expect("an answer").0, 200);
    cluster.await_log(1, "down until the injected fault ends");
    cluster.await_eq(|| [HTTP, ADMIN].map(|port| ask(&cluster, port, "GET /api/v1/view").0), &[401; 2]);
    assert!(needs_password());
}
