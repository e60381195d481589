//! The keys of a serial keyspace while one request runs on them.
//!
//! A [`Database`] loads each key that a command names into a [`KeyState`], and writes nothing itself: [`Database::finish`] returns
//! what has changed. It never waits for a record. One that the runner has not read is *guessed* to be absent, and the runner
//! discards the run if that was wrong.

mod watches;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use quorate_types::limits::{KEY_BYTES_MAX, RESERVED_KEY_PREFIX};
use quorate_types::{ReadOutcome, Record, Timestamp, Version};
use quorate_wire::{Blocked, Changed, Command, Output, Program, Reply};

pub use self::watches::{is_absent_token, transaction_start};
use crate::args::Args;
use crate::host::{Aborted, Host, RESULT_BYTES_MAX};
use crate::program::{Environment, run_instructions};
use crate::spec::Spec;
use crate::state::KeyState;
use crate::statement::{Context, Parse, Statement};
use crate::table::run_statement;

/// The committed state of a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// Its value, or `None` if it is absent or deleted.
    pub value: Option<Bytes>,
    /// When the value expires, in milliseconds since 1970.
    pub expires_at_ms: Option<u64>,
    /// The version of the value or the tombstone.
    pub version: Option<Version>,
}

/// The records that a runner knows.
pub trait Records: Debug + Send + Sync {
    /// The state of `key`, or `None` if it has not been read.
    fn get(&self, key: &[u8]) -> Option<&Stored>;
}

/// What a run depends on besides the records.
#[derive(Clone, Copy, Debug)]
pub struct Conditions {
    /// The current time, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The size of the largest value that may be written.
    pub value_bytes_max: u32,
    /// The size at which a page of a large collection is split.
    pub page_bytes: usize,
    /// The version of its writes. The ids of its new pages have this timestamp, and count up from this node.
    pub version: Version,
    /// The time of the last flush.
    pub flushed: Timestamp,
}

/// What a run has done.
#[derive(Debug, Default)]
pub struct Finished {
    /// The new state of each record that it has written.
    pub writes: Vec<(Bytes, Stored)>,
    /// The records that it took for absent without knowing.
    pub guessed: Vec<Bytes>,
    /// How many ids it has used for new pages.
    pub new_pages: u32,
    /// Whether it needs more room than it frees.
    pub grows: bool,
    /// If it has exceeded a limit: the error that replaces its result. It has no writes then.
    pub refusal: Option<String>,
    /// What it waits for, if it is a blocking command that has found nothing.
    pub blocked: Option<Blocked>,
}

/// The keys that one request has used so far.
#[derive(Debug)]
pub struct Database {
    records: Arc<dyn Records>,
    conditions: Conditions,
    keys: BTreeMap<Bytes, Box<KeyState>>,
    /// Stands for the key of commands that have none, and provides the random numbers of scripts.
    keyless: KeyState,
    guessed: Vec<Bytes>,
    blocked: Option<Blocked>,
}

impl Database {
    /// A run that has used no key yet.
    pub fn new(records: Arc<dyn Records>, conditions: Conditions) -> Database {
        let Conditions { wall_ms, value_bytes_max, version, .. } = conditions;
        let seed = version.timestamp.0 ^ u64::from(version.node.0).rotate_left(40);
        let keyless = KeyState { wall_ms, value_bytes_max, seed, ..KeyState::default() };
        Database { records, conditions, keys: BTreeMap::new(), keyless, guessed: Vec::new(), blocked: None }
    }

    /// Runs a command, a script, or a transaction that begins with [`transaction_start`].
    pub fn run_program(&mut self, program: &Program, environment: &mut Environment) -> Output {
        let Some(instructions) = self.check_watches(&program.instructions) else {
            return Output::WatchFailed;
        };
        let may_block = instructions.len() == program.instructions.len() && !program.has_script();
        let mut host = Host::of_database(program, self);
        let replies = run_instructions(instructions, &mut host, environment);
        environment.charge(host.time_used);
        let publications = host.into_publications();
        self.blocked.take_if(|_| !may_block);
        match replies.and_then(check_result_size) {
            Ok(replies) => Output::Finished { replies, publications },
            Err(Aborted(error)) => {
                self.discard_writes();
                Output::Aborted(error)
            }
        }
    }

    /// Runs commands of the native protocol on the key `name`.
    pub fn run_commands(&mut self, name: &[u8], commands: &[Command]) -> Result<Changed, String> {
        let written = self.conditions.version;
        let key = self.key(name)?;
        let based_on = key.versions.map(|(_, last)| last);
        let results = key.run_all(commands);
        let version = if key.is_written { Some(written) } else { based_on.filter(|_| key.value.is_some()) };
        let (is_written, expires_at_ms) = (key.is_written, key.expires_at_ms);
        Ok(Changed { results, is_written, version, based_on, expires_at_ms, ..Changed::default() })
    }

    /// The key `name` as a read of the native protocol returns it.
    pub fn read(&mut self, name: &[u8]) -> Result<ReadOutcome, String> {
        let key = self.key(name)?;
        Ok(match (key.value.clone(), key.versions) {
            (Some(value), Some((_, version))) => {
                ReadOutcome::Found { record: Record::put(version, value, key.expires_at_ms) }
            }
            (_, versions) => ReadOutcome::NotFound { expired: versions.map(|(_, version)| version) },
        })
    }

    /// Frees some pages of deleted and expired collections. Returns when more are due, in milliseconds since 1970.
    pub fn free_due(&mut self) -> Option<u64> {
        None
    }

