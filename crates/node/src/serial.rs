//! Hosts the serial keyspaces (`quorate-serial`) whose journals belong to this shard, and serves those of the other shards.
//!
//! A request takes these steps:
//! 1. A Redis command becomes a program (`resp/handlers/serial.rs`), and `clients` converts any other request. It goes to the shard
//!    that owns the *journal*, the record on which all writes of the keyspace are committed. The *sender* there queues it.
//! 2. The sender passes one batch at a time to the first replica of the journal in the `ranking`. If that node does not answer, the
//!    next one gets the batch too, after 250 ms at the earliest, and later over long links (`serial/sender/flight.rs`).
//! 3. The *runner* on that node executes the requests in order, each in a `Database` (`commands/database.rs`) unless it is one
//!    command on plain values (`commands/plain.rs`). It assumes that uncached keys are absent, and then reads them at QUORUM. If one
//!    exists, the affected requests run again (`serial/runner/run.rs`).
//! 4. It commits the writes and results by compare-and-set on the journal, or only reads the journal if nothing was written. If
//!    another runner has committed meanwhile, it empties its cache and repeats step 3 (`serial/runner/ending.rs`). A commit that
//!    closely follows another also prepares the next one, which then waits for only one sync
//!    (`coordinator/change/round/prepared.rs`).
//! 5. The results return to the senders. A blocking command that found nothing waits there for a write
//!    (`serial/sender/waiters.rs`).
//! 6. The runner puts each write into the record of its key, and drops it from the journal once a majority has it
//!    (`serial/runner/puts.rs`).
//!
//! A request may arrive at any shard, and its records may belong to any. Take an HTTP put that arrives at shard 1, while shard 0
//! owns the journal. Shard 1 passes it to the sender on shard 0. If this node is the runner, shard 0 then asks shard 1 to read the
//! key, commits, returns the result to shard 1 for the client, and asks it to put the record.
//!
//! A runner that needs a large run borrows the node's allowance from the [`lender`] of shard 0. The driver executes the run on
//! another thread, and large batches and replies travel through [`transfers`]. `serial/runner/step.rs` says which runs are large.

mod activity;
mod clients;
mod hosted;
mod lender;
mod lent_store;
mod loading;
mod ranking;
mod shortage;
mod steps;
mod transfers;

use std::collections::BTreeMap;

use quorate_coordinator::{Origin, RunnerTicket};
use quorate_serial::{Access, Accessed, Caller, Route, SenderEffect, journal_key};
use quorate_types::{KeyspaceId, Level, Mono, NodeId, PartitionId, Refusal, Timestamp, TruncationMark};
use quorate_wire::{
    Batch, BatchReply, JournalState, KeyspaceSpec, KeyspaceStatus, Request, RequestBody, ResponseBody,
    SerialMessage, Work, WorkResult,
};

use self::hosted::Hosted;
use self::lender::Lender;
use self::loading::WaitingAccesses;
use self::steps::{LENDER_SHARD, Steps};
use crate::context::Context;
use crate::cross_shard::{CrossShardMessage, Form, Recipient, RunnerId, SerialStep, Ticket};
use crate::deletion::PlannedDeletion;
use crate::event::{ExecutedRun, LinkId};
use crate::outcome::Outcome;
use crate::replica::LocalReplica;
use crate::requests::Requests;
use crate::slow::WaitedFor;
use crate::timers::time_left_ms;

/// The serial keyspaces, as far as this shard takes part in them.
#[derive(Default)]
pub(crate) struct Serial {
    hosted: BTreeMap<KeyspaceId, Hosted>,
    steps: Steps,
    lender: Lender,
    waiting: WaitingAccesses,
    /// The number of the last message from each link.
    received: BTreeMap<LinkId, u64>,
    /// The epoch of the topology that `hosted` follows.
    epoch: Option<u64>,
    /// The requests that this shard has received and not answered.
    unanswered: usize,
}

