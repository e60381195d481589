//! What the HTTP server needs of the node.

use std::sync::Arc;

use quorate_http::{
    BoxFuture, ClusterHotKeys, Counter, Feed, InFlight, MetricsError, MetricsFuture, Names, Node, ReplyClaim,
    ReplyRoom, TopologyStatus,
};
use quorate_status::ClusterStatus;
use quorate_types::{Limit, SpanId, Trace};
use quorate_wire::{Request, RequestBody, Response};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tracing::Span;

use crate::inbox::message::{HttpReply, ShardMessage};
use crate::mutex::Mutex;
use crate::report::peers::PeerReports;
use crate::report::{Snapshot, cluster, exposition, hot_keys, readiness};
use crate::shard::event_loop::shard_for;
use crate::state::NodeState;

/// Gives the HTTP server access to the node's shards and state.
pub(crate) struct HttpNode {
    pub(crate) state: Arc<NodeState>,
    /// Whether this listener stops while the node is paused. One that injects faults must be able to end them.
    pub(crate) pauses: bool,
    pub(crate) peers: PeerReports,
    /// The requests for each shard. They leave together when the tasks that are ready have run, so that a shard wakes only once.
    pub(crate) outbox: Arc<Mutex<Vec<(usize, ShardMessage)>>>,
}

impl Node for HttpNode {
    fn submit(
        &self,
        request: Request,
        trace: Option<Trace>,
        claim: Option<ReplyClaim>,
    ) -> oneshot::Receiver<Response> {
        let (response, received) = oneshot::channel();
        let shard = shard_for(&request.body, &self.state);
        let is_logged = matches!(request.body, RequestBody::Truncate { .. } | RequestBody::Admin(_));
        let client = is_logged.then(quorate_http::current_client).flatten().map(Box::new);
        let reply = HttpReply { response, runtime: Handle::current(), claim, span: Span::current(), client };
        let mut outbox = self.outbox.lock();
        if outbox.is_empty() {
            let (outbox, state) = (Arc::clone(&self.outbox), Arc::clone(&self.state));
            tokio::spawn(async move {
                outbox.lock().drain(..).for_each(|(shard, it)| state.inboxes[shard].push(it));
            });
        }
        outbox.push((shard, ShardMessage::HttpRequest(Box::new(request), trace, reply)));
        received
    }

    fn reply_room(&self) -> Arc<ReplyRoom> {
        Arc::clone(&self.state.reply_room)
    }

    fn cluster(&self) -> BoxFuture<'_, Option<ClusterStatus>> {
        Box::pin(async { Some(cluster::status(&self.state, &self.peers).await) })
    }

    fn own_status(&self) -> BoxFuture<'_, Option<ClusterStatus>> {
        Box::pin(async { Some(cluster::own_status(&self.state).await) })
    }

    fn hot_keys(&self) -> BoxFuture<'_, ClusterHotKeys> {
        Box::pin(hot_keys::of_cluster(&self.state))
    }

    fn names(&self) -> Arc<Names> {
        Arc::clone(&self.state.names.borrow())
    }

    fn new_span(&self) -> Option<SpanId> {
        Some(self.state.span_ids.new_id())
    }

    fn metrics(&self, in_flight: InFlight) -> MetricsFuture {
        let state = Arc::clone(&self.state);
        let metrics = state.scrape();
        Box::pin(async move {
            let metrics = metrics.ok_or(MetricsError::Overloaded(Limit::Scrapes))?;
            let metrics = metrics.await.map_err(|_| MetricsError::Ended)?;
            Ok(exposition(Snapshot::new(&state, metrics, in_flight)))
        })
    }

    fn hung(&self) -> Vec<String> {
        self.state.hung()
    }

    fn has_descriptor(&self) -> bool {
        self.state.has_descriptor_for_client()
    }

    fn unready(&self) -> Vec<String> {
        readiness::reasons(&self.state)
    }

    fn not_serving(&self) -> Vec<String> {
        readiness::own_reasons(&self.state)
    }

    fn is_stopping(&self) -> bool {
        self.state.shutdown.ends_soon()
    }

    fn topology(&self) -> TopologyStatus {
        let health = &self.state.peer_health;
        TopologyStatus {
            epoch: health.epoch(),
            partitions_behind: health.partitions_behind(),
            catch_up_seconds_left: health.catch_up_left(self.state.clock.mono()).map(|left| left.as_secs()),
        }
    }

    fn feed(&self) -> Arc<Feed> {
        Arc::clone(&self.state.events.feed)
    }

    fn limits_reached(&self) -> Vec<(&'static str, u64)> {
        self.state.counters.hits.by_name()
    }

    fn wall_ms(&self) -> u64 {
        self.state.peer_health.corrected_wall_ms()
    }

    fn count(&self, what: Counter) {
        let counters = &self.state.counters;
        let counter = match what {
            Counter::Hit(limit) => return counters.hits.add(limit),
            Counter::Connection => &counters.http_connections_accepted,
            Counter::Request => &counters.http_requests,
            Counter::HeadBroken => &counters.http_heads_broken,
            Counter::ClientError => &counters.http_client_errors,
            Counter::ServerError => &counters.http_server_errors,
        };
        counter.increment();
    }

    fn wait_while_paused(&self) {
        if self.pauses {
            // Only to pause: the HTTP thread is stopped by its own channel.
            let _ = self.state.run_state.may_run();
        }
    }
}
