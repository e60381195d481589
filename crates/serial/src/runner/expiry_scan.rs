//! Finds the keys that already had an expiry when notifications of expired keys were switched on.
//!
//! From the commit that the journal names, every run lists the expiries that it sets. Each older one is in a later journal or on a
//! majority of its replicas, so those writes and one scan at `QUORUM` have them all. The runs that free pages then read each key
//! again and list it. Another runner begins a scan of its own, which does no harm.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Mono, PageStart, Timestamp};

use super::host::Tickets;
use super::key_scan::KeyScan;
use super::last_journal::LastJournal;
use super::view::View;
use super::{Context, RunnerEffect};

/// The keys that one run is offered, and those of one page.
const KEYS_MAX: usize = 256;
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// A restore replaces `due` at its end. So nothing is listed until it has been silent for this long.
const RESTORE_ENDS_AFTER: Duration = Duration::from_secs(5);

/// Keys that the scan has found, for one run.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) keys: Vec<Bytes>,
    /// Whether no further ones follow.
    pub(super) is_last: bool,
}

#[derive(Debug, Default)]
pub(super) struct ExpiryScan {
    scan: Option<Scan>,
    not_before: Mono,
}

#[derive(Debug)]
struct Scan {
    since: Timestamp,
    keys: KeyScan,
    found: VecDeque<Bytes>,
}

impl ExpiryScan {
    /// Begins, continues or ends the scan. Returns whether it needs a commit.
    pub(super) fn poll(
        &mut self,
        cx: &Context,
        (journal, view): (&LastJournal, &View),
        tickets: &mut Tickets,
        out: &mut Vec<RunnerEffect>,
    ) -> bool {
        let listed = journal.header.expiries;
        let is_needed = cx.notifications.announces('x') && !listed.is_some_and(|it| it.is_complete);
        self.scan.take_if(|scan| !is_needed || listed.is_none_or(|listed| listed.since != scan.since));
        if !is_needed || !journal.is_own || cx.now.mono < self.not_before {
            return false;
        }
        let Some(listed) = listed else { return true };
        let scan = self.scan.get_or_insert_with(|| Scan::new(cx, listed.since, view));
        while scan.found.len() < KEYS_MAX {
            match scan.keys.scanner.next_page() {
                Some(Ok(page)) => {
                    let expiring =
                        page.entries.iter().filter(|(_, it)| it.expiry.at_ms > Some(cx.now.wall_ms));
                    scan.found.extend(expiring.map(|(key, _)| Bytes::copy_from_slice(key)));
                }
                Some(Err(_)) => {
                    self.not_before = cx.now.mono + RETRY_AFTER;
                    return false;
                }
                None => break,
            }
        }
        scan.keys.ask(tickets, out);
        scan.found.len() >= KEYS_MAX || scan.keys.has_ended()
    }

    /// The scan that waits for the access `ticket`.
    pub(super) fn scan_of(&mut self, ticket: u64) -> Option<&mut KeyScan> {
        self.scan.as_mut().map(|scan| &mut scan.keys).filter(|scan| scan.has(ticket))
    }

    /// The keys for the next run. They stay here until it has succeeded.
    pub(super) fn found(&self) -> Found {
        let Some(Scan { keys, found, .. }) = &self.scan else { return Found::default() };
        let is_last = found.len() <= KEYS_MAX && keys.has_ended();
        Found { keys: found.iter().take(KEYS_MAX).cloned().collect(), is_last }
    }

    pub(super) fn on_listed(&mut self, listed: &Found) {
        // The scan may have begun anew since the run took its keys.
        if let Some(scan) = &mut self.scan
            && scan.found.iter().take(listed.keys.len()).eq(&listed.keys)
        {
            scan.found.drain(..listed.keys.len());
        }
    }

    pub(super) fn on_restored_records(&mut self, now: Mono) {
        self.not_before = now + RESTORE_ENDS_AFTER;
    }
}

impl Scan {
    fn new(cx: &Context, since: Timestamp, view: &View) -> Scan {
        let unstored = view.unstored.iter().filter(|(_, state)| state.expires_at_ms.is_some());
        Scan {
            since,
            keys: KeyScan::new(cx.keyspace, KEYS_MAX, 0, PageStart::First),
            found: unstored.map(|(key, _)| key.clone()).collect(),
        }
    }
}
