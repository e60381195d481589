//! Counts records by the reason for which they were rejected, or have a caveat.

use quorate_types::is_unicode_control;
use serde_json::{Value, json};

use crate::cli::key::quoted_key;
use crate::output::text::count;

/// Records with further reasons are counted together.
const REASONS_MAX: usize = 20;
const OTHER_REASONS: &str = "there are various other reasons";
const KEY_BYTES_SHOWN: usize = 200;
const MESSAGE_CHARS_MAX: usize = 2000;

#[derive(Default)]
pub(super) struct Reasons(Vec<Group>);

/// The records whose reasons are the same up to the first `: `.
struct Group {
    count: u64,
    /// The first of them.
    line: u64,
    record: String,
    reason: String,
}

impl Reasons {
    pub(super) fn add(&mut self, line: u64, key: Option<&[u8]>, reason: &str) {
        let position = |reason: &str| self.0.iter().position(|group| cause(&group.reason) == cause(reason));
        let reason =
            if position(reason).is_none() && self.0.len() >= REASONS_MAX { OTHER_REASONS } else { reason };
        match position(reason) {
            Some(at) => self.0[at].count += 1,
            None => {
                self.0.push(Group { count: 1, line, record: record(line, key), reason: reason.to_owned() });
            }
        }
        self.0.sort_by_key(|group| group.line);
    }

    pub(super) fn count(&self) -> u64 {
        self.0.iter().map(|group| group.count).sum()
    }

    /// One line for each reason, such as `error: record 3 (key "a") and 5 more were not imported: …`.
    pub(super) fn lines(&self, label: &str, fate: &str) -> String {
        let line = |Group { count: records, record, reason, .. }: &Group| {
            let verb = if *records == 1 {
                "was".to_owned()
            } else {
                format!("and {} more were", count(records - 1))
            };
            format!("{label}: {record} {verb} {fate} {}\n", harmless(reason))
        };
        self.0.iter().map(line).collect()
    }

    pub(super) fn json(&self) -> Value {
        self.0.iter().map(|group| json!({ "reason": cause(&group.reason), "records": group.count })).collect()
    }
}

fn cause(reason: &str) -> &str {
    reason.split_once(": ").map_or(reason, |(cause, _)| cause)
}

/// Names a record in a message.
pub(super) fn record(line: u64, key: Option<&[u8]>) -> String {
    match key {
        Some(key) if key.len() <= KEY_BYTES_SHOWN => {
            format!("record {line} (key {})", harmless(&quoted_key(key)))
        }
        Some(key) => {
            format!("record {line} (a key that begins {})", harmless(&quoted_key(&key[..KEY_BYTES_SHOWN])))
        }
        None => format!("record {line}"),
    }
}

/// A message that has text of the source in it, as one line which a terminal shows and does not act on.
pub(super) fn harmless(message: &str) -> String {
    let shown = |c: char| {
        if c.is_control() || is_unicode_control(c) { c.escape_default().to_string() } else { c.to_string() }
    };
    message.chars().take(MESSAGE_CHARS_MAX).map(shown).collect()
}
