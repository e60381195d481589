//! Settings of a listener for Redis clients.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{Evict, KeyspaceId, Level, NodeId, Notifications};

use crate::Limits;
use crate::cluster::ClusterMap;

/// The version of Redis that the supported commands emulate.
pub const REDIS_VERSION: &str = "7.2.0";

/// One listener's settings, shared by its connections.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The limits of a connection.
    pub limits: Limits,
    /// The keyspace of the selected database.
    pub keyspace: KeyspaceId,
    /// The seed of the token hash.
    pub hash_seed: u64,
    /// The level of reads; `None`: that of the keyspace.
    pub read: Option<Level>,
    /// The level of writes; `None`: that of the keyspace.
    pub write: Option<Level>,
    /// The password of `AUTH` for [`Connection::new`](crate::Connection::new); `None`: no authentication.
    pub password: Option<Vec<u8>>,
    /// The nodes for cluster clients; `None`: cluster support is disabled.
    pub cluster: Option<ClusterMap>,
    /// The node, for replies.
    pub about: ServerInfo,
}

impl Settings {
    /// The size of the largest string that any key can get.
    pub(crate) fn string_bytes_max(&self) -> usize {
        let bytes = self.limits.value_bytes_max;
        if self.about.is_serial { quorate_serial::string_bytes_max(bytes) } else { bytes }
    }

    /// `standalone` or `cluster`.
    pub(crate) fn mode(&self) -> &'static str {
        if self.cluster.is_some() { "cluster" } else { "standalone" }
    }
}

/// The node and its keyspace, for replies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub struct ServerInfo {
    /// The node's name in the configuration.
    pub node: String,
    /// The cluster's name.
    pub cluster: String,
    /// The version of this software.
    pub version: String,
    /// The port of the listener.
    pub port: u16,
    /// The keyspace's name.
    pub keyspace: String,
    /// The keyspace of each database, beginning with that of the listener.
    pub databases: Vec<String>,
    /// How many replicas a key has.
    pub replicas: usize,
    /// Whether the keyspace keeps concurrent writes as siblings.
    pub has_siblings: bool,
    /// The size of the keyspace, if it is a cache.
    pub cache_bytes_max: Option<u64>,
    /// What a serial keyspace evicts, and its quota of bytes.
    pub evict: (Evict, u64),
    /// Whether the keyspace is serial.
    pub is_serial: bool,
    /// Whether it is an ordinary keyspace in which a transaction may use any keys.
    pub has_transactions: bool,
    /// The setting of this name. A write has ended half of it after the time of its version.
    pub purge_delay: Duration,
    /// Whether the keyspace is ordered.
    pub is_ordered: bool,
    /// Whether the cluster is one node with one shard. The runner then knows all keys and subscribers.
    pub is_alone: bool,
    /// The events that the keyspace announces.
    pub notifications: Notifications,
    /// For the selected keyspace and for that of each database, the number of partitions of which the node holds a copy.
    pub partitions_held: BTreeMap<String, usize>,
    /// The same keyspaces, as far as they exist.
    pub existing: BTreeMap<String, DatabaseSettings>,
    /// The physical memory of the machine.
    pub system_memory_bytes: u64,
    /// The sync policy as a value of Redis' `appendfsync`.
    pub appendfsync: &'static str,
    /// The names of the members.
    pub names: BTreeMap<NodeId, String>,
    /// `None` if the cluster has only one data centre.
    pub datacenters: Option<DatacenterSettings>,
}

/// What the commands on all databases need to know of each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabaseSettings {
    /// Whether its keyspace is serial.
    pub is_serial: bool,
    /// Whether it refuses to be flushed.
    pub is_protected: bool,
    /// The events that it announces.
    pub notifications: Notifications,
}

/// What commands need to know in a cluster with several data centres.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatacenterSettings {
    /// The name of the node's data centre.
    pub local: String,
    /// The data centre of each member.
    pub of_members: BTreeMap<NodeId, String>,
    /// The keyspace's default level of writes.
    pub write_level: Level,
    /// How many replicas of a key decide a compare-and-set: those in the keyspace's home, or else all.
    pub home_replicas: usize,
}

impl ServerInfo {
    /// Redis' settings `maxmemory` and `maxmemory-policy` for the keyspace. The policies with `lrm` evict the keys that were
    /// modified longest ago.
    pub(crate) fn eviction(&self) -> (String, String) {
        let (bytes_max, policy) = match (self.cache_bytes_max, self.evict) {
            (Some(bytes_max), _) | (_, (Evict::All, bytes_max)) => (bytes_max, "allkeys-lrm"),
            (_, (Evict::Expiring, bytes_max)) => (bytes_max, "volatile-lrm"),
            _ => (0, "noeviction"),
        };
        (bytes_max.to_string(), policy.to_owned())
    }

    /// The name of the keyspace of database 0.
    pub(crate) fn listener_keyspace(&self) -> &str {
        self.databases.first().unwrap_or(&self.keyspace)
    }

    /// The keyspace to which channels belong. As in Redis, they are the same in all databases.
    pub(crate) fn channels_keyspace(&self) -> KeyspaceId {
        KeyspaceId::of_name(self.listener_keyspace())
    }

    /// The number of the selected database, or the first unused number if its keyspace has none.
    pub(crate) fn database(&self) -> usize {
        self.databases.iter().take_while(|name| **name != self.keyspace).count()
    }

    /// The keyspace of each database with its number, and the selected one if it is none of them.
    pub(crate) fn numbered_keyspaces(&self) -> impl Iterator<Item = (usize, &str)> {
        let names = || self.databases.iter().chain([&self.keyspace]).map(String::as_str);
        names()
            .enumerate()
            .filter(move |(number, name)| !names().take(*number).any(|earlier| earlier == *name))
    }

    /// The databases that exist besides the selected one.
    pub(crate) fn other_databases(&self) -> impl Iterator<Item = (&String, &DatabaseSettings)> {
        self.existing.iter().filter(|(name, _)| **name != self.keyspace)
    }

    /// The number of partitions of `keyspace` of which the node holds a copy.
    pub(crate) fn partitions_of(&self, keyspace: &str) -> usize {
        self.partitions_held.get(keyspace).copied().unwrap_or(0)
    }

    /// The name of `node`, or else its number.
    pub(crate) fn name(&self, node: NodeId) -> String {
        self.names.get(&node).cloned().unwrap_or_else(|| node.to_string())
    }

    /// The name and number of `node`, and its data centre if there are several.
    pub(crate) fn named(&self, node: NodeId) -> String {
        let datacenter = self.datacenters.as_ref().and_then(|datacenters| datacenters.of_members.get(&node));
        let place = datacenter.map_or_else(String::new, |name| format!(" in {name}"));
        self.names.get(&node).map_or_else(|| node.to_string(), |name| format!("{name} {node}{place}"))
    }
}
