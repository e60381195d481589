//! Passes the requests of clients through the [`StartQueue`] of their shard, as the event loop of a server does.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_coordinator::{CoordinatorConfig, Origin, Tag};
use quorate_node::{Budget, Effects, Event, Labels, Refused, StartQueue, TracedRequest, ValueRoom, Waiting};
use quorate_types::{Mono, NodeId};
use quorate_wire::{Response, ResponseBody, Verb};

use super::machine::TICK_EVENTS_MAX;

/// The `request_deadline` of a server.
const DEADLINE: Duration = Duration::from_secs(2);

/// How the requests of a connection are treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientKind {
    /// They wait as long as it takes, and are never refused.
    Redis,
    /// They start at once, as if all had come through the queues of other shards.
    Unqueued,
}

/// A request of a connection with a [`ClientKind`] whose deadline has begun.
pub(crate) struct Started {
    pub connection: u64,
    pub number: u64,
    pub at: Mono,
}

/// The start queues of one process.
pub(crate) struct StartQueues {
    by_shard: Vec<StartQueue>,
    /// All other connections are those of native clients.
    kinds: BTreeMap<u64, ClientKind>,
    started: Vec<Started>,
    refused: Vec<Refused>,
}

impl StartQueues {
    pub fn new(node: NodeId, shards: usize) -> StartQueues {
        let CoordinatorConfig { requests_max, request_bytes_max, .. } = CoordinatorConfig::new(node);
        let room = ValueRoom { bytes: request_bytes_max, shards, value_bytes_least: 0 };
        let bytes_max = request_bytes_max as usize / shards;
        let queue = |_| StartQueue::new(Budget::new(requests_max, DEADLINE, shards), room, bytes_max);
        let (kinds, started, refused) = Default::default();
        StartQueues { by_shard: (0..shards).map(queue).collect(), kinds, started, refused }
    }

    pub fn of_shard(&self, shard: usize) -> Option<&StartQueue> {
        self.by_shard.get(shard)
    }

    pub fn set_kind(&mut self, connection: u64, kind: ClientKind) {
        self.kinds.insert(connection, kind);
    }

    /// Gives `handle` the `events` of a tick apart from the requests that must wait, and then the requests whose turn it is.
    /// Returns how many more events it has handled than it was given.
    pub fn run(
        &mut self,
        (shard, now): (usize, Mono),
        events: impl Iterator<Item = Event>,
        mut handle: impl FnMut(Event),
    ) -> i64 {
        self.by_shard[shard].set_time(now);
        let mut more = 0;
        for event in events {
            match self.admit(shard, now, event) {
                Some(event) => handle(event),
                None => more -= 1,
            }
        }
        self.refused.extend(self.by_shard[shard].take_overdue(now));
        for _ in 0..TICK_EVENTS_MAX {
            let Some(next) = self.by_shard[shard].start_next(now, |_| true) else { break };
            handle(self.start(now, next));
            more += 1;
        }
        more
    }

    /// Returns the event, unless it is a request that must wait or is refused.
    fn admit(&mut self, shard: usize, now: Mono, event: Event) -> Option<Event> {
        let (mut origin, request, trace) = match event {
            Event::Request { origin, request } => (origin, request, None),
            Event::TracedRequest(traced) => (traced.origin, traced.request, Some(Box::new(traced.trace))),
            other => return Some(other),
        };
        let kind = self.kinds.get(&origin.connection).copied();
        let labels = match kind {
            // This verb takes none of the budget.
            Some(ClientKind::Unqueued) => Labels::new(Verb::Status, None),
            _ => Labels::of_request(&request.body, || None),
        };
        origin.tag = Tag::new(time_of(origin.tag, now), labels.0);
        let waiting = Waiting { origin, request, trace, is_refusable: kind.is_none() };
        if self.by_shard[shard].try_start(&origin, &waiting.request) {
            return Some(self.start(now, waiting));
        }
        self.refused.extend(self.by_shard[shard].push(now, waiting).err());
        None
    }

    fn start(&mut self, now: Mono, Waiting { origin, request, trace, is_refusable }: Waiting) -> Event {
        if !is_refusable {
            let Origin { connection, number, tag, .. } = origin;
            self.started.push(Started { connection, number, at: time_of(tag, now) });
        }
        match trace {
            Some(trace) => Event::TracedRequest(Box::new(TracedRequest { origin, request, trace: *trace })),
            None => Event::Request { origin, request },
        }
    }

    /// Releases the budget of the requests that a tick has ended. Returns when the queue needs the next tick.
    pub fn end_tick(&mut self, (shard, now): (usize, Mono), out: &Effects) -> Option<Mono> {
        let queue = &mut self.by_shard[shard];
        for origin in out.answers.iter().map(|(origin, _)| origin).chain(&out.unanswered) {
            queue.finish(origin);
        }
        if queue.is_due() { Some(now) } else { queue.next_timer() }
    }

    /// The responses to the requests that were refused since the last call.
    pub fn take_refusals(&mut self) -> impl Iterator<Item = (Origin, Response)> {
        self.refused.drain(..).map(|refused| {
            let (origin, body) = (refused.origin, ResponseBody::refused(refused.refusal()));
            (origin, Response { number: origin.number, body, receipt: None })
        })
    }

    pub fn take_started(&mut self) -> Vec<Started> {
        std::mem::take(&mut self.started)
    }
}

fn time_of(tag: Tag, now: Mono) -> Mono {
    Mono(now.0 - tag.elapsed_ns(now))
}
