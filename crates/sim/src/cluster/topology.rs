//! Saves the state of the agreement on the topology.
//!
//! Invariant: a state is reported as saved only when it is durable. After a crash before that, the disk has this state
//! or the previous one.

use std::path::Path;
use std::time::Duration;

use quorate_node::{ActiveTopology, Effects, Event, Topology};
use quorate_store::disk::publish_topology;

use super::links::ShardId;
use super::replica::DIR;
use super::{Cluster, Task};

/// How long after a failure a state is saved again.
const RETRY_AFTER: Duration = Duration::from_millis(20);

impl Cluster {
    /// The present topology of replica `k`, which must run, and its incomplete copies, from its shard 0.
    pub fn active_topology(&self, k: usize) -> &ActiveTopology {
        self.running(k).shards[0].active_topology()
    }

    /// The topology of a running shard.
    pub(super) fn topology_of(&self, (k, shard): ShardId) -> &Topology {
        &self.running(k).shards[shard].active_topology().topology
    }

    pub(super) fn carry_out_agreement(&mut self, k: usize, shard: usize, out: &mut Effects) {
        for update in out.topology_updates.drain(..) {
            for sibling in (0..self.replicas[k - 1].shards).filter(|&sibling| sibling != shard) {
                self.feed(k, sibling, Event::TopologyUpdate(update.clone()));
            }
        }
        for (peer, why) in out.topologies_refused.drain(..) {
            self.violated(format!("n{k} refuses the topology of {peer}: {why}"));
        }
        let Some(state) = out.topology.take() else { return };
        let at = self.sync_ends(k);
        let replica = self.replica(k);
        let incarnation = replica.incarnation;
        let running = replica.running_mut();
        if running.topology.replace(state).is_none() {
            self.kernel.at(at, Task::SaveTopology { k, incarnation });
        }
    }

    pub(super) fn save_topology(&mut self, k: usize, incarnation: u64) {
        let replica = &mut self.replicas[k - 1];
        let io = replica.disk.clone();
        let Some(running) = replica.running.as_mut().filter(|_| replica.incarnation == incarnation) else {
            return;
        };
        let Some(state) = running.topology.take() else { return };
        let saved = running.space.with_reserve(|| publish_topology(&io, Path::new(DIR), &state.payload));
        if self.detect_power_loss(k) {
            return;
        }
        if saved.is_ok() {
            return self.feed(k, 0, Event::TopologySaved { number: state.number });
        }
        self.replica(k).running_mut().topology = Some(state);
        self.kernel.at(self.kernel.now() + RETRY_AFTER, Task::SaveTopology { k, incarnation });
    }
}
