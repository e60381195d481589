//! A history in memory: operations with their answers, copies, and everything else that was observed, each in the order
//! of time.

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::limits::COPIES_MAX;
use quorate_types::{Key, Level, Mono, NodeId, Timestamp};

use super::{
    BucketDigests, Complete, CopyEvent, CopyTime, Counter, DatacentersEvent, Event, EventRejected, Header,
    HintCounts, Initial, Insight, Invoke, KeyInsight, Limits, NetworkCounts, NodeEvent, NodeState, Outcome,
    PlacementEvent, Promise, QueueDepth, Request, RequestCounts, StoredRecord, Value,
};

/// Each key is checked once for each data centre, so their number is limited.
pub(super) const DATACENTERS_MAX: usize = 64;

/// A key's index in [`History::keys`].
pub type KeyNumber = u32;

/// A key and its keyspace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyName {
    /// The keyspace's index in the header.
    pub keyspace: usize,
    /// The key.
    pub key: Key,
}

/// What an operation does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpKind {
    /// Reads a key.
    Get(KeyNumber),
    /// Writes a key.
    Put {
        /// The key.
        key: KeyNumber,
        /// The value.
        value: Value,
        /// Whether it has an expiry.
        expires: bool,
    },
    /// Deletes a key.
    Delete(KeyNumber),
    /// Reads many keys.
    Scan,
    /// Deletes all keys of its keyspace.
    Truncate,
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// When the client received it.
    pub at: Mono,
    /// The coordinator, if it is not the node that received the request.
    pub coordinator: Option<NodeId>,
    /// The answer.
    pub outcome: Outcome,
    /// The keys of a scan's entries, in their order, followed by its absent keys.
    pub scanned: Box<[KeyNumber]>,
}

/// An operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Op {
    /// Its id in the file.
    pub id: u64,
    /// The client.
    pub client: u64,
    /// The session.
    pub session: Option<u64>,
    /// The keyspace's index in the header.
    pub keyspace: usize,
    /// What it does.
    pub kind: OpKind,
    /// The consistency level.
    pub level: Level,
    /// The node that received the request.
    pub coordinator: Option<NodeId>,
    /// The index of the first attempt, if this is a retry.
    pub retry_of: Option<usize>,
    /// When it began.
    pub begun: Mono,
    /// How often the network duplicated the request or its answer.
    pub duplicates: u32,
    /// Its answers: one, none, or more than there should be.
    pub answers: Vec<Answer>,
}

impl Op {
    /// The key of an operation on a single key.
    pub fn key(&self) -> Option<KeyNumber> {
        match self.kind {
            OpKind::Get(key) | OpKind::Put { key, .. } | OpKind::Delete(key) => Some(key),
            OpKind::Scan | OpKind::Truncate => None,
        }
    }

    /// Whether it writes.
    pub fn is_write(&self) -> bool {
        matches!(self.kind, OpKind::Put { .. } | OpKind::Delete(_) | OpKind::Truncate)
    }
}

/// A replica's copy of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaCopy {
    /// When it was read.
    pub at: Mono,
    /// The replica.
    pub node: NodeId,
    /// The key.
    pub key: KeyNumber,
    /// The record, if the replica has one.
    pub held: Option<StoredRecord>,
    /// During the run, or at its end.
    pub moment: CopyTime,
}

/// A recorded history, with each answer attached to its operation.
#[derive(Clone, Debug, Default)]
pub struct History {
    header: Header,
    limits: Limits,
    keys: Vec<KeyName>,
    numbers: BTreeMap<KeyName, KeyNumber>,
    ops: Vec<Op>,
    copies: Vec<ReplicaCopy>,
    unmatched_answers: Vec<Complete>,
    observed: Observed,
    events: usize,
    unanswered: usize,
    last_ns: u64,
    pub(super) torn_line: Option<u64>,
    ballots: Option<BTreeMap<KeyName, BTreeSet<Timestamp>>>,
    insight: Insight,
    /// The keyspaces that are caches; `None`: unknown.
    caches: Option<BTreeSet<usize>>,
    /// The keyspaces in which a read has found an evicted key.
    evicting: BTreeSet<usize>,
}

