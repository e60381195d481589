//! Requests of clients and their answers, duplicates and retries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_node::Topology;
use quorate_types::{Level, PageStart, PartitionId, ReadOutcome, Version};
use quorate_wire::{
    ExpiryRequest, FURTHER_PARTITIONS_MAX, FailedIn, Failure, RequestBody, ResponseBody, ScanScope,
};

use super::atomic::AtomicKeys;
use super::context::{Context, Sender, Sent};
use super::given_up::{may_be_answered_by_absent, without_promise};
use super::recorder::{Key, Recorder, retry_version};
use crate::cluster::responses::ClientResponse;
use crate::history::{self, Outcome, Value};
use crate::plan::{ClientRequest, Expect, RequestKind};
use crate::rules::Rule;

/// Clients other than those of the plan.
const RETRIER: u64 = 9;
pub(super) const READER: u64 = 10;
pub(super) const WRITER: u64 = 11;
const PROBER: u64 = 12;

/// How long those clients wait.
const TIMEOUT_MS: u32 = 2_000;

/// What an operation does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    Get,
    Delete,
    /// Truncates the key's keyspace.
    Truncate,
    Put {
        value: String,
        expires: bool,
    },
    /// Reads a page of the key's partition.
    Page {
        limit: u32,
    },
}

/// A request to a coordinator, with its duplicates.
#[derive(Clone, Debug)]
pub(crate) struct Op {
    pub key: Key,
    pub level: Level,
    pub intent: Intent,
    pub client: u64,
    pub by: usize,
    pub time_left: Duration,
    /// The operation that this one retries.
    pub retry_of: Option<usize>,
}

impl Op {
    pub fn new(key: Key, level: Level, intent: Intent) -> Op {
        Op { key, level, intent, client: 0, by: 0, time_left: Duration::ZERO, retry_of: None }
    }

    pub fn writes(&self) -> bool {
        !matches!(self.intent, Intent::Get | Intent::Page { .. })
    }

    pub fn request(&self) -> history::Request {
        let key = self.key.bytes();
        match &self.intent {
            Intent::Get => history::Request::Get { key },
            Intent::Page { .. } => history::Request::Scan {},
            Intent::Delete => history::Request::Delete { key },
            Intent::Truncate => history::Request::Truncate {},
            Intent::Put { value, expires } => {
                history::Request::Put { key, value: Value::of(value.as_bytes()), expires: *expires }
            }
        }
    }
}

/// The requests that are in the history, and explain requests.
#[derive(Default)]
pub(super) struct Requests {
    /// The operation of each request of the plan.
    op_of_request: BTreeMap<u64, usize>,
    /// The answers that the plan expects, by operation.
    expected: BTreeMap<usize, Expect>,
    /// The requests of the plan as they were sent, for duplicates.
    sent: BTreeMap<u64, Sent>,
    /// The node that retries an operation.
    retries: BTreeMap<usize, usize>,
    /// The keys of explain requests, by session and number.
    explains: BTreeMap<(u64, u64), Key>,
    /// Writes through coordinators whose log has failed.
    must_fail: BTreeSet<usize>,
    /// The operations that only members which were given up may have answered. Their duplicates get the same answer.
    without_promise: BTreeSet<usize>,
    /// With `replace_after`: the topology that the coordinator of each operation had when that arrived.
    topologies: BTreeMap<usize, Arc<Topology>>,
}

impl Requests {
    /// Sends a request of the plan.
    pub fn request(&mut self, cx: &mut Context<'_>, request: &ClientRequest) {
        let (intent, expiry) = match &request.what {
            RequestKind::Explain => return self.explain(cx, request),
            RequestKind::Put { ttl_ms, bytes } => {
                let plain = cx.plan.cluster.keyspaces[request.space].plain_expiry();
                let (value, expiry) =
                    (value("w", request.id, *bytes), ttl_ms.map_or(plain, ExpiryRequest::TtlMs));
                (Intent::Put { value, expires: expiry != ExpiryRequest::Never }, expiry)
            }
            RequestKind::PutKeepingExpiry { bytes } => {
                (Intent::Put { value: value("w", request.id, *bytes), expires: true }, ExpiryRequest::Keep)
            }
            RequestKind::Delete => (Intent::Delete, ExpiryRequest::Never),
            RequestKind::Truncate => (Intent::Truncate, ExpiryRequest::Never),
            RequestKind::Page { limit } => (Intent::Page { limit: *limit }, ExpiryRequest::Never),
            RequestKind::Get => (Intent::Get, ExpiryRequest::Never),
            other => unreachable!("{other:?} makes its key an atomic one"),
        };
        let op = Op::new(cx.key(request.space, &request.key), request.level, intent);
        let op = Op { client: request.client, by: request.by, ..op };
        let (op, sent) = self.send(cx, op, expiry, None, request.time_left_ms);
        if let Some(by) = request.retry_by {
            self.retries.insert(op, by);
        }
        self.op_of_request.insert(request.id, op);
        self.expected.extend(request.expect.map(|expect| (op, expect)));
        self.sent.insert(request.id, sent);
    }

