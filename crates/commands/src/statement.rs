//! A parsed command: what it does with its key, and how its reply follows from that.

use std::fmt;

use bytes::Bytes;
use quorate_wire::{Command, CommandError, CommandResult, Condition, ExpiryCondition, ExpiryRequest};

use crate::args::Args;
use crate::reply::Reply;
use crate::state::KeyState;

/// Parses arguments whose number the command's row allows. An error is the text of the reply.
pub type Parse = fn(&Args<'_>, Context) -> Result<Statement, String>;
pub(crate) type Parsed = Result<Statement, String>;

/// What arguments are checked against.
#[derive(Clone, Copy, Debug)]
pub struct Context {
    /// The current time, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The size of the largest value that may be written.
    pub value_bytes_max: usize,
}

/// A command with valid arguments.
///
/// Most commands are a `Read` or an `Atomic`. The variants from `Get` on have requests of their own, which cost less than a
/// round of Paxos. In a transaction, every variant is converted by [`Statement::into_atomic`].
#[derive(Debug)]
pub enum Statement {
    /// Replies without looking at a key.
    Reply(Reply),
    /// Computes its reply from the key.
    Read(Read),
    /// Reads and writes the key in one step.
    Atomic(Atomic),
    /// Returns the value.
    Get,
    /// Returns the value and sets its expiry.
    GetEx(ExpiryRequest),
    /// Writes a value unconditionally.
    Put(Bytes, ExpiryRequest),
    /// Sets the expiry unconditionally.
    Expire(ExpiryRequest),
    /// Removes the expiry.
    Persist,
    /// Returns the values of this many keys.
    GetEach(usize),
    /// Writes several keys. This is the last value, which remains if all keys are the same.
    PutEach(Bytes),
    /// Counts which of this many keys exist.
    CountExisting(usize),
    /// Deletes keys, and counts those that existed.
    Delete,
    /// Deletes keys, if possible without reading them.
    Unlink,
}

impl Statement {
    /// A command that fetches `part` of its key, and computes its reply from it.
    pub fn read(
        part: Part,
        reply: impl Fn(&KeyState) -> Result<Reply, String> + Send + Sync + 'static,
    ) -> Statement {
        Statement::Read(Read { part, reply: Box::new(reply) })
    }

    /// A command that runs `commands` in one step. Unless one of them fails, `reply` gets their results.
    pub(crate) fn atomic(
        commands: impl Into<Vec<Command>>,
        reply: fn(&[CommandResult]) -> Reply,
    ) -> Statement {
        Statement::Atomic(Atomic { commands: commands.into(), format: Format::Results(reply) })
    }

    /// The form in which it runs in a round. All keys that it names must be the same.
    pub fn into_atomic(self) -> Atomic {
        use Format::Results;
        let (commands, format) = match self {
            Statement::Atomic(atomic) => return atomic,
            Statement::Reply(reply) => (Vec::new(), Format::Fixed(reply)),
            Statement::Read(read) if read.part == Part::Value => (vec![Command::Get], Format::Read(read)),
            Statement::Read(read) => (vec![Command::ExpiresAt], Format::Read(read)),
            Statement::Get => (vec![Command::Get], Results(first)),
            Statement::GetEx(expiry) => (vec![Command::Get, Command::Expire(expiry)], Results(first)),
            Statement::Put(value, expiry) => {
                (vec![Command::Set { value, expiry, condition: Condition::Always }], Results(first))
            }
            Statement::Expire(expiry) => (vec![Command::Expire(expiry)], Results(count)),
            Statement::Persist => {
                (vec![Command::ExpireIf(ExpiryRequest::Never, ExpiryCondition::Exists)], Results(count))
            }
            Statement::GetEach(keys) => (vec![Command::Get; keys], Results(array)),
            Statement::PutEach(value) => return Statement::Put(value, ExpiryRequest::Never).into_atomic(),
            Statement::CountExisting(keys) => (vec![Command::ExpiresAt; keys], Results(count)),
            Statement::Delete | Statement::Unlink => {
                (vec![Command::Delete(Condition::Exists)], Results(count))
            }
        };
        Atomic { commands, format }
    }
}

/// What a [`Read`] needs to know of a key, besides whether it exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The value.
    Value,
    /// The expiry. The value may be replaced by an empty one, to save memory.
    Expiry,
}

type Evaluate = dyn Fn(&KeyState) -> Result<Reply, String> + Send + Sync;

/// A command that writes nothing.
pub struct Read {
    /// What must be fetched for it.
    pub part: Part,
    reply: Box<Evaluate>,
}

impl Read {
    /// The reply for this state of the key.
    pub fn reply(&self, key: &KeyState) -> Reply {
        (self.reply)(key).unwrap_or_else(Reply::Error)
    }
}

impl fmt::Debug for Read {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.part.fmt(f)
    }
}

/// A Redis command as a part of a change.
#[derive(Debug)]
pub struct Atomic {
    /// The commands to send to the coordinator, possibly none.
    pub commands: Vec<Command>,
    format: Format,
}

/// How the reply follows from the results.
#[derive(Debug)]
enum Format {
    Fixed(Reply),
    Read(Read),
    Results(fn(&[CommandResult]) -> Reply),
}

impl Atomic {
    /// The reply at time `wall_ms`, given one result for each command.
    pub fn reply(&self, results: &[CommandResult], wall_ms: u64) -> Reply {
        if let Some(error) = failure(results) {
            return Reply::Error(error);
        }
        match &self.format {
            Format::Fixed(reply) => reply.clone(),
            Format::Results(reply) => reply(results),
            Format::Read(read) => {
                let (value, expires_at_ms) = match results {
                    [CommandResult::Value(value)] => (value.clone(), None),
                    [CommandResult::Integer(at @ -1..)] => (Some(Bytes::new()), u64::try_from(*at).ok()),
                    _ => (None, None),
                };
                read.reply(&KeyState { value, expires_at_ms, wall_ms, ..KeyState::default() })
            }
        }
    }
}

/// Replies with the first result.
pub(crate) fn first(results: &[CommandResult]) -> Reply {
    match results.first() {
        Some(CommandResult::Done) => Reply::OK,
        Some(CommandResult::Integer(number)) => Reply::Integer(*number),
        Some(CommandResult::Value(value)) => value.clone().into(),
        Some(CommandResult::Unmet | CommandResult::Failed(_)) | None => Reply::Null,
    }
}

/// Replies with all results.
pub(crate) fn array(results: &[CommandResult]) -> Reply {
    Reply::Array(results.chunks(1).map(first).collect())
}

/// Replies with the number of commands that wrote, or found the key.
pub(crate) fn count(results: &[CommandResult]) -> Reply {
    let is_counted = |result: &&_| matches!(result, CommandResult::Done | CommandResult::Integer(-1..));
    Reply::count(results.iter().filter(is_counted).count())
}

/// The reply to a statement, if one of its commands failed.
pub fn failure(results: &[CommandResult]) -> Option<String> {
    results.iter().find_map(|result| match result {
        CommandResult::Failed(CommandError::TooLarge(max)) => {
            Some(format!("ERR string exceeds maximum allowed size (value_bytes_max = {max})"))
        }
        CommandResult::Failed(error @ CommandError::ResultsTooLarge) => Some(format!("NORESULT {error}")),
        CommandResult::Failed(error) => Some(format!("ERR {error}")),
        _ => None,
    })
}
