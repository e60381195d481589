//! Votes that promise and accept in one step: combined proposals of peers, and direct changes of the only copy.
//!
//! A promise is answered once all earlier records of the log are applied. These votes don't wait for that, so they look at the
//! store and at the records that wait for the log. Source: docs/internals/adr/0023-changes-take-fewer-steps.md.

use quorate_coordinator::{Head, ReadHandle};
use quorate_types::{BucketId, KeyVote, KeyedRecord, Record, Refusal, Token, Version, mutant};
use quorate_wire::{Base, ChainedRecord, CombinedProposal, Promise, Proposal};

use super::{Acceptor, KeyRef, check_complete, last_of, reply_vote, votes_purged};
use crate::context::Context;
use crate::replica::log_queue::VoteWaiter;
use crate::replica::room;
use crate::waiter::ReplyTo;

/// What a key will hold once the log is applied.
pub(crate) struct Latest {
    pub(crate) newest: Promise,
    /// The version that a ballot must exceed.
    pub(crate) above: Version,
    /// Whether no record of the key waits for the log.
    pub(crate) is_applied: bool,
    /// Whether a round may be under way.
    pub(crate) is_promised: bool,
}

impl Acceptor<'_> {
    /// The state of the key of `head`, or `None` if only a round can find it out or judge whether there is room.
    pub(crate) fn latest(&mut self, cx: &Context, head: &Head) -> Option<Latest> {
        let Head { keyspace, token, ref key, .. } = *head;
        let (store, bucket) = (&self.storage.store, BucketId { keyspace, partition: token.partition() });
        let may_promise =
            check_complete(cx.topology, bucket).and(self.votes.pauses.check(cx.now.mono, keyspace));
        if self.headroom.is_memory_full() || may_promise.is_err() {
            return None;
        }
        let vote = store.vote(keyspace, token, key);
        let recent = self.votes.recent.get(keyspace, token, key).map(|promise| promise.ballot);
        let record = if head.needs_value {
            store.read(keyspace, token, key)
        } else {
            store.read_without_value(keyspace, token, key)
        };
        let mut held = ChainedRecord { record: record.ready()?, chain: vote.and_then(KeyVote::chain) };
        let mut is_applied = true;
        for (record, pending) in self.votes.unapplied.records_of(&self.storage.log, keyspace, token, key)? {
            is_applied = false;
            held.record =
                Some(held.record.take().map_or_else(|| record.clone(), |older| older.merged(record)));
            let Some(pending) = pending else { continue };
            let chain = KeyVote(pending.vote.record.view()).chain();
            held.chain = held.chain.take().into_iter().chain(chain).max_by_key(|chain| chain.ballot);
            // A direct change is newer than everything before it.
            if matches!(pending.waiter, VoteWaiter::Direct(_)) {
                break;
            }
        }
        let purged = votes_purged(store, bucket);
        let versions = [recent, vote.map(KeyVote::promise), held.record.as_ref().map(Record::newest)];
        Some(Latest {
            above: versions
                .into_iter()
                .flatten()
                .fold(last_of(store.sealed(keyspace, bucket.partition).max(purged)), Ord::max),
            newest: Promise { held, purged },
            is_applied,
            is_promised: recent.is_some() || vote.is_some_and(KeyVote::is_open),
        })
    }

    /// Accepts a proposal that was computed from [`Acceptor::latest`] in this same step.
    pub(crate) fn accept_direct(
        &mut self,
        cx: &mut Context,
        token: Token,
        proposal: Proposal,
        handle: ReadHandle,
    ) {
        assert!(proposal.ballot.node == cx.config.node, "the ballot of another node skips its first phase");
        match self.check_fits(cx, token, &proposal) {
            Ok(()) => self.promise_and_accept(cx, token, proposal, VoteWaiter::Direct(handle)),
            Err(why) => reply_vote(cx, ReplyTo::Coordinator(handle), Err(why)),
        }
    }

    /// Accepts the proposal of a link or a commit of the local coordinator, or returns why it is refused.
    pub(crate) fn accept_combined(
        &mut self,
        cx: &mut Context,
        token: Token,
        proposal: CombinedProposal,
        reply: ReplyTo<ReadHandle>,
    ) -> Result<(), Refusal> {
        let (base, proposal) = (proposal.base, proposal.into_accept());
        self.check_fits(cx, token, &proposal)?;
        room::check_memory_for_promise(cx, &self.storage.store, self.headroom, token, &proposal)?;
        check_complete(cx.topology, BucketId { keyspace: proposal.keyspace, partition: token.partition() })?;
        self.votes.pauses.check(cx.now.mono, proposal.keyspace)?;
        self.check_base(token, &proposal, base)?;
        let waiter = match reply {
            ReplyTo::Link(link, id) => VoteWaiter::Combined(link, id),
            ReplyTo::Coordinator(_) => VoteWaiter::Proposer(reply),
        };
        self.promise_and_accept(cx, token, proposal, waiter);
        Ok(())
    }

    /// Refuses unless this replica would promise the ballot, and a round with its answer would build on `base` at once.
    fn check_base(&mut self, token: Token, proposal: &Proposal, base: Base) -> Result<(), Refusal> {
        let (store, &Proposal { keyspace, ref key, ballot, .. }) = (&self.storage.store, proposal);
        let vote = store.vote(keyspace, token, key);
        mutant!(transactions::CommitAsPut if base == Base::Older => return Ok(()));
        mutant!(transactions::CommitBelowSeal if base == Base::Older && vote.is_none() && store.held(keyspace, token, key).is_none() => return Ok(()));
        self.votes.check_ballot(store, KeyRef { keyspace, token, key }, || vote, ballot)?;
        let mut versions =
            store.held(keyspace, token, key).map(|held| (held.version(), held.expiry().version));
        let mut chain = vote.and_then(KeyVote::ballot);
        let unapplied = self.votes.unapplied.records_of(&self.storage.log, keyspace, token, key);
        for (record, pending) in unapplied.ok_or(Refusal::Promised { version: ballot })? {
            let (value, expiry) = versions.unwrap_or((record.version, record.expiry.version));
            versions = Some((value.max(record.version), expiry.max(record.expiry.version)));
            chain = chain.max(pending.and_then(|pending| KeyVote(pending.vote.record.view()).ballot()));
        }
        // A chain that was purged here may have been newer than that of the base.
        let purged = votes_purged(store, BucketId { keyspace, partition: token.partition() });
        let chain = chain.map_or(purged, |ballot| ballot.timestamp.max(purged));
        let newest = versions.map(|(value, expiry)| value.max(expiry));
        let mut is_same_base = match base {
            Base::Change(base) => newest <= Some(base) && chain <= base.timestamp,
            Base::Older => newest < Some(ballot) && chain < ballot.timestamp,
            // A round builds on a put without confirming it only if a majority has that put.
            Base::Other { versions: theirs, chain: their_chain } => {
                mutant!(changes::MinorityPutIsBase => versions = versions.max(theirs));
                versions == theirs && chain <= their_chain
            }
        };
        mutant!(changes::BaseIgnored => is_same_base = true);
        if is_same_base {
            Ok(())
        } else {
            Err(Refusal::Promised { version: newest.unwrap_or(ballot).max(ballot) })
        }
    }

    fn promise_and_accept(&mut self, cx: &mut Context, token: Token, proposal: Proposal, waiter: VoteWaiter) {
        let Proposal { keyspace, key, ballot, accept, .. } = proposal;
        let ChainedRecord { record, chain } = accept.unwrap_or_default();
        let vote = KeyedRecord { keyspace, token, key, record: KeyVote::closed(ballot, chain) };
        self.votes.recent.insert(&vote, cx.now.mono);
        self.append_vote(vote, record, waiter, cx.out);
    }
}
