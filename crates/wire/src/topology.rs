//! Messages about the topology and the agreement on it.
//!
//! The agreement is single-decree Paxos for each epoch: the members of epoch e choose the one step that makes epoch
//! e + 1. `quorate-membership` implements the protocol.
//!
//! Source: Lamport, Paxos Made Simple (2001).

use quorate_types::{DiskId, Generation, NodeId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::entries::{Decree, TopologyEntries};
use crate::{Goal, PlaceId, TopologyView};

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
    /// The first members with their disks, and the first keyspaces. Needs the vote of every member.
    Found(Box<Goal>),
    /// A member has its first disk, or another one than before.
    Admit {
        /// The member.
        node: NodeId,
        /// Its new disk.
        disk: DiskId,
    },
    /// Other members or keyspaces. No copy moves by this step.
    Change(Box<GoalChange>),
    /// The progress of the moves to one member, proposed by that member.
    Move {
        /// The member.
        node: NodeId,
        /// The places that it has pulled from every old replica that is not lost.
        pulled: Vec<PlaceId>,
        /// The places whose exchange begins.
        begun: Vec<PlaceId>,
    },
    /// All exchanges that wait for this member's pulls are cancelled.
    Cancel(NodeId),
    /// A leaving member holds no copy any more, and is removed. Proposed by that member.
    Leave(NodeId),
}

/// A new goal.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GoalChange {
    /// The id of its request.
    pub id: u64,
    /// The epoch of the change before it, from whose goal it was computed; 0: none.
    pub follows: u64,
    /// What it does, such as `add n5`.
    pub description: String,
    /// The goal. Its disks are ignored.
    pub goal: Goal,
    /// Whether it undoes the last change.
    pub is_undo: bool,
    /// When it was requested.
    pub time: Timestamp,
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
        accepted: Option<(Ballot, Decree)>,
    },
    /// Phase 2a: asks to accept this step.
    Accept {
        /// The step.
        step: Decree,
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
        step: Decree,
    },
    /// The whole topology, for a node that missed steps.
    Whole(Box<TopologyView>),
    /// Unused. It keeps the numbers of the variants after it.
    Disks(DiskReport),
    /// The state of both disks, and of the start. The first message on each link between the shards 0 of two nodes, both ways.
    DisksAndStart(DiskReport, StartReport),
    /// Takes the place of `Whole` if the topology has entries.
    WholeWithEntries(Box<TopologyView>, TopologyEntries),
}

impl TopologyMessage {
    /// The report on the disks, if it has one.
    pub fn disks(&self) -> Option<(&DiskReport, Option<StartReport>)> {
        match self {
            TopologyMessage::Disks(report) => Some((report, None)),
            TopologyMessage::DisksAndStart(report, start) => Some((report, Some(*start))),
            _ => None,
        }
    }
}

/// What a node has found at its start, and what it has done since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StartReport {
    /// The last record (LSN) that its log had.
    pub log_end: u64,
    /// Whether it has not served yet, so that it can still leave the receiver's lineage.
    pub is_starting: bool,
    /// Whether its disk is an older copy, on which it has taken writes of a serial keyspace.
    pub has_diverged: bool,
    /// Only protocol 11 reads it. With 1, a founder of that release sets the floor, as this one always does.
    pub derived_floor: u8,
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
