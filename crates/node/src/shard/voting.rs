//! This replica's part in changes: it promises, accepts, and keeps other writes out of the middle of a round.
//!
//! | arrives | taken if |
//! |---|---|
//! | prepare | its ballot is above the promise and the record |
//! | accept | its ballot is not below the promise |
//! | put, write-back | its version is not below the promise, or it is the record |
//! | hint, pulled record | it or the record is not below an open promise; a pulled record also if this replica is incomplete |
//!
//! Invariants:
//! - a promise takes effect when it is appended to the log, and is answered when it is durable, with all writes before it;
//! - record and chain are one entry of the log;
//! - purged votes count as a promise of their partition;
//! - an incomplete replica does not vote: it may have lost a promise.

use bytes::Bytes;
use quorate_coordinator::{IfBehind, ReadHandle, WriteResult};
use quorate_store::{Access, Held};
use quorate_types::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_types::{
    BucketId, EncodedChain, KeyVote, KeyedRecord, KeyspaceId, Merge, NodeId, Now, PartitionId, Record,
    Refusal, Timestamp, Token, Version, crash_point, mutant,
};
use quorate_wire::{CHAIN_BYTES_MAX, ChainedRecord, PageResult, PeerMessage, Promise, Proposal, Purpose};

use super::Shard;
use super::local::{ReplyTo, Waiting};
use super::requests::check_key;
use crate::effects::Effects;
use crate::event::LinkId;
use crate::log_queue::Entry;

/// A vote that waits for the log.
#[derive(Debug)]
pub(crate) struct PendingVote {
    /// The key with its [`KeyVote`].
    pub(crate) vote: KeyedRecord,
    pub(crate) record: Option<Record>,
    waiter: VoteWaiter,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum VoteWaiter {
    Proposer(ReplyTo<ReadHandle>),
    Pull(u64),
    Nobody,
}

impl PendingVote {
    pub(crate) fn bytes(&self) -> usize {
        self.vote.bytes() + value_bytes(self.record.as_ref())
    }
}

fn value_bytes(record: Option<&Record>) -> usize {
    record.and_then(|record| record.value.as_ref()).map_or(0, Bytes::len)
}

/// The highest version of a time.
fn last_of(time: Timestamp) -> Version {
    Version::new(time, NodeId(u32::MAX))
}

impl Shard {
    /// A peer's [`PeerMessage::Propose`].
    pub(super) fn on_propose(&mut self, now: Now, link: LinkId, message: PeerMessage, out: &mut Effects) {
        let PeerMessage::Propose { id, tag, proposal, time_left_ms } = message else { return };
        let Some(peer) = self.links.inbound_peer(link) else { return };
        let (token, reply) = (self.topology.ring().token(&proposal.key), ReplyTo::Link(link, id));
        let bytes = value_bytes(proposal.accept.as_ref().and_then(|accept| accept.record.as_ref()));
        let checked = check_key(proposal.key.len())
            .and_then(|()| self.check_peer_request(tag, proposal.keyspace, token.partition(), time_left_ms))
            .and_then(|()| self.check_share(bytes))
            .and_then(|()| self.check_stamp(now, peer, proposal.ballot));
        match checked {
            Ok(()) => self.vote(now, token, *proposal, reply, out),
            Err(why) => self.reply_vote(now, reply, Err(why), out),
        }
    }

