//! A replica under a service manager and behind a load balancer: `READY=1` and `stop_delay`.

use std::io::ErrorKind;
use std::os::unix::net::UnixDatagram;
use std::time::{Duration, Instant};

use quorate_test_support::cluster::{Cluster, PATIENCE, Spec};
use quorate_test_support::http::request;

const ONE: (usize, usize) = (1, 1);

/// Nodes with HTTP listeners, not yet started. Timeouts are long, so that a busy machine fails no request.
fn prepare((nodes, n): (usize, usize), stop_delay: Duration) -> Cluster {
    let more = "[limits]\nrequest_deadline = \"60s\"\n[liveness]\nsilent_after = \"60s\"\n";
    let mut cluster = Cluster::prepare(&Spec { nodes, n, more, ..Spec::default() });
    for k in 1..=nodes {
        let http = format!("KV__NODE__N{k}__HTTP_ADDR={}", http(&cluster, k));
        let delay = format!("KV__SERVER__STOP_DELAY={}s", stop_delay.as_secs());
        cluster.launch(k).before = vec!["env".into(), http.into(), delay.into()];
    }
    cluster
}

fn http(cluster: &Cluster, k: usize) -> String {
    cluster.listener(k, 8380)
}

fn is_ready(addr: &str) -> bool {
    request(addr, "GET /health/ready").0 == 200
}

/// The rest of the line that begins with `directive` in the manual's examples for balancers.
fn in_examples(directive: &str) -> Option<&'static str> {
    let page = include_str!("../../docs/operations/upgrade.md");
    page.lines().find_map(|line| line.trim_start().strip_prefix(directive))
}

fn check_of_the_haproxy_example() -> String {
    assert_eq!(in_examples("http-check "), Some("disable-on-404"));
    format!("OPTIONS {}", in_examples("option httpchk ").expect("the example has a check"))
}

#[cfg(target_os = "linux")]
fn abstract_socket(name: &str) -> UnixDatagram {
    use std::os::linux::net::SocketAddrExt as _;
    let addr = std::os::unix::net::SocketAddr::from_abstract_name(name).expect("a short name");
    UnixDatagram::bind_addr(&addr).expect("a new name")
}

#[cfg(not(target_os = "linux"))]
fn abstract_socket(_: &str) -> UnixDatagram {
    panic!("only Linux has abstract sockets")
}

fn received(socket: &UnixDatagram) -> Result<String, ErrorKind> {
    let mut buffer = [0; 64];
    socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let len = socket.recv(&mut buffer).map_err(|error| error.kind())?;
    Ok(String::from_utf8_lossy(&buffer[..len]).into_owned())
}

