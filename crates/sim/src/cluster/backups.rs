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

use super::replica::{DIR, SimReplica};
use super::{Cluster, node_id};
use crate::random::Streams;

const BACKUP: &str = "/backup";

impl Cluster {
    /// Takes a snapshot of replica `k`, which must run.
    pub(crate) fn back_up(&mut self, k: usize) -> Result<(), DiskError> {
        self.checkpoint(k);
        let (io, dir, checkpoints) =
            (&self.replicas[k - 1].disk, Path::new(DIR), self.running(k).files.checkpoints());
        let snapshot = Snapshot {
            identity: Identity::read(io, dir)?.expect("a replica that runs has an identity"),
            manifest: checkpoints.manifest().clone(),
            catalog: checkpoints.catalog().clone(),
            topology: read_topology(io, dir)?.expect("a replica that runs has a topology"),
            created_ms: self.now_at(k).wall_ms,
            epoch: self.active_topology(k).topology.epoch(),
        };
        let backup = Path::new(BACKUP);
        io.ensure_dir(&runs_dir(backup)).expect("the faults of the disk have ended");
        snapshot.catalog.runs.iter().try_for_each(|run| copy_run((io, dir), (io, backup), run))?;
        snapshot.write(io, backup)
    }

    /// Takes replica `k`, which is down, back to its snapshot. From then on only replies tell what the cluster holds.
    pub(crate) fn restore_backup(&mut self, k: usize) -> Result<(), DiskError> {
        (self.invariants.have_ended, self.changes) = (true, None);
        let (io, from) = (self.replica(k).disk.clone(), Path::new(BACKUP));
        let snapshot = Snapshot::read(&io, from)?;
        let saved =
            Saved::decode(&snapshot.topology, None).expect("its checksum is right, so a node wrote it");
        let topology = saved
            .restored(new_disk_id(&io)?, node_id(k), |_| true)
            .encode()
            .expect("memory suffices for a topology");
        let dir = Path::new(DIR);
        Restore::begin(Arc::new(io.clone()), dir)?.prepare(&Snapshot { topology, ..snapshot }, from)?;
        let in_place = |path: &PathBuf| {
            Some((dir.join(path.strip_prefix(dir.join("restoring")).ok()?), io.contents(path)?))
        };
        let prepared: Vec<_> = io.paths().iter().filter_map(in_place).collect();
        self.wipe_disk(k);
        for (path, contents) in prepared {
            io.set_contents(path, contents);
        }
        Ok(())
    }

    /// Starts one more node, which is no member yet, and returns its number.
    pub(crate) fn start_spare(&mut self, streams: Streams) -> usize {
        (self.spec.nodes, self.changes) = (self.spec.nodes + 1, None);
        self.replicas.push(SimReplica::new(self.spec.nodes, streams, &self.spec));
        self.restart(self.spec.nodes);
        self.spec.nodes
    }
}
