//! Limits of one client, before and after authentication.

use std::time::Duration;

/// Where a keyspace has no transactions on several keys: which of them run as one change for each key, which is not atomic.
/// The others are refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Split {
    /// None.
    None,
    /// Those that only set, expire and delete keys unconditionally, and those that only read.
    #[default]
    Writes,
    /// All of them, and `RENAME`.
    All,
}

/// The limits of one connection, named as in the section `[resp]` of the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Arguments of one command.
    pub arguments_max: u32,
    /// Bytes of one argument; above, the command is skipped and refused.
    pub argument_bytes_max: u32,
    /// Bytes of a value.
    pub value_bytes_max: usize,
    /// Bytes of one command with all its arguments.
    pub command_bytes_max: u32,
    /// Which transactions may have several keys.
    pub split: Split,
    /// Whether `FLUSHALL` and `CONFIG SET notify-keyspace-events` cover all databases.
    pub all_databases: bool,
    /// Whether `CLIENT LIST` covers all nodes.
    pub all_clients: bool,
    /// The connections of the node, for `CONFIG GET maxclients`. The driver enforces it.
    pub connections_max: usize,
    /// Bytes of an inline command.
    pub inline_bytes_max: u32,
    /// Unanswered commands; above, no further command is started.
    pub pipeline_max: usize,
    /// Concurrent reads; above, no further command is started.
    pub reads_max: usize,
    /// Bytes of buffered replies; above, no further command is started.
    pub output_pause_bytes: usize,
    /// Bytes of the values in one reply; above, an error is sent instead.
    pub output_bytes_max: usize,
    /// Buffered commands of a client that reads no replies, bytes; above, nothing more is read.
    pub pipeline_bytes_max: usize,
    /// Bytes of incomplete and buffered commands of all clients of the node; counted by the driver.
    pub commands_bytes_max: usize,
    /// Time from the first byte of a command to its last.
    pub command_timeout: Duration,
    /// Time in which a client must read some bytes of its replies.
    pub write_timeout: Duration,
}

/// Arguments of a command before authentication.
pub(crate) const UNAUTHENTICATED_ARGUMENTS_MAX: u32 = 10;
/// Bytes of an argument or an inline command before authentication.
pub(crate) const UNAUTHENTICATED_ARGUMENT_BYTES_MAX: u32 = 16_384;

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            arguments_max: 1_048_576,
            argument_bytes_max: (1 << 20) + (64 << 10),
            value_bytes_max: 1 << 20,
            command_bytes_max: 512 << 20,
            split: Split::default(),
            all_databases: false,
            all_clients: false,
            connections_max: 10_000,
            inline_bytes_max: 64 << 10,
            pipeline_max: 1_024,
            reads_max: 64,
            output_pause_bytes: 1 << 20,
            output_bytes_max: 256 << 20,
            pipeline_bytes_max: 512 << 20,
            commands_bytes_max: 1 << 30,
            command_timeout: Duration::from_mins(2),
            write_timeout: Duration::from_mins(1),
        }
    }
}

impl Limits {
    /// The limits before authentication.
    pub(crate) fn unauthenticated(self) -> Limits {
        Limits {
            arguments_max: self.arguments_max.min(UNAUTHENTICATED_ARGUMENTS_MAX),
            argument_bytes_max: self.argument_bytes_max.min(UNAUTHENTICATED_ARGUMENT_BYTES_MAX),
            inline_bytes_max: self.inline_bytes_max.min(UNAUTHENTICATED_ARGUMENT_BYTES_MAX),
            ..self
        }
    }
}

/// Whether a client has authenticated, or needs no password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AuthState {
    Authenticated,
    Unauthenticated,
}
