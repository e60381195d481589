//! Executes the storage requests of operators. Every function blocks on the disk.
//!
//! Invariants:
//! - only files of snapshots can be read;
//! - a snapshot's topology was active during its whole checkpoint, so it has every copy that this topology places here;
//! - an old disk takes no snapshot until it has caught up, because a restore would bring its deleted keys back.

mod undelete;
mod unkept;

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use quorate_membership::Saved;
use quorate_store::DiskError;
use quorate_store::disk::snapshot::{self, SMALL_FILES, Snapshot};
use quorate_store::disk::{self, Checkpoints, Identity};
use quorate_types::{NodeId, is_name};
use quorate_wal::Io;
use quorate_wal::io::OpenMode;
use quorate_wire::StorageFailureKind::{Damaged, Exists, Invalid, NotFound, TopologyChanging, Unavailable};
use quorate_wire::{
    Figure, KeptSnapshot, READ_BYTES_MAX, ShownIn, SnapshotSummary, StorageFailure, StorageReply,
    StorageRequest, UnkeptDeletion,
};
use tracing::{error, info, warn};

use self::undelete::Kept;
use crate::disk::checkpoints::CheckpointRequests;
use crate::disk::{erasure, lost_values};
use crate::mutex::Mutex;
use crate::report::figures::Readings;
use crate::state::NodeState;
use crate::state::clock::wall_ms;
use crate::state::node_info::NodeInfo;
use crate::state::{client_traffic, hot_keys, intents};

/// Most snapshots with a name. Each keeps runs on disk that merges have replaced.
const SNAPSHOTS_MAX: usize = 256;
/// How often a snapshot is attempted while the topology changes.
const ATTEMPTS: usize = 3;
/// How long a snapshot waits for a node that has just started.
const LOADING_MAX: Duration = Duration::from_mins(10);
/// How long it waits for the check of the disk, and for an old disk to catch up.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);
/// How the names of temporary snapshots begin.
const TEMPORARY: &str = ".backup-";
/// The file in the data directory that has the time of the last complete backup.
const LAST_BACKUP: &str = "last-backup";

/// The snapshots of a node.
pub(crate) struct Snapshots {
    state: Arc<NodeState>,
    checkpoints: CheckpointRequests,
    files: Files,
    temporaries: AtomicU64,
    /// Held while a snapshot is created or deleted, or a backup is noted.
    changing: Mutex<()>,
    /// Held while they are listed, so that an older list does not replace a newer one.
    listing: Mutex<()>,
    /// Those that were taken before deletions.
    kept: Mutex<Vec<Kept>>,
    /// The deletions without a snapshot, as they are on disk. It is locked after `kept`.
    saved_unkept: Mutex<Vec<UnkeptDeletion>>,
}

#[derive(Clone)]
struct Files {
    io: Arc<dyn Io>,
    dir: PathBuf,
}

impl Snapshots {
    /// Those of the data directory `dir`. Deletes the temporary ones of an earlier process.
    pub(crate) fn open(
        state: Arc<NodeState>,
        checkpoints: CheckpointRequests,
        io: Arc<dyn Io>,
        dir: PathBuf,
    ) -> Snapshots {
        let kept = snapshot::sweep_undescribed(&*io, &dir, KeptSnapshot::decode);
        if let Err(failure) = &kept {
            warn!(%failure, "can't delete the temporary snapshots of an earlier start");
        }
        let kept = kept.unwrap_or_default().into_iter().map(|one| Kept::read(&*io, &dir, one)).collect();
        let last_backup = io.read(&dir.join(LAST_BACKUP), 32).ok();
        let last_backup_ms = last_backup.and_then(|text| str::from_utf8(&text).ok()?.trim().parse().ok());
        state.storage.last_backup_ms.store(last_backup_ms.unwrap_or(0), Ordering::Relaxed);
        let snapshots = Snapshots {
            state,
            checkpoints,
            files: Files { io, dir },
            temporaries: AtomicU64::new(0),
            changing: Mutex::new(()),
            listing: Mutex::new(()),
            kept: Mutex::new(kept),
            saved_unkept: Mutex::default(),
        };
        snapshots.read_unkept();
        snapshots.update_status();
        snapshots
    }