impl Serial {
    pub(crate) fn on_request(
        &mut self,
        cx: &mut Context,
        requests: &mut Requests,
        origin: Origin,
        request: Request,
    ) {
        if request.body.is_write() && !requests.sessions_mut().deduplicate(cx, origin, None) {
            return;
        }
        match clients::work_of(cx, origin, request) {
            Ok((ticket, work, route)) => {
                self.unanswered += 1;
                self.follow_topology(cx);
                if self.hosted.contains_key(&ticket.keyspace) {
                    self.submit(cx, ticket, work, route);
                } else {
                    self.steps.push(host_of(cx, ticket.keyspace), SerialStep::Submit(ticket, work, route));
                }
            }
            Err(why) => requests.sessions_mut().refuse(cx, origin, why),
        }
    }

    /// Has the runner store its journal and hold back all writes, so that the snapshots before a drop have one state.
    pub(crate) fn pause_for_drop(&mut self, cx: &Context, origin: Origin, plan: Box<PlannedDeletion>) {
        let (keyspace, wait_ms) = (plan.keyspace, time_left_ms(cx.now.mono, plan.until));
        let route = Route { connection: origin.connection, time_left_ms: wait_ms / 2 };
        let ticket =
            Ticket { shard: cx.config.shard, keyspace, origin, form: Form::Drop(plan), target: None };
        // The pause should last until the members have agreed on the drop.
        let pause = clients::pause(wait_ms.saturating_mul(2));
        self.unanswered += 1;
        self.steps.push(host_of(cx, keyspace), SerialStep::Submit(Box::new(ticket), pause, route));
    }

    /// The flush with this ticket may be committed.
    pub(crate) fn on_snapshots(&mut self, keyspace: KeyspaceId, ticket: u64) {
        if let Some(hosted) = self.touch(keyspace) {
            hosted.runner.on_snapshots(ticket);
        }
    }

    /// An access that this shard has coordinated has ended.
    pub(crate) fn on_accessed(
        &mut self,
        replica: &LocalReplica,
        ticket: RunnerTicket,
        body: ResponseBody,
        omitted_bytes: u32,
    ) {
        self.steps.push(
            ticket.shard,
            SerialStep::Accessed(ticket, Accessed { body, omitted_bytes, sealed: replica.seals.latest() }),
        );
    }

    /// A commit waits for its next attempt. It is coordinated by the shard of its runner, since that owns the journal.
    pub(crate) fn on_back_off(&mut self, ticket: RunnerTicket, until: Mono) {
        if let Some(hosted) = self.touch(ticket.keyspace) {
            hosted.runner.on_back_off(ticket.number, until);
        }
    }

    pub(crate) fn on_steps(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        requests: &mut Requests,
        mut steps: Vec<SerialStep>,
    ) {
        self.follow_topology(cx);
        let limits = &cx.config.limits;
        let (work_bytes_max, time_max) = (limits.serial_work_bytes_max, limits.serial_time_max);
        for step in steps.drain(..) {
            match step {
                SerialStep::Submit(ticket, work, route) => self.submit(cx, ticket, work, route),
                SerialStep::Answer(ticket, result) => self.answer(cx, replica, requests, *ticket, result),
                SerialStep::Access(ticket, access) => {
                    self.start_access(cx, replica, requests, ticket, access);
                }
                SerialStep::Accessed(ticket, accessed) => {
                    if let Some(hosted) = self.touch(ticket.keyspace) {
                        hosted.runner.on_accessed(cx.now, ticket.number, accessed, &mut hosted.of_runner);
                    }
                }
                SerialStep::Borrow(runner) => {
                    let next = self.lender.on_borrow(runner, work_bytes_max);
                    self.lend(next);
                }
                SerialStep::Release(runner) => {
                    let next = self.lender.on_release(runner, work_bytes_max);
                    self.lend(next);
                }
                // If the runner was dropped, its release is on the way.
                SerialStep::Lent(runner, bytes) => {
                    if let Some(hosted) = self.touch_runner(runner) {
                        hosted.runner.on_lent(bytes, time_max);
                    }
                }
            }
        }
        self.steps.reuse(steps);
    }

    fn start_access(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        requests: &mut Requests,
        ticket: RunnerTicket,
        access: Access,
    ) {
        if replica.store().is_loading()
            && let Some(partition) = partition_of(cx, ticket.keyspace, &access)
            && !replica.storage.load_partition(partition)
        {
            self.waiting.push(partition, ticket, access);
        } else if let Err(why) = requests.start_access(cx, replica, ticket, access) {
            self.on_accessed(replica, ticket, ResponseBody::refused(why), 0);
        }
    }

