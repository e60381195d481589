//! Bounds of the memory that Redis clients can use, and for how long.

use std::net::{Shutdown, TcpStream};

use quorate_node::Drain;
use quorate_wire::{RequestBody, ResponseBody};

use super::{Client, ONE};
use crate::tests::cluster::{Cluster, poll};
use crate::tests::http::send;

fn set(client: &mut Client, key: &str, bytes: usize) -> String {
    let value = "v".repeat(bytes);
    client.send(format!("*3\r\n$3\r\nSET\r\n$1\r\n{key}\r\n${bytes}\r\n{value}\r\n").as_bytes());
    client.expect("+OK\r\n");
    format!("${bytes}\r\n{value}\r\n")
}

/// The value of a metric without labels.
fn metric(cluster: &Cluster, name: &str) -> f64 {
    let (status, text) = send(cluster.http_addr("n1"), "GET /metrics", "");
    assert_eq!(status, 200, "{text}");
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap();
    line.parse().unwrap()
}

#[test]
fn a_client_that_asks_for_large_values_and_does_not_read_makes_the_node_read_few_of_them() {
    let cluster = Cluster::start(1, ONE);
    let mut client = Client::new(cluster.resp_addr("n1"));
    let reply = set(&mut client, "k", 200_000);
    let mut observer = cluster.client("n1");
    let before = observer.counter("resp_commands");
    client.send("GET k\r\n".repeat(300).as_bytes());
    let mut begun = 0;
    poll("some were begun", || {
        begun = observer.counter("resp_commands") - before;
        begun > 5
    });
    // What the sockets take, and then a few that wait.
    assert!(begun < 150, "{begun} reads were begun");
    client.expect(&reply.repeat(300));
}

#[test]
fn partial_commands_share_a_limit_and_release_it() {
    let extra = format!("{ONE}[resp]\ncommand_bytes_max = \"1MiB\"\ncommands_bytes_max = \"1MiB\"\n");
    let cluster = Cluster::start(1, &extra);
    let addr = cluster.resp_addr("n1");
    let half = || {
        let mut client = Client::new(addr);
        let part = "v".repeat(700_000);
        client.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$700001\r\n{part}").as_bytes());
        client
    };
    let held = || metric(&cluster, "quorate_resp_half_commands_bytes");
    let mut first = half();
    poll("the first is there", || held() >= 700_000.0);
    let refused = half().rest();
    assert_eq!(
        refused,
        "-TRYAGAIN incomplete commands of all clients exceed 1048576 bytes (resp.commands_bytes_max); the commands were not executed, the connection is closed\r\n"
    );
    first.send(b"v\r\n");
    first.expect("+OK\r\n");
    poll("nothing is half sent", || held() == 0.0);
    drop(half());
    poll("who leaves gives it back", || held() == 0.0);
    let mut observer = cluster.client("n1");
    assert_eq!(observer.counter("resp_commands_bytes_max_hit"), 1);
}

#[test]
fn an_incomplete_command_closes_the_connection_with_an_error_after_the_timeout() {
    let cluster = Cluster::start(1, &format!("{ONE}[resp]\ncommand_timeout = \"50ms\"\n"));
    let addr = cluster.resp_addr("n1");
    let mut idle = Client::new(addr);
    idle.assert_reply("PING", "+PONG\r\n");
    let mut client = Client::new(addr);
    client.send(b"PING\r\n*2\r\n$3\r\nGET\r\n$10\r\nk");
    assert_eq!(
        client.rest(),
        "+PONG\r\n-ERR incomplete command after 50 ms (resp.command_timeout); the commands were not executed, the connection is closed\r\n"
    );
    idle.assert_reply("PING", "+PONG\r\n");
    assert_eq!(cluster.client("n1").counter("resp_command_timeout_hit"), 1);
}

