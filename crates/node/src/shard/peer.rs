//! Messages of peers: requests on inbound links, responses on outbound links.
//!
//! Invariants:
//! - a write is logged only after every check. One that fails a check gets a refusal with its reason and is never
//!   acknowledged; the same holds for a client's write that is older than the record of its key;
//! - hints and repairs are never refused for their timestamp and never advance the clock;
//! - work for other coordinators has its own limits, so that neither side starves the other.

use quorate_antientropy::Answer;
use quorate_coordinator::{PageAsk, PageReply, ReadReply, WriteResult};
use quorate_types::limits::VALUE_BYTES_MAX;
use quorate_types::{
    BucketId, KeyedRecord, KeyspaceId, Mono, NodeId, Now, PartitionId, Refusal, crash_point, mutant, rarely,
};
use quorate_wire::{
    Acks, DotRequest, PROTOCOL_ORDER, PageResult, PeerMessage, Purpose, ReadResult, WriteBatch,
};

use super::Shard;
use super::local::{LocalPage, LocalRead, ReplyTo};
use super::order::Sender;
use super::requests::{check_key, overloaded, wrong_shard};
use super::traces::SpanKey;
use crate::effects::Effects;
use crate::event::{LinkId, LinkLoss};
use crate::inbound::Arrival;
use crate::log_queue::{Mutation, PeerWrite, Waiter};
use crate::outbound::{ReadKind, write_bytes};
use crate::span::SpanKind;

impl Shard {
    pub(super) fn on_peer(&mut self, now: Now, link: LinkId, message: PeerMessage, out: &mut Effects) {
        if let PeerMessage::LatestSeal { through } = message {
            self.latest_seal.raise(through);
        } else if self.links.outbound(link).is_some() {
            // Members send topology messages unasked: these don't prove that our requests reach them.
            if !matches!(message, PeerMessage::Topology(_) | PeerMessage::Vote(_) | PeerMessage::Gossip(_)) {
                self.peers.on_answer_received(now.mono, link);
            }
            self.on_answer(now, link, message, out);
        } else if let Some(peer) = self.links.inbound(link).map(|inbound| inbound.peer) {
            if self.peers.on_inbound_message(now.mono, peer) {
                out.redial.push(peer);
            }
            self.on_peer_request(now, link, message, out);
        } else {
            self.counters.messages_unexpected += 1;
        }
    }

    fn on_answer(&mut self, now: Now, link: LinkId, message: PeerMessage, out: &mut Effects) {
        match message {
            PeerMessage::Pong { number, wall_ms } => {
                self.peers.on_pong(self.peers.by_own_clock(now), link, number, wall_ms);
                if self.peers.are_clocks_compared() {
                    self.stamps.begin(now.mono);
                }
            }
            PeerMessage::Room(room) => {
                if let Some(outbound) = self.links.outbound(link) {
                    self.replica.memory.peers.insert(link, outbound.node(), room);
                }
            }
            PeerMessage::Acks(acks) => self.on_acks(now, link, acks),
            PeerMessage::ReadReply { id, result } => {
                self.on_read_response(now, link, id, Answer::Read(result), out);
            }
            PeerMessage::PageReply { id, result } => {
                self.on_read_response(now, link, id, Answer::Page(result), out);
            }
            PeerMessage::ProposeReply { id, result } => {
                if let Some(outbound) = self.links.outbound(link)
                    && let Some(ReadKind::Proposal(handle)) = outbound.on_read_answered(id)
                {
                    self.coordinator.on_propose_reply(
                        now,
                        &self.peers,
                        (outbound.node(), handle),
                        *result,
                        &mut self.scratch.effects,
                    );
                }
            }
            PeerMessage::DotIssued { id, result } => {
                if let Some(ReadKind::Dot(number)) =
                    self.links.outbound(link).and_then(|it| it.on_read_answered(id))
                {
                    self.on_dot(now, number, *result, out);
                }
            }
            PeerMessage::Compared { id, result } => {
                self.on_read_response(now, link, id, Answer::Compared(result), out);
            }
            PeerMessage::Outlined { id, result } => {
                self.on_read_response(now, link, id, Answer::Outlined(result), out);
            }
            PeerMessage::Inventory(inventory) => self.on_inventory(now, link, *inventory, out),
            PeerMessage::Truncated { .. } => {
                let peer = self.links.outbound(link).map(|outbound| outbound.peer);
                self.on_truncated(now, peer, message, out);
            }
            PeerMessage::Newest { id, newest } => {
                if let Some(outbound) = self.links.outbound(link) {
                    self.truncations.queries.on_answer(outbound.peer, id, newest);
                }
            }
            PeerMessage::Topology(_) | PeerMessage::Vote(_) | PeerMessage::Gossip(_) => {
                self.on_agreement(now, link, message, out);
            }
            _ => self.counters.messages_unexpected += 1,
        }
    }

