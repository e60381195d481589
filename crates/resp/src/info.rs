//! `INFO`: the fields of Redis that apply here, and the section `Kv`.

use std::fmt::Write;

use quorate_auth::Rights;
use quorate_commands::OwnedArgs;
use quorate_types::KeyspaceId;
use quorate_wire::{Figure, KeyspaceStatus, NodeStatus};

use crate::login::Login;
use crate::settings::{REDIS_VERSION, ServerInfo};

/// The requested sections.
#[derive(Clone, Debug)]
pub(crate) struct Sections {
    names: OwnedArgs,
    may_observe: bool,
    /// The numbers and keyspaces of the databases that the user may know of.
    pub(crate) databases: Vec<(usize, String)>,
}

/// The sections that every user gets: clients read them when they connect.
const FOR_ALL_USERS: [&str; 4] = ["server", "persistence", "replication", "cluster"];

impl Sections {
    /// Sections by name, in any case; the default ones if `names` is empty.
    pub(crate) fn new(names: OwnedArgs, login: &Login, about: &ServerInfo) -> Sections {
        let may_observe = login.unaudited().contains(Rights::OBSERVE);
        let may_read = |name| login.rights_in(KeyspaceId::of_name(name)).contains(Rights::READ);
        let visible = about.numbered_keyspaces().filter(|(_, name)| may_observe || may_read(name));
        Sections {
            names,
            may_observe,
            databases: visible.map(|(number, name)| (number, name.to_owned())).collect(),
        }
    }

    pub(crate) fn is_named(&self, word: &str) -> bool {
        let names = self.names.args();
        (0..names.len()).any(|at| names.is(at, word))
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        let (names, is_named) = (self.names.args(), |word| self.is_named(word));
        // As in Redis, the statistics of commands are not among the default sections.
        let by_default = name != "commandstats" && (names.len() == 0 || is_named("default"));
        let is_requested = by_default || ["all", "everything", name].into_iter().any(is_named);
        let has_databases = name == "keyspace" && !self.databases.is_empty();
        is_requested && (self.may_observe || has_databases || FOR_ALL_USERS.contains(&name))
    }
}

/// A line of the section `Keyspace`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyCount {
    pub(crate) database: usize,
    pub(crate) keys: u64,
    pub(crate) expires: u64,
}

/// The data of the reply.
pub(crate) struct View<'a> {
    pub(crate) about: &'a ServerInfo,
    /// `standalone` or `cluster`.
    pub(crate) mode: &'static str,
    pub(crate) status: &'a NodeStatus,
    pub(crate) wall_ms: u64,
    /// The commands, the received bytes and the sent bytes per second.
    pub(crate) rates: [u64; 3],
    /// An estimate of the number of keys in the selected database.
    pub(crate) keys: u64,
    /// The databases to list.
    pub(crate) databases: &'a [KeyCount],
    /// The fields of the section `Commandstats`.
    pub(crate) commands: Vec<(String, String)>,
}

type Field<'a> = (&'a str, String);

fn borrowed(fields: &[(String, String)]) -> Vec<Field<'_>> {
    fields.iter().map(|(name, value)| (name.as_str(), value.clone())).collect()
}

