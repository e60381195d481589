//! Scans the records for the keys with a prefix, when a script calls `KEYS`.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_commands::LISTED_KEYS_MAX;
use quorate_types::{Consistency, KeyspaceId, PARTITIONS, PageStart};
use quorate_wire::{ResponseBody, ScanQuery, ScanTicket, Scanner, WorkResult};

use super::{RunnerEffect, Tickets};
use crate::access::{Access, failure};

#[derive(Debug)]
pub(super) struct Listing {
    /// The key that stands for the listing among the guesses.
    pub(super) key: Bytes,
    scanner: Scanner<WorkResult>,
    sent: BTreeMap<u64, ScanTicket>,
    found: Vec<Bytes>,
}

impl Listing {
    pub(super) fn new(keyspace: KeyspaceId, key: Bytes, prefix: Bytes) -> Listing {
        let mut query = ScanQuery::new(keyspace, Some(Consistency::Quorum), 1_000);
        query.prefix = prefix;
        Listing {
            key,
            scanner: Scanner::new(query, 0..PARTITIONS, PageStart::First),
            sent: BTreeMap::new(),
            found: Vec::new(),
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

    /// Asks for further pages. Returns the keys at the end, or as soon as they are too many.
    pub(super) fn poll(
        &mut self,
        tickets: &mut Tickets,
        out: &mut Vec<RunnerEffect>,
    ) -> Option<Result<Vec<Bytes>, WorkResult>> {
        while let Some(page) = self.scanner.next_page() {
            match page {
                Ok(page) => {
                    self.found.extend(page.entries.iter().map(|(key, _)| Bytes::copy_from_slice(key)))
                }
                Err(why) => return Some(Err(why)),
            }
        }
        if self.scanner.position().is_none() || self.found.len() > LISTED_KEYS_MAX {
            return Some(Ok(std::mem::take(&mut self.found)));
        }
        while let Some((ticket, request)) = self.scanner.next_request() {
            self.sent.insert(tickets.ask(Access::Scan(Box::new(request)), out), ticket);
        }
        None
    }
}
