//! Records the history of a run, and what the run must know of each request.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use quorate_types::{Level, Mono, Record, Version, WriteOutcome};
use quorate_wire::{Response, ResponseBody};

use super::requests::{Intent, Op};
use super::{Tally, absences};
use crate::cluster::responses::ClientResponse;
use crate::cluster::{Cluster, KeyspaceSpec, aside_in, node_id};
use crate::history::{
    Complete, CopyEvent, CopyTime, Counter, Duplicate, Event, FORMAT_VERSION, Header, History, Initial,
    Invoke, Limits, NodeEvent, NodeEventKind, NodeName, Outcome, Promise, StateTime, StoredRecord, Sync,
    Value,
};
use crate::plan::Plan;

/// Calls between two samples of the copies of recent requests.
const SAMPLE_EVERY: u64 = 16;
/// How many requests count as recent.
const RECENT: usize = 64;

/// A key of a keyspace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The keyspace's index in the cluster's specification.
    pub space: usize,
    /// The key.
    pub name: String,
}

impl Key {
    pub(super) fn bytes(&self) -> quorate_types::Key {
        quorate_types::Key::new(self.name.clone().into_bytes()).expect("plans with invalid keys are refused")
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.space {
            0 => f.write_str(&self.name),
            space => write!(f, "{} of keyspace {space}", self.name),
        }
    }
}

/// Turns requests, answers and samples of the replicas into the history that the checker reads.
#[derive(Default)]
pub(crate) struct Recorder {
    pub history: History,
    /// Events for [`Recorder::take_events`], if they are kept.
    pub events: Option<Vec<Event>>,
    begin: Mono,
    last_ns: u64,
    spaces: Vec<String>,
    pub ops: Vec<Op>,
    /// The keys of all requests.
    pub keys: BTreeSet<Key>,
    /// The operation of each request, by session and number.
    sent: BTreeMap<(u64, u64), usize>,
    /// The version of each copy when it was last recorded, and the epoch then, by node.
    copies: Vec<BTreeMap<Key, (Version, u64)>>,
    /// The copies of earlier operations have been sampled. `None`: no more samples are taken.
    sampled: Option<usize>,
    samples: u64,
}

/// Plans are limited, so the histories of their runs need no limits.
const LIMITS: Limits = Limits { line_bytes_max: usize::MAX, events_max: usize::MAX, open_max: usize::MAX };

impl Recorder {
    pub fn new(plan: &Plan, begin: Mono) -> Recorder {
        Recorder {
            history: History::new(history_header(plan), LIMITS),
            begin,
            spaces: plan.cluster.keyspaces.iter().map(|space| space.name.clone()).collect(),
            copies: vec![BTreeMap::new(); plan.cluster.nodes + 1],
            sampled: Some(0),
            ..Recorder::default()
        }
    }