    pub(super) fn on_peer_request(
        &mut self,
        now: Now,
        link: LinkId,
        message: PeerMessage,
        out: &mut Effects,
    ) {
        match message {
            PeerMessage::Ping { number, wall_ms } => self.on_ping(now, link, (number, wall_ms), out),
            PeerMessage::Writes(batch) => self.on_writes(now, link, batch, out),
            PeerMessage::Read { id, ring_hash: tag, keyspace, key, full, time_left_ms } => {
                let (tag, if_behind) = self.topology.decode_tag(tag);
                self.counters.peer_reads += 1;
                let token = self.topology.ring().token(&key);
                let span = self.peer_span(link, 0, SpanKind::Read, keyspace, token);

                let checked = check_key(key.len()).and(self.check_peer_request(
                    tag,
                    keyspace,
                    token.partition(),
                    time_left_ms,
                ));
                match checked {
                    Ok(()) => {
                        let reply = ReplyTo::Link(link, id);
                        if let Some(span) = span {
                            self.begin_span(now, SpanKey::Read(reply), span);
                        }
                        self.read_local(LocalRead { keyspace, token, key, full, if_behind, reply });
                    }
                    Err(why) => {
                        self.refuse_span(span, &why);
                        out.sends
                            .push((link, PeerMessage::ReadReply { id, result: ReadResult::Refused(why) }));
                    }
                }
            }
            PeerMessage::ReadPage {
                id,
                ring_hash,
                keyspace,
                partition,
                start,
                limit,
                bytes_max,
                time_left_ms,
            } => {
                let (tag, if_behind) = self.topology.decode_tag(ring_hash);
                let deadline = Mono(0);
                let ask = PageAsk { keyspace, partition, start, limit, bytes_max, if_behind, deadline };
                let checked = self.check_peer_request(tag, keyspace, partition, time_left_ms);
                self.on_page_request(now, link, id, ask, checked, out);
            }
            PeerMessage::Propose { .. } => self.on_propose(now, link, message, out),
            PeerMessage::IssueDot { id, request } => self.on_issue_dot(now, (link, id), *request, out),
            PeerMessage::Compare(compare) => self.on_compare(now, link, &compare, out),
            PeerMessage::Outline(request) => self.on_outline(now, link, *request, out),
            PeerMessage::Truncate { keyspace, mark, time_left_ms } => {
                self.on_truncate(now, link, keyspace, mark, time_left_ms, out);
            }
            PeerMessage::Truncated { .. } => {
                self.on_truncated(now, None, message, out);
            }
            PeerMessage::AskNewest { id, keyspace } => {
                out.sends.push((link, self.newest_reply(id, keyspace)));
            }
            PeerMessage::Traced(traced) => self.on_traced_peer_request(now, link, *traced, out),
            PeerMessage::Topology(_) | PeerMessage::Vote(_) | PeerMessage::Gossip(_) => {
                self.on_agreement(now, link, message, out);
            }
            _ => self.counters.messages_unexpected += 1,
        }
    }

    #[expect(clippy::too_many_arguments, reason = "the fields of one message")]
    fn on_page_request(
        &mut self,
        now: Now,
        link: LinkId,
        id: u64,
        ask: PageAsk,
        checked: Result<(), Refusal>,
        out: &mut Effects,
    ) {
        self.counters.peer_reads += 1;
        let PageAsk { keyspace, partition, .. } = ask;
        let span = self.peer_span(link, 0, SpanKind::Page, keyspace, partition.first_token());
        match checked {
            Ok(()) => {
                let reply = ReplyTo::Link(link, id);
                if let Some(span) = span {
                    self.begin_span(now, SpanKey::Page(reply), span);
                }
                let config = &self.config.coordinator;
                let limit = ask.limit.min(config.page_entries_max);
                let bytes_max = ask.bytes_max.min(config.page_bytes_max);
                self.page_local(now, LocalPage { ask: PageAsk { limit, bytes_max, ..ask }, reply }, out);
            }
            Err(why) => {
                self.refuse_span(span, &why);
                let result = PageResult::Refused(why);
                out.sends.push((link, PeerMessage::PageReply { id, result }));
            }
        }
    }

