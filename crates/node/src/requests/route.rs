//! Sends the coordinator's requests to the local replica or to links, and passes the results back to it.

use quorate_coordinator::machine::Effect;
use quorate_coordinator::{
    ChangeEffect, IfBehind, Origin, PageReply, ReadHandle, ReadReply, RoundEnd, WriteHandle, WriteResult,
};
use quorate_types::{NodeId, Now, ReadOutcome, Refusal};
use quorate_wire::{
    PageOutcome, PageResult, PeerMessage, Promise, Purpose, ReadResult, Response, ResponseBody,
};

use super::Requests;
use super::delegated::send_decision;
use crate::background::hints::Hints;
use crate::context::Context;
use crate::outcome::{JobResult, Outcome};
use crate::peers::RemoteRead;
use crate::peers::protocol::Feature;
use crate::replica::LocalReplica;
use crate::replica::reads::{LocalPage, LocalRead};
use crate::report::traces::SpanKey;
use crate::span::{Span, SpanKind};
use crate::timers::time_left_ms;
use crate::waiter::{Mutation, PendingRead, ReadKind, ReplyTo, Waiter};

impl Requests {
    #[inline]
    pub(crate) fn apply_effect(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        hints: &Hints,
        effect: Effect,
    ) {
        let coordinator = cx.config.node;
        let span = |trace: Option<_>, kind, keyspace, token| {
            Some(Span { trace: trace?, coordinator, kind, keyspace, token })
        };
        match effect {
            Effect::Write { to, write, purpose: Purpose::Forward, .. } => {
                cx.emit(Outcome::Forward(to, write));
            }
            Effect::Write { to, handle, write, purpose, time_left_ms } => {
                let waiter = Waiter::Coordinator(handle);
                let trace = self.trace_of(cx.report, handle.raw());
                let mutation = Mutation { write, purpose, waiter };
                let result = if to == coordinator {
                    let span = span(trace, purpose.into(), mutation.write.keyspace, mutation.write.token);
                    cx.report.begin_span(cx.now, SpanKey::Write(waiter), span);
                    let result = replica.write(cx, mutation);
                    result.inspect(|result| cx.report.end_write_span(cx.now, waiter, result))
                } else {
                    let sent = cx.write_remote(to, mutation, time_left_ms, trace.as_ref());
                    sent.err().map(WriteResult::Refused)
                };
                if let Some(result) = result {
                    self.on_write_result(cx.now, to, handle, result);
                }
            }
            Effect::Read { to, handle, keyspace, key, token, full, if_behind, deadline } => {
                let trace = self.trace_of(cx.report, handle.raw());
                if to != cx.config.node {
                    let sent = PendingRead { deadline, kind: ReadKind::Key(handle) };
                    let time_left_ms = time_left_ms(cx.now.mono, deadline);
                    let message = |id, ring_hash| PeerMessage::Read {
                        id,
                        ring_hash,
                        keyspace,
                        key,
                        full,
                        time_left_ms,
                    };
                    let read = RemoteRead { to, partition: token.partition(), if_behind, sent, trace };
                    return self.ask_replica(cx, read, message);
                }
                let reply = ReplyTo::Coordinator(handle);
                let span = span(trace, SpanKind::Read, keyspace, token);
                cx.report.begin_span(cx.now, SpanKey::Read(reply), span);
                replica.reads.queue(LocalRead { keyspace, token, key, full, if_behind, reply });
            }
            Effect::ReadPage { to, handle, ask } => {
                let trace = self.trace_of(cx.report, handle.raw());
                if to != cx.config.node {
                    return self.ask_for_page(cx, to, handle, ask, trace);
                }
                let reply = ReplyTo::Coordinator(handle);
                let span = span(trace, SpanKind::Page, ask.keyspace, ask.partition.first_token());
                cx.report.begin_span(cx.now, SpanKey::Page(reply), span);
                replica.reader().read_page(cx, LocalPage { ask, reply });
            }
            Effect::Stamp { handle, above } => self.stamp(cx, replica, handle, above),
            Effect::Answer { origin, response } => self.answer(cx, hints, origin, response),
            Effect::ReadFirst { number, end } => self.on_read_first(cx, replica, number, end),
            Effect::WatchRead { number, result } => cx.emit(Outcome::WatchRead(number, result)),
            Effect::Decided { to, decision } => send_decision(cx, to, decision),
            Effect::Slow(slow) => self.reading_first.record_slow(cx, *slow),
            Effect::Hint { target, hint } => hints.keep(cx, replica, target, hint),
        }
    }

