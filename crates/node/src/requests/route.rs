//! Sends the coordinator's requests to the local replica or to links, and passes the results back to it.

use quorate_coordinator::machine::Effect;
use quorate_coordinator::{
    Origin, Owner, PageReply, ProposeReply, ReadHandle, ReadReply, RoundAsk, WriteHandle, WriteReply,
    WriteResult,
};
use quorate_types::{KeyspaceId, Limit, NodeId, Now, ReadOutcome, Refusal, Token, Trace, mutant};
use quorate_wire::{
    FailedIn, Failure, IfBehind, PageResult, PeerMessage, Promise, Purpose, ReadResult, Response,
    ResponseBody,
};

use super::Requests;
use super::delegated::send_decision;
use crate::background::hints::Hints;
use crate::context::Context;
use crate::outcome::{JobResult, Outcome};
use crate::peers::{Peers, RemoteRead};
use crate::replica::LocalReplica;
use crate::replica::reads::LocalRead;
use crate::report::traces::SpanKey;
use crate::slow::WaitedFor;
use crate::span::{Span, SpanKind};
use crate::timers::time_left_ms;
use crate::waiter::{Mutation, PendingRead, ReadKind, ReplyTo, Waiter};

impl Requests {
    #[expect(clippy::inline_always, reason = "a call would copy each effect")]
    #[inline(always)]
    pub(crate) fn apply_effect(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        hints: &Hints,
        effect: Effect,
    ) {
        let coordinator = cx.config.node;
        match effect {
            Effect::Forward { to, write } => cx.emit(Outcome::Forward(to, write)),
            Effect::Write { to, handle, write, purpose, time_left_ms } => {
                let mutation = Mutation { write, purpose, waiter: Waiter::Coordinator(handle) };
                self.route_write(cx, replica, (to, handle), mutation, time_left_ms);
            }
            Effect::Read { to, handle, keyspace, ref key, if_behind, .. }
                if self.reads_past_runner(cx, handle, (keyspace, key), if_behind) =>
            {
                self.refuse_read(cx, to, handle);
            }
            Effect::Read { to, handle, keyspace, key, token, full, if_behind, deadline }
                if to != coordinator =>
            {
                let (trace, time_left_ms) =
                    (self.trace_of(cx.report, handle.raw()), time_left_ms(cx.now.mono, deadline));
                let sent = PendingRead { deadline, kind: ReadKind::Key(handle) };
                let read = RemoteRead { to, partition: token.partition(), if_behind, sent, trace };
                self.ask_replica(cx, read, |id, ring_hash| PeerMessage::Read {
                    id,
                    ring_hash,
                    keyspace,
                    key,
                    full,
                    time_left_ms,
                });
            }
            Effect::Read { handle, keyspace, key, token, full, if_behind, .. } => {
                let (reply, trace) = (ReplyTo::Coordinator(handle), self.trace_of(cx.report, handle.raw()));
                let span = span(cx, trace, SpanKind::Read, keyspace, token);
                cx.report.begin_span(cx.now, SpanKey::Read(reply), span);
                replica.reads.queue(LocalRead { keyspace, token, key, full, if_behind, reply });
            }
            Effect::ReadPage { to, handle, ask } => self.ask_for_page(cx, replica, to, handle, ask),
            Effect::ReadRange(read) => self.ask_for_range(cx, replica, read),
            Effect::Propose { to, handle, token, ask, .. } if to == coordinator => {
                Requests::propose_locally(cx, replica, handle, token, ask);
            }
            Effect::Propose { to, handle, token, ask, deadline } => {
                let sent = PendingRead { deadline, kind: ReadKind::Proposal(handle) };
                self.propose_remotely(cx, RemoteRead::new(to, token.partition(), sent), handle, ask);
            }
            Effect::Direct(change) => self.start_change(cx, replica, *change),
            Effect::Stamp { handle, above } => self.stamp(cx, replica, handle, above),
            Effect::Answer { origin, response } => self.answer(cx, hints, origin, response),
            Effect::ReadFirst { number, end, receipt } => self.after_read(cx, replica, number, end, receipt),
            Effect::WatchRead { number, result } => cx.emit(Outcome::WatchRead(number, result)),
            Effect::Decided { to, decision } => send_decision(cx, to, decision),
            Effect::Accessed { ticket, body, omitted_bytes } => {
                cx.emit(Outcome::Accessed(ticket, body, omitted_bytes));
            }
            Effect::BackingOff { ticket, until } => cx.emit(Outcome::BackingOff(ticket, until)),
            Effect::Access(access) => self.route_access(cx, replica, *access),
            Effect::AccessEnded(ticket, result) => self.route_result(cx, ticket, *result),
            Effect::Hold(hold) => self.route_hold(cx, replica, &hold),
            Effect::SlowByTransaction(owner, keyspace, target) => {
                if let Some(origin) = self.reading_first.client_of(owner) {
                    cx.record_if_slow(origin, None, || Some((keyspace, *target, WaitedFor::Transaction)));
                }
            }
            Effect::Slow(slow) => self.reading_first.record_slow(cx, *slow),
            Effect::Hint { target, hint } => hints.keep(cx, replica, target, hint),
        }
    }

