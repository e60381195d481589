//! Queues the requests of one node, and brings them to a runner in batches.
//!
//! One batch is under way at a time, so requests take effect in their order, and all that arrive meanwhile share the next
//! commit. A batch keeps its id and its content when it is sent to another runner, which finds it in the journal if it has
//! run. So the death of a runner costs the clients of other nodes only time. Only the [`pauses`] of backups travel beside that batch.
//! While a write waits for [`room`], the requests of other connections overtake it.
//!
//! Invariants:
//! - each request gets exactly one result;
//! - a result says that a request has not run only if each runner that got it has said so, or if it can't write;
//! - a blocking command that was sent waits for its result for as long as its client does, since that result may be the only
//!   copy of an element;
//! - a blocking command that was not sent when its client gave up takes no element.

mod flight;
mod pauses;
mod peeks;
mod request;
mod room;
mod waiters;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Generation, KeyspaceId, Limit, Mono, NodeId, Now, Refusal, mutant};
use quorate_wire::{Batch, BatchId, BatchReply, Work, WorkResult};

use self::flight::{Flight, Runners};
use self::pauses::Pauses;
use self::peeks::Peeks;
use self::request::Request;
pub(crate) use self::request::scripts_of_mut;
pub use self::request::{Route, may_block};
use self::room::AwaitingRoom;
use self::waiters::Waiters;

/// A batch takes no further request beyond these sizes.
const BATCH_BYTES: usize = 256 << 10;
const BATCH_REQUESTS: usize = 512;
/// `serial_queue_bytes_max`.
const QUEUE_BYTES_MAX: usize = 64 << 20;
/// Larger results are confirmed, so that later commits need not carry them.
const CONFIRMED_BYTES_MIN: usize = 2 << 10;
/// How often the queue is searched for requests that have waited too long.
const EXPIRE_EVERY: Duration = Duration::from_millis(50);
/// How long batches are fences after one was given up, unless one of them succeeds.
const FENCE_FOR: Duration = Duration::from_mins(1);

/// An action for the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SenderEffect<Ticket> {
    /// Pass a batch to the runner on this node, which may be the own one. If that is impossible, call [`Sender::on_reply`]
    /// with [`BatchReply::NotRun`].
    Send(NodeId, Batch),
    /// A request has ended.
    Answer(Ticket, WorkResult),
}

/// The sender of one keyspace on one node. A `Ticket` tells the node where a result goes.
#[derive(Debug)]
pub struct Sender<Ticket> {
    keyspace: KeyspaceId,
    last_id: BatchId,
    queue: VecDeque<Request<Ticket>>,
    queue_bytes: usize,
    /// The requests that wait for earlier writes. They are not held back by a pause, which one of them ends.
    settling: VecDeque<Request<Ticket>>,
    flight: Option<Flight<Ticket>>,
    runners: Runners,
    waiters: Waiters<Ticket>,
    pauses: Pauses<Ticket>,
    awaiting_room: AwaitingRoom,
    /// When a runner last showed progress.
    last_progress: Mono,
    /// A batch was given up, and may still run. A client that reads to find out must not be overtaken by it.
    fence_until: Mono,
    expire_at: Mono,
    /// Whether the last batch was of `settling`, so that the queue has its turn.
    has_settled: bool,
}

impl<Ticket> Sender<Ticket> {
    /// The sender of the process `generation` of `node`.
    pub fn new(keyspace: KeyspaceId, node: NodeId, generation: Generation) -> Sender<Ticket> {
        Sender {
            keyspace,
            last_id: BatchId::new(generation, 0),
            queue: VecDeque::new(),
            queue_bytes: 0,
            settling: VecDeque::new(),
            flight: None,
            runners: Runners::new(node),
            waiters: Waiters::default(),
            pauses: Pauses::new(),
            awaiting_room: AwaitingRoom::default(),
            last_progress: Mono(0),
            fence_until: Mono(0),
            expire_at: Mono(0),
            has_settled: false,
        }
    }

    /// Sets the round trip of the long links that a commit needs. A runner gets time for several before another is asked too.
    pub fn set_distance(&mut self, distance: Duration) {
        self.runners.distance = distance;
    }

    /// Admits requests up to `serial_work_bytes_max`.
    pub fn set_work_bytes_max(&mut self, bytes_max: usize) {
        self.runners.work_bytes_max = bytes_max;
    }

