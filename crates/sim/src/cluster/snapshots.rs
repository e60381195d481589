//! The snapshots before deletions. The simulated disk can't rename directories, so the keyspace is read from the runs of the checkpoint.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_node::{Event, Shard, SnapshotOrder, Topology};
use quorate_store::disk::Checkpoints;
use quorate_store::disk::snapshot::{Stored, for_each_selected};
use quorate_types::{BucketId, KeyspaceId, Mono, NodeId, Record};
use quorate_wire::Deletion;

use super::Cluster;
use super::machine::{DIR, Host};

/// What one node has kept of a keyspace.
pub(crate) struct Snapshot {
    pub deletion: Deletion,
    pub node: NodeId,
    /// When the node was asked for it.
    pub asked: Mono,
    pub topology: Arc<Topology>,
    pub records: BTreeMap<Bytes, Record>,
}

/// The snapshots that a replica was asked for, each with its shard and its time.
#[derive(Default)]
pub(super) struct Orders {
    all: Vec<(SnapshotOrder, usize, Mono)>,
    /// How many of them the checkpoint in progress serves, and the epoch in which it began.
    begun: (usize, u64),
}

impl Orders {
    pub fn add(&mut self, host: &Host<'_>, shard: usize, order: SnapshotOrder) {
        self.all.push((order, shard, host.now().mono));
    }

    /// Returns whether a checkpoint must begin.
    pub fn begin(&mut self, shards: &[Shard]) -> bool {
        self.begun = (self.all.len(), shards[0].active_topology().topology.epoch());
        !self.all.is_empty()
    }

    /// The checkpoint is `written`, or has failed. Returns whether another one is needed.
    pub fn end(&mut self, host: &mut Host<'_>, shards: &[Shard], written: Option<&Checkpoints>) -> bool {
        let ((begun, epoch), topology) =
            (std::mem::take(&mut self.begun), &shards[0].active_topology().topology);
        for (order, shard, asked) in self.all.drain(..if epoch == topology.epoch() { begun } else { 0 }) {
            if let Some(records) = written
                .filter(|_| !shards[0].active_topology().may_be_old_copy())
                .and_then(|written| read(host, topology, written, &order.deletion))
            {
                let (deletion, node, topology) =
                    (order.deletion.clone(), host.machine.id(), Arc::clone(topology));
                host.incidents.snapshots.push(Snapshot { deletion, node, asked, topology, records });
            }
            host.feed(shard, Event::SnapshotEnded(Box::new(order)));
        }
        !self.all.is_empty()
    }
}

/// `None` if a server would keep no snapshot, or if it is damaged.
fn read(
    host: &Host<'_>,
    topology: &Topology,
    written: &Checkpoints,
    deletion: &Deletion,
) -> Option<BTreeMap<Bytes, Record>> {
    let (id, node) = (KeyspaceId::of_name(&deletion.keyspace), host.machine.id());
    let mark = written.catalog().keyspaces.iter().find(|it| it.id == id).and_then(|it| it.mark);
    let is_late = mark.max(topology.keyspace(id)?.entry.cleared).is_some_and(|mark| mark.0 > deletion.mark);
    let mut is_usable = !is_late && topology.aside().is_none_or(|aside| aside.node() != node);
    // A copy, so that no planned fault is used up.
    let (disk, mut records) = (host.machine.disk().fork(0), BTreeMap::<Bytes, Record>::new());
    disk.end_faults();
    let is_selected = |it: BucketId| {
        it.keyspace == id.for_stand_ins() || it.keyspace == id && topology.is_held_by(it, node)
    };
    let read = for_each_selected(&disk, Path::new(DIR), is_selected, |_, stored| {
        if let Stored::Record(key, record) = stored {
            let record = record.to_record();
            let entry = records.entry(Bytes::copy_from_slice(key));
            entry.and_modify(|known| _ = known.merge(&record)).or_insert(record);
        } else {
            is_usable = false;
        }
        ControlFlow::Continue(())
    });
    (is_usable && read.is_ok()).then_some(records)
}

impl Cluster {
    /// All snapshots that were taken before deletions so far.
    pub(crate) fn snapshots(&self) -> &[Snapshot] {
        &self.incidents.snapshots
    }
}