    /// The reply to `request`. The caller deletes the temporary snapshots that it has created.
    pub(crate) fn execute(&self, request: StorageRequest) -> StorageReply {
        let changes_list =
            matches!(request, StorageRequest::Create { name: Some(_) } | StorageRequest::Delete { .. });
        let reply = match request {
            StorageRequest::Report => Ok(StorageReply::Report(self.report())),
            StorageRequest::List => self.list().map(StorageReply::Snapshots),
            StorageRequest::Create { name } => self.create(name).map(StorageReply::Created),
            StorageRequest::Delete { name } => self.delete(&name).map(|()| StorageReply::Done),
            StorageRequest::Verify { name, run } => self.verify(&name, run).map(|()| StorageReply::Done),
            StorageRequest::Read { name, file, offset, bytes } => self.read(&name, &file, offset, bytes),
            StorageRequest::LostKeys { after } => {
                lost_values::list(&self.state, after).map(StorageReply::LostKeys)
            }
            StorageRequest::Clients => Ok(StorageReply::Clients(client_traffic::report(&self.state))),
            StorageRequest::HotKeys => hot_keys::of_node(&self.state).map(StorageReply::HotKeys),
            StorageRequest::PauseTransactions { pause_ms } => {
                intents::pause(&self.state, pause_ms).map(StorageReply::Intents)
            }
            StorageRequest::BackedUp { created_ms } => {
                self.note_backup(created_ms);
                Ok(StorageReply::Done)
            }
            StorageRequest::LargeCollections => Ok(StorageReply::HotKeys(
                self.state.large_collections.report(self.state.clock.mono(), &self.state.info.topology()),
            )),
            StorageRequest::Deletions => Ok(StorageReply::Deletions(self.deletions().0)),
            StorageRequest::AllDeletions => {
                let (kept, unkept) = self.deletions();
                Ok(StorageReply::AllDeletions(kept, unkept))
            }
            StorageRequest::Erase { number } => self
                .delete_kept("`kvctl vacuum` has erased it", |_, _| number.is_none())
                .and_then(|_| erasure::wait_for(&self.state, number)),
            StorageRequest::GiveUp(keys) => {
                lost_values::give_up(&self.state, &self.checkpoints, keys).map(StorageReply::LostKeys)
            }
        };
        if changes_list {
            self.update_status();
        }
        reply.unwrap_or_else(StorageReply::Failed)
    }

    /// A copy of an old snapshot does not make the last backup older, and a clock that is ahead does not hide later failures.
    fn note_backup(&self, created_ms: u64) {
        let (_changing, now_ms) = (self.changing.lock(), wall_ms());
        let last = &self.state.storage.last_backup_ms;
        let newest_ms = last.load(Ordering::Relaxed).max(created_ms).min(now_ms);
        last.store(newest_ms, Ordering::Relaxed);
        let Files { io, dir } = &self.files;
        if let Err(failure) = io.replace(&dir.join(LAST_BACKUP), format!("{newest_ms}\n").as_bytes()) {
            warn!(%failure, "can't store the time of the backup; a restart forgets it");
        }
    }

    fn update_status(&self) {
        if let Err(failure) = self.list() {
            warn!(%failure, "can't list the snapshots; the dashboard shows an older list");
        }
    }

    fn report(&self) -> Vec<(String, u64)> {
        let readings = Readings::take(&self.state, &[]);
        Figure::entries(ShownIn::Storage, |figure| match figure {
            Figure::UndeleteWindowMs => Some(self.window_ms()),
            Figure::UndeleteSnapshots => Some(self.kept.lock().len() as u64),
            Figure::Snapshots => self.names().ok().map(|names| names.len() as u64),
            _ => readings.value(figure),
        })
    }

    fn names(&self) -> Result<Vec<String>, StorageFailure> {
        snapshot::list(&*self.files.io, &self.files.dir).map_err(|failure| of_disk(&failure))
    }

