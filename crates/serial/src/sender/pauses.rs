//! The requests with which a backup begins and ends its pause.
//!
//! A pausing runner holds the batch that is under way, so they can't wait for their turn behind it. Each is a batch of its own.
//! They may overtake other requests, because they write nothing and report only on what is committed.

use quorate_types::{KeyspaceId, Mono, NodeId, Refusal};
use quorate_wire::{BatchId, BatchReply, Work, WorkResult};

use super::SenderEffect;
use super::flight::{Flight, Runners};
use super::request::Request;

/// A backup has one request under way at a time.
const FLIGHTS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Pauses<Ticket> {
    flights: Vec<Flight<Ticket>>,
}

impl<Ticket> Pauses<Ticket> {
    pub(super) fn new() -> Pauses<Ticket> {
        Pauses { flights: Vec::new() }
    }

    pub(super) fn submit(
        &mut self,
        now: Mono,
        id: BatchId,
        mut request: Request<Ticket>,
        out: &mut Vec<SenderEffect<Ticket>>,
    ) {
        if self.flights.len() >= FLIGHTS_MAX {
            let what = format!("more than {FLIGHTS_MAX} backups at once");
            return request.answer(WorkResult::Refused(Refusal::Unsupported { what }), out);
        }
        // It is never a fence: if the journal recorded it, the earlier batch that the runner holds would be outdated.
        self.flights.push(Flight::new(now, id, vec![request], Mono(0)));
    }

    /// Whether the batch `id` ends a pause.
    pub(super) fn is_end(&self, id: BatchId) -> bool {
        self.flights.iter().any(|flight| flight.id == id && flight.requests[0].work == Work::Pause(0))
    }

    pub(super) fn on_reply(
        &mut self,
        now: Mono,
        (from, id): (NodeId, BatchId),
        reply: BatchReply,
        runners: &mut Runners,
        out: &mut Vec<SenderEffect<Ticket>>,
    ) {
        let Some(at) = self.flights.iter().position(|flight| flight.id == id) else { return };
        match reply {
            BatchReply::Ran(mut results) if !results.is_empty() => {
                let mut flight = self.flights.remove(at);
                // The next writes and the end of the pause then go to the runner that has paused.
                runners.on_results(now, from, &flight);
                flight.requests[0].answer(results.swap_remove(0), out);
            }
            BatchReply::Working => self.flights[at].on_working(now, from, runners),
            other => self.flights[at].on_failure(now, from, other, runners),
        }
    }

    pub(super) fn on_link_lost(&mut self, now: Mono, node: NodeId) {
        self.flights.iter_mut().for_each(|flight| flight.on_link_lost(now, node));
    }

    pub(super) fn poll(
        &mut self,
        now: Mono,
        keyspace: KeyspaceId,
        replicas: &[NodeId],
        runners: &Runners,
        out: &mut Vec<SenderEffect<Ticket>>,
    ) {
        self.flights.retain_mut(|flight| {
            if flight.expire(now, out)
                && let Some(failure) = flight.poll(now, keyspace, replicas, runners, out)
            {
                flight.requests[0].answer(failure, out);
            }
            flight.requests[0].is_open()
        });
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.flights.iter().map(Flight::next_attempt).min()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.flights.is_empty()
    }

    pub(super) fn into_requests(self) -> impl Iterator<Item = Request<Ticket>> {
        self.flights.into_iter().flat_map(|flight| flight.requests)
    }
}
