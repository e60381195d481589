//! The limits of a script, and their messages.

use std::time::Duration;

use quorate_commands::Error;
use quorate_types::Limit;

/// The deepest nesting of tables in a reply, in JSON or in MessagePack. It bounds the recursion of the code that converts them.
pub(crate) const DEPTH_MAX: usize = 128;
/// The most arguments or results of a function of the library, as in Lua 5.1.
pub(crate) const VALUES_MAX: usize = 8_000;
/// The most comparisons that one step of a pattern may need.
pub(crate) const PATTERN_STEPS_MAX: usize = 1 << 26;

/// What the scripts of one program may use.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub(crate) time_max: Duration,
    pub(crate) memory_bytes_max: usize,
}

/// What a script has used too much of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Excess {
    Time,
    Memory,
    Depth,
    PatternSteps,
}

impl Excess {
    pub(crate) fn limit(self) -> Limit {
        match self {
            Excess::Time => Limit::ScriptTime,
            Excess::Memory => Limit::ScriptMemory,
            Excess::Depth => Limit::ScriptDepth,
            Excess::PatternSteps => Limit::ScriptPatternSteps,
        }
    }
}

/// Why a script ended without a reply of its own.
#[derive(Debug)]
pub(crate) enum Stop {
    Excess(Excess),
    Aborted(Error),
}

impl Limits {
    /// Limits on processor time and on memory.
    pub const fn new(time_max: Duration, memory_bytes_max: usize) -> Limits {
        Limits { time_max, memory_bytes_max }
    }

    /// The error of a script that was stopped for `excess`.
    pub(crate) fn error(&self, excess: Excess) -> Error {
        let (what, remedy) = match excess {
            Excess::Time => (
                format!("took more than {} ms", self.time_max.as_millis()),
                "Do less in one script or transaction, or raise the limit",
            ),
            Excess::Memory => (
                format!("needed more than {} bytes", self.memory_bytes_max),
                "Use smaller values, or raise the limit",
            ),
            Excess::Depth => (
                format!("returned more than {DEPTH_MAX} nested tables"),
                "Check whether a table contains itself",
            ),
            Excess::PatternSteps => (
                format!("used a pattern that may need more than {PATTERN_STEPS_MAX} comparisons at once"),
                "Use a shorter string, or shorter sets in the pattern",
            ),
        };
        let limit = excess.limit();
        Error::exceeds(limit, format!("the script {what} ({limit}); nothing was written. {remedy}."))
    }
}
