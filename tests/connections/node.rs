//! A replica in a process of its own, seen from outside.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use quorate_test_support::one_node::OneNode;

use crate::DEADLINE;
use crate::clients::Protocol;

/// A replica process, which is killed when dropped.
pub struct Node(OneNode);

impl Node {
    /// Starts a node on an address of its own; `extra` is appended to its configuration.
    pub fn start(extra: &str) -> Node {
        Node(OneNode::start(&format!(
            "[cluster]\nname = \"connections\"\n[[node]]\nid = \"n1\"\naddr = \"127.0.0.1:7381\"\n\
                 resp_addr = \"127.0.0.1:7379\"\nhttp_addr = \"127.0.0.1:7380\"\n\
                 [[keyspace]]\nn = 1\nread = \"ONE\"\nwrite = \"ONE\"\n[wal]\nsegment_bytes = \"4MiB\"\n{extra}"
        )))
    }

    /// The address for `protocol`.
    pub fn addr(&self, protocol: Protocol) -> SocketAddr {
        let port = match protocol {
            Protocol::Resp => 7379,
            Protocol::Http => 7380,
        };
        self.0.addresses.at(port)
    }

    fn connect(&self, protocol: Protocol) -> TcpStream {
        let stream = TcpStream::connect(self.addr(protocol)).expect("it listens");
        stream.set_read_timeout(Some(DEADLINE)).expect("a timeout is set");
        stream
    }

    /// How many sockets it has open.
    pub fn sockets(&self) -> usize {
        let open = std::fs::read_dir(format!("/proc/{}/fd", self.0.child.id())).expect("it runs").flatten();
        // A descriptor that was closed meanwhile has no link.
        let targets = open.filter_map(|entry| std::fs::read_link(entry.path()).ok());
        targets.filter(|target| target.to_string_lossy().starts_with("socket:")).count()
    }

    /// Its resident memory.
    pub fn resident_kib(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.child.id())).expect("it runs");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("Linux reports it");
        line.trim().trim_end_matches(" kB").parse().expect("a number")
    }

    /// Waits until it has no more sockets open than `before`.
    pub fn wait_for_sockets(&self, before: usize) {
        let deadline = Instant::now() + DEADLINE;
        while self.sockets() > before {
            assert!(Instant::now() < deadline, "{} sockets, there were {before}", self.sockets());
            std::thread::park_timeout(Duration::from_millis(5));
        }
    }

    /// Waits until at most `most` KiB are resident. Returns how long that took.
    pub fn wait_for_resident_kib(&self, most: u64) -> Duration {
        let begun = Instant::now();
        while self.resident_kib() > most {
            let resident = self.resident_kib();
            assert!(
                begun.elapsed() < DEADLINE,
                "{resident} KiB resident, at most {most} were expected by now"
            );
            std::thread::park_timeout(Duration::from_millis(5));
        }
        begun.elapsed()
    }

    /// The bytes that a client receives without sending anything.
    pub fn first_bytes(&self, protocol: Protocol) -> String {
        let mut words = String::new();
        self.connect(protocol).read_to_string(&mut words).expect("it replies and closes");
        words
    }

    /// Writes by RESP and reads the value by HTTP.
    pub fn must_serve(&self) {
        let mut resp = self.connect(Protocol::Resp);
        resp.write_all(b"SET probe served\r\n").expect("it takes a command");
        let mut reply = [0; 5];
        resp.read_exact(&mut reply).expect("it replies");
        assert_eq!(&reply, b"+OK\r\n");
        let mut http = self.connect(Protocol::Http);
        let ask = b"GET /api/v1/store/probe HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
        http.write_all(ask).expect("it takes a request");
        let mut answer = String::new();
        http.read_to_string(&mut answer).expect("it answers");
        assert!(answer.starts_with("HTTP/1.1 200") && answer.trim_end().ends_with("\"served\"}"), "{answer}");
    }

    /// The latency of sequential RESP writes.
    pub fn latencies(&self) -> String {
        let mut resp = self.connect(Protocol::Resp);
        let mut taken = Histogram::<u64>::new_with_max(DEADLINE.as_micros() as u64, 3).expect("three digits");
        let mut reply = [0; 5];
        for _ in 0..500 {
            let begun = Instant::now();
            resp.write_all(b"SET probe served\r\n").expect("it takes a command");
            resp.read_exact(&mut reply).expect("it replies");
            taken.saturating_record(begun.elapsed().as_micros() as u64);
        }
        let at = |quantile| Duration::from_micros(taken.value_at_quantile(quantile));
        format!("SET takes {:?} (median), {:?} (99 %)", at(0.5), at(0.99))
    }

    /// One of its counters.
    pub fn counter(&self, name: &str) -> u64 {
        let output = Command::new(env!("CARGO_BIN_EXE_kvctl"))
            .args(["--endpoints", &self.0.addresses.at(7381).to_string(), "-o", "json", "status"])
            .output()
            .expect("kvctl runs");
        let received = String::from_utf8_lossy(&output.stdout);
        let (_, behind) =
            received.split_once(&format!("\"{name}\":")).unwrap_or_else(|| panic!("no {name} in {received}"));
        let digits: String = behind.trim_start().chars().take_while(char::is_ascii_digit).collect();
        digits.parse().expect("a number")
    }

    /// Whether its process runs.
    pub fn is_alive(&self) -> bool {
        std::path::Path::new(&format!("/proc/{}/fd/0", self.0.child.id())).exists()
    }
}
