//! Writes that read first: changing the expiry keeps the value, and a put with `Keep` keeps the expiry. The part that
//! is kept retains its version, so that a concurrent write to it is not lost.
//!
//! ```text
//! admitted ─► read at the read level ─┬─ found ─► stamped above what was seen ─► written
//!                                     ├─ nothing there ─► a put is written plainly; an expire is answered `Read`
//!                                     └─ not readable ─► answered; nothing was sent
//! ```
//!
//! A put also reads first if it needs a replica whose memory is full, and this node has no copy that shows whether the key is new.
//!
//! Invariants:
//! - the timestamp is issued after the read and is larger than everything read: the write wins even over a version
//!   from a fast clock;
//! - nothing is written unless the read succeeded, and each request gets exactly one answer.

use std::collections::BTreeMap;

use quorate_coordinator::{Head, Origin, Owner, ReadEnd, ReadReply, RecordPart, SlowRequest};
use quorate_types::{KeyspaceId, Level, Limit, ReadOutcome, Receipt, Record, Refusal, Trace, mutant};
use quorate_wire::{ExpiryRequest, FailedIn, Failure, ReadResult, Response, ResponseBody};

use super::causal::deleted_by;
use super::{PendingWrite, Requests};
use crate::context::Context;
use crate::replica::LocalReplica;
use crate::report::Report;
use crate::slow::WaitedFor;

/// The writes that wait for their read.
#[derive(Debug, Default)]
pub(super) struct ReadingFirst {
    /// By the number in their [`Owner::Write`].
    writes: BTreeMap<u64, PendingWrite>,
    last_number: u64,
}

impl ReadingFirst {
    pub(super) fn has_writes_in(&self, keyspace: KeyspaceId) -> bool {
        self.writes.values().any(|pending| pending.write.head.keyspace == keyspace)
    }

    /// The client that waits for the request of `owner`, by itself or through its write.
    pub(super) fn client_of(&self, owner: Owner) -> Option<Origin> {
        match owner {
            Owner::Client(origin) => Some(origin),
            Owner::Write { number, .. } => self.writes.get(&number).map(PendingWrite::origin),
            _ => None,
        }
    }

    /// The coordinator is about to answer a slow request, or the read that precedes a write.
    #[cold]
    pub(super) fn record_slow(&self, cx: &mut Context, slow: SlowRequest) {
        let SlowRequest { owner, keyspace, target, sent_after, replies } = slow;
        let Some(origin) = self.client_of(owner) else { return };
        let what = if owner == Owner::Client(origin) {
            WaitedFor::Replicas(replies)
        } else {
            WaitedFor::ReadFirst(replies)
        };
        let (from, to) = (sent_after, origin.tag.elapsed(cx.now.mono));
        cx.report.slow_answer(origin, keyspace, target).waited(what, from, to);
    }
}

impl Requests {
    /// Reads the key of a write, which continues when the read is answered.
    pub(super) fn read_first(&mut self, cx: &mut Context, pending: PendingWrite, level: Option<Level>) {
        cx.counters.reads_first += 1;
        self.reading_first.last_number += 1;
        let number = self.reading_first.last_number;
        let owner = Owner::Write { number, tag: pending.origin().tag };
        let read = Head { owner, level, ..pending.write.head.clone() };
        let seen = pending.causal.as_ref().map(|causal| Box::new(causal.context.clone()));
        self.reading_first.writes.insert(number, pending);
        self.coordinator.start_causal_read(cx.now, cx.peers, read, seen, &mut self.effects);
    }

    /// Passes a replica's answer to the coordinator. A write that reads the record of a change becomes one.
    #[inline]
    pub(crate) fn on_read_reply(&mut self, cx: &Context, reply: ReadReply) {
        let is_of_change = match &reply.result {
            ReadResult::Chained(held) => held.is_of_change(),
            ReadResult::Purged(answer) => answer.0.is_of_change(),
            _ => false,
        };
        if is_of_change
            && let Some(Owner::Write { number, .. }) = self.coordinator.owner_of(reply.handle.raw())
            && self.reading_first.writes.get(&number).is_some_and(PendingWrite::keeps_a_part)
            && let Some(pending) = self.reading_first.writes.remove(&number)
        {
            self.write_as_change(cx, pending);
        }
        self.coordinator.on_read_reply(cx.now, cx.peers, reply, &mut self.effects);
    }

    /// The read before a write is answered: continues the write.
    pub(super) fn after_read(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        number: u64,
        end: ReadEnd,
        receipt: Option<Box<Receipt>>,
    ) {
        // A write that has become a change does not wait for its read.
        let Some(mut pending) = self.reading_first.writes.remove(&number) else { return };
        let (origin, keeps_a_part) = (pending.origin(), pending.keeps_a_part());
        let is_expire = keeps_a_part && pending.expiry != ExpiryRequest::Keep;
        let (record, siblings) = match end {
            ReadEnd::Outcome(ReadOutcome::Found { record }) => (Some(record), None),
            ReadEnd::Siblings(found) if !keeps_a_part => (None, Some(*found)),
            ReadEnd::Outcome(_) if !is_expire => (None, None),
            ReadEnd::Failed(FailedIn::Read, failure) if !is_expire => {
                return self.sessions.respond(cx, origin, failed_put(failure));
            }
            other => {
                return self.sessions.send(
                    cx,
                    origin,
                    Response { number: origin.number, body: other.into(), receipt },
                );
            }
        };
        let started = if pending.is_looked_up {
            // Memory is full, so a put continues only if its key has a value.
            let has_value = record.is_some() || siblings.is_some_and(|found| !found.values.is_empty());
            cx.counters.hits.add_many(Limit::MemoryBytes, u64::from(!has_value));
            if has_value { self.try_write(cx, replica, pending) } else { Err(Refusal::MemoryFull) }
        } else if keeps_a_part {
            pending.above = pending.seen().max(record.as_ref().map(Record::newest));
            let mut is_cache = cx.topology.is_cache(pending.write.head.keyspace);
            mutant!(cache::KeptExpiryNotWritten => is_cache = false);
            match record {
                Some(record) if is_expire => {
                    pending.write.part = RecordPart::Expiry { of: record.version };
                    pending.write.value = record.value;
                }
                // An eviction could take the older expiry and leave the value, so a cache writes both again.
                Some(record) if is_cache => {
                    pending.expiry = record.expiry.at_ms.map_or(ExpiryRequest::Never, ExpiryRequest::AtMs);
                }
                Some(record) => pending.write.part = RecordPart::Value { expiry: record.expiry },
                None => pending.expiry = ExpiryRequest::KeyspaceDefault,
            }
            self.try_write(cx, replica, pending)
        } else {
            if let Some(found) = siblings.filter(|_| pending.deletes_all()) {
                pending.causal.get_or_insert_default().context = deleted_by(pending.version, found);
            }
            self.write_after_context(cx, replica, pending)
        };
        if let Err(refusal) = started {
            self.sessions.refuse(cx, origin, refusal);
        }
    }

    /// The trace of the request that `handle` (its raw number) belongs to, until that is answered.
    #[inline]
    pub(super) fn trace_of(&self, report: &Report, handle: u64) -> Option<Trace> {
        report.trace(|| self.reading_first.client_of(self.coordinator.owner_of(handle)?))
    }
}

/// The answer to a put whose read failed.
fn failed_put(failure: Failure) -> ResponseBody {
    match failure {
        Failure::TimedOut { .. } => ResponseBody::refused(Refusal::DeadlinePassed),
        Failure::Refused(_) | Failure::Unavailable { .. } => ResponseBody::Failed(FailedIn::Write, failure),
    }
}
