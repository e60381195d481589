//! Takes the snapshots that precede truncations and drops, and bounds their age, their number and their disk space.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_membership::Saved;
use quorate_node::Event;
use quorate_store::disk::snapshot::{self, Snapshot};
use quorate_store::disk::{KeyspaceSummary, SpaceLevel};
use quorate_types::{KeyspaceId, Limit, Timestamp};
use quorate_wal::Io;
use quorate_wire::StorageFailureKind::Unavailable;
use quorate_wire::{Deletion, JournalState, KeptSnapshot, StorageFailure, UnkeptDeletion};
use tracing::{info, warn};

use super::{ATTEMPTS, Snapshots, of_disk};
use crate::inbox::message::ShardMessage;
use crate::state::clock::wall_ms;
use crate::state::deletions::Queued;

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
/// More snapshots would slow down a test suite that flushes all the time.
const PER_MINUTE_MAX: usize = 3;
/// How long a snapshot waits for a node that has just started. The deletion has usually begun by then.
const LOADING_MS_MAX: u64 = 15_000;

/// A snapshot that was taken before a deletion.
pub(super) struct Kept {
    pub(super) snapshot: KeptSnapshot,
    /// The size of this node's keys and values of the keyspace. A queue has few keys, however long it is.
    bytes: u64,
}

impl Kept {
    /// One of the data directory `dir`. If it is damaged, it counts as empty.
    pub(super) fn read(io: &dyn Io, dir: &Path, snapshot: KeptSnapshot) -> Kept {
        let taken = Snapshot::read(io, &snapshot::snapshots_dir(dir).join(&snapshot.name)).ok();
        let summary = taken.and_then(|taken| summary(&taken, &snapshot.deletion));
        Kept { snapshot, bytes: summary.map_or(0, |it| it.totals.bytes) }
    }

    fn deletion(&self) -> &Deletion {
        &self.snapshot.deletion
    }
}

impl Snapshots {
    /// Runs until the node ends.
    pub(crate) fn serve_deletions(&self) {
        let (queue, mut has_failed) = (self.state.deletions.receiver.lock(), false);
        let mut checked = Instant::now();
        while !self.state.storage_queue.is_closed() {
            let is_kept = queue.recv_timeout(CHECK_EVERY).ok().flatten().is_some_and(|it| self.serve(it));
            if is_kept || checked.elapsed() >= CHECK_EVERY || self.state.storage_queue.is_closed() {
                let result = self.apply_bounds().and(self.save_unkept(&self.kept.lock()));
                if let (false, Err(failure)) = (std::mem::replace(&mut has_failed, result.is_err()), result) {
                    warn!(%failure, "can't delete or list a snapshot of `kvctl undelete`; it is tried again");
                }
                checked = Instant::now();
            }
        }
    }

    /// Takes a snapshot or notes why there is none, and lets the deletion begin. Returns whether there is one.
    fn serve(&self, Queued { order, shard, request, entry }: Queued) -> bool {
        let (deletions, Deletion { keyspace, keys, .. }) = (&self.state.deletions, &entry.deletion);
        let exemption = self.exemption(&entry.deletion);
        if let Some(why) = exemption {
            info!(keyspace, keys, why, "this node keeps no snapshot for `kvctl undelete`");
            deletions.note(UnkeptDeletion { why: why.to_owned(), ..entry.clone() });
        }
        if let Err(failure) = self.save_unkept_before(keyspace) {
            warn!(keyspace, %failure, "can't save the list of deletions; it is tried again");
        }
        let result = exemption.is_none().then(|| self.keep(&entry));
        match &result {
            Some(Ok(())) => info!(keyspace, keys, "took a snapshot for `kvctl undelete`"),
            Some(Err(failure)) => {
                warn!(keyspace, keys, %failure, "this node keeps no snapshot for `kvctl undelete`");
                deletions.note(UnkeptDeletion { why: failure.to_string(), ..entry.clone() });
            }
            None => {}
        }
        let is_kept = result == Some(Ok(()));
        if is_kept {
            deletions.unkept.lock().retain(|other| other.deletion != entry.deletion);
        }
        if let Some(request) = request {
            request.has_snapshot.store(is_kept, Ordering::Relaxed);
        }
        self.state.inboxes[shard].push(ShardMessage::Event(Box::new(Event::SnapshotEnded(Box::new(order)))));
        is_kept
    }

