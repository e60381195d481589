//! Truncates a keyspace with one *mark*, a timestamp that hides every older record.
//!
//! The coordinator first asks every shard of every node for its newest timestamp, and chooses the mark above the answers,
//! so that it hides all acknowledged writes whatever the clocks show. Every shard then logs the mark and confirms it to all
//! others. A node that missed the mark gets it first on each new link, before each page, and whenever anti-entropy finds a
//! difference. For example, n3 is down during a truncation at QUORUM. When it returns, n1 sends the mark before any
//! request, and n3 holds back reads of the keyspace until it has applied it.
//!
//! Between the two phases the replicas promise no ballots, so that no round carries old data over the mark
//! (`replica/voting/pauses.rs`).
//!
//! Invariants:
//! - a node whose mark rises sends it on all links before any other response, and sends all its marks first on each
//!   new link: so a mark spreads to every reachable node even if its coordinator fails;
//! - the larger mark always wins: repeated or late marks change nothing.

use quorate_coordinator::machine::Coordinator;
use quorate_coordinator::{Origin, Replies, RequestTarget, Truncation};
use quorate_membership::EPOCH_FIRST;
use quorate_types::{
    KeyspaceId, Level, Mono, NodeId, Receipt, Refusal, Timestamp, TruncationMark, Version, WriteOutcome,
};
use quorate_wire::{FailedIn, Failure, MarkArrival, PeerMessage, Response, ResponseBody};

use super::sessions::Sessions;
use super::stamping::{ParkedWrite, Stamps};
use super::truncation_tasks::query::Query;
use super::truncation_tasks::{Order, Task, Truncations, Unstamped};
use crate::checks::exhausted;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::deletion::{Deleter, PlannedDeletion};
use crate::event::{LinkId, LinkPeer};
use crate::outcome::Outcome;
use crate::replica::LocalReplica;
use crate::replica::truncation::{Missed, send_held_marks};
use crate::slow::WaitedFor;
use crate::timers::time_left_ms;

/// A client's truncation request.
#[derive(Debug)]
pub(super) struct TruncateRequest {
    pub(super) origin: Origin,
    pub(super) keyspace: KeyspaceId,
    pub(super) version: Option<Version>,
    pub(super) is_forced: bool,
    pub(super) level: Option<Level>,
    pub(super) deadline: Mono,
}

/// What the coordination of a truncation needs, borrowed for one step.
pub(crate) struct Truncator<'a> {
    pub(super) truncations: &'a mut Truncations,
    pub(super) coordinator: &'a mut Coordinator,
    pub(super) sessions: &'a mut Sessions,
    pub(super) stamps: &'a mut Stamps,
}

