//! The connection of one Sentinel client as a state machine.
//!
//! Invariants:
//! - no command reaches a key, and no client can publish;
//! - a step executes at most one command, so a driver that sends the output after each step buffers one reply;
//! - a command and the subscriptions are each limited by `sentinel_input_max`.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_auth::{DEFAULT_USER, Principal, Users};
use quorate_commands::{Args, Code, Error, SYNTAX_ERROR, err, glob, wrong_arity};
use quorate_wire::ChannelKind::{self, Pattern, Plain};

use super::view::SentinelView;
use crate::encode::{Proto, Writer};
use crate::input::{Input, Parsed};
use crate::limits::{AuthState, Limits};
use crate::login::{NO_AUTH, WRONG_PASSWORD};
use crate::parse::ProtocolError;
use crate::push::Push;
use crate::settings::REDIS_VERSION;

/// `sentinel_input_max`: the arguments of a command or the subscriptions of a client, and their bytes.
const INPUT_WORDS_MAX: u32 = 128;
const INPUT_BYTES_MAX: u32 = 8 << 10;

/// Who may ask.
#[derive(Clone, Debug)]
pub enum SentinelAccess {
    /// Everyone. Logins are accepted unchecked, so that the port does not reveal whether a secret is right.
    Open,
    /// Every user who may log in at a Redis listener. No permission is needed.
    Users(Arc<Users>),
}

/// What a step has done. The driver then sends the output.
#[derive(Debug)]
pub enum SentinelStep {
    /// No command is complete.
    NeedsInput,
    /// A command was answered.
    Answered,
    /// The client has logged in.
    LoggedIn(Principal),
    /// A login has failed, for this user if it is known. The driver may delay the reply.
    LoginFailed(Option<String>),
    /// The connection ends at the client's request.
    Quit,
    /// The connection ends after invalid input.
    Garbled,
    /// The connection ends at `sentinel_input_max`.
    TooLarge,
}

/// One client of the Sentinel port.
#[derive(Debug)]
pub struct SentinelConnection {
    id: u64,
    view: Arc<SentinelView>,
    access: SentinelAccess,
    user: Option<Principal>,
    proto: Proto,
    subscriptions: Vec<(ChannelKind, Bytes)>,
    input: Input,
    output: BytesMut,
}

impl SentinelConnection {
    /// A new connection with this number.
    pub fn new(id: u64, view: Arc<SentinelView>, access: SentinelAccess) -> SentinelConnection {
        let (user, proto, subscriptions, input, output) = Default::default();
        SentinelConnection { id, view, access, user, proto, subscriptions, input, output }
    }

    /// Input from the client.
    pub fn on_bytes(&mut self, bytes: Bytes) {
        self.input.push(bytes);
    }

    /// Replies and events to send; the driver removes what it has sent.
    pub fn output(&mut self) -> &mut BytesMut {
        &mut self.output
    }

    /// Follows a reload. Returns false if the client has lost its access, and must be closed.
    pub fn set_access(&mut self, access: SentinelAccess) -> bool {
        let was_admitted = self.is_admitted();
        if let SentinelAccess::Users(users) = &access {
            self.user = self.user.as_ref().and_then(|user| users.renew(user));
        }
        self.access = access;
        !was_admitted || self.is_admitted()
    }

    /// Replaces the answers, and announces a new primary to the subscriptions.
    pub fn set_view(&mut self, view: Arc<SentinelView>) {
        let old = std::mem::replace(&mut self.view, view);
        if old.primary == self.view.primary {
            return;
        }
        for (channel, message) in self.view.events(&old.primary) {
            for (kind, name) in &self.subscriptions {
                let pattern = (*kind == Pattern).then(|| name.clone());
                if pattern
                    .as_ref()
                    .map_or(name == channel, |pattern| glob::matches(pattern, channel.as_bytes()))
                {
                    let (channel, message) = (channel.into(), message.clone().into());
                    Push::Message { kind: *kind, pattern, channel, message }
                        .write(&mut Writer::new(&mut self.output, self.proto));
                }
            }
        }
    }

