//! A client connection as a state machine: bytes and responses in, requests and replies out.
//!
//! ```text
//!  bytes ─► input ─► command ─┬─ immediate reply ─────────────────────────────────────────┐
//!                             └─ requests, in order for each key ─► node ─► responses ─► pending ─► output
//! ```
//!
//! Invariants:
//! - there is one reply for each command, in order (except with `CLIENT REPLY`);
//! - a command waits only for earlier commands on the same key that it depends on;
//! - no command is started while `pipeline_max` are unanswered, `output_pause_bytes` of replies are buffered, or the read window
//!   is full (`flow_control`);
//! - input that arrives meanwhile is buffered: up to `pipeline_bytes_max` if the client reads no replies, else up to
//!   [`PIPELINE_AHEAD_BYTES_MAX`], as many clients send a whole pipeline before they read;
//! - after `QUIT` or a protocol error nothing is executed, and the connection closes after the last reply. After the end of the
//!   input, all complete commands are executed first.

mod access;
mod acl;
mod atomic;
mod client;
mod cluster;
mod dispatch;
mod flush;
mod introspection;
mod keys;
mod kv;
mod multi_key;
mod replies;
mod ring;
mod wait;

#[cfg(test)]
pub(crate) use client::NAME_BYTES_MAX;
#[cfg(test)]
pub(crate) use ring::SCAN_COUNT_MAX;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_auth::Users;
use quorate_types::{KeyspacePolicy, Now, Token};
use quorate_wire::{Request, RequestBody, Response};

use crate::effects::{DriverReply, DriverRequest, Effects};
use crate::encode::Writer;
use crate::flow_control::FlowControl;
use crate::input::{Input, Parsed};
use crate::key_request::{KeyRequest, Operation, RequestOptions};
use crate::limits::{AuthState, Limits};
use crate::order::KeyOrder;
use crate::parse::Args;
use crate::pending::{Flush, Pending, PendingCommand, ReplyFormat, Work, command_and_request, number};
use crate::seen::SeenKeys;
use crate::session::{LastResults, ReplyMode, Session};
use crate::settings::{ClientInfo, Peer, Settings};

/// Bytes of commands that are buffered for a client that reads its replies.
const PIPELINE_AHEAD_BYTES_MAX: usize = 64 << 20;

/// Whether the connection closes after the pending replies. Then no command is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Closing {
    No,
    /// At the request of the client, or because it speaks HTTP.
    Close,
    /// After an error. The client may still be sending: its input is read and discarded.
    DiscardInput,
}

