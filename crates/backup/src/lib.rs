//! Snapshots of a running cluster, backups of them in a directory or in S3, and restores into data directories or into a
//! running cluster.
//!
//! It is not a command line: it prints nothing, and returns reports, warnings and errors as values, for which `kvctl` has the
//! advice and the exit codes. It has no schedule, and does not know the format of a run, which belongs to the store. It is
//! internal to Quorate: its API may change in any release. Most functions block, with a thread for each node.
//!
//! ```no_run
//! use std::path::Path;
//! use std::sync::Arc;
//!
//! use quorate_backup::{BackupOptions, Coverage, IfDown, Link, NextBackup, back_up};
//!
//! let node = Link::new("n1", "127.0.0.1:7381", &quorate_client::Credentials::default(), None);
//! let next = NextBackup::begin(Path::new("backups"))?;
//! let coverage = Coverage::connect(&[Arc::new(node)], Vec::new(), IfDown::Fail)?;
//! let report = back_up(next, &coverage, None, &BackupOptions::default())?;
//! assert_eq!(report.lost_values, 0);
//! # Ok::<(), quorate_backup::Error>(())
//! ```
//!
//! | to | call, in this order |
//! |---|---|
//! | make a backup | `NextBackup::begin`, `Coverage::connect`, `back_up` |
//! | restore stopped nodes | `Archive::open`, `RestorePlan::new`, `prepare`, `finish` |
//! | write a backup into a running cluster | `Archive::open`, `Contents::of_archive`, `Load::survey`, `write` |
//! | read the keys of a backup | `Archive::open`, `Contents::of_archive`, `dump` |
//!
//! The modules `snapshot`, `lost` and `vacuum` act on the files that stay on the nodes. Imports and exports share the module
//! `bulk` with restores.
//!
//! # Layout
//! A directory and a bucket have the same layout. A run never changes, so a backup copies only those that are not there yet.
//!
//! ```text
//! backup.json              the complete backups: their numbers and nodes      replaced as a whole, last
//! lock                     held by a backup alone; in a directory, shared by readers
//! node-NAME/runs/*.run     shared by all backups, and the next
//! node-NAME/NUMBER/        the small files of that node's snapshot, and a description of the backup
//! before-loss-NUMBER/      an earlier backup that may have values which the nodes have lost since
//! before-restore-NUMBER/   the last backup of an earlier cluster of this name
//! ```
//!
//! # Guaranteed
//! - A backup is listed only when all its files are durable. A failed or killed attempt leaves the earlier backups intact.
//! - All snapshots of a backup have one topology, and together they have every partition.
//! - With a `Pause`, they also have one state of each serial keyspace, and no part of a transaction unless there is a warning.
//! - A restore replaces no data directory before all are locked and their new files are verified, and it deletes no old data.
//! - A restore into a cluster makes the checks of a dry run first, and writes nothing unless they pass.
//! - It deletes no key, and overwrites one only with `Existing::Replace`, even while clients write.
//!
//! # Not guaranteed
//! - That the snapshots of two nodes are of the same moment. Each has what its node had acknowledged when it was taken.
//! - That a run in a bucket is still intact. Later backups check only its size, unless they are asked to verify it.
//! - That a restore into a cluster is atomic. Clients see its keys one by one, and after an error some stay.

#![forbid(unsafe_code)]
#![deny(clippy::disallowed_macros)]

mod archive;
mod backup;
pub mod bulk;
mod cleanup;
mod clock;
mod contents;
mod coverage;
mod damage;
mod destination;
mod error;
mod examples;
mod index;
mod intents;
mod inventory;
mod link;
mod load;
mod location;
pub mod lost;
mod next_backup;
mod pages;
mod parallel;
mod pause;
mod profile;
mod rate;
mod records;
mod restore;
#[cfg(feature = "s3")]
mod s3;
pub mod snapshot;
mod source;
mod undelete;
pub mod vacuum;
mod warning;

pub use archive::Archive;
pub use backup::{BackupOptions, BackupReport, Copied, back_up};
pub use contents::{Contents, DumpReport, Row, RowKind};
pub use coverage::{Coverage, Gap, IfDown};
pub use error::{Damaged, Error, Files, Refused, Unavailable};
pub use examples::Examples;
pub use index::{Entry, Index};
pub use inventory::list;
pub use link::Link;
pub use load::{Existing, Load, LoadOptions, LoadReport};
pub use location::check_location;
pub use next_backup::NextBackup;
pub use pause::Pause;
pub use profile::only_profile;
pub use rate::RateLimit;
pub use restore::{PreparedRestore, RestoreOptions, RestorePlan, RestoreTarget};
pub use source::{Summary, has_data};
pub use undelete::Deleted;
pub use warning::{IndexFault, Warning};
