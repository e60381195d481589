//! What a runner gets from the node that hosts it, and what it asks of that node.

use std::sync::Arc;

use bytes::Bytes;
use quorate_commands::Environment;
use quorate_types::{KeyspaceId, Mono, NodeId, Notifications, Now, Refusal, Timestamp, Version};
use quorate_wire::{BatchId, BatchReply, JournalState, KeyEvent, WorkResult};

use super::own_store::OwnStore;
use super::step::Execution;
use crate::access::Access;
use crate::journal::{Times, write_bytes_max};

/// Where the answer to a batch goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The node of the sender.
    pub node: NodeId,
    /// The link on which the batch came; `None` if it is of this node.
    pub link: Option<u64>,
}

/// An action for the node.
#[derive(Debug)]
pub enum RunnerEffect {
    /// Carry this out, and then call [`Runner::on_accessed`](super::Runner::on_accessed) with the number.
    Access(u64, Access),
    /// Answer a batch.
    Reply(Caller, BatchId, BatchReply),
    /// Pass these results to [`Sender::on_unrecorded`](crate::Sender::on_unrecorded) of this node.
    Unrecorded(BatchId, Vec<WorkResult>),
    /// Tell the sender on this link, or the local one, that these keys were written.
    Filled(Option<u64>, Vec<Bytes>),
    /// Publish these events of a commit, with their [place](quorate_wire::KeyEvents::first_write) among its answers.
    Notify(Vec<KeyEvent>, Option<Version>),
    /// Truncate the keyspace up to this timestamp, unless that was done before.
    Truncate(Timestamp),
    /// Have the nodes take snapshots before a flush, and then call [`Runner::on_snapshots`](super::Runner::on_snapshots).
    Snapshots {
        /// The number for that call.
        ticket: u64,
        /// Those of the last journal.
        before: Times,
        /// The timestamp of the flush.
        stamp: Timestamp,
        /// Whether its writes are stored.
        journal: JournalState,
        /// The latest time for that call.
        until: Mono,
    },
    /// Call [`Runner::on_lent`](super::Runner::on_lent) when no other runner of the node has the allowance for a large run.
    Borrow,
    /// Take the allowance back.
    Release,
    /// Run this on another thread, and then call [`Runner::on_executed`](super::Runner::on_executed) with the number.
    Execute(u64, Box<Execution>),
}

/// What a runner needs of its node for one call.
pub struct Context<'a> {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// Whether it must not be flushed.
    pub is_protected: bool,
    /// The seed of the token hash.
    pub hash_seed: u64,
    /// The time.
    pub now: Now,
    /// How far the clocks of two nodes may differ.
    pub clock_skew_max_ms: u64,
    /// The size of the largest value, and so of the journal.
    pub value_bytes_max: u32,
    /// The size at which a page is split.
    pub page_bytes: usize,
    /// The size of the runner's cache between two runs.
    pub cache_bytes_max: usize,
    /// Whether this shard stores any value above 1 MiB, so that reads may return such values too.
    pub has_large_values: bool,
    /// Whether this node is the first in the ranking of the runners.
    pub is_first: bool,
    /// The events that the keyspace announces.
    pub notifications: Notifications,
    /// Why requests that need more room are refused.
    pub shortage: Option<Refusal>,
    /// Its size and its limits, if it evicts.
    pub fullness: Option<super::eviction::Fullness>,
    /// The store of this shard, if it has the only copy of each key. The runner keeps no reference to it after the call.
    pub own_store: Option<&'a Arc<dyn OwnStore>>,
    /// Runs the scripts.
    pub environment: &'a mut Environment,
    /// Issues a timestamp above the given one. `None`: there will be one after the next sync of the log.
    pub stamp: &'a mut dyn FnMut(Timestamp) -> Result<Option<Timestamp>, Refusal>,
}

impl Context<'_> {
    pub(super) fn write_bytes_max(&self) -> usize {
        write_bytes_max(self.value_bytes_max as usize)
    }

    /// The smallest write that is worth caching. A small one is read from the own store for less than its eviction would cost.
    pub(super) fn cached_write_bytes_min(&self) -> usize {
        if self.own_store.is_some() { 1 << 10 } else { 0 }
    }

    /// The size at which the writes of a large run are cut into parts.
    pub(super) fn part_bytes(&self) -> usize {
        self.value_bytes_max as usize / 8
    }
}

/// What a runner has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunnerCounters {
    /// Commits that succeeded.
    pub commits: u64,
    /// Runs that were discarded because another runner had committed.
    pub conflicts: u64,
    /// Runs that were repeated after a wrong guess.
    pub wrong_guesses: u64,
    /// Large runs that have begun.
    pub large_runs: u64,
    /// Parts of large runs that were staged.
    pub parts_committed: u64,
    /// Decided parts that were skipped, because the disks of a majority of their replicas were lost.
    pub parts_lost: u64,
    /// Requests that failed because a page of a collection is missing or invalid.
    pub pages_missing: u64,
    /// Keys that were evicted.
    pub evicted_keys: u64,
}

/// Numbers what a runner waits for.
#[derive(Debug, Default)]
pub(super) struct Tickets(pub(super) u64);

impl Tickets {
    pub(super) fn ask(&mut self, access: Access, out: &mut Vec<RunnerEffect>) -> u64 {
        self.0 += 1;
        out.push(RunnerEffect::Access(self.0, access));
        self.0
    }

    /// Returns the first of `count` consecutive numbers.
    pub(super) fn reserve(&mut self, count: usize) -> u64 {
        let first = self.0 + 1;
        self.0 += count as u64;
        first
    }

    pub(super) fn execute(&mut self, execution: Execution, out: &mut Vec<RunnerEffect>) -> u64 {
        self.0 += 1;
        out.push(RunnerEffect::Execute(self.0, Box::new(execution)));
        self.0
    }
}
