//! Snapshots of replicas and their restore, by the code that `kvctl` uses.
//!
//! The simulated disk can't rename directories, so the last step of a restore is replaced by a copy of the prepared files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_node::Saved;
use quorate_store::DiskError;
use quorate_store::disk::snapshot::{Restore, Snapshot, copy_run};
use quorate_store::disk::{Identity, new_disk_id, read_topology, runs_dir};
use quorate_wal::Io as _;

use super::disks::DiskImage;
use super::machine::DIR;
use super::replica::Replica;

const BACKUP: &str = "/backup";

/// Takes a snapshot of the last checkpoint of a running replica.
pub(super) fn back_up(replica: &Replica, created_ms: u64) -> Result<(), DiskError> {
    let (io, dir, checkpoints) =
        (replica.machine.disk(), Path::new(DIR), replica.running().files.checkpoints());
    let snapshot = Snapshot {
        identity: Identity::read(io, dir)?.expect("a replica that runs has an identity"),
        manifest: checkpoints.manifest().clone(),
        catalog: checkpoints.catalog().clone(),
        topology: read_topology(io, dir)?.expect("a replica that runs has a topology"),
        created_ms,
        epoch: replica.shards()[0].active_topology().topology.epoch(),
    };
    let backup = Path::new(BACKUP);
    io.ensure_dir(&runs_dir(backup)).expect("the faults of the disk have ended");
    snapshot.catalog.runs.iter().try_for_each(|run| copy_run((io, dir), (io, backup), run))?;
    snapshot.write(io, backup)
}

/// Takes a replica that is down back to its snapshot.
pub(super) fn restore(replica: &mut Replica) -> Result<(), DiskError> {
    let (io, from) = (replica.machine.disk().clone(), Path::new(BACKUP));
    let snapshot = Snapshot::read(&io, from)?;
    let saved = Saved::decode(&snapshot.topology, None).expect("its checksum is right, so a node wrote it");
    let topology = saved
        .restored(new_disk_id(&io)?, replica.machine.id(), |_| true)
        .encode()
        .expect("memory suffices for a topology");
    let dir = Path::new(DIR);
    Restore::begin(Arc::new(io.clone()), dir)?.prepare(&Snapshot { topology, ..snapshot }, from)?;
    let in_place =
        |path: &PathBuf| Some((dir.join(path.strip_prefix(dir.join("restoring")).ok()?), io.contents(path)?));
    replica.replace_disk(&DiskImage(io.paths().iter().filter_map(in_place).collect()));
    Ok(())
}
