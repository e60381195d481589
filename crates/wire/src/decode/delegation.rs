//! Decodes the messages that carry programs: delegated changes, their outcomes, and those of serial keyspaces.

use super::body::Body;
use crate::{Decision, Delegation, Instruction, PeerMessage, SerialMessage, WireError};

impl Body<'_> {
    pub(super) fn delegate(&mut self) -> Result<PeerMessage, WireError> {
        let (id, delegation): (u64, Box<Delegation>) = self.take()?;
        self.check_key(&delegation.key)?;
        delegation.local.iter().try_for_each(|record| self.check_entry(&delegation.key, record))?;
        self.check_encoding(
            delegation.program.iter().flat_map(|program| &program.instructions).all(is_valid),
        )?;
        Ok(PeerMessage::Delegate { id, delegation })
    }

    pub(super) fn serial(&mut self) -> Result<PeerMessage, WireError> {
        let (number, message): (u64, Box<SerialMessage>) = self.take()?;
        self.check_encoding(message.instructions().into_iter().all(is_valid))?;
        Ok(PeerMessage::Serial { number, message })
    }

    pub(crate) fn decided(&self, (id, decision): (u64, Box<Decision>)) -> Result<PeerMessage, WireError> {
        decision
            .record
            .iter()
            .flat_map(|record| &record.value)
            .try_for_each(|value| self.check_value(value))?;
        Ok(PeerMessage::Decided { id, decision })
    }
}

pub(crate) fn is_valid(instruction: &Instruction) -> bool {
    match instruction {
        Instruction::Command(buffer, spans) => {
            !spans.is_empty() && spans.iter().all(|&(from, to)| from <= to && to as usize <= buffer.len())
        }
        // Each key was an argument of a command that is small enough to be delegated.
        Instruction::Script(script) => script.keys <= Delegation::BYTES_MAX,
        Instruction::Reply(_) => true,
    }
}