    fn on_ping(&mut self, now: Now, link: LinkId, (number, wall_ms): (u64, u64), out: &mut Effects) {
        if let Some(inbound) = self.links.inbound(link) {
            inbound.last_ping = Some((now.mono, wall_ms));
            self.peers.on_ping(now.mono, inbound.peer, wall_ms);
        }
        let wall_ms = self.peers.by_own_clock(now).wall_ms;
        out.sends.push((link, PeerMessage::Pong { number, wall_ms }));
        if self.links.inbound_speaks(link, PROTOCOL_ORDER) {
            self.replica.memory.report([link].into_iter(), out);
        }
    }

    fn on_issue_dot(&mut self, now: Now, (link, id): (LinkId, u64), request: DotRequest, out: &mut Effects) {
        let result = Box::new(self.issue_dot(now, request));
        out.sends.push((link, PeerMessage::DotIssued { id, result }));
    }

    fn on_acks(&mut self, now: Now, link: LinkId, acks: Acks) {
        let mut settled = std::mem::take(&mut self.scratch.settled);
        if let Some(outbound) = self.links.outbound(link) {
            let from = outbound.node();
            self.hints.handoff.on_credit(from, acks.credit_bytes);
            outbound.on_acks(acks, &mut settled);
            for (waiter, result) in settled.drain(..) {
                self.settle(now, from, waiter, result);
            }
        }
        self.scratch.settled = settled;
    }

    /// Passes the response to read `id` on to its sender.
    pub(super) fn on_read_response(
        &mut self,
        now: Now,
        link: LinkId,
        id: u64,
        answer: Answer,
        out: &mut Effects,
    ) {
        let Some(outbound) = self.links.outbound(link) else { return };
        let from = outbound.node();
        let effects = &mut self.scratch.effects;
        match (outbound.on_read_answered(id), answer) {
            (Some(ReadKind::Key(handle)), Answer::Read(result)) => {
                self.pass_read_reply(now, ReadReply { from, handle, result });
            }
            (Some(ReadKind::Page(handle)), Answer::Page(result)) => {
                self.coordinator.on_page_reply(now, &self.peers, PageReply { from, handle, result }, effects);
            }
            (Some(ReadKind::LostValue(number)), Answer::Read(result)) => {
                self.on_lost_value_read(number, result);
            }
            (Some(ReadKind::Repair(ticket)), answer) => self.on_repair_answer(now, ticket, answer, out),
            _ => {}
        }
    }

    fn on_writes(&mut self, now: Now, link: LinkId, batch: WriteBatch, out: &mut Effects) {
        let WriteBatch { epoch, batch, ring_hash, writes } = batch;
        let Some(inbound) = self.links.inbound(link) else { return };
        let peer = inbound.peer;
        let sender = if inbound.protocol >= PROTOCOL_ORDER { Sender::Current } else { Sender::Older };
        match inbound.on_batch(epoch, batch, writes.len()) {
            Arrival::Execute => {}
            Arrival::Duplicate => return self.counters.peer_batches_duplicate += 1,
            Arrival::TooOld => return self.counters.peer_batches_too_old += 1,
        }
        self.counters.peer_writes += writes.len() as u64;
        let acknowledge = |shard: &mut Shard| {
            if let Some(inbound) = shard.links.inbound(link) {
                inbound.on_applied(epoch, batch);
            }
        };
        for (index, write) in (0..).zip(writes) {
            let (purpose, time_left_ms, token) =
                (write.purpose, write.time_left_ms, self.topology.ring().token(&write.key));
            let write = write.keyed(token);
            let bytes = write_bytes(&write);
            let waiter = Waiter::Peer(PeerWrite { link, epoch, batch, index, bytes: bytes as u32 });
            let mutation = Mutation { write, purpose, waiter };
            let span = self.peer_span(link, index, purpose.into(), mutation.write.keyspace, token);
            match self.check_write(now, (peer, sender), ring_hash, &mutation, time_left_ms) {
                Ok(false) => acknowledge(self),
                Ok(true) => {
                    self.replica.peer_writes += 1;
                    self.replica.peer_bytes += bytes;
                    if let Some(span) = span {
                        self.begin_span(now, SpanKey::Write(waiter), span);
                    }
                    mutant!(MemoryBeforeLog => self.apply_unlogged(&mutation.write));
                    self.replica.log.append(mutation, &mut out.log);
                    crash_point!("peer.queued");
                    mutant!(AckBeforeDurable => acknowledge(self));
                }
                Err(why) => {
                    self.counters.peer_writes_refused += 1;
                    self.refuse_span(span, &why);
                    let why = self.refusal_for(link, why);
                    if let Some(inbound) = self.links.inbound(link) {
                        mutant!(RefusedIsAcked => { inbound.on_applied(epoch, batch); continue });
                        inbound.on_refused(epoch, batch, index, why);
                    }
                }
            }
        }
        if rarely!("link.closed") {
            out.close.push(link);
            self.on_link_down(now, link, LinkLoss::ClosedHere);
        }
    }

