//! Writes the replies of finished commands, in order.

use bytes::BytesMut;
use quorate_auth::{Principal, Rights};
use quorate_commands::{Reply, channel_of};
use quorate_types::Limit;
use quorate_wire::{BroadcastReply, Instruction, KeyCounts, NodeStatus, ResponseBody, Traffic};

use crate::census::{ring_of, totals};
use crate::context::Context;
use crate::effects::{AccessEvent, Counts, Effects, Names};
use crate::encode::{Proto, Writer};
use crate::key_request::KeyRequest;
use crate::pending::{PendingCommand, StatusReply, Work, command_and_request};
use crate::pipeline::holding::is_question;
use crate::pipeline::{Pipeline, is_error};
use crate::program::broadcast_of;
use crate::session::LastResults;
use crate::settings::ServerInfo;
use crate::tracking::Invalidations;
use crate::{info, kv_replies, outcome};

impl Pipeline {
    /// Writes replies up to `output_pause_bytes`, then starts the oldest command if it has waited for the others.
    pub(crate) fn advance(&mut self, context: &Context, effects: &mut Effects) {
        self.write_replies(context, effects);
        if self.flow.has_barrier() {
            self.begin_wait(context, effects);
            self.begin_flush(context, effects);
            self.begin_deferred(context, effects);
            self.begin_deferred_request(context, effects);
            if let Some((position, Work::DeferredDriver(..))) = self.pending.oldest() {
                self.send_deferred(position, effects);
            }
            if self.continue_any_keys(self.pending.positions().start, context, effects) {
                self.continue_multi_key(context, effects);
                self.advance(context, effects);
            }
        }
    }

    /// Has the messages of the current command passed to the audit log when they are sent. The user may change before that.
    pub(crate) fn audit_messages(&mut self, user: Principal) {
        let (position, scripts) = (self.pending.next_position(), &mut self.last.audited_scripts);
        // A split transaction has several programs at one position.
        scripts.pop_back_if(|(earlier, _)| *earlier == position);
        scripts.push_back((position, user));
    }

    /// Has the `PUBLISH` commands among the `instructions` of the current command reply with their [deliveries](crate::deliveries).
    pub(crate) fn count_deliveries(&mut self, instructions: &[Instruction], about: &ServerInfo) {
        let positions = self.pending.positions();
        self.last.deliveries.forget_before(positions.start);
        self.last.deliveries.add(positions.end, instructions, about);
    }

    /// Takes the answer to the request `id`, and returns whether that is a message of a transaction.
    pub(super) fn on_deliveries(&mut self, id: u64, all: &BroadcastReply) -> bool {
        let (position, index) = command_and_request(id);
        let replies = match self.pending.at(position).map(|entry| &mut entry.work) {
            Some(Work::One(request)) => request.replies_mut(),
            Some(Work::MultiKey(command)) => command.first_replies_mut(),
            _ => None,
        };
        let (Some(replies), Some(awaited)) = (replies, &mut self.last.deliveries.awaited) else {
            return false;
        };
        if let Some(reply @ Reply::Integer(_)) = replies.get_mut(index) {
            *reply = Reply::count(all.counts.iter().copied().fold(0, u64::saturating_add));
        }
        *awaited -= 1;
        true
    }

    /// Sends `pushes` directly after the reply to the newest command.
    pub(crate) fn invalidate(&mut self, pushes: Invalidations, effects: &mut Effects) {
        if let Some(newest) = self.pending.positions().next_back() {
            self.flow.buffer(pushes.bytes());
            self.last.invalidations.push_back((newest, pushes));
        } else {
            self.last.invalidate(&pushes, &mut self.output, &mut effects.counts);
        }
    }

    #[inline]
    pub(crate) fn repeats_invalidations(&self) -> bool {
        self.last.repeats.is_some()
    }

    /// Repeats the invalidations that are due. A repetition is of no use before the client has taken the value.
    pub(crate) fn repeat_invalidations(&mut self, context: &Context) {
        let (output, session) = (&mut self.output, &context.session);
        if session.tracking.is_none() || session.proto != Proto::Resp3 {
            self.last.repeats = None;
        } else if output.len() < context.settings.limits.output_pause_bytes && context.follow_up.is_none() {
            self.last.repeats.take_if(|repeats| !repeats.write_due(context.now.mono, output));
        }
    }

    fn write_replies(&mut self, context: &Context, effects: &mut Effects) {
        let (Pipeline { last, pending, flow, output, timing, hold, .. }, settings) =
            (self, &context.settings);
        let mut replies = Replies { context, last };
        while output.len() < settings.limits.output_pause_bytes {
            let (Some((position, _)), Some(entry)) = (pending.oldest(), pending.oldest_done()) else {
                return;
            };
            if !replies.publish(position, &entry.work, effects) {
                return;
            }
            let hold = hold.as_mut().filter(|hold| hold.position == position);
            let is_counted = hold.is_none() || !is_question(&entry.work);
            if is_counted {
                effects.counts.add(&entry.work);
            }
            let start = output.len();
            if !entry.muted || hold.is_some() || matches!(entry.work, Work::SlowLog(_)) {
                replies.write(entry, effects, output);
                if is_counted && is_error(&output[start..]) {
                    effects.commands.of(entry.started.number).failed += 1;
                    context.counters.add(Traffic::Errors, 1);
                }
            }
            if let Some(hold) = hold {
                hold.keep(&entry.work, output.split_off(start));
            } else if entry.muted {
                output.truncate(start);
            }
            while let Some((_, pushes)) = replies.last.invalidations.pop_front_if(|(at, _)| *at <= position) {
                flow.release_bytes(pushes.bytes());
                replies.last.invalidate(&pushes, output, &mut effects.counts);
            }
            if entry.work.waits_on_purpose() {
                timing.restart(context.now.mono);
            }
            timing.finish(entry.started, position, context, &mut effects.commands);
            flow.release_bytes(entry.work.buffered_bytes());
            pending.pop();
            if pending.is_empty() {
                timing.release();
            }
        }
    }
}

