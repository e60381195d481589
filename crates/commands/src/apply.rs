//! Applies the commands of the native protocol to a key. Those of Redis clients arrive in this form too.

use quorate_types::limits::VALUE_BYTES_MAX;
use quorate_wire::{Command, CommandError, CommandResult, Condition, ExpiryRequest};

use crate::state::KeyState;
use crate::{bits, expiry, numbers, strings};

impl KeyState {
    fn run(&mut self, command: &Command) -> CommandResult {
        self.try_run(command).unwrap_or_else(CommandResult::Failed)
    }

    /// Runs the commands of one change. Its results fit into a frame.
    pub fn run_all(&mut self, commands: &[Command]) -> Vec<CommandResult> {
        let mut returned = 0;
        let run = |command| {
            let result = self.run(command);
            if let (Command::Get, CommandResult::Value(Some(value))) = (command, &result) {
                returned += value.len();
                if returned > VALUE_BYTES_MAX {
                    return CommandResult::Failed(CommandError::ResultsTooLarge);
                }
            }
            result
        };
        commands.iter().map(run).collect()
    }

    fn try_run(&mut self, command: &Command) -> Result<CommandResult, CommandError> {
        let exists = self.value.is_some();
        match *command {
            Command::Get => Ok(CommandResult::Value(self.value.clone())),
            Command::ExpiresAt if !exists => Ok(CommandResult::Integer(-2)),
            Command::ExpiresAt => Ok(self.expires_at_ms.map_or(CommandResult::Integer(-1), count)),
            Command::Set { ref value, expiry, ref condition } if self.meets(condition) => {
                self.check_size(value.len())?;
                Ok(self.write(Some(value.clone()), expiry))
            }
            Command::Delete(ref condition)
                if *condition == Condition::Always || exists && self.meets(condition) =>
            {
                Ok(self.write(None, ExpiryRequest::Never))
            }
            Command::Expire(expiry) if exists => Ok(self.write(self.value.clone(), expiry)),
            Command::ExpireIf(expiry, condition) if exists && expiry::meets(self, expiry, condition) => {
                Ok(self.write(self.value.clone(), expiry))
            }
            Command::Set { .. } | Command::Delete(_) | Command::Expire(_) | Command::ExpireIf(..) => {
                Ok(CommandResult::Unmet)
            }
            Command::Increment(by) => numbers::increment(self, by),
            Command::IncrementFloat(ref by) => numbers::increment_float(self, by),
            Command::Append(ref part) => strings::overwrite(self, self.bytes().len(), part).map(count),
            Command::SetRange(_, ref part) if part.is_empty() => Ok(count(self.bytes().len() as u64)),
            Command::SetRange(offset, ref part) => strings::overwrite(self, offset as usize, part).map(count),
            Command::GetBits(field) => bits::read(self.bytes(), field).map(CommandResult::Integer),
            Command::SetBits(field, number, overflow) => bits::set(self, field, number, overflow),
            Command::IncrementBits(field, by, overflow) => bits::increment(self, field, by, overflow),
        }
    }
}

fn count(number: u64) -> CommandResult {
    CommandResult::Integer(number.try_into().unwrap_or(i64::MAX))
}

/// Whether a command nearly always writes, so that reading first would save nothing.
pub fn is_unconditional(command: &Command) -> bool {
    match command {
        Command::Get | Command::GetBits(_) | Command::ExpiresAt | Command::ExpireIf(..) => false,
        Command::Set { condition, .. } | Command::Delete(condition) => *condition == Condition::Always,
        Command::SetRange(_, part) => !part.is_empty(),
        _ => true,
    }
}

#[cfg(test)]
mod tests;
