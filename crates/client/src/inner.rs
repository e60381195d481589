//! What all clones of a client share: nodes, routing and random numbers.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use quorate_transport::Transport;
use quorate_wire::{Hello, PROTOCOL_MAX, PROTOCOL_MIN, Request, RequestBody, ResponseBody, Role};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::ClientConfig;
use crate::connection::Connection;
use crate::error::{Attempt, ClientError, Failure, Trail};
use crate::node::{Dialler, Node};
use crate::routing::Routing;

/// The delay after which the next endpoint is tried too, while connecting.
const NEXT_ENDPOINT_DELAY: Duration = Duration::from_millis(150);

/// See the module.
pub(crate) struct Inner {
    pub(crate) dialler: Dialler,
    routing: RwLock<Arc<Routing>>,
    node_count: AtomicUsize,
    rotation: AtomicUsize,
    jitter: AtomicU64,
}

impl Inner {
    pub(crate) fn new(transport: Arc<dyn Transport>, config: ClientConfig) -> Inner {
        let cluster = config.cluster.clone();
        let hello = Hello {
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX,
            cluster: cluster.as_ref().map(|(id, _)| *id),
            cluster_name: cluster.map(|(_, name)| name).unwrap_or_default(),
            dialled: None,
            role: Role::Client {},
        };
        let nodes: Vec<_> = config
            .endpoints
            .iter()
            .enumerate()
            .map(|(index, addr)| Arc::new(Node::new(addr.clone(), index, None, config.connections_per_node)))
            .collect();
        let seed = config.seed.unwrap_or_else(system_seed);
        Inner {
            node_count: AtomicUsize::new(nodes.len()),
            routing: RwLock::new(Arc::new(Routing::of_endpoints(nodes))),
            dialler: Dialler { transport, hello, config, drivers: Mutex::new(JoinSet::new()) },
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
    fn random(&self) -> u64 {
        const STEP: u64 = 0x9e37_79b9_7f4a_7c15;
        let mut z = self.jitter.fetch_add(STEP, Ordering::Relaxed).wrapping_add(STEP);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A connection to `node`. Fetches the ring if the node has another one.
    pub(crate) async fn connection(&self, node: &Node, until: Instant) -> Result<Arc<Connection>, Failure> {
        let connection = node.connection(&self.dialler, until).await?;
        if connection.is_first_use() && self.routing().hash() != Some(connection.ring_hash) {
            let _ = self.fetch_ring(&connection).await;
        }
        Ok(connection)
    }

    /// A connection to the endpoint that responds first. They are tried with a delay between them.
    pub(crate) async fn reach_any(inner: &Arc<Inner>) -> Result<Arc<Connection>, ClientError> {
        let mut dials = JoinSet::new();
        for (position, node) in inner.routing().nodes().iter().cloned().enumerate() {
            let inner = Arc::clone(inner);
            dials.spawn(async move {
                sleep(NEXT_ENDPOINT_DELAY * position as u32).await;
                let until = Instant::now() + inner.config().connect_timeout;
                let reached = node.connection(&inner.dialler, until).await;
                reached.map_err(|failure| Attempt { addr: node.addr().to_owned(), node: None, fate: failure })
            });
        }
        let mut trail = Trail::default();
        while let Some(dialled) = dials.join_next().await {
            match dialled {
                Ok(Ok(connection)) => return Ok(connection),
                Ok(Err(attempt)) => trail.attempts.push(attempt),
                Err(_) => {}
            }
        }
        Err(ClientError::NotConnected { trail: Box::new(trail) })
    }

    /// Fetches the ring and uses it for routing.
    pub(crate) async fn fetch_ring(&self, connection: &Connection) -> Option<()> {
        let timeout = self.config().connect_timeout;
        let time_left_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
        let mut request = Request { number: 0, time_left_ms, want_receipt: false, body: RequestBody::Ring };
        let response = connection.call(&mut request, Instant::now() + timeout).await.ok()?;
        let ResponseBody::Ring(view) = response.body else { return None };
        let make = |shown: &quorate_wire::RingNode| {
            let index = self.node_count.fetch_add(1, Ordering::Relaxed);
            Arc::new(Node::new(
                shown.addr.clone(),
                index,
                Some(shown.node),
                self.config().connections_per_node,
            ))
        };
        let routing = Arc::new(self.routing().of_view(&view, make));
        *self.routing.write().unwrap_or_else(PoisonError::into_inner) = routing;
        Some(())
    }
}

/// A random number.
fn system_seed() -> u64 {
    use std::hash::{BuildHasher, Hasher};
    std::hash::RandomState::new().build_hasher().finish()
}
