//! Answers plain reads from this node's copy, after one other replica has confirmed it if the level needs two.
//!
//! The reads of a tick for one link and keyspace are one message. The coordinator's [`DirectReader`] decides which reads may
//! go this way, and takes over each one that is not confirmed in time.
//!
//! Invariants:
//! - both copies are read after the request has arrived, and under the checks of any other read;
//! - all waiting reads become tasks before the coordinator learns of a new topology or of a node that is down.

use std::collections::BTreeMap;

use quorate_coordinator::{Charge, DirectReader, Head, ReadHandle, ReadReply};
use quorate_store::Store;
use quorate_types::intent::Intent;
use quorate_types::{KeyspaceId, Mono, NodeId, Record, RecordKind, Refusal, rarely};
use quorate_wire::{ConfirmReads, PeerMessage, ReadResult, UnconfirmedRead};

use super::Requests;
use crate::context::Context;
use crate::event::LinkId;
use crate::peers::RemoteRead;
use crate::replica::{LocalReplica, READ_AHEAD};
use crate::waiter::{PendingRead, ReadKind};

/// The queue keeps its memory for this many reads between ticks.
const QUEUED_KEPT: usize = 1_024;
/// A batch takes no further key when its keys have this many bytes.
const BATCH_BYTES: usize = 64 << 10;

/// The direct reads that are not answered yet.
#[derive(Debug, Default)]
pub(super) struct DirectReads {
    /// The reads of this tick.
    queued: Vec<Head>,
    /// The batches that wait for their confirmation, by number.
    sent: BTreeMap<u64, Batch>,
    /// The reads of batches that have become tasks, by position.
    late: BTreeMap<u64, Vec<Option<LateRead>>>,
    next_batch: u64,
}

/// The task of a read, and the record that the peer may still confirm.
type LateRead = (ReadHandle, Option<Record>);

#[derive(Debug)]
struct Batch {
    peer: NodeId,
    sent_at: Mono,
    /// When its reads become tasks.
    due: Mono,
    /// For its reads, and the bytes of their keys and values.
    charge: Charge,
    /// Each read with the result of this node.
    reads: Vec<(Head, ReadResult)>,
}

/// A batch of this tick.
struct OpenBatch {
    target: (LinkId, KeyspaceId),
    entries: Vec<u8>,
    batch: Batch,
}

impl DirectReads {
    pub(super) fn is_idle(&self) -> bool {
        self.queued.is_empty()
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.sent.values().map(|batch| batch.due).min()
    }
}

impl OpenBatch {
    fn new(target: (LinkId, KeyspaceId), peer: NodeId, now: Mono, expected: usize) -> OpenBatch {
        let batch = Batch {
            peer,
            sent_at: now,
            due: Mono(u64::MAX),
            charge: Charge::default(),
            reads: Vec::with_capacity(expected),
        };
        OpenBatch { target, entries: Vec::with_capacity(32 * expected), batch }
    }

    fn has_room(&self) -> bool {
        self.batch.reads.len() < ConfirmReads::KEYS_MAX && self.entries.len() < BATCH_BYTES
    }

    #[inline]
    fn add(&mut self, coordinator: &mut DirectReader, store: &Store, read: Head, own: ReadResult) {
        let record = own.record();
        let bytes =
            (read.key.len() + record.and_then(|it| it.value.as_ref()).map_or(0, bytes::Bytes::len)) as u64;
        coordinator.hold(&mut self.batch.charge, bytes);
        let digest = record
            .map_or(0, |record| store.digest_of(read.keyspace, read.token, &read.key, record.view()) as u64);
        ConfirmReads::append(&mut self.entries, &read.key, digest);
        self.batch.due = self.batch.due.min(read.deadline);
        self.batch.reads.push((read, own));
    }
}

/// Whether `read` can end with `record` as it is.
#[inline]
fn is_plain(read: &Head, record: &Record) -> bool {
    let has_intent = record.value.as_deref().is_some_and(Intent::marks);
    record.kind() == RecordKind::Plain && !(has_intent && read.owner.waits_for_intents())
}

