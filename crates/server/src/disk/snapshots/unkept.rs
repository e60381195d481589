//! Stores and bounds the list of the deletions that have no snapshot.
//!
//! Invariant: if a keyspace with a snapshot is deleted again, that is on disk before this node lets the deletion begin, and stays
//! listed as long as the snapshot. Otherwise `kvctl undelete` would take the snapshot for that of the latest deletion.

use quorate_store::disk::snapshot;
use quorate_types::Timestamp;
use quorate_wire::{Deletion, KeptSnapshot, StorageFailure, UnkeptDeletion};
use tracing::warn;

use super::undelete::Kept;
use super::{Snapshots, of_disk};
use crate::state::clock::wall_ms;

/// The most that are listed. The oldest go first.
const UNKEPT_MAX: usize = 100;
/// They are listed at least for this time, however short the window of the snapshots is.
const LISTED_MS_MIN: u64 = 86_400_000;

impl Snapshots {
    /// Those with and without a snapshot, at one moment.
    pub(super) fn deletions(&self) -> (Vec<KeptSnapshot>, Vec<UnkeptDeletion>) {
        let kept = self.kept.lock();
        (kept.iter().map(|one| one.snapshot.clone()).collect(), self.state.deletions.unkept.lock().clone())
    }

    /// If the list can't be read, any snapshot may have been followed by another deletion.
    pub(super) fn read_unkept(&self) {
        let kept = self.kept.lock();
        let all = match snapshot::read_unkept(&*self.files.io, &self.files.dir, UnkeptDeletion::decode_all) {
            Ok(all) => {
                let mut all = all.unwrap_or_default();
                self.saved_unkept.lock().clone_from(&all);
                all.retain(|one| kept.iter().all(|other| other.snapshot.deletion != one.deletion));
                all
            }
            Err(failure) => {
                warn!(%failure, "can't read the list of deletions; `kvctl undelete` needs --at for the earlier ones");
                kept.iter().map(|one| unknown_after(&one.snapshot.deletion)).collect()
            }
        };
        // A shard may have noted a deletion already.
        self.state.deletions.unkept.lock().splice(..0, all);
    }

    /// Saves the list if a snapshot of `keyspace` would look like that of its latest deletion after a crash. The other entries
    /// can wait, so that a test suite which flushes all the time needs no further sync.
    pub(super) fn save_unkept_before(&self, keyspace: &str) -> Result<(), StorageFailure> {
        let kept = self.kept.lock();
        let mut same = kept.iter().map(|one| &one.snapshot.deletion).filter(|it| it.keyspace == keyspace);
        let is_urgent = same.any(|it| !self.saved_unkept.lock().iter().any(|one| follows(&one.deletion, it)));
        if is_urgent { self.save_unkept(&kept) } else { Ok(()) }
    }

    /// Applies the bounds of the list, and saves it if it has changed.
    pub(super) fn save_unkept(&self, kept: &[Kept]) -> Result<(), StorageFailure> {
        let (mut saved, listed_ms) = (self.saved_unkept.lock(), self.window_ms().max(LISTED_MS_MIN));
        let all = {
            let mut all = self.state.deletions.unkept.lock();
            trim(&mut all, kept, |one| wall_ms().abs_diff(one.noted_ms) >= listed_ms);
            all.clone()
        };
        if all != *saved {
            snapshot::publish_unkept(&*self.files.io, &self.files.dir, &UnkeptDeletion::encode_all(&all))
                .map_err(|failure| of_disk(&failure))?;
            *saved = all;
        }
        Ok(())
    }
}

fn follows(later: &Deletion, earlier: &Deletion) -> bool {
    later.keyspace == earlier.keyspace && later > earlier
}

fn unknown_after(earlier: &Deletion) -> UnkeptDeletion {
    let (noted_ms, newest) = (wall_ms(), Timestamp(earlier.newest.0.saturating_add(1)));
    UnkeptDeletion {
        deletion: Deletion { newest, at: Timestamp::from_parts(noted_ms, 0), keys: 0, ..earlier.clone() },
        noted_ms,
        client: None,
        why: "the list of deletions was damaged, so there may have been one before this time".to_owned(),
    }
}

/// Removes the old and the surplus entries, but not the latest one after a snapshot.
fn trim(all: &mut Vec<UnkeptDeletion>, kept: &[Kept], is_old: impl Fn(&UnkeptDeletion) -> bool) {
    let latest_after = |one: &Kept| {
        all.iter().map(|it| &it.deletion).filter(|it| follows(it, &one.snapshot.deletion)).max().cloned()
    };
    let needed: Vec<_> = kept.iter().filter_map(latest_after).collect();
    let mut surplus = all.len().saturating_sub(UNKEPT_MAX);
    all.retain(|one| {
        let stays = needed.contains(&one.deletion) || surplus == 0 && !is_old(one);
        surplus = surplus.saturating_sub((!stays).into());
        stays
    });
}
