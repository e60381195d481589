//! This node's own replica: writes go through the log into the store, reads come from the store.
//!
//! Invariants:
//! - nothing is applied before it is durable, and records are applied in the order of the log;
//! - a read of a value on disk waits under its ticket, and then begins again. The shard goes on meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use quorate_coordinator::{IfBehind, PageAsk, PageHandle, PageReply, ReadHandle, ReadReply, WriteResult};
use quorate_store::{Access, Fetched, Page, Ticket};
use quorate_types::{
    BucketId, KeyVote, KeyedRecord, KeyspaceId, Merge, Now, Record, Refusal, Token, crash_point, mutant,
};
use quorate_wire::{
    ChainedRecord, FullIf, PROTOCOL_CHANGES, PageResult, PeerMessage, ReadDigest, ReadResult,
};

use super::Shard;
use super::order::Sender;
use super::requests::overloaded;
use super::traces::SpanKey;
use super::voting::PendingVote;
use crate::effects::Effects;
use crate::event::{LinkId, LinkLoss};
use crate::log_queue::{Entry, Mutation, Waiter};

/// Records that are prefetched together before they are written or read.
const READ_AHEAD: usize = 32;
/// Most reads of a shard that wait for the disk.
const DISK_READS_MAX: usize = 65_536;

/// Where the result of a local read goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ReplyTo<H> {
    /// To this shard's coordinator.
    Coordinator(H),
    /// To a peer, under this request id on this link.
    Link(LinkId, u64),
}

/// A read of the local store.
#[derive(Clone, Debug)]
pub(super) struct LocalRead {
    pub(super) keyspace: KeyspaceId,
    pub(super) token: Token,
    pub(super) key: Bytes,
    pub(super) full: FullIf,
    pub(super) if_behind: IfBehind,
    pub(super) reply: ReplyTo<ReadHandle>,
}

/// A page read of the local store.
#[derive(Clone, Debug)]
pub(super) struct LocalPage {
    pub(super) ask: PageAsk,
    pub(super) reply: ReplyTo<PageHandle>,
}

/// An operation that waits for the store.
#[derive(Debug)]
pub(super) enum Waiting {
    Read(LocalRead),
    Page(LocalPage),
    Promise(Box<PendingVote>),
}

/// What the next durable record waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stall {
    /// A checkpoint must take the changes.
    Checkpoint,
    /// It merges with a value on disk, which is rare.
    Value(Ticket),
}

impl Shard {
    /// Appends a write of this shard's coordinator or hint dispatcher to the log.
    pub(super) fn write_local(&mut self, now: Now, mutation: Mutation, out: &mut Effects) {
        // Requests wait for their partition; a hint is sent again.
        if !self.replica.store.load(mutation.write.token.partition()) {
            let refusal = Refusal::CatchingUp.for_older();
            return self.settle(now, self.config.node, mutation.waiter, WriteResult::Refused(refusal));
        }
        let Mutation { write, purpose, .. } = &mutation;
        let mut promised = self.check_promise(write, *purpose);
        mutant!(OwnCopyIgnoresPromise => promised = Ok(()));
        let has_room =
            self.replica.check_disk(&mut self.counters, || super::disk_room::has_value(&write.record));
        let admitted = has_room.and(promised).and_then(|()| self.should_log(now, write, *purpose));
        let should_log = self.check_order(now, write, *purpose, Sender::Current, admitted);
        let result = match should_log {
            Ok(true) => {
                self.replica.log.append(mutation, &mut out.log);
                return crash_point!("write.queued");
            }
            Ok(false) => WriteResult::Acked,
            Err(refusal) => WriteResult::Refused(refusal),
        };
        self.settle(now, self.config.node, mutation.waiter, result);
    }

    pub(super) fn on_logged(&mut self, now: Now, through: u64, out: &mut Effects) {
        self.replica.log.on_logged(through);
        crash_point!("log.durable");
        if self.stamps.on_logged(through).is_some() {
            self.counters.clock_ceilings += 1;
            crash_point!("clock.ceiling_durable");
            self.unpark(now);
        }
        self.apply_durable(now, out);
    }

