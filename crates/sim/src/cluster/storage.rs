//! The settings for the memory and the disks of replicas.

use serde::{Deserialize, Serialize};

/// A lower `changes_bytes_max` is a fault: a shard may then store as few as two records in a second, so no time of a write is promised.
/// Writes still reach this limit, and that of a real node is far higher.
///
/// docs/internals/resources.md: "up to a sixteenth of the budget or 64 MiB, whichever is less; above that, writes wait"
const CHANGES_BYTES_MIN: usize = 4 << 10;

/// How the replicas use memory and disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
#[allow(clippy::struct_excessive_bools, reason = "each is a switch in the file of a plan")]
pub struct Storage {
    /// `checkpoint_interval`; `None`: only checkpoints that are planned or needed.
    pub checkpoint_interval_ms: Option<u64>,
    /// The same under a light load, as on a node whose `checkpoint_interval` is not set; `None`: no checkpoint is deferred.
    /// From the next start on, clocks also become idle as early as on a node whose `clock_ahead` is not set.
    pub light_checkpoint_interval_ms: Option<u64>,
    /// `scrub_interval`, as far as it concerns the scrub; `None`: there is none.
    pub scrub_interval_ms: Option<u64>,
    /// The same for the erasure of deleted values. At the end of a run, the operator asks for one more.
    pub erasure_interval_ms: Option<u64>,
    /// A shard with more memory evicts values.
    pub memory_bytes_max: Option<usize>,
    /// A shard with so many changes waits for a checkpoint.
    pub changes_bytes_max: Option<usize>,
    /// The longest time of a read of values or of a partition.
    pub read_us_most: u64,
    /// Whether a replica serves before its partitions are loaded, as in production. Runs are faster without.
    pub lazy_start: bool,
    /// Whether `wal.sync` is `always`. Otherwise a shard applies a record once it is written, unless it has asked for a sync.
    /// Only the checks of a serial keyspace allow for that.
    pub syncs_every_write: bool,
    /// Whether `wal.sync_atomic` is off. It applies from the next start on, and the checks of a plan don't allow for its losses.
    #[serde(skip)]
    #[doc(hidden)]
    pub skips_atomic_syncs: bool,
    /// Replicas watch their disk space. At the end of a run, data fills their disks and is given up in this way.
    pub full_disks: Option<Remedy>,
    /// At the end of a run, keys fill the memory of the replicas and are given up in this way. Not with `full_disks`.
    pub full_memory: Option<Remedy>,
    /// Bits of the hint logs of this node flip, just before or after each of its restarts.
    pub rotten_hints: Option<usize>,
    /// The longest time that an execution of a large run takes; `None`: a millisecond. Most take far less.
    pub execution_ms_most: Option<u64>,
    /// The size of the cache of a runner; `None`: it follows from the size of the journal. It applies from the next start on.
    pub runner_cache_bytes: Option<usize>,
    /// A member that is missed for so long is set aside, however few keys are dead; `None`: none is. It applies from the next start on.
    pub set_aside_after_ms: Option<u64>,
    /// `replace_from_minority`. It applies from the next start on.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub replace_from_minority: bool,
    /// Whether the fault `wipe` is left out while another node has not caught up after the loss of its disk.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub one_disk_at_a_time: bool,
}

impl Default for Storage {
    fn default() -> Storage {
        Storage {
            checkpoint_interval_ms: None,
            light_checkpoint_interval_ms: None,
            scrub_interval_ms: None,
            erasure_interval_ms: None,
            memory_bytes_max: None,
            changes_bytes_max: None,
            read_us_most: 100,
            lazy_start: true,
            syncs_every_write: true,
            skips_atomic_syncs: false,
            full_disks: None,
            full_memory: None,
            rotten_hints: None,
            execution_ms_most: None,
            runner_cache_bytes: None,
            set_aside_after_ms: None,
            replace_from_minority: false,
            one_disk_at_a_time: false,
        }
    }
}

impl Storage {
    pub(crate) fn is_default(&self) -> bool {
        *self == Storage::default()
    }

    /// Whether `changes_bytes_max` is so low that writes queue for checkpoints.
    pub(crate) fn delays_writes(&self) -> bool {
        *self != self.without_delayed_writes()
    }

    pub(crate) fn without_delayed_writes(self) -> Storage {
        let changes_bytes_max = self.changes_bytes_max.map(|bytes| bytes.max(CHANGES_BYTES_MIN));
        Storage { changes_bytes_max, ..self }
    }

    /// Without this, a log that finds its disk full counts as failed.
    pub(super) fn watches_space(&self) -> bool {
        self.full_disks.is_some()
    }
}

/// How the operator gives data up when it has filled the disks or the memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Remedy {
    /// Deletes each key.
    Delete,
    /// Truncates the keyspace.
    Truncate,
    /// Drops the keyspace.
    Drop,
}
