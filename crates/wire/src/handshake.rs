//! The handshake: the first frame in each direction, which identifies both sides.
//!
//! Invariants:
//! - [`MAGIC`] precedes the frame in both directions and all versions, so other protocols are detected at once;
//! - a handshake frame has at most [`HANDSHAKE_BYTES_MAX`] bytes, which bounds allocation for unknown callers;
//! - nothing but the handshake is sent before the other side's half has been read and accepted.

mod host;

use quorate_types::{ClusterId, Generation, NodeId, SessionId};
use serde::{Deserialize, Serialize};
use thiserror::Error;

pub use self::host::Host;

/// The first bytes of every connection, in both directions.
pub const MAGIC: [u8; 8] = *b"QUORATE\n";
/// The largest handshake frame, bytes, without the magic.
pub const HANDSHAKE_BYTES_MAX: usize = 4096;
/// The oldest protocol that this build speaks: that of the previous release.
pub const PROTOCOL_MIN: u16 = 11;
/// The [`Hello::protocol_min`] by which a client says that it is a node, which may join. Only such a client gets the entries of a topology.
pub const PROTOCOL_OF_JOINS: u16 = 4;
/// The newest protocol that this build speaks.
pub const PROTOCOL_MAX: u16 = 12;
/// The newest protocol whose nodes store something that older ones can't read. Finishing an upgrade raises the floor to it.
pub const PROTOCOL_STORED: u16 = 12;
/// The first protocol whose nodes know the records of transactions.
pub const PROTOCOL_TRANSACTIONS: u16 = 12;
/// The first protocol in which nodes report the size of the keys that expire, and their senders let writes wait for evictions.
pub const PROTOCOL_KNOWN_SIZES: u16 = 12;
/// A bit of [`Hello::protocol_max`]: the caller's cluster is founded, so the topology decides and not the configured ring.
pub const IS_FOUNDED: u16 = 1 << 14;

/// The first release that speaks `protocol`.
pub fn release_of(protocol: u64) -> &'static str {
    const NEWEST_OF_EACH: [(u64, &str); 9] = [
        (2, "0.1.0"),
        (5, "0.2.0"),
        (6, "0.3.0"),
        (7, "0.4.0"),
        (8, "0.5.0"),
        (9, "0.6.0"),
        (10, "0.7.0"),
        (11, "0.8.0"),
        (12, "0.9.0"),
    ];
    NEWEST_OF_EACH.iter().find(|(newest, _)| protocol <= *newest).map_or("a later release", |(_, name)| name)
}

/// The caller's handshake message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The oldest protocol it speaks.
    pub protocol_min: u16,
    /// The newest protocol it speaks, perhaps with [`IS_FOUNDED`].
    pub protocol_max: u16,
    /// Its cluster; `None`: a client that takes any.
    pub cluster: Option<ClusterId>,
    /// The cluster's name, for messages only.
    pub cluster_name: String,
    /// The expected node; `None`: any.
    pub dialled: Option<NodeId>,
    /// Peer or client.
    pub role: Role,
}

/// The kind of caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// A node of the cluster: a link from one of its shards to one of ours.
    Peer {
        /// Its number.
        node: NodeId,
        /// The incarnation of its process.
        generation: Generation,
        /// The connection's number in that incarnation: together they are the link's epoch.
        connection: u64,
        /// The shard that sends.
        from_shard: u16,
        /// The shard that is to receive.
        to_shard: u16,
        /// How many shards the sender has.
        shards: u16,
        /// The ring it computes.
        ring_hash: u64,
    },
    /// A client.
    Client {},
    /// An operator who sends [`StorageRequest`](crate::StorageRequest)s. A node without snapshots closes the connection.
    Storage {},
}

/// The listener's handshake message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HelloReply {
    /// Accepted.
    Welcome(Welcome),
    /// Refused; the connection is then closed.
    Refused(HandshakeRefusal),
}

