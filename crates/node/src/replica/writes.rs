//! Admits the writes of this shard itself, and pulled records, to the log.

use quorate_coordinator::WriteResult;
use quorate_store::log::PartitionMark;
use quorate_types::{
    BucketId, EncodedChain, KeyVote, KeyedRecord, NodeId, Refusal, Timestamp, crash_point, mutant,
};
use quorate_wire::Purpose;

use super::LocalReplica;
use super::log_queue::VoteWaiter;
use super::memory::check_has_value;
use super::order::{Sender, check_order};
use super::voting::{check_vote_size, votes_purged};
use crate::checks::has_value;
use crate::context::Context;
use crate::effects::Effects;
use crate::peers::Peers;
use crate::topology::ShardTopology;
use crate::waiter::{Mutation, Waiter};

impl LocalReplica {
    /// Appends a write of this shard to the log. Returns its result if that is known at once.
    pub(crate) fn write(&mut self, cx: &mut Context, mutation: Mutation) -> Option<WriteResult> {
        // Requests wait for their partition; a hint is sent again.
        if !self.storage.store.load(mutation.write.token.partition()) {
            return Some(WriteResult::Refused(Refusal::CatchingUp.for_older()));
        }
        let Mutation { write, purpose, .. } = &mutation;
        let mut promised = self.check_promise(cx, write, *purpose);
        mutant!(OwnCopyIgnoresPromise => promised = Ok(()));
        let has_room = self
            .storage
            .check_disk(cx.counters, || needs_space(cx.config.node, cx.topology, cx.peers, write));
        let admitted = has_room.and(promised).and_then(|()| self.should_log(cx, write, *purpose));
        let should_log = check_order(cx, self.store(), write, *purpose, Sender::Current, admitted);
        match should_log {
            Ok(true) => {
                self.append_write(cx, mutation);
                crash_point!("write.queued");
                None
            }
            Ok(false) => Some(WriteResult::Acked),
            Err(refusal) => Some(WriteResult::Refused(refusal)),
        }
    }

    /// Appends a write that has passed all checks.
    #[inline]
    pub(super) fn append_write(&mut self, cx: &mut Context, mutation: Mutation) {
        let is_serial = cx.topology.is_serial(mutation.write.keyspace);
        self.storage.log.append(mutation, &mut cx.out.log);
        // The write leaves the journal when it is acknowledged, and losing it then would tear its transaction.
        if is_serial {
            self.storage.serial_writes += 1;
            cx.out.log.require_sync();
        }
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
        if chain.is_none()
            && let Some(held) = self.store().held(write.keyspace, write.token, &write.key)
            && held.includes(write.record.view())
        {
            return Ok(false);
        }
        self.storage.check_disk(cx.counters, || has_value(&write.record))?;
        self.storage.check_disk_for_value(write.record.value.as_deref())?;
        self.memory.check_fits_log(cx, &write)?;
        if chain.is_some() {
            check_vote_size(cx.config, &write.key, Some(&write.record), chain.as_ref())?;
        }
        self.memory.check_room_for_pulled(cx, &self.storage.store, &write)?;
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
            self.storage.log.append(Mutation { write, purpose: Purpose::Repair, waiter }, &mut cx.out.log);
        }
        Ok(true)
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

    /// Whether a write must be logged, judged by the state of its keyspace, the free memory and the seals.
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
        let is_committed = cx.topology.is_serial(write.keyspace);
        self.storage.check_disk_for_value(write.record.value.as_deref())?;
        self.memory.check_fits_log(cx, write)?;
        if !is_committed {
            self.memory.check_room(&self.storage.store, cx.counters, write)?;
        } else if cx.topology.is_withheld(write.keyspace) {
            return Err(Refusal::CatchingUp.for_older());
        } else if self.memory.is_index_full()
            && cx.peers.suffice_without(cx.config.node, cx.topology.current(), write.bucket())
        {
            // Deletions too: a queue deletes keys all the time, and the tombstones of those that were refused would fill memory.
            check_has_value(&self.storage.store, cx.counters, write.keyspace, write.token, &write.key)?;
        }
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

/// Whether the full disk of `own` refuses `write`.
///
/// A write of a serial keyspace is committed, and must reach a majority. If that needs this replica, the runner has refused the
/// requests that add data, and refusing the others would keep workers from emptying their queues.
pub(super) fn needs_space(own: NodeId, topology: &ShardTopology, peers: &Peers, write: &KeyedRecord) -> bool {
    has_value(&write.record)
        && (!topology.is_serial(write.keyspace)
            || peers.suffice_without(own, topology.current(), write.bucket()))
}