    /// Why `deletion` gets no snapshot, even on a sound node. Nodes that know the same deletions decide alike.
    fn exemption(&self, deletion: &Deletion) -> Option<&'static str> {
        let is_recent = |other: &&Deletion| {
            other.keyspace == deletion.keyspace
                && state(other) < state(deletion)
                && other.at.wall_ms().abs_diff(deletion.at.wall_ms()) < 60_000
        };
        let recent: BTreeSet<_> = {
            let (kept, unkept) = (self.kept.lock(), self.state.deletions.unkept.lock());
            let all = kept.iter().map(Kept::deletion).chain(unkept.iter().map(|one| &one.deletion));
            all.filter(is_recent).map(state).collect()
        };
        let topology = self.state.info.topology();
        if self.window_ms() == 0 {
            Some("undelete_window is 0s")
        } else if topology
            .keyspace(KeyspaceId::of_name(&deletion.keyspace))
            .is_some_and(|it| it.spec().is_cache())
        {
            Some("the keyspace is a cache")
        } else {
            (recent.len() >= PER_MINUTE_MAX)
                .then_some("the keyspace was emptied three times in the minute before")
        }
    }

    /// A longer window would keep deleted values beyond the scheduled erasure.
    pub(super) fn window_ms(&self) -> u64 {
        let config = &self.state.settings.current();
        config.checkpoint.undelete_window.min(config.checkpoint.scrub_interval / 4).as_millis() as u64
    }

    fn keep(
        &self,
        UnkeptDeletion { deletion, noted_ms, client, .. }: &UnkeptDeletion,
    ) -> Result<(), StorageFailure> {
        let (id, (node, number)) = (KeyspaceId::of_name(&deletion.keyspace), deletion.id);
        let name = format!("{PREFIX}{:x}-{:x}-{:x}-{number:x}", deletion.at.0, id.0, node.0);
        if self.kept.lock().iter().any(|kept| kept.snapshot.name == name) {
            return Ok(());
        }
        if self.is_disk_short() {
            self.state.counters.hits.add(Limit::UndeleteSnapshots);
            return Err(Unavailable.because("the disk is filling up"));
        }
        let has_waited = self.await_loading_before(*noted_ms)?;
        let taken = (0..ATTEMPTS).find_map(|_| self.attempt(&name).transpose()).transpose()?;
        let (io, dir) = (&*self.files.io, &self.files.dir);
        let kept =
            KeptSnapshot { name, deletion: deletion.clone(), created_ms: wall_ms(), client: client.clone() };
        let described = match &taken {
            Some(taken) if precedes(taken, deletion) => {
                snapshot::describe(io, dir, &kept.name, &kept.encode()).map_err(|failure| of_disk(&failure))
            }
            _ if has_waited => Err(still_loading()),
            _ => Err(Unavailable.because("the keys were deleted before the checkpoint began")),
        };
        // What can't be deleted now has no description, so the next start deletes it.
        described.inspect_err(|_| drop(snapshot::delete(io, dir, &kept.name)))?;
        let bytes = taken.and_then(|taken| summary(&taken, deletion)).map_or(0, |it| it.totals.bytes);
        self.kept.lock().push(Kept { snapshot: kept, bytes });
        Ok(())
    }

    /// Until a partition is loaded, a snapshot would lack its last writes before a crash. Returns whether it has waited.
    fn await_loading_before(&self, noted_ms: u64) -> Result<bool, StorageFailure> {
        let mut has_waited = false;
        while self.state.storage.partitions_loading() > 0 {
            if self.state.run_state.is_stopped() || wall_ms().abs_diff(noted_ms) > LOADING_MS_MAX {
                return Err(still_loading());
            }
            // Further deletions begin meanwhile. The main loop reports a failure.
            drop(self.save_unkept(&self.kept.lock()));
            std::thread::sleep(Duration::from_millis(20));
            has_waited = true;
        }
        Ok(has_waited)
    }

    fn apply_bounds(&self) -> Result<(), StorageFailure> {
        let (now_ms, window_ms) = (wall_ms(), self.window_ms());
        self.delete_kept("undelete_window has passed", |one, _| {
            now_ms.abs_diff(one.snapshot.created_ms) >= window_ms
        })?;
        self.delete_kept("the keyspace has two newer snapshots and a larger one", is_replaced)?;
        let is_low = self.state.info.disk_room().level >= SpaceLevel::Low;
        let early = self.delete_kept("undelete_snapshots_max is reached", is_surplus)?
            + self.delete_kept("the disk is filling up", |one, all| {
                let is_oldest = all.iter().all(|other| other.snapshot.created_ms >= one.snapshot.created_ms);
                is_low || is_oldest && self.is_disk_short()
            })?;
        (0..early).for_each(|_| self.state.counters.hits.add(Limit::UndeleteSnapshots));
        Ok(())
    }

    /// Deletes those that `is_chosen` among all, and returns their number. Their deletions stay listed.
    pub(super) fn delete_kept(
        &self,
        why: &str,
        is_chosen: impl Fn(&Kept, &[Kept]) -> bool,
    ) -> Result<usize, StorageFailure> {
        let mut all = self.kept.lock();
        let chosen: Vec<_> =
            all.iter().filter(|one| is_chosen(one, &all)).map(|one| one.snapshot.clone()).collect();
        for KeptSnapshot { name, deletion, created_ms: noted_ms, client } in chosen.iter().cloned() {
            let (io, dir, keyspace) = (&*self.files.io, &self.files.dir, deletion.keyspace.clone());
            self.state.deletions.note(UnkeptDeletion { deletion, noted_ms, client, why: why.to_owned() });
            // A full disk needs the room first. The main loop then saves the list, or reports the failure.
            drop(self.save_unkept(&all));
            // An operator may have removed its directory.
            if self.path(&name).is_ok() {
                snapshot::delete(io, dir, &name).map_err(|failure| of_disk(&failure))?;
            }
            all.retain(|other| other.snapshot.name != name);
            info!(keyspace, why, "deleted a snapshot of `kvctl undelete`");
        }
        Ok(chosen.len())
    }

    fn is_disk_short(&self) -> bool {
        let used = self.state.storage.disk().run_bytes + self.state.info.wal.stats().retained_bytes;
        let (room, free_min) = (self.state.info.disk_room(), FREE_BYTES_MIN.max(used / USED_PER_FREE_MAX));
        room.level >= SpaceLevel::Low
            || room.available_bytes.is_some_and(|free| free < free_min)
            || self.state.info.disk_space.free_inodes().is_some_and(|free| free < FREE_INODES_MIN)
    }
}

