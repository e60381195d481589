//! Hashes, sets, sorted sets and lists, each encoded as one ordinary value.
//!
//! ```text
//! mark (8 bytes) | kind u8 | format u8 | count varint | elements
//! ```
//!
//! The type is part of the value, so the store, repair and backups treat a collection like any other bytes. A value that does
//! not begin with [`MARK`] is a string. docs/internals/formats.md has the details.
//!
//! A [`Collection`] is a view of the encoded bytes, and reading it allocates nothing. To change one, split it where it
//! changes and give the parts to a [`Builder`], which copies each part in one piece.

use std::cmp::Ordering;

mod builder;
pub(crate) mod head;
mod score;

pub use builder::header_bytes;
pub use builder::{Builder, encode};
pub use score::{parse_score, score_text};

/// The first bytes of every collection. They are not valid UTF-8, so no text begins with them.
pub const MARK: [u8; 8] = [0xc1, 0x51, 0x7e, 0x9b, 0x03, 0xe8, 0x5a, 0xd4];
/// How many bytes at the start of a value determine its type.
pub const TYPE_BYTES: usize = MARK.len() + 1;
/// Why a string that begins with [`MARK`] is refused.
pub const MARK_REFUSAL: &str = "a string cannot begin with the bytes c1517e9b03e85ad4, which mark a hash, set or list; \
    nothing was written. Encode the value, or put a prefix before it";
const FORMAT: u8 = 1;
const VARINT_BYTES_MAX: usize = 5;

/// Whether `value` claims to be a collection.
#[inline]
pub fn has_mark(value: &[u8]) -> bool {
    value.first_chunk() == Some(&MARK)
}

/// The type of `value`, as `TYPE` of Redis names it; `unknown` if no known kind follows the mark.
pub fn type_name(value: &[u8]) -> &'static str {
    if !has_mark(value) {
        return "string";
    }
    match value.get(MARK.len()) {
        Some(&head::Head::STREAM) => "stream",
        code => code.and_then(|code| Kind::from_code(*code)).map_or("unknown", Kind::name),
    }
}

/// Checks that `value` may be stored: it is a string, or a valid collection without duplicates.
pub fn check(value: &[u8]) -> Result<(), Invalid> {
    let Some(collection) = Collection::parse(value)? else { return Ok(()) };
    if collection.kind == Kind::List {
        return Ok(());
    }
    let mut members: Vec<_> = collection.iter().map(|element| element.member).collect();
    members.sort_unstable();
    if members.windows(2).any(|pair| pair[0] == pair[1]) { Err(Invalid::Duplicate) } else { Ok(()) }
}

/// Why bytes or elements are not a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Invalid {
    /// A later release may have written it.
    #[error("the collection has kind {kind} and format {format}, which this release does not know")]
    Unknown {
        /// The code of its kind.
        kind: u8,
        /// The version of its format.
        format: u8,
    },
    /// It is cut short, or has bytes after its last element.
    #[error("the length of the collection does not match its elements")]
    Length,
    /// A key whose last element is removed is deleted instead.
    #[error("the collection has no elements")]
    Empty,
    /// The members of a set or sorted set do not ascend.
    #[error("the members of the collection are out of order")]
    Order,
    /// Only a list may have an element twice.
    #[error("the collection has a field or member twice")]
    Duplicate,
    /// A score is NaN.
    #[error("a score of the collection is not a number")]
    NotANumber,
}

/// The type of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Fields with values, in the order in which they were added.
    Hash = 1,
    /// Members, in the order of their bytes.
    Set = 2,
    /// Members with scores, ordered by score and then by member.
    SortedSet = 3,
    /// Elements, in the order of their positions.
    List = 4,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Kind; 4] = [Kind::Hash, Kind::Set, Kind::SortedSet, Kind::List];

    /// The name that `TYPE` of Redis returns.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Hash => "hash",
            Kind::Set => "set",
            Kind::SortedSet => "zset",
            Kind::List => "list",
        }
    }

    /// The kind with this [`name`](Kind::name).
    pub fn from_name(name: &str) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| kind.name() == name)
    }

    fn from_code(code: u8) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| *kind as u8 == code)
    }

    fn is_sorted(self) -> bool {
        matches!(self, Kind::Set | Kind::SortedSet)
    }
}

