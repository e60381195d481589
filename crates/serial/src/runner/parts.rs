//! Commits a large run whose writes don't fit into the journal.
//!
//! 1. *Stage.* The writes are cut into parts, and each is committed as an ordinary write of a reserved key.
//! 2. *Decide.* The commit of the last part says so in the journal, and records the batch. The result may leave.
//! 3. *Apply.* Each further commit moves the writes of one part into the journal, and deletes that part.
//!
//! The committed state is that of the records, overlaid by the journal, overlaid by the decided parts that remain. No request
//! runs while any part remains, so none has to look into them, and backups, scans and flushes wait.
//!
//! - Before the decision no key of a client has changed, so another runner that finds such parts deletes them.
//! - A [`Staging`] ends with the first commit that is not known to be its runner's own. So the run that is decided has read the
//!   state that it changes.
//! - After the decision each part is in the journal or on a majority, so any runner can apply it.
//! - One commit creates or deletes a part and changes the count in the journal, so no part is left over.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_commands::Stored;
use quorate_types::{Timestamp, Version, mutant};
use quorate_wire::{KeyEvent, WorkResult};

use super::inbox::Arrived;
use super::view::View;
use crate::journal::{Parts, decode_part, encode_part, part_key, write_bytes};

/// What remains of a large run whose parts are being staged.
#[derive(Debug)]
pub(super) struct Staging {
    pub(super) batch: Arrived,
    pub(super) result: WorkResult,
    pub(super) events: Vec<KeyEvent>,
    pub(super) growth: quorate_commands::Sizes,
    /// The writes that are in no committed part yet.
    pub(super) writes: VecDeque<(Bytes, Stored)>,
    /// The latest timestamp in the ids of its pages. Its commits must have later ones.
    pub(super) newest_page: Timestamp,
}

impl Staging {
    /// The commit of its next part, which has up to `part_bytes`, or one larger write.
    pub(super) fn next(&self, part_bytes: usize) -> PartChange {
        let mut bytes = 0;
        let fits = |(key, state): &&(Bytes, Stored)| {
            bytes += write_bytes(key, state);
            bytes <= part_bytes
        };
        let writes = self.writes.iter().take_while(fits).count().max(1);
        let value = encode_part(self.writes.iter().take(writes));
        PartChange::Stage { value, writes, is_last: writes == self.writes.len() }
    }
}

/// What one commit does with the parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PartChange {
    /// Adds a part, which has this many writes.
    Stage { value: Bytes, writes: usize, is_last: bool },
    /// Applies the first part that remains.
    Apply,
    /// Deletes this many of the last parts.
    Discard(u32),
}

impl PartChange {
    /// What a runner does with `parts` that it is not staging itself.
    pub(super) fn of_found(parts: Parts, part_bytes: usize) -> PartChange {
        let mut applies = parts.is_decided;
        mutant!(backlog::UndecidedApplied => applies = true);
        mutant!(backlog::DecidedDiscarded if parts.applied == 0 => applies = false);
        let deletions_max = part_bytes / write_bytes(&part_key(0), &Stored::default());
        if applies {
            PartChange::Apply
        } else {
            PartChange::Discard(parts.count.min(deletions_max.max(1) as u32))
        }
    }

    /// The record that it needs, if the runner has not read that yet.
    pub(super) fn lacking(&self, parts: Parts, view: &View) -> Option<Bytes> {
        (*self == PartChange::Apply)
            .then(|| part_key(parts.applied))
            .filter(|key| view.committed(key).is_none())
    }

    /// Its writes, which get the `version` of its commit. That of their run may be below states that were rewritten since.
    pub(super) fn writes(&self, parts: Parts, view: &View, version: Version) -> Vec<(Bytes, Stored)> {
        let write =
            |index, value| (part_key(index), Stored { value, expires_at_ms: None, version: Some(version) });
        match self {
            PartChange::Stage { value, .. } => vec![write(parts.count, Some(value.clone()))],
            PartChange::Discard(count) => {
                mutant!(backlog::PartsLeak => return Vec::new());
                (parts.count - count..parts.count).map(|index| write(index, None)).collect()
            }
            PartChange::Apply => {
                // A part is absent if the runner is outdated, and this commit then fails, or if the disks of a majority were lost.
                let part = view.committed(&part_key(parts.applied));
                let mut version = Some(version);
                mutant!(backlog::PartKeepsVersion => version = part.and_then(|part| part.version));
                let writes = part.and_then(|part| decode_part(part.value.as_ref()?)).unwrap_or_default();
                let writes = writes.into_iter().map(|(key, state)| (key, Stored { version, ..state }));
                writes.chain([write(parts.applied, None)]).collect()
            }
        }
    }

    /// What its commit makes of `parts`.
    pub(super) fn after(&self, parts: Parts) -> Parts {
        let after = match *self {
            PartChange::Stage { is_last, .. } => {
                assert!(!parts.is_decided, "a part is added to {parts:?}");
                Parts { count: parts.count + 1, is_decided: is_last, ..parts }
            }
            PartChange::Apply => Parts { applied: parts.applied + 1, ..parts },
            PartChange::Discard(count) => Parts { count: parts.count - count, ..parts },
        };
        if after.applied == after.count { Parts::default() } else { after }
    }
}
