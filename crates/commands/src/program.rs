//! Runs a program on the state of its key.
//!
//! As in Redis, a command that fails does not undo the commands before it. Only an [`Aborted`] does: the key is then restored
//! to the state that it had before the program.

use std::time::Duration;

use quorate_types::{Mono, mutant};
use quorate_wire::{CommandError, Instruction, Output, Program, Reply};

use crate::args::Args;
use crate::host::{Aborted, Host, Interpreter, RESULT_BYTES_MAX};
use crate::spec::Access;
use crate::state::KeyState;
use crate::table::find;

/// Replies up to this size, such as `OK` and errors, are returned even beyond [`RESULT_BYTES_MAX`].
const SMALL_REPLY_BYTES: usize = 256;
/// How far slow programs may exceed their share of a shard's time, which is four fifths.
const BURST: Duration = Duration::from_millis(10);
/// The time that other requests get at least after a program that took longer than [`BURST`].
const PAUSE: Duration = Duration::from_millis(10);
/// A transaction with up to this many commands never waits for time.
const FEW_INSTRUCTIONS: usize = 2;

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
}

fn may_be_slow(program: &Program) -> bool {
    program.has_script() || program.instructions.len() > FEW_INSTRUCTIONS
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
    let mut host = Host::new(program, key, state);
    let replies = run_instructions(&program.instructions, &mut host, environment);
    if may_be_slow(program) {
        environment.busy_until = environment.busy_until + host.time_used * 5 / 4;
        environment.owes_pause |= host.time_used > BURST;
    }
    match replies {
        Ok(replies) => Output::Finished { replies, publications: host.into_publications() },
        Err(Aborted(error)) => {
            if let Some(before) = before {
                *state = before;
            }
            Output::Aborted(error)
        }
    }
}

fn run_instructions(
    instructions: &[Instruction],
    host: &mut Host<'_>,
    environment: &mut Environment,
) -> Result<Vec<Reply>, Aborted> {
    let omitted = || Reply::Error(format!("NORESULT {}", CommandError::ResultsTooLarge));
    let (mut replies, mut returned) = (Vec::with_capacity(instructions.len()), 0);
    for instruction in instructions {
        let reply = match instruction {
            Instruction::Reply(reply) => reply.clone(),
            Instruction::Command(buffer, spans) => {
                let args = Args::new(buffer, 0, spans);
                let only_reads = || find(args.at(0)).is_some_and(|command| command.access == Access::Read);
                match &mut environment.interpreter {
                    _ if returned > RESULT_BYTES_MAX && only_reads() => omitted(),
                    Some(interpreter) if instructions.len() > 1 && host.has_large_collection() => {
                        interpreter.run_timed(&args, host)?
                    }
                    _ => host.run_command(&args)?,
                }
            }
            Instruction::Script(script) => {
                let refused =
                    || Aborted("UNSUPPORTED this node was built without scripts; nothing was written".into());
                host.run_script(script, environment.interpreter.as_deref_mut().ok_or_else(refused)?)?
            }
        };
        let bytes = reply.bytes();
        let is_large = bytes > SMALL_REPLY_BYTES;
        returned += if is_large { bytes } else { 0 };
        replies.push(if is_large && returned > RESULT_BYTES_MAX { omitted() } else { reply });
    }
    Ok(replies)
}
