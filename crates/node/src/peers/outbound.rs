//! The sending side of a link: requests to one shard of one peer that are not answered yet.
//!
//! Invariants:
//! - batches are numbered from 1 within the link's epoch, without gaps; each is sent once;
//! - every write accepted by [`Outbound::push`] gets exactly one result: acknowledged, refused, or lost (the link
//!   ended, or for too long it answered neither this write nor anything [before it](super::progress));
//! - an acknowledgement of another epoch, or of a batch that was never sent or already has its result, is ignored;
//! - outstanding requests are limited in bytes and in batches: above that the peer counts as overloaded.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_coordinator::WriteResult;
use quorate_types::{KeyedRecord, Mono, NodeId, Refusal, Trace, mutant, prefetch_after, rarely};
use quorate_wire::{
    Acks, BatchRange, LinkEpoch, PartialBatch, PeerMessage, Purpose, ReplicaWrite, Traced, WriteBatch,
};

use super::inbound;
use super::progress::Progress;
use super::protocol::Protocol;
use crate::config::ShardLimits;
use crate::event::{LinkId, LinkPeer};
use crate::waiter::{PendingRead, ReadKind};

/// A batch is closed when its keys and values reach this many bytes: far below the frame limit.
const BATCH_BYTES: usize = 2 << 20;
/// The same for forwards. A peer answers only whole batches, so one that takes seconds on a slow link makes it look silent.
const FORWARD_BATCH_BYTES: usize = 64 << 10;
/// A batch is closed when it has this many writes.
const BATCH_WRITES: usize = 8_192;
/// An acknowledgement may come this much later than its writes' deadlines.
const SLACK: Duration = Duration::from_millis(500);
/// Forwards that fill a packet of this size don't wait for more.
const PACKET_BYTES: usize = 1_400;
/// Approximate size of a write on the wire and in memory besides its key and value.
const WRITE_OVERHEAD_BYTES: usize = 64;

/// The result of a write, with who waits for it.
pub(crate) type Settled<W> = (W, WriteResult);

#[derive(Debug)]
struct Batch<W> {
    waiters: Vec<W>,
    bytes: usize,
    opened: Mono,
    expires: Mono,
}

type Traces = Vec<(u32, Trace)>;

/// An outbound link; `W` identifies who waits for a write.
#[derive(Debug)]
pub(crate) struct Outbound<W> {
    pub(crate) peer: LinkPeer,
    /// With how many more pongs the marks of truncations are sent again.
    pub(crate) mark_repeats: u8,
    epoch: LinkEpoch,
    pub(crate) protocol: Protocol,
    /// The topology tag of requests.
    tag: u64,
    open: WriteBatch,
    /// Traces of the writes in `open`, by index.
    open_traces: Traces,
    open_waiters: Vec<W>,
    open_bytes: usize,
    /// When the first write of `open` was pushed.
    opened: Mono,
    open_wait_ms: u32,
    closed: Vec<(WriteBatch, Traces)>,
    /// Batches from `first` on; `None`: it has its result.
    sent: VecDeque<Option<Batch<W>>>,
    first: u64,
    /// Batches in `sent` without a result.
    batches: usize,
    bytes: usize,
    writes: u64,
    /// Each with the time at which it was sent.
    reads: BTreeMap<u64, (PendingRead, Mono)>,
    /// The id of the next read. Ids are never reused, so a duplicate answer finds nothing.
    next_read: u64,
    progress: Progress,
    /// The highest batch number and read id that were given up.
    expired_batch: u64,
    expired_read: u64,
}

