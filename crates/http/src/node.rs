//! What the front end needs of the node.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use quorate_status::{ClusterStatus, Fault, FaultAction};
use quorate_types::{Limit, SpanId, Trace};
use quorate_wire::{HotKeys, Request, Response, StorageReply, StorageRequest};
use tokio::sync::oneshot;

use crate::claim::ReplyClaim;
use crate::feed::Feed;
use crate::hosts::Hosts;
use crate::names::Names;
use crate::reply_room::ReplyRoom;

/// The node that executes the requests: the server in production, a map in tests.
///
/// The defaults are for `kvctl`, which forwards requests and has no health checks or metrics of its own.
pub trait Node: Send + Sync + 'static {
    /// Starts `request`; the node assigns its number. If the sender is dropped, the node ended before it responded, and
    /// a write may be applied. `trace` is passed on to replicas, and `claim` counts the response.
    fn submit(
        &self,
        request: Request,
        trace: Option<Trace>,
        claim: Option<ReplyClaim>,
    ) -> oneshot::Receiver<Response>;

    /// The memory for the large replies of all clients.
    fn reply_room(&self) -> Arc<ReplyRoom> {
        Arc::new(ReplyRoom::new(usize::MAX))
    }

    /// The status of the cluster, with the answers that arrive within about a second. `None`: there is no cluster.
    fn cluster(&self) -> BoxFuture<'_, Option<ClusterStatus>>;

    /// The same with only the figures of this node, which asks no other. `None`: this process is not a node.
    fn own_status(&self) -> BoxFuture<'_, Option<ClusterStatus>> {
        Box::pin(async { None })
    }

    /// The busiest and the largest keys of the cluster, in all keyspaces that this process may read.
    fn hot_keys(&self) -> BoxFuture<'_, ClusterHotKeys> {
        Box::pin(async { ClusterHotKeys::default() })
    }

    /// If [`Node::cluster`] has no answer because the nodes refuse the user of this process: what they said.
    fn denial(&self) -> Option<String> {
        None
    }

    /// The current members and keyspaces. Called for every request.
    fn names(&self) -> Arc<Names>;

    /// A span id that is unique among all nodes; `None`: requests are not traced.
    fn new_span(&self) -> Option<SpanId> {
        None
    }

    /// Parts of the node that have not responded for so long that it should be restarted; empty if it works.
    fn hung(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether the process has a file descriptor left for a client that was just accepted. If not, the node counts and
    /// logs it.
    fn has_descriptor(&self) -> bool {
        true
    }

    /// Why the node should get no new requests; empty if it is ready.
    fn unready(&self) -> Vec<String> {
        Vec::new()
    }

    /// Those reasons of [`unready`](Self::unready) for which clients are better off at another node.
    fn not_serving(&self) -> Vec<String> {
        self.unready()
    }

    /// Whether the node shuts down or drains, and so will close the connections of its clients itself.
    fn is_stopping(&self) -> bool {
        false
    }

    /// The active topology, and the node's progress towards it.
    fn topology(&self) -> TopologyStatus {
        TopologyStatus::default()
    }

    /// The wall clock, milliseconds since the Unix epoch.
    fn wall_ms(&self) -> u64;

    /// The node's metrics as OpenMetrics text; `in_flight` is known to the front end only.
    fn metrics(&self, _in_flight: InFlight) -> MetricsFuture {
        Box::pin(async { Ok(String::new()) })
    }

    /// The node's events.
    fn feed(&self) -> Arc<Feed>;

    /// How often each limit was reached since the start, by its configuration key.
    fn limits_reached(&self) -> Vec<(&'static str, u64)> {
        Vec::new()
    }

    /// Increments a counter.
    fn count(&self, _counter: Counter) {}

    /// Blocks while the node is paused.
    fn wait_while_paused(&self) {}
}

/// Executes the requests of operators.
pub trait Admin: Send + Sync + 'static {
    /// Writes a checkpoint if there were writes since the last one. On failure, or if the sender is dropped because the
    /// node ended, the last checkpoint and the whole log are kept.
    fn checkpoint(&self) -> oneshot::Receiver<Result<Checkpointed, String>>;

    /// Stops serving clients until the next restart.
    fn drain(&self);

    /// How far the drain is.
    fn draining(&self) -> Draining;

    /// The current log filter; `None` if another program in this process writes the log.
    fn log_filter(&self) -> Option<String>;

    /// Sets the log filter of the whole process. On error it is unchanged.
    fn set_log_filter(&self, filter: &str) -> Result<(), String>;

    /// Lists, creates or deletes snapshots. If the sender is dropped, nothing was done.
    fn storage(&self, _request: StorageRequest) -> oneshot::Receiver<StorageReply> {
        oneshot::channel().1
    }
}

