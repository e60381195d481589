//! The messages between the senders and the runners of a serial keyspace (`quorate-serial`).

use bytes::Bytes;
use quorate_types::{Generation, KeyspaceId, ReadOutcome, Refusal, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{Changed, Command, Executed, Instruction, Program, Reply};

/// What one request does in a serial keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Work {
    /// Runs Redis commands and scripts on any keys.
    Program(Box<Program>),
    /// Reads a key.
    Read(Bytes),
    /// Runs commands of the native protocol on a key.
    Change(Bytes, Vec<Command>),
    /// Deletes all keys.
    Flush,
    /// Waits until all earlier writes are in their records, and then holds the later requests of its node back for this many
    /// milliseconds. `None` leaves a pause as it is.
    Settle(Option<u32>),
    /// Waits like [`Work::Settle`], but the runner holds back the writes of all nodes, for this many milliseconds; 0 ends a pause.
    /// It is alone in its batch, which is never recorded and has no place in the order of its node. Needs protocol 8.
    Pause(u32),
}

impl Work {
    /// Whether it may write.
    pub fn may_write(&self) -> bool {
        match self {
            Work::Program(program) => program.may_write,
            Work::Change(..) | Work::Flush => true,
            Work::Read(_) | Work::Settle(_) | Work::Pause(_) => false,
        }
    }

    /// The memory that it takes, without the sources of scripts, which it shares with other requests.
    pub fn bytes(&self) -> usize {
        let own_bytes = |instruction: &Instruction| match instruction {
            Instruction::Script(script) => instruction.bytes() - script.source.len(),
            _ => instruction.bytes(),
        };
        match self {
            Work::Program(program) => program.instructions.iter().map(own_bytes).sum(),
            Work::Read(key) => key.len(),
            Work::Change(key, commands) => key.len() + Command::memory_of(commands),
            Work::Flush | Work::Settle(_) | Work::Pause(_) => 0,
        }
    }
}

/// What became of a [`Work`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum WorkResult {
    /// The result of a program.
    Executed(Box<Executed>),
    /// A blocking command has found nothing.
    Blocked(Box<Blocked>),
    /// The result of a read.
    Read(Box<ReadOutcome>),
    /// The result of native commands.
    Changed(Box<Changed>),
    /// The result of a flush, or of waiting for earlier writes.
    Settled {
        /// No write that was committed so far has a later timestamp. It changes only with the data.
        written: Timestamp,
        /// Records up to this timestamp are deleted.
        flushed: Timestamp,
    },
    /// It was not run, for this reason.
    Refused(Refusal),
    /// It was not run, because a record that it needs has too few live replicas.
    Unavailable {
        /// The replicas that are needed.
        required: u8,
        /// Those that are alive.
        alive: u8,
    },
    /// It wrote nothing, and its result was too large to be kept for a repetition of its batch.
    Forgotten,
    /// It may have been run.
    Unknown,
}

impl WorkResult {
    /// An estimate of its size.
    pub fn bytes(&self) -> usize {
        let value_bytes = |result: &crate::CommandResult| match result {
            crate::CommandResult::Value(Some(value)) => size_of_val(result) + value.len(),
            _ => size_of_val(result),
        };
        size_of::<Executed>()
            + match self {
                WorkResult::Executed(executed) => {
                    let errors: usize = executed.errors().map(String::len).sum();
                    executed.bytes() + errors + size_of_val(executed.replies())
                }
                WorkResult::Blocked(blocked) => blocked.bytes(),
                WorkResult::Read(outcome) => match &**outcome {
                    ReadOutcome::Found { record } => record.value.as_ref().map_or(0, Bytes::len),
                    _ => 0,
                },
                WorkResult::Changed(changed) => changed.results.iter().map(value_bytes).sum(),
                _ => 0,
            }
    }

    /// Whether it is known to have written.
    pub fn is_written(&self) -> bool {
        match self {
            WorkResult::Executed(executed) => executed.is_written,
            WorkResult::Changed(changed) => changed.is_written,
            _ => false,
        }
    }
}