/// The events that are neither operations nor copies.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// What happened to nodes.
    pub nodes: Vec<NodeEvent>,
    /// Digests at the end.
    pub buckets: Vec<BucketDigests>,
    /// What nodes held before stops and after starts.
    pub states: Vec<NodeState>,
    /// Hints.
    pub hints: Vec<HintCounts>,
    /// Changes of keyspaces, each with the keyspace's index.
    pub placements: Vec<(usize, PlacementEvent)>,
    /// The data centres of keyspaces, each with the keyspace's index.
    pub datacenters: Vec<(usize, DatacentersEvent)>,
    /// When keyspaces became serial, by their indexes.
    serial: BTreeMap<usize, Mono>,
    /// Queues.
    pub queues: Vec<QueueDepth>,
    /// The names of all data centres so far.
    datacenter_names: BTreeSet<String>,
    /// Messages.
    pub networks: Vec<NetworkCounts>,
    /// Requests.
    pub requests: Vec<RequestCounts>,
    /// *Sometimes* counters.
    pub sometimes: Vec<Counter>,
    /// From when on all copies must be equal.
    pub settled: Option<Mono>,
    /// When all requests were answered.
    pub drained: Option<Mono>,
}

impl History {
    /// A history without events.
    pub fn new(header: Header, limits: Limits) -> History {
        History { header, limits, ..History::default() }
    }

    /// Adds the next event. On an error the history is unchanged. O(log n).
    pub fn push(&mut self, event: Event) -> Result<(), EventRejected> {
        let at_ns = event.at_ns();
        if at_ns < self.last_ns {
            return Err(EventRejected::OutOfOrder { at_ns, before_ns: self.last_ns });
        }
        if self.events >= self.limits.events_max {
            return Err(EventRejected::TooManyEvents { max: self.limits.events_max });
        }
        self.add(event)?;
        self.last_ns = at_ns;
        self.events += 1;
        Ok(())
    }

    fn add(&mut self, event: Event) -> Result<(), EventRejected> {
        let observed = &mut self.observed;
        match event {
            Event::Invoke(invoke) => self.add_request(invoke)?,
            Event::Complete(complete) => self.add_answer(complete),
            Event::Duplicate(duplicate) => {
                if let Some(at) = self.index_of(duplicate.id) {
                    self.ops[at].duplicates += 1;
                }
            }
            Event::Copy(copy) => self.add_copy(copy)?,
            Event::Placement(event) => {
                let keyspace = self.keyspace(event.keyspace.as_deref())?;
                self.observed.placements.push((keyspace, event));
            }
            Event::Datacenters(event) => self.add_datacenters(event)?,
            Event::Serial { at_ns, keyspace } => {
                let keyspace = self.keyspace(Some(&keyspace))?;
                self.observed.serial.entry(keyspace).or_insert(Mono(at_ns));
            }
            Event::Node(event) => observed.nodes.push(event),
            Event::Bucket(digests) => observed.buckets.push(digests),
            Event::State(state) => observed.states.push(state),
            Event::Hints(counts) => observed.hints.push(counts),
            Event::Queue(depth) => observed.queues.push(depth),
            Event::Network(counts) => observed.networks.push(counts),
            Event::Requests(counts) => observed.requests.push(counts),
            Event::Sometimes(counter) => observed.sometimes.push(counter),
            Event::Settled { at_ns } => observed.settled = Some(Mono(at_ns)),
            Event::Drained { at_ns } => observed.drained = Some(Mono(at_ns)),
        }
        Ok(())
    }

