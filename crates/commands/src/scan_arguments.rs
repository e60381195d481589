//! The arguments of `SCAN`. Its cursors are positions on the ring, as numbers below 2^53, which clients can store as doubles.
//!
//! ```text
//!  51         24 23    16 15     0
//! | place: 28    | rest: 8 | MARK  |
//! ```
//!
//! `place` is the first 28 bits of the token to continue at, `rest` the number of sections after that of the token
//! that the node must still scan for a cluster client. Nodes keep no state between calls.
//!
//! Any other number below 2^63 is a long cursor: the first 63 bits of a token, from which the scan covers the whole ring.
//! `RANDOMKEY` begins at one.

use bytes::Bytes;
use quorate_types::Token;

use crate::args::{Args, SYNTAX_ERROR};

/// The default of `COUNT`. Redis has 10, but here each call takes a request to every shard of several nodes.
pub(crate) const SCAN_COUNT_DEFAULT: usize = 250;
/// The maximum of `COUNT`.
pub const SCAN_COUNT_MAX: i64 = 100_000;

const PLACE_BITS: u32 = 28;
const LONG_PLACE_BITS: u32 = 63;
const REST_BITS: u32 = 8;
const MARK_BITS: u32 = 16;
const MARK: u64 = 0x5ca9;

/// The arguments of one call of `SCAN`.
#[derive(Debug)]
pub struct ScanArguments {
    /// `None`: from the start.
    pub cursor: Option<Cursor>,
    /// The argument of `MATCH`, unless it matches all keys.
    pub pattern: Option<Bytes>,
    /// The number of keys after which the call ends.
    pub count: usize,
    /// The argument of `TYPE`, in lower case.
    pub type_name: Option<String>,
}

impl ScanArguments {
    /// Parses a command that has at least its cursor.
    pub fn parse(args: &Args<'_>) -> Result<ScanArguments, &'static str> {
        let number = str::from_utf8(args.at(1)).ok().and_then(|text| text.parse::<u64>().ok());
        let cursor = match number {
            Some(0) => None,
            _ => Some(number.and_then(Cursor::from_number).ok_or("invalid cursor")?),
        };
        let mut parsed = ScanArguments { cursor, pattern: None, count: SCAN_COUNT_DEFAULT, type_name: None };
        for at in (2..args.len()).step_by(2) {
            if at + 1 == args.len() {
                return Err(SYNTAX_ERROR);
            } else if args.is(at, "MATCH") {
                parsed.pattern = Some(args.bytes(at + 1)).filter(|pattern| &pattern[..] != b"*");
            } else if args.is(at, "COUNT") {
                let count @ 1.. = args.number(at + 1)? else { return Err(SYNTAX_ERROR) };
                parsed.count = count.min(SCAN_COUNT_MAX) as usize;
            } else if args.is(at, "TYPE") {
                parsed.type_name = Some(args.text(at + 1).to_lowercase());
            } else {
                return Err(SYNTAX_ERROR);
            }
        }
        Ok(parsed)
    }
}

/// The position on the ring at which a `SCAN` continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// The first token of the place.
    pub from: Token,
    /// The number of sections that follow.
    pub rest: usize,
    /// Whether it is a long cursor.
    pub is_long: bool,
}

impl Cursor {
    /// The start of the ring.
    pub(crate) const START: Cursor = Cursor { from: Token(0), rest: 0, is_long: false };
    /// The maximum of `rest`.
    pub const REST_MAX: usize = (1 << REST_BITS) - 1;

    /// Decodes a cursor other than 0; `None` if it is invalid.
    pub fn from_number(number: u64) -> Option<Cursor> {
        let is_short =
            number >> (PLACE_BITS + REST_BITS + MARK_BITS) == 0 && number & mask(MARK_BITS) == MARK;
        if is_short {
            let rest = number >> MARK_BITS & mask(REST_BITS);
            let place = number >> (MARK_BITS + REST_BITS);
            return Some(Cursor {
                from: Token(place << (64 - PLACE_BITS)),
                rest: rest as usize,
                is_long: false,
            });
        }
        let from = Token(number << (64 - LONG_PLACE_BITS));
        (number >> LONG_PLACE_BITS == 0).then_some(Cursor { from, rest: 0, is_long: true })
    }

    /// The number that the client gets.
    pub fn number(self) -> u64 {
        if self.is_long {
            return self.from.0 >> (64 - LONG_PLACE_BITS);
        }
        let place = self.from.0 >> (64 - PLACE_BITS);
        (place << REST_BITS | self.rest.min(Cursor::REST_MAX) as u64) << MARK_BITS | MARK
    }

    /// The first token of the place of `token`.
    pub fn place(self, token: Token) -> Token {
        let bits = if self.is_long { LONG_PLACE_BITS } else { PLACE_BITS };
        Token(token.0 & !mask(64 - bits))
    }
}

const fn mask(bits: u32) -> u64 {
    (1 << bits) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_survives_conversion_to_a_double() {
        let tokens = (0..64).flat_map(|bit| [1 << bit, u64::MAX >> bit]).chain([0]);
        for (token, rest) in tokens.flat_map(|token| (0..=Cursor::REST_MAX).map(move |rest| (token, rest))) {
            let cursor = Cursor { from: Cursor::START.place(Token(token)), rest, ..Cursor::START };
            let number = cursor.number();
            assert!(number > 0 && number < 1 << 53, "{cursor:?}");
            assert_eq!(Cursor::from_number(number as f64 as u64), Some(cursor));
        }
    }

    #[test]
    fn a_long_cursor_remains_long() {
        for number in [1, 5 << 40, 1 << 53, (1 << 63) - 1] {
            let cursor = Cursor::from_number(number).unwrap();
            assert_eq!(cursor, Cursor { from: Token(number << 1), rest: 0, is_long: true });
            assert_eq!(cursor.number(), number);
        }
        assert_eq!(Cursor::from_number(1 << 63), None);
    }
}