    /// Reads the snapshots from disk, and keeps the list for the status of the node.
    fn list(&self) -> Result<Vec<SnapshotSummary>, StorageFailure> {
        let _listing = self.listing.lock();
        let parent = snapshot::snapshots_dir(&self.files.dir);
        let describe = |name: String| match Snapshot::read(&*self.files.io, &parent.join(&name)) {
            Ok(snapshot) => summary(name, &snapshot),
            Err(failure) => SnapshotSummary {
                name,
                damage: Some(snapshot::problem(&failure)),
                ..SnapshotSummary::default()
            },
        };
        let all: Vec<_> = self.names()?.into_iter().map(describe).collect();
        self.state.storage.snapshots.send_replace(all.clone());
        Ok(all)
    }

    fn create(&self, name: Option<String>) -> Result<SnapshotSummary, StorageFailure> {
        self.await_loading()?;
        let _changing = self.changing.lock();
        let name = match name {
            Some(name) => self.check_new(name)?,
            None => format!("{TEMPORARY}{}", self.temporaries.fetch_add(1, Ordering::Relaxed)),
        };
        self.state.repair_identity_and_topology();
        let mut attempts = (0..ATTEMPTS).map(|_| self.attempt(&name));
        let created = attempts.find_map(Result::transpose).unwrap_or_else(|| {
            Err(TopologyChanging.because("members or keyspaces changed during each attempt"))
        });
        match &created {
            Ok(snapshot) => info!(name, bytes = snapshot.bytes(), "snapshot created"),
            Err(failure) => warn!(name, %failure, "snapshot failed; the data is unchanged"),
        }
        Ok(summary(name, &created?))
    }

