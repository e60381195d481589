//! What each failure becomes for a Redis client, over HTTP, in the Rust client and in `kvctl`.
//!
//! The failures are given as the bytes that release 0.8.0 sends, so the test does not depend on their types.

use std::fmt::Write as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_client::{Client, ClientConfig, Options};
use quorate_http::{BoxFuture, Feed, Frontend, Hosts, Names, Stop};
use quorate_ring::{Member, Ring};
use quorate_transport::memory::{Fabric, FabricOptions, LinkFaults, Network};
use quorate_transport::{Connection, Listener, Transport, handshake};
use quorate_types::{ClusterId, Generation, KeyspaceId, Level, Mono, NodeId, Now, SessionId, Trace};
use quorate_wire::{
    PROTOCOL_MAX, Request, RequestBody, Response, ResponseBody, RingKeyspace, RingNode, RingView, Welcome,
    decode, frame_of,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

/// For each failure, a line with its bytes as numbers and a text, and indented lines with what becomes of it.
const PINNED: &str = include_str!("causes.txt");

/// The body of a response whose bytes are given as in `6 1 "disk_space"`.
fn body_of(line: &str) -> ResponseBody {
    let mut body = vec![1];
    for (index, part) in line.split('"').enumerate() {
        if index % 2 == 0 {
            body.extend(part.split_whitespace().map(|byte| byte.parse::<u8>().unwrap()));
        } else {
            let length = [part.len() as u8 | 0x80, (part.len() >> 7) as u8];
            body.extend(length.iter().chain(part.as_bytes()));
        }
    }
    body.push(0);
    let covered = [&[1, 33, 2][..], &(body.len() as u32).to_le_bytes(), &body].concat();
    let header = [covered.len() as u32, crc32fast::hash(&covered)].map(u32::to_le_bytes).concat();
    let message = decode([header, covered].concat().into()).next().unwrap();
    Response::try_from(message.expect(line)).unwrap().body
}

fn redis_error(body: &ResponseBody) -> String {
    let settings = quorate_resp::Settings {
        limits: quorate_resp::Limits::default(),
        keyspace: KeyspaceId::of_name("default"),
        hash_seed: 5,
        read: None,
        write: None,
        password: None,
        cluster: None,
        about: quorate_resp::ServerInfo::default(),
    };
    let now = Now { mono: Mono(0), wall_ms: 1 };
    let mut connection = quorate_resp::Connection::new(settings.into(), quorate_resp::Peer::default(), now);
    let mut effects = quorate_resp::Effects::default();
    connection.on_bytes(now, Bytes::from_static(b"GET k\r\n"), &mut effects);
    let response = Response { number: effects.asks[0].number, body: body.clone(), receipt: None };
    connection.on_response(now, response, &mut effects);
    String::from_utf8_lossy(connection.output()).trim_end().to_owned()
}

/// A node that gives every request of an HTTP client this answer.
struct Failing(ResponseBody);

impl quorate_http::Node for Failing {
    fn submit(
        &self,
        request: Request,
        _: Option<Trace>,
        _: Option<quorate_http::ReplyClaim>,
    ) -> oneshot::Receiver<Response> {
        let (sender, receiver) = oneshot::channel();
        sender.send(Response { number: request.number, body: self.0.clone(), receipt: None }).unwrap();
        receiver
    }

    fn cluster(&self) -> BoxFuture<'_, Option<quorate_status::ClusterStatus>> {
        Box::pin(async { None })
    }

    fn names(&self) -> Arc<Names> {
        Names::of_ring(&ring()).into()
    }

    fn wall_ms(&self) -> u64 {
        1
    }

    fn feed(&self) -> Arc<Feed> {
        Feed::new(1, 1).into()
    }
}

