//! Truncating a keyspace: one mark, given a timestamp here, logged by every shard of every node, and sent to nodes
//! that missed it.
//!
//! ```text
//! request ─► AskNewest to every shard of every node ─► stamped above the answers ─► Truncate to every shard of every node ─► answer
//! Truncate ─► log ═ durable ═► store: hidden ─► Truncated to all peers and shards
//! a new link ─► Truncated, for each keyspace, before anything else
//! copies that differ ─► Truncated, both ways: a link may lose messages and stay up
//! a page for a peer ─► Truncated, before it
//! ```
//!
//! Invariants:
//! - a node whose mark rises sends it on all links before any other response, and sends all its marks first on each
//!   new link: so a mark spreads to every reachable node even if its coordinator fails;
//! - the larger mark always wins: repeated or late marks change nothing;
//! - older releases don't ask first. Between them and this one, a replica that holds a version from the future refuses
//!   a mark below it, and the coordinator retries with a larger timestamp.

use quorate_coordinator::{Liveness, Origin, Replies, RequestTarget, Truncation};
use quorate_membership::EPOCH_FIRST;
use quorate_types::{
    KeyspaceId, Level, Merge, Mono, NodeId, Now, Receipt, Refusal, Timestamp, TruncationMark, Version,
    WriteOutcome, crash_point, mutant,
};
use quorate_wire::{PROTOCOL_ORDER, PROTOCOL_REPAIR, PeerMessage, ResponseBody};

use super::Shard;
use super::requests::{ParkedWrite, overloaded};
use super::route::time_left_ms;
use crate::effects::Effects;
use crate::event::{LinkId, LinkPeer};
use crate::slow::WaitedFor;
use crate::truncations::{Missed, Query, Task, Unstamped};

/// Records freed per tick: about half a millisecond.
const SWEEP_RECORDS: usize = 4_096;
/// The time between two such ticks.
const SWEEP_EVERY: std::time::Duration = std::time::Duration::from_millis(1);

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

/// Where a reply goes.
#[derive(Clone, Copy, Debug)]
enum TruncateReplyTo {
    Link(LinkId),
    OwnShards,
}

impl Shard {
    pub(super) fn on_truncate_request(&mut self, now: Now, request: &TruncateRequest, out: &mut Effects) {
        let origin = request.origin;
        if !self.is_new(now, origin, request.version, out) {
            return;
        }
        match self.try_truncate(now, request, out) {
            Ok(()) => {}
            Err(ResponseBody::Refused(refusal)) => self.refuse(origin, refusal, out),
            Err(body) => self.respond(origin, body, out),
        }
    }

    fn try_truncate(
        &mut self,
        now: Now,
        request: &TruncateRequest,
        out: &mut Effects,
    ) -> Result<(), ResponseBody> {
        let refused = ResponseBody::Refused;
        self.replica.log.check_running().map_err(refused)?;
        if self.truncations.is_full() {
            return Err(refused(overloaded("truncations_max")));
        }
        if request.deadline <= now.mono {
            return Err(refused(Refusal::DeadlinePassed));
        }
        let replicas = self.plan_truncation(request).map_err(rejected)?;
        let TruncateRequest { origin, keyspace, version, deadline, .. } = *request;
        let (required, alive) =
            (replicas.required(), replicas.min_replicas_where(|node| self.peers.is_alive(node)));
        if alive < required {
            return Err(ResponseBody::Write(WriteOutcome::Unavailable { required, alive }));
        }
        let unstamped = Unstamped { origin, keyspace, deadline, replicas };
        if let Some(version) = version {
            self.check_truncation_retry(now, keyspace, version).map_err(refused)?;
            self.truncations.begin(Task::new(now.mono, unstamped, version).keeping_its_stamp());
            return Ok(());
        }
        self.check_clock(now).map_err(refused)?;
        let older = self.links.all_older_than(PROTOCOL_ORDER).collect();
        let (id, request) = self.truncations.queries.begin(now.mono, unstamped, older);
        out.sends.extend(self.links.asking(PROTOCOL_ORDER).map(|link| (link, request.clone())));
        out.siblings.push(request);
        self.truncations.queries.on_answer(self.own_shard(self.config.shard), id, self.newest_of(keyspace));
        Ok(())
    }

