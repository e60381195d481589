//! State shared by all HTTP connections: the node, the limits and what they currently admit.
//!
//! Invariant: at most `requests_max` requests and `bodies_bytes_max` bytes of bodies are in progress. Above that,
//! requests are refused at once instead of queued.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use bytes::Bytes;
use quorate_types::{KeyspaceId, Limit, Refusal};
use quorate_wire::{Request, RequestBody, Response};
use tokio::sync::{oneshot, watch};

use crate::access::{self, Security};
use crate::claim::{CLAIM, ReplyClaim};
use crate::history::History;
use crate::limits::{CurrentLimits, Limits};
use crate::node::{Admin, Counter, DemoControls, Faults, InFlight, MetricsError, Node, ServerInfo};
use crate::problem::Problem;
use crate::quota::{Permit, Quota};
use crate::reply_room::ReplyRoom;
use crate::token::Token;
use crate::view_cache::{HotKeysCache, Snapshot, ViewCache};
use crate::{outcome, trace};

/// Whether this process runs a demo. Its nodes serve the page too, and none of them has the memory of the process to itself.
pub(crate) static RUNS_DEMO: AtomicBool = AtomicBool::new(false);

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
    pub(crate) room: Arc<ReplyRoom>,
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
    frontend: &'a Frontend,
    response: oneshot::Receiver<Response>,
    /// The request, if the node may drop its response for lack of room.
    repeat: Option<Request>,
    /// The error if the node never responds.
    lost: fn() -> Problem,
    _permit: Permit<&'a Quota>,
}

impl PendingRequest<'_> {
    /// Whether the node has answered.
    pub(crate) fn is_answered(&self) -> bool {
        !self.response.is_empty()
    }

    /// Waits for the response, and for room for it.
    pub(crate) async fn reply(self) -> Result<Response, Problem> {
        let response = self.response.await.map_err(|_| (self.lost)())?;
        let is_dropped = response.body.refusal().and_then(Refusal::limit) == Some(Limit::HttpUnsentBytes);
        let Some(request) = self.repeat.filter(|_| is_dropped) else { return Ok(response) };
        Box::pin(self.frontend.take_turn(request.time_left_ms)).await?;
        let claim = ReplyClaim { claim: CLAIM.get(), may_be_dropped: false };
        self.frontend.node.submit(request, trace::current(), Some(claim)).await.map_err(|_| (self.lost)())
    }
}

impl Frontend {
    /// A front end for clients of `node`.
    pub fn new(node: Arc<dyn Node>, info: ServerInfo, limits: &Limits) -> Frontend {
        let current = CurrentLimits::default();
        current.set(limits);
        Frontend {
            room: node.reply_room(),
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
        let repeat = ReplyRoom::may_repeat(&request.body).then(|| request.clone());
        let claim = CLAIM.try_with(Arc::clone).ok();
        let claim = claim.map(|claim| ReplyClaim { claim, may_be_dropped: repeat.is_some() });
        let response = self.node.submit(request, trace::current(), claim);
        Ok(PendingRequest { frontend: self, response, repeat, lost, _permit: permit })
    }

    /// Waits until the current request may build a large answer. Only a deadline of its client limits the wait.
    async fn take_turn(&self, deadline_ms: u32) -> Result<(), Problem> {
        let (claim, deadline) = (CLAIM.get(), Duration::from_millis(deadline_ms.into()));
        tokio::time::timeout(if deadline_ms == 0 { Duration::MAX } else { deadline }, claim.take_turn())
            .await
            .map_err(|_| self.refuse_for(Limit::HttpUnsentBytes))
    }

    /// Waits before a write whose answer may have `bytes`, because that answer can't be dropped.
    pub(crate) async fn wait_for_room(&self, bytes: usize, deadline_ms: u32) -> Result<(), Problem> {
        if self.room.admits(bytes) { Ok(()) } else { Box::pin(self.take_turn(deadline_ms)).await }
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

    /// Reserves memory for a batch of events until it is sent. A small one needs none, and one above the limit takes
    /// all of it.
    pub(crate) fn reserve_unsent(&self, bytes: usize) -> Result<Option<Permit>, Problem> {
        if bytes <= ReplyRoom::SMALL_BYTES {
            return Ok(None);
        }
        let unsent = &self.limits.unsent;
        Quota::take(Arc::clone(unsent), bytes.min(unsent.max())).map(Some).ok_or_else(|| {
            self.refuse_for(Limit::HttpUnsentBytes)
                .with_advice("Resume the watch later, or raise http.bodies_bytes_max")
        })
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
