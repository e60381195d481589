//! A node and the connections to it, which are opened on demand.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use quorate_transport::{Transport, TransportError, handshake};
use quorate_types::{ClusterId, NodeId};
use quorate_wire::{Hello, Login, Role};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use crate::ClientConfig;
use crate::connection::Connection;
use crate::error::Failure;
use crate::lineage::KnownLineage;

/// Backoff of a node that could not be reached; it doubles with every failure. Meanwhile other nodes are preferred.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// Opens connections.
pub(crate) struct Dialler {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) login: Option<Login>,
    /// The configured cluster, or else the first that responded.
    pub(crate) cluster: OnceLock<(ClusterId, String)>,
    pub(crate) lineage: KnownLineage,
    pub(crate) config: ClientConfig,
    /// The drivers of all connections.
    pub(crate) drivers: Mutex<JoinSet<()>>,
}

/// The address of a node, the open connections to it, and its recent failures.
#[derive(Default)]
pub(crate) struct Node {
    addr: String,
    /// Identifies the node in this client.
    pub(crate) index: usize,
    number: OnceLock<NodeId>,
    slots: Vec<Slot>,
    next_slot: AtomicUsize,
    backoff: Mutex<Backoff>,
    /// The shortest round trip since the last handshake began, or 0 before the first.
    round_trip_us: AtomicU32,
    /// The longest time that a simple request has taken in this second, or 0 if none has ended.
    latency_max_us: AtomicU32,
    /// Whether it answers much later than the other nodes.
    is_slow: AtomicBool,
}

struct Slot {
    open: RwLock<Option<Arc<Connection>>>,
    /// Held while connecting; other requests wait for the result.
    dial: Semaphore,
    /// Counts the dials that timed out, so that the requests which waited for one fail with it.
    timeouts: AtomicU32,
}

#[derive(Default)]
struct Backoff {
    until: Option<Instant>,
    failures: u32,
}

impl Node {
    pub(crate) fn new(addr: String, index: usize, number: Option<NodeId>, connections: usize) -> Node {
        let slot = |_| Slot { open: RwLock::new(None), dial: Semaphore::new(1), timeouts: AtomicU32::new(0) };
        Node {
            addr,
            index,
            number: number.map_or_else(OnceLock::new, OnceLock::from),
            slots: (0..connections.max(1)).map(slot).collect(),
            ..Node::default()
        }
    }

    pub(crate) fn addr(&self) -> &str {
        &self.addr
    }

    /// Its number, if it is known.
    pub(crate) fn number(&self) -> Option<NodeId> {
        self.number.get().copied()
    }

    /// Sets its number.
    pub(crate) fn set_number(&self, number: NodeId) {
        let _ = self.number.set(number);
    }

    /// The time that a message takes there and back; `None` if the node was never reached.
    pub(crate) fn round_trip(&self) -> Option<Duration> {
        let micros = self.round_trip_us.load(Ordering::Relaxed);
        (micros > 0).then(|| Duration::from_micros(micros.into()))
    }

    /// Records that a request which needs no other node was answered. A busy node must not seem far, so the shortest time counts.
    pub(crate) fn note_answer(&self, sent: Instant) {
        self.round_trip_us.fetch_min(micros_since(sent), Ordering::Relaxed);
    }

    /// Records that a request which takes any node about the same time has ended, with or without an answer.
    pub(crate) fn note_latency(&self, sent: Instant) {
        let micros = micros_since(sent);
        // Most requests only read, so that the threads of the client don't contend for this.
        if micros > self.latency_max_us.load(Ordering::Relaxed) {
            self.latency_max_us.fetch_max(micros, Ordering::Relaxed);
        }
    }

    /// The longest of these times since the last call.
    pub(crate) fn take_latency_max(&self) -> Option<Duration> {
        let micros = self.latency_max_us.swap(0, Ordering::Relaxed);
        (micros > 0).then(|| Duration::from_micros(micros.into()))
    }

    pub(crate) fn is_slow(&self) -> bool {
        self.is_slow.load(Ordering::Relaxed)
    }

    /// Records which node is slow now.
    pub(crate) fn on_verdict(&self, slow: Option<&Arc<Node>>) {
        self.is_slow.store(slow.is_some_and(|slow| slow.index == self.index), Ordering::Relaxed);
    }

    /// Whether other nodes are preferred for now.
    pub(crate) fn is_in_backoff(&self, now: Instant) -> bool {
        self.backoff().until.is_some_and(|until| until > now)
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.open_connection().is_some()
    }

    pub(crate) fn open_connection(&self) -> Option<Arc<Connection>> {
        self.slots.iter().find_map(Slot::open)
    }

    /// A connection for which no request waits, so that `connect_timeout` can begin when the host name has been looked up.
    pub(crate) async fn first_connection(&self, dialler: &Dialler) -> Result<Arc<Connection>, Failure> {
        dialler.transport.look_up(&self.addr).await.map_err(|error| Failure::NotReached(Arc::new(error)))?;
        self.connection(dialler, None).await
    }

