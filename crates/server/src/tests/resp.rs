//! Redis clients over real sockets.

mod atomic;
mod bounds;
mod clients;
mod deletion;
mod overload;
mod pipelines;
mod sentinel;
mod serial;
mod siblings;

use std::fmt::Write as _;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use super::cluster::{Cluster, poll};

/// Longer than anything here takes.
const DEADLINE: Duration = Duration::from_secs(20);

/// A client that parses the length of the replies.
pub(super) struct Client(TcpStream);

impl Client {
    pub(super) fn new(addr: SocketAddr) -> Client {
        let stream = TcpStream::connect(addr).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        Client(stream)
    }

    fn send(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).unwrap();
    }

    fn expect(&mut self, reply: &str) {
        let mut found = vec![0; reply.len()];
        let mut at = 0;
        while at < found.len() {
            match self.0.read(&mut found[at..]) {
                Ok(0) | Err(_) => break,
                Ok(read) => at += read,
            }
        }
        assert_eq!(String::from_utf8_lossy(&found[..at]), reply);
    }

    /// The value that is replied with.
    pub(super) fn ask(&mut self, line: &str) -> String {
        self.send(format!("{line}\r\nQUIT\r\n").as_bytes());
        self.rest().lines().nth(1).unwrap_or_default().to_owned()
    }

    pub(super) fn assert_reply(&mut self, line: &str, reply: &str) {
        self.send(format!("{line}\r\n").as_bytes());
        self.expect(reply);
    }

    /// Reads up to `end`.
    fn until(&mut self, end: &str) -> String {
        let (mut found, mut part) = (Vec::new(), [0; 16 << 10]);
        while !found.ends_with(end.as_bytes()) {
            let read = self.0.read(&mut part).unwrap();
            assert!(read > 0, "closed after {}", String::from_utf8_lossy(&found));
            found.extend_from_slice(&part[..read]);
        }
        String::from_utf8(found).unwrap()
    }

    /// Reads until the other side closes.
    fn rest(&mut self) -> String {
        let mut rest = Vec::new();
        let _ = self.0.read_to_end(&mut rest);
        String::from_utf8_lossy(&rest).into_owned()
    }
}

const ONE: &str = "[[keyspace]]\nn = 1\n";

#[test]
fn a_write_through_one_node_is_read_through_another_with_any_number_of_shards() {
    for shards in [1, 2] {
        let cluster = Cluster::start(3, &format!("[server]\nshards = {shards}\n"));
        cluster.wait_for_links();
        let mut n1 = Client::new(cluster.resp_addr("n1"));
        let mut n2 = Client::new(cluster.resp_addr("n2"));
        for k in 0..20 {
            n1.assert_reply(&format!("SET key:{k} {k}"), "+OK\r\n");
            n2.assert_reply(&format!("STRLEN key:{k}"), if k < 10 { ":1\r\n" } else { ":2\r\n" });
        }
        n2.assert_reply("EXPIRE key:1 100", ":1\r\n");
        n1.assert_reply("TTL key:1", ":100\r\n");
        n1.assert_reply("MGET key:1 key:2 nobody", "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$-1\r\n");
        n2.assert_reply("DEL key:1 key:2 nobody", ":2\r\n");
        n1.assert_reply("EXISTS key:1 key:2 key:3", ":1\r\n");
    }
}

#[test]
fn flushall_empties_the_keyspace_on_all_nodes_and_dbsize_is_0_right_after() {
    for shards in [1, 2] {
        let cluster = Cluster::start(3, &format!("[server]\nshards = {shards}\n"));
        cluster.wait_for_links();
        let mut n1 = Client::new(cluster.resp_addr("n1"));
        let mut n2 = Client::new(cluster.resp_addr("n2"));
        for round in 0..3 {
            for k in 0..50 {
                n1.assert_reply(&format!("SET key:{k} {round}"), "+OK\r\n");
            }
            let flush = ["FLUSHALL", "FLUSHDB ASYNC", "FLUSHALL SYNC"][round];
            n2.assert_reply(&format!("{flush}\r\nDBSIZE\r\nGET key:1"), "+OK\r\n:0\r\n$-1\r\n");
            n1.assert_reply("EXISTS key:2 key:3", ":0\r\n");
        }
        n1.assert_reply("SET key:1 again", "+OK\r\n");
        n2.assert_reply("GET key:1", "$5\r\nagain\r\n");
    }
}

