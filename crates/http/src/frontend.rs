//! State shared by all HTTP connections: the node, the limits and what they currently admit.
//!
//! Invariant: at most `requests_max` requests and `bodies_bytes_max` bytes of bodies are in progress. Above that,
//! requests are refused at once instead of queued.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::extract::State;
use axum::http::StatusCode;
use bytes::Bytes;
use quorate_types::{KeyspaceId, Limit};
use quorate_wire::{Request, RequestBody, Response};
use tokio::sync::{oneshot, watch};

use crate::access::{self, Security};
use crate::history::History;
use crate::limits::{CurrentLimits, Limits};
use crate::node::{Admin, Counter, DemoControls, Faults, InFlight, MetricsError, Node, ServerInfo};
use crate::problem::Problem;
use crate::quota::{Permit, Quota};
use crate::token::Token;
use crate::view_cache::{HotKeysCache, Snapshot, ViewCache};
use crate::{outcome, trace};

/// Whether this process runs a demo. Its nodes serve the page too, and none of them has the memory of the process to itself.
pub(crate) static RUNS_DEMO: AtomicBool = AtomicBool::new(false);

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
    /// `None`: paths begin without a token.
    pub(crate) token: Option<Arc<Token>>,
    pub(crate) views: ViewCache,
    pub(crate) hot_keys: HotKeysCache,
    pub(crate) history: watch::Sender<History>,
    pub(crate) info: ServerInfo,
    pub(crate) limits: CurrentLimits,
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
    _permit: Permit<&'a Quota>,
}

impl PendingRequest<'_> {
    /// Waits for the response.
    pub(crate) async fn reply(self) -> Result<Response, Problem> {
        self.response.await.map_err(|_| (self.lost)())
    }
}

impl Frontend {
    /// A front end for clients of `node`.
    pub fn new(node: Arc<dyn Node>, info: ServerInfo, limits: &Limits) -> Frontend {
        let current = CurrentLimits::default();
        current.set(limits);
        Frontend {
            node,
            role: Role::Clients,
            faults: None,
            demo: None,
            security: None,
            token: None,
            views: ViewCache::default(),
            hot_keys: HotKeysCache::default(),
            history: watch::Sender::default(),
            info,
            limits: current,
        }
    }

    /// Changes the limits. Open connections keep their buffer for heads, `head_timeout`, `idle_timeout` and `write_timeout`.
    pub fn set_limits(&self, limits: &Limits) {
        self.limits.set(limits);
    }

    /// A front end for operators.
    pub fn for_admin(
        node: Arc<dyn Node>,
        admin: Arc<dyn Admin>,
        info: ServerInfo,
        limits: &Limits,
    ) -> Frontend {
        Frontend { role: Role::Admin(admin), ..Frontend::new(node, info, limits) }
    }

    /// A front end with only the routes that the dashboard uses.
    pub fn for_dashboard(node: Arc<dyn Node>, info: ServerInfo) -> Frontend {
        Frontend { role: Role::Dashboard, ..Frontend::new(node, info, &Limits::default()) }
    }

    /// Allows `faults`. A front end for clients has no route for them.
    #[must_use]
    pub fn with_faults(self, faults: Option<Arc<dyn Faults>>) -> Frontend {
        Frontend { faults, ..self }
    }

    /// Offers the buttons of a demo.
    #[must_use]
    pub fn with_demo(self, demo: Arc<dyn DemoControls>) -> Frontend {
        RUNS_DEMO.store(true, Ordering::Relaxed);
        Frontend { demo: Some(demo), ..self }
    }

    /// Uses the TLS and the users of `security`.
    #[must_use]
    pub fn with_security(self, security: Arc<dyn Security>) -> Frontend {
        Frontend { security: Some(security), ..self }
    }

    /// Answers only requests whose path begins with `token`, if there is one.
    #[must_use]
    pub fn with_token(self, token: Option<Token>) -> Frontend {
        Frontend { token: token.map(Arc::new), ..self }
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

    pub(crate) fn is_serial(&self, keyspace: KeyspaceId) -> bool {
        self.node.names().specs.get(&keyspace).is_some_and(quorate_wire::KeyspaceSpec::is_serial)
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
        let in_flight = InFlight {
            connections: self.limits.connections.used() as u64,
            requests: self.limits.requests.used() as u64,
            bodies_bytes: self.limits.bodies.used() as u64,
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
        let permit =
            Quota::take(&self.limits.requests, 1).ok_or_else(|| self.refuse_for(Limit::HttpRequests))?;
        let lost = if body.is_write() { outcome::write_lost } else { outcome::read_lost };
        let RequestOptions { deadline_ms, want_receipt } = options;
        let request = Request { number: 0, time_left_ms: deadline_ms, want_receipt, body };
        Ok(PendingRequest { response: self.node.submit(request, trace::current()), lost, _permit: permit })
    }

    /// Reserves memory for a body of `bytes`.
    pub(crate) fn reserve_body(&self, bytes: usize) -> Result<Permit, Problem> {
        Quota::take(Arc::clone(&self.limits.bodies), bytes)
            .ok_or_else(|| self.refuse_for(Limit::HttpBodiesBytes))
    }

    /// Admits one more event stream.
    pub(crate) fn reserve_subscriber(&self) -> Result<Permit, Problem> {
        Quota::take(Arc::clone(&self.limits.subscribers), 1)
            .ok_or_else(|| self.refuse_for(Limit::HttpSubscribers))
    }

    /// Admits one more watch or long poll.
    pub(crate) fn reserve_watch(&self) -> Result<Permit, Problem> {
        Quota::take(Arc::clone(&self.limits.watches), 1).ok_or_else(|| {
            self.refuse_for(Limit::HttpWatches)
                .with_advice("Use another node, or raise http.connections_max and http.requests_max")
        })
    }

    /// Reserves memory for an answer or a batch of events until it is sent. A small one needs none, and one above the limit takes
    /// all of it.
    pub(crate) fn reserve_unsent(&self, bytes: usize) -> Result<Option<Permit>, Problem> {
        if bytes <= SMALL_ANSWER_BYTES {
            return Ok(None);
        }
        let unsent = &self.limits.unsent;
        Quota::take(Arc::clone(unsent), bytes.min(unsent.max()))
            .map(Some)
            .ok_or_else(|| self.refuse_for_unsent())
    }

    /// Refuses a write whose answer may be large while unsent answers fill their limit. Afterwards it would be too late for that.
    pub(crate) fn check_unsent(&self) -> Result<(), Problem> {
        if self.limits.unsent.used() < self.limits.unsent.max() {
            Ok(())
        } else {
            Err(self.refuse_for_unsent())
        }
    }

    /// Counts the answer to such a write.
    pub(crate) fn force_unsent(&self, bytes: usize) -> Option<Permit> {
        (bytes > SMALL_ANSWER_BYTES).then(|| Quota::force(Arc::clone(&self.limits.unsent), bytes))
    }

    fn refuse_for_unsent(&self) -> Problem {
        self.refuse_for(Limit::HttpUnsentBytes)
            .with_advice("Try again or resume the watch later, or raise http.bodies_bytes_max")
    }

    /// Counts a hit of `limit`, and returns its error.
    fn refuse_for(&self, limit: Limit) -> Problem {
        self.count(Counter::Hit(limit));
        overloaded(limit)
    }
}

pub(crate) fn overloaded(limit: Limit) -> Problem {
    let detail = format!("overloaded: {limit} is exhausted; nothing was done");
    Problem::failed(StatusCode::TOO_MANY_REQUESTS, "overloaded", detail)
        .with("limit", limit.name())
        .retry_soon()
}
