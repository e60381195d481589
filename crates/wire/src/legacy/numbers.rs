//! The cases that protocol 11 sends as a number which nobody else uses. Protocol 12 has the same bytes.

use quorate_types::{NodeId, Timestamp, Version};
use serde::{Deserialize, Serialize};

use crate::{ChangeId, ExpiryRequest};

const KEYSPACE_DEFAULT_MS: u64 = u64::MAX - 1;
/// No node issues this version.
const SENT_ONCE: Version = Version { timestamp: Timestamp(0), node: NodeId(u32::MAX) };

#[derive(Serialize, Deserialize)]
pub(crate) enum EncodedExpiry {
    Never,
    TtlMs(u64),
    AtMs(u64),
    Keep,
}

impl From<ExpiryRequest> for EncodedExpiry {
    #[inline]
    fn from(expiry: ExpiryRequest) -> EncodedExpiry {
        match expiry {
            ExpiryRequest::Never => EncodedExpiry::Never,
            // Both times end at the largest timestamp.
            ExpiryRequest::TtlMs(KEYSPACE_DEFAULT_MS) => EncodedExpiry::TtlMs(u64::MAX),
            ExpiryRequest::TtlMs(ms) => EncodedExpiry::TtlMs(ms),
            ExpiryRequest::AtMs(ms) => EncodedExpiry::AtMs(ms),
            ExpiryRequest::Keep => EncodedExpiry::Keep,
            ExpiryRequest::KeyspaceDefault => EncodedExpiry::TtlMs(KEYSPACE_DEFAULT_MS),
        }
    }
}

impl From<EncodedExpiry> for ExpiryRequest {
    #[inline]
    fn from(expiry: EncodedExpiry) -> ExpiryRequest {
        match expiry {
            EncodedExpiry::Never => ExpiryRequest::Never,
            EncodedExpiry::TtlMs(KEYSPACE_DEFAULT_MS) => ExpiryRequest::KeyspaceDefault,
            EncodedExpiry::TtlMs(ms) => ExpiryRequest::TtlMs(ms),
            EncodedExpiry::AtMs(ms) => ExpiryRequest::AtMs(ms),
            EncodedExpiry::Keep => ExpiryRequest::Keep,
        }
    }
}

impl From<ChangeId> for Option<Version> {
    fn from(id: ChangeId) -> Option<Version> {
        if id == ChangeId::SentOnce { Some(SENT_ONCE) } else { id.of_first_attempt() }
    }
}

impl From<Option<Version>> for ChangeId {
    fn from(id: Option<Version>) -> ChangeId {
        if id == Some(SENT_ONCE) { ChangeId::SentOnce } else { ChangeId::after(id) }
    }
}