impl Requests {
    /// Queues the read of a transaction.
    pub(super) fn begin_access_read(&mut self, read: Head) {
        self.direct.queued.push(read);
    }

    /// Queues a read until the end of the tick, unless only a task can report on it.
    #[expect(clippy::inline_always, reason = "a call would copy the head")]
    #[inline(always)]
    pub(super) fn begin_read(&mut self, cx: &Context, read: Head) {
        if read.want_receipt || cx.report.trace(|| Some(read.origin())).is_some() || rarely!("read.as_task") {
            self.coordinator.start_read(cx.now, cx.peers, read, &mut self.effects);
        } else {
            self.direct.queued.push(read);
        }
    }

    /// Reads this node's copy for the reads of the tick, and answers them or asks for their confirmation.
    pub(crate) fn run_direct_reads(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        if self.direct.queued.is_empty() {
            return;
        }
        let (mut open, mut others): (Vec<OpenBatch>, _) = (Vec::new(), Vec::new());
        let mut coordinator = self.coordinator.direct_reader(cx.now, &*cx.peers, &mut self.effects);
        let (mut reader, mut queued) = (replica.reader(), self.direct.queued.drain(..));
        while queued.len() > 0 {
            let expected = queued.len().min(ConfirmReads::KEYS_MAX);
            if queued.len() > 1 {
                reader.prefetch(
                    queued.as_slice().iter().take(READ_AHEAD).map(|read| (read.keyspace, read.token)),
                );
            }
            for read in queued.by_ref().take(READ_AHEAD) {
                let (keyspace, token) = (read.keyspace, read.token);
                let link_to = |peer| cx.peers.links().link_to(peer, token.partition());
                if let Some(route) = coordinator.route(&read)
                    && let Some(record) = reader.read_cached(cx, keyspace, token, &read.key)
                    && record.as_ref().is_none_or(|record| is_plain(&read, record))
                {
                    let Some(peer) = route.confirmed_by else {
                        coordinator.answer(&read, record, &mut cx.out.answers);
                        continue;
                    };
                    if let Some(link) = link_to(peer) {
                        let found =
                            open.iter().rposition(|it| it.target == (link, keyspace) && it.has_room());
                        let at = found.unwrap_or_else(|| {
                            open.push(OpenBatch::new((link, keyspace), peer, cx.now.mono, expected));
                            open.len() - 1
                        });
                        let own = reader.with_chain(keyspace, token, &read.key, ReadResult::Record(record));
                        open[at].add(&mut coordinator, reader.store(), read, own);
                        continue;
                    }
                }
                others.push(read);
            }
        }
        drop(queued);
        self.direct.queued.shrink_to(QUEUED_KEPT);
        for OpenBatch { batch, .. } in &mut open {
            batch.due =
                batch.sent_at + coordinator.hedge_delay(batch.peer).min(batch.due.since(batch.sent_at));
        }
        for batch in open {
            self.send_batch(cx, batch);
        }
        for read in others {
            self.coordinator.start_read(cx.now, cx.peers, read, &mut self.effects);
        }
    }

    fn send_batch(
        &mut self,
        cx: &mut Context,
        OpenBatch { target: (_, keyspace), entries, batch }: OpenBatch,
    ) {
        // The answer names the reads that differ by their position, in one byte.
        assert!(
            (1..=ConfirmReads::KEYS_MAX).contains(&batch.reads.len()),
            "a batch of direct reads is empty or too long"
        );
        let deadline = batch.reads.iter().fold(batch.due, |latest, (read, _)| latest.max(read.deadline));
        let sent = PendingRead { deadline, kind: ReadKind::Confirm(self.direct.next_batch) };
        let partition = batch.reads[0].0.token.partition();
        let read = RemoteRead::new(batch.peer, partition, sent);
        self.direct.sent.insert(self.direct.next_batch, batch);
        self.direct.next_batch += 1;
        self.ask_replica(cx, read, |id, tag| {
            PeerMessage::ConfirmReads(ConfirmReads::new(id, tag, keyspace, entries))
        });
    }

