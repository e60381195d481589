//! The threads that serve HTTP clients and operators.
//!
//! They are threads of their own, since JSON, headers and a task for each connection would slow down the shards.

use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_http::{Frontend, Stop};
use tokio::sync::watch;
use tracing::error;

use crate::error::StartError;
use crate::listen::bound::Bound;
use crate::state::NodeState;
use crate::state::thread::runtime;

/// How long the last responses may take to be sent.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(1);

/// A thread that serves one listener.
pub(crate) struct HttpThread {
    pub(crate) local_addr: SocketAddr,
    pub(crate) frontend: Arc<Frontend>,
    stop: watch::Sender<Stop>,
    ended: mpsc::Receiver<()>,
    thread: JoinHandle<()>,
}

impl HttpThread {
    /// Serves `bound` in the node's thread `name`.
    pub(crate) fn start(
        name: &str,
        state: &Arc<NodeState>,
        bound: Bound,
        server: Frontend,
    ) -> Result<HttpThread, StartError> {
        let Bound { listener, local_addr } = bound;
        let runtime = runtime()?;
        let (stop, stopped) = watch::channel(Stop::No);
        let (end, ended) = mpsc::channel();
        let (node, frontend) = (Arc::clone(state), Arc::new(server));
        let server = Arc::clone(&frontend);
        let thread = state.spawn(name, move |memory| {
            memory.block_on(&runtime, async {
                node.first_dials.done().await;
                match tokio::net::TcpListener::from_std(listener) {
                    Ok(listener) => server.serve(listener, stopped).await,
                    Err(failure) => error!(%failure, "can't serve HTTP"),
                }
            });
            // A killed node does not wait for it.
            let _ = end.send(());
        })?;
        Ok(HttpThread { local_addr, frontend, stop, ended, thread })
    }

    /// Refuses new requests; those in progress are answered.
    pub(crate) fn drain(&self) {
        self.stop.send_replace(Stop::Drain);
    }

    /// Waits until the last responses are sent, [`CLOSING_TIMEOUT`] at most, then ends.
    pub(crate) fn close(self) {
        self.drain();
        // After the timeout, clients that do not read lose their response.
        let _ = self.ended.recv_timeout(CLOSING_TIMEOUT);
        self.end();
    }

    /// Ends at once.
    pub(crate) fn end(self) {
        self.stop.send_replace(Stop::Now);
        if self.thread.join().is_err() {
            error!("the HTTP thread panicked");
        }
    }
}
