//! The sender and the runner of one serial keyspace, on the shard that owns its journal.

use std::sync::Arc;
use std::time::Duration;

use quorate_coordinator::{Liveness as _, RunnerTicket};
use quorate_serial::{Access, Caller, OwnStore, Runner, RunnerCounters, RunnerEffect, Sender, SenderEffect};
use quorate_types::{
    BucketId, Limit, Mono, NodeId, Notifications, PartitionId, Refusal, Timestamp, TruncationMark, mutant,
};
use quorate_wire::{Batch, BatchReply, KeyEvents, KeyspaceSpec, KeyspaceStatus, SerialMessage, WorkResult};

use super::activity::Activity;
use super::clients::limit_of;
use super::lent_store::LentStore;
use super::loading::Offers;
use super::ranking::Ranking;
use super::shortage::Shortage;
use super::steps::{LENDER_SHARD, Steps};
use crate::context::Context;
use crate::counters::NodeCounters;
use crate::cross_shard::{Form, RunnerId, SerialStep, Ticket};
use crate::delays::SYNC_TIME_MAX;
use crate::deletion::{Deleter, PlannedDeletion};
use crate::effects::LargeRun;
use crate::event::LinkId;
use crate::outcome::Outcome;
use crate::replica::LocalReplica;
use crate::requests::Requests;

/// How often an answer that waits for the mark of a flush is tried again.
const MARK_CHECK_EVERY: Duration = Duration::from_millis(1);
/// The cache of a runner that only answers peeks.
const IDLE_CACHE_BYTES_MAX: usize = 256 << 10;
/// The cache of one that can read the store itself.
const ALONE_CACHE_BYTES_MAX: usize = 16 << 20;

pub(super) struct Hosted {
    pub(super) id: RunnerId,
    /// The partition of the journal.
    partition: PartitionId,
    /// What tells the keyspace from an earlier one of its name.
    pub(super) cleared: Option<TruncationMark>,
    /// The first lineage of the cluster. If the node leaves that, the runner may have read another history than its replica has.
    pub(super) founding: Option<u64>,
    pub(super) sender: Sender<Box<Ticket>>,
    pub(super) runner: Runner,
    pub(super) of_sender: Vec<SenderEffect<Box<Ticket>>>,
    pub(super) of_runner: Vec<RunnerEffect>,
    /// When it must be polled.
    pub(super) due: Mono,
    /// Whether the runner waits for a ceiling of the clock.
    pub(super) awaits_log: bool,
    ranking: Ranking,
    offers: Offers,
    lent_store: Option<Arc<LentStore>>,
    shortage: Shortage,
    pub(super) activity: Activity,
    evicted_keys: u64,
}

impl Hosted {
    pub(super) fn new(
        cx: &Context,
        id: RunnerId,
        partition: PartitionId,
        cleared: Option<TruncationMark>,
    ) -> Hosted {
        let keyspace = cx.topology.current().keyspace(id.keyspace);
        Hosted {
            id,
            partition,
            cleared,
            founding: cx.topology.current().founding(),
            sender: Sender::new(id.keyspace, cx.config.node, cx.config.generation),
            runner: Runner::new(cx.now.mono).converted_at(keyspace.and_then(|it| it.spec().converted_at())),
            of_sender: Vec::new(),
            of_runner: Vec::new(),
            due: cx.now.mono,
            awaits_log: false,
            ranking: Ranking::default(),
            offers: Offers::default(),
            lent_store: None,
            shortage: Shortage::default(),
            activity: Activity::default(),
            evicted_keys: 0,
        }
    }

    /// Gives a batch to the runner, unless another node would serve it better.
    pub(super) fn on_batch(&mut self, cx: &Context, replica: &LocalReplica, caller: Caller, batch: Batch) {
        let refusal = replica.draining().map(|_| Refusal::ShuttingDown);
        let is_unready = replica.store().is_loading() && !self.offers.accept(caller.node, batch.id);
        match refusal.or_else(|| is_unready.then(|| Refusal::overloaded(Limit::Loading))) {
            Some(why) if !batch.works.is_empty() && self.runners(cx, replica).len() > 1 => {
                // The request that ends a pause would be refused too.
                self.runner.end_pause(cx.now.mono);
                self.of_runner.push(RunnerEffect::Reply(
                    caller,
                    batch.id,
                    BatchReply::NotRun(WorkResult::Refused(why)),
                ));
            }
            _ => {
                self.activity.on_batch(cx.now.mono, &batch);
                self.runner.on_batch(cx.now.mono, caller, batch, &mut self.of_runner);
            }
        }
    }

