//! The status of a shard, for `status` and metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_coordinator::{Counters, InFlight};
use quorate_store::Totals;
use quorate_types::{KeyspaceId, NodeId};
use quorate_wire::CacheFigures;

use crate::counters::NodeCounters;
use crate::event::HintBacklog;
use crate::peers::liveness::PeerView;
use crate::watches::WatchLoad;

/// A snapshot of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardStatus {
    /// Totals per keyspace, ordered by keyspace id.
    pub keyspaces: Vec<(KeyspaceId, Totals)>,
    /// Keys with an expiry, in the same order.
    pub expiring: Vec<(KeyspaceId, u64)>,
    /// Expired keys, in the same order; precise to a second, or 1/32 of their time to live.
    pub expired: Vec<(KeyspaceId, u64)>,
    /// The keyspaces that evict.
    pub caches: Vec<(KeyspaceId, CacheFigures)>,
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

/// How often each limit of a shard was reached since its start. Compared after every tick, so it is small and has no names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitsReached([u64; 19]);

// Named after the counter; the limit's own name is in the table of metrics.
macro_rules! reached {
    (|$node:ident, $coordinator:ident| $($counters:ident.$counter:ident),+ $(,)?) => {
        impl LimitsReached {
            pub(crate) fn new($node: &NodeCounters, $coordinator: &Counters) -> LimitsReached {
                LimitsReached([$($counters.$counter),+])
            }

            /// Each count with the name of its counter.
            pub fn counted(self) -> impl Iterator<Item = (&'static str, u64)> {
                [$(stringify!($counter)),+].into_iter().zip(self.0)
            }
        }
    };
}

reached! { |node, coordinator|
    coordinator.limit_requests,
    coordinator.limit_request_bytes,
    node.limit_value_bytes,
    node.limit_hints_pending,
    node.limit_clock_parked,
    node.limit_peer_requests,
    node.limit_peer_bytes,
    node.limit_link_outstanding,
    node.limit_forward_bytes,
    node.limit_forward_hints,
    node.limit_memory,
    node.limit_segment_bytes,
    node.limit_disk_reads,
    node.limit_disk_backlog,
    node.limit_disk_stall,
    node.limit_loading,
    node.limit_watch_prefixes,
    node.limit_watch_keys,
    node.limit_watch_streams_bytes,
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
