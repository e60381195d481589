//! Runs the [commands on any keys](crate::any_keys) of an ordinary keyspace.

use quorate_wire::ResponseBody;

use crate::any_keys::{AnyKeysCommand, Moment, Next};
use crate::context::Context;
use crate::effects::Effects;
use crate::pending::{Work, command_and_request, number};
use crate::pipeline::Pipeline;

impl Pipeline {
    /// Starts the current command once the earlier ones on its keys have finished.
    pub(crate) fn start_any_keys(
        &mut self,
        mut command: AnyKeysCommand,
        context: &Context,
        effects: &mut Effects,
    ) {
        let (position, mode) = (self.pending.next_position(), command.claim());
        command.awaited -=
            command.tokens.iter().filter(|token| self.order.claim(**token, mode, position)).count();
        self.push(Work::AnyKeys(Box::new(command)), context);
        self.continue_any_keys(position, context, effects);
    }

    /// Continues the commands that have waited for the keys which were just released.
    #[inline(never)]
    pub(super) fn continue_granted(&mut self, context: &Context, effects: &mut Effects) {
        for position in std::mem::take(&mut self.order.granted) {
            self.pending.any_keys(position).expect("a command stays while it claims a key").awaited -= 1;
            self.continue_any_keys(position, context, effects);
        }
    }

    pub(super) fn on_any_keys_response(
        &mut self,
        id: u64,
        body: ResponseBody,
        context: &Context,
        effects: &mut Effects,
    ) {
        let ((position, at), settings) = (command_and_request(id), &context.settings);
        let Some(command) = self.pending.any_keys(position) else { return };
        if let Some(pass) = &mut command.pass {
            let Some(request) = pass.request(at) else { return };
            self.last.seen.record(request, &body, &mut effects.counts);
            if let Some(body) = request.on_response(body) {
                return context.submit(id, body, effects);
            }
            self.flow.finish(request, &settings.limits);
            self.last.writes.record(request, &settings.about);
            self.flow.release_bytes(pass.finish(at, settings.limits.output_bytes_max));
        } else {
            command.on_response(body);
        }
        self.continue_any_keys(position, context, effects);
    }

    /// Takes all steps that the command at `position` can take now, and returns whether it has finished.
    pub(super) fn continue_any_keys(
        &mut self,
        position: u64,
        context: &Context,
        effects: &mut Effects,
    ) -> bool {
        let (is_oldest, is_only) = (position == self.pending.positions().start, self.pending.len() == 1);
        let Some(command) = self.pending.any_keys(position) else { return false };
        if command.awaited > 0 || command.awaits_transaction() || command.awaits_turn && !is_oldest {
            return false;
        }
        if std::mem::take(&mut command.awaits_turn) {
            self.flow.remove_barrier();
        }
        if !command.has_begun() && !is_only && command.tokens.iter().any(|token| self.order.is_shared(*token))
        {
            command.overlap = Some(self.last.recent_reads);
        }
        let moment = Moment {
            is_oldest,
            now: context.now,
            purge_delay: context.settings.about.purge_delay,
            purges: &context.purges,
        };
        loop {
            if command.has_begun()
                && let Some(pass) = &mut command.pass
            {
                while let Some((at, body)) = pass.next(&self.flow, context.settings.hash_seed) {
                    self.flow.start(pass.request(at).expect("it has just started"));
                    context.submit(number(position, at), body, effects);
                }
                if !pass.is_done() {
                    return false;
                }
            }
            match command.next(&mut self.last.recent_reads, &moment) {
                Next::Pass => continue,
                Next::Send(body) => context.submit(number(position, 0), body, effects),
                Next::AwaitTurn => {
                    command.awaits_turn = true;
                    self.flow.add_barrier();
                }
                Next::Finish => break,
            }
            return false;
        }
        self.finish_any_keys(position, context, effects);
        true
    }

    /// Leaves only what the reply needs, and releases the keys.
    fn finish_any_keys(&mut self, position: u64, context: &Context, effects: &mut Effects) {
        let (Some(entry), settings) = (self.pending.at(position), &context.settings) else { return };
        let Work::AnyKeys(command) = std::mem::replace(&mut entry.work, Work::Receipt) else { return };
        self.flow.finish(&command.request, &settings.limits);
        self.last.keep_watch(&command.request);
        self.last.seen.record_transaction(&command.request, settings.hash_seed, &mut effects.counts);
        self.last.writes.record_transaction(&command.request, &command.written_keys(), &settings.about);
        if let Some(unused) = &command.first_read {
            self.flow.release_bytes(unused.value_bytes());
            unused.count(&mut effects.counts);
        }
        let AnyKeysCommand { request, pass, tokens, .. } = *command;
        entry.work = pass.map_or(Work::One(request), |pass| Work::MultiKey(Box::new(pass)));
        for token in tokens {
            self.release_key(token, context, effects);
        }
    }
}