#[test]
fn a_client_that_reads_nothing_is_disconnected_also_if_it_has_sent_everything() {
    let cluster = Cluster::start(1, &format!("{ONE}[resp]\nwrite_timeout = \"100ms\"\n"));
    let addr = cluster.resp_addr("n1");
    set(&mut Client::new(addr), "k", 1 << 20);
    let mut observer = cluster.client("n1");
    let (mut silent, mut finished) = (Client::new(addr), Client::new(addr));
    silent.send("GET k\r\n".repeat(100).as_bytes());
    finished.send("GET k\r\n".repeat(100).as_bytes());
    finished.0.shutdown(Shutdown::Write).unwrap();
    poll("both are cut off", || observer.counter("resp_write_timeout_hit") == 2);
    let mut other = Client::new(addr);
    poll("both are gone", || {
        other.send(b"CLIENT LIST\r\nQUIT\r\n");
        let alone = other.rest().matches("id=").count() == 1;
        other = Client::new(addr);
        alone
    });
}

#[test]
fn a_reply_beyond_the_limit_is_refused_before_its_first_byte_and_one_below_it_is_sent_at_any_speed() {
    let cluster = Cluster::start(1, &format!("{ONE}[resp]\noutput_bytes_max = \"8MiB\"\n"));
    let mut client = Client::new(cluster.resp_addr("n1"));
    let reply = set(&mut client, "k", 1 << 20);
    client.assert_reply(&format!("MGET{}", " k".repeat(8)), &format!("*8\r\n{}", reply.repeat(8)));
    client.assert_reply(
        &format!("MGET{}", " k".repeat(9)),
        "-UNSUPPORTED the reply exceeds 8388608 bytes (resp.output_bytes_max) and is not sent: request fewer keys\r\n",
    );
    client.assert_reply("PING", "+PONG\r\n");
    assert_eq!(cluster.client("n1").counter("resp_output_bytes_max_hit"), 1);
}

#[test]
fn a_draining_node_closes_clients_after_a_reply_and_refuses_new_ones() {
    let cluster = Cluster::start(1, &format!("{ONE}[server]\nshards = 2\n"));
    let addr = cluster.resp_addr("n1");
    let (mut busy, mut silent, mut half) = (Client::new(addr), Client::new(addr), Client::new(addr));
    for client in [&mut busy, &mut silent, &mut half] {
        client.assert_reply("PING", "+PONG\r\n");
    }
    // Paused, so that what is sent when the drain begins is there before its time is up, however slow the machine.
    let replica = cluster.replica("n1");
    replica.pause();
    replica.state.drain(Drain::Clients);
    busy.send(b"SET k v\r\nGET k\r\n");
    half.send(b"*2\r\n$4\r\nECHO\r\n$5\r\nhello\r\n*2\r\n$4\r\nECHO\r\n");
    replica.resume();
    assert_eq!(busy.rest(), "+OK\r\n$1\r\nv\r\n", "what is on its way is done and replied to");
    assert_eq!(half.rest(), "$5\r\nhello\r\n");
    assert_eq!(silent.rest(), "");
    poll("new connections are refused", || TcpStream::connect(addr).is_err());
    assert!((metric(&cluster, "quorate_resp_refused_draining_total") - 3.0).abs() < f64::EPSILON);
}

#[test]
fn many_requests_for_a_status_are_answered_together() {
    let cluster = Cluster::start(1, &format!("{ONE}[server]\nshards = 2\n"));
    let mut own = cluster.client("n1");
    for _ in 0..300 {
        own.send(RequestBody::Status);
    }
    own.flush();
    for _ in 0..300 {
        let answer = own.recv().body;
        assert!(matches!(answer, ResponseBody::Status(_)), "{answer:?}");
    }
    let addr = cluster.resp_addr("n1");
    Client::new(addr).assert_reply("MSET a 1 b 2 c 3", "+OK\r\n");
    let mut clients: Vec<Client> = (0..150).map(|_| Client::new(addr)).collect();
    for client in &mut clients {
        client.send("DBSIZE\r\n".repeat(10).as_bytes());
    }
    for client in &mut clients {
        client.expect(&":3\r\n".repeat(10));
    }
    assert_eq!(own.counter("status_requests_max_hit"), 0);
}