    /// The store may have loaded further partitions.
    pub(crate) fn on_partitions_loaded(&mut self, cx: &Context, replica: &LocalReplica) {
        for (ticket, access) in self.waiting.take_loaded(replica) {
            self.steps.push(cx.config.shard, SerialStep::Access(ticket, access));
        }
    }

    fn lend(&mut self, runner: Option<RunnerId>) {
        if let Some(runner) = runner {
            self.steps.push(runner.shard, SerialStep::Lent(runner, self.lender.lent_bytes()));
        }
    }

    pub(crate) fn on_executed(&mut self, executed: ExecutedRun) {
        if let Some(hosted) = self.touch_runner(executed.runner) {
            hosted.runner.on_executed(executed.ticket, executed.attempt);
        }
    }

    fn submit(&mut self, cx: &Context, ticket: Box<Ticket>, work: Work, route: Route) {
        match self.touch(ticket.keyspace) {
            Some(hosted) => {
                hosted.sender.set_work_bytes_max(cx.config.limits.serial_work_bytes_max);
                hosted.sender.submit(cx.now.mono, ticket, work, route, &mut hosted.of_sender);
            }
            // The shards don't get a new topology at the same moment.
            None => self
                .steps
                .push(ticket.shard, SerialStep::Answer(ticket, WorkResult::Refused(Refusal::Unreachable))),
        }
    }

    fn answer(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        requests: &mut Requests,
        ticket: Ticket,
        mut result: WorkResult,
    ) {
        let Ticket { keyspace, origin, form, target, .. } = ticket;
        cx.record_if_slow(origin, None, || Some((keyspace, target?, WaitedFor::Runner)));
        self.unanswered = self.unanswered.checked_sub(1).expect("each request is counted");
        let runner_ms = result.take_time();
        match (form, result) {
            (Form::Page(mut request, deadline), WorkResult::Settled { flushed, .. }) => {
                requests.set_runner_time(keyspace, runner_ms);
                if flushed > Timestamp(0) {
                    requests.hide_flushed(keyspace, TruncationMark(flushed));
                }
                match &mut request.body {
                    RequestBody::Page { level, .. } | RequestBody::Scan { level, .. } => {
                        *level = Some(Level::Quorum);
                    }
                    RequestBody::Range(page) => page.level = Some(Level::Quorum),
                    _ => {}
                }
                request.time_left_ms = time_left_ms(cx.now.mono, deadline);
                requests.on_settled(cx, replica, origin, *request);
            }
            (Form::Drop(mut plan), result) => {
                plan.journal = JournalState::Unstored;
                if let WorkResult::Settled { written, flushed } = result {
                    (plan.journal, plan.mark, plan.newest) = (JournalState::Stored, flushed, written);
                }
                cx.emit(Outcome::WillDelete(plan));
            }
            (form, result) => {
                if let Some(limit) = clients::limit_of(&result) {
                    cx.counters.hits.add(limit);
                }
                let topology = cx.topology.current();
                let copies = topology
                    .keyspace(keyspace)
                    .map_or(1, |it| topology.replicas_for(it.spec().counted_copies()));
                requests.sessions_mut().respond(
                    cx,
                    origin,
                    clients::body_of(&form, result, copies as u8 / 2 + 1),
                );
            }
        }
    }

    /// Whether the message `number` must be handled. A sender counts the copies of its batch and their refusals, so neither may
    /// arrive twice. A message that another has overtaken counts as lost.
    pub(crate) fn is_new(&mut self, link: LinkId, number: u64) -> bool {
        let last = self.received.entry(link).or_default();
        std::mem::replace(last, number.max(*last)) < number
    }

    pub(crate) fn forget_link(&mut self, link: LinkId) {
        self.received.remove(&link);
        self.steps.transfers.on_link_down(link);
    }

