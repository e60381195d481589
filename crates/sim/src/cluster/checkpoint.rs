//! Checkpoints of replicas, written slice by slice with other events in between, as in production.

use std::time::Duration;

use quorate_node::Shard;
use quorate_store::disk::{CheckpointRun, PartDone, PartWriter};
use quorate_store::{DiskError, Walk};
use quorate_types::Timestamp;

use super::replica::Running;
use super::{Cluster, Task};

/// A checkpoint that is being written.
pub(super) struct Checkpoint {
    run: CheckpointRun,
    parts: Vec<PartDone>,
    part: Option<(PartWriter, Walk)>,
    ceiling: Timestamp,
}

impl Running {
    fn begin_checkpoint(&mut self) -> Result<(), DiskError> {
        let run = self.checkpoints.begin(self.shards.len())?;
        self.checkpoint = Some(Checkpoint { run, parts: Vec::new(), part: None, ceiling: Timestamp(0) });
        Ok(())
    }

    /// Writes the next slice. Returns true once the checkpoint is published.
    fn write_slice(&mut self, slice_bytes: usize) -> Result<bool, DiskError> {
        let Some(mut checkpoint) = self.checkpoint.take() else { return Ok(true) };
        let at = checkpoint.parts.len();
        if at == self.shards.len() {
            let Checkpoint { run, parts, ceiling, .. } = checkpoint;
            self.checkpoints.publish(run, parts, &self.wal, ceiling)?;
            return Ok(true);
        }
        let shard: &Shard = &self.shards[at];
        let (mut part, mut walk) = if let Some(begun) = checkpoint.part.take() {
            begun
        } else {
            checkpoint.ceiling = checkpoint.ceiling.max(shard.clock_ceiling());
            let (applied, preamble) = (self.applied_through(at), shard.store().preamble());
            (checkpoint.run.part_with(at, applied, &preamble)?, shard.store().begin_walk())
        };
        let mut slice = Vec::new();
        let more = walk.next_slice(shard.store(), &mut slice, slice_bytes);
        part.write(&slice)?;
        if more {
            checkpoint.part = Some((part, walk));
        } else {
            checkpoint.parts.push(part.finish()?);
        }
        self.checkpoint = Some(checkpoint);
        Ok(false)
    }
}

impl Cluster {
    /// Writes a whole checkpoint of replica `k`, which must run, at once.
    ///
    /// # Panics
    /// If the disk fails.
    pub fn checkpoint(&mut self, k: usize) {
        let slice_bytes = self.spec.tuning.slice_bytes;
        let running = self.replicas[k - 1].running_mut();
        running.begin_checkpoint().expect("a checkpoint begins");
        while !running.write_slice(slice_bytes).expect("a checkpoint is written") {}
    }

    /// Begins a checkpoint of replica `k`, unless one is being written.
    pub fn begin_checkpoint(&mut self, k: usize) {
        let replica = &mut self.replicas[k - 1];
        let incarnation = replica.incarnation;
        if replica.running.as_ref().is_none_or(|running| running.checkpoint.is_some()) {
            return;
        }
        let begun = replica.with_points(|this| this.running_mut().begin_checkpoint());
        replica.crash_now();
        match begun {
            Some(Ok(())) => self.kernel.at(self.kernel.now(), Task::Checkpoint { k, incarnation }),
            _ => drop(self.detect_power_loss(k)),
        }
    }

    /// Writes the next slice. If that fails, the previous checkpoint and the whole log stay.
    pub(super) fn continue_checkpoint(&mut self, k: usize, incarnation: u64) {
        let replica = &mut self.replicas[k - 1];
        if replica.paused {
            let at = self.kernel.now() + super::links::REDIAL;
            return self.kernel.at(at, Task::Checkpoint { k, incarnation });
        }
        if !replica.is_up() || replica.incarnation != incarnation {
            return;
        }
        let slice_bytes = self.spec.tuning.slice_bytes;
        let written = replica.with_points(|this| this.running_mut().write_slice(slice_bytes));
        replica.crash_now();
        match written {
            Some(Ok(true)) => {}
            Some(Ok(false)) => {
                let at = self.kernel.now() + Duration::from_micros(self.spec.tuning.slice_us);
                self.kernel.at(at, Task::Checkpoint { k, incarnation });
            }
            _ => drop(self.detect_power_loss(k)),
        }
    }
}
