//! Executes a request, with retries.
//!
//! Invariants:
//! - a write is repeated only as `retry` allows;
//! - once a write has a version, every failure of it is `Indeterminate` with that version;
//! - no attempt starts after the deadline, and the first attempt of a read leaves time for a second one.

use std::sync::Arc;
use std::time::Duration;

use quorate_types::{NodeId, Refusal, Version};
use quorate_wire::{ChangeId, ChangeRefusedKind, Request, RequestBody, Response, ResponseBody};
use tokio::time::{Instant, sleep_until, timeout};

use crate::Reply;
use crate::connection::{CallError, Connection};
use crate::error::{Attempt, ClientError, Failure, Trail};
use crate::inner::Inner;
use crate::node::Node;
use crate::options::{Options, Receipts, Retries};
use crate::retry::{Decision, Repeat, RetryMode, after_loss, after_response};
use crate::routing::Target;

/// The minimum time for an attempt, within the deadline.
const ATTEMPT_MIN: Duration = Duration::from_millis(50);

/// A request in progress.
pub(crate) struct Call<'a> {
    client: &'a Arc<Inner>,
    options: &'a Options,
    target: Target,
    request: Request,
    until: Instant,
    trail: Trail,
    /// Nodes tried since the last time that all were.
    tried: Vec<usize>,
    /// How often it was deferred. Like its attempts, this lengthens its pauses.
    deferrals: u32,
    /// The last indeterminate outcome of a write with a version.
    last_version: Option<LastVersion>,
}

struct LastVersion {
    version: Version,
    expires_at_ms: Option<u64>,
    acked: u8,
    required: u8,
}

/// The result of one attempt.
enum Step {
    Done(Reply<ResponseBody>),
    Retry(RetryMode),
    /// Nothing was sent to this overloaded node, so it does not count as an attempt.
    Deferred(Arc<Node>, Refusal),
    Failed(ClientError),
}

