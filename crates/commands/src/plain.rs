//! Runs one command on plain values without a [`Database`](crate::Database), which would cost far more than the command.
//!
//! A value is *plain* if it is a string, or a collection that is too small to become a tree. Commands have no effect besides that on
//! their [`KeyState`], so an attempt can be given up at any point. That happens whenever a `Database` would do more than run the
//! command: for a tree, an expired key, a key that is written twice, a limit or an error. The request then runs on a `Database`.

use bytes::Bytes;
use quorate_types::Head;
use quorate_types::collection::has_mark;
use quorate_wire::{ExpiryRequest, Instruction, Program, Reply};

use crate::args::Args;
use crate::database::{check_name, flat_bytes_max};
use crate::records::{Conditions, Guess, Need, Stored};
use crate::spec::{Flag, Group, Keys, Spec};
use crate::state::KeyState;
use crate::statement::{Context, Parse, Statement};
use crate::table::{find, run_statement};
use crate::usage::{ACCESS_STEPS, RESULT_BYTES_MAX, Usage};

/// What a command has done to plain values. The fields mean the same as in [`Finished`](crate::Finished).
#[derive(Debug)]
pub struct Plain {
    /// Its reply.
    pub reply: Reply,
    /// The new state of each record that it has written.
    pub writes: Vec<(Bytes, Stored)>,
    /// The records that it took for absent without knowing.
    pub guessed: Vec<Guess>,
}

/// Returns the state of a key, or `None` if that is unknown. For [`Need::Summary`], any value but a head may be replaced by another.
type LookUp<'a> = &'a dyn Fn(&[u8], Need) -> Option<Stored>;

/// Runs `program` as a small run would, or returns `None` if that needs a `Database`. It records no events, and does not find out
/// whether the data grows.
pub fn run_plain(program: &Program, conditions: &Conditions, look_up: LookUp<'_>) -> Option<Plain> {
    let [Instruction::Command(buffer, spans)] = &program.instructions[..] else { return None };
    let args = Args::new(buffer, 0, spans);
    let command = find(args.at(0)).filter(|command| command.takes(args.len()) && may_be_plain(command))?;
    let usage = Usage { may_become_large: true, steps: args.len() * (1 + ACCESS_STEPS), ..Usage::default() };
    let mut attempt =
        Attempt { command, args, conditions, look_up, usage, writes: Vec::new(), guessed: Vec::new() };
    let reply = attempt.run().filter(|reply| reply.bytes() <= RESULT_BYTES_MAX)?;
    let Attempt { mut writes, guessed, .. } = attempt;
    writes.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
    // The second write of a key has not seen the first.
    writes.is_sorted_by(|(a, _), (b, _)| a < b).then_some(Plain { reply, writes, guessed })
}

/// Whether `command` is worth parsing. Its first argument is a key then.
fn may_be_plain(command: &Spec<Parse>) -> bool {
    matches!(command.keys, Keys::ONE | Keys::ALL | Keys::PAIRS)
        && command.group != Group::Stream
        && !command.has(Flag::Blocks)
}

struct Attempt<'a> {
    command: &'a Spec<Parse>,
    args: Args<'a>,
    conditions: &'a Conditions,
    look_up: LookUp<'a>,
    /// It is at least what a `Database` would count.
    usage: Usage,
    writes: Vec<(Bytes, Stored)>,
    guessed: Vec<Guess>,
}

