//! A replica as a process: file descriptors, signals, standard error that is not read.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use quorate_test_support::cluster::{Cluster, Spec};
use quorate_types::Level;

/// One node that Redis and HTTP clients reach, too.
fn prepare(more: &'static str) -> Cluster {
    let cluster =
        Cluster::prepare(&Spec { nodes: 1, n: 1, read: "one", write: "one", more, ..Spec::default() });
    let (redis, http) = (redis(&cluster), http(&cluster));
    edit(
        &cluster,
        "id = \"n1\"\n",
        &format!("id = \"n1\"\nresp_addr = \"{redis}\"\nhttp_addr = \"{http}\"\n"),
    );
    cluster
}

fn edit(cluster: &Cluster, before: &str, after: &str) {
    let config = std::fs::read_to_string(cluster.config()).expect("it was written");
    assert!(config.contains(before), "{config}");
    std::fs::write(cluster.config(), config.replace(before, after)).expect("written");
}

fn redis(cluster: &Cluster) -> String {
    cluster.at(8379)
}

fn http(cluster: &Cluster) -> String {
    cluster.at(8380)
}

/// A client that has sent `command`, and the first line of the reply.
fn say(addr: &str, command: &str) -> (TcpStream, String) {
    let mut stream = TcpStream::connect(addr).expect("somebody listens");
    stream.set_read_timeout(Some(Duration::from_secs(20))).expect("a timeout");
    let mut line = String::new();
    // A refused connection may be closed before the command is sent.
    let _ = stream.write_all(command.as_bytes());
    let _ = BufReader::new(&stream).read_line(&mut line);
    (stream, line)
}

