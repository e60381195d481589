//! Commands for the connection: `HELLO`, `CLIENT` and others.

use super::{Closing, Connection};
use crate::Proto;
use crate::effects::{ClientFilter, DriverRequest, Effects};
use crate::parse::Args;
use crate::pending::ReplyFormat;
use crate::session::{ReplyMode, Session};
use crate::settings::REDIS_VERSION;
use crate::table::Verb;

const HELLO_WITHOUT_AUTH: &str = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO \
    <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at \
    the same time";
/// Bytes of the name of a client or library.
pub(crate) const NAME_BYTES_MAX: usize = 256;

impl Connection {
    pub(super) fn connection_command(&mut self, verb: Verb, args: &Args<'_>, effects: &mut Effects) {
        match verb {
            Verb::Ping => match args.len() {
                1 => self.reply(|w| w.status("PONG")),
                2 => self.reply(|w| w.bulk(args.at(1))),
                _ => self.wrong_arity("ping", effects),
            },
            Verb::Echo => self.reply(|w| w.bulk(args.at(1))),
            Verb::Hello => self.hello(args, effects),
            Verb::Auth => self.auth(args, effects),
            Verb::Select => match args.integer(1) {
                Some(0) => self.ok(),
                Some(_) => self.error("ERR DB index is out of range", effects),
                None => self.not_a_number(effects),
            },
            Verb::Quit => {
                self.ok();
                self.closing = Closing::Close;
            }
            Verb::Reset => self.reset(effects),
            Verb::NoOp => self.ok(),
            Verb::Client => self.wrong_arity("client", effects),
            other => self.client(other, args, effects),
        }
    }

    fn client(&mut self, verb: Verb, args: &Args<'_>, effects: &mut Effects) {
        match verb {
            Verb::ClientId => self.reply_number(self.peer.id),
            Verb::ClientGetName => {
                let name = self.session.name.clone();
                self.reply(|w| if name.is_empty() { w.null() } else { w.bulk(name.as_bytes()) });
            }
            Verb::ClientSetName => match name(args.at(2), "Client names") {
                Ok(name) => {
                    self.session.name = name;
                    effects.client_info_changed = true;
                    self.ok();
                }
                Err(why) => self.error(&why, effects),
            },
            Verb::ClientSetInfo => self.set_info(args, effects),
            Verb::ClientInfo => {
                let line = self.client_info().line(self.now.wall_ms);
                self.reply(|w| w.verbatim(&line));
            }
            Verb::ClientList if args.len() == 2 => {
                self.request_from_driver(DriverRequest::Clients, ReplyFormat::AsIs, effects);
            }
            Verb::ClientKill => self.kill(args, effects),
            Verb::ClientNoOp if args.is(2, "ON") || args.is(2, "OFF") => self.ok(),
            Verb::ClientReply => self.reply_mode(args, effects),
            _ => self.syntax_error(effects),
        }
    }

    pub(super) fn reply_number(&mut self, number: u64) {
        self.reply(|w| w.count(number));
    }

    fn set_info(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let text = match name(args.at(3), &args.text(2)) {
            Ok(text) => text,
            Err(why) => return self.error(&why, effects),
        };
        if args.is(2, "LIB-NAME") {
            self.session.lib_name = text;
        } else if args.is(2, "LIB-VER") {
            self.session.lib_version = text;
        } else {
            return self.error(&format!("ERR Unrecognized option '{}'", args.text(2)), effects);
        }
        effects.client_info_changed = true;
        self.ok();
    }

    fn reply_mode(&mut self, args: &Args<'_>, effects: &mut Effects) {
        if args.is(2, "ON") {
            (self.session.reply, self.muted) = (ReplyMode::On, false);
            return self.ok();
        }
        self.session.reply = if args.is(2, "OFF") {
            ReplyMode::Off
        } else if !args.is(2, "SKIP") {
            return self.syntax_error(effects);
        } else if self.session.reply == ReplyMode::Off {
            ReplyMode::Off
        } else {
            ReplyMode::SkipNext
        };
    }