    pub(super) fn poll(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        requests: &mut Requests,
        steps: &mut Steps,
    ) {
        let runners = self.runners(cx, replica);
        self.sender.set_distance(self.distance_of_commits(cx, &runners) + self.sync_time(cx, replica));
        // Results reach the sender before it sends, and its batch reaches the runner before that runs.
        self.carry_out_for_runner(cx, replica, steps);
        self.sender.poll(cx.now, &runners, &mut self.of_sender);
        let has_failed = self.carry_out_for_sender(cx, replica, steps);
        self.poll_runner(cx, replica, requests, &runners);
        let has_news = self.carry_out_for_runner(cx, replica, steps) || has_failed;
        let mut timer = self.runner.next_timer(cx.now);
        if !self.of_sender.is_empty() {
            timer = timer.min(cx.now.mono + MARK_CHECK_EVERY);
        }
        self.due =
            if has_news { cx.now.mono } else { self.sender.next_timer().map_or(timer, |at| at.min(timer)) };
    }

    pub(super) fn report(&self, now: Mono, spec: &KeyspaceSpec, status: &mut KeyspaceStatus) {
        let limits = [Limit::SerialWorkBytes, Limit::SerialTime].map(|limit| limit.name().to_owned());
        status.serial_refusals = limits.into_iter().zip(self.activity.recent_refusals(now)).collect();
        status.runner = self.ranking.first();
        status.lacks_pages = self.activity.lacks_pages(now);
        if spec.evicts_at_quota() {
            status.evicted_keys = Some(self.evicted_keys);
            status.has_nothing_to_evict = Some(self.runner.has_too_little_to_evict());
        }
    }

    /// The live replicas of the journal, the best runner first.
    fn runners(&mut self, cx: &Context, replica: &LocalReplica) -> Vec<NodeId> {
        self.ranking.runners(cx, replica, self.bucket())
    }

    /// The longest round trip to the first of the live `runners`, or to a majority of all replicas. A far minority delays no commit.
    fn distance_of_commits(&self, cx: &Context, runners: &[NodeId]) -> Duration {
        let detector = cx.peers.detector();
        if detector.distance_max().is_zero() {
            return Duration::ZERO;
        }
        let mut distances: Vec<Duration> = runners.iter().map(|node| detector.distance(*node)).collect();
        let first = distances.first().copied();
        distances.sort_unstable();
        let replicas = cx.topology.current().replicas(self.bucket()).len();
        first.max(distances.get(replicas / 2).copied()).unwrap_or_default()
    }

    /// What slow disks add to each phase of a commit, during which the runner reports no progress.
    ///
    /// The local disk shows that before any report arrives. If it is the only slow one, only the clients of this node wait longer.
    fn sync_time(&self, cx: &Context, replica: &LocalReplica) -> Duration {
        let local = replica.storage.sync_time().long().unwrap_or_default().min(SYNC_TIME_MAX);
        local.max(cx.peers.sync_time(cx.topology.current(), self.bucket()))
    }

    /// The bucket of the journal.
    fn bucket(&self) -> BucketId {
        BucketId { keyspace: self.id.keyspace, partition: self.partition }
    }

