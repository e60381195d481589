//! Pages of a range of keys in an ordered keyspace: the request of a client, and what a coordinator and a shard of a replica
//! send each other for it.

use bytes::Bytes;
use quorate_types::{KeyRange, KeyspaceId, Level, PARTITIONS, PartitionId, TruncationMark};
use serde::{Deserialize, Serialize};

use crate::{Entries, ScanContent};

/// Asks for the first page of a range.
///
/// The answer is a [`PageOutcome::Page`](crate::PageOutcome::Page) whose entries are in the order of the range. If it has a `next`
/// key, the rest is [`KeyRange::after`] that key, at any node. Such a page may have fewer entries than the limit, or none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeRequest {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The keys and their direction.
    pub range: KeyRange,
    /// The most entries; 0 counts as 1.
    pub limit: u32,
    /// How many replicas of each partition must answer.
    pub level: Option<Level>,
    /// What is returned of each record.
    pub content: ScanContent,
}

impl RangeRequest {
    /// Any shard of any node can coordinate a range. Requests are routed by this partition, which spreads them.
    pub fn routing_partition(&self) -> PartitionId {
        let bounds = self.range.start().iter().chain(self.range.end().unwrap_or_default());
        let mixed = bounds.fold(0_u32, |sum, byte| (sum ^ u32::from(*byte)).wrapping_mul(0x9e37_79b1));
        PartitionId((mixed >> (u32::BITS - PARTITIONS.ilog2())) as u16)
    }
}

/// Asks one shard of a replica for the first records that it holds of a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeAsk {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The keys and their direction.
    pub range: KeyRange,
    /// The tag of the topology by which the coordinator counts the answer.
    pub tag: u64,
    /// The most live records of the merged page. The shard returns about its share of them.
    pub limit: u32,
    /// The same for the bytes of keys and values.
    pub bytes_max: u32,
    /// The number of partitions that the node holds, from which that share follows.
    pub partitions_held: u16,
    /// The values that are wanted.
    pub values: RangeValues,
}

/// The values that a shard returns with the keys of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeValues {
    /// None, as with [`ScanContent::Keys`].
    Omitted,
    /// All, unless the first one alone exceeds the shard's share of the bytes.
    WithinShare,
    /// All. The first one is returned whatever its size.
    Always,
}

/// Whether a shard has every write that it was sent before it lost a disk. Later variants are more complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Completeness {
    /// It is catching up, and counts only together with all other replicas.
    Incomplete,
    /// It has pulled from the replicas of its own data centre, which is enough for local levels.
    Local,
    /// It counts for every level.
    Complete,
}

/// The answer to a [`RangeAsk`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangePage {
    /// All that the shard has up to `next`, in the order of the range, including tombstones and expired records.
    pub entries: Entries,
    /// The last key that it has examined, if the range has more.
    pub next: Option<Bytes>,
    /// Whether the entries have their values. Otherwise those are empty, except in records with siblings.
    pub has_values: bool,
    /// The truncation mark of the keyspace. Other replicas may have missed it.
    pub mark: Option<TruncationMark>,
    /// That of its least complete partition.
    pub completeness: Completeness,
    /// The number of shards of its node, all of which must answer.
    pub shards: u16,
}