    pub(super) fn vote(
        &mut self,
        now: Now,
        token: Token,
        proposal: Proposal,
        reply: ReplyTo<ReadHandle>,
        out: &mut Effects,
    ) {
        let has_value =
            || proposal.accept.iter().flat_map(|accept| &accept.record).any(super::disk_room::has_value);
        let disk_has_room = self.replica.check_disk(&mut self.counters, has_value);
        let fits = proposal.accept.iter().try_for_each(|ChainedRecord { record, chain }| {
            self.check_vote_size(&proposal.key, record.as_ref(), chain.as_ref())
        });
        if let Err(why) = fits.and(disk_has_room) {
            return self.reply_vote(now, reply, Err(why), out);
        }
        let Proposal { keyspace, key, ballot, accept } = proposal;
        let promise = KeyedRecord { keyspace, token, key, record: KeyVote::open(ballot) };
        let has_room = if accept.is_none() && self.replica.memory.own.is_memory_full() {
            self.check_has_value(keyspace, token, &promise.key)
        } else {
            Ok(())
        };
        match has_room.and_then(|()| self.check_ballot(&promise, ballot)) {
            Err(why) => return self.reply_vote(now, reply, Err(why), out),
            Ok(Merge::Unchanged) => {}
            Ok(Merge::Changed) => {
                self.replica.store.apply_vote(keyspace, token, &promise.key, promise.record.view());
                self.watch_promise(now, &promise);
            }
        }
        let (vote, record) = match accept {
            Some(ChainedRecord { record, chain }) => {
                (KeyedRecord { record: KeyVote::closed(ballot, chain), ..promise }, record)
            }
            None => (promise, None),
        };
        self.append_vote(vote, record, VoteWaiter::Proposer(reply), out);
    }

    /// Refuses a vote that does not fit into a record of the log, which has the key twice.
    pub(super) fn check_vote_size(
        &self,
        key: &[u8],
        record: Option<&Record>,
        chain: Option<&EncodedChain>,
    ) -> Result<(), Refusal> {
        let (value, chain) = (value_bytes(record), chain.map_or(0, |chain| chain.bytes.len()));
        let room = (self.config.limits.record_bytes_max + KEY_BYTES_MAX).checked_sub(2 * key.len() + chain);
        match room.filter(|_| chain <= CHAIN_BYTES_MAX).map(|room| room.min(VALUE_BYTES_MAX)) {
            Some(room) if value <= room => Ok(()),
            room => Err(Refusal::ValueTooLarge { bytes: value as u64, bytes_max: room.unwrap_or(0) as u64 }),
        }
    }

    /// Whether `ballot` raises the promise. Two ballots never have one timestamp: a round uses other versions of it too.
    fn check_ballot(&self, of: &KeyedRecord, ballot: Version) -> Result<Merge, Refusal> {
        let (store, partition) = (&self.replica.store, of.token.partition());
        let mut is_complete = self.is_complete(partition);
        mutant!(LostDiskPromises => is_complete = true);
        if !is_complete {
            return Err(Refusal::CatchingUp);
        }
        let sealed = store.sealed(of.keyspace, partition).max(self.votes_purged(of.bucket()));
        let promise = store.vote(of.keyspace, of.token, &of.key).map(KeyVote::promise);
        match promise.unwrap_or(last_of(sealed)).max(last_of(sealed)) {
            version if version == ballot => Ok(Merge::Unchanged),
            version if version.timestamp < ballot.timestamp => Ok(Merge::Changed),
            version => Err(Refusal::Promised { version }),
        }
    }

    /// Whether this replica has all records and promises of a partition that it ever acknowledged.
    pub(super) fn is_complete(&self, partition: PartitionId) -> bool {
        let active = self.active_topology();
        active.is_disk_verified
            && active.is_disk_registered
            && self.check_copy(partition, IfBehind::Refuse).is_ok()
    }

    pub(super) fn append_vote(
        &mut self,
        vote: KeyedRecord,
        record: Option<Record>,
        waiter: VoteWaiter,
        out: &mut Effects,
    ) {
        let pending = Box::new(PendingVote { vote, record, waiter });
        if let VoteWaiter::Proposer(ReplyTo::Link(..)) = waiter {
            self.replica.peer_writes += 1;
            self.replica.peer_bytes += pending.bytes();
        }
        self.promises.are_used = true;
        self.replica.log.append_vote(pending, &mut out.log);
    }

