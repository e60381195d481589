//! The ids of entries, and their syntax in arguments.

use std::ops::RangeInclusive;

use quorate_wire::Reply;

const INVALID: &str = "Invalid stream ID specified as stream command argument";
/// Redis refuses a longer id, even if it only has leading zeros.
const TEXT_BYTES_MAX: usize = 127;

/// The milliseconds in the upper half, and the sequence number in the lower.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Id(pub u128);

impl Id {
    pub const ZERO: Id = Id(0);
    pub const MAX: Id = Id(u128::MAX);
    pub const ALL: RangeInclusive<Id> = Id::ZERO..=Id::MAX;

    pub fn new(ms: u64, sequence: u64) -> Id {
        Id(u128::from(ms) << 64 | u128::from(sequence))
    }

    pub fn ms(self) -> u64 {
        (self.0 >> 64) as u64
    }

    pub fn next(self) -> Option<Id> {
        self.0.checked_add(1).map(Id)
    }

    pub fn previous(self) -> Option<Id> {
        self.0.checked_sub(1).map(Id)
    }

    /// All larger ids.
    pub fn later(self) -> RangeInclusive<Id> {
        self.next().map_or(Id::MAX..=Id::ZERO, |next| next..=Id::MAX)
    }

    /// Parses `ms-sequence`, or `ms` for its first id.
    pub fn parse(text: &[u8]) -> Result<Id, &'static str> {
        Id::parse_with(text, 0)
    }

    fn parse_with(text: &[u8], default_sequence: u64) -> Result<Id, &'static str> {
        let text = str::from_utf8(text).ok().filter(|text| text.len() <= TEXT_BYTES_MAX).ok_or(INVALID)?;
        let number = |text: &str| text.trim_ascii_start().parse().map_err(|_| INVALID);
        match text.split_once('-') {
            Some((ms, sequence)) => Ok(Id::new(number(ms)?, number(sequence)?)),
            None => Ok(Id::new(number(text)?, default_sequence)),
        }
    }

    /// Parses an id, `-` or `+`.
    pub fn parse_bound(text: &[u8], default_sequence: u64) -> Result<Id, &'static str> {
        match text {
            b"-" => Ok(Id::ZERO),
            b"+" => Ok(Id::MAX),
            _ => Id::parse_with(text, default_sequence),
        }
    }

    /// Parses the start of a range, which `(` excludes.
    pub fn parse_start(text: &[u8]) -> Result<Id, &'static str> {
        match text {
            [b'(', id @ ..] => Id::parse(id)?.next().ok_or("invalid start ID for the interval"),
            _ => Id::parse_bound(text, 0),
        }
    }

    /// Parses both ends of a range.
    pub fn parse_range(start: &[u8], end: &[u8]) -> Result<RangeInclusive<Id>, &'static str> {
        let start = Id::parse_start(start)?;
        let end = match end {
            [b'(', id @ ..] => {
                Id::parse_with(id, u64::MAX)?.previous().ok_or("invalid end ID for the interval")?
            }
            _ => Id::parse_bound(end, u64::MAX)?,
        };
        Ok(start..=end)
    }

    pub fn text(self) -> String {
        format!("{}-{}", self.ms(), self.0 as u64)
    }

    pub fn reply(self) -> Reply {
        Reply::Bulk(self.text().into())
    }
}