/// What a blocking command waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Blocked {
    /// A write of one of these keys may let it succeed.
    pub keys: Vec<Bytes>,
    /// How long it waits, in milliseconds; 0 means without end.
    pub timeout_ms: u64,
    /// Its reply if nothing arrives in time.
    pub reply: Reply,
    /// Waiters of one group compete for the same elements, so they are woken in turn. `None`: it takes nothing from others.
    pub group: Option<Bytes>,
    /// What to run from now on, if the first attempt has fixed an argument, such as the `$` of `XREAD`.
    pub retry: Option<Instruction>,
}

impl Blocked {
    /// A pop, which competes with all other pops of its keys.
    pub fn pop(keys: Vec<Bytes>, timeout_ms: u64, reply: Reply) -> Blocked {
        Blocked { keys, timeout_ms, reply, group: Some(Bytes::new()), retry: None }
    }

    fn bytes(&self) -> usize {
        let names = self.keys.iter().chain(&self.group).map(|name| size_of::<Bytes>() + name.len());
        names.sum::<usize>() + self.retry.as_ref().map_or(0, Instruction::bytes)
    }
}

/// Identifies a batch among those of its node. A later batch has a larger id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BatchId {
    /// The process that has sent it.
    pub generation: Generation,
    /// Its number in that process.
    pub number: u64,
}

impl BatchId {
    /// The id with these parts.
    pub fn new(generation: Generation, number: u64) -> BatchId {
        BatchId { generation, number }
    }
}

/// Requests of one node that run in this order, and at most once, however often the batch is sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Batch {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// Its id.
    pub id: BatchId,
    /// How long its sender waits, in milliseconds.
    pub time_left_ms: u32,
    /// The requests. A script that the runner should know has no source. An empty batch only says that the results of the
    /// last one have arrived.
    pub works: Vec<Work>,
    /// Whether it must be recorded even if it only reads, so that no earlier batch of its node can run after it.
    pub is_fence: bool,
}

impl Batch {
    /// The batch with these parts.
    pub fn new(keyspace: KeyspaceId, id: BatchId, time_left_ms: u32, works: Vec<Work>) -> Batch {
        Batch { keyspace, id, time_left_ms, works, is_fence: false }
    }
}

/// What a sender and a runner tell each other. The sender has dialled the link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SerialMessage {
    /// To a runner.
    Batch(Batch),
    /// To a sender.
    Reply(KeyspaceId, BatchId, BatchReply),
    /// To a sender: keys were written for which its clients wait.
    Filled(KeyspaceId, Vec<Bytes>),
}

impl SerialMessage {
    /// All instructions in it.
    pub(crate) fn instructions(&self) -> Vec<&Instruction> {
        match self {
            SerialMessage::Batch(batch) => {
                let programs = batch
                    .works
                    .iter()
                    .filter_map(|it| if let Work::Program(it) = it { Some(it) } else { None });
                programs.flat_map(|program| &program.instructions).collect()
            }
            SerialMessage::Reply(_, _, BatchReply::Ran(results)) => results
                .iter()
                .filter_map(|it| if let WorkResult::Blocked(it) = it { it.retry.as_ref() } else { None })
                .collect(),
            _ => Vec::new(),
        }
    }
}

/// The answer of a runner to a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum BatchReply {
    /// The results of its first requests, of which there is at least one. The others will never run under this id.
    Ran(Vec<WorkResult>),
    /// This runner has not committed it and never will. The result says why.
    NotRun(WorkResult),
    /// This runner has tried to commit it, and does not know the outcome.
    Unknown,
    /// This runner lacks the source of a script, and has not run the batch.
    UnknownScript,
    /// The journal has this later batch of the same node.
    Outdated(BatchId),
    /// This runner is busy with it or with a batch before it, and another answer will follow.
    Working,
}
