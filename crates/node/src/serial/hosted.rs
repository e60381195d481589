//! The sender and the runner of one serial keyspace, on the shard that owns its journal.

use std::time::Duration;

use quorate_coordinator::RunnerTicket;
use quorate_serial::{Access, Caller, Runner, RunnerEffect, Sender, SenderEffect};
use quorate_store::disk::SpaceLevel;
use quorate_types::internal::Limit;
use quorate_types::{BucketId, Mono, NodeId, Refusal, Timestamp, TruncationMark, mutant};
use quorate_wire::{Batch, BatchReply, SerialMessage, Work, WorkResult};

use super::Steps;
use crate::context::Context;
use crate::cross_shard::{Form, SerialStep, Ticket};
use crate::event::LinkId;
use crate::peers::protocol::Feature;
use crate::replica::LocalReplica;
use crate::requests::Requests;

/// How often an answer that waits for the mark of a flush is tried again.
const MARK_CHECK_EVERY: Duration = Duration::from_millis(1);

pub(super) struct Hosted {
    /// The bucket of the journal.
    bucket: BucketId,
    /// What tells the keyspace from an earlier one of its name.
    pub(super) cleared: Option<TruncationMark>,
    pub(super) sender: Sender<Ticket>,
    pub(super) runner: Runner,
    pub(super) of_sender: Vec<SenderEffect<Ticket>>,
    pub(super) of_runner: Vec<RunnerEffect>,
    /// When it must be polled.
    pub(super) due: Mono,
    /// Whether the runner waits for a ceiling of the clock.
    pub(super) awaits_log: bool,
}

impl Hosted {
    pub(super) fn new(cx: &Context, bucket: BucketId, cleared: Option<TruncationMark>) -> Hosted {
        Hosted {
            bucket,
            cleared,
            sender: Sender::new(bucket.keyspace, cx.config.node, cx.config.generation),
            runner: Runner::new(cx.now.mono),
            of_sender: Vec::new(),
            of_runner: Vec::new(),
            due: cx.now.mono,
            awaits_log: false,
        }
    }

    /// Gives a batch to the runner, unless another node would serve it better.
    pub(super) fn on_batch(&mut self, cx: &Context, replica: &LocalReplica, caller: Caller, batch: Batch) {
        let refusal = replica.draining().map(|_| Refusal::ShuttingDown);
        match refusal.or_else(|| replica.store().is_loading().then(|| Refusal::overloaded(Limit::Loading))) {
            Some(why) if !batch.works.is_empty() && self.replicas(cx).len() > 1 => {
                // The request that ends a pause would be refused too.
                self.runner.end_pause(cx.now.mono);
                self.of_runner.push(RunnerEffect::Reply(
                    caller,
                    batch.id,
                    BatchReply::NotRun(WorkResult::Refused(why)),
                ));
            }
            _ => self.runner.on_batch(cx.now.mono, caller, batch, &mut self.of_runner),
        }
    }

    pub(super) fn poll(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        requests: &mut Requests,
        steps: &mut Steps,
    ) {
        let replicas = self.replicas(cx);
        // Results reach the sender before it sends, and its batch reaches the runner before that runs.
        self.carry_out_for_runner(cx, replica, steps);
        self.sender.poll(cx.now, &replicas, &mut self.of_sender);
        let has_failed = self.carry_out_for_sender(cx, replica, steps);
        self.poll_runner(cx, replica, requests, &replicas);
        let has_news = self.carry_out_for_runner(cx, replica, steps) || has_failed;
        let mut timer = self.runner.next_timer(cx.now);
        if !self.of_sender.is_empty() {
            timer = timer.min(cx.now.mono + MARK_CHECK_EVERY);
        }
        self.due =
            if has_news { cx.now.mono } else { self.sender.next_timer().map_or(timer, |at| at.min(timer)) };
    }

    /// The live replicas of the journal, in the order on which all nodes agree.
    fn replicas(&self, cx: &Context) -> Vec<NodeId> {
        let topology = cx.topology.current();
        let is_alive =
            |node: &NodeId| (*node == cx.config.node || cx.peers.is_alive(*node)) && !topology.is_lost(*node);
        topology.replicas(self.bucket).iter().copied().filter(is_alive).collect()
    }

