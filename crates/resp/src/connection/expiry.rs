//! Commands for the expiry of keys. The coordinator converts relative times to absolute ones.

use quorate_wire::ExpiryRequest;

use super::Connection;
use crate::effects::Effects;
use crate::key_request::Operation;
use crate::parse::Args;
use crate::table::{ExpireUnit, TimeUnit};

/// The command was answered with an error.
pub(super) struct Replied;

/// A time to live, if it is positive and its end fits in a reply.
pub(super) fn ttl(time: i64, unit: TimeUnit, wall_ms: u64) -> Option<ExpiryRequest> {
    let ms = positive(time, unit)?;
    ends_in_time(ms, wall_ms).then_some(ExpiryRequest::TtlMs(ms))
}

fn at(time: i64, unit: TimeUnit) -> Option<ExpiryRequest> {
    positive(time, unit).map(ExpiryRequest::AtMs)
}

/// `time` in milliseconds, if it is positive.
fn positive(time: i64, unit: TimeUnit) -> Option<u64> {
    let ms = match unit {
        TimeUnit::Seconds => time.checked_mul(1_000)?,
        TimeUnit::Milliseconds => time,
    };
    u64::try_from(ms).ok().filter(|ms| *ms > 0)
}

fn ends_in_time(ms: u64, wall_ms: u64) -> bool {
    ms.checked_add(wall_ms).is_some_and(|end| i64::try_from(end).is_ok())
}

impl Connection {
    #[cold]
    pub(super) fn invalid_expire_time(&mut self, name: &str, effects: &mut Effects) {
        self.error(&format!("ERR invalid expire time in '{name}' command"), effects);
    }

    /// Parses one of `EX`, `PX`, `EXAT`, `PXAT`, `KEEPTTL` and `PERSIST` from argument `from` on. If it is repeated, the last one
    /// counts.
    pub(super) fn expiry_options(
        &mut self,
        args: &Args<'_>,
        from: usize,
        name: &str,
        effects: &mut Effects,
    ) -> Result<Option<ExpiryRequest>, Replied> {
        let (flag, flagged) = match name {
            "getex" => ("PERSIST", ExpiryRequest::Never),
            _ => ("KEEPTTL", ExpiryRequest::Keep),
        };
        let mut left = from..args.len();
        if left.is_empty() {
            return Ok(None);
        }
        if left.all(|at| args.is(at, flag)) {
            return Ok(Some(flagged));
        }
        let option = ["EX", "PX", "EXAT", "PXAT"].into_iter().find(|option| args.is(from, option));
        let count = args.len() - from;
        let again = |option: &str| (from..args.len()).step_by(2).all(|at| args.is(at, option));
        if !count.is_multiple_of(2) || !option.is_some_and(again) {
            self.syntax_error(effects);
            return Err(Replied);
        }
        let Some(time) = args.integer(args.len() - 1) else {
            self.not_a_number(effects);
            return Err(Replied);
        };
        let word = |word: &str| args.is(from, word);
        let unit = if word("EX") || word("EXAT") { TimeUnit::Seconds } else { TimeUnit::Milliseconds };
        let relative = word("EX") || word("PX");
        let expiry = if relative { ttl(time, unit, self.now.wall_ms) } else { at(time, unit) };
        if expiry.is_none() {
            self.invalid_expire_time(name, effects);
            return Err(Replied);
        }
        Ok(expiry)
    }

    pub(super) fn expire(&mut self, unit: ExpireUnit, args: &Args<'_>, effects: &mut Effects) {
        let conditional = args.len() > 3;
        if conditional && self.has_invalid_condition(args, effects) {
            return;
        }
        let Some(time) = args.integer(2) else { return self.not_a_number(effects) };
        let (ms_each, relative) = match unit {
            ExpireUnit::InSeconds => (1_000, true),
            ExpireUnit::InMilliseconds => (1, true),
            ExpireUnit::AtSeconds => (1_000, false),
            ExpireUnit::AtMilliseconds => (1, false),
        };
        // A time in the past deletes the key, as in Redis.
        let ms = time.checked_mul(ms_each).map(|ms| u64::try_from(ms).unwrap_or(0));
        let Some(ms) = ms.filter(|ms| !relative || ends_in_time(*ms, self.now.wall_ms)) else {
            let name = args.text(0).to_lowercase();
            return self.invalid_expire_time(&name, effects);
        };
        if conditional {
            return self.refuse_condition(&[args.text(0), args.text(3)], effects);
        }
        let expiry = if relative { ExpiryRequest::TtlMs(ms) } else { ExpiryRequest::AtMs(ms) };
        let (key, options) = (args.bytes(1), self.request_options());
        self.begin(Operation::Expire, key, options, |key| options.expire(key, expiry), effects);
    }

    /// Whether the conditions are unknown or exclude each other; if so, the command was answered.
    #[cold]
    fn has_invalid_condition(&mut self, args: &Args<'_>, effects: &mut Effects) -> bool {
        let options = 3..args.len();
        let known = |at: usize| ["NX", "XX", "GT", "LT"].iter().any(|word| args.is(at, word));
        if let Some(at) = options.clone().find(|at| !known(*at)) {
            self.error(&format!("ERR Unsupported option {}", args.text(at)), effects);
            return true;
        }
        let has = |word: &str| options.clone().any(|at| args.is(at, word));
        let together = if has("NX") && (has("XX") || has("GT") || has("LT")) {
            "NX and XX, GT or LT"
        } else if has("GT") && has("LT") {
            "GT and LT"
        } else {
            return false;
        };
        self.error(&format!("ERR {together} options at the same time are not compatible"), effects);
        true
    }

    /// Refuses an option that needs compare-and-set.
    #[cold]
    pub(super) fn refuse_condition(&mut self, name_and_option: &[String; 2], effects: &mut Effects) {
        effects.counts.refused += 1;
        let words = name_and_option.join(" ").to_uppercase();
        let why = crate::table::RefusalReason::ReadModifyWrite.text();
        self.error(&format!("ERR {words} is not offered: {why}."), effects);
    }

    pub(super) fn get_ex(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let Ok(expiry) = self.expiry_options(args, 2, "getex", effects) else { return };
        let operation = expiry.map_or(Operation::Get, |expiry| Operation::GetEx { expiry, found: None });
        self.read(operation, args.bytes(1), effects);
    }
}
