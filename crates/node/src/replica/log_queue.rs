//! Records between the log and the store: applied in log order once the log is durable.
//!
//! Invariants:
//! - a record is applied only when it and everything before it is durable;
//! - sequence numbers have no gaps, so the position of an entry gives its number;
//! - after [`LogQueue::fail`] nothing is appended, and nothing that waited is applied.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_coordinator::ReadHandle;
use quorate_store::Store;
use quorate_store::log::{
    self, KIND_CLOCK_CEILING, KIND_DROP, KIND_EMBEDDED_VOTE, KIND_MUTATION, KIND_PURGE, KIND_SEAL,
    KIND_TRUNCATION, KIND_VOTE, PartitionMark,
};
use quorate_types::{
    BucketId, KeyedRecord, KeyspaceId, Record, Refusal, Timestamp, Token, TruncationMark, prefetch,
    prefetch_after,
};

use super::READ_AHEAD;
use crate::effects::LogBuffer;
use crate::event::LinkId;
use crate::waiter::{Mutation, ReplyTo, Waiter};

/// The processor prefetches the rest of a longer key or value by itself when it is read.
const PREFETCHED_BYTES_MAX: usize = 128;

/// An entry between the log and the store.
#[derive(Debug)]
pub(crate) enum Entry {
    Mutation(Mutation),
    Vote(Box<PendingVote>),
    /// The truncation of a keyspace.
    Truncation(KeyspaceId, TruncationMark),
    /// The seal of a partition, with anti-entropy's ticket for it.
    Seal(u64),
    /// The purge of a partition.
    Purge(PartitionMark),
    /// The last record of the transfer of a bucket.
    Transferred(BucketId),
    /// The drop of a bucket.
    Drop(BucketId),
    /// A clock ceiling.
    Ceiling,
}

/// The entries that were handed to the log and are not applied yet.
#[derive(Debug)]
pub(crate) struct LogQueue {
    entries: VecDeque<Entry>,
    /// The sequence number of the first entry.
    first: u64,
    durable: u64,
    /// The sum of [`Entry::bytes`].
    bytes: usize,
    /// Once the log has failed: the last record that was applied.
    failed: Option<u64>,
    /// The records and truncations that were appended.
    writes: u64,
}

impl Entry {
    /// The bytes of its key and value.
    fn bytes(&self) -> usize {
        match self {
            Entry::Mutation(mutation) => mutation.write.bytes(),
            Entry::Vote(vote) => vote.bytes(),
            _ => 0,
        }
    }

    /// The record that it merges into the store, after the key that it is for.
    #[inline]
    pub(super) fn record(&self) -> Option<(&KeyedRecord, &Record)> {
        match self {
            Entry::Mutation(Mutation { write, .. }) => Some((write, &write.record)),
            Entry::Vote(pending) => Some((&pending.vote, pending.record.as_ref()?)),
            _ => None,
        }
    }

    pub(super) fn vote(&self) -> Option<&PendingVote> {
        if let Entry::Vote(pending) = self { Some(pending) } else { None }
    }

    fn mutation(&self) -> Option<&Mutation> {
        if let Entry::Mutation(mutation) = self { Some(mutation) } else { None }
    }
}

impl LogQueue {
    pub(crate) fn new() -> LogQueue {
        LogQueue { entries: VecDeque::new(), first: 1, durable: 0, bytes: 0, failed: None, writes: 0 }
    }

    pub(super) fn writes(&self) -> u64 {
        self.writes
    }

