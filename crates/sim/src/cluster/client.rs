//! The responses that clients get from a simulated cluster.

use bytes::Bytes;
use quorate_types::{KeyspaceId, Level, Version, WriteOutcome};
use quorate_wire::{ChangeId, Command, ExpiryRequest, Failure, RequestBody};

pub use super::responses::ClientResponse;

/// The response to a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteResult {
    /// Its outcome.
    Outcome(WriteOutcome),
    /// It has failed, and nothing was done.
    Failed(Failure),
}

impl WriteResult {
    /// Its version, if it was written.
    pub fn version(&self) -> Option<Version> {
        match self {
            WriteResult::Outcome(WriteOutcome::Written { version, .. }) => Some(*version),
            _ => None,
        }
    }

    /// Whether it was written at its level.
    pub fn is_written(&self) -> bool {
        self.version().is_some()
    }
}

/// An increment by 1 that the client sends only once.
pub(crate) fn increment_body(keyspace: KeyspaceId, key: Bytes) -> RequestBody {
    RequestBody::Change { keyspace, key, commands: vec![Command::Increment(1)], id: ChangeId::SentOnce }
}

/// A put of a value that never expires.
pub(crate) fn put_body(keyspace: KeyspaceId, key: Bytes, value: Bytes, level: Level) -> RequestBody {
    RequestBody::Put { keyspace, key, value, level: Some(level), expiry: ExpiryRequest::Never, version: None }
}
