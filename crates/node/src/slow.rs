//! Slow answers: the target of the request, and what it waited for since it arrived.

use std::time::Duration;

use quorate_coordinator::{Origin, Replies, RequestTarget};
use quorate_types::KeyspaceId;

/// A slow request that is being answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowAnswer {
    /// Where the answer goes.
    pub origin: Origin,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key, page or keyspace.
    pub target: RequestTarget,
    /// What it waited for, in order. The durations add up to the time from its arrival to its answer.
    pub waits: Vec<Wait>,
}

/// One period of waiting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// What it waited for.
    pub what: WaitedFor,
    /// How long.
    pub took: Duration,
}

/// What a request can wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitedFor {
    /// The queue of the shard that owns its key.
    Shard,
    /// A clock ceiling that was not durable yet, or a checkpoint that was behind.
    ClockCeiling,
    /// The replicas, for the read that precedes the write.
    ReadFirst(Replies),
    /// The first phase of a LINEARIZABLE write, a dot, or anything above that ended before the request was slow.
    Earlier,
    /// The runner of a serial keyspace, and the earlier requests of this node.
    Runner,
    /// The steps of its transaction on several keys, or the intent or hold of another one.
    Transaction,
    /// The replicas.
    Replicas(Replies),
}

impl SlowAnswer {
    /// Adds a wait for `what` from `began` until `ended`, both counted from the request's arrival.
    pub(crate) fn waited(&mut self, what: WaitedFor, began: Duration, ended: Duration) {
        let known: Duration = self.waits.iter().map(|wait| wait.took).sum();
        let earlier = began.saturating_sub(known);
        if !earlier.is_zero() {
            self.waits.push(Wait { what: WaitedFor::Earlier, took: earlier });
        }
        self.waits.push(Wait { what, took: ended.saturating_sub(known + earlier) });
    }
}
