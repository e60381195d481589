//! This node's own replica: writes go through the log into the store, reads come from the store.
//!
//! Invariants: nothing is applied before it is durable; an operation that the store finishes later waits under its
//! ticket for `StoreReady`.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use quorate_coordinator::{IfBehind, PageAsk, PageHandle, PageReply, ReadHandle, ReadReply, WriteResult};
use quorate_store::{Access, Page, Ticket};
use quorate_types::{
    KeyVote, KeyedRecord, KeyspaceId, Merge, Now, Record, Refusal, Token, crash_point, mutant,
};
use quorate_wire::{ChainedRecord, FullIf, PROTOCOL_CHANGES, PageResult, PeerMessage, ReadResult};

use super::Shard;
use super::traces::SpanKey;
use crate::effects::Effects;
use crate::event::{LinkId, LinkLoss};
use crate::log_queue::{Entry, Mutation, Waiter};

/// Records that are prefetched together before they are written or read.
const READ_AHEAD: usize = 32;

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
    Apply(Mutation),
    Read(LocalRead),
    Page(LocalPage),
}

impl Shard {
    /// Appends a write of this shard's coordinator or hint dispatcher to the log.
    pub(super) fn write_local(&mut self, now: Now, mutation: Mutation, out: &mut Effects) {
        let mut promised = self.check_promise(&mutation.write, mutation.purpose);
        mutant!(OwnCopyIgnoresPromise => promised = Ok(()));
        let should_log = self
            .check_log()
            .and(promised)
            .and_then(|()| self.should_log(now, &mutation.write, mutation.purpose));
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
        loop {
            self.replica.store.read_ahead(self.replica.log.places_ahead(READ_AHEAD));
            for _ in 0..READ_AHEAD {
                match self.replica.log.next_durable() {
                    Some(Entry::Mutation(mutation)) => self.apply(now, mutation),
                    Some(Entry::Truncation(keyspace, mark)) => {
                        self.apply_truncation(now, keyspace, mark, out);
                    }
                    Some(Entry::Vote(vote)) => self.apply_vote(now, &vote, out),
                    Some(Entry::Seal(ticket)) => self.on_sealed(now, ticket, out),
                    Some(Entry::Purge(mark)) => self.purge(mark),
                    Some(Entry::Transferred(bucket)) => self.on_transfer_durable(bucket, out),
                    Some(Entry::Drop(bucket)) => self.drop_bucket(bucket),
                    Some(Entry::Ceiling) => {}
                    None => return,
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
                let result =
                    self.superseded(now, &mutation, merge).map_or(WriteResult::Acked, WriteResult::Refused);
                self.settle(now, self.config.node, mutation.waiter, result);
            }
            Access::Pending(ticket) => drop(self.replica.waiting.insert(ticket, Waiting::Apply(mutation))),
        }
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
        match self.replica.store.read(order.keyspace, order.token, &order.key) {
            Access::Ready(record) => self.reply_read(now, &order, record, out),
            Access::Pending(ticket) => drop(self.replica.waiting.insert(ticket, Waiting::Read(order))),
        }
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
        if let Err(why) = self.check_copy(order.ask.partition, order.ask.if_behind) {
            return self.reply_page(now, &order, PageResult::Refused(why), out);
        }
        let PageAsk { keyspace, partition, ref start, limit, bytes_max, .. } = order.ask;
        let (limit, bytes_max) = (limit as usize, bytes_max as usize);
        match self.replica.store.page(keyspace, partition, start.as_deref(), limit, bytes_max) {
            Access::Ready(Page { entries, done }) => {
                self.reply_page(now, &order, PageResult::Page { entries, done }, out);
            }
            Access::Pending(ticket) => drop(self.replica.waiting.insert(ticket, Waiting::Page(order))),
        }
    }

    fn reply_page(&mut self, now: Now, order: &LocalPage, result: PageResult, out: &mut Effects) {
        self.end_span(now, SpanKey::Page(order.reply));
        match order.reply {
            ReplyTo::Link(link, id) => {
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

    /// Retries reads that waited for a mark or for the disk's verification. Their partition may have moved meanwhile.
    pub(super) fn read_held_back(&mut self, now: Now, out: &mut Effects) {
        let (topology, node) = (Arc::clone(self.topology.topology()), self.config.node);
        let has_moved = |keyspace, partition| {
            topology.keyspace(keyspace).is_some_and(|it| !it.is_held_by(partition, node))
        };
        let moved = || Refusal::RingMismatch { theirs: 0, ours: topology.tag() };
        for waiting in std::mem::take(&mut self.replica.held_back) {
            match waiting {
                Waiting::Read(order) if has_moved(order.keyspace, order.token.partition()) => {
                    self.reply_read_result(now, &order, ReadResult::Refused(moved()), out);
                }
                Waiting::Page(order) if has_moved(order.ask.keyspace, order.ask.partition) => {
                    self.reply_page(now, &order, PageResult::Refused(moved()), out);
                }
                Waiting::Read(order) => self.read_local(order),
                Waiting::Page(order) => self.page_local(now, order, out),
                Waiting::Apply(_) => unreachable!("only reads are held back"),
            }
        }
    }

    pub(super) fn on_store_ready(&mut self, now: Now, ticket: Ticket, out: &mut Effects) {
        match self.replica.waiting.remove(&ticket) {
            Some(Waiting::Apply(mutation)) => self.apply(now, mutation),
            Some(Waiting::Read(order)) => self.read(now, order, out),
            Some(Waiting::Page(order)) => self.page_local(now, order, out),
            None => {}
        }
    }
}
