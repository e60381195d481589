//! The control characters that JSON allows in a string, although a terminal acts on them or they reorder the text around them.

use std::fmt::Write as _;

/// Whether `c` is a C1 control, a bidirectional control, or a separator of lines or paragraphs.
pub fn is_unicode_control(c: char) -> bool {
    matches!(c, '\u{80}'..='\u{9f}' | '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// `text` with `\uXXXX` for each such character. All JSON output passes through this.
///
/// JSON keeps its value, because it has these characters only in strings, and never as a part of an escape.
pub fn escape_controls(text: String) -> String {
    if text.is_ascii() || !text.contains(is_unicode_control) {
        return text;
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_unicode_control(c) {
            write!(escaped, "\\u{:04x}", u32::from(c)).expect("a string takes any text");
        } else {
            escaped.push(c);
        }
    }
    escaped
}
