//! Valid clients that stay idle.

use std::net::{Ipv4Addr, SocketAddr};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use crate::DEADLINE;
use crate::node::Node;

/// The protocols that need no native handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Resp,
    Http,
}

/// Connections that are idle after one response.
pub struct Idle {
    _open: Vec<TcpStream>,
}

impl Idle {
    /// Opens `many` connections.
    pub async fn open(node: &Node, protocol: Protocol, many: usize) -> Idle {
        let mut open = Vec::with_capacity(many);
        for k in 0..many {
            let mut stream = connect(node.addr(protocol), k).await;
            let (ask, end): (&[u8], &[u8]) = match protocol {
                Protocol::Resp => (b"PING\r\n", b"+PONG\r\n"),
                Protocol::Http => {
                    (b"GET /health/live HTTP/1.1\r\nhost: localhost\r\n\r\n", b"{\"status\":\"live\"}\n")
                }
            };
            stream.write_all(ask).await.expect("it takes a request");
            timeout(DEADLINE, read_until(&mut stream, end)).await.expect("it answers in time");
            open.push(stream);
        }
        Idle { _open: open }
    }
}

/// Client `k`'s connection. Large runs connect from several addresses, because one has too few ports.
pub async fn connect(to: SocketAddr, k: usize) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a descriptor is free: see ulimit -n");
    if k >= 10_000 {
        let from = Ipv4Addr::new(127, 251, 1, 1 + (k % 200) as u8);
        socket.bind((from, 0).into()).expect("a port is free");
    }
    timeout(DEADLINE, socket.connect(to)).await.expect("it listens in time").expect("it listens")
}

async fn read_until(stream: &mut TcpStream, end: &[u8]) {
    let mut received = Vec::new();
    while !received.ends_with(end) {
        let read = stream.read_buf(&mut received).await.expect("it answers");
        assert_ne!(read, 0, "closed after {:?}", String::from_utf8_lossy(&received));
    }
}
