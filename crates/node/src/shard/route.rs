//! Carries out the coordinator's effects: on the local store, links, client answers and hint logs.

use std::time::Duration;

use quorate_coordinator::{
    ChangeEffect, Effect, IfBehind, Origin, PageAsk, PageReply, ReadReply, RoundEnd, WriteResult,
};
use quorate_types::{Mono, NodeId, Now, PartitionId, ReadOutcome, Refusal, Trace};
use quorate_wire::{
    FullIf, PROTOCOL_CHANGES, PROTOCOL_REPAIR, PageOutcome, PageResult, PeerMessage, ReadResult,
    ReplicaWrite, Response, ResponseBody, Traced,
};

use super::Shard;
use super::local::{LocalPage, LocalRead, ReplyTo};
use super::requests::overloaded;
use super::traces::SpanKey;
use crate::effects::Effects;
use crate::log_queue::{Mutation, Waiter};
use crate::outbound::{PendingRead, ReadKind, write_bytes};
use crate::span::{Span, SpanKind};

/// A read for a replica on another node.
#[derive(Clone, Copy)]
pub(super) struct RemoteRead {
    pub(super) to: NodeId,
    pub(super) partition: PartitionId,
    pub(super) if_behind: IfBehind,
    pub(super) sent: PendingRead,
    pub(super) trace: Option<Trace>,
}

impl Shard {
    /// Carries out the coordinator's effects, and those that follow from them, until there are none.
    pub(super) fn carry_out(&mut self, now: Now, out: &mut Effects) {
        loop {
            if self.scratch.effects.is_empty() {
                let Some(effect) = self.coordinator.next_change_effect() else { return };
                self.carry_change(now, effect, out);
            }
            let spare = std::mem::take(&mut self.scratch.spare);
            let mut effects = std::mem::replace(&mut self.scratch.effects, spare);
            for effect in effects.drain(..) {
                self.carry(now, effect, out);
            }
            self.scratch.spare = effects;
        }
    }

    fn carry(&mut self, now: Now, effect: Effect, out: &mut Effects) {
        let coordinator = self.config.node;
        let span = |trace, kind, keyspace, token| Span { trace, coordinator, kind, keyspace, token };
        match effect {
            Effect::Write { to, handle, write, purpose, time_left_ms } => {
                let waiter = Waiter::Coordinator(handle);
                let trace = self.trace_of(handle.raw());
                let mutation = Mutation { write, purpose, waiter };
                if to != self.config.node {
                    return self.write_remote(now, to, mutation, time_left_ms, trace.as_ref());
                }
                if let Some(trace) = trace {
                    let span = span(trace, purpose.into(), mutation.write.keyspace, mutation.write.token);
                    self.begin_span(now, SpanKey::Write(waiter), span);
                }
                self.write_local(now, mutation, out);
            }
            Effect::Read { to, handle, keyspace, key, token, full, if_behind, deadline } => {
                let trace = self.trace_of(handle.raw());
                if to != self.config.node {
                    let sent = PendingRead { deadline, kind: ReadKind::Key(handle) };
                    let is_older =
                        || self.links.speaking_to(to, token.partition(), PROTOCOL_CHANGES).is_none();
                    let full = if full == FullIf::Session && is_older() { FullIf::Always } else { full };
                    let time_left_ms = time_left_ms(now.mono, deadline);
                    let message = |id, ring_hash| PeerMessage::Read {
                        id,
                        ring_hash,
                        keyspace,
                        key,
                        full,
                        time_left_ms,
                    };
                    let read = RemoteRead { to, partition: token.partition(), if_behind, sent, trace };
                    return self.ask_remote(now, read, message, out);
                }
                let reply = ReplyTo::Coordinator(handle);
                if let Some(trace) = trace {
                    self.begin_span(now, SpanKey::Read(reply), span(trace, SpanKind::Read, keyspace, token));
                }
                self.read_local(LocalRead { keyspace, token, key, full, if_behind, reply });
            }
            Effect::ReadPage { to, handle, ask } => {
                let trace = self.trace_of(handle.raw());
                if to != self.config.node {
                    let sent = PendingRead { deadline: ask.deadline, kind: ReadKind::Page(handle) };
                    let read =
                        RemoteRead { to, partition: ask.partition, if_behind: ask.if_behind, sent, trace };
                    let message = |id, tag| page_message(now, id, tag, ask);
                    return self.ask_remote(now, read, message, out);
                }
                let reply = ReplyTo::Coordinator(handle);
                if let Some(trace) = trace {
                    let span = span(trace, SpanKind::Page, ask.keyspace, ask.partition.first_token());
                    self.begin_span(now, SpanKey::Page(reply), span);
                }
                self.page_local(now, LocalPage { ask, reply }, out);
            }
            Effect::Answer { origin, response } if Shard::is_read_first(origin) => {
                self.on_read_first(now, origin.number, response.body, out);
            }
            Effect::Stamp { handle, above } => self.stamp(now, handle, above),
            Effect::Answer { origin, response } => self.answer(origin, response, out),
            Effect::Slow(slow) => self.record_slow(now, *slow),
            Effect::Hint { target, hint } => self.keep_hint(now, target, hint, out),
        }
    }