    /// The number of the next record.
    pub(crate) fn next_sequence(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    /// The number of a record that is appended now. The log must not have failed.
    fn new_sequence(&self) -> u64 {
        assert!(!self.has_failed(), "a record is appended to a log that has failed");
        self.next_sequence()
    }

    /// Appends a mutation.
    pub(crate) fn append(&mut self, mutation: Mutation, log: &mut LogBuffer) {
        let KeyedRecord { keyspace, key, record, .. } = &mutation.write;
        log.push(self.new_sequence(), KIND_MUTATION, |out| {
            log::encode_mutation(out, *keyspace, key, record);
        });
        self.bytes += mutation.write.bytes();
        self.writes += 1;
        prefetch_after(self.entries.push_back_mut(Entry::Mutation(mutation)));
    }

    /// Appends a vote, embedded in its record if that can stand for it.
    pub(crate) fn append_vote(&mut self, pending: Box<PendingVote>, log: &mut LogBuffer) {
        let KeyedRecord { keyspace, key, record: vote, .. } = &pending.vote;
        if let Some(record) = &pending.record
            && let Some(chain) = Store::chain_to_embed(vote.view(), record.view())
        {
            log.push(self.new_sequence(), KIND_EMBEDDED_VOTE, |out| {
                log::encode_embedded_vote(out, *keyspace, key, record, chain);
            });
        } else {
            log.push(self.new_sequence(), KIND_VOTE, |out| {
                log::encode_vote(out, *keyspace, key, vote, pending.record.as_ref());
            });
        }
        self.bytes += pending.bytes();
        self.writes += u64::from(pending.record.is_some());
        self.entries.push_back(Entry::Vote(pending));
    }

    /// Appends the seal of a partition.
    pub(crate) fn append_seal(&mut self, mark: PartitionMark, ticket: u64, log: &mut LogBuffer) {
        log.push(self.new_sequence(), KIND_SEAL, |out| log::encode_partition_mark(out, mark));
        self.entries.push_back(Entry::Seal(ticket));
    }

    /// Appends the purge of a partition.
    pub(crate) fn append_purge(&mut self, mark: PartitionMark, log: &mut LogBuffer) {
        log.push(self.new_sequence(), KIND_PURGE, |out| log::encode_partition_mark(out, mark));
        self.entries.push_back(Entry::Purge(mark));
    }

    /// Appends the seal that ends a transfer, durable under every policy.
    pub(crate) fn append_transferred(&mut self, mark: PartitionMark, log: &mut LogBuffer) {
        log.push_durable(self.new_sequence(), KIND_SEAL, |out| log::encode_partition_mark(out, mark));
        self.entries
            .push_back(Entry::Transferred(BucketId { keyspace: mark.keyspace, partition: mark.partition }));
    }

    /// Appends the drop of a bucket, durable under every policy.
    pub(crate) fn append_drop(&mut self, bucket: BucketId, log: &mut LogBuffer) {
        log.push_durable(self.new_sequence(), KIND_DROP, |out| log::encode_drop(out, bucket));
        self.entries.push_back(Entry::Drop(bucket));
    }

    /// Appends a ceiling of the clock, durable under every policy.
    pub(crate) fn append_ceiling(&mut self, ceiling: Timestamp, log: &mut LogBuffer) {
        log.push_durable(self.new_sequence(), KIND_CLOCK_CEILING, |out| log::encode_ceiling(out, ceiling));
        self.entries.push_back(Entry::Ceiling);
    }

    /// Appends the truncation of a keyspace.
    pub(crate) fn append_truncation(
        &mut self,
        keyspace: KeyspaceId,
        mark: TruncationMark,
        log: &mut LogBuffer,
    ) {
        log.push(self.new_sequence(), KIND_TRUNCATION, |out| log::encode_truncation(out, keyspace, mark));
        self.writes += 1;
        self.entries.push_back(Entry::Truncation(keyspace, mark));
    }

    /// The bucket of each write and vote that is not applied yet.
    pub(crate) fn pending_buckets(&self) -> impl Iterator<Item = BucketId> {
        self.entries.iter().filter_map(|entry| match entry {
            Entry::Vote(pending) => Some(pending.vote.bucket()),
            entry => Some(entry.mutation()?.write.bucket()),
        })
    }

    /// The log is durable up to `through`.
    pub(crate) fn on_logged(&mut self, through: u64) {
        assert!(through < self.next_sequence(), "record {through} was never appended");
        self.durable = self.durable.max(through);
    }

    /// The keys of the next durable mutations, at most `count`, to prefetch them.
    pub(crate) fn places_ahead(&self, count: usize) -> impl Iterator<Item = (KeyspaceId, Token)> + Clone {
        let durable = ((self.durable + 1).saturating_sub(self.first) as usize).min(count);
        self.entries
            .iter()
            .take(durable)
            .filter_map(Entry::mutation)
            .map(|mutation| (mutation.write.keyspace, mutation.write.token))
    }

    /// The direct change that is `distance` entries from being applied.
    pub(crate) fn direct_change_at(&self, distance: usize) -> Option<ReadHandle> {
        if let VoteWaiter::Direct(handle) = self.entries.get(distance)?.vote()?.waiter {
            Some(handle)
        } else {
            None
        }
    }

    /// The votes among the next `count` entries.
    pub(super) fn votes_ahead(&self, count: usize) -> impl Iterator<Item = &PendingVote> + Clone {
        self.entries.iter().take(count).filter_map(Entry::vote)
    }

    /// Prefetches the key and value of the write that is `distance` entries from being applied, and returns its waiter. Also
    /// prefetches an entry for the next call of [`LogQueue::places_ahead`].
    #[inline]
    pub(crate) fn prefetch_write(&self, distance: usize) -> Option<&Waiter> {
        self.entries.get(READ_AHEAD).into_iter().for_each(prefetch);
        let Mutation { write, waiter, .. } = self.entries.get(distance)?.mutation()?;
        for bytes in [&write.key[..], write.record.value.as_deref().unwrap_or_default()] {
            prefetch(&bytes[..bytes.len().min(PREFETCHED_BYTES_MAX)]);
        }
        Some(waiter)
    }

    /// The next durable entry in log order.
    pub(crate) fn next_durable(&mut self) -> Option<Entry> {
        if !self.has_durable() {
            return None;
        }
        self.first += 1;
        let entry = self.entries.pop_front().expect("durable records were appended");
        self.bytes = self.bytes.checked_sub(entry.bytes()).expect("the bytes of each entry are counted");
        Some(entry)
    }

    /// Whether [`LogQueue::next_durable`] has an entry.
    pub(crate) fn has_durable(&self) -> bool {
        self.first <= self.durable
    }

    /// The entry with this sequence number, unless it is applied.
    pub(super) fn get(&self, sequence: u64) -> Option<&Entry> {
        self.entries.get(sequence.checked_sub(self.first)? as usize)
    }

    /// The entry that [`LogQueue::next_durable`] would remove.
    pub(crate) fn peek_durable(&self) -> Option<&Entry> {
        self.entries.front().filter(|_| self.has_durable())
    }

    /// The log failed. Returns who waited for its records.
    pub(crate) fn fail(&mut self) -> Vec<Waiter> {
        self.failed = Some(self.applied_through());
        (self.first, self.bytes) = (self.next_sequence(), 0);
        let entries = std::mem::take(&mut self.entries);
        entries.iter().filter_map(Entry::mutation).map(|mutation| mutation.waiter).collect()
    }

    /// Whether the log failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.failed.is_some()
    }