    /// A timestamp that no record of this shard in `keyspace` exceeds.
    fn newest_of(&self, keyspace: KeyspaceId) -> Timestamp {
        let store = &self.replica.store;
        // The clock has followed the writes in the part of the log that is not replayed yet.
        store.newest_of(keyspace).max(if store.is_loading() { self.stamps.latest() } else { Timestamp(0) })
    }

    pub(super) fn newest_reply(&self, id: u64, keyspace: KeyspaceId) -> PeerMessage {
        PeerMessage::Newest { id, newest: self.newest_of(keyspace) }
    }

    /// Gives a truncation its mark, above all that the shards have reported.
    fn end_query(&mut self, now: Now, query: Query, out: &mut Effects) {
        let (origin, above) = (query.unstamped.origin, Version::new(query.newest, NodeId(u32::MAX)));
        let request = (origin, query.unstamped.keyspace);
        self.record_if_truncation_slow(now, request, query.started, || (query.answered(), &[]));
        if let Err(why) = query.result() {
            return self.respond(origin, rejected(why), out);
        }
        let begun = self.replica.log.check_running().and_then(|()| match self.issue(now, Some(above))? {
            Some(stamp) => {
                self.truncations.begin(Task::new(now.mono, query.unstamped, stamp));
                Ok(())
            }
            None => self.park(now, ParkedWrite::Truncation(Box::new(query.unstamped))),
        });
        if let Err(why) = begun {
            self.refuse(origin, why, out);
        }
    }

    /// The replicas that must confirm the truncation, or why it is refused.
    fn plan_truncation(&self, request: &TruncateRequest) -> Result<Truncation, Refusal> {
        let keyspace = self.topology.topology().keyspace(request.keyspace).ok_or(Refusal::UnknownKeyspace)?;
        let policy = keyspace.policy();
        if policy.protect && !request.is_forced {
            return Err(Refusal::Protected);
        }
        if let Some(node) = self.links.older_than(PROTOCOL_REPAIR, self.topology.topology()) {
            return Err(Refusal::PeerTooOld { node: node.to_string() });
        }
        let level = request.level.unwrap_or(policy.write_level);
        level.required(policy.n)?;
        Ok(Truncation::new(self.topology.topology(), keyspace, level))
    }

    /// As [`Shard::check_retry`], for a whole keyspace.
    fn check_truncation_retry(
        &mut self,
        now: Now,
        keyspace: KeyspaceId,
        version: Version,
    ) -> Result<(), Refusal> {
        let known = self.stamps.newest_issued().max(self.replica.store.newest_of(keyspace));
        if version.timestamp <= known { Ok(()) } else { self.follow(now, version) }
    }

    /// Runs truncations at the end of a tick: sends new ones, answers finished ones, frees deleted records.
    pub(super) fn continue_truncations(&mut self, now: Now, out: &mut Effects) {
        for query in self.truncations.queries.take_ended(now.mono) {
            self.end_query(now, query, out);
        }
        self.truncations.count(self.topology.topology());
        for (keyspace, mark, deadline) in self.truncations.take_unsent() {
            let order =
                PeerMessage::Truncate { keyspace, mark, time_left_ms: time_left_ms(now.mono, deadline) };
            let links = self.links.asking(PROTOCOL_REPAIR);
            out.sends.extend(links.map(|link| (link, order.clone())));
            out.siblings.push(order);
            if let Some(held) = self.replica.store.truncation(keyspace) {
                self.confirm_own(keyspace, held);
            }
            match self.replica.log.check_running() {
                Ok(()) => self.append_mark(keyspace, mark, Missed::No, out),
                Err(why) => self.truncations.on_refused(self.config.node, keyspace, mark, &why),
            }
        }
        for (task, outcome) in self.truncations.take_ended(now.mono, self.config.node) {
            self.end_truncation(now, &task, outcome, out);
        }
        if self.truncations.sweep_due.is_some_and(|due| due <= now.mono) {
            let more = self.replica.store.sweep(SWEEP_RECORDS);
            self.truncations.sweep_due = more.then(|| now.mono + SWEEP_EVERY);
        }
    }

