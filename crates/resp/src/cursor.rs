//! The cursors of `SCAN`: positions on the ring as numbers below 2^53, which clients can store as doubles.
//!
//! ```text
//!  51         24 23    16 15     0
//! | place: 28    | rest: 8 | MARK  |
//! ```
//!
//! `place` is the first 28 bits of the token to continue at, `rest` the number of sections after that of the token
//! ([`RingSections`](crate::sections::RingSections)). Nodes keep no state between calls.
//!
//! Nodes of release 0.1.0 return long cursors, the first 63 bits of a token. During a rolling upgrade, a scan that one of them
//! started continues with long cursors at any node. Long cursors below 2^53 are in the first of the 4,096 partitions; one in
//! 65,536 of them is mistaken for a short one.

use quorate_types::Token;

const PLACE_BITS: u32 = 28;
const LONG_PLACE_BITS: u32 = 63;
const REST_BITS: u32 = 8;
const MARK_BITS: u32 = 16;
const MARK: u64 = 0x5ca9;

/// The position on the ring at which a `SCAN` continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    /// The first token of the place.
    pub(crate) from: Token,
    pub(crate) rest: usize,
    /// Whether it is a long cursor.
    pub(crate) is_long: bool,
}

impl Cursor {
    /// The maximum of `rest`.
    pub(crate) const REST_MAX: usize = (1 << REST_BITS) - 1;

    /// Decodes a cursor other than 0; `None` if it is invalid.
    pub(crate) fn from_number(number: u64) -> Option<Cursor> {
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

    pub(crate) fn number(self) -> u64 {
        if self.is_long {
            return self.from.0 >> (64 - LONG_PLACE_BITS);
        }
        let place = self.from.0 >> (64 - PLACE_BITS);
        (place << REST_BITS | self.rest.min(Cursor::REST_MAX) as u64) << MARK_BITS | MARK
    }

    /// The first token of the place of `token`.
    pub(crate) fn place(self, token: Token) -> Token {
        let bits = if self.is_long { LONG_PLACE_BITS } else { PLACE_BITS };
        Token(token.0 & !mask(64 - bits))
    }
}

const fn mask(bits: u32) -> u64 {
    (1 << bits) - 1
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_cursor_survives_conversion_to_a_double(token in any::<u64>(), rest in 0..=Cursor::REST_MAX) {
            let begin = Cursor { from: Token(0), rest, is_long: false };
            let cursor = Cursor { from: begin.place(Token(token)), ..begin };
            let number = cursor.number();
            prop_assert!(number > 0 && number < 1 << 53);
            prop_assert_eq!(Cursor::from_number(number as f64 as u64), Some(cursor));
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
