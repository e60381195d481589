//! Requests that all shards answer together: each adds its part, and the last one has the result.
//!
//! Statuses are made one at a time. Requests that come meanwhile share the next one, so that each sees everything that
//! happened before it, and many requests cost two statuses.

use quorate_coordinator::Origin;
use quorate_node::ShardStatus;
use quorate_status::Requests;
use quorate_types::{KeyspaceId, NodeId};
use quorate_wire::{BroadcastReply, GossipRow, RepairView};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::connection_id::ConnectionId;
use crate::metrics::keyspace_traffic::Traffic;
use crate::metrics::request_counts::RequestCounts;
use crate::mutex::Mutex;

/// `scrapes_max`: scrapes in progress on a node; further ones are `Overloaded`.
pub(crate) const SCRAPES_MAX: usize = 64;
/// `status_requests_max`: requests that wait for the next status; further ones are `Overloaded`.
const STATUS_REQUESTS_MAX: usize = 16_384;

/// A status, for all who requested it before it began.
pub(crate) type StatusRequest = ScatterGather<Vec<Origin>, (ShardStatus, Requests)>;
pub(crate) type ScrapeRequest = ScatterGather<ScrapeReply, ShardMetrics>;
pub(crate) type RepairRequest = ScatterGather<RepairRequester, RepairView>;
pub(crate) type CountRequest = ScatterGather<CountRequester, BroadcastReply>;

/// One request to all shards.
#[derive(Debug)]
pub(crate) struct ScatterGather<R, P> {
    /// Who gets the result.
    pub(crate) requester: R,
    parts: Mutex<Vec<P>>,
    shards: usize,
}

impl<R, P> ScatterGather<R, P> {
    pub(crate) fn new(requester: R, shards: usize) -> ScatterGather<R, P> {
        ScatterGather { requester, parts: Mutex::default(), shards }
    }

    /// Adds a shard's part. Returns all parts if it was the last.
    pub(crate) fn add(&self, part: P) -> Option<Vec<P>> {
        let mut parts = self.parts.lock();
        parts.push(part);
        (parts.len() == self.shards).then(|| std::mem::take(&mut *parts))
    }
}

/// Who requested a view of the repair.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RepairRequester {
    pub(crate) origin: Origin,
    /// Whether the shards begin to compare their copies now.
    pub(crate) start: bool,
}

/// Who requested a count of keys.
#[derive(Debug)]
pub(crate) struct CountRequester {
    /// A Redis client of this node, or the link from another node.
    pub(crate) connection: ConnectionId,
    /// The id of the broadcast.
    pub(crate) id: u64,
    pub(crate) keyspaces: Vec<KeyspaceId>,
}

/// A shard's part of the metrics.
#[derive(Debug)]
pub(crate) struct ShardMetrics {
    pub(crate) status: ShardStatus,
    pub(crate) repair: RepairView,
    pub(crate) requests: RequestCounts,
    pub(crate) traffic: Vec<(KeyspaceId, Traffic)>,
    /// Clients of the native protocol.
    pub(crate) connections: u64,
    /// The queued bytes of each link, with its peer.
    pub(crate) links: Vec<(NodeId, u64)>,
    /// Empty except in shard 0.
    pub(crate) gossip: Vec<GossipRow>,
}

/// Where the metrics of all shards go.
#[derive(Debug)]
pub(crate) struct ScrapeReply {
    metrics: Mutex<Option<oneshot::Sender<Vec<ShardMetrics>>>>,
    _permit: OwnedSemaphorePermit,
}

impl ScrapeReply {
    pub(crate) fn new(permit: OwnedSemaphorePermit) -> (ScrapeReply, oneshot::Receiver<Vec<ShardMetrics>>) {
        let (metrics, received) = oneshot::channel();
        (ScrapeReply { metrics: Mutex::new(Some(metrics)), _permit: permit }, received)
    }

    pub(crate) fn send(&self, metrics: Vec<ShardMetrics>) {
        if let Some(sender) = self.metrics.lock().take() {
            // Fails only if the client is gone.
            let _ = sender.send(metrics);
        }
    }
}

/// The requests for a status.
#[derive(Debug, Default)]
pub(crate) struct StatusQueue(Mutex<Waiting>);

#[derive(Debug, Default)]
struct Waiting {
    is_in_progress: bool,
    requesters: Vec<Origin>,
}

/// `status_requests_max` requests wait already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StatusQueueFull;

impl StatusQueue {
    /// Adds a request. Returns the requesters of the status to begin now, if none is in progress.
    pub(crate) fn request(&self, requester: Origin) -> Result<Option<Vec<Origin>>, StatusQueueFull> {
        let mut waiting = self.0.lock();
        if waiting.requesters.len() >= STATUS_REQUESTS_MAX {
            return Err(StatusQueueFull);
        }
        if !std::mem::replace(&mut waiting.is_in_progress, true) {
            return Ok(Some(vec![requester]));
        }
        waiting.requesters.push(requester);
        Ok(None)
    }

    /// The status in progress is complete. Returns the requesters of the next one, if there are any.
    pub(crate) fn done(&self) -> Option<Vec<Origin>> {
        let mut waiting = self.0.lock();
        let requesters = std::mem::take(&mut waiting.requesters);
        waiting.is_in_progress = !requesters.is_empty();
        waiting.is_in_progress.then_some(requesters)
    }
}

#[cfg(test)]
mod tests {
    use quorate_coordinator::Tag;
    use quorate_types::SessionId;

    use super::*;

    fn requester(number: u64) -> Origin {
        Origin { connection: 1, session: SessionId::NONE, number, tag: Tag::default() }
    }

    #[test]
    fn requests_during_a_status_share_the_next_one() {
        let queue = StatusQueue::default();
        assert_eq!(queue.request(requester(0)), Ok(Some(vec![requester(0)])));
        for number in 1..=300 {
            assert_eq!(
                queue.request(requester(number)),
                Ok(None),
                "the one in progress may have begun before"
            );
        }
        assert_eq!(queue.done(), Some((1..=300).map(requester).collect()));
        assert_eq!(queue.request(requester(301)), Ok(None));
        assert_eq!(queue.done(), Some(vec![requester(301)]));
        assert_eq!(queue.done(), None);
        assert_eq!(queue.request(requester(302)), Ok(Some(vec![requester(302)])));
    }

    #[test]
    fn at_most_status_requests_max_wait() {
        let queue = StatusQueue::default();
        for number in 0..=STATUS_REQUESTS_MAX as u64 {
            assert!(queue.request(requester(number)).is_ok());
        }
        assert_eq!(queue.request(requester(1 << 20)), Err(StatusQueueFull));
        assert_eq!(queue.done().map(|requesters| requesters.len()), Some(STATUS_REQUESTS_MAX));
        assert_eq!(queue.request(requester(1 << 20)), Ok(None));
    }
}
