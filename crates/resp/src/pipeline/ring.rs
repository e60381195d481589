//! Runs the commands that concern all keys: `SCAN`, `KEYS`, `DBSIZE`, `INFO` and `FLUSHDB`.

use quorate_types::PARTITIONS;
use quorate_wire::{Broadcast, Request, RequestBody, ResponseBody};

use super::request_pages;
use crate::census::{Census, PAGE_TIME_MS, ring_of, totals};
use crate::context::Context;
use crate::effects::{DriverRequest, Effects};
use crate::pending::{PendingCommand, StatusReply, Work, command_and_request, number};
use crate::pipeline::Pipeline;
use crate::scan::{ScanOptions, ScanReply};

/// `DBSIZE` scans up to about this many keys and bytes, which also finds the writes that some replicas lack.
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
        let Some(PendingCommand { work: Work::Status { reply, taken_over, counted, answer }, .. }) =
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
                    **census = Census::new(sections, (status, counted), taken_over, settings, level);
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
            && (settings.cluster.is_some() || settings.about.is_serial || settings.about.partitions_of(&settings.about.keyspace) < PARTITIONS)
            // All nodes decide by the same total, because the results of scans don't add up with shares of it.
            && let total = totals(settings, &settings.about.keyspace, status, counted.first())
            && let ring = ring_of(settings)
            && total.keys <= COUNTED_KEYS_MAX * ring.count as u64
            && total.bytes <= COUNTED_BYTES_MAX * ring.count as u64
        {
            let estimate = ring.share(total.keys, taken_over);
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
            Some(Work::Status { reply, taken_over: known, .. }) => {
                *known = taken_over;
                let keyspaces = reply.keyspaces_to_count(context.settings.keyspace);
                if keyspaces.is_empty() {
                    context.submit(id, RequestBody::Status, effects);
                } else {
                    let count = Broadcast::CountKeys { keyspaces, asks_all: false };
                    effects.driver_requests.push((id, DriverRequest::Broadcast(count)));
                }
            }
            _ => return false,
        }
        true
    }

    /// Starts the next step if the oldest command is a flush.
    pub(super) fn begin_flush(&mut self, context: &Context, effects: &mut Effects) {
        let Some((position, Work::Flush(_))) = self.pending.oldest() else { return };
        let Some(PendingCommand { work: Work::Flush(flush), .. }) = self.pending.at(position) else { return };
        let requests = flush.begin_next(context.now.mono, context.request_options().write);
        request_pages(position, requests, context, effects);
    }

    /// Continues the flush that has sent the request `id`.
    pub(super) fn on_flush_response(
        &mut self,
        id: u64,
        body: ResponseBody,
        context: &Context,
        effects: &mut Effects,
    ) {
        let (position, part) = command_and_request(id);
        let Some(PendingCommand { work: Work::Flush(flush), .. }) = self.pending.at(position) else { return };
        if let Some(keyspace) = flush.truncating() {
            self.last.writes.record_flush(keyspace, &body, &context.settings.about);
            flush.on_response(&body);
        } else {
            request_pages(position, flush.on_page(context.now.mono, part, body), context, effects);
        }
        if flush.result.is_some() {
            self.flow.remove_barrier();
        }
    }
}