    #[expect(clippy::inline_always, reason = "a call would copy the write")]
    #[inline(always)]
    fn route_write(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        (to, handle): (NodeId, WriteHandle),
        mutation: Mutation,
        time_left_ms: u32,
    ) {
        let (waiter, trace) = (mutation.waiter, self.trace_of(cx.report, handle.raw()));
        let result = if cx.topology.has_serial() && self.writes_past_runner(cx, handle, &mutation) {
            Some(WriteResult::Refused(Refusal::overloaded(Limit::Conversion)))
        } else if to == cx.config.node {
            let span =
                span(cx, trace, mutation.purpose.into(), mutation.write.keyspace, mutation.write.token);
            cx.report.begin_span(cx.now, SpanKey::Write(waiter), span);
            replica.write(cx, mutation).inspect(|it| cx.report.end_write_span(cx.now, waiter, it))
        } else {
            let sent = cx.write_remote(to, mutation, time_left_ms, trace.as_ref());
            sent.err().map(WriteResult::Refused)
        };
        if let Some(result) = result {
            self.on_write_result(cx.now, cx.peers, WriteReply { from: to, handle, result });
        }
    }

    /// Whether a client's write began while its keyspace was ordinary, and that is serial now. The cache of the runner would hide it.
    ///
    /// Members end such writes before a conversion, but a node that is joining or was removed may learn of all steps at once. So may
    /// any node that was away while the keyspace was dropped and created again. The coordinator knows whether it has sent the write
    /// before, and then reports it as indeterminate.
    fn writes_past_runner(&self, cx: &Context, handle: WriteHandle, mutation: &Mutation) -> bool {
        mutant!(conversion::ConvertedWithoutSeal => return false);
        mutation.purpose == Purpose::Write
            && cx.topology.is_left_to_runner(mutation.write.keyspace, &mutation.write.key)
            && !matches!(self.coordinator.owner_of(handle.raw()), Some(Owner::Runner(_)))
    }

    /// The same for a read, which would miss the writes that are only in the journal.
    ///
    /// Only an explanation begins by asking incomplete copies, and it must show the records as they are. Any other read does so after
    /// the answer of a replica, and gets none under this topology.
    #[inline]
    fn reads_past_runner(
        &self,
        cx: &Context,
        handle: ReadHandle,
        (keyspace, key): (KeyspaceId, &[u8]),
        if_behind: IfBehind,
    ) -> bool {
        cx.topology.is_left_to_runner(keyspace, key)
            && if_behind != IfBehind::Answer
            && !matches!(self.coordinator.owner_of(handle.raw()), Some(Owner::Runner(_) | Owner::Watch(_)))
    }

