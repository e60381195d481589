//! Which keyspaces of a simulated cluster are caches, which one is serial, and what options they have.

use std::collections::{BTreeMap, BTreeSet};

use quorate_wire::{DefaultTtl, ExpiryRequest};
use serde::{Deserialize, Serialize};

use super::KeyspaceSpec;

/// The name of the keyspace that the steps of a plan create and drop.
pub(crate) const REUSED_KEYSPACE: &str = "reused";

/// The kind of a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum KeyspaceKind {
    /// It is neither a cache nor serial.
    Ordinary,
    /// It evicts keys above 64 KiB.
    Cache,
    /// It runs its requests one after another. A cluster has at most one such keyspace.
    Serial {
        /// The size of its pages; `None`: that of a real node.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        page_bytes: Option<usize>,
    },
    /// It is serial, and announces all events.
    Notifying {
        /// The size of its pages; `None`: that of a real node.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        page_bytes: Option<usize>,
    },
}

impl KeyspaceKind {
    /// The kind of a keyspace for which none is set.
    pub(crate) fn of_name(name: &str) -> KeyspaceKind {
        match (name, name.strip_prefix("serial-").and_then(|bytes| bytes.parse().ok())) {
            ("cache", _) => KeyspaceKind::Cache,
            ("serial", page_bytes) | (_, page_bytes @ Some(_)) => KeyspaceKind::Serial { page_bytes },
            _ => KeyspaceKind::Ordinary,
        }
    }

    pub(crate) fn is_cache(self) -> bool {
        self == KeyspaceKind::Cache
    }

    pub(crate) fn is_serial(self) -> bool {
        matches!(self, KeyspaceKind::Serial { .. }) || self.is_notifying()
    }

    pub(crate) fn is_notifying(self) -> bool {
        matches!(self, KeyspaceKind::Notifying { .. })
    }
}

/// The kinds of keyspaces, by their names.
///
/// A keyspace that is not listed is ordinary, unless it is called `cache`, `serial`, or `serial-N` for pages of N bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Kinds {
    /// The keyspaces that are ordered at first, whatever their kind.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) ordered: BTreeSet<String>,
    /// The keyspaces that have a default time to live of a day.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) default_ttl: BTreeSet<String>,
    /// Whether the serial keyspace has a quota of keys, and evicts those with an expiry.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) evicts: bool,
    /// That quota at first; `None`: 100 keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) keys_max: Option<u64>,
    #[serde(flatten)]
    pub(crate) by_name: BTreeMap<String, KeyspaceKind>,
}

impl Kinds {
    /// Sets the kind of the keyspace `name`.
    #[must_use]
    pub fn with(mut self, name: &str, kind: KeyspaceKind) -> Kinds {
        self.by_name.insert(name.to_owned(), kind);
        self
    }

    pub(crate) fn is_ordered(&self, keyspace: &KeyspaceSpec) -> bool {
        self.ordered.contains(&keyspace.name)
    }

    /// The default time to live of `keyspace`.
    pub(crate) fn default_ttl(&self, keyspace: &KeyspaceSpec) -> DefaultTtl {
        let text = if self.default_ttl.contains(&keyspace.name) { "1d" } else { "0" };
        text.parse().expect("both are valid")
    }

    /// What a put in `keyspace` asks for if its client names no expiry.
    pub(crate) fn plain_expiry(&self, keyspace: &KeyspaceSpec) -> ExpiryRequest {
        self.default_ttl(keyspace).ms().map_or(ExpiryRequest::Never, |_| ExpiryRequest::UNSPECIFIED)
    }

    pub(crate) fn of(&self, keyspace: &KeyspaceSpec) -> KeyspaceKind {
        self.by_name.get(&keyspace.name).copied().unwrap_or_else(|| KeyspaceKind::of_name(&keyspace.name))
    }

    /// The index of the serial one among `keyspaces`.
    pub(crate) fn serial_space(&self, keyspaces: &[KeyspaceSpec]) -> Option<usize> {
        keyspaces.iter().position(|space| self.of(space).is_serial())
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Kinds::default()
    }

    pub(super) fn check(&self, keyspaces: &[KeyspaceSpec]) -> Result<(), String> {
        let mut names = self.by_name.keys().chain(&self.ordered).chain(&self.default_ttl);
        if let Some(name) = names.find(|name| keyspaces.iter().all(|space| space.name != **name)) {
            return Err(format!("a kind is set for {name:?}, but there is no such keyspace"));
        }
        if keyspaces.iter().filter(|space| self.of(space).is_serial()).count() > 1 {
            return Err("only one keyspace can be serial".to_owned());
        }
        Ok(())
    }
}
