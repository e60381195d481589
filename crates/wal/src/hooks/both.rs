//! [`Hooks`] for pairs and `Arc`s.
//!
//! Invariant: every method is forwarded; a forgotten one would silently do nothing.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use super::{BatchReport, Hooks, RecoveryReport};
use crate::{Error, Lsn};

/// Implements every method of [`Hooks`] as `$forward(self, call)`.
macro_rules! forward_hooks {
    ($forward:ident) => {
        forward_hooks!($forward, on_append(last: Lsn, records: u64, payload_bytes: u64));
        forward_hooks!($forward, on_batch(batch: &BatchReport));
        forward_hooks!($forward, on_sync(took: Duration));
        forward_hooks!($forward, on_rotate(index: u64));
        forward_hooks!($forward, on_recycle(index: u64));
        forward_hooks!($forward, on_recover(recovery: &RecoveryReport));
        forward_hooks!($forward, on_poison(cause: &Error));
    };
    ($forward:ident, $method:ident($($name:ident: $type:ty),*)) => {
        fn $method(&self, $($name: $type),*) {
            $forward(self, |hooks| hooks.$method($($name),*));
        }
    };
}

/// Calls both in order, the second even if the first panics. For more, nest them: `(a, (b, c))`.
///
/// ```
/// use quorate_wal::{Hooks, Lsn, Options};
/// use std::sync::Arc;
/// use std::sync::atomic::{AtomicU64, Ordering};
///
/// #[derive(Default)]
/// struct Rotations(AtomicU64);
/// impl Hooks for Rotations {
///     fn on_rotate(&self, _index: u64) {
///         self.0.fetch_add(1, Ordering::Relaxed);
///     }
/// }
///
/// #[derive(Default)]
/// struct Appended(AtomicU64);
/// impl Hooks for Appended {
///     fn on_append(&self, _last: Lsn, records: u64, _payload_bytes: u64) {
///         self.0.fetch_add(records, Ordering::Relaxed);
///     }
/// }
///
/// let appended = Arc::new(Appended::default()); // kept, to be read
/// let options = Options::new("/var/lib/orders").hooks(Arc::new((appended.clone(), Rotations::default())));
/// ```
impl<A: Hooks, B: Hooks> Hooks for (A, B) {
    forward_hooks!(both);
}

fn both(pair: &(impl Hooks, impl Hooks), call: impl Fn(&dyn Hooks)) {
    let first = catch_unwind(AssertUnwindSafe(|| call(&pair.0)));
    call(&pair.1);
    if let Err(panic) = first {
        resume_unwind(panic);
    }
}

/// Forwards to the inner hooks, so that their owner can keep a handle.
impl<H: Hooks + ?Sized> Hooks for Arc<H> {
    forward_hooks!(inner);
}

fn inner<H: ?Sized>(hooks: &Arc<H>, call: impl Fn(&H)) {
    call(hooks);
}
