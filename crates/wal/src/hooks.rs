//! Callbacks for metrics and traces.
//!
//! Invariant: the log has the same bytes, marks and errors with and without hooks (Pebble issue 6031: a watermark that
//! moved only while a histogram was set). Only a hook that panics stops it.

use std::fmt;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use crate::{Error, LogId, Lsn, TailState};

mod both;
#[cfg(feature = "metrics")]
mod to_metrics;
#[cfg(feature = "tracing")]
mod to_tracing;

#[cfg(feature = "metrics")]
pub use to_metrics::MetricsHooks;
#[cfg(feature = "tracing")]
pub use to_tracing::TracingHooks;

/// Receives the log's events. Every method does nothing by default.
///
/// Hooks run in the thread that does the work, without a lock except for [`Hooks::on_append`]. They must not block. A panic
/// is caught and stops the log like a failed write ([`Error::Poisoned`], action "call a hook"): durable records are
/// acknowledged, and no waiter hangs. Two hooks always run in the caller's thread and pass a panic on to it: after
/// [`Hooks::on_recover`] the log is not open, after [`Hooks::on_append`] it continues.
///
/// Also implemented for pairs and [`Arc`]s. See the features `metrics` (`MetricsHooks`) and `tracing` (`TracingHooks`).
#[allow(unused_variables, reason = "the defaults do nothing")]
pub trait Hooks: Send + Sync {
    // Add new methods to `forward_hooks!` too.
    /// Records up to `last` were staged, and stay so even if this panics. Called *with* the staging lock: only count here,
    /// any call to the log deadlocks.
    fn on_append(&self, last: Lsn, records: u64, payload_bytes: u64) {}
    /// A batch was written, and synced if required.
    fn on_batch(&self, batch: &BatchReport) {}
    /// A sync of the active segment succeeded. Syncs within a rotation are not reported.
    fn on_sync(&self, took: Duration) {}
    /// The log changed to segment `index`.
    fn on_rotate(&self, index: u64) {}
    /// Segment `index` was recycled.
    fn on_recycle(&self, index: u64) {}
    /// The log was opened. Replay has not begun.
    fn on_recover(&self, recovery: &RecoveryReport) {}
    /// The log stopped permanently. Called once.
    fn on_poison(&self, cause: &Error) {}
}

/// A batch that was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BatchReport {
    /// Its last record.
    pub last_lsn: Lsn,
    /// Records in it; none, if it only synced or marked.
    pub records: u64,
    /// Bytes of its frames.
    pub bytes: u64,
    /// Whether it synced.
    pub synced: bool,
    /// How long its first record was queued: for a leader, the previous batch or the group delay. Records left over from a
    /// full segment count from the first record of the original batch. Zero without records.
    pub queue_wait: Duration,
}

/// The result of recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecoveryReport {
    /// Which log it is.
    pub log_id: LogId,
    /// The oldest record.
    pub oldest_lsn: Lsn,
    /// The last record.
    pub last_lsn: Lsn,
    /// How the log had ended.
    pub tail: TailState,
    /// Records copied, because no later write confirmed them.
    pub copied_records: u64,
}

/// The hooks, if any.
#[derive(Clone, Default)]
pub(crate) struct Listener(pub(crate) Option<Arc<dyn Hooks>>);

impl Listener {
    #[inline]
    pub(crate) fn notify(&self, call: impl FnOnce(&dyn Hooks)) {
        if let Some(hooks) = &self.0 {
            call(&**hooks);
        }
    }
}

/// Calls user code and converts a panic into an error.
pub(crate) fn catch_panic(call: impl FnOnce()) -> Result<(), io::Error> {
    // Broken invariants in the callee are its owner's concern.
    catch_unwind(AssertUnwindSafe(call)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref().copied());
        io::Error::other(format!("it panicked: {}", text.unwrap_or("no message")))
    })
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Hooks" } else { "no hooks" })
    }
}
