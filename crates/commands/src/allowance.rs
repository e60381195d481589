//! The limits of a large run, and the errors of one that exceeds them.

use std::time::Duration;

use quorate_types::Limit;

use crate::error::Error;

/// The memory and the time of a large run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    /// The memory for its reads, writes, scripts and results together.
    pub bytes: usize,
    /// The processor time for all its attempts.
    pub time_max: Duration,
    /// The processor time that earlier attempts have used.
    pub time_used: Duration,
}

impl Allowance {
    /// The error of a run that needs more memory.
    pub fn memory_error(self) -> Error {
        refusal(Limit::SerialWorkBytes, &format!("needs more than {} bytes of memory", self.bytes))
    }

    /// The error of a run that needs more time.
    pub fn time_error(self) -> Error {
        refusal(Limit::SerialTime, &format!("takes more than {} ms", self.time_max.as_millis()))
    }

    /// The processor time for the current attempt.
    pub fn time_left(self) -> Duration {
        self.time_max.saturating_sub(self.time_used)
    }
}

fn refusal(limit: Limit, what: &str) -> Error {
    let remedy = "Raise that setting in [limits], or split the request";
    Error::exceeds(limit, format!("the request {what} ({limit}); nothing was written. {remedy}")).aborting()
}
