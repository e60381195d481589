//! This replica's part in a change, such as a compare-and-set: it is the acceptor of a Paxos round for one key.
//!
//! A proposer first asks the replicas to promise its ballot, and each answers with its record. The proposer computes the
//! new record from the newest answer and asks them to accept it. A promise makes the replica refuse everything older, so
//! nothing can slip in between the two phases. For example, two nodes increment a counter with the ballots 5 and 6. A
//! replica that has promised 6 refuses to accept 5, so the first node begins again above 6, and both increments count.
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

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::{ReadHandle, WriteResult};
use quorate_membership::Placement;
use quorate_store::{Access, Held, Store};
use quorate_types::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_types::{
    BucketId, EncodedChain, KeyVote, KeyedRecord, KeyspaceId, Merge, Mono, NodeId, Now, PageStart, Record,
    Refusal, Timestamp, Token, Version, crash_point, mutant,
};
use quorate_wire::{CHAIN_BYTES_MAX, ChainedRecord, PeerMessage, Promise, Proposal, Purpose};

use super::backlog::Backlog;
use super::damage::Damage;
use super::headroom::Headroom;
use super::log_queue::{PendingVote, VoteWaiter, value_bytes};
use super::memory::check_has_value;
use super::reads::{Reads, Waiting, unreadable};
use super::storage::Storage;
use crate::checks::has_value;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::effects::Effects;
use crate::outcome::{JobResult, Outcome};
use crate::topology::ShardTopology;
use crate::waiter::{ReplyTo, Waiter};

/// A replica whose promise is open for this long finishes the round itself.
pub(crate) const RECOVER_AFTER: Duration = Duration::from_secs(2);

/// A promise that may still be open, and when that is checked.
#[derive(Debug)]
pub(crate) struct Watched {
    pub(crate) due: Mono,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) token: Token,
    pub(crate) key: Bytes,
    pub(crate) ballot: Version,
}

/// What the replica knows of its votes beside the store.
#[derive(Debug, Default)]
pub(crate) struct Votes {
    /// Whether the store has or had any vote. If not, no request looks for one.
    are_used: bool,
    /// Promises that may be open, oldest first.
    watched: VecDeque<Watched>,
}

/// What a vote needs of the replica, borrowed for one step.
pub(crate) struct Acceptor<'a> {
    pub(super) votes: &'a mut Votes,
    pub(super) storage: &'a mut Storage,
    pub(super) backlog: &'a mut Backlog,
    pub(super) reads: &'a mut Reads,
    pub(super) headroom: &'a Headroom,
    pub(super) damage: &'a Damage,
}

