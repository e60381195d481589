//! Parses expiries and conditions. An error is the reply, as Redis has it.

use quorate_wire::{Condition, ExpiryCondition, ExpiryRequest};

use crate::parse::Args;
use crate::table::{ExpireUnit, TimeUnit};

pub(crate) const SYNTAX_ERROR: &str = "ERR syntax error";
pub(crate) const NOT_A_NUMBER: &str = "ERR value is not an integer or out of range";
const EXPIRIES: [&str; 4] = ["EX", "PX", "EXAT", "PXAT"];

pub(crate) fn wrong_arity(name: &str) -> String {
    format!("ERR wrong number of arguments for '{name}' command")
}

fn invalid_expire_time(args: &Args<'_>) -> String {
    format!("ERR invalid expire time in '{}' command", args.text(0).to_lowercase())
}

/// The time to live in argument `at`. Its end must fit in a reply.
pub(crate) fn ttl(args: &Args<'_>, at: usize, unit: TimeUnit, wall_ms: u64) -> Result<ExpiryRequest, String> {
    let ms = Some(positive_ms(args, at, unit)?).filter(|ms| ends_in_time(*ms, wall_ms));
    ms.map(ExpiryRequest::TtlMs).ok_or_else(|| invalid_expire_time(args))
}

fn positive_ms(args: &Args<'_>, at: usize, unit: TimeUnit) -> Result<u64, String> {
    let ms =
        args.integer(at).ok_or(NOT_A_NUMBER)?.checked_mul(if unit == TimeUnit::Seconds { 1_000 } else { 1 });
    ms.filter(|ms| *ms > 0).map(i64::unsigned_abs).ok_or_else(|| invalid_expire_time(args))
}

fn ends_in_time(ms: u64, wall_ms: u64) -> bool {
    ms.checked_add(wall_ms).is_some_and(|end| i64::try_from(end).is_ok())
}

/// One of `EX`, `PX`, `EXAT`, `PXAT`, `KEEPTTL` and `PERSIST` from argument `from` on. If it is repeated, the last one counts.
pub(crate) fn expiry(args: &Args<'_>, from: usize, wall_ms: u64) -> Result<Option<ExpiryRequest>, String> {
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
    let unit = if option.starts_with('E') { TimeUnit::Seconds } else { TimeUnit::Milliseconds };
    if option.ends_with("AT") {
        return positive_ms(args, left.end - 1, unit).map(|ms| Some(ExpiryRequest::AtMs(ms)));
    }
    ttl(args, left.end - 1, unit, wall_ms).map(Some)
}

/// The options of `SET`.
pub(crate) struct SetOptions {
    pub(crate) expiry: ExpiryRequest,
    pub(crate) condition: Condition,
    pub(crate) returns_old: bool,
}

pub(crate) fn of_set(args: &Args<'_>, wall_ms: u64) -> Result<SetOptions, String> {
    let (mut condition, mut returns_old, mut taken, mut at) = (Condition::Always, false, Vec::new(), 3);
    while at < args.len() {
        let has_argument = EXPIRIES.iter().chain(&["IFEQ", "IFNE"]).any(|word| args.is(at, word));
        let end = at + 1 + usize::from(has_argument);
        let flags = [("NX", Condition::Absent), ("XX", Condition::Exists)];
        let flag = flags.into_iter().find_map(|(word, condition)| args.is(at, word).then_some(condition));
        if let Some(new) = flag.or_else(|| comparison(args, at)) {
            if condition != Condition::Always
                && std::mem::discriminant(&condition) != std::mem::discriminant(&new)
            {
                return Err(SYNTAX_ERROR.into());
            }
            condition = new;
            taken.extend(at..end);
        } else if args.is(at, "GET") {
            returns_old = true;
            taken.push(at);
        }
        at = end;
    }
    let rest = (!taken.is_empty()).then(|| args.spans_except(&taken));
    let expiry = expiry(rest.as_ref().map(|rest| args.with(rest)).as_ref().unwrap_or(args), 3, wall_ms)?;
    Ok(SetOptions { expiry: expiry.unwrap_or_default(), condition, returns_old })
}

/// `IFEQ value` or `IFNE value`, from argument `at` on.
pub(crate) fn comparison(args: &Args<'_>, at: usize) -> Option<Condition> {
    let value = |word| (args.is(at, word) && at + 1 < args.len()).then(|| args.bytes(at + 1));
    value("IFEQ").map(Condition::Equals).or_else(|| value("IFNE").map(Condition::Differs))
}

/// The time of `EXPIRE` and its relatives. One in the past deletes the key, as in Redis.
pub(crate) fn expire_time(args: &Args<'_>, unit: ExpireUnit, wall_ms: u64) -> Result<ExpiryRequest, String> {
    let (ms_each, relative) = match unit {
        ExpireUnit::InSeconds => (1_000, true),
        ExpireUnit::InMilliseconds => (1, true),
        ExpireUnit::AtSeconds => (1_000, false),
        ExpireUnit::AtMilliseconds => (1, false),
    };
    let ms =
        args.integer(2).ok_or(NOT_A_NUMBER)?.checked_mul(ms_each).map(|ms| u64::try_from(ms).unwrap_or(0));
    let ms =
        ms.filter(|ms| !relative || ends_in_time(*ms, wall_ms)).ok_or_else(|| invalid_expire_time(args))?;
    Ok(if relative { ExpiryRequest::TtlMs(ms) } else { ExpiryRequest::AtMs(ms) })
}

/// The options of `EXPIRE` and its relatives.
pub(crate) fn expire_condition(args: &Args<'_>) -> Result<Option<ExpiryCondition>, String> {
    const WORDS: [&str; 4] = ["NX", "XX", "GT", "LT"];
    if let Some(at) = (3..args.len()).find(|at| !WORDS.iter().any(|word| args.is(*at, word))) {
        return Err(format!("ERR Unsupported option {}", args.text(at)));
    }
    let incompatible = |options| Err(format!("ERR {options} options at the same time are not compatible"));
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