    /// A vote is durable.
    pub(super) fn apply_vote(&mut self, now: Now, pending: Box<PendingVote>, out: &mut Effects) {
        let KeyedRecord { keyspace, token, ref key, record: ref vote } = pending.vote;
        if KeyVote(vote.view()).is_open() {
            crash_point!("change.promised");
            return self.answer_promise(now, pending, out);
        }
        let store = &mut self.replica.store;
        if let Some(Access::Pending(ticket)) =
            pending.record.as_ref().map(|it| store.apply(keyspace, token, key, it))
        {
            return self.stall(Entry::Vote(pending), ticket);
        }
        store.apply_vote(keyspace, token, key, vote.view());
        crash_point!("change.accepted");
        self.end_vote(now, &pending, Ok(Promise::default()), out);
    }

    /// Answers a durable promise with the key's record, once its value is in memory.
    fn answer_promise(&mut self, now: Now, pending: Box<PendingVote>, out: &mut Effects) {
        let KeyedRecord { keyspace, token, ref key, record: ref vote } = pending.vote;
        let held = match self.replica.store.get(keyspace, token, key) {
            Access::Pending(ticket) => {
                return drop(self.replica.waiting.insert(ticket, Waiting::Promise(pending)));
            }
            Access::Ready(Ok(record)) => Ok(ChainedRecord { record, chain: None }),
            Access::Ready(Err(_)) => self.newer_than_lost(&pending.vote).ok_or_else(|| self.unreadable()),
        };
        let result = held.and_then(|ChainedRecord { record, chain }| match record {
            Some(record) if record.newest().timestamp >= vote.newest().timestamp => {
                Err(Refusal::Promised { version: record.newest() })
            }
            record => {
                let own = self.replica.store.vote(keyspace, token, key).and_then(KeyVote::chain);
                let chain = chain.into_iter().chain(own).max_by_key(|chain| chain.ballot);
                Ok(Promise {
                    held: ChainedRecord { record, chain },
                    purged: self.votes_purged(pending.vote.bucket()),
                })
            }
        });
        self.end_vote(now, &pending, result, out);
    }

    /// The value is read. The answer is that to a repeated prepare, if the promise still stands.
    pub(super) fn answer_promise_again(&mut self, now: Now, pending: Box<PendingVote>, out: &mut Effects) {
        match self.check_ballot(&pending.vote, pending.vote.record.newest()) {
            Ok(Merge::Unchanged) => self.answer_promise(now, pending, out),
            // Its bucket was dropped.
            Ok(Merge::Changed) => self.end_vote(now, &pending, Err(Refusal::NotReplica), out),
            Err(why) => self.end_vote(now, &pending, Err(why), out),
        }
    }

    fn end_vote(
        &mut self,
        now: Now,
        pending: &PendingVote,
        result: Result<Promise, Refusal>,
        out: &mut Effects,
    ) {
        if let VoteWaiter::Proposer(ReplyTo::Link(..)) = pending.waiter {
            self.replica.peer_writes -= 1;
            self.replica.peer_bytes -= pending.bytes();
        }
        match pending.waiter {
            VoteWaiter::Proposer(reply) => self.reply_vote(now, reply, result, out),
            VoteWaiter::Pull(pull) => self.on_pulled_record(pull, &WriteResult::Acked),
            VoteWaiter::Nobody => {}
        }
    }

    fn reply_vote(
        &mut self,
        now: Now,
        to: ReplyTo<ReadHandle>,
        result: Result<Promise, Refusal>,
        out: &mut Effects,
    ) {
        match to {
            ReplyTo::Link(link, id) if self.links.inbound_peer(link).is_some() => {
                out.sends.push((link, PeerMessage::ProposeReply { id, result: Box::new(result) }));
            }
            ReplyTo::Link(..) => {}
            ReplyTo::Coordinator(handle) => {
                self.coordinator.on_propose_reply(
                    now,
                    &self.peers,
                    (self.config.node, handle),
                    result,
                    &mut self.scratch.effects,
                );
            }
        }
    }

