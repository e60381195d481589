//! A scan of a runner for the keys of its keyspace, without their values.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{KeyspaceId, Level, Mono, PARTITIONS, PageStart};
use quorate_wire::{ResponseBody, ScanContent, ScanQuery, ScanTicket, ScannedPage, Scanner, WorkResult};

use super::host::Tickets;
use super::{Context, RunnerEffect};
use crate::access::{Access, failure};

/// The keys of one page of a [`Survey`].
const SURVEY_PAGE_KEYS: usize = 2_048;
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// It reads at `QUORUM`, so it finds each key whose write has left the journal.
#[derive(Debug)]
pub(super) struct KeyScan {
    pub(super) scanner: Scanner<WorkResult>,
    sent: BTreeMap<u64, ScanTicket>,
}

impl KeyScan {
    /// A scan from `start` in the partition `first` to the end of the ring, with `page_keys` in each page.
    pub(super) fn new(keyspace: KeyspaceId, page_keys: usize, first: usize, start: PageStart) -> KeyScan {
        let mut query = ScanQuery::new(keyspace, Some(Level::Quorum), page_keys as u32);
        query.content = ScanContent::Keys;
        KeyScan { scanner: Scanner::new(query, first..PARTITIONS, start), sent: BTreeMap::new() }
    }

    pub(super) fn ask(&mut self, tickets: &mut Tickets, out: &mut Vec<RunnerEffect>) {
        while let Some((ticket, request)) = self.scanner.next_request() {
            self.sent.insert(tickets.ask(Access::Scan(Box::new(request)), out), ticket);
        }
    }

    pub(super) fn has(&self, ticket: u64) -> bool {
        self.sent.contains_key(&ticket)
    }

    pub(super) fn on_page(&mut self, ticket: u64, body: ResponseBody) {
        if let Some(ticket) = self.sent.remove(&ticket) {
            self.scanner.on_response(ticket, body, failure);
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.scanner.position().is_none()
    }
}

/// A scan that goes round the ring without end, and counts what it passes.
#[derive(Debug)]
pub(super) struct Survey {
    pub(super) scan: KeyScan,
    pub(super) retry_at: Mono,
    pub(super) keys: usize,
    /// The partitions whose last page it has passed.
    pub(super) partitions: usize,
}

impl Survey {
    pub(super) fn new(cx: &Context) -> Survey {
        // If each began at the same partition, evictions would leave the first ones with only the newest keys.
        let first = (cx.now.wall_ms % PARTITIONS as u64) as usize;
        Survey {
            scan: KeyScan::new(cx.keyspace, SURVEY_PAGE_KEYS, first, PageStart::First),
            retry_at: Mono(0),
            keys: 0,
            partitions: 0,
        }
    }

    pub(super) fn restart_counts(&mut self) {
        (self.keys, self.partitions) = (0, 0);
    }

    /// The next page. If that has not arrived, it is requested.
    pub(super) fn next_page(
        &mut self,
        cx: &Context,
        tickets: &mut Tickets,
        out: &mut Vec<RunnerEffect>,
    ) -> Option<ScannedPage> {
        if self.scan.has_ended() {
            self.scan = KeyScan::new(cx.keyspace, SURVEY_PAGE_KEYS, 0, PageStart::First);
        }
        match self.scan.scanner.next_page() {
            Some(Ok(page)) => {
                self.keys += page.entries.len();
                self.partitions += usize::from(page.next.is_none());
                return Some(page);
            }
            Some(Err(_)) => self.retry_at = cx.now.mono + RETRY_AFTER,
            None if self.retry_at <= cx.now.mono => self.scan.ask(tickets, out),
            None => {}
        }
        None
    }
}
