//! The client's side of deleting all keys with a prefix: a [`Scanner`] lists them, and each gets an ordinary delete.
//!
//! So the nodes need to know nothing about it, and permissions, the audit log and watches treat these deletes like any others.
//!
//! Invariants:
//! - the prefix is not empty;
//! - every delete that was sent counts as deleted or as unknown, unless it is certain that it was not applied;
//! - after a failure or [`PrefixDeletion::stop`], nothing more is sent;
//! - at no time since the start have more deletes been sent than the rate allows.

use std::collections::VecDeque;
use std::num::NonZeroU32;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{KeyspaceId, Level, PARTITIONS, WriteOutcome};

use crate::{
    ALL_PARTITIONS, RequestBody, ResponseBody, ScanContent, ScanOrder, ScanPosition, ScanQuery, ScanTicket,
    Scanner,
};

/// The records of one page.
const PAGE_LIMIT: u32 = 1_000;
/// The unused rate of this much time is saved up, so that timers which fire late do not lower the rate.
const BURST: Duration = Duration::from_millis(20);

/// Which keys are deleted, and how.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DeletionQuery {
    keyspace: KeyspaceId,
    prefix: Bytes,
    /// The level of the scan. `LINEARIZABLE`, which scans do not support, is read at `QUORUM`.
    pub read: Option<Level>,
    /// The level of the deletes.
    pub write: Option<Level>,
    /// The most deletes in a second.
    pub rate: Option<NonZeroU32>,
    /// The most requests in flight; at least 1.
    pub in_flight_max: usize,
    /// Whether the keys are only counted.
    pub is_dry_run: bool,
    /// Where to continue an earlier deletion; `None`: at the first key.
    pub from: Option<ScanPosition>,
    /// The order in which the keys are listed.
    pub order: ScanOrder,
}

impl DeletionQuery {
    /// A query without a limit on the rate. `None` if `prefix` is empty, which is most often a variable that was not set.
    pub fn new(keyspace: KeyspaceId, prefix: Bytes) -> Option<DeletionQuery> {
        let (read, write, rate, is_dry_run, from) = Default::default();
        let (in_flight_max, order) = (128, ScanOrder::KeysIfOrdered);
        let query =
            DeletionQuery { keyspace, prefix, read, write, rate, in_flight_max, is_dry_run, from, order };
        (!query.prefix.is_empty()).then_some(query)
    }
}

/// What a deletion has done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeletionCounts {
    /// The keys whose deletes were acknowledged; in a dry run, the keys that were found.
    pub keys: u64,
    /// The further keys that may or may not be deleted: their deletes are in flight, or have an unknown outcome.
    pub unknown: u64,
}

/// A request in flight. It must be given back to its [`PrefixDeletion`].
#[derive(Debug)]
#[must_use]
pub struct DeletionTicket(Option<ScanTicket>);

/// A deletion in progress. Its times count from its start.
#[derive(Debug)]
pub struct PrefixDeletion {
    query: DeletionQuery,
    scanner: Scanner<()>,
    /// The keys of the current page whose deletes were not sent yet.
    listed: VecDeque<Bytes>,
    position: Option<ScanPosition>,
    counts: DeletionCounts,
    in_flight: usize,
    /// The time that one delete takes of the rate.
    pause: Duration,
    /// When the rate allows the next delete.
    due: Duration,
    is_stopped: bool,
}

impl PrefixDeletion {
    /// A deletion that has sent nothing yet.
    pub fn new(query: DeletionQuery) -> PrefixDeletion {
        let level = query.read.map(|level| match level {
            Level::Linearizable => Level::Quorum,
            other => other,
        });
        let mut scan = ScanQuery::new(query.keyspace, level, PAGE_LIMIT);
        (scan.prefix, scan.content) = (query.prefix.clone(), ScanContent::Keys);
        let scanner = Scanner::resume(scan, query.order.clone(), query.from.clone());
        let pause = query.rate.map_or(0, |rate| 1_000_000_000_u64.div_ceil(rate.get().into()));
        let pause = Duration::from_nanos(pause);
        PrefixDeletion {
            query,
            position: scanner.position(),
            scanner,
            listed: VecDeque::new(),
            counts: DeletionCounts::default(),
            in_flight: 0,
            pause,
            // The first delete waits too, so that deletions which continue each other stay within the rate together.
            due: pause,
            is_stopped: false,
        }
    }

