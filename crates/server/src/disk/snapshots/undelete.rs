//! Takes the snapshots that precede truncations and drops, and bounds their age, their number and their disk space.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_membership::Saved;
use quorate_node::internal::Event;
use quorate_store::disk::SpaceLevel;
use quorate_store::disk::snapshot::{self, Snapshot};
use quorate_types::KeyspaceId;
use quorate_types::internal::Limit;
use quorate_wire::StorageFailure;
use quorate_wire::StorageFailureKind::Unavailable;
use quorate_wire::internal::{Deletion, KeptSnapshot};
use tracing::{info, warn};

use super::{ATTEMPTS, Snapshots, of_disk};
use crate::inbox::message::ShardMessage;
use crate::state::clock::wall_ms;
use crate::state::deletions::LoggedRequest;

/// How their names begin. An older release deletes such snapshots at its start.
pub(super) const PREFIX: &str = ".undelete-";
/// `undelete_snapshots_max`
const KEPT_MAX: usize = 32;
/// Longer than the time between two measurements of the disk, so that each check sees what the last one has freed.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// These are reached before the thresholds of the warning `disk-fills`.
const FREE_BYTES_MIN: u64 = 384 << 20;
const FREE_INODES_MIN: u64 = 2_000;
const USED_PER_FREE_MAX: u64 = 3;

impl Snapshots {
    /// Runs until the node ends.
    pub(crate) fn serve_deletions(&self) {
        let (queue, mut has_failed) = (self.state.deletions.receiver.lock(), false);
        while !self.state.storage_queue.is_closed() {
            if let Ok(Some((order, shard, request))) = queue.recv_timeout(CHECK_EVERY) {
                if let Err(failure) = self.keep(&order.deletion, request.as_deref()) {
                    warn!(keyspace = order.deletion.keyspace, %failure, "this node keeps no snapshot for `kvctl undelete`");
                }
                drop(request);
                self.state.inboxes[shard]
                    .push(ShardMessage::Event(Box::new(Event::SnapshotEnded(Box::new(order)))));
            }
            let result = self.apply_bounds();
            if let (false, Err(failure)) = (std::mem::replace(&mut has_failed, result.is_err()), result) {
                warn!(%failure, "can't delete a snapshot of `kvctl undelete`; it is tried again");
            }
        }
    }

    /// A longer window would keep deleted values beyond the scheduled erasure.
    pub(super) fn window_ms(&self) -> u64 {
        let config = &self.state.security.policy().config;
        config.private.checkpoint.undelete_window.min(config.scrub_interval() / 4).as_millis() as u64
    }

    fn keep(&self, deletion: &Deletion, request: Option<&LoggedRequest>) -> Result<(), StorageFailure> {
        let (id, (node, number)) = (KeyspaceId::of_name(&deletion.keyspace), deletion.id);
        let name = format!("{PREFIX}{:x}-{:x}-{:x}-{number:x}", deletion.at.0, id.0, node.0);
        if self.window_ms() == 0 || self.kept.lock().iter().any(|kept| kept.name == name) {
            return Ok(());
        }
        if self.is_disk_short() {
            self.state.counters.hits.add(Limit::UndeleteSnapshots);
            return Err(Unavailable.because("the disk is filling up"));
        }
        let taken = (0..ATTEMPTS).find_map(|_| self.attempt(&name).transpose()).transpose()?;
        let client = request.map(|request| (request.user.clone(), request.addr.clone()));
        let kept = KeptSnapshot { name, deletion: deletion.clone(), created_ms: wall_ms(), client };
        let described = if taken.is_some_and(|taken| precedes(&taken, deletion)) {
            snapshot::describe(&*self.files.io, &self.files.dir, &kept.name, &kept.encode())
                .map_err(|failure| of_disk(&failure))
        } else {
            Err(Unavailable.because("the keys were deleted before the checkpoint began"))
        };
        // What can't be deleted now has no description, so the next start deletes it.
        described.inspect_err(|_| drop(snapshot::delete(&*self.files.io, &self.files.dir, &kept.name)))?;
        request.inspect(|request| request.has_snapshot.store(true, Ordering::Relaxed));
        self.kept.lock().push(kept);
        Ok(())
    }

    fn apply_bounds(&self) -> Result<(), StorageFailure> {
        let (now_ms, window_ms) = (wall_ms(), self.window_ms());
        self.delete_kept("undelete_window has passed", |one, _| {
            now_ms.abs_diff(one.created_ms) >= window_ms
        })?;
        self.delete_kept("the keyspace has two newer ones and a larger one", is_replaced)?;
        let is_low = self.state.info.disk_room().level >= SpaceLevel::Low;
        let early = self.delete_kept("undelete_snapshots_max is reached", is_surplus)?
            + self.delete_kept("the disk is filling up", |one, all| {
                is_low || all.iter().all(|other| other.created_ms >= one.created_ms) && self.is_disk_short()
            })?;
        (0..early).for_each(|_| self.state.counters.hits.add(Limit::UndeleteSnapshots));
        Ok(())
    }

