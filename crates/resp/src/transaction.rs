//! The commands between `MULTI` and `EXEC`, as one program.
//!
//! Where a program can have only one key, they are sorted into one for each key, and those without a key belong to the first.
//! A transaction on several keys is then *split* if `resp.split` allows it, and is refused otherwise.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_commands::{Access, Args, Code, Error, OwnedArgs, Reply, Spec, Statement, used_keys};
use quorate_types::KeyspaceId;
use quorate_types::limits::KEY_BYTES_MAX;
use quorate_wire::{Instruction, Program};

use crate::key_search::Declaration;
use crate::limits::Split;
use crate::program::Step;
use crate::script_cache::{KeyUse, Sha1};

/// Bytes of the commands of a transaction.
pub(crate) const TRANSACTION_BYTES_MAX: usize = 16 << 20;
const COMMANDS_MAX: usize = quorate_wire::Command::PER_CHANGE_MAX;
/// The memory for a program without its instructions, roughly.
const PROGRAM_BYTES: usize = 512;

/// Ends the reason why something on several keys is refused.
pub(crate) const NO_TRANSACTIONS: &str = "a cache, a keyspace with siblings and a cluster before \
    `kvctl upgrade finish` have no transactions on several keys";

/// Which keys a program can have in the keyspace of a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Reach {
    OneKey(Split),
    /// Any keys of an ordinary keyspace, where a program on one key is faster.
    #[default]
    AnyKeys,
    Serial,
}

/// What the client has asked to watch.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Watched {
    Key(KeyspaceId, Bytes),
    /// Any keys. The pipeline has their tokens.
    Keys(KeyspaceId),
    /// Keys that can't be watched together. The next transaction must fail, since some clients do not await the reply to `WATCH`.
    Refused,
}

/// Where the reply to a command, or to its part on one key, will be found.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    pub(crate) program: usize,
    pub(crate) instruction: usize,
}

/// The programs of a transaction with their keys, and the positions of each command in them.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub(crate) struct Block {
    pub(crate) programs: Vec<(Option<Bytes>, Program)>,
    pub(crate) commands: Vec<Vec<Position>>,
    pub(crate) declarations: Vec<Declaration>,
    /// The commands on the node or the connection, by their positions.
    pub(crate) after_commit: BTreeMap<usize, OwnedArgs>,
    /// Whether it has such commands, or scripts that may call some.
    pub(crate) needs_follow_up: bool,
    /// Whether one of its scripts may use the reply of `PUBLISH`.
    pub(crate) needs_receivers: bool,
    /// Whether it has `FLUSHALL`, or a script that may call it.
    pub(crate) may_flush_all: bool,
    pub(crate) reach: Reach,
    /// Whether it has a command that runs only in a program on any keys.
    pub(crate) is_across: bool,
}

impl Block {
    /// Turns its program on any keys into one on a single key, if that is all it seems to need. Returns whether it did.
    pub(crate) fn narrow_to_one_key(&mut self, watched: Option<&Watched>) -> bool {
        let (key, program) = &mut self.programs[0];
        let mut keys = Vec::new();
        match watched {
            Some(Watched::Key(_, watched)) => keys.push((&watched[..], Access::Read)),
            Some(Watched::Keys(_) | Watched::Refused) => return false,
            None => {}
        }
        program.instructions.iter().for_each(|instruction| used_keys::add_declared(instruction, &mut keys));
        if self.is_across
            || program.instructions.len() > COMMANDS_MAX
            || self.declarations.iter().any(|declared| declared.key_use == KeyUse::Several)
            || keys.iter().any(|(name, _)| *name != keys[0].0 || !(1..=KEY_BYTES_MAX).contains(&name.len()))
        {
            return false;
        }
        *key = keys.first().map(|(name, _)| Bytes::copy_from_slice(name));
        for instruction in &mut program.instructions {
            if let Instruction::Script(script) = instruction {
                script.arguments.drain(..script.keys);
            }
        }
        true
    }
}

/// The kind of all commands of a transaction, which decides whether it is split by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Content {
    UnconditionalWrites,
    /// Libraries send these to save round trips, as redis-py does with every pipeline by default.
    Reads,
    Other,
}

/// The commands that were queued since `MULTI`, or the reason why `EXEC` will fail.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    block: Block,
    programs_by_key: BTreeMap<Bytes, usize>,
    /// `None` until it has a command.
    content: Option<Content>,
    is_watched: bool,
    bytes: usize,
    /// The scripts whose sources `bytes` includes.
    scripts: BTreeSet<Sha1>,
    /// The reply to `EXEC` after a command was refused.
    aborted: Option<Error>,
}