impl<W: Copy> Outbound<W> {
    pub(crate) fn new(peer: LinkPeer, epoch: LinkEpoch, protocol: Protocol, tag: u64) -> Outbound<W> {
        Outbound {
            peer,
            epoch,
            protocol,
            tag,
            open: empty_batch(epoch, tag),
            mark_repeats: 0,
            open_traces: Vec::new(),
            open_waiters: Vec::new(),
            open_bytes: 0,
            opened: Mono(0),
            open_wait_ms: 0,
            closed: Vec::new(),
            sent: VecDeque::new(),
            first: 1,
            batches: 0,
            bytes: 0,
            writes: 0,
            reads: BTreeMap::new(),
            next_read: 1,
            progress: Progress::default(),
            expired_batch: 0,
            expired_read: 0,
        }
    }

    /// Whether a write with `bytes` of key and value may be pushed. One always may if nothing is outstanding.
    pub(crate) fn has_room(&self, bytes: usize, limits: &ShardLimits) -> bool {
        let outstanding = self.bytes + self.open_bytes;
        let batches_max = limits.link_outstanding_batches_max.min(inbound::WINDOW / 2);
        outstanding == 0
            || (outstanding + bytes <= limits.link_outstanding_bytes_max && self.batches < batches_max)
    }

    /// The topology tag of reads.
    pub(crate) fn tag(&self) -> u64 {
        self.tag
    }

    /// Later requests carry `tag`; the writes pushed so far keep theirs.
    pub(crate) fn set_tag(&mut self, now: Mono, tag: u64) {
        self.close(now);
        (self.tag, self.open.ring_hash) = (tag, tag);
    }

    /// Adds a write to this tick's batch, with its trace if the peer accepts traces.
    #[inline]
    pub(crate) fn push(&mut self, now: Mono, write: ReplicaWrite, waiter: W, trace: Option<&Trace>) {
        let bytes = sent_bytes(&write);
        let mut bytes_max = if write.purpose == Purpose::Forward { FORWARD_BATCH_BYTES } else { BATCH_BYTES };
        mutant!(load::LargeForwardBatches => bytes_max = BATCH_BYTES);
        if self.open_bytes + bytes > bytes_max || self.open.writes.len() >= BATCH_WRITES {
            self.close(now);
        }
        self.open_bytes += bytes;
        self.open_wait_ms = self.open_wait_ms.max(write.time_left_ms);
        if let Some(trace) = trace {
            self.open_traces.push((self.open.writes.len() as u32, *trace));
        }
        if self.open.writes.is_empty() {
            self.opened = now;
            self.open.writes.reserve(self.open_waiters.capacity());
        }
        prefetch_after(self.open.writes.push_mut(write));
        prefetch_after(self.open_waiters.push_mut(waiter));
        if rarely!("link.batch_of_one") {
            self.close(now);
        }
    }

    /// If all that is unsent are a few forwards behind an unanswered batch: since when they wait.
    #[inline]
    pub(crate) fn waiting_forwards(&self) -> Option<Mono> {
        let may_wait = (1..PACKET_BYTES).contains(&self.open_bytes)
            && self.open.writes.iter().all(|write| write.purpose == Purpose::Forward)
            && self.closed.is_empty();
        (may_wait && self.batches > 0).then_some(self.opened)
    }

    /// Moves this tick's batches to `sends`.
    pub(crate) fn flush(&mut self, now: Mono, link: LinkId, sends: &mut Vec<(LinkId, PeerMessage)>) {
        self.close(now);
        for (batch, traces) in self.closed.drain(..) {
            sends.push((link, Traced::message(traces, PeerMessage::Writes(batch))));
        }
    }

    fn close(&mut self, now: Mono) {
        if self.open.writes.is_empty() {
            return;
        }
        let mut batch = std::mem::replace(&mut self.open, empty_batch(self.epoch, self.tag));
        batch.batch = self.first + self.sent.len() as u64;
        let bytes = std::mem::take(&mut self.open_bytes);
        let expires = now + Duration::from_millis(std::mem::take(&mut self.open_wait_ms).into()) + SLACK;
        let waiters = std::mem::replace(
            &mut self.open_waiters,
            Vec::with_capacity(batch.writes.len().next_power_of_two()),
        );
        // A refusal names a write by its position in the batch.
        assert!(waiters.len() == batch.writes.len(), "a write of a batch has no waiter");
        self.bytes += bytes;
        self.writes += waiters.len() as u64;
        self.batches += 1;
        self.sent.push_back(Some(Batch { waiters, bytes, opened: self.opened, expires }));
        self.closed.push((batch, std::mem::take(&mut self.open_traces)));
    }

