//! The clients of a serial keyspace. They send random requests without waiting for each other, and [`history`] judges the replies.

mod backups;
mod end;
mod evictions;
mod expectations;
mod expiries;
pub(super) mod history;
pub(super) mod model;
mod notifications;
mod records;
mod restore;
mod workers;
pub(super) mod workload;

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{Mono, ReadOutcome, Record, WriteOutcome};
use quorate_wire::{CommandResult, Output, PageOutcome, Reply, RequestBody, Response, ResponseBody};

use self::backups::Backup;
use self::history::{Moment, NEVER, Operation, Outcome};
use self::model::describe;
use self::workers::Workers;
use self::workload::{Form, PAIR_TTL_MS, Program, STRINGS, draw_program, read_of_pair};
use super::context::{Context, Sender, Sent};
use super::ranges::Page;
use super::recorder::Key;
use super::redis::connection::RedisConnection;
use super::timer::Timer;
use crate::cluster::responses::ClientResponse;
use crate::observe::RunEvent;
use crate::plan::{Jobs, SerialClients, SerialKind};
use crate::random::{Stream, Streams, pick};

/// The client of the native protocol.
const CLIENT: u64 = 18;
/// Each Redis command or transaction has a client of its own, and so a connection.
const FIRST_REDIS_CLIENT: u64 = 1_000_000;
/// A node gets no new request while it owes so many answers. This bounds the outcomes that a fault leaves unknown.
const UNANSWERED_MAX: usize = 4;
const BLOCKED_MAX: usize = 5;
const BURST_REQUESTS: usize = 40;

/// The requests that read all collections of these clients in full.
pub(super) fn reads_of_collections(cx: &Context<'_>) -> impl Iterator<Item = RequestBody> {
    let has_more = cx.plan.has_serial_clients(&[SerialKind::Sets, SerialKind::Streams]);
    let programs = [Program::read_all()].into_iter().chain(has_more.then(Program::read_sets_and_stream));
    programs.map(|program| program.body(&cx.cluster))
}

/// The clients of all steps so far.
#[derive(Default)]
pub(super) struct Serial {
    groups: Vec<Group>,
    requests: Requests,
    backup: Option<Backup>,
    workers: Workers,
    /// The reads of pairs that will expire, by their times and nodes.
    pair_reads: BTreeMap<(Mono, usize), Program>,
}

struct Group {
    clients: SerialClients,
    draw: Stream,
    timer: Timer,
}

/// All requests so far. The id of each is its index.
#[derive(Default)]
struct Requests {
    operations: Vec<Operation>,
    /// By their numbers.
    unanswered: BTreeMap<u64, Unanswered>,
    /// The ids of those whose answers nobody reads, by their numbers.
    abandoned: BTreeMap<u64, usize>,
    events: u64,
}

struct Unanswered {
    id: usize,
    sent: Sent,
    connection: Option<Box<RedisConnection>>,
    is_blocking: bool,
    disconnects_at: Option<Mono>,
}

impl Serial {
    /// The keys whose values are strings.
    pub fn strings(space: usize) -> impl Iterator<Item = Key> {
        STRINGS.into_iter().map(move |name| Key { space, name: name.to_owned() })
    }

    /// The request of a Redis connection for one command.
    pub fn request(cx: &Context<'_>, command: String) -> RequestBody {
        Program::of([command]).body(&cx.cluster)
    }

    pub fn begin(&mut self, cx: &Context<'_>, clients: &SerialClients) {
        let draw = Streams::new(cx.plan.seed).stream("serial clients", &[self.groups.len() as u64]);
        let mut group = Group { clients: clients.clone(), draw, timer: Timer::start(cx, clients.for_ms) };
        group.schedule(cx);
        self.groups.push(group);
    }

    pub fn begin_jobs(&mut self, cx: &Context<'_>, jobs: Jobs) {
        self.workers.begin(cx, jobs);
    }

    pub fn next_timer(&self) -> Option<Mono> {
        let disconnects = self.requests.unanswered.values().filter_map(|it| it.disconnects_at);
        let pair_read = self.pair_reads.keys().next().map(|(at, _)| *at);
        let others =
            [self.backup.as_ref().and_then(Backup::next_timer), self.workers.next_timer(), pair_read];
        self.groups.iter().map(|group| group.timer.next).chain(others).flatten().chain(disconnects).min()
    }