/// Why a transaction that Redis would run is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotQueued {
    #[error(
        "this MULTI with more than one key is not offered: {NO_TRANSACTIONS}. Use one MULTI per key or a plain \
         pipeline (redis-py: pipeline(transaction=False)), or set resp.split = \"all\""
    )]
    SecondKey,
    #[error("WATCH and its transaction must all be on one key: {NO_TRANSACTIONS}")]
    NotWatchedKey,
    #[error("WATCH and its transaction must be in one database")]
    WatchedElsewhere,
    #[error("it follows a WATCH that failed")]
    WatchFailed,
    #[error("value is too large (value_bytes_max = {0})")]
    ValueTooLarge(usize),
    #[error("{0} is not offered in MULTI. Send it on its own")]
    Unsupported(String),
    #[error(
        "{0} is not offered in MULTI outside a serial keyspace (`kvctl keyspace alter NAME --serial`). Send it on its own"
    )]
    NeedsSerial(String),
    #[error("{0}")]
    Refused(String),
    #[error(
        "a transaction has at most {TRANSACTION_BYTES_MAX} bytes, and where it can't use several keys, \
         {COMMANDS_MAX} commands on a key (transaction_size_max). Split it, or pipeline SET to load many keys"
    )]
    TooLarge,
}

impl NotQueued {
    /// The reason in an `error` with the code `UNSUPPORTED`.
    pub(crate) fn refused(error: &Error) -> NotQueued {
        NotQueued::Refused(error.reason.to_string().trim_end_matches('.').to_owned())
    }
}

impl Transaction {
    pub(crate) fn new(reach: Reach) -> Transaction {
        let block = Block { programs: vec![(None, Program::default())], reach, ..Block::default() };
        Transaction { block, ..Transaction::default() }
    }

    pub(crate) fn is_serial(&self) -> bool {
        self.block.reach == Reach::Serial
    }

    pub(crate) fn takes_any_keys(&self) -> bool {
        !matches!(self.block.reach, Reach::OneKey(_))
    }

    /// Restricts a new transaction to the watched key, unless it takes any.
    pub(crate) fn watch(&mut self, key: &[u8]) {
        if !self.takes_any_keys() {
            self.program_of(key);
            self.is_watched = true;
        }
    }

    /// Adds a command whose reply is already known.
    pub(crate) fn add_reply(&mut self, reply: Reply) -> Result<(), NotQueued> {
        self.add([(None, Step::reply(reply))])
    }

    /// Adds a command that the connection runs after the commit. A reply keeps its place in the program.
    pub(crate) fn add_after_commit(&mut self, args: &Args<'_>) -> Result<(), NotQueued> {
        self.run_after_commit(args);
        self.add_reply(Reply::Null)
    }

    /// Has the connection run `args` after the commit. Their reply replaces that of the command which is added next.
    pub(crate) fn run_after_commit(&mut self, args: &Args<'_>) {
        self.bytes += args.to_instruction().bytes();
        self.block
            .after_commit
            .insert(self.block.commands.len(), (0..args.len()).map(|at| args.at(at)).collect());
        self.block.needs_follow_up = true;
    }

    /// Notes that one of its scripts may call commands on the node.
    pub(crate) fn expect_questions(&mut self) {
        self.block.needs_follow_up = true;
    }

    /// Notes that it has `FLUSHALL`, or a script that may call it.
    pub(crate) fn expect_flush_all(&mut self) {
        self.block.may_flush_all = true;
    }

    /// Notes that one of its scripts may use the reply of `PUBLISH`.
    pub(crate) fn expect_receivers(&mut self) {
        self.expect_questions();
        self.block.needs_receivers = true;
    }

    /// Adds a call of a script to the program of its first key.
    pub(crate) fn add_script(&mut self, mut declaration: Declaration, step: Step) -> Result<(), NotQueued> {
        self.add_step(declaration.first_key.as_deref().filter(|_| !self.takes_any_keys()), step)?;
        // A copy of the key does not keep the input buffer alive.
        declaration.first_key = declaration.first_key.as_deref().map(Bytes::copy_from_slice);
        self.block.declarations.push(declaration);
        Ok(())
    }

    /// Adds a script, or a command without a key.
    pub(crate) fn add_step(&mut self, key: Option<&[u8]>, step: Step) -> Result<(), NotQueued> {
        self.content = Some(Content::Other);
        self.add([(key, step)])
    }

