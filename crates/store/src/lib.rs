//! The records of a node, and all of its files except the log.
//!
//! A [`Store`] holds the records of one shard, in 4,096 partition buckets per keyspace. It has one owner and no locks. Keys,
//! versions and digests are always in memory, so a write rarely reads from disk. Values are cached; all of them are in *runs*,
//! sorted and immutable files, which [`disk`] writes, merges and scrubs. [`hints`] keeps writes that other replicas missed.
//!
//! It is not the log (that is `quorate-wal`), and not for more keys than fit into memory. It starts no thread and never blocks
//! on the disk: it hands out a [`Fetch`], which its owner runs anywhere. The owner logs a write before it calls [`Store::apply`].
//!
//! ```text
//! apply ─► Changes ─► Checkpoints::write ─► run ─► Merger::step ─► fewer runs
//!                                            │
//! get ─► Pending ─► Fetch::run ◄─────────────┘     on_fetched ─► get ─► Ready
//! ```
//!
//! ```
//! use quorate_store::disk::{self, Identity, MergeStep, Merger, OpenOptions, Opened};
//! use quorate_store::{Access, Changes, MemoryLimits, log};
//! use quorate_types::{ClusterId, KeyspaceId, NodeId, Record, Timestamp, Token, Version};
//! use quorate_wal::{Maintenance, Options, testkit::SimIo};
//! use std::{path::Path, sync::{Arc, Mutex}};
//!
//! let (io, dir) = (Arc::new(SimIo::new(1)), Path::new("/data/n1"));
//! let identity = Identity { cluster: ClusterId(1), cluster_name: "ring".into(), node: NodeId(1), node_name: "n1".into() };
//! let wal = Options::new(disk::wal_dir(dir)).segment_bytes(1 << 20).maintenance(Maintenance::Inline);
//! let options = OpenOptions { identity, shards: 1, hash_seed: 7, wal };
//! let Opened { mut stores, wal, mut checkpoints, .. } = disk::open_lazily(io, dir, options, None, 1_000)?;
//! let (store, keyspace, token) = (&mut stores[0], KeyspaceId(1), Token::of(b"k", 7));
//! store.finish_fetches()?; // Loads all partitions now. A server calls `load` for those that it needs first.
//!
//! // Eight writes, each with a checkpoint, make eight runs.
//! let record = |time| Record::put(Version::new(Timestamp(time), NodeId(1)), vec![7; 100], None);
//! for time in 1..=8 {
//!     let mut payload = Vec::new();
//!     log::encode_mutation(&mut payload, keyspace, b"k", &record(time));
//!     let lsn = wal.stage(log::KIND_MUTATION, &[&payload])?;
//!     wal.sync_to(lsn)?;
//!     store.apply(keyspace, token, b"k", &record(time));
//!     checkpoints.add(store.take_changes(Changes::default()), lsn, Timestamp(0));
//!     checkpoints.write(&wal)?;
//! }
//! let checkpoints = Mutex::new(checkpoints);
//! assert_eq!(Merger::default().step(&checkpoints, u64::MAX)?, MergeStep::Published);
//! store.set_runs(disk::lock_checkpoints(&checkpoints).runs().clone());
//!
//! // Without memory for the value, a read takes a fetch.
//! store.set_limits(MemoryLimits { bytes_max: 0, ..MemoryLimits::default() });
//! while store.evict(1_000) {}
//! assert!(matches!(store.get(keyspace, token, b"k"), Access::Pending(_)));
//! let mut fetches = Vec::new();
//! store.take_fetches(&mut fetches);
//! store.on_fetched(fetches.remove(0).run());
//! assert_eq!(store.get(keyspace, token, b"k"), Access::Ready(Ok(Some(record(8)))));
//! store.release_fetched();
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! [`Store::new`] keeps everything in memory. The bytes of every file are in `docs/internals/formats.md`.
//!
//! # Guaranteed
//! - Applying is commutative, associative, idempotent; a digest equals the one computed again from the records.
//! - Every durable log record is recovered after a power cut at any moment, with any number of shards; seals, purges and drops
//!   in their order among the writes. The generation grows, and no stamp below [`disk::Opened::clock_start`] is issued twice.
//! - A read returns the current value or [`Unreadable`], never a corrupt or an older one.
//! - A checkpoint, merge or migration that fails, as on a full disk, loses nothing and can be repeated.
//! - A synced hint survives restarts until it is delivered.
//! - Corrupt, foreign, missing and outdated files are reported with location and remedy; nothing is overwritten.
//!
//! # Not guaranteed
//! - Durability of what the caller applied before its log record was durable.
//! - A second copy of a value: a [`LostValue`] must come from another replica. A run that is missing or cut short stops the start.
//! - Eviction of keys, tombstones, votes, and values of up to 16 bytes.
//! - Exactly-once delivery of hints: after a crash some are delivered again.
//! - Order by key: a [`Page`] is ordered by token, then key. Only ordered keyspaces have an index by key.
//!
//! Memory for records of 16 + 100 bytes (`examples/memory.rs`): 39 bytes over key and value if the value is cached; 62 bytes, key
//! included, if it is on disk, and some 13 MB for the process, its buffers and the directories of the runs.
//!
//! Sources: Dynamo (SOSP 2007) §6.2 strategy 3 and §4.6; Bitcask (Sheehy & Smith, 2010); CASSANDRA-6230 (hint files); Bellare &
//! Micciancio (1997).

#![forbid(unsafe_code)]

mod bucket;
mod cache;
mod changes;
mod chunk;
mod compression;
mod counts;
mod damage;
mod digest;
pub mod disk;
mod due;
mod entry;
mod error;
mod eviction;
mod expiries;
mod fetch;
mod held;
mod hint;
pub mod hints;
mod history;
mod journal;
mod keys;
mod keyspace;
mod loading;
pub mod log;
mod maintenance;
mod memory;
mod order;
mod ordered_index;
mod outline;
mod packed;
mod prefetch;
mod purge;
mod range_page;
mod scan;
mod sharing;
mod siblings;
mod slab;
#[cfg(test)]
mod testing;
mod unfinished;
mod unpublished;
mod usage;

pub use cache::{MemoryLimits, MemoryUse};
pub use changes::{Changes, PendingChanges};
pub use counts::Totals;
pub use damage::LostValue;
pub use digest::{BucketDigest, record_digest};
pub use disk::erasure::{ErasureStep, RunErasure};
pub use disk::log_ends::LogEnds;
pub use disk::protocols::{KnownPeer, publish_protocols, read_protocols};
pub use disk::small_files::SmallFile;
pub use disk::snapshot::refill::{Refill, replaced_dirs};
pub use error::{Damage, DiskError};
pub use eviction::{CacheUsage, SampledRecord};
pub use fetch::{Fetch, Fetched, Unreadable};
pub use held::{Held, ValueNeeded};
pub use hint::{Hint, HintNumber};
pub use history::History;
pub use journal::Journal;
pub use keys::ListedValues;
pub use maintenance::{
    Appended, AppendedRecords, CheckpointStep, Checkpointer, Compactor, CompactorEvent, DiskContext,
    DiskSettings, Eraser, Erasures, HintBacklog, HintCommand, HintDeletion, HintEvent, HintKeeper,
    HintOperation, HintRefusal, HintResult, LogMarks,
};
pub use memory::{Access, Page, Store, StoreConfig, Ticket};
pub use order::Bounds;
pub use outline::{Listing, key_digest};
pub use range_page::{RangeBounds, RangeRecords};
pub use scan::ScanBudget;
pub use siblings::RewriteStep;
