//! Requests of clients and their answers, duplicates and retries.

use bytes::Bytes;
use quorate_types::{Level, PageStart, Version};
use quorate_wire::{ExpiryRequest, Request, RequestBody, ResponseBody};

use super::Run;
use super::recorder::{Key, retry_version};
use crate::cluster::ClientResponse;
use crate::history::{self, Outcome, Value};
use crate::plan::{ClientRequest, RequestKind};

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
    /// The operation that this one retries.
    pub retry_of: Option<usize>,
}

impl Op {
    pub fn new(key: Key, level: Level, intent: Intent) -> Op {
        Op { key, level, intent, client: 0, by: 0, retry_of: None }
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

/// A request as it was sent.
#[derive(Clone, Debug)]
pub(super) struct Sent {
    by: usize,
    incarnation: u64,
    pub session: u64,
    pub request: Request,
}

impl Run<'_> {
    /// Sends a request of the plan.
    pub(super) fn request(&mut self, request: &ClientRequest) {
        if !self.cluster.is_up(request.by) {
            return self.count("asked a node that was down");
        }
        let (intent, expiry) = match &request.what {
            _ if self.atomic_request(request) => return,
            RequestKind::Explain => return self.explain(request),
            RequestKind::Put { ttl_ms, bytes } => {
                let (value, expires) = (value("w", request.id, *bytes), ttl_ms.is_some());
                (Intent::Put { value, expires }, ttl_ms.map_or(ExpiryRequest::Never, ExpiryRequest::TtlMs))
            }
            RequestKind::Delete => (Intent::Delete, ExpiryRequest::Never),
            RequestKind::Truncate => (Intent::Truncate, ExpiryRequest::Never),
            RequestKind::Page { limit } => (Intent::Page { limit: *limit }, ExpiryRequest::Never),
            RequestKind::Get => (Intent::Get, ExpiryRequest::Never),
            other => unreachable!("{other:?} makes its key an atomic one"),
        };
        let op = Op::new(self.key(request.space, &request.key), request.level, intent);
        let op = Op { client: request.client, by: request.by, ..op };
        let (op, sent) = self.send(op, expiry, None, request.time_left_ms);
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
        op: Op,
        expiry: ExpiryRequest,
        version: Option<Version>,
        time_left_ms: u32,
    ) -> (usize, Sent) {
        let (by, body) = (op.by, self.body(&op, expiry, version));
        // A coordinator whose log has failed must not write any more.
        let must_fail = op.writes() && self.cluster.refuses_writes(by) && !self.cluster.is_paused(by);
        let sent = self.next_request(op.client, by, time_left_ms, body);
        if !matches!(op.intent, Intent::Page { .. }) {
            self.cluster.track(op.key.space, &op.key.name);
        }
        let op = self.recorder.begin(self.cluster.now().mono, op, sent.session, sent.request.number);
        if must_fail {
            self.must_fail.insert(op);
        }
        self.cluster.send_in(sent.session, by, sent.request.clone());
        (op, sent)
    }

    pub(super) fn next_request(
        &mut self,
        client: u64,
        by: usize,
        time_left_ms: u32,
        body: RequestBody,
    ) -> Sent {
        self.requests_sent += 1;
        let request = Request { number: self.requests_sent, time_left_ms, want_receipt: false, body };
        let incarnation = self.cluster.incarnation(by);
        Sent { by, incarnation, session: client << 32 | (by as u64) << 24 | incarnation, request }
    }

    fn body(&self, op: &Op, expiry: ExpiryRequest, version: Option<Version>) -> RequestBody {
        let keyspace = self.plan.cluster.keyspaces[op.key.space].id();
        let (key, level) = (Bytes::copy_from_slice(op.key.name.as_bytes()), Some(op.level));
        match &op.intent {
            Intent::Get => RequestBody::Get { keyspace, key, level },
            Intent::Page { limit } => {
                let partition = self.cluster.partition_of(&key);
                RequestBody::Page { keyspace, partition, start: PageStart::First, limit: *limit, level }
            }
            Intent::Delete => RequestBody::Delete { keyspace, key, level, version },
            Intent::Truncate => RequestBody::Truncate { keyspace, level, version, force: false },
            Intent::Put { value, .. } => {
                let value = Bytes::copy_from_slice(value.as_bytes());
                RequestBody::Put { keyspace, key, value, level, expiry, version }
            }
        }
    }

    /// Sends an explain request. It is not in the history, because nothing is promised about it.
    fn explain(&mut self, request: &ClientRequest) {
        let key = self.key(request.space, &request.key);
        let keyspace = self.plan.cluster.keyspaces[request.space].id();
        let body = RequestBody::Explain { keyspace, key: Bytes::copy_from_slice(key.name.as_bytes()) };
        let sent = self.next_request(request.client, request.by, request.time_left_ms, body);
        self.explains.insert((sent.session, sent.request.number), key);
        self.cluster.send_in(sent.session, request.by, sent.request);
    }

    /// Checks that an explanation names the replicas of its key, in their order.
    fn check_explanation(&mut self, key: &Key, answer: &ClientResponse) {
        let Some(response) = &answer.response else { return };
        match &response.body {
            ResponseBody::Explain(explanation) => {
                self.count("explained");
                let named: Vec<_> = explanation.replicas.iter().map(|view| view.node).collect();
                if !self.cluster.were_replicas(self.cluster.bucket_of(key.space, key.name.as_bytes()), &named)
                {
                    self.violation(
                        Some(key),
                        format!("explained by {named:?}, which never were its replicas"),
                    );
                }
            }
            ResponseBody::Refused(_) => {}
            other => self.violation(Some(key), format!("{other:?} answers an explain request")),
        }
    }

    /// Sends the request with this id of the plan a second time, if its coordinator has not restarted.
    pub(super) fn duplicate(&mut self, id: u64) {
        let Some(Sent { by, incarnation, session, request }) = self.sent.get(&id).cloned() else { return };
        let op = self.op_of_request[&id];
        if self.cluster.is_up(by) && self.cluster.incarnation(by) == incarnation {
            self.count("request sent twice");
            self.recorder.duplicate(self.cluster.now().mono, op);
            self.must_fail.remove(&op);
            self.cluster.send_in(session, by, request);
        }
    }

    /// Records new answers, and retries indeterminate writes with their version.
    pub(super) fn take_answers(&mut self) {
        for mut answer in self.cluster.take_responses() {
            self.relays.on_answer(self.cluster.now().mono, &answer);
            self.omit_atomic_keys(&mut answer);
            if self.take_operator_answer(&answer)
                || self.take_atomic_answer(&answer)
                || self.take_session_answer(&mut answer)
            {
                continue;
            }
            if let Some(key) = self.explains.remove(&(answer.session, answer.number)) {
                self.check_explanation(&key, &answer);
                continue;
            }
            let Some(op) = self.recorder.complete(&answer) else { continue };
            let outcome = self.recorder.outcome(op);
            let is_written = matches!(outcome, Some(Outcome::Written { .. }));
            if self.expected.get(&op).is_some_and(|expect| !self.is_expected(*expect, outcome)) {
                self.keep_last_events(); // the answer is checked at the end, when these events are gone
            }
            let request = self.recorder.ops[op].clone();
            if is_written && self.must_fail.contains(&op) {
                self.violation(
                    Some(&request.key),
                    format!("#{op} was written by a coordinator whose log had failed"),
                );
            }
            if let Some((version, expires_at_ms)) = retry_version(&answer)
                && let Some(by) = self.retries.remove(&op)
                && self.cluster.is_up(by)
            {
                self.count("sent again with its version");
                let expiry = expires_at_ms.map_or(ExpiryRequest::Never, ExpiryRequest::AtMs);
                let retry = Op { client: RETRIER, by, retry_of: Some(op), ..request };
                self.send(retry, expiry, Some(version), TIMEOUT_MS);
            } else if request.retry_of.is_none() && op % 2 == 0 && is_written {
                self.probe(op);
            }
        }
    }

    /// Reads a write that was just acknowledged at QUORUM through another replica: an acknowledgement that came too
    /// early shows at once or not at all.
    fn probe(&mut self, op: usize) {
        let by = 1 + op / 2 % self.plan.cluster.nodes;
        if !self.is_quiescent && !self.plan.is_scenario() && self.cluster.is_up(by) {
            let key = self.recorder.ops[op].key.clone();
            self.send_extra(Op::new(key, Level::Quorum, Intent::Get), PROBER, by);
        }
    }

    /// Sends an operation that is not in the plan.
    pub(super) fn send_extra(&mut self, op: Op, client: u64, by: usize) -> usize {
        self.send(Op { client, by, ..op }, ExpiryRequest::Never, None, TIMEOUT_MS).0
    }
}

/// The value of the write `id`, different from that of any other.
pub(super) fn value(kind: &str, id: u64, bytes: usize) -> String {
    format!("{kind}{id}-{}", "x".repeat(bytes))
}
