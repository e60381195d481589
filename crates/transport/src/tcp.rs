//! TCP: one socket per connection, frames written at once or from a bounded queue.
//!
//! Invariants:
//! - a frame is written by the calling task if nothing is queued, so that the usual case costs one system call and
//!   no task switch; otherwise a task writes what is queued, many frames a call, and ends when the queue is empty;
//! - a peer that reads nothing for `write_deadline` while bytes are queued is disconnected;
//! - the read buffer grows as bytes arrive, never by what a header claims.

mod connect;
mod link;
mod lookups;
mod queue;
mod source;

use std::io;
use std::io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted};
use std::net::SocketAddr;
use std::time::Duration;

use async_trait::async_trait;
use quorate_types::limits::FRAME_BYTES_MAX;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};

use crate::tls::{ClientTls, Stream};
use crate::{Connection, Listener, Transport, TransportError};

/// The unanswered keepalive probes that end a connection.
const KEEPALIVE_PROBES: u32 = 6;

/// Limits of TCP connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TcpOptions {
    /// How long connecting may take once the addresses of the name are known. A TLS handshake gets this time again, and
    /// two of the round trips that connecting took.
    pub dial_timeout: Duration,
    /// How long the peer may read nothing while bytes are queued.
    pub write_deadline: Duration,
    /// Idle time before TCP keepalive probes start. Six unanswered probes, a sixth of it apart, end the connection.
    /// On Linux, so does data that is not acknowledged for twice this time.
    pub keepalive: Duration,
    /// Most bytes that wait to be sent on a connection; a single frame may exceed it when nothing else waits.
    pub link_queue_bytes_max: usize,
    /// The largest frame that is received, bytes.
    pub frame_bytes_max: usize,
    /// On Linux, the bytes that the system takes before it can send them. 0 leaves its default of several megabytes.
    pub unsent_bytes_max: u32,
}

impl Default for TcpOptions {
    fn default() -> Self {
        TcpOptions {
            dial_timeout: Duration::from_secs(2),
            write_deadline: Duration::from_secs(5),
            keepalive: Duration::from_secs(30),
            link_queue_bytes_max: 32 << 20,
            frame_bytes_max: FRAME_BYTES_MAX,
            unsent_bytes_max: 0,
        }
    }
}

/// The TCP transport.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tcp {
    options: TcpOptions,
}

impl Tcp {
    /// A TCP transport with the limits and timeouts of `options`.
    pub fn new(options: TcpOptions) -> Tcp {
        Tcp { options }
    }

    /// TCP for Redis and HTTP clients, which get keepalive probes after five idle minutes, as from Redis. With a larger
    /// buffer, a client that reads slowly would seem to read nothing for seconds.
    pub fn for_clients() -> Tcp {
        Tcp::new(TcpOptions {
            keepalive: Duration::from_mins(5),
            unsent_bytes_max: 512 << 10,
            ..TcpOptions::default()
        })
    }

    /// Sets the socket options of an accepted stream; call it before a TLS handshake.
    pub fn prepare(&self, stream: &TcpStream) -> Result<(), TransportError> {
        prepare(stream, self.options).map_err(TransportError::lost)
    }

    /// The connection over a prepared stream, on the runtime of the calling task.
    pub fn connection(&self, stream: Stream, peer_addr: String) -> Connection {
        source::connection(stream.into(), peer_addr, self.options)
    }

    /// A connection to `addr`, with `tls` if there is one.
    pub(crate) async fn dial_with(
        &self,
        addr: &str,
        tls: Option<&ClientTls>,
    ) -> Result<Connection, TransportError> {
        Ok(self.connection(self.dial_stream(addr, tls).await?, addr.to_owned()))
    }

    /// Dials `addr` for any protocol. If `tls` is optional and its handshake fails, it dials again without TLS.
    pub async fn dial_stream(&self, addr: &str, tls: Option<&ClientTls>) -> Result<Stream, TransportError> {
        match self.dial_once(addr, tls).await {
            Err(TransportError::Tls { .. }) if tls.is_some_and(|tls| tls.is_optional) => {
                self.dial_once(addr, None).await
            }
            dialled => dialled,
        }
    }

