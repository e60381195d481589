//! One HTTP connection.

use std::convert::Infallible;
use std::error::Error as _;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use axum::Router;
use axum::http::{HeaderValue, header};
use hyper::rt::{Sleep, Timer};
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use quorate_types::Limit;
use quorate_wire::Traffic;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tracing::debug;

use crate::access::{CALLER, Caller};
use crate::error_rewriter::{ErrorRewriter, GuardedBody, ResponseState};
use crate::frontend::Frontend;
use crate::limits::HEADERS_MAX;
use crate::node::Counter;

/// How long open connections accept one more request after a drain began. It is answered with `connection: close`. Closing
/// at once would lose requests that clients have already sent.
pub const DRAIN_GRACE: Duration = Duration::from_millis(200);

/// Whether the front end stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// It serves.
    No,
    /// It accepts nothing new and answers the requests in progress.
    Drain,
    /// It aborts all connections.
    Now,
}

/// Returns when `stop` is no longer [`Stop::No`], or when the sender is dropped.
pub(crate) async fn stopped(stop: &mut watch::Receiver<Stop>) {
    let _ = stop.wait_for(|stop| *stop != Stop::No).await;
}

/// Serves `stream` until it closes, until `caller` loses its access, or until the requests in progress are answered after `stop`.
pub(crate) async fn serve<S>(
    stream: S,
    caller: Option<Arc<dyn Caller>>,
    frontend: &Frontend,
    router: Router,
    stop: watch::Receiver<Stop>,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let revoked =
        caller.as_ref().map_or_else(|| Box::pin(std::future::pending()) as _, |caller| caller.revoked());
    tokio::select! {
        biased;
        () = revoked => debug!("HTTP connection closed: it has no access after a reload"),
        () = CALLER.scope(caller.clone(), serve_requests(stream, frontend, router, stop)) => {}
    }
}

async fn serve_requests<S>(stream: S, frontend: &Frontend, router: Router, mut stop: watch::Receiver<Stop>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let limits = &frontend.limits;
    let state = Arc::new(ResponseState::default());
    let counters = &CALLER.with(|caller| caller.as_ref().map(|it| it.counters()).unwrap_or_default());
    let stream = ErrorRewriter::new(stream, Arc::clone(&state), Arc::clone(counters), frontend);
    let router = TowerToHyperService::new(router);
    let is_last = AtomicBool::new(false);
    let last = &is_last;
    let service = service_fn(move |request| {
        let (guard, response) = (state.begin(), router.call(request));
        async move {
            let mut response = response.await?;
            // A missing key and a false condition are results, as in the other protocols.
            let is_error = !matches!(response.status().as_u16(), ..400 | 404 | 412);
            counters.add(Traffic::Requests, 1);
            counters.add(Traffic::Errors, is_error.into());
            if last.load(Ordering::Relaxed) {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(GuardedBody::of(response, guard))
        }
    });
    let mut builder = http1::Builder::new();
    builder
        .timer(HeadTimer { idle_timeout: limits.idle_timeout.get(), is_used: AtomicBool::new(false) })
        .header_read_timeout(limits.head_timeout.get())
        .max_buf_size(limits.head_bytes_max())
        .max_headers(HEADERS_MAX);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    let ended = tokio::select! {
        // `stop` first: an answer that is sent after it must have `connection: close`.
        biased;
        () = stopped(&mut stop) => {
            last.store(true, Ordering::Relaxed);
            if let Ok(ended) = tokio::time::timeout(DRAIN_GRACE, connection.as_mut()).await {
                ended
            } else {
                connection.as_mut().graceful_shutdown();
                connection.as_mut().await
            }
        }
        ended = connection.as_mut() => ended,
    };
    if let Err(failure) = ended {
        count_failure(frontend, &failure);
    }
}

/// hyper has one timeout for all heads, and sets a timer once for each. This keeps it for the first head of a connection, and
/// gives the others `idle_timeout`.
struct HeadTimer {
    idle_timeout: Duration,
    is_used: AtomicBool,
}

impl Timer for HeadTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        let is_first = !self.is_used.swap(true, Ordering::Relaxed);
        TokioTimer::new().sleep(if is_first { duration } else { self.idle_timeout })
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(deadline.saturating_duration_since(self.now()))
    }

    fn now(&self) -> Instant {
        TokioTimer::new().now()
    }
}

fn count_failure(frontend: &Frontend, failure: &hyper::Error) {
    debug!(%failure, "HTTP connection closed");
    let timed_out = failure
        .source()
        .and_then(|source| source.downcast_ref::<io::Error>())
        .is_some_and(|source| source.kind() == io::ErrorKind::TimedOut);
    if timed_out {
        frontend.count(Counter::Hit(Limit::HttpWriteTimeout));
    } else if failure.is_parse() || failure.is_timeout() {
        frontend.count(Counter::HeadBroken);
    }
}
