//! Encodes collections.

use bytes::{Buf, BufMut, Bytes};

use super::{Collection, Element, FORMAT, Invalid, Kind, MARK, VARINT_BYTES_MAX, check};

const HEADER_BYTES_MAX: usize = MARK.len() + 2 + VARINT_BYTES_MAX;
/// Room for a few new elements, so that most changes allocate once.
const SPARE_BYTES: usize = 128;

/// Encodes `elements` as a value. Those of a set or sorted set may come in any order.
pub fn encode<'a>(kind: Kind, elements: impl IntoIterator<Item = Element<'a>>) -> Result<Bytes, Invalid> {
    let mut builder = Builder::replacing(Collection::empty(kind));
    if kind.is_sorted() {
        let mut sorted = Vec::from_iter(elements);
        sorted.sort_unstable_by(Element::order);
        builder.extend(sorted);
    } else {
        builder.extend(elements);
    }
    let value = builder.finish().ok_or(Invalid::Empty)?;
    check(&value)?;
    Ok(value)
}

/// The bytes before the elements in a collection of `len` elements. An empty collection has no bytes at all.
pub fn header_bytes(len: usize) -> usize {
    len.checked_ilog2().map_or(0, |bits| MARK.len() + 2 + bits as usize / 7 + 1)
}

/// A collection that is written from front to back. The caller keeps the order of its kind, and adds no duplicates.
#[derive(Debug)]
pub struct Builder {
    kind: Kind,
    len: usize,
    /// Room for the header, whose length depends on the final count, and then the elements.
    bytes: Vec<u8>,
}

impl Builder {
    /// An empty collection of the same kind as `old`, with capacity for its elements.
    pub fn replacing(old: Collection<'_>) -> Builder {
        Builder::with_capacity(old.kind, old.bytes.len() + SPARE_BYTES)
    }

    /// An empty collection with capacity for `element_bytes` of encoded elements.
    pub fn with_capacity(kind: Kind, element_bytes: usize) -> Builder {
        let mut bytes = Vec::with_capacity(HEADER_BYTES_MAX + element_bytes);
        bytes.resize(HEADER_BYTES_MAX, 0);
        Builder { kind, len: 0, bytes }
    }

    /// The number of elements so far.
    pub fn count(&self) -> usize {
        self.len
    }

    /// Adds an element at the end.
    pub fn push(&mut self, element: Element<'_>) {
        if self.kind == Kind::SortedSet {
            self.bytes.put_f64_le(element.score);
        }
        self.put_bytes(element.member);
        if self.kind == Kind::Hash {
            self.put_bytes(element.value);
        }
        self.len += 1;
    }

    /// Adds the elements of `part` at the end, without decoding them. Panics if it is of another kind.
    pub fn append(&mut self, part: Collection<'_>) {
        assert_eq!(self.kind, part.kind);
        self.bytes.extend_from_slice(part.bytes);
        self.len += part.len;
    }

    /// The value, or `None` if there are no elements.
    pub fn finish(mut self) -> Option<Bytes> {
        let start = (self.len > 0).then(|| HEADER_BYTES_MAX - header_bytes(self.len))?;
        let mut header = &mut self.bytes[start..];
        header.put_slice(&MARK);
        header.put_slice(&[self.kind as u8, FORMAT]);
        put_varint(&mut header, self.len);
        // Memory limits count only the length of a value, so release its unused capacity.
        self.bytes.shrink_to(self.bytes.len() + 2 * SPARE_BYTES);
        let mut value = Bytes::from(self.bytes);
        value.advance(start);
        Some(value)
    }

    fn put_bytes(&mut self, bytes: &[u8]) {
        put_varint(&mut self.bytes, bytes.len());
        self.bytes.extend_from_slice(bytes);
    }
}

impl<'a> Extend<Element<'a>> for Builder {
    fn extend<Elements: IntoIterator<Item = Element<'a>>>(&mut self, elements: Elements) {
        for element in elements {
            self.push(element);
        }
    }
}

fn put_varint(out: &mut impl BufMut, mut number: usize) {
    while number >= 0x80 {
        out.put_u8(number as u8 | 0x80);
        number >>= 7;
    }
    out.put_u8(number as u8);
}