    async fn dial_once(&self, addr: &str, tls: Option<&ClientTls>) -> Result<Stream, TransportError> {
        let targets = resolve(addr).await?;
        let after = self.options.dial_timeout;
        let timed_out = |_| TransportError::DialTimeout { addr: addr.to_owned(), after };
        let began = Instant::now();
        let stream = timeout(after, connect::connect_any(&targets, after / 4))
            .await
            .map_err(timed_out)?
            .map_err(|source| cannot_connect(addr, source))?;
        self.prepare(&stream)?;
        let Some(tls) = tls else { return Ok(Stream::Plain(stream)) };
        timeout(after.saturating_add(2 * began.elapsed()), tls.connect(addr, stream))
            .await
            .map_err(timed_out)?
    }
}

#[async_trait]
impl Transport for Tcp {
    async fn dial(&self, addr: &str) -> Result<Connection, TransportError> {
        self.dial_with(addr, None).await
    }

    async fn look_up(&self, addr: &str) -> Result<(), TransportError> {
        resolve(addr).await.map(drop)
    }

    async fn listen(&self, addr: &str) -> Result<Box<dyn Listener>, TransportError> {
        let targets = resolve(addr).await?;
        let listener = TcpListener::bind(&targets[..]).await.map_err(|source| cannot_listen(addr, source))?;
        let local_addr = listener.local_addr().map_err(|source| cannot_listen(addr, source))?.to_string();
        Ok(Box::new(TcpAcceptor { listener, local_addr, tcp: *self }))
    }
}

struct TcpAcceptor {
    listener: TcpListener,
    local_addr: String,
    tcp: Tcp,
}

#[async_trait]
impl Listener for TcpAcceptor {
    fn local_addr(&self) -> String {
        self.local_addr.clone()
    }

    async fn accept(&self) -> Result<Connection, TransportError> {
        loop {
            match self.listener.accept().await {
                Ok((stream, peer)) => {
                    self.tcp.prepare(&stream)?;
                    return Ok(self.tcp.connection(Stream::Plain(stream), peer.to_string()));
                }
                // An error of one pending connection, not of the listener.
                Err(error) if matches!(error.kind(), ConnectionAborted | ConnectionReset | Interrupted) => {}
                Err(source) => return Err(TransportError::Accept { source }),
            }
        }
    }
}

async fn resolve(addr: &str) -> Result<Vec<SocketAddr>, TransportError> {
    let unresolved = |source| TransportError::Address { addr: addr.to_owned(), source };
    let found = lookups::look_up(addr).await.map_err(unresolved)?;
    if found.is_empty() {
        return Err(unresolved(io::ErrorKind::NotFound.into()));
    }
    Ok(found)
}

fn cannot_connect(addr: &str, source: io::Error) -> TransportError {
    let addr = addr.to_owned();
    match source.kind() {
        ConnectionRefused | ConnectionReset => TransportError::Refused { addr, source },
        _ => TransportError::Unreachable { addr, source },
    }
}

fn cannot_listen(addr: &str, source: io::Error) -> TransportError {
    let addr = addr.to_owned();
    match source.kind() {
        io::ErrorKind::AddrInUse => TransportError::AddressInUse { addr, source },
        _ => TransportError::CannotListen { addr, source },
    }
}

fn prepare(stream: &TcpStream, options: TcpOptions) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    // The kernel counts in whole seconds, and refuses zero.
    let [idle, interval] =
        [1, KEEPALIVE_PROBES].map(|parts| (options.keepalive / parts).max(Duration::from_secs(1)));
    // No probes are sent while data waits for its acknowledgement, and Linux would retransmit that for 15 minutes.
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(idle + interval * KEEPALIVE_PROBES))?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_notsent_lowat(options.unsent_bytes_max)?;
    socket.set_tcp_keepalive(
        &TcpKeepalive::new().with_time(idle).with_interval(interval).with_retries(KEEPALIVE_PROBES),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_has_nodelay_and_keepalive() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        prepare(&stream, TcpOptions::default()).unwrap();
        let socket = SockRef::from(&stream);
        assert!(stream.nodelay().unwrap() && socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), Duration::from_secs(30));
        assert_eq!(socket.tcp_keepalive_interval().unwrap(), Duration::from_secs(5));
        assert_eq!(socket.tcp_keepalive_retries().unwrap(), 6);
        #[cfg(target_os = "linux")]
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(Duration::from_mins(1)));
    }
}
