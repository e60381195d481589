//! This node's copy of the shard's partitions: the store, and the log through which every change reaches it.
//!
//! A write is checked, appended to the log, and applied to the store only when the driver reports it durable. So no read
//! returns what a crash could still undo. For example, a peer's put becomes record 41 of the log. A read of its key returns
//! the old value until `Logged { through: 41 }` arrives; then [`LocalReplica::apply_next`] merges the record and returns
//! its waiter, and the peer gets its acknowledgement.
//!
//! Each part of the replica keeps its state private, and borrows the [`Storage`] or the store when it needs them.

mod backlog;
mod compression;
pub(crate) mod damage;
mod deferred_sync;
pub(crate) mod dots;
mod further;
pub(crate) mod headroom;
pub(crate) mod incoming;
pub(crate) mod log_queue;
pub(crate) mod log_waits;
pub(crate) mod memory;
mod order;
pub(crate) mod outline;
mod peer_requests;
pub(crate) mod reads;
pub(crate) mod recent_promises;
pub(crate) mod room;
pub(crate) mod seals;
mod sibling_eviction;
mod siblings;
mod storage;
pub(crate) mod streams;
pub(crate) mod truncation;
pub(crate) mod voting;
mod writes;

use quorate_membership::Topology;
use quorate_store::disk::SpaceLevel;
use quorate_store::{Access, Changes, Fetched, Store, Ticket};
use quorate_types::{
    BucketId, KeyspaceId, Merge, Mono, NodeId, PartitionId, Refusal, Token, TruncationMark, crash_point,
    mutant, prefetch,
};

use self::backlog::Backlog;
use self::damage::Damage;
use self::deferred_sync::DeferredSync;
use self::dots::Dots;
use self::incoming::Incoming;
use self::log_queue::{Entry, LogQueue};
use self::log_waits::LogWaits;
use self::memory::Memory;
use self::reads::{Reader, Reads, Waiting};
use self::seals::Seals;
use self::siblings::Issuer;
use self::storage::Storage;
use self::streams::Streams;
use self::truncation::Marks;
use self::voting::{Acceptor, Votes};
use crate::config::ShardConfig;
use crate::context::Context;
use crate::event::Drain;
use crate::outcome::JobResult;
use crate::peers::rooms::NodeRoom;
use crate::timers::earliest;
use crate::waiter::{Mutation, Waiter};

/// Records that are prefetched together before they are written or read.
pub(crate) const READ_AHEAD: usize = 32;

/// What the next durable record waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stall {
    /// A checkpoint must take the changes.
    Checkpoint,
    /// It merges with a value on disk.
    Value(Ticket),
    /// It is a large purge or drop, whose next part follows in the next tick. Reads are answered in between.
    NextPart,
}

/// The parts of the replica. Its own methods are the steps that involve several of them.
pub(crate) struct LocalReplica {
    pub(crate) storage: Storage,
    pub(crate) backlog: Backlog,
    pub(crate) memory: Memory,
    pub(crate) seals: Seals,
    pub(crate) marks: Marks,
    pub(crate) reads: Reads,
    pub(crate) votes: Votes,
    pub(crate) dots: Dots,
    pub(crate) damage: Damage,
    pub(crate) incoming: Incoming,
    pub(crate) streams: Streams,
    /// The keyspaces that are at a quota, each with its last truncation then, and the answer to a client that adds data.
    reached_quotas: Vec<(KeyspaceId, Option<TruncationMark>, Refusal)>,
    /// The serial keyspaces that evict.
    pub(crate) evicting: Vec<(KeyspaceId, quorate_serial::Fullness)>,
    /// Why durable records are not being applied.
    stall: Option<Stall>,
    /// The last log record that was accepted under an older topology.
    older_writes: u64,
    draining: Option<Drain>,
}

/// A replica that forgets a vote breaks the majorities of others. One that is alone loses only the end of its one log, in which each
/// put follows its commit, and so whole transactions.
fn syncs_atomic(config: &ShardConfig, topology: &Topology) -> bool {
    config.syncs_atomic || topology.members().len() > 1
}

