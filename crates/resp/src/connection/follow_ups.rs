//! Carries out the steps of a [`FollowUp`](crate::follow_up::FollowUp).

use quorate_commands::OwnedArgs;

use super::Connection;
use crate::call::Value;
use crate::effects::Effects;
use crate::follow_up::Next;
use crate::handlers;

impl Connection {
    /// Takes the next step, and returns whether it could.
    #[cold]
    pub(super) fn continue_follow_up(&mut self, effects: &mut Effects) -> bool {
        // A program that was refused before it started has a reply that waits in the pipeline.
        self.pipeline.advance(&self.context, effects);
        let Some(follow_up) = &mut self.context.follow_up else { return false };
        let next = if self.pipeline.holds_reply() {
            let Some(held) = self.pipeline.take_held_reply() else { return false };
            follow_up.on_held(held)
        } else if let Some(next) = follow_up.next_element() {
            next
        } else {
            return self.context.follow_up.take_if(|_| self.pipeline.is_empty()).is_some();
        };
        self.context.muted = follow_up.muted;
        match next {
            Next::Ask(command) => {
                self.pipeline.hold_next_reply();
                self.run_own_command(&command, effects);
            }
            Next::CountReceivers(kind, channel) => {
                self.pipeline.hold_next_reply();
                if let Err(error) =
                    handlers::pubsub::count_receivers(&mut self.call(Value::Present, effects), kind, &channel)
                {
                    self.error(&error.to_string(), effects);
                }
            }
            Next::Restart(run) => {
                self.pipeline.hold_next_reply();
                if let Err(error) = handlers::restart(&mut self.call(Value::Present, effects), run) {
                    self.error(&error.to_string(), effects);
                }
            }
            Next::Run(command) => self.run_own_command(&command, effects),
            Next::Array(len) => self.pipeline.reply(&self.context, |w| w.array(len)),
            Next::Reply(reply) => self.pipeline.reply(&self.context, |w| w.reply(&reply)),
            Next::Encoded(reply) => self.pipeline.reply(&self.context, |w| w.encoded(&reply)),
            Next::Refuse(error) => {
                effects.counts.limits.extend(error.limit);
                self.error(&error.to_string(), effects);
            }
        }
        // So does a held reply that was ready at once, and its size could keep the next step from starting.
        self.pipeline.advance(&self.context, effects);
        true
    }

    fn run_own_command(&mut self, command: &OwnedArgs, effects: &mut Effects) {
        self.pipeline.begin_source(None, &command.args(), &self.context);
        self.dispatch(&command.args(), Value::Present, effects);
    }
}
