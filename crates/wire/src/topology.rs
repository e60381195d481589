//! Messages about the topology and the agreement on it.
//!
//! The agreement is single-decree Paxos for each epoch: the members of epoch e choose the one step that makes epoch
//! e + 1. `quorate-membership` implements the protocol.
//!
//! Source: Lamport, Paxos Made Simple (2001).

use quorate_types::{DiskId, Generation, NodeId, PartitionId};
use serde::{Deserialize, Serialize};

use crate::Capacity;

/// The number of a proposal: larger ones win. Unique, because a disk never uses a round twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ballot {
    /// Grows with each attempt.
    pub round: u64,
    /// The proposer.
    pub node: NodeId,
    /// The proposer's disk: a node that lost its own does not know which rounds it has used.
    pub disk: DiskId,
}

/// The change from one epoch's topology to the next.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Step {
    /// The disks of all members are recorded: from then on only they vote. Needs the vote of every member.
    Found {
        /// Each member with its disk, by number.
        disks: Vec<(NodeId, DiskId)>,
    },
    /// A member that lost its disk has another one. Needs a majority.
    Admit {
        /// The member.
        node: NodeId,
        /// Its new disk.
        disk: DiskId,
    },
}

/// One message of the agreement on the step to `epoch`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The epoch that the step leads to.
    pub epoch: u64,
    /// The hash of the topology of the epoch before.
    pub parent: u64,
    /// The proposal that it is about.
    pub ballot: Ballot,
    /// The sender's disk.
    pub disk: DiskId,
    /// The Paxos phase and its contents.
    pub phase: Phase,
}

/// The messages of Paxos.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Phase 1a: asks for a promise.
    Prepare,
    /// Phase 1b: no proposal with a smaller ballot will be accepted.
    Promise {
        /// The proposal with the largest ballot that was accepted so far.
        accepted: Option<(Ballot, Step)>,
    },
    /// Phase 2a: asks to accept this step.
    Accept {
        /// The step.
        step: Step,
    },
    /// Phase 2b: accepted.
    Accepted,
    /// Refused, because a larger ballot was promised.
    Nack {
        /// That ballot.
        promised: Ballot,
    },
}

/// A node's announcement of its topology.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopologyMessage {
    /// The sender's current topology; a node with a newer one replies with that.
    Current {
        /// Its epoch.
        epoch: u64,
        /// Its hash.
        hash: u64,
    },
    /// A step was decided.
    Decided {
        /// The epoch that it leads to.
        epoch: u64,
        /// The hash of the topology of the epoch before.
        parent: u64,
        /// The step.
        step: Step,
    },
    /// The whole topology, for a node that missed steps.
    Whole(TopologyView),
    /// The state of both disks. The first message on each link between the shards 0 of two nodes, both ways.
    Disks(DiskReport),
}

/// How far the log on one disk was known to be durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskMark {
    /// The disk.
    pub disk: DiskId,
    /// The generation of the node that reported it.
    pub generation: Generation,
    /// The last record (LSN) that survives a loss of power.
    pub durable: u64,
}

/// A node's view of its own disk and of a peer's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskReport {
    /// The epoch of the sender's current topology.
    pub epoch: u64,
    /// Its hash.
    pub hash: u64,
    /// The sender's own disk.
    pub own: DiskMark,
    /// The receiver's last report of its own disk, if the sender has one.
    pub reported: Option<DiskMark>,
    /// The disk that the topology names for the receiver, or a founding that may have been decided. `None`: none does.
    pub recorded: Option<DiskId>,
    /// Whether the sender still waits for the receiver's report on this link.
    pub asks: bool,
}

/// The whole agreed topology.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopologyView {
    /// Its number, from 1.
    pub epoch: u64,
    /// The members, by number.
    pub members: Vec<TopologyMember>,
    /// Partitions that are not, or not since epoch 1, where the ring places them.
    pub places: Vec<PlacementView>,
}

/// One member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopologyMember {
    /// Its number.
    pub node: NodeId,
    /// Its disk; `None` before the cluster is founded.
    pub disk: Option<DiskId>,
    /// The epoch that admitted this disk; 1 for those of the founding.
    pub since: u64,
    /// Its share relative to the others'.
    pub capacity: Capacity,
    /// Its failure domain, if it has one.
    pub zone: Option<String>,
    /// The partitions at which its vnodes sit, ascending.
    pub vnodes: Vec<PartitionId>,
}

/// The placement of one partition for keyspaces of one `n`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementView {
    /// The partition.
    pub partition: PartitionId,
    /// How many replicas keys have in these keyspaces.
    pub n: u8,
    /// The epoch since which it is so.
    pub since: u64,
    /// Its replicas, nearest first.
    pub replicas: Vec<NodeId>,
    /// While one replica is exchanged: the replicas after that.
    pub next: Option<Vec<NodeId>>,
}