    /// The next request to send, if one should be sent `now`.
    pub fn next_request(&mut self, now: Duration) -> Option<(DeletionTicket, RequestBody)> {
        if self.is_stopped {
            return None;
        }
        self.take_pages();
        let request = if self.next_timer().is_some_and(|due| due <= now) {
            self.next_delete(now)
        } else if self.in_flight < self.query.in_flight_max {
            self.scanner.next_request().map(|(ticket, body)| (DeletionTicket(Some(ticket)), body))
        } else {
            None
        };
        self.in_flight += usize::from(request.is_some());
        request
    }

    /// Takes the pages that have arrived, up to the first one that has keys to delete.
    fn take_pages(&mut self) {
        while self.listed.is_empty()
            && let Some(Ok(page)) = self.scanner.next_page()
        {
            if self.query.is_dry_run {
                self.counts.keys += page.entries.len() as u64;
            } else {
                // Copies, so that the buffer of the page is freed.
                self.listed.extend(page.entries.iter().map(|(key, _)| Bytes::copy_from_slice(key)));
            }
            if self.listed.is_empty() {
                self.position = self.scanner.position();
            }
        }
    }

    fn next_delete(&mut self, now: Duration) -> Option<(DeletionTicket, RequestBody)> {
        let key = self.listed.pop_front()?;
        if self.listed.is_empty() {
            self.position = self.scanner.position();
        } else if let Some((_, after)) = &mut self.position {
            *after = Some(key.clone());
        }
        self.due = self.due.max(now.saturating_sub(BURST)) + self.pause;
        self.counts.unknown += 1;
        let DeletionQuery { keyspace, write: level, .. } = self.query;
        Some((DeletionTicket(None), RequestBody::Delete { keyspace, key, level, version: None }))
    }

    /// When the next delete is due. `None`: only a response can bring progress.
    pub fn next_timer(&self) -> Option<Duration> {
        // One delete at first, and one more for each success, so that a missing permission is denied and audited once.
        let has_room = self.in_flight < self.query.in_flight_max && self.counts.unknown <= self.counts.keys;
        (has_room && !self.is_stopped && !self.listed.is_empty()).then_some(self.due)
    }

    /// Takes the response to a request. If it is a failure, the deletion stops and the response is returned.
    pub fn on_response(&mut self, ticket: DeletionTicket, response: ResponseBody) -> Option<ResponseBody> {
        let outcome = match &response {
            ResponseBody::Write(outcome) | ResponseBody::SiblingWritten { outcome, .. } => Some(outcome),
            _ => None,
        };
        let is_written = matches!(outcome, Some(WriteOutcome::Written { .. }));
        let is_unknown = matches!(outcome, Some(WriteOutcome::Indeterminate { .. }));
        let is_page = matches!(response, ResponseBody::Page(_));
        match ticket.0 {
            Some(scan) if is_page || self.scanner.falls_back_after(&response) => {
                self.scanner.on_response(scan, response, drop);
            }
            None if is_written => {
                self.counts.keys += 1;
                self.counts.unknown -= 1;
            }
            scan => {
                let on_failure = if is_unknown { Self::on_unknown } else { Self::on_refused };
                on_failure(self, DeletionTicket(scan));
                return Some(response);
            }
        }
        self.in_flight -= 1;
        None
    }

    /// Stops, because a request has failed and was not applied.
    pub fn on_refused(&mut self, ticket: DeletionTicket) {
        self.counts.unknown -= u64::from(ticket.0.is_none());
        self.on_unknown(ticket);
    }

    /// Stops, because a request has failed but may have been applied.
    pub fn on_unknown(&mut self, ticket: DeletionTicket) {
        if let Some(scan) = ticket.0 {
            self.scanner.cancel(scan);
        }
        self.in_flight -= 1;
        self.stop();
    }

    /// Sends no further request. Those in flight are still counted when they end.
    pub fn stop(&mut self) {
        self.is_stopped = true;
    }

    /// What it has done so far.
    pub fn counts(&self) -> DeletionCounts {
        self.counts
    }

    /// The position before which all keys were counted, or their deletes sent; `None` at the end.
    pub fn position(&self) -> Option<&ScanPosition> {
        self.position.as_ref()
    }

