//! Requests that arrive after a start, before the store has loaded their partition.
//!
//! Invariants:
//! - such a request has no effect until its partitions are loaded, which happens next: it only arrives later;
//! - requests of one partition keep their order, and so do all batches of writes from peers.

use std::collections::{BTreeMap, VecDeque};

use quorate_types::{Mono, Now, PARTITIONS, PartitionId};
use quorate_wire::{PeerMessage, Request, RequestBody};

use super::Shard;
use crate::effects::Effects;
use crate::event::Event;

/// The requests that wait, each with the time of its arrival.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    by_partition: BTreeMap<PartitionId, Vec<(Mono, Event)>>,
    batches: VecDeque<Event>,
    comparisons: Vec<Event>,
}

impl Deferred {
    pub(super) fn is_empty(&self) -> bool {
        self.by_partition.is_empty() && self.batches.is_empty() && self.comparisons.is_empty()
    }
}

/// What an event needs of the store.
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
                self.replica.deferred.by_partition.entry(partition).or_default().push((now.mono, event));
            }
            Some(Needs::Partitions(all)) if !self.load(&all) || !self.replica.deferred.batches.is_empty() => {
                self.replica.deferred.batches.push_back(event);
            }
            Some(Needs::All) => self.replica.deferred.comparisons.push(event),
            _ => self.handle(now, event, out),
        }
    }

    /// Handles the requests whose partitions are loaded now.
    pub(super) fn on_partition_loaded(&mut self, now: Now, out: &mut Effects) {
        let (store, deferred) = (&self.replica.store, &mut self.replica.deferred);
        let ready = deferred.by_partition.extract_if(.., |partition, _| store.is_loaded(*partition));
        let ready: Vec<_> = ready.flat_map(|(_, events)| events).collect();
        if !store.is_loading() {
            self.find_promises();
        }
        for (arrived, mut event) in ready {
            if let Some(request) = request_of(&mut event) {
                let waited_ms = u32::try_from(now.mono.since(arrived).as_millis()).unwrap_or(u32::MAX);
                request.time_left_ms = request.time_left_ms.saturating_sub(waited_ms);
            }
            self.handle(now, event, out);
        }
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
        match event {
            Event::Request { request, .. } => self.needs_of_request(&request.body),
            Event::TracedRequest(traced) => self.needs_of_request(&traced.request.body),
            Event::Peer { message, .. } => self.needs_of_message(message),
            _ => None,
        }
    }

    fn needs_of_request(&self, body: &RequestBody) -> Option<Needs> {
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
        Some(Needs::Partition(partition))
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

fn request_of(event: &mut Event) -> Option<&mut Request> {
    match event {
        Event::Request { request, .. } => Some(request),
        Event::TracedRequest(traced) => Some(&mut traced.request),
        _ => None,
    }
}
