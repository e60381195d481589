//! The pulls of this shard: waiting, active, and their rate.
//!
//! Invariants:
//! - a bucket is pulled from one replica at a time, so that the second one is only asked for what the first one lacked;
//! - no request exceeds the budget; answers may overdraw it once.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_types::{AsOf, BucketId, Mono, NodeId, Record};
use quorate_wire::{Outlined, PageResult, ReadResult};

use crate::budget::Budget;
use crate::effect::{Answer, Applied, Effect, PullScope, Pulled, Request, Source};
use crate::pull::Pull;
use crate::replica::Replica;

/// The largest number of pulls that run at the same time.
const ACTIVE_MAX: usize = 16;
/// The same while clients come first. Each pull waits for its answers, so they slow down as the nodes get busier.
const ACTIVE_YIELDING_MAX: usize = 2;
/// Approximate size of an entry besides its key and value.
const ENTRY_BYTES: usize = 32;

/// A request of a pull, with its key if it has one.
pub(crate) type PullRequest = ((NodeId, Source), u64, Option<Bytes>, Request);

#[derive(Debug)]
pub(crate) struct Pulls {
    waiting: BTreeMap<(BucketId, NodeId), PullScope>,
    active: BTreeMap<u64, Pull>,
    next: u64,
    budget: Budget,
    /// Whether the budget delays a request.
    is_overdrawn: bool,
    pub(crate) records: u64,
    pub(crate) bytes: u64,
}

impl Pulls {
    pub(crate) fn new(budget: Budget) -> Pulls {
        Pulls {
            waiting: BTreeMap::new(),
            active: BTreeMap::new(),
            next: 0,
            budget,
            is_overdrawn: false,
            records: 0,
            bytes: 0,
        }
    }

    /// Queues a pull of a bucket from a replica.
    pub(crate) fn want(&mut self, bucket: BucketId, from: NodeId, scope: PullScope) {
        let wanted = self.waiting.entry((bucket, from)).or_insert(scope);
        *wanted = scope.max(*wanted);
    }

    /// Cancels all pulls of a bucket: later answers are not applied.
    pub(crate) fn cancel(&mut self, bucket: BucketId) {
        self.waiting.extract_if((bucket, NodeId(0))..=(bucket, NodeId(u32::MAX)), |_, _| true).for_each(drop);
        self.active.retain(|_, pull| pull.bucket != bucket);
    }

    /// Waiting and active pulls.
    pub(crate) fn len(&self) -> usize {
        self.waiting.len() + self.active.len()
    }

    /// When [`Pulls::next_request`] may return more if nothing else happens.
    pub(crate) fn next_timer(&self) -> Option<Mono> {
        self.is_overdrawn.then(|| self.budget.next())
    }

    /// Starts waiting pulls. `as_of` returns which records of a bucket are compared.
    pub(crate) fn begin(&mut self, replica: &dyn Replica, as_of: impl Fn(BucketId, PullScope) -> AsOf) {
        while self.active.len() < if replica.should_yield() { ACTIVE_YIELDING_MAX } else { ACTIVE_MAX } {
            let is_free = |bucket: BucketId| self.active.values().all(|pull| pull.bucket != bucket);
            let free = self.waiting.keys().find(|(bucket, _)| is_free(*bucket)).copied();
            let Some((bucket, from)) = free else { return };
            let scope = self.waiting.remove(&(bucket, from)).unwrap_or(PullScope::Settled);
            self.next += 1;
            self.active.insert(self.next, Pull::new(replica, bucket, from, scope, as_of(bucket, scope)));
        }
    }

    /// The next request that the budget allows.
    pub(crate) fn next_request(&mut self, now: Mono) -> Option<PullRequest> {
        self.is_overdrawn = now < self.budget.next() && !self.active.is_empty();
        if self.is_overdrawn {
            return None;
        }
        self.active.iter_mut().find_map(|(&id, pull)| {
            let (request, key) = pull.next_request()?;
            let source =
                if let PullScope::Everything(source) = pull.scope { source } else { Source::Complete };
            Some(((pull.from, source), id, key, request))
        })
    }

    /// An answer arrived. Returns the records to apply, with their bucket.
    pub(crate) fn on_answer(
        &mut self,
        now: Mono,
        replica: &dyn Replica,
        pull: u64,
        key: Option<Bytes>,
        answer: Answer,
    ) -> Option<(BucketId, Vec<(Bytes, Record)>)> {
        let bytes = bytes_of(&answer);
        self.budget.spend(now, bytes);
        self.bytes += bytes as u64;
        let pull = self.active.get_mut(&pull)?;
        Some((pull.bucket, pull.on_answer(replica, key, answer)))
    }

    pub(crate) fn on_unanswered(&mut self, pull: u64) {
        if let Some(pull) = self.active.get_mut(&pull) {
            pull.on_unanswered();
        }
    }

    pub(crate) fn on_applied(&mut self, pull: u64, applied: Applied) {
        self.records += u64::from(applied == Applied::Changed);
        if let Some(pull) = self.active.get_mut(&pull) {
            pull.on_applied(applied);
        }
    }

    /// Pulls that ended since the last call.
    pub(crate) fn take_ended(&mut self, out: &mut Vec<Effect>) {
        self.active.retain(|_, pull| {
            let Some(is_complete) = pull.ended() else { return true };
            let Pull { bucket, from, scope, records, sealed, purged, votes_purged, is_source_behind, .. } =
                *pull;
            let pulled = Pulled {
                bucket,
                from,
                scope,
                records,
                sealed,
                purged,
                votes_purged,
                is_complete,
                is_source_behind,
            };
            out.push(Effect::Pulled(pulled));
            false
        });
    }
}

fn bytes_of(answer: &Answer) -> usize {
    let record =
        |key: usize, record: &Record| ENTRY_BYTES + key + record.value.as_ref().map_or(0, Bytes::len);
    match answer {
        Answer::Outlined(Outlined::Ranges { digests, .. } | Outlined::RangesWithVotes { digests, .. }) => {
            16 * digests.len()
        }
        Answer::Outlined(Outlined::Keys { entries, .. }) => {
            entries.iter().map(|listed| 18 + listed.key.len()).sum()
        }
        Answer::Read(ReadResult::Record(Some(held))) => record(0, held),
        Answer::Page(PageResult::Page { entries, .. } | PageResult::WithChanges { entries, .. }) => {
            entries.iter().map(|(key, held)| record(key.len(), held)).sum()
        }
        _ => ENTRY_BYTES,
    }
}
