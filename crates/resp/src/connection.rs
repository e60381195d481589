//! A client connection as a state machine: bytes and responses in, requests and replies out.
//!
//! ```text
//!  bytes ─► input ─► command ─┬─ immediate reply ─────────────────────────────────────────┐
//!                             └─ requests, in order for each key ─► node ─► responses ─► pending ─► output
//! ```
//!
//! The connection itself decides only when to read, when to start the next command, and when to close. [`Input`] cuts the
//! bytes into commands, [`Login`] knows what the user may do, a function in `handlers` starts each command, and [`Pipeline`]
//! takes it from there to its reply.
//!
//! Invariants:
//! - there is one reply for each command, in order (except with `CLIENT REPLY`);
//! - a command waits only for earlier commands on the same key;
//! - no command is started while `pipeline_max` are unanswered, `output_pause_bytes` of replies are buffered, or the read window
//!   is full (`flow_control`);
//! - input that arrives meanwhile is buffered: up to `pipeline_bytes_max` if the client reads no replies, else up to
//!   [`PIPELINE_AHEAD_BYTES_MAX`], as many clients send a whole pipeline before they read. While the node is overloaded,
//!   TCP slows a client down that reads its replies;
//! - after `QUIT` or a protocol error nothing is executed, and the connection closes after the last reply. After the end of the
//!   input, all complete commands are executed first.

mod follow_ups;

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_auth::{Rights, Users};
use quorate_commands::Args;
use quorate_types::{KeyspacePolicy, Level, Limit, Mono, Now};
use quorate_wire::{ClientCounters, Response, Traffic};

use crate::call::{Call, Value};
use crate::client_info::{Activity, ClientInfo, Peer};
use crate::command_stats::CommandTotals;
use crate::context::Context;
use crate::effects::{DriverReply, Effects};
use crate::encode::{Proto, Writer};
use crate::handlers::{self, oversized, table};
use crate::input::{Input, Parsed};
use crate::limits::{AuthState, Limits};
use crate::login::Login;
use crate::notifications::{drop_forbidden_messages, may_receive, readable_part};
use crate::outcome::argument_too_large;
use crate::parse::Skipped;
use crate::pipeline::Pipeline;
use crate::purges::PurgeHorizon;
use crate::push::Push;
use crate::script_cache::ScriptCache;
use crate::session::Session;
use crate::settings::Settings;
use crate::slow_commands::SlowCommands;

/// Bytes of commands that are buffered for a client that reads its replies.
const PIPELINE_AHEAD_BYTES_MAX: usize = 64 << 20;

/// How long input is discarded after a protocol error, so that the client can read the error before it gets a reset.
const PROTOCOL_ERROR_LINGER: Duration = Duration::from_millis(500);

/// Whether the connection closes after the pending replies. Then no command is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Closing {
    No,
    /// At the request of the client, or because it speaks HTTP.
    Close,
    /// After an error. The client may still be sending: its input is read and discarded.
    DiscardInput,
    /// The same after a protocol error, but only for [`PROTOCOL_ERROR_LINGER`].
    ProtocolError,
}

/// The connection of one Redis client. The driver passes events to the `on_` methods, carries out the [`Effects`], and
/// sends [`Connection::output`].
#[derive(Debug)]
pub struct Connection {
    context: Context,
    login: Login,
    input: Input,
    pipeline: Pipeline,
    closing: Closing,
    /// The settings of its keyspace, which has become serial, until the commands that began in the ordinary way have ended.
    serial_settings: Option<Arc<Settings>>,
}

impl Connection {
    /// A new connection whose only user is `default`.
    pub fn new(settings: Arc<Settings>, peer: Peer, now: Now) -> Connection {
        let users = settings.password.iter().fold(Users::default(), |users, password| {
            users.with_password(quorate_auth::SecretHash::of(password), "")
        });
        Connection::with_users(settings, Arc::new(users), peer, now)
    }