    fn carry_change(&mut self, now: Now, effect: ChangeEffect, out: &mut Effects) {
        match effect {
            ChangeEffect::Propose { to, handle, token, proposal, .. } if to == self.config.node => {
                self.vote(now, token, *proposal, ReplyTo::Coordinator(handle), out);
            }
            ChangeEffect::Propose { to, handle, token, proposal, deadline } => {
                let sent = PendingRead { deadline, kind: ReadKind::Proposal(handle) };
                if self.links.speaking_to(to, token.partition(), PROTOCOL_CHANGES).is_none() {
                    return self.fail_read(now, to, sent);
                }
                let (partition, time_left_ms) = (token.partition(), time_left_ms(now.mono, deadline));
                let read = RemoteRead { to, partition, if_behind: IfBehind::Refuse, sent, trace: None };
                let message = |id, tag| PeerMessage::Propose { id, tag, proposal, time_left_ms };
                self.ask_remote(now, read, message, out);
            }
            ChangeEffect::Start(change) => {
                self.coordinator.start_change(now, &self.peers, *change, &mut self.scratch.effects);
            }
            ChangeEffect::Repair { keyspace, token, key } => {
                self.start_empty_round(now, keyspace, token, key);
            }
            ChangeEffect::Continue(handle) if self.check_protocol("a change").is_ok() => {
                self.coordinator.continue_as_change(now, &self.peers, handle, &mut self.scratch.effects);
            }
            ChangeEffect::Continue(handle) => {
                self.coordinator.on_round_end(now, handle, RoundEnd::Impossible, &mut self.scratch.effects);
            }
            ChangeEffect::End(handle, end) => {
                self.coordinator.on_round_end(now, handle, end, &mut self.scratch.effects);
            }
        }
    }

    /// Adds a write to this tick's batch for the replica's shard.
    pub(super) fn write_remote(
        &mut self,
        now: Now,
        to: NodeId,
        mutation: Mutation,
        time_left_ms: u32,
        trace: Option<&Trace>,
    ) {
        let Mutation { write, purpose, waiter } = mutation;
        let refusal = match self.links.to(to, write.token.partition()) {
            Some((_, link)) if link.has_room(write_bytes(&write), &self.config.limits) => {
                let write = ReplicaWrite::from_record(write.keyspace, write.key, write.record);
                let write = ReplicaWrite { purpose, time_left_ms, ..write };
                return link.push(now.mono, write, waiter, trace);
            }
            Some(_) => {
                self.counters.limit_link_outstanding += 1;
                overloaded("link_outstanding_bytes_max")
            }
            None => {
                self.counters.writes_unsent += 1;
                Refusal::Unreachable
            }
        };
        self.settle(now, to, waiter, WriteResult::Refused(refusal));
    }

