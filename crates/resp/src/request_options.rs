//! Builds the requests on one key.

use bytes::Bytes;
use quorate_types::{CausalContext, KeyspaceId, KeyspacePolicy, Level, Version};
use quorate_wire::{ChangeId, Command, ExpiryRequest, Program, RequestBody};

use crate::settings::Settings;

/// Keyspace, levels and version of requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestOptions {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) read: Option<Level>,
    pub(crate) write: Option<Level>,
    /// The version of the first attempt, if this repeats a write.
    pub(crate) version: Option<Version>,
    /// Whether requests get the contexts of the session.
    pub(crate) is_in_session: bool,
}

impl RequestOptions {
    /// Whether the majority that decides a round also meets its levels. It does not meet `ALL`, and may be in another data centre.
    pub(crate) fn is_met_by_round(self, settings: &Settings, policy: &KeyspacePolicy) -> bool {
        let datacenters = settings.about.datacenters.as_ref();
        let (write, voters) =
            datacenters.map_or((policy.write_level, policy.n), |it| (it.write_level, it.home_replicas));
        let is_met = |level: Level| {
            (datacenters.is_none() || level != Level::All && !level.uses_datacenters())
                && level.required(voters).is_ok_and(|required| required <= voters / 2 + 1)
        };
        is_met(self.write.unwrap_or(write))
            && is_met(self.read.unwrap_or(policy.read_level.in_one_datacenter()))
    }

    pub(crate) fn get(self, key: Bytes) -> RequestBody {
        if self.is_in_session {
            return self.causal_get(key, Box::default());
        }
        RequestBody::Get { keyspace: self.keyspace, key, level: self.read }
    }

    /// A read whose answer may lack the value.
    pub(crate) fn exists(self, key: Bytes) -> RequestBody {
        if self.is_in_session {
            return self.causal_get(key, Box::default());
        }
        RequestBody::Exists { keyspace: self.keyspace, key, level: self.read }
    }

    pub(crate) fn put(self, key: Bytes, value: Bytes, expiry: ExpiryRequest) -> RequestBody {
        if self.is_in_session {
            return self.causal_write(key, Some(value), expiry, Box::default());
        }
        let RequestOptions { keyspace, write: level, version, .. } = self;
        RequestBody::Put { keyspace, key, value, level, expiry, version }
    }

    pub(crate) fn delete(self, key: Bytes) -> RequestBody {
        if self.is_in_session {
            return self.causal_write(key, None, ExpiryRequest::Never, Box::default());
        }
        RequestBody::Delete { keyspace: self.keyspace, key, level: self.write, version: self.version }
    }

    pub(crate) fn causal_get(self, key: Bytes, context: Box<CausalContext>) -> RequestBody {
        RequestBody::CausalGet { keyspace: self.keyspace, key, level: self.read, context }
    }

    pub(crate) fn causal_write(
        self,
        key: Bytes,
        value: Option<Bytes>,
        expiry: ExpiryRequest,
        context: Box<CausalContext>,
    ) -> RequestBody {
        let RequestOptions { keyspace, write: level, version, .. } = self;
        RequestBody::CausalWrite {
            keyspace,
            key,
            value: value.map(Box::new),
            level,
            expiry,
            version,
            context,
        }
    }

    pub(crate) fn change(self, key: Bytes, commands: Vec<Command>) -> RequestBody {
        RequestBody::Change { keyspace: self.keyspace, key, commands, id: ChangeId::SentOnce }
    }

    pub(crate) fn program(self, key: Option<Bytes>, program: Program) -> RequestBody {
        RequestBody::Program { keyspace: self.keyspace, key, program: Box::new(program) }
    }

    pub(crate) fn expire(self, key: Bytes, expiry: ExpiryRequest) -> RequestBody {
        let RequestOptions { keyspace, read, write, .. } = self;
        RequestBody::Expire { keyspace, key, expiry, read, write, version: None }
    }
}
