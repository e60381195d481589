//! Scans the records for the keys with some prefixes, when programs call `KEYS` or `SCAN`.
//!
//! A scan asks every partition, however few keys it finds. So one scan serves all prefixes that a run has guessed for one token.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_commands::{Allowance, listed_keys_max};
use quorate_types::{KeyspaceId, PageStart, Refusal, Timestamp, Token};
use quorate_wire::WorkResult;

use super::RunnerEffect;
use super::host::Tickets;
use super::key_scan::KeyScan;

/// As much as one request may read in a small run.
const FOUND_BYTES_MAX: usize = 32 << 20;

/// The keys that begin with each prefix, in the order of the ring.
pub(super) type Listed = BTreeMap<Bytes, Vec<Bytes>>;

#[derive(Debug)]
pub(super) struct Listing {
    /// The keys that stand for the prefixes among the guesses.
    pub(super) guesses: Vec<Bytes>,
    /// Where the scan begins.
    pub(super) from: Token,
    /// The latest expiry of a key that it has left out, or 0.
    pub(super) expired_ms: u64,
    pub(super) scan: KeyScan,
    found: Listed,
    found_bytes: usize,
    allowance: Option<Allowance>,
}

impl Listing {
    /// The scan for `guesses`, each with its prefix, if there are any.
    pub(super) fn new(
        keyspace: KeyspaceId,
        from: Token,
        guesses: Vec<(Bytes, Bytes)>,
        allowance: Option<Allowance>,
    ) -> Option<Listing> {
        let (guesses, found): (_, Listed) =
            guesses.into_iter().map(|(guess, prefix)| (guess, (prefix, Vec::new()))).unzip();
        let (first, last) = (found.keys().next()?, found.keys().next_back()?);
        let mut scan = KeyScan::new(keyspace, 1_000, from.partition().0.into(), PageStart::At(from));
        scan.scanner.query.prefix = first.slice(..first.iter().zip(last).take_while(|(a, b)| a == b).count());
        Some(Listing { guesses, from, expired_ms: 0, scan, found, found_bytes: 0, allowance })
    }

    /// Asks for further pages. Returns the keys at the end, or as soon as they are too many for each prefix. It leaves out the
    /// records up to the time `flushed`, which replicas may still have, and the keys that have expired at the run's `wall_ms`.
    pub(super) fn poll(
        &mut self,
        (flushed, wall_ms): (Timestamp, u64),
        tickets: &mut Tickets,
        out: &mut Vec<RunnerEffect>,
    ) -> Option<Result<Listed, WorkResult>> {
        while let Some(page) = self.scan.scanner.next_page() {
            let page = match page {
                Ok(page) => page,
                Err(why) => return Some(Err(why)),
            };
            for (key, record) in page.entries.iter().filter(|(_, record)| record.version.timestamp > flushed)
            {
                match record.expiry.at_ms {
                    Some(at_ms) if at_ms <= wall_ms => self.expired_ms = self.expired_ms.max(at_ms),
                    _ => self.add(key),
                }
            }
        }
        if let Some(allowance) = self.allowance.filter(|allowance| self.found_bytes > allowance.bytes) {
            return Some(Err(WorkResult::Refused(allowance.memory_error().into())));
        } else if self.allowance.is_none() && self.found_bytes > FOUND_BYTES_MAX {
            let what = "listing keys in a script or transaction, if they are too large together (serial_read_bytes_max); use SCAN on its own".into();
            return Some(Err(WorkResult::Refused(Refusal::Unsupported { what })));
        }
        let keys_max = listed_keys_max(self.allowance);
        if self.scan.has_ended() || self.found.values().all(|keys| keys.len() > keys_max) {
            return Some(Ok(std::mem::take(&mut self.found)));
        }
        self.scan.ask(tickets, out);
        None
    }

    fn add(&mut self, key: &[u8]) {
        let lists = self.found.iter_mut().filter(|(prefix, _)| key.starts_with(prefix));
        for (_, keys) in lists.filter(|(_, keys)| keys.len() <= listed_keys_max(self.allowance)) {
            keys.push(Bytes::copy_from_slice(key));
            self.found_bytes += key.len() + size_of::<Bytes>();
        }
    }
}
