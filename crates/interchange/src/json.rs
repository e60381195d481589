//! JSON Lines and JSON arrays: the listings of Quorate, or any objects of which one field is the key.

pub(crate) mod collection;
mod listing;
mod object;
mod records;

use std::io::{self, BufRead, Write};

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};

pub use self::collection::{JsonCollection, parse_collection};
use self::listing::Listing;
use self::object::{Object, parse};
use self::records::Records;
use crate::entry::{Entry, Event, Sink, Value};
use crate::text::{TextOptions, decode, printable};

/// Reads all objects of `input`. If `options` name no key, they must be a listing of Quorate.
pub fn read(input: &mut dyn BufRead, options: &TextOptions, sink: Sink<'_>) -> io::Result<()> {
    let (input, mut charset) = decode(input, options.encoding)?;
    let (mut records, mut listing) = (Records::new(input), Listing::default());
    while let Some((line, record)) = records.next()? {
        if !charset.admit(line, record, sink)? {
            continue;
        }
        let text = charset.text(record);
        // Files that were joined have a byte-order mark at the start of each part.
        let text = text.trim_start_matches('\u{feff}');
        let read = match (parse(text), &options.key) {
            (Ok(object), None) => {
                listing.on_line(line, &object, text, sink)?;
                continue;
            }
            (Ok(object), Some(key)) => document(&object, text, key, options.value.as_deref()),
            (Err(reason), _) => Err(reason),
        };
        sink(line, Event::of_record(read, text.as_bytes()))?;
    }
    listing.finish(sink)
}

fn document(object: &Object<'_>, text: &str, key: &str, value: Option<&str>) -> Result<Entry, String> {
    if object.json(key).is_some_and(|json| json.starts_with(['{', '['])) {
        return Err(format!("the field {key:?} must be a string or a number to be the key"));
    }
    let value = value.map_or_else(|| Ok(text.to_owned()), |name| object.text(name))?;
    Ok(Entry::new(object.text(key)?, [Value::new(value, None)]))
}

/// Writes one line, from which [`read`] gets the same entry.
pub fn write(out: &mut impl Write, entry: &Entry) -> io::Result<()> {
    if let Some(key) = printable(&entry.key) {
        out.write_all(b"{\"key\":")?;
        serde_json::to_writer(&mut *out, key)?;
    } else {
        write!(out, "{{\"key64\":\"{}\"", BASE64_URL_SAFE_NO_PAD.encode(&entry.key))?;
    }
    if let [only] = &entry.values[..] {
        out.write_all(b",")?;
        write_value(out, only)?;
    } else {
        out.write_all(b",\"siblings\":[")?;
        for (index, sibling) in entry.values.iter().enumerate() {
            out.write_all(if index == 0 { b"{" } else { b",{" })?;
            write_value(out, sibling)?;
            out.write_all(b"}")?;
        }
        out.write_all(b"]")?;
    }
    out.write_all(b"}\n")
}

fn write_value(out: &mut impl Write, value: &Value) -> io::Result<()> {
    out.write_all(b"\"value\":")?;
    if let Some(text) = printable(&value.bytes) {
        serde_json::to_writer(&mut *out, text)?;
    } else if let Some(json) = collection::exported(&value.bytes) {
        write!(out, "{json},\"encoding\":\"collection\"")?;
    } else {
        write!(out, "\"{}\",\"encoding\":\"base64\"", BASE64_STANDARD.encode(&value.bytes))?;
    }
    value.expires_at_ms.map_or(Ok(()), |at_ms| write!(out, ",\"expires_at_ms\":{at_ms}"))
}
