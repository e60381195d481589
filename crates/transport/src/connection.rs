//! A connection: a source of incoming frames and a sink for outgoing ones.
//!
//! Invariants:
//! - a sink's queue is bounded in bytes; when it is full the frame is refused at once, never waited for;
//! - a connection is closed by its owner (`close`, `reset`, dropping the source) or by an error that the source
//!   reports; after that every `try_send` says so;
//! - the first frame each way is the handshake.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

use crate::tls::TlsPeer;
use crate::{SendError, TransportError};

/// Opens connections, over TCP or in memory.
#[async_trait]
pub trait Transport: Send + Sync {
    /// A connection to `addr` (`host:port`), before the handshake.
    async fn dial(&self, addr: &str) -> Result<Connection, TransportError>;

    /// Looks up the host name in `addr`, so that later dials need not wait for a slow name server.
    async fn look_up(&self, _addr: &str) -> Result<(), TransportError> {
        Ok(())
    }

    /// Listens on `addr`; port 0 picks a free one.
    async fn listen(&self, addr: &str) -> Result<Box<dyn Listener>, TransportError>;
}

/// Accepts connections.
#[async_trait]
pub trait Listener: Send + Sync {
    /// The bound address, with the actual port.
    fn local_addr(&self) -> String;

    /// The next connection, before the handshake. Cancel-safe.
    async fn accept(&self) -> Result<Connection, TransportError>;
}

/// Both directions to one other process.
pub struct Connection {
    /// Incoming frames.
    pub source: Box<dyn FrameSource>,
    /// Outgoing frames.
    pub sink: FrameSink,
    /// The remote address, for messages.
    pub peer_addr: String,
}

/// The receiving side of a connection. Dropping it closes the connection.
#[async_trait]
pub trait FrameSource: Send {
    /// Appends all complete frames that one read gave to `out`, at least one; each is a whole frame for
    /// [`quorate_wire::decode`]. The handshake frame comes alone, without its magic.
    ///
    /// Cancel-safe: nothing that was read is lost. After an error there are no more frames.
    async fn recv(&mut self, out: &mut Vec<Bytes>) -> Result<(), TransportError>;

    /// Takes the connection off this thread's runtime; `sink` is its only sender.
    fn detach(self: Box<Self>, sink: FrameSink) -> Result<Detached, TransportError>;
}

impl Connection {
    /// The other side, if the connection has TLS.
    pub fn tls(&self) -> Option<TlsPeer> {
        self.sink.0.tls()
    }

    /// Takes the connection off the runtime that it was made on, to be attached to another thread's.
    ///
    /// # Errors
    /// [`TransportError::InUse`] if its sink was cloned or has bytes queued; the connection is closed.
    pub fn detach(self) -> Result<Detached, TransportError> {
        self.source.detach(self.sink)
    }
}

/// A connection being moved to another thread.
pub struct Detached(Box<dyn FnOnce() -> Result<Connection, TransportError> + Send>);

impl Detached {
    pub(crate) fn new(
        attach: impl FnOnce() -> Result<Connection, TransportError> + Send + 'static,
    ) -> Detached {
        Detached(Box::new(attach))
    }

    /// The connection, on the runtime of the calling task.
    pub fn attach(self) -> Result<Connection, TransportError> {
        (self.0)()
    }
}

/// The sending side of a connection. Cheap to clone.
#[derive(Clone)]
pub struct FrameSink(pub(crate) Arc<dyn Sink>);

#[async_trait]
pub(crate) trait Sink: Send + Sync {
    fn try_send(&self, frame: Bytes) -> Result<(), SendError>;
    fn queued_bytes(&self) -> usize;
    fn close(&self);
    fn reset(&self);
    async fn flushed(&self);
    fn tls(&self) -> Option<TlsPeer> {
        None
    }
    fn is_confidential(&self) -> bool {
        true
    }
}

impl FrameSink {
    /// Sends `frame`, as [`FrameWriter::finish`](quorate_wire::FrameWriter::finish) gave it: at once if the socket
    /// takes it, from the queue otherwise. An empty frame is ignored.
    ///
    /// # Errors
    /// [`SendError::Full`]: the frame was refused, the connection stays open. [`SendError::Closed`]: it is closed.
    pub fn try_send(&self, frame: Bytes) -> Result<(), SendError> {
        if frame.is_empty() { Ok(()) } else { self.0.try_send(frame) }
    }

    /// Bytes accepted and not yet written to the socket.
    pub fn queued_bytes(&self) -> usize {
        self.0.queued_bytes()
    }

    /// Sends the queued frames, then closes gracefully. Nothing more is received or accepted.
    pub fn close(&self) {
        self.0.close();
    }

    /// Closes at once and drops queued frames. The peer sees a reset when source and sinks are dropped.
    pub fn reset(&self) {
        self.0.reset();
    }

    /// Waits until nothing is queued or the connection is closed. Cancel-safe.
    pub async fn flushed(&self) {
        self.0.flushed().await;
    }
}
