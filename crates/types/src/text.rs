//! Decoding of text files: byte-order marks and UTF-16 from Windows tools, and look-alike characters from pasted text.

use std::borrow::Cow;

use thiserror::Error;

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

/// An encoding error. Lines and columns count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum NotText {
    /// Neither UTF-8 nor marked as anything else.
    #[error("line {line}, column {column}: the byte 0x{byte:02X} is not UTF-8: save the text as UTF-8")]
    NotUtf8 {
        /// Where it is.
        line: usize,
        /// Where in the line, in characters.
        column: usize,
        /// The first invalid byte.
        byte: u8,
    },
    /// Truncated or invalid UTF-16.
    #[error("line {line}: the UTF-16 text is cut off or damaged: save it as UTF-8")]
    BrokenUtf16 {
        /// Where it breaks.
        line: usize,
    },
}

impl NotText {
    /// The same in a text whose first line is number `first`.
    #[must_use]
    pub fn at_line(mut self, first: usize) -> NotText {
        let (NotText::NotUtf8 { line, .. } | NotText::BrokenUtf16 { line }) = &mut self;
        *line += first - 1;
        self
    }
}

/// The text of `bytes`, without a byte-order mark. For formats whose first character is ASCII, such as JSON and TOML: that
/// tells UTF-16 without a mark from UTF-8.
pub fn decode_text(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    match *bytes {
        [0xff, 0xfe, ref rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, ref rest @ ..] => utf16(rest, u16::from_be_bytes),
        [1..=0xff, 0, ..] => utf16(bytes, u16::from_le_bytes),
        [0, 1..=0xff, ..] => utf16(bytes, u16::from_be_bytes),
        _ => utf8(bytes.strip_prefix(UTF8_MARK).unwrap_or(bytes)),
    }
}

/// The text of a TOML file, without what TOML does not accept: a lone carriage return becomes a newline, and the
/// byte-order marks of files that were joined are left out.
pub fn toml_text(bytes: &[u8]) -> Result<String, NotText> {
    let text = decode_text(bytes)?.replace("\n\u{feff}", "\n");
    let has_lone_return = text.replace("\r\n", "").contains('\r');
    Ok(if has_lone_return { text.replace("\r\n", "\n").replace('\r', "\n") } else { text })
}

/// An environment variable's value without a byte-order mark, carriage return, or the quotes that `docker --env-file`
/// keeps.
pub fn bare_value(value: &str) -> &str {
    let value = value.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
    let quoted = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
    quoted('"').or_else(|| quoted('\'')).unwrap_or(value)
}

/// Line and column of the byte `at` of `text`, both from 1; columns count characters.
pub fn line_and_column(text: &str, at: usize) -> (usize, usize) {
    let before = text.get(..at).unwrap_or(text);
    let line_start = before.rfind('\n').map_or(0, |end| end + 1);
    (before.matches('\n').count() + 1, before[line_start..].chars().count() + 1)
}

fn utf8(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    std::str::from_utf8(bytes).map(Cow::Borrowed).map_err(|error| {
        let (valid, rest) = bytes.split_at(error.valid_up_to());
        let before = String::from_utf8_lossy(valid);
        let (line, column) = line_and_column(&before, before.len());
        NotText::NotUtf8 { line, column, byte: rest.first().copied().unwrap_or_default() }
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Cow<'static, str>, NotText> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(pairs.len());
    let broken = |text: &str| NotText::BrokenUtf16 { line: text.matches('\n').count() + 1 };
    for decoded in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        text.push(decoded.map_err(|_| broken(&text))?);
    }
    if rest.is_empty() { Ok(Cow::Owned(text)) } else { Err(broken(&text)) }
}

/// The name of `c` for error messages, if it is invisible or easily mistaken for an ASCII character.
pub fn lookalike(c: char) -> Option<&'static str> {
    Some(match c {
        '\u{a0}' | '\u{2007}' | '\u{202f}' => "a no-break space",
        '\u{2000}'..='\u{200a}' | '\u{3000}' => "a non-ASCII space",
        '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{ad}' => "an invisible character",
        '\u{feff}' => "a byte-order mark",
        '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}' | '\u{b4}' | '\u{2032}' | '\u{2033}' => {
            "a typographic quote"
        }
        '\u{2010}'..='\u{2015}' | '\u{2212}' => "a non-ASCII dash",
        '\u{ff01}'..='\u{ff5e}' => "a full-width character",
        '\u{85}' | '\u{2028}' | '\u{2029}' => "a non-ASCII line break",
        '\t' | '\n' | '\r' => return None,
        c if c.is_control() => "a control character",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_the_same_however_windows_saved_it() {
        let text = "{\"k\": \"ä€𝄞\"}\r\n";
        let units: Vec<u16> = text.encode_utf16().collect();
        let little: Vec<u8> = units.iter().flat_map(|unit| unit.to_le_bytes()).collect();
        let big: Vec<u8> = units.iter().flat_map(|unit| unit.to_be_bytes()).collect();
        let saved = [
            text.as_bytes().to_vec(),
            [UTF8_MARK, text.as_bytes()].concat(),
            [b"\xff\xfe", &little[..]].concat(),
            [b"\xfe\xff", &big[..]].concat(),
            little,
            big,
        ];
        for bytes in saved {
            assert_eq!(decode_text(&bytes).unwrap(), text, "{bytes:02x?}");
        }
        for empty in [&b""[..], UTF8_MARK, b"\xff\xfe"] {
            assert_eq!(decode_text(empty).unwrap(), "");
        }
    }

    #[test]
    fn an_encoding_error_is_reported_with_its_position() {
        let latin1 = decode_text(b"a = 1\nb = \"\xe4\"").unwrap_err();
        assert_eq!(latin1, NotText::NotUtf8 { line: 2, column: 6, byte: 0xe4 });
        assert!(latin1.to_string().starts_with("line 2, column 6: the byte 0xE4 is not UTF-8"));
        assert_eq!(latin1.at_line(7), NotText::NotUtf8 { line: 8, column: 6, byte: 0xe4 });
        for broken in [&b"\xff\xfea\0\n\0b"[..], b"\xff\xfe\n\0\x00\xd8"] {
            assert_eq!(decode_text(broken), Err(NotText::BrokenUtf16 { line: 2 }), "{broken:02x?}");
        }
    }

    #[test]
    fn only_characters_that_mislead_are_named() {
        assert_eq!(lookalike('\u{a0}'), Some("a no-break space"));
        assert_eq!(lookalike('“'), Some("a typographic quote"));
        assert!([' ', '\t', '"', '\'', '-', 'ä', '中'].into_iter().all(|c| lookalike(c).is_none()));
    }
}
