//! The time of this machine, by which values expire.

use quorate_wal::{Io as _, StdIo};

/// Milliseconds since the Unix epoch.
pub(crate) fn wall_ms() -> u64 {
    StdIo.unix_ms()
}