    fn end_truncation(&mut self, now: Now, task: &Task, outcome: WriteOutcome, out: &mut Effects) {
        self.record_if_truncation_slow(now, (task.origin, task.keyspace), task.started, || task.replies());
        self.counters.truncations += u64::from(matches!(outcome, WriteOutcome::Written { .. }));
        self.respond(task.origin, ResponseBody::Write(outcome), out);
    }

    /// Records the wait for other nodes, if the request is slow. `replies`: those that answered, and the refusals.
    fn record_if_truncation_slow<'a>(
        &mut self,
        now: Now,
        (origin, keyspace): (Origin, KeyspaceId),
        started: Mono,
        replies: impl FnOnce() -> (Vec<NodeId>, &'a [(NodeId, Refusal)]),
    ) {
        if !self.coordinator.config().is_slow(now.mono, origin.tag) {
            return;
        }
        let (answered, refusals) = replies();
        let silent = self.topology.topology().members().iter().map(|member| member.node);
        let silent = silent.filter(|node| !answered.contains(node)).collect();
        let receipt = Receipt {
            coordinator: self.config.node,
            replicas: Vec::new(),
            queried: Vec::new(),
            answered: Vec::new(),
            hinted: Vec::new(),
            refused: refusals.to_vec(),
            repair: quorate_types::ReadRepair::None,
        };
        let (from, to) = (origin.tag.elapsed(started), origin.tag.elapsed(now.mono));
        let slow = self.slow_requests.of(origin, keyspace, RequestTarget::Truncation);
        slow.waited(WaitedFor::Replicas(Replies { receipt, silent }), from, to);
    }

    /// Sends all truncation marks and open truncations on a new link, before anything else.
    pub(super) fn send_marks(&self, now: Now, link: LinkId, protocol: u16, out: &mut Effects) {
        if protocol < PROTOCOL_REPAIR {
            return;
        }
        self.send_held_marks(link, out);
        let queries = self.truncations.queries.requests().filter(|_| protocol >= PROTOCOL_ORDER);
        out.sends.extend(queries.map(|request| (link, request)));
        let open = self.truncations.sent().map(|(keyspace, mark, deadline)| {
            let time_left_ms = time_left_ms(now.mono, deadline);
            PeerMessage::Truncate { keyspace, mark, time_left_ms }
        });
        out.sends.extend(open.map(|message| (link, message)));
    }

    pub(super) fn send_held_marks(&self, link: LinkId, out: &mut Effects) {
        mutant!(TruncationNotSent => return);
        let held = self.replica.store.truncations();
        let held = held.map(|(keyspace, mark)| self.confirmation(keyspace, mark));
        out.sends.extend(held.map(|message| (link, message)));
    }

    /// Sends the mark of a keyspace, if it has one, before a page: that omits the records which the mark hides.
    pub(super) fn send_mark(&self, link: LinkId, keyspace: KeyspaceId, out: &mut Effects) {
        mutant!(TruncationNotSent => return);
        if let Some(mark) = self.replica.store.truncation(keyspace)
            && self.links.inbound_speaks(link, PROTOCOL_REPAIR)
        {
            out.sends.push((link, self.confirmation(keyspace, mark)));
        }
    }

