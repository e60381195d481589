//! Replaces hyper's own error responses by problem documents.
//!
//! hyper answers a request that it can't parse by itself, without a body, and closes the connection. Such a response can't
//! be recognised by its bytes, as a value may contain the same bytes. It is recognised by the state of the connection:
//!
//! ```text
//!         a request is dispatched             its response body is dropped
//! Idle ──────────────────────────► Responding ────────────────────────────► Sent
//!   ▲                                                                        │
//!   └──────────────────────── the stream is flushed ◄────────────────────────┘
//! ```
//!
//! What hyper writes while the connection is idle is an error response. (It flushes the stream only when its own buffer is
//! empty.)

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes, HttpBody};
use axum::http::{Response, StatusCode};
use hyper::body::{Frame, SizeHint};
use quorate_wire::{ClientCounters, Traffic};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tracing::Span;

use crate::frontend::Frontend;
use crate::head;
use crate::problem::Problem;
use crate::write_timeout::WriteTimeout;

/// What a Redis client gets, which could not read a problem document.
const WRONG_PORT: &str = "-ERR this port is for HTTP; Redis clients need the node's resp_addr\r\n";

const IDLE: u8 = 0;
const RESPONDING: u8 = 1;
const SENT: u8 = 2;

/// The state of a connection's current response; see the module.
#[derive(Debug, Default)]
pub(crate) struct ResponseState(AtomicU8);

/// Held while a request is processed and its response body is sent.
pub(crate) struct ResponseGuard(Arc<ResponseState>);

impl ResponseState {
    /// A request is dispatched.
    pub(crate) fn begin(self: &Arc<ResponseState>) -> ResponseGuard {
        self.0.store(RESPONDING, Ordering::Relaxed);
        ResponseGuard(Arc::clone(self))
    }

    fn is_idle(&self) -> bool {
        self.0.load(Ordering::Relaxed) == IDLE
    }

    fn flushed(&self) {
        // Fails if a response is still being sent.
        let _ = self.0.compare_exchange(SENT, IDLE, Ordering::Relaxed, Ordering::Relaxed);
    }
}

impl Drop for ResponseGuard {
    fn drop(&mut self) {
        self.0.0.store(SENT, Ordering::Relaxed);
    }
}

/// A response body that is polled within the log span of its request.
pub(crate) struct GuardedBody {
    body: Body,
    span: Span,
    _guard: ResponseGuard,
}

impl GuardedBody {
    /// `response`, whose log span is an extension if it has one.
    pub(crate) fn of(mut response: Response<Body>, guard: ResponseGuard) -> Response<GuardedBody> {
        let span = response.extensions_mut().remove::<Span>().unwrap_or_else(Span::none);
        response.map(|body| GuardedBody { body, span, _guard: guard })
    }
}

impl HttpBody for GuardedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = &mut *self;
        let _entered = this.span.enter();
        Pin::new(&mut this.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The stream of a connection; see the module. Its writes have a timeout, and its bytes are counted.
pub(crate) struct ErrorRewriter<S> {
    stream: WriteTimeout<S>,
    state: Arc<ResponseState>,
    counters: Arc<ClientCounters>,
    head_bytes_max: usize,
    /// What is left to send of the response that replaces hyper's.
    replacement: Option<Bytes>,
    first_byte: Option<u8>,
}

impl<S: AsyncWrite + Unpin> ErrorRewriter<S> {
    pub(crate) fn new(
        stream: S,
        state: Arc<ResponseState>,
        counters: Arc<ClientCounters>,
        Frontend { limits, room, .. }: &Frontend,
    ) -> ErrorRewriter<S> {
        // A stream of events is never complete, and has a limit of its own.
        let (response, room) = (Arc::clone(&state), Arc::clone(room));
        let is_blocking = move || room.is_blocked() && response.0.load(Ordering::Relaxed) == SENT;
        let stream = WriteTimeout::new(stream, limits.write_timeout.get(), Box::new(is_blocking));
        ErrorRewriter {
            stream,
            state,
            counters,
            head_bytes_max: limits.head_bytes_max(),
            replacement: None,
            first_byte: None,
        }
    }

    /// Whether `bytes` are an error response of hyper, which is replaced.
    fn is_replaced(&mut self, bytes: &[u8]) -> bool {
        if self.replacement.is_none() && self.state.is_idle() {
            self.replacement = with_problem(bytes, self.head_bytes_max)
                .map(|response| if self.first_byte == Some(b'*') { WRONG_PORT.into() } else { response });
        }
        self.replacement.is_some()
    }

    fn poll_replacement(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(rest) = self.replacement.as_mut().filter(|rest| !rest.is_empty()) {
            match ready!(self.stream.poll(context, |stream, context| stream.poll_write(context, rest)))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => drop(rest.split_to(written)),
            }
        }
        Poll::Ready(Ok(()))
    }
}

/// hyper's error `response` with a problem document as its body; `None` for any other response.
fn with_problem(response: &[u8], head_bytes_max: usize) -> Option<Bytes> {
    const EMPTY: &str = "content-length: 0\r\n";
    let head = std::str::from_utf8(response).ok().filter(|head| head.contains(EMPTY))?;
    let document = problem(head.split(' ').nth(1)?, head_bytes_max)?.text();
    let length = document.len();
    let described = format!("content-type: application/problem+json\r\ncontent-length: {length}\r\n");
    Some((head.replacen(EMPTY, &described, 1) + &document).into())
}

fn problem(status: &str, head_bytes_max: usize) -> Option<Problem> {
    match status {
        "400" => {
            let detail = "invalid HTTP/1.1 request head: check the request line, the headers, the content length and the transfer \
                          coding; nothing was done, the connection is closed";
            Some(Problem::bad("bad-head", detail))
        }
        "414" => {
            let detail =
                "path and query are limited to 65,534 bytes: send the key in a JSON body; nothing was done";
            Some(Problem::rejected(StatusCode::URI_TOO_LONG, "uri-too-long", detail))
        }
        "431" => Some(head::too_large(head_bytes_max)),
        _ => None,
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ErrorRewriter<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream.inner).poll_read(context, buffer);
        self.first_byte = self.first_byte.or(buffer.filled().get(before).copied());
        self.counters.add(Traffic::BytesIn, buffer.filled().len() - before);
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ErrorRewriter<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.is_replaced(bytes) {
            return Poll::Ready(Ok(bytes.len()));
        }
        let written = ready!(self.stream.poll(context, |stream, context| stream.poll_write(context, bytes)));
        Poll::Ready(written.inspect(|bytes| self.counters.add(Traffic::BytesOut, *bytes)))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // hyper writes a response head as one slice.
        let first = slices.iter().find(|slice| !slice.is_empty()).map(|slice| &**slice).unwrap_or_default();
        if self.is_replaced(first) {
            return Poll::Ready(Ok(slices.iter().map(|slice| slice.len()).sum()));
        }
        let written =
            ready!(self.stream.poll(context, |stream, context| stream.poll_write_vectored(context, slices)));
        Poll::Ready(written.inspect(|bytes| self.counters.add(Traffic::BytesOut, *bytes)))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_replacement(context))?;
        self.state.flushed();
        self.stream.poll(context, S::poll_flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_replacement(context))?;
        self.stream.poll(context, S::poll_shutdown)
    }
}