#[test]
fn a_pipeline_over_both_shards_is_replied_to_in_order_and_sees_its_own_writes() {
    let cluster = Cluster::start(1, &format!("{ONE}[server]\nshards = 2\n"));
    let mut client = Client::new(cluster.resp_addr("n1"));
    let (mut sent, mut expected) = (String::new(), String::new());
    for k in 0..2_000 {
        let key = k % 37;
        write!(sent, "SET k{key} {k}\r\nGET k{key}\r\nPING\r\n").unwrap();
        write!(expected, "+OK\r\n${}\r\n{k}\r\n+PONG\r\n", k.to_string().len()).unwrap();
    }
    let mut writer = client.0.try_clone().unwrap();
    let sending = std::thread::spawn(move || writer.write_all(sent.as_bytes()));
    client.expect(&expected);
    sending.join().unwrap().unwrap();
}

#[test]
fn quit_closes_and_an_invalid_command_gets_an_error_and_closes() {
    let cluster = Cluster::start(1, ONE);
    let addr = cluster.resp_addr("n1");
    let mut client = Client::new(addr);
    client.send(b"SET k v\r\nQUIT\r\n");
    assert_eq!(client.rest(), "+OK\r\n+OK\r\n");
    let mut garbled = Client::new(addr);
    garbled.send(b"*1\r\n:1\r\n");
    assert_eq!(garbled.rest(), "-ERR Protocol error: expected '$', got ':'\r\n");
    poll("both are gone", || {
        let mut client = Client::new(addr);
        client.send(b"CLIENT LIST\r\nQUIT\r\n");
        client.rest().matches("id=").count() == 1
    });
}

#[test]
fn a_value_of_a_megabyte_comes_and_goes_in_pieces_and_a_larger_one_is_refused_by_name() {
    let cluster = Cluster::start(1, &format!("{ONE}[limits]\nvalue_bytes_max = \"1MiB\"\n"));
    let mut client = Client::new(cluster.resp_addr("n1"));
    let value = "v".repeat(1 << 20);
    client.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{value}\r\n", value.len()).as_bytes());
    client.expect("+OK\r\n");
    client.assert_reply("GET k", &format!("${}\r\n{value}\r\n", value.len()));
    client.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{value}v\r\n", value.len() + 1).as_bytes());
    client.expect("-UNSUPPORTED value is too large (limit 1048576)");
}

#[test]
fn a_client_that_reads_slowly_gets_all_its_replies() {
    let cluster = Cluster::start(1, ONE);
    let mut client = Client::new(cluster.resp_addr("n1"));
    let value = "v".repeat(100_000);
    client.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$100000\r\n{value}\r\n").as_bytes());
    client.expect("+OK\r\n");
    // Far more than the sockets and the front end buffer: the rest waits until this side reads.
    client.send("GET k\r\n".repeat(400).as_bytes());
    client.expect(&format!("$100000\r\n{value}\r\n").repeat(400));
    client.assert_reply("PING", "+PONG\r\n");
}

