//! Counts and times the commands of a connection, and adds the slow ones to the node's log.
//!
//! The time of a command begins when it is the oldest one without a reply. So a slow command does not make those behind it in
//! a pipeline look slow, and a connection adds at most one entry to the log in each period of the threshold.
//!
//! Whether a command is slow is known only at its end. To copy the arguments of every command would cost too much, so the
//! buffers of pending commands are kept, up to [`KEPT_BYTES_MAX`], and a slow command is parsed again.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_commands::{Args, Flag, Group};
use quorate_types::{KeyspaceId, Mono};

use crate::command_stats::CommandStats;
use crate::context::Context;
use crate::limits::AuthState;
use crate::parse::{Parser, Step};
use crate::pending::Started;
use crate::slow_commands::{SlowCommand, Words, abbreviate, redact};

/// The commands of further buffers are abbreviated when they start.
const KEPT_BYTES_MAX: usize = 1 << 20;
/// The capacity for sources that an idle connection keeps.
const IDLE_CAPACITY: usize = 4;

/// Where the arguments of the commands from a position on are.
#[derive(Debug)]
struct Source {
    first_position: u64,
    /// It is kept here, because a later `SELECT` may finish before these commands do.
    keyspace: KeyspaceId,
    arguments: Arguments,
}

#[derive(Debug)]
enum Arguments {
    Buffer(Bytes),
    OfOneCommand(Words),
}

/// The clock of the oldest command of a connection, and the arguments of the pending ones.
#[derive(Debug, Default)]
pub(crate) struct Timing {
    /// The command that is being started, until it is pending or answered.
    pub(crate) current: Started,
    oldest_since: Mono,
    sources: VecDeque<Source>,
    kept_bytes: usize,
    /// The address of the buffer of the newest source, or 0 if the next command needs a new source.
    newest_buffer: usize,
}

impl Timing {
    /// Lets the time of the oldest command begin now.
    #[inline]
    pub(crate) fn restart(&mut self, now: Mono) {
        self.oldest_since = now;
    }

    /// Whether the arguments in `buffer` are kept already.
    #[inline]
    pub(crate) fn has_buffer(&self, buffer: &Bytes) -> bool {
        self.newest_buffer == buffer.as_ptr().addr()
    }

    /// Makes the next command get a source of its own.
    pub(crate) fn end_source(&mut self) {
        self.newest_buffer = 0;
    }

    /// Keeps the arguments of the command that starts, and those of all later ones in `buffer` if that fits. `pending` has
    /// the positions of the earlier commands.
    pub(crate) fn keep(
        &mut self,
        buffer: Option<&Bytes>,
        args: &Args<'_>,
        pending: std::ops::Range<u64>,
        keyspace: KeyspaceId,
    ) {
        // A source is unused if the next one begins at or before the oldest command.
        let is_unused = |sources: &VecDeque<Source>| {
            sources.get(1).map_or(pending.end, |next| next.first_position) <= pending.start
        };
        while is_unused(&self.sources)
            && let Some(source) = self.sources.pop_front()
        {
            self.kept_bytes -=
                if let Arguments::Buffer(buffer) = source.arguments { buffer.len() } else { 0 };
        }
        let buffer = buffer.filter(|buffer| self.kept_bytes + buffer.len() <= KEPT_BYTES_MAX);
        self.newest_buffer = buffer.map_or(0, |buffer| buffer.as_ptr().addr());
        self.kept_bytes += buffer.map_or(0, Bytes::len);
        let arguments = buffer
            .map_or_else(|| Arguments::OfOneCommand(abbreviate(args)), |it| Arguments::Buffer(it.clone()));
        self.sources.push_back(Source { first_position: pending.end, keyspace, arguments });
    }

    /// Frees the arguments. No command may be pending.
    #[inline(never)]
    pub(crate) fn release(&mut self) {
        self.sources.clear();
        if self.sources.capacity() > IDLE_CAPACITY {
            self.sources.shrink_to(IDLE_CAPACITY);
        }
        (self.kept_bytes, self.newest_buffer) = (0, 0);
    }

    /// Counts the oldest command, which is at `position`, and lets the time of the next one begin.
    #[inline]
    pub(crate) fn finish(
        &mut self,
        command: Started,
        position: u64,
        context: &Context,
        stats: &mut CommandStats,
    ) {
        let now = context.now.mono;
        let nanos = now.0.saturating_sub(std::mem::replace(&mut self.oldest_since, now).0);
        self.count(command, position, nanos, context, stats);
    }

    /// Counts a command that took `nanos`.
    #[expect(clippy::inline_always, reason = "a call would take more instructions than the counting")]
    #[inline(always)]
    pub(crate) fn count(
        &self,
        command: Started,
        position: u64,
        nanos: u64,
        context: &Context,
        stats: &mut CommandStats,
    ) {
        let calls = stats.of(command.number);
        calls.count += 1;
        calls.nanos = calls.nanos.wrapping_add(nanos);
        if context.slow_commands.is_slow(nanos) {
            self.log(command, position, nanos, context);
        }
    }

    #[cold]
    fn log(&self, command: Started, position: u64, nanos: u64, context: &Context) {
        let source = self.sources.iter().rfind(|source| source.first_position <= position);
        let Some(source) = source.filter(|_| command.number != 0) else { return };
        let Some(words) = source.words(command.base as usize, context) else { return };
        let label = &context.labels[usize::from(command.number)];
        context.slow_commands.add(SlowCommand {
            wall_ms: context.now.wall_ms,
            nanos,
            words: if label.flags.contains(&Flag::Secret) { redact(words) } else { words },
            keyspace: if label.group == Group::PubSub {
                context.settings.about.channels_keyspace()
            } else {
                source.keyspace
            },
            client_addr: context.peer.addr.clone(),
            client_name: context.session.name.clone(),
        });
    }
}

impl Source {
    /// The command at byte `base`. `None`: it exceeds a limit that was lowered since it started.
    fn words(&self, base: usize, context: &Context) -> Option<Words> {
        let buffer = match &self.arguments {
            Arguments::Buffer(buffer) => buffer,
            Arguments::OfOneCommand(words) => return Some(words.clone()),
        };
        let mut parser = Parser::default();
        let step = parser.step(buffer.get(base..)?, &context.settings.limits, AuthState::Authenticated);
        matches!(step, Ok(Step::Command { .. }))
            .then(|| abbreviate(&Args::new(buffer, base, &parser.take_spans())))
    }
}
