//! What the shards ask of the hint logs, and what they and the operator learn.

use quorate_types::NodeId;
use thiserror::Error;

use crate::error::DiskError;
use crate::hint::{Hint, HintNumber};
use crate::hints::{DamagedHints, HintStatus};

/// A command for the hint logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HintCommand {
    /// Store a hint; answered, with others, by a count of the stored ones.
    Append {
        /// The target node.
        target: NodeId,
        /// The hint.
        hint: Hint,
    },
    /// Read hints; answered by a page, or by its failure.
    ReadPage {
        /// The target node.
        target: NodeId,
        /// Return hints after this one; 0: from the first that was not delivered.
        after: HintNumber,
        /// Most bytes, but at least one hint.
        bytes_max: u32,
    },
    /// Delete all hints up to `through`, which were delivered or dropped; answered later by the new backlog.
    Delivered {
        /// The target node.
        target: NodeId,
        /// The last of them.
        through: HintNumber,
    },
}

/// The hints on disk for one target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HintBacklog {
    /// Undelivered hints on disk.
    pub durable: u64,
    /// Their size on disk, bytes.
    pub bytes: u64,
    /// When the oldest was stored, wall milliseconds.
    pub oldest_wall_ms: Option<u64>,
}

impl HintBacklog {
    pub(super) fn of(status: &HintStatus) -> HintBacklog {
        HintBacklog { durable: status.durable, bytes: status.bytes, oldest_wall_ms: status.oldest_wall_ms }
    }
}

/// A result of the hint thread. It becomes the shard's event with the same fields, which describes them.
#[derive(Debug)]
#[expect(missing_docs, reason = "the events of a shard describe the fields")]
pub enum HintResult {
    /// Hints were stored or refused, or the backlog has changed.
    Stored { target: NodeId, settled: u64, refused: u64, backlog: HintBacklog },
    /// The backlog at the start, or after the hints of a target were lost or deleted.
    Found { target: NodeId, backlog: HintBacklog },
    /// The answer to a `ReadPage`.
    Page { target: NodeId, hints: Vec<(HintNumber, Hint)> },
    /// A `ReadPage` has failed.
    PageFailed { target: NodeId },
}

/// What has happened to the hint logs. `target` is the node that the hints are for.
#[derive(Debug)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum HintEvent {
    /// The driver must pass `result` to `shard`.
    Result { shard: usize, result: HintResult },
    /// A hint is in its log and waits for the sync, or was refused.
    Appended { target: NodeId, stored: Result<(), HintRefusal> },
    /// A batch has ended.
    Synced,
    /// The `backlog` of a target may have changed.
    Backlog { target: NodeId, backlog: HintBacklog },
    /// So many `hints` of so many `bytes` were deleted. After a `failure`, they may come back with the next start.
    Deleted { target: NodeId, why: HintDeletion, hints: u64, bytes: u64, failure: Option<DiskError> },
    /// A log was set aside.
    Damaged(DamagedHints),
    /// An `operation` on a log has failed.
    Failed { target: NodeId, operation: HintOperation, failure: DiskError },
}

/// Why a hint was not stored.
#[derive(Debug, Error)]
pub enum HintRefusal {
    /// All hints together are too large.
    #[error("hints take a fifth of the free disk space (hints_disk_share)")]
    DiskShare,
    /// The log of its target is full or has failed.
    #[error(transparent)]
    Log(DiskError),
}

/// Why hints were deleted before their delivery.
#[derive(Clone, Copy, Debug)]
pub enum HintDeletion {
    /// Writes need their space.
    LowSpace,
    /// They held up an erasure.
    Erasure,
}

/// An operation on a hint log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HintOperation {
    /// A sync. If it fails, the hints of the batch count as refused.
    Sync,
    /// The removal of delivered hints. If it fails, they are delivered again.
    Removal,
    /// The read of a page. If it fails, the shard asks again.
    Read,
}
