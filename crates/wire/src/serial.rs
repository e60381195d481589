//! The messages between the senders and the runners of a serial keyspace (`quorate-serial`).

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quorate_types::{Generation, KeyspaceId, ReadOutcome, Refusal, Timestamp, Version};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::decode::is_valid;
use crate::{Changed, Command, Executed, Instruction, PROTOCOL_MAX, Program, Reply, legacy};

/// What one request does in a serial keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Work {
    /// Runs Redis commands and scripts on any keys. A sender shares the program with the runner of its node.
    Program(#[serde(serialize_with = "encode_shared", deserialize_with = "decode_shared")] Arc<Program>),
    /// Reads a key.
    Read(Bytes),
    /// Runs commands of the native protocol on a key.
    Change(Bytes, Vec<Command>),
    /// Deletes all keys.
    Flush,
    /// Waits until all earlier writes are in their records. Its number is unused, and always `None`.
    Settle(Option<u32>),
    /// Waits like [`Work::Settle`], but the runner holds back the writes of all nodes, for this many milliseconds; 0 ends a pause.
    /// It is alone in its batch, which is never recorded and has no place in the order of its node.
    Pause(u32),
    /// Returns the versions of keys for which clients are blocked, and asks for an announcement when one is written.
    Peek(Vec<Bytes>),
}

fn encode_shared<S: Serializer>(program: &Program, serializer: S) -> Result<S::Ok, S::Error> {
    program.serialize(serializer)
}

fn decode_shared<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<Program>, D::Error> {
    Program::deserialize(deserializer).map(Arc::new)
}

impl Work {
    /// Whether it may write.
    pub fn may_write(&self) -> bool {
        match self {
            Work::Program(program) => program.may_write,
            Work::Change(..) | Work::Flush => true,
            Work::Read(_) | Work::Settle(_) | Work::Pause(_) | Work::Peek(_) => false,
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
            Work::Peek(keys) => keys.iter().map(|key| size_of::<Bytes>() + key.len()).sum(),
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
    /// The result of a peek: for each key the version of its value, if it has one. The journal never records it.
    Peeked(Vec<Option<Version>>),
    /// The result of waiting for earlier writes before a scan. The journal never records it.
    SettledAt {
        /// As in [`WorkResult::Settled`].
        written: Timestamp,
        /// As in [`WorkResult::Settled`].
        flushed: Timestamp,
        /// The time by which the runner judges expiries, in milliseconds since 1970.
        wall_ms: u64,
    },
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
                    executed.bytes()
                        + errors
                        + size_of_val(executed.replies())
                        + size_of_val(executed.publications())
                }
                WorkResult::Blocked(blocked) => blocked.bytes(),
                WorkResult::Peeked(versions) => size_of_val(&versions[..]),
                WorkResult::Read(outcome) => match &**outcome {
                    ReadOutcome::Found { record } => record.value.as_ref().map_or(0, Bytes::len),
                    _ => 0,
                },
                WorkResult::Changed(changed) => changed.results.iter().map(value_bytes).sum(),
                _ => 0,
            }
    }

    /// Turns [`WorkResult::SettledAt`] into [`WorkResult::Settled`], and returns its time.
    pub fn take_time(&mut self) -> Option<u64> {
        let WorkResult::SettledAt { written, flushed, wall_ms } = *self else { return None };
        *self = WorkResult::Settled { written, flushed };
        Some(wall_ms)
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
    /// `serial_request_bytes_max`: the largest request with which a batch fits into a frame.
    pub const FRAMED_REQUEST_BYTES_MAX: usize = 12 << 20;

    /// The batch with these parts.
    pub fn new(keyspace: KeyspaceId, id: BatchId, time_left_ms: u32, works: Vec<Work>) -> Batch {
        Batch { keyspace, id, time_left_ms, works, is_fence: false }
    }

    /// Whether it may exceed a frame. Only its last request can be that large, because a sender adds none to a large batch.
    pub fn needs_pieces(&self) -> bool {
        matches!(self.works.last(), Some(Work::Program(last)) if last.bytes() > Batch::FRAMED_REQUEST_BYTES_MAX)
    }

    /// Its bytes, which are the same as in a message.
    pub fn encode(&self) -> Bytes {
        let buffer = Vec::<u8>::with_capacity(self.works.iter().map(Work::bytes).sum());
        postcard::to_io(self, buffer).expect("a vector takes any number of bytes").into()
    }

    /// The batch that [`Batch::encode`] has written, or `None` if `encoded` is invalid.
    pub fn decode(encoded: &[u8]) -> Option<Batch> {
        let (batch, rest) = postcard::take_from_bytes::<Batch>(encoded).ok()?;
        let is_whole = rest.is_empty() && batch.instructions().all(is_valid);
        is_whole.then_some(batch)
    }

    fn instructions(&self) -> impl Iterator<Item = &Instruction> {
        let programs =
            self.works.iter().filter_map(|it| if let Work::Program(it) = it { Some(it) } else { None });
        programs.flat_map(|program| &program.instructions)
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
    /// To a sender: a piece of a large reply.
    Piece(KeyspaceId, BatchId, Piece),
    /// Pieces have arrived, so more may be sent.
    Received {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// As in [`Piece`].
        transfer: u64,
        /// The bytes that have arrived.
        end: usize,
    },
    /// To a runner: a piece of a large batch.
    BatchPiece(KeyspaceId, BatchId, Piece),
}

/// Some bytes of an encoded [reply](BatchReply::encode) or [batch](Batch::encode).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Piece {
    /// Identifies the whole among those on its link.
    pub transfer: u64,
    /// The size of the whole.
    pub total_bytes: usize,
    /// Where it begins in the whole.
    pub offset: usize,
    /// Its bytes.
    pub bytes: Bytes,
}

