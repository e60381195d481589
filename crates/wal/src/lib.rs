//! A write-ahead log that distinguishes a torn tail from corruption of acknowledged data.
//!
//! Records go into fixed-size, zero-filled segments, in frames with a checksum. Every frame also holds the LSN that was
//! durable when it was written. So after a crash, a torn unacknowledged write is dropped, while damage to acknowledged data
//! is an error with file and offset, never a silent loss.
//!
//! ```
//! use quorate_wal::{Options, StdIo, Wal};
//!
//! # let dir = tempfile::tempdir()?;
//! # let dir = dir.path();
//! let (wal, recovery) = Wal::open(&Options::new(dir), StdIo::shared())?;
//! recovery.replay(recovery.resume_lsn())?.for_each::<quorate_wal::Error>(|record| {
//!     println!("{} {} {:?}", record.lsn, record.kind, record.payload);
//!     Ok(())
//! })?;
//! let append = wal.append(1, &[b"key", b"value"])?; // staged, one copy
//! let lsn = append.wait()?;                          // or `append.await?`, on any executor
//! wal.store_checkpoint(lsn)?;                        // the records up to here are no longer needed
//! wal.close()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! These six calls are all that an ordinary program needs: [`Wal::open`], [`Recovery::replay`], [`Wal::append`],
//! [`Append::wait`], [`Wal::store_checkpoint`] and [`Wal::close`].
//!
//! # Checkpoints
//! A checkpoint allows the log to recycle whole segments. [`Wal::store_checkpoint`] makes it durable, and the next run replays
//! from [`Recovery::resume_lsn`], as in the example `queue`. A program that keeps the LSN with its own state calls
//! [`Wal::checkpoint`] instead, which is **not stored**, as in the example `map`.
//!
//! # Ways to read
//! [`Recovery::replay`] delivers what earlier runs have left. [`Wal::read`] and [`Wal::read_range`] fetch records by their LSN
//! at any time, and [`Wal::tail`] follows new ones.
//!
//! # Ways to wait
//! - [`Append::wait`], [`Wal::sync_to`]: blocking. The first waiter becomes the leader: it writes and syncs all staged
//!   records. Records that arrive during that sync form the next batch. No delay, no timer.
//! - [`Append`] is a future: the flusher thread, started on the first poll, does the work.
//! - [`Wal::stage`], [`Wal::try_lead`], [`Wal::on_durable`]: for event loops. Stage all ready records, then sync in your
//!   own thread, or get a callback if there is another leader. If [`Wal::recent_sync`] is high, a thread hop is cheaper
//!   than a stalled loop: use [`Wal::request_sync`].
//! - Beyond [`Options::staged_bytes_max`] appends fail with [`Error::Full`]. [`Wal::append_blocking`] and
//!   [`Wal::append_async`] wait for room instead.
//! - [`Wal::tail`] reads records as they become durable, [`Wal::subscribe`] reports only the durable LSN. Both can block or
//!   be awaited, and neither triggers a sync. [`Wal::retain`] keeps the records that a reader still needs.
//! - [`Machine`]: no threads and no waiting; you run batches and maintenance tasks. For simulators.
//!
//! # Features
//! None is on by default.
//! - `metrics` (`MetricsHooks`) and `tracing` (`TracingHooks`) report the log's events. Combine them and your own [`Hooks`]
//!   as pairs. [`Wal::stats`] needs neither.
//! - `mmap`: sealed segments are replayed through memory maps. The only unsafe code of the crate.
//! - `typed`: values of Rust types instead of bytes, with `serde` and `postcard`.
//! - `mutants`, `shuttle`: for this crate's own tests, never for use.
//!
//! # Damage
//! Opening a damaged log fails with the location and the reason. Without a backup or replicas, use [`repair`] to read the
//! intact records or to truncate the log. Repair is never automatic.
//!
//! # A full disk
//! The next segment is prepared when the active one is a quarter full. It is made smaller if it does not fit, down to
//! 64 KiB. If there is no space for that, or no file descriptor, appends continue, preparation
//! is retried every second, and [`Wal::is_short_of_room`] is true: checkpoint if you can. At three quarters
//! [`Wal::is_out_of_room`] is true too: reject new records then. Once the active segment is full, records wait in memory
//! ([`Error::NoRoom`]): [go on waiting](Append#a-full-disk) for them, and do not append them again.
//!
//! Opening, storing a checkpoint, freeing segments and closing use the space of the file `wal.reserve` if they find no other
//! ([`Io::reserve_bytes`]). Records never do. On copy-on-write file systems (btrfs, ZFS) every write needs
//! space and may have to wait: keep a file of your own that [`Options::make_room`] can delete.
//!
//! # What is synced, when
//! | what | by | when |
//! |---|---|---|
//! | records | [`IoFile::sync_data`]: `fdatasync` | before they are acknowledged as durable; once per batch |
//! | a full segment, its seal | the same | before the next one's header is written |
//! | a segment's first 4 KiB, and its size | the same | before it gets its name: later syncs change no metadata |
//! | names of segments | [`Io::sync_dir`]: `fsync` of the directory | when one is made, before it is written to; after each that retires |
//! | a stored checkpoint | the same | before it frees a segment |
//! | the log's own name | `fsync` of the directory above | at every open, even if it existed; of all above that the open had to make ([`Io::ensure_dir`]) |
//! | what recovery reads | both | before it is read. Old segments of short runs are not synced again, so run `sync` after you copy a log |
//!
//! Opening fails if one of these syncs fails. The rest depends on the platform:
//! - *Write caches*: a sync is as good as the drive's flush. With a volatile cache that ignores flushes (some consumer
//!   drives, controllers and hypervisors set to "unsafe"), power loss takes acknowledged records.
//! - *macOS*: `fsync` leaves them in the drive's cache; `std`, and so [`StdIo`], issues `F_FULLFSYNC` for files and
//!   directories alike, and is as slow as that.
//! - *Windows*: `FlushFileBuffers` for files. Directories cannot be synced there: names are as safe as NTFS's journal makes
//!   them, and so is a stored checkpoint. Tested only with [its rules](testkit::SimIo::apply_windows_rules) on the simulated disk.
//! - *Network file systems*: NFS promises a sync to be on the server's disk if its export is `sync`; SMB and FUSE promise
//!   what their server does. Locks may be local to a machine: two machines must not open one log.
//!
//! # Guaranteed
//! - Records acknowledged as durable are replayed in order and unaltered, or opening or replay returns a specific error.
//! - What is replayed was appended; LSNs are dense; a batch is there whole or not at all.
//! - After a failed write or sync nothing is acknowledged, written or retried again. A full disk is the exception.
//! - Once its directory or its file `LOCK` is removed, a log acknowledges nothing as durable, and stops. On Unix it never renames
//!   or removes a file in another directory.
//! - Opening changes no segment that holds a record, whether whole, torn or damaged. It replaces only a newest segment
//!   without a trace of one (only zeros after its header and marks, up to byte 4,096). Replayed records are durable before
//!   they are delivered.
//! - A [`Tail`] delivers each record once, in order, and none that a power cut could take back.
//! - No record at or above a pin, or above the checkpoint, is recycled.
//! - [`Hooks`] do not affect the log, unless one panics: that stops it with an error.
//! - No bytes on disk make it panic, hang, or ask for more memory than the file's size justifies.
//!
//! # Not guaranteed
//! - Detecting corruption of the very last frames (the *last-batch hole*). Until a later intact frame, idle watermark
//!   ([`Wal::note_idle`]), close or segment confirms a frame, it looks torn if it is corrupt, read stale or misdirected.
//!   (If the first 4 KiB of a segment's only frame are all zeroed, it looks unwritten, and its rest may be overwritten.)
//! - Anything, if the disk lies about syncs; that a log which ends too early is noticed if whole newest segments that
//!   no older one names were removed: compare [`Recovery::last_lsn`] and [`Recovery::log_id`] with your checkpoint.
//! - That pins outlive the process: take them again before the first checkpoint. A manual truncation reuses LSNs.
//! - With feature `mmap`: an error from a plain replay for an unreadable sector, or for a file truncated by a process that
//!   ignores the lock. Both raise SIGBUS.
//!
//! The format is described byte by byte in [`format`](mod@format) and frozen by `tests/golden`.
//!
//! Sources: Pebble, issue 453 and PRs 4331/4336 (the durable mark in frames); redb issue 299 (sync before trusting,
//! errors are final); Rebello et al., Can Applications Recover from fsync Failures? (ATC 2020); etcd's and RocksDB's
//! logs (what silent truncation costs).

