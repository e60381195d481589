//! This replica's part in a change, such as a compare-and-set: it is the acceptor of a Paxos round for one key.
//!
//! A proposer first asks the replicas to promise its ballot, and each answers with its record. The proposer computes the
//! new record from the newest answer and asks them to accept it. A promise makes the replica refuse everything older, so
//! nothing can slip in between the two phases. For example, two nodes increment a counter with the ballots 5 and 6. A
//! replica that has promised 6 refuses to accept 5, so the first node begins again above 6, and both increments count.
//!
//! | arrives | taken if |
//! |---|---|
//! | prepare | its ballot is above the promise and the record, and no truncation [pauses] promises |
//! | accept | its ballot is not below the promise |
//! | accept that names the [next ballot](next_ballot) | the same, and no truncation pauses promises |
//! | put, write-back | its version is not below the promise, or it is the record |
//! | hint, pulled record | it or the record is not below an open promise; a pulled record also if this replica is incomplete |
//!
//! Invariants:
//! - a promise takes effect when it is appended to the log, and is answered when it is durable, with all writes before it;
//! - record and chain are one entry of the log;
//! - purged votes count as a promise of their partition;
//! - an incomplete replica does not vote: it may have lost a promise.

mod next_ballot;
pub(super) mod pauses;
mod single_step;
mod unapplied;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::{ReadHandle, WriteResult};
use quorate_membership::Placement;
use quorate_serial::is_journal_key;
use quorate_store::{Access, Held, Store};
use quorate_types::{
    BucketId, KeyVote, KeyedRecord, KeyspaceId, Limit, Merge, Mono, NodeId, Now, Record, Refusal, Timestamp,
    Token, Version, crash_point, mutant,
};
use quorate_wire::{ChainedRecord, PeerMessage, Promise, Proposal, Purpose};

use self::pauses::Pauses;
use self::unapplied::Unapplied;
use super::backlog::Backlog;
use super::damage::Damage;
use super::headroom::Headroom;
use super::log_queue::{PendingVote, VoteWaiter};
use super::reads::{Reads, Waiting, unreadable};
use super::recent_promises::{OpenPromise, RecentPromises};
use super::room;
use super::storage::Storage;
use super::truncation::newest_of;
use crate::clock::Clock;
use crate::context::Context;
use crate::effects::Effects;
use crate::outcome::{JobResult, Outcome};
use crate::topology::ShardTopology;
use crate::waiter::{ReplyTo, Waiter};

/// A replica whose promise is open for this long finishes the round itself.
pub(crate) const RECOVER_AFTER: Duration = Duration::from_secs(2);

/// What the replica knows of its votes beside the store.
#[derive(Debug, Default)]
pub(crate) struct Votes {
    /// Whether the store has or had any vote. If not, no request looks for one.
    are_used: bool,
    recent: RecentPromises,
    /// The promises of the store that may be open, each with the time at which that is checked.
    watched: VecDeque<(Mono, OpenPromise)>,
    unapplied: Unapplied,
    pauses: Pauses,
}

