//! The responses that clients get from a simulated cluster.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_coordinator::Origin;
use quorate_types::{Consistency, KeyspaceId, Version, WriteOutcome};
use quorate_wire::{ExpiryRequest, Request, RequestBody, Response};

use super::tasks::Task;
use crate::kernel::Kernel;
#[doc(hidden)]
pub use crate::released::client::*;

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

/// Numbers the requests of the cluster's own client, and keeps all responses until they are taken.
#[derive(Default)]
pub(super) struct Clients {
    last_number: u64,
    responses: Vec<ClientResponse>,
    /// The responses by session and number.
    answers: BTreeMap<(u64, u64), Response>,
}

impl Clients {
    pub fn request(&mut self, body: RequestBody) -> Request {
        self.last_number += 1;
        Request { number: self.last_number, time_left_ms: 2_000, want_receipt: true, body }
    }

    /// The responses since the last call.
    pub fn take_responses(&mut self) -> Vec<ClientResponse> {
        self.answers.clear();
        std::mem::take(&mut self.responses)
    }

    pub fn respond(&mut self, kernel: &mut Kernel<Task>, origin: Origin, response: Option<Response>) {
        let (session, number) = (origin.session.0, origin.number);
        kernel.record(0, 0, "answer", [session, number]);
        self.answers.extend(response.clone().map(|response| ((session, number), response)));
        self.responses.push(ClientResponse { at: kernel.now(), session, number, response });
    }

    pub fn has_responses(&self) -> bool {
        !self.responses.is_empty()
    }

    pub fn is_answered(&self, request: (u64, u64)) -> bool {
        self.answers.contains_key(&request)
    }

    pub fn take_answer(&mut self, request: (u64, u64)) -> Option<Response> {
        self.responses.clear();
        self.answers.remove(&request)
    }
}

/// A put of a value that never expires.
pub(crate) fn put_body(keyspace: KeyspaceId, key: Bytes, value: Bytes, level: Consistency) -> RequestBody {
    RequestBody::Put { keyspace, key, value, level: Some(level), expiry: ExpiryRequest::Never, version: None }
}