    /// Acknowledgements and refusals from the peer.
    pub(crate) fn on_acks(&mut self, now: Mono, acks: Acks, settled: &mut Vec<Settled<W>>) {
        if acks.epoch != self.epoch {
            return;
        }
        let numbers =
            acks.ranges.iter().map(|range| range.first).chain(acks.partial.iter().map(|it| it.batch));
        if let Some(sent) = numbers.filter_map(|batch| self.sent_at(batch)).min() {
            self.progress.on_answer(now, sent);
        }
        for range in acks.ranges {
            self.on_range(range, settled);
        }
        for partial in acks.partial {
            self.on_partial(partial, settled);
        }
        self.forget_settled();
    }

    /// When a batch that may still be answered was sent. One that was given up still holds up all that wait now.
    fn sent_at(&self, batch: u64) -> Option<Mono> {
        let waiting = || self.sent.get(usize::try_from(batch.checked_sub(self.first)?).ok()?)?.as_ref();
        mutant!(load::LateAnswersIgnored => return waiting().map(|batch| batch.opened));
        waiting().map(|batch| batch.opened).or((batch <= self.expired_batch).then_some(Mono(0)))
    }

    fn on_range(&mut self, range: BatchRange, settled: &mut Vec<Settled<W>>) {
        let end = self.first + self.sent.len() as u64;
        // Limited to what was sent: the range itself may span all of u64.
        for batch in range.first.max(self.first)..range.last.saturating_add(1).min(end) {
            mutant!(DuplicateAckCounts => { self.settle_but_keep(batch, settled); continue });
            if let Some(batch) = self.take(batch) {
                settled.extend(batch.waiters.into_iter().map(|waiter| (waiter, WriteResult::Acked)));
            }
        }
    }

    /// For a planted bug only.
    fn settle_but_keep(&self, batch: u64, settled: &mut Vec<Settled<W>>) {
        let waiters = self.sent[(batch - self.first) as usize].iter().flat_map(|batch| &batch.waiters);
        settled.extend(waiters.map(|waiter| (*waiter, WriteResult::Acked)));
    }

    fn on_partial(&mut self, partial: PartialBatch, settled: &mut Vec<Settled<W>>) {
        let Some(batch) = self.take(partial.batch) else { return };
        let mut refused: BTreeMap<u32, Refusal> = partial.refused.into_iter().collect();
        settled.extend(batch.waiters.into_iter().zip(0..).map(|(waiter, at)| {
            let result = refused.remove(&at).map_or(WriteResult::Acked, WriteResult::Refused);
            (waiter, result)
        }));
    }

    fn take(&mut self, batch: u64) -> Option<Batch<W>> {
        let at = usize::try_from(batch.checked_sub(self.first)?).ok()?;
        let taken = self.sent.get_mut(at)?.take()?;
        assert!(self.batches > 0 && self.bytes >= taken.bytes, "a batch of writes ends twice");
        self.batches -= 1;
        self.bytes -= taken.bytes;
        self.writes -= taken.waiters.len() as u64;
        Some(taken)
    }

    fn forget_settled(&mut self) {
        while let Some(None) = self.sent.front() {
            self.sent.pop_front();
            self.first += 1;
        }
    }