    /// Ends the requests that will get no answer, and sends those that are due.
    pub fn advance(&mut self, cx: &mut Context<'_>) {
        self.requests.end_abandoned(cx);
        self.backup.take_if(|backup| !backup.advance(cx, &mut self.requests));
        self.workers.advance(cx, &mut self.requests);
        let now = cx.now();
        for ((_, by), program) in self.pair_reads.extract_if(.., |(at, _), _| *at <= now) {
            if cx.takes_requests(by) && self.requests.has_room(by, SerialKind::Pairs) {
                self.requests.send(cx, by, program, None);
            }
        }
        for group in &mut self.groups {
            if !group.timer.is_due(cx) {
                continue;
            }
            group.schedule(cx);
            let Group { clients, draw, .. } = group;
            let any = cx.plan.random_node(draw);
            let by = if clients.by.is_empty() { any } else { pick(draw, &clients.by) };
            let kind = pick(draw, &clients.what);
            if !cx.takes_requests(by) || !self.requests.has_room(by, kind) {
                continue;
            }
            if kind == SerialKind::Backups {
                self.backup.get_or_insert_with(|| Backup::begin(cx, &mut self.requests, draw, by));
                continue;
            }
            if kind == SerialKind::Pairs {
                // The read takes about as long to reach the runner as the write.
                let at = cx.now() + Duration::from_micros(1_000 * PAIR_TTL_MS - draw.below(1_000));
                self.pair_reads.insert((at, by), read_of_pair(draw, self.requests.next_id()));
            }
            for _ in 0..if kind == SerialKind::Bursts { BURST_REQUESTS } else { 1 } {
                let program = match kind {
                    SerialKind::Evictable => {
                        Program::of([evictions::draw_command(draw, &self.requests.operations)])
                    }
                    SerialKind::Permanent => match evictions::next_filling(&self.requests.operations) {
                        Some(command) => Program::of([command]),
                        None => break,
                    },
                    _ => draw_program(draw, kind, self.requests.next_id()),
                };
                let program = Program { expect: clients.expect, ..program };
                let disconnects = kind == SerialKind::Blocking && draw.one_in(2);
                let patience_ms = pick(draw, &[1, 100, 1_500]);
                let disconnects_at = disconnects.then(|| cx.after(draw.below(patience_ms)));
                self.requests.send(cx, by, program, disconnects_at);
            }
        }
    }

    /// Records an answer.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) {
        let Some(Response { body, .. }) = &answer.response else { return };
        let Some(mut unanswered) = self.requests.unanswered.remove(&answer.number) else {
            return self.requests.on_late_answer(cx, answer.number, body);
        };
        if let Some(connection) = &mut unanswered.connection {
            connection.on_answer(cx, answer);
            // A read waits for the `WATCH` before it.
            if let Some(sent) = connection.last_sent.take() {
                self.requests.unanswered.insert(sent.request.number, Unanswered { sent, ..unanswered });
                return;
            }
        }
        let (id, ended) = (unanswered.id, self.requests.moment(cx));
        let operation = &mut self.requests.operations[id];
        operation.ended = ended;
        operation.outcome = outcome(&operation.program, body).unwrap_or_else(|why| {
            cx.fail(format!("#{id}, `{:.100}`, {why}: {body:?}", operation.program.commands[0]));
            Outcome::Unknown
        });
        cx.report(RunEvent::Text(&format!("#{id}: {:.300}", operation.outcome.text(body))));
        let operation = &self.requests.operations[id];
        end::check_answer(cx, operation, &self.requests.operations, body);
        expectations::check(cx, operation, body);
        let Some(mut connection) = unanswered.connection.filter(|it| it.is_open(cx)) else { return };
        let reply = connection.take_decoded().pop();
        if !reply.as_ref().is_some_and(|reply| shows_outcome(operation, reply)) {
            cx.fail(format!("#{id} gets {reply:?} from its Redis connection, for {body:?} (J1)"));
        }
        if let (Form::Watch, Outcome::Ran(replies, _)) = (operation.program.form, &operation.outcome) {
            let draw = &mut Streams::new(cx.plan.seed).stream("watch", &[id as u64]);
            let program =
                Program::after_watch(draw, self.requests.next_id(), &operation.program, replies[0].clone());
            self.requests.send_on(cx, connection.node, Some(connection), program, None);
        }
    }

    /// K2: a page of a range reads each string that it covers, though not all at one time.
    pub fn on_page(&mut self, cx: &mut Context<'_>, page: &Page) {
        let strings = cx.plan.serial_space().into_iter().flat_map(Serial::strings);
        for key in strings.filter(|key| page.covers(key) && page.has_values()) {
            let program = Program { form: Form::Page, ..Program::of([format!("GET {}", key.name)]) };
            let (id, ended) = (self.requests.next_id(), self.requests.moment(cx));
            let (by, sent, outcome) = (page.by, (page.sent, 0), read_of(page.record(&key)));
            self.requests.operations.push(Operation { id, by, program, sent, ended, outcome });
            cx.count("serial key in a range checked");
        }
    }
}

