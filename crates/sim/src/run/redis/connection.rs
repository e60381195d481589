//! The production machine of a Redis connection, on a simulated node.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_node::Placement;
use quorate_resp::{Connection, DriverReply, DriverRequest, Effects, Limits, Peer, ServerInfo, Settings};
use quorate_types::{KeyspaceId, Level, Mono};
use quorate_wire::{Broadcast, BroadcastReply, Reply, Response};

use crate::cluster::ClientKind;
use crate::cluster::responses::ClientResponse;
use crate::run::context::{Context, Sender, Sent};

/// The client that sends the requests of all connections to the first keyspace.
const CLIENT: u64 = 17;
const DEADLINE_MS: u32 = 2_000;

/// A connection to one process of a node.
pub(in crate::run) struct RedisConnection {
    pub node: usize,
    client: (Sender, u64),
    incarnation: u64,
    pub deadline_ms: u32,
    /// Its latest request to the node.
    pub last_sent: Option<Sent>,
    machine: Connection,
    /// Its settings and the tag of the topology that they were last derived from, if they follow the topology.
    following: Option<(Settings, Option<u64>)>,
    /// The number that the machine gave each request in progress, by its number in the run.
    numbers: BTreeMap<u64, u64>,
    /// The messages to send, each with the time of the last write before it.
    pub published: Vec<(Option<Mono>, Broadcast)>,
}

impl RedisConnection {
    pub fn open(cx: &Context<'_>, node: usize) -> RedisConnection {
        let keyspace = &cx.plan.cluster.keyspaces[0];
        let mut settings = settings(cx, &keyspace.name, Some(Level::LocalQuorum));
        settings.about.replicas = keyspace.n;
        RedisConnection::new(cx, node, (Sender::Redis, CLIENT), settings)
    }

    /// A connection of `client` to the keyspace `name`, whose kind and levels it takes from the topology of its node.
    pub fn open_in(cx: &Context<'_>, node: usize, client: (Sender, u64), name: &str) -> RedisConnection {
        let settings = settings(cx, name, None);
        let following = Some((settings.clone(), None));
        RedisConnection { following, ..RedisConnection::new(cx, node, client, settings) }
    }

    fn new(cx: &Context<'_>, node: usize, client: (Sender, u64), settings: Settings) -> RedisConnection {
        let machine = Connection::new(Arc::new(settings), Peer::default(), cx.cluster.now_at(node));
        let incarnation = cx.cluster.incarnation(node);
        let (following, numbers, published, last_sent) = Default::default();
        RedisConnection {
            node,
            client,
            incarnation,
            deadline_ms: DEADLINE_MS,
            last_sent,
            machine,
            following,
            numbers,
            published,
        }
    }

    /// Tells the machine the kind of its keyspace, as a server does after each new topology. The connection is on the first shard.
    fn follow_topology(&mut self, cx: &Context<'_>) {
        let Some((settings, tag)) = &mut self.following else { return };
        let topology = &cx.cluster.active_topology(self.node).topology;
        if tag.replace(topology.tag()) == Some(topology.tag()) {
            return;
        }
        let (mut settings, keyspace) = (settings.clone(), topology.keyspace(settings.keyspace));
        if let Some(keyspace) = keyspace {
            let about = &mut settings.about;
            (about.is_serial, about.has_siblings) =
                (keyspace.spec().is_serial(), keyspace.policy().has_siblings());
            (about.cache_bytes_max, about.replicas) =
                (keyspace.spec().cache_bytes_max(), keyspace.policy().n);
            about.has_transactions = topology.has_transactions() && keyspace.spec().takes_transactions();
            about.purge_delay = std::time::Duration::from_millis(cx.cluster.spec().tuning.purge_delay_ms);
        }
        self.machine.set_settings(Arc::new(settings));
        self.machine.set_policy(keyspace.map(Placement::policy).cloned());
    }

