//! The `KV.` commands: consistency levels, versions, contexts, sessions, receipts.

use std::fmt::Display;
use std::str::FromStr;

use bytes::Bytes;
use quorate_types::{CausalContext, Level, Version};
use quorate_wire::ExpiryRequest;

use super::Connection;
use crate::effects::Effects;
use crate::key_request::Operation;
use crate::parse::Args;
use crate::pending::Work;
use crate::table::Access;

/// A repeated write must expire when the first one does.
const RELATIVE_EXPIRY: &str =
    "ERR VERSION repeats a write: use PXAT with expires_at_ms of the first answer instead of EX or PX";

/// The command was answered with an error.
struct Replied;

/// The options behind the fixed arguments of a `KV.` command.
struct Options {
    level: Option<Level>,
    expiry: Option<ExpiryRequest>,
    version: Option<Version>,
    context: Option<Box<CausalContext>>,
    meta: bool,
}

impl Connection {
    /// The options from argument `from` on.
    fn kv_options(
        &mut self,
        args: &Args<'_>,
        from: usize,
        access: Access,
        effects: &mut Effects,
    ) -> Result<Options, Replied> {
        let mut options = Options { level: None, expiry: None, version: None, context: None, meta: false };
        let mut at = from;
        while at < args.len() {
            let has_more = at + 1 < args.len();
            if args.is(at, "META") {
                options.meta = true;
                at += 1;
            } else if args.is(at, "LEVEL") && has_more {
                options.level = Some(self.parse(&args.text(at + 1), effects)?);
                at += 2;
            } else if args.is(at, "CONTEXT") && has_more {
                options.context = Some(Box::new(self.parse(&args.text(at + 1), effects)?));
                at += 2;
            } else if args.is(at, "VERSION") && has_more && access != Access::Read {
                options.version = Some(self.parse(&args.text(at + 1), effects)?);
                at += 2;
            } else if access == Access::Write && options.expiry.is_none() {
                let len = if args.is(at, "KEEPTTL") { 1 } else { 2 };
                let upto = args.upto(at + len);
                options.expiry = crate::options::expiry(&upto, at, self.now.wall_ms).map_err(|error| {
                    self.error(&error, effects);
                    Replied
                })?;
                at += len;
            } else {
                self.syntax_error(effects);
                return Err(Replied);
            }
        }
        Ok(options)
    }

    fn parse<T: FromStr<Err: Display>>(&mut self, text: &str, effects: &mut Effects) -> Result<T, Replied> {
        text.parse().map_err(|invalid| {
            self.error(&format!("ERR {invalid}"), effects);
            Replied
        })
    }

    /// The context of a request that needs one: only its response has siblings and a context for `META`.
    fn context_of(&self, given: Options) -> Option<Box<CausalContext>> {
        given.context.or_else(|| (given.meta && self.settings.about.has_siblings).then(Box::default))
    }

    pub(super) fn kv_get(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let Ok(given) = self.kv_options(args, 2, Access::Read, effects) else { return };
        let (key, mut options) = (args.bytes(1), self.request_options());
        options.read = given.level.or(options.read);
        let operation = if given.meta { Operation::GetMeta } else { Operation::Get };
        let context = self.context_of(given);
        let body = |key| match context {
            Some(context) => options.causal_get(key, context),
            None => options.get(key),
        };
        self.begin(operation, key, options, body, effects);
    }

    pub(super) fn kv_put(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let Ok(given) = self.kv_options(args, 3, Access::Write, effects) else { return };
        if given.version.is_some() && matches!(given.expiry, Some(ExpiryRequest::TtlMs(_))) {
            return self.error(RELATIVE_EXPIRY, effects);
        }
        self.kv_write(args.bytes(1), Some(args.bytes(2)), given, effects);
    }

    pub(super) fn kv_del(&mut self, args: &Args<'_>, effects: &mut Effects) {
        // `Access::None` excludes the options for expiry.
        let Ok(given) = self.kv_options(args, 2, Access::None, effects) else { return };
        self.kv_write(args.bytes(1), None, given, effects);
    }

    fn kv_write(&mut self, key: Bytes, value: Option<Bytes>, given: Options, effects: &mut Effects) {
        let (mut options, expiry) = (self.request_options(), given.expiry.unwrap_or_default());
        (options.write, options.version) = (given.level.or(options.write), given.version);
        let operation = if given.meta { Operation::PutMeta } else { Operation::Set };
        let context = self.context_of(given);
        let body = |key| match (context, value) {
            (Some(context), value) => options.causal_write(key, value, expiry, context),
            (None, Some(value)) => options.put(key, value, expiry),
            (None, None) => options.delete(key),
        };
        self.begin(operation, key, options, body, effects);
    }

    pub(super) fn kv_session(&mut self, args: &Args<'_>, effects: &mut Effects) {
        match args.len() {
            1 => {
                let word = if self.session.is_causal { "ON" } else { "OFF" };
                self.reply(|w| w.status(word));
            }
            2 if args.is(1, "ON") || args.is(1, "OFF") => {
                self.session.is_causal = args.is(1, "ON");
                self.ok();
            }
            _ => self.syntax_error(effects),
        }
    }

    pub(super) fn kv_consistency(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let (mut read, mut write) = (self.session.read, self.session.write);
        for at in (1..args.len()).step_by(2) {
            if at + 1 == args.len() || !(args.is(at, "READ") || args.is(at, "WRITE")) {
                return self.syntax_error(effects);
            }
            let Ok(level) = self.parse(&args.text(at + 1), effects) else { return };
            if args.is(at, "READ") { read = Some(level) } else { write = Some(level) }
        }
        (self.session.read, self.session.write) = (read, write);
        if args.len() > 1 {
            return self.ok();
        }
        let options = self.request_options();
        let word =
            |level: Option<Level>| level.map_or("the keyspace's".to_owned(), |level| level.to_string());
        self.reply(|w| {
            w.map(2);
            w.field("read", word(options.read));
            w.field("write", word(options.write));
        });
    }

    pub(super) fn kv_receipt(&mut self, args: &Args<'_>, effects: &mut Effects) {
        match args.len() {
            1 => {
                self.push(Work::Receipt);
                self.advance(effects);
            }
            2 if args.is(1, "ON") || args.is(1, "OFF") => {
                self.session.receipts = args.is(1, "ON");
                self.ok();
            }
            _ => self.syntax_error(effects),
        }
    }
}
