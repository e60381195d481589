//! Programs: Redis commands and scripts that run atomically on one key.
//!
//! A program goes from the connection of a Redis client to a shard of the same node, which may [delegate](crate::Delegation)
//! it to another node. A native client can send only the commands of a program, and its node checks them. So a shard can trust the
//! permissions in a program.

mod encoding;

use bytes::Bytes;
use quorate_types::{Level, Limit, ReadOutcome, Version};
use serde::{Deserialize, Serialize};

use crate::Reply;

/// One command, one script, or the commands of a transaction on one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// What it runs, in order.
    pub instructions: Vec<Instruction>,
    /// The state that the key must still have.
    pub watch: Option<Watch>,
    /// The most that any of its instructions writes.
    pub writes: Writes,
    /// Whether its user may write the key.
    pub may_write: bool,
    /// Whether its user may publish messages.
    pub may_publish: bool,
    /// Unused. It keeps the place of a field that protocol 11 has.
    pub needs_upgrade: bool,
    /// If it is set, a program without a key is a transaction on any keys of an ordinary keyspace. It then has the form of a program
    /// of a serial keyspace. It never leaves the node that has received it.
    #[serde(skip)]
    pub any_keys: Option<AnyKeys>,
}

/// How a program runs as a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AnyKeys {
    /// The level that its writes reach, besides a majority. `None` is the default of the keyspace.
    pub level: Option<Level>,
    /// Whether it only deletes keys, so that its sender can do that key by key instead. It is then refused with
    /// [`Limit::TransactionSize`] if the values of the keys exceed [`AnyKeys::DELETED_BYTES_MAX`], before any is read from disk.
    pub is_mere_deletion: bool,
}

impl AnyKeys {
    /// The most keys that a transaction writes.
    pub const WRITTEN_KEYS_MAX: usize = 10_000;
    /// The most bytes of the keys and values that it writes.
    pub const WRITTEN_BYTES_MAX: usize = 16 << 20;
    /// A mere deletion of more keys runs key by key.
    pub const DELETED_KEYS_MAX: usize = 1_000;
    /// So does one whose values have more bytes.
    pub const DELETED_BYTES_MAX: usize = 1 << 20;
}

impl Program {
    /// Whether it needs the interpreter.
    pub fn has_script(&self) -> bool {
        self.instructions.iter().any(|instruction| matches!(instruction, Instruction::Script(_)))
    }

    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        self.instructions.iter().map(Instruction::bytes).sum()
    }
}

/// What is known of a program's writes before it runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Writes {
    /// It only reads.
    #[default]
    Never,
    /// It may delete the key, which a node allows even when its disk is full.
    OnlyDeletes,
    /// It often writes nothing, so reading the key first may save a round.
    Sometimes,
    /// It nearly always writes.
    Usually,
}

/// A part of a program that has one reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Instruction {
    /// A Redis command: a buffer, and the start and end of each argument in it.
    Command(Bytes, Box<[(u32, u32)]>),
    /// A script.
    Script(Script),
    /// A command whose reply is already known, such as one with an invalid argument.
    Reply(Reply),
}

impl Instruction {
    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        size_of::<Instruction>()
            + match self {
                Instruction::Command(buffer, spans) => buffer.len() + size_of_val(&**spans),
                Instruction::Script(Script { source, arguments, .. }) => {
                    source.len() + size_of_val(&**arguments) + arguments.iter().map(Bytes::len).sum::<usize>()
                }
                Instruction::Reply(reply) => reply.bytes(),
            }
    }
}

/// A call of a script.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Script {
    /// Its text.
    pub source: Bytes,
    /// The SHA-1 of that text.
    pub sha: [u8; 20],
    /// The elements of `ARGV`. In a serial keyspace, those of `KEYS` come before them.
    pub arguments: Vec<Bytes>,
    /// The length of `KEYS`. Outside a serial keyspace, each element is the key of the program.
    pub keys: usize,
    /// Whether commands that write are refused.
    pub is_read_only: bool,
    /// Whether it is only compiled, for `SCRIPT LOAD`.
    pub is_compile_only: bool,
}