    fn kill(&mut self, args: &Args<'_>, effects: &mut Effects) {
        if args.len() == 3 {
            let filter = ClientFilter { addr: Some(args.text(2)), ..ClientFilter::default() };
            return self.request_from_driver(DriverRequest::Kill(filter), ReplyFormat::OneClient, effects);
        }
        let mut filter = ClientFilter { except: Some(self.peer.id), ..ClientFilter::default() };
        for at in (2..args.len()).step_by(2) {
            if at + 1 == args.len() {
                return self.syntax_error(effects);
            }
            if args.is(at, "ID") {
                let Some(id) =
                    args.integer(at + 1).and_then(|id| u64::try_from(id).ok()).filter(|id| *id > 0)
                else {
                    return self.error("ERR client-id should be greater than 0", effects);
                };
                filter.id = Some(id);
            } else if args.is(at, "ADDR") {
                filter.addr = Some(args.text(at + 1));
            } else if args.is(at, "LADDR") {
                filter.local_addr = Some(args.text(at + 1));
            } else if args.is(at, "SKIPME") && args.is(at + 1, "no") {
                filter.except = None;
            } else if !(args.is(at, "SKIPME") && args.is(at + 1, "yes")) {
                return self.syntax_error(effects);
            }
        }
        self.request_from_driver(DriverRequest::Kill(filter), ReplyFormat::AsIs, effects);
    }

    fn reset(&mut self, effects: &mut Effects) {
        // The client library remains the same.
        let Session { since_ms, lib_name, lib_version, .. } = std::mem::take(&mut self.session);
        self.session = Session { lib_name, lib_version, ..Session::new(since_ms) };
        self.log_out();
        self.last.receipt = None;
        self.muted = false;
        effects.client_info_changed = true;
        self.reply(|w| w.status("RESET"));
    }

    fn hello(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let proto = match (args.len(), args.len().checked_sub(2).and_then(|_| args.integer(1))) {
            (1, _) => self.session.proto,
            (_, Some(2)) => Proto::Resp2,
            (_, Some(3)) => Proto::Resp3,
            (_, Some(_)) => return self.error("NOPROTO unsupported protocol version", effects),
            (_, None) => {
                return self.error("ERR Protocol version is not an integer or out of range", effects);
            }
        };
        let (mut at, mut named) = (2, None);
        while at < args.len() {
            if args.is(at, "AUTH") && at + 2 < args.len() {
                if !self.log_in(args.at(at + 1), args.at(at + 2), effects) {
                    return;
                }
                at += 3;
            } else if args.is(at, "SETNAME") && at + 1 < args.len() {
                named = match name(args.at(at + 1), "Client names") {
                    Ok(name) => Some(name),
                    Err(why) => return self.error(&why, effects),
                };
                at += 2;
            } else {
                let option = args.text(at);
                return self.error(&format!("ERR Syntax error in HELLO option '{option}'"), effects);
            }
        }
        if self.session.user.is_none() {
            return self.error(HELLO_WITHOUT_AUTH, effects);
        }
        self.session.proto = proto;
        if let Some(named) = named {
            self.session.name = named;
        }
        effects.client_info_changed = true;
        self.reply_hello();
    }

    fn reply_hello(&mut self) {
        let (id, proto, mode) = (self.peer.id, self.session.proto as u64 + 2, self.settings.mode());
        self.reply(|w| {
            w.map(7);
            w.field("server", "redis");
            w.field("version", REDIS_VERSION);
            w.count_field("proto", proto);
            w.count_field("id", id);
            w.field("mode", mode);
            w.field("role", "master");
            w.bulk(b"modules");
            w.array(0);
        });
    }
}

/// Checks a name: printable ASCII without blanks, at most [`NAME_BYTES_MAX`]. `what` is for the error.
fn name(text: &[u8], what: &str) -> Result<String, String> {
    if !text.iter().all(u8::is_ascii_graphic) {
        return Err(format!("ERR {what} cannot contain spaces, newlines or special characters."));
    }
    if text.len() > NAME_BYTES_MAX {
        return Err(format!("ERR {what} can have {NAME_BYTES_MAX} bytes at most."));
    }
    Ok(String::from_utf8_lossy(text).into_owned())
}
