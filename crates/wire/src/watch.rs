//! The messages between a watcher and the node that serves it.
//!
//! A watch is pulled with ordinary requests, one at a time. So a slow watcher only stops asking, and the permissions of its
//! user are checked again and again. The node keeps the state of the watch between two requests.

use std::fmt;

use bytes::Bytes;
use quorate_types::{KeyspaceId, Record, Version};
use serde::{Deserialize, Serialize};

/// The greatest length of a cursor.
pub const CURSOR_BYTES_MAX: usize = 64 << 10;

/// The keys that a watch follows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum WatchFilter {
    /// One key.
    Key(Bytes),
    /// All keys that begin with these bytes, which may be empty.
    Prefix(Bytes),
}

impl WatchFilter {
    /// The key or the prefix.
    pub fn bytes(&self) -> &Bytes {
        let (WatchFilter::Key(bytes) | WatchFilter::Prefix(bytes)) = self;
        bytes
    }

    /// Whether the watch follows `key`.
    pub fn matches(&self, key: &[u8]) -> bool {
        match self {
            WatchFilter::Key(watched) => watched == key,
            WatchFilter::Prefix(prefix) => key.starts_with(prefix),
        }
    }
}

/// What a watch delivers. It is the same in all its requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchQuery {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The keys.
    pub filter: WatchFilter,
    /// Whether events carry values. If not, the value of each put is empty.
    pub wants_values: bool,
}

/// Where a node begins a watch that it can't continue from the previous request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchStart {
    /// With a listing of all matching keys.
    Listing,
    /// With the next change.
    Now,
    /// After the events that came with this cursor.
    Cursor(String),
    /// With [`ResetReason::Interrupted`] and a listing, because the watcher has received events but has no cursor.
    Reset,
}

impl WatchStart {
    /// What a watcher saves in place of a cursor while its listing is incomplete.
    pub const RESET_CURSOR: &str = "reset";

    /// The start of a watcher that has saved `cursor`.
    pub fn resuming(cursor: &str) -> WatchStart {
        if cursor == Self::RESET_CURSOR { WatchStart::Reset } else { WatchStart::Cursor(cursor.to_owned()) }
    }
}

/// Asks for the next events of a watch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchRequest {
    /// A random number that identifies the watch.
    pub id: u64,
    /// It rises by one after a response was received, and by more after a failure.
    pub sequence: u64,
    /// What the watch delivers.
    pub query: WatchQuery,
    /// It applies unless the node has answered the request whose sequence number is one less.
    pub start: WatchStart,
    /// How long the node may wait for an event before it answers without one.
    pub wait_ms: u32,
}

/// The answer to a [`WatchRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watched {
    /// The events, in order.
    pub events: Vec<WatchEvent>,
    /// The cursor after all these events, in base64url. Without one, the last cursor since the last reset still holds.
    pub cursor: Option<String>,
}

/// One event of a watch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchEvent {
    /// The key has a value.
    Put {
        /// The key.
        key: Bytes,
        /// The record as it is stored, so its value may encode a collection or siblings.
        record: Record,
    },
    /// The key has no value.
    Delete {
        /// The key.
        key: Bytes,
        /// The version of the deletion or of the expired value, unless that has been purged.
        version: Option<Version>,
    },
    /// The watcher must forget its keys and its cursor. A new listing follows.
    Reset(ResetReason),
    /// The watcher has caught up after a start, a reset or a stall.
    Synced,
    /// Too few replicas answer, so changes may be missing until the next `Synced`.
    Stalled,
}

/// Why a watch begins again with a listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ResetReason {
    /// No replica knows all deletions since the cursor any more.
    CursorTooOld,
    /// The keyspace was truncated.
    Truncated,
    /// The cursor is from another cluster, or from before a restore or a forced topology.
    ClusterChanged,
    /// The watch was interrupted before it had a cursor.
    Interrupted,
    /// The cursor is from another data centre.
    OtherDatacenter,
}

impl ResetReason {
    /// Its name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            ResetReason::CursorTooOld => "cursor_too_old",
            ResetReason::Truncated => "truncated",
            ResetReason::ClusterChanged => "cluster_changed",
            ResetReason::Interrupted => "interrupted",
            ResetReason::OtherDatacenter => "other_datacenter",
        }
    }
}

impl fmt::Display for ResetReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ResetReason::CursorTooOld => "the cursor is too old: later deletions may have been purged",
            ResetReason::Truncated => "the keyspace was truncated",
            ResetReason::ClusterChanged => {
                "the cursor is from another cluster, or from before a restore or a forced topology"
            }
            ResetReason::Interrupted => "the watch was interrupted before it had a cursor",
            ResetReason::OtherDatacenter => "the cursor is from another data centre",
        })
    }
}