    /// Sends an operation with its expiry and, if it is a retry, its version.
    fn send(
        &mut self,
        cx: &mut Context<'_>,
        op: Op,
        expiry: ExpiryRequest,
        version: Option<Version>,
        time_left_ms: u32,
    ) -> (usize, Sent) {
        let (by, body) = (op.by, body(cx, &op, expiry, version));
        // A coordinator whose log has failed must not write any more. In a serial keyspace, the runner writes for it.
        let has_failed = cx.cluster.refuses_writes(by) && !cx.cluster.is_paused(by);
        let must_fail = op.writes() && has_failed && !cx.plan.converts(op.key.space);
        let sent = cx.send(Sender::Requests, op.client, by, time_left_ms, body);
        if !matches!(op.intent, Intent::Page { .. }) {
            cx.cluster.track(op.key.space, &op.key.name);
        }
        let op = Op { time_left: Duration::from_millis(time_left_ms.into()), ..op };
        let op = cx.recorder.begin(cx.now(), op, sent.session, sent.request.number);
        if must_fail {
            self.must_fail.insert(op);
        }
        if cx.plan.membership.replace_after_ms.is_some() && cx.cluster.is_up(by) {
            self.topologies.insert(op, Arc::clone(&cx.cluster.active_topology(by).topology));
        }
        (op, sent)
    }

    /// Sends an operation that is not in the plan.
    pub fn send_extra(&mut self, cx: &mut Context<'_>, op: Op, client: u64, by: usize) -> usize {
        self.send(cx, Op { client, by, ..op }, ExpiryRequest::Never, None, TIMEOUT_MS).0
    }

    /// Sends an explain request. It is not in the history, because nothing is promised about it.
    fn explain(&mut self, cx: &mut Context<'_>, request: &ClientRequest) {
        let key = cx.key(request.space, &request.key);
        let keyspace = cx.plan.cluster.keyspaces[request.space].id();
        let body = RequestBody::Explain { keyspace, key: Bytes::copy_from_slice(key.name.as_bytes()) };
        let sent = cx.send(Sender::Requests, request.client, request.by, request.time_left_ms, body);
        self.explains.insert((sent.session, sent.request.number), key);
    }

    /// Sends the request with this id of the plan a second time, if its coordinator has not restarted.
    pub fn duplicate(&mut self, cx: &mut Context<'_>, id: u64) {
        let Some(Sent { by, incarnation, session, request }) = self.sent.get(&id).cloned() else { return };
        let op = self.op_of_request[&id];
        if cx.takes_requests(by) && cx.cluster.incarnation(by) == incarnation {
            cx.count("request sent twice");
            cx.recorder.duplicate(cx.now(), op);
            self.must_fail.remove(&op);
            cx.cluster.send_traced(session, by, request, None);
        }
    }