/// One key of one keyspace.
#[derive(Clone, Copy)]
struct KeyRef<'a> {
    keyspace: KeyspaceId,
    token: Token,
    key: &'a [u8],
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
        if let Err(why) = self.try_vote(cx, token, proposal, reply) {
            reply_vote(cx, reply, Err(why));
        }
    }

    /// Accepts a proposal of the local coordinator, which the other replicas may decide without this one.
    pub(crate) fn accept_last(
        &mut self,
        cx: &mut Context,
        token: Token,
        proposal: Proposal,
        handle: ReadHandle,
        sync_delay: Duration,
    ) {
        let (ballot, reply) = (proposal.ballot, ReplyTo::Coordinator(handle));
        match self.try_vote(cx, token, proposal, reply) {
            Ok(()) => {
                self.votes.recent.set_lagging(token, ballot);
                if !sync_delay.is_zero() {
                    self.storage.deferred.add_last(&self.storage.log, cx.now.mono + sync_delay);
                }
            }
            Err(why) => reply_vote(cx, reply, Err(why)),
        }
    }

    fn try_vote(
        &mut self,
        cx: &mut Context,
        token: Token,
        proposal: Proposal,
        reply: ReplyTo<ReadHandle>,
    ) -> Result<(), Refusal> {
        self.check_fits(cx, token, &proposal)?;
        // These two refuse only the start of a round. One that has its promises may finish.
        if proposal.accept.is_none() || proposal.next.is_some() {
            self.votes.pauses.check(cx.now.mono, proposal.keyspace)?;
            room::check_memory_for_promise(cx, &self.storage.store, self.headroom, token, &proposal)?;
        }
        let Proposal { keyspace, key, ballot, accept, next, omits_value } = proposal;
        let (vote, record) = match accept {
            Some(ChainedRecord { record, chain }) => (KeyVote::closed(ballot, chain), record),
            None => (KeyVote::open(ballot), None),
        };
        let vote = KeyedRecord { keyspace, token, key, record: vote };
        // A repeated prepare must not open a promise that is closed.
        if self.check_vote(cx, &vote)? == Merge::Changed || record.is_some() {
            self.votes.recent.insert(&vote, cx.now.mono);
        }
        match next {
            Some(next) => self.accept_and_promise(cx, vote, record, next, reply),
            None if omits_value => self.append_vote(vote, record, VoteWaiter::Deleter(reply), cx.out),
            None => self.append_vote(vote, record, VoteWaiter::Proposer(reply), cx.out),
        }
        Ok(())
    }

    /// Whether `vote` raises the promise of its key, or why it is refused.
    fn check_vote(&self, cx: &Context, vote: &KeyedRecord) -> Result<Merge, Refusal> {
        let (store, &KeyedRecord { keyspace, token, ref key, ref record }) = (&self.storage.store, vote);
        check_complete(cx.topology, vote.bucket())?;
        let ballot = KeyVote(record.view()).promise();
        self.votes.check_ballot(
            store,
            KeyRef { keyspace, token, key },
            || store.vote(keyspace, token, key),
            ballot,
        )
    }

    /// Refuses a proposal that its keyspace does not take, or for which the log or the disk has no room. Every proposal passes here.
    fn check_fits(&self, cx: &mut Context, token: Token, proposal: &Proposal) -> Result<(), Refusal> {
        check_takes_rounds(cx.topology, proposal)?;
        room::check_disk_for_proposal(cx, self.storage, token, proposal)
    }

    pub(crate) fn append_vote(
        &mut self,
        vote: KeyedRecord,
        record: Option<Record>,
        waiter: VoteWaiter,
        out: &mut Effects,
    ) {
        assert!(
            record.is_none() || !KeyVote(vote.record.view()).is_open(),
            "a promise is logged with a record"
        );
        let is_commit =
            record.is_some() && is_journal_key(&vote.key) && !matches!(waiter, VoteWaiter::Pull(_));
        self.storage.serial_writes += u64::from(is_commit);
        let pending = Box::new(PendingVote { vote, record, waiter });
        if waiter.is_peer() {
            self.backlog.add_peer_write(pending.bytes());
        }
        self.votes.are_used = true;
        self.storage.log.append_vote(pending, &mut out.log);
        self.storage.sync_atomic(&mut out.log);
    }

    /// A vote is durable. If it accepts a record, the store has both already.
    pub(super) fn apply_vote(&mut self, cx: &mut Context, pending: Box<PendingVote>) {
        let KeyedRecord { keyspace, token, ref key, record: ref vote } = pending.vote;
        if KeyVote(vote.view()).is_open() {
            crash_point!("change.promised");
            return match pending.waiter {
                VoteWaiter::NextBallot(_) => self.answer_next_ballot(cx, &pending),
                _ => self.answer_promise(cx, pending),
            };
        }
        if pending.record.is_none() {
            self.storage.store.apply_vote(keyspace, token, key, vote.view());
        }
        self.votes.recent.close(&pending.vote);
        crash_point!("change.accepted");
        self.end_vote(cx, &pending, Ok(Promise::default()));
    }

    /// Answers a durable promise with the key's record, once its value is in memory if that is needed.
    fn answer_promise(&mut self, cx: &mut Context, pending: Box<PendingVote>) {
        let KeyedRecord { keyspace, token, ref key, record: ref vote } = pending.vote;
        let store = &mut self.storage.store;
        let found = match pending.waiter {
            VoteWaiter::Deleter(_) => store.read_without_value(keyspace, token, key).ready(),
            _ => None,
        };
        let held =
            match found.map_or_else(|| store.get(keyspace, token, key), |record| Access::Ready(Ok(record))) {
                Access::Pending(ticket) => {
                    return self.reads.wait_for(ticket, Waiting::Promise(pending));
                }
                Access::Ready(Ok(record)) => Ok(ChainedRecord { record, chain: None }),
                Access::Ready(Err(_)) => {
                    // A newer record of another replica is kept only for a promise that the store shows.
                    self.votes.store_promises(self.storage);
                    self.damage
                        .newer_than_lost(&self.storage.store, &pending.vote)
                        .ok_or_else(|| unreadable(cx.counters))
                }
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
        match self.check_vote(cx, &pending.vote) {
            Ok(Merge::Unchanged) => self.answer_promise(cx, pending),
            // Its bucket was dropped.
            Ok(Merge::Changed) => self.end_vote(cx, &pending, Err(Refusal::NotReplica)),
            Err(why) => self.end_vote(cx, &pending, Err(why)),
        }
    }

    fn end_vote(&mut self, cx: &mut Context, pending: &PendingVote, result: Result<Promise, Refusal>) {
        if pending.waiter.is_peer() {
            self.backlog.remove_peer_write(pending.bytes());
        }
        match pending.waiter {
            VoteWaiter::Proposer(reply) | VoteWaiter::Deleter(reply) | VoteWaiter::NextBallot(reply) => {
                reply_vote(cx, reply, result);
            }
            VoteWaiter::Direct(handle) => reply_vote(cx, ReplyTo::Coordinator(handle), result),
            VoteWaiter::Combined(link, id) => cx.peers.send_accepted(link, id, cx.out),
            VoteWaiter::Pull(pull) => {
                cx.notify_jobs(JobResult::Written(Waiter::Pull(pull), WriteResult::Acked));
            }
            VoteWaiter::BeforeNextBallot(_) | VoteWaiter::Nobody => {}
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
        let newest = || store.newest_promise(write.keyspace).unwrap_or_default().max(self.recent.newest());
        if !self.are_used || write.record.version.timestamp > newest() {
            return Ok(());
        }
        let mut recent = self.recent.get(write.keyspace, write.token, &write.key);
        mutant!(changes::RecentPromiseIgnored => recent = None);
        check_votes(store, recent.map(|promise| promise.ballot), write, purpose)
    }

    /// Whether `ballot` raises the promise of a key with the `stored` vote. Two ballots never have one timestamp: a round
    /// uses other versions of it too.
    fn check_ballot<'a>(
        &self,
        store: &Store,
        KeyRef { keyspace, token, key }: KeyRef<'_>,
        stored: impl FnOnce() -> Option<KeyVote<'a>>,
        ballot: Version,
    ) -> Result<Merge, Refusal> {
        let partition = token.partition();
        let sealed = last_of(
            store.sealed(keyspace, partition).max(votes_purged(store, BucketId { keyspace, partition })),
        );
        let recent = self.recent.get(keyspace, token, key).map(|promise| promise.ballot);
        match recent.or_else(|| stored().map(KeyVote::promise)).unwrap_or(sealed).max(sealed) {
            version if version == ballot => Ok(Merge::Unchanged),
            version if version.timestamp < ballot.timestamp => Ok(Merge::Changed),
            version => Err(Refusal::Promised { version }),
        }
    }

    pub(super) fn recent(&self) -> &RecentPromises {
        &self.recent
    }

    /// Moves the [`RecentPromises`] to the store.
    pub(crate) fn store_promises(&mut self, storage: &mut Storage) {
        for promise in self.recent.take_all() {
            let OpenPromise { keyspace, token, ref key, ballot, .. } = promise;
            storage.store.apply_vote(keyspace, token, key, KeyVote::open(ballot).view());
            // A client's key is a part of its frame, which it would keep in memory.
            self.watch_promise(OpenPromise { key: Bytes::copy_from_slice(key), ..promise });
        }
    }

    /// A timestamp that no ballot of `keyspace` exceeds, of which this replica has heard.
    pub(super) fn newest_ballot(
        &mut self,
        storage: &mut Storage,
        clock: &Clock,
        keyspace: KeyspaceId,
    ) -> Timestamp {
        self.store_promises(storage);
        newest_of(&storage.store, clock, keyspace.for_votes())
    }

    pub(super) fn pauses(&mut self) -> &mut Pauses {
        &mut self.pauses
    }

    /// When [`Votes::store_promises`] is due.
    pub(crate) fn store_due(&self) -> Option<Mono> {
        self.recent.due()
    }

    /// Whether a bucket has or had votes.
    pub(crate) fn has_votes(&self, store: &Store, bucket: BucketId) -> bool {
        self.are_used && (votes_purged(store, bucket) > Timestamp(0) || store.has_votes(bucket))
    }

    /// Whether a promise of the store is still open, and no higher one has followed it.
    pub(crate) fn is_open(&self, store: &Store, promise: &OpenPromise) -> bool {
        self.open_ballot(store, promise) == Some(promise.ballot)
    }

    /// Whether a round in `keyspace` may be unfinished. O(promises that are open or recent).
    pub(crate) fn has_open_promise(&self, store: &Store, keyspace: KeyspaceId) -> bool {
        let mut watched = self.watched.iter().map(|(_, promise)| promise);
        self.recent.has_any_in(keyspace)
            || watched.any(|it| it.keyspace == keyspace && self.is_open(store, it))
    }

    /// The ballot that is now open for the key of `promise`.
    pub(crate) fn open_ballot(&self, store: &Store, promise: &OpenPromise) -> Option<Version> {
        let OpenPromise { keyspace, token, ref key, .. } = *promise;
        let stored = || store.vote(keyspace, token, key).filter(|vote| vote.is_open()).map(KeyVote::promise);
        self.recent.get(keyspace, token, key).map(|recent| recent.ballot).or_else(stored)
    }

    pub(crate) fn watch_promise(&mut self, promise: OpenPromise) {
        self.watched.push_back((promise.since + RECOVER_AFTER, promise));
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
            // Votes are purged within `purge_delay`, so their number follows the recent changes and not the data.
            let votes =
                topology.partitions().flat_map(|partition| store.records_of(keyspace.for_votes(), partition));
            for (key, vote) in votes.filter_map(|(key, held)| Some((key, held.resident()?))) {
                if KeyVote(vote).is_open() {
                    let (token, key) = (topology.ring().token(key), Bytes::copy_from_slice(key));
                    let vote = KeyedRecord { keyspace, token, key, record: vote.to_record() };
                    self.watched.push_back((Mono(0), OpenPromise::of(&vote, Mono(0))));
                }
            }
        }
    }

    pub(crate) fn are_used(&self) -> bool {
        self.are_used
    }

    /// When the next promise of the store must be checked.
    pub(crate) fn check_due(&self) -> Option<Mono> {
        self.watched.front().map(|(due, _)| *due)
    }

    pub(crate) fn take_due_promise(&mut self, now: Now) -> Option<OpenPromise> {
        self.watched.pop_front_if(|(due, _)| *due <= now.mono).map(|(_, promise)| promise)
    }

    pub(super) fn set_used(&mut self) {
        self.are_used = true;
    }
}

