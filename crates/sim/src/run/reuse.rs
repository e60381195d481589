//! Redis clients of a keyspace that is dropped and created again, judged by their commands and replies:
//!
//! - N1: a `GET` never returns the value of another key;
//! - N2: a `GET` that is sent after the reply to a `SET` returns its value, if the keyspace was created before the `SET` was sent, and is
//!   not dropped before the `GET` is answered.
//!
//! N2 promises nothing in a cache, or once a disk is lost. Nor does it while two nodes
//! have not heard of the creation, because they can be a majority of the replicas that the dropped keyspace had.
//!
//! Each key is set at most once, so the order of timestamps does not matter. It is often read before that, which puts its absence
//! into the cache of a runner. A write that goes past the runner then stays hidden.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_node::Topology;
use quorate_types::{BucketId, KeyspaceId, Mono, TruncationMark};

use super::context::{Context, Sender};
use super::losses::Losses;
use super::redis::connection::RedisConnection;
use super::timeline::Span;
use crate::cluster::REUSED_KEYSPACE;
use crate::cluster::responses::ClientResponse;
use crate::interpreter::SPIN;
use crate::plan::ReuseClients;
use crate::rules::{Excuse, Rule};

const CLIENT: u64 = 21;
/// A new connection sends so many writes in quick succession, so that some are under way when its node learns the topology. The same
/// number of its next keys are read in advance.
const FIRST_WRITES: u64 = 24;
const FIRST_WRITES_EVERY: Duration = Duration::from_millis(3);
/// In plans with large runs, a script follows each so many writes.
const SPIN_EVERY: u64 = 40;
/// A client sends nothing while it waits for so many replies.
const UNANSWERED_MAX: usize = 96;

/// Tells the keyspaces of one name apart: each but the first has the mark that hides the records of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Creation(Option<TruncationMark>);

impl Creation {
    fn in_topology(topology: &Topology) -> Option<Creation> {
        Some(Creation(topology.keyspace(KeyspaceId::of_name(REUSED_KEYSPACE))?.entry.cleared))
    }
}

/// The clients of all nodes.
#[derive(Default)]
pub(super) struct Reuse {
    clients: Vec<Client>,
    /// Connections whose process has ended. Answers may still be on their way to them.
    closed: Vec<RedisConnection>,
    /// The writes that N2 covers and that no client has read yet.
    unread: VecDeque<(String, Covered)>,
    every: Duration,
    until: Option<Mono>,
}

struct Client {
    connection: RedisConnection,
    unanswered: VecDeque<Command>,
    /// The keyspace that all shards of its node had when that last ran.
    known: Option<Creation>,
    /// The number of its next key, and of the first one of this connection.
    next_key: u64,
    first_key: u64,
    due: Option<Mono>,
}

/// The keyspace in which N2 covers a write, and when that was sent.
type Covered = (Creation, Mono);

/// A `SET` or `GET` has its key, and what N2 needs to know of the write of that key.
enum Command {
    Set(String, Option<Covered>),
    Get(String, Option<Covered>),
    /// A script that uses up its time. Its large run competes for the node's allowance with those of the other serial keyspace.
    Spin,
}

impl Reuse {
    pub fn begin(&mut self, cx: &Context<'_>, clients: ReuseClients) {
        (self.every, self.until) =
            (Duration::from_millis(clients.every_ms.max(1)), Some(cx.after(clients.for_ms)));
        for node in cx.nodes().skip(self.clients.len()) {
            let (unanswered, known, next_key, first_key, due) = Default::default();
            let connection = connect(cx, node);
            self.clients.push(Client { connection, unanswered, known, next_key, first_key, due });
        }
        self.clients.iter_mut().for_each(|client| client.due = Some(cx.now()));
    }

