//! Replies to clients while the node recovers its data: `LOADING` for Redis, 503 for HTTP. So health checks see that the
//! process works, and nothing restarts a node that replays a long log.
//!
//! Invariants:
//! - for the first [`SILENT_FOR`] nothing is answered: most starts are shorter, and clients in the accept queue are then
//!   served without an error;
//! - a client gets one reply and is closed; nothing it sends is executed;
//! - afterwards clients in the accept queue are served normally.

use std::net::TcpListener;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_http::recovering;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, oneshot};
use tracing::error;

use crate::error::StartError;
use crate::listen::bound::{ACCEPT_PAUSE, Bound};
use crate::shard::redis::last_reply::send_last;
use crate::state::thread::{runtime, spawn};

/// The reply to a Redis client, whatever its command.
const LOADING: &[u8] = b"-LOADING the node recovers its data: nothing was done; try again\r\n";
/// Connections at one time; further ones are closed. Few, so that recovery has enough file descriptors.
const CONNECTIONS_MAX: usize = 256;
/// Shorter than the timeouts of clients and health checks, which are a second or more.
const SILENT_FOR: Duration = Duration::from_millis(800);
/// The longest time for one connection.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The thread that replies. Dropping it ends the thread.
pub(crate) struct Recovering {
    end: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Recovering {
    /// Replies at these listeners, in a thread of node `name`.
    pub(crate) fn start<'a>(
        name: &str,
        resp: impl Iterator<Item = &'a Bound>,
        http: impl Iterator<Item = &'a Bound>,
    ) -> Result<Recovering, StartError> {
        let clone = |bound: &Bound| bound.listener.try_clone().map_err(StartError::Thread);
        let resp: Vec<TcpListener> = resp.map(clone).collect::<Result<_, _>>()?;
        let http: Vec<TcpListener> = http.map(clone).collect::<Result<_, _>>()?;
        let runtime = runtime()?;
        let (end, ended) = oneshot::channel();
        let thread = spawn(format!("{name}-recovering"), move || {
            runtime.block_on(async {
                let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
                for listener in resp {
                    tokio::spawn(accept_all(listener, Arc::clone(&permits), reply_loading));
                }
                for listener in http {
                    tokio::spawn(accept_all(listener, Arc::clone(&permits), recovering));
                }
                // Nothing is ever sent: the sender is dropped.
                let _ = ended.await;
            });
        })?;
        Ok(Recovering { end: Some(end), thread: Some(thread) })
    }
}

impl Drop for Recovering {
    fn drop(&mut self) {
        drop(self.end.take());
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            error!("the thread that replies during recovery panicked");
        }
    }
}

async fn accept_all<F>(listener: TcpListener, permits: Arc<Semaphore>, serve: fn(TcpStream) -> F)
where
    F: Future + Send + 'static,
{
    let listener = match tokio::net::TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(failure) => return error!(%failure, "can't reply to clients during recovery"),
    };
    tokio::time::sleep(SILENT_FOR).await;
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        if let Ok(permit) = Arc::clone(&permits).try_acquire_owned() {
            tokio::spawn(async move {
                // A client that is slower gets no reply.
                let _ = tokio::time::timeout(TIMEOUT, serve(stream)).await;
                drop(permit);
            });
        }
    }
}

async fn reply_loading(mut stream: TcpStream) -> std::io::Result<()> {
    let mut received = [0; 1024];
    if stream.read(&mut received).await? == 0 {
        return Ok(());
    }
    // A writable socket takes so few bytes at once.
    stream.writable().await?;
    send_last(&stream, LOADING)?;
    stream.shutdown().await?;
    // Unread bytes at the close would cause a reset, and the client could lose the reply.
    while stream.read(&mut received).await? > 0 {}
    Ok(())
}
