//! The clients that read ranges. A page *covers* the keys from its cursor to the next one, and is a read of each of them.
//!
//! - K1: a page has only live keys that it covers, in order and at most its limit. Its cursor advances.
//! - K2: each covered key is present or absent as a read of it could find it. The history judges that for plain keys, and the
//!   clients of other keys get the [`Page`].
//! - K3: after the faults, a whole range has the same records as a scan: see [`end`].
//!
//! The pages of a range cover each of its keys once. So a key that exists throughout is returned once and in order, and none
//! that was deleted before the range began.

pub(super) mod end;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use quorate_node::Topology;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{Direction, KeyRange, KeyspaceId, Level, Mono, Now, Record};
use quorate_wire::{Entries, PageOutcome, RangeRequest, RequestBody, ResponseBody, ScanContent};

use super::context::{Context, Sender};
use super::given_up::{may_be_answered_by_absent, without_promise};
use super::recorder::Key;
use super::requests::{Intent, Op};
use super::timeline::Span;
use super::timer::Timer;
use crate::cluster::node_id;
use crate::cluster::responses::ClientResponse;
use crate::history::{Absent, Entry, Outcome, StoredRecord};
use crate::observe::RunEvent;
use crate::pairs::Feature;
use crate::plan::RangeClients;
use crate::random::{Stream, Streams, pick};
use crate::rules::{Excuse, Rule};

pub(super) const CLIENT: u64 = 20;
/// A group keeps so many unfinished ranges, and so many of the keys that it has seen, from which it draws bounds.
const RANGES_MAX: usize = 3;
const SEEN_MAX: usize = 64;

/// The clients of all steps so far.
#[derive(Default)]
pub(super) struct Ranges {
    groups: Vec<Group>,
    /// By the number of the request.
    unanswered: BTreeMap<u64, Unanswered>,
}

struct Group {
    clients: RangeClients,
    draw: Stream,
    timer: Timer,
    unfinished: VecDeque<Query>,
    seen: VecDeque<Bytes>,
}

struct Unanswered {
    group: usize,
    query: Query,
    by: usize,
    sent: Now,
    /// Its operation in the history, if that has keys of its keyspace.
    op: Option<usize>,
    /// That of its node when it was sent.
    topology: Arc<Topology>,
}

/// A range, and how far it was read. Which keys it has is decided here, without the product's [`KeyRange`].
#[derive(Clone, Debug)]
struct Query {
    start: Option<Bytes>,
    end: Option<Bytes>,
    prefix: Bytes,
    cursor: Option<Bytes>,
    direction: Direction,
    limit: u32,
    level: Level,
    content: ScanContent,
}

/// A page that has kept K1.
pub(super) struct Page {
    pub space: usize,
    /// The node that was asked.
    pub by: usize,
    pub sent: Mono,
    query: Query,
    entries: Entries,
    next: Option<Bytes>,
}

impl Ranges {
    pub fn begin(&mut self, cx: &Context<'_>, clients: &RangeClients) {
        let draw = Streams::new(cx.plan.seed).stream("range clients", &[self.groups.len() as u64]);
        let (timer, (unfinished, seen)) = (Timer::start(cx, clients.for_ms), Default::default());
        self.groups.push(Group { clients: clients.clone(), draw, timer, unfinished, seen });
    }

    pub fn next_timer(&self) -> Option<Mono> {
        self.groups.iter().filter_map(|group| group.timer.next).min()
    }

    /// Sends the requests that are due.
    pub fn advance(&mut self, cx: &mut Context<'_>) {
        for (index, group) in self.groups.iter_mut().enumerate() {
            if !group.timer.is_due(cx) {
                continue;
            }
            let RangeClients { space, every_ms, ref by, .. } = group.clients;
            group.timer.schedule(cx, every_ms);
            let any = cx.plan.random_node(&mut group.draw);
            let by = if by.is_empty() { any } else { pick(&mut group.draw, by) };
            if !cx.takes_requests(by) {
                continue;
            }
            let query = group.next_query();
            let body = query.request(cx.plan.cluster.keyspaces[space].id());
            let sent = cx.send(Sender::Ranges, CLIENT, by, cx.plan.longest_deadline_ms(), body);
            let op = cx.recorder.keys.iter().any(|key| key.space == space).then(|| {
                // The key of a page only names its keyspace.
                let (key, intent) =
                    (Key { space, name: "range".to_owned() }, Intent::Page { limit: query.limit });
                let op = Op { client: CLIENT, by, ..Op::new(key, query.level, intent) };
                cx.recorder.begin(cx.now(), op, sent.session, sent.request.number)
            });
            let topology = Arc::clone(&cx.cluster.active_topology(by).topology);
            let unanswered = Unanswered { group: index, query, by, sent: cx.cluster.now(), op, topology };
            self.unanswered.insert(sent.request.number, unanswered);
        }
    }

