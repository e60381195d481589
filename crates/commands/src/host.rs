//! The interface between a script and its keys.

use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_wire::{ChannelRequest, Program, Publication, Reply, Script};

use crate::args::{Args, wrong_arity};
use crate::builtins::{Action, Builtin};
use crate::database::Database;
use crate::spec::{Access, Flag, Spec};
use crate::state::KeyState;
use crate::statement::Parse;
use crate::table::{command_of, find, run, unknown_command};
use crate::{PATTERN_TOO_SLOW, REPLY_TOO_LARGE, used_keys};

/// The limit `change_result_bytes_max`, for the replies of a program and for its messages.
pub(crate) const RESULT_BYTES_MAX: usize = VALUE_BYTES_MAX;

/// The limit `script_bytes_max`. It bounds the time and the memory of the compiler.
pub const SCRIPT_BYTES_MAX: usize = 64 << 10;
/// The error of a script that uses another key than that of its program.
pub const SECOND_KEY: &str = "UNSUPPORTED a script can use only one key, as each key has its own replicas; nothing was written. \
    Use a serial keyspace, or one script for each key, and in a transaction the key of the other commands";
/// How the error begins with which a program without a key names the first one that it uses. A character stands for each byte.
const NEEDS_KEY: &str = "UNSUPPORTED the script must run on the key ";
const READ_ONLY: &str = "ERR Write commands are not allowed from read-only scripts.";

/// Whether `error` is [`SECOND_KEY`]. Only its beginning is the same on all nodes.
pub fn is_second_key(error: &str) -> bool {
    error.starts_with("UNSUPPORTED a script can use only one key")
}

/// The key that a program without one has used, if it was aborted with `error` for that reason.
pub fn needed_key(error: &str) -> Option<Bytes> {
    error.strip_prefix(NEEDS_KEY)?.chars().map(|byte| u8::try_from(byte).ok()).collect()
}

/// Runs scripts. The driver provides it, because it needs a clock to limit their time.
pub trait Interpreter: Debug + Send {
    /// The reply of `script`. An ordinary error is a [`Reply::Error`], and the writes before it stay, as in Redis.
    fn run(&mut self, script: &Script, host: &mut Host<'_>) -> Result<Reply, Aborted>;

    /// Runs a command of a transaction by [`Host::run_command`], within the limit on time that its scripts have.
    fn run_timed(&mut self, args: &Args<'_>, host: &mut Host<'_>) -> Result<Reply, Aborted> {
        host.run_command(args)
    }
}

/// An error that a script can't catch, such as a limit. Its program writes nothing, publishes nothing, and is not run again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Aborted(pub String);

/// The keys that a program may use.
#[derive(Debug)]
enum Scope<'a> {
    /// The key of its round, if it has one.
    One(Option<&'a [u8]>, &'a mut KeyState),
    /// All keys of a serial keyspace.
    All(&'a mut Database),
}

/// Everything that a running program can reach.
#[derive(Debug)]
pub struct Host<'a> {
    /// The time that the scripts of this program have taken. The interpreter adds to it, so that they share one limit.
    pub time_used: Duration,
    program: &'a Program,
    scope: Scope<'a>,
    /// Whether the current script was called by `EVAL_RO` or `EVALSHA_RO`.
    is_read_only: bool,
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
            program,
            scope,
            is_read_only: false,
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
    pub fn call(&mut self, args: &Args<'_>) -> Result<Reply, Aborted> {
        let error = |text: &str| Ok(Reply::Error(text.to_owned()));
        if args.len() == 0 {
            return error("ERR Please specify at least one argument for this redis lib call");
        }
        let Some(command) = find(args.at(0)) else {
            return match self.builtin(args).filter(|builtin| builtin.has(Flag::InScripts)) {
                Some(builtin) if builtin.access == Access::Write && self.is_read_only => error(READ_ONLY),
                Some(builtin) => self.run_builtin(builtin.action, args),
                None => error(&format!(
                    "UNSUPPORTED Unknown Redis command called from script: '{:.128}'",
                    args.text(0)
                )),
            };
        };
        if !command.takes(args.len()) {
            return error("ERR Wrong number of args calling Redis command from script");
        }
        command.key_positions(args).try_for_each(|at| self.check_key(args.at(at)))?;
        match command.access {
            Access::Write if self.is_read_only => error(READ_ONLY),
            Access::Write if !self.program.may_write => Ok(no_permission(args)),
            _ => self.run_statement(command, args),
        }
    }

    fn check_key(&self, used: &[u8]) -> Result<(), Aborted> {
        let Scope::One(key, _) = self.scope else { return Ok(()) };
        Err(Aborted(match key {
            Some(key) if key == used => return Ok(()),
            Some(_) => SECOND_KEY.into(),
            None if used.len() > KEY_BYTES_MAX => {
                format!(
                    "UNSUPPORTED a key has at most {KEY_BYTES_MAX} bytes (key_bytes_max); nothing was written"
                )
            }
            None => NEEDS_KEY.chars().chain(used.iter().copied().map(char::from)).collect(),
        }))
    }

