//! The lines in which Quorate itself lists keys.
//!
//! | source | bytes that are not text | expiry | siblings |
//! |---|---|---|---|
//! | `kvctl export`, `GET /scan` | `key64`, `encoding` | `expires_at_ms` | a list in `siblings` |
//! | `kvctl scan -o ndjson` | `{"base64":…}` in place of `{"utf8":…}` | `expires_at` | a list in `siblings` |
//! | `kvctl snapshot dump` | the same | `expires_at` | a line for each, of the `type` `sibling` |
//!
//! A collection has the `encoding` `collection` in the first form, and stands in place of `{"utf8":…}` in the others.

use std::io;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use quorate_types::limits::SIBLINGS_MAX;

use super::collection::parse_exported;
use super::object::{Object, parse, text_of};
use crate::entry::{Entry, Event, RECORD_BYTES_MAX, Sink, Value, checked_string, invalid};
use crate::expiry;
use crate::text::{TextOptions, listed, quoted};

const FIELDS: [&str; 13] = [
    "key",
    "value",
    "key64",
    "encoding",
    "expires_at_ms",
    "expires_at",
    "siblings",
    "version",
    "context",
    "clock",
    "keyspace",
    "timestamp",
    "type",
];

/// What the earlier lines of a listing mean for the next one.
#[derive(Default)]
pub(super) struct Listing {
    has_begun: bool,
    keyspace: Option<String>,
    /// The siblings of one key so far, and their first line.
    siblings: Option<(u64, Entry)>,
}

impl Listing {
    pub(super) fn on_line(
        &mut self,
        line: u64,
        object: &Object<'_>,
        text: &str,
        sink: Sink<'_>,
    ) -> io::Result<()> {
        if !std::mem::replace(&mut self.has_begun, true) && object.names().any(|name| !FIELDS.contains(&name))
        {
            return Err(invalid(format!(
                "line {line} has the fields {}; pass --key with the one that has the key, or --format object if each name is a key",
                listed(object.names())
            )));
        }
        let read = match object.json("type") {
            Some("\"tombstone\"") if is_wrapped(object) => return sink(line, Event::Deleted),
            _ => self.check(object).and_then(|()| entry(object)),
        };
        match read {
            Ok(entry) if object.json("type") == Some("\"sibling\"") => self.add_sibling(line, entry, sink),
            read => {
                self.flush(sink).and_then(|()| sink(line, Event::of_record(read, text, || key(object).ok())))
            }
        }
    }

    fn check(&mut self, object: &Object<'_>) -> Result<(), String> {
        let is_foreign = |name: &&str| {
            !FIELDS.contains(name) || (["type", "timestamp"].contains(name) && !is_wrapped(object))
        };
        if let Some(name) = object.names().find(is_foreign) {
            return Err(format!(
                "the field {} would be lost; --key key stores whole objects, and --value only one field",
                quoted(name)
            ));
        }
        match object.json("keyspace").map(|name| (name, self.keyspace.get_or_insert_with(|| name.to_owned())))
        {
            Some((name, first)) if name != first => Err(format!(
                "it is of keyspace {name}, and earlier lines are of {first}; dump one keyspace at a time, with -k"
            )),
            _ => Ok(()),
        }
    }

    fn add_sibling(&mut self, line: u64, entry: Entry, sink: Sink<'_>) -> io::Result<()> {
        if let Some((_, earlier)) = self.siblings.as_mut().filter(|(_, earlier)| earlier.key == entry.key) {
            earlier.values.extend(entry.values);
            // Replicas that accept siblings at the same time can exceed the limit together, but not by this much.
            if earlier.values.len() > SIBLINGS_MAX * SIBLINGS_MAX || earlier.bytes() > RECORD_BYTES_MAX {
                return Err(invalid(format!(
                    "the key in line {line} has more siblings than a cluster can hold"
                )));
            }
        } else {
            self.flush(sink)?;
            self.siblings = Some((line, entry));
        }
        Ok(())
    }

    /// Reports the siblings that wait for further ones.
    pub(super) fn flush(&mut self, sink: Sink<'_>) -> io::Result<()> {
        self.siblings.take().map_or(Ok(()), |(line, entry)| sink(line, Event::Entry(entry)))
    }
}

/// Refuses a line of a listing that would lose its encoding, expiry or siblings, because `options` take one field as its value.
pub(super) fn check_value_is_plain(object: &Object<'_>, options: &TextOptions) -> Result<(), String> {
    let has = |name: &str| object.json(name).is_some();
    let has_expiry = has("expires_at_ms") || (has("expires_at") && is_wrapped(object));
    let would_change = has("key64")
        || has("siblings")
        || object.json("type") == Some("\"sibling\"")
        || matches!(object.json("encoding"), Some("\"base64\"" | "\"collection\""))
        || (has_expiry && options.expiry.is_none());
    if options.value.is_some() && would_change && object.names().all(|name| FIELDS.contains(&name)) {
        return Err("it is a line of an export, whose encoding, expiry or siblings would be lost; leave out --key and --value".to_owned());
    }
    Ok(())
}

/// Whether key and values are objects that name their encoding.
fn is_wrapped(object: &Object<'_>) -> bool {
    object.json("key").is_some_and(|key| key.starts_with('{'))
}

fn key(object: &Object<'_>) -> Result<Vec<u8>, String> {
    match object.json("key64") {
        Some(_) => BASE64_URL_SAFE_NO_PAD
            .decode(object.text("key64")?.trim_end_matches('='))
            .map_err(|_| "key64 is not base64url".to_owned()),
        None if is_wrapped(object) => parse::<Object<'_>>(&object.text("key")?)?.unwrapped(),
        None => object.text("key").map(Vec::from),
    }
}

fn entry(object: &Object<'_>) -> Result<Entry, String> {
    let value = |of: &Object<'_>| {
        let text = of.text("value")?;
        let value = match of.json("encoding") {
            None | Some("\"utf8\"") if is_wrapped(object) => wrapped_value(&text)?,
            None | Some("\"utf8\"") => Value::new(text, None),
            Some("\"base64\"") => {
                let bytes = BASE64_STANDARD.decode(text).map_err(|_| "the value is not base64")?;
                Value::new(checked_string(bytes)?, None)
            }
            Some("\"collection\"") => parse_exported(&text)?,
            Some(other) => {
                return Err(format!(
                    "its encoding is unknown: {other:.80}; use \"base64\", \"collection\" or none"
                ));
            }
        };
        let expiry = match (of.json("expires_at_ms"), of.json("expires_at")) {
            (Some(at_ms), _) => expiry::from_ms(&text_of(at_ms)?)?,
            (None, Some(at)) => expiry::from_cell(&text_of(at)?)?,
            (None, None) => None,
        };
        Ok(value.expiring(expiry))
    };
    let siblings: Vec<Object<'_>> = object.json("siblings").map(parse).transpose()?.unwrap_or_default();
    let holders = if siblings.is_empty() { std::slice::from_ref(object) } else { &siblings };
    Ok(Entry::new(key(object)?, holders.iter().map(value).collect::<Result<Vec<_>, String>>()?))
}

fn wrapped_value(json: &str) -> Result<Value, String> {
    let wrapper: Object<'_> = parse(json)?;
    if wrapper.json("type").is_some() {
        parse_exported(json)
    } else {
        Ok(Value::new(checked_string(wrapper.unwrapped()?)?, None))
    }
}