    /// For a planted bug only.
    fn apply_unlogged(&mut self, write: &KeyedRecord) {
        let _ = self.replica.store.apply(write.keyspace, write.token, &write.key, &write.record);
    }

    /// A peer's write has a result.
    pub(super) fn on_peer_write_settled(&mut self, write: PeerWrite, result: WriteResult) {
        self.replica.peer_writes -= 1;
        self.replica.peer_bytes -= write.bytes as usize;
        let Some(inbound) = self.links.inbound(write.link) else { return };
        match result {
            WriteResult::Acked => inbound.on_applied(write.epoch, write.batch),
            WriteResult::Refused(why) => inbound.on_refused(write.epoch, write.batch, write.index, why),
            WriteResult::Lost => {}
        }
    }

    fn check_write(
        &mut self,
        now: Now,
        (peer, sender): (NodeId, Sender),
        tag: u64,
        mutation: &Mutation,
        time_left_ms: u32,
    ) -> Result<bool, Refusal> {
        let Mutation { write, purpose, .. } = mutation;
        self.replica.check_disk(&mut self.counters, || super::disk_room::has_value(&write.record))?;
        self.counters.peer_writes_expired += u64::from(time_left_ms == 0);
        self.check_peer_request(tag, write.keyspace, write.token.partition(), time_left_ms)?;
        check_key(write.key.len())?;
        self.check_size(mutation)?;
        self.check_share(write_bytes(write))?;
        if matches!(purpose, Purpose::Write | Purpose::StandIn) {
            self.check_stamp(now, peer, write.record.version)?;
        }
        let admitted =
            self.check_promise(write, *purpose).and_then(|()| self.should_log(now, write, *purpose));
        self.check_order(now, write, *purpose, sender, admitted)
    }

    /// `value_bytes_max` applies to new writes only: hints and repairs carry values that a coordinator has accepted.
    fn check_size(&self, mutation: &Mutation) -> Result<(), Refusal> {
        let bytes = mutation.write.record.value.as_ref().map_or(0, bytes::Bytes::len);
        match mutation.purpose {
            Purpose::Write | Purpose::StandIn if !mutation.write.record.view().has_siblings() => {
                self.check_value(bytes)
            }
            _ if bytes > VALUE_BYTES_MAX => {
                Err(Refusal::ValueTooLarge { bytes: bytes as u64, bytes_max: VALUE_BYTES_MAX as u64 })
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_share(&mut self, bytes: usize) -> Result<(), Refusal> {
        let limits = &self.config.limits;
        if self.replica.peer_writes >= limits.peer_requests_max || rarely!("peer.overloaded") {
            self.counters.limit_peer_requests += 1;
            return Err(overloaded("peer_requests_max"));
        }
        if self.replica.peer_writes > 0 && self.replica.peer_bytes + bytes > limits.peer_bytes_max {
            self.counters.limit_peer_bytes += 1;
            return Err(overloaded("peer_bytes_max"));
        }
        Ok(())
    }

    /// Refuses a request that this shard may not answer, or not in time.
    pub(super) fn check_peer_request(
        &self,
        tag: u64,
        keyspace: KeyspaceId,
        partition: PartitionId,
        time_left_ms: u32,
    ) -> Result<(), Refusal> {
        if self.is_ending() {
            return Err(Refusal::ShuttingDown);
        }
        if time_left_ms == 0 {
            return Err(Refusal::DeadlinePassed);
        }
        if !self.owns(partition) {
            return Err(wrong_shard());
        }
        self.check_tag(tag, BucketId { keyspace, partition })
    }

    /// The credit of each sender of hints: an eighth of the free bytes.
    pub(super) fn credit_bytes(&self) -> u32 {
        let free = self.config.limits.peer_bytes_max.saturating_sub(self.replica.peer_bytes);
        u32::try_from(free / 8).unwrap_or(u32::MAX)
    }
}
