//! Admits the writes of this shard itself, and pulled records, to the log.

use quorate_coordinator::WriteResult;
use quorate_types::{EncodedChain, KeyVote, KeyedRecord, NodeId, Refusal, crash_point, mutant};
use quorate_wire::Purpose;

use super::LocalReplica;
use super::log_queue::VoteWaiter;
use super::order::Sender;
use super::seals::oldest_for_stand_in;
use super::voting::check_vote_size;
use crate::checks::has_value;
use crate::context::Context;
use crate::outcome::JobResult;
use crate::waiter::{Mutation, Waiter};

impl LocalReplica {
    /// Appends a write of this shard to the log. Returns its result if that is known at once.
    pub(crate) fn write(&mut self, cx: &mut Context, mutation: Mutation) -> Option<WriteResult> {
        // Requests wait for their partition; a hint is sent again.
        if !self.store.load(mutation.write.token.partition()) {
            return Some(WriteResult::Refused(Refusal::CatchingUp.for_older()));
        }
        let Mutation { write, purpose, .. } = &mutation;
        let mut promised = self.check_promise(write, *purpose);
        mutant!(OwnCopyIgnoresPromise => promised = Ok(()));
        let has_room = self.check_disk(cx.counters, || has_value(&write.record));
        let admitted = has_room.and(promised).and_then(|()| self.should_log(cx, write, *purpose));
        let should_log = self.check_order(cx, write, *purpose, Sender::Current, admitted);
        match should_log {
            Ok(true) => {
                self.log.append(mutation, &mut cx.out.log);
                crash_point!("write.queued");
                None
            }
            Ok(false) => Some(WriteResult::Acked),
            Err(refusal) => Some(WriteResult::Refused(refusal)),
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
        let ballot = || self.store.vote(write.keyspace, write.token, &write.key).and_then(KeyVote::ballot);
        let chain = chain.filter(|chain| Some(chain.ballot) > ballot());
        if chain.is_none()
            && let Some(held) = self.store.held(write.keyspace, write.token, &write.key)
            && held.includes(write.record.view())
        {
            return Ok(false);
        }
        self.check_disk(cx.counters, || has_value(&write.record))?;
        self.check_fits_log(cx, &write)?;
        if chain.is_some() {
            check_vote_size(cx.config, &write.key, Some(&write.record), chain.as_ref())?;
        }
        self.check_room_for_pulled(cx, &write)?;
        // An incomplete replica does not vote, so no round may be able to end the promises of its old disk.
        let is_incomplete = self.incoming.is_pending(write.bucket())
            && cx.topology.active().behind.contains(write.token.partition());
        if !is_incomplete {
            self.check_promise(&write, Purpose::Hint)?;
        }
        if let Some(chain) = chain {
            let vote = KeyedRecord { record: KeyVote::closed(chain.ballot, Some(chain)), ..write };
            self.append_vote(vote, Some(write.record), VoteWaiter::Pull(pull), cx.out);
        } else {
            self.log.append(Mutation { write, purpose: Purpose::Repair, waiter }, &mut cx.out.log);
        }
        Ok(true)
    }

    /// Accepts a write as a stand-in. It must be the next record of the log.
    pub(super) fn stand_in(&self, cx: &mut Context, write: &KeyedRecord) -> Result<(), Refusal> {
        let (bucket, stamp) = (write.bucket(), write.record.newest().timestamp);
        if stamp < oldest_for_stand_in(cx) || !cx.topology.may_stand_in(write.keyspace) {
            return Err(Refusal::NotReplica);
        }
        self.check_latest_seal(stamp)?;
        cx.notify_jobs(JobResult::StoodIn { bucket, stamp, sequence: self.log.next_sequence() });
        cx.counters.stand_in_writes += 1;
        Ok(())
    }

    /// Sends a record that this node kept for `owner`, which may be this node. Returns the result if it is known at once.
    pub(crate) fn deliver(
        &mut self,
        cx: &mut Context,
        owner: NodeId,
        write: KeyedRecord,
        waiter: Waiter,
    ) -> Option<WriteResult> {
        let mutation = Mutation { write, purpose: Purpose::Hint, waiter };
        if owner != cx.config.node {
            let wait_ms = u32::try_from(cx.config.handoff.wait.as_millis()).unwrap_or(u32::MAX);
            cx.write_remote(owner, mutation, wait_ms, None).err().map(WriteResult::Refused)
        } else if cx.topology.current().is_held_by(mutation.write.bucket(), owner) {
            self.write(cx, mutation)
        } else {
            // The shard that sent it has another topology, and tries again.
            Some(WriteResult::Refused(Refusal::Unreachable))
        }
    }
}
