//! Changes of keys whose only copy is on this node. They take one record of the log and one sync.
//!
//! A promise keeps other writes from coming between the two phases of a round. Here nothing can: the shard reads the key, runs
//! the commands and appends the result in one step. The record and its chain are those that a round would have written, so
//! later rounds, retries and moves see no difference.
//!
//! A change builds on the records of its key that still wait for the log. It follows them in the log, so it is answered only
//! when they are durable too. Source: docs/internals/adr/0023-changes-take-fewer-steps.md.

use bytes::Bytes;
use quorate_membership::ReplicaSets;
use quorate_types::{BucketId, Level, Refusal, Version, crash_point, mutant};
use quorate_wire::{ChainedRecord, Failure, Promise, Proposal};

use super::proposal::Draft;
use super::waiter::Waiter;
use crate::client_change::{ChangeKind, ClientChange, Work};
use crate::context::{Context, Shared};
use crate::head::Head;
use crate::plan::admit_change;
use crate::quorum::Quorum;
use crate::request::ReadHandle;
use crate::slab::{Kind, Slab, Slot};
use crate::tracker::Tracker;

/// Concurrent changes of a larger value wait for a round, which logs the value once for many of them.
pub const BUSY_VALUE_BYTES_MAX: usize = 2 << 10;

/// The state of a key on its only replica.
#[derive(Debug)]
pub struct OnlyCopy {
    /// What the replica would answer to a prepare, including the records that wait for the log.
    pub newest: Promise,
    /// Whether no record of the key waits for the log.
    pub is_applied: bool,
    /// A new version above the record and all promises.
    pub ballot: Version,
}

/// The direct changes that wait for the log.
#[derive(Debug)]
pub(crate) struct DirectChanges {
    waiting: Slab<Waiter>,
    /// Describes the one replica in receipts. It is kept because it is the same for all requests.
    tracker: Option<Tracker>,
}

/// Whether this node is the only replica of `bucket`, and the bucket does not move.
pub(crate) fn has_only_copy(shared: &Shared, bucket: BucketId) -> bool {
    let Some(keyspace) = shared.topology.keyspace(bucket.keyspace) else { return false };
    let (sets, node) = (keyspace.replica_sets(bucket.partition), shared.config.node);
    mutant!(changes::DirectWhileMoving if matches!(sets, ReplicaSets::Joint(&[old], _) if old == node) => return true);
    matches!(sets, ReplicaSets::Settled(&[only]) if only == node)
        && !keyspace.policy().has_siblings()
        && !shared.lost.contains(&node)
}

impl DirectChanges {
    pub(super) fn new() -> DirectChanges {
        DirectChanges { waiting: Slab::new(Kind::DirectChange), tracker: None }
    }

    pub(crate) fn start(
        &mut self,
        context: &mut Context,
        change: ClientChange,
        mut copy: OnlyCopy,
    ) -> Option<(ReadHandle, Proposal)> {
        // Only a round can find out what became of an earlier attempt.
        assert!(change.is_new(), "a change that was sent before skips its round");
        let Head { owner, keyspace, token, deadline, .. } = change.head;
        if let Err(why) = admit_change(context, &change) {
            context.refuse(owner, why);
            return None;
        }
        context.counters().changes_direct += 1;
        let (slot, ballot) = (self.waiting.insert(Waiter::new(context, change)), copy.ballot);
        let waiter = self.waiting.get_mut(slot)?;
        waiter.round_trips = 1;
        let batch = std::slice::from_mut(waiter);
        // A second reference to the value would take an allocation.
        let value = copy.newest.held.record.as_mut().and_then(|record| record.value.take());
        let draft =
            Draft::new(context, &copy.newest, value, batch, Some(ballot), ballot.timestamp.0 ^ token.0);
        let accept = if draft.writes() {
            draft.propose(ballot, None, batch)
        } else if copy.is_applied {
            self.on_reply(context, slot, Ok(()));
            return None;
        } else {
            ChainedRecord::default()
        };
        let value = accept.record.as_ref().and_then(|record| record.value.as_ref());
        waiter.report_if_large(context, value);
        // A step must remain one, because its failure goes to its transaction.
        if matches!(waiter.change.kind, ChangeKind::SentOnce) && waiter.change.step().is_none() {
            // The next request reuses their memory while it is still in the processor's cache.
            waiter.change.work = Work::Nothing;
        }
        context.load().add_bytes(&mut waiter.charge, value.map_or(0, Bytes::len) as u64);
        context.wake(deadline, slot);
        let key = waiter.change.head.key.clone();
        Some((
            slot.into(),
            Proposal { keyspace, key, ballot, accept: Some(accept), next: None, omits_value: false },
        ))
    }

    /// The proposal is durable, or was refused before anything was logged.
    pub(super) fn on_reply(&mut self, context: &mut Context, slot: Slot, result: Result<(), Refusal>) {
        let Some(waiter) = self.waiting.get_mut(slot) else { return };
        if let Err(why) = result {
            waiter.forget_proposal();
            waiter.fail(context, &new_tracker(context), &Failure::Refused(why));
        } else {
            crash_point!("change.decided");
            let tracker = self.tracker.get_or_insert_with(|| new_tracker(context));
            tracker.started = waiter.started;
            tracker.on_answer(context, 0, None);
            waiter.succeed(context, tracker, None);
        }
        self.waiting.end(slot);
    }

    pub(crate) fn prefetch(&self, slot: Slot) {
        self.waiting.prefetch(slot);
    }

    pub(crate) fn on_timer(&mut self, context: &mut Context, slot: Slot) {
        if self.waiting.get_mut(slot).is_some_and(|waiter| waiter.is_overdue(context, slot))
            && let Some(mut waiter) = self.waiting.remove(slot)
        {
            let mut tracker = new_tracker(context);
            tracker.ask(tracker.quorum.replicas.all());
            waiter.fail(
                context,
                &tracker,
                &Failure::Refused(Refusal::NewestUnknown { answered: 0, required: 1 }),
            );
        }
    }
}

fn new_tracker(context: &Context) -> Tracker {
    let quorum = Quorum::new(ReplicaSets::Settled(&[context.shared.config.node]), Level::Linearizable);
    Tracker::new(context, quorum)
}