    /// The share of the keyspace that lies before [`PrefixDeletion::position`], from 0 to 1. It is unknown within a range.
    pub fn part_done(&self) -> Option<f64> {
        let Some((partition, _)) = self.position() else { return Some(1.0) };
        (*partition != ALL_PARTITIONS).then(|| f64::from(partition.0) / PARTITIONS as f64)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorate_types::{NodeId, PartitionId, Record, Refusal, Timestamp, Version};

    use super::*;

    const LAST: PartitionId = PartitionId(PARTITIONS as u16 - 1);

    fn version() -> Version {
        Version::new(Timestamp(1), NodeId(1))
    }

    fn query() -> DeletionQuery {
        DeletionQuery { from: Some((LAST, None)), ..DeletionQuery::new(KeyspaceId(1), "a".into()).unwrap() }
    }

    /// A deletion that has listed the keys a00 to a49, and b.
    fn listed(query: DeletionQuery) -> PrefixDeletion {
        let mut deletion = PrefixDeletion::new(query);
        let keys = (0..50).map(|i| format!("a{i:02}")).chain(["b".to_owned()]);
        let entries = keys.map(|key| (key.into(), Record::put(version(), "v", None))).collect();
        let (ticket, _) = deletion.next_request(Duration::ZERO).unwrap();
        let page = ResponseBody::Page(crate::PageOutcome::Page { entries, next: None });
        assert_eq!(deletion.on_response(ticket, page), None);
        deletion
    }

    fn sent(deletion: &mut PrefixDeletion, now_ms: u64) -> Vec<(DeletionTicket, RequestBody)> {
        std::iter::from_fn(|| deletion.next_request(Duration::from_millis(now_ms))).collect()
    }

    /// Acknowledges all deletes that are due, and returns their keys.
    fn deleted(deletion: &mut PrefixDeletion, now_ms: u64) -> BTreeSet<Bytes> {
        let mut keys = BTreeSet::new();
        while let Some((ticket, body)) = deletion.next_request(Duration::from_millis(now_ms)) {
            keys.extend(body.key().cloned());
            let written =
                WriteOutcome::Written { version: version(), expires_at_ms: None, acked: 1, required: 1 };
            assert_eq!(deletion.on_response(ticket, ResponseBody::Write(written)), None);
        }
        keys
    }

    #[test]
    fn only_keys_with_the_prefix_are_deleted_and_a_dry_run_only_counts_them() {
        assert!(DeletionQuery::new(KeyspaceId(1), Bytes::new()).is_none());
        for (is_dry_run, deletes) in [(false, 50), (true, 0)] {
            let mut deletion = listed(DeletionQuery { is_dry_run, ..query() });
            let keys = deleted(&mut deletion, 0);
            assert!(keys.len() == deletes && keys.iter().all(|key| key.starts_with(b"a")), "{keys:?}");
            assert_eq!(
                (deletion.counts(), deletion.position()),
                (DeletionCounts { keys: 50, unknown: 0 }, None)
            );
        }
    }

    #[test]
    fn the_rate_holds_from_the_start_and_a_stall_allows_no_burst() {
        let mut deletion = listed(DeletionQuery { rate: NonZeroU32::new(10), ..query() });
        assert_eq!([99, 100, 199, 200, 60_000].map(|ms| deleted(&mut deletion, ms).len()), [0, 1, 0, 1, 1]);
        assert_eq!(deletion.next_timer(), Some(Duration::from_millis(60_080)));
        assert_eq!(deletion.position(), Some(&(LAST, Some("a02".into()))));
    }

    #[test]
    fn a_failure_stops_it_and_only_deletes_that_may_be_applied_count_as_unknown() {
        let mut deletion =
            listed(DeletionQuery { in_flight_max: 3, rate: NonZeroU32::new(1_000), ..query() });
        assert_eq!(deleted(&mut deletion, 5).len(), 5);
        let unknown = ResponseBody::Write(WriteOutcome::Indeterminate {
            acked: 1,
            required: 2,
            version: None,
            expires_at_ms: None,
        });
        let refused = ResponseBody::refused(Refusal::ShuttingDown);
        let in_flight = sent(&mut deletion, 20);
        assert_eq!(deletion.counts(), DeletionCounts { keys: 5, unknown: 3 });
        for ((ticket, _), response) in in_flight.into_iter().zip([refused.clone(), unknown, refused]) {
            assert_eq!(deletion.on_response(ticket, response.clone()), Some(response));
            assert!(sent(&mut deletion, 100).is_empty() && deletion.next_timer().is_none());
        }
        assert_eq!(deletion.counts(), DeletionCounts { keys: 5, unknown: 1 });
    }
}
