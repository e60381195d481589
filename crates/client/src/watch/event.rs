//! The events of a watch, and how they follow from those that the nodes send.

use std::sync::Arc;

use bytes::Bytes;
use quorate_types::{Record, Sibling, Version};
use quorate_wire::{ResetReason, WatchEvent as NodeEvent, WatchStart};

use crate::ClientError;
use crate::inner::wall_ms;

/// One event of a [`Watch`](crate::Watch).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum WatchEvent {
    /// The key has a value.
    #[non_exhaustive]
    Put {
        /// The key.
        key: Bytes,
        /// Its value, or the newest of its siblings.
        value: Bytes,
        /// The version of the key's last write.
        version: Version,
        /// When the key expires, in milliseconds since the Unix epoch. There is no event at that time.
        expires_at_ms: Option<u64>,
        /// In a keyspace with siblings, all values of the key, newest first. Otherwise it is empty.
        siblings: Vec<Record>,
    },
    /// The key has no value. The watch may never have reported one.
    #[non_exhaustive]
    Delete {
        /// The key.
        key: Bytes,
        /// The version of the deletion or of the expired value, unless that has been purged.
        version: Option<Version>,
    },
    /// Forget all keys. A new listing follows, and ends with `Synced`.
    Reset(ResetReason),
    /// The watch has caught up after its start, a reset or a stall.
    Synced,
    /// Changes may be missing until the next `Synced`. It has the error of the request that failed, or none if the node
    /// answers but reaches too few replicas.
    Stalled(Option<Arc<ClientError>>),
    /// The cursor for [`WatchOptions::resume`](crate::WatchOptions::resume). Save it after you have handled the events before
    /// it, and before you handle those after it.
    Progress(String),
}

impl WatchEvent {
    fn of_record(key: Bytes, record: Record) -> WatchEvent {
        let (version, expires_at_ms) = (record.version, record.expiry.at_ms);
        let (value, siblings) = match record.view().siblings() {
            Some(all) => {
                let visible = all.visible(wall_ms(), None).values;
                (
                    visible.first().map(|newest| newest.value.clone()),
                    visible.iter().map(Sibling::to_record).collect(),
                )
            }
            None => (record.value, Vec::new()),
        };
        match value {
            Some(value) => WatchEvent::Put { key, value, version, expires_at_ms, siblings },
            None => WatchEvent::Delete { key, version: Some(version) },
        }
    }
}

/// What the reader of a watch knows, so that it gets each cursor and each stall only once.
pub(super) struct Reported {
    cursor: Option<String>,
    is_stalled: bool,
}

impl Reported {
    pub(super) fn new(start: &WatchStart) -> Reported {
        let cursor = if let WatchStart::Cursor(cursor) = start { Some(cursor.clone()) } else { None };
        Reported { cursor, is_stalled: false }
    }

    /// The reader's events for a response, after which the watch is at `cursor`.
    pub(super) fn on_response(&mut self, received: Vec<NodeEvent>, cursor: Option<&str>) -> Vec<WatchEvent> {
        let mut events = Vec::with_capacity(received.len() + 1);
        for event in received {
            // A reader that stops before the next cursor must learn of the gap when it starts again.
            let is_first = self.cursor.is_none() && event != NodeEvent::Stalled;
            if is_first || matches!(event, NodeEvent::Reset(_)) {
                events.extend(self.progress(WatchStart::RESET_CURSOR));
            }
            match event {
                NodeEvent::Put { key, record } => events.push(WatchEvent::of_record(key, record)),
                NodeEvent::Delete { key, version } => events.push(WatchEvent::Delete { key, version }),
                NodeEvent::Reset(reason) => events.push(WatchEvent::Reset(reason)),
                NodeEvent::Stalled => events.extend(self.stall(None)),
                NodeEvent::Synced => {
                    self.is_stalled = false;
                    events.push(WatchEvent::Synced);
                }
            }
        }
        events.extend(cursor.and_then(|cursor| self.progress(cursor)));
        events
    }

    /// The event for a stall, unless the reader knows of one.
    pub(super) fn stall(&mut self, cause: Option<ClientError>) -> Option<WatchEvent> {
        (!std::mem::replace(&mut self.is_stalled, true)).then(|| WatchEvent::Stalled(cause.map(Arc::new)))
    }

    fn progress(&mut self, cursor: &str) -> Option<WatchEvent> {
        let is_new = self.cursor.as_deref() != Some(cursor);
        is_new.then(|| WatchEvent::Progress(self.cursor.insert(cursor.to_owned()).clone()))
    }
}