#![cfg_attr(not(feature = "mmap"), forbid(unsafe_code))]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![warn(missing_debug_implementations)]

mod batch;
mod checkpoint;
mod debug;
mod directory;
mod error;
mod task;
/// Runs the examples of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

#[doc = include_str!("../FORMAT.md")]
pub mod format {}
mod driver;
mod frame;
mod hold;
mod hooks;
mod index;
pub mod inspect;
pub mod io;
mod layout;
mod lsn;
mod machine;
#[cfg(not(feature = "mutants"))]
mod mutants;
#[cfg(feature = "mutants")]
pub mod mutants;
mod options;
mod recovery;
pub mod repair;
mod replay;
mod reserve;
mod scan;
mod segment;
mod space;
mod spent;
mod staging;
mod stats;
mod sync;
pub mod testkit;
#[cfg(feature = "typed")]
pub mod typed;

pub use batch::Batch;
pub use driver::{Append, Lead, OnDurable, OwnedRecord, Retention, Stager, Tail, Underway, Wal, Watermark};
pub use error::{Corruption, CorruptionProof, Error, Foreign, MissingProof};
pub use frame::{FrameHeader, FrameKind, Record};
#[cfg(feature = "metrics")]
pub use hooks::MetricsHooks;
#[cfg(feature = "tracing")]
pub use hooks::TracingHooks;
pub use hooks::{BatchReport, Hooks, RecoveryReport};
pub use io::{Io, IoFile, StdIo};
pub use lsn::{LogId, Lsn};
pub use machine::{Machine, Marks, Opened, PinStats, Take};
pub use options::{
    Durability, Maintenance, Options, RECORD_BYTES_MAX, RecoveryMode, SEGMENT_BYTES, SEGMENT_BYTES_MIN,
    SPARE_SEGMENTS_MAX, STAGED_BYTES_MAX, SyncPolicy,
};
pub use recovery::{Recovery, TailState};
pub use replay::{Replay, ReplayAhead};
pub use segment::{Begun, FORMAT_VERSION, MAGIC, Predecessor, SEGMENT_HEADER_BYTES, SegmentHeader};
pub use space::MakeRoom;
pub use stats::Stats;
pub use task::{SegmentTask, TaskResult};