    /// Records an answer, and retries an indeterminate write with its version. Returns the operation that it answers.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) -> Option<usize> {
        if let Some(key) = self.explains.remove(&(answer.session, answer.number)) {
            check_explanation(cx, &key, answer);
            return None;
        }
        let completed = with_value(cx, answer);
        let answer = completed.as_ref().unwrap_or(answer);
        if let Some((op, outcome)) =
            cx.plan.membership.replace_after_ms.and_then(|_| cx.recorder.identify(answer))
            && !self.expected.contains_key(&op)
            && let Some(at_arrival) = self.topologies.get(&op)
            && (self.without_promise.contains(&op)
                || cx.recorder.outcome(op).is_none()
                    && may_be_answered_by_absent(cx, &cx.recorder.ops[op], at_arrival))
        {
            cx.count("answer of a member that was given up");
            self.without_promise.insert(op);
            cx.recorder.complete_as(answer.at, op, without_promise(outcome));
            return Some(op);
        }
        let op = cx.recorder.complete(answer)?;
        let outcome = cx.recorder.outcome(op);
        let is_written = matches!(outcome, Some(Outcome::Written { .. }));
        if self.expected.get(&op).is_some_and(|expect| !self.is_expected(&cx.recorder, *expect, outcome)) {
            cx.keep_last_events(); // the answer is checked at the end, when these events are gone
        }
        let request = cx.recorder.ops[op].clone();
        if is_written && self.must_fail.contains(&op) {
            cx.fail_key(&request.key, format!("#{op} was written by a coordinator whose log had failed"));
        }
        if let Some((version, expires_at_ms)) = retry_version(answer)
            && let Some(by) = self.retries.remove(&op)
            && cx.takes_requests(by)
        {
            cx.count("sent again with its version");
            let expiry = expires_at_ms.map_or(ExpiryRequest::Never, ExpiryRequest::AtMs);
            let retry = Op { client: RETRIER, by, retry_of: Some(op), ..request };
            self.send(cx, retry, expiry, Some(version), TIMEOUT_MS);
        } else if request.retry_of.is_none() && op % 2 == 0 && is_written {
            self.probe(cx, op);
        }
        Some(op)
    }

    /// Reads a write that was just acknowledged through another replica, from a majority that must have it: an
    /// acknowledgement that came too early shows at once or not at all.
    fn probe(&mut self, cx: &mut Context<'_>, op: usize) {
        let (write, datacenters) = (&cx.recorder.ops[op], &cx.plan.datacenters);
        let near = datacenters.nodes_in(datacenters.of(write.by));
        let by = if write.level.is_local() && !near.is_empty() {
            near[op / 2 % near.len()]
        } else {
            1 + op / 2 % cx.plan.cluster.nodes
        };
        let level = if write.level.uses_datacenters() { Level::LocalQuorum } else { Level::Quorum };
        if !cx.is_quiescent && !cx.plan.is_scenario() && cx.takes_requests(by) {
            let key = cx.recorder.ops[op].key.clone();
            self.send_extra(cx, Op::new(key, level, Intent::Get), PROBER, by);
        }
    }

    /// The value that a request of the plan wrote.
    pub fn value_of<'a>(&self, recorder: &'a Recorder, request: u64) -> Option<&'a str> {
        match &recorder.ops[*self.op_of_request.get(&request)?].intent {
            Intent::Put { value, .. } => Some(value),
            _ => None,
        }
    }

    /// Checks every answer for which the plan has an expectation.
    pub fn check_expectations(&self, cx: &mut Context<'_>, atomic: &AtomicKeys) {
        let mut wrong = Vec::new();
        for request in cx.plan.requests() {
            let Some(expect) = request.expect.filter(|_| !atomic.was_sent(cx, request)) else { continue };
            let outcome = self.op_of_request.get(&request.id).and_then(|op| cx.recorder.outcome(*op));
            if !self.is_expected(&cx.recorder, expect, outcome) {
                let actual = outcome.map_or("not answered", Outcome::kind);
                let what = format!("#{} by n{}: expected: {expect}; it was {actual}", request.id, request.by);
                wrong.push((cx.key(request.space, &request.key), what));
            }
        }
        // In a random plan, only the clients of a lasting fault expect anything.
        for _ in 0..if cx.plan.is_scenario() { 0 } else { self.expected.len() } {
            cx.must_judge(Rule::A1, []);
        }
        for (key, what) in wrong {
            cx.fail_key(&key, what);
        }
    }

    fn is_expected(&self, recorder: &Recorder, expect: Expect, outcome: Option<&Outcome>) -> bool {
        let Some(outcome) = outcome else { return false };
        match (expect, outcome) {
            (Expect::Written, Outcome::Written { .. })
            | (Expect::NotFound, Outcome::NotFound { .. })
            | (Expect::Deleted, Outcome::Deleted { .. })
            | (Expect::Unavailable, Outcome::Unavailable { .. })
            | (Expect::Rejected, Outcome::Rejected { .. })
            | (Expect::Indeterminate, Outcome::Indeterminate { .. })
            | (
                Expect::Fails,
                Outcome::Unavailable { .. }
                | Outcome::TimedOut { .. }
                | Outcome::Indeterminate { .. }
                | Outcome::Rejected { .. },
            ) => true,
            (Expect::Sees(request), Outcome::Found(record)) => {
                let value = self.value_of(recorder, request).map(|value| Value::of(value.as_bytes()));
                value.is_some() && record.value == value
            }
            _ => false,
        }
    }
}

