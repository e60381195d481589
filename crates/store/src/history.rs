//! What a bucket can tell a watch about the changes after a checkpoint.
//!
//! Every record has the number of the checkpoint of its last change, so the changed keys can be found without a log. Only a record
//! that was removed can't be found. For example, if a tombstone of checkpoint 7 is purged, the bucket's *horizon* becomes 7: it
//! still knows all changes after checkpoint 7, but not all after checkpoint 6.
//!
//! Invariants:
//! - a change has a higher number than every checkpoint that was published before it, also after a crash;
//! - a restart may raise the numbers of records and horizons, but it never lowers one to that of a published checkpoint;
//! - each removal of a record writes the bucket's marks, so the checkpoint of that entry is the horizon after a restart.

use std::collections::BTreeMap;

use quorate_types::{BucketId, Timestamp, Token, mutant};

use crate::due::Notes;
use crate::held::Held;
use crate::keyspace::Keyspace;
use crate::memory::Store;

/// In a store without checkpoints, all changes count as those of this one, which is never published.
const FIRST_CHECKPOINT: u64 = 1;

/// The horizon of each bucket of a keyspace. Only a bucket from which a record was removed takes memory.
#[derive(Debug, Default)]
pub(crate) struct Horizons(BTreeMap<usize, u64>);

impl Horizons {
    pub fn raise(&mut self, bucket: usize, checkpoint: u64) {
        let horizon = self.0.entry(bucket).or_insert(FIRST_CHECKPOINT);
        *horizon = checkpoint.max(*horizon);
    }

    fn of(&self, bucket: usize) -> u64 {
        self.0.get(&bucket).copied().unwrap_or(0)
    }
}

/// The changes of one bucket. Checkpoint 0 is before all of them.
#[derive(Clone, Copy)]
pub struct History<'a> {
    keyspace: &'a Keyspace,
    bucket: usize,
}

impl<'a> History<'a> {
    /// Whether every record that changed after `checkpoint` is still there.
    pub fn is_complete_after(self, checkpoint: u64) -> bool {
        self.keyspace.horizons.of(self.bucket) <= checkpoint
    }

    /// Whether no record was ever removed, neither here nor at the replicas from which the bucket was pulled.
    pub fn is_complete(self) -> bool {
        self.is_complete_after(0) && self.keyspace.buckets[self.bucket].purged == Timestamp(0)
    }

    /// Calls `found` with the records that changed after `checkpoint`, in no order and without their values. It begins at the slice of
    /// the token `from`, and ends once `records_max` were examined. Returns how many were, and the token at which the rest of the bucket
    /// begins, if any is left.
    pub fn changes_from(
        self,
        from: Token,
        checkpoint: u64,
        records_max: usize,
        mut found: impl FnMut(&'a [u8], Held<'a>),
    ) -> (usize, Option<Token>) {
        let (keyspace, mut examined) = (self.keyspace, 0);
        let has_changes = |last_change: u64| checkpoint == 0 || last_change > checkpoint;
        if !has_changes(keyspace.last_change_in(self.bucket)) {
            return (0, None);
        }
        let slices = keyspace.buckets[self.bucket].slices.starting_at(from);
        for (tokens, slice) in slices.filter(|(_, slice)| has_changes(slice.summary.checkpoint)) {
            if examined >= records_max.max(1) {
                return (examined, Some(*tokens.start()));
            }
            examined += slice.summary.len as usize;
            for (key, held) in keyspace.read_slice(slice, Notes::ALL) {
                if held.has_changed_after(checkpoint) {
                    found(key, held);
                }
            }
        }
        (examined, None)
    }
}

impl Held<'_> {
    /// Whether its last change arrived after `checkpoint`, or may have.
    pub fn has_changed_after(self, checkpoint: u64) -> bool {
        self.checkpoint.max(FIRST_CHECKPOINT) > checkpoint
    }
}

impl Store {
    /// The history of a loaded bucket; `None` if its keyspace was never used.
    pub fn history(&self, BucketId { keyspace, partition }: BucketId) -> Option<History<'_>> {
        Some(History { keyspace: self.keyspaces.get(&keyspace)?, bucket: self.slot(partition) })
    }

    /// The last checkpoint that is known to be durable. A crash may cause later numbers to be used again.
    pub fn published_checkpoint(&self) -> u64 {
        mutant!(watches::UnpublishedPosition => return self.open_checkpoint() - 1);
        self.runs.checkpoint()
    }

    /// The id of the start that has opened this store.
    pub fn start_id(&self) -> u32 {
        self.starts.current
    }

    /// Whether the start with the id `start` has published `checkpoint` on this disk. If such a checkpoint was published all the
    /// same, the disk has since been replaced by an older copy of itself.
    pub fn has_published(&self, start: u32, checkpoint: u64) -> bool {
        let current = (start == self.start_id()).then(|| self.published_checkpoint());
        current.or_else(|| self.starts.last_checkpoint_of(start)).is_some_and(|last| checkpoint <= last)
    }

    /// The checkpoint that will have the next change.
    pub fn open_checkpoint(&self) -> u64 {
        self.changes.checkpoint.max(FIRST_CHECKPOINT)
    }
}
