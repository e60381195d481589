//! Applies the commands of the native protocol to a key. Those of Redis clients arrive in this form too.

mod bit_fields;
pub(crate) mod decimals;

use quorate_types::collection::has_mark;
use quorate_types::limits::VALUE_BYTES_MAX;
use quorate_wire::{Command, CommandError, CommandResult, Condition, ExpiryCondition, ExpiryRequest};

use crate::records::Need;
use crate::state::KeyState;

impl KeyState {
    pub(crate) fn run(&mut self, command: &Command) -> CommandResult {
        self.try_run(command).unwrap_or_else(CommandResult::Failed)
    }

    /// Runs the commands of one change. Its results fit into a frame.
    ///
    /// If a command would treat a collection as a string, or turn a string into one, the whole change fails.
    pub fn run_all(&mut self, commands: &[Command]) -> Vec<CommandResult> {
        // Keeping the old state makes the next edit copy the value, so it is kept only where it may be needed.
        let before = (commands.len() > 1).then(|| self.clone());
        let (mut results, mut returned) = (Vec::with_capacity(commands.len()), 0);
        for command in commands {
            results.push(match self.run(command) {
                failed @ CommandResult::Failed(CommandError::WrongType | CommandError::ReservedPrefix) => {
                    if let Some(before) = before {
                        *self = before;
                    }
                    return vec![failed; commands.len()];
                }
                CommandResult::Value(Some(value)) if *command == Command::Get => {
                    returned += value.len();
                    let too_large = CommandResult::Failed(CommandError::ResultsTooLarge);
                    if returned > VALUE_BYTES_MAX { too_large } else { CommandResult::Value(Some(value)) }
                }
                result => result,
            });
        }
        results
    }

    fn try_run(&mut self, command: &Command) -> Result<CommandResult, CommandError> {
        if has_mark(self.bytes()) && needs_string(command) {
            return Err(CommandError::WrongType);
        }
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
            Command::Expire(expiry) if exists => Ok(self.expire(expiry)),
            Command::ExpireIf(expiry, condition) if exists && may_replace_expiry(self, expiry, condition) => {
                Ok(self.expire(expiry))
            }
            Command::Set { .. } | Command::Delete(_) | Command::Expire(_) | Command::ExpireIf(..) => {
                Ok(CommandResult::Unmet)
            }
            Command::Increment(by) => decimals::increment(self, by),
            Command::IncrementFloat(ref by) => decimals::increment_float(self, by),
            Command::Append(ref part) => overwrite(self, self.bytes().len(), part).map(count),
            Command::SetRange(_, ref part) if part.is_empty() => Ok(count(self.bytes().len() as u64)),
            Command::SetRange(offset, ref part) => overwrite(self, offset as usize, part).map(count),
            Command::GetBits(field) => bit_fields::read(self.bytes(), field).map(CommandResult::Integer),
            Command::SetBits(field, number, overflow) => bit_fields::set(self, field, number, overflow),
            Command::IncrementBits(field, by, overflow) => bit_fields::increment(self, field, by, overflow),
        }
    }
}

/// Whether `expiry` may replace that of the key.
fn may_replace_expiry(key: &KeyState, expiry: ExpiryRequest, condition: ExpiryCondition) -> bool {
    let (old, new) = (key.expires_at_ms.unwrap_or(u64::MAX), key.at_ms(expiry).unwrap_or(u64::MAX));
    match condition {
        ExpiryCondition::Absent => key.expires_at_ms.is_none(),
        ExpiryCondition::Exists => key.expires_at_ms.is_some(),
        ExpiryCondition::Later => new > old,
        ExpiryCondition::Earlier => new < old,
        ExpiryCondition::ExistsAndEarlier => key.expires_at_ms.is_some() && new < old,
    }
}

/// Writes `part` at `offset`, and returns the new length of the value.
fn overwrite(key: &mut KeyState, offset: usize, part: &[u8]) -> Result<u64, CommandError> {
    key.overwrite(offset, part)?;
    Ok(key.bytes().len() as u64)
}

fn needs_string(command: &Command) -> bool {
    match command {
        Command::Set { condition, .. } | Command::Delete(condition) => {
            matches!(condition, Condition::Equals(_) | Condition::Differs(_))
        }
        Command::ExpiresAt | Command::Expire(_) | Command::ExpireIf(..) => false,
        _ => true,
    }
}

/// What `commands` need of their key. A change of the expiry needs the value, because it writes the record again.
pub(crate) fn need_of(commands: &[Command]) -> Need {
    let needs_value = |command: &Command| {
        needs_string(command) || matches!(command, Command::Expire(_) | Command::ExpireIf(..))
    };
    if commands.iter().any(needs_value) { Need::Value } else { Need::Summary }
}

fn count(number: u64) -> CommandResult {
    CommandResult::Integer(number.try_into().unwrap_or(i64::MAX))
}

/// Whether a command nearly always writes, so that reading first would save nothing.
pub fn is_unconditional(command: &Command) -> bool {
    match command {
        Command::Get
        | Command::GetBits(_)
        | Command::ExpiresAt
        | Command::Expire(_)
        | Command::ExpireIf(..) => false,
        Command::Set { condition, .. } | Command::Delete(condition) => *condition == Condition::Always,
        Command::SetRange(_, part) => !part.is_empty(),
        _ => true,
    }
}

#[cfg(test)]
mod tests;