    /// Runs a command whose keys and permissions on them have been checked.
    pub fn run_command(&mut self, args: &Args<'_>) -> Result<Reply, Aborted> {
        match command_of(args) {
            Ok(command) => self.run_statement(command, args),
            Err(_) if let Some(builtin) = self.builtin(args) => self.run_builtin(builtin.action, args),
            Err(error) => Ok(Reply::Error(error)),
        }
    }

    /// The built-in command that `args` name, if the keyspace offers it.
    fn builtin(&self, args: &Args<'_>) -> Option<&'static Builtin> {
        Builtin::find(args.at(0)).filter(|builtin| self.has_all_keys() || !builtin.has(Flag::SerialPrograms))
    }

    fn run_builtin(&mut self, action: Action, args: &Args<'_>) -> Result<Reply, Aborted> {
        let result = match (action, &mut self.scope) {
            (Action::Time, _) => return Ok(self.time(args)),
            (Action::Publish, _) => return self.publish(args),
            (Action::LoadRecord, _) if !self.program.may_write => return Ok(no_permission(args)),
            // A transaction starts only with the first instruction, which `Database::check_watches` removes.
            (Action::StartTransaction, _) | (_, Scope::One(..)) => Err(unknown_command(args)),
            (Action::ListKeys, Scope::All(all)) => all.list(args),
            (Action::LoadRecord, Scope::All(all)) => all.load_record(args),
            (Action::MemoryUsage, Scope::All(all)) => all.memory_usage(args),
            (Action::ReportUsedKeys, Scope::All(all)) => Ok(used_keys::report(args, self.program, all)),
            (Action::Slice, Scope::All(all)) => all.slice(args),
            (Action::Watch, Scope::All(all)) => all.watch(args),
        };
        in_serial_keyspace(result)
    }

    fn run_statement(&mut self, command: &Spec<Parse>, args: &Args<'_>) -> Result<Reply, Aborted> {
        let state = match &mut self.scope {
            Scope::One(_, state) => state,
            Scope::All(database) => return in_serial_keyspace(database.call(command, args)),
        };
        state.is_oversized = false;
        match run(command, args, state) {
            Reply::Error(error) if state.is_oversized => Err(Aborted(error)),
            // It takes long to reach these limits, so a transaction must not do it with each of its commands.
            Reply::Error(error) if error == PATTERN_TOO_SLOW || error == REPLY_TOO_LARGE => {
                Err(Aborted(error))
            }
            reply => Ok(reply),
        }
    }

    pub(crate) fn run_script(
        &mut self,
        script: &Script,
        interpreter: &mut dyn Interpreter,
    ) -> Result<Reply, Aborted> {
        self.is_read_only = script.is_read_only;
        interpreter.run(script, self)
    }

    pub(crate) fn into_publications(self) -> Vec<Publication> {
        self.publications
    }

    fn time(&self, args: &Args<'_>) -> Reply {
        if args.len() != 1 {
            return Reply::Error(wrong_arity("time"));
        }
        let seconds_and_micros = [self.state().wall_ms / 1_000, self.state().wall_ms % 1_000 * 1_000];
        Reply::Array(seconds_and_micros.map(|number| Reply::Bulk(number.to_string().into())).into())
    }

    /// Keeps a message until the commit. Nobody has received it yet, so the reply is 0.
    fn publish(&mut self, args: &Args<'_>) -> Result<Reply, Aborted> {
        if args.len() != 3 {
            return Ok(Reply::Error(wrong_arity("publish")));
        }
        if !self.program.may_publish {
            return Ok(no_permission(args));
        }
        let limits = [
            ("channel_bytes_max", ChannelRequest::NAME_BYTES_MAX),
            ("value_bytes_max", self.state().value_bytes_max as usize),
        ];
        if let Some((_, (name, max))) = (1..).zip(limits).find(|(at, (_, max))| args.at(*at).len() > *max) {
            return Err(Aborted(format!("UNSUPPORTED PUBLISH exceeds {name} = {max}; nothing was written")));
        }
        let [channel, message] = [1, 2].map(|at| Bytes::copy_from_slice(args.at(at)));
        self.published_bytes += size_of::<Publication>() + channel.len() + message.len();
        if self.published_bytes > RESULT_BYTES_MAX {
            return Err(Aborted(format!(
                "UNSUPPORTED a script or transaction publishes at most {RESULT_BYTES_MAX} bytes (change_result_bytes_max); nothing was written"
            )));
        }
        self.publications.push(Publication { channel, message });
        Ok(Reply::Integer(0))
    }
}

fn in_serial_keyspace(result: Result<Reply, String>) -> Result<Reply, Aborted> {
    match result {
        // To a client, this code means that nothing was written.
        Err(error) if error.starts_with("UNSUPPORTED ") => Err(Aborted(error)),
        result => Ok(result.unwrap_or_else(Reply::Error)),
    }
}

fn no_permission(args: &Args<'_>) -> Reply {
    let name = args.text(0).to_lowercase();
    Reply::Error(format!("NOPERM This user has no permissions to run the '{name}' command: it needs write"))
}
