//! Slow requests that are not answered yet, and what they waited for.
//!
//! Kept outside the request path: a request that is not slow costs one comparison when it arrives and one lookup in
//! an empty map when it is answered. Nothing is stored, copied or allocated for it.
//!
//! Invariants:
//! - [`CoordinatorConfig::is_slow`](quorate_coordinator::CoordinatorConfig::is_slow) alone decides what is slow, by
//!   the time since the request reached its node;
//! - every slow answer has one [`SlowAnswer`], and no other answer has one. The coordinator reports a slow request
//!   when it answers it; a request that the shard answers itself is recorded here first, in the same event;
//! - an entry lives as long as its request is in flight, so the limits on those bound this map as well.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_coordinator::{Origin, RequestTarget, SlowRequest, Tag, UnstampedWrite};
use quorate_types::{KeyspaceId, Now, SessionId};
use quorate_wire::RequestBody;

use super::Shard;
use crate::effects::Effects;
use crate::slow::{SlowAnswer, WaitedFor};

/// Slow requests in flight.
#[derive(Debug, Default)]
pub(super) struct SlowRequests {
    requests: BTreeMap<Key, SlowAnswer>,
}

/// Identifies a request. Within a session its connection may change until it is answered.
type Key = (SessionId, Option<u64>, u64, Tag);

fn key(origin: &Origin) -> Key {
    let connection = (origin.session == SessionId::NONE).then_some(origin.connection);
    (origin.session, connection, origin.number, origin.tag)
}

impl SlowRequests {
    pub(super) fn of(
        &mut self,
        origin: Origin,
        keyspace: KeyspaceId,
        target: RequestTarget,
    ) -> &mut SlowAnswer {
        let new = || SlowAnswer { origin, keyspace, target, waits: Vec::new() };
        self.requests.entry(key(&origin)).or_insert_with(new)
    }

    /// The request of `origin` is answered: reports it if it was slow.
    #[inline]
    pub(super) fn answered(&mut self, origin: Origin, out: &mut Effects) {
        // Duplicates of a read that arrived together have one entry if they are planned again together.
        let of_duplicate = || out.slow.iter().rfind(|slow| slow.origin == origin).cloned();
        if let Some(slow) = self.forget(&origin).or_else(of_duplicate) {
            out.slow.push(SlowAnswer { origin, ..slow });
        }
    }

    /// The request of `origin` is no longer in flight.
    #[inline]
    pub(super) fn forget(&mut self, origin: &Origin) -> Option<SlowAnswer> {
        if self.requests.is_empty() { None } else { self.requests.remove(&key(origin)) }
    }
}

impl Shard {
    /// Records the request of `origin` if it is already slow when the shard starts it.
    #[inline]
    pub(super) fn record_if_slow(&mut self, now: Now, origin: Origin, body: &RequestBody) {
        if self.coordinator.config().is_slow(now.mono, origin.tag)
            && let Some((keyspace, target)) = target(body)
        {
            let (from, to) = (Duration::ZERO, origin.tag.elapsed(now.mono));
            self.slow_requests.of(origin, keyspace, target).waited(WaitedFor::Shard, from, to);
        }
    }

    /// The same for a write that waited for a clock ceiling from `since`.
    pub(super) fn record_if_parked_slow(&mut self, now: Now, write: &UnstampedWrite, since: Now) {
        self.record_if_ceiling_slow(
            now,
            write.origin,
            write.keyspace,
            || RequestTarget::Key(write.key.clone()),
            since,
        );
    }

    /// The same for a write that waited for its dot.
    pub(super) fn record_if_dot_slow(&mut self, now: Now, write: &UnstampedWrite) {
        let UnstampedWrite { origin, keyspace, .. } = *write;
        if self.coordinator.config().is_slow(now.mono, origin.tag) {
            let slow = self.slow_requests.of(origin, keyspace, RequestTarget::Key(write.key.clone()));
            slow.waited(WaitedFor::Earlier, Duration::ZERO, origin.tag.elapsed(now.mono));
        }
    }

    /// The same for any request that waited for a clock ceiling.
    pub(super) fn record_if_ceiling_slow(
        &mut self,
        now: Now,
        origin: Origin,
        keyspace: KeyspaceId,
        target: impl FnOnce() -> RequestTarget,
        since: Now,
    ) {
        if self.coordinator.config().is_slow(now.mono, origin.tag) {
            let (from, to) = (origin.tag.elapsed(since.mono), origin.tag.elapsed(now.mono));
            let slow = self.slow_requests.of(origin, keyspace, target());
            slow.waited(WaitedFor::ClockCeiling, from, to);
        }
    }

    /// The coordinator is about to answer a slow request, or the read that precedes a write.
    #[cold]
    pub(super) fn record_slow(&mut self, now: Now, slow: SlowRequest) {
        let SlowRequest { origin, keyspace, target, sent_after, replies } = slow;
        let (origin, what) = if Shard::is_read_first(origin) {
            let Some(pending) = self.clients.reading_first.get(&origin.number) else { return };
            (pending.write.origin, WaitedFor::ReadFirst(replies))
        } else {
            (origin, WaitedFor::Replicas(replies))
        };
        let (from, to) = (sent_after, origin.tag.elapsed(now.mono));
        self.slow_requests.of(origin, keyspace, target).waited(what, from, to);
    }
}

/// The keyspace and target of a request; `None`: it is never reported as slow.
fn target(body: &RequestBody) -> Option<(KeyspaceId, RequestTarget)> {
    match body {
        RequestBody::Get { keyspace, key, .. }
        | RequestBody::Put { keyspace, key, .. }
        | RequestBody::Delete { keyspace, key, .. }
        | RequestBody::Change { keyspace, key, .. }
        | RequestBody::CausalGet { keyspace, key, .. }
        | RequestBody::CausalWrite { keyspace, key, .. }
        | RequestBody::Expire { keyspace, key, .. }
        | RequestBody::Explain { keyspace, key } => Some((*keyspace, RequestTarget::Key(key.clone()))),
        RequestBody::Page { keyspace, partition, start, .. } => {
            Some((*keyspace, RequestTarget::Page { partition: *partition, start: start.clone() }))
        }
        RequestBody::Truncate { keyspace, .. } => Some((*keyspace, RequestTarget::Truncation)),
        RequestBody::Outline { .. }
        | RequestBody::Repair { .. }
        | RequestBody::Admin(_)
        | RequestBody::Status
        | RequestBody::Ring => None,
    }
}