    /// Applies the durable records, up to one that must wait.
    pub(super) fn apply_durable(&mut self, now: Now, out: &mut Effects) {
        if matches!(self.replica.stall, Some(Stall::Value(_))) {
            return;
        }
        let was_stalled = self.replica.stall.take().is_some();
        while self.replica.log.has_durable() {
            self.replica.store.read_ahead(self.replica.log.places_ahead(READ_AHEAD));
            for _ in 0..READ_AHEAD {
                if self.replica.store.needs_checkpoint() && self.replica.log.has_durable() {
                    self.counters.writes_stalled += u64::from(!was_stalled);
                    return self.replica.stall = Some(Stall::Checkpoint);
                }
                match self.replica.log.next_durable() {
                    Some(Entry::Mutation(mutation)) => self.apply(now, mutation),
                    Some(Entry::Truncation(keyspace, mark)) => {
                        self.apply_truncation(now, keyspace, mark, out);
                    }
                    Some(Entry::Vote(vote)) => self.apply_vote(now, vote, out),
                    Some(Entry::Seal(ticket)) => self.on_sealed(now, ticket, out),
                    Some(Entry::Purge(mark)) => self.purge(mark),
                    Some(Entry::Transferred(bucket)) => self.on_transfer_durable(bucket, out),
                    Some(Entry::Drop(bucket)) => self.drop_bucket(bucket),
                    Some(Entry::Ceiling) => {}
                    None => return,
                }
                if self.replica.stall.is_some() {
                    return;
                }
            }
        }
    }

    fn apply(&mut self, now: Now, mutation: Mutation) {
        let KeyedRecord { keyspace, token, key, record } = &mutation.write;
        match self.replica.store.apply(*keyspace, *token, key, record) {
            Access::Ready(merge) => {
                self.counters.applied += 1;
                self.counters.applied_changed += u64::from(merge == Merge::Changed);
                crash_point!("write.applied");
                self.settle(now, self.config.node, mutation.waiter, WriteResult::Acked);
            }
            Access::Pending(ticket) => self.stall(Entry::Mutation(mutation), ticket),
        }
    }

    /// Applies nothing more until `entry` has the value that it needs.
    pub(super) fn stall(&mut self, entry: Entry, ticket: Ticket) {
        self.replica.log.put_back(entry);
        self.replica.stall = Some(Stall::Value(ticket));
    }

    /// The log failed: pending writes may or may not exist after a restart, so none is reported as refused.
    pub(super) fn on_log_failed(&mut self, now: Now, out: &mut Effects) {
        let mut senders = BTreeSet::new();
        for waiter in self.replica.log.fail() {
            if let Waiter::Peer(write) = waiter {
                senders.insert(write.link);
            }
            let mut result = WriteResult::Lost;
            mutant!(FailedLogAcks => result = WriteResult::Acked);
            self.settle(now, self.config.node, waiter, result);
        }
        for link in senders {
            // A closed link ends the write at the sender at once, instead of at its deadline.
            out.close.push(link);
            self.on_link_down(now, link, LinkLoss::ClosedHere);
        }
        self.refuse_parked(now, &Refusal::LogFailed, out);
        self.truncations.on_log_failed();
        self.read_held_back(now, out);
    }

    /// Queues a local read; [`Self::answer_reads`] answers it at the end of the tick.
    pub(super) fn read_local(&mut self, order: LocalRead) {
        self.replica.reads.push(order);
    }

    /// Answers the reads of this tick, and those that follow from them.
    pub(super) fn answer_reads(&mut self, now: Now, out: &mut Effects) {
        while !self.replica.reads.is_empty() {
            let mut reads = std::mem::take(&mut self.replica.reads).into_iter();
            while !reads.as_slice().is_empty() {
                let ahead = reads.as_slice().iter().take(READ_AHEAD);
                self.replica.store.read_ahead(ahead.map(|order| (order.keyspace, order.token)));
                for order in reads.by_ref().take(READ_AHEAD) {
                    self.read(now, order, out);
                }
            }
            self.carry_out(now, out);
        }
    }

