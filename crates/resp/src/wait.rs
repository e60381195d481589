//! The state of a `WAIT` or `WAITAOF`.

use std::time::Duration;

use quorate_types::Mono;

use crate::encode::Writer;

/// The first pause between two checks; pauses double up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// How many replicas a `WAIT` wants and has found, and when it checks again or gives up.
/// Counts include the first replica, which Redis calls the master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wait {
    wanted: u8,
    /// Replicas known to have the writes.
    have: u8,
    /// Replicas known to have the flushes. No more than these count.
    flushed: u8,
    timeout: Duration,
    /// When it times out, once it has started.
    until: Option<Mono>,
    /// When replicas are checked next.
    due: Mono,
    pause: Duration,
    /// The deadline of each request, milliseconds; 0 for the default.
    pub(crate) request_ms: u32,
    /// Whether it is a `WAITAOF`, whose reply counts the first replica too.
    pub(crate) is_aof: bool,
}

impl Wait {
    /// Waits for `wanted` of `replicas`, not counting the first; a timeout of 0 means forever.
    pub(crate) fn new(wanted: i64, replicas: usize, timeout_ms: u64) -> Wait {
        let others = usize::try_from(wanted).unwrap_or(0).min(replicas.saturating_sub(1));
        let timeout = if timeout_ms == 0 { Duration::MAX } else { Duration::from_millis(timeout_ms) };
        Wait {
            wanted: others as u8 + 1,
            have: 0,
            flushed: u8::MAX,
            timeout,
            until: None,
            due: Mono::default(),
            pause: PAUSE_MIN,
            request_ms: 0,
            is_aof: false,
        }
    }

    /// Updates the number of replicas that have the writes; it never decreases.
    pub(crate) fn with_acked(self, have: Option<u8>) -> Wait {
        Wait { have: self.have.max(have.unwrap_or(0)), ..self }
    }

    /// Updates the number of replicas that have the flushes. The pause ends when they become enough.
    pub(crate) fn with_flushed(self, flushed: u8) -> Wait {
        let due = if self.lacks_flushes() && flushed >= self.wanted { Mono::default() } else { self.due };
        Wait { flushed, due, ..self }
    }

    /// Whether too few replicas are known to have the flushes.
    pub(crate) fn lacks_flushes(&self) -> bool {
        self.flushed < self.wanted
    }

    /// Whether the pause lasts.
    pub(crate) fn is_paused(&self, now: Mono) -> bool {
        now < self.due
    }

    pub(crate) fn has_enough(&self) -> bool {
        self.have >= self.wanted && !self.lacks_flushes()
    }

    /// Whether it has enough replicas or has timed out.
    pub(crate) fn is_over(&self, now: Mono) -> bool {
        self.has_enough() || self.until.is_some_and(|until| now >= until)
    }

    /// Starts a check at `now`.
    pub(crate) fn checking(self, now: Mono) -> Wait {
        let until = self.until.unwrap_or(now + self.timeout);
        // A check is two requests, one after the other.
        let half_ms = until.since(now).as_millis().div_ceil(2);
        let request_ms = if self.has_end() { u32::try_from(half_ms).unwrap_or(u32::MAX) } else { 0 };
        Wait { until: Some(until), request_ms, ..self }
    }

    /// Pauses after a check with too few replicas.
    pub(crate) fn paused(self, now: Mono) -> Wait {
        let due = (now + self.pause).min(self.until.unwrap_or(now));
        Wait { due, pause: (self.pause * 2).min(PAUSE_MAX), ..self }
    }

    pub(crate) fn has_end(&self) -> bool {
        self.timeout < Duration::MAX
    }

    /// The number of replicas to wait for, including the first.
    pub(crate) fn wanted(&self) -> u8 {
        self.wanted
    }

    pub(crate) fn reply(&self, w: &mut Writer<'_>) {
        let have = self.have.min(self.flushed);
        if self.is_aof {
            w.array(2);
            w.count(have.min(1).into());
        }
        w.count(have.saturating_sub(1).into());
    }
}