    fn poll_runner(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        requests: &mut Requests,
        replicas: &[NodeId],
    ) {
        let (now, limits, shortage) = (cx.now, cx.config.limits, shortage(cx, replica));
        let is_first = replicas.first() == Some(&cx.config.node);
        let (environment, issue) = requests.environment_and_clock();
        self.awaits_log = false;
        let stamp = &mut |above: Timestamp| {
            replica.storage.check_disk(cx.counters, || false)?;
            issue(cx, above).inspect(|stamp| self.awaits_log = stamp.is_none())
        };
        let (value_bytes_max, page_bytes) = (limits.client_value_bytes_max(), limits.serial_page_bytes);
        self.runner.poll(
            &mut quorate_serial::Context {
                has_large_values: replica.store().large_value_bytes() > 0,
                keyspace: self.bucket.keyspace,
                now,
                value_bytes_max,
                page_bytes,
                is_first,
                shortage,
                environment,
                stamp,
            },
            &mut self.of_runner,
        );
        let counted = self.runner.take_counters();
        cx.counters.serial_commits += counted.commits;
        cx.counters.serial_conflicts += counted.conflicts;
        cx.counters.serial_reruns += counted.wrong_guesses;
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
                    if let WorkResult::Settled { flushed, .. } = result {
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
                    steps.push(ticket.shard, SerialStep::Answer(ticket, result));
                }
                SenderEffect::Send(node, batch) if node == cx.config.node => {
                    self.on_batch(cx, replica, Caller { node, link: None }, batch);
                }
                SenderEffect::Send(node, batch) => {
                    let is_pause = matches!(batch.works[..], [Work::Pause(_)]);
                    let feature = if is_pause { Feature::RunnerPauses } else { Feature::Caches };
                    if let Some(link) = cx.peers.links().link_with(feature, node, self.bucket.partition) {
                        steps.send(cx, link, SerialMessage::Batch(batch));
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
        let (keyspace, mut has_news) = (self.bucket.keyspace, false);
        for effect in std::mem::take(&mut self.of_runner) {
            match effect {
                RunnerEffect::Access(number, access) => {
                    let shard = match &access {
                        Access::Read(key) | Access::Put(key, _) => {
                            cx.topology.partition_of(key).shard(cx.config.shards)
                        }
                        Access::Scan(scan) => {
                            cx.topology.partition_for(scan).map_or(0, |it| it.shard(cx.config.shards))
                        }
                        Access::ReadJournal | Access::Commit(..) => cx.config.shard,
                    };
                    steps.push(
                        shard,
                        SerialStep::Access(RunnerTicket { keyspace, shard: cx.config.shard, number }, access),
                    );
                }
                RunnerEffect::Reply(Caller { link: Some(link), .. }, id, reply) => {
                    steps.send(cx, LinkId(link), SerialMessage::Reply(keyspace, id, reply));
                }
                RunnerEffect::Reply(Caller { node, link: None }, id, reply) => {
                    self.sender.on_reply(cx.now.mono, node, id, reply, &mut self.of_sender);
                    has_news = true;
                }
                RunnerEffect::Filled(Some(link), keys) => {
                    steps.send(cx, LinkId(link), SerialMessage::Filled(keyspace, keys));
                }
                RunnerEffect::Filled(None, keys) => {
                    self.sender.on_filled(&keys);
                    has_news = true;
                }
                RunnerEffect::Truncate(flushed) => self.truncate(cx, replica, flushed),
            }
        }
        has_news
    }

    fn truncate(&self, cx: &mut Context, replica: &mut LocalReplica, flushed: Timestamp) {
        if flushed > Timestamp(0) {
            replica.marks.announce(cx, &mut replica.storage, self.bucket.keyspace, TruncationMark(flushed));
        }
    }
}

/// Why requests that need more room are refused. Replicas can't refuse what is committed, so one full node is reason enough.
fn shortage(cx: &Context, replica: &LocalReplica) -> Option<Refusal> {
    if replica.store().disk_room().level >= SpaceLevel::Full || cx.peers.rooms().is_any_disk_full() {
        return Some(Refusal::disk_full());
    }
    (replica.memory.headroom().is_memory_full() || cx.peers.rooms().is_any_full()).then(Refusal::memory_full)
}
