//! Runs a script again until it has [found its key](crate::key_search).

use quorate_types::Token;
use quorate_wire::{Output, Program, Request, ResponseBody};

use crate::any_keys::AnyKeysCommand;
use crate::context::Context;
use crate::effects::Effects;
use crate::key_search::{KeySearch, LaterCommands, Next};
use crate::order::Mode;
use crate::pending::{Work, command_and_request, number};
use crate::pipeline::Pipeline;

impl Pipeline {
    /// Attaches `search` to the current command, which must start next.
    pub(crate) fn search_key(&mut self, search: KeySearch) {
        if search.is_barrier {
            self.flow.add_barrier();
        }
        self.key_searches.insert(number(self.pending.next_position(), 0), Box::new(search));
    }

    /// Returns the response to the request `id`, unless it makes a script run again.
    pub(super) fn continue_key_search(
        &mut self,
        id: u64,
        mut body: ResponseBody,
        context: &Context,
        effects: &mut Effects,
    ) -> Option<ResponseBody> {
        let Some(mut search) = self.key_searches.remove(&id) else { return Some(body) };
        if search.is_barrier {
            self.flow.remove_barrier();
        }
        let ResponseBody::Executed(executed) = &mut body else { return Some(body) };
        let is_newest = command_and_request(id).0 + 1 == self.pending.next_position();
        let later = if is_newest { LaterCommands::Waiting } else { LaterCommands::Started };
        match search.on_output(&executed.output, later, &context.scripts) {
            Next::Reply => return Some(body),
            Next::Refuse(why) => {
                effects.counts.refused += 1;
                executed.output = Output::aborted(why.to_string());
                return Some(body);
            }
            Next::RunOnAnyKeys(mut program) => {
                effects.access.extend(search.request_report(&mut program, id));
                self.become_transaction(command_and_request(id).0, program, context, effects);
                return None;
            }
            Next::RunWithoutKey(body) => context.submit(id, body, effects),
            Next::RunOn(key, body) => {
                effects.access.extend(search.access(&key));
                let token = Token::of(&key, context.settings.hash_seed).0;
                let old_token = self.pending.key_request(id)?.move_to(key, token);
                self.release_key(old_token, context, effects);
                // Earlier commands on the new key may still be in progress.
                let request =
                    Request { number: id, want_receipt: context.session.receipts, time_left_ms: 0, body };
                self.order.admit(token, Mode::Write, request, &mut effects.asks);
            }
        }
        search.is_barrier = true;
        self.flow.add_barrier();
        self.key_searches.insert(id, search);
        None
    }

    /// Runs the scripts at `position` again as `program`, on any keys and alone.
    fn become_transaction(
        &mut self,
        position: u64,
        program: Program,
        context: &Context,
        effects: &mut Effects,
    ) {
        let Some(entry) = self.pending.at(position) else { return };
        let Work::One(mut request) = std::mem::replace(&mut entry.work, Work::Receipt) else { return };
        let token = request.token;
        request.is_alone = true;
        entry.work = Work::AnyKeys(Box::new(AnyKeysCommand::new(
            request,
            program,
            None,
            context.settings.hash_seed,
            &context.scripts,
        )));
        // Flow control has counted the request, but not as one that runs alone.
        self.flow.add_barrier();
        self.release_key(token, context, effects);
        self.continue_any_keys(position, context, effects);
    }
}