impl Piece {
    /// The piece with the `range` of `encoded`, whose memory it shares.
    pub fn of(transfer: u64, encoded: &Bytes, range: Range<usize>) -> Piece {
        Piece { transfer, total_bytes: encoded.len(), offset: range.start, bytes: encoded.slice(range) }
    }
}

impl SerialMessage {
    /// All instructions in it.
    pub(crate) fn instructions(&self) -> Vec<&Instruction> {
        match self {
            SerialMessage::Batch(batch) => batch.instructions().collect(),
            SerialMessage::Reply(_, _, reply) => reply.instructions().collect(),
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
    /// This runner has not committed it, and leaves it to the first one, to which it has lost a commit.
    HandedBack,
}

impl BatchReply {
    /// An estimate of the size of its results.
    pub fn bytes(&self) -> usize {
        self.results().iter().map(WorkResult::bytes).sum()
    }

    /// Its bytes, which are the same as in a message of this `protocol`.
    pub fn encode(&self, protocol: u16) -> Bytes {
        let buffer = Vec::<u8>::with_capacity(self.bytes());
        let older = (protocol < PROTOCOL_MAX).then(|| legacy::lower_reply(self.clone()));
        postcard::to_io(older.as_ref().unwrap_or(self), buffer)
            .expect("a vector takes any number of bytes")
            .into()
    }

    /// The reply that [`BatchReply::encode`] has written, or `None` if `encoded` is invalid.
    pub fn decode(encoded: &[u8], protocol: u16) -> Option<BatchReply> {
        let (reply, rest) = postcard::take_from_bytes::<BatchReply>(encoded).ok()?;
        let is_whole = rest.is_empty() && reply.instructions().all(is_valid);
        is_whole.then(|| if protocol < PROTOCOL_MAX { legacy::raise_reply(reply) } else { reply })
    }

    fn results(&self) -> &[WorkResult] {
        if let BatchReply::Ran(results) = self { results } else { &[] }
    }

    fn instructions(&self) -> impl Iterator<Item = &Instruction> {
        let results = self.results().iter();
        results.filter_map(|it| if let WorkResult::Blocked(it) = it { it.retry.as_ref() } else { None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_of_a_batch_has_frozen_bytes_and_the_whole_must_be_valid() {
        let (keyspace, id) = (KeyspaceId(1), BatchId::new(Generation(2), 3));
        let piece = SerialMessage::BatchPiece(keyspace, id, Piece::of(4, &"ab".into(), 1..2));
        assert_eq!(postcard::to_slice(&piece, &mut [0; 32]).unwrap(), [5, 1, 2, 3, 4, 2, 1, 1, b'b']);
        let batch = |end| {
            let instructions = vec![Instruction::Command("PING".into(), [(0, end)].into())];
            Batch::new(
                keyspace,
                id,
                1,
                vec![Work::Program(Arc::new(Program { instructions, ..Program::default() }))],
            )
        };
        assert_eq!([4, 5].map(|end| Batch::decode(&batch(end).encode())), [Some(batch(4)), None]);
    }

    #[test]
    fn a_reply_is_decoded_only_if_it_is_whole_and_its_instructions_are_valid() {
        let blocked = |end| {
            let retry = Some(Instruction::Command("PING".into(), [(0, end)].into()));
            let blocked = Blocked { retry, ..Blocked::pop(Vec::new(), 0, Reply::Null) };
            BatchReply::Ran(vec![WorkResult::Blocked(Box::new(blocked))])
        };
        let decode = |bytes: &[u8]| BatchReply::decode(bytes, PROTOCOL_MAX);
        let encoded = blocked(4).encode(PROTOCOL_MAX);
        assert_eq!(decode(&encoded), Some(blocked(4)));
        assert_eq!(decode(&encoded[..encoded.len() - 1]), None);
        assert_eq!(decode(&[&encoded[..], &[0]].concat()), None);
        assert_eq!(decode(&blocked(5).encode(PROTOCOL_MAX)), None);
    }
}
