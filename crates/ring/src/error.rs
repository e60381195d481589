//! Errors of building a ring.

use quorate_types::{KeyspaceId, NodeId, PARTITIONS, PartitionId, limits::REPLICAS_MAX};
use thiserror::Error;

use crate::MEMBERS_MAX;

/// The members or keyspaces do not make a ring; no ring was made, an existing one is untouched.
#[derive(Clone, Debug, Error, PartialEq)]
#[non_exhaustive]
pub enum RingError {
    /// The list of members is empty.
    #[error("a ring needs at least one node")]
    NoMembers,
    /// There are more than [`MEMBERS_MAX`] members.
    #[error("{count} nodes in one ring; at most {MEMBERS_MAX} are supported")]
    TooManyMembers {
        /// How many there were.
        count: usize,
    },
    /// Two members with one number.
    #[error("two nodes have the number {id}; rename one of them")]
    MemberTwice {
        /// The number.
        id: NodeId,
    },
    /// An invalid capacity.
    #[error("node {id} has capacity {capacity}; it must be a finite number above zero")]
    CapacityInvalid {
        /// The node.
        id: NodeId,
        /// Its capacity.
        capacity: f64,
    },
    /// Only some members have a zone.
    #[error("node {with} names a zone and node {without} does not; name one for all nodes or for none")]
    ZonesMixed {
        /// A member with a zone.
        with: NodeId,
        /// A member that has no zone.
        without: NodeId,
    },
    /// A token outside the ring.
    #[error("node {id} holds a token on partition {partition}; the last one is {}", PARTITIONS - 1)]
    TokenOutOfRange {
        /// The node.
        id: NodeId,
        /// What it holds.
        partition: PartitionId,
    },
    /// Two members hold the same token.
    #[error("nodes {first} and {second} both hold the token on partition {partition}")]
    TokenTwice {
        /// The boundary.
        partition: PartitionId,
        /// One holder.
        first: NodeId,
        /// The other.
        second: NodeId,
    },
    /// Two keyspaces with one number.
    #[error("two keyspaces have the number {keyspace}; rename one of them")]
    KeyspaceTwice {
        /// The number.
        keyspace: KeyspaceId,
    },
    /// An invalid replication factor.
    #[error("keyspace {keyspace} has n = {n}; it must be 1 to {REPLICAS_MAX}")]
    ReplicasInvalid {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The keyspace's number of replicas.
        n: usize,
    },
    /// The node to remove is not a member.
    #[error("node {id} is not a member of the ring")]
    NotAMember {
        /// The node.
        id: NodeId,
    },
}