    /// Queues a request. [`Sender::poll`] sends it.
    pub fn submit(
        &mut self,
        now: Mono,
        ticket: Ticket,
        work: Work,
        route: Route,
        out: &mut Vec<SenderEffect<Ticket>>,
    ) {
        let mut request = Request::new(now, Some(ticket), work, route);
        if matches!(request.work, Work::Pause(_)) {
            self.last_id.number += 1;
            self.pauses.submit(now, self.last_id, request, out);
        } else if let Err(why) = self.check_size(request.bytes_with_sources(&mut BTreeSet::new())) {
            request.answer(WorkResult::Refused(why), out);
        } else if self.queue_bytes >= QUEUE_BYTES_MAX {
            request.answer(WorkResult::Refused(Refusal::overloaded(Limit::SerialQueueBytes)), out);
        } else if self.waiters.can_join(&request) {
            self.waiters.join(now, request);
        } else {
            self.push(request);
        }
    }

    fn check_size(&self, bytes: usize) -> Result<(), Refusal> {
        let (bytes_max, limit) = (self.runners.work_bytes_max, Limit::SerialWorkBytes);
        if bytes <= bytes_max.max(Batch::FRAMED_REQUEST_BYTES_MAX) {
            return Ok(());
        }
        let what = format!(
            "a request of more than {bytes_max} bytes ({limit}); split it, or raise that setting in [limits]"
        );
        Err(Refusal::Exceeds { limit, what })
    }

    fn push_all(&mut self, requests: Vec<Request<Ticket>>) {
        for request in requests {
            self.push(request);
        }
    }

    fn push(&mut self, request: Request<Ticket>) {
        assert!(request.is_open(), "a request that was answered must not run");
        self.queue_bytes += request.bytes;
        if matches!(request.work, Work::Settle(_)) { &mut self.settling } else { &mut self.queue }
            .push_back(request);
    }

    /// A runner has answered the batch `id`.
    pub fn on_reply(
        &mut self,
        now: Mono,
        from: NodeId,
        id: BatchId,
        reply: BatchReply,
        out: &mut Vec<SenderEffect<Ticket>>,
    ) {
        let Some(mut flight) = self.flight.take_if(|flight| flight.id == id) else {
            // If a slow runner was replaced during a pause, it does not hear of the end, and would go on holding the batch.
            if let (Some(held), BatchReply::Ran(_)) = (&mut self.flight, &reply)
                && self.pauses.is_end(id)
            {
                held.resend_unless_at(now, from);
            }
            return self.pauses.on_reply(now, (from, id), reply, &mut self.runners, out);
        };
        let results = match reply {
            BatchReply::Ran(results) if flight.awaits_worker(now, from, &results) => {
                self.flight = Some(flight);
                return;
            }
            BatchReply::Ran(results) if !results.is_empty() => results,
            // A process with another disk has counted differently. Its ids are of no use to anybody now.
            BatchReply::Outdated(last) => {
                self.last_id = self.last_id.max(last);
                let unknown = if flight.may_have_run_elsewhere() { flight.requests.len() } else { 0 };
                return self.finish(now, flight, vec![WorkResult::Unknown; unknown], out);
            }
            BatchReply::Working => {
                flight.on_working(now, from, &self.runners);
                (self.flight, self.last_progress) = (Some(flight), now);
                return;
            }
            // Another copy may still run, so the requests get no result before each runner has refused it.
            other => {
                flight.on_failure(now, from, other, &mut self.runners);
                self.flight = Some(flight);
                return;
            }
        };
        self.runners.on_results(now, from, &flight);
        (self.last_progress, self.fence_until) = (now, Mono(0));
        let mut sums = results.iter().scan(0, |sum, result| {
            *sum += result.bytes();
            Some(*sum)
        });
        let needs_confirmation = flight.may_write() && sums.any(|sum| sum >= CONFIRMED_BYTES_MIN);
        self.finish(now, flight, results, out);
        // The next batch that is recorded replaces these results. A blocking command may be sent as a peek, which is not.
        let is_replaced = self.queue.front().is_some_and(|next| next.work.may_write() && !next.may_block());
        if needs_confirmation && !is_replaced {
            self.last_id.number += 1;
            out.push(SenderEffect::Send(from, Batch::new(self.keyspace, self.last_id, 0, Vec::new())));
        }
    }

