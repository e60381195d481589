//! What each request is: its verb, its target, and whether it writes.
//!
//! Routing, retries, metrics and the slow log ask here instead of matching on [`RequestBody`]. No match in this file has a
//! wildcard arm, so a new request does not compile until it has answered every question.

#![deny(clippy::wildcard_enum_match_arm)]

use quorate_types::{KeyspaceId, Level, PARTITIONS, PartitionId, Version};

use super::ExpiryRequest;
use super::RequestBody::{
    self, Admin, CausalGet, CausalWrite, Change, Datacenters, Delete, Exists, Expire, Explain, Get, Outline,
    Page, Program, Put, Range, Repair, Ring, Scan, Settle, Status, Truncate, Unwatch, Users, Watch,
};
use crate::{PROTOCOL_MIN, PROTOCOL_TRANSACTIONS};

quorate_types::labels! {
    /// The name of a request in metrics and logs.
    pub Verb: Get = "get", Put = "put", Delete = "delete", Expire = "expire", Page = "page", Explain = "explain",
        Status = "status", Ring = "ring", Truncate = "truncate", Repair = "repair", Outline = "outline", Admin = "admin",
        Change = "change", Watch = "watch"
}

/// What a request concerns, which decides where it is answered. It is exhaustive, so that no router can overlook a new target.
#[derive(Debug, PartialEq, Eq)]
pub enum Target<'a, B = bytes::Bytes> {
    /// One key. The shard that owns its partition answers.
    Key(KeyspaceId, &'a B),
    /// One partition of a keyspace. The shard that owns it answers.
    Partition(KeyspaceId, PartitionId),
    /// A whole keyspace. Shard 0 answers.
    Keyspace(KeyspaceId),
    /// The members and keyspaces of the cluster. Shard 0 answers.
    Topology,
    /// The node that receives the request. Its driver answers, because no single shard can.
    Node,
}

impl<B> RequestBody<B> {
    /// What the request concerns.
    #[inline]
    pub fn target(&self) -> Target<'_, B> {
        match self {
            Get { keyspace, key, .. }
            | Exists { keyspace, key, .. }
            | Put { keyspace, key, .. }
            | Delete { keyspace, key, .. }
            | Expire { keyspace, key, .. }
            | Change { keyspace, key, .. }
            | CausalGet { keyspace, key, .. }
            | CausalWrite { keyspace, key, .. }
            | Program { keyspace, key: Some(key), .. }
            | Settle { keyspace, journal: Some(key), .. }
            | Explain { keyspace, key } => Target::Key(*keyspace, key),
            Page { keyspace, partition, .. } | Scan { keyspace, partition, .. } => {
                Target::Partition(*keyspace, *partition)
            }
            Range(range) => Target::Partition(range.keyspace, range.routing_partition()),
            Outline { bucket, .. } => Target::Partition(bucket.keyspace, bucket.partition),
            Truncate { keyspace, .. }
            | Program { keyspace, key: None, .. }
            | Settle { keyspace, journal: None, .. } => Target::Keyspace(*keyspace),
            Watch(watch) => Target::Partition(watch.query.keyspace, partition_of_watch(watch.id)),
            Unwatch { keyspace, id } => Target::Partition(*keyspace, partition_of_watch(*id)),
            Admin(_) => Target::Topology,
            Status | Ring | Datacenters | Users | Repair { .. } => Target::Node,
        }
    }

    /// The keyspace of its target.
    #[inline]
    pub fn keyspace(&self) -> Option<KeyspaceId> {
        match self.target() {
            Target::Key(id, _) | Target::Partition(id, _) | Target::Keyspace(id) => Some(id),
            Target::Topology | Target::Node => None,
        }
    }

    /// Its key, if its target is one key.
    #[inline]
    pub fn key(&self) -> Option<&B> {
        if let Target::Key(_, key) = self.target() { Some(key) } else { None }
    }

    /// Its verb, and its consistency level if it has one. `default` is called if the request leaves the level to its keyspace.
    #[inline]
    pub fn verb_and_level(&self, default: impl FnOnce() -> Option<Level>) -> (Verb, Option<Level>) {
        match self {
            Get { level, .. } | Exists { level, .. } | CausalGet { level, .. } => {
                (Verb::Get, level.or_else(default))
            }
            Put { level, .. } | CausalWrite { value: Some(_), level, .. } => {
                (Verb::Put, level.or_else(default))
            }
            Delete { level, .. } | CausalWrite { level, .. } => (Verb::Delete, level.or_else(default)),
            Page { level, .. } | Scan { level, .. } => (Verb::Page, level.or_else(default)),
            Range(range) => (Verb::Page, range.level.or_else(default)),
            Expire { write, .. } => (Verb::Expire, write.or_else(default)),
            Truncate { level, .. } => (Verb::Truncate, level.or_else(default)),
            Change { .. } | Program { .. } | Settle { .. } => (Verb::Change, None),
            Explain { .. } => (Verb::Explain, None),
            Status => (Verb::Status, None),
            Ring | Datacenters => (Verb::Ring, None),
            Repair { .. } => (Verb::Repair, None),
            Outline { .. } => (Verb::Outline, None),
            Watch(_) | Unwatch { .. } => (Verb::Watch, None),
            Admin(_) | Users => (Verb::Admin, None),
        }
    }

    /// The oldest protocol in which a node can decode it.
    pub fn protocol_min(&self) -> u16 {
        match self {
            Admin(admin) => admin.protocol_min(),
            Program { program, .. } if program.is_of_transaction() => PROTOCOL_TRANSACTIONS,
            Get { .. }
            | Put { .. }
            | Delete { .. }
            | Page { .. }
            | Explain { .. }
            | Expire { .. }
            | Truncate { .. }
            | Repair { .. }
            | Outline { .. }
            | Change { .. }
            | CausalGet { .. }
            | CausalWrite { .. }
            | Scan { .. }
            | Unwatch { .. }
            | Exists { .. }
            | Program { .. }
            | Settle { .. }
            | Status
            | Ring
            | Datacenters
            | Watch(_)
            | Range(_)
            | Users => PROTOCOL_MIN,
        }
    }
}

