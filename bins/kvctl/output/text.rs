//! Formats numbers, times, keys and versions as text and JSON.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_config::Config;
use quorate_interchange::json::JsonCollection;
pub use quorate_status::text::{age, bytes, count, counted, time, with_causes};
use quorate_types::{Head, KeyspaceId, NodeId, TruncationMark, Version};
use quorate_wire::{Datacenters, RingView};
use serde_json::{Value, json};

/// `text` without the login and the query of a URL in it, since either may have a password.
pub fn without_password(text: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else { return text.to_owned() };
    let rest = rest.rsplit('@').next().unwrap_or_default();
    format!("{scheme}://{}", rest.split('?').next().unwrap_or_default())
}

/// A measured duration: `740us`, `1.2ms`, `3.41s`.
pub fn elapsed(us: u64) -> String {
    match us {
        0..1_000 => format!("{us}us"),
        1_000..1_000_000 => format!("{:.1}ms", us as f64 / 1e3),
        _ => format!("{:.2}s", us as f64 / 1e6),
    }
}

/// Microseconds in `duration`.
pub fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// Milliseconds since the Unix epoch.
pub fn wall_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

/// Bytes in a line of text: quoted, with what is not printable escaped.
pub fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", plain(bytes))
}

/// Bytes as printable text; other bytes are escaped. Keys: see `key.rs`.
pub fn plain(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.chars().any(char::is_control) => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    }
}

/// A key or string in JSON: `{"utf8": …}`, or `{"base64": …}` if it is not UTF-8.
pub fn json_bytes(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => json!({ "utf8": text }),
        Err(_) => json!({ "base64": BASE64_STANDARD.encode(bytes) }),
    }
}

/// A stored value as one line of text. A collection is shown as JSON.
pub fn plain_value(value: &[u8]) -> String {
    JsonCollection::of(value).map_or_else(|| plain(value), |collection| collection.to_string())
}

/// A stored value for `-o raw`. The head of a large collection is of no use outside the cluster, so it is described.
pub fn raw_value(value: &[u8]) -> Cow<'_, [u8]> {
    if Head::parse(value).is_some() { plain_value(value).into_bytes().into() } else { value.into() }
}

/// A stored value in JSON: a collection with `type` and `elements`, or a string as in [`json_bytes`].
pub fn json_value(value: &[u8]) -> Value {
    JsonCollection::of(value).map_or_else(|| json_bytes(value), |collection| json!(collection))
}

/// The names of nodes and keyspaces by their numbers.
#[derive(Clone, Debug, Default)]
pub struct Names {
    nodes: BTreeMap<NodeId, String>,
    keyspaces: BTreeMap<KeyspaceId, String>,
    /// The data centre of each node; empty if there is only one.
    pub datacenters: BTreeMap<NodeId, String>,
}

impl Names {
    /// The names in a ring.
    pub fn of(view: &RingView) -> Names {
        let nodes = view.nodes.iter().map(|node| (node.node, node.name.clone())).collect();
        let keyspaces = view.keyspaces.iter().map(|keyspace| (keyspace.id, keyspace.name.clone()));
        Names { nodes, keyspaces: keyspaces.collect(), datacenters: BTreeMap::new() }
    }

    /// The names in a whole cluster.
    pub fn of_datacenters(view: &Datacenters) -> Names {
        let several = view.by_name.iter().filter(|_| view.by_name.len() > 1);
        let members =
            several.flat_map(|(name, datacenter)| datacenter.nodes.iter().map(|node| (*node, name.clone())));
        Names { datacenters: members.collect(), ..Names::of(&view.all) }
    }

    /// The names in a configuration.
    pub fn of_config(config: &Config) -> Names {
        let nodes = config.nodes.iter().map(|node| (NodeId::of_name(&node.id), node.id.clone()));
        let keyspaces = config.keyspaces.iter().map(|keyspace| &keyspace.name);
        Names {
            nodes: nodes.collect(),
            keyspaces: keyspaces.map(|name| (KeyspaceId::of_name(name), name.clone())).collect(),
            datacenters: BTreeMap::new(),
        }
    }

    /// The keyspace's name, or its number.
    pub fn keyspace(&self, keyspace: KeyspaceId) -> String {
        self.keyspaces.get(&keyspace).cloned().unwrap_or_else(|| keyspace.to_string())
    }

    /// The node's id in the config, or its number.
    pub fn name(&self, node: NodeId) -> String {
        self.nodes.get(&node).cloned().unwrap_or_else(|| node.to_string())
    }

    /// Several names: `n1, n2`.
    pub fn list(&self, nodes: impl IntoIterator<Item = NodeId>) -> String {
        let names: Vec<String> = nodes.into_iter().map(|node| self.name(node)).collect();
        names.join(", ")
    }

    /// A version for people: time, counter, and the coordinator or `truncated`.
    pub fn version(&self, version: Version) -> String {
        let stamp = version.timestamp;
        let is_truncation = version == TruncationMark(stamp).version();
        let origin = if is_truncation { "truncated".to_owned() } else { self.name(version.node) };
        format!("{}/{} {origin}", time(stamp.wall_ms()), stamp.counter())
    }

    /// A vector clock with names, ordered by them.
    pub fn clock(&self, clock: &[(NodeId, u64)]) -> Vec<(String, u64)> {
        let mut pairs: Vec<_> = clock.iter().map(|&(node, counter)| (self.name(node), counter)).collect();
        pairs.sort();
        pairs
    }

    /// A vector clock for people: `(n1, 2) (n3, 1)`.
    pub fn clock_text(&self, clock: &[(NodeId, u64)]) -> String {
        let entries = self.clock(clock).into_iter().map(|(node, counter)| format!("({node}, {counter})"));
        entries.collect::<Vec<_>>().join(" ")
    }

    /// A version for programs.
    pub fn version_json(&self, version: Version) -> Value {
        let stamp = version.timestamp;
        json!({
            "time": time(stamp.wall_ms()),
            "text": version.to_string(),
            "wall_ms": stamp.wall_ms(),
            "counter": stamp.counter(),
            "node": self.name(version.node),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_as_people_read_them() {
        assert_eq!([0, 999, 1_000, 1_234_567].map(count), ["0", "999", "1,000", "1,234,567"]);
        assert_eq!([0, 1, 1_200].map(|number| counted(number, "run")), ["0 runs", "1 run", "1,200 runs"]);
        assert_eq!([0, 1023, 1024, 1_992_294].map(bytes), ["0 B", "1023 B", "1.0 KiB", "1.9 MiB"]);
        assert_eq!([0, 740, 1_200, 3_410_000].map(elapsed), ["0us", "740us", "1.2ms", "3.41s"]);
        assert_eq!(
            [900, 38_000, 250_000, 11_100_000, 187_200_000].map(age),
            ["0s", "38s", "4m 10s", "3h 5m", "2d 4h"]
        );
    }

    #[test]
    fn bytes_that_are_no_text_are_base64_in_json_and_escaped_in_text() {
        assert_eq!(json_bytes(b"hi \"x\""), json!({ "utf8": "hi \"x\"" }));
        assert_eq!(json_bytes(&[0xff, 0x00]), json!({ "base64": "/wA=" }));
        assert_eq!(quoted(b"a\x1b[31m"), "\"a\\x1b[31m\"");
        assert_eq!(plain("grün".as_bytes()), "grün");
    }
}