    /// Ends the run.
    pub fn finish(self) -> Finished {
        let mut finished = Finished { guessed: self.guessed, blocked: self.blocked, ..Finished::default() };
        let (mut before, mut after) = (0, 0);
        for (name, mut key) in self.keys.into_iter().filter(|(_, key)| key.is_written) {
            key.end_sequence();
            let bytes = |value: Option<&Bytes>| value.map_or(0, |value| name.len() + value.len());
            before += bytes(self.records.get(&name).and_then(|old| old.value.as_ref()));
            after += bytes(key.value.as_ref());
            let version = Some(self.conditions.version);
            finished
                .writes
                .push((name, Stored { value: key.value, expires_at_ms: key.expires_at_ms, version }));
        }
        Finished { grows: after > before, ..finished }
    }

    fn discard_writes(&mut self) {
        self.keys.clear();
        self.blocked = None;
    }

    /// The key `name`, which is loaded if this is its first use.
    pub(crate) fn key(&mut self, name: &[u8]) -> Result<&mut KeyState, String> {
        if !self.keys.contains_key(name) {
            check_name(name)?;
            let name = Bytes::copy_from_slice(name);
            let key = self.load(&name);
            self.keys.insert(name, Box::new(key));
        }
        Ok(self.keys.get_mut(name).expect("it was just loaded"))
    }

    /// Several keys at once, for reading.
    pub(crate) fn keys<'n>(
        &mut self,
        names: impl Iterator<Item = &'n [u8]> + Clone,
    ) -> Result<Vec<&KeyState>, String> {
        names.clone().try_for_each(|name| self.key(name).map(drop))?;
        Ok(names.map(|name| &*self.keys[name]).collect())
    }

    /// Notes that a blocking command has found nothing. In a transaction or a script, this has no effect.
    pub(crate) fn block(&mut self, blocked: Blocked) {
        self.blocked = Some(blocked);
    }

    pub(crate) fn keyless(&self) -> &KeyState {
        &self.keyless
    }

    fn load(&mut self, name: &Bytes) -> KeyState {
        let Conditions { wall_ms, value_bytes_max, .. } = self.conditions;
        let key = KeyState { wall_ms, value_bytes_max, seed: self.keyless.random(), ..KeyState::default() };
        let Some(stored) = self.records.get(name) else {
            self.guessed.push(name.clone());
            return key;
        };
        let value = stored.value.clone().filter(|_| stored.expires_at_ms.is_none_or(|at_ms| at_ms > wall_ms));
        let expires_at_ms = stored.expires_at_ms.filter(|_| value.is_some());
        KeyState { value, expires_at_ms, versions: stored.version.zip(stored.version), ..key }
    }

    /// Runs a command whose arity and permissions have been checked.
    pub(crate) fn call(&mut self, command: &Spec<Parse>, args: &Args<'_>) -> Result<Reply, String> {
        let Conditions { wall_ms, value_bytes_max, .. } = self.conditions;
        let statement = (command.verb)(args, Context { wall_ms, value_bytes_max: value_bytes_max as usize })?;
        let mut names = command.key_positions(args).map(|at| (at, args.at(at)));
        match statement {
            Statement::Reply(reply) => Ok(reply),
            Statement::Across(across) => across.run(self),
            Statement::GetEach(_) => {
                let value = |key: &mut KeyState| key.value.clone().filter(|_| key.string().is_ok()).into();
                names.map(|(_, name)| self.key(name).map(value)).collect::<Result<_, _>>().map(Reply::Array)
            }
            Statement::PutEach(_) => names.try_fold(Reply::OK, |_, (at, name)| {
                self.run(command, Statement::PutEach(args.bytes(at + 1)), name)
            }),
            Statement::CountExisting(_) => self.count(command, names, || Statement::CountExisting(1)),
            Statement::Delete | Statement::Unlink => self.count(command, names, || Statement::Delete),
            _ => self.run(command, statement, names.next().expect("the other statements have a key").1),
        }
    }

    /// Runs a statement on each key, and adds up the replies.
    fn count<'n>(
        &mut self,
        command: &Spec<Parse>,
        names: impl Iterator<Item = (usize, &'n [u8])>,
        statement: fn() -> Statement,
    ) -> Result<Reply, String> {
        let mut count = 0;
        for (_, name) in names {
            count += i64::from(self.run(command, statement(), name)? == Reply::Integer(1));
        }
        Ok(Reply::Integer(count))
    }

    fn run(&mut self, command: &Spec<Parse>, statement: Statement, name: &[u8]) -> Result<Reply, String> {
        match run_statement(command, statement, self.key(name)?) {
            Reply::Error(error) => Err(error),
            reply => Ok(reply),
        }
    }
}

fn check_name(name: &[u8]) -> Result<(), String> {
    if !(1..=KEY_BYTES_MAX).contains(&name.len()) {
        return Err(format!(
            "UNSUPPORTED a key has 1 to {KEY_BYTES_MAX} bytes (key_bytes_max); nothing was written"
        ));
    }
    if name.starts_with(&RESERVED_KEY_PREFIX) {
        return Err("UNSUPPORTED in a serial keyspace, keys that begin with the bytes c1517e9b03e85ad4 are reserved; nothing \
                    was written"
            .into());
    }
    Ok(())
}

/// The results travel between nodes, so they must fit into a frame.
fn check_result_size(replies: Vec<Reply>) -> Result<Vec<Reply>, Aborted> {
    if replies.iter().map(Reply::bytes).sum::<usize>() <= RESULT_BYTES_MAX {
        return Ok(replies);
    }
    Err(Aborted(format!(
        "UNSUPPORTED the reply would exceed {RESULT_BYTES_MAX} bytes (change_result_bytes_max); nothing was written. Request \
         fewer elements"
    )))
}
