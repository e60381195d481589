//! Reads hashes, sets, sorted sets and lists in all their encodings. One that is rejected is still read to its end.

use std::io;

use quorate_types::collection::{Element, Kind, parse_score};

use super::input::Input;
use super::packed::Packing::{Intset, Listpack, Ziplist, Zipmap};
use super::packed::{Items, Packing};
use super::{HASH, LIST, PartSink, SET, SORTED_SET};
use crate::elements::Elements;
use crate::entry::{Part, Value};

/// Packed elements take at most this many times their stored size, and a header.
const PACKED_GROWTH_MAX: usize = 4;
const PACKED_HEADER_BYTES_MAX: usize = 16;

const EXPIRING_FIELDS: &str = "it is a hash with fields that expire, and here only a whole key can; remove their expiries with HPERSIST";

type Step = fn(&mut Reader<'_, '_, '_>) -> io::Result<()>;

/// A value of the type `code`, or why it is rejected; `None` if that type is not a collection.
pub(super) fn read(
    input: &mut Input<'_>,
    code: u8,
    bytes_max: usize,
    parts: Option<PartSink<'_>>,
) -> io::Result<Option<Result<Value, String>>> {
    let (kind, step): (_, Step) = match code {
        LIST => (Kind::List, |reader| reader.repeat(Reader::member)),
        10 => (Kind::List, |reader| reader.packed(Ziplist, packed_element)),
        14 => (Kind::List, |reader| reader.repeat(|reader| reader.packed(Ziplist, packed_element))),
        18 => (Kind::List, |reader| reader.repeat(Reader::quicklist_node)),
        SET => (Kind::Set, |reader| reader.repeat(Reader::member)),
        11 => (Kind::Set, |reader| reader.packed(Intset, packed_element)),
        20 => (Kind::Set, |reader| reader.packed(Listpack, packed_element)),
        3 => (Kind::SortedSet, |reader| reader.repeat(|reader| reader.scored(text_score))),
        SORTED_SET => (Kind::SortedSet, |reader| reader.repeat(|reader| reader.scored(binary_score))),
        12 => (Kind::SortedSet, |reader| reader.packed(Ziplist, packed_element)),
        17 => (Kind::SortedSet, |reader| reader.packed(Listpack, packed_element)),
        HASH => (Kind::Hash, |reader| reader.repeat(Reader::field)),
        9 => (Kind::Hash, |reader| reader.packed(Zipmap, packed_element)),
        13 => (Kind::Hash, |reader| reader.packed(Ziplist, packed_element)),
        16 => (Kind::Hash, |reader| reader.packed(Listpack, packed_element)),
        // Hashes whose fields can expire: one encoding of Valkey, and two of Redis that begin with the earliest expiry.
        22 => (Kind::Hash, |reader| reader.repeat(Reader::field_and_expiry)),
        24 => (Kind::Hash, |reader| {
            reader.input.skip(8)?;
            reader.repeat(Reader::expiry_and_field)
        }),
        25 => (Kind::Hash, |reader| {
            reader.input.skip(8)?;
            reader.packed(Listpack, packed_field_and_expiry)
        }),
        _ => return Ok(None),
    };
    let mut reader =
        Reader { input, elements: Elements::new(kind, bytes_max), part: Part::first(Some(kind)), parts };
    step(&mut reader)?;
    Ok(Some(reader.elements.finish().map(|elements| reader.part.finish(elements))))
}

struct Reader<'a, 'source, 'sink> {
    input: &'a mut Input<'source>,
    elements: Elements,
    part: Part,
    parts: Option<PartSink<'sink>>,
}

impl Reader<'_, '_, '_> {
    /// Reads a count, and runs `step` that many times.
    fn repeat(&mut self, step: fn(&mut Self) -> io::Result<()>) -> io::Result<()> {
        (0..self.input.number()?).try_for_each(|_| {
            if let Some(parts) = &mut self.parts
                && let Some(elements) = self.elements.take_part()
            {
                parts(self.part.fill(elements))?;
            }
            step(self)
        })
    }

    /// A string that does not fit rejects the collection, and is returned as empty.
    fn string(&mut self) -> io::Result<Vec<u8>> {
        let string = self.input.string(self.elements.room())?;
        if string.is_none() {
            self.elements.reject_as_too_large();
        }
        Ok(string.unwrap_or_default())
    }

    fn member(&mut self) -> io::Result<()> {
        let member = self.string()?;
        self.elements.push(Element::new(&member));
        Ok(())
    }

    fn scored(&mut self, score: fn(&mut Input<'_>) -> io::Result<f64>) -> io::Result<()> {
        let member = self.string()?;
        self.elements.push(Element::scored(&member, score(self.input)?));
        Ok(())
    }

    fn field(&mut self) -> io::Result<()> {
        let (name, value) = (self.string()?, self.string()?);
        self.elements.push(Element::field(&name, &value));
        Ok(())
    }

    fn field_and_expiry(&mut self) -> io::Result<()> {
        self.field()?;
        if i64::from_le_bytes(self.input.array()?) != -1 {
            self.elements.reject(|| EXPIRING_FIELDS.to_owned());
        }
        Ok(())
    }

    fn expiry_and_field(&mut self) -> io::Result<()> {
        if self.input.number()? != 0 {
            self.elements.reject(|| EXPIRING_FIELDS.to_owned());
        }
        self.field()
    }

    fn quicklist_node(&mut self) -> io::Result<()> {
        match self.input.number()? {
            1 => self.member(),
            2 => self.packed(Listpack, packed_element),
            _ => Err(self.input.unexpected("an unknown node of a list")),
        }
    }

    fn packed(
        &mut self,
        packing: Packing,
        push: fn(&mut Items<'_>, &mut Elements) -> Option<()>,
    ) -> io::Result<()> {
        let Some(bytes) =
            self.input.string(self.elements.room() * PACKED_GROWTH_MAX + PACKED_HEADER_BYTES_MAX)?
        else {
            self.elements.reject_as_too_large();
            return Ok(());
        };
        let damaged = || self.input.unexpected("an invalid collection");
        let mut items = Items::new(packing, &bytes).ok_or_else(damaged)?;
        while !items.is_empty() {
            push(&mut items, &mut self.elements).ok_or_else(damaged)?;
        }
        Ok(())
    }
}

fn packed_element(items: &mut Items<'_>, elements: &mut Elements) -> Option<()> {
    let member = items.pop()?;
    match elements.kind() {
        Kind::Hash => elements.push(Element::field(&member, &items.pop()?)),
        Kind::SortedSet => elements.push(Element::scored(&member, parse_score(&items.pop()?)?)),
        Kind::Set | Kind::List => elements.push(Element::new(&member)),
    }
    Some(())
}

fn packed_field_and_expiry(items: &mut Items<'_>, elements: &mut Elements) -> Option<()> {
    packed_element(items, elements)?;
    if *items.pop()? != *b"0" {
        elements.reject(|| EXPIRING_FIELDS.to_owned());
    }
    Some(())
}

fn binary_score(input: &mut Input<'_>) -> io::Result<f64> {
    input.array().map(f64::from_le_bytes)
}

fn text_score(input: &mut Input<'_>) -> io::Result<f64> {
    Ok(match input.byte()? {
        253 => f64::NAN,
        254 => f64::INFINITY,
        255 => f64::NEG_INFINITY,
        length => parse_score(&input.bytes(length.into())?).unwrap_or(f64::NAN),
    })
}
