//! Requests that arrive after a start, before the store has loaded their partition.
//!
//! Invariants:
//! - such a request has no effect until its partitions are loaded, which happens next: it only arrives later;
//! - requests of clients keep their order, because a session drops a write that too many later ones have overtaken;
//! - a request of a client waits only until its deadline;
//! - reads of peers keep their order in each partition, and so do all their batches of writes.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_types::{Mono, Now, PARTITIONS, PartitionId};
use quorate_wire::{PeerMessage, Request, RequestBody};

use super::Shard;
use crate::effects::Effects;
use crate::event::Event;

/// The requests that wait.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// Of clients, with the ends of their sessions.
    requests: VecDeque<DeferredRequest>,
    /// No deadline among them is earlier.
    due: Option<Mono>,
    by_partition: BTreeMap<PartitionId, Vec<Event>>,
    batches: VecDeque<Event>,
    comparisons: Vec<Event>,
}

#[derive(Debug)]
struct DeferredRequest {
    event: Event,
    partition: Option<PartitionId>,
    deadline: Option<Mono>,
}

impl Deferred {
    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
            && self.by_partition.is_empty()
            && self.batches.is_empty()
            && self.comparisons.is_empty()
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.due
    }
}

/// What a message of a peer needs of the store.
enum Needs {
    Partition(PartitionId),
    /// Those of a batch of writes.
    Partitions(Vec<PartitionId>),
    All,
}

impl Shard {
    #[cold]
    pub(super) fn handle_if_loaded(&mut self, now: Now, event: Event, out: &mut Effects) {
        match self.needs(&event) {
            Some(Needs::Partition(partition)) if !self.load(&[partition]) => {
                self.replica.deferred.by_partition.entry(partition).or_default().push(event);
            }
            Some(Needs::Partitions(all)) if !self.load(&all) || !self.replica.deferred.batches.is_empty() => {
                self.replica.deferred.batches.push_back(event);
            }
            Some(Needs::All) => self.replica.deferred.comparisons.push(event),
            None if is_ordered(&event) => self.defer_request(now, event, out),
            _ => self.handle(now, event, out),
        }
    }

    fn defer_request(&mut self, now: Now, mut event: Event, out: &mut Effects) {
        let request = request_of(&mut event);
        let partition = request.as_ref().and_then(|request| self.partition_for(&request.body));
        let deadline = request.map(|request| now.mono + Duration::from_millis(request.time_left_ms.into()));
        if self.load(partition.as_slice()) && self.replica.deferred.requests.is_empty() {
            return self.handle(now, event, out);
        }
        let deferred = &mut self.replica.deferred;
        deferred.due = deferred.due.into_iter().chain(deadline).min();
        deferred.requests.push_back(DeferredRequest { event, partition, deadline });
    }

    /// Handles the first `overdue` requests of clients, and those after them whose partitions are loaded.
    fn handle_requests(&mut self, now: Now, mut overdue: usize, out: &mut Effects) {
        loop {
            let (store, deferred) = (&self.replica.store, &mut self.replica.deferred);
            let is_ready = |next: &mut DeferredRequest| {
                overdue > 0 || next.partition.is_none_or(|partition| store.is_loaded(partition))
            };
            let Some(DeferredRequest { mut event, deadline, .. }) = deferred.requests.pop_front_if(is_ready)
            else {
                deferred.due.take_if(|_| deferred.requests.is_empty());
                return;
            };
            if let Some((request, deadline)) = request_of(&mut event).zip(deadline) {
                request.time_left_ms = deadline.since(now.mono).as_millis() as u32;
            }
            self.handle(now, event, out);
            overdue = overdue.saturating_sub(1);
        }
    }

    /// Ends the wait of the requests whose deadlines have passed, and of all before them.
    pub(super) fn expire_deferred(&mut self, now: Now, out: &mut Effects) {
        if self.replica.deferred.due.is_none_or(|due| now.mono < due) {
            return;
        }
        let is_overdue = |request: &DeferredRequest| request.deadline.is_some_and(|at| at <= now.mono);
        let overdue = self.replica.deferred.requests.iter().rposition(is_overdue).map_or(0, |last| last + 1);
        self.handle_requests(now, overdue, out);
        let deferred = &mut self.replica.deferred;
        deferred.due = deferred.requests.iter().filter_map(|request| request.deadline).min();
    }