#[test]
fn a_client_that_shuts_its_sending_side_gets_all_its_replies_and_then_the_end() {
    let cluster = Cluster::start(1, &format!("{ONE}[server]\nshards = 2\n[resp]\nconnections_max = 1\n"));
    let addr = cluster.resp_addr("n1");
    // The only place is freed a moment after the end of the stream.
    let connect = || {
        let mut client = None;
        poll("the place of the last client is free", || {
            let (next, mut reply) = (client.insert(Client::new(addr)), [0; 7]);
            next.0.write_all(b"PING\r\n").and_then(|()| next.0.read_exact(&mut reply)).is_ok()
                && &reply == b"+PONG\r\n"
        });
        client.unwrap()
    };
    let (mut sent, mut expected) = (String::new(), String::new());
    // More than may be under way at one time, and all behind each other's keys.
    for k in 0..3_000 {
        let key = k % 3;
        write!(sent, "SET k{key} {k}\r\nGET k{key}\r\n").unwrap();
        write!(expected, "+OK\r\n${}\r\n{k}\r\n", k.to_string().len()).unwrap();
    }
    for (sent, expected) in
        [(&*sent, &*expected), ("SET a 1\r\nGET", "+OK\r\n"), ("PING\r\n", "+PONG\r\n"), ("", "")]
    {
        let mut client = connect();
        client.send(sent.as_bytes());
        client.0.shutdown(Shutdown::Write).unwrap();
        assert_eq!(client.rest(), expected);
    }
    connect();
}

#[test]
fn a_client_above_the_limit_is_refused_until_another_disconnects() {
    let cluster = Cluster::start(1, &format!("{ONE}[resp]\nconnections_max = 1\n"));
    let addr = cluster.resp_addr("n1");
    let mut first = Client::new(addr);
    first.assert_reply("PING", "+PONG\r\n");
    assert_eq!(Client::new(addr).rest(), "-ERR max number of clients reached\r\n");
    drop(first);
    poll("the place is free", || {
        let mut next = Client::new(addr);
        let _ = next.0.write_all(b"PING\r\nQUIT\r\n");
        next.rest() == "+PONG\r\n+OK\r\n"
    });
}

#[test]
fn a_configured_password_is_required_and_a_client_can_kill_another() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("password");
    std::fs::write(&file, "secret\n").unwrap();
    let cluster = Cluster::start(1, &format!("{ONE}[resp]\npassword_file = \"{}\"\n", file.display()));
    let addr = cluster.resp_addr("n1");
    let mut client = Client::new(addr);
    client.assert_reply("GET k", "-NOAUTH Authentication required.\r\n");
    client.assert_reply("AUTH secret", "+OK\r\n");
    client.assert_reply("GET k", "$-1\r\n");
    let mut other = Client::new(addr);
    other.assert_reply("AUTH secret", "+OK\r\n");
    let mut own = String::new();
    other.send(b"CLIENT ID\r\n");
    while !own.ends_with('\n') {
        let mut byte = [0];
        other.0.read_exact(&mut byte).unwrap();
        own.push(char::from(byte[0]));
    }
    client.assert_reply(&format!("CLIENT KILL ID {}", own.trim_start_matches(':').trim()), ":1\r\n");
    assert_eq!(other.rest(), "");
}

#[test]
fn a_shutdown_replies_to_commands_in_progress() {
    let mut cluster = Cluster::start(1, ONE);
    let mut client = Client::new(cluster.resp_addr("n1"));
    client.assert_reply("SET k v", "+OK\r\n");
    assert!(cluster.shut_down("n1").drained);
    assert_eq!(client.rest(), "");
    cluster.restart("n1");
    Client::new(cluster.resp_addr("n1")).assert_reply("GET k", "$1\r\nv\r\n");
}

#[test]
fn http_on_the_redis_port_is_closed_and_counted_and_nothing_is_executed() {
    let cluster = Cluster::start(1, ONE);
    let mut page = Client::new(cluster.resp_addr("n1"));
    page.send(b"POST / HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\nSET hacked 1\r\n");
    assert_eq!(page.rest(), "", "no reply, and the end");
    Client::new(cluster.resp_addr("n1")).assert_reply("GET hacked", "$-1\r\n");
    assert_eq!(cluster.client("n1").counter("resp_cross_protocol"), 1);
}
