//! Clients that send one request after the other: each begins right after the answer to the one before.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_types::Mono;

use crate::cluster::responses::ClientResponse;
use crate::plan::ClientRequest;

/// The time between an answer and the next request. At equal times they would count as concurrent.
const PAUSE: Duration = Duration::from_micros(1);

/// These clients by number.
#[derive(Default)]
pub(super) struct Relays(BTreeMap<u64, Relay>);

#[derive(Default)]
struct Relay {
    waiting: VecDeque<ClientRequest>,
    /// The number of the request that is under way.
    number: Option<u64>,
    /// When the next request may begin.
    ready: Mono,
}

impl Relays {
    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.0.values().filter(|relay| !relay.waiting.is_empty()).map(|relay| relay.ready).min()
    }

    /// Lets the client go on, if `answer` is the one that it waits for.
    pub(super) fn on_answer(&mut self, now: Mono, answer: &ClientResponse) {
        if let Some(relay) = self.0.values_mut().find(|relay| relay.number == Some(answer.number)) {
            (relay.number, relay.ready) = (None, now + PAUSE);
        }
    }

    pub(super) fn enqueue(&mut self, request: &ClientRequest) {
        self.0.entry(request.client).or_default().waiting.push_back(request.clone());
    }

    pub(super) fn take_due(&mut self, now: Mono) -> Option<ClientRequest> {
        self.0.values_mut().filter(|relay| relay.ready <= now).find_map(|relay| relay.waiting.pop_front())
    }

    /// Lets the client wait for the answer, at most until the timeout of its request.
    pub(super) fn on_sent(&mut self, now: Mono, request: &ClientRequest, number: u64) {
        let relay = self.0.entry(request.client).or_default();
        (relay.number, relay.ready) =
            (Some(number), now + Duration::from_millis(request.time_left_ms.into()));
    }
}
