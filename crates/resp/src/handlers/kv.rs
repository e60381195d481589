//! The `KV.` commands: consistency levels, versions, contexts, sessions, receipts.

use std::fmt::Display;
use std::str::FromStr;

use bytes::Bytes;
use quorate_commands::{Access, Args, Error, SYNTAX_ERROR, err, expiry_option, string_argument};
use quorate_types::{CausalContext, Level, Version};
use quorate_wire::{ExpiryRequest, RequestBody};

use super::selected;
use crate::call::{Call, Handled};
use crate::operation::Operation;
use crate::pending::Work;

/// A repeated write must expire when the first one does.
const RELATIVE_EXPIRY: &str =
    "VERSION repeats a write: use PXAT with expires_at_ms of the first answer instead of EX or PX";

/// The options behind the fixed arguments of a `KV.` command.
struct Options {
    level: Option<Level>,
    expiry: Option<ExpiryRequest>,
    version: Option<Version>,
    context: Option<Box<CausalContext>>,
    meta: bool,
}

/// The options from argument `from` on.
fn parse_options(args: &Args<'_>, from: usize, access: Access, wall_ms: u64) -> Result<Options, Error> {
    let mut options = Options { level: None, expiry: None, version: None, context: None, meta: false };
    let mut at = from;
    while at < args.len() {
        let has_more = at + 1 < args.len();
        if args.is(at, "META") {
            options.meta = true;
            at += 1;
        } else if args.is(at, "LEVEL") && has_more {
            options.level = Some(parse(&args.text(at + 1))?);
            at += 2;
        } else if args.is(at, "CONTEXT") && has_more {
            options.context = Some(Box::new(parse(&args.text(at + 1))?));
            at += 2;
        } else if args.is(at, "VERSION") && has_more && access != Access::Read {
            options.version = Some(parse(&args.text(at + 1))?);
            at += 2;
        } else if access == Access::Write && options.expiry.is_none() {
            let len = if args.is(at, "KEEPTTL") { 1 } else { 2 };
            let upto = args.upto(at + len);
            options.expiry = expiry_option(&upto, at, wall_ms)?;
            at += len;
        } else {
            return Err(SYNTAX_ERROR.into());
        }
    }
    Ok(options)
}

fn parse<T: FromStr<Err: Display>>(text: &str) -> Result<T, Error> {
    text.parse().map_err(|invalid| err!("{invalid}"))
}

/// The context of a request that needs one: only its response has siblings and a context for `META`.
fn context_of(call: &Call<'_>, given: Options) -> Option<Box<CausalContext>> {
    given.context.or_else(|| (given.meta && call.context.settings.about.has_siblings).then(Box::default))
}

pub(super) fn get(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let given = parse_options(args, 2, Access::Read, call.context.now.wall_ms)?;
    let (key, mut options) = (args.bytes(1), call.context.request_options());
    options.read = given.level.or(options.read);
    let operation = if given.meta { Operation::GetMeta } else { Operation::Get };
    let context = context_of(call, given);
    let body = |key| match context {
        Some(context) => options.causal_get(key, context),
        None => options.get(key),
    };
    selected::request(call, operation, key, options, body)
}

pub(super) fn put(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let given = parse_options(args, 3, Access::Write, call.context.now.wall_ms)?;
    if given.version.is_some() && matches!(given.expiry, Some(ExpiryRequest::TtlMs(_))) {
        return Err(RELATIVE_EXPIRY.into());
    }
    write(call, args.bytes(1), Some(string_argument(args, 2)?), given)
}

pub(super) fn del(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    // `Access::None` excludes the options for expiry.
    let given = parse_options(args, 2, Access::None, call.context.now.wall_ms)?;
    write(call, args.bytes(1), None, given)
}

fn write(call: &mut Call<'_>, key: Bytes, value: Option<Bytes>, given: Options) -> Handled {
    let (mut options, expiry) =
        (call.context.request_options(), given.expiry.unwrap_or(ExpiryRequest::KeyspaceDefault));
    (options.write, options.version) = (given.level.or(options.write), given.version);
    let operation = if given.meta { Operation::PutMeta } else { Operation::Set };
    let context = context_of(call, given);
    let body = |key| match (context, value) {
        (Some(context), value) => options.causal_write(key, value, expiry, context),
        (None, Some(value)) => options.put(key, value, expiry),
        (None, None) => options.delete(key),
    };
    selected::request(call, operation, key, options, body)
}

pub(super) fn session(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    match args.len() {
        1 => {
            let word = if call.context.session.is_causal { "ON" } else { "OFF" };
            call.reply(|w| w.status(word))
        }
        2 if args.is(1, "ON") || args.is(1, "OFF") => {
            call.context.session.is_causal = args.is(1, "ON");
            call.ok()
        }
        _ => Err(SYNTAX_ERROR.into()),
    }
}

pub(super) fn consistency(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let (mut read, mut write) = (call.context.session.read, call.context.session.write);
    for at in (1..args.len()).step_by(2) {
        if at + 1 == args.len() || !(args.is(at, "READ") || args.is(at, "WRITE")) {
            return Err(SYNTAX_ERROR.into());
        }
        let level = parse(&args.text(at + 1))?;
        if args.is(at, "READ") { read = Some(level) } else { write = Some(level) }
    }
    (call.context.session.read, call.context.session.write) = (read, write);
    if args.len() > 1 {
        return call.ok();
    }
    let options = call.context.request_options();
    let word = |level: Option<Level>| level.map_or("the keyspace's".to_owned(), |level| level.to_string());
    call.reply(|w| {
        w.map(2);
        w.field("read", word(options.read));
        w.field("write", word(options.write));
    })
}

pub(super) fn receipt(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    match args.len() {
        1 => call.start(Work::Receipt),
        2 if args.is(1, "ON") || args.is(1, "OFF") => {
            call.context.session.receipts = args.is(1, "ON");
            call.ok()
        }
        _ => Err(SYNTAX_ERROR.into()),
    }
}

pub(super) fn explain(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let (key, options) = (args.bytes(1), call.context.request_options());
    selected::request(call, Operation::Explain, key, options, |key| RequestBody::Explain {
        keyspace: options.keyspace,
        key,
    })
}