    /// A new connection for these users.
    pub fn with_users(settings: Arc<Settings>, users: Arc<Users>, peer: Peer, now: Now) -> Connection {
        let (login, pipeline) = (Login::new(users, settings.keyspace), Pipeline::new(&settings.limits));
        let session = Session::new(now.wall_ms);
        let context = Context {
            settings,
            policy: None,
            has_outdated_slots: false,
            has_database: true,
            scripts: Arc::default(),
            purges: Arc::default(),
            wall_us: || 0,
            labels: &table::LABELS,
            command_totals: Arc::default(),
            slow_commands: Arc::default(),
            counters: Arc::default(),
            peer,
            session,
            follow_up: None,
            journal_key: None,
            last_command: 0,
            eof: false,
            muted: false,
            now,
        };
        Connection {
            context,
            login,
            input: Input::default(),
            pipeline,
            closing: Closing::No,
            serial_settings: None,
        }
    }

    /// Uses the scripts of the node instead of a cache of its own.
    pub fn set_scripts(&mut self, scripts: Arc<ScriptCache>) {
        self.context.scripts = scripts;
    }

    /// Gives `TIME` a wall clock with microseconds.
    pub fn set_clock(&mut self, wall_us: fn() -> u64) {
        self.context.wall_us = wall_us;
    }

    /// Uses what the node knows of purges. Without that, `WATCH` assumes that there are none.
    pub fn set_purges(&mut self, purges: Arc<PurgeHorizon>) {
        self.context.purges = purges;
    }

    /// Uses the statistics and the slow log of the node instead of its own.
    pub fn set_statistics(&mut self, totals: Arc<CommandTotals>, slow: Arc<SlowCommands>) {
        (self.context.command_totals, self.context.slow_commands) = (totals, slow);
    }

    /// Replaces the users after a reload. Closes the connection if its user or its secret was removed.
    pub fn set_users(&mut self, users: Arc<Users>, effects: &mut Effects) {
        if !self.login.renew(users, self.context.settings.keyspace) && self.closing == Closing::No {
            self.close_with_error("NOAUTH the users have changed, log in again", effects);
        }
        self.check_subscriber(effects);
    }

    /// Closes the connection if it has subscriptions, and its user may no longer read.
    #[inline]
    fn check_subscriber(&mut self, effects: &mut Effects) {
        if self.context.session.is_subscribed()
            && self.closing == Closing::No
            && !self.login.rights_in(self.context.settings.about.channels_keyspace()).contains(Rights::READ)
        {
            self.close_with_error("NOPERM the user may no longer read channels", effects);
        }
    }

    /// The name of the selected keyspace.
    pub fn keyspace(&self) -> &str {
        &self.context.settings.about.keyspace
    }

    /// The levels of its reads and of its writes; `None`: that of the keyspace.
    pub fn levels(&self) -> [Option<Level>; 2] {
        let Context { session, settings, .. } = &self.context;
        [session.read.or(settings.read), session.write.or(settings.write)]
    }

    /// A time by which all its writes so far were answered, or `None` if it has not written. `now` must be read from the clock
    /// after their responses have arrived: another shard may have answered one after this shard's tick began.
    pub fn last_write(&mut self, now: Mono) -> Option<Mono> {
        self.pipeline.last_write(now)
    }

    /// Bytes of published messages that it takes now.
    pub fn room_for_messages(&self) -> usize {
        let takes_any = self.context.session.is_subscribed()
            && self.closing == Closing::No
            && self.context.follow_up.is_none();
        if takes_any { self.pipeline.room_for_messages(self.limits()) } else { 0 }
    }

    /// Messages for its subscriptions.
    pub fn on_messages(&mut self, messages: &[Push]) {
        let w = &mut Writer::new(self.pipeline.output(), self.context.session.proto);
        let about = &self.context.settings.about;
        for message in messages.iter().filter(|it| may_receive(it, &self.login, about)) {
            message.write(w);
        }
    }

    /// Replaces the settings after a change of members or keyspaces, or for a `SELECT`.
    pub fn set_settings(&mut self, settings: Arc<Settings>) {
        let old = &self.context.settings;
        if settings.keyspace == old.keyspace && settings.about.is_serial && !old.about.is_serial {
            self.serial_settings = Some(settings);
        } else {
            self.serial_settings = None;
            self.apply_settings(settings);
        }
    }