    /// A peer coordinates a truncation.
    #[expect(clippy::too_many_arguments, reason = "the fields of one message")]
    pub(super) fn on_truncate(
        &mut self,
        now: Now,
        link: LinkId,
        keyspace: KeyspaceId,
        mark: TruncationMark,
        time_left_ms: u32,
        out: &mut Effects,
    ) {
        let Some(peer) = self.links.inbound_peer(link) else { return };
        let checked = if self.is_ending() {
            Err(Refusal::ShuttingDown)
        } else if time_left_ms == 0 {
            Err(Refusal::DeadlinePassed)
        } else {
            self.check_stamp(now, peer, Version::new(mark.0, peer))
        };
        let has_asked = self.links.inbound_speaks(link, PROTOCOL_ORDER);
        let checked =
            checked.and_then(|()| if has_asked { Ok(()) } else { self.check_mark(now, keyspace, mark) });
        let taken = checked.and_then(|()| self.try_append_mark(keyspace, mark, out));
        self.reply_truncate(TruncateReplyTo::Link(link), keyspace, mark, taken, out);
    }

    /// Another shard of this node coordinates a truncation, or has confirmed one.
    pub(super) fn on_other_shard(&mut self, now: Now, shard: usize, message: PeerMessage, out: &mut Effects) {
        match message {
            PeerMessage::Truncate { keyspace, mark, .. } => {
                let taken = self.try_append_mark(keyspace, mark, out);
                self.reply_truncate(TruncateReplyTo::OwnShards, keyspace, mark, taken, out);
            }
            PeerMessage::Truncated { .. } => {
                let sibling = self.own_shard(shard);
                self.on_truncated(now, Some(sibling), message, out);
            }
            PeerMessage::AskNewest { id, keyspace } => out.siblings.push(self.newest_reply(id, keyspace)),
            PeerMessage::Newest { id, newest } => {
                self.truncations.queries.on_answer(self.own_shard(shard), id, newest);
            }
            _ => self.counters.messages_unexpected += 1,
        }
    }

    /// Refuses the mark of an older release if this shard holds a newer version from the future.
    fn check_mark(&self, now: Now, keyspace: KeyspaceId, mark: TruncationMark) -> Result<(), Refusal> {
        let newest = self.replica.store.newest_of(keyspace);
        let is_held = self.replica.store.truncation(keyspace) >= Some(mark);
        if !is_held && newest > mark.0 && self.is_future(now, newest) {
            return Err(self.behind(now, newest));
        }
        Ok(())
    }

    fn try_append_mark(
        &mut self,
        keyspace: KeyspaceId,
        mark: TruncationMark,
        out: &mut Effects,
    ) -> Result<(), Refusal> {
        self.replica.log.check_running()?;
        self.append_mark(keyspace, mark, Missed::No, out);
        Ok(())
    }

    /// Appends a mark to the log, unless it is applied or pending.
    fn append_mark(
        &mut self,
        keyspace: KeyspaceId,
        mark: TruncationMark,
        is_missed: Missed,
        out: &mut Effects,
    ) {
        let is_held = self.replica.store.truncation(keyspace) >= Some(mark);
        if !is_held && !self.replica.log.has_failed() && self.truncations.stage(keyspace, mark, is_missed) {
            self.replica.log.append_truncation(keyspace, mark, &mut out.log);
            crash_point!("truncation.queued");
        }
    }

    /// Replies at once to a refused or already applied truncation; otherwise the reply follows when the mark is durable.
    fn reply_truncate(
        &mut self,
        reply_to: TruncateReplyTo,
        keyspace: KeyspaceId,
        mark: TruncationMark,
        taken: Result<(), Refusal>,
        out: &mut Effects,
    ) {
        let held = self.replica.store.truncation(keyspace).filter(|held| *held >= mark);
        let reply = match (taken, held) {
            (_, Some(held)) => self.confirmation(keyspace, held),
            (Err(why), None) => PeerMessage::Truncated { keyspace, mark, refused: Some(why), epoch: None },
            (Ok(()), None) => return,
        };
        match reply_to {
            TruncateReplyTo::Link(link) => out.sends.push((link, reply)),
            TruncateReplyTo::OwnShards => out.siblings.push(reply),
        }
    }

