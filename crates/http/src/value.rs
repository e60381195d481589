//! The value of a put: text, base64 or a collection.

use std::fmt;

use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use quorate_interchange::json::parse_collection;
use quorate_types::collection::{MARK_REFUSAL, has_mark};
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::problem::Problem;

/// base64 in the standard alphabet, with or without padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The member `value` of a request.
#[derive(Debug)]
pub(crate) enum JsonValue {
    String(String),
    /// The JSON of an object, with its numbers as they were written.
    Object(String),
}

/// The member `encoding` of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(crate) enum Encoding {
    #[default]
    Utf8,
    Base64,
    Collection,
}

impl TryFrom<String> for Encoding {
    type Error = String;

    fn try_from(text: String) -> Result<Encoding, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "utf8" | "utf-8" => Ok(Encoding::Utf8),
            "base64" => Ok(Encoding::Base64),
            "collection" => Ok(Encoding::Collection),
            _ => Err(format!("unknown encoding {text:?}: use utf8 or base64 for a string, or collection")),
        }
    }
}

impl Encoding {
    /// The bytes to store. Base64 may contain white space: some programs break it into lines.
    pub(crate) fn decoded(self, value: JsonValue) -> Result<Bytes, Problem> {
        match (self, value) {
            (Encoding::Utf8, JsonValue::String(text)) => Ok(text.into()),
            (Encoding::Base64, JsonValue::String(mut text)) => {
                let invalid = |why| Problem::bad("bad-base64", format!("value: invalid base64: {why}"));
                text.retain(|c| !c.is_ascii_whitespace());
                checked_string(BASE64.decode(text).map_err(invalid)?.into())
            }
            (Encoding::Collection, JsonValue::Object(json)) => {
                parse_collection(&json).map_err(|why| Problem::bad("bad-collection", why))
            }
            _ => Err(Problem::bad(
                "bad-json",
                r#"value must be an object if encoding is "collection", and a string otherwise"#,
            )),
        }
    }
}

/// Refuses a string that would be read as a collection.
pub(crate) fn checked_string(bytes: Bytes) -> Result<Bytes, Problem> {
    if has_mark(&bytes) { Err(Problem::bad("reserved-prefix", MARK_REFUSAL)) } else { Ok(bytes) }
}

impl<'de> Deserialize<'de> for JsonValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<JsonValue, D::Error> {
        deserializer.deserialize_any(StringOrObject)
    }
}

struct StringOrObject;

impl<'de> Visitor<'de> for StringOrObject {
    type Value = JsonValue;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<JsonValue, E> {
        Ok(JsonValue::String(text.to_owned()))
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<JsonValue, M::Error> {
        let mut members = String::new();
        while let Some((name, value)) = map.next_entry::<&RawValue, &RawValue>()? {
            members.extend([name.get(), ":", value.get(), ","]);
        }
        Ok(JsonValue::Object(format!("{{{}}}", members.trim_end_matches(','))))
    }
}