    /// Gives up writes and reads that were not answered in time. Returns the reads.
    pub(crate) fn expire(&mut self, now: Mono, settled: &mut Vec<Settled<W>>) -> Vec<PendingRead> {
        for at in 0..self.sent.len() {
            let (number, Some(batch)) = (self.first + at as u64, &self.sent[at]) else { continue };
            let mut is_overdue = self.progress.is_overdue(now, batch.opened, batch.expires);
            mutant!(load::QueuedWritesGivenUp => is_overdue = batch.expires <= now);
            if is_overdue && let Some(batch) = self.take(number) {
                self.expired_batch = self.expired_batch.max(number);
                settled.extend(batch.waiters.into_iter().map(|waiter| (waiter, WriteResult::Lost)));
            }
        }
        self.forget_settled();
        let overdue = self.reads.extract_if(.., |_, (read, sent)| match read.kind {
            // A client waits for these, and nothing is sent again in their place.
            ReadKind::Confirm(_) | ReadKind::Dot(_) => read.deadline <= now,
            _ => self.progress.is_overdue(now, *sent, read.deadline),
        });
        overdue
            .inspect(|(id, _)| self.expired_read = self.expired_read.max(*id))
            .map(|(_, (read, _))| read)
            .collect()
    }

    /// Since when a request that was `sent` at that time is certainly not in the queue of this link any more.
    pub(crate) fn overtaken_at(&self, sent: Mono) -> Option<Mono> {
        self.progress.overtaken_at(sent)
    }

    /// A ping that was `sent` at that time is answered.
    pub(crate) fn on_pong(&mut self, now: Mono, sent: Mono) {
        self.progress.on_answer(now, sent);
    }

    /// The link ended: all writes without a result are lost. Returns the unanswered reads.
    pub(crate) fn lose(mut self, now: Mono, settled: &mut Vec<Settled<W>>) -> Vec<PendingRead> {
        self.close(now);
        let waiters = self.sent.into_iter().flatten().flat_map(|batch| batch.waiters);
        settled.extend(waiters.map(|waiter| (waiter, WriteResult::Lost)));
        self.reads.into_values().map(|(read, _)| read).collect()
    }

    /// The id that the next read gets.
    pub(crate) fn next_read_id(&self) -> u64 {
        self.next_read
    }

    /// Registers a read. Returns the id to send it with.
    pub(crate) fn on_read_sent(&mut self, now: Mono, read: PendingRead) -> u64 {
        let id = self.next_read;
        self.next_read += 1;
        self.reads.insert(id, (read, now));
        id
    }

    /// The read that `id` answers, if it was sent on this link and is not answered yet.
    pub(crate) fn on_read_answered(&mut self, now: Mono, id: u64) -> Option<ReadKind> {
        let read = self.reads.remove(&id);
        let sent = read.map(|(_, sent)| sent).or((id <= self.expired_read).then_some(Mono(0)))?;
        self.progress.on_answer(now, sent);
        read.map(|(read, _)| read.kind)
    }

    /// The number of unanswered writes and reads.
    pub(crate) fn in_flight(&self) -> u64 {
        self.writes + self.open_waiters.len() as u64 + self.reads.len() as u64
    }

    /// When the oldest unanswered write was pushed.
    pub(crate) fn oldest_write(&self) -> Option<Mono> {
        self.sent
            .iter()
            .flatten()
            .next()
            .map(|batch| batch.opened)
            .or_else(|| self.open.writes.first().map(|_| self.opened))
    }

    /// The peer at the other end.
    pub(crate) fn node(&self) -> NodeId {
        self.peer.node
    }
}

/// The size of a write for the limits.
pub(crate) fn write_bytes(write: &KeyedRecord) -> usize {
    WRITE_OVERHEAD_BYTES + write.bytes()
}

fn sent_bytes(write: &ReplicaWrite) -> usize {
    WRITE_OVERHEAD_BYTES + write.key.len() + write.value.as_ref().map_or(0, bytes::Bytes::len)
}

fn empty_batch(epoch: LinkEpoch, ring_hash: u64) -> WriteBatch {
    WriteBatch { epoch, batch: 0, ring_hash, writes: Vec::new() }
}

#[cfg(test)]
mod tests;
