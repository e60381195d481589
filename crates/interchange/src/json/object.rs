//! The fields of a JSON object, each with its text as it was written.

use std::borrow::Cow;
use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::text::{listed, quoted};

#[derive(Default)]
pub(super) struct Object<'a>(Vec<(Name<'a>, &'a RawValue)>);

#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'a> Object<'a> {
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| &*name.0)
    }

    /// The name and the JSON of each field.
    pub(super) fn fields(&self) -> impl Iterator<Item = (&str, &'a str)> {
        self.0.iter().map(|(name, value)| (&*name.0, value.get()))
    }

    /// The field, if there is exactly one.
    pub(super) fn only(&self) -> Option<(&str, &'a str)> {
        self.fields().next().filter(|_| self.0.len() == 1)
    }

    /// The JSON of a field, unless it is missing or null.
    pub(super) fn json(&self, name: &str) -> Option<&'a str> {
        let (_, value) = self.0.iter().rfind(|(found, _)| found.0 == name)?;
        Some(value.get()).filter(|json| *json != "null")
    }

    /// The JSON of the field called `path`, or else of the nested field at `a.b` or at the JSON pointer `/a/b`.
    pub(super) fn find(&self, path: &str) -> Result<&'a str, String> {
        let nested = || {
            let mut steps =
                path.strip_prefix('/').map_or_else(|| path.split('.'), |pointer| pointer.split('/'));
            let first = self.json(steps.next()?)?;
            steps.try_fold(first, |json, step| parse::<Object<'a>>(json).ok()?.json(step))
        };
        self.json(path).or_else(nested).ok_or_else(|| {
            format!("the field {} is missing or null: the fields are {}", quoted(path), listed(self.names()))
        })
    }

    pub(super) fn text(&self, name: &str) -> Result<String, String> {
        text_of(self.find(name)?)
    }

    pub(super) fn base64(&self, name: &str) -> Result<Vec<u8>, String> {
        BASE64_STANDARD.decode(self.text(name)?).map_err(|error| format!("invalid base64: {error}"))
    }

    /// The bytes of an object that is `{"base64":…}` or `{"utf8":…}`.
    pub(super) fn unwrapped(&self) -> Result<Vec<u8>, String> {
        if self.json("base64").is_some() { self.base64("base64") } else { self.text("utf8").map(Vec::from) }
    }
}

/// The content of a string, or the JSON of any other value.
pub(super) fn text_of(json: &str) -> Result<String, String> {
    if json.starts_with('"') { parse(json) } else { Ok(json.to_owned()) }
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