    fn add_request(&mut self, invoke: Invoke) -> Result<(), EventRejected> {
        if let Some(before) = self.ops.last().map(|op| op.id).filter(|before| invoke.id <= *before) {
            return Err(EventRejected::IdNotRising { id: invoke.id, before });
        }
        if self.unanswered >= self.limits.open_max {
            return Err(EventRejected::TooManyOpen { max: self.limits.open_max });
        }
        let keyspace = self.keyspace(invoke.keyspace.as_deref())?;
        let kind = match invoke.ask {
            Request::Get { key } => OpKind::Get(self.number(keyspace, key)),
            Request::Put { key, value, expires } => {
                OpKind::Put { key: self.number(keyspace, key), value, expires }
            }
            Request::Delete { key } => OpKind::Delete(self.number(keyspace, key)),
            Request::Scan {} => OpKind::Scan,
            Request::Truncate {} => OpKind::Truncate,
        };
        let first =
            |of| self.first_attempt(of, &kind).ok_or(EventRejected::NoSuchAttempt { id: invoke.id, of });
        let retry_of = invoke.retry_of.map(first).transpose()?;
        self.unanswered += 1;
        self.ops.push(Op {
            id: invoke.id,
            client: invoke.client,
            session: invoke.session,
            keyspace,
            kind,
            level: invoke.level,
            coordinator: invoke.coordinator,
            retry_of,
            begun: Mono(invoke.at_ns),
            duplicates: 0,
            answers: Vec::new(),
        });
        Ok(())
    }

    /// The index of the first attempt at the write `kind`, of which `id` is any attempt.
    fn first_attempt(&self, id: u64, kind: &OpKind) -> Option<usize> {
        let at = self.index_of(id)?;
        let first = self.ops[at].retry_of.unwrap_or(at);
        (self.ops[first].is_write() && self.ops[first].kind == *kind).then_some(first)
    }

    fn add_answer(&mut self, complete: Complete) {
        let Some(at) = self.index_of(complete.id) else {
            self.unmatched_answers.push(complete);
            return;
        };
        let keyspace = self.ops[at].keyspace;
        if matches!(complete.outcome, Outcome::NotFound { expired: Some(version) } if version.is_of_mark()) {
            self.evicting.insert(keyspace);
        }
        let scanned = match &complete.outcome {
            Outcome::Scanned { entries, absent } => {
                let keys =
                    entries.iter().map(|entry| &entry.key).chain(absent.iter().map(|absent| &absent.0));
                keys.map(|key| self.number(keyspace, key.clone())).collect()
            }
            _ => Box::default(),
        };
        let op = &mut self.ops[at];
        self.unanswered -= usize::from(op.answers.is_empty());
        let Complete { at_ns, coordinator, outcome, .. } = complete;
        op.answers.push(Answer { at: Mono(at_ns), coordinator, outcome, scanned });
    }

    fn add_copy(&mut self, copy: CopyEvent) -> Result<(), EventRejected> {
        let keyspace = self.keyspace(copy.keyspace.as_deref())?;
        let key = self.number(keyspace, copy.key);
        let CopyEvent { at_ns, node, record, moment, .. } = copy;
        self.copies.push(ReplicaCopy { at: Mono(at_ns), node, key, held: record, moment });
        Ok(())
    }

    fn add_datacenters(&mut self, event: DatacentersEvent) -> Result<(), EventRejected> {
        let keyspace = self.keyspace(event.keyspace.as_deref())?;
        let copies = event.copies.values().copied().map(usize::from).sum();
        let mut names = self.observed.datacenter_names.clone();
        names.extend(event.members.iter().map(|member| member.datacenter.clone()));
        if !(1..=COPIES_MAX).contains(&copies) || names.len() > DATACENTERS_MAX {
            return Err(EventRejected::InvalidDatacenters { copies, datacenters: names.len() });
        }
        self.observed.datacenter_names = names;
        self.observed.datacenters.push((keyspace, event));
        Ok(())
    }

    fn keyspace(&self, name: Option<&str>) -> Result<usize, EventRejected> {
        let Some(name) = name else { return Ok(0) };
        let found = self.header.keyspaces.iter().position(|promise| promise.name == name);
        found.ok_or_else(|| EventRejected::UnknownKeyspace(name.to_owned()))
    }

    fn number(&mut self, keyspace: usize, key: Key) -> KeyNumber {
        let name = KeyName { keyspace, key };
        if let Some(number) = self.numbers.get(&name) {
            return *number;
        }
        let number = self.keys.len() as KeyNumber;
        self.keys.push(name.clone());
        self.numbers.insert(name, number);
        number
    }