    /// An open connection, or a new one, by `until`. Each step of connecting is also limited by `connect_timeout`.
    pub(crate) async fn connection(
        &self,
        dialler: &Dialler,
        until: Option<Instant>,
    ) -> Result<Arc<Connection>, Failure> {
        let slot = match self.slots.len() {
            1 => &self.slots[0],
            count => &self.slots[self.next_slot.fetch_add(1, Ordering::Relaxed) % count],
        };
        if let Some(connection) = slot.open() {
            return Ok(connection);
        }
        let dialling = Box::pin(self.dial_in_turn(slot, dialler));
        let dialled = match until {
            Some(until) => timeout_at(until, dialling).await.unwrap_or(Err(Failure::DialTimedOut)),
            None => dialling.await,
        };
        match &dialled {
            Ok(_) => *self.backoff() = Backoff::default(),
            Err(_) => self.note_failure(),
        }
        dialled
    }

    async fn dial_in_turn(&self, slot: &Slot, dialler: &Dialler) -> Result<Arc<Connection>, Failure> {
        let timeouts_before = slot.timeouts.load(Ordering::Relaxed);
        let _permit = slot.dial.acquire().await;
        if let Some(connection) = slot.open() {
            return Ok(connection);
        }
        if slot.timeouts.load(Ordering::Relaxed) != timeouts_before {
            return Err(Failure::DialTimedOut);
        }
        match self.dial(slot, dialler).await {
            Err(TransportError::DialTimeout { .. } | TransportError::HandshakeTimeout { .. }) => {
                slot.timeouts.fetch_add(1, Ordering::Relaxed);
                Err(Failure::DialTimedOut)
            }
            dialled => dialled.map_err(|error| Failure::NotReached(Arc::new(error))),
        }
    }

    async fn dial(&self, slot: &Slot, dialler: &Dialler) -> Result<Arc<Connection>, TransportError> {
        let (cluster, name) = dialler.cluster.get().cloned().unzip();
        let cluster_name = name.unwrap_or_default();
        let hello = Hello { cluster, cluster_name, dialled: self.number(), ..Hello::new(Role::Client {}) };
        let after = dialler.config.connect_timeout;
        let dialled = timeout(after, dialler.transport.dial(&self.addr)).await;
        let mut wire =
            dialled.map_err(|_| TransportError::DialTimeout { addr: self.addr.clone(), after })??;
        let sent = Instant::now();
        let (welcome, lineage) =
            handshake::initiate_as_client(&mut wire, &hello, dialler.login.as_ref(), after).await?;
        self.round_trip_us.store(micros_since(sent), Ordering::Relaxed);
        if let Some(lineage) = lineage {
            dialler.lineage.admit(lineage).map_err(|refusal| handshake::refused(&wire, refusal))?;
        }
        self.set_number(welcome.node);
        let (connection, driver) = Connection::new(wire, &welcome, &dialler.config);
        dialler.drive(driver);
        let connection = Arc::new(connection);
        *slot.open.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(&connection));
        Ok(connection)
    }

    fn backoff(&self) -> std::sync::MutexGuard<'_, Backoff> {
        self.backoff.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// It could not be reached, or did not respond.
    pub(crate) fn note_failure(&self) {
        let mut backoff = self.backoff();
        let pause = BACKOFF_MIN.saturating_mul(1 << backoff.failures.min(10)).min(BACKOFF_MAX);
        *backoff =
            Backoff { until: Some(Instant::now() + pause), failures: backoff.failures.saturating_add(1) };
    }

    /// The cluster reports it as down, which may be outdated.
    pub(crate) fn note_reported_down(&self) {
        let mut backoff = self.backoff();
        backoff.until = backoff.until.max(Some(Instant::now() + BACKOFF_MAX));
    }

    /// Closes its connections.
    pub(crate) fn close(&self) {
        for slot in &self.slots {
            slot.open.write().unwrap_or_else(PoisonError::into_inner).take();
        }
    }
}

/// At least 1, because 0 means that nothing was measured.
fn micros_since(start: Instant) -> u32 {
    u32::try_from(start.elapsed().as_micros()).unwrap_or(u32::MAX).max(1)
}

impl Slot {
    fn open(&self) -> Option<Arc<Connection>> {
        let open = self.open.read().unwrap_or_else(PoisonError::into_inner);
        open.as_ref().filter(|connection| connection.is_open()).cloned()
    }
}

impl Dialler {
    fn drive(&self, driver: impl Future<Output = ()> + Send + 'static) {
        let mut drivers = self.drivers.lock().unwrap_or_else(PoisonError::into_inner);
        while drivers.try_join_next().is_some() {}
        drivers.spawn(driver);
    }
}