/// Whether a get is sent without asking for its value. Where values are evicted, those of random plans through every other node are.
fn omits_value(cx: &Context<'_>, op: &Op) -> bool {
    !cx.plan.is_scenario()
        && matches!(op.intent, Intent::Get)
        && op.by.is_multiple_of(2)
        && cx.plan.storage.memory_bytes_max.is_some()
}

/// The answer to such a get with the value of the version that it names, so that it is judged like any other.
fn with_value(cx: &mut Context<'_>, answer: &ClientResponse) -> Option<ClientResponse> {
    let op =
        &cx.recorder.ops[cx.recorder.op_of(answer).filter(|op| omits_value(cx, &cx.recorder.ops[*op]))?];
    let mut answer = answer.clone();
    let ResponseBody::Read(ReadOutcome::Found { record }) = &mut answer.response.as_mut()?.body else {
        return None;
    };
    record.value.take_if(|value| value.is_empty())?;
    record.value = Some(cx.cluster.logged_value(op.key.name.as_bytes(), record.version)?);
    cx.count("read answered without its value");
    Some(answer)
}

fn body(cx: &Context<'_>, op: &Op, expiry: ExpiryRequest, version: Option<Version>) -> RequestBody {
    let keyspace = cx.plan.cluster.keyspaces[op.key.space].id();
    let (key, level) = (Bytes::copy_from_slice(op.key.name.as_bytes()), Some(op.level));
    match &op.intent {
        Intent::Get if omits_value(cx, op) => RequestBody::Exists { keyspace, key, level },
        Intent::Get => RequestBody::Get { keyspace, key, level },
        Intent::Page { limit } => {
            // Half of the scans offer the key's partition as a further one. The distance keeps it in the same one of up to four shards.
            let wanted = cx.cluster.partition_of(&key).0;
            let is_further = !cx.plan.is_scenario() && op.by.is_multiple_of(2);
            let first = if is_further { wanted.saturating_sub(12) } else { wanted };
            let further =
                PartitionId::all().skip(usize::from(first) + 1).take(FURTHER_PARTITIONS_MAX).collect();
            let (partition, scope) = (PartitionId(first), Box::new(ScanScope::new(key.slice(..1), further)));
            RequestBody::Scan { keyspace, partition, start: PageStart::First, limit: *limit, level, scope }
        }
        Intent::Delete => RequestBody::Delete { keyspace, key, level, version },
        Intent::Truncate => RequestBody::Truncate { keyspace, level, version, force: false },
        Intent::Put { value, .. } => {
            let value = Bytes::copy_from_slice(value.as_bytes());
            RequestBody::Put { keyspace, key, value, level, expiry, version }
        }
    }
}

/// Checks that an explanation names the replicas of its key, in their order.
fn check_explanation(cx: &mut Context<'_>, key: &Key, answer: &ClientResponse) {
    let Some(response) = &answer.response else { return };
    match &response.body {
        ResponseBody::Explain(explanation) => {
            cx.count("explained");
            let named: Vec<_> = explanation.replicas.iter().map(|view| view.node).collect();
            if !cx.topologies().were_replicas(cx.bucket_of(key), &named) {
                cx.fail_key(key, format!("explained by {named:?}, which never were its replicas"));
            }
        }
        ResponseBody::Failed(FailedIn::Admission, Failure::Refused(_)) => {}
        other => cx.fail_key(key, format!("{other:?} answers an explain request")),
    }
}

/// The value of the write `id`, different from that of any other.
pub(super) fn value(kind: &str, id: u64, bytes: usize) -> String {
    format!("{kind}{id}-{}", "x".repeat(bytes))
}
