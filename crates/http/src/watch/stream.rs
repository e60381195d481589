//! `GET /api/v1/watch`: the changes of a key or prefix as server-sent events.
//!
//! The node is asked for more events only when the socket has taken the previous ones. So a client that does not read holds
//! one batch, until `write_timeout` closes its connection. Any error ends the stream, and the client resumes at any node.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use bytes::Bytes;
use quorate_types::Refusal;
use quorate_wire::{WatchFilter, WatchQuery, WatchStart};
use tokio::time::Instant;

use super::OpenWatch;
use super::expiry::ExpiryTimer;
use super::messages::{self, Encoder};
use crate::frontend::{Frontend, Shared};
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::quota::Permit;
use crate::{outcome, sse};

/// The stream of one client.
struct Stream {
    watch: OpenWatch,
    encoder: Encoder,
    /// If the client has asked for the expiry of its key.
    expiry: Option<ExpiryTimer>,
    /// The first bytes, until they are sent.
    first: Option<Bytes>,
    /// The reservation for the batch that is being sent.
    unsent: Option<Permit>,
}

/// Streams the events of one watch.
pub(crate) async fn watch(State(frontend): Shared, request: Request) -> Response {
    let (parts, _) = request.into_parts();
    let stream = match Stream::open(&frontend, parts.uri.query(), &parts.headers).await {
        Ok(stream) => stream,
        Err(problem) => return sse::refusal(problem, &parts.headers),
    };
    sse::response(Body::from_stream(futures_util::stream::unfold(Some(stream), |stream| async {
        let mut stream = stream?;
        let (text, rest) = match stream.next().await {
            Ok(text) => (text, Some(stream)),
            Err(problem) => (messages::last(&problem), None),
        };
        Some((Ok::<_, Infallible>(text), rest))
    })))
}

impl Stream {
    /// Makes the first request at once, so that a refusal gets its HTTP status.
    async fn open(
        frontend: &Arc<Frontend>,
        query: Option<&str>,
        headers: &HeaderMap,
    ) -> Result<Stream, Problem> {
        let params = Params::parse(query, params::WATCH)?;
        let query = WatchQuery {
            keyspace: params.keyspace(frontend)?,
            filter: filter(&params)?,
            wants_values: !params.flag("keys-only")?,
        };
        let start = start(&params, headers)?;
        let (encoder, mut expiry) = (Encoder::new(&query, &start), expiry_timer(&params, &query)?);
        let (mut opening, is_listed) =
            (encoder.opening(), matches!(start, WatchStart::Listing | WatchStart::Reset));
        let watch = OpenWatch::new(frontend, query, start)?;
        if let Some(timer) = expiry.as_mut().filter(|_| !is_listed)
            && let Some(version) = timer.start(&watch).await?
        {
            opening += &messages::expired(&timer.key, version);
        }
        let mut stream = Stream { watch, encoder, expiry, first: None, unsent: None };
        stream.first = Some((opening + stream.batch(Duration::ZERO).await?.as_str()).into());
        Ok(stream)
    }

    /// The next bytes to send.
    async fn next(&mut self) -> Result<Bytes, Problem> {
        if let Some(first) = self.first.take() {
            return Ok(first);
        }
        let heartbeat_at = Instant::now() + self.watch.frontend.limits.heartbeat_every.get();
        while Instant::now() < heartbeat_at {
            let text = self.batch(heartbeat_at - Instant::now()).await?;
            if !text.is_empty() {
                return Ok(text.into());
            }
        }
        Ok(Bytes::from_static(sse::HEARTBEAT))
    }

    /// The messages for the node's next answer.
    async fn batch(&mut self, wait: Duration) -> Result<String, Problem> {
        self.unsent = None;
        let until_expiry =
            self.expiry.as_ref().map(|timer| timer.time_left(self.watch.frontend.node.wall_ms()));
        let events = self.watch.next(wait.min(until_expiry.unwrap_or(wait))).await?;
        let OpenWatch { frontend, watcher, .. } = &self.watch;
        let mut text = self.encoder.batch(&events, watcher.cursor(), &*frontend.node);
        if let Some(timer) = &mut self.expiry {
            timer.on_events(&events);
            if let Some(version) = timer.poll(&self.watch).await {
                text += &messages::expired(&timer.key, version);
            }
        }
        self.unsent = frontend.reserve_unsent(text.len())?;
        Ok(text)
    }
}

fn filter(params: &Params) -> Result<WatchFilter, Problem> {
    match (params.key()?, params.bytes("prefix")) {
        (Some(_), Some(_)) => Err(params::bad("prefix", "send either a key or a prefix, not both")),
        (Some(key), None) => Ok(WatchFilter::Key(key)),
        (None, prefix) => Ok(WatchFilter::Prefix(Bytes::copy_from_slice(prefix.unwrap_or_default()))),
    }
}

fn expiry_timer(params: &Params, query: &WatchQuery) -> Result<Option<ExpiryTimer>, Problem> {
    match &query.filter {
        _ if !params.flag("expiry")? => Ok(None),
        WatchFilter::Key(key) => Ok(Some(ExpiryTimer::new(query.keyspace, key.clone()))),
        WatchFilter::Prefix(_) => Err(params::bad(
            "expiry",
            "it is only for one key; with a prefix, use expires_at_ms of each event",
        )),
    }
}

/// `Last-Event-ID` overrides the parameters, because an `EventSource` reconnects to the URL with which it began.
fn start(params: &Params, headers: &HeaderMap) -> Result<WatchStart, Problem> {
    let without_cursor = match params.text("from")? {
        None | Some("listing") => WatchStart::Listing,
        Some("now") => WatchStart::Now,
        Some(other) => return Err(params::bad("from", &format!("{other:?}: use listing or now"))),
    };
    let cursors = [headers.get(sse::LAST_EVENT_ID).map(HeaderValue::as_bytes), params.bytes("cursor")];
    match cursors.into_iter().flatten().find(|cursor| !cursor.is_empty()).map(str::from_utf8) {
        None => Ok(without_cursor),
        // The cursor is sent back as a line of the stream.
        Some(Ok(cursor)) if !cursor.contains(char::is_control) => Ok(WatchStart::resuming(cursor)),
        Some(_) => Err(outcome::refused(&Refusal::CursorDamaged)),
    }
}
