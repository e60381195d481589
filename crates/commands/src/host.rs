//! The interface between a script and its keys.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::Limit;
use quorate_types::limits::KEY_BYTES_MAX;
use quorate_wire::{ChannelKind, ChannelRequest, Program, Publication, Reply, Script};

use crate::allowance::Allowance;
use crate::args::{Args, wrong_arity};
use crate::builtins::{Action, Builtin};
use crate::database::Database;
use crate::error::{Code, Error, Reason};
use crate::publications::publication;
use crate::spec::{Access, Flag, Spec};
use crate::state::KeyState;
use crate::statement::{Context, Parse, Statement};
use crate::steps::Steps;
use crate::table::{call_on_empty_key, command_of, find, run_statement, unknown_command};
use crate::usage::RESULT_BYTES_MAX;
use crate::{one_key, questions, used_keys};

/// The limit `script_bytes_max`. It bounds the time and the memory of the compiler.
pub const SCRIPT_BYTES_MAX: usize = 64 << 10;
const READ_ONLY: &str = "Write commands are not allowed from read-only scripts.";

/// Runs scripts. The driver provides it, because it needs a clock to limit their time.
pub trait Interpreter: Debug + Send {
    /// The reply of `script`. The writes before an error stay, as in Redis, unless it [aborts](Error::aborts).
    fn run(&mut self, script: &Script, host: &mut Host<'_>) -> Result<Reply, Error>;

    /// Runs a command of a transaction by [`Host::run_command`], within the limit on time that its scripts have.
    fn run_timed(&mut self, args: &Args<'_>, host: &mut Host<'_>) -> Result<Reply, Error> {
        host.run_command(args)
    }

    /// The wall clock in microseconds since 1970, or 0 if it has none.
    fn wall_us(&self) -> u64 {
        0
    }

    /// What counts the receivers for `PUBLISH` in a program.
    fn receivers(&self) -> Option<Arc<dyn Receivers>> {
        None
    }
}

/// Knows the subscribers of the node that runs a program.
pub trait Receivers: Debug + Send + Sync {
    /// How many subscribers would get `publication` now. `None` unless those are all subscribers of the cluster.
    fn count(&self, publication: &Publication) -> Option<i64>;
}

/// The keys that a program may use.
#[derive(Debug)]
enum Scope<'a> {
    /// The key of its round, if it has one.
    One(Option<&'a [u8]>, &'a mut KeyState),
    /// All keys of its keyspace.
    All(&'a mut Database),
}

/// Everything that a running program can reach.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub struct Host<'a> {
    /// The time that the scripts of this program have taken. The interpreter adds to it, so that they share one limit.
    pub time_used: Duration,
    pub(crate) receivers: Option<Arc<dyn Receivers>>,
    /// Whether a command that fails aborts the program, as it does from a `KV.EXPECT` on.
    pub(crate) aborts_on_error: bool,
    program: &'a Program,
    scope: Scope<'a>,
    steps: Steps,
    /// Whether the current instruction is a script.
    is_in_script: bool,
    /// Whether the current script was called by `EVAL_RO` or `EVALSHA_RO`.
    is_read_only: bool,
    /// Whether the current instruction has called `TIME`.
    has_read_time: bool,
    publications: Vec<Publication>,
    published_bytes: usize,
}

impl<'a> Host<'a> {
    pub(crate) fn new(program: &'a Program, key: Option<&'a [u8]>, state: &'a mut KeyState) -> Host<'a> {
        Host::with_scope(program, Scope::One(key, state))
    }

    pub(crate) fn of_database(program: &'a Program, database: &'a mut Database) -> Host<'a> {
        Host::with_scope(program, Scope::All(database))
    }

