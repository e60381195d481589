//! Decides which node serves a watch, and which errors end it.
//!
//! A watch stays at its node while that works. Otherwise it tries the nodes of its data centre in rounds, each node once.

use std::time::Duration;

use quorate_transport::TransportError;
use quorate_types::{NodeId, Refusal, Scope};
use quorate_wire::{HandshakeRefusal, WatchEvent};
use tokio::time::Instant;

use crate::inner::Inner;
use crate::node::Node;
use crate::routing::Target;
use crate::{Attempt, ClientError, Failure, Options, Retries};

/// How long a watch stays at a node that reaches too few replicas.
const STALL_MAX: Duration = Duration::from_secs(3);

/// The node of one watch, and the nodes that have failed it.
#[derive(Default)]
pub(super) struct Failover {
    /// The coordinator that the caller has chosen.
    pinned: Option<NodeId>,
    retries: Retries,
    current: Option<NodeId>,
    /// The nodes that were left in this round.
    tried: Vec<NodeId>,
    /// An error that ends the watch unless another node answers in this round.
    refusal: Option<ClientError>,
    stalled_since: Option<Instant>,
    has_begun: bool,
}

impl Failover {
    pub(super) fn new(client: &Inner, options: &Options) -> Failover {
        let mut failover =
            Failover { pinned: options.coordinator, retries: options.retry, ..Failover::default() };
        failover.current = failover.untried(client);
        failover
    }

    /// The node for the next request; `None` if the client knows no member.
    pub(super) fn node(&self) -> Option<NodeId> {
        self.current
    }

    /// Takes the events of a response, and leaves a node that has been stalled for too long.
    pub(super) fn on_response(&mut self, client: &Inner, events: &[WatchEvent], cursor: Option<&str>) {
        (self.has_begun, self.refusal) = (true, None);
        let now = Instant::now();
        for event in events {
            match event {
                WatchEvent::Stalled => self.stalled_since = self.stalled_since.or(Some(now)),
                WatchEvent::Synced => (self.stalled_since, self.tried) = (None, Vec::new()),
                // The listing advances, and another node would have to begin it again.
                _ if cursor.is_none() => self.stalled_since = self.stalled_since.and(Some(now)),
                _ => {}
            }
        }
        if self.stalled_since.is_some_and(|since| now >= since + STALL_MAX) {
            self.leave_node(client);
        }
    }

    /// Leaves the node after a failed request. Returns the cause of a stall if the reader should hear of one, or the error
    /// that ends the watch.
    pub(super) fn on_error(
        &mut self,
        client: &Inner,
        error: ClientError,
    ) -> Result<Option<ClientError>, ClientError> {
        if self.retries == Retries::Never || !(self.is_temporary(&error) || self.is_refusal(&error)) {
            return Err(error);
        }
        let is_round_over = self.leave_node(client);
        let mut cause = Some(error);
        if let Some(refusal) = cause.take_if(|error| self.is_refusal(error)) {
            self.refusal = Some(refusal);
        }
        match self.refusal.take_if(|_| is_round_over) {
            Some(refusal) => Err(refusal),
            None => Ok(cause.filter(|_| self.has_begun || is_round_over)),
        }
    }

    /// Selects the next node, and returns whether that begins a new round.
    fn leave_node(&mut self, client: &Inner) -> bool {
        self.tried.extend(self.current);
        (self.current, self.stalled_since) = (self.untried(client), None);
        let is_round_over = self.current.is_none();
        if is_round_over {
            self.tried.clear();
            self.current = self.untried(client);
        }
        is_round_over
    }

    fn untried(&self, client: &Inner) -> Option<NodeId> {
        if self.pinned.is_some() {
            return self.pinned.filter(|_| self.tried.is_empty());
        }
        let (routing, rotation, now) = (client.routing(), client.next_rotation(), Instant::now());
        let is_untried = |node: &Node| node.number().is_some_and(|number| !self.tried.contains(&number));
        let healthy =
            routing.pick(Target::Local, rotation, |node| is_untried(node) && !node.is_in_backoff(now));
        healthy.or_else(|| routing.pick(Target::Local, rotation, is_untried))?.number()
    }

    /// Whether another node or a later attempt may succeed.
    fn is_temporary(&self, error: &ClientError) -> bool {
        use Refusal::{CatchingUp, DeadlinePassed, NotReplica, RingMismatch, Unreachable};
        match error {
            ClientError::NotConnected { .. }
            | ClientError::NoAnswer { .. }
            | ClientError::Overloaded { .. }
            | ClientError::Rejected {
                reason: CatchingUp | DeadlinePassed | NotReplica | RingMismatch { .. } | Unreachable,
                ..
            } => true,
            ClientError::UnknownCoordinator { .. } => self.pinned.is_none(),
            _ => false,
        }
    }

    /// Whether a node does not accept the credentials, has no room for a new watch, or does not offer watches.
    fn is_refusal(&self, error: &ClientError) -> bool {
        match error {
            ClientError::NotConnected { trail } => trail.attempts.iter().any(wants_other_credentials),
            ClientError::Overloaded { reason, .. } => reason.is_overload() && !self.has_begun,
            // A node with an empty disk says this too, until it has heard from its cluster.
            ClientError::Rejected { reason, .. } => reason.scope() == Scope::Request,
            _ => false,
        }
    }
}

fn wants_other_credentials(attempt: &Attempt) -> bool {
    use HandshakeRefusal::{Certificate, LoginFailed, LoginRequired, TlsRequired};
    let Failure::NotReached(error) = &attempt.fate else { return false };
    let TransportError::HandshakeRefused { refusal, .. } = &**error else { return false };
    matches!(refusal, Certificate { .. } | LoginFailed | LoginRequired | TlsRequired)
}