    pub(crate) fn on_message(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        link: LinkId,
        peer: NodeId,
        message: SerialMessage,
    ) {
        self.follow_topology(cx);
        match message {
            SerialMessage::Batch(batch) => {
                if let Some(hosted) = self.touch(batch.keyspace) {
                    hosted.on_batch(cx, replica, Caller { node: peer, link: Some(link.0) }, batch);
                }
            }
            SerialMessage::Reply(keyspace, id, reply) => {
                if let Some(hosted) = self.touch(keyspace) {
                    hosted.sender.on_reply(cx.now.mono, peer, id, reply, &mut hosted.of_sender);
                }
            }
            SerialMessage::Filled(keyspace, keys) => {
                if let Some(hosted) = self.touch(keyspace) {
                    hosted.sender.on_filled(&keys);
                }
            }
            SerialMessage::Piece(keyspace, id, piece) => {
                if let Some((confirmation, reply)) = self.steps.transfers.on_piece(
                    cx.now.mono,
                    (link, keyspace),
                    &piece,
                    steps::protocol_of(cx, link),
                ) {
                    self.steps.send(cx, link, confirmation);
                    self.on_message(cx, replica, link, peer, SerialMessage::Reply(keyspace, id, reply));
                }
            }
            SerialMessage::BatchPiece(keyspace, id, piece) => {
                let added = self.steps.transfers.add(cx.now.mono, (link, keyspace), &piece);
                let Some((confirmation, whole)) = added else { return };
                self.steps.send(cx, link, confirmation);
                // Without this notice, the sender would turn to another runner during a long transfer.
                self.steps.send(cx, link, SerialMessage::Reply(keyspace, id, BatchReply::Working));
                if let Some(batch) = whole.and_then(|whole| Batch::decode(&whole)) {
                    self.on_message(cx, replica, link, peer, SerialMessage::Batch(batch));
                }
            }
            SerialMessage::Received { keyspace, transfer, end } => {
                self.steps.transfers.on_confirmed(cx.now.mono, (link, keyspace), transfer, end);
            }
            _ => cx.counters.messages_unexpected += 1,
        }
    }

    /// A link to `node` has ended, or the node is down.
    pub(crate) fn on_link_lost(&mut self, now: Mono, node: NodeId) {
        for hosted in self.hosted.values_mut() {
            hosted.sender.on_link_lost(now, node);
            hosted.due = Mono(0);
        }
    }

    /// Ends the blocking commands of `connection`, or all.
    pub(crate) fn unblock(&mut self, now: Mono, connection: Option<u64>) {
        for hosted in self.hosted.values_mut() {
            hosted.sender.unblock(now, connection, &mut hosted.of_sender);
            hosted.due = Mono(0);
        }
    }

    /// A ceiling of the clock is durable.
    pub(crate) fn on_ceiling(&mut self) {
        self.hosted.values_mut().filter(|hosted| hosted.awaits_log).for_each(|hosted| hosted.due = Mono(0));
    }

    /// Whether [`Serial::poll`] has anything to do.
    #[inline]
    pub(crate) fn is_due(&self, cx: &Context) -> bool {
        let has_changed = || cx.topology.has_serial() || !self.hosted.is_empty();
        self.next_timer().is_some_and(|due| due <= cx.now.mono)
            || has_changed() && self.epoch != Some(cx.topology.current().epoch())
    }

    #[inline]
    pub(crate) fn next_timer(&self) -> Option<Mono> {
        self.hosted.values().map(|hosted| hosted.due).chain(self.steps.next_timer()).min()
    }

