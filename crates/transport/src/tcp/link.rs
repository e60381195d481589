//! The sending half of a TCP connection, and the state that both halves share.
//!
//! ```text
//! Open --close, queue not empty--> Closing --queue empty--> Closed(Local)
//!   |--close, queue empty--------------------------------^     ^
//!   |--reset, source dropped, error, write deadline------------+ (with the cause)
//! ```

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Buf, Bytes};
use tokio::runtime::Handle;
use tokio::sync::Notify;

use super::TcpOptions;
use super::queue::OutQueue;
use crate::connection::Sink;
use crate::tls::TlsPeer;
use crate::{SendError, Socket, TransportError};

/// A socket with its queue.
pub(super) struct Link {
    pub(super) socket: Socket,
    pub(super) options: TcpOptions,
    out: Mutex<Out>,
    /// Notified when the connection closes or the queue becomes empty.
    changed: Notify,
    runtime: Handle,
}

struct Out {
    queue: OutQueue,
    state: State,
    /// Whether a task is draining the queue.
    writing: bool,
}

#[derive(Debug)]
enum State {
    Open,
    Closing,
    Closed(CloseReason),
}

/// Why a connection closed; kept until the source has reported it.
#[derive(Debug)]
enum CloseReason {
    Local,
    Error(io::Error),
    Stalled { after: Duration, queued_bytes: usize },
}

impl Link {
    /// A link over `socket`, on the runtime of the calling task.
    pub(super) fn new(socket: Socket, options: TcpOptions) -> Arc<Link> {
        let queue = OutQueue::new(options.link_queue_bytes_max);
        Arc::new(Link {
            socket,
            options,
            out: Mutex::new(Out { queue, state: State::Open, writing: false }),
            changed: Notify::new(),
            runtime: Handle::current(),
        })
    }

    /// The socket alone, if it is open and nothing waits.
    pub(super) fn into_idle_socket(self) -> Option<Socket> {
        let out = self.out.into_inner().unwrap_or_else(PoisonError::into_inner);
        (matches!(out.state, State::Open) && out.queue.is_empty()).then_some(self.socket)
    }

    /// Waits until the connection is closed on this side. Cancel-safe.
    pub(super) async fn closed(&self) {
        self.until(|out| matches!(out.state, State::Closing | State::Closed(_))).await;
    }

    /// Why the connection is closed on this side, if it is.
    pub(super) fn end(&self) -> Option<TransportError> {
        let mut out = self.lock();
        let State::Closed(end) = &mut out.state else {
            return matches!(out.state, State::Closing).then_some(TransportError::ClosedHere);
        };
        Some(match std::mem::replace(end, CloseReason::Local) {
            CloseReason::Local => TransportError::ClosedHere,
            CloseReason::Error(source) => TransportError::Lost { source },
            CloseReason::Stalled { after, queued_bytes } => {
                TransportError::WriteStalled { after, queued_bytes }
            }
        })
    }

    /// Sends the queued frames, then closes gracefully.
    pub(super) fn close(&self) {
        let mut out = self.lock();
        match out.state {
            State::Open if out.writing => {
                out.state = State::Closing;
                self.changed.notify_waiters();
            }
            State::Open => self.finish(&mut out, CloseReason::Local),
            State::Closing | State::Closed(_) => {}
        }
    }

    fn lock(&self) -> MutexGuard<'_, Out> {
        self.out.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn finish(&self, out: &mut Out, end: CloseReason) {
        if matches!(out.state, State::Closed(_)) {
            return;
        }
        self.socket.shut_down();
        self.end_with(out, end);
    }

    fn end_with(&self, out: &mut Out, end: CloseReason) {
        out.queue.clear();
        out.state = State::Closed(end);
        self.changed.notify_waiters();
    }

    /// Writes `frame` in the calling task as far as the socket takes it; the rest waits for a writing task.
    fn write_now(self: &Arc<Self>, out: &mut Out, mut frame: Bytes) -> Result<(), SendError> {
        match self.socket.try_write(&frame) {
            Ok(written) if written == frame.len() => return Ok(()),
            Ok(written) => frame.advance(written),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => {
                self.finish(out, CloseReason::Error(error));
                return Err(SendError::Closed);
            }
        }
        out.queue.push(frame)?;
        out.writing = true;
        // It ends when the queue is empty, at the write deadline, or when the connection is closed.
        self.runtime.spawn(Arc::clone(self).write_queued());
        Ok(())
    }

    async fn write_queued(self: Arc<Self>) {
        loop {
            let after = self.options.write_deadline;
            let ready = tokio::select! {
                biased;
                () = self.until(|out| matches!(out.state, State::Closed(_))) => return,
                ready = tokio::time::timeout(after, self.socket.writable()) => ready,
            };
            let mut out = self.lock();
            let end = match ready {
                Ok(Ok(())) => self.write_some(&mut out).err().map(CloseReason::Error),
                Ok(Err(error)) => Some(CloseReason::Error(error)),
                Err(_) => Some(CloseReason::Stalled { after, queued_bytes: out.queue.bytes() }),
            };
            if let Some(end) = end {
                self.finish(&mut out, end);
            }
            if out.queue.is_empty() {
                self.written(&mut out);
                return;
            }
        }
    }

    fn write_some(&self, out: &mut Out) -> io::Result<()> {
        match out.queue.write_with(|slices| self.socket.try_write_vectored(slices)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            written => written,
        }
    }

    fn written(&self, out: &mut Out) {
        out.writing = false;
        if matches!(out.state, State::Closing) {
            self.finish(out, CloseReason::Local);
        }
        self.changed.notify_waiters();
    }

    async fn until(&self, condition: impl Fn(&Out) -> bool) {
        loop {
            // Created before the check: from here on it receives every `notify_waiters`.
            let changed = self.changed.notified();
            if condition(&self.lock()) {
                return;
            }
            changed.await;
        }
    }
}

/// The sink of a link.
pub(super) struct LinkSink(pub(super) Arc<Link>);

#[async_trait]
impl Sink for LinkSink {
    fn try_send(&self, frame: Bytes) -> Result<(), SendError> {
        let mut out = self.0.lock();
        match (&out.state, out.writing) {
            (State::Open, false) => self.0.write_now(&mut out, frame),
            (State::Open, true) => out.queue.push(frame),
            (State::Closing | State::Closed(_), _) => Err(SendError::Closed),
        }
    }

    fn queued_bytes(&self) -> usize {
        self.0.lock().queue.bytes()
    }

    fn close(&self) {
        self.0.close();
    }

    fn reset(&self) {
        self.0.socket.reset_on_drop();
        self.0.end_with(&mut self.0.lock(), CloseReason::Local);
    }

    fn tls(&self) -> Option<TlsPeer> {
        self.0.socket.tls()
    }

    fn is_confidential(&self) -> bool {
        self.0.socket.is_confidential()
    }

    async fn flushed(&self) {
        self.0.until(|out| out.queue.is_empty() || matches!(out.state, State::Closed(_))).await;
    }
}
