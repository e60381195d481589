//! Lets a serial keyspace serve while its nodes load their partitions after a start.
//!
//! A runner that is loading refuses a batch, because another one may be ready. If none runs the batch, its sender offers it again
//! (`serial/sender/flight.rs`). The runner then takes it and all later ones, and each of its accesses waits for its own partition.

use std::collections::BTreeMap;

use quorate_coordinator::RunnerTicket;
use quorate_serial::Access;
use quorate_types::{NodeId, PartitionId};
use quorate_wire::BatchId;

use crate::replica::LocalReplica;

/// The batches that were offered to a runner while it was loading.
#[derive(Debug, Default)]
pub(super) struct Offers {
    /// The last one of each sender.
    refused: BTreeMap<NodeId, BatchId>,
    is_needed: bool,
}

impl Offers {
    /// Whether the runner takes this batch. Any answer is safe, because only one of two runners can commit.
    pub(super) fn accept(&mut self, sender: NodeId, id: BatchId) -> bool {
        self.is_needed |= self.refused.insert(sender, id) == Some(id);
        self.is_needed
    }
}

/// The accesses that wait for their partitions. The windows of their runners bound them, and senders keep the deadlines.
#[derive(Debug, Default)]
pub(super) struct WaitingAccesses(Vec<(PartitionId, RunnerTicket, Access)>);

impl WaitingAccesses {
    pub(super) fn push(&mut self, partition: PartitionId, ticket: RunnerTicket, access: Access) {
        self.0.push((partition, ticket, access));
    }

    /// Removes those whose partitions are loaded now.
    pub(super) fn take_loaded(&mut self, replica: &LocalReplica) -> Vec<(RunnerTicket, Access)> {
        let loaded = self.0.extract_if(.., |(partition, ..)| replica.store().is_loaded(*partition));
        loaded.map(|(_, ticket, access)| (ticket, access)).collect()
    }
}
