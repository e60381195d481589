//! The outcomes of requests, shared by all front ends.
//!
//! A request that has certainly changed nothing ends with a `Failure` of `quorate-wire` instead. An *indeterminate*
//! write may survive, so a retry is safe only with the same version.

use serde::{Deserialize, Serialize};

use crate::{NodeId, Record, Refusal, Version};

/// The outcome of a put or a delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteOutcome {
    /// `required` replicas have it on disk.
    Written {
        /// The write's version; a later write of the key has a larger one.
        version: Version,
        /// The absolute expiry that was stored, wall milliseconds.
        expires_at_ms: Option<u64>,
        /// Replicas that had acknowledged when the answer was sent.
        acked: u8,
        /// Replicas that the level needed.
        required: u8,
    },
    /// Fewer replicas than the level needs acknowledged: it may survive, on some replicas or later on all.
    Indeterminate {
        /// Replicas that acknowledged.
        acked: u8,
        /// Replicas that the level needed.
        required: u8,
        /// Retry only with this version. `None`: the coordinator did not reply; never retry.
        version: Option<Version>,
        /// The absolute expiry to send again with it.
        expires_at_ms: Option<u64>,
    },
}

/// The outcome of a get.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadOutcome {
    /// The newest record among the replicas that answered; it has a value and is not expired.
    Found {
        /// The record.
        record: Record,
    },
    /// The newest among the answers is a tombstone.
    Deleted {
        /// The deletion's version.
        version: Version,
    },
    /// No replica among those that answered has the key, or it has expired.
    NotFound {
        /// The version of the expired record, if that is why. In a cache, it may be the version up to which keys were evicted.
        expired: Option<Version>,
    },
}

/// How long one replica took.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTiming {
    /// The replica.
    pub node: NodeId,
    /// The round trip as measured by the coordinator, microseconds.
    pub elapsed_us: u32,
    /// The newest version that it returned; none for an acknowledgement.
    pub version: Option<Version>,
}

/// The repair that a read did on stale replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadRepair {
    /// Every replica that answered agreed, or repair is off.
    #[default]
    None,
    /// These replicas were written to before the answer.
    Blocking(Vec<NodeId>),
}

/// Who did what for one request, if the request asked for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The node that coordinated.
    pub coordinator: NodeId,
    /// The replicas of the key, nearest first on the ring.
    pub replicas: Vec<NodeId>,
    /// LINEARIZABLE writes: those that said in the first phase which newest version they hold, in that order.
    pub queried: Vec<NodeTiming>,
    /// Those that had answered or acknowledged, in that order.
    pub answered: Vec<NodeTiming>,
    /// Those for which a hint was taken before the answer was sent.
    pub hinted: Vec<NodeId>,
    /// Those that refused, and why.
    pub refused: Vec<(NodeId, Refusal)>,
    /// Repair done before the answer.
    pub repair: ReadRepair,
}

impl Receipt {
    /// Whether the request repeated a write with its version, and the key had a newer version by then.
    ///
    /// Such a write is acknowledged and not made again. Its first attempt may have taken effect and been overwritten, or
    /// it may have lost against an earlier write. Its answer has a receipt even if the request asked for none.
    pub fn is_superseded(&self) -> bool {
        self.refused.iter().any(|(_, why)| *why == Refusal::RepeatSuperseded)
    }

    /// If the request failed for lack of replicas in a cluster with several data centres, the entry that names the data
    /// centre and says what to do. Such an answer has a receipt even if the request asked for none.
    pub fn unavailable_datacenter(&self) -> Option<&Refusal> {
        let mut refusals = self.refused.iter().map(|(_, why)| why);
        refusals.find(|why| matches!(why, Refusal::DatacenterUnavailable { .. }))
    }

    /// The entry that says why too few replicas have served the request: one of them lacks room or data, or a
    /// [data centre](Self::unavailable_datacenter) lacks replicas. Such an answer has a receipt even if the request asked for none.
    pub fn cause_of_failure(&self) -> Option<&Refusal> {
        let mut refusals = self.refused.iter().map(|(_, why)| why);
        refusals
            .find(|why| matches!(why, Refusal::NeededReplica(_)))
            .or_else(|| self.unavailable_datacenter())
    }

    /// The nodes that answered in place of replicas that were down (sloppy quorum).
    pub fn stand_ins(&self) -> impl Iterator<Item = NodeId> {
        self.answered.iter().map(|timing| timing.node).filter(|node| !self.replicas.contains(node))
    }
}
