//! Records of which the user names the fields with the key, the value and the expiry.

use super::object::{Object, parse, text_of};
use crate::entry::{Entry, Value, checked_string, joined_key};
use crate::text::{TextOptions, quoted};

/// The objects in which MongoDB wraps a single string or number.
const WRAPPERS: [&str; 7] =
    ["$oid", "$uuid", "$date", "$numberInt", "$numberLong", "$numberDouble", "$numberDecimal"];

/// The entry of `object`, whose JSON is `text`.
pub(super) fn entry(object: &Object<'_>, text: &str, options: &TextOptions) -> Result<Entry, String> {
    let value =
        options.value.as_deref().map_or_else(|| Ok(text.to_owned()), |path| text_of(object.find(path)?))?;
    let stated = options.expiry.as_ref().and_then(|expiry| object.find(expiry.name()).ok());
    let keyed =
        Entry { is_expiry_unknown: stated.is_none_or(|json| json == "\"\""), ..key(object, options)? };
    Ok(Entry { values: vec![Value::new(checked_string(value.into())?, expiry(object, options)?)], ..keyed })
}

pub(super) fn key(object: &Object<'_>, options: &TextOptions) -> Result<Entry, String> {
    joined_key(options.key.iter().map(|path| scalar(path, object.find(path)?).map(String::into_bytes)))
}

/// `None` also for a record without the field.
pub(super) fn expiry(object: &Object<'_>, options: &TextOptions) -> Result<Option<u64>, String> {
    let Some(expiry) = &options.expiry else { return Ok(None) };
    object.find(expiry.name()).map_or(Ok(None), |json| expiry.at_ms(&scalar(expiry.name(), json)?))
}

/// The string or number in `json`, which was found at `path`.
pub(super) fn scalar(path: &str, json: &str) -> Result<String, String> {
    // A date wraps a wrapped number.
    let json = unwrapped(unwrapped(json));
    if !json.starts_with(['{', '[']) {
        return text_of(json);
    }
    let inner =
        parse::<Object<'_>>(json).ok().and_then(|inner| Some(format!("{path}.{}", inner.names().next()?)));
    let advice =
        inner.map(|inner| format!(": name a field in it, such as {}", quoted(&inner))).unwrap_or_default();
    Err(format!("the field {} is not a string or a number{advice}", quoted(path)))
}

fn unwrapped(json: &str) -> &str {
    let wrapper = json.starts_with('{').then(|| parse::<Object<'_>>(json).ok()).flatten();
    let only = wrapper.as_ref().and_then(Object::only).filter(|(name, _)| WRAPPERS.contains(name));
    only.map_or(json, |(_, inner)| inner)
}
