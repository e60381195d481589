//! `GET /api/v1/events`: the node's events as server-sent events.
//!
//! ```text
//! hello (or gap) ─► events, in order ─┬─ the client disconnects
//!            ▲  │                     ├─ drain-begun: the node stops
//!            │  └─ : heartbeat        └─ cut-off: more than events_kept_max behind
//!            └──── reconnects with Last-Event-ID
//! ```
//!
//! Invariants:
//! - at most `subscribers_max` streams;
//! - each event is sent once, in order; if events are missing, the client gets `gap` or `cut-off`.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use quorate_types::Limit;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Interval, MissedTickBehavior, interval_at};
use tracing::info;

use crate::feed::{Feed, NextEvents, Resume, message};
use crate::frontend::{Frontend, Shared};
use crate::node::Counter;
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::quota::Permit;
use crate::sse::{self, HEARTBEAT, LAST_EVENT_ID};

/// The version of the event format.
const SCHEMA: u32 = 1;

/// One stream.
struct Subscriber {
    frontend: Arc<Frontend>,
    feed: Arc<Feed>,
    /// The first message, until it was sent.
    first: Option<Bytes>,
    /// The number of the last event that was sent.
    after: u64,
    changes: watch::Receiver<u64>,
    heartbeat: Interval,
    ended: bool,
    _permit: Permit,
}

/// Streams the node's events to one subscriber.
pub(crate) async fn events(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    Params::parse(request.uri().query(), params::EVENTS)?;
    let subscriber = match Subscriber::new(&frontend, request.headers().get(LAST_EVENT_ID)) {
        Ok(subscriber) => subscriber,
        Err(problem) if problem.status() == StatusCode::SERVICE_UNAVAILABLE => {
            return Ok(sse::retry_stream(&problem, request.headers()));
        }
        Err(problem) => return Ok(sse::refusal(problem, request.headers())),
    };
    let stream = futures_util::stream::unfold(subscriber, |mut subscriber| async {
        let text = subscriber.next().await?;
        Some((Ok::<_, std::convert::Infallible>(text), subscriber))
    });
    Ok(sse::response(Body::from_stream(stream)))
}

impl Subscriber {
    fn new(frontend: &Arc<Frontend>, last_id: Option<&HeaderValue>) -> Result<Subscriber, Problem> {
        let feed = frontend.node.feed();
        if feed.is_closed() {
            let detail = "the node is shutting down: there are no more events";
            return Err(Problem::failed(StatusCode::SERVICE_UNAVAILABLE, "shutting-down", detail));
        }
        let permit = frontend.reserve_subscriber()?;
        let (newest, changes) = feed.watch();
        let (first, after) = first_message(frontend, &feed, last_id, newest)?;
        let every = frontend.limits.heartbeat_every.get();
        let mut heartbeat = interval_at(tokio::time::Instant::now() + every, every);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let frontend = Arc::clone(frontend);
        Ok(Subscriber { frontend, feed, first, after, changes, heartbeat, ended: false, _permit: permit })
    }

    /// The next bytes to send; `None` at the end of the stream.
    async fn next(&mut self) -> Option<Bytes> {
        if let Some(first) = self.first.take() {
            return Some(first);
        }
        while !self.ended {
            self.changes.mark_unchanged();
            match self.feed.after(self.after) {
                NextEvents::Events { text, through, more } => {
                    (self.after, self.ended) = (through, !more);
                    return Some(text);
                }
                NextEvents::Evicted => return Some(self.cut_off()),
                NextEvents::None => {}
            }
            tokio::select! {
                // Never fails: `self` owns the feed.
                _ = self.changes.changed() => {}
                _ = self.heartbeat.tick() => return Some(Bytes::from_static(HEARTBEAT)),
            }
        }
        None
    }

    fn cut_off(&mut self) -> Bytes {
        self.ended = true;
        self.frontend.count(Counter::Hit(Limit::HttpEventsKept));
        info!("event stream closed: the client is more than http.events_kept_max events behind");
        let detail =
            "this client is further behind than events are kept: reconnect, and read the current state again";
        message("cut-off", "", &json!({ "limit": "http.events_kept_max", "detail": detail }))
    }
}

/// The first message of a stream, and the number of the event after which it continues.
fn first_message(
    frontend: &Frontend,
    feed: &Feed,
    last_id: Option<&HeaderValue>,
    newest: u64,
) -> Result<(Option<Bytes>, u64), Problem> {
    let info = &frontend.info;
    let Some(last_id) = last_id else {
        let body = json!({
            "schema": SCHEMA,
            "node": info.node,
            "generation": info.generation,
            "at_ms": frontend.node.wall_ms(),
        });
        return Ok((Some(message("hello", &feed.id(newest), &body)), newest));
    };
    let text = last_id.to_str().unwrap_or_default();
    match feed.resume(text) {
        Some(Resume::Complete { after }) => Ok((None, after)),
        Some(Resume::Gap { after, why }) => {
            let body = json!({ "schema": SCHEMA, "node": info.node, "last": text, "why": why });
            Ok((Some(message("gap", &feed.id(after), &body)), after))
        }
        None => {
            let detail = "invalid Last-Event-ID: send the id of the last event received, or none";
            Err(Problem::bad("bad-last-event-id", detail))
        }
    }
}
