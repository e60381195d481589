//! The thread that accepts native and Redis connections and makes their handshakes.
//!
//! A TLS handshake takes as long as a hundred requests: clients that all reconnect at once would stop a shard.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_resp::Settings;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tracing::error;

use crate::error::StartError;
use crate::listen::bound::Bound;
use crate::listen::native::NativeListener;
use crate::listen::redis::{RedisListener, RedisListenerShared};
use crate::listen::{referrals, sentinel};
use crate::release_memory::ThreadMemory;
use crate::state::thread::runtime;
use crate::state::{NodeState, client_traffic};

/// How long the end waits for a task that is blocked, as in a file on a mount that hangs.
const BLOCKED_FOR_MAX: Duration = Duration::from_secs(1);

/// A thread that runs the tasks of its runtime. Dropping it ends them, and closes their sockets.
pub(crate) struct ListenerThread {
    end: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl ListenerThread {
    /// Serves these listeners. `also` runs in the same thread.
    pub(crate) fn start(
        state: &Arc<NodeState>,
        native: Bound,
        redis: Vec<(Bound, Settings)>,
        sentinel: Option<Bound>,
        also: impl Future<Output = ()> + Send + 'static,
    ) -> Result<ListenerThread, StartError> {
        let runtime = runtime()?;
        let entered = runtime.enter();
        let native = TcpListener::from_std(native.listener).map_err(StartError::Thread)?;
        tokio::spawn(Arc::new(NativeListener::new(Arc::clone(state))).run(native));
        let shared = RedisListenerShared { state: Arc::clone(state), next: Arc::default() };
        for (bound, settings) in redis {
            tokio::spawn(
                RedisListener::open(bound, settings, shared.clone()).map_err(StartError::Thread)?.run(),
            );
        }
        if let Some(bound) = sentinel {
            let listener = TcpListener::from_std(bound.listener).map_err(StartError::Thread)?;
            tokio::spawn(sentinel::listen(Arc::clone(state), listener));
        }
        if state.referrals.is_on {
            tokio::spawn(referrals::follow(Arc::clone(state)));
        }
        let node = Arc::clone(state);
        tokio::spawn(async move { node.storage.budget.follow_limits().await });
        tokio::spawn(client_traffic::measure_rates(Arc::clone(state)));
        tokio::spawn(also);
        drop(entered);
        ListenerThread::of(runtime, |run| state.spawn("listen", run))
    }

    /// Runs the tasks of `runtime` in the thread that `spawn` starts.
    pub(crate) fn of(
        runtime: Runtime,
        spawn: impl FnOnce(Box<dyn FnOnce(ThreadMemory) + Send>) -> Result<JoinHandle<()>, StartError>,
    ) -> Result<ListenerThread, StartError> {
        // Nothing is ever sent: the sender is dropped.
        let (end, ended) = oneshot::channel();
        let thread = spawn(Box::new(move |memory| {
            let _ = memory.block_on(&runtime, ended);
            runtime.shutdown_timeout(BLOCKED_FOR_MAX);
        }))?;
        Ok(ListenerThread { end: Some(end), thread: Some(thread) })
    }
}

impl Drop for ListenerThread {
    fn drop(&mut self) {
        drop(self.end.take());
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            error!("a thread that accepts connections panicked");
        }
    }
}