    fn index_of(&self, id: u64) -> Option<usize> {
        self.ops.binary_search_by_key(&id, |op| op.id).ok()
    }

    /// The number of the last line, if it is incomplete and was ignored: the recorder was stopped.
    pub fn torn_line(&self) -> Option<u64> {
        self.torn_line
    }

    /// The first line.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The promises, to check against others than were recorded.
    pub fn promises_mut(&mut self) -> &mut [Promise] {
        &mut self.header.keyspaces
    }

    /// Lets the keys have held anything before the first operation.
    pub fn assume_unknown_initial(&mut self) {
        self.header.initial = Initial::Unknown;
    }

    /// Tells the timestamps of all ballots that replicas have promised, for each key.
    ///
    /// A round gives a value the version of its ballot. Clients can't tell such a version from others, so without this
    /// list a value may have any version.
    pub fn set_ballots(&mut self, ballots: BTreeMap<KeyName, BTreeSet<Timestamp>>) {
        self.ballots = Some(ballots);
    }

    /// The timestamps of the ballots of `key`; `None`: unknown.
    pub(crate) fn ballots(&self, key: KeyNumber) -> Option<&BTreeSet<Timestamp>> {
        static NONE: BTreeSet<Timestamp> = BTreeSet::new();
        Some(self.ballots.as_ref()?.get(&self.keys[key as usize]).unwrap_or(&NONE))
    }

    /// Without this, stand-ins and members that are set aside excuse their whole keyspace at all times, and no lost disk catches up.
    pub fn set_insight(&mut self, insight: Insight) {
        self.insight = insight;
    }

    pub(crate) fn insight(&self, key: KeyNumber) -> Option<&KeyInsight> {
        self.insight.keys.get(&self.keys[key as usize])
    }

    /// When `node` had caught up after it lost its disk `at` that time.
    pub(crate) fn caught_up(&self, node: NodeId, at: Mono) -> Option<Mono> {
        self.insight.caught_up.get(&(node, at)).copied()
    }

    /// Tells which keyspaces are caches, by their indexes in the header.
    ///
    /// Without this list, a keyspace counts as a cache if a read answers *not found* with the version of a mark. Other
    /// keyspaces answer *deleted* then.
    pub fn set_caches(&mut self, caches: BTreeSet<usize>) {
        self.caches = Some(caches);
    }

    pub(crate) fn is_cache(&self, keyspace: usize) -> bool {
        self.caches.as_ref().unwrap_or(&self.evicting).contains(&keyspace)
    }

    /// Whether the keyspace with this index was serial by `time`.
    pub(crate) fn is_serial_at(&self, keyspace: usize, time: Mono) -> bool {
        self.observed.serial.get(&keyspace).is_some_and(|since| *since <= time)
    }

    /// All keys, in the order in which they first appear.
    pub fn keys(&self) -> &[KeyName] {
        &self.keys
    }

    pub(crate) fn key_text(&self, key: KeyNumber) -> String {
        self.keys[key as usize].key.to_string()
    }

    /// The promise of the keyspace of `key`.
    pub fn promise_of(&self, key: KeyNumber) -> &Promise {
        &self.header.keyspaces[self.keys[key as usize].keyspace]
    }

    /// All operations, in the order in which they began, which is that of their ids.
    pub fn ops(&self) -> &[Op] {
        &self.ops
    }

    /// All copies.
    pub fn copies(&self) -> &[ReplicaCopy] {
        &self.copies
    }

    /// Answers without a request.
    pub fn unmatched_answers(&self) -> &[Complete] {
        &self.unmatched_answers
    }

    /// All other events.
    pub fn observed(&self) -> &Observed {
        &self.observed
    }

    /// A node's name.
    pub fn node_name(&self, node: NodeId) -> String {
        let known = self.header.nodes.iter().find(|name| name.node == node);
        known.map_or_else(|| node.to_string(), |known| known.name.clone())
    }
}