    pub(crate) fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica, requests: &mut Requests) {
        self.follow_topology(cx);
        self.take_steps(cx, replica, requests);
        let now = cx.now.mono;
        for hosted in self.hosted.values_mut().filter(|hosted| hosted.due <= now) {
            hosted.poll(cx, replica, requests, &mut self.steps);
        }
        self.steps.poll_transfers(cx);
        self.take_steps(cx, replica, requests);
    }

    /// The blocking commands that wait for an element.
    pub(crate) fn blocked(&self) -> usize {
        self.hosted.values().map(|hosted| hosted.sender.blocked()).sum()
    }

    /// The memory that this shard has lent to a large run.
    #[inline]
    pub(crate) fn lent_bytes(&self) -> usize {
        self.lender.lent_bytes()
    }

    pub(crate) fn busy_runners(&self, now: Mono) -> usize {
        self.hosted.values().filter(|hosted| hosted.activity.is_busy(now)).count()
    }

    /// Adds what concerns the runner to the `status` of a keyspace, if this shard hosts it.
    pub(crate) fn report(&self, now: Mono, spec: &KeyspaceSpec, status: &mut KeyspaceStatus) {
        if let Some(hosted) = self.hosted.get(&spec.id) {
            hosted.report(now, spec, status);
        }
    }

    /// Whether no client and no sender waits for this shard.
    pub(crate) fn is_idle(&self) -> bool {
        self.unanswered == 0
            && self.steps.transfers.is_idle()
            && self.hosted.values().all(|hosted| hosted.runner.is_idle())
    }

    fn take_steps(&mut self, cx: &mut Context, replica: &mut LocalReplica, requests: &mut Requests) {
        for (shard, steps) in self.steps.take() {
            if shard == cx.config.shard {
                self.on_steps(cx, replica, requests, steps);
            } else {
                cx.out.cross_shard.push((Recipient::Shard(shard), CrossShardMessage::Serial(steps)));
            }
        }
    }

    /// The hosted keyspace, which is then polled in this tick.
    fn touch(&mut self, keyspace: KeyspaceId) -> Option<&mut Hosted> {
        let hosted = self.hosted.get_mut(&keyspace)?;
        hosted.due = Mono(0);
        Some(hosted)
    }

    /// The same, if the keyspace still has this `runner`.
    fn touch_runner(&mut self, runner: RunnerId) -> Option<&mut Hosted> {
        self.touch(runner.keyspace).filter(|hosted| hosted.id == runner)
    }

    /// Begins to host the keyspaces that were created, and ends those that were dropped.
    fn follow_topology(&mut self, cx: &Context) {
        let topology = cx.topology.current();
        if self.epoch.replace(topology.epoch()) == Some(topology.epoch()) {
            return;
        }
        let is_dropped = |id: &KeyspaceId, hosted: &mut Hosted| {
            let founding = std::mem::replace(&mut hosted.founding, topology.founding());
            (founding.is_some() && founding != hosted.founding)
                || !topology
                    .keyspace(*id)
                    .is_some_and(|it| it.spec().is_serial() && it.entry.cleared == hosted.cleared)
        };
        for (_, Hosted { id, sender, mut of_sender, .. }) in self.hosted.extract_if(.., is_dropped) {
            // It may have the allowance, or wait for it. Otherwise the lender ignores this.
            self.steps.push(LENDER_SHARD, SerialStep::Release(id));
            sender.close(cx.now.mono, &mut of_sender);
            for effect in of_sender {
                if let SenderEffect::Answer(ticket, result) = effect {
                    self.steps.push(ticket.shard, SerialStep::Answer(ticket, result));
                }
            }
        }
        // A runner begins to list the expiring keys as soon as they must be announced.
        self.hosted.values_mut().for_each(|hosted| hosted.due = Mono(0));
        for keyspace in topology.keyspaces().filter(|keyspace| keyspace.spec().is_serial()) {
            let partition = cx.topology.partition_of(&journal_key(keyspace.id()));
            if cx.topology.owns(partition) {
                let id =
                    RunnerId { shard: cx.config.shard, keyspace: keyspace.id(), epoch: topology.epoch() };
                self.hosted
                    .entry(keyspace.id())
                    .or_insert_with(|| Hosted::new(cx, id, partition, keyspace.entry.cleared));
            }
        }
    }
}

fn partition_of(cx: &Context, keyspace: KeyspaceId, access: &Access) -> Option<PartitionId> {
    match access {
        Access::Read(key, _) | Access::Put(key, _) => Some(cx.topology.partition_of(key)),
        Access::Scan(scan) => cx.topology.partition_for(scan),
        Access::ReadJournal | Access::Commit { .. } => Some(cx.topology.partition_of(&journal_key(keyspace))),
    }
}

/// The shard that hosts `keyspace`.
fn host_of(cx: &Context, keyspace: KeyspaceId) -> usize {
    cx.topology.partition_of(&journal_key(keyspace)).shard(cx.config.shards)
}
