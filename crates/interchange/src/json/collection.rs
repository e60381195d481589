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

use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use quorate_types::collection::{self, Collection, Element, Kind, parse_score, score_text};
use quorate_types::limits::VALUE_BYTES_MAX;
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer as _, Serialize, Serializer};
use serde_json::value::RawValue;

use super::object::{Object, parse};
use crate::elements::Elements;
use crate::entry::RECORD_BYTES_MAX;

/// Leaves room for the key in a record.
const EXPORTED_BYTES_MAX: usize = RECORD_BYTES_MAX - (1 << 20);

/// A collection that is serialized and displayed in its JSON form. The text has no control characters.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct JsonCollection<'a> {
    r#type: &'static str,
    #[serde(serialize_with = "serialize_elements")]
    elements: Collection<'a>,
}

impl JsonCollection<'_> {
    /// The collection in a stored value; `None` for a string, and for an encoding that this release can't read.
    pub fn of(value: &[u8]) -> Option<JsonCollection<'_>> {
        let elements = Collection::parse(value).ok()??;
        Some(JsonCollection { r#type: elements.kind().name(), elements })
    }
}

impl fmt::Display for JsonCollection<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}

fn serialize_elements<S: Serializer>(collection: &Collection<'_>, serializer: S) -> Result<S::Ok, S::Error> {
    let all = collection.iter();
    match collection.kind() {
        Kind::Hash => serializer.collect_seq(all.map(|one| (Text(one.member), Text(one.value)))),
        Kind::SortedSet => serializer.collect_seq(all.map(|one| (Text(one.member), score_text(one.score)))),
        Kind::Set | Kind::List => serializer.collect_seq(all.map(|one| Text(one.member))),
    }
}

/// A string if the bytes are printable, and otherwise `{"base64":…}`.
struct Text<'a>(&'a [u8]);

impl Serialize for Text<'_> {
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
pub(crate) fn exported(value: &[u8]) -> Option<String> {
    let collection = JsonCollection::of(value)?;
    let json = collection.to_string();
    // CSV doubles each quote, and may put an apostrophe after a semicolon or a comma.
    if json.len() + memchr::memchr3_iter(b'"', b';', b',', json.as_bytes()).count() <= EXPORTED_BYTES_MAX {
        return Some(json);
    }
    Some(format!(r#"{{"type":"{}","stored":"{}"}}"#, collection.r#type, BASE64_STANDARD.encode(value)))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with type and elements")]
struct Fields<'a> {
    r#type: String,
    #[serde(borrow)]
    elements: Option<&'a RawValue>,
    stored: Option<String>,
}

/// The value to store for the JSON form of a collection, or what is wrong with it.
pub fn parse_collection(json: &str) -> Result<Bytes, String> {
    let fields: Fields<'_> = parse(json)?;
    let kind =
        Kind::from_name(&fields.r#type).ok_or("the type of a collection must be hash, set, zset or list")?;
    match (fields.elements, fields.stored) {
        (Some(array), None) => array
            .deserialize_seq(Elements::new(kind, VALUE_BYTES_MAX))
            .map_err(|_| "the elements of a collection must be an array")?
            .finish(),
        (None, Some(stored)) => match BASE64_STANDARD.decode(stored) {
            Ok(value)
                if collection::type_name(&value) == kind.name() && collection::check(&value).is_ok() =>
            {
                Ok(value.into())
            }
            _ => Err(format!("the field \"stored\" is not a valid {}", kind.name())),
        },
        _ => Err("a collection must have exactly the fields type and elements".to_owned()),
    }
}

impl<'a> Visitor<'a> for Elements {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array")
    }

    fn visit_seq<S: SeqAccess<'a>>(mut self, mut array: S) -> Result<Self, S::Error> {
        let mut number = 0_u64;
        while let Some(json) = array.next_element()? {
            number += 1;
            if let Err(why) = push(&mut self, json) {
                self.reject(|| format!("element {number} of the collection: {why}"));
            }
        }
        Ok(self)
    }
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
fn bytes(json: &RawValue) -> Result<Vec<u8>, String> {
    match json.get().as_bytes() {
        [b'"', ..] => parse(json.get()).map(String::into_bytes),
        [b'{', ..] => parse::<Object<'_>>(json.get())?.unwrapped(),
        number @ [b'-' | b'0'..=b'9', ..] => Ok(number.to_vec()),
        _ => Err("expected a string, a number or {\"base64\":…}".to_owned()),
    }
}
