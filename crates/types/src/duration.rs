//! The syntax of durations in flags, configurations and HTTP parameters. It includes the ages that a status prints.

use std::time::Duration;

/// The units with their nanoseconds, largest first.
const UNITS: [(&str, u128); 7] = [
    ("d", 86_400_000_000_000),
    ("h", 3_600_000_000_000),
    ("m", 60_000_000_000),
    ("s", 1_000_000_000),
    ("ms", 1_000_000),
    ("us", 1_000),
    ("ns", 1),
];
/// Requests carry durations as 64 bits of milliseconds.
const DURATION_MAX: Duration = Duration::from_millis(u64::MAX);

/// The advice for a duration that can't be parsed.
pub const DURATION_SYNTAX: &str =
    "write a number and a unit (us, ms, s, m, h, d), such as 500ms, 7d or 1h30m";

/// Parses whole numbers with the units d, h, m, s, ms, us or ns, larger units first: `7d`, `1h30m`. `None`: it is invalid.
pub fn duration_from_text(text: &str) -> Option<Duration> {
    let (mut rest, mut units, mut nanos) = (text.trim(), UNITS.iter(), 0);
    loop {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
        let (unit, after) = after.split_at(after.find(|c: char| c.is_ascii_digit()).unwrap_or(after.len()));
        let (_, factor) = units.find(|(name, _)| *name == unit.trim())?;
        nanos += u128::from(number.parse::<u64>().ok()?) * factor;
        if after.is_empty() {
            return (nanos <= DURATION_MAX.as_nanos()).then(|| Duration::from_nanos_u128(nanos));
        }
        rest = after;
    }
}

/// The duration in the largest unit that divides it, as [`duration_from_text`] reads it.
pub fn duration_to_text(duration: Duration) -> String {
    let nanos = duration.as_nanos();
    let unit = UNITS.iter().find(|(_, factor)| nanos != 0 && nanos.is_multiple_of(*factor));
    unit.map_or_else(|| "0s".to_owned(), |(name, factor)| format!("{}{name}", nanos / factor))
}