#[test]
fn the_service_manager_is_notified_after_recovery_and_not_if_that_fails() {
    let mut cluster = prepare(ONE, Duration::ZERO);
    let path = cluster.folder().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    cluster.launch(1).before.push(format!("NOTIFY_SOCKET={}", path.display()).into());
    for (line, status) in [("PUT /api/v1/store/k", 201), ("GET /api/v1/store/k", 200)] {
        cluster.spawn(1);
        assert_eq!(received(&socket).as_deref(), Ok("READY=1\n"));
        // During recovery it would be 503.
        assert_eq!(request(&http(&cluster, 1), line).0, status);
        cluster.kill(1);
    }

    for file in std::fs::read_dir(cluster.data_dir(1).join("wal")).unwrap() {
        std::fs::write(file.unwrap().path(), [0xAA; 8192]).unwrap();
    }
    assert_eq!(cluster.command(1).output().unwrap().status.code(), Some(12));
    socket.set_nonblocking(true).unwrap();
    assert_eq!(received(&socket), Err(ErrorKind::WouldBlock));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: abstract sockets")]
fn the_socket_of_the_service_manager_may_be_abstract_or_gone() {
    let mut cluster = prepare(ONE, Duration::ZERO);
    let name = cluster.folder().display().to_string();
    let socket = abstract_socket(&name);
    cluster.launch(1).before.push(format!("NOTIFY_SOCKET=@{name}").into());
    cluster.spawn(1);
    assert_eq!(received(&socket).as_deref(), Ok("READY=1\n"));
    cluster.kill(1);

    cluster.launch(1).before.push(format!("NOTIFY_SOCKET={name}/gone").into());
    cluster.spawn(1);
    cluster.await_that("it warns", || {
        std::fs::read_to_string(cluster.log(1)).unwrap().contains("check NOTIFY_SOCKET")
    });
    cluster.await_that("it is ready", || is_ready(&http(&cluster, 1)));
}

#[test]
fn during_stop_delay_a_node_is_not_ready_but_serves_and_another_signal_ends_it() {
    let mut cluster = prepare(ONE, Duration::from_mins(10));
    cluster.start_all();
    let addr = http(&cluster, 1);
    cluster.await_that("it is ready", || is_ready(&addr));
    let of_example = check_of_the_haproxy_example();
    let checks = ["OPTIONS /", "GET /health/serving", &of_example];
    assert_eq!(checks.map(|check| request(&addr, check).0), [200; 3]);
    cluster.signal(1, "TERM");
    cluster.await_that("it is not ready", || !is_ready(&addr));
    assert_eq!(checks.map(|check| request(&addr, check).0), [503, 503, 404]);
    assert_eq!(request(&addr, "GET /health/live").0, 200);
    assert_eq!(request(&addr, "PUT /api/v1/store/k").0, 201);
    assert_eq!(cluster.kvctl(&["put", "k", "v"]).code, 0);
    cluster.await_that("it ends", || {
        cluster.signal(1, "TERM");
        request(&addr, "GET /health/live").0 == 0
    });
    assert_eq!(cluster.terminate(1), Some(130));
}

/// `tests/balancers/run` shows the effect with nginx itself.
#[test]
fn the_nginx_example_has_each_node_as_a_backup_that_no_failed_request_takes_out() {
    for k in 1..=3 {
        assert_eq!(in_examples(&format!("server db{k}:7380 ")), Some("backup max_fails=0;"));
    }
}

#[all_tests::only("long")]
#[test]
fn a_rolling_restart_behind_a_balancer_that_checks_each_second_fails_no_request() {
    let stop_delay = Duration::from_secs(3);
    let mut cluster = prepare((4, 3), stop_delay);
    cluster.start_all();
    let addrs = [1, 2, 3, 4].map(|k| http(&cluster, k));
    let restarts = std::thread::spawn(move || {
        for k in 1..=4 {
            assert_eq!(cluster.terminate(k), Some(0));
            cluster.spawn(k);
            cluster.await_whole();
        }
        cluster
    });
    let (mut written, mut failed) = (0, Vec::new());
    while !restarts.is_finished() {
        let checked = Instant::now();
        let ready: Vec<_> = addrs.iter().filter(|addr| is_ready(addr)).collect();
        for addr in ready.iter().cycle().take_while(|_| checked.elapsed() < Duration::from_secs(1)) {
            match request(addr, &format!("PUT /api/v1/store/k{written}")) {
                (201, _) => written += 1,
                // The machine stalled this balancer for longer than a node promises to serve.
                _ if checked.elapsed() >= stop_delay => {}
                other => failed.push(other),
            }
        }
    }
    restarts.join().unwrap();
    assert_eq!(failed.first(), None, "{} failed, {written} written", failed.len());
    assert!(written > 0);
}

#[test]
fn the_unit_restarts_after_exit_code_12_with_growing_pauses() {
    let unit = include_str!("../../packaging/quorate.service").replace("\\\n", " ").replace("$$", "$");
    assert!(unit.contains("\nRestartPreventExitStatus=2 11\n"));
    let script = unit.lines().find_map(|line| line.strip_prefix("ExecStopPost=-/bin/sh -c ")).unwrap();
    let (script, dir) = (script.trim_matches('\'').replace("sleep", "echo"), tempfile::tempdir().unwrap());
    let pause_after = |code: u8| {
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", &script]).env("EXIT_STATUS", code.to_string()).env("RUNTIME_DIRECTORY", dir.path());
        String::from_utf8(shell.output().unwrap().stdout).unwrap().trim().to_owned()
    };
    assert_eq!([12, 12, 3, 12, 12, 12, 12, 0].map(pause_after), ["0", "2", "", "6", "14", "30", "30", ""]);
    std::fs::File::open(dir.path().join("pause")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(pause_after(12), "0");
}
