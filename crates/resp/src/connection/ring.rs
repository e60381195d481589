//! Commands on all keys of this node's part of the ring: `SCAN`, `KEYS`, `DBSIZE`, `INFO`.

use quorate_types::Token;
use quorate_wire::{RequestBody, ResponseBody};

use super::Connection;
use super::replies::estimated_keys;
use crate::cluster::ClusterMap;
use crate::cursor::Cursor;
use crate::effects::{DriverRequest, Effects};
use crate::key_request::RequestOptions;
use crate::parse::Args;
use crate::pending::{PendingCommand, StatusReply, Work, command_and_request, number};
use crate::scan::{Scan, ScanOptions, ScanReply};
use crate::sections::RingSections;

/// The default of `COUNT` in `SCAN`.
const SCAN_COUNT_DEFAULT: usize = 10;
/// The maximum of `COUNT`.
pub(crate) const SCAN_COUNT_MAX: i64 = 100_000;
/// `DBSIZE` counts up to about this many keys, and bytes on this node; above, it estimates.
const COUNTED_KEYS_MAX: u64 = 10_000;
const COUNTED_BYTES_MAX: u64 = 16 << 20;

impl Connection {
    pub(super) fn scan(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let cursor = std::str::from_utf8(args.at(1)).ok().and_then(|text| text.parse::<u64>().ok());
        let known = cursor.and_then(Cursor::from_number);
        if cursor != Some(0) && known.is_none() {
            return self.error("ERR invalid cursor", effects);
        }
        let cursor = known.filter(|_| cursor != Some(0));
        let mut wanted =
            ScanOptions { cursor, count: SCAN_COUNT_DEFAULT, ..ScanOptions::all(ScanReply::Page) };
        let mut at = 2;
        while at < args.len() {
            if at + 1 == args.len() {
                return self.syntax_error(effects);
            }
            if args.is(at, "MATCH") {
                wanted.pattern = Some(args.bytes(at + 1)).filter(|pattern| &pattern[..] != b"*");
            } else if args.is(at, "COUNT") {
                match args.integer(at + 1) {
                    None => return self.not_a_number(effects),
                    Some(..1) => return self.syntax_error(effects),
                    Some(count) => wanted.count = count.min(SCAN_COUNT_MAX) as usize,
                }
            } else if args.is(at, "TYPE") {
                wanted.strings = args.is(at + 1, "string");
            } else {
                return self.syntax_error(effects);
            }
            at += 2;
        }
        self.begin_ring_command(self.new_scan(wanted), effects);
    }

    fn new_scan(&self, mut wanted: ScanOptions) -> Work {
        let sections = self.settings.cluster.as_ref().map_or(RingSections::WHOLE, ClusterMap::sections);
        // Without redirects, a client may not know of new nodes, and would miss their sections.
        if self.has_outdated_slots && !matches!(wanted.reply, ScanReply::Count { .. }) {
            wanted.cursor.get_or_insert(Cursor { from: Token(0), rest: sections.count - 1, is_long: false });
        }
        let RequestOptions { keyspace, read, .. } = self.request_options();
        Work::Scan(Box::new(Scan::new(keyspace, self.settings.hash_seed, read, wanted, sections)))
    }

    pub(super) fn keys(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let wanted = ScanOptions { pattern: Some(args.bytes(1)), ..ScanOptions::all(ScanReply::Keys) };
        self.defer(self.new_scan(wanted), effects);
    }

    pub(super) fn db_size(&mut self, effects: &mut Effects) {
        self.defer(Work::Status { reply: StatusReply::DbSize, taken_over: 0, answer: None }, effects);
    }

    /// Continues `DBSIZE` as a scan if the store is small, and its keys are not exactly those of this node.
    pub(super) fn on_status(&mut self, position: u64, body: ResponseBody, effects: &mut Effects) {
        let Some(PendingCommand { work: Work::Status { reply, taken_over, answer }, .. }) =
            self.pending.at(position)
        else {
            return;
        };
        let (settings, taken_over) = (&self.settings, *taken_over);
        if let (StatusReply::DbSize, ResponseBody::Status(status)) = (reply, &body)
            && (settings.cluster.is_some() || settings.about.partitions_held < RingSections::WHOLE.covered(0))
            && let (estimate @ ..=COUNTED_KEYS_MAX, _) = estimated_keys(settings, status, taken_over)
            && status
                .keyspaces
                .iter()
                .all(|held| held.id != settings.keyspace || held.bytes <= COUNTED_BYTES_MAX)
        {
            let scan = self.new_scan(ScanOptions::all(ScanReply::Count { estimate }));
            if let Some(entry) = self.pending.at(position) {
                entry.work = scan;
            }
            self.continue_ring_command(number(position, 0), taken_over, effects);
        } else {
            *answer = Some(Box::new(body));
            self.flow.remove_barrier();
        }
    }

    /// Starts `work` after the earlier commands, so that it sees their writes.
    fn defer(&mut self, work: Work, effects: &mut Effects) {
        self.push(Work::Deferred(Box::new(work)));
        self.advance(effects);
    }

    /// Starts the oldest command if it was deferred.
    pub(super) fn begin_deferred(&mut self, effects: &mut Effects) {
        let Some((position, Work::Deferred(_))) = self.pending.oldest() else { return };
        if let Some(entry) = self.pending.at(position)
            && let Work::Deferred(work) = std::mem::replace(&mut entry.work, Work::Count(0))
        {
            entry.work = *work;
            self.find_sections(position, effects);
        }
    }

    pub(super) fn begin_ring_command(&mut self, work: Work, effects: &mut Effects) {
        let position = self.pending.next_position();
        self.push(work);
        self.find_sections(position, effects);
    }

    /// For cluster clients, this node's part of the ring depends on which nodes are down.
    fn find_sections(&mut self, position: u64, effects: &mut Effects) {
        if self.settings.cluster.is_some() {
            effects.driver_requests.push((number(position, 0), DriverRequest::Down));
        } else {
            self.continue_ring_command(number(position, 0), 0, effects);
        }
    }

    /// Continues a command on the ring, if `id` is one, on a node that replaces `taken_over` others.
    pub(super) fn continue_ring_command(
        &mut self,
        id: u64,
        taken_over: usize,
        effects: &mut Effects,
    ) -> bool {
        let position = command_and_request(id).0;
        match self.pending.at(position).map(|entry| &mut entry.work) {
            Some(Work::Scan(scan)) => {
                let pages = scan.begin(self.now.mono, taken_over);
                self.request_pages(position, pages, effects);
            }
            Some(Work::Status { taken_over: known, .. }) => {
                *known = taken_over;
                self.submit(id, RequestBody::Status, effects);
            }
            _ => return false,
        }
        true
    }
}
