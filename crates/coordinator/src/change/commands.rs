//! What each command does to the value of a key.

use bytes::Bytes;
use quorate_types::Version;
use quorate_wire::{Command, CommandError, CommandResult, Condition, ExpiryRequest};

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

    fn try_run(&mut self, command: &Command) -> Result<CommandResult, CommandError> {
        match command {
            Command::Get => return Ok(CommandResult::Value(self.value.clone())),
            Command::Increment(by) => {
                let sum = self.integer()?.checked_add(*by).ok_or(CommandError::Overflow)?;
                self.write(Some(sum.to_string().into()), ExpiryRequest::Keep)?;
                return Ok(CommandResult::Integer(sum));
            }
            Command::Set { value, expiry, condition } if self.meets(condition) => {
                self.write(Some(value.clone()), *expiry)?
            }
            Command::Delete(condition) if self.meets(condition) => self.write(None, ExpiryRequest::Never)?,
            Command::Expire(expiry) if self.value.is_some() => self.write(self.value.clone(), *expiry)?,
            Command::Set { .. } | Command::Delete(_) | Command::Expire(_) => return Ok(CommandResult::Unmet),
        }
        Ok(CommandResult::Done)
    }

    fn meets(&self, condition: &Condition) -> bool {
        match condition {
            Condition::Always => true,
            Condition::Absent => self.value.is_none(),
            Condition::Exists => self.value.is_some(),
            Condition::Equals(value) => self.value.as_ref() == Some(value),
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

    fn write(&mut self, value: Option<Bytes>, expiry: ExpiryRequest) -> Result<(), CommandError> {
        if value.as_ref().is_some_and(|value| value.len() > self.value_bytes_max as usize) {
            return Err(CommandError::TooLarge(self.value_bytes_max));
        }
        let at_ms = match expiry {
            ExpiryRequest::Never => None,
            ExpiryRequest::TtlMs(ttl) => Some(self.wall_ms.saturating_add(ttl)),
            ExpiryRequest::AtMs(at) => Some(at),
            ExpiryRequest::Keep => self.expires_at_ms,
        };
        self.value = value.filter(|_| at_ms.is_none_or(|at| at > self.wall_ms));
        self.expires_at_ms = at_ms.filter(|_| self.value.is_some());
        (self.versions, self.is_written) = (None, true);
        Ok(())
    }
}

/// Whether it nearly always writes, so that reading first would save nothing.
pub(super) fn is_unconditional(command: &Command) -> bool {
    match command {
        Command::Get => false,
        Command::Set { condition, .. } | Command::Delete(condition) => *condition == Condition::Always,
        Command::Increment(_) | Command::Expire(_) => true,
    }
}

/// The memory that it takes while it waits.
pub(super) fn bytes_of(command: &Command) -> usize {
    let compared =
        |condition: &Condition| if let Condition::Equals(value) = condition { value.len() } else { 0 };
    size_of::<Command>()
        + match command {
            Command::Set { value, condition, .. } => value.len() + compared(condition),
            Command::Delete(condition) => compared(condition),
            Command::Get | Command::Increment(_) | Command::Expire(_) => 0,
        }
}