    /// Adds a command on keys. One such as `MSET a 1 b 2` becomes `MSET a 1` and `MSET b 2`.
    pub(crate) fn add_command<Verb>(
        &mut self,
        command: &Spec<Verb>,
        statement: &Statement,
        args: &Args<'_>,
    ) -> Result<(), NotQueued> {
        use Statement::{CountExisting, Delete, Expire, GetEach, Put, PutEach, Unlink};
        if self.takes_any_keys() {
            self.block.is_across |= matches!(statement, Statement::Across(_));
            return self.add([(None, Step::command(statement, args))]);
        }
        let content = match statement {
            Put(..) | PutEach(_) | Expire(_) | Delete | Unlink => Content::UnconditionalWrites,
            _ if command.access == Access::Read => Content::Reads,
            _ => Content::Other,
        };
        if self.content.replace(content).is_some_and(|earlier| earlier != content) {
            self.content = Some(Content::Other);
        }
        let mut keys = command.key_positions(args).map(|at| args.at(at));
        let first = keys.next();
        if keys.all(|key| Some(key) == first) {
            return self.add([(first, Step::command(statement, args))]);
        }
        let words_per_key = match statement {
            PutEach(_) => 2,
            GetEach(_) | CountExisting(_) | Delete | Unlink => 1,
            _ => {
                return Err(NotQueued::Unsupported(format!(
                    "{} of several keys",
                    command.name.to_uppercase()
                )));
            }
        };
        self.add(command.key_positions(args).map(|at| {
            let part: OwnedArgs =
                std::iter::once(0).chain(at..at + words_per_key).map(|at| args.at(at)).collect();
            (Some(args.at(at)), Step::command(statement, &part.args()))
        }))
    }

    /// Adds the parts of one command. After an error, the caller aborts the transaction.
    fn add<'a>(
        &mut self,
        parts: impl IntoIterator<Item = (Option<&'a [u8]>, Step)>,
    ) -> Result<(), NotQueued> {
        let mut positions = Vec::new();
        for (key, step) in parts {
            let index = key.map_or(0, |key| self.program_of(key));
            self.check_keys()?;
            let commands_max = if self.takes_any_keys() { usize::MAX } else { COMMANDS_MAX };
            let (_, program) = &mut self.block.programs[index];
            self.bytes += step.bytes(&mut self.scripts);
            if program.instructions.len() == commands_max || self.bytes > TRANSACTION_BYTES_MAX {
                return Err(NotQueued::TooLarge);
            }
            positions.push(Position { program: index, instruction: program.instructions.len() });
            step.append_to(program);
        }
        self.block.commands.push(positions);
        Ok(())
    }

    /// The index of the program on `key`, which is added if the key is new.
    fn program_of(&mut self, key: &[u8]) -> usize {
        if let Some(index) = self.programs_by_key.get(key) {
            return *index;
        }
        let (key, index) = (Bytes::copy_from_slice(key), self.programs_by_key.len());
        self.bytes += PROGRAM_BYTES + key.len();
        self.block.programs.resize_with(index + 1, Default::default);
        self.block.programs[index].0 = Some(key.clone());
        self.programs_by_key.insert(key, index);
        index
    }

    fn check_keys(&self) -> Result<(), NotQueued> {
        match self.block.reach {
            _ if self.block.programs.len() == 1 => Ok(()),
            _ if self.is_watched => Err(NotQueued::NotWatchedKey),
            Reach::OneKey(Split::All) => Ok(()),
            Reach::OneKey(Split::Writes) if self.content != Some(Content::Other) => Ok(()),
            _ => Err(NotQueued::SecondKey),
        }
    }

    /// Drops the commands. `EXEC` repeats the reason, as many clients show only its error.
    pub(crate) fn abort(&mut self, why: Option<&NotQueued>) {
        let aborted = self.aborted.take().unwrap_or_else(|| match why {
            Some(why) => {
                Error::new(Code::ExecAbort, format!("Transaction discarded, nothing was executed: {why}."))
            }
            None => Error::fixed(Code::ExecAbort, "Transaction discarded because of previous errors."),
        });
        *self = Transaction { aborted: Some(aborted), ..Transaction::default() };
    }

    pub(crate) fn is_aborted(&self) -> bool {
        self.aborted.is_some()
    }

    /// Bytes of the queued commands.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Its programs, of which there is at least one, or the error of `EXEC`.
    pub(crate) fn finish(self) -> Result<Block, Error> {
        self.aborted.map_or(Ok(self.block), Err)
    }
}
