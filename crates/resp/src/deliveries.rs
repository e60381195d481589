//! The replies to the `PUBLISH` commands of transactions.
//!
//! A message is sent after the commit, so its program can't know how many subscribers get it. The reply to `EXEC` therefore waits
//! until the nodes have answered that message, and their count replaces the reply of the program. Later commands run meanwhile.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_commands::{Args, channel_of, kind_published_by};
use quorate_wire::{ChannelKind, Instruction, Publication};

use crate::notifications::is_notification_channel;
use crate::pending::{command_and_request, number};
use crate::settings::ServerInfo;

/// The `PUBLISH` commands of one connection that have no count yet.
#[derive(Debug, Default)]
pub(crate) struct Deliveries {
    /// Those whose messages are not sent, in order. A number has the position of the transaction and the index of the reply.
    unsent: VecDeque<(u64, (ChannelKind, Bytes))>,
    /// How many counts the oldest command waits for, once its messages are sent.
    pub(crate) awaited: Option<usize>,
}

impl Deliveries {
    /// Notes the `PUBLISH` commands among the `instructions` of the transaction at `position`.
    pub(crate) fn add(&mut self, position: u64, instructions: &[Instruction], about: &ServerInfo) {
        for (index, instruction) in instructions.iter().enumerate() {
            let Instruction::Command(buffer, spans) = instruction else { continue };
            let args = Args::new(buffer, 0, spans);
            // The program on a single node has the count, except for a channel that needs a further permission.
            if let Some(kind) = kind_published_by(args.at(0))
                && (about.names.len() > 1 || is_notification_channel(args.at(1)))
            {
                self.unsent.push_back((number(position, index), (kind, args.bytes(1))));
            }
        }
    }

    /// Forgets the transactions before `position`, which have published nothing.
    pub(crate) fn forget_before(&mut self, position: u64) {
        while self.unsent.pop_front_if(|(id, _)| command_and_request(*id).0 < position).is_some() {}
    }

    /// The number of the command that waits for the count of the next message of the transaction at `position`, if one does.
    /// An earlier message of a script on the same channel serves as well.
    pub(crate) fn on_sent(&mut self, position: u64, publication: &Publication) -> Option<u64> {
        self.forget_before(position);
        let (id, _) = self.unsent.pop_front_if(|(id, channel)| {
            command_and_request(*id).0 == position && *channel == channel_of(publication)
        })?;
        *self.awaited.get_or_insert(0) += 1;
        Some(id)
    }
}