/// An element of a collection of any kind.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Element<'a> {
    /// The name of a field, the member of a set or sorted set, or the element of a list.
    pub member: &'a [u8],
    /// The value of a field; empty outside a hash.
    pub value: &'a [u8],
    /// The score; zero outside a sorted set.
    pub score: f64,
}

impl<'a> Element<'a> {
    /// A member of a set, or an element of a list.
    pub fn new(member: &'a [u8]) -> Element<'a> {
        Element::scored(member, 0.0)
    }

    /// A field of a hash.
    pub fn field(name: &'a [u8], value: &'a [u8]) -> Element<'a> {
        Element { member: name, value, score: 0.0 }
    }

    /// A member of a sorted set.
    pub fn scored(member: &'a [u8], score: f64) -> Element<'a> {
        Element { member, value: &[], score }
    }

    /// Whether `member` is its member.
    #[inline]
    pub fn has_member(&self, member: &[u8]) -> bool {
        // Members often have one length and one prefix. Comparing their ends first spares a search most calls of `memcmp`.
        self.member.last_chunk::<4>() == member.last_chunk() && self.member == member
    }

    /// The order of sets and sorted sets: by score, and then by member.
    #[inline]
    pub fn order(&self, other: &Element<'_>) -> Ordering {
        // Searches and validation nearly always end here.
        if self.score < other.score {
            return Ordering::Less;
        }
        // Adding zero turns -0 into 0, so that the two are equal.
        (self.score + 0.0).total_cmp(&(other.score + 0.0)).then_with(|| self.member.cmp(other.member))
    }
}

/// The encoded elements of a collection, or of a contiguous part of one.
#[derive(Clone, Copy, Debug)]
pub struct Collection<'a> {
    kind: Kind,
    len: usize,
    bytes: &'a [u8],
}

