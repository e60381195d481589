//! The response to `status`.
//!
//! The shards are sampled one after the other, so the sums may be slightly inconsistent.
//!
//! A status is encoded as JSON, so a new field needs no new protocol. A reader ignores a field that it does not know,
//! and takes the default for one that is missing. So the name of a field never changes, and its default must mean that
//! all is well.

use std::collections::BTreeMap;

use quorate_types::{ClusterId, Generation, KeyspaceId, NodeId};
use serde::{Deserialize, Serialize};

use crate::{Conditions, SnapshotSummary};

/// One node's own view.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeStatus {
    /// Its number.
    pub node: NodeId,
    /// Its id in the config.
    pub name: String,
    /// Its cluster.
    pub cluster: ClusterId,
    /// The incarnation of its process.
    pub generation: Generation,
    /// Since its start, milliseconds.
    pub uptime_ms: u64,
    /// Its shards.
    pub shards: u16,
    /// The hash of the ring that it computes.
    pub ring_hash: u64,
    /// The other nodes, as it sees them.
    pub peers: Vec<PeerStatus>,
    /// Its data, by keyspace.
    pub keyspaces: Vec<KeyspaceStatus>,
    /// Its hints, by target.
    pub hints: Vec<HintStatus>,
    /// Its log.
    pub wal: WalStatus,
    /// Everything that is counted, by name: limits hit, repairs, hints taken, replayed, dropped…
    pub counters: Vec<(String, u64)>,
    /// Its release, such as `0.9.0`.
    pub version: Option<String>,
    /// The number of each keyspace that is a database for its Redis clients, whether or not the keyspace exists.
    pub databases: BTreeMap<String, u64>,
    /// For each other data centre with copies, how far it is behind the writes that this node has coordinated.
    pub replication_lag_ms: BTreeMap<String, u64>,
    /// The requests for keys that it has answered, in the buckets of `quorate_status::LATENCY_BOUNDS_US`.
    pub latency: [u64; 19],
    /// Its snapshots.
    pub snapshots: Vec<SnapshotSummary>,
    /// What may need attention.
    pub conditions: Conditions,
}

impl NodeStatus {
    /// Its data of the keyspace `id`, if it knows that keyspace.
    pub fn keyspace(&self, id: KeyspaceId) -> Option<&KeyspaceStatus> {
        self.keyspaces.iter().find(|keyspace| keyspace.id == id)
    }

    /// The keys that clients can see in its copies of all keyspaces.
    pub fn visible_keys(&self) -> u64 {
        self.keyspaces.iter().map(KeyspaceStatus::visible_keys).sum()
    }
}

/// Another node, as this one sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerStatus {
    /// The peer.
    pub node: NodeId,
    /// Whether requests are sent to it.
    pub alive: bool,
    /// Since when it has been so, milliseconds ago.
    pub since_ms: u64,
    /// The last ping's round trip, microseconds; 0: none yet.
    pub rtt_us: u32,
    /// Writes and reads sent to it and not yet answered.
    pub in_flight: u64,
    /// Why it is believed down.
    pub why_down: Option<String>,
}

/// A node's data of one keyspace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyspaceStatus {
    /// Its number.
    pub id: KeyspaceId,
    /// Its name.
    pub name: String,
    /// Replicas per key.
    pub n: u8,
    /// Records with a value, expired ones included.
    pub keys: u64,
    /// Deletions.
    pub tombstones: u64,
    /// Bytes of keys and values.
    pub bytes: u64,
    /// Keys with an expiry, past or future.
    pub expiring: u64,
    /// Expired keys; precise to a second, or 1/32 of their time to live.
    pub expired: u64,
    /// The journals and pages among the keys, if it is serial.
    pub reserved: u64,
    /// Whether the user who has asked may not write in it.
    pub is_read_only: bool,
    /// The size of the largest collection that has outgrown it, and was written recently; 0 without one.
    pub large_collection_bytes: u64,
    /// Its quotas, by the name of the setting.
    pub quota_max: BTreeMap<String, u64>,
    /// What one copy in the whole cluster uses of each quota, as this node estimates it.
    pub quota_used: BTreeMap<String, u64>,
    /// The keys that this node has evicted, from its copies of a cache or as the runner. `None`: it evicts none.
    pub evicted_keys: Option<u64>,
    /// `None` if it is no cache.
    pub cache: Option<CacheFigures>,
    /// The node that this one ranks first as its runner, if it is serial.
    pub runner: Option<NodeId>,
    /// By the name of a limit of serial keyspaces, the requests of this node that it has refused since the last
    /// 15 minutes without such a refusal.
    pub serial_refusals: BTreeMap<String, u64>,
    /// Whether a request that this node ran within the last minute has met a missing or invalid page.
    pub lacks_pages: bool,
    /// Whether this node, as its runner, may evict too little to keep it away from its quotas. `None`: it is not
    /// serial, or evicts no keys.
    pub has_nothing_to_evict: Option<bool>,
}

impl KeyspaceStatus {
    /// The keys that clients can see, which are neither expired nor journals and pages.
    pub fn visible_keys(&self) -> u64 {
        self.keys.saturating_sub(self.expired).saturating_sub(self.reserved)
    }
}

/// One node's figures of one cache. The counts are since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CacheFigures {
    /// Its `cache_bytes_max`.
    pub bytes_max: u64,
    /// The reads that it has coordinated, and that found a value.
    pub hits: u64,
    /// Those that found none.
    pub misses: u64,
    /// The time since the oldest key of a sample was written.
    pub oldest_age_ms: u64,
    /// The bytes of its expired keys and values, which wait for their purge.
    pub expired_bytes: u64,
}

/// Hints that a node holds for one target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HintStatus {
    /// The target.
    pub target: NodeId,
    /// Hints on disk and not yet delivered: these survive a crash.
    pub durable: u64,
    /// Their size on disk, bytes.
    pub bytes: u64,
    /// When the oldest was taken, wall milliseconds.
    pub oldest_wall_ms: Option<u64>,
}

/// The state of a node's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WalStatus {
    /// `always`, `interval` or `os`.
    pub sync: String,
    /// Whether the shards sync by themselves (`true`) or the flusher thread does.
    pub inline_sync: bool,
    /// The last position appended.
    pub appended_lsn: u64,
    /// The last position known durable.
    pub durable_lsn: u64,
    /// Segments on disk.
    pub segments: u32,
    /// Bytes of log since the replay point.
    pub bytes: u64,
    /// Syncs done since the start.
    pub syncs: u64,
    /// Records made durable by them.
    pub synced_records: u64,
    /// A recent sync's duration, microseconds.
    pub sync_us: u32,
    /// The number of the last published checkpoint; 0: none.
    pub checkpoint: u64,
    /// Where replay would begin.
    pub replay_lsn: u64,
    /// Why the log failed permanently, if it did.
    pub failed: Option<String>,
}

/// Encodes a status as one text of JSON within its message.
pub(crate) mod as_json {
    use serde::{Deserialize, Deserializer, Serializer, de, ser};

    use super::NodeStatus;

    pub(crate) fn serialize<S: Serializer>(status: &NodeStatus, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(&serde_json::to_string(status).map_err(ser::Error::custom)?)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Box<NodeStatus>, D::Error> {
        serde_json::from_str(<&str>::deserialize(from)?).map_err(de::Error::custom)
    }
}
