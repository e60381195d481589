//! The connections that send a burst, and the deadlines of their requests (B4).
//!
//! Each shard has a few Redis connections. They send all their requests at once, and the start queue of the shard lets them wait.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_node::StartQueue;
use quorate_serial::journal_key;
use quorate_types::Mono;
use quorate_wire::{Request, RequestBody};

use super::BURST_KEYS;
use crate::cluster::responses::ClientResponse;
use crate::cluster::{ClientKind, increment_body, put_body};
use crate::plan::{Burst, BurstKind};
use crate::rules::{Excuse, Rule};
use crate::run::context::Context;
use crate::run::programs::push_script;
use crate::run::serial::Serial;
use crate::run::timeline::RECOVERY;

/// The client of all their requests. That of a plan has a smaller number.
const CLIENT: u64 = u32::MAX as u64 - 1;
const CONNECTIONS_PER_SHARD: usize = 3;
/// The requests at each shard while the capacity is measured.
const MEASURING_REQUESTS: usize = 16;
/// The commands that a connection has in progress in a serial keyspace, until the node slows it down.
const SERIAL_PIPELINE: usize = 3_000;
const TIME_LEFT: Duration = Duration::from_millis(Burst::DEADLINE_MS);
/// How long a request may wait in an inbox, before its deadline begins and after it has passed.
const INBOX_WAIT_MAX: Duration = Duration::from_millis(500);
/// A connection that hears nothing for so long gives up, whatever the faults are.
const SILENCE_MAX: Duration = Duration::from_mins(1);

/// A connection is passed over if the others of its shard get more answers than these, and it gets none. On a slow node, even a fair
/// turn takes long, so the time alone does not show that.
const ANSWERS_TO_OTHERS_MAX: u64 = 500;

/// The connections of one burst.
#[derive(Default)]
pub(super) struct Clients {
    /// The session of the first connection. The others have the following ones.
    first_session: u64,
    connections: Vec<Connection>,
    /// The requests that have started, in that order: the time, the index of the connection, and the number.
    started: VecDeque<(Mono, usize, u64)>,
    /// The last key.
    key: u64,
    /// The longest time for which a connection was passed over.
    pub longest_passed_over: Duration,
}

#[derive(Default)]
struct Connection {
    node: usize,
    shard: usize,
    /// Whether it is the first of its shard, which measures the capacity.
    is_first: bool,
    incarnation: u64,
    /// Until when its node owes no answer in time, because it was paused.
    excused_until: Mono,
    unsent: u64,
    last_number: u64,
    unanswered: BTreeSet<u64>,
    /// Since when it has waited for an answer.
    heard: Mono,
    /// The answers to the other connections of its shard since then.
    answers_to_others: u64,
}

impl Clients {
    /// The connections of the burst with this `number` in its run.
    pub fn new(cx: &Context<'_>, burst: &Burst, number: u64) -> Clients {
        let per_shard = if burst.started_max.is_some() { 1 } else { CONNECTIONS_PER_SHARD };
        let mut connections = Vec::new();
        for node in cx.nodes().filter(|node| burst.by.is_empty() || burst.by.contains(node)) {
            let (shards, incarnation) = (cx.cluster.shards(node), cx.cluster.incarnation(node));
            let of_journal = journal_shard(cx, burst, node);
            for shard in (0..shards).filter(|shard| of_journal.is_none_or(|it| it == *shard)) {
                connections.extend((0..per_shard).map(|at| Connection {
                    node,
                    shard,
                    is_first: at == 0,
                    incarnation,
                    heard: cx.now(),
                    ..Connection::default()
                }));
            }
        }
        let (first_session, key) = (CLIENT << 32 | number << 12, number << 32);
        Clients { first_session, connections, key, ..Clients::default() }
    }

    /// Whether `session` is that of any burst.
    pub fn owns(session: u64) -> bool {
        session >> 32 == CLIENT
    }

    pub fn begin_burst(&mut self, requests: u64) {
        let each = requests.div_ceil(self.connections.len() as u64);
        self.connections.iter_mut().for_each(|connection| connection.unsent = each);
    }

    pub fn are_done(&self) -> bool {
        self.connections.iter().all(|it| it.unsent == 0 && it.unanswered.is_empty())
    }

    /// Whether requests wait for each shard.
    pub fn have_backlogs(&self, cx: &Context<'_>) -> bool {
        self.connections.iter().all(|it| it.unsent > 0 || it.queue(cx).is_some_and(|queue| !queue.is_empty()))
    }

