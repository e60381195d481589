//! Options of a request.

use std::time::Duration;

use quorate_types::{KeyspaceId, Level, NodeId, Version};
use quorate_wire::ExpiryRequest;

/// Options of a request. The default: levels of the keyspace, no receipt, any coordinator, safe retries.
///
/// A call ignores the options that mean nothing to it, so that a program can pass the same ones to all calls.
///
/// | option | applies to | ignored by |
/// |---|---|---|
/// | [`keyspace`](Self::keyspace) | all calls on keys, and `truncate` | reports, `repair`, `outline`, changes of the topology |
/// | [`level`](Self::level) | `get`, `put`, `delete`, `truncate`, `page`, scans, `range`, `get_all`, `replace`, `resolve`, sessions; the writes of `transact`, which reach at least a majority | all others. Conditional writes, `increment`, `atomically`, `watch` and `mirror` always use a majority |
/// | [`ttl`](Self::ttl), [`expires_at_ms`](Self::expires_at_ms), [`without_expiry`](Self::without_expiry) | the value that `put`, `create`, `update`, `replace`, `resolve` or a session writes; a counter that `increment` creates | all others. The commands of `atomically` and the puts of `transact` have their own expiries |
/// | [`version`](Self::version) | all writes of keys, and `truncate`. `transact` refuses it | all others |
/// | [`with_receipt`](Self::with_receipt) | the [`Reply`](crate::Reply) of a read or write, and its error | reports, changes of the topology, `transact`, `watch`, `mirror`. Scans and `range` have a receipt only in an error |
/// | [`without_room_check`](Self::without_room_check) | changes of the topology, and their dry runs | all others |
/// | [`deadline`](Self::deadline), [`excluding_connection_time`](Self::excluding_connection_time), [`coordinator`](Self::coordinator), [`without_retries`](Self::without_retries) | all calls | |
///
/// A deadline is for one request. So it begins again with each page of a scan or range, with each answer to a watch or mirror, and
/// with the write of `resolve`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    pub(crate) keyspace: Option<KeyspaceId>,
    pub(crate) level: Option<Level>,
    pub(crate) deadline: Option<Duration>,
    pub(crate) coordinator: Option<NodeId>,
    pub(crate) receipt: Receipts,
    pub(crate) retry: Retries,
    pub(crate) expiry: Option<ExpiryRequest>,
    pub(crate) version: Option<Version>,
    pub(crate) skips_room_check: bool,
    pub(crate) excludes_connecting: bool,
}

/// Whether the reply has a receipt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Receipts {
    /// No.
    #[default]
    None,
    /// Yes.
    Wanted,
}

/// Whether a failed request is retried.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Retries {
    /// If it is safe: nothing was sent, or the request is a read or has a version.
    #[default]
    Safe,
    /// Never.
    Never,
}

impl Options {
    /// Sets the keyspace; the default is `default`.
    #[must_use]
    pub fn keyspace(self, name: &str) -> Options {
        Options { keyspace: Some(KeyspaceId::of_name(name)), ..self }
    }

    /// Sets the consistency level; the default is that of the keyspace.
    #[must_use]
    pub fn level(self, level: Level) -> Options {
        Options { level: Some(level), ..self }
    }

    /// Sets the deadline, including retries.
    #[must_use]
    pub fn deadline(self, deadline: Duration) -> Options {
        Options { deadline: Some(deadline), ..self }
    }

    /// Does not count the time for connecting towards the deadline, so that a short one also suits a distant node.
    /// `connect_timeout` limits that time.
    #[must_use]
    pub fn excluding_connection_time(self) -> Options {
        Options { excludes_connecting: true, ..self }
    }

    /// Sets the coordinator, which may be in any data centre.
    #[must_use]
    pub fn coordinator(self, node: NodeId) -> Options {
        Options { coordinator: Some(node), ..self }
    }

    /// Requests a receipt.
    #[must_use]
    pub fn with_receipt(self) -> Options {
        Options { receipt: Receipts::Wanted, ..self }
    }

    /// Disables retries.
    #[must_use]
    pub fn without_retries(self) -> Options {
        Options { retry: Retries::Never, ..self }
    }

    /// For changes of the topology: accepts a change whose copies don't fit into the disk or memory of a member. The moves to
    /// that member pause until it has room.
    #[must_use]
    pub fn without_room_check(self) -> Options {
        Options { skips_room_check: true, ..self }
    }

    /// Sets the time to live of a written value, or of a new counter.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Options {
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        Options { expiry: Some(ExpiryRequest::TtlMs(ttl_ms)), ..self }
    }

    /// Sets when a written value or a new counter expires, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn expires_at_ms(self, at_ms: u64) -> Options {
        Options { expiry: Some(ExpiryRequest::AtMs(at_ms)), ..self }
    }

    /// Lets a written value or a new counter never expire, even in a keyspace with a default time to live.
    #[must_use]
    pub fn without_expiry(self) -> Options {
        Options { expiry: Some(ExpiryRequest::Never), ..self }
    }

    pub(crate) fn expiry(&self) -> ExpiryRequest {
        self.expiry.unwrap_or(ExpiryRequest::KeyspaceDefault)
    }

    /// For writes: repeats the write that got this version. Set the absolute expiry of that reply, too.
    #[must_use]
    pub fn version(self, version: Version) -> Options {
        Options { version: Some(version), ..self }
    }
}
