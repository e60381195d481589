//! Requests that arrive after a start, before the store has loaded their partition.
//!
//! Invariants:
//! - such a request has no effect until its partitions are loaded, which happens next: it only arrives later;
//! - requests of clients keep their order, because a session drops a write that too many later ones have overtaken;
//! - a request of a client waits only until its deadline;
//! - writes of peers wait only within a part of the memory;
//! - reads of peers keep their order in each partition, and so do all their batches of writes.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_coordinator::Origin;
use quorate_serial::program_may_block;
use quorate_types::{Mono, Now, PARTITIONS, PartitionId, rarely};
use quorate_wire::{PeerMessage, ReplicaWrite, Request, RequestBody};

use crate::context::Context;
use crate::event::Event;
use crate::replica::LocalReplica;
use crate::topology::ShardTopology;

/// The writes of peers that wait take at most this part of the memory for keys, or [`BATCH_BYTES_MIN`] if that is more.
const BATCHES_PART_MAX: usize = 32;
const BATCH_BYTES_MIN: usize = 1 << 20;

/// The requests that wait.
#[derive(Debug, Default)]
pub(crate) struct Deferred {
    /// Of clients, with the ends of their sessions.
    requests: VecDeque<DeferredRequest>,
    /// No deadline among them is earlier.
    due: Option<Mono>,
    by_partition: BTreeMap<PartitionId, Vec<Event>>,
    batches: VecDeque<Event>,
    /// The sum of their [`write_bytes`].
    batch_bytes: usize,
    comparisons: Vec<Event>,
}

#[derive(Debug)]
struct DeferredRequest {
    event: Event,
    partition: Option<PartitionId>,
    deadline: Option<Mono>,
}

/// What a message of a peer needs of the store.
enum Needs {
    Partition(PartitionId),
    /// Those of a batch of writes.
    Partitions(Vec<PartitionId>),
    All,
}

impl Deferred {
    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty()
            && self.by_partition.is_empty()
            && self.batches.is_empty()
            && self.comparisons.is_empty()
    }

    pub(crate) fn next_timer(&self) -> Option<Mono> {
        self.due
    }

    /// Returns the event if it can be handled now, and keeps it otherwise.
    pub(crate) fn admit(&mut self, cx: &Context, replica: &mut LocalReplica, event: Event) -> Option<Event> {
        match needs(cx.topology, &event) {
            Some(Needs::Partition(partition)) if !load(replica, &[partition]) => {
                self.by_partition.entry(partition).or_default().push(event);
            }
            Some(Needs::Partitions(all)) if !load(replica, &all) || !self.batches.is_empty() => {
                self.batch_bytes += write_bytes(&event);
                self.batches.push_back(event);
            }
            Some(Needs::All) => self.comparisons.push(event),
            None if is_ordered(&event) => return self.defer_request(cx, replica, event),
            _ => return Some(event),
        }
        None
    }

    fn defer_request(&mut self, cx: &Context, replica: &mut LocalReplica, mut event: Event) -> Option<Event> {
        let request = request_of(&mut event);
        let partition = request.as_ref().and_then(|request| cx.topology.partition_for(&request.body));
        let deadline =
            request.map(|request| cx.now.mono + Duration::from_millis(request.time_left_ms.into()));
        if load(replica, partition.as_slice()) && self.requests.is_empty() {
            return Some(event);
        }

        self.due = self.due.into_iter().chain(deadline).min();
        self.requests.push_back(DeferredRequest { event, partition, deadline });
        None
    }

    /// Removes the blocking commands of a connection.
    pub(crate) fn take_blocking(&mut self, connection: u64) -> Vec<Origin> {
        let mut taken = Vec::new();
        self.requests.retain(|deferred| {
            let (origin, request) = match &deferred.event {
                Event::Request { origin, request } => (origin, request),
                Event::TracedRequest(traced) => (&traced.origin, &traced.request),
                _ => return true,
            };
            let is_meant = origin.connection == connection && may_block(request);
            taken.extend(is_meant.then_some(*origin));
            !is_meant
        });
        taken
    }

    /// Removes the oldest batch of writes if they take too much memory. Its writes to partitions that are not loaded are refused,
    /// so their coordinators keep hints.
    pub(crate) fn take_excess(&mut self, replica: &LocalReplica) -> Option<Event> {
        let bytes_max = (replica.store().limits().index_bytes_max / BATCHES_PART_MAX).max(BATCH_BYTES_MIN);
        if self.batches.len() < 2 || (self.batch_bytes <= bytes_max && !rarely!("peer.overloaded")) {
            return None;
        }
        let oldest = self.batches.remove(self.batches.iter().position(|batch| write_bytes(batch) > 0)?)?;
        self.batch_bytes -= write_bytes(&oldest);
        Some(oldest)
    }

    /// Removes the first `overdue` requests of clients, and those after them whose partitions are loaded.
    fn take_requests(&mut self, now: Now, replica: &LocalReplica, overdue: usize) -> Vec<Event> {
        let is_loaded =
            |next: &&DeferredRequest| next.partition.is_none_or(|it| replica.store().is_loaded(it));
        let count = overdue + self.requests.iter().skip(overdue).take_while(is_loaded).count();
        self.due.take_if(|_| count == self.requests.len());
        let events = self.requests.drain(..count).map(|DeferredRequest { mut event, deadline, .. }| {
            if let Some((request, deadline)) = request_of(&mut event).zip(deadline) {
                request.time_left_ms = deadline.since(now.mono).as_millis() as u32;
            }
            event
        });
        events.collect()
    }

    /// Removes the requests whose deadlines have passed, and all before them.
    pub(crate) fn take_expired(&mut self, now: Now, replica: &LocalReplica) -> Vec<Event> {
        let is_overdue = |request: &DeferredRequest| request.deadline.is_some_and(|at| at <= now.mono);
        let overdue = self.requests.iter().rposition(is_overdue).map_or(0, |last| last + 1);
        let events = self.take_requests(now, replica, overdue);
        self.due = self.requests.iter().filter_map(|request| request.deadline).min();
        events
    }

    /// Removes the requests whose partitions are loaded now.
    pub(crate) fn take_loaded(&mut self, cx: &Context, replica: &mut LocalReplica) -> Vec<Event> {
        let ready = self.by_partition.extract_if(.., |partition, _| replica.store().is_loaded(*partition));
        let mut events: Vec<_> = ready.flat_map(|(_, events)| events).collect();
        events.extend(self.take_requests(cx.now, replica, 0));
        let mut is_ready = |batch: &mut Event| !matches!(needs(cx.topology, batch), Some(Needs::Partitions(all)) if !load(replica, &all));
        while let Some(batch) = self.batches.pop_front_if(&mut is_ready) {
            self.batch_bytes -= write_bytes(&batch);
            events.push(batch);
        }
        if !replica.store().is_loading() {
            events.append(&mut self.comparisons);
        }
        events
    }
}