    /// Passes on the result of a write to `from`.
    pub(super) fn settle(&mut self, now: Now, from: NodeId, waiter: Waiter, result: WriteResult) {
        if result == WriteResult::Lost {
            self.counters.writes_lost += 1;
        }
        if from == self.config.node {
            self.end_write_span(now, waiter, &result);
        }
        let effects = &mut self.scratch.effects;
        match waiter {
            Waiter::Coordinator(handle) => {
                self.coordinator.on_write_result(now, from, handle, result, effects);
            }
            Waiter::Handoff(slot) => self.on_hint_result(slot, &result),
            Waiter::Peer(write) => self.on_peer_write_settled(write, result),
            Waiter::Handover(bucket) => self.on_handed_over(now, bucket, &result),
            Waiter::Pull(pull) => self.on_pulled_record(pull, &result),
        }
    }

    pub(super) fn ask_remote(
        &mut self,
        now: Now,
        read: RemoteRead,
        message: impl FnOnce(u64, u64) -> PeerMessage,
        out: &mut Effects,
    ) {
        let RemoteRead { to, partition, if_behind, sent, trace } = read;
        match self.links.to(to, partition) {
            Some((link, outbound)) => {
                let trace = trace.filter(|_| outbound.takes_traces());
                let id = outbound.on_read_sent(sent);
                // The complement of the tag marks that all replicas are read, so that an incomplete one answers too.
                // Older peers are never incomplete.
                let is_marked = if_behind == IfBehind::Answer && outbound.speaks(PROTOCOL_REPAIR);
                let request = message(id, if is_marked { !outbound.tag() } else { outbound.tag() });
                let traces = trace.map_or_else(Vec::new, |trace| vec![(0, trace)]);
                out.sends.push((link, Traced::message(traces, request)));
            }
            None => self.fail_read(now, to, sent),
        }
    }

    /// A read will not be answered.
    pub(super) fn fail_read(&mut self, now: Now, from: NodeId, read: PendingRead) {
        let effects = &mut self.scratch.effects;
        match read.kind {
            ReadKind::Key(handle) | ReadKind::Proposal(handle) => {
                let result = ReadResult::Refused(Refusal::Unreachable);
                self.coordinator.on_read_reply(now, &self.peers, ReadReply { from, handle, result }, effects);
            }
            ReadKind::Page(handle) => {
                let result = PageResult::Refused(Refusal::Unreachable);
                self.coordinator.on_page_reply(now, &self.peers, PageReply { from, handle, result }, effects);
            }
            ReadKind::Dot(number) => self.siblings.unanswered.push(number),
            ReadKind::LostValue(number) => self.replica.restores.on_unanswered(number),
            ReadKind::Repair(ticket) => self.on_repair_unanswered(ticket),
        }
    }

    fn answer(&mut self, mut origin: Origin, mut response: Response, out: &mut Effects) {
        match &mut response.body {
            ResponseBody::Write(_)
            | ResponseBody::Changed(_)
            | ResponseBody::SiblingWritten { .. }
            | ResponseBody::Refused(_)
            | ResponseBody::Read(ReadOutcome::NotFound { .. }) => {
                self.clients.sessions.settle(&mut origin, &response);
            }
            ResponseBody::Explain(explanation) => {
                for view in &mut explanation.replicas {
                    view.hints_here = self.hints.handoff.backlog(view.node).durable;
                }
            }
            ResponseBody::Read(ReadOutcome::Rejected { reason })
            | ResponseBody::Page(PageOutcome::Rejected { reason }) => for_client(reason),
            _ => {}
        }
        if let Some(receipt) = &mut response.receipt {
            receipt.refused.iter_mut().for_each(|(_, reason)| for_client(reason));
        }
        self.send_response(origin, response, out);
    }
}

/// Clients of older releases can't decode every refusal, and the client's release is unknown here.
fn for_client(reason: &mut Refusal) {
    *reason = reason.clone().for_older();
}

fn page_message(now: Now, id: u64, tag: u64, ask: PageAsk) -> PeerMessage {
    let PageAsk { keyspace, partition, start, limit, bytes_max, deadline, .. } = ask;
    let time_left_ms = time_left_ms(now.mono, deadline);
    PeerMessage::ReadPage { id, ring_hash: tag, keyspace, partition, start, limit, bytes_max, time_left_ms }
}

/// Milliseconds until `deadline`, rounded up: the time that the other side may still use.
pub(super) fn time_left_ms(now: Mono, deadline: Mono) -> u32 {
    let left: Duration = deadline.since(now);
    u32::try_from(left.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX)
}