    pub fn take_events(&mut self) -> Vec<Event> {
        self.events.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// The first answer to an operation.
    pub fn outcome(&self, op: usize) -> Option<&Outcome> {
        self.history.ops()[op].answers.first().map(|answer| &answer.outcome)
    }

    /// Whether an operation was answered without an error.
    pub fn succeeded(&self, op: usize) -> bool {
        use Outcome::{Deleted, Found, NotFound, Scanned, Written};
        let outcome = self.outcome(op);
        matches!(outcome, Some(Written { .. } | Found(_) | Deleted { .. } | NotFound { .. } | Scanned { .. }))
    }

    /// The truncations of a keyspace that may have been applied. One counts as acknowledged only at one of the `levels`.
    pub fn truncations(&self, space: usize, levels: &[Level]) -> Vec<Truncation> {
        let (mut found, at) = (BTreeMap::new(), |since_start: Mono| Mono(self.begin.0 + since_start.0));
        for (id, (op, recorded)) in self.ops.iter().zip(self.history.ops()).enumerate() {
            let is_refused =
                matches!(self.outcome(id), Some(Outcome::Rejected { .. } | Outcome::Unavailable { .. }));
            if op.intent != Intent::Truncate || op.key.space != space || is_refused {
                continue;
            }
            let first = Truncation { begun: at(recorded.begun), acknowledged: None };
            let truncation = found.entry(op.retry_of.unwrap_or(id)).or_insert(first);
            if self.succeeded(id) && levels.contains(&op.level) {
                truncation.acknowledged.get_or_insert(at(recorded.answers[0].at));
            }
        }
        found.into_values().collect()
    }

    /// Nanoseconds since the start of the cluster, but never less than the time of the last event.
    fn ns(&mut self, at: Mono) -> u64 {
        self.last_ns = self.last_ns.max(at.0.saturating_sub(self.begin.0));
        self.last_ns
    }

    fn push(&mut self, event: Event) {
        if let Some(events) = &mut self.events {
            events.push(event.clone());
        }
        self.history.push(event).expect("times and ids increase");
    }

    pub fn record(&mut self, at: Mono, event: impl FnOnce(u64) -> Event) {
        let at_ns = self.ns(at);
        self.push(event(at_ns));
    }

    /// Records an operation that is sent now, as request `number` of `session`. Returns its id.
    pub fn begin(&mut self, at: Mono, op: Op, session: u64, number: u64) -> usize {
        let id = self.ops.len();
        let invoke = Invoke {
            at_ns: self.ns(at),
            id: id as u64,
            client: op.client,
            session: None,
            keyspace: self.keyspace(&op.key),
            level: op.level,
            coordinator: Some(node_id(op.by)),
            retry_of: op.retry_of.map(|of| of as u64),
            ask: op.request(),
        };
        self.push(Event::Invoke(invoke));
        if !matches!(op.intent, Intent::Page { .. }) {
            self.keys.insert(op.key.clone());
        }
        self.sent.insert((session, number), id);
        self.ops.push(op);
        id
    }

    fn keyspace(&self, key: &Key) -> Option<String> {
        (key.space > 0).then(|| self.spaces[key.space].clone())
    }

    /// Records that the request of an operation was sent again.
    pub fn duplicate(&mut self, at: Mono, op: usize) {
        self.record(at, |at_ns| Event::Duplicate(Duplicate { at_ns, id: op as u64 }));
    }

    /// Records an answer. Returns its operation; the checker reports an answer without one.
    pub fn complete(&mut self, answer: &ClientResponse) -> Option<usize> {
        let op = self.op_of(answer);
        let Some(outcome) = answer.response.as_ref().map(outcome) else { return op };
        let id = op.map_or(u64::MAX, |op| op as u64);
        let complete = Complete { at_ns: self.ns(answer.at), id, coordinator: None, outcome };
        self.push(Event::Complete(complete));
        op
    }

    /// The operation of an answer, and what the answer says.
    pub fn identify(&self, answer: &ClientResponse) -> Option<(usize, Outcome)> {
        Some((self.op_of(answer)?, outcome(answer.response.as_ref()?)))
    }

    /// The operation that `answer` belongs to.
    pub fn op_of(&self, answer: &ClientResponse) -> Option<usize> {
        self.sent.get(&(answer.session, answer.number)).copied()
    }

    /// Records an answer of which the run knows more than its response says.
    pub fn complete_as(&mut self, at: Mono, op: usize, outcome: Outcome) {
        let complete = Complete { at_ns: self.ns(at), id: op as u64, coordinator: None, outcome };
        self.push(Event::Complete(complete));
    }

    /// The value of the put of `key` whose answer has named `version`.
    pub fn value_with(&self, key: &Key, version: Version) -> Option<Value> {
        self.ops.iter().enumerate().filter(|(_, op)| op.key == *key).find_map(|(id, op)| {
            let Intent::Put { value, .. } = &op.intent else { return None };
            (self.outcome(id)?.written_version()? == version).then(|| Value::of(value.as_bytes()))
        })
    }

    pub fn record_node(&mut self, at: Mono, k: usize, what: NodeEventKind) {
        self.record(at, |at_ns| Event::Node(NodeEvent { at_ns, node: node_id(k), what }));
    }

    /// Records the copies of recently requested keys, at every [`SAMPLE_EVERY`]th call.
    ///
    /// A copy is in memory only if its log record is on disk, so it must still be there at the end.
    pub fn sample_copies(&mut self, cluster: &Cluster) {
        self.samples += 1;
        let Some(sampled) = self.sampled.filter(|_| self.samples.is_multiple_of(SAMPLE_EVERY)) else {
            return;
        };
        let recent = &self.ops[sampled.saturating_sub(RECENT)..];
        let recent: BTreeSet<Key> = recent.iter().map(|op| op.key.clone()).collect();
        self.sampled = Some(self.ops.len());
        for k in (1..self.copies.len()).filter(|k| cluster.is_up(*k)) {
            for key in &recent {
                self.record_copy(cluster, k, key);
            }
        }
    }

    /// Lets keys be written by requests that are not in the history.
    pub fn stop_sampling(&mut self) {
        self.sampled = None;
    }

    /// Records every copy of node `k`, which runs.
    pub fn record_copies(&mut self, cluster: &Cluster, k: usize) {
        let keys = std::mem::take(&mut self.keys);
        for key in &keys {
            self.record_copy(cluster, k, key);
        }
        self.keys = keys;
    }

    /// Records a copy if its version has changed.
    fn record_copy(&mut self, cluster: &Cluster, k: usize, key: &Key) {
        // A member that returns deletes its outdated values under their own versions.
        if absences::is_set_aside(cluster, k, key.space) {
            return;
        }
        let record = cluster.copy_in(key.space, k, key.name.as_bytes());
        let version = record.as_ref().map(Record::newest);
        let before = self.copies[k].get(key).map(|(version, _)| *version);
        if version == before {
            return;
        }
        let is_dropped = version < before && self.may_have_dropped(cluster, k, key);
        let time = if is_dropped { CopyTime::Dropped } else { CopyTime::Underway };
        match version {
            Some(version) => self.copies[k].insert(key.clone(), (version, cluster.topology().epoch())),
            None => self.copies[k].remove(key),
        };
        self.push_copy(cluster, k, key, record.as_ref(), time);
    }

    /// Whether node `k` may have given up the copy of `key` that was last recorded, because that has moved away or the node was set aside.
    ///
    /// docs/operations/failures.md: "Writes and deletions that only the absent node has may then be lost"
    fn may_have_dropped(&self, cluster: &Cluster, k: usize, key: &Key) -> bool {
        let Some(&(version, epoch)) = self.copies[k].get(key) else { return false };
        let (bucket, invariants) = (cluster.bucket_of(key.space, key.name.as_bytes()), cluster.invariants());
        let mut asides = invariants.topologies().after(epoch).filter_map(|it| aside_in(it, bucket.keyspace));
        invariants.logged().has_dropped(k, bucket, version) || asides.any(|aside| aside.node() == node_id(k))
    }

    /// Records the copies of all keys at all their replicas, as the final ones.
    pub fn record_final_copies(&mut self, cluster: &Cluster) {
        let keys = std::mem::take(&mut self.keys);
        for key in &keys {
            for k in cluster.replicas_in(key.space, key.name.as_bytes()) {
                if self.may_have_dropped(cluster, k, key) {
                    self.record_copy(cluster, k, key);
                }
                let record = cluster.copy_in(key.space, k, key.name.as_bytes());
                self.push_copy(cluster, k, key, record.as_ref(), CopyTime::Final);
            }
        }
        self.keys = keys;
    }

    fn push_copy(&mut self, cluster: &Cluster, k: usize, key: &Key, record: Option<&Record>, time: CopyTime) {
        let (node, keyspace, record) = (node_id(k), self.keyspace(key), record.map(StoredRecord::from));
        let at_ns = self.ns(cluster.now().mono);
        self.push(Event::Copy(CopyEvent { at_ns, node, keyspace, key: key.bytes(), record, moment: time }));
    }

    /// Records the hint counts of node `k`, which runs, if they are known.
    pub fn record_hints(&mut self, cluster: &Cluster, k: usize) {
        let at_ns = self.ns(cluster.now().mono);
        if let Some(counts) = cluster.hint_counts(k, at_ns) {
            self.push(Event::Hints(counts));
        }
    }

    /// Records the counts of all running nodes, which have nothing in flight, and of the network.
    pub fn record_counts(&mut self, cluster: &Cluster) {
        let at_ns = self.ns(cluster.now().mono);
        for k in (1..self.copies.len()).filter(|k| cluster.is_up(*k)) {
            self.record_hints(cluster, k);
            self.push(Event::Requests(cluster.request_counts(k, at_ns)));
            cluster.queue_depths(k, at_ns).into_iter().for_each(|depth| self.push(Event::Queue(depth)));
        }
        self.push(Event::Network(cluster.network_counts(at_ns)));
    }

    /// Records the digests of all buckets that are not empty, at all their replicas, which run.
    pub fn record_buckets(&mut self, cluster: &Cluster) {
        let at_ns = self.ns(cluster.now().mono);
        cluster.buckets(at_ns).into_iter().for_each(|digests| self.push(Event::Bucket(digests)));
    }

    pub fn record_tally(&mut self, at: Mono, tally: &Tally) {
        let at_ns = self.ns(at);
        for (name, &times) in tally.iter().filter(|(_, times)| **times > 0) {
            self.push(Event::Sometimes(Counter { at_ns, name: (*name).to_owned(), times }));
        }
    }

    /// Records everything that node `k` holds in memory.
    pub fn record_state(&mut self, cluster: &Cluster, k: usize, time: StateTime) {
        let at_ns = self.ns(cluster.now().mono);
        self.push(Event::State(cluster.state(k, at_ns, time)));
    }

    /// Forgets the copies of node `k`, whose disk was lost or replaced.
    pub fn forget_copies(&mut self, k: usize) {
        self.copies[k].clear();
    }
}

fn outcome(response: &Response) -> Outcome {
    match &response.body {
        ResponseBody::Write(outcome) => Outcome::from(outcome).with_receipt(response.receipt.as_deref()),
        ResponseBody::Read(outcome) => outcome.into(),
        ResponseBody::Page(outcome) => outcome.into(),
        ResponseBody::Failed(_, failure) => failure.into(),
        other => panic!("{other:?} answers a read or write"),
    }
}

/// The version and expiry for a retry, if the answer is an indeterminate write.
pub(super) fn retry_version(answer: &ClientResponse) -> Option<(Version, Option<u64>)> {
    match &answer.response.as_ref()?.body {
        ResponseBody::Write(WriteOutcome::Indeterminate {
            version: Some(version), expires_at_ms, ..
        }) => Some((*version, *expires_at_ms)),
        _ => None,
    }
}

/// A truncation with all its attempts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Truncation {
    pub begun: Mono,
    /// `None`: it may take effect at any later time, or never.
    pub acknowledged: Option<Mono>,
}

