//! The production machine of a Redis connection, on a simulated node.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_resp::internal::{Connection, Effects};
use quorate_resp::{DriverReply, DriverRequest, Limits, Peer, ServerInfo, Settings};
use quorate_types::{Consistency, Mono};
use quorate_wire::internal::Response;
use quorate_wire::{Broadcast, BroadcastReply};

use crate::cluster::ClientKind;
use crate::cluster::responses::ClientResponse;
use crate::run::context::Context;

/// The client that sends the requests of all connections.
const CLIENT: u64 = 17;
const DEADLINE_MS: u32 = 2_000;

/// A connection to one process of a node.
pub(super) struct RedisConnection {
    pub node: usize,
    incarnation: u64,
    machine: Connection,
    /// The number that the machine gave each request in progress, by its number in the run.
    numbers: BTreeMap<u64, u64>,
    /// The messages to send, each with the time of the last write before it.
    pub published: Vec<(Option<Mono>, Broadcast)>,
}

impl RedisConnection {
    pub fn open(cx: &Context<'_>, node: usize) -> RedisConnection {
        let (keyspace, level) = (&cx.plan.cluster.keyspaces[0], Some(Consistency::LocalQuorum));
        let settings = Settings {
            limits: Limits::default(),
            keyspace: keyspace.id(),
            hash_seed: cx.cluster.topology().ring().seed(),
            read: level,
            write: level,
            password: None,
            cluster: None,
            about: ServerInfo {
                keyspace: keyspace.name.clone(),
                replicas: keyspace.n,
                ..ServerInfo::default()
            },
        };
        let machine = Connection::new(Arc::new(settings), Peer::default(), cx.cluster.now_at(node));
        let incarnation = cx.cluster.incarnation(node);
        RedisConnection { node, incarnation, machine, numbers: BTreeMap::new(), published: Vec::new() }
    }

    pub fn is_open(&self, cx: &Context<'_>) -> bool {
        cx.takes_requests(self.node) && cx.cluster.incarnation(self.node) == self.incarnation
    }

    pub fn send(&mut self, cx: &mut Context<'_>, commands: String) {
        let mut effects = Effects::default();
        self.machine.on_bytes(cx.cluster.now_at(self.node), commands.into(), &mut effects);
        self.carry_out(cx, effects);
    }

    /// Takes an answer if it is for this connection. Returns whether it is.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) -> bool {
        let Some(number) = self.numbers.remove(&answer.number) else { return false };
        if let Some(response) = answer.response.clone().filter(|_| self.is_open(cx)) {
            let mut effects = Effects::default();
            self.machine.on_response(
                cx.cluster.now_at(self.node),
                Response { number, ..response },
                &mut effects,
            );
            self.carry_out(cx, effects);
        }
        true
    }

    /// The new replies, each as one line: a string without its length.
    pub fn take_replies(&mut self) -> Vec<String> {
        let output = self.machine.output().split();
        let is_reply = |line: &&str| !line.starts_with('$') || *line == "$-1";
        String::from_utf8_lossy(&output).lines().filter(is_reply).map(str::to_owned).collect()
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
            let sent = cx.send(CLIENT, self.node, DEADLINE_MS, request.body);
            cx.cluster.set_client_kind(sent.session, self.node, ClientKind::Redis);
            self.numbers.insert(sent.request.number, request.number);
        }
    }
}