    fn poll_runner(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        requests: &mut Requests,
        runners: &[NodeId],
    ) {
        let (now, limits, keyspace) = (cx.now, cx.config.limits, self.id.keyspace);
        let fullness = replica.evicting.iter().find(|(id, _)| *id == keyspace).map(|(_, it)| *it);
        let shortage =
            self.shortage.refusal(cx, replica, keyspace).or_else(|| self.quota_refusal(cx, replica));
        let is_first = runners.first() == Some(&cx.config.node);
        let clock_skew_max_ms = cx.clock.skew_max_ms();
        let is_protected = cx.topology.current().keyspace(keyspace).is_some_and(|it| it.policy().protect);
        let can_lend = LentStore::is_possible(cx, replica, keyspace);
        let busy_max = if can_lend { ALONE_CACHE_BYTES_MAX } else { usize::MAX };
        let share_max = if self.activity.is_busy(now.mono) { busy_max } else { IDLE_CACHE_BYTES_MAX };
        let notifications = self.notifications(cx);
        let (environment, issue) = requests.environment_and_clock();
        self.awaits_log = false;
        let disk_refusal = replica.storage.disk_refusal(|| false);
        let mut stamp = |above: Timestamp| match &disk_refusal {
            Some(refusal) => Err(refusal.count(cx.counters)),
            None => issue(cx, above).inspect(|stamp| self.awaits_log = stamp.is_none()),
        };
        let (value_bytes_max, page_bytes) = (limits.client_value_bytes_max(), limits.serial_page_bytes);
        let (has_large_values, hash_seed) =
            (replica.store().has_large_values(keyspace), replica.store().config().hash_seed);
        let poll = |own_store: Option<&Arc<dyn OwnStore>>| {
            let mut context = quorate_serial::Context {
                cache_bytes_max: limits.serial_cache_bytes_max.min(share_max),
                has_large_values,
                hash_seed,
                is_protected,
                clock_skew_max_ms,
                keyspace,
                now,
                value_bytes_max,
                page_bytes,
                is_first,
                notifications,
                shortage,
                fullness,
                own_store,
                environment,
                stamp: &mut stamp,
            };
            self.runner.poll(&mut context, &mut self.of_runner);
        };
        if can_lend {
            LentStore::lend(&mut self.lent_store, replica, (keyspace, now.wall_ms), |store| {
                poll(Some(store));
            });
        } else {
            poll(None);
        }
        let counted = self.runner.take_counters();
        if counted.pages_missing > 0 {
            self.activity.on_missing_page(now.mono);
        }
        self.evicted_keys += counted.evicted_keys;
        count(counted, cx.counters);
    }

    /// The answer to a request that adds data, if the keyspace is at a quota and can't evict.
    fn quota_refusal(&self, cx: &Context, replica: &LocalReplica) -> Option<Refusal> {
        let Some(size) = self.runner.size_without_candidates() else {
            return replica.check_quota(self.id.keyspace).err();
        };
        let spec = cx.topology.current().keyspace(self.id.keyspace)?.spec();
        let is_reached =
            |((_, max), used): &((Limit, u64), i64)| (1..=used.max(&0).unsigned_abs()).contains(max);
        let ((limit, _), _) = spec.quotas().into_iter().zip(size).find(is_reached)?;
        Some(Refusal::QuotaReached { limit, keyspace: spec.name.clone() })
    }

    /// Returns whether a batch could not be sent.
    fn carry_out_for_sender(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        steps: &mut Steps,
    ) -> bool {
        let mut has_failed = false;
        for effect in std::mem::take(&mut self.of_sender) {
            match effect {
                SenderEffect::Answer(ticket, mut result) => {
                    if let WorkResult::Settled { flushed, .. } | WorkResult::SettledAt { flushed, .. } =
                        result
                    {
                        self.truncate(cx, replica, flushed);
                        // A snapshot of this node follows a `Settle`. It has only the marks that are applied, and without
                        // that of the last flush it would show some of the deleted records.
                        let mut waits =
                            matches!(ticket.form, Form::Change) && replica.marks.is_pending(ticket.keyspace);
                        mutant!(serial::SettledBeforeMark => waits = false);
                        if waits {
                            let Err(why) = replica.storage.check_log() else {
                                self.of_sender.push(SenderEffect::Answer(ticket, result));
                                continue;
                            };
                            result = WorkResult::Refused(why);
                        }
                    }
                    if let Some(limit) = limit_of(&result) {
                        self.activity.on_refusal(cx.now.mono, limit);
                    }
                    steps.push(ticket.shard, SerialStep::Answer(ticket, result));
                }
                SenderEffect::Send(node, batch) if node == cx.config.node => {
                    self.on_batch(cx, replica, Caller { node, link: None }, batch);
                }
                SenderEffect::Send(node, batch) => {
                    if let Some(link) = cx.peers.links().link_to(node, self.partition) {
                        steps.send_batch(cx, link, batch);
                    } else {
                        let reply = BatchReply::NotRun(WorkResult::Refused(Refusal::Unreachable));
                        self.sender.on_reply(cx.now.mono, node, batch.id, reply, &mut self.of_sender);
                        has_failed = true;
                    }
                }
            }
        }
        has_failed
    }