    fn read(&mut self, now: Now, order: LocalRead, out: &mut Effects) {
        if self.truncations.is_missed(order.keyspace) || self.must_hold_reads() {
            return self.replica.held_back.push(Waiting::Read(order));
        }
        if let Err(why) = self.check_copy(order.token.partition(), order.if_behind) {
            return self.reply_read_result(now, &order, ReadResult::Refused(why), out);
        }
        if let Some(digest) = self.cold_digest(&order) {
            return self.reply_read_result(now, &order, ReadResult::Digest(digest), out);
        }
        let refusal = match self
            .check_disk_reads()
            .map(|()| self.replica.store.get(order.keyspace, order.token, &order.key))
        {
            Ok(Access::Ready(Ok(record))) => return self.reply_read(now, &order, record, out),
            Ok(Access::Pending(ticket)) => {
                return drop(self.replica.waiting.insert(ticket, Waiting::Read(order)));
            }
            Ok(Access::Ready(Err(_))) => self.unreadable(),
            Err(refusal) => refusal,
        };
        self.reply_read_result(now, &order, ReadResult::Refused(refusal), out);
    }

    /// The digest of a value on disk, if that is enough: then only one replica reads its disk for a request.
    #[inline]
    fn cold_digest(&self, LocalRead { keyspace, token, key, full, .. }: &LocalRead) -> Option<ReadDigest> {
        let FullIf::UpTo(_) = full else { return None };
        let held =
            self.replica.store.held(*keyspace, *token, key).filter(|held| held.resident().is_none())?;
        let digest = ReadDigest {
            version: held.version(),
            expiry: held.expiry(),
            value_bytes: held.value_bytes() as u32,
            tombstone: false,
            hash: held.value_hash()?,
        };
        // A chain is sent only with its record.
        self.replica.store.vote(*keyspace, *token, key).is_none().then_some(digest)
    }

    #[inline]
    fn check_disk_reads(&mut self) -> Result<(), Refusal> {
        if self.replica.waiting.len() < DISK_READS_MAX {
            return Ok(());
        }
        self.counters.limit_disk_reads += 1;
        Err(overloaded("disk_reads_max"))
    }

    /// Counts a read of a value that the disk does not return.
    pub(super) fn unreadable(&mut self) -> Refusal {
        self.counters.values_unreadable += 1;
        Refusal::value_unreadable()
    }

    fn reply_read(&mut self, now: Now, order: &LocalRead, record: Option<Record>, out: &mut Effects) {
        let mut record = record;
        mutant!(ReplicaJudgesExpiry => record.take_if(|record| record.is_expired(now.wall_ms)));
        let vote =
            self.promises.are_used.then(|| self.replica.store.vote(order.keyspace, order.token, &order.key));
        let result = match (ReadResult::of(record, order.full), vote.flatten().and_then(KeyVote::chain)) {
            (ReadResult::Record(record), chain) if order.full == FullIf::Session => {
                let purged = self.replica.store.purged(order.keyspace, order.token.partition());
                ReadResult::Purged(Box::new((ChainedRecord { record, chain }, purged)))
            }
            (ReadResult::Record(record), chain @ Some(_)) => {
                ReadResult::Chained(Box::new(ChainedRecord { record, chain }))
            }
            (result, _) => result,
        };
        self.reply_read_result(now, order, result, out);
    }

    fn reply_read_result(&mut self, now: Now, order: &LocalRead, result: ReadResult, out: &mut Effects) {
        self.end_span(now, SpanKey::Read(order.reply));
        match order.reply {
            ReplyTo::Link(link, id) => {
                crash_point!("peer.read");
                let result = match result {
                    ReadResult::Refused(why) => ReadResult::Refused(self.refusal_for(link, why)),
                    ReadResult::Chained(held) if !self.links.inbound_speaks(link, PROTOCOL_CHANGES) => {
                        ReadResult::Record(held.record)
                    }
                    answered => answered,
                };
                out.sends.push((link, PeerMessage::ReadReply { id, result }));
            }
            ReplyTo::Coordinator(handle) => {
                self.pass_read_reply(now, ReadReply { from: self.config.node, handle, result });
            }
        }
    }

