//! State shared by all HTTP connections: the node, the limits and what they currently admit.
//!
//! Invariant: at most `requests_max` requests and `bodies_bytes_max` bytes of bodies are in progress. Above that,
//! requests are refused at once instead of queued.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use bytes::Bytes;
use quorate_types::KeyspaceId;
use quorate_wire::{Request, RequestBody, Response};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, oneshot, watch};

use crate::access::{self, Security};
use crate::history::History;
use crate::limits::Limits;
use crate::node::{Admin, Counter, DemoControls, Faults, InFlight, MetricsError, Node, ServerInfo};
use crate::problem::Problem;
use crate::view_cache::{Snapshot, ViewCache};
use crate::{outcome, trace};

/// Unsent answers up to this size are bounded by the number of connections alone.
const SMALL_ANSWER_BYTES: usize = 16 << 10;

/// One HTTP listener with its node, role and limits. [`Frontend::serve`] accepts connections.
pub struct Frontend {
    pub(crate) node: Arc<dyn Node>,
    pub(crate) role: Role,
    /// `None`: faults are not allowed.
    pub(crate) faults: Option<Arc<dyn Faults>>,
    pub(crate) demo: Option<Arc<dyn DemoControls>>,
    /// `None`: no TLS and no users.
    pub(crate) security: Option<Arc<dyn Security>>,
    pub(crate) views: ViewCache,
    pub(crate) history: watch::Sender<History>,
    pub(crate) info: ServerInfo,
    pub(crate) limits: Limits,
    pub(crate) connections: Arc<Semaphore>,
    free: Capacity,
}

/// What is left of each limit on requests.
struct Capacity {
    requests: Semaphore,
    bodies: Arc<Semaphore>,
    subscribers: Arc<Semaphore>,
    watches: Arc<Semaphore>,
    unsent: Arc<Semaphore>,
}

/// What a listener serves beside the dashboard.
pub(crate) enum Role {
    /// `http_addr` of a node.
    Clients,
    /// `admin_addr` of a node.
    Admin(Arc<dyn Admin>),
    /// The listener of `kvctl`: only the requests that the dashboard sends.
    Dashboard,
    /// A recorded run of the simulator.
    Recording(Bytes),
}

/// The front end, as an argument of request handlers.
pub(crate) type Shared = State<Arc<Frontend>>;

/// Options of a request to the node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestOptions {
    /// 0: the node's default.
    pub(crate) deadline_ms: u32,
    pub(crate) want_receipt: bool,
}

impl RequestOptions {
    pub(crate) fn with_receipt(deadline_ms: u32) -> RequestOptions {
        RequestOptions { deadline_ms, want_receipt: true }
    }

    pub(crate) fn without_receipt(deadline_ms: u32) -> RequestOptions {
        RequestOptions { deadline_ms, want_receipt: false }
    }
}

/// A request that was sent to the node.
pub(crate) struct PendingRequest<'a> {
    response: oneshot::Receiver<Response>,
    /// The error if the node never responds.
    lost: fn() -> Problem,
    _permit: SemaphorePermit<'a>,
}

impl PendingRequest<'_> {
    /// Waits for the response.
    pub(crate) async fn reply(self) -> Result<Response, Problem> {
        self.response.await.map_err(|_| (self.lost)())
    }
}

impl Frontend {
    /// A front end for clients of `node`.
    pub fn new(node: Arc<dyn Node>, info: ServerInfo, limits: Limits) -> Frontend {
        Frontend {
            node,
            role: Role::Clients,
            faults: None,
            demo: None,
            security: None,
            views: ViewCache::default(),
            history: watch::Sender::default(),
            info,
            connections: Arc::new(Semaphore::new(limits.connections_max)),
            free: Capacity {
                requests: Semaphore::new(limits.requests_max),
                bodies: Arc::new(Semaphore::new(limits.bodies_bytes_max)),
                subscribers: Arc::new(Semaphore::new(limits.subscribers_max)),
                watches: Arc::new(Semaphore::new(limits.watches_max())),
                unsent: Arc::new(Semaphore::new(limits.bodies_bytes_max)),
            },
            limits,
        }
    }

    /// A front end for operators.
    pub fn for_admin(
        node: Arc<dyn Node>,
        admin: Arc<dyn Admin>,
        info: ServerInfo,
        limits: Limits,
    ) -> Frontend {
        Frontend { role: Role::Admin(admin), ..Frontend::new(node, info, limits) }
    }

    /// A front end with only the routes that the dashboard uses.
    pub fn for_dashboard(node: Arc<dyn Node>, info: ServerInfo) -> Frontend {
        Frontend { role: Role::Dashboard, ..Frontend::new(node, info, Limits::default()) }
    }

    /// Allows `faults`. A front end for clients has no route for them.
    #[must_use]
    pub fn with_faults(self, faults: Option<Arc<dyn Faults>>) -> Frontend {
        Frontend { faults, ..self }
    }