    /// Executes the next command, if it is complete.
    pub fn step(&mut self) -> SentinelStep {
        let limits = Limits {
            arguments_max: INPUT_WORDS_MAX,
            argument_bytes_max: INPUT_BYTES_MAX,
            command_bytes_max: INPUT_BYTES_MAX,
            inline_bytes_max: INPUT_BYTES_MAX,
            ..Limits::default()
        };
        let result = match self.input.next(&limits, AuthState::Unauthenticated) {
            Ok(None) => Ok(SentinelStep::NeedsInput),
            Ok(Some(Parsed::Array { base })) => {
                let (frame, spans) = self.input.lend();
                let result = self.command(&Args::new(&frame, base, &spans));
                self.input.take_back(frame, spans);
                result
            }
            Ok(Some(Parsed::Line(line))) => self.command(&Args::new(&line.frame, 0, &line.spans)),
            Ok(Some(Parsed::TooLarge(_)))
            | Err(
                ProtocolError::UnauthenticatedArgumentCount { .. }
                | ProtocolError::UnauthenticatedArgumentBytes { .. }
                | ProtocolError::CommandBytes { .. }
                | ProtocolError::LineTooLong { .. },
            ) => Ok(self.too_large()),
            Err(error) => {
                error.write(&mut self.writer());
                Ok(SentinelStep::Garbled)
            }
        };
        result.unwrap_or_else(|error| {
            self.writer().error(&error.to_string());
            SentinelStep::Answered
        })
    }

    fn command(&mut self, args: &Args<'_>) -> Result<SentinelStep, Error> {
        let name = args.text(0).to_lowercase();
        let is_listening = self.proto == Proto::Resp2 && !self.subscriptions.is_empty();
        let is_admitted = self.is_admitted();
        let w = &mut Writer::new(&mut self.output, self.proto);
        match (&*name, args.len()) {
            ("quit", _) => {
                w.status("OK");
                return Ok(SentinelStep::Quit);
            }
            ("hello", _) if !is_listening => return self.hello(args),
            ("auth", 2) if !is_listening => return Ok(self.auth(DEFAULT_USER.as_bytes(), args.at(1))),
            ("auth", 3) if !is_listening => return Ok(self.auth(args.at(1), args.at(2))),
            _ if !is_admitted => return Err(NO_AUTH),
            ("subscribe", 2..) => return Ok(self.subscribe(Plain, args)),
            ("psubscribe", 2..) => return Ok(self.subscribe(Pattern, args)),
            ("unsubscribe", _) => self.unsubscribe(Plain, args),
            ("punsubscribe", _) => self.unsubscribe(Pattern, args),
            ("ping", 1) if is_listening => w.bulks(["pong", ""].iter()),
            ("ping", 2) if is_listening => w.bulks([b"pong", args.at(1)].iter()),
            // In RESP2, a subscriber could not distinguish other replies from messages.
            _ if is_listening => return Err(err!("Can't execute '{name:.128}' while subscribed")),
            ("ping", 1) => w.status("PONG"),
            ("ping", 2) => w.bulk(args.at(1)),
            ("sentinel", _) => self.view.reply(args, w)?,
            ("info", _) => w.verbatim(&self.view.info()),
            ("role", 1) => {
                w.array(2);
                w.bulk(b"sentinel");
                w.bulks(self.view.names.iter());
            }
            ("client", 2) if args.is(1, "ID") => w.count(self.id),
            ("client", 3) if args.is(1, "SETNAME") => w.status("OK"),
            ("client", 4) if args.is(1, "SETINFO") => w.status("OK"),
            // Clients send this on all their connections. No key can be read here, so none has to be invalidated.
            ("client", 3..) if args.is(1, "TRACKING") => w.status("OK"),
            ("client", 2..) => return Err(err!("unknown subcommand '{:.128}'", args.text(1))),
            ("auth" | "client" | "ping" | "psubscribe" | "role" | "subscribe", _) => {
                return Err(wrong_arity(&name));
            }
            _ => {
                return Err(err!(
                    "unknown command '{:.128}': this is the Sentinel port, and keys are at the node's resp_addr",
                    args.text(0)
                ));
            }
        }
        Ok(SentinelStep::Answered)
    }

