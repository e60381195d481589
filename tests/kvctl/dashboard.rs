//! The dashboard's listener in `demo`, `dashboard` and `sim run --watch`. tests/web has the page itself.

use std::path::Path;
use std::time::{Duration, Instant};

use quorate_backup::bulk::Transactions;
use quorate_client::{Credentials, Options};
use quorate_commands::instruction;
use quorate_test_support::cluster::{Cluster, PATIENCE};
use quorate_test_support::http::{request, request_for_host};

use crate::kvctl;
use crate::pty::Pty;
use crate::redis_shell::CONFIG;

/// The address in the next URL on the terminal.
fn address(pty: &mut Pty) -> String {
    pty.wait_for("http://");
    pty.wait_for("/").trim_end_matches('/').to_owned()
}

/// A running demo of three nodes, with its `cluster.toml` in `dir`, and the address of its dashboard.
pub fn demo(dir: &Path) -> (Pty, String) {
    let mut demo = Pty::run(dir, &["demo", "--nodes", "3", "--dir", "."], &[]);
    assert_eq!(demo.wait_for(" "), "dashboard ");
    let addr = address(&mut demo);
    demo.wait_for("explain hello");
    (demo, addr)
}

fn fault(addr: &str, action: &str, node: &str) -> u16 {
    request(addr, &format!("POST /api/v1/admin/fault?do={action}&node={node}")).0
}

#[all_tests::only("long")]
#[test]
fn the_shell_ends_the_faults_of_the_page_and_the_page_those_of_the_shell() {
    let dir = tempfile::tempdir().unwrap();
    let (mut shell, addr) = demo(dir.path());
    for action in ["fail", "pause", "isolate"] {
        assert_eq!([fault(&addr, action, "n1"), fault(&addr, action, "n1")], [200, 409]);
        assert_eq!(request(&addr, "GET /api/v1/view").1["nodes"][0]["fault"]["kind"], action);
        shell.press("fault recover n1\r");
        shell.wait_for("it up");
        shell.press(&format!("fault {action} n1\r"));
        shell.wait_for("down");
        assert_eq!([fault(&addr, "recover", "n1"), fault(&addr, "recover", "n1")], [200, 409]);
    }
    assert_eq!([fault(&addr, "fail", "n9"), fault(&addr, "fail", "n1&for=1s")], [409, 400]);
    shell.press("quit\r");
    assert_eq!(shell.wait().code(), Some(0));
}

#[test]
fn the_outdated_copy_of_an_isolated_replica_is_shown() {
    let dir = tempfile::tempdir().unwrap();
    let (mut shell, addr) = demo(dir.path());
    shell.press("put k old -w all\rfault isolate n1\rput k newer --coordinator n2\r");
    shell.wait_for("hint for n1");
    let explained = request(&addr, "GET /api/v1/explain?key=k").1;
    let replicas = explained["replicas"].as_array().unwrap();
    let copy = |node| &replicas.iter().find(|replica| replica["node"] == node).unwrap()["copy"];
    assert_eq!(["n1", "n2", "n3"].map(|node| &copy(node)["value_bytes"]), [3, 5, 5], "{explained}");
    assert_eq!(explained["winner"], copy("n2")["version"]);
}

#[test]
fn the_dashboard_forwards_requests_injects_no_faults_and_outlasts_all_nodes() {
    let dir = tempfile::tempdir().unwrap();
    let (_demo, of_demo) = demo(dir.path());
    let mut dashboard = Pty::run(dir.path(), &["dashboard"], &[]);
    let addr = address(&mut dashboard);
    let token = dashboard.wait_for("/");
    dashboard.wait_for("cluster demo, 3 nodes");
    assert_eq!(token.len(), 41);
    for line in ["GET /", "GET /api/v1/view", "GET /api/v1/store/k", "PUT /api/v1/store/k"] {
        assert_eq!(request(&addr, line).1["title"], "token required", "{line}");
    }
    let with_token = |line: &str| line.replacen('/', &format!("/{token}"), 1);
    let request = |addr: &str, line: &str| request(addr, &with_token(line));
    assert_eq!(request(&addr, "PUT /api/v1/store/k?level=all").0, 201);
    assert_eq!(request(&addr, "GET /api/v1/explain?key=k").1["replicas"][2]["copy"]["state"], "present");
    assert_eq!(request(&addr, "GET /api/v1/store/k?level=5").0, 400);
    assert_eq!(request_for_host(&addr, "other.example", &with_token("GET /api/v1/view")).unwrap().0, 421);
    assert_eq!(request(&addr, "POST /api/v1/admin/fault?do=fail&node=n1").1["title"], "faults disabled");
    assert_eq!(["n1", "n2", "n3"].map(|node| fault(&of_demo, "fail", node)), [200; 3]);
    // The view that was made for the history may still be in use.
    let started = Instant::now();
    while request(&addr, "GET /api/v1/view").1["verdict"]["word"] != "impaired" {
        assert!(started.elapsed() < PATIENCE, "the cluster is not shown as impaired");
        std::thread::park_timeout(Duration::from_millis(50));
    }
    assert_eq!(request(&addr, "PUT /api/v1/store/k").1["outcome"], "failed");
    dashboard.press("\x03");
    assert_eq!(dashboard.wait().code(), Some(0));
}

