//! Reads a stream with its consumer groups as [rows](crate::stream). One that is rejected is still read to its end.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;

use quorate_types::collection::{Element, Kind};
use quorate_types::limits::VALUE_BYTES_MAX;

use super::PartSink;
use super::input::Input;
use super::layouts::Part::Numbers;
use super::layouts::{PRODUCERS, skip};
use super::packed::{Items, Packing};
use crate::elements::Elements;
use crate::entry::{Part, Value};
use crate::stream;

/// The types of streams, each of which adds fields to the one before it.
pub(super) const TYPES: [u8; 5] = [15, WITH_COUNTERS, WITH_ACTIVE_TIMES, WITH_PRODUCERS, WITH_RELEASED];
pub(super) const WITH_COUNTERS: u8 = 19;
const WITH_ACTIVE_TIMES: u8 = 21;
const WITH_PRODUCERS: u8 = 26;
const WITH_RELEASED: u8 = 27;

/// The flags of an entry.
const IS_DELETED: i64 = 1;
pub(super) const HAS_COMMON_FIELDS: i64 = 2;

/// The time and the sequence number of an id, as they are stored.
type Id = [u8; 16];
type Words<'a> = Vec<Cow<'a, [u8]>>;

/// The last part of a stream of the type `code`, or why it is rejected.
pub(super) fn read(
    input: &mut Input<'_>,
    code: u8,
    parts: PartSink<'_>,
) -> io::Result<Result<Value, String>> {
    let rows = Elements::new(Kind::List, VALUE_BYTES_MAX);
    let mut reader = Reader { input, code, rows, part: Part::first(None), parts };
    (0..reader.input.number()?).try_for_each(|_| reader.node())?;
    reader.state()?;
    (0..reader.input.number()?).try_for_each(|_| reader.group())?;
    if code >= WITH_PRODUCERS {
        skip(reader.input, &[Numbers(2), PRODUCERS, Numbers(2)])?;
    }
    Ok(reader.rows.finish().map(|rows| reader.part.finish(rows)))
}

struct Reader<'a, 'source, 'sink> {
    input: &'a mut Input<'source>,
    code: u8,
    rows: Elements,
    part: Part,
    parts: PartSink<'sink>,
}