impl Acceptor<'_> {
    pub(crate) fn vote(
        &mut self,
        cx: &mut Context,
        token: Token,
        proposal: Proposal,
        reply: ReplyTo<ReadHandle>,
    ) {
        let writes_value = || proposal.accept.iter().flat_map(|accept| &accept.record).any(has_value);
        let disk_has_room = self.storage.check_disk(cx.counters, writes_value);
        let fits = proposal.accept.iter().try_for_each(|ChainedRecord { record, chain }| {
            check_vote_size(cx.config, &proposal.key, record.as_ref(), chain.as_ref())
        });
        if let Err(why) = fits.and(disk_has_room) {
            return reply_vote(cx, reply, Err(why));
        }
        let Proposal { keyspace, key, ballot, accept } = proposal;
        let promise = KeyedRecord { keyspace, token, key, record: KeyVote::open(ballot) };
        let has_room = if accept.is_none() && self.headroom.is_memory_full() {
            check_has_value(&self.storage.store, cx.counters, keyspace, token, &promise.key)
        } else {
            Ok(())
        };
        match has_room.and_then(|()| check_ballot(&self.storage.store, cx.topology, &promise, ballot)) {
            Err(why) => return reply_vote(cx, reply, Err(why)),
            Ok(Merge::Unchanged) => {}
            Ok(Merge::Changed) => {
                self.storage.store.apply_vote(keyspace, token, &promise.key, promise.record.view());
                self.votes.watch_promise(cx.now, &promise);
            }
        }
        let (vote, record) = match accept {
            Some(ChainedRecord { record, chain }) => {
                (KeyedRecord { record: KeyVote::closed(ballot, chain), ..promise }, record)
            }
            None => (promise, None),
        };
        self.append_vote(vote, record, VoteWaiter::Proposer(reply), cx.out);
    }

    pub(crate) fn append_vote(
        &mut self,
        vote: KeyedRecord,
        record: Option<Record>,
        waiter: VoteWaiter,
        out: &mut Effects,
    ) {
        let pending = Box::new(PendingVote { vote, record, waiter });
        if let VoteWaiter::Proposer(ReplyTo::Link(..)) = waiter {
            self.backlog.add_peer_write(pending.bytes());
        }
        self.votes.are_used = true;
        self.storage.log.append_vote(pending, &mut out.log);
    }

    /// A vote is durable, and the record that it accepts is applied.
    pub(super) fn apply_vote(&mut self, cx: &mut Context, pending: Box<PendingVote>) {
        let KeyedRecord { keyspace, token, ref key, record: ref vote } = pending.vote;
        if KeyVote(vote.view()).is_open() {
            crash_point!("change.promised");
            return self.answer_promise(cx, pending);
        }
        self.storage.store.apply_vote(keyspace, token, key, vote.view());
        crash_point!("change.accepted");
        self.end_vote(cx, &pending, Ok(Promise::default()));
    }

    /// Answers a durable promise with the key's record, once its value is in memory.
    fn answer_promise(&mut self, cx: &mut Context, pending: Box<PendingVote>) {
        let KeyedRecord { keyspace, token, ref key, record: ref vote } = pending.vote;
        let held = match self.storage.store.get(keyspace, token, key) {
            Access::Pending(ticket) => {
                return self.reads.wait_for(ticket, Waiting::Promise(pending));
            }
            Access::Ready(Ok(record)) => Ok(ChainedRecord { record, chain: None }),
            Access::Ready(Err(_)) => self
                .damage
                .newer_than_lost(&self.storage.store, &pending.vote)
                .ok_or_else(|| unreadable(cx.counters)),
        };
        let result = held.and_then(|ChainedRecord { record, chain }| match record {
            Some(record) if record.newest().timestamp >= vote.newest().timestamp => {
                Err(Refusal::Promised { version: record.newest() })
            }
            record => {
                let own = self.storage.store.vote(keyspace, token, key).and_then(KeyVote::chain);
                let chain = chain.into_iter().chain(own).max_by_key(|chain| chain.ballot);
                Ok(Promise {
                    held: ChainedRecord { record, chain },
                    purged: votes_purged(&self.storage.store, pending.vote.bucket()),
                })
            }
        });
        self.end_vote(cx, &pending, result);
    }

    /// The value is read. The answer is that to a repeated prepare, if the promise still stands.
    pub(super) fn answer_promise_again(&mut self, cx: &mut Context, pending: Box<PendingVote>) {
        match check_ballot(&self.storage.store, cx.topology, &pending.vote, pending.vote.record.newest()) {
            Ok(Merge::Unchanged) => self.answer_promise(cx, pending),
            // Its bucket was dropped.
            Ok(Merge::Changed) => self.end_vote(cx, &pending, Err(Refusal::NotReplica)),
            Err(why) => self.end_vote(cx, &pending, Err(why)),
        }
    }

    fn end_vote(&mut self, cx: &mut Context, pending: &PendingVote, result: Result<Promise, Refusal>) {
        if let VoteWaiter::Proposer(ReplyTo::Link(..)) = pending.waiter {
            self.backlog.remove_peer_write(pending.bytes());
        }
        match pending.waiter {
            VoteWaiter::Proposer(reply) => reply_vote(cx, reply, result),
            VoteWaiter::Pull(pull) => {
                cx.notify_jobs(JobResult::Written(Waiter::Pull(pull), WriteResult::Acked));
            }
            VoteWaiter::Nobody => {}
        }
    }
}

impl Votes {
    /// Refuses a write that a round may not have seen, and would overwrite.
    #[inline]
    pub(super) fn check_promise(
        &self,
        store: &Store,
        write: &KeyedRecord,
        purpose: Purpose,
    ) -> Result<(), Refusal> {
        mutant!(PutIgnoresPromise if purpose != Purpose::Hint => return Ok(()));
        mutant!(HintIgnoresPromise if purpose == Purpose::Hint => return Ok(()));
        let may_be_below =
            self.are_used && Some(write.record.version.timestamp) <= store.newest_promise(write.keyspace);
        if may_be_below { check_votes(store, write, purpose) } else { Ok(()) }
    }

    /// Whether a bucket has or had votes.
    pub(crate) fn has_votes(&self, store: &Store, bucket: BucketId) -> bool {
        self.are_used
            && (votes_purged(store, bucket) > Timestamp(0)
                || store.records_in(BucketId { keyspace: bucket.keyspace.for_votes(), ..bucket }) > 0)
    }

