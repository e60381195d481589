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

use quorate_coordinator::{ClientRead, Origin, ReadReply, RecordPart, SlowRequest, Tag};
use quorate_types::{Level, ReadOutcome, Refusal, SessionId, Trace, WriteOutcome};
use quorate_wire::{ExpiryRequest, ReadResult, ResponseBody};

use super::{PendingWrite, Requests};
use crate::context::Context;
use crate::replica::LocalReplica;
use crate::report::Report;
use crate::slow::WaitedFor;

/// The connection number of internal reads: no driver uses it.
const INTERNAL_CONNECTION: u64 = u64::MAX;

impl Requests {
    /// Reads the key of a write, which continues when the read is answered.
    pub(super) fn read_first(&mut self, cx: &mut Context, pending: PendingWrite, level: Option<Level>) {
        let write = &pending.write;
        cx.counters.reads_first += 1;
        let origin = self.internal_origin(write.origin.tag);
        let read = ClientRead {
            origin,
            keyspace: write.keyspace,
            key: write.key.clone(),
            token: write.token,
            level,
            deadline: write.deadline,
            want_receipt: false,
        };
        let seen = pending.causal.as_ref().map(|causal| Box::new(causal.context.clone()));
        self.reading_first.insert(origin.number, pending);
        self.coordinator.start_causal_read(cx.now, cx.peers, read, seen, &mut self.effects);
    }

    /// The origin of a request that no client gets the answer to.
    pub(super) fn internal_origin(&mut self, tag: Tag) -> Origin {
        self.last_internal_number += 1;
        Origin {
            connection: INTERNAL_CONNECTION,
            session: SessionId::NONE,
            number: self.last_internal_number,
            tag,
        }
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
            && let Some(origin) =
                self.coordinator.origin_of(reply.handle.raw()).filter(|origin| is_internal(*origin))
            && self.reading_first.get(&origin.number).is_some_and(PendingWrite::keeps_a_part)
            && let Some(pending) = self.reading_first.remove(&origin.number)
        {
            self.write_as_change(cx, pending);
        }
        self.coordinator.on_read_reply(cx.now, cx.peers, reply, &mut self.effects);
    }

    /// The read before a write is answered: continues the write.
    pub(super) fn on_read_first(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        number: u64,
        body: ResponseBody,
    ) {
        let Some(mut pending) = self.reading_first.remove(&number) else { return };
        if pending.is_looked_up {
            return self.on_looked_up(cx, replica, pending, body);
        }
        if !pending.keeps_a_part() {
            return self.on_context_read(cx, replica, pending, body);
        }
        pending.above = pending.seen();
        let (origin, is_put) = (pending.write.origin, pending.expiry == ExpiryRequest::Keep);
        match body {
            ResponseBody::Read(ReadOutcome::Found { record }) => {
                pending.above = pending.above.max(Some(record.newest()));
                if is_put {
                    pending.write.part = RecordPart::Value { expiry: record.expiry };
                } else {
                    pending.write.part = RecordPart::Expiry { of: record.version };
                    pending.write.value = record.value;
                }
            }
            ResponseBody::Read(ReadOutcome::Deleted { .. } | ReadOutcome::NotFound { .. }) if is_put => {}
            ResponseBody::Read(outcome) if is_put => return self.respond(cx, origin, failed_put(outcome)),
            other => return self.respond(cx, origin, other),
        }
        if let Err(refusal) = self.try_write(cx, replica, pending) {
            self.refuse(cx, origin, refusal);
        }
    }

    /// Memory is full, so a put continues only if its key has a value.
    fn on_looked_up(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        pending: PendingWrite,
        body: ResponseBody,
    ) {
        let origin = pending.write.origin;
        let has_value = match body {
            ResponseBody::Siblings(found) => !found.values.is_empty(),
            ResponseBody::Read(ReadOutcome::Found { .. }) => true,
            ResponseBody::Read(ReadOutcome::Deleted { .. } | ReadOutcome::NotFound { .. }) => false,
            ResponseBody::Read(outcome) => return self.respond(cx, origin, failed_put(outcome)),
            other => return self.respond(cx, origin, other),
        };
        cx.counters.limit_memory += u64::from(!has_value);
        let started =
            if has_value { self.try_write(cx, replica, pending) } else { Err(Refusal::memory_full()) };
        if let Err(refusal) = started {
            self.refuse(cx, origin, refusal);
        }
    }

    /// The coordinator is about to answer a slow request, or the read that precedes a write.
    #[cold]
    pub(super) fn record_slow(&self, cx: &mut Context, slow: SlowRequest) {
        let SlowRequest { origin, keyspace, target, sent_after, replies } = slow;
        let (origin, what) = if is_internal(origin) {
            let Some(pending) = self.reading_first.get(&origin.number) else { return };
            (pending.write.origin, WaitedFor::ReadFirst(replies))
        } else {
            (origin, WaitedFor::Replicas(replies))
        };
        let (from, to) = (sent_after, origin.tag.elapsed(cx.now.mono));
        cx.report.slow_answer(origin, keyspace, target).waited(what, from, to);
    }

    /// The trace of the request that `handle` (its raw number) belongs to, until that is answered.
    #[inline]
    pub(super) fn trace_of(&self, report: &Report, handle: u64) -> Option<Trace> {
        report.trace(|| match self.coordinator.origin_of(handle)? {
            origin if is_internal(origin) => Some(self.reading_first.get(&origin.number)?.write.origin),
            origin => Some(origin),
        })
    }
}

/// The answer to a put whose read failed.
pub(super) fn failed_put(outcome: ReadOutcome) -> ResponseBody {
    match outcome {
        ReadOutcome::Unavailable { required, alive } => {
            ResponseBody::Write(WriteOutcome::Unavailable { required, alive })
        }
        ReadOutcome::Rejected { reason } => ResponseBody::Write(WriteOutcome::Rejected { reason }),
        _ => ResponseBody::Refused(Refusal::DeadlinePassed),
    }
}

/// Whether `origin` is that of a request which the shard has made itself.
pub(super) fn is_internal(origin: Origin) -> bool {
    origin.connection == INTERNAL_CONNECTION
}
