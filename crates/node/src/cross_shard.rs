//! The messages that the shards of one node send each other about the topology, hints and watches.

use std::sync::Arc;

use bytes::Bytes;
use quorate_coordinator::{WatchRead, WatchReadResult, WriteResult};
use quorate_membership::{Contacts, PartitionSet, Topology};
use quorate_types::{KeyedRecord, NodeId, PartitionId, Timestamp, Token};
use quorate_wire::{ChangesAsk, ChangesReply, ClusterReport, PlaceId};

/// The active topology, as shard 0 sends it to the other shards and to the driver.
#[derive(Clone, Debug, PartialEq)]
pub struct ActiveTopology {
    /// The topology that the members agreed on. The driver keeps links to all of them.
    pub topology: Arc<Topology>,
    /// The addresses that the other members reported.
    pub contacts: Arc<Contacts>,
    /// Partitions that are incomplete on this node.
    pub behind: Arc<PartitionSet>,
    /// Whether this node's disk was compared with the reports of peers: it is the same one, or registered as new.
    pub is_disk_verified: bool,
    /// Whether the topology contains this node's disk. Only then does a pulled partition count as complete.
    pub is_disk_registered: bool,
    /// Whether new or edited `[[keyspace]]` entries of this node's configuration wait for a decision.
    pub has_pending_edits: bool,
}

impl ActiveTopology {
    /// With all partitions complete.
    pub(crate) fn fixed(topology: Arc<Topology>) -> ActiveTopology {
        ActiveTopology {
            topology,
            contacts: Arc::default(),
            behind: Arc::new(PartitionSet::EMPTY),
            is_disk_verified: true,
            is_disk_registered: true,
            has_pending_edits: false,
        }
    }
}

/// A message about the topology within a node.
#[derive(Clone, Debug, PartialEq)]
pub enum TopologyUpdate {
    /// From shard 0 to all others.
    Active(ActiveTopology),
    /// To shard 0: this partition was pulled from all its other replicas.
    Pulled(PartitionId),
    /// From the driver to shard 0: the answer of a seed, for a node that reaches none of the members that it knows.
    Seed(Box<ClusterReport>),
    /// Of no concern to the driver, which only passes it on.
    Shard(ShardUpdate),
}

impl TopologyUpdate {
    /// The only shard that needs it, if there is one. The others ignore it.
    pub fn recipient(&self) -> Option<usize> {
        let TopologyUpdate::Shard(ShardUpdate(update)) = self else { return None };
        if let Update::Watches { to, .. } = **update { Some(to) } else { None }
    }
}

impl From<Update> for TopologyUpdate {
    fn from(update: Update) -> TopologyUpdate {
        TopologyUpdate::Shard(ShardUpdate(Box::new(update)))
    }
}

/// A message between the shards of a node.
#[derive(Clone, Debug, PartialEq)]
pub struct ShardUpdate(pub(crate) Box<Update>);

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Update {
    /// To shard 0.
    Progress(Box<Progress>),
    /// From shard 0: no member holds an older write as a stand-in.
    HandedOver(Timestamp),
    /// To the shard of its key: a hint whose partition has moved to this node.
    Hint(HintSlot, KeyedRecord),
    HintResult(HintSlot, WriteResult),
    /// To all shards: the buckets that this one compares were identical as of this wall time.
    Identical {
        shard: usize,
        as_of_ms: u64,
    },
    Watches {
        from: usize,
        to: usize,
        messages: Vec<WatchMessage>,
    },
}

/// A message between the shard that serves a watch and a shard that owns some of its keys.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum WatchMessage {
    /// To the replica, in the stream with this number.
    Changes(u64, ChangesAsk),
    Changed(Box<ChangesReply>),
    /// To the coordinator.
    Read(ReadTicket, WatchRead),
    Result {
        ticket: ReadTicket,
        key: (Token, Bytes),
        result: WatchReadResult,
        digest: u64,
    },
}

/// One read of one watch.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct ReadTicket {
    pub(crate) watch: u32,
    pub(crate) number: u64,
}

/// The state of one shard's copies in one epoch.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Progress {
    pub(crate) shard: usize,
    pub(crate) epoch: u64,
    /// The moving places that it has pulled, in all their keyspaces.
    pub(crate) pulled: Vec<PlaceId>,
    /// Partitions of which it still has an outdated copy. They must not move here: it may hold purged keys.
    pub(crate) outdated: PartitionSet,
    /// Whether anything is left to hand over or drop.
    pub(crate) has_surplus: bool,
    pub(crate) is_writable: bool,
    /// As in [`Heartbeat`](quorate_wire::Heartbeat).
    pub(crate) handed_over: Timestamp,
}

/// One hint of one page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HintSlot {
    pub(crate) target: NodeId,
    pub(crate) page: u64,
    pub(crate) index: u32,
}
