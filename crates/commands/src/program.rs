//! Runs a program on the state of its key.
//!
//! As in Redis, a command that fails does not undo the commands before it. Only an error that [aborts](Error::aborts) does:
//! the key is then restored to the state that it had before the program.

use std::time::Duration;

use quorate_types::{Limit, Mono, mutant};
use quorate_wire::{CommandError, ExpiryRequest, Instruction, Output, PROTOCOL_MIN, Program, Reply};

use crate::args::Args;
use crate::builtins::Builtin;
use crate::database::Database;
use crate::error::{Code, Error};
use crate::host::{Host, Interpreter};
use crate::spec::{Access, Flag};
use crate::state::KeyState;
use crate::statement::{Context, Statement};
use crate::table::find;
use crate::tree::Cursors;
use crate::usage::RESULT_BYTES_MAX;

/// Replies up to this size, such as `OK` and errors, are returned even beyond [`RESULT_BYTES_MAX`].
const SMALL_REPLY_BYTES: usize = 256;
/// How far slow programs may exceed their share of a shard's time, which is four fifths.
const BURST: Duration = Duration::from_millis(10);
/// The time that other requests get at least after a program that took longer than [`BURST`].
const PAUSE: Duration = Duration::from_millis(10);
/// A transaction with up to this many commands never waits for time.
const FEW_INSTRUCTIONS: usize = 2;
const NO_INTERPRETER: Error =
    Error::fixed(Code::Unsupported, "this node was built without scripts; nothing was written").aborting();

/// What the programs of one shard share.
#[derive(Debug, Default)]
pub struct Environment {
    /// The interpreter. Without one, scripts are refused.
    pub interpreter: Option<Box<dyn Interpreter>>,
    /// When the programs that have run will have used up their share of the time.
    busy_until: Mono,
    /// The time of the last call of [`Environment::advance`].
    now: Mono,
    /// Whether a program has taken longer than [`BURST`] since then.
    owes_pause: bool,
    time_used: Duration,
    /// Where the scans of large collections have stopped.
    pub cursors: Cursors,
}

impl Environment {
    /// How long `program` must wait, so that many slow programs in a row leave time for other requests.
    pub fn delay(&self, now: Mono, program: &Program) -> Option<Duration> {
        let delay = self.busy_until.since(now + BURST);
        (!delay.is_zero() && may_be_slow(program)).then_some(delay)
    }

    /// Counts the time of the following programs from `now`, unless earlier ones are still being paid for. Call it before
    /// [`Environment::delay`].
    pub fn advance(&mut self, now: Mono) {
        // Programs report processor time. On a busy machine they end later than that suggests, so the pause begins only now.
        if now > self.now && std::mem::take(&mut self.owes_pause) {
            self.busy_until = self.busy_until.max(now + BURST + PAUSE);
        }
        self.busy_until = self.busy_until.max(now);
        self.now = now;
    }

    /// When a program that may be slow can run without [`Environment::delay`].
    pub fn free_at(&self) -> Mono {
        Mono(self.busy_until.0.saturating_sub(BURST.as_nanos() as u64))
    }

    /// The current microsecond within `wall_ms`, the millisecond by which the programs judge expiries.
    pub fn wall_us(&self, wall_ms: u64) -> u64 {
        self.interpreter.as_ref().map_or(0, |it| it.wall_us()).clamp(wall_ms * 1_000, wall_ms * 1_000 + 999)
    }

    /// The time that programs have used so far.
    pub fn time_used(&self) -> Duration {
        self.time_used
    }

    pub(crate) fn charge(&mut self, time_used: Duration) {
        self.busy_until = self.busy_until + time_used * 5 / 4;
        self.owes_pause |= time_used > BURST;
        self.time_used += time_used;
    }
}

/// Whether `program` is a command that waits if it finds nothing, such as `BRPOP`.
pub fn may_block(program: &Program) -> bool {
    let [Instruction::Command(buffer, spans)] = &program.instructions[..] else { return false };
    let (args, context) = (Args::new(buffer, 0, spans), Context { wall_ms: 0, value_bytes_max: 0 });
    // Each request of a serial keyspace comes here several times, and its first letter usually saves the lookup.
    if !matches!(args.at(0).first(), Some(b'b' | b'B' | b'x' | b'X')) {
        return false;
    }
    // The arguments decide too: `XREAD` waits only with `BLOCK`, and no invalid command waits.
    find(args.at(0)).filter(|command| command.has(Flag::Blocks) && command.takes(args.len())).is_some_and(
        |command| matches!((command.verb)(&args, context), Ok(Statement::Across(across)) if across.may_block),
    )
}

/// Whether `program` only sets values, so that neither its writes nor its replies depend on what its keys have held.
pub fn only_sets(program: &Program, context: Context) -> bool {
    program.instructions.iter().all(|instruction| match instruction {
        Instruction::Command(buffer, spans) => {
            let args = Args::new(buffer, 0, spans);
            let Some(command) = find(args.at(0)).filter(|command| command.takes(args.len())) else {
                // The start of a transaction without watched keys.
                return args.len() == 1 && args.is(0, "MULTI");
            };
            match (command.verb)(&args, context) {
                Ok(Statement::Put(_, expiry)) => expiry != ExpiryRequest::Keep,
                statement => matches!(statement, Ok(Statement::PutEach(_))),
            }
        }
        Instruction::Script(_) => false,
        Instruction::Reply(_) => true,
    })
}

