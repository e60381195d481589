//! The clients that send transactions and plain requests for the same keys of an ordinary keyspace. [`history`] judges their replies,
//! [`progress`] their success, and [`backups`] the snapshots that are taken meanwhile.
//!
//! Each request uses one small group of keys. A group is soon left for a new one. That keeps the search for an order short, and leaves
//! abandoned intents to the replicas.

mod backups;
mod history;
mod order;
mod progress;
mod replies;
mod workload;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::intent::is_decision_key;
use quorate_types::{Level, Mono, Version};
use quorate_wire::ResponseBody;

use self::backups::{Backup, Records};
use self::replies::{Outcome, token_in};
pub(super) use self::workload::KEYS;
use self::workload::{Request, keys_of};
use super::Run;
use super::context::{Context, Sender, Sent};
use super::recorder::Key;
use super::redis::connection::RedisConnection;
use super::serial::history::{Moment, NEVER};
use super::serial::workload::Form;
use super::timeline::Span;
use super::timer::Timer;
use crate::cluster::responses::ClientResponse;
use crate::observe::RunEvent;
use crate::plan::{TransactionClients, TransactionKind};
use crate::random::{Stream, Streams, pick};

const CLIENT: u64 = 21;
/// Each request through a Redis connection has a client of its own.
const FIRST_REDIS_CLIENT: u64 = 2_000_000;
/// A node gets no new request from the same clients while it owes them so many answers.
const UNANSWERED_MAX: usize = 3;
/// A group is left once so many of its writes have an unknown outcome. Each may double the search.
const UNKNOWN_MAX: usize = 5;
/// Longest virtual time after the faults until all transactions are finished.
const FINISH_MAX: Duration = Duration::from_mins(1);

/// The clients of all steps so far.
#[derive(Default)]
pub(super) struct Transactions {
    clients: Vec<Clients>,
    /// All groups by their numbers.
    groups: Vec<Group>,
    /// All requests by their ids.
    requests: Vec<Recorded>,
    /// The ids of those that wait for an answer, each with its Redis connection if it has one.
    unanswered: BTreeMap<usize, Option<Box<RedisConnection>>>,
    backup: Option<Backup>,
    /// The backups whose proof has succeeded.
    proven: Vec<Records>,
    events: u64,
}

struct Clients {
    plan: TransactionClients,
    timer: Timer,
    /// The groups that they use now.
    groups: Vec<usize>,
}

struct Group {
    space: usize,
    /// The clients that use it, and after how many requests they leave it. `None`: it is shared, and its order is not judged.
    owner: Option<(usize, usize)>,
    requests: Vec<usize>,
}

/// Who sends a request, to which node, and on which keys.
#[derive(Clone, Copy)]
struct Origin {
    clients: usize,
    by: usize,
    group: usize,
    /// The rule by which it must succeed in spite of the faults.
    promise: Option<&'static str>,
}

struct Recorded {
    id: usize,
    origin: Origin,
    request: Request,
    sent: Sent,
    begun: Moment,
    ended: Moment,
    outcome: Outcome,
    /// The versions that its answer names.
    written: Vec<(Bytes, Version)>,
}

impl Transactions {
    pub fn begin(&mut self, cx: &Context<'_>, plan: &TransactionClients) {
        let (mut draw, index) = (self.draw(cx), self.clients.len());
        let count = if plan.joins { 0 } else { plan.groups };
        let mut groups: Vec<_> =
            (0..count).map(|_| self.add_group(&mut draw, plan.space, Some(index))).collect();
        if groups.is_empty() {
            let shared = self.groups.iter().position(|it| it.space == plan.space && it.owner.is_none());
            groups.push(shared.unwrap_or_else(|| self.add_group(&mut draw, plan.space, None)));
        }
        self.clients.push(Clients { plan: plan.clone(), timer: Timer::start(cx, plan.for_ms), groups });
    }

    fn add_group(&mut self, draw: &mut Stream, space: usize, clients: Option<usize>) -> usize {
        let owner = clients.zip(Some(pick(draw, &[4, 15, 40, 80])));
        self.groups.push(Group { space, owner, requests: Vec::new() });
        self.groups.len() - 1
    }

    /// A new random stream.
    fn draw(&mut self, cx: &Context<'_>) -> Stream {
        Streams::new(cx.plan.seed).stream("transaction clients", &[self.moment(cx).1])
    }

    fn moment(&mut self, cx: &Context<'_>) -> Moment {
        self.events += 1;
        (cx.now(), self.events)
    }

    pub fn next_timer(&self) -> Option<Mono> {
        self.clients.iter().filter_map(|it| it.timer.next).chain(self.backup.as_ref().map(|it| it.next)).min()
    }