    /// `from` has confirmed the reads of a batch, except for those listed in ascending order.
    pub(crate) fn on_confirmed(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        number: u64,
        except: Vec<UnconfirmedRead>,
    ) {
        let mut except = except.into_iter().peekable();
        let mut difference =
            |at: u8| except.next_if(|(position, _)| *position == at).map(|(_, result)| result);
        let Some(mut batch) = self.direct.sent.remove(&number) else {
            for (task, at) in self.direct.late.remove(&number).into_iter().flatten().zip(0..) {
                if let (theirs, Some((handle, own))) = (difference(at), task) {
                    self.pass_to_task(cx, from, handle, theirs.unwrap_or(Some(ReadResult::Record(own))));
                }
            }
            return;
        };
        let mut coordinator = self.coordinator.direct_reader(cx.now, &*cx.peers, &mut self.effects);
        coordinator.release(&mut batch.charge);
        coordinator.record_latency(from, batch.sent_at, batch.reads.len());
        let mut others = Vec::new();
        for ((read, own), at) in batch.reads.into_iter().zip(0..) {
            match difference(at) {
                Some(theirs) => others.push((read, own, theirs)),
                None if coordinator.is_slow(&read) => others.push((read, own.clone(), Some(own))),
                None => coordinator.answer(&read, own.into_record(), &mut cx.out.answers),
            }
        }
        for (read, own, theirs) in others {
            if let Some(handle) = self.make_task(cx, read, own, from, batch.sent_at) {
                self.pass_to_task(cx, from, handle, theirs);
            }
        }
    }

    /// A batch will get no answer.
    pub(super) fn on_unconfirmed(&mut self, cx: &mut Context, from: NodeId, number: u64) {
        if let Some(batch) = self.direct.sent.remove(&number) {
            self.make_tasks(cx, number, batch);
        }
        for (handle, _) in self.direct.late.remove(&number).into_iter().flatten().flatten() {
            self.pass_to_task(cx, from, handle, Some(ReadResult::Refused(Refusal::Unreachable)));
        }
    }

    /// Makes tasks of the waiting reads that are due by a time, or of all.
    pub(super) fn make_direct_reads_tasks(&mut self, cx: &Context, due_by: Option<Mono>) {
        if self.direct.sent.is_empty() {
            return;
        }
        let due: Vec<_> =
            self.direct.sent.extract_if(.., |_, batch| due_by.is_none_or(|at| batch.due <= at)).collect();
        for (number, batch) in due {
            self.make_tasks(cx, number, batch);
        }
    }

    fn make_tasks(&mut self, cx: &Context, number: u64, mut batch: Batch) {
        self.coordinator.direct_reader(cx.now, &*cx.peers, &mut self.effects).release(&mut batch.charge);
        let tasks = batch.reads.into_iter().map(|(read, own)| {
            let record = own.record().cloned();
            Some((self.make_task(cx, read, own, batch.peer, batch.sent_at)?, record))
        });
        let tasks = tasks.collect();
        self.direct.late.insert(number, tasks);
    }

    /// Returns the handle for the peer's result, unless the read has started again.
    fn make_task(
        &mut self,
        cx: &Context,
        read: Head,
        own: ReadResult,
        peer: NodeId,
        sent_at: Mono,
    ) -> Option<ReadHandle> {
        let handle = self
            .coordinator
            .direct_reader(cx.now, &*cx.peers, &mut self.effects)
            .continue_as_task(&read, own, peer, sent_at);
        if handle.is_none() {
            self.coordinator.start_read(cx.now, cx.peers, read, &mut self.effects);
        }
        handle
    }

    fn pass_to_task(&mut self, cx: &Context, from: NodeId, handle: ReadHandle, result: Option<ReadResult>) {
        match result {
            Some(result) => self.on_read_reply(cx, ReadReply { from, handle, result }),
            None => self
                .coordinator
                .direct_reader(cx.now, &*cx.peers, &mut self.effects)
                .ask_separately(handle, from),
        }
    }
}