    pub(crate) fn watch_promise(&mut self, now: Now, promise: &KeyedRecord) {
        let KeyedRecord { keyspace, token, ref key, ref record } = *promise;
        // A client's key is a part of its frame, which it would keep in memory.
        let (due, key) = (now.mono + RECOVER_AFTER, Bytes::copy_from_slice(key));
        self.watched.push_back(Watched { due, keyspace, token, key, ballot: record.newest() });
    }

    /// Finds the votes of the store at a start, and the open ones once it is loaded.
    pub(crate) fn find_promises(&mut self, storage: &Storage, topology: &ShardTopology) {
        let store = &storage.store;
        for keyspace in topology.current().keyspaces().map(Placement::id) {
            if store.stats().all(|(id, _)| id != keyspace.for_votes()) {
                continue;
            }
            self.are_used = true;
            if store.is_loading() {
                return;
            }
            let page = |partition| {
                store.page(keyspace.for_votes(), partition, PageStart::First, usize::MAX, usize::MAX).ready()
            };
            for (key, vote) in topology.partitions().filter_map(page).flat_map(|page| page.entries) {
                let (vote, token) = (KeyVote(vote.view()), topology.ring().token(&key));
                let watched = Watched { due: Mono(0), keyspace, token, key, ballot: vote.promise() };
                self.watched.extend(vote.is_open().then_some(watched));
            }
        }
    }

    pub(crate) fn are_used(&self) -> bool {
        self.are_used
    }

    pub(crate) fn oldest_promise(&self) -> Option<&Watched> {
        self.watched.front()
    }

    pub(crate) fn take_due_promise(&mut self, now: Now) -> Option<Watched> {
        self.watched.pop_front_if(|first| first.due <= now.mono)
    }

    pub(super) fn set_used(&mut self) {
        self.are_used = true;
    }
}

/// The highest version of a time.
fn last_of(time: Timestamp) -> Version {
    Version::new(time, NodeId(u32::MAX))
}

/// Refuses a vote that does not fit into a record of the log, which has the key twice.
pub(super) fn check_vote_size(
    config: &ShardConfig,
    key: &[u8],
    record: Option<&Record>,
    chain: Option<&EncodedChain>,
) -> Result<(), Refusal> {
    let (value, chain) = (value_bytes(record), chain.map_or(0, |chain| chain.bytes.len()));
    let room = (config.limits.record_bytes_max + KEY_BYTES_MAX).checked_sub(2 * key.len() + chain);
    match room.filter(|_| chain <= CHAIN_BYTES_MAX).map(|room| room.min(VALUE_BYTES_MAX)) {
        Some(room) if value <= room => Ok(()),
        room => Err(Refusal::ValueTooLarge { bytes: value as u64, bytes_max: room.unwrap_or(0) as u64 }),
    }
}

pub(super) fn reply_vote(cx: &mut Context, to: ReplyTo<ReadHandle>, result: Result<Promise, Refusal>) {
    match to {
        ReplyTo::Link(link, id) if cx.peers.links().inbound_peer(link).is_some() => {
            cx.out.sends.push((link, PeerMessage::ProposeReply { id, result: Box::new(result) }));
        }
        ReplyTo::Link(..) => {}
        ReplyTo::Coordinator(handle) => cx.emit(Outcome::Voted(handle, result)),
    }
}

/// Whether `ballot` raises the promise. Two ballots never have one timestamp: a round uses other versions of it too.
fn check_ballot(
    store: &Store,
    topology: &ShardTopology,
    of: &KeyedRecord,
    ballot: Version,
) -> Result<Merge, Refusal> {
    let partition = of.token.partition();
    let mut is_complete = topology.is_complete(partition);
    mutant!(LostDiskPromises => is_complete = true);
    if !is_complete {
        return Err(Refusal::CatchingUp);
    }
    let sealed = store.sealed(of.keyspace, partition).max(votes_purged(store, of.bucket()));
    let promise = store.vote(of.keyspace, of.token, &of.key).map(KeyVote::promise);
    match promise.unwrap_or(last_of(sealed)).max(last_of(sealed)) {
        version if version == ballot => Ok(Merge::Unchanged),
        version if version.timestamp < ballot.timestamp => Ok(Merge::Changed),
        version => Err(Refusal::Promised { version }),
    }
}

fn check_votes(store: &Store, write: &KeyedRecord, purpose: Purpose) -> Result<(), Refusal> {
    let KeyedRecord { keyspace, token, key, record } = write;
    let (mut vote, purged) =
        (store.vote(*keyspace, *token, key), last_of(votes_purged(store, write.bucket())));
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
pub(super) fn votes_purged(store: &Store, bucket: BucketId) -> Timestamp {
    store.sealed(bucket.keyspace.for_votes(), bucket.partition)
}
