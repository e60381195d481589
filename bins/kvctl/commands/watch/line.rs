//! The line for an event of a watch, in each output format.

use std::io;

use quorate_client::{ClientError, WatchEvent};
use quorate_types::escape_controls;
use serde_json::{Value, json};

use crate::cli::{Format, Watch, key};
use crate::commands::siblings::sibling_json;
use crate::output::answer::Screen;
use crate::output::text::{Names, json_bytes, json_value, plain_value, raw_value, time};

/// Prints `event`, unless it is a cursor. The raw format has only values, so its other events go to standard error.
pub fn print(event: &WatchEvent, args: &Watch, names: &Names, screen: &mut Screen<'_>) -> io::Result<()> {
    let text = || fields(event, args).map(|fields| fields.join("\t"));
    let (output, line) = match (screen.format, event) {
        (Format::Raw, WatchEvent::Put { key, value, .. }) => {
            screen.out.write_all(&if args.keys_only { key[..].into() } else { raw_value(value) })?;
            return writeln!(screen.out);
        }
        (Format::Raw, _) => (&mut screen.err, text()),
        (Format::Table, _) => (&mut screen.out, text()),
        (Format::Json | Format::Ndjson, _) => {
            (&mut screen.out, object(event, args, names).map(|object| escape_controls(object.to_string())))
        }
    };
    line.map_or(Ok(()), |line| writeln!(output, "{line}"))
}

fn fields(event: &WatchEvent, args: &Watch) -> Option<Vec<String>> {
    Some(match event {
        WatchEvent::Put { key, value, expires_at_ms, siblings, .. } => {
            let mut fields = vec!["put".into(), key::to_text(key)];
            fields.extend((!args.keys_only).then(|| plain_value(value)));
            fields.extend(expires_at_ms.map(|at_ms| format!("expires {}", time(at_ms))));
            let older = siblings.iter().skip(1).filter_map(|record| record.value.as_deref());
            fields.extend(older.map(|value| format!("sibling {}", plain_value(value))));
            fields
        }
        WatchEvent::Delete { key, .. } => vec!["delete".into(), key::to_text(key)],
        WatchEvent::Reset(reason) => vec!["reset".into(), reason.to_string()],
        WatchEvent::Synced => vec!["synced".into()],
        WatchEvent::Stalled(cause) => vec!["stalled".into(), stall_text(cause.as_deref())],
        _ => return None,
    })
}

fn object(event: &WatchEvent, args: &Watch, names: &Names) -> Option<Value> {
    Some(match event {
        WatchEvent::Put { key, value, version, expires_at_ms, siblings, .. } => {
            let mut put = json!({
                "event": "put",
                "key": json_bytes(key),
                "version": names.version_json(*version),
                "expires_at": expires_at_ms.map(time),
            });
            if !args.keys_only {
                put["value"] = json_value(value);
            }
            if !siblings.is_empty() {
                put["siblings"] = siblings.iter().map(|record| sibling_json(record, names)).collect();
            }
            put
        }
        WatchEvent::Delete { key, version, .. } => {
            let version = version.map(|version| names.version_json(version));
            json!({ "event": "delete", "key": json_bytes(key), "version": version })
        }
        WatchEvent::Reset(reason) => {
            json!({ "event": "reset", "reason": reason.name(), "message": reason.to_string() })
        }
        WatchEvent::Synced => json!({ "event": "synced" }),
        WatchEvent::Stalled(cause) => json!({ "event": "stalled", "message": stall_text(cause.as_deref()) }),
        _ => return None,
    })
}

fn stall_text(cause: Option<&ClientError>) -> String {
    cause.map_or_else(|| "too few replicas answer".to_owned(), ToString::to_string)
}
