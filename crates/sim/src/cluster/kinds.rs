//! The kinds of simulated keyspaces.

use serde::{Deserialize, Serialize};

/// The name of the keyspace that the steps of a plan create and drop.
pub(crate) const REUSED_KEYSPACE: &str = "reused";

/// The kind of a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum KeyspaceKind {
    /// The last write wins.
    Ordinary,
    /// It keeps concurrent writes.
    Siblings,
    /// It evicts keys above 64 KiB.
    Cache,
    /// It runs its requests one after another. A cluster has at most one such keyspace.
    Serial {
        /// The size of its pages; `None`: that of a real node.
        page_bytes: Option<usize>,
    },
    /// It is serial, and announces all events.
    Notifying {
        /// The size of its pages; `None`: that of a real node.
        page_bytes: Option<usize>,
    },
}

impl KeyspaceKind {
    /// Whether it is neither a cache nor serial.
    pub(crate) fn is_ordinary(self) -> bool {
        matches!(self, KeyspaceKind::Ordinary | KeyspaceKind::Siblings)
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
