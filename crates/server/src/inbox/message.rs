//! The messages to a shard.

use std::sync::{Arc, mpsc};

use bytes::Bytes;
use quorate_coordinator::Origin;
use quorate_http::{ReplyClaim, Turn};
use quorate_node::{DialFailure, Drain, Event, LinkLoss};
use quorate_store::Changes;
use quorate_types::{NodeId, Timestamp, Trace};
use quorate_wal::Lsn;
use quorate_wire::{HotKeys, LostKey, Readiness, Request, Response};
use tokio::sync::oneshot;
use tracing::Span;

use crate::connection_id::ConnectionId;
use crate::inbox::new_connection::{NewConnection, NewRedisClient};
use crate::inbox::scatter_gather::{CountRequest, RepairRequest, ScrapeRequest, StatusRequest};
use crate::release_memory::Pace;

/// One message for a shard.
#[derive(Debug)]
pub(crate) enum ShardMessage {
    /// Complete frames from one read of a connection, still encoded.
    Frames {
        connection: ConnectionId,
        frames: Vec<Bytes>,
        bytes: usize,
    },
    /// A native connection was accepted, or a link dialled.
    Connected(Box<NewConnection>),
    RedisConnected(Box<NewRedisClient>),
    /// The bytes of one read of a Redis client's socket.
    RedisBytes {
        connection: ConnectionId,
        bytes: Bytes,
    },
    /// A Redis client has closed its sending side; it may still read.
    RedisReadClosed(ConnectionId),
    /// A Redis client's socket is writable again.
    RedisWritable(ConnectionId),
    /// Messages wait for this subscriber.
    RedisMessages(ConnectionId),
    /// This client may repeat the reads whose responses lacked room.
    RedisTurn(ConnectionId, Turn),
    /// Check the timeouts of Redis clients.
    RedisTimeouts,
    /// Close the Redis clients that the node can't serve.
    RedisOutage,
    /// Add the keys of this shard.
    CountKeys(Arc<CountRequest>),
    /// All shards have added their keys to a count that this one has begun.
    KeysCounted(Arc<CountRequest>, Box<quorate_wire::BroadcastReply>),
    /// The node to which all nodes of this data centre send their Sentinel clients.
    Named(Option<NodeId>),
    /// Send this to the peers.
    ReportReadiness(Box<Readiness>),
    /// Another client asked to close this connection.
    RedisKill(ConnectionId),
    /// This client holds these bytes, and must be closed because all together hold too much.
    RedisTooLarge(ConnectionId, usize),
    /// The failed login with this number can be answered now.
    RedisLoginFailed(ConnectionId, u64),
    /// Certificates or users were reloaded: check the connections.
    PolicyChanged,
    /// A reload has changed settings: take the limits of the current policy.
    LimitsChanged,
    /// A request of an HTTP client; counted in `http.requests_max`.
    HttpRequest(Box<Request>, Option<Trace>, HttpReply),
    Closed {
        connection: ConnectionId,
        why: LinkLoss,
    },
    /// Close the links to the peers that an injected fault blocks.
    CloseLinks,
    DialFailed {
        peer: NodeId,
        why: DialFailure,
    },
    /// Requests from one tick of another shard, whose connections they came on.
    CrossShardRequests(Vec<(Origin, Request)>),
    /// Responses to such requests of this shard.
    CrossShardResponses(CrossShardResponses),
    /// A response made from the parts of all shards.
    Response(Origin, Box<Response>),
    /// An event for the state machine.
    Event(Box<Event>),
    /// Sent every second.
    Heartbeat,
    /// A checkpoint begins.
    TakeChanges(Box<ChangesRequest>),
    /// An operator's request; the keys that it has listed or deleted go to the sender.
    LostValues(Box<LostValuesRequest>, mpsc::Sender<Vec<LostKey>>),
    /// Send this shard's busiest and largest keys.
    HotKeys(mpsc::Sender<HotKeys>),
    /// Start no transaction for this long, and send what is unfinished.
    PauseTransactions(std::time::Duration, mpsc::Sender<quorate_wire::IntentCounts>),
    /// Continue the search for the largest keys.
    SearchLargestKeys,
    /// Add this shard's part to a status.
    Status(Arc<StatusRequest>),
    /// Add this shard's part to a view of the repair.
    Repair(Arc<RepairRequest>),
    /// Add this shard's part to the metrics.
    Scrape(Arc<ScrapeRequest>),
    /// Refuse new requests, and report when none is in flight.
    Drain(Drain),
    /// The time for last requests after [`ShardMessage::Drain`] is over.
    DrainTimeout(Drain),
    /// How busy the thread was; free memory can go back to the system.
    ReleaseMemory(Pace),
}

/// What to do with the values that a shard can't read from disk.
#[derive(Clone, Debug)]
pub(crate) enum LostValuesRequest {
    List { after: Option<LostKey> },
    GiveUp(Vec<LostKey>),
}

/// Requests what a shard has changed since the last checkpoint.
#[derive(Debug)]
pub(crate) struct ChangesRequest {
    /// Memory for its next changes.
    pub(crate) spare: Changes,
    pub(crate) reply: mpsc::Sender<TakenChanges>,
}

/// The changes of a shard, with the LSN up to which it had applied its records, and its highest clock ceiling.
#[derive(Debug)]
pub(crate) struct TakenChanges {
    pub(crate) changes: Changes,
    pub(crate) applied: Lsn,
    pub(crate) ceiling: Timestamp,
}

/// Where the response to an HTTP client goes.
#[derive(Debug)]
pub(crate) struct HttpReply {
    pub(crate) response: oneshot::Sender<Response>,
    /// The runtime of the thread that waits for it.
    pub(crate) runtime: tokio::runtime::Handle,
    pub(crate) claim: Option<ReplyClaim>,
    /// The span of log lines about the request; has its trace.
    pub(crate) span: Span,
    /// The client of a truncation or of a change of the topology.
    pub(crate) client: Option<Box<(quorate_auth::Principal, std::net::SocketAddr)>>,
}

/// Results of requests that crossed to shard `from`, from one of its ticks.
#[derive(Debug)]
pub(crate) struct CrossShardResponses {
    pub(crate) from: usize,
    pub(crate) responses: Vec<(Origin, Response)>,
    /// Duplicates, which get no response.
    pub(crate) unanswered: Vec<Origin>,
}