impl Truncation {
    /// Whether it may delete what a request writes that has begun `at` that time.
    pub fn may_follow(&self, at: Mono) -> bool {
        self.acknowledged.is_none_or(|acknowledged| acknowledged >= at)
    }

    /// Whether it has certainly taken effect after `from` and before `to`.
    pub fn is_between(&self, from: Mono, to: Mono) -> bool {
        from < self.begun && self.acknowledged.is_some_and(|acknowledged| acknowledged < to)
    }
}

/// The header of the history of a run of `plan`.
pub fn history_header(plan: &Plan) -> Header {
    let faults: Vec<String> =
        plan.faults().map(|(at_ms, fault)| format!("{at_ms} ms {}", fault.to_toml())).collect();
    let promise = |(index, space): (usize, &KeyspaceSpec)| Promise {
        purge_by_majority: plan.may_purge_by_majority(index),
        read_repair: Some(space.read_repair),
        sync: if plan.converts(index) && !plan.storage.syncs_every_write {
            Sync::Later
        } else {
            Sync::Always
        },
        ..Promise::of(&space.name, plan.datacenters.total_copies(space.n) as u8)
    };
    let name = |k| NodeName { node: node_id(k), name: format!("n{k}") };
    Header {
        version: FORMAT_VERSION,
        made_by: "the simulator".to_owned(),
        seed: Some(plan.seed),
        plan: Some(if faults.is_empty() { "no faults".to_owned() } else { faults.join("; ") }),
        replay: None,
        initial: Initial::Empty,
        keyspaces: plan.cluster.keyspaces.iter().enumerate().map(promise).collect(),
        nodes: (1..=plan.cluster.nodes).map(name).collect(),
    }
}
