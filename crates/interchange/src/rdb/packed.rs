//! The encodings in which Redis packs a small collection into one string.
//!
//! Each is a sequence of items, which are strings or integers. Only what is needed to walk forward is read. In particular,
//! the count in a header is ignored where it can overflow. `None` always means that the bytes are damaged.

use std::borrow::Cow;

const END: u8 = 0xff;

#[derive(Clone, Copy)]
pub(super) enum Packing {
    /// Hashes before Redis 2.6.
    Zipmap,
    /// Before Redis 7.0.
    Ziplist,
    Listpack,
    /// Sets of integers.
    Intset,
}

/// A string, or the decimal text of an integer.
type Item<'a> = Cow<'a, [u8]>;

/// The items that are not read yet.
pub(super) struct Items<'a> {
    packing: Packing,
    rest: &'a [u8],
    /// The size of each integer in an intset.
    integer_bytes: usize,
    /// Whether the next item of a zipmap is a value.
    is_value: bool,
}

impl<'a> Items<'a> {
    pub(super) fn new(packing: Packing, bytes: &'a [u8]) -> Option<Items<'a>> {
        let mut items = Items { packing, rest: bytes, integer_bytes: 0, is_value: false };
        let ignored_bytes = match packing {
            Packing::Intset => {
                items.integer_bytes = items.length().filter(|width| [2, 4, 8].contains(width))?;
                return (items.length()?.checked_mul(items.integer_bytes)? == items.rest.len())
                    .then_some(items);
            }
            Packing::Ziplist | Packing::Listpack if items.length()? != bytes.len() => return None,
            Packing::Zipmap => 1,
            Packing::Ziplist => 6,
            Packing::Listpack => 2,
        };
        items.rest = items.rest.get(ignored_bytes..)?.strip_suffix(&[END])?;
        Some(items)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(super) fn pop(&mut self) -> Option<Item<'a>> {
        match self.packing {
            Packing::Zipmap => self.zipmap_item(),
            Packing::Ziplist => self.ziplist_item(),
            Packing::Listpack => self.listpack_item(),
            Packing::Intset => self.integer(self.integer_bytes),
        }
    }

    fn zipmap_item(&mut self) -> Option<Item<'a>> {
        let length = self.short_length()?;
        let padding = if self.is_value { self.byte()? } else { 0 };
        self.is_value = !self.is_value;
        let item = self.take(length)?;
        self.take(padding.into())?;
        Some(item)
    }

    fn ziplist_item(&mut self) -> Option<Item<'a>> {
        let _previous_length = self.short_length()?;
        match self.byte()? {
            length @ 0..0x40 => self.take(length.into()),
            high @ 0x40..0x80 => self.with_low_byte(high & 0x3f).and_then(|length| self.take(length.into())),
            0x80 => self.array().and_then(|length| self.take(u32::from_be_bytes(length) as usize)),
            0xfe => self.integer(1),
            0xc0 => self.integer(2),
            0xf0 => self.integer(3),
            0xd0 => self.integer(4),
            0xe0 => self.integer(8),
            small @ 0xf1..=0xfd => Some(decimal(small - 0xf1)),
            _ => None,
        }
    }

    fn listpack_item(&mut self) -> Option<Item<'a>> {
        let before = self.rest.len();
        let item = match self.byte()? {
            small @ 0..0x80 => Some(decimal(small)),
            length @ 0x80..0xc0 => self.take((length & 0x3f).into()),
            // A signed integer of 13 bits.
            high @ 0xc0..0xe0 => Some(decimal((self.with_low_byte(high)? << 3).cast_signed() >> 3)),
            high @ 0xe0..0xf0 => self.with_low_byte(high & 0x0f).and_then(|length| self.take(length.into())),
            0xf0 => self.length().and_then(|length| self.take(length)),
            0xf1 => self.integer(2),
            0xf2 => self.integer(3),
            0xf3 => self.integer(4),
            0xf4 => self.integer(8),
            _ => None,
        }?;
        // The size of the item follows, with seven bits in each byte. Some sizes, such as 16,383, may have a leading zero.
        let (size, mut stored) = (before - self.rest.len(), 0);
        self.rest = self.rest.strip_prefix(&[0]).unwrap_or(self.rest);
        for _ in 0..=size.ilog2() / 7 {
            stored = stored << 7 | usize::from(self.byte()? & 0x7f);
        }
        (stored == size).then_some(item)
    }

    /// A signed little-endian integer.
    fn integer(&mut self, width: usize) -> Option<Item<'a>> {
        let mut bytes = [0; 8];
        bytes[8 - width..].copy_from_slice(&self.take(width)?);
        Some(decimal(i64::from_le_bytes(bytes) >> (64 - 8 * width)))
    }

    /// A length of one or five bytes.
    fn short_length(&mut self) -> Option<usize> {
        match self.byte()? {
            END => None,
            0xfe => self.length(),
            length => Some(length.into()),
        }
    }

    fn length(&mut self) -> Option<usize> {
        Some(u32::from_le_bytes(self.array()?) as usize)
    }

    fn with_low_byte(&mut self, high: u8) -> Option<u16> {
        Some(u16::from_be_bytes([high, self.byte()?]))
    }

    fn byte(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }

    fn array(&mut self) -> Option<[u8; 4]> {
        self.take(4)?.first_chunk().copied()
    }

    fn take(&mut self, count: usize) -> Option<Item<'a>> {
        self.rest.split_off(..count).map(Cow::Borrowed)
    }
}

fn decimal(integer: impl Into<i64>) -> Item<'static> {
    integer.into().to_string().into_bytes().into()
}