impl Reader<'_, '_, '_> {
    fn add<Word: AsRef<[u8]>>(&mut self, words: &[Word]) -> io::Result<()> {
        // Rows repeat names that the input has only once, so encoding those that nobody takes could cost far more than reading it.
        if self.rows.is_rejected() {
            return Ok(());
        }
        if let Some(rows) = self.rows.take_part() {
            (self.parts)(self.part.fill(rows))?;
        }
        self.rows.push(Element::new(&stream::encode(words)));
        Ok(())
    }

    /// A string that is too large rejects the stream, and is returned as empty.
    fn string(&mut self) -> io::Result<Vec<u8>> {
        let string = self.input.string(VALUE_BYTES_MAX)?;
        if string.is_none() {
            self.rows.reject_as_too_large();
        }
        Ok(string.unwrap_or_default())
    }

    fn id(&mut self) -> io::Result<Vec<u8>> {
        Ok(format!("{}-{}", self.input.number()?, self.input.number()?).into())
    }

    /// Reads some entries, whose ids are relative to the one before them.
    fn node(&mut self) -> io::Result<()> {
        let (base, packed) = (self.string()?, self.string()?);
        if self.rows.is_rejected() {
            return Ok(());
        }
        let damaged = |input: &Input<'_>| input.unexpected("an invalid stream");
        let mut node = Node::new(&base, &packed).ok_or_else(|| damaged(self.input))?;
        while !node.items.is_empty() {
            let (flags, words) = node.entry().ok_or_else(|| damaged(self.input))?;
            if flags & IS_DELETED == 0 {
                self.add(&words)?;
            }
        }
        Ok(())
    }

    fn state(&mut self) -> io::Result<()> {
        let (length, last) = (self.input.number()?, self.id()?);
        let (_first, deleted, added) = if self.code >= WITH_COUNTERS {
            (self.id()?, self.id()?, self.input.number()?)
        } else {
            (Vec::new(), b"0-0".to_vec(), length)
        };
        self.add(&[&b"state"[..], &last, added.to_string().as_bytes(), &deleted])
    }

    fn group(&mut self) -> io::Result<()> {
        let (name, last) = (self.string()?, self.id()?);
        let read = if self.code >= WITH_COUNTERS { self.input.number()?.cast_signed() } else { -1 };
        self.add(&[&b"group"[..], &name, &last, read.to_string().as_bytes()])?;
        // The deliveries come first, and the consumers then list only their ids.
        let mut pending = BTreeMap::new();
        for _ in 0..self.input.number()? {
            let id: Id = self.input.array()?;
            pending.insert(id, [u64::from_le_bytes(self.input.array()?), self.input.number()?]);
        }
        for _ in 0..self.input.number()? {
            let consumer = self.string()?;
            self.input.skip(if self.code >= WITH_ACTIVE_TIMES { 16 } else { 8 })?;
            self.add(&[&b"consumer"[..], &name, &consumer])?;
            self.pending(&name, &consumer, &pending)?;
        }
        // Entries that were released with XNACK have no consumer. They stay pending, so that they can be claimed.
        if self.code >= WITH_RELEASED { self.pending(&name, b"", &pending) } else { Ok(()) }
    }

    fn pending(
        &mut self,
        group: &[u8],
        consumer: &[u8],
        deliveries: &BTreeMap<Id, [u64; 2]>,
    ) -> io::Result<()> {
        (0..self.input.number()?).try_for_each(|_| {
            let id = self.input.array()?;
            let delivery =
                deliveries.get(&id).ok_or_else(|| self.input.unexpected("an unknown pending entry"))?;
            let [at_ms, count] = delivery.map(|number| number.to_string().into_bytes());
            self.add(&[&b"pending"[..], group, consumer, &id_text(id, [0, 0]), &at_ms, &count])
        })
    }
}

/// The text of the id whose two numbers are those of `base` plus `offsets`.
fn id_text(base: Id, offsets: [i64; 2]) -> Vec<u8> {
    let base = u128::from_be_bytes(base);
    let (ms, sequence) = ((base >> 64) as u64, base as u64);
    format!("{}-{}", ms.wrapping_add_signed(offsets[0]), sequence.wrapping_add_signed(offsets[1])).into()
}

/// The entries of one listpack. `None` always means that it is damaged.
struct Node<'a> {
    base: Id,
    /// The names of the fields that most entries have.
    common_fields: Words<'a>,
    items: Items<'a>,
}

impl<'a> Node<'a> {
    fn new(base: &[u8], packed: &'a [u8]) -> Option<Node<'a>> {
        let items = Items::new(Packing::Listpack, packed)?;
        let mut node = Node { base: base.try_into().ok()?, common_fields: Vec::new(), items };
        let [_live, _deleted, fields] = [node.integer()?, node.integer()?, node.integer()?];
        node.common_fields = (0..fields).map(|_| node.items.pop()).collect::<Option<_>>()?;
        (node.integer()? == 0).then_some(node)
    }

    fn integer(&mut self) -> Option<i64> {
        str::from_utf8(&self.items.pop()?).ok()?.parse().ok()
    }

    /// The flags and the words of the next entry.
    fn entry(&mut self) -> Option<(i64, Words<'a>)> {
        let (flags, offsets) = (self.integer()?, [self.integer()?, self.integer()?]);
        let mut words = vec![id_text(self.base, offsets).into()];
        if flags & HAS_COMMON_FIELDS == 0 {
            for _ in 0..self.integer()? {
                words.extend([self.items.pop()?, self.items.pop()?]);
            }
        } else {
            for field in &self.common_fields {
                words.extend([field.clone(), self.items.pop()?]);
            }
        }
        // The number of items ends each entry, for reading backwards.
        self.integer().map(|_| (flags, words))
    }
}
