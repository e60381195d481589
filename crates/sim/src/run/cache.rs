//! The clients of a cache. They send random requests, and [`rules`] judges the replies.

mod rules;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Consistency, Mono, ReadOutcome, Timestamp, WriteOutcome};
use quorate_wire::internal::{RequestBody, ResponseBody};
use quorate_wire::{Command, ExpiryRequest, Instruction, Writes};

use self::rules::{Kind, Operation, Seen, Usage};
use super::context::Context;
use super::programs::program;
use super::ranges::Page;
use super::recorder::Key;
use super::watches::read_by;
use crate::cluster::CACHE_BYTES_MAX;
use crate::cluster::responses::ClientResponse;
use crate::plan::CacheClients;
use crate::random::{Stream, Streams, pick};
use crate::rules::{Excuse, Rule};

const CLIENT: u64 = 15;
const KEYS: u64 = 99;
/// The mean size of a value.
const VALUE_BYTES: u64 = 3 * CACHE_BYTES_MAX / KEYS;
/// Longer than any run.
const LONG_TTL_MS: u64 = 1 << 40;

/// The clients of all steps so far.
#[derive(Default)]
pub(super) struct Caches {
    groups: Vec<Group>,
    operations: BTreeMap<Key, (Usage, Vec<Operation>)>,
    /// The key and the index of the operation of each unanswered request, by its number.
    unanswered: BTreeMap<u64, (Key, usize)>,
    /// For each cache and each time at which a request was due, the newest timestamp on any node so far.
    newest: BTreeMap<usize, Vec<(Mono, Timestamp)>>,
}

struct Group {
    clients: CacheClients,
    draw: Stream,
    next: Option<Mono>,
    until: Mono,
}

impl Caches {
    pub fn names(&self) -> impl Iterator<Item = &Key> {
        self.operations.keys()
    }

    pub fn begin(&mut self, cx: &Context<'_>, clients: CacheClients) {
        let draw = Streams::new(cx.plan.seed).stream("cache clients", &[self.groups.len() as u64]);
        self.groups.push(Group { clients, draw, next: Some(cx.now()), until: cx.after(clients.for_ms) });
    }

    pub fn next_timer(&self) -> Option<Mono> {
        self.groups.iter().filter_map(|group| group.next).min()
    }

    /// Sends the requests that are due.
    pub fn advance(&mut self, cx: &mut Context<'_>) {
        for group in &mut self.groups {
            if group.next.is_none_or(|due| due > cx.now()) {
                continue;
            }
            let Group { clients, draw, .. } = group;
            let next = cx.after(clients.every_ms.max(1));
            note_newest(cx, clients.space, self.newest.entry(clients.space).or_default());
            // The first keys are written again before they are evicted.
            let keys = 1 + draw.below(KEYS);
            let (number, by) = (draw.below(keys), 1 + draw.below(cx.plan.cluster.nodes as u64) as usize);
            let usage = [Usage::Replaced, Usage::Deleted, Usage::Expiring][number as usize % 3];
            let key = Key { space: clients.space, name: format!("cached-{number}") };
            if cx.takes_requests(by) {
                let (_, operations) = self.operations.entry(key.clone()).or_insert((usage, Vec::new()));
                let kind =
                    if clients.truncate && draw.one_in(150) { Kind::Truncate } else { usage.draw(draw) };
                let level = draw_level(draw, kind);
                let body = body(cx, draw, &key, kind, level, operations.len());
                cx.cluster.track(key.space, &key.name);
                let sent = cx.send(CLIENT, by, cx.plan.longest_deadline_ms(), body);
                self.unanswered.insert(sent.request.number, (key, operations.len()));
                operations.push(Operation { kind, level, sent: cx.now(), seen: None });
            }
            group.next = (next < group.until && !cx.is_quiescent).then_some(next);
        }
    }

    /// Takes an answer if it is for one of these clients. Returns whether it is.
    pub fn on_answer(&mut self, cx: &Context<'_>, answer: &ClientResponse) -> bool {
        let Some((key, index)) = self.unanswered.remove(&answer.number) else { return false };
        let (_, operations) = self.operations.get_mut(&key).expect("its request was recorded");
        operations[index].seen = answer.response.as_ref().and_then(|response| seen(cx, &response.body));
        true
    }

    /// K2: each value in a page of a majority is a read. One that is absent may have been evicted.
    pub fn on_page(&mut self, cx: &mut Context<'_>, page: &Page) {
        for (key, (_, operations)) in &mut self.operations {
            let Some(record) = page.record(key).cloned() else { continue };
            let seen = seen(cx, &ResponseBody::Read(ReadOutcome::Found { record }));
            operations.push(Operation {
                kind: Kind::Range,
                level: Consistency::Quorum,
                sent: page.sent,
                seen,
            });
            cx.count("cached key in a range checked");
        }
    }

    pub fn check(&self, cx: &mut Context<'_>) {
        let has_wrong_clock = cx.plan.faults().any(|(_, fault)| fault.clock_error_ms(cx.plan.run_ms) > 0);
        for (key, (usage, operations)) in &self.operations {
            let is_truncated =
                self.groups.iter().any(|it| it.clients.space == key.space && it.clients.truncate);
            rules::check_replies(cx, key, *usage, operations);
            if cx.must_judge(
                Rule::E5,
                [(Excuse::Truncations, is_truncated), (Excuse::WrongClocks, has_wrong_clock)],
            ) {
                rules::check_age(cx, key, operations, &self.newest[&key.space]);
            }
        }
        self.groups.iter().for_each(|group| rules::check_size(cx, group.clients.space));
    }

