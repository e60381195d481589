//! The status of a shard, for `status` and metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_coordinator::InFlight;
use quorate_types::{KeyspaceId, NodeId};
use quorate_wire::KeyspaceStatus;

use crate::HintBacklog;
use crate::peers::liveness::PeerView;
use crate::watches::WatchLoad;

/// A snapshot of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardStatus {
    /// Its part of each keyspace. The quotas are those of the whole cluster, and only one shard reports what concerns
    /// the runner. The server adds what no shard knows, such as the name.
    pub keyspaces: BTreeMap<KeyspaceId, KeyspaceStatus>,
    /// How many values have expired since the start.
    pub values_expired: u64,
    /// Records that it holds as a stand-in.
    pub stand_in_records: u64,
    /// Buckets that it must still hand over or drop.
    pub surplus_buckets: u64,
    /// The peers as this shard sees them, ordered by node id.
    pub peers: Vec<PeerView>,
    /// Hints on the node's disk by target: the same on every shard, so don't add them up.
    pub hints: Vec<(NodeId, HintBacklog)>,
    /// Hints of this shard that are not on disk yet.
    pub hints_pending: u64,
    /// The replication lag of each other data centre with copies.
    pub replication_lag: Vec<(String, Duration)>,
    /// Requests in flight at its coordinator.
    pub in_flight: InFlight,
    /// Blocking commands that wait for an element.
    pub blocked: u64,
    /// Log records that are not applied yet.
    pub log_pending: u64,
    /// Client sessions remembered.
    pub sessions: u64,
    /// The watches that it serves.
    pub watches: WatchLoad,
    /// The watches of all nodes that ask it for changed keys.
    pub watch_streams: u64,
    /// The memory that it uses for them.
    pub watch_streams_bytes: u64,
    /// Whether its log failed.
    pub log_failed: bool,
    /// All counters by name.
    pub counters: BTreeMap<&'static str, u64>,
}

/// A queue, named by the limit that bounds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Queue {
    /// The limit's name.
    pub limit: &'static str,
    /// Its current length.
    pub depth: u64,
    /// Its maximum length.
    pub bound: u64,
}
