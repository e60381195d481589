//! Sessions: read your writes, monotonic reads and writes, and writes that follow reads; for each key, at any level.
//!
//! Source: Terry et al., Session Guarantees for Weakly Consistent Replicated Data (1994).

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use quorate_types::{CausalContext, KeyspaceId};

use crate::client::keyspace;
use crate::{Client, ClientError, Options, Reply, Values, Written};

/// A sequence of requests, each of which follows what the earlier ones have read and written of its key.
///
/// Sessions share the connections of their client: use one for each user or task.
pub struct Session {
    client: Client,
    /// The context of each key, and the number of its last use.
    seen: HashMap<(KeyspaceId, Bytes), (CausalContext, u64)>,
    by_use: BTreeMap<u64, (KeyspaceId, Bytes)>,
    forgotten: u64,
}

impl Client {
    /// A session that has seen nothing.
    pub fn session(&self) -> Session {
        Session { client: self.clone(), seen: HashMap::new(), by_use: BTreeMap::new(), forgotten: 0 }
    }
}

impl Session {
    /// The keys that it remembers. Beyond that it forgets the least recently used one.
    pub const KEYS_MAX: usize = 65_536;

    /// The values of `key`, not older than what the session has seen. Fails as [`Client::get_all`] does.
    pub async fn get(
        &mut self,
        key: impl Into<Bytes>,
        options: &Options,
    ) -> Result<Reply<Values>, ClientError> {
        let key = key.into();
        let reply = self.client.get_all(key.clone(), &self.context(&key, options), options).await?;
        // A purged key has no version, but other replicas may still have older values.
        if reply.value.context.version().is_some() {
            self.set_context(key, reply.value.context.clone(), options);
        }
        Ok(reply)
    }

    /// Replaces what the session has seen of `key`.
    pub async fn put(
        &mut self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        options: &Options,
    ) -> Result<Reply<Written>, ClientError> {
        self.write(key.into(), Some(value.into()), options).await
    }

    /// Deletes what the session has seen of `key`; all values if it has seen none.
    pub async fn delete(
        &mut self,
        key: impl Into<Bytes>,
        options: &Options,
    ) -> Result<Reply<Written>, ClientError> {
        self.write(key.into(), None, options).await
    }

    /// What it has seen of `key` in the keyspace of `options`.
    pub fn context(&self, key: impl AsRef<[u8]>, options: &Options) -> CausalContext {
        let place = (keyspace(options), Bytes::copy_from_slice(key.as_ref()));
        self.seen.get(&place).map(|(context, _)| context.clone()).unwrap_or_default()
    }

    /// Continues from the context of another session, or from the version of a conditional write. The default resets the key.
    pub fn set_context(&mut self, key: impl AsRef<[u8]>, context: CausalContext, options: &Options) {
        let place = (keyspace(options), Bytes::copy_from_slice(key.as_ref()));
        let number = self.by_use.last_key_value().map_or(0, |(last, _)| last + 1);
        self.by_use.insert(number, place.clone());
        if let Some((_, earlier)) = self.seen.insert(place, (context, number)) {
            self.by_use.remove(&earlier);
        } else if self.seen.len() > Session::KEYS_MAX
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.seen.remove(&oldest);
            self.forgotten += 1;
        }
    }

    /// How often it forgot a key because of [`Session::KEYS_MAX`]. The next read of such a key may be stale.
    pub fn forgotten(&self) -> u64 {
        self.forgotten
    }

    async fn write(
        &mut self,
        key: Bytes,
        value: Option<Bytes>,
        options: &Options,
    ) -> Result<Reply<Written>, ClientError> {
        let mut seen = self.context(&key, options);
        let reply = self.client.replace(key.clone(), value, &seen, options).await?;
        seen.merge(&reply.value.1);
        self.set_context(key, seen, options);
        Ok(reply.map(|(written, _)| written))
    }
}
