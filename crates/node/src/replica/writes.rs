//! Admits the writes of this shard itself, and pulled records, to the log.

use quorate_antientropy::PurgedSiblings;
use quorate_coordinator::WriteResult;
use quorate_store::Access;
use quorate_store::log::PartitionMark;
use quorate_types::{
    BucketId, EncodedChain, KeyVote, KeyedRecord, NodeId, Refusal, Timestamp, crash_point, mutant,
};
use quorate_wire::Purpose;

use super::log_queue::VoteWaiter;
use super::order::check_order;
use super::reads::unreadable;
use super::siblings::{check_mergeable, fetch_for_merge};
use super::voting::votes_purged;
use super::{LocalReplica, room};
use crate::context::Context;
use crate::effects::Effects;
use crate::waiter::{Mutation, Waiter};

impl LocalReplica {
    /// Appends a write of this shard to the log. Returns its result if that is known at once.
    pub(crate) fn write(&mut self, cx: &mut Context, mutation: Mutation) -> Option<WriteResult> {
        // Requests wait for their partition; a hint is sent again.
        if !self.storage.store.load(mutation.write.token.partition()) {
            return Some(WriteResult::Refused(Refusal::Incomplete));
        }
        let Mutation { write, purpose, .. } = &mutation;
        // A round that has this replica's promise may not have seen the write, and would overwrite it after its acknowledgement.
        let mut promised = self.check_promise(cx, write, *purpose);
        mutant!(OwnCopyIgnoresPromise => promised = Ok(()));
        let has_room = room::check_disk(cx, &self.storage, write);
        let admitted = has_room.and(promised).and_then(|()| self.should_log(cx, write, *purpose));
        // This also sees the refusals, so that one for a promise or a seal reports the version that a new attempt must exceed.
        let should_log = check_order(cx, self.store(), write, *purpose, admitted);
        match should_log {
            Ok(true) => {
                self.append_write(cx, mutation);
                crash_point!("write.queued");
                None
            }
            // It is obsolete. A refusal would only make its sender try again.
            Ok(false) => Some(WriteResult::Acked),
            Err(refusal) => Some(WriteResult::Refused(refusal)),
        }
    }

    /// Appends a write that has passed all checks.
    #[inline]
    pub(super) fn append_write(&mut self, cx: &mut Context, mutation: Mutation) {
        let is_serial = cx.topology.is_serial(mutation.write.keyspace);
        fetch_for_merge(&mut self.storage.store, &mutation.write);
        self.storage.log.append(mutation, &mut cx.out.log);
        // The write leaves the journal when it is acknowledged, and losing it then would tear its transaction.
        if is_serial {
            self.storage.serial_writes += 1;
            self.storage.sync_atomic(&mut cx.out.log);
        }
    }

    /// Appends `writes` as one atomic batch, unless any would be refused. They must be newer than all that their keys have or await.
    pub(crate) fn write_batch(&mut self, cx: &mut Context, writes: Vec<KeyedRecord>, waiter: Waiter) -> bool {
        /// More than the log needs for a record besides its key and value.
        const OVERHEAD_BYTES: usize = 96;
        let (purpose, followers) = (Purpose::Write, writes.len() - 1);
        let bytes: usize = writes.iter().map(|write| write.bytes() + OVERHEAD_BYTES).sum();
        let is_admitted = bytes <= cx.config.limits.record_bytes_max
            && writes.iter().all(|write| {
                room::check_disk(cx, &self.storage, write).is_ok()
                    && self.should_log(cx, write, purpose) == Ok(true)
            });
        if is_admitted {
            let mut writes = writes.into_iter();
            let write = writes.next().expect("a batch has a write");
            self.append_write(cx, Mutation { write, purpose, waiter });
            self.storage.sync_atomic(&mut cx.out.log);
            cx.out.log.begin_batch(followers);
            for write in writes {
                self.append_write(cx, Mutation { write, purpose, waiter: Waiter::InBatch });
            }
        }
        is_admitted
    }

    /// Appends a record that anti-entropy has pulled. Returns `false` if the store has it already.
    pub(crate) fn append_pulled(
        &mut self,
        cx: &mut Context,
        pull: u64,
        write: KeyedRecord,
        chain: Option<EncodedChain>,
    ) -> Result<bool, Refusal> {
        let waiter = Waiter::Pull(pull);
        if !cx.topology.current().is_held_by(write.bucket(), cx.config.node) {
            return Err(Refusal::NotReplica);
        }
        cx.topology.check_not_closed(write.keyspace)?;
        if cx.topology.is_withheld(write.keyspace) {
            return Err(Refusal::CatchingUp);
        }
        let ballot = || self.store().vote(write.keyspace, write.token, &write.key).and_then(KeyVote::ballot);
        let chain = chain.filter(|chain| Some(chain.ballot) > ballot());
        // This precedes the checks of room, so that a full replica can finish a pull that brings it nothing new.
        if chain.is_none()
            && let Some(held) = self.store().held(write.keyspace, write.token, &write.key)
            && held.includes(write.record.view())
        {
            return Ok(false);
        }
        check_mergeable(cx, self.store(), &write)?;
        room::check_pulled(cx, &self.storage, &mut self.memory, &write, chain.as_ref())?;
        // An incomplete replica does not vote, so no round may be able to end the promises of its old disk.
        let is_incomplete = self.incoming.is_pending(write.bucket())
            && cx.topology.is_catching_up(write.bucket())
            && !cx.topology.is_equal_up_to_seal(write.bucket());
        if !is_incomplete {
            self.check_promise(cx, &write, Purpose::Hint)?;
        }
        if let Some(chain) = chain {
            let vote = KeyedRecord { record: KeyVote::closed(chain.ballot, Some(chain)), ..write };
            self.acceptor().append_vote(vote, Some(write.record), VoteWaiter::Pull(pull), cx.out);
        } else {
            fetch_for_merge(&mut self.storage.store, &write);
            self.storage.log.append(Mutation { write, purpose: Purpose::Repair, waiter }, &mut cx.out.log);
        }
        Ok(true)
    }

