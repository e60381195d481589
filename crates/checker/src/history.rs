//! A recorded history: what clients asked, what was answered, and what the replicas held.
//!
//! As a file it is JSON Lines (docs/internals/formats.md, "History"): a header, then one [`Event`] a line in the order of time.
//! In memory it is a [`History`], which both the simulator and [`read`] fill by [`History::push`].
//!
//! Invariants:
//! - times never decrease, and ids of operations always increase, so an operation is found by binary search;
//! - values are compared by length and xxh3 hash; only short ones are stored in full;
//! - reading never exceeds its [`Limits`], and an error names the line.
//!
//! Source: Jepsen's histories (invoke and completion as separate events; without a completion, a write may have
//! happened).

mod blob;
mod error;
#[allow(missing_docs, reason = "common fields are explained once, in the module")]
mod event;
mod insight;
mod memory;
mod outcome;
mod promise;
mod reader;
pub mod text;
mod value;
mod writer;

pub use error::{EventRejected, HistoryError, LineError};
pub use event::{
    BucketDigests, Complete, CopyEvent, CopyTime, Counter, DatacentersEvent, Duplicate, Event, Header,
    HintCounts, Initial, Invoke, NetworkCounts, NodeEvent, NodeEventKind, NodeLocation, NodeName, NodeState,
    PlacementEvent, QueueDepth, Request, RequestCounts, StateTime,
};
pub use insight::{Insight, KeyInsight};
pub use memory::{Answer, History, KeyName, KeyNumber, Observed, Op, OpKind, ReplicaCopy};
pub use outcome::{Absent, Entry, Outcome, StoredRecord};
pub use promise::{Promise, Sessions, Sync};
pub use quorate_types::ReadRepairPolicy;
pub use reader::{Limits, Reader, read};
pub use value::Value;
pub use writer::Writer;

/// The version of the format that is written, and the only one that is read.
pub const FORMAT_VERSION: u32 = 1;
