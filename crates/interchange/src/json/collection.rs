//! The JSON form of a collection, which HTTP, `kvctl` and exports share.
//!
//! ```json
//! {"type":"list","elements":["text",{"base64":"/w=="}]}
//! {"type":"hash","elements":[["field","value"]]}
//! {"type":"zset","elements":[["member","1.5"],["last","inf"]]}
//! ```
//!
//! A hash is not an object, because its fields have an order and need not be text. A score is a string, because JSON has no
//! infinity and many parsers round numbers.
//!
//! A large collection or a stream is never shown whole. Its head has no elements, a range has some, and an export has parts:
//!
//! ```json
//! {"type":"list","length":1000000}
//! {"type":"list","length":1000000,"elements":["first","second"]}
//! {"part":0,"last":true,"type":"stream","elements":[["1-1","field","value"],["state","1-1","1","0-0"]]}
//! ```

use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use quorate_types::collection::{self, Collection, Element, Kind, parse_score, score_text};
use quorate_types::limits::VALUE_BYTES_MAX;
use quorate_types::{Head, escape_controls};
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer as _, Serialize, Serializer};
use serde_json::value::RawValue;

use super::object::{Object, parse};
use crate::elements::Elements;
use crate::entry::{Part, RECORD_BYTES_MAX, Value};
use crate::stream;

/// Leaves room for the key in a record.
const EXPORTED_BYTES_MAX: usize = RECORD_BYTES_MAX - (1 << 20);

/// A collection that is serialized and displayed in its JSON form. The text has no control characters.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct JsonCollection<'a> {
    r#type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    length: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    elements: Option<JsonElements<'a>>,
}

impl JsonCollection<'_> {
    /// The collection in a stored value; `None` for a string, and for an encoding that this release can't read.
    pub fn of(value: &[u8]) -> Option<JsonCollection<'_>> {
        if let Some(head) = Head::parse(value) {
            // The head of a stream also counts what describes its groups.
            let length = head.kind.map(|_| head.len as u64);
            return Some(JsonCollection { r#type: type_name(head.kind), length, elements: None });
        }
        let kind = Collection::parse(value).ok()??.kind();
        Some(JsonCollection::of_range(Some(kind), None, value))
    }

    /// Some valid `elements` of a collection that has `length` of them, or rows of a stream if there is no `kind`.
    pub fn of_range(kind: Option<Kind>, length: Option<u64>, elements: &[u8]) -> JsonCollection<'_> {
        let elements =
            Collection::parse_header(elements).ok().flatten().unwrap_or(Collection::empty(Kind::List));
        JsonCollection { r#type: type_name(kind), length, elements: Some(JsonElements { kind, elements }) }
    }
}

fn type_name(kind: Option<Kind>) -> &'static str {
    kind.map_or("stream", Kind::name)
}

impl fmt::Display for JsonCollection<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&escape_controls(serde_json::to_string(self).map_err(|_| fmt::Error)?))
    }
}

#[derive(Clone, Copy, Debug)]
struct JsonElements<'a> {
    kind: Option<Kind>,
    elements: Collection<'a>,
}

impl Serialize for JsonElements<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let all = self.elements.iter();
        match self.kind {
            Some(Kind::Hash) => {
                serializer.collect_seq(all.map(|one| (JsonBytes(one.member), JsonBytes(one.value))))
            }
            Some(Kind::SortedSet) => {
                serializer.collect_seq(all.map(|one| (JsonBytes(one.member), score_text(one.score))))
            }
            Some(Kind::Set | Kind::List) => serializer.collect_seq(all.map(|one| JsonBytes(one.member))),
            None => serializer.collect_seq(
                all.map(|row| stream::decode(row.member).into_iter().map(JsonBytes).collect::<Vec<_>>()),
            ),
        }
    }
}

/// A string if the bytes are printable, and otherwise `{"base64":…}`.
#[derive(Debug)]
pub struct JsonBytes<'a>(pub &'a [u8]);

impl Serialize for JsonBytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let is_printable = |c: char| !c.is_control() || matches!(c, '\t' | '\n' | '\r');
        match str::from_utf8(self.0) {
            Ok(text) if text.chars().all(is_printable) => serializer.serialize_str(text),
            _ => serializer.collect_map([("base64", BASE64_STANDARD.encode(self.0))]),
        }
    }
}