impl View<'_> {
    pub(crate) fn text(&self, sections: &Sections) -> String {
        let databases = self.keyspace();
        let all: [(&str, Vec<Field<'_>>); 11] = [
            ("Server", self.server()),
            ("Clients", self.clients()),
            ("Memory", self.memory()),
            ("Persistence", self.persistence()),
            ("Stats", self.stats()),
            ("Replication", replication()),
            ("CPU", self.cpu()),
            ("Commandstats", borrowed(&self.commands)),
            ("Cluster", vec![("cluster_enabled", u8::from(self.mode == "cluster").to_string())]),
            ("Keyspace", borrowed(&databases)),
            ("Kv", self.kv()),
        ];
        let mut text = String::new();
        for (name, fields) in all.iter().filter(|(name, _)| sections.has(&name.to_lowercase())) {
            let gap = if text.is_empty() { "" } else { "\r\n" };
            let _ = write!(text, "{gap}# {name}\r\n");
            for (field, value) in fields {
                let _ = write!(text, "{field}:{value}\r\n");
            }
        }
        text
    }

    fn figure(&self, figure: Figure) -> String {
        figure.of(self.status).unwrap_or(0).to_string()
    }

    fn server(&self) -> Vec<Field<'_>> {
        let seconds = self.status.uptime_ms / 1_000;
        vec![
            ("redis_version", REDIS_VERSION.to_owned()),
            ("server_name", "quorate".to_owned()),
            ("kv_version", self.about.version.clone()),
            ("kv_selected", self.about.keyspace.clone()),
            ("redis_mode", self.mode.to_owned()),
            ("os", std::env::consts::OS.to_owned()),
            ("arch_bits", usize::BITS.to_string()),
            ("process_id", self.figure(Figure::ProcessId)),
            (
                "run_id",
                format!(
                    "{:016x}{:08x}{:016x}",
                    self.status.cluster.0, self.status.node.0, self.status.generation.0
                ),
            ),
            ("tcp_port", self.about.port.to_string()),
            ("server_time_usec", (self.wall_ms * 1_000).to_string()),
            ("uptime_in_seconds", seconds.to_string()),
            ("uptime_in_days", (seconds / 86_400).to_string()),
        ]
    }

    fn clients(&self) -> Vec<Field<'_>> {
        vec![
            ("connected_clients", self.figure(Figure::RespConnections)),
            ("maxclients", self.figure(Figure::RespConnectionsMax)),
            ("blocked_clients", self.figure(Figure::RequestsBlocked)),
        ]
    }

    /// Resident memory of the process, and the size of keys and values.
    fn memory(&self) -> Vec<Field<'_>> {
        let bytes: u64 = self.status.keyspaces.iter().map(|keyspace| keyspace.bytes).sum();
        let resident = Figure::ProcessResidentBytes.of(self.status);
        let (used, (maxmemory, policy)) = (resident.unwrap_or(bytes), self.about.eviction());
        let peak = Figure::ProcessPeakBytes.of(self.status).unwrap_or(0).max(used);
        let human = |bytes: u64| format!("{:.2}M", bytes as f64 / f64::from(1 << 20));
        let mut fields = vec![
            ("used_memory", used.to_string()),
            ("used_memory_human", human(used)),
            ("used_memory_peak", peak.to_string()),
            ("used_memory_peak_human", human(peak)),
            ("used_memory_peak_perc", format!("{:.2}%", 100.0 * used as f64 / peak.max(1) as f64)),
            ("used_memory_dataset", bytes.to_string()),
            ("total_system_memory", self.about.system_memory_bytes.to_string()),
            ("total_system_memory_human", human(self.about.system_memory_bytes)),
            ("maxmemory", maxmemory),
            ("maxmemory_policy", policy),
            // Redis divides the resident memory by `used_memory`, and here they are the same.
            ("mem_fragmentation_ratio", "1.00".to_owned()),
        ];
        fields.extend(resident.map(|bytes| ("used_memory_rss", bytes.to_string())));
        fields
    }

    fn persistence(&self) -> Vec<Field<'_>> {
        let status = if self.status.wal.failed.is_some() { "err" } else { "ok" };
        vec![
            ("loading", "0".to_owned()),
            ("aof_enabled", "1".to_owned()),
            ("aof_last_write_status", status.to_owned()),
        ]
    }

    fn stats(&self) -> Vec<Field<'_>> {
        let [commands, received, sent] = self.rates;
        let kib = |bytes: u64| format!("{:.2}", bytes as f64 / 1024.0);
        let evicted: u64 = self.status.keyspaces.iter().filter_map(|keyspace| keyspace.evicted_keys).sum();
        vec![
            ("total_connections_received", self.figure(Figure::RespConnectionsAccepted)),
            ("total_commands_processed", self.figure(Figure::RespCommands)),
            ("instantaneous_ops_per_sec", commands.to_string()),
            ("total_net_input_bytes", self.figure(Figure::ClientBytesIn)),
            ("total_net_output_bytes", self.figure(Figure::ClientBytesOut)),
            ("instantaneous_input_kbps", kib(received)),
            ("instantaneous_output_kbps", kib(sent)),
            ("rejected_connections", self.figure(Figure::RespConnectionsMaxHit)),
            ("expired_keys", self.figure(Figure::ValuesExpired)),
            ("evicted_keys", evicted.to_string()),
            ("keyspace_hits", self.figure(Figure::RespHits)),
            ("keyspace_misses", self.figure(Figure::RespMisses)),
            ("pubsub_channels", self.figure(Figure::Channels)),
            ("pubsub_patterns", self.figure(Figure::ChannelPatterns)),
            ("pubsubshard_channels", self.figure(Figure::ShardedChannels)),
            ("total_error_replies", self.figure(Figure::RespErrors)),
            ("acl_access_denied_auth", self.figure(Figure::RespAuthFailures)),
        ]
    }

    fn cpu(&self) -> Vec<Field<'_>> {
        let seconds =
            |(name, ms): (_, Figure)| Some((name, format!("{:.6}", ms.of(self.status)? as f64 / 1e3)));
        let fields = [("used_cpu_sys", Figure::ProcessSystemMs), ("used_cpu_user", Figure::ProcessUserMs)];
        fields.into_iter().filter_map(seconds).collect()
    }

    fn keyspace(&self) -> Vec<(String, String)> {
        // Metrics exporters require all three fields. For Redis too, an `avg_ttl` of 0 means that it is not known.
        let line = |KeyCount { database, keys, expires }: &KeyCount| {
            (format!("db{database}"), format!("keys={keys},expires={expires},avg_ttl=0"))
        };
        self.databases.iter().map(line).collect()
    }

    fn kv(&self) -> Vec<Field<'_>> {
        let peers = &self.status.peers;
        let hints: u64 = self.status.hints.iter().map(|hint| hint.durable).sum();
        let mut fields = vec![
            ("kv_cluster", self.about.cluster.clone()),
            ("kv_node", self.about.node.clone()),
            ("kv_keyspace", self.about.keyspace.clone()),
            ("kv_replicas", self.about.replicas.to_string()),
            ("kv_nodes", (peers.len() + 1).to_string()),
            ("kv_nodes_up", (peers.iter().filter(|peer| peer.alive).count() + 1).to_string()),
            ("kv_ring", format!("{:016x}", self.status.ring_hash)),
            ("kv_hints_held", hints.to_string()),
            ("kv_wal_sync", self.status.wal.sync.clone()),
            ("kv_wal_sync_us", self.status.wal.sync_us.to_string()),
            ("kv_keys_estimated", self.keys.to_string()),
        ];
        fields.extend(
            self.about.datacenters.as_ref().map(|datacenters| ("kv_datacenter", datacenters.local.clone())),
        );
        let selected = self.status.keyspaces.iter().find(|keyspace| keyspace.name == self.about.keyspace);
        if let Some(KeyspaceStatus { cache: Some(cache), evicted_keys, .. }) = selected {
            let figures = [
                ("kv_cache_hits", cache.hits),
                ("kv_cache_misses", cache.misses),
                ("kv_cache_evicted_keys", evicted_keys.unwrap_or(0)),
                ("kv_cache_oldest_key_age_ms", cache.oldest_age_ms),
            ];
            fields.extend(figures.map(|(name, value)| (name, value.to_string())));
        }
        fields
    }
}

/// Every node takes writes: for Redis clients it is a master without replicas.
fn replication() -> Vec<Field<'static>> {
    vec![("role", "master".to_owned()), ("connected_slaves", "0".to_owned())]
}
