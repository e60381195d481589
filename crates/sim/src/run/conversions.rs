//! The clients of a keyspace that becomes serial. They don't know when that happens.
//!
//! - V3: no acknowledged write is lost, at any level. No read returns a value that was replaced before it began, no increment is
//!   answered twice with one number, and each acknowledged element is in its list once.
//! - V4: after the faults, the keyspace becomes serial when the operator asks for it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::OwnedArgs;
use quorate_types::collection::Collection;
use quorate_types::{Consistency, Mono, ReadOutcome, WriteOutcome};
use quorate_wire::internal::{RequestBody, ResponseBody};
use quorate_wire::{Admin, Command, CommandResult, ExpiryRequest, Writes};

use super::context::Context;
use super::programs::program;
use super::ranges::Page;
use super::recorder::Key;
use super::retry::{is_applied, is_read, repeat};
use crate::cluster::node_id;
use crate::cluster::responses::ClientResponse;
use crate::plan::{Change, ConversionClients, Fault};
use crate::random::{Stream, Streams, pick};

const CLIENT: u64 = 19;
const REGISTERS: u64 = 12;
/// Longer than any run.
const LONG_TTL_MS: u64 = 1 << 40;
/// The operator's ids for the requests after the faults, which are two seconds apart.
const LAST_ATTEMPTS: std::ops::Range<u64> = 1_000_000..1_000_030;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Of the operation's index. At ONE, it has a key of its own.
    Put(Consistency),
    /// Of a value that soon expires, and is not judged.
    PutExpiring,
    Delete,
    /// Gives the value a distant expiry, which has a version of its own.
    Expire,
    Get,
    Increment,
    /// Of the operation's index.
    Push,
    Truncate,
}

#[derive(Debug)]
struct Operation {
    kind: Kind,
    key: String,
    sent: Mono,
    /// Whether any node had the topology with the serial keyspace then.
    was_serial: bool,
    /// When it succeeded, and the value that it has read or counted.
    ended: Option<(Mono, Option<Bytes>)>,
}

/// The clients of all steps so far, which share one keyspace.
#[derive(Default)]
pub(super) struct Conversions {
    /// Each with its random numbers, the time of its next request, and its end.
    groups: Vec<(ConversionClients, Stream, Option<Mono>, Mono)>,
    operations: Vec<Operation>,
    /// The index of the operation of each unanswered request, by its number.
    unanswered: BTreeMap<u64, usize>,
}

impl Conversions {
    pub fn begin(&mut self, cx: &Context<'_>, clients: ConversionClients) {
        let draw = Streams::new(cx.plan.seed).stream("conversion clients", &[self.groups.len() as u64]);
        self.groups.push((clients, draw, Some(cx.now()), cx.after(clients.for_ms)));
    }

    pub fn next_timer(&self) -> Option<Mono> {
        self.groups.iter().filter_map(|(_, _, next, _)| *next).min()
    }

    /// Sends the requests that are due.
    pub fn advance(&mut self, cx: &mut Context<'_>) {
        for (clients, draw, next, until) in &mut self.groups {
            if next.is_none_or(|due| due > cx.now()) {
                continue;
            }
            *next = Some(cx.after(clients.every_ms.max(1))).filter(|next| next < until && !cx.is_quiescent);
            let (index, by) = (self.operations.len(), 1 + draw.below(cx.plan.cluster.nodes as u64) as usize);
            let (kind, key) = draw_operation(draw, *clients, index);
            // A node that was removed, or has lost its disk and has no links, may not know that, and then takes a write by itself.
            let needs_one =
                kind == Kind::Put(Consistency::One) || cx.plan.cluster.keyspaces[clients.space].n == 1;
            let is_member = || {
                cx.cluster.topology().voters().contains(&node_id(by))
                    && cx.cluster.active_topology(by).topology.is_founded()
            };
            if cx.takes_requests(by) && (!needs_one || is_member()) {
                let body = body(cx, clients.space, kind, &key, index);
                let sent = cx.send(CLIENT, by, cx.plan.longest_deadline_ms(), body);
                self.unanswered.insert(sent.request.number, index);
                let was_serial = is_serial(cx, clients.space);
                self.operations.push(Operation { kind, key, sent: cx.now(), was_serial, ended: None });
            }
        }
    }

    /// Takes an answer if it is for one of these clients. Returns whether it is.
    pub fn on_answer(&mut self, cx: &Context<'_>, answer: &ClientResponse) -> bool {
        let Some(index) = self.unanswered.remove(&answer.number) else { return false };
        let result = answer.response.as_ref().and_then(|response| result_of(&response.body));
        self.operations[index].ended = result.map(|value| (cx.now(), value));
        true
    }