    /// Offers the buttons of a demo.
    #[must_use]
    pub fn with_demo(self, demo: Arc<dyn DemoControls>) -> Frontend {
        Frontend { demo: Some(demo), ..self }
    }

    /// Uses the TLS and the users of `security`.
    #[must_use]
    pub fn with_security(self, security: Arc<dyn Security>) -> Frontend {
        Frontend { security: Some(security), ..self }
    }

    pub(crate) fn is_for_admin(&self) -> bool {
        matches!(self.role, Role::Admin(_))
    }

    pub(crate) fn admin(&self) -> Result<&dyn Admin, Problem> {
        let detail = "admin requests are served at admin_addr only";
        match &self.role {
            Role::Admin(admin) => Ok(&**admin),
            _ => Err(Problem::rejected(StatusCode::NOT_FOUND, "no-such-route", detail)),
        }
    }

    pub(crate) fn has_siblings(&self, keyspace: KeyspaceId) -> bool {
        self.node.names().with_siblings.contains(&keyspace)
    }

    pub(crate) async fn snapshot(&self) -> Result<Arc<Snapshot>, Problem> {
        self.views.current(&*self.node, self.faults.as_deref()).await
    }

    pub(crate) fn count(&self, counter: Counter) {
        self.node.count(counter);
    }

    /// The node's metrics as OpenMetrics text.
    pub(crate) async fn metrics(&self) -> Result<String, MetricsError> {
        let Limits { connections_max, requests_max, bodies_bytes_max, .. } = self.limits;
        let in_flight = InFlight {
            connections: (connections_max - self.connections.available_permits()) as u64,
            requests: (requests_max - self.free.requests.available_permits()) as u64,
            bodies_bytes: (bodies_bytes_max - self.free.bodies.available_permits()) as u64,
        };
        self.node.metrics(in_flight).await
    }

    /// Sends a request to the node and waits for the response.
    pub(crate) async fn call(&self, body: RequestBody, options: RequestOptions) -> Result<Response, Problem> {
        self.submit(body, options)?.reply().await
    }

    /// Sends a request to the node.
    pub(crate) fn submit(
        &self,
        body: RequestBody,
        options: RequestOptions,
    ) -> Result<PendingRequest<'_>, Problem> {
        access::authorize(&body)?;
        let permit = self.free.requests.try_acquire().map_err(|_| {
            self.count(Counter::RequestsMax);
            overloaded("http.requests_max")
        })?;
        let lost = if body.is_write() { outcome::write_lost } else { outcome::read_lost };
        let RequestOptions { deadline_ms, want_receipt } = options;
        let request = Request { number: 0, time_left_ms: deadline_ms, want_receipt, body };
        Ok(PendingRequest { response: self.node.submit(request, trace::current()), lost, _permit: permit })
    }

    /// Reserves memory for a body of `bytes`.
    pub(crate) fn reserve_body(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Problem> {
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX);
        Arc::clone(&self.free.bodies).try_acquire_many_owned(permits).map_err(|_| {
            self.count(Counter::BodiesBytesMax);
            overloaded("http.bodies_bytes_max")
        })
    }

    /// Admits one more event stream.
    pub(crate) fn reserve_subscriber(&self) -> Result<OwnedSemaphorePermit, Problem> {
        Arc::clone(&self.free.subscribers).try_acquire_owned().map_err(|_| {
            self.count(Counter::SubscribersMax);
            overloaded("http.subscribers_max")
        })
    }

    /// Admits one more watch or long poll.
    pub(crate) fn reserve_watch(&self) -> Result<OwnedSemaphorePermit, Problem> {
        Arc::clone(&self.free.watches).try_acquire_owned().map_err(|_| {
            self.count(Counter::WatchesMax);
            overloaded("http_watches_max")
                .with_advice("Use another node, or raise http.connections_max and http.requests_max")
        })
    }

    /// Reserves memory for an answer or a batch of events until it is sent. A small one needs none, and one above the limit takes
    /// all of it.
    pub(crate) fn reserve_unsent(&self, bytes: usize) -> Result<Option<OwnedSemaphorePermit>, Problem> {
        if bytes <= SMALL_ANSWER_BYTES {
            return Ok(None);
        }
        let permits = u32::try_from(bytes.min(self.limits.bodies_bytes_max)).unwrap_or(u32::MAX);
        Arc::clone(&self.free.unsent).try_acquire_many_owned(permits).map(Some).map_err(|_| {
            self.count(Counter::UnsentBytesMax);
            overloaded("http_unsent_bytes_max")
                .with_advice("Try again or resume the watch later, or raise http.bodies_bytes_max")
        })
    }
}

pub(crate) fn overloaded(limit: &str) -> Problem {
    let detail = format!("overloaded: {limit} is exhausted; nothing was done");
    Problem::failed(StatusCode::TOO_MANY_REQUESTS, "overloaded", detail).with("limit", limit).retry_soon()
}
