//! The methods of a simulated cluster that take and return the released requests and responses.

use bytes::Bytes;
use quorate_types::{Consistency, Mono};
use quorate_wire::{ExpiryRequest, Request, RequestBody, Response, ResponseBody, internal};

use crate::cluster::{Cluster, SESSION, responses};

/// A response to a client.
#[derive(Clone, Debug)]
pub struct ClientResponse {
    /// The time.
    pub at: Mono,
    /// The session of the request.
    pub session: u64,
    /// Its number in the session.
    pub number: u64,
    /// `None`: the request is a duplicate and gets no response of its own.
    pub response: Option<Response>,
}

/// # Any request
impl Cluster {
    /// The responses since the last call.
    pub fn take_responses(&mut self) -> Vec<ClientResponse> {
        let released = |responses::ClientResponse { at, session, number, response }| ClientResponse {
            at,
            session,
            number,
            response: response.map(Response::from),
        };
        self.drain_responses().into_iter().map(released).collect()
    }

    /// A put request to send with [`Cluster::send`], also more than once.
    pub fn put_request(&mut self, key: &str, value: &str, level: impl Into<Consistency>) -> Request {
        let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
        let (keyspace, level, expiry) = (self.keyspace(), Some(level.into()), ExpiryRequest::Never);
        self.request(RequestBody::Put { keyspace, key, value, level, expiry, version: None })
    }

    /// A request with the next number, to send with [`Cluster::send`].
    pub fn request(&mut self, body: RequestBody) -> Request {
        let internal::Request { number, time_left_ms, want_receipt, .. } =
            self.new_request(body.clone().into());
        Request { number, time_left_ms, want_receipt, body }
    }

    /// Sends a new request with this body to replica `k`, and waits for the response.
    pub fn call(&mut self, k: usize, body: RequestBody) -> ResponseBody {
        self.execute(k, body.into()).into()
    }

    /// Sends a request to replica `k`, and waits for the response.
    pub fn ask(&mut self, k: usize, request: Request) -> Response {
        self.exchange(k, request.into()).into()
    }

    /// Sends a request to replica `k`. [`Cluster::answer`] waits for the response.
    pub fn send(&mut self, k: usize, request: Request) {
        self.send_in(SESSION, k, request);
    }

    /// Sends a request to replica `k` in another session. [`Cluster::take_responses`] has the response.
    pub fn send_in(&mut self, session: u64, k: usize, request: Request) {
        self.send_traced(session, k, request.into(), None);
    }

    /// Waits for the response to the request with this number.
    pub fn answer(&mut self, number: u64) -> Response {
        self.await_response(number).into()
    }

    super::renamed_methods! {
        take_heard = take_responses(&mut Self) -> Vec<ClientResponse>;
    }
}