    /// K2: a page of a majority reads each register that it covers.
    pub fn on_page(&mut self, cx: &mut Context<'_>, page: &Page) {
        // A single replica that is no member any more may answer by itself.
        let is_judged = |space: usize| page.has_values() && cx.plan.cluster.keyspaces[space].n > 1;
        let Some(space) = self.groups.first().map(|(clients, ..)| clients.space).filter(|it| is_judged(*it))
        else {
            return;
        };
        let registers = (0..REGISTERS).map(|number| Key { space, name: format!("key-{number}") });
        for key in registers.filter(|key| page.covers(key)) {
            let ended = Some((cx.now(), page.record(&key).and_then(|record| record.value.clone())));
            let (key, sent) = (key.name, page.sent);
            self.operations.push(Operation { kind: Kind::Get, key, sent, was_serial: false, ended });
            cx.count("range around a conversion checked");
        }
    }

    /// Makes the keyspace serial if it is not, reads all its keys, and judges all reads.
    pub fn check(&mut self, cx: &mut Context<'_>) {
        let Some(&(ConversionClients { space, .. }, ..)) = self.groups.first() else { return };
        let by = cx.cluster.number_of(cx.cluster.topology().voters()[0]);
        if let Err(why) = convert(cx, space, by) {
            return cx.fail(format!("after the faults, the keyspace does not become serial (V4): {why}"));
        }
        for key in self.operations.iter().map(|it| it.key.clone()).collect::<BTreeSet<_>>() {
            let (get, sent) = (body(cx, space, Kind::Get, &key, 0), cx.now());
            match repeat(&mut cx.cluster, by, &get, Duration::from_millis(200), is_read) {
                Ok(body) => {
                    let ended = result_of(&body).map(|value| (cx.now(), value));
                    self.operations.push(Operation { kind: Kind::Get, key, sent, was_serial: true, ended });
                }
                Err(why) => return cx.fail(format!("the read of {key} {why}")),
            }
        }
        let durability = Durability::of(cx, &self.operations);
        for read in self.operations.iter().filter(|it| it.kind == Kind::Get) {
            let Some((_, value)) = &read.ended else { continue };
            cx.count("read around a conversion checked");
            if let Err(why) = self.check_read(read, value.as_ref(), durability) {
                cx.fail(format!("a read of {} finds {value:?}, {why} (V3)", read.key));
            }
        }
    }

    fn check_read(
        &self,
        read: &Operation,
        value: Option<&Bytes>,
        durability: Durability,
    ) -> Result<(), String> {
        let of_key = || {
            self.operations
                .iter()
                .enumerate()
                .filter(|(_, it)| it.key == read.key || it.kind == Kind::Truncate)
        };
        let earlier = |kind| of_key().filter(move |(_, it)| it.kind == kind && it.precedes(read.sent));
        if read.key.starts_with("expiring") || durability.has_truncations && !read.key.starts_with("key") {
            return Ok(());
        }
        if read.key.starts_with("counter") {
            let mut counts: Vec<_> = earlier(Kind::Increment)
                .filter_map(|(_, it)| number(it.ended.as_ref()?.1.as_ref()?))
                .collect();
            counts.sort_unstable();
            let sent = of_key().filter(|(_, it)| it.kind == Kind::Increment).count();
            let is_right = counts.is_sorted_by(|a, b| a < b)
                && (counts.last().copied().unwrap_or(0)..=sent)
                    .contains(&value.and_then(|it| number(it)).unwrap_or(0));
            return is_right
                .then_some(())
                .ok_or_else(|| format!("after {sent} increments have returned {counts:?}"));
        }
        if read.key.starts_with("list") {
            let list = value.and_then(|value| Collection::parse(value).ok()?);
            let elements: Vec<_> =
                list.iter().flat_map(Collection::iter).map(|it| number(it.member)).collect();
            let wrong = earlier(Kind::Push)
                .find(|(index, _)| elements.iter().filter(|it| **it == Some(*index)).count() != 1);
            return wrong
                .map_or(Ok(()), |(index, _)| Err(format!("which does not have the element {index} once")));
        }
        let writes =
            || of_key().filter(|(_, it)| matches!(it.kind, Kind::Put(_) | Kind::Delete | Kind::Truncate));
        let binding = || writes().filter(|(_, it)| it.precedes(read.sent) && durability.binds(it, read));
        let is_replaced = |write: &Operation| {
            durability.binds(write, read) && binding().any(|(_, later)| write.precedes(later.sent))
        };
        let is_source = |(index, write): (usize, &Operation)| {
            matches!(write.kind, Kind::Put(_)).then_some(index) == value.and_then(|it| number(it))
                && !is_replaced(write)
        };
        match binding().next_back() {
            _ if writes().any(is_source) => Ok(()),
            None if value.is_none() => Ok(()),
            last => Err(format!("although this write was acknowledged before: {last:?}")),
        }
    }
}

impl Operation {
    fn precedes(&self, time: Mono) -> bool {
        self.ended.as_ref().is_some_and(|(ended, _)| *ended < time)
    }
}

/// What the plan lets an ordinary keyspace lose.
#[derive(Clone, Copy)]
struct Durability {
    may_lose_unsynced: bool,
    may_lose_a_disk: bool,
    has_truncations: bool,
}

