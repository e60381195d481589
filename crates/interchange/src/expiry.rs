//! Times of expiry as text files have them.
//!
//! A Unix time does not name its unit. Between the years 2001 and 5138 its number of digits does, and others are refused.

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::text::quoted;

const SECONDS: std::ops::Range<f64> = 1e9..1e11;
const MILLISECONDS: std::ops::Range<f64> = 1e12..1e14;

/// The column or field that says when a record expires.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Expiry {
    /// It has a date with its time, or a Unix time.
    At(String),
    /// It has the seconds to live, which count from the given Unix time in milliseconds.
    In(String, u64),
}

impl Expiry {
    pub(crate) fn name(&self) -> &str {
        let (Expiry::At(name) | Expiry::In(name, _)) = self;
        name
    }

    /// The expiry of a record that has `text` in this column or field.
    pub(crate) fn at_ms(&self, text: &str) -> Result<Option<u64>, String> {
        let (Expiry::In(_, now_ms), text) = (self, text.trim()) else { return from_text(text) };
        match text.parse::<f64>() {
            _ if is_never(text) => Ok(None),
            Ok(seconds) if seconds < SECONDS.start => Ok(Some((*now_ms as f64 + seconds * 1e3) as u64)),
            _ => Err(format!(
                "its time to live is not a number of seconds below 30 years: {}; --expires-at takes a point in time",
                quoted(text)
            )),
        }
    }
}

/// Reads a date with its time and zone, or a Unix time in seconds or milliseconds.
pub(crate) fn from_text(text: &str) -> Result<Option<u64>, String> {
    let text = text.trim();
    match text.parse::<f64>() {
        _ if is_never(text) => Ok(None),
        Ok(seconds) if SECONDS.contains(&seconds) => Ok(Some((seconds * 1e3).round() as u64)),
        Ok(ms) if MILLISECONDS.contains(&ms) => Ok(Some(ms as u64)),
        Ok(_) => Err(format!(
            "its expiry is not a Unix time in seconds or milliseconds: {}; --expires-in takes seconds to live",
            quoted(text)
        )),
        Err(_) => date_ms(text).map(Some).ok_or_else(|| {
            format!("its expiry is not a time with a zone, like 2030-01-31T12:00:00Z: {}", quoted(text))
        }),
    }
}

/// Whether `text` says that a value does not expire. Data frames write the numbers as `0.0` and `-1.0`.
fn is_never(text: &str) -> bool {
    text.is_empty() || matches!(text.parse::<f64>(), Ok(0.0 | -1.0))
}

/// RFC 3339, and the forms of databases, which have spaces and the zones `UTC`, `+01` and `+0100`.
fn date_ms(text: &str) -> Option<u64> {
    let mut text = text.replacen(' ', "T", 1).replace(' ', "").replace("UTC", "Z");
    match text.as_bytes() {
        [.., b'+' | b'-', _, _] => text.push_str(":00"),
        [.., b'+' | b'-', _, _, b'0'..=b'9', _] => text.insert(text.len() - 2, ':'),
        _ => {}
    }
    let at = OffsetDateTime::parse(&text, &Rfc3339).ok()?;
    Some((at.unix_timestamp_nanos() / 1_000_000).max(0) as u64)
}

/// Reads the field `expires_at_ms`.
pub(crate) fn from_ms(text: &str) -> Result<Option<u64>, String> {
    match text.parse::<u64>() {
        Ok(at_ms) if SECONDS.contains(&(at_ms as f64)) => Err(format!(
            "expires_at_ms has seconds instead of milliseconds: {at_ms}; call the field expires_at"
        )),
        Ok(at_ms) => Ok(Some(at_ms)),
        Err(_) => from_text(text),
    }
}

/// The cell of an export: the time of RFC 3339, or milliseconds after the year 9999.
pub(crate) fn to_cell(at_ms: u64) -> String {
    let date = OffsetDateTime::from_unix_timestamp_nanos(i128::from(at_ms) * 1_000_000).ok();
    date.and_then(|date| date.format(&Rfc3339).ok()).unwrap_or_else(|| at_ms.to_string())
}

/// Reads `expires_at` of a listing: what [`to_cell`] writes, any later milliseconds, and what [`from_text`] reads.
pub(crate) fn from_cell(text: &str) -> Result<Option<u64>, String> {
    match text.trim().parse::<u64>() {
        Ok(at_ms) if at_ms as f64 >= MILLISECONDS.start => Ok(Some(at_ms)),
        _ => from_text(text),
    }
}

/// A note if one of the `names` of a record seems to be that of an expiry, which the import does not use.
pub(crate) fn unused<'a>(mut names: impl Iterator<Item = &'a str>) -> Option<String> {
    let name =
        names.find(|name| name.eq_ignore_ascii_case("ttl") || name.to_lowercase().starts_with("expir"))?;
    Some(format!(
        "{} does not make the keys expire; for that, name it with --expires-at or --expires-in",
        quoted(name)
    ))
}