    fn hello(&mut self, args: &Args<'_>) -> Result<SentinelStep, Error> {
        let proto = match (args.len() > 1).then(|| args.integer(1)) {
            None => self.proto,
            Some(Some(2)) => Proto::Resp2,
            Some(Some(3)) => Proto::Resp3,
            Some(_) => return Err(Error::fixed(Code::NoProto, "unsupported protocol version")),
        };
        let (mut at, mut login) = (2, None);
        while at < args.len() {
            if args.is(at, "AUTH") && at + 2 < args.len() {
                (at, login) = (at + 3, Some((args.at(at + 1), args.at(at + 2))));
            } else if args.is(at, "SETNAME") && at + 1 < args.len() {
                at += 2;
            } else {
                return Err(SYNTAX_ERROR.into());
            }
        }
        let step = login.map_or(SentinelStep::Answered, |(user, secret)| self.log_in(user, secret));
        if matches!(step, SentinelStep::LoginFailed(_)) {
            return Ok(step);
        }
        if !self.is_admitted() {
            return Err(NO_AUTH);
        }
        self.proto = proto;
        let w = &mut Writer::new(&mut self.output, proto);
        w.map(6);
        w.field("server", "redis");
        w.field("version", REDIS_VERSION);
        w.count_field("proto", proto as u64 + 2);
        w.count_field("id", self.id);
        w.field("mode", "sentinel");
        w.bulk(b"modules");
        w.array(0);
        Ok(step)
    }

    fn auth(&mut self, user: &[u8], secret: &[u8]) -> SentinelStep {
        let step = self.log_in(user, secret);
        if !matches!(step, SentinelStep::LoginFailed(_)) {
            self.writer().status("OK");
        }
        step
    }

    /// Replies only if it fails.
    fn log_in(&mut self, user: &[u8], secret: &[u8]) -> SentinelStep {
        let SentinelAccess::Users(users) = &self.access else { return SentinelStep::Answered };
        if let Some(user) = users.log_in(user, secret) {
            return SentinelStep::LoggedIn(self.user.insert(user).clone());
        }
        let known = users.named(user).map(|known| known.name().to_owned());
        self.writer().error(WRONG_PASSWORD);
        SentinelStep::LoginFailed(known)
    }

    fn is_admitted(&self) -> bool {
        let SentinelAccess::Users(users) = &self.access else { return true };
        self.user.is_some() || users.anonymous().is_some()
    }

    fn subscribe(&mut self, kind: ChannelKind, args: &Args<'_>) -> SentinelStep {
        for at in 1..args.len() {
            let subscription = (kind, Bytes::copy_from_slice(args.at(at)));
            if !self.subscriptions.contains(&subscription) {
                self.subscriptions.push(subscription.clone());
            }
            let bytes: usize = self.subscriptions.iter().map(|(_, name)| name.len()).sum();
            if self.subscriptions.len() > INPUT_WORDS_MAX as usize || bytes > INPUT_BYTES_MAX as usize {
                return self.too_large();
            }
            Push::Subscribed(kind, subscription.1, self.subscriptions.len()).write(&mut self.writer());
        }
        SentinelStep::Answered
    }

    fn unsubscribe(&mut self, kind: ChannelKind, args: &Args<'_>) {
        let mut names: Vec<Bytes> = (1..args.len()).map(|at| args.bytes(at)).collect();
        if names.is_empty() {
            names.extend(
                self.subscriptions.iter().filter(|(of, _)| *of == kind).map(|(_, name)| name.clone()),
            );
        }
        if names.is_empty() {
            Push::Unsubscribed(kind, None, self.subscriptions.len()).write(&mut self.writer());
        }
        for name in names {
            self.subscriptions.retain(|(of, known)| (*of, known) != (kind, &name));
            Push::Unsubscribed(kind, Some(name), self.subscriptions.len()).write(&mut self.writer());
        }
    }

    fn too_large(&mut self) -> SentinelStep {
        self.writer().error(&format!(
            "ERR a command to the Sentinel port has at most {INPUT_WORDS_MAX} arguments and {INPUT_BYTES_MAX} bytes, and so do \
             all subscriptions (sentinel_input_max); the connection is closed"
        ));
        SentinelStep::TooLarge
    }

    fn writer(&mut self) -> Writer<'_> {
        Writer::new(&mut self.output, self.proto)
    }
}

#[cfg(test)]
mod tests;