impl Truncator<'_> {
    pub(super) fn on_request(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        request: &TruncateRequest,
    ) {
        let origin = request.origin;
        if !self.sessions.deduplicate(cx, origin, request.version) {
            return;
        }
        match self.try_truncate(cx, replica, request) {
            Ok(()) => {}
            Err(ResponseBody::Failed(FailedIn::Admission, Failure::Refused(refusal))) => {
                self.sessions.refuse(cx, origin, refusal);
            }
            Err(body) => self.sessions.respond(cx, origin, body),
        }
    }

    fn try_truncate(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        request: &TruncateRequest,
    ) -> Result<(), ResponseBody> {
        let refused = ResponseBody::refused;
        replica.log().check_running().map_err(refused)?;
        if self.truncations.is_full() {
            return Err(refused(exhausted("truncations_max")));
        }
        if request.deadline <= cx.now.mono {
            return Err(refused(Refusal::DeadlinePassed));
        }
        let replicas = plan_truncation(cx, request).map_err(rejected)?;
        let TruncateRequest { origin, keyspace, version, deadline, .. } = *request;
        let (required, alive) =
            (replicas.required(), replicas.min_replicas_where(|node| cx.peers.is_alive(node)));
        if alive < required {
            let body = ResponseBody::Failed(FailedIn::Write, Failure::Unavailable { required, alive });
            let receipt = replicas.shortage(cx.topology.current(), |node| cx.peers.is_alive(node));
            self.sessions.send(cx, origin, Response { number: origin.number, body, receipt });
            return Ok(());
        }
        let id = self.truncations.next_id();
        let unstamped = Unstamped { id, origin, keyspace, deadline, replicas };
        if let Some(version) = version {
            check_truncation_retry(cx, replica, keyspace, version).map_err(refused)?;
            self.truncations.begin(Task::new(cx.now.mono, unstamped, version));
            return Ok(());
        }
        cx.clock.check_not_ahead(cx.now, cx.peers, cx.counters).map_err(refused)?;
        self.truncations.queries.add(cx.now.mono, unstamped);
        let plan = PlannedDeletion::new(cx.now, keyspace, Deleter::Truncation(id), deadline);
        cx.emit(Outcome::WillDelete(Box::new(plan)));
        Ok(())
    }

    /// Asks all shards for their newest timestamps. This follows the snapshots, because it pauses the rounds of the keyspace.
    pub(crate) fn begin_query(&mut self, cx: &mut Context, replica: &mut LocalReplica, id: u64) {
        let Some((keyspace, request)) = self.truncations.queries.begin(id) else { return };
        cx.peers.links().send_outbound(&request, cx.out);
        cx.out.send_truncation(request);
        let newest = replica.on_ask_newest(cx, (cx.config.node, id), keyspace);
        self.on_newest(own_shard(cx.config, cx.config.shard), id, newest);
    }

    /// Gives a truncation its mark, above all that the shards have reported.
    fn end_query(&mut self, cx: &mut Context, replica: &LocalReplica, query: Query) {
        let (origin, above) = (query.unstamped.origin, Version::new(query.newest, NodeId(u32::MAX)));
        self.record_if_slow(cx, origin, query.unstamped.keyspace, query.started, || (query.answered(), &[]));
        if let Err(why) = query.result() {
            return self.sessions.respond(cx, origin, rejected(why));
        }
        let begun =
            replica.log().check_running().and_then(|()| match self.stamps.issue(cx, Some(above))? {
                Some(stamp) => {
                    self.truncations.begin(Task::new(cx.now.mono, query.unstamped, stamp));
                    Ok(())
                }
                None => self.stamps.park(cx, ParkedWrite::Truncation(Box::new(query.unstamped))),
            });
        if let Err(why) = begun {
            self.sessions.refuse(cx, origin, why);
        }
    }

    /// Sends new truncations and answers finished ones, at the end of a tick.
    pub(crate) fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        // Each task and each query has a deadline.
        if self.truncations.next_timer().is_none() {
            return;
        }
        for query in self.truncations.queries.take_ended(cx.now.mono) {
            self.end_query(cx, replica, query);
        }
        self.truncations.count(cx.topology.current());
        for order @ Order { id, keyspace, mark, .. } in self.truncations.take_unsent() {
            for message in messages(cx.now.mono, order) {
                cx.peers.links().send_outbound(&message, cx.out);
                cx.out.send_truncation(message);
            }
            match replica.log().check_running() {
                Ok(()) => replica.marks.append(&mut replica.storage, keyspace, mark, Missed::No, cx.out),
                Err(why) => self.truncations.on_refused(cx.config.node, keyspace, mark, &why),
            }
            let arrival = replica.on_resume(cx, (cx.config.node, id), keyspace, mark);
            self.on_resumed(own_shard(cx.config, cx.config.shard), id, arrival);
            if let Some(held) = replica.store().truncation(keyspace) {
                self.confirm_own(cx, keyspace, held);
            }
        }
        for (task, outcome) in self.truncations.take_ended(cx.now.mono, cx.config.node) {
            self.record_if_slow(cx, task.origin, task.keyspace, task.started, || task.replies());
            cx.counters.truncations += u64::from(matches!(outcome, WriteOutcome::Written { .. }));
            self.sessions.respond(cx, task.origin, ResponseBody::Write(outcome));
        }
    }

    /// Records the wait for other nodes, if the request is slow. `replies`: those that answered, and the refusals.
    fn record_if_slow<'a>(
        &self,
        cx: &mut Context,
        origin: Origin,
        keyspace: KeyspaceId,
        started: Mono,
        replies: impl FnOnce() -> (Vec<NodeId>, &'a [(NodeId, Refusal)]),
    ) {
        if !self.coordinator.config().is_slow(cx.now.mono, origin.tag) {
            return;
        }
        let (answered, refusals) = replies();
        let silent = cx.topology.current().members().iter().map(|member| member.node);
        let silent = silent.filter(|node| !answered.contains(node)).collect();
        let receipt = Receipt {
            coordinator: cx.config.node,
            replicas: Vec::new(),
            queried: Vec::new(),
            answered: Vec::new(),
            hinted: Vec::new(),
            refused: refusals.to_vec(),
            repair: quorate_types::ReadRepair::None,
        };
        let what = WaitedFor::Replicas(Replies { receipt, silent });
        cx.record_if_slow(origin, Some(started), || Some((keyspace, RequestTarget::Truncation, what)));
    }

    /// Sends all truncation marks and open truncations on a new link, before anything else.
    pub(crate) fn send_marks(&self, cx: &mut Context, replica: &LocalReplica, link: LinkId) {
        send_held_marks(cx, replica.store(), link);
        let open = self.truncations.sent().flat_map(|order| messages(cx.now.mono, order));
        for message in self.truncations.queries.requests().chain(open) {
            cx.peers.links().send(link, message, cx.out);
        }
    }

    /// Another shard of this node coordinates a truncation, or has confirmed one.
    pub(crate) fn on_other_shard(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        shard: usize,
        message: PeerMessage,
    ) {
        match message {
            PeerMessage::Truncate { keyspace, mark, .. } => {
                if let Some(reply) = replica.marks.accept(cx, &mut replica.storage, keyspace, mark, Ok(())) {
                    cx.out.send_truncation(reply);
                }
            }
            PeerMessage::Truncated { .. } => {
                self.on_truncated(cx, replica, Some(own_shard(cx.config, shard)), message);
            }
            PeerMessage::AskNewest { id, keyspace } => {
                let newest = replica.on_ask_newest(cx, (cx.config.node, id), keyspace);
                cx.out.send_truncation(PeerMessage::Newest { id, newest });
            }
            PeerMessage::Resume { id, keyspace, mark } => {
                let arrival = replica.on_resume(cx, (cx.config.node, id), keyspace, mark);
                cx.out.send_truncation(PeerMessage::Resumed { id, arrival });
            }
            PeerMessage::Resumed { id, arrival } => self.on_resumed(own_shard(cx.config, shard), id, arrival),
            PeerMessage::Newest { id, newest } => self.on_newest(own_shard(cx.config, shard), id, newest),
            _ => cx.counters.messages_unexpected += 1,
        }
    }

    /// A shard has confirmed or refused a truncation. `None`: a peer reported it on an inbound link.
    pub(crate) fn on_truncated(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        from: Option<LinkPeer>,
        message: PeerMessage,
    ) {
        let PeerMessage::Truncated { keyspace, mark, refused, epoch } = message else { return };
        let Some(why) = refused else {
            // A restore may be meant to undo this mark. If not, it comes again with each page and pull.
            if !epoch.is_some_and(|epoch| cx.topology.may_refuse_epoch(epoch)) {
                self.take_missed_mark(cx, replica, keyspace, mark);
            }
            if let Some(from) = from {
                self.truncations.on_held(from, epoch.unwrap_or(EPOCH_FIRST), keyspace, mark);
            }
            return;
        };
        let Some(from) = from else { return };
        self.truncations.on_refused(from.node, keyspace, mark, &why);
    }

    fn take_missed_mark(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        keyspace: KeyspaceId,
        mark: TruncationMark,
    ) {
        if !replica.marks.postpone(cx, keyspace, mark) {
            self.coordinator.on_truncated(keyspace, mark);
            replica.marks.append(&mut replica.storage, keyspace, mark, Missed::Yes, cx.out);
        }
    }

    /// Exchanges the marks of serial keyspaces, which have waited for this.
    pub(crate) fn on_disk_verified(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        for (keyspace, mark) in replica.marks.take_postponed() {
            self.take_missed_mark(cx, replica, keyspace, mark);
        }
        if cx.topology.has_serial() {
            cx.peers.repeat_marks();
        }
    }

    fn confirm_own(&mut self, cx: &Context, keyspace: KeyspaceId, mark: TruncationMark) {
        let topology = cx.topology.current();
        self.truncations.on_held(own_shard(cx.config, cx.config.shard), topology.epoch(), keyspace, mark);
        self.truncations.count(topology);
    }

    pub(crate) fn on_newest(&mut self, from: LinkPeer, id: u64, newest: Timestamp) {
        self.truncations.queries.on_answer(from, id, newest);
    }

    pub(crate) fn on_resumed(&mut self, from: LinkPeer, id: u64, arrival: MarkArrival) {
        self.truncations.on_resumed(from, id, arrival);
    }

    /// The local replica has applied a mark.
    pub(crate) fn on_mark_applied(&mut self, cx: &Context, keyspace: KeyspaceId, mark: TruncationMark) {
        self.coordinator.on_truncated(keyspace, mark);
        self.confirm_own(cx, keyspace, mark);
    }
}

