//! What all clones of a client share: nodes, routing and random numbers.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::time::{Duration, UNIX_EPOCH};

use quorate_transport::Transport;
use quorate_types::NodeId;
use quorate_wire::{Datacenters, Login, Request, RequestBody, ResponseBody, RingNode};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::ClientConfig;
use crate::connection::Connection;
use crate::discovery::Discovery;
use crate::error::Failure;
use crate::lineage::KnownLineage;
use crate::node::{Dialler, Node};
use crate::routing::Routing;

/// The state that all clones of one client share.
pub(crate) struct Inner {
    pub(crate) dialler: Dialler,
    pub(crate) discovery: Discovery,
    /// Each watch holds one receiver, and ends when something is sent.
    pub(crate) watches: tokio::sync::watch::Sender<()>,
    routing: RwLock<Arc<Routing>>,
    node_count: AtomicUsize,
    rotation: AtomicUsize,
    jitter: AtomicU64,
}

impl Inner {
    pub(crate) fn new(transport: Arc<dyn Transport>, login: Option<Login>, config: ClientConfig) -> Inner {
        let cluster = config.cluster.clone().map_or_else(OnceLock::new, OnceLock::from);
        let node = |(index, addr): (usize, &String)| {
            Node::new(addr.clone(), index, None, config.connections_per_node)
        };
        let nodes: Vec<_> = config.endpoints.iter().enumerate().map(node).map(Arc::new).collect();
        let seed = config.seed.unwrap_or_else(system_seed);
        Inner {
            node_count: AtomicUsize::new(nodes.len()),
            routing: RwLock::new(Arc::new(Routing::of_endpoints(nodes))),
            dialler: Dialler {
                transport,
                login,
                cluster,
                lineage: KnownLineage::default(),
                config,
                drivers: Mutex::new(JoinSet::new()),
            },
            discovery: Discovery::default(),
            watches: tokio::sync::watch::Sender::default(),
            rotation: AtomicUsize::new(seed as usize),
            jitter: AtomicU64::new(seed),
        }
    }

    pub(crate) fn config(&self) -> &ClientConfig {
        &self.dialler.config
    }

    pub(crate) fn routing(&self) -> Arc<Routing> {
        Arc::clone(&self.routing.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// A counter, to distribute requests that any node can take.
    pub(crate) fn next_rotation(&self) -> usize {
        self.rotation.fetch_add(1, Ordering::Relaxed)
    }

    /// The pause before the next attempt, after `attempts`: full jitter over a doubling bound.
    pub(crate) fn pause(&self, attempts: u32) -> Duration {
        let config = self.config();
        let bound = config.backoff.saturating_mul(1 << attempts.min(16)).min(config.backoff_max);
        let nanos = u64::try_from(bound.as_nanos()).unwrap_or(u64::MAX).max(1);
        Duration::from_nanos(self.random() % nanos)
    }

    /// splitmix64 (Steele, Lea, Flood 2014).
    pub(crate) fn random(&self) -> u64 {
        const STEP: u64 = 0x9e37_79b9_7f4a_7c15;
        let mut z = self.jitter.fetch_add(STEP, Ordering::Relaxed).wrapping_add(STEP);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A connection to `node`. Fetches the ring if the node has another one.
    pub(crate) async fn connection(
        &self,
        node: &Arc<Node>,
        until: Option<Instant>,
    ) -> Result<Arc<Connection>, Failure> {
        if self.discovery.is_paused.load(Ordering::Relaxed) {
            self.discovery.is_paused.store(false, Ordering::Relaxed);
        }
        let connection =
            node.connection(&self.dialler, until).await.inspect_err(|_| self.discovery.wake.notify_one())?;
        if connection.is_first_use()
            && self.routing().view().is_none_or(|view| view.all.ring_hash != connection.ring_hash)
        {
            let until = until.unwrap_or_else(|| Instant::now() + self.config().connect_timeout);
            let _ = timeout_at(until, self.fetch_ring(node, &connection)).await;
        }
        Ok(connection)
    }

    /// Fetches the ring and uses it for routing.
    pub(crate) async fn fetch_ring(&self, node: &Arc<Node>, connection: &Connection) -> Option<()> {
        let timeout = self.config().connect_timeout;
        let mut request =
            Request { number: 0, time_left_ms: 0, want_receipt: false, body: RequestBody::Datacenters };
        let sent = Instant::now();
        let response = connection.call(&mut request, sent + timeout).await.ok()?;
        node.note_answer(sent);
        let ResponseBody::Datacenters(view) = response.body else { return None };
        self.adopt(&view, Some(node));
        Some(())
    }

    /// Routes by `view`, which came from `source`, and stays in the same data centre.
    pub(crate) fn adopt(&self, view: &Datacenters, source: Option<&Arc<Node>>) {
        self.route_in(self.routing().datacenter_in(view), view, source);
    }

    /// Routes by the ring that `datacenter` has in `view`.
    pub(crate) fn route_in(&self, datacenter: &str, view: &Datacenters, source: Option<&Arc<Node>>) {
        // Later handshakes name the cluster: another one may get the address of a removed node.
        self.dialler.cluster.get_or_init(|| (view.all.cluster, view.all.cluster_name.clone()));
        let make = |shown: &RingNode| self.new_node(&shown.addr, Some(shown.node));
        if let Some(routing) = self.routing().of_view(view, datacenter, source, make) {
            *self.routing.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(routing);
        }
    }

    pub(crate) fn new_node(&self, addr: &str, number: Option<NodeId>) -> Arc<Node> {
        let index = self.node_count.fetch_add(1, Ordering::Relaxed);
        Arc::new(Node::new(addr.to_owned(), index, number, self.config().connections_per_node))
    }
}

/// Milliseconds since the Unix epoch.
pub(crate) fn wall_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

/// A random number.
pub(crate) fn system_seed() -> u64 {
    use std::hash::{BuildHasher, Hasher};
    std::hash::RandomState::new().build_hasher().finish()
}
