//! Clients that send one request after the other: each begins right after the answer to the one before.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_types::Mono;

use super::Run;
use crate::cluster::ClientResponse;
use crate::plan::{ClientRequest, FIRST_RELAY_CLIENT};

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
}

impl Run<'_> {
    /// Sends a request of the plan as soon as its client is ready.
    pub(super) fn request_when_ready(&mut self, request: &ClientRequest) {
        if request.client < FIRST_RELAY_CLIENT {
            return self.request(request);
        }
        self.relays.0.entry(request.client).or_default().waiting.push_back(request.clone());
        self.advance_relays();
    }

    /// Sends the requests that are due. A client waits for an answer until the timeout of its request.
    pub(super) fn advance_relays(&mut self) {
        let now = self.cluster.now().mono;
        let due = |relay: &mut Relay| if relay.ready <= now { relay.waiting.pop_front() } else { None };
        while let Some(request) = self.relays.0.values_mut().find_map(due) {
            let before = self.requests_sent;
            self.request(&request);
            if self.requests_sent > before {
                let relay = self.relays.0.entry(request.client).or_default();
                relay.number = Some(self.requests_sent);
                relay.ready = now + Duration::from_millis(request.time_left_ms.into());
            }
        }
    }
}