/// The busiest and the largest keys of the nodes that have answered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterHotKeys {
    pub(crate) keys: HotKeys,
    pub(crate) unanswered: Vec<String>,
}

impl ClusterHotKeys {
    /// The sum of the reports, and the names of the nodes that gave none.
    pub fn new(keys: HotKeys, unanswered: Vec<String>) -> ClusterHotKeys {
        ClusterHotKeys { keys, unanswered }
    }
}

/// The current checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checkpointed {
    /// Its number.
    pub checkpoint: u64,
    /// The next start replays the log from here on.
    pub replay_lsn: u64,
}

/// The progress of a drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub enum Draining {
    /// Not requested.
    #[serde(rename = "serving")]
    No,
    /// Some requests are in progress.
    #[serde(rename = "draining")]
    InProgress,
    /// All requests are answered.
    #[serde(rename = "drained")]
    Done,
}

/// The topology as one node knows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopologyStatus {
    /// Its epoch.
    pub epoch: u64,
    /// Partitions whose copies on this node are incomplete.
    pub partitions_behind: u64,
    /// Estimated time until they are complete, if known.
    pub catch_up_seconds_left: Option<u64>,
}

/// What the front end is processing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InFlight {
    /// Open connections.
    pub connections: u64,
    /// Requests that count towards `requests_max`.
    pub requests: u64,
    /// Bytes of bodies that count towards `bodies_bytes_max`.
    pub bodies_bytes: u64,
}

/// The result of an asynchronous method of a trait object.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Returns the metrics as text.
pub type MetricsFuture = BoxFuture<'static, Result<String, MetricsError>>;

/// Why there are no metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricsError {
    /// This limit is reached.
    Overloaded(Limit),
    /// The node ended.
    Ended,
}

/// The counters that the front end increments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counter {
    /// Accepted connections.
    Connection,
    /// Requests.
    Request,
    /// Hits of a limit.
    Hit(Limit),
    /// Request heads that were invalid, too large, or incomplete after `http.head_timeout` or `http.idle_timeout`.
    HeadBroken,
    /// Answers with a status from 400 to 499, except 404 for a key without a value.
    ClientError,
    /// Answers with a status from 500.
    ServerError,
}

/// The node and its cluster, for answers and checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerInfo {
    /// The node's id in the configuration.
    pub node: String,
    /// The cluster's name.
    pub cluster: String,
    /// The software's version.
    pub version: String,
    /// The incarnation of the process.
    pub generation: u64,
    /// The keyspace of requests that name none.
    pub keyspace: String,
    /// Host names that requests may name.
    pub hosts: Hosts,
}

/// Injects faults: into one real node, or into the nodes of a demo.
pub trait Faults: Send + Sync + 'static {
    /// The longest duration, if faults must have one; `None`: they last until [`FaultAction::Recover`].
    fn duration_max(&self) -> Option<Duration>;

    /// The faults in effect, by the name of the node.
    fn active(&self) -> BTreeMap<String, Fault>;

    /// The faults that `node` can be given.
    fn possible(&self, node: &str) -> Vec<FaultAction>;

    /// Returns what was done, or why nothing was. `duration` is zero where none is needed.
    fn inject(
        self: Arc<Self>,
        node: String,
        action: FaultAction,
        duration: Duration,
    ) -> BoxFuture<'static, Result<String, String>>;
}

/// Cuts the links between the data centres of a demo, and switches its sample load. A change may block.
pub trait DemoControls: Send + Sync + 'static {
    /// The data centres that are cut off.
    fn cut_datacenters(&self) -> Vec<String>;

    /// Disconnects a data centre from all others.
    fn cut_off(&self, datacenter: &str);

    /// Ends all cuts between data centres. Returns whether there was one.
    fn heal(&self) -> bool;

    /// The keyspace of the sample keys; `None` if the demo has neither samples nor a load.
    fn sample_keyspace(&self) -> Option<&str>;

    /// Whether the sample load is running.
    fn has_load(&self) -> bool;

    /// Starts the sample load, unless it is running.
    fn start_load(&self);

    /// Stops the sample load, if it is running.
    fn stop_load(&self);
}