fn metric(cluster: &Cluster, name: &str) -> Option<u64> {
    let mut stream = TcpStream::connect(http(cluster)).expect("somebody listens");
    stream.write_all(b"GET /metrics HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n\r\n").expect("sent");
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("an answer");
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

/// Runs the replica after `ulimit` with these arguments.
fn limit(cluster: &mut Cluster, ulimit: &str) {
    let script = format!("ulimit {ulimit}; exec \"$@\"");
    cluster.launch(1).before = ["sh", "-c", &script, "sh"].map(Into::into).to_vec();
}

#[test]
fn clients_that_use_up_the_file_descriptors_are_refused_by_name_and_the_log_goes_on() {
    let mut cluster = prepare("");
    limit(&mut cluster, "-n 128");
    cluster.start_all();
    let (_first, pong) = say(&redis(&cluster), "PING\r\n");
    assert_eq!(pong, "+PONG\r\n");
    let (mut served, mut refused) = (Vec::new(), 0);
    for _ in 0..300 {
        let (stream, said) = say(&redis(&cluster), "PING\r\n");
        match said.as_str() {
            "+PONG\r\n" => served.push(stream),
            "-ERR max number of clients reached\r\n" => refused += 1,
            other => panic!("{other:?}"),
        }
    }
    assert!(served.len() > 15 && refused > 100, "{} served, {refused} refused", served.len());
    let checks: Vec<_> = (0..17)
        .map(|_| say(&http(&cluster), "GET /health/live HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n"))
        .collect();
    let said: Vec<&str> = checks.iter().map(|(_, said)| said.trim_end()).collect();
    assert_eq!(said[..16], ["HTTP/1.1 200 OK"; 16], "a node that is full is alive");
    assert_eq!(said[16], "HTTP/1.1 503 Service Unavailable");
    drop(checks);
    // The connections that waited for the start are gone by now: there is room for a few.
    let own: Vec<_> = std::iter::from_fn(|| cluster.client_of(&[1])).take(20).collect();
    assert!(own.len() < 20, "clients of the own protocol are refused, too");
    cluster.await_log(1, "open_files_max");

    // Handshakes that never end take no descriptor of the log: <https://github.com/scylladb/scylladb/issues/11080>.
    let silent: Vec<_> = (0..80).map(|_| TcpStream::connect(cluster.addr(1)).expect("queued")).collect();
    // Six segments of 4 MiB.
    let value = "x".repeat(1 << 20);
    for k in 0..24 {
        let mut client = served.last().expect("some are served");
        write!(client, "*3\r\n$3\r\nSET\r\n$3\r\nk{k:02}\r\n${}\r\n{value}\r\n", value.len()).expect("sent");
        let mut line = String::new();
        BufReader::new(client).read_line(&mut line).expect("an answer");
        assert_eq!(line, "+OK\r\n");
    }
    drop((served, silent));
    cluster.await_that("there is room again", || say(&redis(&cluster), "PING\r\n").1 == "+PONG\r\n");
    let hits = || metric(&cluster, "quorate_limit_hits_total{limit=\"open_files_max\"}");
    cluster.await_that("the refusals are counted", || hits() > Some(100));
    assert_eq!(cluster.terminate(1), Some(0));
}

#[test]
fn a_node_may_open_as_many_files_as_the_hard_limit_allows() {
    let mut cluster = prepare("");
    limit(&mut cluster, "-Sn 100; ulimit -Hn 200");
    cluster.start_all();
    assert_eq!(metric(&cluster, "process_max_fds"), Some(200));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /dev/full")]
fn output_that_cannot_be_written_keeps_no_node_from_serving() {
    let cluster = prepare("");
    for output in ["/dev/full", "/dev/null"] {
        let output = || std::fs::OpenOptions::new().write(true).open(output).expect("a device");
        let child = cluster.command(1).stdout(output()).stderr(output()).spawn().expect("it starts");
        let mut child = Own(child);
        await_serving(&cluster, &mut child.0);
        assert_eq!(terminate(&cluster, child), Some(0));
    }
}

fn await_serving(cluster: &Cluster, child: &mut Child) {
    cluster.await_that("it serves", || {
        assert!(child.try_wait().expect("a child").is_none(), "it ended");
        cluster.status(1).is_some()
    });
}

/// A replica that the cluster does not know; dropped, it is killed.
struct Own(Child);

impl Drop for Own {
    fn drop(&mut self) {
        // It has ended already if the test passed.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Starts the replica with a standard error that the test may read, and waits until it serves.
fn spawn_piped(cluster: &Cluster) -> Own {
    let command = &mut cluster.command(1);
    let mut child = Own(command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("it starts"));
    await_serving(cluster, &mut child.0);
    child
}

/// Has the node log 500 lines: those of requests that belong to a trace.
fn log_lines(cluster: &Cluster) {
    let trace = "traceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    let request = format!("GET /api/v1/store/k HTTP/1.1\r\nhost: 127.0.0.1\r\n{trace}\r\n");
    let requests = format!("{request}\r\n").repeat(499) + &request + "connection: close\r\n\r\n";
    let mut stream = TcpStream::connect(http(cluster)).expect("somebody listens");
    let mut sending = stream.try_clone().expect("a second handle");
    std::thread::spawn(move || sending.write_all(requests.as_bytes()).expect("sent"));
    let mut answers = String::new();
    stream.read_to_string(&mut answers).expect("answers");
    assert_eq!(answers.matches("HTTP/1.1 ").count(), 500);
}

fn signal(child: &Child, name: &str) {
    let script = format!("kill -{name} {}", child.id());
    assert!(Command::new("sh").args(["-c", &script]).status().expect("sh runs").success());
}

fn terminate(cluster: &Cluster, mut child: Own) -> Option<i32> {
    signal(&child.0, "TERM");
    let mut status = None;
    cluster.await_that("it ends", || {
        status = child.0.try_wait().expect("a child");
        status.is_some()
    });
    status.and_then(|status| status.code())
}

#[all_tests::only("long")]
#[test]
fn a_node_whose_standard_error_nobody_reads_serves_and_ends_and_counts_the_lines_that_are_lost() {
    let cluster = prepare("[log]\nfilter = \"quorate_http=debug,info\"\n");
    let mut child = spawn_piped(&cluster);
    // 64 KiB fit into the pipe, 1 MiB waits.
    cluster.await_that("lines are lost", || {
        log_lines(&cluster);
        metric(&cluster, "quorate_log_lines_lost_total") > Some(0)
    });
    cluster.put(1, "k", "v", Level::One).expect("written");
    assert_eq!(cluster.get(1, "k", Level::One).expect("read").as_deref(), Some("v"));

    let mut stderr = BufReader::new(child.0.stderr.take().expect("it is piped"));
    let mut line = String::new();
    while !line.contains("log lines were lost") {
        line.clear();
        assert_ne!(stderr.read_line(&mut line).expect("text"), 0, "it ended");
    }
    let before = metric(&cluster, "quorate_log_lines_lost_total");
    drop(stderr);
    cluster.await_that("what can't be written is lost, too", || {
        log_lines(&cluster);
        metric(&cluster, "quorate_log_lines_lost_total") > before
    });
    assert_eq!(terminate(&cluster, child), Some(0));
}

#[test]
fn a_signal_ends_a_node_that_has_not_started_yet() {
    let mut cluster = prepare("");
    cluster.start_all();
    for name in ["TERM", "INT"] {
        std::fs::write(cluster.log(1), "").expect("emptied");
        // Another process has its directory and its addresses: it waits.
        let mut second = Own(cluster.command(1).stdout(Stdio::null()).spawn().expect("it starts"));
        cluster.await_log(1, "trying again");
        signal(&second.0, name);
        assert_eq!(second.0.wait().expect("reaped").code(), Some(0), "{name}");
        cluster.await_log(1, "ended by a signal before it served");
    }
    assert_eq!(cluster.terminate(1), Some(0));
}

#[test]
fn at_sighup_a_node_goes_on_with_the_filter_and_the_password_of_its_configuration() {
    let mut cluster = prepare("[log]\nfilter = \"info\"\n\n[resp]\npassword_file = \"password\"\n");
    let password = cluster.folder().join("password");
    std::fs::write(&password, "old\n").expect("written");
    cluster.credentials = quorate_client::Credentials::default().with_password("old");
    cluster.start_all();
    let (mut known, said) = say(&redis(&cluster), "AUTH old\r\n");
    assert_eq!(said, "+OK\r\n");

    edit(&cluster, "filter = \"info\"", "filter = \"info,quorate_wal=debug\"");
    std::fs::write(&password, "new\n").expect("written");
    cluster.signal(1, "HUP");
    cluster.await_log(1, "reloaded; changed log.filter");
    cluster.await_log(1, "info,quorate_wal=debug");
    assert!(say(&redis(&cluster), "AUTH old\r\n").1.starts_with("-WRONGPASS"));
    assert_eq!(say(&redis(&cluster), "AUTH new\r\n").1, "+OK\r\n");
    known.write_all(b"PING\r\n").expect("still open");
    let mut line = String::new();
    BufReader::new(&known).read_line(&mut line).expect("an answer");
    assert_eq!(line, "+PONG\r\n", "who was let in stays");

    for signal in ["USR1", "USR2"] {
        std::fs::write(cluster.log(1), "").expect("emptied");
        cluster.signal(1, signal);
        cluster.await_log(1, "SIGUSR1 and SIGUSR2 do nothing");
    }

    edit(&cluster, "[log]", "[lag]");
    cluster.signal(1, "HUP");
    cluster.await_log(1, "can't read the configuration");
    assert_eq!(say(&redis(&cluster), "AUTH new\r\n").1, "+OK\r\n");
    assert_eq!(cluster.terminate(1), Some(0));
}

#[test]
fn signals_that_come_together_are_one_request_to_end() {
    let cluster = prepare("");
    let child = spawn_piped(&cluster);
    // As when a terminal and the program that started the node both pass Ctrl-C on.
    signal(&child.0, "INT");
    assert_eq!(terminate(&cluster, child), Some(0));
}
