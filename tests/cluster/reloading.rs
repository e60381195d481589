//! Settings that follow SIGHUP, and what a node says of those that do not.

use std::os::unix::net::UnixDatagram;

use quorate_test_support::cluster::{Cluster, Spec};
use quorate_test_support::connection::Connection;
use quorate_test_support::http::request;

const REDIS: u16 = 7379;
const HTTP: u16 = 7380;

/// A cluster whose n1 serves Redis and HTTP clients; no process runs yet.
fn prepare(spec: &Spec) -> Cluster {
    let cluster = Cluster::prepare(spec);
    let listeners = format!("resp_addr = \"{}\"\nhttp_addr = \"{}\"\n", cluster.at(REDIS), cluster.at(HTTP));
    cluster.edit_config(|text| {
        text.replace("id = \"n1\"\n", &format!("id = \"n1\"\n{listeners}")) + "# settings\n"
    });
    cluster
}

/// Replaces the sections that a test has added, and reloads n1.
fn reload(cluster: &Cluster, sections: &str) {
    cluster.edit_config(|text| {
        format!("{}# settings\n{sections}", text.split("# settings\n").next().unwrap_or_default())
    });
    cluster.reload(1);
}

fn one_node() -> Spec {
    Spec { nodes: 1, n: 1, shards: 2, ..Spec::default() }
}

#[test]
fn limits_follow_a_reload_on_open_connections_and_return_to_their_defaults() {
    let mut cluster = prepare(&one_node());
    cluster.start_all();
    let connect = |port| Connection::to(&cluster.at(port), None);
    let (mut first, mut second, mut http) = (connect(REDIS), connect(REDIS), connect(HTTP));
    let (long_command, body) = (format!("EXISTS{}", " k".repeat(20)), "v".repeat(100_000));
    for client in [&mut first, &mut second] {
        assert_eq!(client.redis(&long_command).unwrap(), ":0");
    }
    assert_eq!(http.http("PUT /api/v1/store/a", "", &body).unwrap().0, 201);

    reload(&cluster, "[resp]\nconnections_max = 1\narguments_max = 16\n[http]\nbody_bytes_max = \"64KiB\"\n");
    assert_eq!(connect(REDIS).line().unwrap(), "-ERR max number of clients reached");
    assert_eq!([first.redis("PING").unwrap(), second.redis("PING").unwrap()], ["+PONG", "+PONG"]);
    assert!(second.redis(&long_command).unwrap().contains("arguments_max"));
    http.send(b"PUT /api/v1/store/a HTTP/1.1\r\nhost: localhost\r\ncontent-length: 100000\r\n\r\n").unwrap();
    assert_eq!(http.line().unwrap(), "HTTP/1.1 413 Payload Too Large");

    reload(&cluster, "");
    assert_eq!([first.redis(&long_command).unwrap(), connect(REDIS).redis("PING").unwrap()], [":0", "+PONG"]);
    assert_eq!(connect(HTTP).http("PUT /api/v1/store/a", "", &body).unwrap().0, 201);
}

#[test]
fn the_log_the_service_manager_and_the_status_name_what_needs_a_restart_and_a_bad_file_changes_nothing() {
    let mut cluster = prepare(&one_node());
    let manager = UnixDatagram::bind(cluster.file("notify")).unwrap();
    manager.set_read_timeout(Some(std::time::Duration::from_mins(1))).unwrap();
    cluster.set_variable(1, "NOTIFY_SOCKET", &cluster.file("notify").display().to_string());
    cluster.start_all();
    let notified = || {
        let mut buffer = [0; 4_096];
        let bytes = manager.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..bytes]).into_owned()
    };
    assert_eq!(notified(), "READY=1\n");

    reload(
        &cluster,
        "[limits]\nrequest_deadline = \"11s\"\n[resp]\nconnections_max = 7\n[[keyspace]]\nname = \"new\"\nn = 1\n",
    );
    let pending = "limits.request_deadline, keyspace.new";
    let line = format!("reloaded; changed resp.connections_max = 7; a restart is needed for {pending}");
    assert_eq!(notified(), format!("STATUS={line}\n"));
    assert!(cluster.text("n1.log").contains(&line));
    let status = cluster.run("status").stdout;
    assert!(status.contains("n1 needs a restart to apply keyspace.new, limits.request_deadline"), "{status}");

    for invalid in ["[hints]\nhint_window = 3\n", "[auth]\nusers_file = \"missing\"\n"] {
        reload(
            &cluster,
            &format!("[resp]\nconnections_max = 8\n[log]\nfilter = \"info,quorate_wal=debug\"\n{invalid}"),
        );
        assert!(notified().starts_with("STATUS=reload failed, and nothing has changed: "));
        assert_eq!(
            ["resp_connections_max", "reload_failing"].map(|name| cluster.counter(1, name)),
            [Some(7), Some(1)]
        );
        assert!(!cluster.text("n1.log").contains("quorate_wal=debug"));
    }

    reload(&cluster, "");
    assert_eq!(notified(), "STATUS=reloaded; changed resp.connections_max = 10000\n");
    assert!(!cluster.run("status").stdout.contains("WARN  n1"));
}

#[test]
fn the_deadline_and_the_failure_detector_follow_a_reload() {
    let mut cluster = prepare(&Spec { nodes: 2, n: 2, ..Spec::default() });
    let patient = "[liveness]\nsilent_after = \"10m\"\n";
    cluster.edit_config(|text| format!("{text}[limits]\nrequest_deadline = \"10m\"\n{patient}"));
    cluster.start_all();
    cluster.await_members(&[1, 2]);

    // With the old settings, each of these steps would take longer than a test waits.
    cluster.signal(2, "STOP");
    reload(&cluster, &format!("[limits]\nrequest_deadline = \"50ms\"\n{patient}"));
    assert_eq!(request(&cluster.at(HTTP), "GET /api/v1/store/k?level=all").0, 504);
    reload(&cluster, "[liveness]\nsilent_after = \"500ms\"\n");
    cluster.await_peers_up(1, 0);
}