    /// Switches to [`Connection::serial_settings`] if it can. Returns whether the next command may start.
    ///
    /// The commands of a serial keyspace wait for no earlier one, so they could overtake those of the ordinary one. A transaction
    /// ends in the way in which it began, which the node still accepts.
    #[cold]
    fn become_serial(&mut self) -> bool {
        let Session { transaction, watched, .. } = &self.context.session;
        if transaction.is_some() || watched.is_some() {
            return true;
        }
        if let Some(settings) = self.serial_settings.take_if(|_| self.pipeline.is_empty()) {
            self.apply_settings(settings);
        }
        self.serial_settings.is_none()
    }

    fn apply_settings(&mut self, settings: Arc<Settings>) {
        self.context.has_outdated_slots |= settings.cluster != self.context.settings.cluster;
        if settings.keyspace != self.context.settings.keyspace {
            self.login.select(settings.keyspace);
            self.pipeline.forget_written_keys();
            self.pipeline.timing.end_source();
        }
        self.pipeline.set_limits(&settings.limits);
        self.context.settings = settings;
    }

    /// The policy of the keyspace, which decides whether `DEL` is atomic. Without one, `DEL` reads and then deletes.
    pub fn set_policy(&mut self, policy: Option<KeyspacePolicy>) {
        self.context.policy = policy;
    }

    /// While the node is overloaded, limits the commands in progress to `share`, which is at least 1. Further commands are
    /// neither parsed nor read. In a serial keyspace, `serial_share` takes its place if it is given.
    #[inline]
    pub fn set_share(&mut self, share: Option<usize>, serial_share: Option<usize>) {
        self.pipeline.set_share(serial_share.filter(|_| self.context.settings.about.is_serial).or(share));
    }

    /// Input from the client.
    pub fn on_bytes(&mut self, now: Now, bytes: Bytes, effects: &mut Effects) {
        self.context.now = now;
        if self.closing == Closing::No {
            self.input.push(bytes);
            self.execute(effects);
        }
    }

    /// The client has closed its sending side. Complete commands are still executed and answered.
    pub fn on_eof(&mut self, now: Now, effects: &mut Effects) {
        self.context.now = now;
        self.context.eof = true;
        self.execute(effects);
    }

    /// A response of the node.
    pub fn on_response(&mut self, now: Now, response: Response, effects: &mut Effects) {
        self.context.now = now;
        self.pipeline.on_response(response, &self.context, effects);
        self.execute(effects);
    }

    /// A reply of the driver.
    pub fn on_driver_reply(&mut self, now: Now, id: u64, reply: &DriverReply, effects: &mut Effects) {
        self.context.now = now;
        let reply = &*readable_part(reply, &self.login, &self.context.settings.about);
        self.pipeline.on_driver_reply(id, reply, &self.context, effects);
        match reply {
            DriverReply::Selected => (self.context.has_database, effects.client_info_changed) = (true, true),
            // A client that ignores the error then connects again, and repeats its `SELECT`.
            DriverReply::NotCreated(_) => {
                (self.input, self.closing) = (Input::default(), Closing::DiscardInput);
            }
            DriverReply::Subscriptions(Some(confirmation)) => {
                (self.context.session.subscriptions, effects.client_info_changed) =
                    (confirmation.counts, true);
                self.check_subscriber(effects);
            }
            _ => {}
        }
        self.execute(effects);
    }

    /// Checks `command_timeout`, continues a `WAIT`, and repeats invalidations.
    pub fn on_tick(&mut self, now: Now, effects: &mut Effects) {
        self.context.now = now;
        self.pipeline.repeat_invalidations(&self.context);
        if self.awaits_replicas() {
            self.pipeline.advance(&self.context, effects);
            self.execute(effects);
        }
        if self.is_paused() {
            return self.input.restart_timeout(now.mono);
        }
        let timeout = self.limits().command_timeout;
        if self.input.incomplete_since().is_some_and(|since| now.mono.since(since) >= timeout) {
            effects.counts.limits.push(Limit::RespCommandTimeout);
            let ms = timeout.as_millis();
            let text = format!("ERR incomplete command after {ms} ms (resp.command_timeout)");
            self.close_with_error(&text, effects);
        }
    }