#[test]
fn a_watched_run_and_its_file_are_served_and_a_missing_browser_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    for command in ["sim run tour --watch --events tour.jsonl --open", "dashboard --play tour.jsonl --open"] {
        let args: Vec<&str> = command.split(' ').collect();
        let mut pty = Pty::run(dir.path(), &args, &[("BROWSER", "./no-browser")]);
        let addr = address(&mut pty);
        let token = if args[0] == "dashboard" { pty.wait_for("/") } else { String::new() };
        pty.wait_for("can't run ./no-browser");
        assert_eq!(
            request(&addr, &format!("GET /{token}api/v1/recording")).1["sim"]["nodes"][0]["name"],
            "n1"
        );
        pty.signal("TERM");
        assert_eq!(pty.wait().code(), Some(0));
    }
}

#[test]
fn the_command_line_of_the_browser_has_no_token_and_its_address_works_once() {
    let cluster = Cluster::start_config(CONFIG, 1);
    let browser = [("BROWSER", "sh -c 'echo \"$0\" >opened'")];
    let mut dashboard = Pty::run(cluster.folder(), &["dashboard", "--open", "--timeout", "30s"], &browser);
    let addr = address(&mut dashboard);
    let token = dashboard.wait_for("/");
    cluster.await_that("the browser runs", || cluster.text("opened").ends_with('\n'));
    let opened = cluster.text("opened");
    assert!(!opened.contains(token.trim_end_matches('/')), "{opened}");
    let line = opened.trim_end().replace(&format!("http://{addr}"), "GET ");
    assert_eq!([request(&addr, &line).0, request(&addr, &line).0], [307, 403]);
}

#[test]
fn wrong_files_ports_and_flags_are_usage_errors() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("empty"), "").unwrap();
    std::fs::write(dir.path().join("newer"), r#"{"sim":{"version":99}}"#).unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    for (command, error) in [
        ("dashboard --play missing", "missing: No such file"),
        ("dashboard --play empty", "empty: not a recording"),
        ("dashboard --play newer", "format 99 needs a newer kvctl"),
        (&format!("demo --port {}", taken.local_addr().unwrap().port()), "another --port"),
        ("sim run --seeds 2 --watch", "need a single run"),
        ("sim run tour --open", "need --watch"),
        ("top --interval 0s", "use 100ms to 1h"),
    ] {
        let ran = kvctl(dir.path(), &command.split(' ').collect::<Vec<_>>(), "");
        assert_eq!((ran.code, ran.out.as_str()), (2, ""), "{command}");
        assert!(ran.err.contains(error), "{command}: {}", ran.err);
    }
}

#[test]
fn commands_on_the_native_port_show_no_value_to_a_user_that_may_only_write() {
    let more = "[[keyspace]]\nname = \"jobs\"\nn = 1\nserial = true\n[auth]\nusers_file = \"users.toml\"\n";
    let mut cluster = Cluster::prepare_shipped(&format!("{CONFIG}{more}"), 1);
    cluster.add_user("ann --write *");
    cluster.spawn(1);
    cluster.credentials = Credentials::default().with_user("ann", cluster.secret("ann"));
    let client = cluster.client_of(&[1]).unwrap();
    for keyspace in ["default", "jobs"] {
        let transactions = Transactions::new(&client, Some(keyspace), Options::default());
        let error =
            cluster.block_on(transactions.run_once(&[instruction(["SET", "k", "v", "GET"])])).unwrap_err();
        assert!(error.to_string().contains("ann lacks read"), "{error}");
    }
}
