//! Keeps mapped files from being overwritten.
//!
//! A memory map (feature `mmap`) must not change, but recycled segments are overwritten under the same inode. So a reader
//! that maps a segment keeps a [`Hold`] with the map.
//!
//! Invariants:
//! - while a hold exists, retired segments are removed instead of reused; removing a file leaves its maps intact;
//! - once a segment is kept for reuse, no more holds are granted: replay then uses buffers, checked after copying;
//! - a hold keeps the directory locked, even after the log is dropped; none is granted without the lock.
//!
//! So no process that respects the lock changes mapped bytes. Only recovered segments are mapped, and the log that
//! recovered them never appends to them.

use std::sync::{Arc, PoisonError, Weak};

use crate::directory::SharedLock;
use crate::io::LockGuard;
use crate::sync::{Mutex, MutexGuard};

/// Decides whether recovered segments may be mapped, and whether retired ones may be reused.
#[derive(Clone)]
pub(crate) struct Holds(Arc<HoldTable>);

struct HoldTable {
    #[cfg_attr(not(feature = "mmap"), expect(dead_code, reason = "only maps take holds"))]
    lock: Weak<Box<dyn LockGuard>>,
    state: Mutex<State>,
}

enum State {
    Held(usize),
    /// A segment is reused, or may be.
    Over,
}

/// The lock of a log's directory, shared with the holds.
struct LogLock(SharedLock);

impl LockGuard for LogLock {
    fn is_held(&self) -> bool {
        self.0.is_held()
    }
}

impl Holds {
    /// The holds for the directory that `lock` protects, and the log's share of the lock.
    pub(crate) fn under(lock: SharedLock) -> (Self, Box<dyn LockGuard>) {
        let table = HoldTable { lock: Arc::downgrade(&lock), state: Mutex::new(State::Held(0)) };
        (Self(Arc::new(table)), Box::new(LogLock(lock)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a retired segment may be reused. If so, no more holds are granted.
    pub(crate) fn allow_reuse(&self) -> bool {
        let mut state = self.state();
        if matches!(*state, State::Held(1..)) {
            return false;
        }
        *state = State::Over;
        true
    }
}

/// Keeps the recovered segments unchanged until dropped.
#[cfg(feature = "mmap")]
pub(crate) struct Hold {
    holds: Holds,
    #[expect(dead_code, reason = "keeps the directory locked")]
    lock: SharedLock,
}

#[cfg(feature = "mmap")]
impl Holds {
    /// A hold, unless segments may be reused or the directory is unlocked.
    pub(crate) fn take(&self) -> Option<Hold> {
        let lock = self.0.lock.upgrade()?;
        let mut state = self.state();
        let State::Held(count) = &mut *state else { return None };
        *count += 1;
        Some(Hold { holds: self.clone(), lock })
    }
}

#[cfg(feature = "mmap")]
impl Drop for Hold {
    fn drop(&mut self) {
        if let State::Held(count) = &mut *self.holds.state() {
            *count -= 1;
        }
    }
}
