//! Tells the [`Timing`](crate::timing::Timing) of a connection when commands start, and counts those that end at once.

use bytes::Bytes;
use quorate_commands::{Args, Code};
use quorate_wire::Traffic;

use crate::command_stats::CommandStats;
use crate::context::Context;
use crate::pipeline::Pipeline;

/// The errors for which Redis counts a call as rejected instead of failed.
const REJECTIONS: [Code; 3] = [Code::NoAuth, Code::NoPerm, Code::WrongArity];

impl Pipeline {
    /// Notes that the command `args` starts, which begins at byte `base` of `buffer`.
    #[inline]
    pub(crate) fn begin_array(&mut self, buffer: &Bytes, base: usize, args: &Args<'_>, context: &Context) {
        self.timing.current.base = base as u32;
        if !self.timing.has_buffer(buffer) {
            self.begin_source(Some(buffer), args, context);
        }
    }

    /// The same for the first command of a buffer, or for one that is not an array in a buffer.
    #[inline(never)]
    pub(crate) fn begin_source(&mut self, buffer: Option<&Bytes>, args: &Args<'_>, context: &Context) {
        if self.pending.is_empty() {
            self.timing.restart(context.now.mono);
        }
        self.timing.keep(buffer, args, self.pending.positions(), context.settings.keyspace);
    }

    /// Counts the current command, unless it is pending.
    #[inline]
    pub(crate) fn count_if_answered(&mut self, context: &Context, stats: &mut CommandStats) {
        if self.timing.current.number != 0 {
            self.count_answered(context, stats);
        }
    }

    #[inline(never)]
    fn count_answered(&mut self, context: &Context, stats: &mut CommandStats) {
        let command = std::mem::take(&mut self.timing.current);
        context.counters.add(Traffic::Errors, self.has_failed.into());
        stats.of(command.number).failed += u64::from(std::mem::take(&mut self.has_failed));
        self.timing.count(command, self.pending.next_position(), 0, context, stats);
    }

    /// Counts the current command, which did not start because of an error with `code`. It never enters the slow log, as
    /// its arguments may be anything, such as a misplaced password.
    pub(crate) fn count_refused(&mut self, code: Code, stats: &mut CommandStats) {
        let calls = stats.of(std::mem::take(&mut self.timing.current).number);
        if REJECTIONS.contains(&code) {
            calls.rejected += 1;
        } else {
            (calls.count, calls.failed) = (calls.count + 1, calls.failed + 1);
        }
    }

    /// Frees the arguments of the commands so far, if all have their replies.
    #[inline]
    pub(crate) fn release_arguments(&mut self) {
        if self.pending.is_empty() {
            self.timing.release();
        }
    }

    /// Lets the time of a finished command begin again, because it has only waited for its client to read earlier replies.
    pub(crate) fn discount_slow_reader(&mut self, context: &Context) {
        if self.pending.oldest_done().is_some() {
            self.timing.restart(context.now.mono);
        }
    }
}