/// See the module.
#[derive(Debug)]
pub struct Connection {
    settings: Arc<Settings>,
    policy: Option<KeyspacePolicy>,
    users: Arc<Users>,
    /// Whether the nodes have changed since the client connected or last asked for them here.
    has_outdated_slots: bool,
    peer: Peer,
    session: Session,
    last: LastResults,
    input: Input,
    pending: Pending,
    order: KeyOrder,
    flow: FlowControl,
    output: BytesMut,
    closing: Closing,
    /// Whether the client has closed its sending side.
    eof: bool,
    /// Whether the current command gets no reply.
    muted: bool,
    now: Now,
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
        let flow = FlowControl::new(&settings.limits);
        let mut connection = Connection {
            settings,
            policy: None,
            users,
            has_outdated_slots: false,
            peer,
            session: Session::new(now.wall_ms),
            last: LastResults::default(),
            input: Input::default(),
            pending: Pending::default(),
            order: KeyOrder::default(),
            flow,
            output: BytesMut::new(),
            closing: Closing::No,
            eof: false,
            muted: false,
            now,
        };
        connection.log_out();
        connection
    }

    /// Input from the client.
    pub fn on_bytes(&mut self, now: Now, bytes: Bytes, effects: &mut Effects) {
        self.now = now;
        if self.closing == Closing::No {
            self.input.push(bytes);
            self.execute(effects);
        }
    }

    /// The client has closed its sending side. Complete commands are still executed and answered.
    pub fn on_eof(&mut self, now: Now, effects: &mut Effects) {
        self.now = now;
        self.eof = true;
        self.execute(effects);
    }

    /// A response of the node.
    pub fn on_response(&mut self, now: Now, response: Response, effects: &mut Effects) {
        self.now = now;
        let Response { number: id, body, receipt } = response;
        let (position, request) = command_and_request(id);
        let is_superseded = self.last.keep_receipt(receipt);
        let Some(entry) = self.pending.at(position) else { return };
        match &mut entry.work {
            Work::One(one) => {
                one.is_superseded = is_superseded;
                self.last.seen.record(one, &body, &mut effects.counts);
                if let Some(body) = one.on_response(body) {
                    self.submit(id, body, effects);
                } else {
                    self.flow.finish(one, &self.settings.limits);
                    self.last.writes.record(one, self.settings.about.replicas);
                    self.order.release(one.token, one.order_mode(), &mut effects.asks);
                }
            }
            Work::MultiKey(_) => self.on_multi_key_response(position, request, body, effects),
            Work::Scan(scan) => {
                if scan.on_page(now.mono, request, body) {
                    let pages = scan.next_pages();
                    if pages.is_empty() {
                        self.flow.buffer(scan.found_bytes());
                        self.flow.remove_barrier();
                    }
                    self.request_pages(position, pages, effects);
                }
            }
            Work::Status { .. } => self.on_status(position, body, effects),
            Work::Flush(flush) => {
                *flush = Flush::Answered(Box::new(body));
                self.flow.remove_barrier();
            }
            _ => return,
        }
        if self.flow.has_barrier() {
            self.continue_multi_key(effects);
        }
        self.advance(effects);
        self.execute(effects);
    }

    /// A reply of the driver.
    pub fn on_driver_reply(&mut self, now: Now, id: u64, reply: &DriverReply, effects: &mut Effects) {
        self.now = now;
        let wall_ms = now.wall_ms;
        if let (DriverReply::Down(down), Some(map)) = (reply, &self.settings.cluster) {
            let taken_over = map.taken_over(down);
            if self.continue_ring_command(id, taken_over, effects) {
                return;
            }
        }
        let Some(PendingCommand { proto, work: Work::Driver(format, answer), .. }) =
            self.pending.at(command_and_request(id).0)
        else {
            return;
        };
        let mut encoded = BytesMut::new();
        let mut w = Writer::new(&mut encoded, *proto);
        match (reply, format) {
            (DriverReply::LoginFailed, _) => {
                effects.counts.errors += 1;
                w.error(access::WRONG_PASSWORD);
            }
            (DriverReply::Killed(0), ReplyFormat::OneClient) => {
                effects.counts.errors += 1;
                w.error("ERR No such client");
            }
            (DriverReply::Killed(_), ReplyFormat::OneClient) => w.status("OK"),
            (DriverReply::Clients(clients), _) => {
                w.verbatim(&clients.iter().map(|client| client.line(wall_ms)).collect::<String>());
            }
            (DriverReply::Killed(count), _) => w.count(*count),
            (DriverReply::Down(down), ReplyFormat::Cluster(view)) => {
                if let Some(map) = &self.settings.cluster {
                    map.reply(*view, down, &mut w);
                }
            }
            (DriverReply::Down(_), _) => w.null(),
        }
        self.flow.buffer(encoded.len());
        self.flow.remove_barrier();
        *answer = Some(encoded.freeze());
        self.advance(effects);
        self.execute(effects);
    }

    /// Checks `command_timeout`, and continues a `WAIT`.
    pub fn on_tick(&mut self, now: Now, effects: &mut Effects) {
        self.now = now;
        if self.awaits_replicas() {
            self.advance(effects);
            self.execute(effects);
        }
        if self.is_paused() {
            return self.input.restart_timeout(now.mono);
        }
        let timeout = self.settings.limits.command_timeout;
        if self.input.incomplete_since().is_some_and(|since| now.mono.since(since) >= timeout) {
            effects.counts.overdue += 1;
            let ms = timeout.as_millis();
            let text = format!("ERR incomplete command after {ms} ms (resp.command_timeout)");
            self.close_with_error(&text, effects);
        }
    }

    /// Closes the connection: the incomplete command exceeds `commands_bytes_max`.
    pub fn refuse_incomplete_command(&mut self, now: Now, effects: &mut Effects) {
        self.now = now;
        let max = self.settings.limits.commands_bytes_max;
        let text = format!(
            "TRYAGAIN incomplete commands of all clients exceed {max} bytes (resp.commands_bytes_max)"
        );
        self.close_with_error(&text, effects);
    }

    /// Closes the connection if the client reads no replies and its input no longer fits. Returns whether that is so.
    pub fn refuse_pipeline(&mut self, now: Now, effects: &mut Effects) -> bool {
        self.now = now;
        if self.closing != Closing::No || !self.reads_no_replies() {
            return false;
        }
        let Limits { pipeline_bytes_max, commands_bytes_max, .. } = self.settings.limits;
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
        self.muted = false;
        self.error(&format!("{why}; the commands were not executed, the connection is closed"), effects);
        self.closing = Closing::DiscardInput;
    }

    /// Some output was sent.
    pub fn on_sent(&mut self, now: Now, effects: &mut Effects) {
        self.now = now;
        self.input.restart_timeout(now.mono);
        self.advance(effects);
        self.execute(effects);
    }

    /// Replies to send; the driver removes what it has sent.
    pub fn output(&mut self) -> &mut BytesMut {
        &mut self.output
    }

    /// Whether to read from the socket. If not, TCP slows the client down.
    pub fn wants_bytes(&self) -> bool {
        self.discards_input()
            || self.closing == Closing::No && !self.eof && (!self.is_paused() || self.can_buffer_input())
    }

    /// Whether received commands wait for responses, or for the client to read replies.
    pub fn is_paused(&self) -> bool {
        self.input.has_unparsed() || !self.can_buffer_replies()
    }

    /// Whether more input can be buffered. Many clients read no reply before they have sent all, with a timeout.
    fn can_buffer_input(&self) -> bool {
        let max = self.settings.limits.pipeline_bytes_max;
        let max = if self.reads_no_replies() { max } else { max.min(PIPELINE_AHEAD_BYTES_MAX) };
        self.session.auth() == AuthState::Authenticated && self.input.kept_bytes() < max
    }

    fn reads_no_replies(&self) -> bool {
        self.output.len() >= self.settings.limits.output_pause_bytes
    }

    /// Whether the client reads no replies and has sent as much as is buffered then.
    pub fn is_full(&self) -> bool {
        self.reads_no_replies() && !self.can_buffer_input()
    }

    /// Whether the connection closes after an error while the client may still be sending. Its input must be read before the
    /// socket is closed: else the client gets a reset instead of the last reply.
    pub fn discards_input(&self) -> bool {
        self.closing == Closing::DiscardInput && !self.eof && self.session.auth() == AuthState::Authenticated
    }

    /// Buffered bytes of an incomplete command.
    pub fn incomplete_command_bytes(&self) -> usize {
        self.input.incomplete_bytes()
    }

    /// Buffered bytes of commands that were not started.
    pub fn kept_bytes(&self) -> usize {
        self.input.kept_bytes() + self.session.transaction.as_ref().map_or(0, |open| open.bytes())
    }

    /// The limits of the connection.
    pub fn limits(&self) -> &Limits {
        &self.settings.limits
    }

    /// Whether to close the connection once the output is sent.
    pub fn is_over(&self) -> bool {
        self.closing != Closing::No && self.pending.is_empty()
    }

    /// Whether there is no output to send, and the connection stays open.
    pub fn is_idle_or_waiting(&self) -> bool {
        self.output.is_empty() && !self.is_over()
    }

    /// The connection, for `CLIENT LIST`.
    pub fn client_info(&self) -> ClientInfo {
        ClientInfo {
            peer: self.peer.clone(),
            name: self.session.name.clone(),
            user: self.session.user.as_ref().map_or_else(String::new, |user| user.name().to_owned()),
            lib_name: self.session.lib_name.clone(),
            lib_version: self.session.lib_version.clone(),
            protocol: self.session.proto as u8 + 2,
            since_ms: self.session.since_ms,
        }
    }

    fn can_start_command(&self) -> bool {
        self.flow.admits_command() && self.can_buffer_replies()
    }

    fn can_buffer_replies(&self) -> bool {
        let limits = &self.settings.limits;
        self.pending.len() < limits.pipeline_max
            && self.output.len() + self.flow.buffered() < limits.output_pause_bytes
    }

    /// Executes received commands, as far as flow control allows. Every event that causes requests ends here.
    fn execute(&mut self, effects: &mut Effects) {
        self.start_commands(effects);
        if !self.last.seen.is_empty() {
            self.last.seen.add_contexts(&mut effects.asks, self.settings.hash_seed);
            if !self.session.is_causal && self.pending.is_empty() {
                self.last.seen = SeenKeys::default();
            }
        }
    }

    fn start_commands(&mut self, effects: &mut Effects) {
        while self.closing == Closing::No && self.can_start_command() {
            let limits = self.settings.limits;
            let limits = match self.session.auth() {
                AuthState::Authenticated => limits,
                AuthState::Unauthenticated => limits.unauthenticated(),
            };
            match self.input.next(&limits, self.session.auth()) {
                Ok(None) => {
                    if self.eof {
                        self.closing = Closing::Close;
                    }
                    self.input.start_timeout(self.now.mono);
                    return;
                }
                Ok(Some(Parsed::Array { base })) => {
                    let (frame, spans) = self.input.lend();
                    self.command(&Args::new(&frame, base, &spans), effects);
                    self.input.take_back(frame, spans);
                }
                Ok(Some(Parsed::Line(line))) => {
                    self.command(&Args::new(&line.frame, 0, &line.spans), effects);
                }
                Err(error) => {
                    effects.counts.garbled += 1;
                    self.muted = false;
                    self.error(&format!("ERR Protocol error: {error}"), effects);
                    self.closing = Closing::DiscardInput;
                }
            }
        }
    }

    fn command(&mut self, args: &Args<'_>, effects: &mut Effects) {
        effects.counts.commands += 1;
        self.muted = match self.session.reply {
            ReplyMode::On => false,
            ReplyMode::Off => true,
            ReplyMode::SkipNext => {
                self.session.reply = ReplyMode::On;
                true
            }
        };
        self.dispatch(args, effects);
    }

    /// Replies to the current command.
    fn reply(&mut self, write: impl FnOnce(&mut Writer<'_>)) {
        if self.pending.is_empty() {
            if !self.muted {
                write(&mut Writer::new(&mut self.output, self.session.proto));
            }
            return;
        }
        let mut reply = BytesMut::new();
        write(&mut Writer::new(&mut reply, self.session.proto));
        self.push(Work::Ready(reply.freeze()));
    }

    fn ok(&mut self) {
        self.reply(|w| w.status("OK"));
    }

    /// Replies with an error, which aborts an open transaction.
    fn error(&mut self, text: &str, effects: &mut Effects) {
        if let Some(open) = &mut self.session.transaction {
            open.abort(None);
        }
        effects.counts.errors += 1;
        self.reply(|w| w.error(text));
    }

    /// Adds the current command to the pending ones.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a call copies the work once more")]
    fn push(&mut self, work: Work) {
        match &work {
            Work::Ready(reply) => self.flow.buffer(reply.len()),
            Work::MultiKey(_)
            | Work::Scan(_)
            | Work::Deferred(_)
            | Work::Status { .. }
            | Work::Driver(..)
            | Work::Wait(_)
            | Work::Flush(_) => {
                self.flow.add_barrier();
            }
            Work::One(request) => self.flow.start(request),
            Work::Receipt | Work::Count(_) => {}
        }
        self.pending.push(PendingCommand { proto: self.session.proto, muted: self.muted, work });
    }

    fn request_options(&self) -> RequestOptions {
        RequestOptions {
            keyspace: self.settings.keyspace,
            read: self.session.read.or(self.settings.read),
            write: self.session.write.or(self.settings.write),
            version: None,
            is_in_session: self.session.is_causal,
        }
    }

    fn token(&self, key: &[u8]) -> u64 {
        Token::of(key, self.settings.hash_seed).0
    }

    /// Starts a command of one request.
    fn begin(
        &mut self,
        operation: Operation,
        key: Bytes,
        options: RequestOptions,
        body: impl FnOnce(Bytes) -> RequestBody,
        effects: &mut Effects,
    ) {
        let position = self.pending.next_position();
        let is_needed =
            operation.may_need_second_request() || !operation.reads() && self.settings.about.replicas > 1;
        let kept = if is_needed { key.clone() } else { Bytes::new() };
        let token = self.token(&key);
        let body = body(key);
        let request = KeyRequest::new(operation, token, kept, &body, options);
        let mode = request.order_mode();
        self.push(Work::One(request));
        let want_receipt = self.session.receipts;
        let first = Request { number: number(position, 0), want_receipt, time_left_ms: 0, body };
        effects.asks.extend(self.order.admit(token, mode, first));
    }

    fn request_pages(&mut self, position: u64, pages: Vec<RequestBody>, effects: &mut Effects) {
        for (at, body) in pages.into_iter().enumerate() {
            self.submit(number(position, at), body, effects);
        }
    }

    fn submit(&mut self, number: u64, body: RequestBody, effects: &mut Effects) {
        effects.asks.push(Request { number, want_receipt: self.session.receipts, time_left_ms: 0, body });
    }

    fn request_from_driver(&mut self, request: DriverRequest, format: ReplyFormat, effects: &mut Effects) {
        effects.driver_requests.push((number(self.pending.next_position(), 0), request));
        self.push(Work::Driver(format, None));
    }
}

#[cfg(test)]
mod tests;