/// The protocol and the name of each command in `program` that the previous release lacks.
/// A node that lacks one of them would still run the others.
pub fn newer_commands(program: &Program) -> Vec<(u16, &'static str)> {
    let commands = program.instructions.iter().filter_map(|instruction| {
        let Instruction::Command(buffer, spans) = instruction else { return None };
        let name = Args::new(buffer, 0, spans).at(0);
        let builtin = || Builtin::find(name).map(|builtin| (builtin.protocol, builtin.name));
        find(name).map(|command| (command.protocol, command.name)).or_else(builtin)
    });
    commands.filter(|(protocol, _)| *protocol > PROTOCOL_MIN).collect()
}

fn may_be_slow(program: &Program) -> bool {
    program.has_script() || program.instructions.len() > FEW_INSTRUCTIONS
}

fn is_one_write(instructions: &[Instruction]) -> bool {
    let [Instruction::Command(buffer, spans)] = instructions else { return false };
    find(Args::new(buffer, 0, spans).at(0)).is_some_and(|command| command.access == Access::Write)
}

/// Runs `program` on the `state` of `key`. The caller has checked its `watch`.
pub fn run_program(
    program: &Program,
    key: Option<&[u8]>,
    state: &mut KeyState,
    environment: &mut Environment,
) -> Output {
    // A single command that fails has written nothing, so it needs no copy.
    let mut before = (!matches!(program.instructions[..], [Instruction::Command(..)])).then(|| state.clone());
    mutant!(programs::AbortedScriptWrites => before = None);
    // Like a plain read, it needs no valid collection. A later program of the round may.
    let was_validated = state.is_validated;
    state.is_validated |= !program.may_write;
    let mut host = Host::new(program, key, state);
    let replies = run_instructions(&program.instructions, &mut host, environment);
    if may_be_slow(program) {
        environment.charge(host.time_used);
    }
    let output = match replies {
        Ok((replies, limits)) => Output::Finished { replies, limits, publications: host.into_publications() },
        Err(error) => {
            if let Some(before) = before {
                *state = before;
            }
            error.into()
        }
    };
    state.end_sequence();
    state.is_validated &= was_validated || program.may_write;
    output
}

/// The reply to each instruction, and the limits that they have exceeded.
fn run_instructions(
    instructions: &[Instruction],
    host: &mut Host<'_>,
    environment: &mut Environment,
) -> Result<(Vec<Reply>, Vec<Limit>), Error> {
    let omitted = || Error::from(CommandError::ResultsTooLarge);
    let mut limits = Vec::new();
    let (mut replies, mut returned) = (Vec::with_capacity(instructions.len()), 0);
    host.receivers = environment.interpreter.as_ref().and_then(|it| it.receivers());
    // Even one command of a large run is timed, because its attempts share one limit.
    let is_timed = instructions.len() > 1 || host.allowance().is_some();
    for instruction in instructions {
        let result = match instruction {
            Instruction::Reply(reply) => Ok(reply.clone()),
            Instruction::Command(buffer, spans) => {
                let args = Args::new(buffer, 0, spans);
                let only_reads = || find(args.at(0)).is_some_and(|command| command.access == Access::Read);
                match &mut environment.interpreter {
                    _ if returned > RESULT_BYTES_MAX && !host.has_all_keys() && only_reads() => {
                        Err(omitted())
                    }
                    // Any command may be slow, by its value or by its arguments, and a transaction has a thousand.
                    Some(interpreter) if is_timed => interpreter.run_timed(&args, host),
                    _ => host.run_command(&args),
                }
            }
            Instruction::Script(script) => {
                host.run_script(script, environment.interpreter.as_deref_mut().ok_or(NO_INTERPRETER)?)
            }
        };
        let reply = match result {
            Ok(reply) => reply,
            Err(error) if error.aborts || host.aborts_on_error => return Err(error.aborting()),
            Err(error) => caught(error, &mut limits),
        };
        if host.aborts_on_error
            && let Reply::Error(text) = reply
        {
            return Err(Error::from_text(&text).unwrap_or_else(|| Error::new(Code::Err, text)).aborting());
        }
        host.end_instruction();
        let bytes = reply.bytes();
        if let Some(database) = host.database() {
            // Its program is aborted beyond the limit, so no reply is omitted.
            returned += bytes;
            database.count_reply(bytes, returned)?;
            replies.push(reply);
            continue;
        }
        // The reply to a single write is bounded by its value. Omitting that of a pop would lose the elements.
        let is_large = bytes > SMALL_REPLY_BYTES && !is_one_write(instructions);
        returned += if is_large { bytes } else { 0 };
        replies.push(if is_large && returned > RESULT_BYTES_MAX {
            caught(omitted(), &mut limits)
        } else {
            reply
        });
    }
    Ok((replies, limits))
}

