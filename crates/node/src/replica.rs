//! This node's copy of the shard's partitions: the store, and the log through which every change reaches it.
//!
//! A write is checked, appended to the log, and applied to the store only when the driver reports it durable. So no read
//! returns what a crash could still undo. For example, a peer's put becomes record 41 of the log. A read of its key returns
//! the old value until `Logged { through: 41 }` arrives; then [`LocalReplica::apply_next`] merges the record and returns
//! its waiter, and the peer gets its acknowledgement.
//!
//! The other parts can read the store and the log, but change them only through the methods here.

pub(crate) mod damage;
mod disk_room;
mod dots;
pub(crate) mod headroom;
pub(crate) mod incoming;
mod latest_seal;
pub(crate) mod log_queue;
mod memory;
mod order;
pub(crate) mod outline;
mod peer_requests;
pub(crate) mod reads;
pub(crate) mod seals;
mod siblings;
pub(crate) mod truncation;
pub(crate) mod voting;
mod writes;

use quorate_store::disk::Runs;
use quorate_store::{Access, Hint, Store, Ticket};
use quorate_types::{BucketId, Merge, Mono, NodeId, PartitionId, crash_point};

use self::dots::Dots;
use self::headroom::Headroom;
use self::incoming::Incoming;
use self::latest_seal::LatestSeal;
use self::log_queue::{Entry, LogQueue};
use self::memory::MemoryState;
use self::reads::Reads;
use self::truncation::Marks;
use self::voting::Votes;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::counters::NodeCounters;
use crate::effects::{Effects, HintCommand};
use crate::event::Drain;
use crate::outcome::JobResult;
use crate::waiter::Waiter;

/// Records that are prefetched together before they are written or read.
pub(crate) const READ_AHEAD: usize = 32;

/// What the next durable record waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stall {
    /// A checkpoint must take the changes.
    Checkpoint,
    /// It merges with a value on disk, which is rare.
    Value(Ticket),
}

/// The store of this shard, and the operations that wait for it.
pub(crate) struct LocalReplica {
    store: Store,
    log: LogQueue,
    /// Why durable records are not being applied.
    stall: Option<Stall>,
    backlog: Backlog,
    reads: Reads,
    memory: MemoryState,
    votes: Votes,
    marks: Marks,
    dots: Dots,
    latest_seal: LatestSeal,
    incoming: Incoming,
    draining: Option<Drain>,
}

/// What was handed to the disk and is not done yet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backlog {
    pub(crate) peer_writes: usize,
    peer_bytes: usize,
    pub(crate) hints: u64,
    pub(crate) purges: usize,
    /// The last log record that was accepted under an older topology.
    older_writes: u64,
}

/// What [`LocalReplica::apply_next`] did.
pub(crate) enum Applied {
    /// It applied a write, which may now be acknowledged.
    Write(Waiter),
    /// It applied another entry, and reported any result as an outcome.
    Other,
    /// No entry is durable, or the next one must wait.
    Nothing,
}

impl LocalReplica {
    pub(crate) fn new(config: &ShardConfig, store: Store) -> LocalReplica {
        LocalReplica {
            log: LogQueue::new(),
            stall: None,
            backlog: Backlog::default(),
            reads: Reads::default(),
            memory: MemoryState::new(config, &store),
            votes: Votes::default(),
            marks: Marks::new(&store),
            dots: Dots::new(config.node, config.generation),
            latest_seal: LatestSeal::new(store.latest_seal()),
            incoming: Incoming::default(),
            draining: None,
            store,
        }
    }

    pub(crate) fn store(&self) -> &Store {
        &self.store
    }

    pub(crate) fn log(&self) -> &LogQueue {
        &self.log
    }

    pub(crate) fn backlog(&self) -> Backlog {
        self.backlog
    }

    pub(crate) fn headroom(&self) -> &Headroom {
        &self.memory.own
    }

    pub(crate) fn incoming(&self) -> &Incoming {
        &self.incoming
    }

    pub(crate) fn incoming_mut(&mut self) -> &mut Incoming {
        &mut self.incoming
    }

    pub(crate) fn draining(&self) -> Option<Drain> {
        self.draining
    }

    /// Whether the node is about to stop, and refuses peers as well as clients.
    pub(crate) fn is_ending(&self) -> bool {
        self.draining == Some(Drain::All)
    }

    /// Whether every write that was accepted under an older topology is in the store.
    pub(crate) fn has_applied_older_writes(&self) -> bool {
        self.log.applied_through() >= self.backlog.older_writes
    }

    pub(crate) fn append_hint(&mut self, cx: &mut Context, target: NodeId, hint: Hint) {
        cx.counters.hints_appended += 1;
        self.backlog.hints += 1;
        cx.out.hints.push(HintCommand::Append { target, hint });
        crash_point!("hint.taken");
    }