/// What [`LocalReplica::apply_next`] did.
pub(crate) enum Applied {
    /// It applied a write, which may now be acknowledged.
    Write(Waiter),
    /// It skipped a write, because the siblings of its key can't be read. The replay of the log may still apply it.
    Skipped(Waiter),
    /// It applied another entry, and reported any result as an outcome.
    Other,
    /// No entry is durable, or the next one must wait.
    Nothing,
}

impl LocalReplica {
    pub(crate) fn new(config: &ShardConfig, topology: &Topology, store: Store) -> LocalReplica {
        LocalReplica {
            older_writes: 0,
            stall: None,
            backlog: Backlog::default(),
            reads: Reads::default(),
            memory: Memory::new(config, &store),
            votes: Votes::default(),
            marks: Marks::new(&store),
            dots: Dots::new(config.node, config.generation),
            seals: Seals::new(store.latest_seal()),
            damage: Damage::default(),
            incoming: Incoming::default(),
            streams: Streams::new(config, &store),
            draining: None,
            reached_quotas: Vec::new(),
            evicting: Vec::new(),
            storage: Storage {
                store,
                log: LogQueue::new(),
                waits: LogWaits::default(),
                deferred: DeferredSync::default(),
                serial_writes: 0,
                syncs_atomic: syncs_atomic(config, topology),
            },
        }
    }

    pub(crate) fn set_reached_quotas(&mut self, reached: Vec<(KeyspaceId, Option<TruncationMark>, Refusal)>) {
        self.reached_quotas = reached;
    }

    /// Refuses a client that adds data to `keyspace` while that is at a quota. A truncation ends this at once.
    #[inline]
    pub(crate) fn check_quota(&self, keyspace: KeyspaceId) -> Result<(), Refusal> {
        self.reached_quotas
            .iter()
            .find(|(id, mark, _)| *id == keyspace && *mark == self.store().truncation(keyspace))
            .map_or(Ok(()), |(.., why)| Err(why.clone()))
    }

    pub(crate) fn store(&self) -> &Store {
        &self.storage.store
    }

    pub(crate) fn log(&self) -> &LogQueue {
        &self.storage.log
    }