/// Writes replies to the output.
struct Replies<'a> {
    context: &'a Context,
    last: &'a mut LastResults,
}

impl Replies<'_> {
    /// Sends the messages of the oldest command, unless that is done. Returns whether its reply has all counts of receivers.
    #[inline]
    fn publish(&mut self, position: u64, work: &Work, effects: &mut Effects) -> bool {
        let LastResults { audited_scripts, deliveries, .. } = &mut *self.last;
        if deliveries.awaited.is_some() {
            return deliveries.awaited.take_if(|awaited| *awaited == 0).is_some();
        }
        let publisher = audited_scripts.pop_front_if(|(at, _)| *at <= position);
        for publication in work.publications() {
            let keyspace = self.context.settings.about.channels_keyspace();
            effects
                .broadcasts
                .push((deliveries.on_sent(position, publication), broadcast_of(publication, keyspace)));
            effects.access.extend(publisher.iter().map(|(_, user)| AccessEvent::Command {
                user: user.clone(),
                name: "publish".into(),
                needs: Rights::WRITE,
                keyspace: Some(keyspace),
                names: Names::Channels(vec![channel_of(publication).1]),
            }));
        }
        deliveries.awaited.is_none()
    }

    fn write(&mut self, entry: &PendingCommand, effects: &mut Effects, output: &mut BytesMut) {
        let Context { settings, now, slow_commands, .. } = self.context;
        let w = &mut Writer::new(output, entry.proto);
        match &entry.work {
            Work::Ready(reply) | Work::Driver(_, Some(reply)) => output.extend_from_slice(reply),
            Work::One(request) => {
                self.last.replies += 1;
                let seed = now.mono.0 ^ self.last.replies.rotate_left(32);
                request.reply(&settings.about, now.wall_ms, seed, effects, w);
            }
            Work::MultiKey(command) => command.reply(settings.limits.output_bytes_max, w),
            Work::Scan(scan) => scan.reply(w),
            Work::Waited(wait) => wait.reply(w),
            Work::Flush(flush) => match &flush.result {
                Some(Err(error)) => w.error(error),
                _ => w.status("OK"),
            },
            Work::Receipt => match &self.last.receipt {
                Some(receipt) => kv_replies::receipt(receipt, &settings.about, w),
                None => w.null(),
            },
            Work::SlowLog(query) => slow_commands.answer(query, &mut effects.access, w),
            Work::Status { reply, taken_over, counted, answer: Some(answer) } => match &**answer {
                ResponseBody::Status(status) => self.status(reply, *taken_over, (status, counted), w),
                other => w.error(outcome::error(other).as_deref().unwrap_or("ERR unexpected response type")),
            },
            Work::Driver(_, None)
            | Work::Status { answer: None, .. }
            | Work::Wait(_)
            | Work::AnyKeys(_)
            | Work::Deferred(_)
            | Work::DeferredOne(_)
            | Work::DeferredDriver(..) => {}
        }
    }

    fn status(
        &self,
        reply: &StatusReply,
        taken_over: usize,
        (status, counted): (&NodeStatus, &[KeyCounts]),
        w: &mut Writer<'_>,
    ) {
        let Context { settings, now, labels, command_totals, .. } = self.context;
        let keys = |counted| {
            ring_of(settings)
                .share(totals(settings, &settings.about.keyspace, status, counted).keys, taken_over)
        };
        match reply {
            StatusReply::DbSize => w.count(keys(counted.first())),
            StatusReply::Info(sections, census) => {
                let view = info::View {
                    about: &settings.about,
                    mode: settings.mode(),
                    status,
                    wall_ms: now.wall_ms,
                    rates: command_totals.rates(),
                    keys: keys(None),
                    databases: &census.counts(),
                    commands: if sections.has("commandstats") {
                        command_totals.fields(labels)
                    } else {
                        Vec::new()
                    },
                };
                w.verbatim(&view.text(sections));
            }
        }
    }
}

impl Counts {
    fn add(&mut self, work: &Work) {
        match work {
            Work::One(request) => self.of(request),
            Work::MultiKey(command) => command.count(self),
            Work::Scan(scan) => scan.count(self),
            Work::Flush(flush) => self.errors += u64::from(matches!(flush.result, Some(Err(_)))),
            _ => {}
        }
    }

    /// Counts the hit of a limit on replies, lists of keys or patterns. Other limits are counted where their programs run.
    pub(crate) fn add_limit(&mut self, limit: Option<Limit>) {
        self.limits.extend(limit.filter(|limit| {
            matches!(limit, Limit::CollectionReplyBytes | Limit::KeysListed | Limit::MatchSteps)
        }));
    }

    fn of(&mut self, request: &KeyRequest) {
        if let Some(executed) = request.executed() {
            executed.output.limits().iter().for_each(|limit| self.add_limit(Some(*limit)));
        }
        match request.hit() {
            Some(true) => self.hits += 1,
            Some(false) => self.misses += 1,
            None => self.errors += u64::from(request.error().is_some()),
        }
    }
}