/// The highest version of a time.
fn last_of(time: Timestamp) -> Version {
    Version::new(time, NodeId(u32::MAX))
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

/// Refuses a round from the time when its keyspace was ordinary.
fn check_takes_rounds(topology: &ShardTopology, proposal: &Proposal) -> Result<(), Refusal> {
    topology.check_not_sealed(proposal.keyspace)?;
    mutant!(conversion::PromiseOutlivesConversion => return Ok(()));
    if topology.is_left_to_runner(proposal.keyspace, &proposal.key) {
        return Err(Refusal::overloaded(Limit::Conversion));
    }
    Ok(())
}

fn check_complete(topology: &ShardTopology, bucket: BucketId) -> Result<(), Refusal> {
    mutant!(LostDiskPromises => return Ok(()));
    if topology.is_complete(bucket) { Ok(()) } else { Err(Refusal::CatchingUp) }
}

// Not inlined, so that a write above all promises stays cheap.
#[inline(never)]
fn check_votes(
    store: &Store,
    recent: Option<Version>,
    write: &KeyedRecord,
    purpose: Purpose,
) -> Result<(), Refusal> {
    let KeyedRecord { keyspace, token, key, record } = write;
    let (mut vote, purged) =
        (store.vote(*keyspace, *token, key), last_of(votes_purged(store, write.bucket())));
    mutant!(PromiseForgotten => vote.take_if(|vote| !vote.is_open()));
    let (promise, is_open) =
        (vote.map(KeyVote::promise).max(recent), recent.is_some() || vote.is_some_and(KeyVote::is_open));
    if Some(record.version) >= promise.max(Some(purged)) {
        return Ok(());
    }
    let held = store.held(*keyspace, *token, key);
    let newest = held.map(Held::newest);
    // A new expiry carries its value, under the old version.
    let version =
        if Some(record.version) == held.map(Held::version) { record.newest() } else { record.version };
    mutant!(sequences::HintedExpiryIgnoresPromise
        if purpose == Purpose::Hint && Some(version) <= held.map(Held::version) => return Ok(()));
    // An older value can still carry a newer expiry, which the merge would take.
    let is_obsolete = Some(version) <= held.map(Held::version) && Some(record.newest()) <= newest;
    match (purpose, promise.filter(|promise| version < *promise)) {
        _ if held.is_some_and(|held| held.is(record.view())) => Ok(()),
        (Purpose::Hint, _) if is_obsolete || newest >= promise || !is_open => Ok(()),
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
