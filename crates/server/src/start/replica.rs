//! A running node: starts, pauses and ends it, and shows where it listens.
//!
//! ```text
//! start ─► serving ─┬─ shut_down: checkpoint, drain, close the log   the next start replays little
//!             ▲ │   ├─ kill: threads stop at their next step          as with SIGKILL
//!             │ ▼   └─ (the log fails): serves reads, refuses writes  `failed` has the reason
//!            paused
//! ```

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_node::Drain;
use quorate_status::{Fault, FaultAction};
use quorate_types::{Generation, NodeId};
use quorate_wal::StdIo;
use tokio::sync::watch;
use tracing::{error, info, warn};

use crate::disk::checkpoints::CheckpointThread;
use crate::disk::snapshots::Snapshots;
use crate::error::StartError;
use crate::listen::http::HttpThread;
use crate::listen::storage::StorageThread;
use crate::listen::thread::ListenerThread;
use crate::release_memory::ReleaseMemory;
use crate::report::readiness;
use crate::start::setup::NodeSetup;
use crate::state::NodeState;
use quorate_config::Config;

/// Options of a start that override the configuration.
#[derive(Clone, Debug, Default)]
pub struct StartOptions {
    /// The data directory, instead of the node's `data_dir`.
    pub data_dir: Option<PathBuf>,
    /// Where to listen, instead of the node's `addr`. Other nodes still dial `addr`.
    pub listen: Option<String>,
    /// Where to listen for Redis clients, instead of the node's `resp_addr`.
    pub resp_listen: Option<String>,
    /// Where to listen for HTTP clients, instead of the node's `http_addr`.
    pub http_listen: Option<String>,
    /// Where to listen for operators, instead of the node's `admin_addr`.
    pub admin_listen: Option<String>,
    /// Returns free memory to the system; called by each thread that serves connections.
    pub give_back: Option<ReleaseMemory>,
}

/// The result of a graceful shutdown. Acknowledged writes are on disk in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShutDown {
    /// Whether all requests in progress were answered within `drain_timeout`.
    pub drained: bool,
    /// Whether a final checkpoint was written: the next start then replays only writes that came after its begin.
    pub checkpointed: bool,
}

/// A running node with its threads, sockets and data directory.
///
/// Dropping it without [`Replica::shut_down`] kills it.
pub struct Replica {
    pub(crate) state: Arc<NodeState>,
    pub(super) addr: SocketAddr,
    pub(super) resp_addrs: Vec<SocketAddr>,
    pub(super) options: StartOptions,
    pub(super) threads: Threads,
}

/// The threads that were started and have not ended.
#[derive(Default)]
pub(super) struct Threads {
    pub(super) listener: Option<ListenerThread>,
    pub(super) http: Option<HttpThread>,
    pub(super) admin: Option<HttpThread>,
    pub(super) checkpoints: Option<CheckpointThread>,
    storage: Option<StorageThread>,
    /// Shards, hints and topology, each with its name in log lines.
    pub(super) others: Vec<(&'static str, JoinHandle<()>)>,
}

impl Replica {
    /// Starts node `node` of `config`: recovers its data, listens, and dials its peers. Returns when it serves.
    ///
    /// Blocks while it joins and recovers. Must not be called within an async runtime.
    pub fn start(config: &Config, node: &str, options: &StartOptions) -> Result<Replica, StartError> {
        let (io, dir) = (StdIo::shared(), NodeSetup::new(config, node, options)?.data_dir);
        let mut replica = Replica::start_on(config, node, options, &io)?;
        let Replica { state, threads, .. } = &mut replica;
        let checkpoints =
            threads.checkpoints.as_ref().expect("a started node has the thread").requests.clone();
        let node = Arc::clone(state);
        threads.storage =
            Some(StorageThread::start(state, move || Snapshots::open(node, checkpoints, io, dir))?);
        Ok(replica)
    }

    /// The address of the listener for peers and native clients.
    pub fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    /// The addresses of the listeners for Redis clients.
    pub fn resp_addrs(&self) -> &[SocketAddr] {
        &self.resp_addrs
    }

    /// The address of the listener for HTTP clients.
    pub fn http_addr(&self) -> Option<SocketAddr> {
        self.threads.http.as_ref().map(|http| http.local_addr)
    }

    /// Whether its listeners require TLS.
    pub fn requires_tls(&self) -> bool {
        self.state.security.policy().requires_tls()
    }

    /// Its id in the configuration.
    pub fn name(&self) -> &str {
        &self.state.identity.name
    }

    /// The name of its cluster.
    pub fn cluster_name(&self) -> &str {
        &self.state.identity.cluster_name
    }

    /// Its number, a hash of the id.
    pub fn node(&self) -> NodeId {
        self.state.identity.node
    }

    /// Its generation, which increases with each start.
    pub fn generation(&self) -> Generation {
        self.state.identity.generation
    }

    /// The keyspace in which Redis clients begin, unless it was dropped.
    #[doc(hidden)]
    pub fn resp_keyspace(&self) -> Option<quorate_wire::KeyspaceSpec> {
        let id = quorate_types::KeyspaceId::of_name(&self.state.settings.current().resp.keyspace);
        self.state.info.topology().keyspace(id).map(|keyspace| keyspace.spec().clone())
    }

    /// Its number of shards.
    pub fn shards(&self) -> usize {
        self.state.inboxes.len()
    }

    /// Becomes `Some(why)` when the log fails or a thread panics. Writes are then refused; acknowledged ones are on disk.
    pub fn failed(&self) -> watch::Receiver<Option<String>> {
        self.state.shutdown.failure()
    }