/// Any shard can serve a watch. This spreads watches over the shards, and brings all requests of one watch to the same one.
fn partition_of_watch(id: u64) -> PartitionId {
    PartitionId((id % PARTITIONS as u64) as u16)
}

/// The version field of a write, and its expiry field if it has one; `None` if the request has neither. It is a macro so
/// that one list serves both shared and mutable references.
macro_rules! write_fields {
    ($body:expr) => {
        match $body {
            Put { version, expiry, .. } | CausalWrite { version, expiry, .. } | Expire { version, expiry, .. } => Some((version, Some(expiry))),
            Delete { version, .. } | Truncate { version, .. }  => Some((version, None)),
            // Its id has a type of its own.
            Change { .. } => None,
            Get { .. } | Exists { .. } | CausalGet { .. } | Page { .. } | Scan { .. } | Explain { .. } | Outline { .. } => None,
            Range(_) | Watch(_) | Unwatch { .. } => None,
            // These are never sent again.
            Program { .. } | Settle { .. } => None,
            // A change of the topology has an id from its first attempt on, by which the nodes recognise a repetition.
            Admin(_) | Users | Status | Ring | Datacenters | Repair { .. } => None,
        }
    };
}

impl<B> RequestBody<B> {
    /// Whether it may write records or hold writes back.
    #[inline]
    pub fn is_write(&self) -> bool {
        write_fields!(self).is_some() || matches!(self, Change { .. } | Program { .. } | Settle { .. })
    }

    /// Whether it may be sent again after its answer was lost. A write without a version may not: the second attempt would get
    /// a new version, and could overwrite what another client wrote in between.
    pub fn is_repeatable(&self) -> bool {
        !self.is_write() || self.first_attempt().is_some()
    }

    /// For the retry of a write, the version of the first attempt and its expiry in wall milliseconds.
    pub fn first_attempt(&self) -> Option<(Version, Option<u64>)> {
        if let Change { id, .. } = self {
            return Some((id.of_first_attempt()?, None));
        }
        let (version, expiry) = write_fields!(self)?;
        Some(((*version)?, if let Some(&ExpiryRequest::AtMs(at_ms)) = expiry { Some(at_ms) } else { None }))
    }

    /// Gives a write the version of its first attempt, or none. Other requests stay as they are.
    pub fn set_version(&mut self, first: Option<Version>) {
        if let Change { id, .. } = self {
            *id = crate::ChangeId::after(first);
        } else if let Some((version, _)) = write_fields!(self) {
            *version = first;
        }
    }

    /// Turns a write into the retry of an attempt that got this version and expiry. Other requests stay as they are.
    pub fn set_first_attempt(&mut self, first: Version, expires_at_ms: Option<u64>) {
        self.set_version(Some(first));
        if let Some((_, Some(expiry))) = write_fields!(self) {
            *expiry = expires_at_ms.map_or(ExpiryRequest::Never, ExpiryRequest::AtMs);
        }
    }
}