fn still_loading() -> StorageFailure {
    Unavailable.because("the node was still loading its data after a start")
}

fn summary(snapshot: &Snapshot, deletion: &Deletion) -> Option<KeyspaceSummary> {
    let id = KeyspaceId::of_name(&deletion.keyspace);
    snapshot.catalog.keyspaces.iter().find(|keyspace| keyspace.id == id).copied()
}

/// Whether `snapshot` still has the keyspace, and no later truncation of it.
fn precedes(snapshot: &Snapshot, deletion: &Deletion) -> bool {
    let (id, summary) = (KeyspaceId::of_name(&deletion.keyspace), summary(snapshot, deletion));
    // The flush of a program leaves tombstones and no mark. `kvctl` finds those, unless they may have been purged.
    let may_be_purged = deletion.journal != JournalState::Absent
        && summary.is_some_and(|it| it.newest.min(it.sealed) >= deletion.at);
    let mark = summary.and_then(|it| it.mark);
    !may_be_purged
        && Saved::decode(&snapshot.topology, None).is_ok_and(|saved| {
            saved
                .topology
                .keyspace(id)
                .is_some_and(|it| mark.max(it.entry.cleared).is_none_or(|mark| mark.0 <= deletion.mark))
        })
}

/// Tells the deletions of a keyspace apart, and orders them. Those with one state are attempts at the same keys. They count as one,
/// because a node can't know which of them all nodes have. In a serial keyspace, the flush of a program sets no mark.
fn state(deletion: &Deletion) -> (Timestamp, Option<Timestamp>) {
    (deletion.mark, (deletion.journal != JournalState::Absent).then_some(deletion.newest))
}

