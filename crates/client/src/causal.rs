//! Requests with a causal context: all siblings of a key, and writes that replace what was read.

use bytes::Bytes;
use quorate_types::{CausalContext, Key, Record, Sibling, Siblings};
use quorate_wire::{RequestBody, ResponseBody};

use crate::client::keyspace;
use crate::{Client, ClientError, Options, Read, Reply, Written};

/// All values of a key. Under last write wins there is at most one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Values {
    /// The newest value, or why there is none. With siblings, deleted and expired keys are *not found*.
    pub newest: Read,
    /// The values that are concurrent with it, newest first.
    pub older: Vec<Record>,
    /// A write with this context replaces all of them.
    pub context: CausalContext,
}

impl Values {
    /// The records with a value, newest first.
    pub fn records(&self) -> impl Iterator<Item = &Record> {
        let newest = if let Read::Found(record) = &self.newest { Some(record) } else { None };
        newest.into_iter().chain(&self.older)
    }

    /// The values, newest first.
    pub fn to_vec(&self) -> Vec<Bytes> {
        self.records().filter_map(|record| record.value.clone()).collect()
    }

    fn of(body: ResponseBody) -> Option<Values> {
        if let ResponseBody::Siblings(siblings) = body {
            let Siblings { values, context } = *siblings;
            let mut records = values.iter().map(Sibling::to_record);
            let newest = records.next().map_or(Read::NotFound { expired: None }, Read::Found);
            return Some(Values { newest, older: records.collect(), context });
        }
        let newest = Read::of(body)?;
        let version = match newest {
            Read::Found(Record { version, .. }) | Read::Deleted { version } => Some(version),
            Read::NotFound { expired } => expired,
        };
        Some(Values { newest, older: Vec::new(), context: version.map(Into::into).unwrap_or_default() })
    }
}

impl Client {
    /// All values of `key`, not older than what `seen` has seen. The default context has seen nothing.
    ///
    /// [`ClientError::Overloaded`] with [`Refusal::BehindSession`](crate::Refusal::BehindSession): no replica that
    /// answers is that new.
    pub async fn get_all(
        &self,
        key: impl Into<Bytes>,
        seen: &CausalContext,
        options: &Options,
    ) -> Result<Reply<Values>, ClientError> {
        let (keyspace, key) = (keyspace(options), Key::new(key)?.into_bytes());
        let body =
            RequestBody::CausalGet { keyspace, key, level: options.level, context: Box::new(seen.clone()) };
        self.call(body, options, Values::of).await
    }

    /// Replaces what `seen` has seen of `key` by `value`; `None` deletes it. Also returns the context for the next write.
    ///
    /// Other siblings remain, except that a delete with the default context deletes all that it finds.
    pub async fn replace(
        &self,
        key: impl Into<Bytes>,
        value: Option<Bytes>,
        seen: &CausalContext,
        options: &Options,
    ) -> Result<Reply<(Written, CausalContext)>, ClientError> {
        let (keyspace, key) = (keyspace(options), Key::new(key)?.into_bytes());
        let (level, expiry, version) = (options.level, options.expiry(), options.version);
        let (value, context) = (value.map(Box::new), Box::new(seen.clone()));
        let body = RequestBody::CausalWrite { keyspace, key, value, level, expiry, version, context };
        let written = |body| match body {
            ResponseBody::SiblingWritten { outcome, context } => Some((Written::of(&outcome)?, *context)),
            ResponseBody::Write(outcome) => {
                Written::of(&outcome).map(|written| (written, written.version.into()))
            }
            _ => None,
        };
        self.call(body, options, written).await
    }

    /// The value of `key`. If it has several, `merge` gets them, newest first, and its result replaces them, with the
    /// expiry of `options`. If those name none and one of the values is permanent, the result is permanent too.
    ///
    /// Concurrent writes remain as siblings, so `merge` may get its own result again: make it idempotent, like a union.
    pub async fn resolve(
        &self,
        key: impl Into<Bytes>,
        merge: impl FnOnce(Vec<Bytes>) -> Bytes,
        options: &Options,
    ) -> Result<Reply<Option<Bytes>>, ClientError> {
        let key = key.into();
        let read = self.get_all(key.clone(), &CausalContext::default(), options).await?;
        let mut values = read.value.to_vec();
        if values.len() < 2 {
            return Ok(read.map(|_| values.pop()));
        }
        let merged = Some(merge(values));
        let is_permanent =
            options.expiry.is_none() && read.value.records().any(|it| it.expiry.at_ms.is_none());
        let options = if is_permanent { options.clone().without_expiry() } else { options.clone() };
        Ok(self.replace(key, merged.clone(), &read.value.context, &options).await?.map(|_| merged))
    }
}