    /// Whether it should get requests, as `/health/ready` reports.
    pub fn is_ready(&self) -> bool {
        readiness::reasons(&self.state).is_empty()
    }

    /// Whether it knows that the members have agreed on their first topology. Until then, compare-and-set needs all of them.
    pub fn is_founded(&self) -> bool {
        self.state.active_topology().topology.is_founded()
    }

    /// The peers that it considers down.
    pub fn peers_down(&self) -> BTreeSet<NodeId> {
        self.state.peer_health.down().into_iter().collect()
    }

    /// Closes the links to `peers` and refuses new ones. Replaces the peers of the previous call.
    pub fn block_peers(&self, peers: impl IntoIterator<Item = NodeId>) {
        self.state.block_peers(peers.into_iter().collect());
    }

    /// Delays what arrives from other data centres by half of `round_trip`, and blocks the links that leave those in
    /// `cut_off`. Call it for all nodes. Replaces the settings of the previous call.
    pub fn set_datacenter_links(&self, round_trip: std::time::Duration, cut_off: &[String]) {
        self.state.set_datacenter_links(round_trip, cut_off.to_vec());
    }

    /// Whether a partition blocks its links to `peer`. An isolation does not count.
    pub fn blocks(&self, peer: NodeId) -> bool {
        self.state.is_partitioned_from(peer)
    }

    /// Pauses all threads, as SIGSTOP does. Sockets stay open.
    pub fn pause(&self) {
        self.state.set_fault(Some(Fault { kind: FaultAction::Pause, until_ms: None }));
    }

    /// Closes all links to other nodes and refuses new ones. Clients are still served.
    pub fn isolate(&self) {
        self.state.set_fault(Some(Fault { kind: FaultAction::Isolate, until_ms: None }));
    }

    /// Ends a pause or an isolation.
    pub fn resume(&self) {
        self.state.set_fault(None);
    }

    /// Kills the node, keeps its data directory locked for `downtime`, and starts it again.
    pub(super) fn restart_after(mut self, downtime: Duration) -> Result<Replica, StartError> {
        let mut config = Config::clone(&self.state.settings.current());
        // A node that has joined may have learned it.
        self.cluster_name().clone_into(&mut config.cluster.name);
        let needs_restart = self.state.security.needs_restart.lock().clone();
        let (name, options) = (self.name().to_owned(), self.options.clone());
        let data_dir = NodeSetup::new(&config, &name, &options)?.data_dir;
        self.state.kill();
        // The operator who asked for it gets the answer.
        self.threads.admin.take().into_iter().for_each(HttpThread::close);
        self.kill();
        // If it can't be taken, the start reports why.
        let lock = StdIo::shared().lock(&data_dir.join("lock"));
        info!(node = name, is_locked = lock.is_ok(), "down until the injected fault ends");
        std::thread::sleep(downtime);
        drop(lock);
        Replica::start(&config, &name, &options)
            .inspect(|new| *new.state.security.needs_restart.lock() = needs_restart)
    }

    /// Shuts down: serves for `stop_delay` and while it writes a checkpoint, refuses new requests, answers those in progress
    /// (`drain_timeout` at most) and closes the log.
    pub fn shut_down(mut self) -> ShutDown {
        self.state.shutdown.set_ends_soon();
        self.state.referrals.changed.notify_one();
        self.resume();
        let config = &self.state.settings.current();
        let stop_delay = config.server.stop_delay;
        // A node that has failed would only refuse writes for longer.
        if !stop_delay.is_zero() && self.failed().borrow().is_none() {
            info!(node = self.name(), ?stop_delay, "not ready any more; serving until stop_delay is over");
            std::thread::sleep(stop_delay);
        }
        let timeout = config.server.drain_timeout;
        let last = self.threads.checkpoints.as_ref().map(|thread| thread.write_within(timeout / 2));
        if let Some(http) = &self.threads.http {
            http.drain();
        }
        self.state.drain(Drain::All);
        let drained = self.state.shutdown.wait_drained(timeout, &self.state.run_state);
        if !drained {
            warn!(
                node = self.name(),
                "requests were still in progress after drain_timeout: their clients get no response"
            );
        }
        self.threads.take_http().for_each(HttpThread::close);
        let checkpointed = last.is_some_and(|wait| wait());
        self.state.stop();
        self.threads.join();
        self.state.security.audit.flush();
        if let Err(failure) = self.state.info.wal.close() {
            error!(node = self.name(), %failure, "can't close the log; the next start recovers from it");
        }
        info!(node = self.name(), drained, checkpointed, "node ended");
        ShutDown { drained, checkpointed }
    }

    /// Ends at once, as SIGKILL does: nothing is flushed or answered, sockets are reset, the lock of the data directory is
    /// released.
    pub fn kill(self) {
        drop(self);
    }
}

/// Dropping the state then releases the lock of the log without a flush.
impl Drop for Replica {
    fn drop(&mut self) {
        self.state.kill();
        self.threads.take_http().for_each(HttpThread::end);
        self.threads.join();
    }
}

impl Threads {
    fn take_http(&mut self) -> impl Iterator<Item = HttpThread> {
        [self.http.take(), self.admin.take()].into_iter().flatten()
    }

    fn join(&mut self) {
        drop(self.listener.take());
        self.storage.take().into_iter().for_each(StorageThread::join);
        for (what, thread) in self.others.drain(..) {
            if thread.join().is_err() {
                error!("{what} panicked; acknowledged writes are on disk");
            }
        }
        if let Some(checkpoints) = self.checkpoints.take() {
            checkpoints.join();
        }
    }
}
