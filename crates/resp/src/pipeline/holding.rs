//! Keeps the reply of one command from the client, for a [`FollowUp`](crate::follow_up::FollowUp).

use bytes::BytesMut;
use quorate_commands::Question;
use quorate_wire::Output;

use crate::follow_up::HeldReply;
use crate::pending::Work;
use crate::pipeline::Pipeline;

/// The position of the command, and its reply once it has finished.
#[derive(Debug)]
pub(super) struct Hold {
    pub(super) position: u64,
    reply: Option<HeldReply>,
}

impl Hold {
    /// Keeps the `encoded` reply of `work`.
    #[cold]
    pub(super) fn keep(&mut self, work: &Work, encoded: BytesMut) {
        self.reply = Some(HeldReply { encoded: encoded.freeze(), output: output_of(work).cloned() });
    }
}

/// Whether `work` is a program that has stopped at a question. If its reply is held, that is no error.
#[cold]
pub(super) fn is_question(work: &Work) -> bool {
    output_of(work).and_then(Question::of).is_some()
}

fn output_of(work: &Work) -> Option<&Output> {
    if let Work::One(request) = work { Some(&request.executed()?.output) } else { None }
}

impl Pipeline {
    /// Holds the reply of the command that starts next.
    pub(crate) fn hold_next_reply(&mut self) {
        assert!(self.hold.is_none(), "a command has started while a reply is held");
        self.hold = Some(Box::new(Hold { position: self.pending.next_position(), reply: None }));
    }

    pub(crate) fn holds_reply(&self) -> bool {
        self.hold.is_some()
    }

    /// The held reply, once its command and all earlier ones have finished.
    pub(crate) fn take_held_reply(&mut self) -> Option<HeldReply> {
        self.hold.take_if(|hold| hold.reply.is_some())?.reply
    }
}
