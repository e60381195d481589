//! Errors of requests, with all attempts and the state of the data.

use std::fmt;
use std::sync::Arc;

use quorate_transport::TransportError;
use quorate_types::{KeyInvalid, NodeId, Receipt, Refusal, Version};
use quorate_wire::{ChangeRefused, WireError};
use thiserror::Error;

/// A failed attempt at one node.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// The address of the node.
    pub addr: String,
    /// Its number, if known.
    pub node: Option<NodeId>,
    /// Why it failed.
    pub fate: Failure,
}

/// Why an attempt failed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Failure {
    /// Connecting failed; nothing was sent.
    NotReached(Arc<TransportError>),
    /// Connecting timed out; nothing was sent.
    DialTimedOut,
    /// The connection closed before the request was sent.
    Unsent,
    /// The connection closed before the response.
    Lost,
    /// The response timed out.
    Silent,
    /// The node refused it.
    Refused(Refusal),
    /// Too few replicas are alive; nothing was sent to them.
    Unavailable {
        /// Needed.
        required: u8,
        /// Believed alive.
        alive: u8,
    },
    /// Too few replicas responded in time.
    Partial {
        /// Replicas that responded.
        answered: u8,
        /// Needed.
        required: u8,
    },
    /// The node refused a change of members or keyspaces.
    ChangeRefused(ChangeRefused),
    /// The members did not decide on a change in time.
    Undecided,
}

impl Failure {
    /// Whether the node refused the handshake: it belongs to another cluster, has too many clients, or wants other credentials.
    pub fn was_turned_away(&self) -> bool {
        matches!(self, Failure::NotReached(error) if matches!(**error, TransportError::HandshakeRefused { .. } | TransportError::Tls { .. }))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::NotReached(error) => write!(f, "{error}"),
            Failure::DialTimedOut => f.write_str("connection timed out"),
            Failure::Unsent => f.write_str("connection closed before the request was sent"),
            Failure::Lost => f.write_str("connection closed before the response"),
            Failure::Silent => f.write_str("response timed out"),
            Failure::Refused(refusal) => write!(f, "{refusal}"),
            Failure::ChangeRefused(why) => f.write_str(&why.problem),
            Failure::Undecided => f.write_str("no decision in time"),
            Failure::Unavailable { required, alive } => {
                write!(f, "replicas needed: {required}, alive: {alive}; nothing was sent")
            }
            Failure::Partial { answered, required } => {
                write!(f, "{answered} of {required} replicas answered")
            }
        }
    }
}

impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.addr, self.fate)
    }
}

/// All attempts of a request.
#[derive(Clone, Debug, Default)]
pub struct Trail {
    /// Failed attempts, in order.
    pub attempts: Vec<Attempt>,
    /// The receipt of the last response, if requested.
    pub receipt: Option<Box<Receipt>>,
}

/// The state of the data after a failed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataState {
    /// Nothing was sent; nothing was changed.
    NothingSent,
    /// It was a read; nothing was changed.
    NothingChanged,
    /// It was not applied and never will be.
    NotApplied,
    /// It may be applied.
    Unknown,
}

