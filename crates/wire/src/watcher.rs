//! The client's side of a watch: numbers its requests, and knows where another node would have to continue.
//!
//! 1. Every front end uses a [`Watcher`], which polls for events with ordinary requests. The id of the watch selects the shard that
//!    keeps its state between requests (`node/watches.rs`).
//! 2. That shard asks every shard of every replica for the keys that have changed since the cursor
//!    (`coordinator/watch/sources.rs`).
//! 3. Each of them searches its changed buckets once. From then on it collects keys as they change, and holds the next request
//!    until it has one (`node/replica/streams.rs`).
//! 4. Each reported key is read at a majority that includes the replicas that reported it (`coordinator/read/watched.rs`). The
//!    result is the event.
//! 5. The cursor advances only after every key that a replica has reported up to that position was delivered. If every replica of a
//!    partition may have purged a deletion that it has not reported, the watch is reset.
//!
//! Invariants:
//! - a request has the next sequence number only if the response to the previous one was received. After any other end of
//!   a request, the node sees a gap, and repeats what the lost response may have contained;
//! - a cursor from before a reset is never sent again.

use quorate_types::Refusal;
use quorate_types::limits::KEY_BYTES_MAX;

use crate::{
    CURSOR_BYTES_MAX, RequestBody, WatchEvent, WatchFilter, WatchQuery, WatchRequest, WatchStart, Watched,
};

/// A watch in progress.
#[derive(Clone, Debug)]
pub struct Watcher {
    id: u64,
    query: WatchQuery,
    start: WatchStart,
    /// The sequence number of the last request.
    sequence: u64,
    is_unanswered: bool,
}

impl Watcher {
    /// A watch with a random `id`. It fails if no request can carry the key, the prefix or the cursor.
    pub fn new(id: u64, query: WatchQuery, start: WatchStart) -> Result<Watcher, Refusal> {
        let bytes = query.filter.bytes().len();
        if bytes > KEY_BYTES_MAX || (bytes == 0 && matches!(query.filter, WatchFilter::Key(_))) {
            return Err(Refusal::KeyLength { bytes: bytes as u64, bytes_max: KEY_BYTES_MAX as u64 });
        }
        if matches!(&start, WatchStart::Cursor(cursor) if cursor.len() > CURSOR_BYTES_MAX) {
            return Err(Refusal::CursorDamaged);
        }
        Ok(Watcher { id, query, start, sequence: 0, is_unanswered: false })
    }

    /// The next request, for any node. If the previous one has no response yet, it counts as failed, and a late response to
    /// it must be dropped.
    pub fn next_request(&mut self, wait_ms: u32) -> RequestBody {
        self.sequence += if self.is_unanswered { 2 } else { 1 };
        self.is_unanswered = true;
        let Watcher { id, query, start, sequence, .. } = self.clone();
        RequestBody::Watch(Box::new(WatchRequest { id, sequence, query, start, wait_ms }))
    }

    /// Takes the response to the last request, and returns its events.
    pub fn on_response(&mut self, Watched { events, cursor }: Watched) -> Vec<WatchEvent> {
        self.is_unanswered = false;
        let needs_reset = |event: &WatchEvent| match event {
            WatchEvent::Reset(_) => true,
            WatchEvent::Stalled => false,
            _ => self.cursor().is_none(),
        };
        if let Some(cursor) = cursor {
            self.start = WatchStart::Cursor(cursor);
        } else if events.iter().any(needs_reset) {
            self.start = WatchStart::Reset;
        }
        events
    }

    /// The cursor after all events that were returned. There is none during a listing.
    pub fn cursor(&self) -> Option<&str> {
        if let WatchStart::Cursor(cursor) = &self.start { Some(cursor) } else { None }
    }

    /// The request that makes a node forget the watch at once.
    pub fn close_request(&self) -> RequestBody {
        RequestBody::Unwatch { keyspace: self.query.keyspace, id: self.id }
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::KeyspaceId;

    use super::*;
    use crate::ResetReason;

    fn watcher(filter: WatchFilter, start: WatchStart) -> Result<Watcher, Refusal> {
        Watcher::new(7, WatchQuery { keyspace: KeyspaceId::of_name("a"), filter, wants_values: true }, start)
    }

    fn request(watcher: &mut Watcher) -> WatchRequest {
        let RequestBody::Watch(request) = watcher.next_request(0) else { panic!("not a watch") };
        *request
    }

    #[test]
    fn a_request_without_a_response_leaves_a_gap_in_the_sequence() {
        let mut watcher = watcher(WatchFilter::Key("k".into()), WatchStart::Now).unwrap();
        assert_eq!(request(&mut watcher).sequence, 1);
        assert_eq!(request(&mut watcher).sequence, 3);
        watcher.on_response(Watched::default());
        assert_eq!(request(&mut watcher).sequence, 4);
    }

    #[test]
    fn a_watch_continues_from_its_last_cursor_and_needs_a_reset_if_it_has_only_events() {
        let mut watcher = watcher(WatchFilter::Prefix("".into()), WatchStart::Listing).unwrap();
        let delete = WatchEvent::Delete { key: "k".into(), version: None };
        for (event, cursor, start) in [
            (WatchEvent::Stalled, None, WatchStart::Listing),
            (delete.clone(), None, WatchStart::Reset),
            (WatchEvent::Synced, Some("a".into()), WatchStart::Cursor("a".into())),
            (delete, None, WatchStart::Cursor("a".into())),
            (WatchEvent::Reset(ResetReason::Truncated), None, WatchStart::Reset),
        ] {
            assert_eq!(watcher.on_response(Watched { events: vec![event.clone()], cursor }), [event]);
            assert_eq!(request(&mut watcher).start, start);
        }
    }

    #[test]
    fn what_no_node_could_decode_is_refused_before_it_is_sent() {
        for filter in [WatchFilter::Key("".into()), WatchFilter::Prefix(vec![0; KEY_BYTES_MAX + 1].into())] {
            assert!(matches!(watcher(filter, WatchStart::Now), Err(Refusal::KeyLength { .. })));
        }
        let long = WatchStart::Cursor("a".repeat(CURSOR_BYTES_MAX + 1));
        assert_eq!(watcher(WatchFilter::Key("k".into()), long).err(), Some(Refusal::CursorDamaged));
    }
}