    pub(crate) fn on_hints_stored(&mut self, counters: &mut NodeCounters, settled: u64, refused: u64) {
        self.backlog.hints = self.backlog.hints.saturating_sub(settled);
        counters.hints_refused += refused;
    }

    pub(crate) fn drain(&mut self, drain: Drain) {
        self.draining = self.draining.max(Some(drain));
    }

    /// Whether a partition is loaded. If not, it is loaded next.
    pub(crate) fn load_partition(&mut self, partition: PartitionId) -> bool {
        self.store.load(partition)
    }

    pub(crate) fn set_runs(&mut self, runs: Runs) {
        self.store.set_runs(runs);
    }

    pub(crate) fn on_new_epoch(&mut self, cx: &mut Context) {
        self.backlog.older_writes = self.log.next_sequence() - 1;
        self.clear_recreated(cx);
    }

    /// Logs the next ceiling of the clock, if one is needed.
    pub(crate) fn log_ceiling(&mut self, cx: &mut Context) {
        if let Some(ceiling) = cx.clock.ceiling_to_log(cx.now, self.log.next_sequence()) {
            self.log.append_ceiling(ceiling, &mut cx.out.log);
            crash_point!("clock.ceiling_logged");
        }
    }

    pub(crate) fn append_drop(&mut self, bucket: BucketId, out: &mut Effects) {
        self.log.append_drop(bucket, &mut out.log);
    }

    pub(crate) fn on_logged(&mut self, through: u64) {
        self.log.on_logged(through);
        crash_point!("log.durable");
    }

    /// Discards all that waits for the log, which has failed. Returns the waiters of the writes.
    pub(crate) fn fail_log(&mut self) -> Vec<Waiter> {
        self.forget_pending_marks();
        self.log.fail()
    }

    /// Whether durable entries may be waiting to be applied. If there are several, prefetches the next [`READ_AHEAD`].
    #[inline]
    pub(crate) fn prefetch_durable(&self) -> bool {
        let may_apply = self.log.has_durable() && !matches!(self.stall, Some(Stall::Value(_)));
        if may_apply && self.log.len() > 1 {
            self.store.read_ahead(self.log.places_ahead(READ_AHEAD));
        }
        may_apply
    }

    /// Ends the wait for a checkpoint, so that applying is tried again. Returns whether there was such a wait.
    pub(crate) fn resume(&mut self) -> bool {
        self.stall.take_if(|stall| *stall == Stall::Checkpoint).is_some()
    }

    /// Applies the next durable entry. Every record of the log enters the store here, in the order of the log.
    #[inline]
    pub(crate) fn apply_next(&mut self, cx: &mut Context) -> Applied {
        let Some(entry) = self.log.peek_durable() else { return Applied::Nothing };
        if self.store.needs_checkpoint() {
            self.stall = Some(Stall::Checkpoint);
            return Applied::Nothing;
        }
        let merged =
            entry.record().map(|(of, record)| self.store.apply(of.keyspace, of.token, &of.key, record));
        if let Some(Access::Pending(ticket)) = merged {
            self.stall = Some(Stall::Value(ticket));
            return Applied::Nothing;
        }
        match self.log.next_durable().expect("it was durable above") {
            Entry::Mutation(mutation) => {
                cx.counters.applied += 1;
                cx.counters.applied_changed +=
                    u64::from(matches!(merged, Some(Access::Ready(Merge::Changed))));
                crash_point!("write.applied");
                return Applied::Write(mutation.waiter);
            }
            Entry::Truncation(keyspace, mark) => self.apply_truncation(cx, keyspace, mark),
            Entry::Vote(vote) => self.apply_vote(cx, vote),
            Entry::Seal(ticket) => cx.notify_jobs(JobResult::Sealed(ticket)),
            Entry::Purge(mark) => self.apply_purge(cx, mark),
            Entry::Transferred(bucket) => cx.notify_jobs(JobResult::Transferred(bucket)),
            Entry::Drop(bucket) => {
                cx.counters.records_dropped += self.store.drop_bucket(bucket) as u64;
                self.dots.forget(bucket.partition);
                crash_point!("handover.dropped");
                cx.notify_jobs(JobResult::Dropped(bucket));
            }
            Entry::Ceiling => {}
        }
        Applied::Other
    }

    pub(crate) fn awaits_checkpoint(&self) -> bool {
        self.stall == Some(Stall::Checkpoint)
    }

    /// Does the work that is due about every half ping interval.
    pub(crate) fn run_periodic(&mut self, cx: &mut Context) {
        self.trim_store(cx.counters, cx.now.mono);
        let lost = cx.topology.current().members().iter().filter(|member| member.state.is_lost());
        self.memory.own.measure(cx.now, &self.store, lost.count());
        self.clear_recreated(cx);
    }

    pub(crate) fn next_timer(&self) -> Option<Mono> {
        if self.memory.has_work { Some(Mono(0)) } else { self.marks.sweep_due }
    }
}