/// A request failed; [`ClientError::data_state`] is the state of the data.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ClientError {
    /// No node could be reached; nothing was sent.
    #[error("no node could be reached: {}", attempts_text(trail))]
    NotConnected {
        /// All attempts.
        trail: Box<Trail>,
    },
    /// Fewer replicas than the level needs are alive. Nothing was sent.
    #[error("replicas needed: {required}, alive: {alive}{}", cause_text(trail))]
    Unavailable {
        /// Needed.
        required: u8,
        /// Believed alive.
        alive: u8,
        /// All attempts.
        trail: Box<Trail>,
    },
    /// All nodes tried are overloaded or shutting down; nothing was sent.
    #[error("{reason}")]
    Overloaded {
        /// The last refusal.
        reason: Refusal,
        /// All attempts.
        trail: Box<Trail>,
    },
    /// Too few replicas acknowledged a write: it may be applied.
    #[error("{acked} of {required} replicas acknowledged the write{}", cause_text(trail))]
    Indeterminate {
        /// Acknowledged.
        acked: u8,
        /// Needed.
        required: u8,
        /// Its version; repeat the write with it. `None` if the coordinator did not respond.
        version: Option<Version>,
        /// The absolute expiry to repeat it with.
        expires_at_ms: Option<u64>,
        /// All attempts.
        trail: Box<Trail>,
    },
    /// The coordinator of a write did not respond: it may be applied, its version is unknown.
    #[error("no response from the coordinator: {}", attempts_text(trail))]
    Unheard {
        /// All attempts.
        trail: Box<Trail>,
    },
    /// Too few replicas answered a read in time.
    #[error("{answered} of {required} replicas answered in time{}", cause_text(trail))]
    ReadTimedOut {
        /// Replicas that answered.
        answered: u8,
        /// Needed.
        required: u8,
        /// All attempts.
        trail: Box<Trail>,
    },
    /// No response to a read.
    #[error("no response: {}", attempts_text(trail))]
    NoAnswer {
        /// All attempts.
        trail: Box<Trail>,
    },
    /// The request was refused; it was not applied and never will be.
    #[error("{reason}")]
    Rejected {
        /// Why.
        reason: Refusal,
        /// All attempts.
        trail: Box<Trail>,
    },
    /// Invalid key; nothing was sent.
    #[error(transparent)]
    Key(#[from] KeyInvalid),
    /// The request is too large for any node, or has a field that none accepts; nothing was sent.
    #[error("the request can't be sent, so nothing was written: {}", unencodable_text(.0))]
    Unencodable(WireError),
    /// Unknown coordinator; nothing was sent.
    #[error("the cluster has no node {node}")]
    UnknownCoordinator {
        /// The node in the options.
        node: NodeId,
    },
    /// The data centre of the client does not exist, or was removed; nothing was sent.
    #[error("the cluster has no data centre {name:?}; connect to one of {}", known.join(", "))]
    UnknownDatacenter {
        /// The name of the client's data centre.
        name: String,
        /// The data centres of the cluster.
        known: Vec<String>,
    },
    /// Unexpected response type: a bug in the node or this library. The request may be applied.
    #[error("unexpected response type from {addr}")]
    Nonsense {
        /// The node.
        addr: String,
    },
    /// A change of members or keyspaces was refused; nothing was changed.
    #[error("{reason}")]
    ChangeRefused {
        /// Why, and what to do.
        reason: ChangeRefused,
        /// All attempts.
        trail: Box<Trail>,
    },
    /// A change of members or keyspaces may still be made; the history in the topology shows it if so.
    #[error("the change was not decided in time and may still be made: {}", attempts_text(trail))]
    ChangeUndecided {
        /// All attempts.
        trail: Box<Trail>,
    },
}

fn unencodable_text(error: &WireError) -> String {
    let WireError::FrameTooLarge { bytes, bytes_max } = error else { return error.to_string() };
    format!("its values have {bytes} bytes; a whole request has at most {bytes_max} bytes")
}

fn cause_text(trail: &Trail) -> String {
    let cause = trail.receipt.as_deref().and_then(Receipt::cause_of_failure);
    cause.map_or_else(String::new, |cause| format!(": {cause}"))
}

fn attempts_text(trail: &Trail) -> String {
    let lines: Vec<String> = trail.attempts.iter().map(ToString::to_string).collect();
    if lines.is_empty() { "the deadline passed first".to_owned() } else { lines.join("; ") }
}

impl ClientError {
    /// Why a node has refused the request, if that is the error.
    #[doc(hidden)]
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            ClientError::Rejected { reason, .. } | ClientError::Overloaded { reason, .. } => Some(reason),
            _ => None,
        }
    }

    /// The state of the data.
    pub fn data_state(&self) -> DataState {
        match self {
            ClientError::NotConnected { .. }
            | ClientError::Unavailable { .. }
            | ClientError::Overloaded { .. }
            | ClientError::Key(_)
            | ClientError::Unencodable(_)
            | ClientError::UnknownDatacenter { .. }
            | ClientError::UnknownCoordinator { .. } => DataState::NothingSent,
            ClientError::Rejected { .. } | ClientError::ChangeRefused { .. } => DataState::NotApplied,
            ClientError::ReadTimedOut { .. } | ClientError::NoAnswer { .. } => DataState::NothingChanged,
            ClientError::Indeterminate { .. }
            | ClientError::Unheard { .. }
            | ClientError::ChangeUndecided { .. }
            | ClientError::Nonsense { .. } => DataState::Unknown,
        }
    }

    /// All attempts, if any.
    pub fn trail(&self) -> Option<&Trail> {
        match self {
            ClientError::NotConnected { trail }
            | ClientError::Unavailable { trail, .. }
            | ClientError::Overloaded { trail, .. }
            | ClientError::Indeterminate { trail, .. }
            | ClientError::Unheard { trail }
            | ClientError::ReadTimedOut { trail, .. }
            | ClientError::NoAnswer { trail }
            | ClientError::ChangeRefused { trail, .. }
            | ClientError::ChangeUndecided { trail }
            | ClientError::Rejected { trail, .. } => Some(trail),
            _ => None,
        }
    }
}