    /// Reads each key at ALL, so that read repair makes its copies equal.
    pub fn read_all(&self, cx: &mut Context<'_>) {
        for key in self.names() {
            let by = cx.running().next().expect("nodes run after the faults");
            if let Err(why) = read_by(cx, by, key, Duration::from_millis(100)) {
                cx.fail_key(key, format!("a read at ALL after the faults {why}"));
            }
        }
    }
}

impl Usage {
    fn draw(self, draw: &mut Stream) -> Kind {
        let put = |expiry| Kind::Put(expiry);
        let writes: &[Kind] = match self {
            Usage::Replaced => {
                &[put(ExpiryRequest::Never), put(ExpiryRequest::Never), Kind::Change, Kind::Program]
            }
            Usage::Deleted => {
                &[put(ExpiryRequest::Never), put(ExpiryRequest::TtlMs(700)), Kind::Delete, Kind::Expire]
            }
            Usage::Expiring => {
                &[put(ExpiryRequest::TtlMs(LONG_TTL_MS)), put(ExpiryRequest::Keep), put(ExpiryRequest::Keep)]
            }
        };
        if draw.one_in(2) { Kind::Get } else { pick(draw, writes) }
    }
}

fn note_newest(cx: &Context<'_>, space: usize, newest: &mut Vec<(Mono, Timestamp)>) {
    let cache = cx.plan.cluster.keyspaces[space].id();
    let shards = cx.running().flat_map(|k| cx.cluster.replica(k).shards());
    let earlier = newest.last().map_or(Timestamp(0), |(_, it)| *it);
    newest.push((cx.now(), shards.map(|shard| shard.store().newest_of(cache)).fold(earlier, Ord::max)));
}

fn draw_level(draw: &mut Stream, kind: Kind) -> Consistency {
    use Consistency::{All, Linearizable, One, Quorum};
    match kind {
        Kind::Change | Kind::Program => Linearizable,
        Kind::Get => pick(draw, &[Quorum, Quorum, Quorum, Quorum, Linearizable, One]),
        _ => pick(draw, &[Quorum, Quorum, Quorum, Quorum, All, One]),
    }
}

/// The request of an operation. The value of a put begins with the operation's `index`.
fn body(
    cx: &Context<'_>,
    draw: &mut Stream,
    key: &Key,
    kind: Kind,
    level: Consistency,
    index: usize,
) -> RequestBody {
    let (keyspace, level, version) = (cx.plan.cluster.keyspaces[key.space].id(), Some(level), None);
    let (name, key) = (&key.name, Bytes::from(key.name.clone()));
    match kind {
        Kind::Get => RequestBody::Get { keyspace, key, level },
        Kind::Put(expiry) => {
            let bytes = (VALUE_BYTES / 2 + draw.below(VALUE_BYTES)) as usize;
            RequestBody::Put {
                keyspace,
                key,
                value: format!("{index:<bytes$}").into(),
                level,
                expiry,
                version,
            }
        }
        Kind::Delete => RequestBody::Delete { keyspace, key, level, version },
        Kind::Expire => {
            let expiry = ExpiryRequest::TtlMs(LONG_TTL_MS);
            RequestBody::Expire { keyspace, key, expiry, read: level, write: level, version }
        }
        Kind::Change => {
            RequestBody::Change { keyspace, key, commands: vec![Command::Append(" ".into())], id: None }
        }
        Kind::Program => {
            let end = 6 + name.len() as u32;
            let append = Instruction::Command(
                format!("APPEND{name} ").into(),
                [(0, 6), (6, end), (end, end + 1)].into(),
            );
            RequestBody::Program {
                keyspace,
                key: Some(key),
                program: Box::new(program(vec![append], None, Writes::Usually)),
            }
        }
        Kind::Truncate => RequestBody::Truncate { keyspace, level, version, force: false },
        Kind::Range => unreachable!("other clients read ranges"),
    }
}

/// What a reply shows of its key; `None` if it is a failure.
fn seen(cx: &Context<'_>, body: &ResponseBody) -> Option<Seen> {
    let nothing = Seen { at: cx.cluster.now(), ..Seen::default() };
    Some(match body {
        ResponseBody::Write(WriteOutcome::Written { version, expires_at_ms, .. }) => {
            Seen { version: Some(*version), expires: expires_at_ms.is_some(), ..nothing }
        }
        ResponseBody::Changed(changed) if changed.is_written => Seen {
            version: changed.version,
            based_on: (!changed.is_repeated).then_some(changed.based_on),
            ..nothing
        },
        ResponseBody::Executed(executed) if executed.is_written => {
            Seen { version: executed.version, ..nothing }
        }
        ResponseBody::Read(ReadOutcome::Found { record }) => {
            let put = String::from_utf8_lossy(record.value.as_ref()?).trim().parse().ok();
            let expires = record.expiry.at_ms.is_some();
            Seen { version: Some(record.version), is_found: true, put, expires, ..nothing }
        }
        ResponseBody::Read(ReadOutcome::Deleted { version }) => {
            Seen { version: Some(*version), is_deleted: true, ..nothing }
        }
        ResponseBody::Read(ReadOutcome::NotFound { expired }) => Seen { version: *expired, ..nothing },
        _ => return None,
    })
}