    /// Ends the requests whose process has stopped, and sends those that are due.
    pub fn advance(&mut self, cx: &mut Context<'_>) {
        let is_lost = |id: &usize, _: &mut _| !self.requests[*id].sent.is_connected(cx);
        for (id, _) in self.unanswered.extract_if(.., is_lost).collect::<Vec<_>>() {
            self.requests[id].ended = self.moment(cx);
            let origin = self.requests[id].origin;
            let has_died_alone = progress::has_died_alone(cx, self.groups[origin.group].space);
            let Some(by) = cx.running().next().filter(|_| has_died_alone) else { continue };
            cx.count("keys of a dead coordinator read");
            for key in &keys_of(origin.group)[..3] {
                self.send(cx, Origin { by, promise: Some("M3"), ..origin }, Request::get(key));
            }
        }
        for index in 0..self.clients.len() {
            if self.clients[index].timer.is_due(cx) {
                self.send_next(cx, index);
            }
        }
        while self.backup.as_ref().is_some_and(|backup| backup.next <= cx.now()) {
            self.backup.take_if(|backup| !backup.advance(cx, &mut self.proven));
        }
    }

    fn send_next(&mut self, cx: &mut Context<'_>, index: usize) {
        let draw = &mut self.draw(cx);
        let user = if self.clients[index].plan.joins { 0 } else { index };
        let groups = self.clients[user].groups.clone();
        let Clients { plan, timer, .. } = &mut self.clients[index];
        timer.schedule(cx, 1 + draw.below(2 * plan.every_ms.max(1) - 1));
        let (at, kind) = (draw.below(groups.len() as u64) as usize, pick(draw, &plan.what));
        let by = if plan.by.is_empty() { cx.plan.random_node(draw) } else { pick(draw, &plan.by) };
        let (mut group, promise) = (groups[at], plan.must_succeed.then_some("M2"));
        let Group { space, owner, ref requests } = self.groups[group];
        if kind == TransactionKind::Backups {
            let used = self.clients.iter().filter(|it| it.plan.space == space).flat_map(|it| &it.groups);
            let keys = used.flat_map(|group| keys_of(*group)).map(|name| Key { space, name });
            self.backup.get_or_insert_with(|| Backup::begin(cx, draw, keys.collect()));
            return;
        }
        let waiting = self.unanswered.keys().map(|id| self.requests[*id].origin);
        if waiting.filter(|it| (it.clients, it.by) == (index, by)).count() >= UNANSWERED_MAX {
            return;
        }
        let is_open = |it: &&Recorded| it.outcome == Outcome::Unknown && it.request.program.may_write();
        let open = || requests.iter().map(|id| &self.requests[*id]).filter(is_open).count();
        if owner.is_some_and(|(_, most)| requests.len() >= most || open() >= UNKNOWN_MAX) {
            group = self.add_group(draw, space, Some(user));
            self.clients[user].groups[at] = group;
        } else if draw.one_in(12) {
            // The keys of an older group have old versions, and may be purged.
            let older = draw.below(group as u64 + 1) as usize;
            group = if self.groups[older].owner.is_some_and(|(of, _)| of == user) { older } else { group };
        }
        let request = Request::draw(draw, kind, group, self.requests.len());
        self.send(cx, Origin { clients: index, by, group, promise }, request);
    }

    fn send(&mut self, cx: &mut Context<'_>, origin: Origin, mut request: Request) {
        if !cx.takes_requests(origin.by) {
            return;
        }
        let (id, space, deadline_ms) =
            (self.requests.len(), self.groups[origin.group].space, progress::deadline_ms(cx));
        // Stand-ins would end the promises for its group.
        if cx.stand_ins(space).is_some() && request.program.form == Form::Native {
            request.level = Level::Linearizable;
        }
        let keyspace = cx.plan.cluster.keyspaces[space].clone();
        let mut connection = (id.is_multiple_of(2) && request.suits_connection(cx, space)).then(|| {
            let client = (Sender::Transactions, FIRST_REDIS_CLIENT + id as u64);
            Box::new(RedisConnection::open_in(cx, origin.by, client, &keyspace.name))
        });
        let sent = if let Some(connection) = &mut connection {
            connection.deadline_ms = deadline_ms;
            connection.send(cx, request.program.encode());
            let replies = connection.take_decoded();
            let sent = connection.last_sent.take();
            sent.unwrap_or_else(|| panic!("#{id} does not reach its node: {replies:?}"))
        } else {
            let body = request.body(&cx.cluster, keyspace.id());
            cx.send(Sender::Transactions, CLIENT, origin.by, deadline_ms, body)
        };
        self.unanswered.insert(id, connection);
        self.groups[origin.group].requests.push(id);
        let (begun, outcome, written) = (self.moment(cx), Outcome::Unknown, Vec::new());
        self.requests.push(Recorded { id, origin, request, sent, begun, ended: NEVER, outcome, written });
        cx.report(RunEvent::Text(&self.requests[id].to_string()));
    }

