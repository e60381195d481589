//! `Debug` for the public handles and their parts.
//!
//! It never prints payloads, which may be secret and large, and takes no lock, so it works while the log hangs.

use std::fmt;

use crate::directory::Directory;
use crate::driver::{Append, Retention, Stager, Tail, Underway, Wal, Watermark};
use crate::inspect::Frames;
use crate::io::FileWriter;
use crate::repair::Salvage;
use crate::task::Prepared;
use crate::testkit::{CrashStates, SimIo};
use crate::{Batch, Machine, Opened, Recovery, Replay, ReplayAhead};

/// `Type { name: value of that method, .. }`
macro_rules! impl_debug {
    ($($type:ident $(<$lifetime:lifetime>)? { $($method:ident),* })*) => {$(
        impl fmt::Debug for $type $(<$lifetime>)? {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($type))
                    $(.field(stringify!($method), &self.$method()))*
                    .finish_non_exhaustive()
            }
        }
    )*};
}

impl_debug! {
    Append { lsn }
    Batch { last_lsn, records, bytes, syncs, rotates }
    CrashStates {}
    Directory {}
    FileWriter { position }
    Frames { header, offset }
    Machine { log_id, marks }
    Prepared {}
    Recovery { log_id, oldest_lsn, last_lsn, tail, copied_records }
    Replay {}
    ReplayAhead {}
    Retention { lsn }
    Salvage {}
    SimIo {}
    Stager<'_> {}
    Tail { next_lsn }
    Underway { last_lsn }
    Wal { durable_lsn, committed_lsn }
    Watermark { lsn }
}

impl fmt::Debug for Opened {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Opened")
            .field("machine", &self.machine)
            .field("recovery", &self.recovery)
            .finish_non_exhaustive()
    }
}