    pub fn is_open(&self, cx: &Context<'_>) -> bool {
        cx.takes_requests(self.node) && cx.cluster.incarnation(self.node) == self.incarnation
    }

    pub fn send(&mut self, cx: &mut Context<'_>, commands: impl Into<Bytes>) {
        self.follow_topology(cx);
        let mut effects = Effects::default();
        self.machine.on_bytes(cx.cluster.now_at(self.node), commands.into(), &mut effects);
        self.carry_out(cx, effects);
    }

    /// Takes an answer if it is for this connection.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) {
        let Some(number) = self.numbers.remove(&answer.number) else { return };
        if let Some(response) = answer.response.clone().filter(|_| self.is_open(cx)) {
            self.follow_topology(cx);
            let mut effects = Effects::default();
            let response = Response { number, ..response };
            self.machine.on_response(cx.cluster.now_at(self.node), response, &mut effects);
            self.carry_out(cx, effects);
        }
    }

    /// The new replies, each as one line: a string without its length.
    pub fn take_replies(&mut self) -> Vec<String> {
        let output = self.machine.output().split();
        let is_reply = |line: &&str| !line.starts_with('$') || *line == "$-1";
        String::from_utf8_lossy(&output).lines().filter(is_reply).map(str::to_owned).collect()
    }

    /// The new replies of a connection that speaks RESP3.
    pub fn take_decoded(&mut self) -> Vec<Reply> {
        let mut output = self.machine.output().split().freeze();
        std::iter::from_fn(|| decode(&mut output)).collect()
    }

    fn carry_out(&mut self, cx: &mut Context<'_>, mut effects: Effects) {
        while !effects.driver_requests.is_empty() {
            let (id, DriverRequest::Broadcast(message)) = effects.driver_requests.remove(0) else {
                unreachable!("simulated clients ask the driver only to publish")
            };
            self.published.push((self.machine.last_write(cx.now()), message));
            let reply = DriverReply::Broadcast(BroadcastReply::default());
            self.machine.on_driver_reply(cx.cluster.now_at(self.node), id, &reply, &mut effects);
        }
        for request in effects.asks {
            let (sender, client) = self.client;
            let sent = cx.send(sender, client, self.node, self.deadline_ms, request.body);
            cx.cluster.set_client_kind(sent.session, self.node, ClientKind::Redis);
            self.numbers.insert(sent.request.number, request.number);
            self.last_sent = Some(sent);
        }
    }
}

/// Takes the first reply from `output`.
fn decode(output: &mut Bytes) -> Option<Reply> {
    let line = output.split_to(output.iter().position(|byte| *byte == b'\n')? + 1);
    let text = str::from_utf8(&line[1..]).ok()?.trim_end();
    let len = text.parse::<usize>().ok();
    Some(match line[0] {
        b'_' => Reply::Null,
        b'+' => Reply::Status(text.to_owned().into()),
        b'-' => Reply::Error(text.to_owned()),
        b':' => Reply::Integer(text.parse().ok()?),
        b'$' => Reply::Bulk(output.split_to(len? + 2).slice(..len?)),
        b'*' => Reply::Array((0..len?).map(|_| decode(output)).collect::<Option<_>>()?),
        b'~' => Reply::Set((0..len?).map(|_| decode(output)).collect::<Option<_>>()?),
        b'%' => Reply::Map((0..len?).map(|_| decode(output).zip(decode(output))).collect::<Option<_>>()?),
        _ => return None,
    })
}

fn settings(cx: &Context<'_>, keyspace: &str, level: Option<Level>) -> Settings {
    Settings {
        limits: Limits::default(),
        keyspace: KeyspaceId::of_name(keyspace),
        hash_seed: cx.cluster.topology().ring().seed(),
        read: level,
        write: level,
        password: None,
        cluster: None,
        about: ServerInfo { keyspace: keyspace.to_owned(), ..ServerInfo::default() },
    }
}
