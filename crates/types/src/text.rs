//! Decoding of text files: byte-order marks and UTF-16 from Windows tools, and look-alike characters from pasted text.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};
use thiserror::Error;

/// An encoding error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("line {line}, column {column}: {fault}: save the text as UTF-8")]
pub struct NotText {
    /// Where it is, from 1.
    pub line: usize,
    /// Where in the line, in characters from 1.
    pub column: usize,
    /// What is there.
    pub fault: TextFault,
}

/// Why bytes are not text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TextFault {
    /// This byte is not UTF-8, and no byte-order mark names another encoding.
    #[error("the byte 0x{0:02X} is not UTF-8")]
    NotUtf8(u8),
    /// Truncated or invalid UTF-16.
    #[error("the UTF-16 text is cut off or damaged")]
    BrokenUtf16,
    /// The character U+0000.
    #[error("there is a zero byte, as in UTF-16 without a byte-order mark, or in UTF-32")]
    Zero,
}

impl NotText {
    fn after(before: &str, fault: TextFault) -> NotText {
        let (line, column) = line_and_column(before, before.len());
        NotText { line, column, fault }
    }

    /// The same in a text whose first line is number `first`.
    #[must_use]
    pub fn at_line(self, first: usize) -> NotText {
        NotText { line: self.line + first - 1, ..self }
    }
}

/// The text of `bytes`, which are UTF-8 unless a byte-order mark says that they are UTF-16. The mark is left out.
pub fn decode_text(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let (encoding, mark_bytes) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let bytes = &bytes[mark_bytes..];
    let Some(text) = encoding.decode_without_bom_handling_and_without_replacement(bytes) else {
        let lossy = encoding.decode_without_bom_handling(bytes).0;
        return Err(match bytes.utf8_chunks().next().filter(|_| encoding == UTF_8) {
            Some(chunk) => NotText::after(chunk.valid(), TextFault::NotUtf8(chunk.invalid()[0])),
            None => {
                NotText::after(lossy.split('\u{fffd}').next().unwrap_or_default(), TextFault::BrokenUtf16)
            }
        });
    };
    match text.split_once('\0') {
        Some((before, _)) => Err(NotText::after(before, TextFault::Zero)),
        None => Ok(text),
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

    const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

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
        ];
        for bytes in saved {
            assert_eq!(decode_text(&bytes).unwrap(), text, "{bytes:02x?}");
        }
        let utf32: Vec<u8> = "\u{feff}k".chars().flat_map(|c| u32::from(c).to_le_bytes()).collect();
        for bytes in [&little[..8], &big[..8], &utf32] {
            assert_eq!(decode_text(bytes).unwrap_err().fault, TextFault::Zero, "{bytes:02x?}");
        }
        for empty in [&b""[..], UTF8_MARK, b"\xff\xfe"] {
            assert_eq!(decode_text(empty).unwrap(), "");
        }
    }

    #[test]
    fn an_encoding_error_is_reported_with_its_position() {
        let latin1 = decode_text(b"a = 1\nb = \"\xe4\"").unwrap_err();
        assert_eq!(latin1, NotText { line: 2, column: 6, fault: TextFault::NotUtf8(0xe4) });
        assert!(latin1.to_string().starts_with("line 2, column 6: the byte 0xE4 is not UTF-8"));
        assert_eq!(latin1.at_line(7), NotText { line: 8, column: 6, fault: TextFault::NotUtf8(0xe4) });
        for broken in [&b"\xff\xfea\0\n\0b"[..], b"\xff\xfe\n\0\x00\xd8"] {
            assert_eq!(
                decode_text(broken),
                Err(NotText { line: 2, column: 1, fault: TextFault::BrokenUtf16 }),
                "{broken:02x?}"
            );
        }
    }

    #[test]
    fn only_characters_that_mislead_are_named() {
        assert_eq!(lookalike('\u{a0}'), Some("a no-break space"));
        assert_eq!(lookalike('“'), Some("a typographic quote"));
        assert!([' ', '\t', '"', '\'', '-', 'ä', '中'].into_iter().all(|c| lookalike(c).is_none()));
    }
}