    /// Keeps a few requests at each shard.
    pub fn send_few(&mut self, cx: &mut Context<'_>, burst: &Burst) {
        self.send_while(cx, burst, |_, it| it.is_first && it.unanswered.len() < MEASURING_REQUESTS);
    }

    pub fn send_burst(&mut self, cx: &mut Context<'_>, burst: &Burst) {
        let is_serial = cx.plan.serial_space() == Some(burst.space);
        self.send_while(cx, burst, |cx, it| {
            let share = || it.queue(cx).and_then(StartQueue::serial_share).unwrap_or(SERIAL_PIPELINE);
            let most = burst.started_max.or_else(|| is_serial.then(share));
            it.unsent > 0 && most.is_none_or(|most| it.unanswered.len() < most)
        });
    }

    /// Lets the connections send one request each, as long as any `may_send`.
    fn send_while(
        &mut self,
        cx: &mut Context<'_>,
        burst: &Burst,
        may_send: impl Fn(&Context<'_>, &Connection) -> bool,
    ) {
        let kind = if burst.started_max.is_some() { ClientKind::Unqueued } else { ClientKind::Redis };
        let mut has_sent = true;
        while std::mem::take(&mut has_sent) {
            for (session, connection) in (self.first_session..).zip(&mut self.connections) {
                if !connection.is_usable(cx) || !may_send(cx, connection) {
                    continue;
                }
                let body = request(cx, burst, connection.next_key(cx, &mut self.key));
                let (number, time_left_ms) = (connection.on_sent(cx.now()), TIME_LEFT.as_millis() as u32);
                cx.cluster.set_client_kind(session, connection.node, kind);
                let request = Request { number, time_left_ms, want_receipt: false, body };
                cx.cluster.send_in(session, connection.node, request);
                has_sent = true;
            }
        }
    }

    /// Returns whether a connection still waits for `answer`.
    pub fn on_answer(&mut self, now: Mono, answer: &ClientResponse) -> bool {
        let Some(index) = self.index_of(answer.session) else { return false };
        let connection = &mut self.connections[index];
        if !connection.unanswered.remove(&answer.number) {
            return false;
        }
        if connection.answers_to_others > ANSWERS_TO_OTHERS_MAX {
            self.longest_passed_over = self.longest_passed_over.max(now.since(connection.heard));
        }
        let shard = (connection.node, connection.shard);
        self.connections
            .iter_mut()
            .filter(|it| (it.node, it.shard) == shard)
            .for_each(|it| it.answers_to_others += 1);
        let connection = &mut self.connections[index];
        (connection.heard, connection.answers_to_others) = (now, 0);
        true
    }

    fn index_of(&self, session: u64) -> Option<usize> {
        let index = usize::try_from(session.checked_sub(self.first_session)?).ok()?;
        (index < self.connections.len()).then_some(index)
    }

    /// B4. Gives up the requests that are overdue, and those of a node that has stopped.
    pub fn check_deadlines(&mut self, cx: &mut Context<'_>, burst: &Burst) {
        for started in cx.nodes().flat_map(|k| cx.cluster.take_started(k)).collect::<Vec<_>>() {
            self.started
                .extend(self.index_of(started.connection).map(|index| (started.at, index, started.number)));
        }
        self.connections.iter_mut().for_each(|connection| connection.give_up_if_dead(cx));
        let (limit, is_serial) = (time_max(cx, burst), cx.plan.serial_space() == Some(burst.space));
        while let Some(&(at, index, number)) = self.started.front() {
            let Connection { node, excused_until, unanswered, .. } = &mut self.connections[index];
            let is_unanswered = unanswered.contains(&number);
            if is_unanswered && cx.now() <= at + limit {
                return;
            }
            self.started.pop_front();
            // A command of a serial keyspace waits for as long as the queue before it moves.
            // docs/internals/resources.md: "The commands of a serial keyspace wait in its own queue"
            let is_judged = cx
                .must_judge(Rule::B4, [(Excuse::Waiting, is_serial), (Excuse::Faults, at < *excused_until)]);
            if is_judged && unanswered.remove(&number) && cx.has_passed() {
                cx.fail(format!("n{node} has not answered a request of a burst after {limit:?} (B4)"));
            }
        }
    }
}

impl Connection {
    fn is_usable(&self, cx: &Context<'_>) -> bool {
        cx.takes_requests(self.node) && self.shard < cx.cluster.shards(self.node)
    }