impl Durability {
    fn of(cx: &Context<'_>, operations: &[Operation]) -> Durability {
        Durability {
            may_lose_unsynced: !cx.plan.storage.syncs_every_write && cx.plan.may_lose_state(),
            may_lose_a_disk: cx.plan.faults().any(|(_, fault)| matches!(fault, Fault::Wipe { .. })),
            has_truncations: operations.iter().any(|it| it.kind == Kind::Truncate),
        }
    }

    /// Whether `read` must reflect `write`, if that was acknowledged before.
    fn binds(self, write: &Operation, read: &Operation) -> bool {
        let reaches_read = write.kind != Kind::Put(Consistency::One)
            || read.was_serial && !self.may_lose_a_disk && !self.has_truncations;
        write.was_serial || !self.may_lose_unsynced && reaches_read
    }
}

fn is_serial(cx: &Context<'_>, space: usize) -> bool {
    cx.cluster
        .topology()
        .keyspace(cx.plan.cluster.keyspaces[space].id())
        .is_some_and(|it| it.spec().is_serial())
}

fn convert(cx: &mut Context<'_>, space: usize, by: usize) -> Result<(), String> {
    let mut last = String::new();
    for id in LAST_ATTEMPTS {
        if is_serial(cx, space) {
            return Ok(());
        }
        let change = Change::Serial { space }.request(&cx.plan, cx.cluster.topology());
        let reply = cx.cluster.execute(by, RequestBody::Admin(Box::new(Admin::apply(id, change))));
        if !is_applied(&reply) {
            last = format!("{reply:?}");
            cx.cluster.run_for(Duration::from_secs(2));
        }
    }
    Err(last)
}

fn draw_operation(draw: &mut Stream, clients: ConversionClients, index: usize) -> (Kind, String) {
    let register = format!("key-{}", draw.below(REGISTERS));
    match draw.below(20) {
        _ if clients.truncate && draw.one_in(120) => (Kind::Truncate, register),
        0..4 => (
            Kind::Put(pick(draw, &[Consistency::Quorum, Consistency::Quorum, Consistency::Linearizable])),
            register,
        ),
        4 => (Kind::Delete, register),
        5 => (Kind::Expire, register),
        6..10 => (Kind::Get, register),
        10..13 => (Kind::Put(Consistency::One), format!("key-of-{index}")),
        13 => (Kind::PutExpiring, format!("expiring-{}", draw.below(REGISTERS))),
        14..17 => (Kind::Increment, format!("counter-{}", draw.below(3))),
        17 => (Kind::Get, format!("counter-{}", draw.below(3))),
        _ => (Kind::Push, format!("list-{}", draw.below(3))),
    }
}

fn body(cx: &Context<'_>, space: usize, kind: Kind, name: &str, index: usize) -> RequestBody {
    let (keyspace, key) = (cx.plan.cluster.keyspaces[space].id(), Bytes::from(name.to_owned()));
    let (level, version, text) = (Some(Consistency::Quorum), None, index.to_string());
    match kind {
        Kind::Put(level) => RequestBody::Put {
            keyspace,
            key,
            value: text.into(),
            level: Some(level),
            expiry: ExpiryRequest::Never,
            version,
        },
        Kind::PutExpiring => RequestBody::Put {
            keyspace,
            key,
            value: text.into(),
            level,
            expiry: ExpiryRequest::TtlMs(200),
            version,
        },
        Kind::Delete => RequestBody::Delete { keyspace, key, level, version },
        Kind::Expire => RequestBody::Expire {
            keyspace,
            key,
            expiry: ExpiryRequest::TtlMs(LONG_TTL_MS),
            read: level,
            write: level,
            version,
        },
        Kind::Get => RequestBody::Get { keyspace, key, level },
        Kind::Increment => {
            RequestBody::Change { keyspace, key, commands: vec![Command::Increment(1)], id: None }
        }
        Kind::Push => {
            let push = ["RPUSH", name, &text].iter().collect::<OwnedArgs>().args().to_instruction();
            RequestBody::Program {
                keyspace,
                key: Some(key),
                program: Box::new(program(vec![push], None, Writes::Usually)),
            }
        }
        Kind::Truncate => RequestBody::Truncate { keyspace, level, version, force: false },
    }
}

/// If a request has succeeded, the value that it has read or counted.
#[expect(clippy::option_option, reason = "the inner one is the value")]
fn result_of(body: &ResponseBody) -> Option<Option<Bytes>> {
    match body {
        ResponseBody::Write(WriteOutcome::Written { .. })
        | ResponseBody::Read(ReadOutcome::Deleted { .. } | ReadOutcome::NotFound { .. }) => Some(None),
        ResponseBody::Executed(executed) => executed.is_written.then_some(None),
        ResponseBody::Read(ReadOutcome::Found { record }) => Some(record.value.clone()),
        ResponseBody::Changed(changed) if let [CommandResult::Integer(count)] = changed.results[..] => {
            Some(Some(count.to_string().into()))
        }
        _ => None,
    }
}

fn number(text: &[u8]) -> Option<usize> {
    std::str::from_utf8(text).ok()?.parse().ok()
}