/// The identity of a node that accepted a handshake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    /// The protocol that both speak from now on.
    pub protocol: u16,
    /// The answering node.
    pub node: NodeId,
    /// The incarnation of its process.
    pub generation: Generation,
    /// How many shards it has.
    pub shards: u16,
    /// The ring it computes.
    pub ring_hash: u64,
    /// The session that a client's request numbers count within.
    pub session: SessionId,
}

/// Why a handshake was refused. Nothing was read or written.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum HandshakeRefusal {
    /// No common protocol.
    #[error(
        "no common protocol: it speaks {ours_min} to {ours_max}, the caller {theirs_min} to {theirs_max}; \
         upgrade the older of the two"
    )]
    ProtocolMismatch {
        /// The listener's oldest.
        ours_min: u16,
        /// The listener's newest.
        ours_max: u16,
        /// The caller's oldest.
        theirs_min: u16,
        /// The caller's newest.
        theirs_max: u16,
    },
    /// Another cluster.
    #[error(
        "the node belongs to cluster {ours_name:?} ({ours}), the caller to {theirs_name:?} ({theirs}); \
         check addresses and [cluster] name"
    )]
    ClusterMismatch {
        /// The listener's cluster.
        ours: ClusterId,
        /// Its name.
        ours_name: String,
        /// The caller's cluster.
        theirs: ClusterId,
        /// Its name.
        theirs_name: String,
    },
    /// The two nodes compute different rings.
    #[error(
        "the node computes ring {ours:016x}, the caller {theirs:016x}; \
         give both the same [[node]] and [[keyspace]] entries"
    )]
    RingMismatch {
        /// The listener's.
        ours: u64,
        /// The caller's.
        theirs: u64,
    },
    /// The caller is not in the listener's config.
    #[error("the config of node {ours} has no node {theirs}; add it there or stop the caller")]
    NodeUnknown {
        /// The listener.
        ours: NodeId,
        /// The caller.
        theirs: NodeId,
    },
    /// The address belongs to another node.
    #[error("dialled node {dialled}, reached node {answers}; check addr of both in the config")]
    WrongNode {
        /// The node dialled.
        dialled: NodeId,
        /// The node reached.
        answers: NodeId,
    },
    /// The receiver has fewer shards than the sender believes.
    #[error("dialled shard {shard}, but the node has {shards}; reconnect with this count")]
    NoSuchShard {
        /// The shard that was asked for.
        shard: u16,
        /// How many there are.
        shards: u16,
    },
    /// A limit is reached.
    #[error("the node has {connections_max} connections, its limit connections_max; close some or raise it")]
    TooManyConnections {
        /// The limit.
        connections_max: u32,
    },
    /// The process is going down.
    #[error("the node is shutting down; use another node")]
    ShuttingDown,
    /// Another process has the caller's name.
    #[error(
        "a node of this name is running at {addr}; stop one of the two, or give the new one another name"
    )]
    NodeRunning {
        /// The address of that process.
        addr: String,
    },
    /// The connection has no TLS.
    #[error("the node requires TLS")]
    TlsRequired,
    /// The caller has no certificate, or not that of the node that it names.
    #[error("the caller's certificate {problem}")]
    Certificate {
        /// What is wrong with it.
        problem: String,
    },
    /// The caller did not log in.
    #[error("the node requires a user and a secret")]
    LoginRequired,
    /// The user is unknown or the secret is wrong.
    #[error("wrong user or secret")]
    LoginFailed,
    /// The two sides are of different [lineages](crate::Lineage).
    #[error(
        "{node} is of another lineage: one side was founded separately, or restored from a backup without the other"
    )]
    OtherLineage {
        /// The name of the node on the other side.
        node: String,
    },
    /// One side has a disk that is not registered yet, and the other side has no vote in its topology.
    #[error(
        "{node} has a restored or new disk, and links only to the members that it knows until they have registered it; \
         start them or, if none of them is a member any more, start {node} with an empty data directory"
    )]
    DiskNotRegistered {
        /// The name of the node with that disk.
        node: String,
    },
}
