//! The replicas of a cluster. Each is a machine, on which a process runs or does not.

use std::ops::{Index, IndexMut};
use std::sync::Arc;

use quorate_node::{Shard, Topology};
use quorate_store::disk::RecoveryReport;
use quorate_store::{DiskError, LostValue, MemoryLimits};
use quorate_types::{NodeId, PartitionId};
use quorate_wal::Lsn;
use quorate_wal::testkit::SimIo;

use super::disks::DiskImage;
use super::machine::Machine;
use super::process::{Process, Start};
use super::tasks::ShardId;
use super::{ClusterSpec, Storage};
use crate::random::Streams;

pub(crate) struct Replica {
    pub machine: Machine,
    /// The first topology by its own configuration, if that has a keyspace which the cluster did not start with.
    pub listed: Option<Arc<Topology>>,
    process: Option<Process>,
    /// The last durable LSN when it last stopped.
    durable_at_stop: Lsn,
    /// The recovery report of its last start.
    pub report: Option<RecoveryReport>,
    /// Hint logs that had a torn tail at its last start.
    pub torn_hint_logs: u64,
    index_bytes_max: Option<usize>,
}

impl Replica {
    pub fn is_up(&self) -> bool {
        self.process.is_some()
    }

    pub fn process(&self) -> Option<&Process> {
        self.process.as_ref()
    }

    /// Its process, which must run.
    pub fn running(&self) -> &Process {
        self.process().expect("the replica runs")
    }

    pub fn running_mut(&mut self) -> &mut Process {
        self.process.as_mut().expect("the replica runs")
    }

    pub fn split(&mut self) -> (Option<&mut Process>, &mut Machine) {
        (self.process.as_mut(), &mut self.machine)
    }

    /// Its shards; none while it is down.
    pub fn shards(&self) -> &[Shard] {
        self.process().map_or(&[], Process::shards)
    }

    pub fn start(&mut self, start: &Start<'_>) -> Result<(), DiskError> {
        let opened = self.machine.with_points(|machine| Process::open(machine, start));
        self.machine.crash_now();
        // After a crash this returns the error of a disk without power.
        let (process, report) = opened.unwrap_or_else(|| Process::open(&self.machine, start))?;
        self.machine.on_start(process.shards());
        self.torn_hint_logs = process.hints.logs().torn();
        (self.process, self.report) = (Some(process), Some(report));
        Ok(())
    }

    pub fn stop(&mut self, how: impl FnOnce(&SimIo)) {
        // The disk first, so that the end of the process has no effects on it.
        self.machine.disk().power_off();
        if let Some(process) = self.process.take() {
            self.durable_at_stop = process.log.wal().durable_lsn();
        }
        how(self.machine.disk());
        self.machine.on_stop();
    }

    pub fn has_lost_records(&self) -> bool {
        self.report.is_some_and(|report| report.last_lsn < self.durable_at_stop)
    }

    pub fn replace_disk(&mut self, image: &DiskImage) {
        self.durable_at_stop = Lsn::ZERO;
        image.write_to(self.machine.disk());
    }

    pub fn set_index_bytes_max(&mut self, bytes: Option<usize>, storage: &Storage) {
        self.index_bytes_max = bytes;
        self.apply_memory_limits(storage);
    }

    pub fn apply_memory_limits(&mut self, storage: &Storage) {
        let limits = self.memory_limits(storage);
        self.process.iter_mut().for_each(|process| process.set_memory_limits(limits));
    }

    pub fn memory_limits(&self, storage: &Storage) -> MemoryLimits {
        MemoryLimits {
            bytes_max: storage.memory_bytes_max.unwrap_or(usize::MAX),
            index_bytes_max: self.index_bytes_max.unwrap_or(usize::MAX),
            changes_bytes_max: storage.changes_bytes_max.unwrap_or(usize::MAX),
        }
    }

    /// The values that it could not read from its runs.
    pub fn lost_values(&self) -> Vec<LostValue> {
        self.shards().iter().flat_map(|shard| shard.store().lost_values().keys().cloned()).collect()
    }
}

/// All replicas, indexed by their numbers from 1.
#[derive(Default)]
pub(crate) struct Replicas(Vec<Replica>);

impl Replicas {
    pub fn add(&mut self, streams: Streams, spec: &ClusterSpec) {
        let machine = Machine::new(self.0.len() + 1, streams, spec);
        self.0.push(Replica {
            machine,
            listed: None,
            process: None,
            durable_at_stop: Lsn::ZERO,
            report: None,
            torn_hint_logs: 0,
            index_bytes_max: None,
        });
    }

    pub fn machines(&self) -> impl ExactSizeIterator<Item = &Machine> {
        self.0.iter().map(|replica| &replica.machine)
    }

    pub fn number_of(&self, id: NodeId) -> usize {
        1 + self.machines().position(|machine| machine.id() == id).expect("a node of the cluster")
    }

    /// The topology of a running shard.
    pub fn topology_of(&self, (k, shard): ShardId) -> &Topology {
        &self[k].shards()[shard].active_topology().topology
    }

    /// Whether all shards of node `k` take their copy of a partition to be incomplete.
    pub fn is_behind(&self, k: usize, partition: PartitionId) -> bool {
        self[k].shards().iter().all(|shard| shard.active_topology().behind.contains(partition))
    }
}

impl Index<usize> for Replicas {
    type Output = Replica;

    fn index(&self, k: usize) -> &Replica {
        &self.0[k - 1]
    }
}

impl IndexMut<usize> for Replicas {
    fn index_mut(&mut self, k: usize) -> &mut Replica {
        &mut self.0[k - 1]
    }
}
