//! JSON as it is sent, with control characters escaped.

use quorate_types::escape_controls;
use serde::Serialize;

/// `value` as one line of JSON, with its newline.
pub(crate) fn json_line(value: &impl Serialize) -> String {
    escape_controls(serde_json::to_string(value).expect("texts, numbers and maps with text keys are JSON"))
        + "\n"
}
