//! Printable keys: the displayed form of any key parses back to that key.
//!
//! Plain text stands for itself, with its backslashes. A key with other bytes is shown escaped: `\xNN` for each byte that is
//! not printable ASCII, and for each backslash. Text with such a `\xNN` is therefore read as escaped, and a plain key that
//! looks like it is shown escaped as well.

/// `key` as [`key_from_text`] reads it: printable, in one line.
pub fn key_to_text(key: &[u8]) -> String {
    match std::str::from_utf8(key) {
        Ok(text) if !text.chars().any(char::is_control) && unescaped(text).is_none() => text.to_owned(),
        _ => escaped(key),
    }
}

/// The key that `text` names. Text that can't be the escaped form of a key is the key itself, byte by byte.
pub fn key_from_text(text: &str) -> Vec<u8> {
    unescaped(text).unwrap_or_else(|| text.into())
}

fn escaped(key: &[u8]) -> String {
    let mut out = String::with_capacity(key.len() * 4);
    for &byte in key {
        if matches!(byte, b' '..=b'~') && byte != b'\\' {
            out.push(byte.into());
        } else {
            out.extend(format!("\\x{byte:02x}").chars());
        }
    }
    out
}

/// `None`: no `\xNN`, or an invalid escape. Also accepts `\n`, `\t`, `\r`, `\\` and quotes, as other tools write them.
fn unescaped(text: &str) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    let mut has_hex = false;
    let mut rest = text.as_bytes();
    while let [first, tail @ ..] = rest {
        rest = tail;
        if *first != b'\\' {
            out.push(*first);
            continue;
        }
        let (byte, length) = match tail {
            [b'x', high, low, ..] => {
                has_hex = true;
                (hex(*high)? << 4 | hex(*low)?, 3)
            }
            [same @ (b'\\' | b'"' | b'\''), ..] => (*same, 1),
            [b'n', ..] => (b'\n', 1),
            [b'r', ..] => (b'\r', 1),
            [b't', ..] => (b'\t', 1),
            _ => return None,
        };
        out.push(byte);
        rest = &tail[length..];
    }
    has_hex.then_some(out)
}

pub(crate) fn hex(digit: u8) -> Option<u8> {
    char::from(digit).to_digit(16).map(|digit| digit as u8)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn text_is_shown_and_read_as_it_is_with_its_backslashes() {
        for key in
            ["user:42", "grün", "a\\b", "C:\\temp\\new", "App\\Models\\User", "\\", "\\x", "\\xzz", "a\\\\b"]
        {
            assert_eq!(key_to_text(key.as_bytes()), key);
            assert_eq!(key_from_text(key), key.as_bytes());
        }
    }

    #[test]
    fn bytes_are_shown_escaped_and_read_back_also_as_others_escape_them() {
        assert_eq!(key_to_text(b"\xac\xed\x00\x05t\x00\x06user:1"), "\\xac\\xed\\x00\\x05t\\x00\\x06user:1");
        assert_eq!(key_to_text(b"a\tb"), "a\\x09b");
        assert_eq!(key_from_text("\\xAC\\t\\\\\\\"'"), b"\xac\t\\\"'");
        // Plain text that would be read as escaped.
        assert_eq!(key_to_text(b"App\\xdebug"), "App\\x5cxdebug");
    }

    proptest! {
        #[test]
        fn a_displayed_key_parses_back(key in proptest::collection::vec(any::<u8>(), 0..12), text in "[\\\\xn0-9a-f\"é\t]{0,12}") {
            for key in [&key[..], text.as_bytes()] {
                let shown = key_to_text(key);
                prop_assert!(!shown.chars().any(char::is_control));
                prop_assert_eq!(key_from_text(&shown), key);
            }
        }
    }
}
