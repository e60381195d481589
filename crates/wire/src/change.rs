//! Changes: commands that read and write one key in one atomic step.

use bytes::Bytes;
use quorate_types::Version;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::ExpiryRequest;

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
    /// Deletes the key.
    Delete(Condition),
    /// Adds to a decimal integer, 0 if there is no value, and returns the sum. Keeps the expiry.
    Increment(i64),
    /// Sets the expiry of the value, if there is one.
    Expire(ExpiryRequest),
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