/// The second phase of a truncation. The pause ends only behind the mark.
fn messages(now: Mono, Order { id, keyspace, mark, deadline }: Order) -> [PeerMessage; 2] {
    let time_left_ms = time_left_ms(now, deadline);
    [PeerMessage::Truncate { keyspace, mark, time_left_ms }, PeerMessage::Resume { id, keyspace, mark }]
}

/// The replicas that must confirm the truncation, or why it is refused.
fn plan_truncation(cx: &Context, request: &TruncateRequest) -> Result<Truncation, Refusal> {
    let keyspace = cx.topology.current().keyspace(request.keyspace).ok_or(Refusal::UnknownKeyspace)?;
    if keyspace.policy().protect && !request.is_forced {
        return Err(Refusal::Protected);
    }
    let level = request.level.unwrap_or(keyspace.spec().write_level());
    Truncation::new(cx.topology.current(), keyspace, level, cx.config.node)
}

/// Refuses the version of a retry if no node with a correct clock can have issued it.
fn check_truncation_retry(
    cx: &mut Context,
    replica: &LocalReplica,
    keyspace: KeyspaceId,
    version: Version,
) -> Result<(), Refusal> {
    let known = cx.clock.newest_issued().max(replica.store().newest_of(keyspace));
    if version.timestamp <= known { Ok(()) } else { cx.clock.advance_clock(cx.now, cx.counters, version) }
}

fn own_shard(config: &ShardConfig, shard: usize) -> LinkPeer {
    let (node, generation) = (config.node, config.generation);
    LinkPeer { node, generation, shard: shard as u16, shards: config.shards as u16 }
}

fn rejected(reason: Refusal) -> ResponseBody {
    ResponseBody::Failed(FailedIn::Write, Failure::Refused(reason))
}