    /// Closes the connection: the incomplete command exceeds `commands_bytes_max`.
    pub fn refuse_incomplete_command(&mut self, now: Now, effects: &mut Effects) {
        self.context.now = now;
        let max = self.limits().commands_bytes_max;
        let text = format!(
            "TRYAGAIN incomplete commands of all clients exceed {max} bytes (resp.commands_bytes_max)"
        );
        self.close_with_error(&text, effects);
    }

    /// Closes the connection if the client reads no replies and its input no longer fits. Returns whether that is so.
    pub fn refuse_pipeline(&mut self, now: Now, effects: &mut Effects) -> bool {
        self.context.now = now;
        if self.closing != Closing::No || !self.reads_no_replies() {
            return false;
        }
        let Limits { pipeline_bytes_max, commands_bytes_max, .. } = self.context.settings.limits;
        let text = format!(
            "ERR the client reads no replies and its pipeline is too long (resp.pipeline_bytes_max={pipeline_bytes_max}, \
             resp.commands_bytes_max={commands_bytes_max}); read replies while sending, or send shorter pipelines"
        );
        self.close_with_error(&text, effects);
        true
    }

    /// Drops the input and closes the connection with an error after the pending replies.
    fn close_with_error(&mut self, why: &str, effects: &mut Effects) {
        self.input = Input::default();
        self.context.muted = false;
        // The error would take the place of the reply to a program that may have been committed.
        if self.context.follow_up.take().is_none() {
            self.error(&format!("{why}; the commands were not executed, the connection is closed"), effects);
        }
        self.closing = Closing::DiscardInput;
    }

    /// Some output was sent.
    pub fn on_sent(&mut self, now: Now, effects: &mut Effects) {
        self.context.now = now;
        self.input.restart_timeout(now.mono);
        self.pipeline.discount_slow_reader(&self.context);
        self.pipeline.advance(&self.context, effects);
        self.execute(effects);
    }

    /// Replies to send; the driver removes what it has sent.
    pub fn output(&mut self) -> &mut BytesMut {
        self.pipeline.output()
    }

    /// Whether to read from the socket. If not, TCP slows the client down.
    pub fn wants_bytes(&self) -> bool {
        self.discards_input()
            || self.closing == Closing::No
                && !self.context.eof
                && (!self.is_paused() || self.can_buffer_input())
    }

    /// Whether received commands wait for responses, or for the client to read replies.
    pub fn is_paused(&self) -> bool {
        self.input.has_unparsed() || !self.pipeline.can_buffer_replies(self.limits())
    }

    /// Whether more input can be buffered. Many clients read no reply before they have sent all, with a timeout.
    fn can_buffer_input(&self) -> bool {
        let max = self.limits().pipeline_bytes_max;
        let ahead_max = if self.pipeline.has_share() { 1 } else { PIPELINE_AHEAD_BYTES_MAX };
        let max = if self.reads_no_replies() { max } else { max.min(ahead_max) };
        self.login.is_authenticated() && self.input.kept_bytes() < max
    }

    /// Whether so many replies are unsent that no further command starts.
    pub fn reads_no_replies(&self) -> bool {
        self.pipeline.output_bytes() >= self.limits().output_pause_bytes
    }

    /// Whether the client reads no replies and has sent as much as is buffered then.
    pub fn is_full(&self) -> bool {
        self.reads_no_replies() && !self.can_buffer_input()
    }

    /// Whether the connection closes after an error while the client may still be sending. Its input must be read before the
    /// socket is closed: else the client gets a reset instead of the last reply.
    pub fn discards_input(&self) -> bool {
        matches!(self.closing, Closing::DiscardInput | Closing::ProtocolError)
            && !self.context.eof
            && self.login.is_authenticated()
    }

    /// How long its input is discarded at most after the last reply.
    pub fn discard_timeout(&self) -> Duration {
        if self.closing == Closing::ProtocolError {
            PROTOCOL_ERROR_LINGER
        } else {
            self.limits().command_timeout
        }
    }

    /// Buffered bytes of an incomplete command.
    pub fn incomplete_command_bytes(&self) -> usize {
        self.input.incomplete_bytes()
    }

