//! A client for tests: one request at a time through a chosen coordinator.

use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::{Origin, Tag};
use quorate_node::Event;
use quorate_types::{Level, ReadOutcome, SessionId, Version, WriteOutcome};
use quorate_wire::{ExpiryRequest, Explanation, Request, RequestBody, Response, ResponseBody};

use super::Cluster;

/// The session of these requests.
const SESSION: u64 = 0;
/// The longest wait for a response. The timeout in the request is two seconds.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The response to a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteResult {
    /// Its outcome.
    Outcome(WriteOutcome),
    /// It was refused, and nothing was done.
    Refused(quorate_types::Refusal),
}

impl WriteResult {
    /// Its version, if it was written.
    pub fn version(&self) -> Option<Version> {
        match self {
            WriteResult::Outcome(WriteOutcome::Written { version, .. }) => Some(*version),
            _ => None,
        }
    }

    /// Whether it was written at its level.
    pub fn is_written(&self) -> bool {
        self.version().is_some()
    }
}

/// A response to a client.
#[derive(Clone, Debug)]
pub struct ClientResponse {
    /// The time.
    pub at: quorate_types::Mono,
    /// The session of the request.
    pub session: u64,
    /// Its number in the session.
    pub number: u64,
    /// `None`: the request is a duplicate and gets no response of its own.
    pub response: Option<Response>,
}

impl Cluster {
    /// The responses since the last call.
    pub fn take_responses(&mut self) -> Vec<ClientResponse> {
        self.answers.clear();
        std::mem::take(&mut self.responses)
    }

    /// Writes through replica `k`, and waits for the response.
    pub fn put(&mut self, k: usize, key: &str, value: &str, level: Level) -> WriteResult {
        let request = self.put_request(key, value, level);
        self.write(k, request)
    }

    /// Deletes through replica `k`, and waits for the response.
    pub fn delete(&mut self, k: usize, key: &str, level: Level) -> WriteResult {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let body = RequestBody::Delete { keyspace: self.keyspace(), key, level: Some(level), version: None };
        let request = self.request(body);
        self.write(k, request)
    }

    fn write(&mut self, k: usize, request: Request) -> WriteResult {
        match self.ask(k, request).body {
            ResponseBody::Write(outcome) => WriteResult::Outcome(outcome),
            ResponseBody::Refused(refusal) => WriteResult::Refused(refusal),
            other => panic!("{other:?} answers a write"),
        }
    }

    /// Reads through replica `k`, and waits for the response.
    pub fn get(&mut self, k: usize, key: &str, level: Level) -> ReadOutcome {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let request = self.request(RequestBody::Get { keyspace: self.keyspace(), key, level: Some(level) });
        match self.ask(k, request).body {
            ResponseBody::Read(outcome) => outcome,
            other => panic!("{other:?} answers a get"),
        }
    }

    /// The value that a read through replica `k` returns.
    pub fn value(&mut self, k: usize, key: &str, level: Level) -> Option<String> {
        match self.get(k, key, level) {
            ReadOutcome::Found { record } => {
                Some(String::from_utf8(record.value.expect("found has a value").to_vec()).expect("text"))
            }
            _ => None,
        }
    }

    /// The copies of `key`, as replica `k` reports them.
    pub fn explain(&mut self, k: usize, key: &str) -> Explanation {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let request = self.request(RequestBody::Explain { keyspace: self.keyspace(), key });
        match self.ask(k, request).body {
            ResponseBody::Explain(explanation) => *explanation,
            other => panic!("{other:?} answers an explain request"),
        }
    }

    /// A put request to send with [`Cluster::send`], also more than once.
    pub fn put_request(&mut self, key: &str, value: &str, level: Level) -> Request {
        let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
        let expiry = ExpiryRequest::Never;
        self.request(RequestBody::Put {
            keyspace: self.keyspace(),
            key,
            value,
            level: Some(level),
            expiry,
            version: None,
        })
    }

    pub(crate) fn request(&mut self, body: RequestBody) -> Request {
        self.numbers += 1;
        Request { number: self.numbers, time_left_ms: 2_000, want_receipt: true, body }
    }

    /// Sends a request to replica `k`, and waits for the response.
    pub fn ask(&mut self, k: usize, request: Request) -> Response {
        let number = request.number;
        self.send(k, request);
        self.answer(number)
    }

    /// Sends a request to replica `k`. [`Cluster::answer`] waits for the response.
    pub fn send(&mut self, k: usize, request: Request) {
        self.send_in(SESSION, k, request);
    }

    /// Sends a request to replica `k` in another session. [`Cluster::take_responses`] has the response.
    pub fn send_in(&mut self, session: u64, k: usize, request: Request) {
        let shard = self.shard_of(k, &request.body);
        let origin = Origin {
            connection: k as u64,
            session: SessionId(session),
            number: request.number,
            tag: Tag::new(self.kernel.now(), 0),
        };
        self.note_request(session, &request);
        self.feed(k, shard, Event::Request { origin, request });
    }

    /// Waits for the response to the request with this number.
    pub fn answer(&mut self, number: u64) -> Response {
        let key = (SESSION, number);
        self.run_until("a request is answered", TIMEOUT, |cluster| cluster.answers.contains_key(&key))
            .unwrap_or_else(|late| panic!("request {number}: {late}"));
        self.responses.clear();
        self.answers.remove(&key).expect("it was just there")
    }

    fn shard_of(&self, k: usize, body: &RequestBody) -> usize {
        let partition = match body {
            RequestBody::Page { partition, .. } => *partition,
            RequestBody::Get { key, .. }
            | RequestBody::Put { key, .. }
            | RequestBody::Delete { key, .. }
            | RequestBody::Change { key, .. }
            | RequestBody::CausalGet { key, .. }
            | RequestBody::CausalWrite { key, .. }
            | RequestBody::Expire { key, .. }
            | RequestBody::Explain { key, .. } => self.topology().ring().token(key).partition(),
            RequestBody::Truncate { .. } | RequestBody::Admin(_) => return 0,
            RequestBody::Outline { bucket, .. } => bucket.partition,
            RequestBody::Status | RequestBody::Ring | RequestBody::Repair { .. } => {
                panic!("not a request for a shard")
            }
        };
        partition.shard(self.replicas[k - 1].shards)
    }
}