impl Attempt<'_> {
    fn run(&mut self) -> Option<Reply> {
        let (args, Conditions { wall_ms, value_bytes_max, .. }) = (self.args, *self.conditions);
        match (self.command.verb)(&args, Context { wall_ms, value_bytes_max: value_bytes_max as usize })
            .ok()?
        {
            Statement::Reply(_) | Statement::Across(_) => None,
            Statement::Get => self.string(1),
            Statement::GetEach(keys) => {
                let mut values = Vec::with_capacity(keys);
                (1..=keys).try_for_each(|at| self.string(at).map(|value| values.push(value)))?;
                Some(Reply::Array(values))
            }
            Statement::PutEach(_) => (1..args.len()).step_by(2).try_fold(Reply::OK, |_, at| {
                self.run_on(at, Statement::Put(args.bytes(at + 1), ExpiryRequest::Never))
            }),
            Statement::CountExisting(_) => self.count(|| Statement::CountExisting(1)),
            Statement::Delete | Statement::Unlink => self.count(|| Statement::Delete),
            statement => self.run_on(1, statement),
        }
    }

    /// The string in the key that argument `at` names.
    fn string(&mut self, at: usize) -> Option<Reply> {
        let Stored { value, .. } = self.open(at, Need::Value)?;
        (!value.as_deref().is_some_and(has_mark)).then(|| value.into())
    }

    /// Runs a statement on each argument, and adds up the replies.
    fn count(&mut self, statement: fn() -> Statement) -> Option<Reply> {
        let mut keys = 1..self.args.len();
        let add = |sum, at| Some(sum + i64::from(self.run_on(at, statement())? == Reply::Integer(1)));
        keys.try_fold(0, add).map(Reply::Integer)
    }

    /// Runs `statement` on the key that argument `at` names.
    fn run_on(&mut self, at: usize, statement: Statement) -> Option<Reply> {
        let Conditions { wall_ms, value_bytes_max, version, .. } = *self.conditions;
        let is_put = matches!(statement, Statement::Put(..));
        let Stored { value, expires_at_ms, version: read } = self.open(at, statement.need())?;
        let mut key = KeyState {
            expires_at_ms: expires_at_ms.filter(|_| value.is_some()),
            value,
            versions: read.zip(read),
            wall_ms,
            value_bytes_max,
            seed: KeyState::nth_random(self.conditions.seed(), 1),
            ..KeyState::default()
        };
        let reply = run_statement(self.command, statement, &mut key).ok().filter(|_| !key.is_oversized)?;
        if key.is_written {
            key.end_sequence();
            self.usage.written_values += self.args.at(at).len() + key.bytes().len();
            self.check(key.bytes())?;
            // A slice keeps the whole command in memory, which the value of a put does anyway.
            let shares = is_put && key.value.is_some();
            let name = if shares { self.args.bytes(at) } else { Bytes::copy_from_slice(self.args.at(at)) };
            let KeyState { value, expires_at_ms, .. } = key;
            if self.writes.is_empty() {
                self.writes = Vec::with_capacity(1);
            }
            self.writes.push((name, Stored { value, expires_at_ms, version: Some(version) }));
        }
        Some(reply)
    }

    /// The state of the key that argument `at` names. An empty value stands for one that is not needed.
    #[inline]
    fn open(&mut self, at: usize, need: Need) -> Option<Stored> {
        let name = self.args.at(at);
        check_name(name).ok()?;
        let mut stored = (self.look_up)(name, need).unwrap_or_else(|| {
            self.guessed.push(Guess { key: Bytes::copy_from_slice(name), need });
            Stored::default()
        });
        if let Some(value) = &mut stored.value
            && need == Need::Summary
            && Head::parse(value).is_none()
        {
            *value = Bytes::new();
        }
        let value = stored.value.as_deref().unwrap_or_default();
        self.usage.read += name.len() + value.len();
        self.check(value)?;
        stored.expires_at_ms.is_none_or(|at_ms| at_ms > self.conditions.wall_ms).then_some(stored)
    }

    /// Fails unless `value` is plain, and no limit is exceeded.
    #[inline]
    fn check(&self, value: &[u8]) -> Option<()> {
        let is_small =
            || value.len() <= flat_bytes_max(self.conditions.page_bytes) && Head::parse(value).is_none();
        ((!has_mark(value) || is_small()) && self.usage.excess(self.conditions).is_none()).then_some(())
    }
}

#[cfg(test)]
mod tests;
