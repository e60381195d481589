//! What a run of a serial keyspace may use, and what it has used so far.
//!
//! A *small run* holds the thread of its shard, and has a fixed limit for each thing that it uses. A *large run* has a thread of
//! its own, and everything counts against one [`Allowance`](crate::Allowance).

use quorate_types::Limit;
use quorate_types::limits::VALUE_BYTES_MAX;
use quorate_wire::AnyKeys;

use crate::error::{Code, Error};
use crate::records::Conditions;

/// The limit `serial_read_bytes_max`, for the distinct records that a small run reads.
pub const READ_BYTES_MAX: usize = 32 << 20;
/// The limit `change_result_bytes_max`, for the replies of a program and for its messages.
pub(crate) const RESULT_BYTES_MAX: usize = VALUE_BYTES_MAX;
/// What a record takes besides its key and value, in the runner's cache or among the writes of a run.
pub(crate) const RECORD_BYTES: usize = 192;
/// What an element takes besides its bytes while a command sorts it or makes a reply of it.
const COPIED_ELEMENT_BYTES: usize = 96;
/// The steps that one command of a small run may take, if a large run can follow. No step takes more than about a microsecond.
const STEPS_MAX: usize = 100_000;
/// The steps of loading a key, of a search in a tree, or of a change to it. An argument or an element counts as one.
pub(crate) const ACCESS_STEPS: usize = 4;

/// The reply to a command that exceeds `command_work_bytes_max`.
pub(crate) const TOO_MUCH_WORK: Error = Error::fixed(
    Code::Unsupported,
    "the command would process more than 64 MiB (command_work_bytes_max); nothing was written. Use fewer or smaller keys",
)
.with_limit(Limit::CommandWorkBytes);

/// What one run has used. All sizes are in bytes.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    /// Whether it is a small run whose request becomes a large run if it is too large.
    pub(crate) may_become_large: bool,
    /// Whether it is the run of a transaction in an ordinary keyspace.
    pub(crate) is_flat: bool,
    /// The distinct records that it has read.
    pub(crate) read: usize,
    pub(crate) written_pages: usize,
    /// The values of the keys that it has written.
    pub(crate) written_values: usize,
    /// Replies, publications, and the overhead of keys and records.
    pub(crate) other: usize,
    /// The memory of the running script.
    pub(crate) script: usize,
    /// What the current command has copied. It is freed or counted elsewhere when the command ends.
    pub(crate) copied: usize,
    /// The work of the current command.
    pub(crate) steps: usize,
}

impl Usage {
    /// Forgets what only the last command has used.
    pub(crate) fn end_command(&mut self) {
        (self.copied, self.steps) = (0, 0);
    }

    /// Counts a copy of `elements` that have `bytes` together.
    pub(crate) fn add_copy(&mut self, elements: usize, bytes: usize) {
        self.copied += bytes + elements * COPIED_ELEMENT_BYTES;
    }

    /// The memory that stays in use until the run ends.
    pub(crate) fn kept(&self) -> usize {
        self.read + self.written_pages + self.written_values + self.other
    }

    /// The error for a limit that is exceeded, if there is one.
    #[inline]
    pub(crate) fn excess(&self, conditions: &Conditions) -> Option<Error> {
        let write_bytes_max = conditions.value_bytes_max as usize;
        if let Some(allowance) = conditions.allowance {
            (self.kept() + self.script + self.copied > allowance.bytes).then(|| allowance.memory_error())
        } else if self.is_flat {
            let is_within = self.read <= READ_BYTES_MAX && self.written_values <= AnyKeys::WRITTEN_BYTES_MAX;
            (!is_within).then(transaction_too_large)
        } else if self.read > READ_BYTES_MAX {
            Some(reads_too_much())
        // Values get twice the room, because a script may delete its temporary keys before it ends.
        } else if self.written_pages > write_bytes_max || self.written_values > 2 * write_bytes_max {
            Some(writes_too_much(conditions))
        } else if self.may_become_large && self.steps > STEPS_MAX {
            Some(TOO_MUCH_WORK)
        } else {
            None
        }
    }
}

/// The error of a transaction in an ordinary keyspace that reads or writes too much.
#[cold]
pub fn transaction_too_large() -> Error {
    Error::exceeds(
        Limit::TransactionSize,
        format!(
            "a transaction writes at most {} keys and {} bytes, and reads at most {READ_BYTES_MAX} bytes \
             (transaction_size_max); nothing was written. Split it, or pipeline SET to load many keys",
            AnyKeys::WRITTEN_KEYS_MAX,
            AnyKeys::WRITTEN_BYTES_MAX
        ),
    )
}

#[cold]
fn reads_too_much() -> Error {
    Error::exceeds(
        Limit::SerialReadBytes,
        format!(
            "a request reads at most {READ_BYTES_MAX} bytes (serial_read_bytes_max); nothing was written. \
             Read large collections in ranges"
        ),
    )
}

/// The error of a small run that stops early, because its writes can't fit into a commit.
#[cold]
pub(crate) fn writes_too_much(conditions: &Conditions) -> Error {
    Error::exceeds(
        Limit::SerialWriteBytes,
        format!(
            "the request would write more than {} bytes (serial_write_bytes_max is 3/4 of that); nothing was \
             written. Change fewer elements at a time",
            conditions.value_bytes_max
        ),
    )
}