/// The JSON of `value` in an export, if it is a collection.
///
/// Millions of short elements could make a record too long to import. The stored bytes then take their place.
pub fn exported(Value { bytes, part, .. }: &Value) -> Option<String> {
    let collection = match part {
        Some(part) => JsonCollection::of_range(part.kind, None, bytes),
        None => JsonCollection::of(bytes)?,
    };
    let mut json = collection.to_string();
    // CSV doubles each quote, and may put an apostrophe after a semicolon or a comma.
    if json.len() + memchr::memchr3_iter(b'"', b';', b',', json.as_bytes()).count() > EXPORTED_BYTES_MAX {
        json = format!(r#"{{"type":"{}","stored":"{}"}}"#, collection.r#type, BASE64_STANDARD.encode(bytes));
    }
    if let Some(Part { number, is_last, .. }) = part {
        json.insert_str(1, &format!(r#""part":{number},"last":{is_last},"#));
    }
    Some(json)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with type and elements")]
struct Fields<'a> {
    r#type: String,
    #[serde(borrow)]
    elements: Option<&'a RawValue>,
    stored: Option<String>,
    length: Option<u64>,
    part: Option<u64>,
    #[serde(default)]
    last: bool,
}

/// The value to store for the JSON form of a collection, or what is wrong with it.
pub fn parse_collection(json: &str) -> Result<Bytes, String> {
    let value = parse_exported(json)?;
    if value.part.is_none() {
        Ok(value.bytes)
    } else {
        Err("only `kvctl import` takes a value in parts".to_owned())
    }
}

/// The same for a record of an export, which may be a part.
pub(crate) fn parse_exported(json: &str) -> Result<Value, String> {
    let fields: Fields<'_> = parse(json)?;
    let is_stream = fields.r#type == "stream";
    if fields.part.is_none() && (fields.length.is_some() || (is_stream && fields.elements.is_none())) {
        return Err("it only describes a large collection or a stream, whose elements `kvctl export` writes"
            .to_owned());
    }
    let kind = Kind::from_name(&fields.r#type);
    let stored_as = kind
        .or((is_stream && fields.part.is_some()).then_some(Kind::List))
        .ok_or("the type of a collection must be hash, set, zset or list")?;
    let bytes = match (fields.elements, fields.stored) {
        (Some(array), None) => array
            .deserialize_seq(Array { kind, elements: Elements::new(stored_as, VALUE_BYTES_MAX) })
            .map_err(|_| "the elements of a collection must be an array")?
            .finish()?,
        (None, Some(stored)) => match BASE64_STANDARD.decode(stored) {
            Ok(value)
                if collection::type_name(&value) == stored_as.name() && collection::check(&value).is_ok() =>
            {
                value.into()
            }
            _ => return Err(format!("the field \"stored\" is not a valid {}", fields.r#type)),
        },
        _ => return Err("a collection must have exactly the fields type and elements".to_owned()),
    };
    let part = fields.part.map(|number| Part { kind, number, is_last: fields.last });
    Ok(Value { bytes, expires_at_ms: None, part })
}

/// Reads the elements of a collection of `kind`, or else the rows of a stream.
struct Array {
    kind: Option<Kind>,
    elements: Elements,
}

impl<'a> Visitor<'a> for Array {
    type Value = Elements;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array")
    }

    fn visit_seq<S: SeqAccess<'a>>(mut self, mut array: S) -> Result<Elements, S::Error> {
        let (mut number, push) = (0_u64, if self.kind.is_some() { push } else { push_row });
        while let Some(json) = array.next_element()? {
            number += 1;
            if let Err(why) = push(&mut self.elements, json) {
                self.elements.reject(|| format!("element {number} of the collection: {why}"));
            }
        }
        Ok(self.elements)
    }
}

fn push_row(rows: &mut Elements, json: &RawValue) -> Result<(), String> {
    let words: Vec<&RawValue> = Deserialize::deserialize(json).map_err(|_| "it must be an array")?;
    let words: Vec<_> = words.into_iter().map(bytes).collect::<Result<_, _>>()?;
    rows.push(Element::new(&stream::encode(words)));
    Ok(())
}

fn push(elements: &mut Elements, json: &RawValue) -> Result<(), String> {
    let pair = |expected: &str| -> Result<_, String> {
        let (first, second) = Deserialize::deserialize(json).map_err(|_| expected)?;
        Ok((bytes(first)?, bytes(second)?))
    };
    match elements.kind() {
        Kind::Hash => {
            let (name, value) = pair("it must be [field, value]")?;
            elements.push(Element::field(&name, &value));
        }
        Kind::SortedSet => {
            let (member, score) = pair("it must be [member, score]")?;
            elements.push(Element::scored(&member, parse_score(&score).ok_or("its score is not a number")?));
        }
        Kind::Set | Kind::List => elements.push(Element::new(&bytes(json)?)),
    }
    Ok(())
}

/// A number stands for its text as it was written.
pub fn bytes(json: &RawValue) -> Result<Vec<u8>, String> {
    match json.get().as_bytes() {
        [b'"', ..] => parse(json.get()).map(String::into_bytes),
        [b'{', ..] => parse::<Object<'_>>(json.get())?.unwrapped(),
        number @ [b'-' | b'0'..=b'9', ..] => Ok(number.to_vec()),
        _ => Err("expected a string, a number or {\"base64\":…}".to_owned()),
    }
}
