//! The events that wait for the watcher, and which records it has got lately.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_types::{Record, Token, TruncationMark};
use quorate_wire::WatchEvent;

/// A response ends with the event that exceeds this size.
pub(super) const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The memory of one remembered digest.
const DIGEST_BYTES: usize = 32;

/// The event for the stored record of a key.
pub(super) fn event_of(
    key: Bytes,
    record: Option<Record>,
    mark: Option<TruncationMark>,
    wall_ms: u64,
) -> WatchEvent {
    // The replicas that were read may not have the truncation yet, and will not report the key when they get it.
    let record = match (record, mark) {
        (Some(record), Some(mark)) if record.view().has_siblings() => {
            Some(mark.over_siblings(record.view()).unwrap_or(record))
        }
        (Some(record), Some(mark)) => Some(record.merged(&mark.tombstone())),
        (record, _) => record,
    };
    match record {
        Some(record) if record.value.is_some() && !record.is_expired(wall_ms) => {
            WatchEvent::Put { key, record }
        }
        record => {
            let is_of_key = |version: &_| mark.is_none_or(|mark| *version > mark.version());
            WatchEvent::Delete { key, version: record.map(|record| record.version).filter(is_of_key) }
        }
    }
}

/// The output of one watch.
#[derive(Debug, Default)]
pub(super) struct Events {
    queue: VecDeque<WatchEvent>,
    queued_bytes: usize,
    /// The digest of each key's last event, so that the reports of three replicas cause one event. When `recent` is full, it
    /// replaces `older`.
    recent: BTreeMap<Token, u64>,
    older: BTreeMap<Token, u64>,
}

impl Events {
    pub(super) fn push(&mut self, event: WatchEvent) {
        self.queued_bytes += bytes_of(&event);
        self.queue.push_back(event);
    }

    /// Removes the events of one response.
    pub(super) fn take(&mut self) -> Vec<WatchEvent> {
        let mut taken = 0;
        let count = self.queue.iter().take_while(|event| {
            let fits = taken < RESPONSE_BYTES_MAX;
            taken += if fits { bytes_of(event) } else { 0 };
            fits
        });
        let rest = self.queue.split_off(count.count());
        self.queued_bytes -= taken;
        std::mem::replace(&mut self.queue, rest).into()
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Whether the last event of the key with `token` is known to have had this digest.
    pub(super) fn is_repeat(&self, token: Token, digest: u64) -> bool {
        self.recent.get(&token).or_else(|| self.older.get(&token)) == Some(&digest)
    }

    pub(super) fn remember(&mut self, token: Token, digest: u64) {
        self.recent.insert(token, digest);
    }

    /// Forgets the oldest digests until the others fit into `bytes_max`.
    pub(super) fn trim_digests(&mut self, bytes_max: usize) {
        if self.recent.len() * DIGEST_BYTES > bytes_max / 2 {
            self.older = std::mem::take(&mut self.recent);
        }
        if self.digest_bytes() > bytes_max {
            self.older.clear();
        }
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    pub(super) fn digest_bytes(&self) -> usize {
        (self.recent.len() + self.older.len()) * DIGEST_BYTES
    }
}

fn bytes_of(event: &WatchEvent) -> usize {
    let own = match event {
        WatchEvent::Put { key, record } => key.len() + record.value.as_ref().map_or(0, Bytes::len),
        WatchEvent::Delete { key, .. } => key.len(),
        WatchEvent::Reset(_) | WatchEvent::Synced | WatchEvent::Stalled => 0,
    };
    size_of::<WatchEvent>() + own
}
