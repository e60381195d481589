//! Commands that read and set when a key expires, and the options of other commands for that.

use quorate_wire::{Command, ExpiryCondition, ExpiryRequest, Reply};

use crate::args::{Args, SYNTAX_ERROR};
use crate::err;
use crate::error::Error;
use crate::spec::Spec;
use crate::statement::{Context, Parse, Parsed, Part, Statement, count};

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "expire" -3 Write WRITE ONE Generic "1.0.0" expire::<SECONDS, FROM_NOW>; event Expiry, import EDITS_WITH_TIME;
        "EXPIRE key seconds [NX | XX | GT | LT]"
        "Sets the time to live of a key in seconds.";
    "expireat" -3 Write WRITE ONE Generic "1.2.0" expire::<SECONDS, FROM_1970>; event Expiry, import EDITS;
        "EXPIREAT key unix-time-seconds [NX | XX | GT | LT]"
        "Sets the time at which a key expires.";
    "expiretime" 2 Read READ ONE Generic "7.0.0" time::<SECONDS, FROM_1970>;
        "EXPIRETIME key"
        "Returns when a key expires, in seconds since 1970.";
    "persist" 2 Write WRITE ONE Generic "2.2.0" |_, _| Ok(Statement::Persist); event Expiry, import EDITS;
        "PERSIST key"
        "Removes the expiry of a key.";
    "pexpire" -3 Write WRITE ONE Generic "2.6.0" expire::<MILLISECONDS, FROM_NOW>; event Expiry, import EDITS_WITH_TIME;
        "PEXPIRE key milliseconds [NX | XX | GT | LT]"
        "Sets the time to live of a key in milliseconds.";
    "pexpireat" -3 Write WRITE ONE Generic "2.6.0" expire::<MILLISECONDS, FROM_1970>; event Expiry, import EDITS;
        "PEXPIREAT key unix-time-milliseconds [NX | XX | GT | LT]"
        "Sets the time at which a key expires.";
    "pexpiretime" 2 Read READ ONE Generic "7.0.0" time::<MILLISECONDS, FROM_1970>;
        "PEXPIRETIME key"
        "Returns when a key expires, in milliseconds since 1970.";
    "pttl" 2 Read READ ONE Generic "2.6.0" time::<MILLISECONDS, FROM_NOW>;
        "PTTL key"
        "Returns how long a key has to live, in milliseconds.";
    "ttl" 2 Read READ ONE Generic "1.0.0" time::<SECONDS, FROM_NOW>;
        "TTL key"
        "Returns how long a key has to live, in seconds.";
};

pub(crate) const EXPIRIES: [&str; 4] = ["EX", "PX", "EXAT", "PXAT"];
pub(crate) const SECONDS: u32 = 1_000;
pub(crate) const MILLISECONDS: u32 = 1;
const FROM_NOW: bool = true;
const FROM_1970: bool = false;

/// `TTL` and its relatives, which round to the nearest unit as in Redis.
fn time<const UNIT_MS: u32, const IS_RELATIVE: bool>(_: &Args<'_>, _: Context) -> Parsed {
    Ok(Statement::read(Part::Expiry, |key| {
        let Some(at_ms) = key.expires_at_ms else {
            return Ok(Reply::Integer(if key.value.is_some() { -1 } else { -2 }));
        };
        let ms = if IS_RELATIVE { at_ms.saturating_sub(key.wall_ms) } else { at_ms };
        Ok(Reply::count(ms.saturating_add(u64::from(UNIT_MS / 2)) / u64::from(UNIT_MS)))
    }))
}

/// `EXPIRE` and its relatives. A time in the past deletes the key, as in Redis.
fn expire<const UNIT_MS: u32, const IS_RELATIVE: bool>(args: &Args<'_>, context: Context) -> Parsed {
    let condition = expire_condition(args)?;
    let ms = args.number(2)?.checked_mul(UNIT_MS.into()).map(|ms| u64::try_from(ms).unwrap_or(0));
    let ms = ms.filter(|ms| !IS_RELATIVE || ends_in_time(*ms, context.wall_ms));
    let ms = ms.ok_or_else(|| invalid_expire_time(args))?;
    let expiry = if IS_RELATIVE { ExpiryRequest::TtlMs(ms) } else { ExpiryRequest::AtMs(ms) };
    Ok(match condition {
        Some(condition) => Statement::atomic([Command::ExpireIf(expiry, condition)], count),
        None => Statement::Expire(expiry),
    })
}

