//! What each command does to the value of a key.

mod bits;
mod decimal;

use bytes::{Bytes, BytesMut};
use quorate_types::Version;
use quorate_types::limits::VALUE_BYTES_MAX;
use quorate_wire::{
    BitField, Command, CommandError, CommandResult, Condition, ExpiryCondition, ExpiryRequest, Overflow,
};

/// A key while the commands of a round run.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyState {
    /// `None`: absent, deleted or expired.
    pub(super) value: Option<Bytes>,
    pub(super) expires_at_ms: Option<u64>,
    /// The first and the last version with this value; `None` if it was written in this round.
    pub(super) versions: Option<(Version, Version)>,
    /// Whether a command wrote.
    pub(super) is_written: bool,
    pub(super) wall_ms: u64,
    pub(super) value_bytes_max: u32,
}

impl KeyState {
    pub(super) fn run(&mut self, command: &Command) -> CommandResult {
        self.try_run(command).unwrap_or_else(CommandResult::Failed)
    }

    /// Runs the commands of one change. Its results fit into a frame.
    pub(super) fn run_all(&mut self, commands: &[Command]) -> Vec<CommandResult> {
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
            Command::ExpireIf(expiry, condition) if exists && self.expiry_meets(expiry, condition) => {
                Ok(self.write(self.value.clone(), expiry))
            }
            Command::Set { .. } | Command::Delete(_) | Command::Expire(_) | Command::ExpireIf(..) => {
                Ok(CommandResult::Unmet)
            }
            Command::Increment(by) => {
                let sum = self.integer()?.checked_add(by).ok_or(CommandError::Overflow)?;
                self.write_number(sum.to_string())?;
                Ok(CommandResult::Integer(sum))
            }
            Command::IncrementFloat(ref by) => {
                self.write_number(decimal::sum(self.value.as_deref().unwrap_or(b"0"), by)?)?;
                Ok(CommandResult::Value(self.value.clone()))
            }
            Command::Append(ref part) => self.overwrite(self.bytes().len(), part),
            Command::SetRange(_, ref part) if part.is_empty() => Ok(count(self.bytes().len() as u64)),
            Command::SetRange(offset, ref part) => self.overwrite(offset as usize, part),
            Command::GetBits(field) => bits::read(self.bytes(), field).map(CommandResult::Integer),
            Command::SetBits(field, number, overflow) => {
                let old = bits::read(self.bytes(), field)?;
                // As in Redis, a negative number is too large for an unsigned field.
                let number = if field.is_signed { number.into() } else { number.cast_unsigned().into() };
                let written = self.write_bits(field, number, overflow)?;
                Ok(written.map_or(CommandResult::Unmet, |_| CommandResult::Integer(old)))
            }
            Command::IncrementBits(field, by, overflow) => {
                let sum = i128::from(bits::read(self.bytes(), field)?) + i128::from(by);
                Ok(self
                    .write_bits(field, sum, overflow)?
                    .map_or(CommandResult::Unmet, CommandResult::Integer))
            }
        }
    }

    fn meets(&self, condition: &Condition) -> bool {
        match condition {
            Condition::Always => true,
            Condition::Absent => self.value.is_none(),
            Condition::Exists => self.value.is_some(),
            Condition::Equals(value) => self.value.as_ref() == Some(value),
            Condition::Differs(value) => self.value.as_ref() != Some(value),
            Condition::Version(given) => {
                self.versions.filter(|_| self.value.is_some()).is_some_and(|(first, last)| {
                    *given == first
                        || *given == last
                        || (first.timestamp < given.timestamp && given.timestamp < last.timestamp)
                })
            }
        }
    }

    /// As Redis reads it: no plus sign, space or leading zero.
    fn integer(&self) -> Result<i64, CommandError> {
        let Some(value) = &self.value else { return Ok(0) };
        let is_plain = matches!(&value[..], [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
        str::from_utf8(value)
            .ok()
            .filter(|_| is_plain)
            .and_then(|text| text.parse().ok())
            .ok_or(CommandError::NotAnInteger)
    }

    fn expiry_meets(&self, expiry: ExpiryRequest, condition: ExpiryCondition) -> bool {
        let (old, new) = (self.expires_at_ms.unwrap_or(u64::MAX), self.at_ms(expiry).unwrap_or(u64::MAX));
        match condition {
            ExpiryCondition::Absent => self.expires_at_ms.is_none(),
            ExpiryCondition::Exists => self.expires_at_ms.is_some(),
            ExpiryCondition::Later => new > old,
            ExpiryCondition::Earlier => new < old,
            ExpiryCondition::ExistsAndEarlier => self.expires_at_ms.is_some() && new < old,
        }
    }

    fn at_ms(&self, expiry: ExpiryRequest) -> Option<u64> {
        match expiry {
            ExpiryRequest::Never => None,
            ExpiryRequest::TtlMs(ttl) => Some(self.wall_ms.saturating_add(ttl)),
            ExpiryRequest::AtMs(at) => Some(at),
            ExpiryRequest::Keep => self.expires_at_ms,
        }
    }

    fn bytes(&self) -> &[u8] {
        self.value.as_deref().unwrap_or_default()
    }

    fn check_size(&self, bytes: usize) -> Result<(), CommandError> {
        let max = self.value_bytes_max;
        if bytes > max as usize { Err(CommandError::TooLarge(max)) } else { Ok(()) }
    }

    fn write_number(&mut self, number: String) -> Result<(), CommandError> {
        self.check_size(number.len())?;
        self.write(Some(number.into()), ExpiryRequest::Keep);
        Ok(())
    }

    fn overwrite(&mut self, offset: usize, part: &[u8]) -> Result<CommandResult, CommandError> {
        let end = offset.saturating_add(part.len());
        self.edit(end, |value| value[offset..end].copy_from_slice(part))?;
        Ok(count(self.bytes().len() as u64))
    }

    /// Returns the number that was written. As in Redis, the value grows also if there is none.
    fn write_bits(
        &mut self,
        field: BitField,
        number: i128,
        overflow: Overflow,
    ) -> Result<Option<i64>, CommandError> {
        let fitted = bits::fit(field, number, overflow);
        self.edit(field.end(), |value| {
            if let Some(number) = fitted {
                bits::write(value, field, number);
            }
        })?;
        Ok(fitted)
    }

    /// Pads the value with zeros to `bytes_min`, and edits it. Of several edits in a row only the first copies it.
    fn edit(&mut self, bytes_min: usize, edit: impl FnOnce(&mut [u8])) -> Result<(), CommandError> {
        let bytes = bytes_min.max(self.bytes().len());
        self.check_size(bytes)?;
        let mut value = BytesMut::from(self.value.take().unwrap_or_default());
        value.resize(bytes, 0);
        edit(&mut value);
        self.write(Some(value.freeze()), ExpiryRequest::Keep);
        Ok(())
    }

    fn write(&mut self, value: Option<Bytes>, expiry: ExpiryRequest) -> CommandResult {
        let at_ms = self.at_ms(expiry);
        self.value = value.filter(|_| at_ms.is_none_or(|at| at > self.wall_ms));
        self.expires_at_ms = at_ms.filter(|_| self.value.is_some());
        (self.versions, self.is_written) = (None, true);
        CommandResult::Done
    }
}

fn count(number: u64) -> CommandResult {
    CommandResult::Integer(number.try_into().unwrap_or(i64::MAX))
}

/// Whether it nearly always writes, so that reading first would save nothing.
pub(super) fn is_unconditional(command: &Command) -> bool {
    match command {
        Command::Get | Command::GetBits(_) | Command::ExpiresAt | Command::ExpireIf(..) => false,
        Command::Set { condition, .. } | Command::Delete(condition) => *condition == Condition::Always,
        Command::SetRange(_, part) => !part.is_empty(),
        _ => true,
    }
}

#[cfg(test)]
mod tests;
