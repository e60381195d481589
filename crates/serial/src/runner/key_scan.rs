//! A scan of a runner for the keys of its keyspace, without their values.

use std::collections::BTreeMap;

use quorate_types::{Consistency, KeyspaceId, PARTITIONS, PageStart};
use quorate_wire::internal::ResponseBody;
use quorate_wire::{ScanContent, ScanQuery, ScanTicket, Scanner, WorkResult};

use super::RunnerEffect;
use super::host::Tickets;
use crate::access::{Access, failure};

/// It reads at `QUORUM`, so it finds each key whose write has left the journal.
#[derive(Debug)]
pub(super) struct KeyScan {
    pub(super) scanner: Scanner<WorkResult>,
    sent: BTreeMap<u64, ScanTicket>,
}

impl KeyScan {
    /// A scan from `start` in the partition `first` to the end of the ring, with `page_keys` in each page.
    pub(super) fn new(keyspace: KeyspaceId, page_keys: usize, first: usize, start: PageStart) -> KeyScan {
        let mut query = ScanQuery::new(keyspace, Some(Consistency::Quorum), page_keys as u32);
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
