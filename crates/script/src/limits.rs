//! The limits of a script, and their messages.

use std::time::Duration;

use quorate_commands::Aborted;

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

/// A limit that stopped a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// `script_time_max`.
    Time,
    /// `script_memory_max`.
    Memory,
    /// `script_depth_max`.
    Depth,
    /// `script_pattern_steps_max`.
    PatternSteps,
}

/// Why a script ended without a reply of its own.
#[derive(Debug)]
pub(crate) enum Stop {
    Limit(Limit),
    Aborted(Aborted),
}

impl Limits {
    /// Limits on processor time and on memory.
    pub const fn new(time_max: Duration, memory_bytes_max: usize) -> Limits {
        Limits { time_max, memory_bytes_max }
    }

    /// The error reply to a script that reached `limit`.
    pub(crate) fn error(&self, limit: Limit) -> Aborted {
        let (what, remedy) = match limit {
            Limit::Time => (
                format!("took more than {} ms (script_time_max)", self.time_max.as_millis()),
                "Do less in one script or transaction, or raise the limit",
            ),
            Limit::Memory => (
                format!("needed more than {} bytes (script_memory_max)", self.memory_bytes_max),
                "Use smaller values, or raise the limit",
            ),
            Limit::Depth => (
                format!("returned more than {DEPTH_MAX} nested tables (script_depth_max)"),
                "Check whether a table contains itself",
            ),
            Limit::PatternSteps => (
                format!(
                    "used a pattern that may need more than {PATTERN_STEPS_MAX} comparisons at once (script_pattern_steps_max)"
                ),
                "Use a shorter string, or shorter sets in the pattern",
            ),
        };
        Aborted(format!("UNSUPPORTED the script {what}; nothing was written. {remedy}."))
    }
}