    /// Takes an answer. Returns its page, if it has a valid one.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) -> Option<Page> {
        let Unanswered { group, query, by, sent, op, topology } = self.unanswered.remove(&answer.number)?;
        let (group, body) = (&mut self.groups[group], answer.response.as_ref().map(|it| &it.body));
        let space = group.clients.space;
        let what = format!("a page of keyspace {space} through n{by}, {query:?},");
        let Some(ResponseBody::Page(PageOutcome::Page { entries, next })) = body.cloned() else {
            let is_ordered = is_ordered(cx, space);
            // docs/ranges.md: "They refuse ranges until it is ready."
            cx.must_judge(Rule::K1, [(Excuse::Settings, !is_ordered), (Excuse::Faults, true)]);
            cx.report(RunEvent::Text(&format!("{what} fails: {body:?}")));
            if group.clients.must_succeed {
                cx.fail(format!("{what} must succeed: {body:?}"));
            }
            if op.is_some() {
                cx.recorder.complete(answer);
            }
            group.keep(query);
            return None;
        };
        cx.must_judge(Rule::K1, []);
        let page = Page { space, by, sent: sent.mono, query, entries, next };
        let keys: Vec<_> = page.entries.iter().map(|(key, _)| key).collect();
        let what = format!("{what} has {keys:?} and the cursor {:?}", page.next);
        cx.report(RunEvent::Text(&what));
        if let Some(op) = op {
            let (outcome, is_stale) =
                (page.outcome(cx), may_be_answered_by_absent(cx, &cx.recorder.ops[op], &topology));
            cx.recorder.complete_as(answer.at, op, if is_stale { without_promise(outcome) } else { outcome });
        }
        if let Err(why) = page.check(cx, sent.wall_ms) {
            cx.fail(format!("{what}: {why} (K1)"));
            return None;
        }
        page.count(cx);
        group.on_page(&page);
        Some(page)
    }
}

impl Group {
    fn next_query(&mut self) -> Query {
        if !self.draw.one_in(4)
            && let Some(query) = self.unfinished.pop_front()
        {
            return query;
        }
        let (first, second, other) = (self.bound(), self.bound(), self.bound());
        let draw = &mut self.draw;
        let (start, end) = if first <= second || draw.one_in(20) { (first, second) } else { (second, first) };
        let (has_prefix, prefix_bytes) = (draw.one_in(3), 1 + draw.below(6) as usize);
        // Most ranges with a prefix would be empty if they had other bounds too.
        let mut has_bound = || draw.one_in(if has_prefix { 6 } else { 2 });
        Query {
            start: has_bound().then_some(start),
            end: has_bound().then_some(end),
            prefix: if has_prefix { other.slice(..prefix_bytes.min(other.len())) } else { Bytes::new() },
            cursor: None,
            direction: pick(draw, &[Direction::Ascending, Direction::Descending]),
            limit: pick(draw, &[1, 2, 3, 5, 8, 20, 100]),
            level: pick(draw, &self.clients.levels),
            content: pick(draw, &[ScanContent::Records, ScanContent::Records, ScanContent::Keys]),
        }
    }

    /// A key that was seen, its beginning, or a string just above it.
    fn bound(&mut self) -> Bytes {
        let at = self.draw.below(self.seen.len().max(1) as u64) as usize;
        let key = self.seen.get(at).cloned().unwrap_or_else(|| "m".into());
        match self.draw.below(5) {
            0 => key.slice(..key.len() - 1),
            1 => [&key[..], &[pick(&mut self.draw, &[0, 0xff])]].concat().into(),
            _ => key,
        }
    }

    fn on_page(&mut self, page: &Page) {
        self.seen.extend(page.entries.last().map(|(key, _)| key.clone()));
        self.seen.drain(..self.seen.len().saturating_sub(SEEN_MAX));
        if page.next.is_some() {
            self.keep(Query { cursor: page.next.clone(), ..page.query.clone() });
        }
    }

    fn keep(&mut self, query: Query) {
        self.unfinished.push_back(query);
        self.unfinished.drain(..self.unfinished.len().saturating_sub(RANGES_MAX));
    }
}

impl Query {
    fn request(&self, keyspace: KeyspaceId) -> RequestBody {
        let mut range = KeyRange::all(self.direction).with_prefix(&self.prefix);
        range = self.start.iter().cloned().fold(range, KeyRange::starting_at);
        range = self.end.iter().cloned().fold(range, KeyRange::ending_before);
        range = self.cursor.as_deref().into_iter().fold(range, KeyRange::after);
        let Query { limit, level, content, .. } = *self;
        RequestBody::Range(Box::new(RangeRequest { keyspace, range, limit, level: Some(level), content }))
    }

    fn precedes(&self, first: &[u8], second: &[u8]) -> bool {
        if self.direction == Direction::Ascending { first < second } else { first > second }
    }

