//! Changes: commands that read and write one key in one atomic step.

use bytes::Bytes;
use quorate_types::Version;
use quorate_types::limits::VALUE_BYTES_MAX;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::ExpiryRequest;

/// Whether a change was sent before, or may be sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Option<Version>", into = "Option<Version>")]
pub enum ChangeId {
    /// It is a first attempt. Its coordinator gives it an id, with which it can be repeated.
    New,
    /// It repeats the attempt that got this id.
    Retry(Version),
    /// Its sender will never send it again, so no chain needs to list it.
    SentOnce,
}

impl ChangeId {
    /// The id of an attempt that follows the one with the id `first`, if there was one.
    pub fn after(first: Option<Version>) -> ChangeId {
        first.map_or(ChangeId::New, ChangeId::Retry)
    }

    /// The id of the attempt that it repeats.
    #[inline]
    pub fn of_first_attempt(self) -> Option<Version> {
        if let ChangeId::Retry(id) = self { Some(id) } else { None }
    }
}

/// What must hold for a command to write. An expired value counts as absent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// Nothing.
    Always,
    /// The key has no value.
    Absent,
    /// The key has a value.
    Exists,
    /// The key has the value of this version.
    Version(Version),
    /// The key has this value.
    Equals(Bytes),
    /// The key has another value, or none.
    Differs(Bytes),
}

/// What must hold for an expiry to be replaced. No expiry counts as later than any.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExpiryCondition {
    /// The value has no expiry.
    Absent,
    /// The value has an expiry.
    Exists,
    /// The new expiry is later.
    Later,
    /// The new expiry is earlier.
    Earlier,
    /// The value has an expiry, and the new one is earlier.
    ExistsAndEarlier,
}

/// An integer within a value, highest bit first. Bits beyond the value are 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BitField {
    /// The number of bits before it.
    pub offset: u32,
    /// Its width: 1 to 64 if it is signed, else 1 to 63.
    pub bits: u8,
    /// Whether it is in two's complement.
    pub is_signed: bool,
}

impl BitField {
    /// Whether its width is valid.
    pub fn is_valid(self) -> bool {
        (1..=63 + u8::from(self.is_signed)).contains(&self.bits)
    }

    /// The length of the shortest value that contains it, bytes.
    pub fn end(self) -> usize {
        (u64::from(self.offset) + u64::from(self.bits)).div_ceil(8) as usize
    }
}

/// What becomes of a number that does not fit into its [`BitField`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Overflow {
    /// Its low bits are written.
    Wrap,
    /// The nearest number that fits is written.
    Saturate,
    /// The field stays as it is, and the result is [`CommandResult::Unmet`].
    Fail,
}

/// One step of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Returns the value.
    Get,
    /// Writes a value.
    Set {
        /// The value.
        value: Bytes,
        /// When it expires.
        expiry: ExpiryRequest,
        /// When to write it.
        condition: Condition,
    },
    /// Deletes the key. Under a condition other than `Always`, only if it has a value.
    Delete(Condition),
    /// Adds to a decimal integer, 0 if there is no value, and returns the sum. Keeps the expiry.
    Increment(i64),
    /// Sets the expiry of the value, if there is one.
    Expire(ExpiryRequest),
    /// As `Expire`, under a condition.
    ExpireIf(ExpiryRequest, ExpiryCondition),
    /// Returns when the value expires, wall milliseconds; -1 if never, -2 if there is no value.
    ExpiresAt,
    /// Adds this decimal fraction, and returns the sum as a value. This and the following keep the expiry.
    IncrementFloat(Bytes),
    /// Appends to the value, and returns its length.
    Append(Bytes),
    /// Overwrites the value from this byte on, padded with zeros, and returns its length.
    SetRange(u32, Bytes),
    /// Returns the number in a field.
    GetBits(BitField),
    /// Writes a number into a field, and returns the old one.
    SetBits(BitField, i64, Overflow),
    /// Adds to the number in a field, and returns the sum.
    IncrementBits(BitField, i64, Overflow),
}

impl Command {
    /// The limit `change_commands_max`.
    pub const PER_CHANGE_MAX: usize = 1024;

    /// The memory that it takes, with its values.
    #[inline]
    pub fn bytes(&self) -> usize {
        let compared = |condition: &Condition| match condition {
            Condition::Equals(value) | Condition::Differs(value) => value.len(),
            _ => 0,
        };
        size_of::<Command>()
            + match self {
                Command::Set { value, condition, .. } => value.len() + compared(condition),
                Command::Delete(condition) => compared(condition),
                Command::IncrementFloat(part) | Command::Append(part) | Command::SetRange(_, part) => {
                    part.len()
                }
                _ => 0,
            }
    }

    /// The memory that a change needs: for its commands, and for the zeros with which they may pad a value.
    pub fn memory_of(commands: &[Command]) -> usize {
        let padded = commands.iter().map(|command| match command {
            Command::SetRange(offset, _) => *offset as usize,
            Command::SetBits(field, ..) | Command::IncrementBits(field, ..) => field.end(),
            _ => 0,
        });
        let padded = padded.filter(|bytes| *bytes <= VALUE_BYTES_MAX).max().unwrap_or(0);
        padded + commands.iter().map(Command::bytes).sum::<usize>()
    }
}

/// The result of one [`Command`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommandResult {
    /// It wrote.
    Done,
    /// Its condition was false: it wrote nothing.
    Unmet,
    /// A counter or length.
    Integer(i64),
    /// A value, or none.
    Value(Option<Bytes>),
    /// It wrote nothing. The other commands of its change are made all the same.
    Failed(CommandError),
}

/// Why a [`Command`] does not apply to the value of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum CommandError {
    /// The value is not a decimal integer of 64 bits.
    #[error("value is not an integer or out of range")]
    NotAnInteger,
    /// The sum does not fit into 64 bits.
    #[error("increment or decrement would overflow")]
    Overflow,
    /// The value would be larger than this `value_bytes_max`.
    #[error("the value would have more than value_bytes_max = {0} bytes")]
    TooLarge(u32),
    /// The value or the increment is not a decimal fraction.
    #[error("value is not a valid float")]
    NotAFloat,
    /// The sum is not finite.
    #[error("increment would produce NaN or Infinity")]
    NotFinite,
    /// The width of a [`BitField`] is invalid.
    #[error("Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.")]
    InvalidBitField,
    /// Earlier commands have returned too much.
    #[error("a change returns at most 8 MiB (change_result_bytes_max); its writes were made, read the key")]
    ResultsTooLarge,
    /// A command is for strings, and the value is a collection. Nothing was written, and all commands have this result.
    #[error("the value is a hash, set, sorted set or list, and the command is for strings")]
    WrongType,
    /// A string would begin with the bytes that mark a collection. Nothing was written, and all commands have this result.
    #[error("{}", quorate_types::collection::MARK_REFUSAL)]
    ReservedPrefix,
}

/// The answer to a change that was decided. One that was not is answered as a write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// The result of each command.
    pub results: Vec<CommandResult>,
    /// Whether a command wrote.
    pub is_written: bool,
    /// Whether an earlier request with its id made it. Then `results` has only its first integer, if there was one, and
    /// `based_on` and `expires_at_ms` are not known.
    pub is_repeated: bool,
    /// The version that it wrote, or else that of the key's value if it has one.
    pub version: Option<Version>,
    /// The version of the record that it was computed from, also of a tombstone or an expired value.
    pub based_on: Option<Version>,
    /// When the value expires afterwards, wall milliseconds.
    pub expires_at_ms: Option<u64>,
    /// How often the replicas were asked for it.
    pub round_trips: u32,
}