    /// Whether a request's partition, if it has one, is loaded.
    #[inline]
    pub(super) fn is_loaded_for(&self, body: &RequestBody) -> bool {
        let store = &self.replica.store;
        !store.is_loading() || self.partition_for(body).is_none_or(|partition| store.is_loaded(partition))
    }

    /// Handles the requests whose partitions are loaded now.
    pub(super) fn on_partition_loaded(&mut self, now: Now, out: &mut Effects) {
        let (store, deferred) = (&self.replica.store, &mut self.replica.deferred);
        let ready = deferred.by_partition.extract_if(.., |partition, _| store.is_loaded(*partition));
        let ready: Vec<_> = ready.flat_map(|(_, events)| events).collect();
        if !store.is_loading() {
            self.find_promises();
        }
        for event in ready {
            self.handle(now, event, out);
        }
        self.handle_requests(now, 0, out);
        while let Some(batch) = self.replica.deferred.batches.pop_front() {
            if matches!(self.needs(&batch), Some(Needs::Partitions(all)) if !self.load(&all)) {
                return self.replica.deferred.batches.push_front(batch);
            }
            self.handle(now, batch, out);
        }
        if !self.replica.store.is_loading() {
            for comparison in std::mem::take(&mut self.replica.deferred.comparisons) {
                self.handle(now, comparison, out);
            }
        }
    }

    /// Whether all of them are loaded; the others are loaded next.
    fn load(&mut self, partitions: &[PartitionId]) -> bool {
        let valid = partitions.iter().filter(|partition| usize::from(partition.0) < PARTITIONS);
        valid.filter(|partition| !self.replica.store.load(**partition)).count() == 0
    }

    fn needs(&self, event: &Event) -> Option<Needs> {
        if let Event::Peer { message, .. } = event { self.needs_of_message(message) } else { None }
    }

    fn partition_for(&self, body: &RequestBody) -> Option<PartitionId> {
        let partition = match body {
            RequestBody::Get { key, .. }
            | RequestBody::CausalGet { key, .. }
            | RequestBody::Put { key, .. }
            | RequestBody::Delete { key, .. }
            | RequestBody::CausalWrite { key, .. }
            | RequestBody::Expire { key, .. }
            | RequestBody::Change { key, .. }
            | RequestBody::Explain { key, .. } => self.partition_of(key),
            RequestBody::Page { partition, .. } => *partition,
            RequestBody::Outline { bucket, .. } => bucket.partition,
            RequestBody::Truncate { .. }
            | RequestBody::Admin(_)
            | RequestBody::Status
            | RequestBody::Ring
            | RequestBody::Repair { .. } => return None,
        };
        Some(partition)
    }

    fn needs_of_message(&self, message: &PeerMessage) -> Option<Needs> {
        Some(match message {
            PeerMessage::Traced(traced) => return self.needs_of_message(&traced.request),
            PeerMessage::Writes(batch) => {
                Needs::Partitions(batch.writes.iter().map(|write| self.partition_of(&write.key)).collect())
            }
            PeerMessage::Read { key, .. } => Needs::Partition(self.partition_of(key)),
            PeerMessage::ReadPage { partition, .. } => Needs::Partition(*partition),
            PeerMessage::Propose { proposal, .. } => Needs::Partition(self.partition_of(&proposal.key)),
            PeerMessage::IssueDot { request, .. } => Needs::Partition(self.partition_of(&request.key)),
            PeerMessage::Outline(request) => Needs::Partition(request.bucket.partition),
            PeerMessage::Compare(_) => Needs::All,
            _ => return None,
        })
    }

    fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.topology.ring().token(key).partition()
    }
}

/// Whether it is of a client's session. An operator's requests wait for nothing.
fn is_ordered(event: &Event) -> bool {
    match event {
        Event::Request { request, .. } => !matches!(request.body, RequestBody::Admin(_)),
        Event::TracedRequest(_) | Event::SessionClosed { .. } => true,
        _ => false,
    }
}

fn request_of(event: &mut Event) -> Option<&mut Request> {
    match event {
        Event::Request { request, .. } => Some(request),
        Event::TracedRequest(traced) => Some(&mut traced.request),
        _ => None,
    }
}