impl<'a> Collection<'a> {
    /// A collection without elements, which stands for an absent key.
    pub fn empty(kind: Kind) -> Collection<'a> {
        Collection { kind, len: 0, bytes: &[] }
    }

    /// The `len` elements whose [`encoded`](Collection::encoded) form is `bytes`.
    pub fn from_encoded(kind: Kind, len: usize, bytes: &'a [u8]) -> Collection<'a> {
        Collection { kind, len, bytes }
    }

    /// Its elements without a header.
    pub fn encoded(&self) -> &'a [u8] {
        self.bytes
    }

    /// The collection in `value`, or `None` if it is a string.
    ///
    /// It takes one pass and does not allocate, so it leaves the search for duplicates to [`check`].
    pub fn parse(value: &'a [u8]) -> Result<Option<Collection<'a>>, Invalid> {
        let collection = Collection::parse_header(value)?;
        collection.map(Collection::check_elements).transpose()?;
        Ok(collection)
    }

    /// Like [`Collection::parse`] in constant time, for a value that is known to be valid.
    /// If it is not, the elements end early.
    pub fn parse_header(value: &'a [u8]) -> Result<Option<Collection<'a>>, Invalid> {
        let Some(rest) = value.strip_prefix(&MARK) else { return Ok(None) };
        let (&[kind, format], mut bytes) = rest.split_first_chunk().ok_or(Invalid::Length)?;
        let known = Kind::from_code(kind).filter(|_| format == FORMAT);
        let kind = known.ok_or(Invalid::Unknown { kind, format })?;
        match take_varint(&mut bytes) {
            Some(0) => Err(Invalid::Empty),
            Some(len) if len <= bytes.len() => Ok(Some(Collection { kind, len, bytes })),
            _ => Err(Invalid::Length),
        }
    }

    fn check_elements(mut self) -> Result<(), Invalid> {
        let mut previous: Option<Element<'_>> = None;
        if !self.kind.is_sorted() {
            self = self.skip(self.len);
        }
        while let Some(element) = self.pop_front() {
            match previous.replace(element).map(|previous| previous.order(&element)) {
                _ if element.score.is_nan() => return Err(Invalid::NotANumber),
                Some(Ordering::Equal) => return Err(Invalid::Duplicate),
                Some(Ordering::Greater) => return Err(Invalid::Order),
                Some(Ordering::Less) | None => {}
            }
        }
        if self.len == 0 && self.bytes.is_empty() { Ok(()) } else { Err(Invalid::Length) }
    }

    /// Its type.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// The number of elements.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has no elements.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The elements in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Element<'a>> + Clone + use<'a> {
        Elements(*self)
    }

    /// Removes the first element from this view, and returns it.
    #[inline]
    pub fn pop_front(&mut self) -> Option<Element<'a>> {
        let (len, mut bytes, mut score) = (self.len.checked_sub(1)?, self.bytes, &[0; 8]);
        if self.kind == Kind::SortedSet {
            (score, bytes) = bytes.split_first_chunk()?;
        }
        let member = take_bytes(&mut bytes)?;
        let value = if self.kind == Kind::Hash { take_bytes(&mut bytes)? } else { &[] };
        (self.len, self.bytes) = (len, bytes);
        Some(Element { member, value, score: f64::from_le_bytes(*score) })
    }

    /// Removes elements from the front of this view as long as `matches` holds, and returns them.
    #[expect(clippy::return_self_not_must_use, reason = "ignoring the result skips the elements")]
    pub fn take_while(&mut self, mut matches: impl FnMut(Element<'a>) -> bool) -> Collection<'a> {
        let (whole, mut rest) = (*self, *self);
        while rest.pop_front().is_some_and(&mut matches) {
            *self = rest;
        }
        let bytes = &whole.bytes[..whole.bytes.len() - self.bytes.len()];
        Collection { kind: self.kind, len: whole.len - self.len, bytes }
    }

    /// The first `count` elements, or all if there are fewer, and the others.
    pub fn split_at(self, count: usize) -> (Collection<'a>, Collection<'a>) {
        if count >= self.len {
            return (self, Collection::empty(self.kind));
        }
        let rest = self.skip(count);
        let bytes = &self.bytes[..self.bytes.len() - rest.bytes.len()];
        (Collection { kind: self.kind, len: self.len - rest.len, bytes }, rest)
    }

    /// What is left after `count` elements, which must not exceed its length, or from the first invalid one on.
    fn skip(mut self, count: usize) -> Collection<'a> {
        let end = self.len - count;
        // The list of a queue has many short elements, and each pop passes all of them.
        if self.kind == Kind::List {
            let mut at = 0;
            while self.len > end
                && let Some(&len @ ..0x80) = self.bytes.get(at)
                && at + usize::from(len) < self.bytes.len()
            {
                (at, self.len) = (at + 1 + usize::from(len), self.len - 1);
            }
            self.bytes = &self.bytes[at..];
        }
        while self.len > end && self.pop_front().is_some() {}
        self
    }
}

#[derive(Clone)]
struct Elements<'a>(Collection<'a>);

impl<'a> Iterator for Elements<'a> {
    type Item = Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<Element<'a>> {
        self.0.pop_front()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.0.len, Some(self.0.len))
    }
}

impl ExactSizeIterator for Elements<'_> {}

#[inline]
fn take_bytes<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = take_varint(bytes)?;
    bytes.split_off(..len)
}

/// Accepts only the shortest form, so that a collection has one encoding.
#[inline]
fn take_varint(bytes: &mut &[u8]) -> Option<usize> {
    let mut number = 0;
    for index in 0..VARINT_BYTES_MAX {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            return usize::try_from(number).ok().filter(|_| index == 0 || byte != 0);
        }
    }
    None
}

#[cfg(test)]
mod tests;
