//! The commands of a connection that have started, from their first request until their reply is sent.
//!
//! Commands overlap, but the client must not notice. Take `SET a 1`, `GET b` and `GET a`, sent together. The first two go to
//! the node at once, while [`KeyOrder`] holds the third back until the `SET` is answered. If `GET b` is answered first, its
//! value waits in [`Pending`] for the reply to the `SET`, and [`FlowControl`] counts its bytes.
//!
//! A command that concerns all keys, such as `FLUSHDB` or `KEYS`, is a barrier: it starts when it has become the oldest one,
//! and no later command starts until it has finished.

mod any_keys;
mod counting;
mod driver;
mod holding;
mod multi_key;
mod replies;
mod ring;
mod scripts;
mod wait;

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use quorate_commands::{Reply, watch_token};
use quorate_types::collection::has_mark;
use quorate_types::{Mono, ReadOutcome, Refusal, WriteOutcome};
use quorate_wire::{CommandResult, Output, Program, Request, RequestBody, Response, ResponseBody, Watch};

use self::holding::Hold;
use crate::context::Context;
use crate::effects::Effects;
use crate::encode::Writer;
use crate::flow_control::FlowControl;
use crate::key_request::KeyRequest;
use crate::key_search::KeySearch;
use crate::limits::Limits;
use crate::operation::Operation;
use crate::order::{JOINED, KeyOrder};
use crate::pending::{Pending, PendingCommand, Work, command_and_request, number};
use crate::seen::SeenKeys;
use crate::session::LastResults;
use crate::timing::Timing;

/// The started commands of one connection, and their encoded replies.
#[derive(Debug)]
pub(crate) struct Pipeline {
    pending: Pending,
    order: KeyOrder,
    /// The scripts in progress, by the numbers of their requests.
    key_searches: BTreeMap<u64, Box<KeySearch>>,
    hold: Option<Box<Hold>>,
    flow: FlowControl,
    last: LastResults,
    output: BytesMut,
    pub(crate) timing: Timing,
    /// Whether the current command was answered at once with an error.
    has_failed: bool,
}

