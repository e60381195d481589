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
pub const PROTOCOL_STORED: u16 = 11;
/// The first protocol with [`Traced`](crate::PeerMessage::Traced); older peers get requests without traces.
pub const PROTOCOL_TRACED: u16 = 2;
/// The first protocol in which nodes truncate keyspaces and compare their copies.
pub const PROTOCOL_REPAIR: u16 = 3;
/// The first protocol in which nodes agree on a topology, gossip, move copies and stand in for each other.
pub const PROTOCOL_TOPOLOGY: u16 = 4;
/// The first version with changes, siblings and sessions.
pub const PROTOCOL_CHANGES: u16 = 5;
/// The first protocol in which replicas refuse a write that is older than their record, so that a later write wins.
pub const PROTOCOL_ORDER: u16 = 6;
/// The first protocol whose nodes know collections and scripts.
pub const PROTOCOL_PROGRAMS: u16 = 6;
/// The first protocol with [combined proposals](crate::CombinedProposal).
pub const PROTOCOL_COMBINED: u16 = 6;
/// The first protocol with [`ConfirmReads`](crate::ConfirmReads).
pub const PROTOCOL_CONFIRM: u16 = 6;
/// The first protocol with data centres, their consistency levels, and forwarded writes.
pub const PROTOCOL_DATACENTERS: u16 = 6;
/// The first protocol with watches.
pub const PROTOCOL_WATCH: u16 = 6;
/// The first protocol in which replicas pause their promises for a truncation.
pub const PROTOCOL_PAUSE: u16 = 7;
/// The first protocol in which changes are [delegated](crate::Delegation) to the home.
pub const PROTOCOL_DELEGATE: u16 = 7;
/// The first protocol in which a replica refuses the [position](crate::Position) of a start that its disk does not know.
pub const PROTOCOL_STARTS: u16 = 7;
/// The first protocol in which a read says that its level counts only the replica's data centre.
pub const PROTOCOL_LOCAL_READS: u16 = 7;
/// The first protocol with keyspaces that [evict](crate::KeyspaceOptions::cache_bytes_max), and with [serial](crate::KeyspaceOptions::serial) ones.
pub const PROTOCOL_CACHES: u16 = 7;
/// The first protocol whose nodes report their [`HotKeys`](crate::HotKeys).
pub const PROTOCOL_HOT_KEYS: u16 = 7;
/// The first protocol in which a native client can send Redis commands to a serial keyspace.
pub(crate) const PROTOCOL_COMMANDS: u16 = 7;
/// The first protocol in which nodes report their [limit on values](crate::PeerMessage::ValueSizes).
pub const PROTOCOL_VALUE_SIZES: u16 = 7;
/// The first protocol in which the runner of a serial keyspace [pauses](crate::Work::Pause) it for a backup.
pub const PROTOCOL_RUNNER_PAUSES: u16 = 8;
/// The first protocol with ranked runners, peeks, large runs and format 2 of the journal.
pub const PROTOCOL_BACKLOGS: u16 = 8;
/// The first protocol in which a member can be [set aside](crate::Aside).
pub const PROTOCOL_SET_ASIDE: u16 = 8;
/// The first protocol in which a scan can ask for [keys without their values](crate::ScanContent::Keys).
pub const PROTOCOL_KEY_SCANS: u16 = 8;
/// The first protocol with ordered keyspaces and their ranges.
pub const PROTOCOL_RANGES: u16 = 8;
/// The first protocol in which an accept can name the next ballot, and a vote can be embedded in its record.
pub const PROTOCOL_FEWER_SYNCS: u16 = 8;
/// The first protocol in which nodes take snapshots before a truncation or a drop.
pub const PROTOCOL_UNDELETE: u16 = 9;
/// The first protocol in which a node reports [how it has started](crate::StartReport).
pub const PROTOCOL_START_REPORTS: u16 = 9;
/// The first protocol in which a scan gets the time of a runner, and a cursor of HTTP has a direction.
pub const PROTOCOL_EXACT_SCANS: u16 = 9;
/// The first protocol in which a batch can travel [in pieces](crate::SerialMessage::BatchPiece), and a program can have `HSETEX`.
pub const PROTOCOL_LARGE_BATCHES: u16 = 9;
/// The first protocol in which nodes compare their settings, and the cluster can keep the users.
pub(crate) const PROTOCOL_SETTINGS: u16 = 9;
/// The first protocol in which a topology has named entries, and an operator finishes an upgrade.
pub const PROTOCOL_ENTRIES: u16 = 9;
/// The first protocol with quotas of keyspaces, and with reports of the traffic of clients.
pub const PROTOCOL_QUOTAS: u16 = 9;
/// The first protocol in which nodes report slow disks and late peers.
pub const PROTOCOL_DELAYS: u16 = 10;
/// The first version in which a node lists the Redis clients of its peers.
pub const PROTOCOL_CLIENT_LISTS: u16 = 10;
/// The first protocol in which a data file can hold a value with siblings.
pub const PROTOCOL_SIBLINGS_ON_DISK: u16 = 11;
/// The first protocol in which a read or a promise can leave the value out.
pub const PROTOCOL_WITHOUT_VALUES: u16 = 11;
/// The first protocol in which a node can be reported as slow from its load.
pub const PROTOCOL_OVERLOAD: u16 = 11;
/// The first protocol in which a serial keyspace can evict, and another one can have a default time to live.
pub const PROTOCOL_FORGETTING: u16 = 11;
/// The first protocol in which nodes report the size of the keys that expire, and their senders let writes wait for evictions.
pub const PROTOCOL_KNOWN_SIZES: u16 = 12;
/// The bit of its topology tag that a [local read](PROTOCOL_LOCAL_READS) inverts.
pub const LOCAL_READ_MARK: u64 = 1 << 63;
/// A bit of [`Hello::protocol_max`]: the caller's cluster is founded, so the topology decides and not the configured ring.
/// Older nodes ignore it, since they take the smaller of the two protocol numbers.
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