    /// Buffered bytes of commands that were not started.
    pub fn kept_bytes(&self) -> usize {
        let Session { transaction, tracking, .. } = &self.context.session;
        let tracked_bytes = || tracking.as_ref().map_or(0, |tracking| tracking.bytes());
        self.input.kept_bytes() + transaction.as_ref().map_or(0, |open| open.bytes() + tracked_bytes())
    }

    /// The bytes of its buffered commands and unsent replies.
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        let follow_up_bytes = self.context.follow_up.as_ref().map_or(0, |follow_up| follow_up.bytes);
        self.kept_bytes() + self.input.taken_bytes() + self.pipeline.memory_bytes() + follow_up_bytes
    }

    /// The part of that in replies which are not in the output yet.
    #[inline]
    pub fn building_bytes(&self) -> usize {
        self.pipeline.building_bytes()
    }

    /// Whether the oldest command is a paused `WAIT`, which needs [`Connection::on_tick`].
    #[inline]
    pub fn awaits_replicas(&self) -> bool {
        self.pipeline.awaits_replicas()
    }

    /// Whether it needs [`Connection::on_tick`] every few milliseconds.
    #[inline]
    pub fn needs_ticks(&self) -> bool {
        self.awaits_replicas() || self.pipeline.repeats_invalidations()
    }

    /// Whether a command may be waiting for an element. If the client leaves, the driver must tell the node.
    pub fn is_blocked(&self) -> bool {
        self.pipeline.is_blocked()
    }

    /// The limits of the connection.
    pub fn limits(&self) -> &Limits {
        &self.context.settings.limits
    }

    /// Whether to close the connection once the output is sent.
    pub fn is_over(&self) -> bool {
        self.closing != Closing::No && self.pipeline.is_empty()
    }

    /// Whether there is no output to send, and the connection stays open.
    pub fn is_idle_or_waiting(&self) -> bool {
        self.pipeline.output_bytes() == 0 && !self.is_over()
    }

    /// It counts its commands and errors here, and the driver adds the bytes.
    pub fn counters(&self) -> &Arc<ClientCounters> {
        &self.context.counters
    }

    /// The connection, for `CLIENT LIST`.
    pub fn client_info(&self) -> ClientInfo {
        self.context.client_info(self.login.user_name())
    }

    /// Executes received commands, as far as flow control allows. Every event that causes requests ends here.
    #[expect(clippy::inline_always, reason = "after most responses there is nothing to execute")]
    #[inline(always)]
    fn execute(&mut self, effects: &mut Effects) {
        if !self.input.is_empty() || self.context.eof || self.context.follow_up.is_some() {
            self.start_commands(effects);
            self.note_activity();
            self.pipeline.join_unsent(&self.context, effects);
            self.pipeline.release_arguments();
        }
        self.pipeline.add_causal_contexts(&self.context, effects);
        if !effects.broadcasts.is_empty() {
            drop_forbidden_messages(&self.login, &self.context.settings.about, effects);
        }
    }

    /// Once for all commands that have arrived together.
    #[inline]
    fn note_activity(&self) {
        let Context { session, now, last_command, counters, .. } = &self.context;
        let flags = [session.transaction.is_some(), self.is_blocked(), session.tracking.is_some()];
        counters.set_activity(Activity { wall_ms: now.wall_ms, command: *last_command, flags }.word());
    }

    #[inline(never)]
    fn start_commands(&mut self, effects: &mut Effects) {
        while self.closing == Closing::No && self.pipeline.can_start_command(self.limits()) {
            if self.context.follow_up.is_some() {
                if self.continue_follow_up(effects) {
                    self.invalidate_tracked_keys(effects);
                    continue;
                }
                return;
            }
            if self.serial_settings.is_some() && !self.become_serial() {
                return;
            }
            let restricted;
            let (limits, auth) = if self.login.is_authenticated() {
                (&self.context.settings.limits, AuthState::Authenticated)
            } else {
                restricted = self.limits().unauthenticated();
                (&restricted, AuthState::Unauthenticated)
            };
            match self.input.next(limits, auth) {
                Ok(None) => {
                    if self.context.eof {
                        self.closing = Closing::Close;
                    }
                    self.input.start_timeout(self.context.now.mono);
                    return;
                }
                Ok(Some(Parsed::Array { base })) => {
                    let (frame, spans) = self.input.lend();
                    let args = Args::new(&frame, base, &spans);
                    self.pipeline.begin_array(&frame, base, &args, &self.context);
                    self.command(&args, Value::Present, effects);
                    self.input.take_back(frame, spans);
                }
                Ok(Some(Parsed::TooLarge(skipped))) => self.refuse_large_argument(&skipped, effects),
                Ok(Some(Parsed::Line(line))) => {
                    let args = Args::new(&line.frame, 0, &line.spans);
                    self.pipeline.begin_source(None, &args, &self.context);
                    self.command(&args, Value::Present, effects);
                }
                Err(error) => {
                    if error == crate::ProtocolError::Http {
                        effects.counts.cross_protocol += 1;
                        effects.cross_protocol = true;
                    } else {
                        effects.counts.garbled += 1;
                    }
                    self.context.muted = false;
                    self.fail(effects, |w| error.write(w));
                    self.closing = Closing::ProtocolError;
                }
            }
        }
    }

    fn command(&mut self, args: &Args<'_>, value: Value, effects: &mut Effects) {
        effects.counts.commands += 1;
        self.context.begin_command();
        self.dispatch(args, value, effects);
        self.invalidate_tracked_keys(effects);
    }

    /// Follows the reply to the last command with its invalidations, unless a part of its result is still to be started.
    #[inline]
    fn invalidate_tracked_keys(&mut self, effects: &mut Effects) {
        let Context { session, follow_up, .. } = &mut self.context;
        if let Some(tracking) = &mut session.tracking
            && session.transaction.is_none()
            && follow_up.is_none()
        {
            let pushes = tracking.finish();
            if !pushes.is_empty() && session.proto == Proto::Resp3 {
                self.pipeline.invalidate(pushes, effects);
            }
        }
    }

    #[inline]
    fn call<'a>(&'a mut self, value: Value, effects: &'a mut Effects) -> Call<'a> {
        let Connection { context, login, pipeline, .. } = self;
        Call { context, login, pipeline, effects, commands: &table::COMMANDS, value, closes: false }
    }

    #[inline]
    fn dispatch(&mut self, args: &Args<'_>, value: Value, effects: &mut Effects) {
        let mut call = self.call(value, effects);
        match handlers::dispatch(&mut call, args) {
            Ok(()) if call.closes => self.closing = Closing::Close,
            Ok(()) => {}
            Err(error) => {
                self.pipeline.count_refused(error.code, &mut effects.commands);
                self.error(&error.to_string(), effects);
            }
        }
        self.pipeline.count_if_answered(&self.context, &mut effects.commands);
        // With RESP3, a subscriber can log in as another user.
        self.check_subscriber(effects);
    }

    #[cold]
    fn refuse_large_argument(&mut self, skipped: &Skipped, effects: &mut Effects) {
        if self.context.settings.about.cache_bytes_max.is_some()
            && let Some((command, position)) = skipped.without_large_argument()
            && let Some(row) = table::command(command.args().at(0))
            && oversized::value_position(row, &command.args()) == Some(position)
        {
            self.pipeline.begin_source(None, &command.args(), &self.context);
            return self.command(&command.args(), Value::Skipped, effects);
        }
        effects.counts.commands += 1;
        effects.counts.limits.push(Limit::ArgumentBytes);
        self.context.begin_command();
        self.error(&argument_too_large(self.limits().value_bytes_max).to_string(), effects);
        self.invalidate_tracked_keys(effects);
    }

    /// Replies with an error, which aborts an open transaction.
    fn error(&mut self, text: &str, effects: &mut Effects) {
        self.fail(effects, |w| w.error(text));
    }

    fn fail(&mut self, effects: &mut Effects, reply: impl FnOnce(&mut crate::Writer<'_>)) {
        if let Some(open) = &mut self.context.session.transaction {
            open.abort(None);
        }
        effects.counts.errors += 1;
        self.context.counters.add(Traffic::Errors, 1);
        self.pipeline.reply(&self.context, reply);
    }
}

/// The line of `client` in `CLIENT LIST`, at `wall_ms`.
pub fn client_line(client: &ClientInfo, wall_ms: u64) -> String {
    client.line(wall_ms, &table::LABELS)
}

#[cfg(test)]
mod tests;
