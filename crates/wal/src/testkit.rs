//! A simulated disk, to crash-test this log and *your own* replay code.
//!
//! [`SimIo`] is an in-memory [`Io`](crate::Io) that separates the page cache from durable data. It is deterministic for a
//! seed and a sequence of calls.
//!
//! ```
//! use std::sync::Arc;
//! use quorate_wal::testkit::SimIo;
//! use quorate_wal::{Maintenance, Lsn, Options, Wal};
//!
//! let disk = SimIo::new(7);
//! let options = Options::new("/log").segment_bytes(16 << 10).maintenance(Maintenance::Inline);
//! let (wal, _) = Wal::open(&options, Arc::new(disk.clone()))?;
//! wal.append(1, &[b"safe"])?.wait()?;
//! drop(wal.append(1, &[b"not acknowledged"])?);
//!
//! disk.cut_power();
//! let (_, recovery) = Wal::open(&options, Arc::new(disk.clone()))?;
//! assert_eq!(recovery.last_lsn(), Lsn::new(1));
//! # Ok::<(), quorate_wal::Error>(())
//! ```
//!
//! # What a power cut leaves
//! [`SimIo::cut_power`] draws it from the seed. Per file: un-synced writes are all lost; all kept; kept up to some point
//! with the last one torn, at any byte, with garbage where the head was just writing; kept sector by sector at random; or
//! lost, but the file has grown and shows zeros. Names of files and directories made, linked, renamed or removed and not synced
//! persist or vanish each by itself; with a directory goes what is in it, synced or not. [`SimIo::crash_states`] does not draw: it visits *every* disk that is left when each of the last un-synced
//! operations is kept or not.
//!
//! # Faults on demand
//! | fault | by |
//! |---|---|
//! | the power fails at the n-th change; the process dies | [`SimIo::cut_power_after`], [`SimIo::kill`] |
//! | a sync fails, and throws away the pages that reads go on showing | [`SimIo::fail_sync_after`] |
//! | a directory's sync fails | [`SimIo::fail_dir_sync_after`] |
//! | a write fails; is short; is interrupted; finds no space | [`SimIo::fail_write_after`], [`SimIo::short_writes`], [`SimIo::set_capacity`] |
//! | a new name finds no space | [`SimIo::refuse_names_below`] |
//! | a write lands on other sectors, here or in another file, and reports success | [`SimIo::misdirect_write_after`] |
//! | a file, or one of its sectors, cannot be read | [`SimIo::fail_reads`], [`SimIo::fail_reads_at`] |
//! | reads show what was there before the last write, once or for a while | [`SimIo::stale_reads`] |
//! | bits rot, where you say or at random | [`SimIo::flip_bit`], [`SimIo::rot`] |
//! | files vanish, or come from elsewhere | [`SimIo::vanish`], [`SimIo::set_contents`] |
//! | Windows refuses a sync or a rename | [`SimIo::apply_windows_rules`] |
//! | a lock is lost | [`SimIo::vanish`] of its file |
//! | a sync stalls | [`SimIo::stall_sync_after`] |
//!
//! [`SimIo::end_faults`] cancels pending faults; [`SimIo::fired`] counts those that occurred.
//!
//! Time is simulated too: a write takes 2 µs, a name 5 µs, a sync 80 µs, on a clock that only [`SimIo::advance`] and the
//! disk's own work move ([`SimIo::busy_time`] is the latter's part).
//!
//! # Crash-testing your own code
//! The example rebuilds account balances from the log. It finds the most common bug of replay code: an atomic change is
//! logged as two records, and a crash falls between them. (Related bugs: acknowledging or applying a record before it is
//! durable; a replay that is not idempotent.)
//!
//! ```
//! use std::{collections::BTreeMap, sync::Arc};
//! use quorate_wal::testkit::SimIo;
//! use quorate_wal::{Maintenance, Error, Lsn, Options, Wal};
//!
//! /// Account → balance: each record is one new balance, the newest counts.
//! struct Bank { wal: Wal, balances: BTreeMap<u8, u8> }
//!
//! impl Bank {
//!     fn open(disk: &SimIo) -> Result<Self, Error> {
//!         let options = Options::new("/bank").segment_bytes(4096).maintenance(Maintenance::Inline);
//!         let (wal, recovery) = Wal::open(&options, Arc::new(disk.clone()))?;
//!         let mut balances = BTreeMap::new();
//!         recovery.replay(Lsn::ZERO)?.for_each::<Error>(|record| {
//!             balances.insert(record.payload[0], record.payload[1]);
//!             Ok(())
//!         })?;
//!         Ok(Self { wal, balances })
//!     }
//!     fn set(&mut self, all: [(u8, u8); 2], as_one: bool) -> Result<(), Error> {
//!         let bytes = all.map(|(account, balance)| [account, balance]);
//!         if as_one {
//!             let parts = [[&bytes[0][..]], [&bytes[1][..]]];
//!             self.wal.append_batch(parts.iter().map(|parts| (1, &parts[..])))?.wait()?;
//!         } else {
//!             self.wal.append(1, &[&bytes[0]])?.wait()?; // the planted bug: true for a moment only
//!             self.wal.append(1, &[&bytes[1]])?.wait()?;
//!         }
//!         self.balances.extend(all);
//!         Ok(())
//!     }
//! }
//!
//! /// Ten coins go from account 1 to account 2, the power fails at the n-th change of the disk, for every n; on every
//! /// disk that may then be left, there must be ten coins. Returns how many disks have others.
//! fn violations(as_one: bool) -> Result<usize, Error> {
//!     let mut violations = 0;
//!     for n in 1.. {
//!         let disk = SimIo::new(n);
//!         let mut bank = Bank::open(&disk)?;
//!         bank.set([(1, 10), (2, 0)], true)?;
//!         disk.cut_power_after(n);
//!         let acknowledged = bank.set([(1, 0), (2, 10)], as_one).is_ok();
//!         for left in disk.crash_states(6) {
//!             let found = Bank::open(&left)?.balances;
//!             assert!(!acknowledged || found[&2] == 10, "what was acknowledged is there");
//!             violations += usize::from(found[&1] + found[&2] != 10);
//!         }
//!         if acknowledged { return Ok(violations); }
//!     }
//!     unreachable!("some n is after the last change")
//! }
//!
//! assert_eq!(violations(true)?, 0);
//! assert!(violations(false)? > 0, "the test finds the planted bug");
//! # Ok::<(), Error>(())
//! ```

mod crash_states;
mod disk;
mod faults;
mod file;
mod names;
mod random;
mod sim;
mod windows;

pub use crash_states::{CRASH_OPERATIONS_MAX, CrashStates};
pub use faults::{Fired, RottenBit};
pub use random::SplitMix;
pub use sim::SimIo;