impl Group {
    fn schedule(&mut self, cx: &Context<'_>) {
        self.timer.schedule(cx, 1 + self.draw.below(2 * self.clients.every_ms.max(1)));
    }
}

impl Requests {
    fn next_id(&self) -> u64 {
        self.operations.len() as u64
    }

    fn moment(&mut self, cx: &Context<'_>) -> Moment {
        self.events += 1;
        (cx.now(), self.events)
    }

    fn has_room(&self, by: usize, kind: SerialKind) -> bool {
        let (blocked, others): (Vec<_>, Vec<_>) = self.unanswered.values().partition(|it| it.is_blocking);
        others.iter().filter(|it| it.sent.by == by).count() < UNANSWERED_MAX
            && (!matches!(kind, SerialKind::Blocking | SerialKind::Polls) || blocked.len() < BLOCKED_MAX)
    }

    /// Returns its id.
    fn send(
        &mut self,
        cx: &mut Context<'_>,
        by: usize,
        program: Program,
        disconnects_at: Option<Mono>,
    ) -> usize {
        let connection = program.uses_redis_connection().then(|| {
            let name = &cx.plan.cluster.keyspaces[cx.cluster.serial_keyspace().0].name;
            let client = (Sender::Serial, FIRST_REDIS_CLIENT + self.next_id());
            Box::new(RedisConnection::open_in(cx, by, client, name))
        });
        self.send_on(cx, by, connection, program, disconnects_at)
    }

    /// Sends it through a Redis `connection` to node `by`, or else as a native client does.
    fn send_on(
        &mut self,
        cx: &mut Context<'_>,
        by: usize,
        mut connection: Option<Box<RedisConnection>>,
        program: Program,
        disconnects_at: Option<Mono>,
    ) -> usize {
        let (id, is_blocking) = (self.operations.len(), !program.awaited_keys().is_empty());
        cx.report(RunEvent::Text(&format!("#{id} through n{by}: {:.300}", program.commands.join("; "))));
        let deadline_ms = cx.plan.longest_deadline_ms();
        let sent = if let Some(connection) = &mut connection {
            connection.deadline_ms = deadline_ms;
            connection.send(cx, program.encode());
            let sent = connection.last_sent.take();
            sent.unwrap_or_else(|| {
                panic!("#{id} does not reach its node: {:?}", connection.take_decoded().pop())
            })
        } else {
            cx.send(Sender::Serial, CLIENT, by, deadline_ms, program.body(&cx.cluster))
        };
        self.unanswered
            .insert(sent.request.number, Unanswered { id, sent, connection, is_blocking, disconnects_at });
        let (sent, outcome) = (self.moment(cx), Outcome::Unknown);
        self.operations.push(Operation { id: id as u64, by, program, sent, ended: NEVER, outcome });
        id
    }

    /// Adds a backup to the history. It has read all keys at some time since `sent`, and has got `replies`.
    fn add_backup(&mut self, cx: &Context<'_>, by: usize, sent: Moment, replies: Vec<String>) {
        let program = Program { form: Form::Snapshots, ..Program::read_all() };
        let (id, ended) = (self.next_id(), self.moment(cx));
        let outcome = Outcome::Ran(replies, None);
        self.operations.push(Operation { id, by, program, sent, ended, outcome });
    }

    /// Takes an answer if its client has disconnected. A pop that has written stays unknown, so that J1 judges when it ran.
    fn on_late_answer(&mut self, cx: &mut Context<'_>, number: u64, body: &ResponseBody) {
        let Some(id) = self.abandoned.remove(&number) else { return };
        cx.report(RunEvent::Text(&format!("#{id}, too late: {body:?}")));
        let operation = &mut self.operations[id];
        if matches!(outcome(&operation.program, body), Ok(Outcome::NotRun | Outcome::Ran(_, None))) {
            operation.outcome = Outcome::NotRun;
        }
    }