    #[inline]
    pub(crate) fn reader(&mut self) -> Reader<'_> {
        let LocalReplica { reads, storage, marks, votes, incoming, .. } = self;
        Reader {
            reads,
            incoming,
            store: &mut storage.store,
            marks,
            uses_votes: votes.are_used(),
            promises: votes.recent(),
        }
    }

    pub(crate) fn acceptor(&mut self) -> Acceptor<'_> {
        let LocalReplica { votes, storage, backlog, reads, memory, damage, .. } = self;
        Acceptor { votes, storage, backlog, reads, headroom: memory.headroom(), damage }
    }

    pub(crate) fn issuer(&mut self) -> Issuer<'_> {
        let LocalReplica { dots, storage, reads, memory, .. } = self;
        Issuer { dots, store: &mut storage.store, reads, memory }
    }

    /// Whether this node can take more data. Its other shards are assumed to be as full as this one.
    pub(crate) fn room(&self) -> NodeRoom {
        if self.store().disk_room().level >= SpaceLevel::Full {
            NodeRoom::DiskFull
        } else if self.memory.headroom().is_memory_full() {
            NodeRoom::MemoryFull
        } else {
            NodeRoom::Free
        }
    }

    /// Whether `node`, which may be this one, can take more data of `partition`.
    pub(crate) fn room_of(&self, cx: &Context, node: NodeId, partition: PartitionId) -> NodeRoom {
        if node == cx.config.node { self.room() } else { cx.peers.room_of(node, partition) }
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
        self.storage.log.applied_through() >= self.older_writes
    }

    pub(crate) fn drain(&mut self, drain: Drain) {
        self.draining = self.draining.max(Some(drain));
    }

    pub(crate) fn on_new_epoch(&mut self, cx: &mut Context) {
        self.votes.store_promises(&mut self.storage);
        let mut must_sync = syncs_atomic(cx.config, cx.topology.current());
        mutant!(alone::JoinWithoutSync => must_sync = self.storage.syncs_atomic);
        // No copy moves before the older writes are applied, so a new member gets nothing that a power loss could take back here.
        if !std::mem::replace(&mut self.storage.syncs_atomic, must_sync)
            && must_sync
            && !self.storage.log.has_failed()
        {
            self.storage.sync_log(cx);
        }
        self.older_writes = self.storage.log.next_sequence() - 1;
        self.memory.on_new_epoch();
        self.streams.on_new_epoch(cx);
        self.marks.clear_recreated(cx, &mut self.storage);
    }

    /// Discards all that waits for the log, which has failed. Returns the waiters of the writes.
    pub(crate) fn fail_log(&mut self) -> Vec<Waiter> {
        self.marks.forget_pending();
        self.votes.store_promises(&mut self.storage);
        self.storage.log.fail()
    }

    /// Whether durable entries may be waiting to be applied. If there are several, prefetches the next [`READ_AHEAD`].
    #[inline]
    pub(crate) fn prefetch_durable(&self) -> bool {
        let may_apply =
            self.storage.log.has_durable() && !matches!(self.stall, Some(Stall::Value(_) | Stall::NextPart));
        if may_apply && self.storage.log.len() > 1 {
            self.storage.store.prefetch_for_writes(self.storage.log.places_ahead(READ_AHEAD));
            if self.votes.are_used() {
                self.storage.log.votes_ahead(2 * READ_AHEAD).for_each(prefetch);
                self.prefetch_with_votes(
                    self.storage
                        .log
                        .votes_ahead(READ_AHEAD)
                        .map(|pending| (pending.vote.keyspace, pending.vote.token)),
                );
                for pending in self.storage.log.votes_ahead(READ_AHEAD) {
                    pending.prefetch_bytes();
                    self.votes.recent().prefetch(pending.vote.token);
                }
            }
        }
        may_apply
    }

    /// Prefetches the records and the votes of up to [`READ_AHEAD`] keys.
    pub(crate) fn prefetch_with_votes(&self, places: impl Iterator<Item = (KeyspaceId, Token)> + Clone) {
        self.store().prefetch_for_writes(places.clone());
        self.store().prefetch_votes(places);
    }

    /// Ends the wait for a checkpoint, so that applying is tried again. Returns whether there was such a wait.
    pub(crate) fn resume(&mut self) -> bool {
        self.stall.take_if(|stall| *stall == Stall::Checkpoint).is_some()
    }

    /// Ends the pause between two parts of an entry. Returns whether there was one.
    pub(crate) fn resume_parts(&mut self) -> bool {
        self.stall.take_if(|stall| *stall == Stall::NextPart).is_some()
    }

    /// Applies the next durable entry. Every record of the log enters the store here, in the order of the log.
    #[inline]
    pub(crate) fn apply_next(&mut self, cx: &mut Context) -> Applied {
        let Storage { store, log, .. } = &mut self.storage;
        let Some(entry) = log.peek_durable() else { return Applied::Nothing };
        // No read or checkpoint may see a part of an atomic batch.
        let continues_batch = || matches!(entry, Entry::Mutation(Mutation { waiter: Waiter::InBatch, .. }));
        if store.needs_checkpoint() && !continues_batch() {
            self.stall = Some(Stall::Checkpoint);
            return Applied::Nothing;
        }
        let merged = entry.record().map(|(of, record)| match entry {
            Entry::Vote(_) => {
                store.apply_accepted(of.keyspace, of.token, &of.key, of.record.view(), record.view()).map(Ok)
            }
            _ => store.try_apply(of.keyspace, of.token, &of.key, record.view()),
        });
        if let Some(Access::Pending(ticket)) = merged {
            self.stall = Some(Stall::Value(ticket));
            return Applied::Nothing;
        }
        let is_done = match *entry {
            Entry::Purge(mark) => self.seals.apply_purge(cx, store, mark),
            Entry::Drop(bucket) => self.apply_drop(cx, bucket),
            _ => true,
        };
        if !is_done {
            // The entry stays in the log, so it is repeated after a crash.
            self.stall = Some(Stall::NextPart);
            return Applied::Nothing;
        }
        match self.storage.log.next_durable().expect("it was durable above") {
            Entry::Mutation(mutation) if matches!(merged, Some(Access::Ready(Err(_)))) => {
                cx.counters.values_unreadable += 1;
                return Applied::Skipped(mutation.waiter);
            }
            Entry::Mutation(mutation) => {
                self.dots.on_applied(&self.storage.store, &mutation.write);
                cx.counters.applied += 1;
                cx.counters.applied_changed +=
                    u64::from(matches!(merged, Some(Access::Ready(Ok(Merge::Changed)))));
                crash_point!("write.applied");
                return Applied::Write(mutation.waiter);
            }
            Entry::Truncation(keyspace, mark) => {
                if self.marks.apply(cx, &mut self.storage.store, keyspace, mark) == Merge::Changed {
                    if cx.topology.has_siblings(keyspace) {
                        self.dots.on_truncated();
                    }
                    self.reader().read_held_back(cx);
                    self.streams.wake_all(cx.now.mono);
                }
            }
            Entry::Vote(vote) => self.acceptor().apply_vote(cx, vote),
            Entry::Seal(ticket) => cx.notify_jobs(JobResult::Sealed(ticket)),
            Entry::Transferred(bucket) => cx.notify_jobs(JobResult::Transferred(bucket)),
            Entry::Drop(bucket) => {
                self.dots.forget(bucket.partition);
                crash_point!("handover.dropped");
                cx.notify_jobs(JobResult::Dropped(bucket));
            }
            Entry::Purge(_) | Entry::Ceiling => {}
        }
        Applied::Other
    }

    /// Drops the next part of a bucket. Returns whether it was the last.
    fn apply_drop(&mut self, cx: &mut Context, bucket: BucketId) -> bool {
        self.votes.store_promises(&mut self.storage);
        let store = &mut self.storage.store;
        let (dropped, is_done) = store.drop_part(bucket, store.step_records());
        cx.counters.records_dropped += dropped as u64;
        is_done
    }

    /// What has changed since the last checkpoint began, with all promises that the log has.
    pub(crate) fn take_changes(&mut self, spare: Changes) -> Changes {
        mutant!(changes::PromisesNotInCheckpoint => return self.storage.store.take_changes(spare));
        self.votes.store_promises(&mut self.storage);
        self.storage.store.take_changes(spare)
    }

    pub(crate) fn awaits_checkpoint(&self) -> bool {
        self.stall == Some(Stall::Checkpoint)
    }

    /// Reports the keys that changed in this tick to the watches that wait for them.
    #[inline]
    pub(crate) fn report_changes(&mut self, cx: &mut Context) {
        self.streams.poll(cx, &mut self.storage.store);
    }

    /// Ends a tick, after which the driver appends its records.
    #[inline]
    pub(crate) fn end_tick(&mut self, now: Mono) {
        self.storage.measure_log_wait(now);
        self.storage.deferred.update(now, &self.storage.log);
        if self.reads.waits_for_sync() {
            self.storage.deferred.end();
        }
    }

    pub(crate) fn is_sync_deferred(&self) -> bool {
        self.storage.deferred.until().is_some()
    }

    /// Does the work that is due about every half ping interval.
    pub(crate) fn run_periodic(&mut self, cx: &mut Context) {
        self.memory.run_periodic(cx, &mut self.storage.store);
        self.marks.clear_recreated(cx, &mut self.storage);
    }

    pub(crate) fn next_timer(&self) -> Option<Mono> {
        if self.memory.has_work() || self.stall == Some(Stall::NextPart) {
            Some(Mono(0))
        } else {
            earliest(&[self.marks.next_timer(), self.streams.next_timer(), self.storage.deferred.until()])
        }
    }

    /// Whether nothing waits for the log or for a value from disk.
    pub(crate) fn is_idle(&self) -> bool {
        self.storage.log.len() == 0 && !self.reads.waits_for_disk()
    }

    /// A read from disk is done, and its values are in memory until [`Storage::release_fetched`]. Retries the read that waited for
    /// them, and returns whether the next durable entry did.
    pub(crate) fn on_fetched(&mut self, cx: &mut Context, fetched: Fetched) -> bool {
        let ticket = fetched.ticket();
        self.storage.store.on_fetched(fetched);
        match self.reads.take_waiting(ticket) {
            Some(Waiting::Read(read)) => self.reader().retry(cx, read),
            Some(Waiting::Promise(pending)) => self.acceptor().answer_promise_again(cx, pending),
            Some(Waiting::Dot(pending)) => self.issuer().answer(cx, *pending),
            None => self.memory.on_fetched(ticket),
        }
        self.stall.take_if(|stall| *stall == Stall::Value(ticket)).is_some()
    }
}