    /// [`LocalReplica::append_pulled`] of the deletion of `purged` siblings. If it is pending, call it again after that fetch.
    pub(crate) fn append_deletion_of(
        &mut self,
        cx: &mut Context,
        pull: u64,
        purged: &PurgedSiblings,
    ) -> Access<Result<bool, Refusal>> {
        let (keyspace, key) = (purged.bucket.keyspace, purged.key.clone());
        let (store, token) = (&mut self.storage.store, cx.topology.ring().token(&key));
        let held = store.held(keyspace, token, &key);
        mutant!(cold::PurgeSkipsColdSiblings if held.is_some_and(|held| held.resident().is_none()) => return Access::Ready(Ok(false)));
        if held.is_none_or(|held| held.merged_versions().all(|version| version.timestamp > purged.through)) {
            return Access::Ready(Ok(false));
        }
        Access::Ready(match store.get_siblings(keyspace, token, &key) {
            Access::Pending(ticket) => return Access::Pending(ticket),
            Access::Ready(Err(_)) => Err(unreadable(cx.counters)),
            Access::Ready(Ok(own)) => purged.deletion(own).map_or(Ok(false), |record| {
                self.append_pulled(cx, pull, KeyedRecord { keyspace, token, key, record }, None)
            }),
        })
    }

    /// Sends a record that this node kept for `owner`, which may be this node. Returns the result if it is known at once.
    pub(crate) fn deliver(
        &mut self,
        cx: &mut Context,
        owner: NodeId,
        mutation: Mutation,
    ) -> Option<WriteResult> {
        if cx.topology.is_withheld(mutation.write.keyspace) {
            Some(WriteResult::Refused(Refusal::Unreachable))
        } else if owner != cx.config.node {
            let wait_ms = u32::try_from(cx.config.handoff.wait.as_millis()).unwrap_or(u32::MAX);
            cx.write_remote(owner, mutation, wait_ms, None).err().map(WriteResult::Refused)
        } else if cx.topology.current().is_held_by(mutation.write.bucket(), owner) {
            self.write(cx, mutation)
        } else {
            // The shard that sent it has another topology, and tries again.
            Some(WriteResult::Refused(Refusal::Unreachable))
        }
    }

    /// Refuses a write that a round may not have seen, unless no round can run on its key.
    #[inline]
    pub(super) fn check_promise(
        &self,
        cx: &Context,
        write: &KeyedRecord,
        purpose: Purpose,
    ) -> Result<(), Refusal> {
        let promised = self.votes.check_promise(self.store(), write, purpose);
        if promised.is_err() && cx.topology.is_left_to_runner(write.keyspace, &write.key) {
            Ok(())
        } else {
            promised
        }
    }

    /// Whether a write must be logged, judged by the state of its keyspace, its size, the free memory and the seals.
    pub(super) fn should_log(
        &mut self,
        cx: &mut Context,
        write: &KeyedRecord,
        purpose: Purpose,
    ) -> Result<bool, Refusal> {
        cx.topology.check_not_sealed(write.keyspace)?;
        // Its keyspace was dropped or converted. If any replica had its write at a conversion, all got it in the comparison. Otherwise
        // it was not acknowledged, and comes too late now.
        let mut is_obsolete =
            purpose == Purpose::Hint && cx.topology.discards_hints(write.keyspace, &write.key);
        mutant!(conversion::ConvertedWithoutSeal => is_obsolete = false);
        mutant!(serial::PutAsRepair => is_obsolete = false);
        if is_obsolete {
            return Ok(false);
        }
        room::check_size(cx, &self.storage, &mut self.memory, &write.record)?;
        // This disk may be of another history than the runner's, until the peers have confirmed it.
        if cx.topology.is_withheld(write.keyspace) {
            return Err(Refusal::Incomplete);
        }
        room::check_memory(cx, self.store(), &self.memory, write)?;
        check_mergeable(cx, self.store(), write)?;
        if purpose == Purpose::StandIn {
            return self.seals.stand_in(cx, write, self.storage.log.next_sequence()).map(|()| true);
        }
        self.seals.should_log(cx, &self.storage.store, &self.incoming, write, purpose)
    }

    /// Purges the votes of a pulled bucket as far as its sources have.
    pub(crate) fn purge_votes_of(&mut self, bucket: BucketId, through: Timestamp, out: &mut Effects) {
        if through > votes_purged(self.store(), bucket) {
            self.votes.set_used();
            let (keyspace, partition) = (bucket.keyspace.for_votes(), bucket.partition);
            self.seals.append_purge(&mut self.storage, PartitionMark { keyspace, partition, through }, out);
        }
    }
}
