//! The addresses of one cluster, which no other test has at the same time.
//!
//! Tests and pages name the usual ports, such as 7381 for n1 and 7391 for n2. Each stands for a reserved port of 127.0.0.1, which is the only
//! loopback address of macOS.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Mutex;

use quorate_transport::ReservedPorts;

/// The number of different ports that one cluster can name.
const PORTS_MAX: usize = 63;
/// The distance between the ports of two nodes, as in the shipped `cluster.toml`.
const PORTS_PER_NODE: u16 = 10;
/// What stands before a port in a configuration or a command.
const BEFORE_PORT: [&str; 4] = ["127.0.0.1:", "127.0.0.1 ", " -p ", " --port "];

pub struct Addresses {
    ports: ReservedPorts,
    /// The usual ports that were named so far, in the order of the reserved ones.
    named: Mutex<Vec<u16>>,
}

impl Addresses {
    pub fn reserve() -> Addresses {
        // The tests of one process share its limit, which is 256 on macOS.
        quorate_server::raise_descriptor_limit();
        Addresses { ports: ReservedPorts::new(PORTS_MAX).expect("free ports"), named: Mutex::default() }
    }

    /// The address that stands for `127.0.0.1:port`.
    pub fn at(&self, port: u16) -> SocketAddr {
        let mut named = self.named.lock().expect("no thread has failed");
        let index = named.iter().position(|known| *known == port).unwrap_or_else(|| {
            named.push(port);
            named.len() - 1
        });
        self.ports.addrs()[index]
    }

    /// The address of the listener of node `k` that n1 has at `port`.
    pub fn of(&self, k: usize, port: u16) -> SocketAddr {
        self.at(port + PORTS_PER_NODE * (k as u16 - 1))
    }

    /// Replaces the usual ports in a configuration or a page. `@.2:7381` becomes [`of(2, 7381)`](Self::of).
    pub fn translate(&self, text: &str) -> String {
        // They are named in ascending order, so that consecutive ports stay consecutive.
        let marked = BEFORE_PORT.iter().flat_map(|mark| text.split(mark).skip(1));
        for port in marked.filter_map(split_usual_port).map(|(port, _)| port).collect::<BTreeSet<_>>() {
            self.at(port);
        }
        let mut text = text.to_owned();
        for mark in BEFORE_PORT {
            text = replace_marked(&text, mark, |rest| {
                let (port, rest) = split_usual_port(rest)?;
                Some(format!("{mark}{}{rest}", self.at(port).port()))
            });
        }
        replace_marked(&text, "@.", |rest| {
            let (k, rest) = split_number(rest)?;
            let (port, rest) = split_number(rest.strip_prefix(':')?)?;
            Some(format!("{}{rest}", self.of(k.into(), port)))
        })
    }
}

/// Replaces each `mark` and the text up to the next one by what `replace` makes of that text, if anything.
fn replace_marked(text: &str, mark: &str, replace: impl Fn(&str) -> Option<String>) -> String {
    let mut parts = text.split(mark);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + &replace(part).unwrap_or_else(|| format!("{mark}{part}")))
}

/// Reserved ports have five digits, and so are not translated again.
fn split_usual_port(text: &str) -> Option<(u16, &str)> {
    split_number(text).filter(|(port, _)| (1_000..10_000).contains(port))
}

fn split_number(text: &str) -> Option<(u16, &str)> {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit());
    Some((text[..text.len() - rest.len()].parse().ok()?, rest))
}
