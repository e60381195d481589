//! A parsed command: what it does with its key, and how its reply follows from that.

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use quorate_types::Limit;
use quorate_types::collection::has_mark;
use quorate_wire::{
    Command, CommandError, CommandResult, Condition, ExpiryCondition, ExpiryRequest, Reply, Writes,
};

use crate::apply::{is_unconditional, need_of};
use crate::args::{Args, needs_serial};
use crate::database::Database;
use crate::error::{Code, Error};
use crate::records::Need;
use crate::spec::{Group, Spec};
use crate::state::{KeyState, WRONG_TYPE};

/// Parses arguments whose number the command's row allows.
pub type Parse = fn(&Args<'_>, Context) -> Result<Statement, Error>;
pub(crate) type Parsed = Result<Statement, Error>;

const PERSIST: Command = Command::ExpireIf(ExpiryRequest::Never, ExpiryCondition::Exists);

/// What arguments are checked against.
#[derive(Clone, Copy, Debug, Default)]
pub struct Context {
    /// The current time, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The size of the largest value that may be written.
    pub value_bytes_max: usize,
}

/// A command with valid arguments.
///
/// Most commands are a `Read` or a `Write`. The variants from `Get` on have requests of their own, which cost less than a
/// round of Paxos, or serve the levels at which none is possible. In a program, every variant runs in the round.
#[derive(Debug)]
pub enum Statement {
    /// Replies without looking at a key.
    Reply(Reply),
    /// Computes its reply from the key.
    Read(Read),
    /// Reads and writes the key in one step, as a program.
    Write(Write),
    /// Reads and writes the key in one step, with commands of the native protocol.
    Atomic(Atomic),
    /// Uses several keys, blocks, or uses a stream. It runs only in a program on any keys.
    Across(Across),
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
    /// The same, but where no round is possible, it deletes even a key that it can't read.
    Unlink,
}

impl Statement {
    /// A [`Read::new`] as a statement.
    pub(crate) fn read(
        part: Part,
        reply: impl Fn(&KeyState) -> Result<Reply, Error> + Send + Sync + 'static,
    ) -> Statement {
        Statement::Read(Read::new(part, reply))
    }

    /// A command that nearly always writes. If `apply` fails, it has written nothing.
    pub fn write(apply: impl Fn(&mut KeyState) -> Result<Reply, Error> + Send + Sync + 'static) -> Statement {
        Statement::Write(Write { writes: Writes::Usually, apply: Box::new(apply) })
    }

    /// A write that often finds nothing to do, so that its key is read before a round begins.
    pub fn removal(
        apply: impl Fn(&mut KeyState) -> Result<Reply, Error> + Send + Sync + 'static,
    ) -> Statement {
        Statement::Write(Write { writes: Writes::Sometimes, apply: Box::new(apply) })
    }

    /// A command of a serial keyspace, which finds its keys itself. `what` names it in the refusal of other keyspaces.
    pub(crate) fn across(
        what: impl Into<Cow<'static, str>>,
        writes: Writes,
        apply: impl Fn(&mut Database) -> Result<Reply, Error> + Send + Sync + 'static,
    ) -> Statement {
        Statement::Across(Across { what: what.into(), writes, may_block: false, apply: Box::new(apply) })
    }

    /// The same for a command that may call [`Database::block`].
    pub(crate) fn blocking(
        what: impl Into<Cow<'static, str>>,
        writes: Writes,
        apply: impl Fn(&mut Database) -> Result<Reply, Error> + Send + Sync + 'static,
    ) -> Statement {
        Statement::Across(Across { what: what.into(), writes, may_block: true, apply: Box::new(apply) })
    }

    /// A command that runs `commands` in one step. Unless one of them fails, `reply` gets their results.
    pub(crate) fn atomic(
        commands: impl Into<Vec<Command>>,
        reply: fn(&[CommandResult]) -> Reply,
    ) -> Statement {
        Statement::Atomic(Atomic { commands: commands.into(), reply })
    }

    /// What is known of its writes before it runs.
    pub fn writes(&self) -> Writes {
        let of_command = |command: &Command| match command {
            Command::Get | Command::GetBits(_) | Command::ExpiresAt => Writes::Never,
            Command::Delete(_) => Writes::OnlyDeletes,
            _ if is_unconditional(command) => Writes::Usually,
            _ => Writes::Sometimes,
        };
        match self {
            Statement::Reply(_)
            | Statement::Read(_)
            | Statement::Get
            | Statement::GetEach(_)
            | Statement::CountExisting(_) => Writes::Never,
            Statement::Delete | Statement::Unlink => Writes::OnlyDeletes,
            Statement::Persist => Writes::Sometimes,
            Statement::GetEx(_) | Statement::Put(..) | Statement::PutEach(_) | Statement::Expire(_) => {
                Writes::Usually
            }
            Statement::Write(write) => write.writes,
            Statement::Across(across) => across.writes,
            Statement::Atomic(atomic) => atomic.commands.iter().map(of_command).max().unwrap_or_default(),
        }
    }

    /// What it needs of its key in a serial keyspace.
    pub(crate) fn need(&self) -> Need {
        match self {
            Statement::Read(Read { part: Part::Expiry, .. })
            | Statement::Put(..)
            | Statement::PutEach(_)
            | Statement::CountExisting(_)
            | Statement::Delete
            | Statement::Unlink => Need::Summary,
            Statement::Atomic(atomic) => need_of(&atomic.commands),
            _ => Need::Value,
        }
    }

    /// The native commands of a statement that writes a value or its expiry.
    pub fn into_atomic(self) -> Option<Atomic> {
        let (commands, reply): (_, Format) = match self {
            Statement::GetEx(expiry) => (vec![Command::Get, Command::Expire(expiry)], first),
            Statement::Put(value, expiry) => {
                (vec![Command::Set { value, expiry, condition: Condition::Always }], first)
            }
            Statement::Expire(expiry) => (vec![Command::Expire(expiry)], count),
            Statement::Persist => (vec![PERSIST], count),
            _ => return None,
        };
        Some(Atomic { commands, reply })
    }

    /// Runs it on `key`. All keys that it names must be the same.
    pub(crate) fn run(self, key: &mut KeyState) -> Result<Reply, Error> {
        match self {
            Statement::Reply(reply) => Ok(reply),
            Statement::Read(read) => read.reply(key),
            Statement::Across(across) => Err(across.refusal()),
            Statement::Write(write) => (write.apply)(key),
            Statement::Atomic(atomic) => reply_to(key, &atomic.commands, atomic.reply),
            Statement::Get => reply_to(key, &[Command::Get], first),
            Statement::GetEx(expiry) => reply_to(key, &[Command::Get, Command::Expire(expiry)], first),
            Statement::Put(value, expiry) => {
                reply_to(key, &[Command::Set { value, expiry, condition: Condition::Always }], first)
            }
            Statement::Expire(expiry) => reply_to(key, &[Command::Expire(expiry)], count),
            Statement::Persist => reply_to(key, &[PERSIST], count),
            Statement::GetEach(keys) => {
                let value = key.value.clone().filter(|value| !has_mark(value));
                Ok(Reply::Array(vec![value.into(); keys]))
            }
            Statement::PutEach(value) => Statement::Put(value, ExpiryRequest::KeyspaceDefault).run(key),
            Statement::CountExisting(keys) => Ok(Reply::count(if key.value.is_some() { keys } else { 0 })),
            Statement::Delete | Statement::Unlink => {
                reply_to(key, &[Command::Delete(Condition::Exists)], count)
            }
        }
    }
}

/// Runs `commands` on `key`. The result of a single one needs no allocation.
fn reply_to(key: &mut KeyState, commands: &[Command], format: Format) -> Result<Reply, Error> {
    let reply = |results: &[CommandResult]| failure(results).map_or_else(|| Ok(format(results)), Err);
    if let [command] = commands { reply(&[key.run(command)]) } else { reply(&key.run_all(commands)) }
}

/// What a [`Read`] needs to know of a key, besides whether it exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The value.
    Value,
    /// The type of the value, whose elements may be outdated.
    Type,
    /// The expiry. The value may be replaced by an empty one, to save memory.
    Expiry,
}

