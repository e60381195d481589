//! The items of DynamoDB, in which each value is wrapped with its type, as in `{"age":{"N":"42"}}`.
//!
//! They are stored as plain JSON. Numbers keep all their digits, sets become arrays, and binary values stay base64 unless they
//! are the key or the whole value.

use serde_json::value::RawValue;

use super::document;
use super::object::{Object, parse, text_of};
use crate::entry::{Entry, Value, checked_string, joined_key};
use crate::text::TextOptions;

const TYPES: [&str; 10] = ["S", "N", "B", "BOOL", "NULL", "M", "L", "SS", "NS", "BS"];
/// DynamoDB allows 32 levels.
const DEPTH_MAX: usize = 40;
const NOT_AN_ITEM: &str = "it is not an item of DynamoDB";

/// Whether JSON without white space begins with the fields of an item.
pub(super) fn begins_item(json: &str) -> bool {
    let first_value = json.strip_prefix("{\"").and_then(|rest| rest.split_once('"')?.1.strip_prefix(":{\""));
    first_value.and_then(|rest| rest.split_once('"')).is_some_and(|(name, _)| TYPES.contains(&name))
}

/// The item in a record, which an export to S3 wraps in the field `Item`.
pub(super) fn item(record: Object<'_>) -> Result<Object<'_>, String> {
    match record.only() {
        Some(("Item", item)) => parse(item),
        _ => Ok(record),
    }
}

pub(super) fn entry(item: &Object<'_>, options: &TextOptions) -> Result<Entry, String> {
    let text = plain_map(item, 0)?;
    let plain: Object<'_> = parse(&text)?;
    let value = match options.value.as_deref() {
        Some(path) => binary(item, path).unwrap_or_else(|| text_of(plain.find(path)?).map(Vec::from))?,
        None => text.clone().into(),
    };
    let keyed = key(item, options)?;
    Ok(Entry {
        values: vec![Value::new(checked_string(value)?, document::expiry(&plain, options)?)],
        // DynamoDB keeps an item that lacks the table's attribute for expiry.
        is_expiry_unknown: options.expiry.is_none(),
        ..keyed
    })
}

pub(super) fn key(item: &Object<'_>, options: &TextOptions) -> Result<Entry, String> {
    let part = |name: &String| {
        binary(item, name)
            .unwrap_or_else(|| document::scalar(name, &plain(item.find(name)?, 0)?).map(Vec::from))
    };
    joined_key(options.key.iter().map(part))
}

/// The bytes of the attribute `name`, if it is binary.
fn binary(item: &Object<'_>, name: &str) -> Option<Result<Vec<u8>, String>> {
    let typed: Object<'_> = parse(item.json(name)?).ok()?;
    typed.json("B").map(|_| typed.base64("B"))
}

fn plain_map(map: &Object<'_>, depth: usize) -> Result<String, String> {
    let field = |(name, json)| Ok(format!("{}:{}", serde_json::Value::from(name), plain(json, depth)?));
    Ok(format!("{{{}}}", map.fields().map(field).collect::<Result<Vec<_>, String>>()?.join(",")))
}

fn plain(typed: &str, depth: usize) -> Result<String, String> {
    let list = |json, element: &dyn Fn(&str) -> Result<String, String>| {
        let elements = parse::<Vec<&RawValue>>(json)?.into_iter().map(|json| element(json.get()));
        Ok(format!("[{}]", elements.collect::<Result<Vec<_>, _>>()?.join(",")))
    };
    match parse::<Object<'_>>(typed).map_err(|_| NOT_AN_ITEM)?.only() {
        _ if depth == DEPTH_MAX => Err(format!("it has more than depth_max = {DEPTH_MAX} levels")),
        Some(("S" | "B" | "BOOL", json)) => Ok(json.to_owned()),
        Some(("NULL", _)) => Ok("null".to_owned()),
        Some(("N", json)) => number(json),
        Some(("SS" | "BS", json)) => list(json, &|string| Ok(string.to_owned())),
        Some(("NS", json)) => list(json, &number),
        Some(("L", json)) => list(json, &|element| plain(element, depth + 1)),
        Some(("M", json)) => plain_map(&parse(json)?, depth + 1),
        _ => Err(NOT_AN_ITEM.to_owned()),
    }
}

fn number(json: &str) -> Result<String, String> {
    let digits = text_of(json)?;
    parse::<serde_json::Number>(&digits)?;
    Ok(digits)
}
