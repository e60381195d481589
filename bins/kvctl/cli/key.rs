//! Keys on the command line: what kvctl prints of a key, in whichever format, names it when it is typed.
//!
//! `quorate_types::key_from_text` says which text is an escaped key; the objects of JSON answers and histories are taken, too.

use std::ffi::OsString;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::builder::{OsStringValueParser, TypedValueParser as _, ValueParser, ValueParserFactory};
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{key_from_text, key_to_text};
use serde_json::{Map, Value};

/// The bytes of a key that was typed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key(pub Vec<u8>);

impl ValueParserFactory for Key {
    type Parser = ValueParser;

    fn value_parser() -> ValueParser {
        ValueParser::from(OsStringValueParser::new().map(Key::from))
    }
}

/// Bytes that are no text, as `-o raw` prints them, are the key itself.
impl From<OsString> for Key {
    fn from(typed: OsString) -> Key {
        match typed.into_string() {
            Ok(text) => Key(from_json(&text).unwrap_or_else(|| key_from_text(&text))),
            Err(bytes) => Key(bytes.into_encoded_bytes()),
        }
    }
}

/// `key` as a terminal may show it, and as it can be typed.
pub fn to_text(key: &[u8]) -> String {
    let text = key_to_text(key);
    // A plain key that looks like JSON for another.
    if from_json(&text).is_some() { format!("\\x7b{}", text[1..].replace('\\', "\\x5c")) } else { text }
}

/// The same as one word of a shell.
pub fn quoted_key(key: &[u8]) -> String {
    let text = to_text(key);
    let changes_in_quotes =
        text.contains(['"', '$', '`', '!']) || text.contains("\\\\") || text.ends_with('\\');
    if changes_in_quotes && !text.contains('\'') { format!("'{text}'") } else { format!("\"{text}\"") }
}

/// Two hexadecimal digits for each byte.
pub fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

/// What follows `key` in listings of stored records, which include those that a serial keyspace keeps for itself.
pub fn remark(key: &[u8]) -> &'static str {
    if key.starts_with(&RESERVED_KEY_PREFIX) { " (internal)" } else { "" }
}

/// `{"utf8": …}` and `{"base64": …}` of answers, `{"hex": …}` of histories.
fn from_json(text: &str) -> Option<Vec<u8>> {
    if !text.starts_with('{') {
        return None;
    }
    let object: Map<String, Value> = serde_json::from_str(text).ok()?;
    let mut fields = object.iter();
    let (Some((form, Value::String(key))), None) = (fields.next(), fields.next()) else { return None };
    match form.as_str() {
        "utf8" => Some(key.clone().into_bytes()),
        "base64" => BASE64_STANDARD.decode(key).ok(),
        "hex" => from_hex(key),
        _ => None,
    }
}

/// The bytes of an even number of hex digits.
pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits: Option<Vec<u8>> = text.chars().map(|c| c.to_digit(16).map(|digit| digit as u8)).collect();
    let digits = digits.filter(|digits| digits.len().is_multiple_of(2))?;
    Some(digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::output::text::json_bytes;

    fn typed(text: &str) -> Vec<u8> {
        Key::from(OsString::from(text)).0
    }

    #[test]
    fn a_key_is_taken_back_from_text_json_and_histories() {
        let java = b"\xac\xed\x00\x05t\x00\x06user:1";
        for shown in [
            "\\xac\\xed\\x00\\x05t\\x00\\x06user:1",
            "{\"base64\":\"rO0ABXQABnVzZXI6MQ==\"}",
            "{\"hex\":\"aced000574000675736572 3a31\"}".replace(' ', "").as_str(),
        ] {
            assert_eq!(typed(shown), java, "{shown}");
        }
        assert_eq!(typed("{\"utf8\":\"a\\nb\"}"), b"a\nb");
        for plain in ["a\\b", "C:\\temp", "{\"id\":5}", "{\"utf8\":1}", "{\"hex\":\"f\"}", "\"user:1\""] {
            assert_eq!(typed(plain), plain.as_bytes(), "{plain}");
        }
    }

    #[test]
    fn a_key_in_a_message_is_one_word_of_a_shell() {
        assert_eq!(quoted_key(b"user 42"), "\"user 42\"");
        assert_eq!(quoted_key(b"\"user:1\""), "'\"user:1\"'");
        assert_eq!(quoted_key(b"a\\"), "'a\\'");
    }

    #[cfg(unix)]
    #[test]
    fn raw_bytes_are_the_key_itself() {
        use std::os::unix::ffi::OsStringExt as _;
        assert_eq!(Key::from(OsString::from_vec(b"\xac\\x00".to_vec())).0, b"\xac\\x00");
    }

    proptest! {
        #[test]
        fn every_form_names_the_key(key in proptest::collection::vec(any::<u8>(), 1..12), json in "\\{\"(utf8|hex)\":\"[0-9a\\\\nx]{0,6}\"\\}") {
            for key in [&key[..], json.as_bytes()] {
                prop_assert_eq!(typed(&to_text(key)), key);
                prop_assert_eq!(typed(&json_bytes(key).to_string()), key);
            }
        }
    }
}
