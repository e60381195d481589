//! Slow requests and the replicas that they waited for, for the driver to log.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::{KeyspaceId, NodeId, PageStart, PartitionId, Receipt};

use crate::head::Owner;

/// A request that was answered [`slow_after`](crate::CoordinatorConfig::slow_after) or more after its arrival.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowRequest {
    /// Who waits for it: a client, or the write that reads first.
    pub owner: Owner,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key, page or keyspace.
    pub target: RequestTarget,
    /// The time from its arrival until its replicas were asked; at LINEARIZABLE, until the write was sent.
    pub sent_after: Duration,
    /// The answers of the replicas.
    pub replies: Replies,
}

/// The answers of the replicas to a slow request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replies {
    /// What each replica did. Without the versions that replicas reported, unless the request asked for a receipt.
    pub receipt: Receipt,
    /// Replicas that had not answered when the request was.
    pub silent: Vec<NodeId>,
}

/// The target of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestTarget {
    /// A key.
    Key(Bytes),
    /// A page of a partition.
    Page {
        /// The partition.
        partition: PartitionId,
        /// Where the page begins.
        start: PageStart,
    },
    /// The truncation of the whole keyspace.
    Truncation,
    /// Any keys of a keyspace, or a range of an ordered one.
    Keyspace,
}