/// The order by the number of keys. Like the order by age, it is the same on all nodes, so they keep the same deletions.
fn keys(one: &Kept) -> (u64, &Deletion) {
    (one.deletion().keys, one.deletion())
}

/// The order by the size of this node's data.
fn bytes(one: &Kept) -> (u64, &Deletion) {
    (one.bytes, one.deletion())
}

fn is_replaced(one: &Kept, all: &[Kept]) -> bool {
    let same = || all.iter().filter(|other| other.deletion().keyspace == one.deletion().keyspace);
    let own = state(one.deletion());
    let newer: BTreeSet<_> = same().map(|other| state(other.deletion())).filter(|it| *it > own).collect();
    let largest = [same().max_by_key(|other| keys(other)), same().max_by_key(|other| bytes(other))];
    newer.len() >= 2 && largest.into_iter().flatten().all(|other| state(other.deletion()) != own)
}

/// Further attempts at the same keys go first, so that a client which repeats a failing deletion displaces no other one.
fn is_surplus(one: &Kept, all: &[Kept]) -> bool {
    let is_largest_attempt = |one: &Kept| {
        let is_same =
            |it: &Deletion| it.keyspace == one.deletion().keyspace && state(it) == state(one.deletion());
        !all.iter().any(|it| is_same(it.deletion()) && keys(it) > keys(one))
    };
    let has_most_data = |one: &Kept| all.iter().all(|it| bytes(it) <= bytes(one));
    let rank = |it| (has_most_data(it), is_largest_attempt(it), keys(it));
    all.len() > KEPT_MAX && all.iter().filter(|other| rank(other) > rank(one)).count() >= KEPT_MAX
}

#[cfg(test)]
mod tests {
    use quorate_types::NodeId;

    use super::*;

    /// The numbers of keys of those that `rule` deletes, of snapshots in the order of their marks. Their clock runs backwards.
    /// All those of the keyspace `repeated` have one mark. A snapshot with three keys has long queues.
    fn deleted(
        all: impl IntoIterator<Item = (&'static str, u64)>,
        rule: fn(&Kept, &[Kept]) -> bool,
    ) -> Vec<u64> {
        let kept = |(number, (keyspace, keys)): (u64, (&str, u64))| {
            let mark = Timestamp(if keyspace == "repeated" { 0 } else { number });
            let (keyspace, at) = (keyspace.to_owned(), Timestamp(100 - number));
            let (id, journal) = ((NodeId(1), number), JournalState::Absent);
            let deletion = Deletion { keyspace, mark, newest: mark, at, id, keys, is_drop: false, journal };
            let snapshot = KeptSnapshot { name: String::new(), deletion, created_ms: at.0, client: None };
            Kept { snapshot, bytes: if keys == 3 { 1 << 20 } else { keys } }
        };
        let all: Vec<_> = (0..).zip(all).map(kept).collect();
        all.iter().filter(|one| rule(one, &all)).map(|one| one.deletion().keys).collect()
    }

    #[test]
    fn a_keyspace_keeps_its_two_newest_snapshots_and_those_with_the_most_keys_and_data() {
        let all = [("b", 1), ("a", 3), ("a", 5), ("a", 900), ("a", 7), ("a", 2), ("a", 4)];
        assert_eq!(deleted(all, is_replaced), [5, 7]);
    }

    #[test]
    fn a_node_keeps_its_32_largest_snapshots() {
        assert_eq!(deleted((1..=36).rev().map(|keys| ("a", keys)), is_surplus), [5, 4, 2, 1]);
        let attempts = (10..42).map(|keys| ("repeated", keys));
        assert_eq!(deleted(attempts.chain([("a", 1)]), is_surplus), [10]);
    }
}