/// Whether all of them are loaded; the others are loaded next.
fn load(replica: &mut LocalReplica, partitions: &[PartitionId]) -> bool {
    let valid = partitions.iter().filter(|partition| usize::from(partition.0) < PARTITIONS);
    valid.filter(|partition| !replica.storage.load_partition(**partition)).count() == 0
}

fn needs_of_message(topology: &ShardTopology, message: &PeerMessage) -> Option<Needs> {
    Some(match message {
        PeerMessage::Traced(traced) => return needs_of_message(topology, &traced.request),
        PeerMessage::Writes(batch) => {
            Needs::Partitions(batch.writes.iter().map(|write| topology.partition_of(&write.key)).collect())
        }
        PeerMessage::Read { key, .. } => Needs::Partition(topology.partition_of(key)),
        PeerMessage::ReadPage { partition, .. } => Needs::Partition(*partition),
        PeerMessage::Propose { proposal, .. } => Needs::Partition(topology.partition_of(&proposal.key)),
        PeerMessage::ProposeCombined { proposals, .. } => Needs::Partitions(
            proposals.iter().map(|(_, proposal)| topology.partition_of(&proposal.key)).collect(),
        ),
        PeerMessage::Delegate { delegation, .. } => Needs::Partition(topology.partition_of(&delegation.key)),
        PeerMessage::IssueDot { request, .. } => Needs::Partition(topology.partition_of(&request.key)),
        PeerMessage::Outline(request) => Needs::Partition(request.bucket.partition),
        PeerMessage::Compare(_) | PeerMessage::CompareSum(_) => Needs::All,
        _ => return None,
    })
}

/// The memory of the writes in a peer's message.
fn write_bytes(event: &Event) -> usize {
    let Event::Peer { message, .. } = event else { return 0 };
    let message = if let PeerMessage::Traced(traced) = message { &traced.request } else { message };
    let PeerMessage::Writes(batch) = message else { return 0 };
    let bytes = |write: &ReplicaWrite| {
        size_of_val(write) + write.key.len() + write.value.as_ref().map_or(0, bytes::Bytes::len)
    };
    batch.writes.iter().map(bytes).sum()
}

/// Whether it is of a client's session. An operator's requests wait for nothing.
fn is_ordered(event: &Event) -> bool {
    match event {
        Event::Request { request, .. } => !matches!(request.body, RequestBody::Admin(_)),
        Event::TracedRequest(_) | Event::SessionClosed { .. } => true,
        _ => false,
    }
}

/// Whether it is a Redis command that waits if it finds nothing.
pub(crate) fn may_block(request: &Request) -> bool {
    matches!(&request.body, RequestBody::Program { program, .. } if program_may_block(program))
}

fn request_of(event: &mut Event) -> Option<&mut Request> {
    match event {
        Event::Request { request, .. } => Some(request),
        Event::TracedRequest(traced) => Some(&mut traced.request),
        _ => None,
    }
}

fn needs(topology: &ShardTopology, event: &Event) -> Option<Needs> {
    if let Event::Peer { message, .. } = event { needs_of_message(topology, message) } else { None }
}