/// The options of `EXPIRE` and its relatives.
fn expire_condition(args: &Args<'_>) -> Result<Option<ExpiryCondition>, Error> {
    const WORDS: [&str; 4] = ["NX", "XX", "GT", "LT"];
    if let Some(at) = (3..args.len()).find(|at| !WORDS.iter().any(|word| args.is(*at, word))) {
        return Err(err!("Unsupported option {}", args.text(at)));
    }
    let incompatible = |options| Err(err!("{options} options at the same time are not compatible"));
    match WORDS.map(|word| (3..args.len()).any(|at| args.is(at, word))) {
        [true, false, false, false] => Ok(Some(ExpiryCondition::Absent)),
        [true, ..] => incompatible("NX and XX, GT or LT"),
        [_, _, true, true] => incompatible("GT and LT"),
        [_, _, true, _] => Ok(Some(ExpiryCondition::Later)),
        [_, true, _, true] => Ok(Some(ExpiryCondition::ExistsAndEarlier)),
        [_, _, _, true] => Ok(Some(ExpiryCondition::Earlier)),
        [_, exists, ..] => Ok(exists.then_some(ExpiryCondition::Exists)),
    }
}

/// One of `EX`, `PX`, `EXAT`, `PXAT`, `KEEPTTL` and `PERSIST` from argument `from` on. If it is repeated, the last one counts.
pub fn expiry_option(args: &Args<'_>, from: usize, wall_ms: u64) -> Result<Option<ExpiryRequest>, Error> {
    let (flag, flagged) = if args.is(0, "GETEX") {
        ("PERSIST", ExpiryRequest::Never)
    } else {
        ("KEEPTTL", ExpiryRequest::Keep)
    };
    let left = from..args.len();
    if left.clone().all(|at| args.is(at, flag)) {
        return Ok((!left.is_empty()).then_some(flagged));
    }
    let option = EXPIRIES.into_iter().find(|option| left.clone().step_by(2).all(|at| args.is(at, option)));
    let option = option.filter(|_| left.len().is_multiple_of(2)).ok_or(SYNTAX_ERROR)?;
    let unit_ms = if option.starts_with('E') { SECONDS } else { MILLISECONDS };
    if option.ends_with("AT") {
        return positive_ms(args, left.end - 1, unit_ms).map(|ms| Some(ExpiryRequest::AtMs(ms)));
    }
    ttl(args, left.end - 1, unit_ms, wall_ms).map(Some)
}

/// The time to live in argument `at`. Its end must fit in a reply.
pub(crate) fn ttl(args: &Args<'_>, at: usize, unit_ms: u32, wall_ms: u64) -> Result<ExpiryRequest, Error> {
    let ms = Some(positive_ms(args, at, unit_ms)?).filter(|ms| ends_in_time(*ms, wall_ms));
    ms.map(ExpiryRequest::TtlMs).ok_or_else(|| invalid_expire_time(args))
}

fn positive_ms(args: &Args<'_>, at: usize, unit_ms: u32) -> Result<u64, Error> {
    let ms = args.number(at)?.checked_mul(unit_ms.into());
    ms.filter(|ms| *ms > 0).map(i64::unsigned_abs).ok_or_else(|| invalid_expire_time(args))
}

fn ends_in_time(ms: u64, wall_ms: u64) -> bool {
    ms.checked_add(wall_ms).is_some_and(|end| i64::try_from(end).is_ok())
}

fn invalid_expire_time(args: &Args<'_>) -> Error {
    err!("invalid expire time in '{}' command", args.text(0).to_lowercase())
}