    /// Refuses if the log failed.
    pub(crate) fn check_running(&self) -> Result<(), Refusal> {
        if self.has_failed() { Err(Refusal::LogFailed) } else { Ok(()) }
    }

    /// The bytes of the keys and values that are not applied yet.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The last record that is durable.
    pub(super) fn durable_through(&self) -> u64 {
        self.durable
    }

    /// The last record that is applied, or is being applied.
    pub(crate) fn applied_through(&self) -> u64 {
        self.failed.unwrap_or(self.first - 1)
    }

    /// Records that wait for the log.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }
}

/// A vote that waits for the log.
#[derive(Debug)]
pub(crate) struct PendingVote {
    /// The key with its [`KeyVote`](quorate_types::KeyVote).
    pub(crate) vote: KeyedRecord,
    pub(crate) record: Option<Record>,
    pub(crate) waiter: VoteWaiter,
}

impl PendingVote {
    /// Prefetches its key, chain and value.
    pub(super) fn prefetch_bytes(&self) {
        let value = self.record.as_ref().and_then(|record| record.value.as_ref());
        for bytes in [Some(&self.vote.key), self.vote.record.value.as_ref(), value].into_iter().flatten() {
            prefetch(&bytes[..bytes.len().min(PREFETCHED_BYTES_MAX)]);
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.vote.bytes() + value_bytes(self.record.as_ref())
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum VoteWaiter {
    Proposer(ReplyTo<ReadHandle>),
    /// A proposer that only deletes, so that its promise needs no value.
    Deleter(ReplyTo<ReadHandle>),
    /// The local coordinator, for a change without a round.
    Direct(ReadHandle),
    /// The combined proposal with this id on this link.
    Combined(LinkId, u64),
    /// The proposer of an accept that names the next ballot. It gets its answer from the promise that follows in the log.
    BeforeNextBallot(ReplyTo<ReadHandle>),
    /// The same proposer, for that promise. Its request is counted with the accept.
    NextBallot(ReplyTo<ReadHandle>),
    Pull(u64),
    Nobody,
}

impl VoteWaiter {
    pub(super) fn is_peer(self) -> bool {
        use VoteWaiter::{BeforeNextBallot, Combined, Deleter, Proposer};
        matches!(
            self,
            Proposer(ReplyTo::Link(..))
                | Deleter(ReplyTo::Link(..))
                | BeforeNextBallot(ReplyTo::Link(..))
                | Combined(..)
        )
    }
}

pub(crate) fn value_bytes(record: Option<&Record>) -> usize {
    record.and_then(|record| record.value.as_ref()).map_or(0, Bytes::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_a_failed_log_drops_do_not_count_as_applied() {
        let (mut queue, mut log) = (LogQueue::new(), LogBuffer::default());
        (1..=3).for_each(|ceiling| queue.append_ceiling(Timestamp(ceiling), &mut log));
        queue.on_logged(2);
        assert!(queue.next_durable().is_some());
        queue.fail();
        assert_eq!((queue.applied_through(), queue.has_durable()), (1, false));
    }
}