type Evaluate = dyn Fn(&KeyState) -> Result<Reply, Error> + Send + Sync;

/// A command that writes nothing.
pub struct Read {
    /// What must be fetched for it.
    pub part: Part,
    reply: Box<Evaluate>,
}

impl Read {
    /// A command that fetches `part` of its key, and computes its reply from it.
    pub fn new(
        part: Part,
        reply: impl Fn(&KeyState) -> Result<Reply, Error> + Send + Sync + 'static,
    ) -> Read {
        Read { part, reply: Box::new(reply) }
    }

    /// The reply for this state of the key.
    pub fn reply(&self, key: &KeyState) -> Result<Reply, Error> {
        (self.reply)(key)
    }
}

impl fmt::Debug for Read {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.part.fmt(f)
    }
}

type Apply = dyn Fn(&mut KeyState) -> Result<Reply, Error> + Send + Sync;

/// A command that may write.
pub struct Write {
    writes: Writes,
    apply: Box<Apply>,
}

impl fmt::Debug for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.writes.fmt(f)
    }
}

type ApplyAcross = dyn Fn(&mut Database) -> Result<Reply, Error> + Send + Sync;

/// A command that runs only in a program on any keys.
pub struct Across {
    what: Cow<'static, str>,
    writes: Writes,
    /// Whether it may wait for a write of another client.
    pub may_block: bool,
    apply: Box<ApplyAcross>,
}