#[cold]
fn caught(error: Error, limits: &mut Vec<Limit>) -> Reply {
    limits.extend(error.limit);
    error.into()
}

impl Database {
    /// Runs a command, a script, or a transaction that begins with [`transaction_start`](crate::transaction_start).
    pub fn run_program(&mut self, program: &Program, environment: &mut Environment) -> Output {
        let Some(instructions) = self.check_watches(&program.instructions) else {
            return Output::WatchFailed;
        };
        let may_block = instructions.len() == program.instructions.len() && !program.has_script();
        self.run.progress().cursors = Some(environment.cursors.clone());
        let mut host = Host::of_database(program, self);
        let replies = run_instructions(instructions, &mut host, environment);
        if !host.time_used.is_zero() {
            environment.charge(host.time_used);
        }
        let publications = host.into_publications();
        self.suggest_backlogs();
        if let Err(error) = &replies {
            self.run.note_abort(error);
        }
        if !may_block {
            self.unblock();
        }
        match self.check_failure().and(replies) {
            Ok((replies, limits)) => Output::Finished { replies, publications, limits },
            Err(error) => {
                self.discard_writes();
                error.into()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::collection::{Element, Kind, encode};
    use quorate_wire::Script;

    use super::*;
    use crate::OwnedArgs;

    /// Each command takes a millisecond, and the third is one too many.
    #[derive(Debug)]
    struct SlowCommands;

    impl Interpreter for SlowCommands {
        fn run(&mut self, _: &Script, _: &mut Host<'_>) -> Result<Reply, Error> {
            unreachable!("these programs have no script")
        }

        fn run_timed(&mut self, args: &Args<'_>, host: &mut Host<'_>) -> Result<Reply, Error> {
            host.time_used += Duration::from_millis(1);
            if host.time_used.as_millis() < 3 {
                host.run_command(args)
            } else {
                Err(Error::from("slow").aborting())
            }
        }
    }

    fn run(state: &mut KeyState, lines: &[&str]) -> Output {
        let instruction = |line: &&str| line.split(' ').collect::<OwnedArgs>().args().to_instruction();
        let program = Program { instructions: lines.iter().map(instruction).collect(), ..Program::default() };
        let mut environment =
            Environment { interpreter: Some(Box::new(SlowCommands)), ..Environment::default() };
        run_program(&program, Some(b"k"), state, &mut environment)
    }

    #[test]
    fn all_commands_that_block_have_a_first_letter_that_is_looked_up() {
        for command in crate::table::COMMANDS.iter().filter(|command| command.has(Flag::Blocks)) {
            assert!(command.name.starts_with(['b', 'x']), "{}", command.name);
        }
    }

    #[test]
    fn no_command_of_the_previous_release_counts_as_newer() {
        let instructions =
            ["HSETEX", "SET", "DBSIZE", "NOPE", "PFADD"].map(|name| crate::instruction([name]));
        let program = Program { instructions: instructions.into_iter().collect(), ..Program::default() };
        assert_eq!(newer_commands(&program), []);
    }

    #[test]
    fn every_command_of_a_transaction_counts_against_its_time() {
        for lines in [["SETBIT k 8000000 1", "BITCOUNT k", "BITPOS k 1"], ["SADD k a", "SSCAN k 0", "DEL k"]]
        {
            let mut state = KeyState { value_bytes_max: 1 << 20, ..KeyState::default() };
            assert_eq!(run(&mut state, &lines), Output::aborted("ERR slow".into()));
            assert!(state.value.is_none() && !state.is_written);
        }
    }

    #[test]
    fn a_pop_of_a_whole_list_returns_all_that_it_removes() {
        let list = encode(Kind::List, std::iter::repeat_n(Element::new(b"a"), 250_000)).unwrap();
        let mut state = KeyState { value: Some(list), value_bytes_max: 1 << 20, ..KeyState::default() };
        let Output::Finished { replies, .. } = run(&mut state, &["LPOP k 250000"]) else { panic!("aborted") };
        assert!(replies[0].bytes() > RESULT_BYTES_MAX);
        assert!(replies == [Reply::Array(vec![Reply::Bulk("a".into()); 250_000])] && state.value.is_none());
    }

    #[test]
    fn a_read_that_repeats_a_value_beyond_the_limit_gets_no_result() {
        let mut state = KeyState { value: Some(vec![b'a'; 1 << 20].into()), ..KeyState::default() };
        let Output::Finished { replies, .. } = run(&mut state, &["MGET k k k k k k k k k"]) else {
            panic!("aborted")
        };
        assert!(matches!(&replies[..], [Reply::Error(error)] if error.starts_with("NORESULT ")));
    }

    #[test]
    fn a_small_range_does_not_keep_its_value_in_memory() {
        let mut state = KeyState { value: Some(vec![b'a'; 1_000].into()), ..KeyState::default() };
        let Output::Finished { replies, .. } = run(&mut state, &["GETRANGE k 0 1"]) else {
            panic!("aborted")
        };
        assert_eq!(replies, [Reply::Bulk("aa".into())]);
        assert!(state.value.unwrap().is_unique());
    }
}
