//! Reasons for refusing a topology or a step. The active topology never changes then.

use quorate_ring::RingError;
use quorate_types::{NodeId, PartitionId};
use thiserror::Error;

/// A received or stored topology is invalid or can't follow the active one, which stays as it is.
#[derive(Clone, Debug, Error, PartialEq)]
#[non_exhaustive]
pub enum TopologyInvalid {
    /// Two topologies of one epoch: members were changed by force on both sides of a split, or disks were restored
    /// from backups on most nodes.
    #[error(
        "there are two topologies of epoch {epoch}, {ours:016x} here and {theirs:016x} there; this node keeps its own \
         and keeps serving; stop the nodes of one side, empty them, and start them again"
    )]
    Conflict {
        /// The epoch of both.
        epoch: u64,
        /// The hash of this node's.
        ours: u64,
        /// The hash of the other one.
        theirs: u64,
    },
    /// A topology of a cluster that was founded separately, or was changed by force in another way.
    #[error(
        "the peer's cluster has the same name but another history: it was founded separately, or both sides of a split \
         were changed by force; this node keeps its own topology and keeps serving; stop the nodes of one side, empty \
         them, and start them with --join"
    )]
    OtherLineage,
    /// A topology with a voter that this restored node does not know, from a peer that has not kept its disk.
    #[error(
        "the topology of {peer}, which has a new disk, has the further member {voter}; this node keeps its own topology \
         and waits; if the cluster was restored from a backup, stop {voter}, and then empty {peer} again"
    )]
    UnconfirmedVoter {
        /// The name of that voter.
        voter: String,
        /// The name of the peer.
        peer: String,
    },
    /// A topology in which nothing could be decided any more.
    #[error("no member of the topology has a vote; the active one was kept")]
    NoVoters,
    /// A saved state without the members.
    #[error(
        "the saved topology needs the [[node]] list; start the node once with the configuration that it had"
    )]
    NotListed,
    /// An epoch that no chain of steps leads to.
    #[error("the topology of epoch {epoch} is invalid; the active one was kept")]
    Epoch {
        /// The epoch.
        epoch: u64,
    },
    /// The members don't make a ring.
    #[error("the members of the topology are invalid: {0}; the active one was kept")]
    Ring(#[from] RingError),
    /// A keyspace with too many copies, with none in a data centre that has members, or with none in its home.
    #[error(
        "the copies of keyspace {keyspace} don't fit the data centres of the topology; the active one was kept"
    )]
    Copies {
        /// Its name.
        keyspace: String,
    },
    /// A node that is not among the members.
    #[error("the topology contains node {node}, which is not a member; the active one was kept")]
    NodeUnknown {
        /// The node.
        node: NodeId,
    },
    /// A place that a partition can't have.
    #[error("the topology places partition {partition} on no replicas, or too many; the active one was kept")]
    ReplicaSets {
        /// The partition.
        partition: PartitionId,
    },
    /// A step that does not apply: the cluster is founded already, or not yet, or nothing would change.
    #[error("the step does not apply to epoch {epoch}; the active topology was kept")]
    Step {
        /// The epoch that it was to follow.
        epoch: u64,
    },
    /// A saved floor above the protocol of this release.
    #[error("the upgrade of this cluster to a later release is finished")]
    LaterRelease,
    /// Bytes that are no saved state.
    #[error("the saved topology can't be read: {0}")]
    Encoding(#[from] postcard::Error),
    /// A set of partitions of another size.
    #[error("the saved topology names partitions in {bytes} bytes, not in 0 or 512")]
    Partitions {
        /// How many.
        bytes: usize,
    },
    /// Bytes behind the end of a saved state.
    #[error("the saved topology has {bytes} bytes too many")]
    TrailingBytes {
        /// How many.
        bytes: usize,
    },
}
