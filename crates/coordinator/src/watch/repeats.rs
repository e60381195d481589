//! Spares the watcher the unchanged keys that a source lists when it gets a partition.
//!
//! The watch reads such a key as usual, which leaves its record on a majority, but makes no event. It then waits until a majority of
//! the other sources have ended a pass that began later. The two majorities share a replica, and that one has reported the record by
//! then, unless the watcher had it before.
//!
//! Meanwhile the partition is *unproven* at the source: it does not count for a majority there, and the source's position stays out of
//! the cursor. If the others can't be a majority, the source goes back to that position and lists its keys again, this time with events.

use super::moment::Moment;
use super::partitions::Partitions;

/// The unproven partitions of one source, by how far their keys have come.
#[derive(Debug, Default)]
pub(super) struct Unproven {
    pub(super) listed: Partitions,
    /// Those with keys in the batch that has ended last.
    of_batch: Partitions,
    /// Those whose keys were all read before `read_by`.
    pub(super) read: Partitions,
    pub(super) read_by: Moment,
}

impl Unproven {
    pub(super) fn all(&self) -> Partitions {
        let mut all = self.listed.clone();
        all.add(&self.of_batch);
        all.add(&self.read);
        all
    }

    pub(super) fn end_batch(&mut self) {
        self.of_batch.add(&std::mem::take(&mut self.listed));
    }

    /// The keys of that batch were read before `now`. Returns whether it had any of these.
    pub(super) fn on_batch_read(&mut self, now: Moment) -> bool {
        let read = std::mem::take(&mut self.of_batch);
        if !read.is_empty() {
            self.read.add(&read);
            self.read_by = now;
        }
        !read.is_empty()
    }
}
