//! Recognises values that an old disk may have kept after the other replicas have deleted and purged them.
//!
//! An incomplete replica is read together with all others. That makes up for the records that it lacks, but a purged deletion is on
//! no replica. If only incomplete replicas have a value that is old enough, it is either deleted or the last copy of a write. The read
//! then fails as if these replicas were down, until they have caught up.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_types::Record;
use quorate_wire::Entries;

use crate::context::Context;

/// Whether a deletion of `record` can have been purged by now. That takes longer than a change can be repeated.
pub(crate) fn may_be_purged(context: &Context, record: &Record) -> bool {
    let age_ms = context.now.wall_ms.saturating_sub(record.version.timestamp.wall_ms());
    record.value.is_some() && u128::from(age_ms) > context.shared.config.repeat_within.as_millis()
}

/// The keys in the pages of complete replicas.
#[derive(Debug)]
pub(crate) struct ConfirmedKeys(BTreeSet<Bytes>);

impl ConfirmedKeys {
    pub(crate) fn of<'a>(pages: impl Iterator<Item = &'a Entries>) -> ConfirmedKeys {
        ConfirmedKeys(pages.flatten().map(|(key, _)| key.clone()).collect())
    }

    /// The other keys of the `merged` page, as far as they may have been purged.
    pub(crate) fn doubtful<'a>(&self, context: &Context, merged: &'a Entries) -> Vec<&'a Bytes> {
        let doubtful =
            merged.iter().filter(|(key, record)| !self.0.contains(key) && may_be_purged(context, record));
        doubtful.map(|(key, _)| key).collect()
    }
}
