//! Follows the members of the cluster: fetches the ring periodically, and after a node could not be reached.
//!
//! Invariant: concurrent requests share one refresh.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use quorate_wire::Datacenters;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::connection::Connection;
use crate::error::{Attempt, ClientError, Trail};
use crate::inner::Inner;
use crate::lineage::is_other_lineage;
use crate::node::Node;

/// The delay after which the next address is tried too, while connecting.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(150);
/// The time between two refreshes in the background, and the least after a failed connection.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// The state of the background refresh that keeps the client's ring current.
pub(crate) struct Discovery {
    /// Starts a refresh in the background.
    pub(crate) wake: Arc<Notify>,
    /// Set from `close` until the next request.
    pub(crate) is_paused: AtomicBool,
    /// Held during a refresh.
    pub(crate) running: Semaphore,
    /// When the last complete refresh began.
    refreshed: Mutex<Option<Instant>>,
}

impl Default for Discovery {
    fn default() -> Discovery {
        Discovery {
            wake: Arc::default(),
            is_paused: AtomicBool::new(false),
            running: Semaphore::new(1),
            refreshed: Mutex::default(),
        }
    }
}

/// Refreshes the ring while the client exists, even if it is idle: all nodes that it knows could be replaced meanwhile.
pub(crate) async fn follow(client: Weak<Inner>, wake: Arc<Notify>) {
    loop {
        let _ = timeout(REFRESH_INTERVAL, wake.notified()).await;
        let Some(client) = client.upgrade() else { return };
        client.refresh().await;
        drop(client);
        sleep(REFRESH_INTERVAL_MIN).await;
    }
}

impl Inner {
    /// Connects for the first time, and selects the data centre: the one `named`, or else that of the first endpoint.
    pub(crate) async fn start(self: &Arc<Inner>, named: Option<&str>) -> Result<(), ClientError> {
        let endpoints = self.routing().nodes().to_vec();
        self.connect_any(endpoints.clone()).await?;
        let routing = self.routing();
        let Some(view) = routing.view() else {
            // Without the members, the client can't tell which endpoints are in the data centre.
            return named.map_or(Ok(()), |_| Err(ClientError::NotConnected { trail: Box::default() }));
        };
        if let Some(name) = named {
            self.route_in(name, view, None);
        } else if view.by_name.len() > 1 {
            self.route_near_first(&endpoints, view).await;
        }
        self.routing().check_datacenter()
    }

    /// Selects the data centre of the first endpoint that is a member, regardless of which has answered fastest.
    async fn route_near_first(&self, endpoints: &[Arc<Node>], view: &Datacenters) {
        for endpoint in endpoints {
            // If the cluster knows the node by another address, only a handshake tells which member it is.
            if endpoint.number().is_none() {
                let _ = endpoint.first_connection(&self.dialler).await;
            }
            if let Some(name) = endpoint.number().and_then(|node| view.name_of(node)) {
                return self.route_in(name, view, Some(endpoint));
            }
        }
    }

    /// Fetches the ring over an open connection, or else from any known address.
    pub(crate) async fn refresh(self: &Arc<Inner>) {
        let refreshed = || self.discovery.refreshed.lock().unwrap_or_else(PoisonError::into_inner);
        let requested = Instant::now();
        let _running = self.discovery.running.acquire().await;
        if *refreshed() > Some(requested) || self.discovery.is_paused.load(Ordering::Relaxed) {
            return;
        }
        let began = Instant::now();
        if self.fetch_from_connected().await.is_none() {
            // The endpoints may be host names that now lead to other nodes.
            let endpoints = self.config().endpoints.iter().map(|addr| self.new_node(addr, None));
            let routing = self.routing();
            let known = routing.nodes().iter().filter(|node| !node.is_connected()).cloned();
            if let Err(ClientError::NotConnected { trail }) =
                self.connect_any(endpoints.chain(known).collect()).await
            {
                self.follow_endpoints(&trail).await;
            }
        }
        *refreshed() = Some(began);
    }

    /// No node of the client's lineage answers. If most of its endpoints now have another one, the cluster was replaced.
    async fn follow_endpoints(self: &Arc<Inner>, trail: &Trail) {
        let endpoints = &self.config().endpoints;
        let is_replaced = |addr: &&String| {
            trail.attempts.iter().any(|attempt| attempt.addr == **addr && is_other_lineage(&attempt.fate))
        };
        let replaced: Vec<_> =
            endpoints.iter().filter(is_replaced).map(|addr| self.new_node(addr, None)).collect();
        if replaced.len() > endpoints.len() / 2 {
            self.dialler.lineage.forget();
            let _ = self.connect_any(replaced).await;
        }
    }

    /// Asks the nodes in turn, so that an outdated ring of one is not kept. That also measures their round trips again.
    async fn fetch_from_connected(&self) -> Option<()> {
        let (routing, now) = (self.routing(), Instant::now());
        let open_among = |nodes: &[Arc<Node>]| -> Vec<_> {
            let usable = nodes.iter().filter(|node| !node.is_in_backoff(now));
            usable.filter_map(|node| Some((Arc::clone(node), node.open_connection()?))).collect()
        };
        let groups = [routing.local_nodes(), routing.nodes()];
        let open = groups.into_iter().map(open_among).find(|open| !open.is_empty())?;
        let (node, connection) = &open[self.next_rotation() % open.len()];
        self.fetch_ring(node, connection).await
    }

    /// Fetches the ring from the first of `nodes` that responds. The next is tried after a failure or a delay.
    async fn connect_any(self: &Arc<Inner>, nodes: Vec<Arc<Node>>) -> Result<(), ClientError> {
        let (mut nodes, mut dials, mut trail) = (nodes.into_iter(), JoinSet::new(), Trail::default());
        loop {
            if let Some(node) = nodes.next() {
                dials.spawn(Arc::clone(self).dial(node));
            }
            match timeout(NEXT_ADDRESS_DELAY, dials.join_next()).await {
                Ok(Some(Ok(Ok((node, connection))))) => {
                    connection.is_first_use();
                    // Routing works without the ring: any node takes any request.
                    let _ = self.fetch_ring(&node, &connection).await;
                    return Ok(());
                }
                Ok(Some(Ok(Err(attempt)))) => trail.attempts.push(attempt),
                Ok(None) => return Err(ClientError::NotConnected { trail: Box::new(trail) }),
                Ok(Some(Err(_))) | Err(_) => {}
            }
        }
    }

    async fn dial(self: Arc<Inner>, node: Arc<Node>) -> Result<(Arc<Node>, Arc<Connection>), Attempt> {
        match node.first_connection(&self.dialler).await {
            Ok(connection) => Ok((node, connection)),
            Err(fate) => Err(Attempt { addr: node.addr().to_owned(), node: None, fate }),
        }
    }
}