/// The state of a key as `WATCH` read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watch {
    /// The version of its value or tombstone.
    pub version: Option<Version>,
    /// Whether it had a value that had not expired.
    pub exists: bool,
    /// When that value expires, which can change without a new version of the value.
    pub expires_at_ms: Option<u64>,
}

impl Watch {
    /// The state that a read found.
    pub fn of(outcome: &ReadOutcome) -> Watch {
        let (version, exists, expires_at_ms) = match outcome {
            ReadOutcome::Found { record } => (Some(record.version), true, record.expiry.at_ms),
            ReadOutcome::Deleted { version } => (Some(*version), false, None),
            ReadOutcome::NotFound { expired } => (*expired, false, None),
        };
        Watch { version, exists, expires_at_ms }
    }
}

/// A message that a program publishes once it is committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publication {
    /// The channel.
    pub channel: Bytes,
    /// The message.
    pub message: Bytes,
}

/// The result of one run of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// It ran to its end.
    Finished {
        /// The reply to each instruction.
        replies: Vec<Reply>,
        /// Its messages, in order.
        publications: Vec<Publication>,
        /// The limits that single instructions have exceeded.
        limits: Vec<Limit>,
    },
    /// It did not run, because the watched key has changed.
    WatchFailed,
    /// It wrote nothing.
    Aborted {
        /// The error that has ended it.
        error: String,
        /// The limit that it has exceeded.
        limit: Option<Limit>,
    },
}

impl Output {
    /// The result of a run that has only these replies.
    pub fn of(replies: Vec<Reply>) -> Output {
        Output::Finished { replies, publications: Vec::new(), limits: Vec::new() }
    }

    /// The result of a run that has ended with `error`, and not for a limit.
    pub fn aborted(error: String) -> Output {
        Output::Aborted { error, limit: None }
    }

    /// The limits that it has really exceeded. The text of an error says nothing about that: a script can choose it.
    pub fn limits(&self) -> &[Limit] {
        match self {
            Output::Finished { limits, .. } => limits,
            Output::WatchFailed => &[],
            Output::Aborted { limit, .. } => limit.as_slice(),
        }
    }

    /// The memory that its replies and messages take.
    pub fn bytes(&self) -> usize {
        let Output::Finished { replies, publications, .. } = self else { return 0 };
        let published = publications.iter().map(|one| one.channel.len() + one.message.len());
        replies.iter().map(Reply::bytes).chain(published).sum()
    }
}

/// The answer to a program that was decided. One that was not is answered as a write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Executed {
    /// The result of the run that was committed.
    pub output: Output,
    /// Whether it wrote.
    pub is_written: bool,
    /// The version that it wrote, or else the one that it read.
    pub version: Option<Version>,
    /// In place of that, the versions that a transaction on [any keys](AnyKeys) has written. A key is missing if another node has
    /// finished its write. Only the answer to a client has them.
    #[serde(skip)]
    pub key_versions: Vec<(Bytes, Version)>,
}

impl Executed {
    /// The result of a program that has at most one version.
    #[inline]
    #[expect(clippy::fn_params_excessive_bools, reason = "the parameters are its fields")]
    pub fn new(output: Output, is_written: bool, version: Option<Version>) -> Executed {
        Executed { output, is_written, version, key_versions: Vec::new() }
    }

    /// The reply to each instruction; none unless the program finished.
    pub fn replies(&self) -> &[Reply] {
        if let Output::Finished { replies, .. } = &self.output { replies } else { &[] }
    }

    /// The messages to publish.
    pub fn publications(&self) -> &[Publication] {
        if let Output::Finished { publications, .. } = &self.output { publications } else { &[] }
    }

    /// The error that aborted the program, or else those of its instructions.
    pub fn errors(&self) -> impl Iterator<Item = &String> {
        let aborted = if let Output::Aborted { error, .. } = &self.output { Some(error) } else { None };
        let failed = self
            .replies()
            .iter()
            .filter_map(|reply| if let Reply::Error(error) = reply { Some(error) } else { None });
        failed.chain(aborted)
    }

    /// The memory that its replies and messages take.
    pub fn bytes(&self) -> usize {
        self.output.bytes()
    }
}