    /// Ends the requests whose process has stopped or whose client disconnects. Their outcome stays unknown.
    fn end_abandoned(&mut self, cx: &mut Context<'_>) {
        let is_over = |_: &u64, it: &mut Unanswered| {
            !it.sent.is_connected(cx) || it.disconnects_at.is_some_and(|at| at <= cx.now())
        };
        let abandoned: Vec<_> = self.unanswered.extract_if(.., is_over).collect();
        for (number, Unanswered { id, sent, .. }) in abandoned {
            self.operations[id].ended = self.moment(cx);
            self.abandoned.insert(number, id);
            cx.report(RunEvent::Text(&format!("#{id}: abandoned")));
            if sent.is_connected(cx) {
                cx.count("blocked client disconnected");
                cx.cluster.close_connection(sent.session, sent.by);
            }
        }
    }
}

impl Outcome {
    /// For the trace. That of a failure has the response.
    fn text(&self, body: &ResponseBody) -> String {
        match self {
            Outcome::Ran(replies, None) => replies.join("; "),
            Outcome::Ran(replies, Some(version)) => format!("wrote {version}: {}", replies.join("; ")),
            _ => format!("{body:?}"),
        }
    }
}

/// Whether the last `reply` of its connection tells a Redis client the outcome with which `operation` is in the history.
fn shows_outcome(operation: &Operation, reply: &Reply) -> bool {
    let Operation { program, outcome, .. } = operation;
    let may_have_run = |error: &str| error.starts_with("WRITETIMEOUT ");
    match (outcome, reply) {
        (Outcome::Ran(replies, _), Reply::Array(all)) if program.is_transaction() => {
            all.iter().map(describe).eq(replies.iter().map(String::as_str))
        }
        (Outcome::Ran(replies, _), reply) => replies[..] == [describe(reply)],
        (Outcome::Unknown, Reply::Error(error)) => may_have_run(error),
        (Outcome::NotRun, Reply::Error(error)) => !may_have_run(error) || !program.may_write(),
        (Outcome::NotRun, Reply::Null) => program.watched.is_some(),
        _ => false,
    }
}

/// The outcome of a `GET` that has found `record`.
fn read_of(record: Option<&Record>) -> Outcome {
    let reply = record.and_then(|record| record.value.clone()).map_or(Reply::Null, Reply::Bulk);
    Outcome::Ran(vec![describe(&reply)], None)
}

/// What a response says of `program`, or why it is invalid.
fn outcome(program: &Program, body: &ResponseBody) -> Result<Outcome, &'static str> {
    Ok(match body {
        ResponseBody::Executed(executed) => match &executed.output {
            Output::Finished { .. } if program.is_aborted() => return Err("is not aborted"),
            Output::Finished { replies, publications, .. } => {
                let messages = program.commands.iter().filter_map(|it| it.strip_prefix("PUBLISH channel "));
                if !messages.eq(publications.iter().map(|it| String::from_utf8_lossy(&it.message))) {
                    return Err("publishes other messages than its own");
                }
                if replies.len() != program.commands.len()
                    || executed.is_written && executed.version.is_none()
                {
                    return Err("lacks a reply or its version");
                }
                let version = executed.version.filter(|_| executed.is_written);
                Outcome::Ran(replies.iter().map(describe).collect(), version)
            }
            _ if executed.is_written => return Err("has written though it has not finished"),
            _ => Outcome::NotRun,
        },
        ResponseBody::Changed(changed) => match changed.results[..] {
            [CommandResult::Integer(length)] => Outcome::Ran(vec![length.to_string()], changed.version),
            _ => return Err("has an invalid result"),
        },
        ResponseBody::Write(WriteOutcome::Written { version, .. }) => {
            Outcome::Ran(vec![describe(&Reply::OK)], Some(*version))
        }
        ResponseBody::Write(WriteOutcome::Indeterminate { version: Some(_), .. }) => {
            return Err("gets a version with which to retry");
        }
        ResponseBody::Write(WriteOutcome::Indeterminate { .. }) if program.may_write() => Outcome::Unknown,
        ResponseBody::Read(ReadOutcome::Found { record }) => read_of(Some(record)),
        ResponseBody::Read(ReadOutcome::NotFound { .. } | ReadOutcome::Deleted { .. }) => read_of(None),
        ResponseBody::Page(PageOutcome::Page { entries, next, .. }) => {
            if entries.iter().any(|(key, _)| key.starts_with(&RESERVED_KEY_PREFIX)) {
                return Err("lists a reserved key");
            }
            match entries.iter().find(|(key, _)| key == program.words()[1]) {
                // Large records have filled the page, and the key may be on the next one.
                None if next.is_some() => Outcome::NotRun,
                found => read_of(found.map(|(_, record)| record)),
            }
        }
        _ => Outcome::NotRun,
    })
}
