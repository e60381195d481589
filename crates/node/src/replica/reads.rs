//! Reads of keys and pages from the local store, for this shard's coordinator and for peers.
//!
//! The reads of a tick are answered together at its end, so that their memory can be prefetched. A read of a value on disk
//! waits under a ticket while the shard goes on, and begins again when the value has arrived.

pub(crate) mod range;

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_coordinator::{PageAsk, PageHandle, PageReply, ReadHandle, ReadReply};
use quorate_store::{Access, Store, Ticket};
use quorate_types::intent::Intent;
use quorate_types::{BucketId, KeyVote, KeyspaceId, Limit, Record, Refusal, Token, crash_point, mutant};
use quorate_wire::{
    ChainedRecord, FullIf, IfBehind, PageResult, PeerMessage, RangeAsk, ReadDigest, ReadResult,
};

use self::range::RangeAsker;
use super::READ_AHEAD;
use super::dots::PendingDot;
use super::further::{fill_page, with_further};
use super::incoming::Incoming;
use super::log_queue::PendingVote;
use super::recent_promises::RecentPromises;
use super::truncation::{Marks, send_mark};
use crate::context::Context;
use crate::counters::NodeCounters;
use crate::outcome::Outcome;
use crate::report::traces::SpanKey;
use crate::topology::ShardTopology;
use crate::waiter::ReplyTo;

/// Most reads of a shard that wait for the disk.
const DISK_READS_MAX: usize = 65_536;

/// The queue keeps its memory for this many reads between ticks.
const QUEUED_KEPT: usize = 1_024;

/// A read of the local store.
#[derive(Clone, Debug)]
pub(crate) struct LocalRead {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) token: Token,
    pub(crate) key: Bytes,
    pub(crate) full: FullIf,
    pub(crate) if_behind: IfBehind,
    pub(crate) reply: ReplyTo<ReadHandle>,
}

/// A page read of the local store.
#[derive(Clone, Debug)]
pub(crate) struct LocalPage {
    pub(crate) ask: PageAsk,
    pub(crate) reply: ReplyTo<PageHandle>,
}

/// A read that must begin again later.
#[derive(Debug)]
pub(super) enum DelayedRead {
    Key(LocalRead),
    Page(LocalPage),
    Range(RangeAsker, Box<RangeAsk>),
}

/// An operation that waits for a value from disk.
#[derive(Debug)]
pub(super) enum Waiting {
    Read(DelayedRead),
    Promise(Box<PendingVote>),
    Dot(Box<PendingDot>),
}

/// The reads that are not answered yet.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    /// The reads of this tick.
    queued: Vec<LocalRead>,
    waiting: BTreeMap<Ticket, Waiting>,
    /// Reads that wait for a missed truncation, or until this node's disk is verified.
    held_back: Vec<DelayedRead>,
    /// Reads that wait until the log has the local coordinator's latest change of their key.
    after_sync: Vec<LocalRead>,
}

impl Reads {
    /// Queues a read until the end of the tick.
    pub(crate) fn queue(&mut self, read: LocalRead) {
        self.queued.push(read);
    }

    pub(crate) fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Refuses a read if too many wait for the disk.
    #[inline]
    pub(super) fn check_room(&self, counters: &mut NodeCounters) -> Result<(), Refusal> {
        if self.waiting.len() < DISK_READS_MAX {
            return Ok(());
        }
        counters.hits.add(Limit::DiskReads);
        Err(Refusal::overloaded(Limit::DiskReads))
    }

    pub(super) fn wait_for(&mut self, ticket: Ticket, waiting: Waiting) {
        self.waiting.insert(ticket, waiting);
    }

    pub(super) fn take_waiting(&mut self, ticket: Ticket) -> Option<Waiting> {
        self.waiting.remove(&ticket)
    }

    pub(super) fn waits_for_sync(&self) -> bool {
        !self.after_sync.is_empty()
    }

    pub(super) fn waits_for_disk(&self) -> bool {
        !self.waiting.is_empty()
    }
}

/// What a read needs of the replica, borrowed for one step.
pub(crate) struct Reader<'a> {
    pub(super) reads: &'a mut Reads,
    pub(super) store: &'a mut Store,
    pub(super) marks: &'a Marks,
    pub(super) incoming: &'a Incoming,
    pub(super) uses_votes: bool,
    pub(super) promises: &'a RecentPromises,
}