    /// The runner of this node has run the batch `id`, which has written nothing and is not in the journal. Another copy could still
    /// run and write, for example pop an element that has arrived since. So these results count only if no such copy exists.
    pub fn on_unrecorded(
        &mut self,
        now: Mono,
        id: BatchId,
        results: Vec<WorkResult>,
        out: &mut Vec<SenderEffect<Ticket>>,
    ) {
        let own = self.runners.own;
        let mut has_copy =
            self.flight.as_mut().filter(|flight| flight.id == id && flight.may_have_run_elsewhere());
        mutant!(serial::UnrecordedAnswerTaken => has_copy = None);
        match has_copy {
            Some(flight) => flight.on_discarded(own),
            None => self.on_reply(now, own, id, BatchReply::Ran(results), out),
        }
    }

    /// Gives the first requests of a batch their `results`, and queues the others again.
    fn finish(
        &mut self,
        now: Mono,
        mut flight: Flight<Ticket>,
        mut results: Vec<WorkResult>,
        out: &mut Vec<SenderEffect<Ticket>>,
    ) {
        self.awaiting_room.on_results(now, &flight.requests, &mut results);
        // Most batches have no blocking command, so their requests need not pass through the peeks and the waiters.
        let is_final = |result: &WorkResult| matches!(result, WorkResult::Executed(_));
        let is_plain = |request: &Request<Ticket>| request.wait.is_none() && request.replaced.is_none();
        if results.len() == flight.requests.len()
            && results.iter().all(is_final)
            && flight.requests.iter().all(is_plain)
        {
            out.reserve(results.len());
            return flight
                .requests
                .iter_mut()
                .zip(results)
                .for_each(|(request, result)| request.answer(result, out));
        }
        let (ended, rest) = self.waiters.peeks.resolve(flight.requests, results);
        // What has not run returns to the front to keep its order.
        let has_abandoned = rest.iter().any(Request::is_abandoned);
        for request in rest.into_iter().rev().filter(Request::is_open) {
            self.queue_bytes += request.bytes;
            if matches!(request.work, Work::Settle(_)) { &mut self.settling } else { &mut self.queue }
                .push_front(request);
        }
        let mut woken = Vec::new();
        out.reserve(ended.len());
        for (request, result) in ended {
            self.waiters.on_result(now, request, result, &mut woken, out);
        }
        self.push_all(woken);
        if has_abandoned {
            self.end_queued(now, Request::is_abandoned, out);
        }
    }

    /// A runner has announced that `keys` were written.
    pub fn on_filled(&mut self, keys: &[Bytes]) {
        let mut woken = Vec::new();
        for key in keys {
            self.waiters.wake(key, &mut woken);
        }
        self.push_all(woken);
    }

    /// No answer will come from `node` to what was sent so far.
    pub fn on_link_lost(&mut self, now: Mono, node: NodeId) {
        self.pauses.on_link_lost(now, node);
        if let Some(flight) = &mut self.flight {
            flight.on_link_lost(now, node);
        }
    }

    /// Ends the blocking commands of `connection`, or of all connections, as if their time were up. One that has had no
    /// attempt still gets one, unless its client has given up.
    pub fn unblock(&mut self, now: Mono, connection: Option<u64>, out: &mut Vec<SenderEffect<Ticket>>) {
        let is_meant = |request: &Request<Ticket>| {
            request.may_block() && connection.is_none_or(|it| it == request.connection)
        };
        let stop = |request: &mut Request<Ticket>| match connection {
            Some(_) => request.on_closed(now),
            None => request.stop_blocking(now),
        };
        let mut woken = Vec::new();
        self.waiters.unblock(connection, stop, &mut woken, out);
        self.push_all(woken);
        let sent = self.flight.iter_mut().flat_map(|flight| &mut flight.requests);
        sent.chain(&mut self.queue).filter(|request| is_meant(request)).for_each(stop);
        // One that was woken must not take an element now, and another waiter is woken in its place.
        self.end_queued(now, Request::is_abandoned, out);
    }

    /// Sends what can be sent, to one of the journal's live `replicas`, and ends what has waited too long.
    pub fn poll(&mut self, now: Now, replicas: &[NodeId], out: &mut Vec<SenderEffect<Ticket>>) {
        let mut woken = Vec::new();
        self.waiters.poll(now.mono, &mut woken, out);
        self.push_all(woken);
        if self.expire_at <= now.mono {
            self.expire(now.mono, out);
        }
        self.pauses.poll(now.mono, self.keyspace, replicas, &self.runners, out);
        loop {
            if self.flight.is_none() {
                self.flight = self.next_batch(now);
            }
            let Some(flight) = &mut self.flight else { return };
            let Some(failure) = flight.poll(now.mono, self.keyspace, replicas, &self.runners, out) else {
                return;
            };
            let flight = self.flight.take().expect("it was just polled");
            let results = vec![failure; flight.requests.len()];
            self.finish(now.mono, flight, results, out);
        }
    }

