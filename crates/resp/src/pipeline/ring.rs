//! Runs the commands that concern all keys: `SCAN`, `KEYS`, `DBSIZE`, `INFO` and `FLUSHDB`.

use quorate_wire::internal::{Request, RequestBody, ResponseBody};

use super::request_pages;
use crate::census::{Census, PAGE_TIME_MS, estimated_keys};
use crate::context::Context;
use crate::effects::{DriverRequest, Effects};
use crate::pending::{PendingCommand, StatusReply, Work, command_and_request, number};
use crate::pipeline::Pipeline;
use crate::scan::{ScanOptions, ScanReply};
use crate::sections::RingSections;

/// `DBSIZE` counts up to about this many keys, and bytes on this node; above, it estimates.
const COUNTED_KEYS_MAX: u64 = 10_000;
const COUNTED_BYTES_MAX: u64 = 16 << 20;

impl Pipeline {
    /// Continues `DBSIZE` as a scan if the store is small, and its keys are not exactly those of this node. `INFO` goes on
    /// with its census, whose pages arrive here too.
    pub(super) fn on_status(
        &mut self,
        id: u64,
        body: ResponseBody,
        context: &Context,
        effects: &mut Effects,
    ) {
        let (position, part) = command_and_request(id);
        let Some(PendingCommand { work: Work::Status { reply, taken_over, answer }, .. }) =
            self.pending.at(position)
        else {
            return;
        };
        let (settings, taken_over) = (&context.settings, *taken_over);
        if let StatusReply::Info(sections, census) = reply {
            let pages = if answer.is_some() {
                census.on_page(context.now.mono, part, body)
            } else {
                if let ResponseBody::Status(status) = &body {
                    let level = context.session.read.or(settings.read);
                    **census = Census::new(sections, status, taken_over, settings, level);
                }
                *answer = Some(Box::new(body));
                census.begin_scan(context.now.mono)
            };
            for (at, body) in pages.into_iter().enumerate() {
                let number = number(position, at);
                effects.asks.push(Request { number, want_receipt: false, time_left_ms: PAGE_TIME_MS, body });
            }
            if census.is_done() {
                self.flow.remove_barrier();
            }
        } else if let ResponseBody::Status(status) = &body
            // A node lacks what is only in the journal of a serial keyspace.
            && (settings.cluster.is_some() || settings.about.is_serial || settings.about.partitions_of(&settings.about.keyspace) < RingSections::WHOLE.covered(0))
            && let (estimate @ ..=COUNTED_KEYS_MAX, _) = estimated_keys(settings, &settings.about.keyspace, status, taken_over)
            && status
                .keyspaces
                .iter()
                .all(|held| held.id != settings.keyspace || held.bytes <= COUNTED_BYTES_MAX)
        {
            let scan = context.new_scan(ScanOptions::all(ScanReply::Count { estimate }));
            if let Some(entry) = self.pending.at(position) {
                entry.work = scan;
            }
            self.continue_ring_command(number(position, 0), taken_over, context, effects);
        } else {
            *answer = Some(Box::new(body));
            self.flow.remove_barrier();
        }
    }

    /// Starts the oldest command if it was deferred.
    pub(super) fn begin_deferred(&mut self, context: &Context, effects: &mut Effects) {
        let Some((position, Work::Deferred(_))) = self.pending.oldest() else { return };
        if let Some(entry) = self.pending.at(position)
            && let Work::Deferred(work) = std::mem::replace(&mut entry.work, Work::Receipt)
        {
            entry.work = *work;
            self.find_sections(position, context, effects);
        }
    }

    /// For cluster clients, this node's part of the ring depends on which nodes are down.
    pub(super) fn find_sections(&mut self, position: u64, context: &Context, effects: &mut Effects) {
        if context.settings.cluster.is_some() {
            effects.driver_requests.push((number(position, 0), DriverRequest::Down));
        } else {
            self.continue_ring_command(number(position, 0), 0, context, effects);
        }
    }

    /// Continues a command on the ring, if `id` is one, on a node that replaces `taken_over` others.
    pub(super) fn continue_ring_command(
        &mut self,
        id: u64,
        taken_over: usize,
        context: &Context,
        effects: &mut Effects,
    ) -> bool {
        let position = command_and_request(id).0;
        match self.pending.at(position).map(|entry| &mut entry.work) {
            Some(Work::Scan(scan)) => {
                let pages = scan.begin(context.now.mono, taken_over);
                request_pages(position, pages, context, effects);
            }
            Some(Work::Status { taken_over: known, .. }) => {
                *known = taken_over;
                context.submit(id, RequestBody::Status, effects);
            }
            _ => return false,
        }
        true
    }

    /// Starts the next truncation if the oldest command is a flush.
    pub(super) fn begin_flush(&mut self, context: &Context, effects: &mut Effects) {
        let Some((position, Work::Flush(_))) = self.pending.oldest() else { return };
        let Some(PendingCommand { work: Work::Flush(flush), .. }) = self.pending.at(position) else { return };
        let Some(keyspace) = flush.begin_next() else { return };
        let level = context.request_options().write;
        let body = RequestBody::Truncate { keyspace, level, version: None, force: false };
        context.submit(number(position, 0), body, effects);
    }
}
