//! The receiving half of a TCP connection.

use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use quorate_wire::FrameReader;

use super::TcpOptions;
use super::link::{Link, LinkSink};
use crate::{Connection, Detached, FrameSink, FrameSource, Socket, TransportError};

/// The size of the first read, bytes; doubled while reads fill it.
const READ_BYTES_MIN: usize = 16 << 10;
/// The largest read, unless a frame is larger.
const READ_BYTES_MAX: usize = 256 << 10;

/// A connection over `socket`, on the runtime of the calling task.
pub(super) fn connection(socket: Socket, peer_addr: String, options: TcpOptions) -> Connection {
    let incoming = Incoming::new(options);
    over_link(Link::new(socket, options), incoming, peer_addr)
}

fn over_link(link: Arc<Link>, incoming: Incoming, peer_addr: String) -> Connection {
    let sink = FrameSink(Arc::new(LinkSink(Arc::clone(&link))));
    let source = LinkSource { link, incoming, peer_addr: peer_addr.clone(), closes: true };
    Connection { source: Box::new(source), sink, peer_addr }
}

/// The frames of a link.
struct LinkSource {
    link: Arc<Link>,
    incoming: Incoming,
    peer_addr: String,
    /// Whether dropping it closes the link: not when it moves to another thread.
    closes: bool,
}

impl Drop for LinkSource {
    fn drop(&mut self) {
        if self.closes {
            self.link.close();
        }
    }
}

#[async_trait]
impl FrameSource for LinkSource {
    async fn recv(&mut self, out: &mut Vec<Bytes>) -> Result<(), TransportError> {
        loop {
            if let Some(end) = self.link.end() {
                return Err(end);
            }
            if self.incoming.take_frames(out)? {
                return Ok(());
            }
            tokio::select! {
                biased;
                () = self.link.closed() => {}
                ready = self.link.socket.readable() => {
                    ready.map_err(TransportError::lost)?;
                    self.incoming.read_from(&self.link.socket)?;
                }
            }
        }
    }

    fn detach(mut self: Box<Self>, sink: FrameSink) -> Result<Detached, TransportError> {
        drop(sink);
        self.closes = false;
        let (link, options) = (Arc::clone(&self.link), self.link.options);
        let incoming = std::mem::replace(&mut self.incoming, Incoming::new(options));
        let peer_addr = std::mem::take(&mut self.peer_addr);
        drop(self);
        let socket = Arc::into_inner(link).and_then(Link::into_idle_socket).ok_or(TransportError::InUse)?;
        let socket = socket.detach().map_err(TransportError::lost)?;
        Ok(Detached::new(move || {
            let socket = socket.attach().map_err(TransportError::lost)?;
            Ok(over_link(Link::new(socket, options), incoming, peer_addr))
        }))
    }
}

/// The read buffer.
struct Incoming {
    reader: FrameReader,
    read_bytes: usize,
    handshake_done: bool,
}

impl Incoming {
    fn new(options: TcpOptions) -> Incoming {
        let reader = FrameReader::from_handshake(options.frame_bytes_max);
        Incoming { reader, read_bytes: READ_BYTES_MIN, handshake_done: false }
    }

    /// Appends the complete frames to `out` (the handshake alone); returns whether there were any.
    fn take_frames(&mut self, out: &mut Vec<Bytes>) -> Result<bool, TransportError> {
        let before = out.len();
        while let Some(frame) = self.reader.next_frame()? {
            out.push(frame);
            if !std::mem::replace(&mut self.handshake_done, true) {
                break;
            }
        }
        Ok(out.len() > before)
    }

    /// One read from the socket.
    fn read_from(&mut self, socket: &Socket) -> Result<(), TransportError> {
        self.make_room();
        let buffer = self.reader.buffer();
        let room = buffer.capacity() - buffer.len();
        match socket.try_read_buf(buffer) {
            Ok(0) if self.reader.pending_bytes() == 0 => Err(TransportError::Closed),
            Ok(0) => Err(TransportError::lost(io::ErrorKind::UnexpectedEof.into())),
            Ok(bytes) => {
                if bytes >= room {
                    self.read_bytes = (self.read_bytes * 2).min(READ_BYTES_MAX);
                }
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            Err(error) => Err(TransportError::lost(error)),
        }
    }

    /// Reserves buffer space. A frame's declared size is trusted only up to the number of bytes already received.
    fn make_room(&mut self) {
        let (missing, pending) = (self.reader.missing_bytes(), self.reader.pending_bytes());
        let wanted = missing.min(pending).max(self.read_bytes);
        let buffer = self.reader.buffer();
        let room = buffer.capacity() - buffer.len();
        if room < wanted / 4 {
            buffer.reserve(wanted);
        }
    }
}