    /// Records an answer.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) {
        let Some(body) = answer.response.as_ref().map(|response| &response.body) else { return };
        let Some((&id, connection)) = self.unanswered.iter_mut().find(|(id, connection)| {
            let sent = &self.requests[**id].sent;
            sent.session == answer.session && (connection.is_some() || sent.request.number == answer.number)
        }) else {
            return;
        };
        let program = &self.requests[id].request.program;
        let outcome = if let Some(connection) = connection {
            connection.on_answer(cx, answer);
            let Some(reply) = connection.take_decoded().pop() else { return };
            Outcome::of_reply(program, &reply)
        } else {
            Outcome::of_response(program, body)
        };
        self.unanswered.remove(&id);
        self.requests[id].ended = self.moment(cx);
        let recorded = &mut self.requests[id];
        recorded.outcome = outcome;
        if let ResponseBody::Executed(executed) = body {
            recorded.written.clone_from(&executed.key_versions);
            cx.add("transaction committed", executed.is_written.into());
        }
        let why = if recorded.outcome.is_served() { String::new() } else { format!(": {body:?}") };
        cx.report(RunEvent::Text(&format!("{recorded}{why}")));
        progress::check_success(cx, self.groups[recorded.origin.group].space, recorded, body);
        self.follow(cx, id, body);
    }

    /// Sends the transaction after a `WATCH`. Other requests may be followed by a read, which may overtake what is left of them.
    fn follow(&mut self, cx: &mut Context<'_>, id: usize, body: &ResponseBody) {
        use TransactionKind::{Gets, Scans, Sets, Skews};
        let (draw, next) = (&mut self.draw(cx), self.requests.len());
        let Recorded { origin, request: Request { ref program, .. }, ref outcome, .. } = self.requests[id];
        let Outcome::Ran(replies) = outcome else { return };
        if cx.is_quiescent || self.groups[origin.group].owner.is_none() {
            return;
        }
        let (kind, look) = (pick(draw, &[Sets, Skews]), pick(draw, &[Gets, Gets, Scans]));
        if let (Form::Watch, Some(token)) = (program.form, token_in(body)) {
            let mut request = Request::draw(draw, kind, origin.group, next);
            request.token = Some((program.words()[1].to_owned().into(), token));
            request.program.watched = Some((program.commands[0].clone(), replies[0].clone()));
            self.send(cx, origin, request);
        } else if origin.promise.is_none() && draw.one_in(3) {
            let by = cx.plan.random_node(draw);
            self.send(cx, Origin { by, ..origin }, Request::draw(draw, look, origin.group, next));
        }
    }
}

impl Run<'_> {
    /// Waits for the end of all transactions, reads each group once more, and judges all replies and backups.
    pub(super) fn check_transactions(&mut self) {
        if self.transactions.requests.is_empty() {
            return;
        }
        self.wait_for(FINISH_MAX, 200, progress::unfinished);
        for group in 0..self.transactions.groups.len() {
            let origin =
                Origin { clients: 0, by: 1 + group % self.cx.plan.cluster.nodes, group, promise: None };
            self.transactions.send(&mut self.cx, origin, Request::read_all(group));
            self.run_for(Duration::from_millis(10));
        }
        let until = self.cx.now() + FINISH_MAX;
        while !self.transactions.unanswered.is_empty() && self.cx.now() < until {
            self.run_for(Duration::from_millis(100));
        }
        let Transactions { groups, requests, unanswered, proven, .. } = &self.transactions;
        for id in unanswered.keys() {
            self.cx.fail(format!("{} is never answered (M2)", requests[*id]));
        }
        for (number, group) in groups.iter().enumerate().filter(|(_, it)| it.owner.is_some()) {
            let of_group: Vec<_> = group.requests.iter().map(|id| &requests[*id]).collect();
            history::check(&mut self.cx, group.space, number, &of_group);
        }
        let written: Vec<_> =
            requests.iter().map(|it| (groups[it.origin.group].space, &it.written[..])).collect();
        for records in proven {
            backups::check(&mut self.cx, records, &written);
        }
    }
}

/// Some of the strings that transactions have written.
pub(super) fn written_keys(cx: &Context<'_>) -> Vec<Key> {
    let of_space = |space: usize| {
        let keys = cx.cluster.invariants().intents.keys_of(cx.plan.cluster.keyspaces[space].id());
        let strings = keys.filter(|key| !is_decision_key(key) && matches!(key.last(), Some(b'a'..=b'c')));
        strings.take(12).map(move |key| Key { space, name: String::from_utf8_lossy(key).into() })
    };
    cx.spaces().flat_map(of_space).collect()
}

impl Recorded {
    fn span(&self) -> Span {
        Span::new(self.begun.0, self.ended.0)
    }
}

impl fmt::Display for Recorded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Recorded {
            id, origin: Origin { by, .. }, request: Request { program, level, .. }, outcome, ..
        } = self;
        write!(f, "#{id} through n{by} at {level}, {:?} `{}`", program.form, program.commands.join("; "))?;
        if self.ended == NEVER { Ok(()) } else { write!(f, ": {outcome:?}") }
    }
}