    fn with_scope(program: &'a Program, scope: Scope<'a>) -> Host<'a> {
        Host {
            time_used: Duration::ZERO,
            receivers: None,
            aborts_on_error: false,
            program,
            scope,
            steps: Steps::default(),
            is_in_script: false,
            is_read_only: false,
            has_read_time: false,
            publications: Vec::new(),
            published_bytes: 0,
        }
    }

    /// The key of the program, or nothing if it has none.
    pub fn key(&self) -> &'a [u8] {
        if let Scope::One(Some(key), _) = self.scope { key } else { &[] }
    }

    /// The elements of `KEYS` and of `ARGV`. In a serial keyspace, the arguments of a script begin with its keys.
    pub fn keys_and_arguments<'s>(&self, script: &'s Script) -> (Vec<&'s [u8]>, &'s [Bytes])
    where
        'a: 's,
    {
        if !self.has_all_keys() {
            return (vec![self.key(); script.keys], &script.arguments);
        }
        let (keys, arguments) = script.arguments.split_at(script.keys.min(script.arguments.len()));
        (keys.iter().map(|key| &key[..]).collect(), arguments)
    }

    pub(crate) fn has_all_keys(&self) -> bool {
        matches!(self.scope, Scope::All(_))
    }

    pub(crate) fn database(&self) -> Option<&Database> {
        if let Scope::All(database) = &self.scope { Some(database) } else { None }
    }

    /// The allowance of a large run, which replaces the interpreter's own limits on time and memory.
    pub fn allowance(&self) -> Option<Allowance> {
        self.database()?.run.conditions.allowance
    }

    /// Whether the client gets the error of a script that exceeds the interpreter's own time or memory. If not, a large run follows,
    /// or this is one.
    pub fn are_script_limits_final(&self) -> bool {
        self.database().is_none_or(|it| !it.run.is_large() && !it.run.progress().usage.may_become_large)
    }

    /// In a large run, notes that the script now has `bytes` of memory, and returns how much it may have until its next command.
    pub fn share_memory(&self, bytes: usize) -> Option<usize> {
        let (allowance, run) = (self.allowance()?, &self.database()?.run);
        run.count(|usage| {
            usage.end_command();
            usage.script = bytes;
        });
        Some(allowance.bytes.saturating_sub(run.progress().usage.kept()))
    }

    /// A state that has the time, the limits and the random numbers of the program.
    fn state(&self) -> &KeyState {
        match &self.scope {
            Scope::One(_, state) => state,
            Scope::All(database) => database.keyless(),
        }
    }

    /// The next random number.
    pub fn random(&self) -> u64 {
        self.state().random()
    }

    /// Runs a command of a script, after the checks that a connection makes for the commands of a client.
    pub fn call(&mut self, args: &Args<'_>) -> Result<Reply, Error> {
        if args.len() == 0 {
            return Err("Please specify at least one argument for this redis lib call".into());
        }
        let Some(command) = find(args.at(0)) else {
            return match self.builtin(args).filter(|builtin| builtin.has(Flag::InScripts)) {
                Some(builtin) if builtin.access == Access::Write && self.is_read_only => {
                    Err(READ_ONLY.into())
                }
                Some(builtin) => self.run_builtin(builtin.action, args),
                // Only a transaction has this command.
                None if args.is(0, "MEMORY") => Err(Error::of_key(Reason::SecondKey)),
                None => Err(Error::new(
                    Code::Unsupported,
                    format!("Unknown Redis command called from script: '{:.128}'", args.text(0)),
                )),
            };
        };
        if !command.takes(args.len()) {
            return Err("Wrong number of args calling Redis command from script".into());
        }
        if let Err(error) = command.key_positions(args).try_for_each(|at| self.check_key(args.at(at))) {
            let (wall_ms, value_bytes_max) = (self.state().wall_ms, self.state().value_bytes_max as usize);
            return call_on_empty_key(args, Context { wall_ms, value_bytes_max }).unwrap_or(Err(error));
        }
        let reply = match command.access {
            Access::Write if self.is_read_only => Err(READ_ONLY.into()),
            Access::Write if !self.program.may_write => Err(no_permission(args)),
            _ => self.run_statement(command, args),
        };
        if let Scope::All(database) = &mut self.scope
            && command.has(Flag::Drains)
        {
            database.note_drain(command.key_positions(args).map(|at| args.at(at)));
        }
        reply
    }

    fn check_key(&self, used: &[u8]) -> Result<(), Error> {
        let Scope::One(key, _) = self.scope else { return Ok(()) };
        Err(match key {
            Some(key) if key == used => return Ok(()),
            Some(_) => Error::of_key(Reason::SecondKey),
            None if used.len() > KEY_BYTES_MAX => Error::exceeds(
                Limit::KeyBytes,
                format!("a key has at most {KEY_BYTES_MAX} bytes (key_bytes_max); nothing was written"),
            )
            .aborting(),
            None => Error::of_key(Reason::NeedsKey(used.into())),
        })
    }

    /// Runs a command whose keys and permissions on them have been checked.
    pub fn run_command(&mut self, args: &Args<'_>) -> Result<Reply, Error> {
        match command_of(args) {
            Ok(command) => self.run_statement(command, args),
            Err(error) => self.run_builtin(self.builtin(args).ok_or(error)?.action, args),
        }
    }

    /// The built-in command that `args` name, if the keyspace offers it.
    fn builtin(&self, args: &Args<'_>) -> Option<&'static Builtin> {
        Builtin::find(args.at(0)).filter(|builtin| match self.database() {
            _ if !builtin.has(Flag::SerialPrograms) => true,
            Some(database) if database.is_flat() => builtin.action.names_its_keys(),
            database => database.is_some(),
        })
    }

    fn run_builtin(&mut self, action: Action, args: &Args<'_>) -> Result<Reply, Error> {
        let result = match (action, &mut self.scope) {
            (Action::Expect, _) => {
                self.aborts_on_error = true;
                return one_key::compare(args, self.run_command(&one_key::expected_read(args)?.args())?);
            }
            (Action::Time, _) => return self.time(args),
            (Action::Publish, _) => return self.publish(ChannelKind::Plain, args),
            (Action::PublishSharded, _) => return self.publish(ChannelKind::Sharded, args),
            (Action::Flush | Action::LoadRecord, _) if !self.program.may_write => {
                return Err(no_permission(args));
            }
            // A transaction starts only with the first instruction, which `Database::check_watches` removes.
            (Action::StartTransaction, _) | (_, Scope::One(..)) => Err(unknown_command(args)),
            (Action::Ask, Scope::All(_)) => questions::ask(self.program, args),
            (Action::CountKeys, Scope::All(all)) => all.count_keys(args),
            (Action::Flush, Scope::All(all)) => all.flush(args),
            (Action::ListKeys, Scope::All(all)) => all.list(args),
            (Action::LoadRecord, Scope::All(all)) => all.load_record(args),
            (Action::MemoryUsage, Scope::All(all)) => all.memory_usage(args),
            (Action::RandomKey, Scope::All(all)) => all.random_key(args),
            (Action::ReportUsedKeys, Scope::All(all)) => Ok(used_keys::report(args, self.program, all)),
            (Action::Scan, Scope::All(all)) => all.scan(args),
            (Action::Slice, Scope::All(all)) => all.slice(args),
            (Action::Step, Scope::All(all)) => self.steps.run(all, args).map_err(Error::aborting),
            (Action::EndSteps, Scope::All(all)) => Ok(self.steps.end(all)),
            (Action::Watch, Scope::All(all)) => all.watch(args),
        };
        result.map_err(in_serial_keyspace)
    }

    fn run_statement(&mut self, command: &Spec<Parse>, args: &Args<'_>) -> Result<Reply, Error> {
        let state = match &mut self.scope {
            Scope::One(_, state) => state,
            Scope::All(database) => {
                return database.call_and_count(command, args).map_err(in_serial_keyspace);
            }
        };
        state.is_oversized = false;
        let context = Context { wall_ms: state.wall_ms, value_bytes_max: state.value_bytes_max as usize };
        let statement = (command.verb)(args, context)?;
        // Even on one key, this command runs only in a transaction.
        if self.is_in_script
            && matches!(&statement, Statement::Across(across) if !across.needs_serial(command))
        {
            return Err(Error::of_key(Reason::SecondKey));
        }
        // The result of a native command can't say that it aborts, so the state does.
        run_statement(command, statement, state)
            .map_err(|error| if state.is_oversized { error.aborting() } else { error })
    }

    pub(crate) fn run_script(
        &mut self,
        script: &Script,
        interpreter: &mut dyn Interpreter,
    ) -> Result<Reply, Error> {
        self.is_read_only = script.is_read_only;
        self.is_in_script = true;
        let reply = interpreter.run(script, self);
        self.is_in_script = false;
        self.share_memory(0);
        if let (Some(database), Err(_) | Ok(Reply::Error(_))) = (self.database(), &reply) {
            database.suggest_keys(&script.arguments[..script.keys.min(script.arguments.len())]);
        }
        reply
    }

    pub(crate) fn into_publications(self) -> Vec<Publication> {
        self.publications
    }

    /// Gives the next instruction a later time, if this one has read it.
    pub(crate) fn end_instruction(&mut self) {
        if std::mem::take(&mut self.has_read_time) {
            let next_us = self.time_us() + 1;
            match &mut self.scope {
                Scope::One(_, state) => state.time_us = next_us,
                Scope::All(database) => database.set_time(next_us),
            }
        }
    }

    fn time_us(&self) -> u64 {
        let KeyState { time_us, wall_ms, .. } = *self.state();
        if time_us == 0 { wall_ms * 1_000 } else { time_us }
    }

    fn time(&mut self, args: &Args<'_>) -> Result<Reply, Error> {
        if args.len() != 1 {
            return Err(wrong_arity("time"));
        }
        self.has_read_time = true;
        let seconds_and_micros = [self.time_us() / 1_000_000, self.time_us() % 1_000_000];
        Ok(Reply::Array(seconds_and_micros.map(|number| Reply::Bulk(number.to_string().into())).into()))
    }

    /// Keeps a message until the commit. Only their own nodes know the subscribers, so in a cluster a script asks for their number.
    /// No client sees the 1 that remains: its script ignores it, or its connection replaces it when it sends the message.
    fn publish(&mut self, kind: ChannelKind, args: &Args<'_>) -> Result<Reply, Error> {
        if args.len() != 3 {
            return Err(wrong_arity(&args.text(0).to_lowercase()));
        }
        if !self.program.may_publish {
            return Err(no_permission(args));
        }
        let limits = [
            (Limit::ChannelBytes, ChannelRequest::NAME_BYTES_MAX),
            (Limit::ValueBytes, self.state().value_bytes_max as usize),
        ];
        if let Some((_, (limit, max))) = (1..).zip(limits).find(|(at, (_, max))| args.at(*at).len() > *max) {
            return Err(Error::exceeds(
                limit,
                format!("PUBLISH exceeds {limit} = {max}; nothing was written"),
            )
            .aborting());
        }
        let kept = publication(kind, args.at(1), args.at(2));
        let bytes = size_of::<Publication>() + kept.channel.len() + kept.message.len();
        self.published_bytes += bytes;
        let is_within_limits = match self.database().filter(|database| database.run.is_large()) {
            Some(database) => database.run.count(|usage| usage.other += bytes),
            None => self.published_bytes <= RESULT_BYTES_MAX,
        };
        if !is_within_limits {
            return Err(Error::exceeds(Limit::ChangeResultBytes, format!(
                "a script or transaction publishes at most {RESULT_BYTES_MAX} bytes (change_result_bytes_max); \
                 nothing was written"
            )).aborting());
        }
        let known = self.receivers.as_ref().and_then(|receivers| receivers.count(&kept));
        self.publications.push(kept);
        let receivers = match known {
            None if self.is_in_script => questions::receivers(self.program, args)?,
            known => known,
        };
        Ok(Reply::Integer(receivers.unwrap_or(1)))
    }
}

/// To a client, the code `UNSUPPORTED` means that nothing was written. In a serial keyspace, it can follow writes to other keys.
fn in_serial_keyspace(error: Error) -> Error {
    if error.code == Code::Unsupported { error.aborting() } else { error }
}

fn no_permission(args: &Args<'_>) -> Error {
    let name = args.text(0).to_lowercase();
    Error::new(
        Code::NoPerm,
        format!("This user has no permissions to run the '{name}' command: it needs write"),
    )
}