    pub fn next_timer(&self) -> Option<Mono> {
        self.clients.iter().filter_map(|client| client.due).min()
    }

    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) {
        let open = self.clients.iter_mut().map(|client| &mut client.connection);
        open.chain(&mut self.closed).for_each(|connection| connection.on_answer(cx, answer));
    }

    /// Judges replies, connects to the nodes that have started, and sends the commands that are due.
    pub fn advance(&mut self, cx: &mut Context<'_>) {
        let is_sending = Some(cx.now()) < self.until && !cx.is_quiescent;
        for client in &mut self.clients {
            for reply in client.connection.take_replies() {
                match client.unanswered.pop_front().expect("each reply has its command") {
                    Command::Set(key, Some(covered)) if reply == "+OK" => {
                        self.unread.push_back((key, covered));
                    }
                    Command::Get(key, write) if !reply.starts_with('-') => {
                        check(cx, &key, write, &reply);
                    }
                    Command::Set(..) | Command::Get(..) | Command::Spin => {}
                }
            }
            client.due = client.due.filter(|_| is_sending);
            if is_sending {
                self.closed.extend(client.follow_node(cx));
            }
        }
        for at in 0..self.clients.len() {
            if self.clients[at].due.is_some_and(|due| due <= cx.now()) {
                self.send(cx, at);
            }
        }
    }

    /// Lets a client set its next key, get one that another will set soon, and get one that was set.
    fn send(&mut self, cx: &mut Context<'_>, at: usize) {
        let newest = Creation::in_topology(cx.cluster.topology());
        let covered =
            newest.filter(|_| self.clients.iter().filter(|client| client.known != newest).count() < 2);
        // A node that is down will write when it returns, so its keys come first.
        let is_down = |client: &&Client| !client.connection.is_open(cx);
        let writer =
            self.clients.iter().find(is_down).unwrap_or(&self.clients[(at + 1) % self.clients.len()]);
        let ahead = (self.clients[at].next_key + 7 * at as u64) % FIRST_WRITES;
        let future = key(writer.connection.node, writer.next_key + ahead);

        let client = &mut self.clients[at];
        let is_new = client.next_key < client.first_key + FIRST_WRITES;
        let can_send = client.connection.is_open(cx) && client.unanswered.len() < UNANSWERED_MAX;
        client.due = Some(cx.now() + if is_new && can_send { FIRST_WRITES_EVERY } else { self.every });
        if !can_send {
            return;
        }
        let set = Command::Set(key(client.connection.node, client.next_key), covered.zip(Some(cx.now())));
        client.next_key += 1;
        let written = self.unread.pop_front().map(|(key, covered)| Command::Get(key, Some(covered)));
        let spin =
            (client.next_key.is_multiple_of(SPIN_EVERY) && cx.plan.has_large_runs()).then_some(Command::Spin);
        for command in [set, Command::Get(future, None)].into_iter().chain(written).chain(spin) {
            let text = match &command {
                Command::Set(key, _) => format!("SET {key} {}\r\n", value(key)),
                Command::Get(key, _) => format!("GET {key}\r\n"),
                Command::Spin => format!("EVAL {SPIN} 1 spun\r\n"),
            };
            client.unanswered.push_back(command);
            client.connection.send(cx, text);
        }
    }
}

impl Client {
    /// Notes which keyspace its node has, and connects again if that has started. Returns the old connection then.
    fn follow_node(&mut self, cx: &Context<'_>) -> Option<RedisConnection> {
        let node = self.connection.node;
        let shards = cx.cluster.replica(node).shards().iter().map(|shard| &shard.active_topology().topology);
        if let Some(oldest) = shards.min_by_key(|topology| topology.epoch()) {
            self.known = Creation::in_topology(oldest).filter(|_| oldest.is_founded());
        }
        if self.connection.is_open(cx) || !cx.takes_requests(node) {
            return None;
        }
        (self.unanswered, self.first_key, self.due) = (VecDeque::new(), self.next_key, Some(cx.now()));
        Some(std::mem::replace(&mut self.connection, connect(cx, node)))
    }
}

fn connect(cx: &Context<'_>, node: usize) -> RedisConnection {
    RedisConnection::open_in(cx, node, (Sender::Reuse, CLIENT), REUSED_KEYSPACE)
}

fn key(node: usize, number: u64) -> String {
    format!("n{node}-{number}")
}

fn value(key: &str) -> String {
    format!("value-of-{key}")
}

/// Checks the `reply` to a read of `key`.
///
/// docs/operations/topology.md: "Replicas that have not heard of a drop still acknowledge writes to the dropped keyspace"
fn check(cx: &mut Context<'_>, key: &str, write: Option<Covered>, reply: &str) {
    let (is_absent, newest) = (reply == "$-1", cx.cluster.topology());
    if !is_absent && reply != value(key) {
        return cx.fail(format!("GET {key} returns {reply} (N1)"));
    }
    let Some((_, sent)) = write.filter(|(creation, _)| Some(*creation) == Creation::in_topology(newest))
    else {
        return;
    };
    let spec = newest.keyspace(KeyspaceId::of_name(REUSED_KEYSPACE)).expect("it has this creation").spec();
    let losses = Losses::of_replicas(
        cx,
        BucketId { keyspace: spec.id, partition: cx.cluster.partition_of(key.as_bytes()) },
    );
    // docs/cache.md: "Any key can vanish"
    // docs/consistency.md: "it survives the loss of `W - 1` disks"
    let excuses =
        [(Excuse::Settings, spec.is_cache()), (Excuse::LostDisks, losses.during(Span::new(sent, cx.now())))];
    if cx.must_judge(Rule::N2, excuses) && is_absent {
        cx.fail(format!("GET {key} finds nothing after its SET was acknowledged (N2)"));
    }
}