impl Across {
    /// Its name in an error.
    pub fn what(&self) -> &str {
        &self.what
    }

    /// Whether no ordinary keyspace offers it: it blocks, uses a stream, or restores a part of a large collection.
    pub fn needs_serial<Verb>(&self, command: &Spec<Verb>) -> bool {
        self.may_block || command.group == Group::Stream || command.name.starts_with("restore")
    }

    /// Its error where it needs a serial keyspace.
    pub fn refusal(&self) -> Error {
        needs_serial(&self.what)
    }

    pub(crate) fn run(&self, database: &mut Database) -> Result<Reply, Error> {
        (self.apply)(database)
    }
}

impl fmt::Debug for Across {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.what.fmt(f)
    }
}

/// How the reply follows from the results.
pub type Format = fn(&[CommandResult]) -> Reply;

/// A Redis command as a change of the native protocol.
#[derive(Debug)]
pub struct Atomic {
    /// The commands to send to the coordinator, possibly none.
    pub commands: Vec<Command>,
    /// The reply if none of them fails.
    pub reply: Format,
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

/// The error of a statement, if one of its commands failed.
pub fn failure(results: &[CommandResult]) -> Option<Error> {
    results.iter().find_map(|result| match result {
        CommandResult::Failed(error) => Some(Error::from(*error)),
        _ => None,
    })
}

impl From<CommandError> for Error {
    fn from(error: CommandError) -> Error {
        match error {
            CommandError::TooLarge(max) => Error::exceeds(
                Limit::ValueBytes,
                format!("string exceeds maximum allowed size (value_bytes_max = {max})"),
            ),
            CommandError::ResultsTooLarge => {
                Error::new(Code::NoResult, error.to_string()).with_limit(Limit::ChangeResultBytes)
            }
            CommandError::WrongType => WRONG_TYPE,
            CommandError::ReservedPrefix => Error::new(Code::Unsupported, error.to_string()),
            _ => Error::new(Code::Err, error.to_string()),
        }
    }
}
