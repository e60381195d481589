//! Replies to clients while the node recovers its data: `LOADING` for Redis, 503 for HTTP. So health checks see that the
//! process works, and nothing restarts a node that replays a long log.
//!
//! Invariants:
//! - for the first [`SILENT_FOR`] nothing is answered: most starts are shorter, and clients in the accept queue are then
//!   served without an error;
//! - a client gets one reply and is closed; nothing it sends is executed;
//! - afterwards clients in the accept queue are served normally.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use quorate_http::recovering;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tracing::error;

use crate::error::StartError;
use crate::listen::bound::{ACCEPT_PAUSE, Bound};
use crate::listen::redis::send_last;
use crate::listen::thread::ListenerThread;
use crate::metrics::request_labels::Protocol;
use crate::release_memory::ThreadMemory;
use crate::state::security::Security;
use crate::state::thread::{runtime, spawn};

/// The reply to a Redis client, whatever its command.
const LOADING: &[u8] = b"-LOADING the node recovers its data: nothing was done; try again\r\n";
/// Connections at one time; further ones are closed. Few, so that recovery has enough file descriptors.
const CONNECTIONS_MAX: usize = 256;
/// Shorter than the timeouts of clients and health checks, which are a second or more.
const SILENT_FOR: Duration = Duration::from_millis(800);
/// The longest time for one connection.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Replies at these listeners, in a thread of node `name`.
pub(crate) fn start<'a>(
    name: &str,
    security: &Arc<Security>,
    resp: impl Iterator<Item = &'a Bound>,
    http: impl Iterator<Item = &'a Bound>,
) -> Result<ListenerThread, StartError> {
    let (runtime, permits) = (runtime()?, Arc::new(Semaphore::new(CONNECTIONS_MAX)));
    for (bound, protocol) in
        resp.map(|bound| (bound, Protocol::Resp)).chain(http.map(|bound| (bound, Protocol::Http)))
    {
        let listener = bound.listener.try_clone().map_err(StartError::Thread)?;
        runtime.spawn(accept_all(listener, protocol, Arc::clone(security), Arc::clone(&permits)));
    }
    ListenerThread::of(runtime, |run| spawn(format!("{name}-recovering"), || run(ThreadMemory::new(None))))
}

async fn accept_all(
    listener: TcpListener,
    protocol: Protocol,
    security: Arc<Security>,
    permits: Arc<Semaphore>,
) {
    let listener = match tokio::net::TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(failure) => return error!(%failure, "can't reply to clients during recovery"),
    };
    tokio::time::sleep(SILENT_FOR).await;
    loop {
        let Ok((stream, addr)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        if let Ok(permit) = Arc::clone(&permits).try_acquire_owned() {
            let security = Arc::clone(&security);
            tokio::spawn(async move {
                // A client that is slower gets no reply.
                let _ = tokio::time::timeout(TIMEOUT, reply(&security, stream, addr, protocol)).await;
                drop(permit);
            });
        }
    }
}

async fn reply(security: &Security, stream: TcpStream, addr: SocketAddr, protocol: Protocol) -> Option<()> {
    let (mut stream, _) = security.accept(stream, addr, protocol).await?;
    if protocol == Protocol::Http {
        return recovering(stream).await.ok();
    }
    stream.read_u8().await.ok()?;
    send_last(stream.into(), LOADING).await;
    Some(())
}
