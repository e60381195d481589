//! The common types of Quorate.
//!
//! Keys, tokens and partitions, versions and records, consistency levels, outcomes and receipts, and the hybrid logical
//! clock. Pure values: no I/O, clock or random source; the time is passed in as [`Now`].
//!
//! ```
//! use quorate_types::{Level, NodeId, Record, Timestamp, Version};
//!
//! let n1 = NodeId::of_name("n1");
//! let older = Record::put(Version::new(Timestamp::from_parts(1_000, 0), n1), "a", None);
//! let newer = Record::tombstone(Version::new(Timestamp::from_parts(1_001, 0), n1));
//!
//! // Applying is commutative: the delete wins in both orders.
//! assert_eq!(older.clone().merged(&newer), newer.clone().merged(&older));
//! assert_eq!(Level::Quorum.required(3), Ok(2));
//! ```
//!
//! # Guaranteed
//! - [`Record::merge`] is commutative, associative and idempotent.
//! - [`Version`]s are totally ordered and unique per write: (timestamp, node).
//! - [`Hlc`] never issues a timestamp twice, never runs backwards, never beyond its durable ceiling.
//!
//! # Not guaranteed
//! - That a larger version was written later in real time: wall clocks order only as well as they agree.
//!
//! Sources: Kulkarni et al., Logical Physical Clocks (2014); Dynamo (SOSP 2007) §4.

#![deny(unsafe_code)]

mod address;
mod causal;
mod clock;
pub mod collection;
mod compression;
mod controls;
mod duration;
pub mod failpoints;
mod ident;
pub mod intent;
mod key;
mod key_range;
mod key_text;
mod keyspace_policy;
mod level;
mod limit;
pub mod limits;
mod metrics;
pub mod mutants;
mod outcome;
mod page_start;
mod prefetch;
mod read_repair;
mod record;
mod record_kind;
mod refusal;
mod siblings;
mod suspicion;
mod text;
mod time;
mod token;
mod token_range;
mod trace;
mod truncation;
mod units;
mod version;
mod vote;

pub use address::host_and_port;
pub use causal::{Actor, CausalContext, ContextInvalid, Dot, DotRange};
pub use clock::{ClockSkew, FutureStamps, Hlc, HlcExhausted};
pub use collection::head::Head;
pub use compression::Compression;
pub use controls::{escape_controls, is_unicode_control};
pub use duration::{DURATION_SYNTAX, duration_from_text, duration_to_text};
pub use ident::{
    ClusterId, DEFAULT_DATACENTER, DatacenterId, DiskId, Generation, KeyspaceId, NAME_BYTES_MAX, NodeId,
    NumberInvalid, SessionId, is_name,
};
pub use key::{Key, KeyInvalid};
pub use key_range::{Direction, KeyRange};
pub use key_text::{key_from_text, key_to_text};
pub use keyspace_policy::{
    ConflictPolicy, Copies, DefaultTtl, Evict, Home, KeyspacePolicy, NO_HOME, Notifications,
};
pub use level::{Level, LevelInvalid, LevelUnmeetable};
pub use limit::{CountedBy, Hits, Limit};
pub use outcome::{NodeTiming, ReadOutcome, ReadRepair, Receipt, WriteOutcome};
pub use page_start::PageStart;
pub use prefetch::{prefetch, prefetch_after};
pub use read_repair::ReadRepairPolicy;
pub use record::{Expiry, KeyedRecord, Merge, Record, RecordRef, value_hash};
pub use record_kind::RecordKind;
pub use refusal::{Refusal, ReplicaFault, Scope};
pub use siblings::{Sibling, Siblings};
pub use suspicion::Suspicion;
pub use text::{NotText, TextFault, bare_value, decode_text, line_and_column, lookalike, toml_text};
pub use time::{Mono, Now};
pub use token::{PARTITIONS, PartitionId, Token};
pub use token_range::{AsOf, BucketId, ListedKey, RangeCount};
pub use trace::{HexId, SpanId, Trace, TraceId};
pub use truncation::TruncationMark;
pub use units::{ByteSize, SIZE_EXPECTED, number_with_unit, size_from_text, size_to_text};
pub use version::{Timestamp, Version, VersionInvalid};
pub use vote::{EncodedChain, KeyVote};