    /// Returns whether the local sender has got anything.
    fn carry_out_for_runner(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        steps: &mut Steps,
    ) -> bool {
        let (keyspace, mut has_news) = (self.id.keyspace, false);
        for effect in std::mem::take(&mut self.of_runner) {
            match effect {
                RunnerEffect::Access(number, access) => {
                    let shard = match &access {
                        Access::Read(key, _) | Access::Put(key, _) => {
                            cx.topology.partition_of(key).shard(cx.config.shards)
                        }
                        Access::Scan(scan) => {
                            cx.topology.partition_for(scan).map_or(0, |it| it.shard(cx.config.shards))
                        }
                        Access::ReadJournal | Access::Commit { .. } => cx.config.shard,
                    };
                    steps.push(
                        shard,
                        SerialStep::Access(RunnerTicket { keyspace, shard: cx.config.shard, number }, access),
                    );
                }
                RunnerEffect::Reply(Caller { link: Some(link), .. }, id, reply) => {
                    steps.reply(cx, (LinkId(link), keyspace), id, reply);
                }
                RunnerEffect::Reply(Caller { node, link: None }, id, reply) => {
                    self.sender.on_reply(cx.now.mono, node, id, reply, &mut self.of_sender);
                    has_news = true;
                }
                RunnerEffect::Unrecorded(id, results) => {
                    self.sender.on_unrecorded(cx.now.mono, id, results, &mut self.of_sender);
                    has_news = true;
                }
                RunnerEffect::Filled(Some(link), keys) => {
                    steps.send(cx, LinkId(link), SerialMessage::Filled(keyspace, keys));
                }
                RunnerEffect::Filled(None, keys) => {
                    self.sender.on_filled(&keys);
                    has_news = true;
                }
                RunnerEffect::Notify(events, first_write) => {
                    let flags = self.notifications(cx);
                    cx.out.notifications.push(KeyEvents { keyspace, flags, events, first_write });
                }
                RunnerEffect::Truncate(flushed) => self.truncate(cx, replica, flushed),
                RunnerEffect::Snapshots { ticket, before, stamp: at, journal, until } => {
                    let (deleter, mark, newest) =
                        (Deleter::Runner(keyspace, ticket), before.flushed, before.top);
                    let plan = PlannedDeletion { keyspace, deleter, until, at, journal, mark, newest };
                    cx.emit(Outcome::WillDelete(Box::new(plan)));
                }
                RunnerEffect::Borrow => steps.push(LENDER_SHARD, SerialStep::Borrow(self.id)),
                RunnerEffect::Release => steps.release(self.id),
                RunnerEffect::Execute(ticket, execution) => {
                    cx.out.executions.push(LargeRun { runner: self.id, ticket, execution });
                }
            }
        }
        has_news
    }

    fn notifications(&self, cx: &Context) -> Notifications {
        let keyspace = cx.topology.current().keyspace(self.id.keyspace);
        keyspace.map(|it| it.policy().notify_keyspace_events).unwrap_or_default()
    }

    fn truncate(&self, cx: &mut Context, replica: &mut LocalReplica, flushed: Timestamp) {
        if flushed > Timestamp(0) {
            replica.marks.announce(cx, &mut replica.storage, self.id.keyspace, TruncationMark(flushed));
        }
    }
}

fn count(counted: RunnerCounters, counters: &mut NodeCounters) {
    counters.serial_commits += counted.commits;
    counters.serial_conflicts += counted.conflicts;
    counters.serial_reruns += counted.wrong_guesses;
    counters.serial_large_runs += counted.large_runs;
    counters.serial_parts_committed += counted.parts_committed;
    counters.serial_parts_lost += counted.parts_lost;
    counters.serial_pages_missing += counted.pages_missing;
}