impl<'a> Call<'a> {
    pub(crate) fn new(
        client: &'a Arc<Inner>,
        target: Target,
        body: RequestBody,
        options: &'a Options,
    ) -> Call<'a> {
        let until = Instant::now() + options.deadline.unwrap_or(client.config().deadline);
        let want_receipt = options.receipt == Receipts::Wanted;
        let request = Request { number: 0, time_left_ms: 0, want_receipt, body };
        Call {
            client,
            options,
            target,
            request,
            until,
            trail: Trail::default(),
            tried: Vec::new(),
            deferrals: 0,
            last_version: None,
        }
    }

    /// Runs attempts until one succeeds or no retry is allowed.
    pub(crate) async fn run(mut self) -> Result<Reply<ResponseBody>, ClientError> {
        if self.options.coordinator.is_some_and(|node| self.client.routing().node(node).is_none()) {
            self.refresh().await;
        }
        loop {
            let (mode, deferred) = match self.attempt().await {
                Step::Done(reply) => return Ok(reply),
                Step::Failed(error) => return Err(error),
                Step::Retry(mode) if self.is_over(mode) => return Err(self.failure()),
                Step::Retry(mode) => (mode, None),
                Step::Deferred(node, reason) => {
                    self.tried.push(node.index);
                    self.deferrals += 1;
                    (RetryMode::OtherNode, Some((node, reason)))
                }
            };
            self.prepare(mode).await;
            if Instant::now() >= self.until {
                if let Some((node, reason)) = deferred {
                    self.note(&node, Failure::Refused(reason));
                }
                return Err(self.failure());
            }
        }
    }

    /// Fetches the ring, in at most half of the time left. Boxed, so that the future of every request stays small.
    async fn refresh(&self) {
        let half = self.until.saturating_duration_since(Instant::now()) / 2;
        let _ = Box::pin(timeout(half, self.client.refresh())).await;
    }

    async fn attempt(&mut self) -> Step {
        let routing = self.client.routing();
        let Some(node) = self.pick(&routing) else {
            if !self.trail.attempts.is_empty() {
                // The coordinator was removed after an attempt that may have been applied.
                return Step::Failed(self.failure());
            }
            if let (None, Err(error)) = (self.options.coordinator, routing.check_datacenter()) {
                return Step::Failed(error);
            }
            let node = self.options.coordinator.unwrap_or(NodeId(0));
            return Step::Failed(ClientError::UnknownCoordinator { node });
        };
        let connection = match self.connect(&node).await {
            Ok(connection) => connection,
            Err(failure) => return self.failed_at(&node, RetryMode::OtherNode, failure),
        };
        if connection.protocol < self.request.body.protocol_min() {
            let failure = Failure::Refused(Refusal::PeerTooOld { node: node.addr().to_owned() });
            let needs_one_new_node = matches!(self.request.body, RequestBody::Admin(_));
            if !needs_one_new_node
                || self.options.coordinator.is_some()
                || self.tried.len() + 1 >= routing.candidates(self.target).len()
            {
                return self.ended_at(&node, failure);
            }
            return self.failed_at(&node, RetryMode::OtherNode, failure);
        }
        let attempt_until = self.attempt_until(routing.candidates(self.target).len());
        let is_simple = matches!(
            self.request.body,
            RequestBody::Get { .. } | RequestBody::Put { .. } | RequestBody::Delete { .. }
        );
        let sent = is_simple.then(Instant::now);
        let result = connection.call(&mut self.request, attempt_until).await;
        // A request that was not sent says nothing about the speed of the node.
        if let (Some(sent), Ok(_) | Err(CallError::Lost(_))) = (sent, &result) {
            node.note_latency(sent);
        }
        match result {
            Ok(response) => self.on_response(&node, connection.node, response),
            Err(CallError::Deferred(reason)) => Step::Deferred(node, reason),
            Err(CallError::Unencodable(error)) => Step::Failed(ClientError::Unencodable(error)),
            Err(CallError::Lost(lost)) => {
                node.note_failure();
                match after_loss(lost, self.repeat()) {
                    Decision::Retry(mode, failure) => self.failed_at(&node, mode, failure),
                    Decision::Fail(failure) => self.ended_at(&node, failure),
                    Decision::Done => unreachable!("a lost request has no response"),
                }
            }
        }
    }

    async fn connect(&mut self, node: &Arc<Node>) -> Result<Arc<Connection>, Failure> {
        let began = self.options.excludes_connecting.then(Instant::now);
        let connection = self.client.connection(node, began.is_none().then_some(self.until)).await?;
        self.until += began.map_or(Duration::ZERO, |began| began.elapsed());
        Ok(connection)
    }

    fn on_response(&mut self, node: &Node, coordinator: NodeId, response: Response) -> Step {
        match after_response(&response.body) {
            Decision::Done => {
                let attempts = self.trail.attempts.len() as u32 + 1;
                Step::Done(Reply { value: response.body, receipt: response.receipt, coordinator, attempts })
            }
            Decision::Retry(mode, failure) => {
                self.trail.receipt = response.receipt;
                self.failed_at(node, mode, failure)
            }
            Decision::Fail(failure) => {
                self.trail.receipt = response.receipt;
                self.ended_at(node, failure)
            }
        }
    }

    fn failed_at(&mut self, node: &Node, mode: RetryMode, failure: Failure) -> Step {
        if let (RetryMode::SameVersion { version, expires_at_ms }, Failure::Partial { answered, required }) =
            (mode, &failure)
        {
            let (acked, required) = (*answered, *required);
            self.last_version = Some(LastVersion { version, expires_at_ms, acked, required });
        }
        self.note(node, failure);
        self.tried.push(node.index);
        Step::Retry(mode)
    }

    fn ended_at(&mut self, node: &Node, failure: Failure) -> Step {
        self.note(node, failure);
        Step::Failed(self.failure())
    }

    fn note(&mut self, node: &Node, failure: Failure) {
        let attempt = Attempt { addr: node.addr().to_owned(), node: node.number(), fate: failure };
        self.trail.attempts.push(attempt);
    }

    fn is_over(&self, mode: RetryMode) -> bool {
        let attempts = &self.trail.attempts;
        let is_refusal =
            |it: &&Attempt| matches!(it.fate, Failure::Unavailable { .. } | Failure::ChangeRefused(_));
        let second = attempts.iter().filter(is_refusal).count() > 1;
        self.options.retry == Retries::Never
            || attempts.len() as u32 >= self.client.config().attempts_max
            || (mode == RetryMode::OtherNodeOnce && (second || self.options.coordinator.is_some()))
            || Instant::now() >= self.until
    }

    /// Prepares the next attempt, and waits if `mode` requires it.
    async fn prepare(&mut self, mode: RetryMode) {
        if let RetryMode::SameVersion { version, expires_at_ms } = mode {
            self.request.body.set_first_attempt(version, expires_at_ms);
        }
        if self.needs_addresses() {
            self.refresh().await;
        }
        let is_tried = |node: &Arc<Node>| self.tried.contains(&node.index);
        let everywhere = self.options.coordinator.is_some()
            || self.client.routing().candidates(self.target).iter().all(is_tried);
        if everywhere {
            self.tried.clear();
        }
        if everywhere || matches!(mode, RetryMode::AfterPause | RetryMode::SameVersion { .. }) {
            let pause = self.client.pause(self.trail.attempts.len() as u32 + self.deferrals);
            sleep_until((Instant::now() + pause).min(self.until)).await;
        }
    }

    /// Whether the second attempt has found no node either, and no other is connected: the addresses may be outdated.
    fn needs_addresses(&self) -> bool {
        matches!(
            self.trail.attempts[..],
            [_, Attempt { fate: Failure::NotReached(_) | Failure::DialTimedOut, .. }]
        ) && (self.options.coordinator.is_some()
            || !self.client.routing().candidates(self.target).iter().any(|node| node.is_connected()))
    }

    fn pick(&self, routing: &crate::routing::Routing) -> Option<Arc<Node>> {
        if let Some(number) = self.options.coordinator {
            return routing.node(number).cloned();
        }
        let now = Instant::now();
        let rotation = self.client.next_rotation();
        let untried = |node: &Node| !self.tried.contains(&node.index);
        let good = |node: &Node| untried(node) && !node.is_in_backoff(now);
        if self.needs_open_connection()
            && let Some(node) = routing.pick(self.target, rotation, |node| good(node) && node.is_connected())
        {
            return Some(node.clone());
        }
        let pick = |fits: &dyn Fn(&Node) -> bool| routing.pick(self.target, rotation, fits);
        pick(&good).or_else(|| pick(&untried)).or_else(|| pick(&|_| true)).cloned()
    }

    /// Whether more dials could use up the time or the attempts. Behind a forwarded port, only the endpoint can be reached.
    fn needs_open_connection(&self) -> bool {
        let attempts = &self.trail.attempts;
        match attempts.last().map(|attempt| &attempt.fate) {
            Some(Failure::DialTimedOut) => true,
            Some(Failure::NotReached(_)) => attempts.len() as u32 >= self.client.config().attempts_max / 2,
            // Any node knows the members, and a new connection to a far one takes several round trips.
            None => matches!(self.request.body, RequestBody::Datacenters),
            _ => false,
        }
    }

    /// The deadline of this attempt. A read that can use another node leaves half of the time for it.
    fn attempt_until(&self, nodes: usize) -> Instant {
        let alone = nodes < 2 || self.options.coordinator.is_some() || self.options.retry == Retries::Never;
        if alone || self.repeat() == Repeat::Unsafe {
            return self.until;
        }
        let now = Instant::now();
        let half = self.until.saturating_duration_since(now) / 2;
        self.until.min(now + half.max(ATTEMPT_MIN))
    }

    fn repeat(&self) -> Repeat {
        if self.request.body.is_repeatable() { Repeat::Safe } else { Repeat::Unsafe }
    }

    /// The error that describes all attempts best.
    fn failure(&mut self) -> ClientError {
        let trail = Box::new(std::mem::take(&mut self.trail));
        if let Some(LastVersion { version, expires_at_ms, acked, required }) = self.last_version.take() {
            let version = Some(version);
            return ClientError::Indeterminate { acked, required, version, expires_at_ms, trail };
        }
        // The caller repeats a change: a refusal says nothing about its first attempt.
        if let RequestBody::Change { id: ChangeId::Retry(id), .. } = self.request.body {
            let version = Some(id);
            return ClientError::Indeterminate { acked: 0, required: 0, version, expires_at_ms: None, trail };
        }
        let sent = |attempt: &&Attempt| {
            !matches!(attempt.fate, Failure::NotReached(_) | Failure::DialTimedOut | Failure::Unsent)
        };
        let responded =
            |attempt: &&Attempt| sent(attempt) && !matches!(attempt.fate, Failure::Lost | Failure::Silent);
        let last = trail.attempts.iter().rev();
        let decisive = last.clone().find(responded).or_else(|| last.clone().find(sent));
        let failure = decisive.map(|attempt| attempt.fate.clone());
        self.error_of(failure, trail)
    }

    fn error_of(&self, failure: Option<Failure>, trail: Box<Trail>) -> ClientError {
        let unanswered =
            trail.attempts.iter().any(|attempt| matches!(attempt.fate, Failure::Lost | Failure::Silent));
        let may_be_decided = matches!(&self.request.body, RequestBody::Admin(admin) if admin.applies())
            && (unanswered
                || trail.attempts.iter().any(|attempt| matches!(attempt.fate, Failure::Undecided)));
        match failure {
            // Other refusals may come from a node that has not learnt of an earlier attempt yet.
            Some(Failure::ChangeRefused(reason))
                if !may_be_decided || reason.kind == ChangeRefusedKind::Invalid =>
            {
                ClientError::ChangeRefused { reason, trail }
            }
            Some(Failure::ChangeRefused(_)) => ClientError::ChangeUndecided { trail },
            _ if may_be_decided => ClientError::ChangeUndecided { trail },
            Some(_) if unanswered && self.request.body.is_write() => {
                match self.request.body.first_attempt() {
                    Some((version, expires_at_ms)) => ClientError::Indeterminate {
                        acked: 0,
                        required: 0,
                        version: Some(version),
                        expires_at_ms,
                        trail,
                    },
                    None => ClientError::Unheard { trail },
                }
            }
            Some(Failure::Unavailable { required, alive }) => {
                ClientError::Unavailable { required, alive, trail }
            }
            Some(Failure::Partial { answered: acked, required }) if self.request.body.is_write() => {
                ClientError::Indeterminate { acked, required, version: None, expires_at_ms: None, trail }
            }
            Some(Failure::Partial { answered, required }) => {
                ClientError::ReadTimedOut { answered, required, trail }
            }
            Some(Failure::Refused(reason)) if is_temporary(&reason) => {
                ClientError::Overloaded { reason, trail }
            }
            Some(Failure::Refused(reason)) => ClientError::Rejected { reason, trail },
            Some(Failure::Lost | Failure::Silent | Failure::Undecided) => ClientError::NoAnswer { trail },
            Some(Failure::NotReached(_) | Failure::DialTimedOut | Failure::Unsent) | None => {
                ClientError::NotConnected { trail }
            }
        }
    }
}

/// Whether the refusal is temporary.
fn is_temporary(refusal: &Refusal) -> bool {
    refusal.is_overload() || matches!(refusal, Refusal::ShuttingDown | Refusal::LogFailed)
}