    fn queue<'a>(&self, cx: &'a Context<'_>) -> Option<&'a StartQueue> {
        cx.cluster.replica(self.node).process()?.start_queues.of_shard(self.shard)
    }

    /// Returns the number of the request.
    fn on_sent(&mut self, now: Mono) -> u64 {
        if self.unanswered.is_empty() {
            (self.heard, self.answers_to_others) = (now, 0);
        }
        (self.last_number, self.unsent) = (self.last_number + 1, self.unsent.saturating_sub(1));
        self.unanswered.insert(self.last_number);
        self.last_number
    }

    fn give_up_if_dead(&mut self, cx: &mut Context<'_>) {
        if cx.cluster.is_paused(self.node) {
            self.excused_until = cx.now() + RECOVERY;
        }
        let incarnation = cx.cluster.incarnation(self.node);
        let has_stopped =
            std::mem::replace(&mut self.incarnation, incarnation) != incarnation || !self.is_usable(cx);
        let is_silent = !self.unanswered.is_empty() && cx.now().since(self.heard) > SILENCE_MAX;
        if is_silent && !has_stopped && self.heard >= self.excused_until {
            cx.fail(format!(
                "n{} has answered no request of a connection for {SILENCE_MAX:?} (B4)",
                self.node
            ));
        }
        if has_stopped || is_silent {
            (self.unsent, self.unanswered) = (0, BTreeSet::new());
        }
    }

    /// A new key of its shard.
    fn next_key(&self, cx: &Context<'_>, last: &mut u64) -> String {
        loop {
            *last += 1;
            let key = format!("{BURST_KEYS}{last}");
            if cx.cluster.partition_of(key.as_bytes()).shard(cx.cluster.shards(self.node)) == self.shard {
                return key;
            }
        }
    }
}

/// The shard of `node` that gets all requests, if the keyspace is serial.
fn journal_shard(cx: &Context<'_>, burst: &Burst, node: usize) -> Option<usize> {
    let space = cx.plan.serial_space().filter(|space| *space == burst.space)?;
    let key = journal_key(cx.plan.cluster.keyspaces[space].id());
    Some(cx.cluster.partition_of(&key).shard(cx.cluster.shards(node)))
}

/// The longest time from the start of a request to its answer. A change that may have been applied gets its time twice.
fn time_max(cx: &Context<'_>, burst: &Burst) -> Duration {
    let is_change = matches!(burst.what, BurstKind::Increment | BurstKind::Script);
    // Without a budget, a request also waits for all that were started with it.
    let others_us = burst.started_max.unwrap_or(0) as u64 * cx.plan.capacity.event_us.unwrap_or(0);
    let limit =
        if is_change { 2 * TIME_LEFT } else { TIME_LEFT } + INBOX_WAIT_MAX + Duration::from_micros(others_us);
    // docs/operations/overload.md: "A saturated node that is slower than its peers falls behind with their writes"
    // A quorum goes on without its slowest replica, whose inbox then fills with writes until these reach their deadline.
    let has_weaker_node = cx.running().any(|k| cx.cluster.shards(k) < cx.plan.cluster.shards);
    if has_weaker_node { limit + 2 * TIME_LEFT } else { limit }
}

fn request(cx: &Context<'_>, burst: &Burst, key: String) -> RequestBody {
    if cx.plan.serial_space() == Some(burst.space) {
        let command = match burst.what {
            BurstKind::Get => format!("GET {key}"),
            BurstKind::Put => format!("SET {key} {}", ".".repeat(burst.bytes.max(1))),
            BurstKind::Increment => format!("INCR {key}"),
            BurstKind::Script => format!("RPUSH {key} element"),
        };
        return Serial::request(cx, command);
    }
    let (keyspace, key) = (cx.plan.cluster.keyspaces[burst.space].id(), Bytes::from(key));
    match burst.what {
        BurstKind::Get => RequestBody::Get { keyspace, key, level: Some(burst.level) },
        BurstKind::Put => put_body(keyspace, key, vec![b'.'; burst.bytes].into(), burst.level),
        BurstKind::Increment => increment_body(keyspace, key),
        BurstKind::Script => {
            RequestBody::Program { keyspace, key: Some(key), program: Box::new(push_script()) }
        }
    }
}