    /// A shard has confirmed or refused a truncation. `None`: a peer reported it on an inbound link.
    pub(super) fn on_truncated(
        &mut self,
        now: Now,
        from: Option<LinkPeer>,
        message: PeerMessage,
        out: &mut Effects,
    ) {
        let PeerMessage::Truncated { keyspace, mark, refused, epoch } = message else { return };
        let Some(why) = refused else {
            self.coordinator.on_truncated(keyspace, mark);
            self.append_mark(keyspace, mark, Missed::Yes, out);
            if let Some(from) = from {
                self.truncations.on_held(from, epoch.unwrap_or(EPOCH_FIRST), keyspace, mark);
            }
            return;
        };
        let Some(from) = from else { return };
        if let Refusal::ClockBehind { newest_ms, .. } = why
            && self.truncations.may_restamp(keyspace, mark)
        {
            let above = Version::new(Timestamp::from_parts(newest_ms, u16::MAX), NodeId(u32::MAX));
            if let Ok(Some(stamp)) = self.issue(now, Some(above)) {
                return self.truncations.restamp(keyspace, mark, stamp);
            }
        }
        self.truncations.on_refused(from.node, keyspace, mark, &why);
    }

    /// A mark is durable: applies it and sends it to all peers and shards.
    pub(super) fn apply_truncation(
        &mut self,
        now: Now,
        keyspace: KeyspaceId,
        mark: TruncationMark,
        out: &mut Effects,
    ) {
        self.truncations.on_applied(keyspace, mark);
        if self.replica.store.truncate(keyspace, mark) == Merge::Unchanged {
            return;
        }
        crash_point!("truncation.applied");
        if self.has_siblings(keyspace) {
            self.siblings.dots.on_truncated();
        }
        // An error means that the mark is too far ahead for our clock: then each write gets a timestamp above it.
        let _ = self.stamps.observe(now, mark.0);
        self.coordinator.on_truncated(keyspace, mark);
        self.truncations.sweep_due.get_or_insert(now.mono);
        self.confirm_own(keyspace, mark);
        let message = self.confirmation(keyspace, mark);
        out.sends.extend(self.links.speaking(PROTOCOL_REPAIR).map(|link| (link, message.clone())));
        out.siblings.push(message);
        self.read_held_back(now, out);
    }

    /// Truncates keyspaces that were created under the name of a dropped one, of which records and hints may be left.
    pub(super) fn clear_recreated(&mut self, out: &mut Effects) {
        let keyspaces = self.topology.topology().keyspaces();
        let marks: Vec<_> =
            keyspaces.filter_map(|keyspace| Some((keyspace.id(), keyspace.entry.cleared?))).collect();
        for (keyspace, mark) in marks {
            self.append_mark(keyspace, mark, Missed::Yes, out);
        }
    }

    /// Without an epoch up to the founding, which moves no partition.
    fn confirmation(&self, keyspace: KeyspaceId, mark: TruncationMark) -> PeerMessage {
        let epoch = Some(self.topology.topology().epoch()).filter(|epoch| *epoch > EPOCH_FIRST + 1);
        PeerMessage::Truncated { keyspace, mark, refused: None, epoch }
    }

    fn confirm_own(&mut self, keyspace: KeyspaceId, mark: TruncationMark) {
        let topology = self.topology.topology();
        self.truncations.on_held(self.own_shard(self.config.shard), topology.epoch(), keyspace, mark);
        self.truncations.count(topology);
    }

    fn own_shard(&self, shard: usize) -> LinkPeer {
        let (node, generation) = (self.config.node, self.config.generation);
        LinkPeer { node, generation, shard: shard as u16, shards: self.config.shards as u16 }
    }
}

fn rejected(reason: Refusal) -> ResponseBody {
    ResponseBody::Write(WriteOutcome::Rejected { reason })
}