    /// Until a partition is loaded, its last writes before a crash are only in the log, which a snapshot does not have.
    fn await_loading(&self) -> Result<(), StorageFailure> {
        let begun = Instant::now();
        while self.state.storage.partitions_loading() > 0 {
            if self.state.run_state.is_stopped() || begun.elapsed() > LOADING_MAX {
                return Err(Unavailable.because("the node has not loaded all its data yet; try again later"));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        while check_not_old(&self.state).is_err()
            && begun.elapsed() < CATCH_UP_MAX
            && !self.state.run_state.is_stopped()
        {
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }

    fn check_new(&self, name: String) -> Result<String, StorageFailure> {
        let names = self.names()?;
        if !is_snapshot_name(&name) {
            Err(invalid_name(&name))
        } else if names.contains(&name) {
            Err(Exists.because(format!("snapshot {name} exists")))
        } else if names.len() >= SNAPSHOTS_MAX {
            Err(Invalid
                .because(format!("the node has {SNAPSHOTS_MAX} snapshots, which is the limit; delete one")))
        } else {
            Ok(name)
        }
    }

    /// `None`: the topology changed meanwhile.
    fn attempt(&self, name: &str) -> Result<Option<Snapshot>, StorageFailure> {
        check_not_old(&self.state)?;
        let (files, name, (reply, result)) = (self.files.clone(), name.to_owned(), mpsc::channel());
        let begun = (wall_ms(), files.topology(self.state.identity.node)?.1);
        let state = Arc::clone(&self.state);
        self.checkpoints.after_checkpoint(move |checkpoints| {
            let written =
                checkpoints.map_err(|why| Unavailable.because(format!("the checkpoint failed: {why}")));
            // A node that was alone may have met its peers meanwhile.
            let written = check_not_old(&state).and(written);
            let _ = reply
                .send(written.and_then(|checkpoints| files.keep(&state.info, checkpoints, &name, begun)));
        });
        result.recv().unwrap_or_else(|_| Err(Unavailable.because("the node is shutting down")))
    }

    fn delete(&self, name: &str) -> Result<(), StorageFailure> {
        let _changing = self.changing.lock();
        self.path(name)?;
        snapshot::delete(&*self.files.io, &self.files.dir, name).map_err(|failure| of_disk(&failure))?;
        info!(name, "snapshot deleted");
        Ok(())
    }

    fn verify(&self, name: &str, run: u32) -> Result<(), StorageFailure> {
        let (io, dir) = (&*self.files.io, self.path(name)?);
        let verified = Snapshot::read(io, &dir).and_then(|snapshot| {
            snapshot
                .catalog
                .runs
                .get(run as usize)
                .map(|run| disk::verify_run(io, &dir, run).inspect_err(|_| self.find_damage(run.id)))
                .transpose()
        });
        let verified = verified.map_err(|failure| of_disk(&failure)).inspect_err(|failure| {
            error!(name, %failure, "snapshot can't be restored");
        });
        verified?.ok_or_else(|| Invalid.because(format!("snapshot {name} has no file {run}")))
    }

    /// Makes the node repair a damaged run that it still uses. Until the next scrub, no backup would succeed otherwise.
    fn find_damage(&self, run: u64) {
        let (reply, runs) = mpsc::channel();
        self.checkpoints.after_checkpoint(move |checkpoints| {
            let _ = reply.send(checkpoints.ok().map(|checkpoints| checkpoints.runs().clone()));
        });
        if let Ok(Some(runs)) = runs.recv() {
            runs.find_damage(run);
        }
    }

    fn read(&self, name: &str, file: &str, offset: u64, bytes: u32) -> Result<StorageReply, StorageFailure> {
        if !SMALL_FILES.contains(&file) && !file.strip_prefix("runs/").is_some_and(is_snapshot_name) {
            return Err(Invalid.because("no snapshot has a file of this name"));
        }
        let path = self.path(name)?.join(file);
        let read = || {
            let file = self.files.io.open(&path, OpenMode::Read)?;
            let file_bytes = file.len()?;
            let mut part =
                vec![0; file_bytes.saturating_sub(offset).min(bytes.min(READ_BYTES_MAX).into()) as usize];
            file.read_exact_at(&mut part, offset)?;
            Ok(StorageReply::Read { file_bytes, bytes: part.into() })
        };
        read().map_err(|error: std::io::Error| {
            let kind = if error.kind() == ErrorKind::NotFound { Damaged } else { Unavailable };
            kind.because(format!("could not read {}: {error}", path.display()))
        })
    }

    /// The directory of a snapshot that exists.
    fn path(&self, name: &str) -> Result<PathBuf, StorageFailure> {
        if !is_snapshot_name(
            name.strip_prefix(TEMPORARY).or(name.strip_prefix(undelete::PREFIX)).unwrap_or(name),
        ) {
            return Err(invalid_name(name));
        }
        let path = snapshot::snapshots_dir(&self.files.dir).join(name);
        match self.files.io.list(&path) {
            Err(e) if e.kind() == ErrorKind::NotFound => Err(NotFound.because(format!("no snapshot {name}"))),
            _ => Ok(path),
        }
    }
}

impl Files {
    /// The payload of the file `topology`, and its epoch. Refuses if the node `own` is set aside there.
    fn topology(&self, own: NodeId) -> Result<(Vec<u8>, u64), StorageFailure> {
        let payload = disk::read_topology(&*self.io, &self.dir)
            .map_err(|failure| of_disk(&failure))?
            .unwrap_or_default();
        let saved = Saved::decode(&payload, None);
        let saved =
            saved.map_err(|why| Unavailable.because(format!("the topology is not saved yet: {why}")))?;
        // A restore of all nodes merges their copies, and would bring back the keys that were purged without this one.
        if saved.topology.aside().is_some_and(|aside| aside.node() == own) {
            return Err(Unavailable.because(
                "the node is set aside and may still have keys that were deleted; leave it out, or wait until it has caught up",
            ));
        }
        Ok((payload, saved.topology.epoch()))
    }

    /// Keeps the current checkpoint as a snapshot, if the epoch is still that of its beginning.
    fn keep(
        &self,
        node: &NodeInfo,
        checkpoints: &Checkpoints,
        name: &str,
        (created_ms, epoch): (u64, u64),
    ) -> Result<Option<Snapshot>, StorageFailure> {
        let identity = Identity::read(&*self.io, &self.dir).map_err(|failure| of_disk(&failure))?;
        let identity = identity.ok_or_else(|| Damaged.because("the data directory has no identity file"))?;
        let (topology, current) = self.topology(identity.node)?;
        if current != epoch {
            return Ok(None);
        }
        let (manifest, catalog) = (checkpoints.manifest().clone(), checkpoints.catalog().clone());
        let snapshot = Snapshot { identity, manifest, catalog, topology, created_ms, epoch };
        node.retry_if_full(|| snapshot.create(&*self.io, &self.dir, name))
            .map_err(|failure| of_disk(&failure))?;
        Ok(Some(snapshot))
    }
}

/// Refuses a disk that is old, or that the peers are still checking. A node that is alone can't know, and may have the last copy.
fn check_not_old(state: &NodeState) -> Result<(), StorageFailure> {
    let active = state.active_topology();
    let mut peers = active.topology.members().iter().filter(|member| member.node != state.identity.node);
    if state.may_be_old_copy()
        && (!active.behind.is_empty() || peers.any(|peer| state.peer_health.is_up(peer.node)))
    {
        return Err(Unavailable.because(
            "the node may have older data, with keys that were deleted since; leave it out, or wait until it has caught up",
        ));
    }
    Ok(())
}

fn summary(name: String, snapshot: &Snapshot) -> SnapshotSummary {
    SnapshotSummary {
        name,
        created_ms: snapshot.created_ms,
        epoch: snapshot.epoch,
        lsn: snapshot.manifest.replay_point.get(),
        runs: snapshot.catalog.runs.len() as u32,
        records: snapshot.catalog.records(),
        bytes: snapshot.bytes(),
        damage: None,
    }
}

fn is_snapshot_name(name: &str) -> bool {
    is_name(name) && !name.starts_with('.')
}

fn invalid_name(name: &str) -> StorageFailure {
    let shown: String = name.chars().take(80).collect();
    Invalid.because(format!("{shown:?} is not a valid name; use 1 to 64 letters, digits, dots, dashes or underscores, and no dot first"))
}

fn of_disk(failure: &DiskError) -> StorageFailure {
    let kind = if snapshot::is_damage(failure) { Damaged } else { Unavailable };
    kind.because(snapshot::problem(failure))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use quorate_types::{DiskId, KeyspaceId};
    use quorate_wal::StdIo;
    use quorate_wire::Step;

    use super::*;
    use quorate_config::Config;

    #[test]
    fn only_the_member_that_is_set_aside_refuses_snapshots_and_only_until_it_has_caught_up() {
        let node = |k| format!("[[node]]\nid = \"n{k}\"\naddr = \"127.0.0.1:700{k}\"\n");
        let listed = Config::parse(&[1, 2, 3].map(node).concat(), Path::new("")).unwrap().listed_topology();
        let (mut goal, [n1, n3]) = (listed.goal(), ["n1", "n3"].map(NodeId::of_name));
        goal.members.iter_mut().for_each(|member| member.disk = Some(DiskId(member.node.0.into())));
        let founded = listed.after(&Step::Found(Box::new(goal))).unwrap();
        let away = founded.after(&founded.step_setting_aside(n3, &[KeyspaceId::of_name("default")])).unwrap();
        let returning = away.after(&away.step_after(away.aside().unwrap())).unwrap();
        let back = returning.after(&returning.step_after(returning.aside().unwrap())).unwrap();

        let dir = tempfile::tempdir().unwrap();
        let files = Files { io: StdIo::shared(), dir: dir.path().into() };
        let refusals = [away, returning, back].map(|topology| {
            let payload = Saved::first(DiskId(1), Arc::new(topology)).encode().unwrap();
            disk::publish_topology(&*files.io, &files.dir, &payload).unwrap();
            [n1, n3].map(|own| files.topology(own).err().map(|failure| failure.kind))
        });
        assert_eq!(refusals, [[None, Some(Unavailable)], [None, Some(Unavailable)], [None, None]]);
    }
}
