//! The `KV.` commands: consistency levels, versions, receipts.

use std::fmt::Display;
use std::str::FromStr;

use quorate_types::{Level, Version};
use quorate_wire::ExpiryRequest;

use super::Connection;
use super::expiry::Replied;
use crate::effects::Effects;
use crate::key_request::Operation;
use crate::parse::Args;
use crate::pending::Work;
use crate::table::Access;

/// A repeated write must expire when the first one does.
const RELATIVE_EXPIRY: &str =
    "ERR VERSION repeats a write: use PXAT with expires_at_ms of the first answer instead of EX or PX";

/// The options behind the fixed arguments of a `KV.` command.
struct Options {
    level: Option<Level>,
    expiry: Option<ExpiryRequest>,
    version: Option<Version>,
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
        let mut options = Options { level: None, expiry: None, version: None, meta: false };
        let mut at = from;
        while at < args.len() {
            let has_more = at + 1 < args.len();
            if args.is(at, "META") {
                options.meta = true;
                at += 1;
            } else if args.is(at, "LEVEL") && has_more {
                options.level = Some(self.parse(&args.text(at + 1), effects)?);
                at += 2;
            } else if args.is(at, "VERSION") && has_more && access != Access::Read {
                options.version = Some(self.parse(&args.text(at + 1), effects)?);
                at += 2;
            } else if access == Access::Write && options.expiry.is_none() {
                let len = if args.is(at, "KEEPTTL") { 1 } else { 2 };
                let upto = args.upto(at + len);
                options.expiry = self.expiry_options(&upto, at, "kv.put", effects)?;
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

    pub(super) fn kv_get(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let Ok(given) = self.kv_options(args, 2, Access::Read, effects) else { return };
        let (key, mut options) = (args.bytes(1), self.request_options());
        options.read = given.level.or(options.read);
        let operation = if given.meta { Operation::GetMeta } else { Operation::Get };
        self.begin(operation, key, options, |key| options.get(key), effects);
    }

    pub(super) fn kv_put(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let Ok(given) = self.kv_options(args, 3, Access::Write, effects) else { return };
        if given.version.is_some() && matches!(given.expiry, Some(ExpiryRequest::TtlMs(_))) {
            return self.error(RELATIVE_EXPIRY, effects);
        }
        let (key, mut options) = (args.bytes(1), self.request_options());
        (options.write, options.version) = (given.level.or(options.write), given.version);
        let operation = if given.meta { Operation::PutMeta } else { Operation::Set };
        self.begin(
            operation,
            key,
            options,
            |key| options.put(key, args.bytes(2), given.expiry.unwrap_or_default()),
            effects,
        );
    }

    pub(super) fn kv_del(&mut self, args: &Args<'_>, effects: &mut Effects) {
        // `Access::None` excludes the options for expiry.
        let Ok(given) = self.kv_options(args, 2, Access::None, effects) else { return };
        let (key, mut options) = (args.bytes(1), self.request_options());
        (options.write, options.version) = (given.level.or(options.write), given.version);
        let operation = if given.meta { Operation::PutMeta } else { Operation::Set };
        self.begin(operation, key, options, |key| options.delete(key), effects);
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