    /// Deletes those that `is_chosen` among all, and returns their number.
    pub(super) fn delete_kept(
        &self,
        why: &str,
        is_chosen: impl Fn(&KeptSnapshot, &[KeptSnapshot]) -> bool,
    ) -> Result<usize, StorageFailure> {
        let mut all = self.kept.lock();
        let chosen: Vec<_> = all.iter().filter(|one| is_chosen(one, &all)).cloned().collect();
        for one in &chosen {
            let (io, dir) = (&*self.files.io, &self.files.dir);
            // An operator may have removed its directory.
            if self.path(&one.name).is_ok() {
                snapshot::delete(io, dir, &one.name).map_err(|failure| of_disk(&failure))?;
            }
            all.retain(|other| other != one);
            info!(keyspace = one.deletion.keyspace, why, "deleted a snapshot of `kvctl undelete`");
        }
        Ok(chosen.len())
    }

    fn is_disk_short(&self) -> bool {
        let (room, report) = (self.state.info.disk_room(), self.state.storage.report());
        let free_min = FREE_BYTES_MIN.max((report.run_bytes + report.log_bytes) / USED_PER_FREE_MAX);
        room.level >= SpaceLevel::Low
            || room.available_bytes.is_some_and(|free| free < free_min)
            || self.state.info.disk_space.free_inodes().is_some_and(|free| free < FREE_INODES_MIN)
    }
}

/// Whether `snapshot` still has the keyspace, and no later truncation of it.
fn precedes(snapshot: &Snapshot, deletion: &Deletion) -> bool {
    let id = KeyspaceId::of_name(&deletion.keyspace);
    let mark = snapshot
        .catalog
        .keyspaces
        .iter()
        .find(|keyspace| keyspace.id == id)
        .and_then(|keyspace| keyspace.mark);
    Saved::decode(&snapshot.topology, None).is_ok_and(|saved| {
        saved
            .topology
            .keyspace(id)
            .is_some_and(|it| mark.max(it.entry.cleared).is_none_or(|mark| mark.0 <= deletion.mark))
    })
}

/// The order by size. Like the order by age, it is the same on all nodes, so they keep the snapshots of the same deletions.
fn size(one: &KeptSnapshot) -> (u64, &Deletion) {
    (one.deletion.keys, &one.deletion)
}

/// Deletions with one mark are attempts at the same keys. They count as one, because a node can't know which of them all nodes have.
fn is_replaced(one: &KeptSnapshot, all: &[KeptSnapshot]) -> bool {
    let same = || all.iter().filter(|other| other.deletion.keyspace == one.deletion.keyspace);
    let newer: BTreeSet<_> =
        same().map(|other| other.deletion.mark).filter(|mark| *mark > one.deletion.mark).collect();
    newer.len() >= 2
        && same()
            .max_by_key(|other| size(other))
            .is_some_and(|largest| largest.deletion.mark != one.deletion.mark)
}

/// Further attempts at the same keys go first, so that a client which repeats a failing deletion displaces no other one.
fn is_surplus(one: &KeptSnapshot, all: &[KeptSnapshot]) -> bool {
    let is_largest_attempt = |one: &KeptSnapshot| {
        let Deletion { keyspace, mark, .. } = &one.deletion;
        !all.iter()
            .any(|it| it.deletion.mark == *mark && it.deletion.keyspace == *keyspace && size(it) > size(one))
    };
    let rank = |it| (is_largest_attempt(it), size(it));
    all.len() > KEPT_MAX && all.iter().filter(|other| rank(other) > rank(one)).count() >= KEPT_MAX
}

#[cfg(test)]
mod tests {
    use quorate_types::{NodeId, Timestamp};
    use quorate_wire::internal::JournalState;

    use super::*;

    /// The sizes of those that `rule` deletes, of snapshots in the order of their marks. Their clock runs backwards.
    /// All those of the keyspace `repeated` have one mark.
    fn deleted(
        all: impl IntoIterator<Item = (&'static str, u64)>,
        rule: fn(&KeptSnapshot, &[KeptSnapshot]) -> bool,
    ) -> Vec<u64> {
        let kept = |(number, (keyspace, keys)): (u64, (&str, u64))| {
            let mark = Timestamp(if keyspace == "repeated" { 0 } else { number });
            let (keyspace, at) = (keyspace.to_owned(), Timestamp(100 - number));
            let (id, journal) = ((NodeId(1), number), JournalState::Absent);
            let deletion = Deletion { keyspace, mark, newest: mark, at, id, keys, is_drop: false, journal };
            KeptSnapshot { name: String::new(), deletion, created_ms: at.0, client: None }
        };
        let all: Vec<_> = (0..).zip(all).map(kept).collect();
        all.iter().filter(|one| rule(one, &all)).map(|one| one.deletion.keys).collect()
    }

    #[test]
    fn a_keyspace_keeps_its_two_newest_snapshots_and_its_largest() {
        let all = [("b", 1), ("a", 5), ("a", 900), ("a", 7), ("a", 2), ("a", 3)];
        assert_eq!(deleted(all, is_replaced), [5, 7]);
    }

    #[test]
    fn a_node_keeps_its_32_largest_snapshots() {
        assert_eq!(deleted((1..=34).rev().map(|keys| ("a", keys)), is_surplus), [2, 1]);
        let attempts = (10..42).map(|keys| ("repeated", keys));
        assert_eq!(deleted(attempts.chain([("a", 1)]), is_surplus), [10]);
    }
}
