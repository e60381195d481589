//! Responses to clients.

use bytes::Bytes;
use quorate_types::{
    CausalContext, PartitionId, ReadOutcome, Receipt, Record, Refusal, Siblings, Timestamp, WriteOutcome,
};
use serde::{Deserialize, Serialize};

use crate::{
    AdminReply, Changed, Datacenters, Entries, Executed, Explanation, NodeStatus, Outlined, RepairView,
    RingView, Watched,
};

/// The answer to one request. Exactly one is sent per request, in no particular order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response {
    /// The number of the request.
    pub number: u64,
    /// The answer.
    pub body: ResponseBody,
    /// The receipt, if requested.
    pub receipt: Option<Box<Receipt>>,
}

/// The answer itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResponseBody {
    /// The outcome of a write.
    Write(WriteOutcome),
    /// The outcome of a get.
    Read(ReadOutcome),
    /// One page of a scan.
    Page(PageOutcome),
    /// The replicas of a key, and the copy that each holds.
    Explain(Box<Explanation>),
    /// The status of the node.
    Status(#[serde(with = "crate::status::as_json")] Box<NodeStatus>),
    /// The ring of the node's data centre.
    Ring(Box<RingView>),
    /// The request has changed nothing, and has no result.
    Failed(FailedIn, Failure),
    /// The state of the node's anti-entropy.
    Repair(Box<RepairView>),
    /// Range digests or keys of one bucket.
    Outlined {
        /// The copy's purge time: records dead by then are gone here, but may exist on other replicas.
        purged: Timestamp,
        /// The digests or keys.
        outlined: Outlined,
    },
    /// The topology, or the result of a change to it.
    Admin(Box<AdminReply>),
    /// The results of a change that was decided.
    Changed(Box<Changed>),
    /// The values that a causal get found in a keyspace with siblings.
    Siblings(Box<Siblings>),
    /// A successful causal write in a keyspace with siblings.
    SiblingWritten {
        /// Always [`WriteOutcome::Written`].
        outcome: WriteOutcome,
        /// The context of the request with this write. It has no sibling that the client has not seen.
        context: Box<CausalContext>,
    },
    /// The members of all data centres.
    Datacenters(Box<Datacenters>),
    /// The next events of a watch.
    Watched(Box<Watched>),
    /// The users in force, with zeros in place of their hashes. `None` if the node does not have `auth.shared`.
    Users(Option<crate::UserRecords>),
    /// The topology with its entries, which only a node gets.
    Seed(Box<crate::entries::SeedReport>),
    /// The result of a program. It has a message type of its own, and must stay the last variant so that it takes no number.
    #[serde(skip)]
    Executed(Box<Executed>),
}

impl ResponseBody {
    /// The answer to a request that was not admitted.
    pub fn refused(why: Refusal) -> ResponseBody {
        ResponseBody::Failed(FailedIn::Admission, Failure::Refused(why))
    }

    /// Why the request was refused, if it was.
    #[inline]
    pub fn refusal(&self) -> Option<&Refusal> {
        if let ResponseBody::Failed(_, Failure::Refused(why)) = self { Some(why) } else { None }
    }
}

/// Why a request of any kind has no result. It has changed nothing, unlike a write that is
/// [indeterminate](WriteOutcome::Indeterminate).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failure {
    /// It can't be served now, or not as it is.
    Refused(Refusal),
    /// Fewer replicas than the level needs are alive and, for a read, have all of their data.
    Unavailable {
        /// Replicas that the level needs.
        required: u8,
        /// Replicas believed alive.
        alive: u8,
    },
    /// Fewer replicas than the level needs answered a read, or took its blocking repair, before the deadline.
    TimedOut {
        /// Replicas that answered.
        answered: u8,
        /// Replicas that the level needs.
        required: u8,
    },
}

/// The step of a request that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailedIn {
    /// It did not begin. This says nothing about an earlier attempt of the same write.
    Admission,
    /// A write, which was not applied anywhere and never will be.
    Write,
    /// The read of a key.
    Read,
    /// The read of a page.
    Scan,
}

impl FailedIn {
    /// Its name in an error.
    pub fn word(self) -> &'static str {
        match self {
            FailedIn::Admission => "request",
            FailedIn::Write => "write",
            FailedIn::Read => "read",
            FailedIn::Scan => "scan",
        }
    }
}

/// The outcome of a page read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageOutcome {
    /// The merged records of the replicas.
    Page {
        /// Live records in the order of (token, key), or in that of a range; tombstones and expired ones are left out. May be
        /// empty although there is a next page.
        entries: Vec<(Bytes, Record)>,
        /// Continue after this key; `None`: the partition or the range ends here.
        next: Option<Bytes>,
    },
    /// To a scan: a page that ends its partition, and some of the further partitions.
    WithFurther {
        /// The page.
        entries: Entries,
        /// Whole partitions in ascending order, with their records as in a page.
        further: Box<[(PartitionId, Entries)]>,
        /// Whether a replica returned fewer partitions than it was asked for.
        is_cut: bool,
    },
}