    /// Whether `key` is in the part that was not read yet.
    fn contains(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix)
            && self.start.as_deref().is_none_or(|start| start <= key)
            && self.end.as_deref().is_none_or(|end| key < end)
            && self.cursor.as_deref().is_none_or(|cursor| self.precedes(cursor, key))
    }
}

impl Page {
    /// Whether it has asked a majority of the replicas, or more, wherever its coordinator is.
    pub fn is_of_majority(&self) -> bool {
        matches!(self.query.level, Level::Quorum | Level::EachQuorum | Level::All)
    }

    pub fn has_values(&self) -> bool {
        self.query.content == ScanContent::Records
    }

    /// Whether it is a read of `key`.
    pub fn covers(&self, key: &Key) -> bool {
        key.space == self.space && self.reaches(key.name.as_bytes())
    }

    /// What it has of `key`.
    pub fn record(&self, key: &Key) -> Option<&Record> {
        let mut entries = self.entries.iter().filter(|_| key.space == self.space);
        entries.find(|(listed, _)| *listed == key.name).map(|(_, record)| record)
    }

    fn reaches(&self, key: &[u8]) -> bool {
        self.query.contains(key) && self.next.as_deref().is_none_or(|next| !self.query.precedes(next, key))
    }

    /// K1, for a page that was requested when right clocks showed `wall_ms`.
    fn check(&self, cx: &Context<'_>, wall_ms: u64) -> Result<(), &'static str> {
        let keys = || self.entries.iter().map(|(key, _)| key);
        // docs/consistency.md: "two nodes may disagree on whether a key has expired for as long as their clocks differ."
        let wall_ms = wall_ms.saturating_sub(cx.timeline.clocks.behind_ms(Span::new(self.sent, cx.now())));
        let is_dead =
            |record: &Record| record.value.is_none() || record.expiry.at_ms.is_some_and(|at| at < wall_ms);
        let is_reserved = |key: &Bytes| key.starts_with(&RESERVED_KEY_PREFIX);
        let rules = [
            (self.entries.len() <= self.query.limit as usize, "it exceeds its limit"),
            (keys().is_sorted_by(|a, b| self.query.precedes(a, b)), "its keys are not in order"),
            (keys().all(|key| self.reaches(key)), "a key is outside its bounds"),
            (self.next.iter().all(|next| self.query.contains(next)), "its cursor is outside its bounds"),
            (!keys().chain(&self.next).any(is_reserved), "it shows a reserved key"),
            (!self.entries.iter().any(|(_, record)| is_dead(record)), "a key is deleted or has expired"),
        ];
        rules.into_iter().try_for_each(|(holds, otherwise)| if holds { Ok(()) } else { Err(otherwise) })
    }

    /// K2: what it says of the keys that the history has.
    fn outcome(&self, cx: &mut Context<'_>) -> Outcome {
        let (mut entries, mut absent) = (Vec::new(), Vec::new());
        for key in cx.recorder.keys.iter().filter(|key| self.covers(key)).cloned().collect::<Vec<_>>() {
            cx.judges(&key, &[Feature::Ranges]);
            let Some(mut record) = self.record(&key).map(StoredRecord::from) else {
                absent.push(Absent(key.bytes()));
                continue;
            };
            if !self.has_values() {
                // The history needs a value. If no answer has named this version yet, the entry is left out.
                let Some(value) = cx.recorder.value_with(&key, record.version) else { continue };
                record.value = Some(value);
            }
            entries.push(Entry { key: key.bytes(), record });
        }
        cx.add("key in a range checked", entries.len() as u64);
        if cx.plan.is_cache(self.space) {
            cx.add("cached key in a range checked", entries.len() as u64);
        } else if !cx.stays_ordinary(self.space) {
            cx.add("range around a conversion checked", entries.len() as u64);
        }
        cx.add("key absent from a range checked", absent.len() as u64);
        Outcome::Scanned { entries, absent }
    }

    fn count(&self, cx: &mut Context<'_>) {
        let topology = cx.cluster.topology();
        let is_down = |k| !cx.cluster.is_up(k) && topology.voters().contains(&node_id(k));
        let is_after_switch = !cx.plan.cluster.keyspaces[self.space].ordered;
        for (name, has_happened) in [
            ("range continued", self.query.cursor.is_some()),
            ("range in reverse", self.query.direction == Direction::Descending),
            ("range with a member down", cx.nodes().any(is_down)),
            ("range at a local level", self.query.level.is_local()),
            ("range after the order was switched on", is_after_switch),
        ] {
            cx.add(name, has_happened.into());
        }
    }
}

fn is_ordered(cx: &Context<'_>, space: usize) -> bool {
    let keyspace = cx.cluster.topology().keyspace(cx.plan.cluster.keyspaces[space].id());
    keyspace.is_some_and(|it| it.spec().is_ordered())
}
