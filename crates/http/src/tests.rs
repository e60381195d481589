//! The front end over in-memory connections, with a paused clock.

mod admin;
mod batch_scan;
mod counters_expiry;
mod dashboard;
mod errors;
mod events;
mod fuzz;
mod json;
mod limits;
mod node;
mod openapi;
mod repair;
mod retry;
mod store;
mod topology;
mod truncate;
mod watches;

use std::fmt::Write as _;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::connection::Stop;
use crate::frontend::Frontend;
use crate::limits::Limits;
use crate::{connection, routes};
use node::{FakeNode, info};

/// A front end with a fake node.
pub(crate) struct TestServer {
    pub(crate) frontend: Arc<Frontend>,
    pub(crate) node: Arc<FakeNode>,
    pub(crate) stop: watch::Sender<Stop>,
}

/// A parsed answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl TestServer {
    pub(crate) fn new() -> TestServer {
        TestServer::with(Limits::default())
    }

    #[expect(clippy::needless_pass_by_value, reason = "each test makes its limits for this call")]
    pub(crate) fn with(limits: Limits) -> TestServer {
        let node = Arc::new(FakeNode::default());
        let frontend = Arc::new(Frontend::new(Arc::clone(&node) as _, info(), &limits));
        TestServer { frontend, node, stop: watch::Sender::new(Stop::No) }
    }

    /// A connection that buffers `bytes` in each direction.
    pub(crate) fn connect(&self, bytes: usize) -> DuplexStream {
        self.connected(bytes).0
    }

    /// A connection, and the task that serves it.
    fn connected(&self, bytes: usize) -> (DuplexStream, JoinHandle<()>) {
        let (client, server) = tokio::io::duplex(bytes);
        let (frontend, stop) = (Arc::clone(&self.frontend), self.stop.subscribe());
        let serving = tokio::spawn(async move {
            connection::serve(server, None, &frontend, routes::router(&frontend), stop).await;
        });
        (client, serving)
    }

    /// Sends one request; its head is `line` and `headers`, one a line.
    pub(crate) async fn send(&self, line: &str, headers: &str, body: impl AsRef<[u8]>) -> Reply {
        let body = body.as_ref();
        let mut head = format!("{line} HTTP/1.1\r\nhost: h\r\nconnection: close\r\n");
        for header in headers.lines() {
            write!(head, "{header}\r\n").unwrap();
        }
        if !body.is_empty() {
            write!(head, "content-length: {}\r\n", body.len()).unwrap();
        }
        let request = [head.as_bytes(), b"\r\n", body].concat();
        Reply::parse(&self.exchange(&request).await)
    }

    /// Sends `bytes`; everything that comes back until the server closes.
    pub(crate) async fn exchange(&self, bytes: &[u8]) -> Vec<u8> {
        let (client, serving) = self.connected(64 << 10);
        let (mut read, mut write) = tokio::io::split(client);
        let mut answer = Vec::new();
        let sending = async {
            // The server may refuse before it has read everything.
            let _ = write.write_all(bytes).await;
        };
        let ((), read) = tokio::join!(sending, read.read_to_end(&mut answer));
        read.unwrap();
        serving.await.expect("it does not panic");
        answer
    }
}

impl Reply {
    pub(crate) fn parse(bytes: &[u8]) -> Reply {
        let at = bytes.windows(4).position(|window| window == b"\r\n\r\n").expect("a head");
        let head = std::str::from_utf8(&bytes[..at]).unwrap();
        let mut lines = head.lines();
        let status = lines.next().unwrap().split(' ').nth(1).unwrap().parse().unwrap();
        let header = |line: &str| {
            let (name, value) = line.split_once(':').unwrap();
            (name.to_ascii_lowercase(), value.trim().to_owned())
        };
        Reply { status, headers: lines.map(header).collect(), body: bytes[at + 4..].to_vec() }
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// The body as text; of one in JSON, without the end of line that each has.
    pub(crate) fn text(&self) -> &str {
        let text = std::str::from_utf8(&self.body).unwrap();
        match self.header("content-type") {
            Some("application/json" | "application/problem+json") if !text.is_empty() => {
                text.strip_suffix('\n').expect("JSON ends with its line")
            }
            _ => text,
        }
    }

    /// The problem document's type and outcome; checks that it is one.
    pub(crate) fn problem(&self) -> (String, String) {
        assert_eq!(self.header("content-type"), Some("application/problem+json"), "{}", self.text());
        let document: serde_json::Value = serde_json::from_slice(&self.body).unwrap();
        assert_eq!(document["status"], self.status);
        assert!(document["detail"].is_string() && document["title"].is_string());
        let kind = document["type"].as_str().unwrap().trim_start_matches("urn:quorate:problem:");
        (kind.to_owned(), document["outcome"].as_str().unwrap().to_owned())
    }
}
