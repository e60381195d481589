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

use quorate_coordinator::{ClientRead, Origin, ReadReply, RecordPart, Tag};
use quorate_types::{Level, Now, ReadOutcome, Refusal, SessionId, WriteOutcome};
use quorate_wire::{ExpiryRequest, ReadResult, ResponseBody};

use super::Shard;
use super::requests::PendingWrite;
use crate::effects::Effects;

/// The connection number of internal reads: no driver uses it.
const OURS: u64 = u64::MAX;

impl Shard {
    /// Reads the key of a write, which continues when the read is answered.
    pub(super) fn read_first(&mut self, now: Now, pending: PendingWrite, level: Option<Level>) {
        let write = &pending.write;
        self.counters.reads_first += 1;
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
        self.clients.reading_first.insert(origin.number, pending);
        self.coordinator.start_causal_read(now, &self.peers, read, seen, &mut self.scratch.effects);
    }

    /// The origin of a request that no client gets the answer to.
    pub(super) fn internal_origin(&mut self, tag: Tag) -> Origin {
        self.clients.read_first_number += 1;
        Origin { connection: OURS, session: SessionId::NONE, number: self.clients.read_first_number, tag }
    }

    /// Passes a replica's answer to the coordinator. A write that reads the record of a change becomes one.
    #[inline]
    pub(super) fn pass_read_reply(&mut self, now: Now, reply: ReadReply) {
        let is_of_change = match &reply.result {
            ReadResult::Chained(held) => held.is_of_change(),
            ReadResult::Purged(answer) => answer.0.is_of_change(),
            _ => false,
        };
        if is_of_change
            && let Some(origin) =
                self.coordinator.origin_of(reply.handle.raw()).filter(|origin| Shard::is_read_first(*origin))
            && self.clients.reading_first.get(&origin.number).is_some_and(PendingWrite::keeps_a_part)
            && let Some(pending) = self.clients.reading_first.remove(&origin.number)
        {
            self.write_as_change(now, pending);
        }
        self.coordinator.on_read_reply(now, &self.peers, reply, &mut self.scratch.effects);
    }

    /// Whether `origin` is an internal one.
    pub(super) fn is_read_first(origin: Origin) -> bool {
        origin.connection == OURS
    }

    /// The read before a write is answered: continues the write.
    pub(super) fn on_read_first(&mut self, now: Now, number: u64, body: ResponseBody, out: &mut Effects) {
        let Some(mut pending) = self.clients.reading_first.remove(&number) else { return };
        if pending.is_looked_up {
            return self.on_looked_up(now, pending, body, out);
        }
        if !pending.keeps_a_part() {
            return self.on_context_read(now, pending, body, out);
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
            ResponseBody::Read(outcome) if is_put => return self.respond(origin, failed_put(outcome), out),
            other => return self.respond(origin, other, out),
        }
        if let Err(refusal) = self.try_write(now, pending) {
            self.refuse(origin, refusal, out);
        }
    }

    /// Memory is full, so a put continues only if its key has a value.
    fn on_looked_up(&mut self, now: Now, pending: PendingWrite, body: ResponseBody, out: &mut Effects) {
        let origin = pending.write.origin;
        let has_value = match body {
            ResponseBody::Siblings(found) => !found.values.is_empty(),
            ResponseBody::Read(ReadOutcome::Found { .. }) => true,
            ResponseBody::Read(ReadOutcome::Deleted { .. } | ReadOutcome::NotFound { .. }) => false,
            ResponseBody::Read(outcome) => return self.respond(origin, failed_put(outcome), out),
            other => return self.respond(origin, other, out),
        };
        self.counters.limit_memory += u64::from(!has_value);
        let started = if has_value { self.try_write(now, pending) } else { Err(Refusal::memory_full()) };
        if let Err(refusal) = started {
            self.refuse(origin, refusal, out);
        }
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
