//! The first step of a write in a keyspace with siblings: a replica issues its dot. That writes nothing.

use bytes::Bytes;
use quorate_types::{CausalContext, Dot, KeyspaceId, Version};
use serde::{Deserialize, Serialize};

/// A write that needs a dot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DotRequest {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key.
    pub key: Bytes,
    /// What the write replaces.
    pub context: CausalContext,
    /// The length of its value; `None`: a delete.
    pub value_bytes: Option<u32>,
    /// The version of the first attempt, if this is a retry.
    pub version: Option<Version>,
}

/// The answer to a [`DotRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedDot {
    /// The dot.
    pub dot: Dot,
    /// The context of the request with that dot, and with those of expired values. The write gets a larger version.
    pub context: CausalContext,
}