/// The status, `Retry-After` and the problem document.
#[tokio::main(flavor = "current_thread")]
async fn http_error(body: &ResponseBody) -> String {
    let info = quorate_http::ServerInfo {
        node: "n1".into(),
        cluster: "test".into(),
        version: String::new(),
        generation: 1,
        keyspace: "default".into(),
        hosts: Hosts::new([127, 0, 0, 1].into(), ["h"]),
    };
    let frontend = Frontend::new(Arc::new(Failing(body.clone())), info, &quorate_http::Limits::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let stop = watch::Sender::new(Stop::No);
    tokio::spawn(Arc::new(frontend).serve(listener, stop.subscribe()));
    let request =
        b"PUT /api/v1/store/k HTTP/1.1\r\nhost: h\r\nconnection: close\r\ncontent-length: 1\r\n\r\nv";
    stream.write_all(request).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let (head, document) = answer.split_once("\r\n\r\n").unwrap();
    let retry = head.lines().find_map(|line| line.strip_prefix("retry-after: ")).unwrap_or("none");
    let mut document: serde_json::Map<_, _> = serde_json::from_str(document).unwrap();
    let status = document.remove("status").unwrap();
    document.retain(|name, _| !matches!(name.as_str(), "title" | "detail"));
    format!("{status}, Retry-After {retry}, {}", serde_json::Value::from(document))
}

const NODES: [&str; 3] = ["n1", "n2", "n3"];

fn ring() -> RingView {
    let id = KeyspaceId::of_name("default");
    let members = NODES.map(|name| Member::new(NodeId::of_name(name), 1.0, None));
    let ring = Ring::build(5, &members, &[(id, 3)]).unwrap();
    let node = |name: &str| RingNode {
        node: NodeId::of_name(name),
        name: name.into(),
        addr: format!("{name}:1"),
        capacity: 1.0.into(),
        zone: None,
        alive: true,
        vnodes: ring.vnodes().filter(|it| it.1 == NodeId::of_name(name)).map(|it| it.0).collect(),
        owned_partitions: 0,
    };
    RingView {
        cluster: ClusterId::of_name("test"),
        cluster_name: "test".into(),
        ring_hash: ring.hash(),
        hash_seed: 5,
        nodes: NODES.map(node).into(),
        keyspaces: vec![RingKeyspace {
            id,
            name: "default".into(),
            n: 3,
            read: Level::One,
            write: Level::One,
        }],
    }
}

/// More virtual time than a new connection takes, and less than any pause of the client.
const NO_PAUSE: Duration = Duration::from_millis(20);

/// The failure that all nodes answer with, and the times of the attempts that they have got.
type Attempts = Arc<(ResponseBody, Mutex<Vec<Instant>>)>;

async fn serve(name: &'static str, listener: Box<dyn Listener>, ring: RingView, attempts: Attempts) {
    while let Ok(connection) = listener.accept().await {
        tokio::spawn(answer(name, connection, ring.clone(), Arc::clone(&attempts)));
    }
}

async fn answer(name: &str, mut connection: Connection, ring: RingView, attempts: Attempts) {
    handshake::receive_hello(&mut connection, Duration::from_secs(1)).await.unwrap();
    let welcome = Welcome {
        protocol: PROTOCOL_MAX,
        node: NodeId::of_name(name),
        generation: Generation(1),
        shards: 1,
        ring_hash: ring.ring_hash,
        session: SessionId(1),
    };
    handshake::welcome(&connection, welcome).unwrap();
    let mut frames = Vec::new();
    while connection.source.recv(&mut frames).await.is_ok() {
        for message in frames.drain(..).flat_map(decode) {
            let request = Request::try_from(message.unwrap()).unwrap();
            let body = if request.body == RequestBody::Datacenters {
                ResponseBody::Datacenters(Box::new(ring.clone().into()))
            } else {
                attempts.1.lock().unwrap().push(Instant::now());
                attempts.0.clone()
            };
            let response = Response { number: request.number, body, receipt: None };
            connection.sink.try_send(frame_of(&response).unwrap()).unwrap();
        }
    }
}

/// How the client repeats a read, and the exit code of `kvctl` if all attempts fail.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn retry_and_exit(body: &ResponseBody, ring: &RingView) -> String {
    let fabric = Fabric::new(Network::new(1, LinkFaults::default()), FabricOptions::default());
    let attempts: Attempts = Arc::new((body.clone(), Mutex::default()));
    for name in NODES {
        let listener = fabric.node(NodeId::of_name(name)).listen(&format!("{name}:1")).await.unwrap();
        tokio::spawn(serve(name, listener, ring.clone(), Arc::clone(&attempts)));
    }
    let mut config = ClientConfig::new(["n1:1"]);
    config.seed = Some(7);
    config.backoff = Duration::from_millis(200);
    let client = Client::connect_over(Arc::new(fabric.node(NodeId(9))), config).await.unwrap();
    let error = client.get("k", &Options::default()).await.unwrap_err();
    let retry = match attempts.1.lock().unwrap()[..] {
        [] | [_] => "never",
        [first, second] if second - first < NO_PAUSE => "once",
        [first, second, ..] if second - first < NO_PAUSE => "at once",
        _ => "after a pause",
    };
    format!("repeated {retry}, exit code {} ({})", super::exit(&error) as u8, super::kind(&error))
}

#[test]
fn each_cause_keeps_its_redis_error_http_status_retry_and_exit_code() {
    let ring = ring();
    let mut found = String::new();
    for line in PINNED.lines().filter(|line| !line.starts_with(' ')) {
        let body = body_of(line);
        let results = [redis_error(&body), http_error(&body), retry_and_exit(&body, &ring)];
        writeln!(found, "{line}\n  {}", results.join("\n  ")).unwrap();
    }
    assert!(found == PINNED, "this differs from causes.txt:\n{found}");
}
