//! Holds back the requests of the connections whose writes wait for evictions, so that all other connections go on.
//!
//! A runner without room gives [`NO_ROOM`] to a request that would add data, and runs no later request of that batch. So the request
//! has had no effect, and returns to the queue before all later ones of its connection. From time to time one such request is
//! sent alone. If it runs, all follow.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use quorate_types::Mono;
use quorate_wire::WorkResult;

use super::request::Request;
use crate::access::NO_ROOM;

/// The pause before the next attempt is a quarter of the wait so far, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct AwaitingRoom {
    connections: BTreeSet<u64>,
    since: Mono,
    pub(super) next_attempt: Mono,
}

impl AwaitingRoom {
    /// Removes the `results` of those `requests` that must wait.
    pub(super) fn on_results<Ticket>(
        &mut self,
        now: Mono,
        requests: &[Request<Ticket>],
        results: &mut Vec<WorkResult>,
    ) {
        let ran = results.iter().rposition(|result| *result != *NO_ROOM).map_or(0, |last| last + 1);
        let was_attempt = self.holds(&requests[0]);
        if was_attempt && ran > 0 {
            self.connections.clear();
        }
        if ran == results.len() {
            return;
        }
        if self.connections.is_empty() {
            self.since = now;
        }
        if was_attempt || self.connections.is_empty() {
            self.next_attempt = now + (now.since(self.since) / 4).clamp(PAUSE_MIN, PAUSE_MAX);
        }
        self.connections.extend(requests.iter().take(results.len()).skip(ran).map(|it| it.connection));
        results.truncate(ran);
    }

    /// Moves the requests that may be sent to the front of `queue`, and returns their number. Each connection keeps its order.
    pub(super) fn admit<Ticket>(&mut self, now: Mono, queue: &mut VecDeque<Request<Ticket>>) -> usize {
        if self.connections.is_empty() || !queue.iter().any(|request| self.holds(request)) {
            self.connections.clear();
            return queue.len();
        }
        let is_due = self.next_attempt <= now;
        queue.make_contiguous().sort_by_key(|request| self.holds(request) != is_due);
        if is_due { 1 } else { queue.partition_point(|request| !self.holds(request)) }
    }

    fn holds<Ticket>(&self, request: &Request<Ticket>) -> bool {
        self.connections.contains(&request.connection)
    }
}
