//! The responses that wait until a client takes them.

use std::collections::BTreeMap;

use quorate_coordinator::Origin;
use quorate_wire::{Request, RequestBody, Response};

use super::tasks::Task;
use crate::kernel::Kernel;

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