    #[cold]
    fn refuse_read(&mut self, cx: &Context, from: NodeId, handle: ReadHandle) {
        let result = ReadResult::Refused(Refusal::overloaded(Limit::Conversion));
        self.on_read_reply(cx, ReadReply { from, handle, result });
    }

    fn propose_locally(
        cx: &mut Context,
        replica: &mut LocalReplica,
        handle: ReadHandle,
        token: Token,
        ask: RoundAsk,
    ) {
        match ask {
            RoundAsk::Vote(proposal) => {
                replica.acceptor().vote(cx, token, *proposal, ReplyTo::Coordinator(handle));
            }
            RoundAsk::AcceptLast(proposal, sync_delay) => {
                replica.acceptor().accept_last(cx, token, *proposal, handle, sync_delay);
            }
            RoundAsk::Combined(commit) => {
                if let Err(why) =
                    replica.acceptor().accept_combined(cx, token, *commit, ReplyTo::Coordinator(handle))
                {
                    cx.emit(Outcome::Voted(handle, Err(why)));
                }
            }
            RoundAsk::Delegate(_) => unreachable!("that goes to another node"),
        }
    }

    fn propose_remotely(
        &mut self,
        cx: &mut Context,
        mut read: RemoteRead,
        handle: ReadHandle,
        ask: RoundAsk,
    ) {
        match ask {
            RoundAsk::Vote(proposal) => {
                let time_left_ms = time_left_ms(cx.now.mono, read.sent.deadline);
                self.ask_replica(cx, read, |id, tag| PeerMessage::Propose {
                    id,
                    tag,
                    proposal,
                    time_left_ms,
                });
            }
            RoundAsk::Combined(proposal) => {
                if !cx.peers.send_combined(read.to, read.partition, read.sent, *proposal, cx.out) {
                    self.fail_read(cx, read.to, read.sent);
                }
            }
            RoundAsk::Delegate(delegation) => {
                read.sent.kind = ReadKind::Delegation(handle);
                self.ask_replica(cx, read, |id, _| PeerMessage::Delegate { id, delegation });
            }
            RoundAsk::AcceptLast(..) => unreachable!("that goes to the local replica"),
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
            | ResponseBody::Failed(FailedIn::Admission | FailedIn::Write, _)
            | ResponseBody::Read(ReadOutcome::NotFound { .. }) => {
                self.sessions.settle(&mut origin, &response);
            }
            ResponseBody::Explain(explanation) => {
                for view in &mut explanation.replicas {
                    view.hints_here = hints.handoff().backlog(view.node).durable;
                }
            }
            ResponseBody::Failed(_, Failure::Refused(reason)) => for_client(reason),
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

    #[expect(clippy::inline_always, reason = "a call would copy the reply")]
    #[inline(always)]
    pub(crate) fn on_write_result(&mut self, now: Now, peers: &Peers, reply: WriteReply) {
        self.coordinator.on_write_result(now, peers, reply, &mut self.effects);
    }

    pub(crate) fn on_page_reply(&mut self, cx: &Context, reply: PageReply) {
        self.coordinator.on_page_reply(cx.now, cx.peers, reply, &mut self.effects);
    }

    pub(crate) fn on_vote(
        &mut self,
        cx: &Context,
        from: NodeId,
        handle: ReadHandle,
        result: Result<Promise, Refusal>,
    ) {
        self.coordinator.on_propose_reply(
            cx.now,
            cx.peers,
            ProposeReply { from, handle, result },
            &mut self.effects,
        );
    }
}

/// The span of a traced request at the local replica.
#[inline]
fn span(
    cx: &Context,
    trace: Option<Trace>,
    kind: SpanKind,
    keyspace: KeyspaceId,
    token: Token,
) -> Option<Span> {
    Some(Span { trace: trace?, coordinator: cx.config.node, kind, keyspace, token })
}

fn for_client(reason: &mut Refusal) {
    *reason = reason.clone().for_client();
}
