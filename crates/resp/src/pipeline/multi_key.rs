//! Commands of several requests, which are started as flow control allows.

use quorate_wire::{Request, ResponseBody};

use crate::context::Context;
use crate::effects::Effects;
use crate::pending::{PendingCommand, Work, number};
use crate::pipeline::Pipeline;

impl Pipeline {
    /// Starts more requests of the newest command if it has several keys.
    pub(super) fn continue_multi_key(&mut self, context: &Context, effects: &mut Effects) {
        let (want_receipt, seed) = (context.session.receipts, context.settings.hash_seed);
        let Some(position) = self.pending.next_position().checked_sub(1) else { return };
        let Some(PendingCommand { work: Work::MultiKey(command), .. }) = self.pending.at(position) else {
            return;
        };
        if command.all_started() {
            return;
        }
        let time_left_ms = command.time_left_ms();
        while let Some((at, body)) = command.next(&self.flow, seed) {
            let Some(request) = command.request(at) else { return };
            self.flow.start(request);
            let first = Request { number: number(position, at), want_receipt, time_left_ms, body };
            self.order.admit(request.token, request.order_mode(), first, &mut effects.asks);
        }
        if !command.is_barrier() {
            self.flow.remove_barrier();
        }
    }

    pub(super) fn on_multi_key_response(
        &mut self,
        position: u64,
        at: usize,
        body: ResponseBody,
        context: &Context,
        effects: &mut Effects,
    ) {
        let limits = &context.settings.limits;
        let Some(PendingCommand { work: Work::MultiKey(command), .. }) = self.pending.at(position) else {
            return;
        };
        let Some(request) = command.request(at) else { return };
        let token = request.token;
        self.last.seen.record(request, &body, &mut effects.counts);
        if let Some(body) = request.on_response(body) {
            let (want_receipt, time_left_ms) = (context.session.receipts, command.time_left_ms());
            return effects.asks.push(Request {
                number: number(position, at),
                want_receipt,
                time_left_ms,
                body,
            });
        }
        self.flow.finish(request, limits);
        self.last.writes.record(request, &context.settings.about);
        self.order.release(token, |_| false, &mut effects.asks);
        let was_barrier = command.is_barrier();
        self.flow.release_bytes(command.finish(at, limits.output_bytes_max));
        if was_barrier && !command.is_barrier() {
            self.flow.remove_barrier();
            self.continue_wait(position, context);
        }
        self.continue_granted(context, effects);
    }
}
