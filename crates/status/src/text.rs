//! Numbers, ages, times and errors in messages.

use std::error::Error;
use std::time::Duration;

use time::UtcDateTime;

pub use quorate_types::{DURATION_SYNTAX, duration_from_text, duration_to_text};

/// `1234567` as `1,234,567`.
pub fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// `1 run`, `1,200 runs`.
pub fn counted(number: u64, one: &str) -> String {
    format!("{} {one}{}", count(number), if number == 1 { "" } else { "s" })
}

/// What precedes a figure that is only a lower bound.
#[expect(clippy::fn_params_excessive_bools, reason = "callers pass a named condition, never a literal")]
pub fn bound(is_partial: bool) -> &'static str {
    if is_partial { ">=" } else { "" }
}

/// An age: `38s`, `4m 10s`, `3h 5m`, `2d 4h`.
pub fn age(ms: u64) -> String {
    let s = ms / 1000;
    match s {
        0..60 => format!("{s}s"),
        60..3_600 => format!("{}m {}s", s / 60, s % 60),
        3_600..86_400 => format!("{}h {}m", s / 3_600, s % 3_600 / 60),
        _ => format!("{}d {}h", s / 86_400, s % 86_400 / 3_600),
    }
}

/// Bytes in the largest unit that leaves at least 1: `24 B`, `1.9 KiB`.
pub fn bytes(bytes: u64) -> String {
    let units = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut value = bytes as f64;
    let mut unit = 0;
    while value >= 1024.0 && unit + 1 < units.len() {
        value /= 1024.0;
        unit += 1;
    }
    if unit == 0 { format!("{bytes} B") } else { format!("{value:.1} {}", units[unit]) }
}

/// RFC 3339 in UTC with milliseconds. A year after 9999 has more digits.
pub fn time(wall_ms: u64) -> String {
    // An expiry may lie after the year 9999, with which `UtcDateTime` ends. The calendar repeats every 400 years.
    const CYCLE_MS: u64 = 146_097 * 86_400_000;
    let at = UtcDateTime::UNIX_EPOCH + Duration::from_millis(wall_ms % CYCLE_MS);
    let year = wall_ms / CYCLE_MS * 400 + u64::from(at.year().unsigned_abs());
    let (h, m, s, ms) = at.as_hms_milli();
    format!("{year}-{:02}-{:02}T{h:02}:{m:02}:{s:02}.{ms:03}Z", u8::from(at.month()), at.day())
}

/// An error and its causes, separated by colons.
pub fn with_causes(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), |cause| format!("{error}: {}", with_causes(cause)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rfc_3339() {
        assert_eq!(time(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(time(951_782_400_123), "2000-02-29T00:00:00.123Z");
        assert_eq!(time(1_795_160_463_112), "2026-11-20T07:41:03.112Z");
        assert_eq!(time(4_107_542_399_999), "2100-02-28T23:59:59.999Z");
        assert_eq!(time(253_402_300_800_000), "10000-01-01T00:00:00.000Z");
        assert_eq!(time(u64::MAX), "584556019-04-03T14:25:51.615Z");
    }
}
