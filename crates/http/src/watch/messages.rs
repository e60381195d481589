//! The text of a watch's server-sent events. `kvctl watch` prints the same events as JSON.
//!
//! Invariant: wherever the connection breaks, the last id that the client has received resumes without a gap. So a cursor is
//! sent with the last event of its batch, and the id during a listing is [`WatchStart::RESET_CURSOR`].

use bytes::Bytes;
use quorate_types::{Record, Version};
use quorate_wire::{WatchEvent, WatchQuery, WatchStart};
use serde_json::{Value, json};

use crate::node::Node;
use crate::problem::Problem;
use crate::reply::{KeyText, Text};
use crate::{siblings, sse};

/// Encodes the events of one stream.
pub(super) struct Encoder {
    wants_values: bool,
    /// The id with which the client would reconnect; empty if it has none.
    last_id: String,
}

impl Encoder {
    pub(super) fn new(query: &WatchQuery, start: &WatchStart) -> Encoder {
        let last_id = match start {
            WatchStart::Cursor(cursor) => cursor,
            WatchStart::Reset => WatchStart::RESET_CURSOR,
            WatchStart::Listing | WatchStart::Now => "",
        };
        Encoder { wants_values: query.wants_values, last_id: last_id.to_owned() }
    }

    /// The beginning of the stream. Some proxies hold the headers back until a part of the body arrives.
    pub(super) fn opening(&self) -> String {
        sse::opening("watching", &self.last_id)
    }

    /// The messages for `events`, after which the watch is at `cursor`.
    pub(super) fn batch(&mut self, events: &[WatchEvent], cursor: Option<&str>, node: &dyn Node) -> String {
        let mut text = String::new();
        for (number, event) in (1..).zip(events) {
            let id = match event {
                _ if number == events.len() && cursor.is_some() => cursor,
                WatchEvent::Reset(_) => Some(WatchStart::RESET_CURSOR),
                WatchEvent::Stalled => None,
                _ => self.last_id.is_empty().then_some(WatchStart::RESET_CURSOR),
            };
            let (kind, fields) = self.describe(event, node);
            text.push_str(&message(kind, self.advance_to(id).unwrap_or_default(), fields));
        }
        if let Some(id) = self.advance_to(cursor) {
            text.push_str(&message("progress", id, json!({})));
        }
        text
    }

    /// Remembers `id`, and returns it unless the client has it already.
    fn advance_to<'a>(&mut self, id: Option<&'a str>) -> Option<&'a str> {
        id.filter(|id| *id != self.last_id).inspect(|&id| id.clone_into(&mut self.last_id))
    }

    /// The name and the fields of an event.
    fn describe(&self, event: &WatchEvent, node: &dyn Node) -> (&'static str, Value) {
        match event {
            WatchEvent::Put { key, record } => match self.value_fields(record, node) {
                Some(fields) => ("put", with_key(fields, key, Some(record.version))),
                None => ("delete", with_key(json!({}), key, Some(record.version))),
            },
            WatchEvent::Delete { key, version } => ("delete", with_key(json!({}), key, *version)),
            WatchEvent::Reset(reason) => {
                ("reset", json!({ "reason": reason.name(), "message": reason.to_string() }))
            }
            WatchEvent::Synced => ("synced", json!({})),
            WatchEvent::Stalled => ("stalled", json!({ "message": "too few replicas answer" })),
        }
    }

    /// The value and its expiry; `None` if the last of its siblings has just expired.
    fn value_fields(&self, record: &Record, node: &dyn Node) -> Option<Value> {
        let mut fields = match record.view().siblings() {
            _ if !self.wants_values => json!({}),
            None => json!(Text::of(record.value.as_deref()?)),
            Some(all) => {
                let values = all.visible(node.wall_ms(), None).values;
                let mut fields = json!(Text::of(&values.first()?.value));
                fields["siblings"] = siblings::list(&values);
                fields
            }
        };
        if let Some(at_ms) = record.expiry.at_ms {
            fields["expires_at_ms"] = at_ms.into();
        }
        Some(fields)
    }
}

/// The message for the expiry of the value with `version`. It has no id, because no cursor passes it.
pub(super) fn expired(key: &[u8], version: Version) -> String {
    message("delete", "", with_key(json!({ "expired": true }), key, Some(version)))
}

/// The message that ends a stream. It is not named `error`, which is what an `EventSource` calls a lost connection.
pub(super) fn last(problem: &Problem) -> Bytes {
    let kind = if problem.is_temporary() { "stalled" } else { "failed" };
    message(kind, "", json!({ "message": problem.detail(), "problem": problem.document() })).into()
}

fn with_key(mut fields: Value, key: &[u8], version: Option<Version>) -> Value {
    match KeyText::of(key) {
        KeyText::Plain { key } => fields["key"] = key.into(),
        KeyText::Base64 { key64 } => fields["key64"] = key64.into(),
    }
    fields["version"] = version.map(|version| version.to_string()).into();
    fields
}

fn message(kind: &str, id: &str, mut fields: Value) -> String {
    fields["event"] = kind.into();
    sse::message(kind, id, &fields)
}