    pub(super) fn page_local(&mut self, now: Now, order: LocalPage, out: &mut Effects) {
        if self.truncations.is_missed(order.ask.keyspace) || self.must_hold_reads() {
            return self.replica.held_back.push(Waiting::Page(order));
        }
        if let Err(why) =
            self.check_copy(order.ask.partition, order.ask.if_behind).and_then(|()| self.check_disk_reads())
        {
            return self.reply_page(now, &order, PageResult::Refused(why), out);
        }
        let PageAsk { keyspace, partition, ref start, limit, bytes_max, .. } = order.ask;
        let (limit, bytes_max) = (limit as usize, bytes_max as usize);
        let bucket = BucketId { keyspace, partition };
        let result = match self.replica.store.get_page(bucket, start.as_deref(), limit, bytes_max) {
            Access::Ready(Ok(Page { entries, done })) => PageResult::Page { entries, done },
            Access::Ready(Err(_)) => PageResult::Refused(self.unreadable()),
            Access::Pending(ticket) => {
                return drop(self.replica.waiting.insert(ticket, Waiting::Page(order)));
            }
        };
        self.reply_page(now, &order, result, out);
    }

    fn reply_page(&mut self, now: Now, order: &LocalPage, result: PageResult, out: &mut Effects) {
        self.end_span(now, SpanKey::Page(order.reply));
        match order.reply {
            ReplyTo::Link(link, id) => {
                self.send_mark(link, order.ask.keyspace, out);
                let result = match result {
                    PageResult::Refused(why) => PageResult::Refused(self.refusal_for(link, why)),
                    page if self.links.inbound_speaks(link, PROTOCOL_CHANGES) => {
                        self.with_changes(order.ask.keyspace, page)
                    }
                    page => page,
                };
                out.sends.push((link, PeerMessage::PageReply { id, result }));
            }
            ReplyTo::Coordinator(handle) => {
                let reply = PageReply { from: self.config.node, handle, result };
                self.coordinator.on_page_reply(now, &self.peers, reply, &mut self.scratch.effects);
            }
        }
    }

    /// Retries reads that waited for a mark or for the disk's verification.
    pub(super) fn read_held_back(&mut self, now: Now, out: &mut Effects) {
        for waiting in std::mem::take(&mut self.replica.held_back) {
            self.retry(now, waiting, out);
        }
    }

    /// Begins an operation again. Its partition may have moved meanwhile.
    fn retry(&mut self, now: Now, waiting: Waiting, out: &mut Effects) {
        let (topology, node) = (Arc::clone(self.topology.topology()), self.config.node);
        let has_moved = |keyspace, partition| {
            topology.keyspace(keyspace).is_some_and(|it| !it.is_held_by(partition, node))
        };
        let moved = || Refusal::RingMismatch { theirs: 0, ours: topology.tag() };
        match waiting {
            Waiting::Read(order) if has_moved(order.keyspace, order.token.partition()) => {
                self.reply_read_result(now, &order, ReadResult::Refused(moved()), out);
            }
            Waiting::Page(order) if has_moved(order.ask.keyspace, order.ask.partition) => {
                self.reply_page(now, &order, PageResult::Refused(moved()), out);
            }
            Waiting::Read(order) => self.read(now, order, out),
            Waiting::Page(order) => self.page_local(now, order, out),
            Waiting::Promise(pending) => self.answer_promise_again(now, pending, out),
        }
    }

    /// A read from disk is done: its values are at hand for what has waited.
    pub(super) fn on_fetched(&mut self, now: Now, fetched: Fetched, out: &mut Effects) {
        let (ticket, was_loading) = (fetched.ticket(), self.replica.store.is_loading());
        self.replica.store.on_fetched(fetched);
        if let Some(waiting) = self.replica.waiting.remove(&ticket) {
            self.retry(now, waiting, out);
        }
        if self.replica.stall.take_if(|stall| *stall == Stall::Value(ticket)).is_some() {
            self.apply_durable(now, out);
        }
        self.on_handover_fetched(now, ticket, out);
        self.replica.store.release_fetched();
        if was_loading {
            self.on_partition_loaded(now, out);
        }
    }
}
