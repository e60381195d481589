//! The fields of a JSON object, each with its text as it was written.

use std::borrow::Cow;
use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

#[derive(Default)]
pub(super) struct Object<'a>(Vec<(Name<'a>, &'a RawValue)>);

#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'a> Object<'a> {
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| &*name.0)
    }

    /// The names of the fields, for a message.
    pub(super) fn list(&self) -> String {
        format!("{:?}", self.names().take(20).collect::<Vec<_>>())
    }

    /// The JSON of a field, unless it is missing or null.
    pub(super) fn json(&self, name: &str) -> Option<&'a str> {
        self.0
            .iter()
            .rfind(|(found, _)| found.0 == name)
            .map(|(_, value)| value.get())
            .filter(|json| *json != "null")
    }

    /// The content of a string, or the JSON of any other value.
    pub(super) fn text(&self, name: &str) -> Result<String, String> {
        match self.json(name) {
            Some(json) if json.starts_with('"') => parse(json),
            Some(json) => Ok(json.to_owned()),
            None => Err(format!("the field {name:?} is missing or null; the fields are {}", self.list())),
        }
    }

    /// The bytes of an object that is `{"base64":…}` or `{"utf8":…}`.
    pub(super) fn unwrapped(&self) -> Result<Vec<u8>, String> {
        match self.json("base64") {
            Some(_) => BASE64_STANDARD
                .decode(self.text("base64")?)
                .map_err(|error| format!("invalid base64: {error}")),
            None => self.text("utf8").map(String::into_bytes),
        }
    }
}

pub(super) fn parse<'a, T: Deserialize<'a>>(json: &'a str) -> Result<T, String> {
    serde_json::from_str(json)
        .map_err(|error| format!("invalid JSON: {error}").replace("at line 1 column", "at column"))
}

impl<'a> Deserialize<'a> for Object<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Object::default())
    }
}

impl<'a> Visitor<'a> for Object<'a> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(mut self, mut map: M) -> Result<Self, M::Error> {
        while let Some(field) = map.next_entry()? {
            self.0.push(field);
        }
        Ok(self)
    }
}