    #[inline(never)]
    pub(crate) fn apply_change_effect(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        effect: ChangeEffect,
    ) {
        match effect {
            ChangeEffect::Propose { to, handle, token, proposal, .. } if to == cx.config.node => {
                replica.acceptor().vote(cx, token, *proposal, ReplyTo::Coordinator(handle));
            }
            ChangeEffect::Propose { to, handle, token, proposal, deadline } => {
                let sent = PendingRead { deadline, kind: ReadKind::Proposal(handle) };
                let (partition, time_left_ms) = (token.partition(), time_left_ms(cx.now.mono, deadline));
                let read = RemoteRead { to, partition, if_behind: IfBehind::Refuse, sent, trace: None };
                let message = |id, tag| PeerMessage::Propose { id, tag, proposal, time_left_ms };
                self.ask_replica(cx, read, message);
            }
            ChangeEffect::ProposeCombined { to, handle, token, proposal, deadline } => {
                let sent = PendingRead { deadline, kind: ReadKind::Proposal(handle) };
                if !cx.peers.send_combined(to, token.partition(), sent, *proposal, cx.out) {
                    self.fail_read(cx, to, sent);
                }
            }
            ChangeEffect::Delegate { to, handle, token, delegation, deadline } => {
                let sent = PendingRead { deadline, kind: ReadKind::Delegation(handle) };
                let read = RemoteRead {
                    to,
                    partition: token.partition(),
                    if_behind: IfBehind::Refuse,
                    sent,
                    trace: None,
                };
                self.ask_replica(cx, read, |id, _| PeerMessage::Delegate { id, delegation });
            }
            ChangeEffect::AcceptLocally { handle, token, proposal } => {
                replica.acceptor().accept_last(cx, token, *proposal, handle);
            }
            ChangeEffect::Start(change) => self.start_change(cx, replica, *change),
            ChangeEffect::Repair { keyspace, token, key } => {
                self.start_empty_round(cx, keyspace, token, key);
            }
            ChangeEffect::Continue(handle)
                if cx
                    .peers
                    .check_members_have(Feature::Changes, cx.topology.current(), "a change")
                    .is_ok() =>
            {
                self.coordinator.continue_as_change(cx.now, cx.peers, handle, &mut self.effects);
            }
            ChangeEffect::Continue(handle) => {
                self.coordinator.on_round_end(cx.now, handle, RoundEnd::Impossible, &mut self.effects);
            }
            ChangeEffect::End(handle, end) => {
                self.coordinator.on_round_end(cx.now, handle, end, &mut self.effects);
            }
        }
    }

    /// A read will not be answered.
    pub(crate) fn fail_read(&mut self, cx: &mut Context, from: NodeId, read: PendingRead) {
        match read.kind {
            ReadKind::Key(handle) | ReadKind::Proposal(handle) => {
                let result = ReadResult::Refused(Refusal::Unreachable);
                self.on_read_reply(cx, ReadReply { from, handle, result });
            }
            ReadKind::Page(handle) => {
                let result = PageResult::Refused(Refusal::Unreachable);
                self.on_page_reply(cx, PageReply { from, handle, result });
            }
            ReadKind::Delegation(handle) => self.on_decision(cx, handle, None),
            ReadKind::Confirm(batch) => self.on_unconfirmed(cx, from, batch),
            ReadKind::Dot(number) => self.siblings.on_unanswered(number),
            _ => cx.notify_jobs(JobResult::Unanswered(read.kind)),
        }
    }

    fn answer(&mut self, cx: &mut Context, hints: &Hints, mut origin: Origin, mut response: Response) {
        match &mut response.body {
            ResponseBody::Write(_)
            | ResponseBody::Changed(_)
            | ResponseBody::SiblingWritten { .. }
            | ResponseBody::Refused(_)
            | ResponseBody::Read(ReadOutcome::NotFound { .. }) => {
                self.sessions.settle(&mut origin, &response);
            }
            ResponseBody::Explain(explanation) => {
                for view in &mut explanation.replicas {
                    view.hints_here = hints.handoff().backlog(view.node).durable;
                }
            }
            ResponseBody::Read(ReadOutcome::Rejected { reason })
            | ResponseBody::Page(PageOutcome::Rejected { reason }) => for_client(reason),
            _ => {}
        }
        if let Some(receipt) = &mut response.receipt {
            receipt.refused.iter_mut().for_each(|(_, reason)| for_client(reason));
        }
        cx.report.send_response(origin, response, cx.out);
    }

    /// Exchanges an `empty` buffer for the effects that the coordinator has asked for.
    #[inline]
    pub(crate) fn take_effects(&mut self, empty: Vec<Effect>) -> Vec<Effect> {
        std::mem::replace(&mut self.effects, empty)
    }

    #[inline]
    pub(crate) fn has_effects(&self) -> bool {
        !self.effects.is_empty()
    }

    #[inline]
    pub(crate) fn next_change_effect(&mut self) -> Option<ChangeEffect> {
        self.coordinator.next_change_effect()
    }

    pub(super) fn ask_replica(
        &mut self,
        cx: &mut Context,
        read: RemoteRead,
        message: impl FnOnce(u64, u64) -> PeerMessage,
    ) {
        if !cx.peers.ask(read, message, cx.out) {
            self.fail_read(cx, read.to, read.sent);
        }
    }

    /// Prefetches the coordinator's task, if that is the waiter.
    #[inline]
    pub(crate) fn prefetch(&self, waiter: Option<&Waiter>) {
        if let Some(Waiter::Coordinator(handle)) = waiter {
            self.coordinator.prefetch_write(*handle);
        }
    }

    #[inline]
    pub(crate) fn on_write_result(
        &mut self,
        now: Now,
        from: NodeId,
        handle: WriteHandle,
        result: WriteResult,
    ) {
        self.coordinator.on_write_result(now, from, handle, result, &mut self.effects);
    }

    pub(crate) fn on_page_reply(&mut self, cx: &Context, reply: PageReply) {
        self.coordinator.on_page_reply(cx.now, cx.peers, reply, &mut self.effects);
    }

    pub(crate) fn on_vote(
        &mut self,
        cx: &Context,
        from: (NodeId, ReadHandle),
        result: Result<Promise, Refusal>,
    ) {
        self.coordinator.on_propose_reply(cx.now, cx.peers, from, result, &mut self.effects);
    }
}

/// Clients of older releases can't decode every refusal, and the client's release is unknown here.
fn for_client(reason: &mut Refusal) {
    *reason = reason.clone().for_older();
}