    /// Ends all requests, because the keyspace was dropped.
    pub fn close(mut self, now: Mono, out: &mut Vec<SenderEffect<Ticket>>) {
        self.unblock(now, None, out);
        for mut request in self.flight.into_iter().flat_map(|flight| flight.requests) {
            request.answer(WorkResult::Unknown, out);
        }
        for mut request in self.queue.into_iter().chain(self.settling).chain(self.pauses.into_requests()) {
            request.answer(WorkResult::Refused(Refusal::UnknownKeyspace), out);
        }
    }

    /// When [`Sender::poll`] is due if nothing else happens.
    pub fn next_timer(&self) -> Option<Mono> {
        let held_until = self.awaiting_room.next_attempt;
        let paused = (self.flight.is_none() && !self.queue.is_empty()).then_some(held_until);
        let expiry = (!self.is_idle()).then_some(self.expire_at);
        let timers = [
            self.flight.as_ref().map(Flight::next_attempt),
            self.waiters.next_timer(),
            self.pauses.next_timer(),
            paused,
            expiry,
        ];
        timers.into_iter().flatten().min()
    }

    /// Whether it has no request besides those that are blocked.
    pub fn is_idle(&self) -> bool {
        self.flight.is_none() && self.queue.is_empty() && self.settling.is_empty() && self.pauses.is_idle()
    }

    /// The blocking commands that wait for an element.
    pub fn blocked(&self) -> usize {
        self.waiters.count()
    }

    fn next_batch(&mut self, now: Now) -> Option<Flight<Ticket>> {
        let admitted = self.awaiting_room.admit(now.mono, &mut self.queue);
        let may_move = admitted > 0;
        let is_turn_of_queue = may_move && self.has_settled;
        let settles = !self.settling.is_empty() && !is_turn_of_queue;
        let queue = if settles { &mut self.settling } else { Some(&mut self.queue).filter(|_| may_move)? };
        let requests_max = if settles { queue.len() } else { admitted }.min(BATCH_REQUESTS);
        let mut requests = Vec::with_capacity(requests_max);
        let (mut bytes, mut sources) = (0, BTreeSet::new());
        while bytes < BATCH_BYTES
            && requests.len() < requests_max
            && let Some(mut request) = queue.pop_front()
        {
            self.queue_bytes -= request.bytes;
            bytes += request.bytes_with_sources(&mut sources);
            request.on_sent(now.mono);
            requests.push(request);
        }
        let is_drained = self.queue.is_empty() && self.settling.is_empty();
        assert_eq!(is_drained, self.queue_bytes == 0, "the queue is counted as {} bytes", self.queue_bytes);
        // The wall clock keeps the numbers of two processes apart even if a lost disk has given them one generation.
        self.last_id.number = (self.last_id.number + 1).max(now.wall_ms << 16);
        self.has_settled = settles;
        // A fence is committed in any case.
        if self.fence_until <= now.mono {
            self.waiters.peeks.replace_attempts(&mut requests);
        }
        Peeks::follow_attempts(now.mono, &mut requests);
        Some(Flight::new(now.mono, self.last_id, requests, self.fence_until))
    }

    fn expire(&mut self, now: Mono, out: &mut Vec<SenderEffect<Ticket>>) {
        self.expire_at = now + EXPIRE_EVERY;
        if self.flight.take_if(|flight| !flight.expire(now, out)).is_some_and(|flight| flight.may_write()) {
            self.fence_until = now + FENCE_FOR;
        }
        let moving_from = self.last_progress;
        self.end_queued(now, |request| request.has_waited_too_long(now, moving_from), out);
    }

    /// Ends queued requests without running them.
    fn end_queued(
        &mut self,
        now: Mono,
        is_meant: impl Fn(&Request<Ticket>) -> bool,
        out: &mut Vec<SenderEffect<Ticket>>,
    ) {
        let mut woken = Vec::new();
        for queue in
            [&mut self.queue, &mut self.settling].into_iter().filter(|queue| queue.iter().any(&is_meant))
        {
            let ended: VecDeque<_>;
            (ended, *queue) = queue.drain(..).partition(&is_meant);
            for request in ended {
                self.queue_bytes -= request.bytes;
                self.waiters.on_result(
                    now,
                    request,
                    WorkResult::Refused(Refusal::DeadlinePassed),
                    &mut woken,
                    out,
                );
            }
        }
        self.push_all(woken);
    }
}

#[cfg(test)]
mod tests;
