//! A stream whose writes time out if the client reads nothing. Reads have timeouts elsewhere: heads in hyper, bodies in
//! `body`.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep};

use crate::reply_room::ReplyRoom;

/// Wraps a stream, and fails a write that makes no progress for too long.
pub(crate) struct WriteTimeout<S> {
    pub(crate) inner: S,
    timeout: Duration,
    /// Whether other clients wait for the memory of its answer. It then has only [`ReplyRoom::STALLED_AFTER`].
    is_blocking: Box<dyn Fn() -> bool + Send>,
    /// While a write is blocked: when it times out, and the timer of the next check.
    blocked: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl<S: Unpin> WriteTimeout<S> {
    pub(crate) fn new(
        inner: S,
        timeout: Duration,
        is_blocking: Box<dyn Fn() -> bool + Send>,
    ) -> WriteTimeout<S> {
        WriteTimeout { inner, timeout, is_blocking, blocked: None }
    }

    /// The result of `write`, or an error if writes have been blocked for too long.
    pub(crate) fn poll<T>(
        &mut self,
        context: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let polled = write(Pin::new(&mut self.inner), context);
        if polled.is_ready() {
            self.blocked = None;
            return polled;
        }
        let first_check = || Box::pin(tokio::time::sleep(self.timeout.min(ReplyRoom::STALLED_AFTER)));
        let (end, timer) = self.blocked.get_or_insert_with(|| (Instant::now() + self.timeout, first_check()));
        loop {
            ready!(timer.as_mut().poll(context));
            if Instant::now() >= *end || (self.is_blocking)() {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            timer.as_mut().reset((*end).min(Instant::now() + ReplyRoom::STALLED_AFTER));
        }
    }
}
