//! A TCP connection with or without TLS, which one task reads while another writes.
//!
//! Invariants:
//! - bytes that are reported as written are in the system's buffer, also with TLS: nothing needs a flush;
//! - after `WouldBlock` or a short write, the next write must begin with the bytes that were not reported. TLS may have
//!   encrypted them already.

mod session;

use std::io::{self, IoSlice};
use std::net::Shutdown;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use socket2::SockRef;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use crate::tls::{Stream, TlsPeer};
use session::Session;

/// `MSG_MORE`: the system waits for more data, or for the end of the connection.
const MORE_FOLLOWS: i32 = if cfg!(target_os = "linux") { 0x8000 } else { 0 };

/// How long the other side may take to close.
const LINGER: Duration = Duration::from_secs(1);

/// A connected socket that encrypts and decrypts if TLS was negotiated.
#[derive(Debug)]
pub struct Socket {
    stream: TcpStream,
    tls: Option<Box<Mutex<Session>>>,
}

/// A socket that is being moved to another thread.
#[derive(Debug)]
pub struct DetachedSocket {
    stream: std::net::TcpStream,
    tls: Option<Box<Mutex<Session>>>,
}

impl DetachedSocket {
    /// The socket, on the runtime of the calling task.
    pub fn attach(self) -> io::Result<Socket> {
        Ok(Socket { stream: TcpStream::from_std(self.stream)?, tls: self.tls })
    }
}

impl From<Stream> for Socket {
    fn from(stream: Stream) -> Socket {
        let with =
            |stream, session| Socket { stream, tls: Some(Box::new(Mutex::new(Session::new(session)))) };
        match stream {
            Stream::Plain(stream) => Socket { stream, tls: None },
            Stream::Tls(stream) => match *stream {
                TlsStream::Client(stream) => {
                    let (stream, session) = stream.into_inner();
                    with(stream, session.into())
                }
                TlsStream::Server(stream) => {
                    let (stream, session) = stream.into_inner();
                    with(stream, session.into())
                }
            },
        }
    }
}

impl Socket {
    /// Takes it off the runtime that it was made on.
    pub fn detach(self) -> io::Result<DetachedSocket> {
        Ok(DetachedSocket { stream: self.stream.into_std()?, tls: self.tls })
    }

    /// The other side, if the connection has TLS.
    pub fn tls(&self) -> Option<TlsPeer> {
        self.session().map(|session| session.peer())
    }

    /// Whether nobody on the network can read it: it has TLS, or stays on this machine.
    pub fn is_confidential(&self) -> bool {
        self.tls.is_some() || self.stream.peer_addr().is_ok_and(|addr| addr.ip().to_canonical().is_loopback())
    }

    /// Waits until [`Socket::try_read_buf`] may return something. Cancel-safe.
    pub async fn readable(&self) -> io::Result<()> {
        if self.session().is_some_and(|session| session.has_input()) {
            return Ok(());
        }
        self.stream.readable().await
    }

    /// Appends what has arrived to `buffer` and returns its length; 0 at the end. Without TLS that is at most the spare capacity,
    /// with it about 64 KiB, for which `buffer` grows.
    pub fn try_read_buf(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        match self.session() {
            None => read(&self.stream, buffer),
            Some(mut session) => session.read(&self.stream, buffer),
        }
    }

    /// Waits until a write may succeed. Cancel-safe.
    pub async fn writable(&self) -> io::Result<()> {
        self.stream.writable().await
    }

    /// Writes the beginning of `bytes` and returns its length.
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self.tls {
            None => self.stream.try_write(bytes),
            Some(_) => self.try_write_vectored(&[IoSlice::new(bytes)]),
        }
    }

    /// The same for several pieces.
    pub fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.write(slices, |slices| self.stream.try_write_vectored(slices))
    }

    /// The same for the last bytes before [`Socket::shut_down`]; they arrive together with the end. A client that got them earlier
    /// would send another request, and get no reply.
    pub fn try_write_last(&self, bytes: &[u8]) -> io::Result<usize> {
        self.write(&[IoSlice::new(bytes)], |slices| {
            let send = || SockRef::from(&self.stream).send_vectored_with_flags(slices, MORE_FOLLOWS);
            self.stream.try_io(Interest::WRITABLE, send)
        })
    }

    /// Ends the sending side. Errors are ignored: the other side is gone then.
    pub fn shut_down(&self) {
        if let Some(mut session) = self.session() {
            session.close(&self.stream);
        }
        let _ = SockRef::from(&self.stream).shutdown(Shutdown::Write);
    }

    /// Lets the other side see a reset when it is dropped; if that fails, an orderly end.
    pub fn reset_on_drop(&self) {
        let _ = SockRef::from(&self.stream).set_linger(Some(Duration::ZERO));
    }

    /// Ends the sending side, and discards input until the other side closes, for a second at most. Closing with unread bytes
    /// resets the connection, and the other side could lose the last reply.
    pub async fn linger(&self) {
        self.shut_down();
        let mut unread = [0; 1024];
        let closed = async {
            while self.stream.readable().await.is_ok() {
                match self.stream.try_read(&mut unread) {
                    Ok(0) => return,
                    Err(failure) if failure.kind() != io::ErrorKind::WouldBlock => return,
                    _ => tokio::task::coop::consume_budget().await,
                }
            }
        };
        let _ = tokio::time::timeout(LINGER, closed).await;
    }

    fn write(
        &self,
        slices: &[IoSlice<'_>],
        send: impl Fn(&[IoSlice<'_>]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        match self.session() {
            None => send(slices),
            Some(mut session) => session.write(slices, send),
        }
    }

    fn session(&self) -> Option<MutexGuard<'_, Session>> {
        Some(self.tls.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// One read into the spare capacity of `buffer`.
fn read(stream: &TcpStream, buffer: &mut BytesMut) -> io::Result<usize> {
    let (room, mut read) = (buffer.capacity() - buffer.len(), None);
    let tried = stream.try_io(Interest::READABLE, || {
        let bytes = *read.insert(stream.try_read_buf(buffer)?);
        // A short read has emptied the socket: `WouldBlock` clears the readiness and saves a system call.
        if bytes > 0 && bytes < room { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(bytes) }
    });
    read.map_or(tried, Ok)
}
