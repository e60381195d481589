//! JSON as it is sent, with control characters escaped.

use quorate_types::escape_controls;
use serde::Serialize;

const IS_JSON: &str = "texts, numbers and maps with text keys are JSON";

/// `value` as one line of JSON, with its newline.
pub(crate) fn json_line(value: &impl Serialize) -> String {
    escape_controls(serde_json::to_string(value).expect(IS_JSON)) + "\n"
}

/// Appends that line. Text in ASCII needs no further escapes, and so no copy.
pub(crate) fn push_line(lines: &mut Vec<u8>, value: &impl Serialize) {
    let start = lines.len();
    serde_json::to_writer(&mut *lines, value).expect(IS_JSON);
    if !lines[start..].is_ascii() {
        let line = String::from_utf8(lines.split_off(start)).expect("JSON is UTF-8");
        lines.extend(escape_controls(line).into_bytes());
    }
    lines.push(b'\n');
}
