//! What the HTTP server needs of the node.

use std::sync::Arc;

use quorate_http::{Counter, Feed, InFlight, MetricsError, MetricsFuture, Node, TopologyStatus};
use quorate_types::{SpanId, Trace};
use quorate_wire::{Request, Response};
use tokio::sync::oneshot;
use tracing::Span;

use crate::inbox::message::{HttpReply, ShardMessage};
use crate::report::{Snapshot, exposition, readiness};
use crate::shard::event_loop::shard_for;
use crate::state::NodeState;
use crate::state::clock::wall_ms;
use crate::state::heartbeats::HUNG_AFTER;

/// See the module.
pub(crate) struct HttpNode(pub(crate) Arc<NodeState>);

impl Node for HttpNode {
    fn submit(&self, request: Request, trace: Option<Trace>) -> oneshot::Receiver<Response> {
        let (response, received) = oneshot::channel();
        let shard = shard_for(&request.body, &self.0);
        let reply = HttpReply { response, span: Span::current() };
        self.0.inboxes[shard].push(ShardMessage::HttpRequest(Box::new(request), trace, reply));
        received
    }

    fn new_span(&self) -> SpanId {
        self.0.span_ids.new_id()
    }

    fn metrics(&self, in_flight: InFlight) -> MetricsFuture {
        let state = Arc::clone(&self.0);
        let metrics = state.scrape();
        Box::pin(async move {
            let metrics = metrics.ok_or(MetricsError::Overloaded("scrapes_max"))?;
            let metrics = metrics.await.map_err(|_| MetricsError::Ended)?;
            Ok(exposition(Snapshot::new(&state, metrics, in_flight)))
        })
    }

    fn hung(&self) -> Vec<String> {
        self.0.heartbeats.stalled(self.0.clock.mono(), HUNG_AFTER)
    }

    fn has_descriptor(&self) -> bool {
        self.0.has_descriptor_for_client()
    }

    fn unready(&self) -> Vec<String> {
        readiness::reasons(&self.0)
    }

    fn topology(&self) -> TopologyStatus {
        let health = &self.0.peer_health;
        TopologyStatus {
            epoch: health.epoch(),
            partitions_behind: health.partitions_behind(),
            catch_up_seconds_left: health.catch_up_left(self.0.clock.mono()).map(|left| left.as_secs()),
        }
    }

    fn feed(&self) -> Arc<Feed> {
        self.0.events.feed()
    }

    fn limits_reached(&self) -> Vec<(&'static str, u64)> {
        self.0.events.limit_hits(&self.0.counters)
    }

    fn wall_ms(&self) -> u64 {
        wall_ms()
    }

    fn count(&self, what: Counter) {
        let counters = &self.0.counters;
        let counter = match what {
            Counter::Connection => &counters.http_connections_accepted,
            Counter::ConnectionsMax => &counters.http_connections_max_hit,
            Counter::Request => &counters.http_requests,
            Counter::RequestsMax => &counters.http_requests_max_hit,
            Counter::BodyBytesMax => &counters.http_body_bytes_max_hit,
            Counter::BodiesBytesMax => &counters.http_bodies_bytes_max_hit,
            Counter::BodyTimeout => &counters.http_body_timeout_hit,
            Counter::WriteTimeout => &counters.http_write_timeout_hit,
            Counter::SubscribersMax => &counters.http_subscribers_max_hit,
            Counter::SubscriberCutOff => &counters.http_subscribers_cut_off,
            Counter::HeadBroken => &counters.http_heads_broken,
            Counter::ClientError => &counters.http_client_errors,
            Counter::ServerError => &counters.http_server_errors,
        };
        counter.increment();
    }

    fn wait_while_paused(&self) {
        // Only to pause: the HTTP thread is stopped by its own channel.
        let _ = self.0.run_state.may_run();
    }
}