impl Reader<'_> {
    /// The result of a read, or `None` if it waits.
    #[expect(clippy::inline_always, reason = "the borrows of the reader then stay in registers")]
    #[inline(always)]
    fn read(&mut self, cx: &mut Context, read: &LocalRead) -> Option<ReadResult> {
        if self.must_wait(cx, read.keyspace) {
            self.reads.held_back.push(DelayedRead::Key(read.clone()));
            return None;
        }
        // The old record would differ from that of the other replicas, and cost the reader a round.
        if self.promises.is_lagging(read.keyspace, read.token, &read.key) {
            self.reads.after_sync.push(read.clone());
            return None;
        }
        let bucket = BucketId { keyspace: read.keyspace, partition: read.token.partition() };
        if let Err(why) = self.check_readable(cx, bucket, read.if_behind) {
            return Some(ReadResult::Refused(why));
        }
        if let Some(digest) = self.cold_digest(read) {
            return Some(ReadResult::Digest(digest));
        }
        let may_wait = self.reads.check_room(cx.counters);
        match may_wait.map(|()| self.store.get(read.keyspace, read.token, &read.key)) {
            Ok(Access::Ready(Ok(mut record))) => {
                mutant!(ReplicaJudgesExpiry => record.take_if(|record| record.is_expired(cx.now.wall_ms)));
                Some(self.result_of(read, record))
            }
            Ok(Access::Pending(ticket)) => {
                self.reads.wait_for(ticket, Waiting::Read(DelayedRead::Key(read.clone())));
                None
            }
            Ok(Access::Ready(Err(_))) => Some(ReadResult::Refused(unreadable(cx.counters))),
            Err(why) => Some(ReadResult::Refused(why)),
        }
    }

    /// Refuses a read of an incomplete bucket, unless the request allows it.
    #[inline]
    fn check_readable(&self, cx: &Context, bucket: BucketId, if_behind: IfBehind) -> Result<(), Refusal> {
        match cx.topology.check_read(bucket, if_behind) {
            Err(_) if if_behind == IfBehind::AnswerLocally && self.answers_locally(cx, bucket) => Ok(()),
            checked => checked,
        }
    }

    /// Whether an incomplete bucket has all that a local level must find, including the truncations of its sources.
    #[cold]
    pub(super) fn answers_locally(&self, cx: &Context, bucket: BucketId) -> bool {
        self.incoming.is_pulled_locally(bucket)
            && !cx.topology.is_outdated(bucket)
            && cx.topology.active().is_disk_verified
            && !self.marks.is_pending(bucket.keyspace)
    }

    /// The digest of a value on disk, if that is enough: then only one replica reads its disk for a request.
    #[inline]
    fn cold_digest(&self, LocalRead { keyspace, token, key, full, .. }: &LocalRead) -> Option<ReadDigest> {
        let FullIf::UpTo(bytes_max) = full else { return None };
        let held = self.store.held(*keyspace, *token, key).filter(|held| held.resident().is_none())?;
        let digest = ReadDigest {
            version: held.version(),
            expiry: held.expiry(),
            value_bytes: held.value_bytes() as u32,
            tombstone: false,
            hash: held.value_hash()?,
        };
        // A chain is sent only with its record, so one that would be sent from memory is fetched.
        (digest.value_bytes > *bytes_max || self.store.vote(*keyspace, *token, key).is_none())
            .then_some(digest)
    }

    /// A record of the store with its chain, or only its digest if `full` allows that.
    #[inline]
    pub(super) fn whole_or_digest(
        &self,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
        record: Option<Record>,
        full: FullIf,
    ) -> ReadResult {
        match (record, full) {
            // Without its reserved expiry, the digest of an intent would look like that of any value.
            (Some(Record { version, value: Some(value), expiry }), FullIf::UpTo(max))
                if value.len() > max as usize && (!Intent::marks(&value) || expiry.is_unfinished()) =>
            {
                let hash = self.store.hash_of(keyspace, token, key, &value);
                ReadResult::Digest(ReadDigest {
                    version,
                    expiry,
                    value_bytes: value.len() as u32,
                    tombstone: false,
                    hash,
                })
            }
            (record, _) => self.with_chain(keyspace, token, key, ReadResult::Record(record)),
        }
    }

    fn result_of(&self, read: &LocalRead, record: Option<Record>) -> ReadResult {
        let held = match self.whole_or_digest(read.keyspace, read.token, &read.key, record, read.full) {
            ReadResult::Record(record) if read.full == FullIf::Session => {
                ChainedRecord { record, chain: None }
            }
            ReadResult::Chained(held) if read.full == FullIf::Session => *held,
            result => return result,
        };
        ReadResult::Purged(Box::new((held, self.store.purged(read.keyspace, read.token.partition()))))
    }

    /// Adds the chain of the key's recent changes to a result that has a whole record.
    #[inline]
    pub(crate) fn with_chain(
        &self,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
        result: ReadResult,
    ) -> ReadResult {
        let vote = self.uses_votes.then(|| self.store.vote(keyspace, token, key));
        match (result, vote.flatten().and_then(KeyVote::chain)) {
            (ReadResult::Record(record), chain @ Some(_)) => {
                ReadResult::Chained(Box::new(ChainedRecord { record, chain }))
            }
            (result, _) => result,
        }
    }

    /// Whether reads wait for a missed truncation, or until this node's disk is verified.
    #[inline]
    pub(super) fn must_wait(&self, cx: &Context, keyspace: KeyspaceId) -> bool {
        self.marks.is_missed(keyspace) || must_hold_reads(cx)
    }

    pub(crate) fn store(&self) -> &Store {
        self.store
    }

    pub(crate) fn prefetch(&self, keys: impl Iterator<Item = (KeyspaceId, Token)> + Clone) {
        self.store.read_ahead(keys);
    }

    /// The record of a key, or `None` if its read would wait or be refused.
    #[expect(clippy::option_option, reason = "the inner one is the record, as everywhere")]
    #[expect(clippy::inline_always, reason = "a call would copy the record")]
    #[inline(always)]
    pub(crate) fn read_cached(
        &mut self,
        cx: &Context,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
    ) -> Option<Option<Record>> {
        if self.must_wait(cx, keyspace) || self.promises.is_lagging(keyspace, token, key) {
            return None;
        }
        cx.topology.check_read(BucketId { keyspace, partition: token.partition() }, IfBehind::Refuse).ok()?;
        mutant!(ReplicaJudgesExpiry => return None);
        self.store.get_cached(keyspace, token, key)
    }

    pub(crate) fn read_page(&mut self, cx: &mut Context, read: LocalPage) {
        if self.must_wait(cx, read.ask.keyspace) {
            return self.reads.held_back.push(DelayedRead::Page(read));
        }
        let bucket = BucketId { keyspace: read.ask.keyspace, partition: read.ask.partition };
        let readable = self.check_readable(cx, bucket, read.ask.if_behind);
        if let Err(why) = readable.and_then(|()| self.reads.check_room(cx.counters)) {
            return self.reply_page(cx, &read, PageResult::Refused(why));
        }
        let result = match fill_page(cx, self.store, &read.ask) {
            Access::Ready(Ok(page)) => with_further(cx, self.store, &read.ask, page),
            Access::Ready(Err(_)) => PageResult::Refused(unreadable(cx.counters)),
            Access::Pending(ticket) => {
                return self.reads.wait_for(ticket, Waiting::Read(DelayedRead::Page(read)));
            }
        };
        self.reply_page(cx, &read, result);
    }

    fn reply_page(&self, cx: &mut Context, read: &LocalPage, result: PageResult) {
        cx.report.end_span(cx.now, SpanKey::Page(read.reply));
        match read.reply {
            ReplyTo::Link(link, id) => {
                send_mark(cx, self.store, link, read.ask.keyspace);
                let result = match result {
                    refused @ PageResult::Refused(_) => refused,
                    page => self.with_changes(cx.topology, read.ask.keyspace, page),
                };
                cx.out.sends.push((link, PeerMessage::PageReply { id, result }));
            }
            ReplyTo::Coordinator(handle) => {
                cx.emit(Outcome::Page(PageReply { from: cx.config.node, handle, result }));
            }
        }
    }

    /// Retries reads that waited for a mark or for the disk's verification.
    pub(crate) fn read_held_back(&mut self, cx: &mut Context) {
        for waiting in std::mem::take(&mut self.reads.held_back) {
            self.retry(cx, waiting);
        }
    }

    /// Retries the reads that waited for the log.
    pub(crate) fn read_after_sync(&mut self, cx: &mut Context) {
        for read in std::mem::take(&mut self.reads.after_sync) {
            self.retry(cx, DelayedRead::Key(read));
        }
    }

    /// Begins a read again. Its partition may have moved meanwhile.
    pub(super) fn retry(&mut self, cx: &mut Context, waiting: DelayedRead) {
        let (topology, node) = (cx.topology.current(), cx.config.node);
        let has_moved = |keyspace, partition| {
            topology.keyspace(keyspace).is_some_and(|it| !it.is_held_by(partition, node))
        };
        let moved = || Refusal::RingMismatch { theirs: 0, ours: topology.tag() };
        match waiting {
            DelayedRead::Key(read) => {
                let refused =
                    has_moved(read.keyspace, read.token.partition()).then(moved).map(ReadResult::Refused);
                if let Some(result) = refused.or_else(|| self.read(cx, &read))
                    && let Some(reply) = reply_read(cx, &read, result)
                {
                    cx.emit(Outcome::Read(reply));
                }
            }
            DelayedRead::Page(read) if has_moved(read.ask.keyspace, read.ask.partition) => {
                self.reply_page(cx, &read, PageResult::Refused(moved()));
            }
            DelayedRead::Page(read) => self.read_page(cx, read),
            DelayedRead::Range(asker, ask) => self.read_range(cx, asker, ask),
        }
    }

    /// Answers the queued reads. The answers for this shard's coordinator go to `on_reply`.
    #[inline]
    pub(crate) fn answer_queued(&mut self, cx: &mut Context, mut on_reply: impl FnMut(&Context, ReadReply)) {
        let mut queued = std::mem::take(&mut self.reads.queued);
        for reads in queued.chunks(READ_AHEAD) {
            self.store.read_ahead(reads.iter().map(|read| (read.keyspace, read.token)));
            for read in reads {
                if let Some(result) = self.read(cx, read)
                    && let Some(reply) = reply_read(cx, read, result)
                {
                    on_reply(cx, reply);
                }
            }
        }
        queued.clear();
        queued.shrink_to(QUEUED_KEPT);
        self.reads.queued = queued;
    }

    /// A page for a peer, which may be pulling it.
    fn with_changes(&self, topology: &ShardTopology, keyspace: KeyspaceId, page: PageResult) -> PageResult {
        let PageResult::Page { entries, done } = page else { return page };
        let changed = (0..)
            .zip(&entries)
            .filter(|(_, (key, record))| self.is_of_change(topology, keyspace, key, record));
        let changed: Box<[u32]> = changed.map(|(index, _)| index).collect();
        if changed.is_empty() {
            PageResult::Page { entries, done }
        } else {
            PageResult::WithChanges { entries, done, changed }
        }
    }

    /// Whether a recent change made this record of the store.
    pub(crate) fn is_of_change(
        &self,
        topology: &ShardTopology,
        keyspace: KeyspaceId,
        key: &[u8],
        record: &Record,
    ) -> bool {
        self.uses_votes
            && self.store.vote(keyspace, topology.ring().token(key), key).and_then(KeyVote::ballot)
                == Some(record.version)
    }
}

/// Counts a read of a value that the disk does not return.
pub(super) fn unreadable(counters: &mut NodeCounters) -> Refusal {
    counters.values_unreadable += 1;
    Refusal::ValueUnreadable
}

/// Sends the result of a read to the peer that asked, or returns it for the coordinator.
#[inline]
fn reply_read(cx: &mut Context, read: &LocalRead, result: ReadResult) -> Option<ReadReply> {
    cx.report.end_span(cx.now, SpanKey::Read(read.reply));
    match read.reply {
        ReplyTo::Link(link, id) => {
            crash_point!("peer.read");
            cx.out.sends.push((link, PeerMessage::ReadReply { id, result }));
            None
        }
        ReplyTo::Coordinator(handle) => Some(ReadReply { from: cx.config.node, handle, result }),
    }
}

/// Whether reads must wait until this node's disk is verified.
#[inline]
pub(crate) fn must_hold_reads(cx: &Context) -> bool {
    !cx.topology.active().is_disk_verified && cx.peers.links().is_any_up()
}