    /// Refuses a write that a round may not have seen, and would overwrite.
    #[inline]
    pub(super) fn check_promise(&self, write: &KeyedRecord, purpose: Purpose) -> Result<(), Refusal> {
        mutant!(PutIgnoresPromise if purpose != Purpose::Hint => return Ok(()));
        mutant!(HintIgnoresPromise if purpose == Purpose::Hint => return Ok(()));
        let may_be_below = self.promises.are_used
            && Some(write.record.version.timestamp) <= self.replica.store.newest_promise(write.keyspace);
        if may_be_below { self.check_votes(write, purpose) } else { Ok(()) }
    }

    fn check_votes(&self, write: &KeyedRecord, purpose: Purpose) -> Result<(), Refusal> {
        let (KeyedRecord { keyspace, token, key, record }, store) = (write, &self.replica.store);
        let (mut vote, purged) =
            (store.vote(*keyspace, *token, key), last_of(self.votes_purged(write.bucket())));
        mutant!(PromiseForgotten => vote.take_if(|vote| !vote.is_open()));
        let promise = vote.map(KeyVote::promise);
        if Some(record.version) >= promise.max(Some(purged)) {
            return Ok(());
        }
        let held = store.held(*keyspace, *token, key);
        let newest = held.map(Held::newest);
        // A new expiry carries its value, under the old version.
        let version =
            if Some(record.version) == held.map(Held::version) { record.newest() } else { record.version };
        match (purpose, promise.filter(|promise| version < *promise)) {
            _ if held.is_some_and(|held| held.is(record.view())) => Ok(()),
            (Purpose::Hint, _)
                if Some(version) <= held.map(Held::version)
                    || newest >= promise
                    || !vote.is_some_and(KeyVote::is_open) =>
            {
                Ok(())
            }
            (_, Some(version)) => Err(Refusal::Promised { version }),
            // The record may be that of a change whose vote is purged.
            _ if purpose == Purpose::Hint || Some(record.newest()) >= newest.min(Some(purged)) => Ok(()),
            (Purpose::Write, None) => Err(Refusal::BelowSeal { sealed_ms: purged.timestamp.wall_ms() }),
            (_, None) => Err(Refusal::Promised { version: purged }),
        }
    }

    /// Up to when the votes of a bucket are purged.
    pub(super) fn votes_purged(&self, bucket: BucketId) -> Timestamp {
        self.replica.store.sealed(bucket.keyspace.for_votes(), bucket.partition)
    }

    /// Whether a bucket has or had votes.
    pub(super) fn has_votes(&self, bucket: BucketId) -> bool {
        self.promises.are_used
            && (self.votes_purged(bucket) > Timestamp(0)
                || self
                    .replica
                    .store
                    .records_in(BucketId { keyspace: bucket.keyspace.for_votes(), ..bucket })
                    > 0)
    }

    /// Whether a recent change made this record of the store.
    pub(super) fn is_of_change(&self, keyspace: KeyspaceId, key: &[u8], record: &Record) -> bool {
        self.promises.are_used
            && self
                .replica
                .store
                .vote(keyspace, self.topology.ring().token(key), key)
                .and_then(KeyVote::ballot)
                == Some(record.version)
    }

    /// A page for a peer, which may be pulling it.
    pub(super) fn with_changes(&self, keyspace: KeyspaceId, page: PageResult) -> PageResult {
        let PageResult::Page { entries, done } = page else { return page };
        let changed =
            (0..).zip(&entries).filter(|(_, (key, record))| self.is_of_change(keyspace, key, record));
        let changed: Box<[u32]> = changed.map(|(index, _)| index).collect();
        if changed.is_empty() {
            PageResult::Page { entries, done }
        } else {
            PageResult::WithChanges { entries, done, changed }
        }
    }
}