impl Pipeline {
    pub(crate) fn new(limits: &Limits) -> Pipeline {
        let (pending, order, key_searches, last, output, timing, has_failed) = Default::default();
        Pipeline {
            pending,
            order,
            key_searches,
            hold: None,
            flow: FlowControl::new(limits),
            last,
            output,
            timing,
            has_failed,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(crate) fn output(&mut self) -> &mut BytesMut {
        &mut self.output
    }

    pub(crate) fn output_bytes(&self) -> usize {
        self.output.len()
    }

    #[inline]
    pub(crate) fn building_bytes(&self) -> usize {
        self.flow.buffered()
    }

    /// The bytes of replies. Those of started requests count for the shard instead.
    #[inline]
    pub(crate) fn memory_bytes(&self) -> usize {
        self.flow.buffered() + self.output.len() + self.last.repeats.as_ref().map_or(0, |it| it.bytes())
    }

    /// What the last `WATCH` has read, unless it failed.
    pub(crate) fn watch(&self) -> Option<Watch> {
        self.last.watch
    }

    /// The watched keys with their tokens, unless only one is watched in an ordinary keyspace.
    pub(crate) fn watch_tokens(&self) -> &BTreeMap<Bytes, Bytes> {
        &self.last.tokens
    }

    pub(crate) fn begin_watching(&mut self) {
        self.last.tokens.clear();
    }

    /// Turns what the last `WATCH` has read of `key` into the only token.
    pub(crate) fn watch_by_token(&mut self, key: Bytes) {
        let token = self.last.watch.map(watch_token);
        self.last.tokens = BTreeMap::from([(key, token.unwrap_or_default())]);
    }

    /// Whether a command may be waiting for an element. It is a barrier, and so the last one.
    pub(crate) fn is_blocked(&self) -> bool {
        matches!(self.pending.newest(), Some(Work::One(last)) if matches!(last.operation, Operation::Blocking) && !last.is_done())
    }

    /// Notes that the current command is a program of a serial keyspace.
    #[inline]
    pub(crate) fn note_program(&mut self, program: &Program) {
        if program.may_write {
            self.last.writers_end = self.pending.next_position() + 1;
        }
    }

    /// Whether a pending program may write. A message can then follow it through the same queue.
    pub(crate) fn can_queue_message(&self) -> bool {
        self.last.writers_end > self.pending.positions().start
    }

    pub(crate) fn last_write(&mut self, now: Mono) -> Option<Mono> {
        if self.last.writes.take_has_written() {
            self.last.written_at = Some(now);
        }
        self.last.written_at
    }

    pub(crate) fn forget_receipt(&mut self) {
        self.last.receipt = None;
    }

    /// The keys of earlier writes are in another keyspace now, so `WAIT` can't check them.
    pub(crate) fn forget_written_keys(&mut self) {
        self.last.writes.forget_keys();
    }

    /// Bytes of messages that may be added to the output. None may overtake the confirmation of its subscription.
    pub(crate) fn room_for_messages(&self, limits: &Limits) -> usize {
        if self.pending.oldest_done().is_some() {
            0
        } else {
            limits.output_pause_bytes.saturating_sub(self.output.len())
        }
    }

    pub(crate) fn can_start_command(&self, limits: &Limits) -> bool {
        self.flow.admits_command()
            && self.can_buffer_replies(limits)
            && self.flow.is_within_share(self.pending.len())
    }

    pub(crate) fn set_limits(&mut self, limits: &Limits) {
        self.flow.set_limits(limits);
    }

    #[inline]
    pub(crate) fn set_share(&mut self, share: Option<usize>) {
        self.flow.set_share(share);
    }

    pub(crate) fn has_share(&self) -> bool {
        self.flow.has_share()
    }

    pub(crate) fn can_buffer_replies(&self, limits: &Limits) -> bool {
        self.pending.len() < limits.pipeline_max
            && self.output.len() + self.flow.buffered() < limits.output_pause_bytes
    }

    /// Replies to the current command.
    pub(crate) fn reply(&mut self, context: &Context, write: impl FnOnce(&mut Writer<'_>)) {
        if self.pending.is_empty() && self.hold.is_none() {
            if !context.muted {
                let start = self.output.len();
                write(&mut Writer::new(&mut self.output, context.session.proto));
                self.has_failed = self.timing.current.number != 0 && is_error(&self.output[start..]);
            }
            return;
        }
        let mut reply = BytesMut::new();
        write(&mut Writer::new(&mut reply, context.session.proto));
        self.push(Work::Ready(reply.freeze()), context);
    }

    /// Starts the current command, which consists of one request, after earlier ones on its key.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a call copies the request once more")]
    pub(crate) fn start_request(
        &mut self,
        request: KeyRequest,
        body: RequestBody,
        context: &Context,
        effects: &mut Effects,
    ) {
        let (token, mode) = (request.token, request.order_mode());
        let number = number(self.pending.next_position(), 0);
        self.push(Work::One(request), context);
        let first = Request { number, want_receipt: context.session.receipts, time_left_ms: 0, body };
        self.order.admit(token, mode, first, &mut effects.asks);
    }

    /// Starts the current command, whose one request the node keeps in order.
    pub(crate) fn start_unordered(
        &mut self,
        request: KeyRequest,
        body: RequestBody,
        context: &Context,
        effects: &mut Effects,
    ) {
        context.submit(self.next_number(), body, effects);
        self.push(Work::One(request), context);
    }

    /// The number that the first request of the current command gets.
    pub(crate) fn next_number(&self) -> u64 {
        number(self.pending.next_position(), 0)
    }

    /// Starts the oldest command if it is a [`Work::DeferredOne`].
    fn begin_deferred_request(&mut self, context: &Context, effects: &mut Effects) {
        let Some((position, Work::DeferredOne(_))) = self.pending.oldest() else { return };
        if let Some(entry) = self.pending.at(position)
            && let Work::DeferredOne(deferred) = std::mem::replace(&mut entry.work, Work::Receipt)
        {
            let (request, body) = *deferred;
            self.flow.remove_barrier();
            self.flow.start(&request);
            context.submit(number(position, 0), body, effects);
            entry.work = Work::One(request);
        }
    }

    /// Starts the current command, or lets it wait until it is the oldest.
    pub(crate) fn start(&mut self, work: Work, context: &Context, effects: &mut Effects) {
        let position = self.pending.next_position();
        self.push(work, context);
        match self.pending.at(position).map(|entry| &entry.work) {
            Some(Work::MultiKey(_)) => self.continue_multi_key(context, effects),
            Some(Work::Scan(_) | Work::Status { .. }) => self.find_sections(position, context, effects),
            _ => self.advance(context, effects),
        }
    }

    /// Adds the current command to the pending ones.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a call copies the work once more")]
    fn push(&mut self, work: Work, context: &Context) {
        match &work {
            Work::Ready(reply) => self.flow.buffer(reply.len()),
            Work::MultiKey(_)
            | Work::Scan(_)
            | Work::Deferred(_)
            | Work::DeferredOne(_)
            | Work::DeferredDriver(..)
            | Work::Status { .. }
            | Work::Driver(..)
            | Work::Wait(_)
            | Work::Flush(_) => {
                self.flow.add_barrier();
            }
            Work::One(request) => self.flow.start(request),
            Work::AnyKeys(command) => self.flow.start(&command.request),
            Work::Receipt | Work::SlowLog(_) | Work::Waited(_) => {}
        }
        let started = self.timing.current;
        self.timing.current.number = 0;
        self.pending.push(PendingCommand {
            proto: context.session.proto,
            muted: context.muted,
            started,
            work,
        });
    }

    /// Continues the command that sent the request, and then those that share it.
    #[inline]
    pub(crate) fn on_response(&mut self, response: Response, context: &Context, effects: &mut Effects) {
        if self.order.has_sharing() {
            return self.answer_all(response, context, effects);
        }
        self.answer(response, context, effects);
    }

    #[inline(never)]
    fn answer_all(&mut self, mut response: Response, context: &Context, effects: &mut Effects) {
        let sent = response.number;
        while let Some(number) = self.order.next_sharing(sent) {
            self.answer(response.clone(), context, effects);
            response.number = number;
        }
        self.answer(response, context, effects);
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a call copies the response once more")]
    fn answer(&mut self, response: Response, context: &Context, effects: &mut Effects) {
        if self.reply_at_once(&response, context, effects).is_none() {
            self.keep_response(response, context, effects);
        } else if self.pending.oldest_done().is_some() {
            self.advance(context, effects);
        }
    }

    /// Finishes the oldest command if it is a `GET`, a `SET`, an increment or a program with one reply, so that the response need not be kept.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "it has two callers, of which only one is hot")]
    fn reply_at_once(&mut self, response: &Response, context: &Context, effects: &mut Effects) -> Option<()> {
        let (position, limits) = (self.pending.oldest()?.0, &context.settings.limits);
        let PendingCommand { proto, muted: false, started, work: Work::One(one) } =
            self.pending.at(position)?
        else {
            return None;
        };
        if response.number != number(position, 0)
            || response.receipt.is_some()
            || self.last.receipt.is_some()
            || !self.last.invalidations.is_empty()
            || one.is_in_session()
            || self.flow.has_barrier()
            || self.output.len() >= limits.output_pause_bytes
        {
            return None;
        }
        match (&one.operation, &response.body) {
            (Operation::Get, ResponseBody::Read(outcome)) => {
                let value = match outcome {
                    ReadOutcome::Found { record } => {
                        Some(record.value.as_deref().filter(|value| !has_mark(value))?)
                    }
                    ReadOutcome::NotFound { .. } | ReadOutcome::Deleted { .. } => None,
                };
                Writer::new(&mut self.output, *proto).bulk_or_null(value);
                effects.counts.hits += u64::from(value.is_some());
                effects.counts.misses += u64::from(value.is_none());
                self.flow.finish_read(value.map_or(0, <[u8]>::len), limits);
            }
            (Operation::Set, ResponseBody::Write(WriteOutcome::Written { acked, .. })) => {
                self.output.extend_from_slice(b"+OK\r\n");
                self.flow.finish_with_reply(one, 0, limits);
                self.last.writes.record_acked(one, *acked, &context.settings.about);
            }
            (Operation::Change(change), ResponseBody::Changed(changed))
                if change.is_increment
                    && changed.is_written
                    && matches!(changed.results[..], [CommandResult::Integer(_)]) =>
            {
                change.reply(&changed.results, &mut Writer::new(&mut self.output, *proto));
                self.flow.finish_with_reply(one, 0, limits);
                self.last.writes.record_decided(one, &context.settings.about);
            }
            // A script may need more than its reply.
            (Operation::Program | Operation::SmallReply, ResponseBody::Executed(executed))
                if self.key_searches.is_empty()
                    && self.last.audited_scripts.is_empty()
                    && self.hold.is_none() =>
            {
                let reply = only_reply(&executed.output)?;
                Writer::new(&mut self.output, *proto).reply(reply);
                self.flow.finish_with_reply(one, reply.bytes(), limits);
                if executed.is_written {
                    self.last.writes.record_decided(one, &context.settings.about);
                }
            }
            _ => return None,
        }
        let token = one.token;
        self.timing.finish(*started, position, context, &mut effects.commands);
        self.pending.pop();
        self.release_arguments();
        self.release_key(token, context, effects);
        Some(())
    }

    #[inline(never)]
    fn keep_response(&mut self, response: Response, context: &Context, effects: &mut Effects) {
        let Response { number: id, body, receipt } = response;
        let Some(body) = self.continue_key_search(id, body, context, effects) else { return };
        let (position, request) = command_and_request(id);
        let cause = receipt.as_ref().and_then(|receipt| receipt.cause_of_failure().cloned().map(Box::new));
        let is_superseded = self.last.keep_receipt(receipt);
        let Some(entry) = self.pending.at(position) else { return };
        match &mut entry.work {
            Work::One(first) if request == JOINED => {
                let token = first.token;
                self.on_joined_response(token, body, cause.as_deref(), context, effects);
            }
            Work::One(one) => {
                (one.is_superseded, one.cause) = (is_superseded, cause);
                self.last.seen.record(one, &body, &mut effects.counts);
                if let Some(body) = one.on_response(body) {
                    context.submit(id, body, effects);
                } else {
                    self.last.keep_watch(one);
                    self.flow.finish(one, &context.settings.limits);
                    self.last.writes.record(one, &context.settings.about);
                    let token = one.token;
                    self.release_key(token, context, effects);
                }
            }
            Work::MultiKey(_) => self.on_multi_key_response(position, request, body, context, effects),
            Work::AnyKeys(command) => {
                command.request.cause = cause;
                self.on_any_keys_response(id, body, context, effects);
            }
            Work::Scan(scan) => {
                self.flow.release_bytes(scan.found_bytes());
                let is_complete = scan.on_page(context.now.mono, request, body);
                self.flow.buffer(scan.found_bytes());
                if is_complete {
                    let pages = scan.next_pages();
                    if pages.is_empty() {
                        self.flow.remove_barrier();
                    }
                    request_pages(position, pages, context, effects);
                }
            }
            Work::Status { .. } => self.on_status(id, body, context, effects),
            Work::Flush(_) => self.on_flush_response(id, body, context, effects),
            _ => return,
        }
        if self.flow.has_barrier() {
            self.continue_multi_key(context, effects);
        }
        self.advance(context, effects);
    }

    /// Finishes the commands whose requests were joined.
    fn on_joined_response(
        &mut self,
        token: u64,
        body: ResponseBody,
        cause: Option<&Refusal>,
        context: &Context,
        effects: &mut Effects,
    ) {
        for (number, body) in self.order.split(token, body) {
            let Some(part) = self.pending.key_request(number) else { continue };
            part.cause = cause.cloned().map(Box::new);
            let next = part.on_response(body);
            debug_assert!(next.is_none(), "only operations of one request are joined");
            self.flow.finish(part, &context.settings.limits);
            self.last.writes.record(part, &context.settings.about);
        }
        self.release_key(token, context, effects);
    }

    /// Starts the requests that have waited for one which has finished.
    #[inline]
    fn release_key(&mut self, token: u64, context: &Context, effects: &mut Effects) {
        self.order.release(token, may_join(&mut self.pending, context), &mut effects.asks);
        if !self.order.granted.is_empty() {
            self.continue_granted(context, effects);
        }
    }

    /// Lets each change and program in `effects` take along the writes of its key that have arrived with it.
    #[inline]
    pub(crate) fn join_unsent(&mut self, context: &Context, effects: &mut Effects) {
        if !std::mem::take(&mut self.order.has_queued_write) {
            return;
        }
        for request in &mut effects.asks {
            if matches!(request.body, RequestBody::Change { .. } | RequestBody::Program { .. })
                && let Some(token) = self.pending.key_request(request.number).map(|one| one.token)
            {
                self.order.join_unsent(token, may_join(&mut self.pending, context), request);
            }
        }
    }

    /// Gives the requests in `effects` what the session has seen of their keys.
    pub(crate) fn add_causal_contexts(&mut self, context: &Context, effects: &mut Effects) {
        if !self.last.seen.is_empty() {
            self.last.seen.add_contexts(&mut effects.asks, context.settings.hash_seed);
            if !context.session.is_causal && self.pending.is_empty() {
                self.last.seen = SeenKeys::default();
            }
        }
    }
}

/// Tells whether the request with a given number may be joined with others.
fn may_join(pending: &mut Pending, context: &Context) -> impl FnMut(u64) -> bool {
    |number| {
        pending
            .key_request(number)
            .is_some_and(|one| one.may_join(&context.settings, context.policy.as_ref()))
    }
}

/// The reply of a program, if it has one that is no error, and publishes nothing.
fn only_reply(output: &Output) -> Option<&Reply> {
    let Output::Finished { replies, publications, .. } = output else { return None };
    let ([reply], []) = (&replies[..], &publications[..]) else { return None };
    (!matches!(reply, Reply::Error(_))).then_some(reply)
}

fn is_error(reply: &[u8]) -> bool {
    reply.starts_with(b"-")
}

fn request_pages(position: u64, pages: Vec<RequestBody>, context: &Context, effects: &mut Effects) {
    for (at, body) in pages.into_iter().enumerate() {
        context.submit(number(position, at), body, effects);
    }
}
