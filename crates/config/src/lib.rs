//! The configuration: defaults, then `cluster.toml`, then the environment, then flags.
//!
//! Invariants:
//! - every [`Config`] is valid: each value is in its range, and none contradicts another;
//! - a configuration with an error is refused as a whole, with all its errors and their lines and columns;
//! - unknown keys are refused;
//! - the origin of every value is known.
//!
//! ```
//! use quorate_config::Config;
//!
//! let text = "[cluster]\nname = \"demo\"\n[[node]]\nid = \"n1\"\naddr = \"127.0.0.1:7381\"\n[[keyspace]]\nn = 1\n";
//! let config = Config::parse(text, std::path::Path::new(".")).unwrap();
//! assert_eq!(config.limits.request_deadline.as_secs(), 2);
//! ```

#![forbid(unsafe_code)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_types::limits::SHARDS_MAX;
use quorate_types::{ClusterId, NodeId, toml_text};

mod address;
mod check;
mod databases;
mod datacenters;
mod discovery;
mod error;
mod hosts;
mod input_limit;
mod keyspace;
mod listeners;
mod log_filter;
mod overlay;
mod reader;
mod reload;
mod render;
mod section;
mod security;
mod seeds;
mod sentinel;
mod setting;
mod suggest;
mod table;
mod topology;
mod unsupported;
mod value_limit;

pub use address::{Address, Host, is_hidden, is_listenable};
pub use discovery::{NodeUnknown, SYSTEM_DATA_DIR, default_file};
pub use error::{ConfigError, Origin, Problem, ProblemKind};
pub use hosts::HostNames;
pub use input_limit::InputLimit;
pub use keyspace::KeyspaceConfig;
pub use listeners::{RespListener, RespListeners};
pub use log_filter::{LogError, parse_log_filter};
pub use overlay::{Flag, Overlay};
pub use quorate_types::ReadRepairPolicy;
pub use reload::{ReloadPlan, Started};
pub use render::{EffectiveValue, reference, render_default};
pub use section::KeyInfo;
pub use security::{Exposed, path_for_node};
pub use setting::{Setting, Written, duration_from_text, duration_to_text};
pub use table::{
    AdminConfig, AuditConfig, AuthConfig, CheckpointConfig, ClockConfig, ClusterConfig, Compression,
    HintsConfig, HttpConfig, LimitsConfig, LivenessConfig, LogConfig, LogFormat, NodeConfig, ReadsConfig,
    RepairConfig, RespConfig, SecurityConfig, ServerConfig, SplitPolicy, SyncPolicy, TlsConfig, TlsMode,
    WalConfig,
};
pub use value_limit::{OwnValueLimit, RECORD_SLACK_BYTES, REQUEST_SLACK_BYTES};

use section::Section;

const LIGHT_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

/// A checked configuration of a cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// What all nodes agree on.
    pub cluster: ClusterConfig,
    /// The nodes, in the order of the file; see [`Config::has_member_list`].
    pub nodes: Vec<NodeConfig>,
    /// The keyspaces, in the order of the file; one named `default` if the file has none.
    pub keyspaces: Vec<KeyspaceConfig>,
    /// The process.
    pub server: ServerConfig,
    /// The `[limits]` section.
    pub limits: LimitsConfig,
    /// Settings for Redis clients.
    pub resp: RespConfig,
    /// Settings for HTTP clients.
    pub http: HttpConfig,
    /// Settings of the listener for operators.
    pub admin: AdminConfig,
    /// Certificates, and which connections use TLS.
    pub tls: TlsConfig,
    /// How users are authenticated.
    pub auth: AuthConfig,
    /// The audit log.
    pub audit: AuditConfig,
    /// The `[security]` section.
    pub security: SecurityConfig,
    /// How reads are coordinated.
    pub reads: ReadsConfig,
    /// How failed peers are detected.
    pub liveness: LivenessConfig,
    /// The `[clock]` section.
    pub clock: ClockConfig,
    /// The log.
    pub wal: WalConfig,
    /// When checkpoints are written.
    pub checkpoint: CheckpointConfig,
    /// How writes are kept for replicas that missed them.
    pub hints: HintsConfig,
    /// Repair and removal of deleted keys.
    pub repair: RepairConfig,
    /// Which log lines are written, and in which format.
    pub log: LogConfig,
    /// Whether flags describe a node that is not in the file.
    has_unlisted_node: bool,
    /// Whether the node may found a cluster.
    pub may_bootstrap: bool,
    /// The zone that the node keeps in place of the configured one.
    pub kept_zone: Option<String>,
    file: Option<PathBuf>,
    origins: BTreeMap<String, Origin>,
}

impl Config {
    /// The file at `path` with the process's environment (`KV__SECTION__KEY`) over it.
    pub fn load(path: &Path) -> Result<Config, ConfigError> {
        Config::load_with(path, &Overlay::of_process())
    }

    /// The file at `path` with `overlay` over it.
    pub fn load_with(path: &Path, overlay: &Overlay) -> Result<Config, ConfigError> {
        let bytes = InputLimit::CONFIG
            .read_file(path)
            .map_err(|source| ConfigError::Unreadable { path: path.to_owned(), source })?;
        let text = toml_text(&bytes).map_err(|not_text| ConfigError::of_bytes(path, not_text))?;
        let base_dir = path.parent().unwrap_or(Path::new(""));
        Config::build(&text, Some(path), base_dir, overlay)
    }

    /// `text` alone; its relative paths are relative to `base_dir`.
    pub fn parse(text: &str, base_dir: &Path) -> Result<Config, ConfigError> {
        Config::build(text, None, base_dir, &Overlay::default())
    }

    /// `text` with `overlay` over it.
    pub fn parse_with(text: &str, base_dir: &Path, overlay: &Overlay) -> Result<Config, ConfigError> {
        Config::build(text, None, base_dir, overlay)
    }

    fn build(
        text: &str,
        file: Option<&Path>,
        base_dir: &Path,
        overlay: &Overlay,
    ) -> Result<Config, ConfigError> {
        let mut config = Config::empty(file);
        let mut reader = reader::Reader::new(text, file);
        reader.read_into(&mut config);
        let mut problems = reader.problems;
        if config.keyspaces.is_empty() {
            config.push("keyspace");
        }
        // After a syntax error there are no nodes, and variables for them would seem to be unknown.
        if !problems.iter().any(|problem| matches!(problem.wrong, ProblemKind::Syntax { .. })) {
            problems.extend(overlay.apply(&mut config));
        }
        config.resolve_paths(base_dir, overlay);
        config.derive_copies();
        // Values with errors would be reported twice.
        if problems.is_empty() {
            problems = check::problems(&config);
        }
        if problems.is_empty() { Ok(config) } else { Err(ConfigError::Invalid { problems }) }
    }

    /// The cluster's id, which is also the seed of the token hash.
    pub fn cluster_id(&self) -> ClusterId {
        ClusterId::of_name(&self.cluster.name)
    }

    /// The node with this id.
    pub fn node(&self, id: &str) -> Option<&NodeConfig> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// The node with this number.
    pub fn node_by_number(&self, number: NodeId) -> Option<&NodeConfig> {
        self.nodes.iter().find(|node| node.number() == number)
    }

    /// The keyspace of this name.
    pub fn keyspace(&self, name: &str) -> Option<&KeyspaceConfig> {
        self.keyspaces.iter().find(|keyspace| keyspace.name == name)
    }

    /// The shards of a replica on this machine: what is configured, or one for every two cores, at most 8.
    ///
    /// The other cores are for sockets, syncs, checkpoints, HTTP and local clients. On two cores a second shard gains nothing, and
    /// costs up to twice the processor time, since requests cross between the shards. A GET that crosses takes 5 µs longer.
    pub fn shards(&self) -> usize {
        match self.server.shards {
            0 => std::thread::available_parallelism().map_or(1, |cores| shards_on(cores.get())),
            shards => shards,
        }
    }

    /// The time between two checkpoints under a light load, if they may be deferred.
    pub fn light_checkpoint_interval(&self) -> Option<Duration> {
        // If the log is never synced, a later checkpoint would let a power loss take more writes.
        let may_defer = !self.is_set("checkpoint.checkpoint_interval") && self.wal.sync != SyncPolicy::Os;
        // The first cursor of a watch is as old as the last checkpoint, and becomes invalid with the purge of a later deletion.
        may_defer.then(|| LIGHT_CHECKPOINT_INTERVAL.min(self.purge_delay() / 4))
    }

    /// Where a listener binds that others reach at `addr`.
    pub fn listen_addr(&self, addr: &str) -> String {
        match (Host::of(&self.server.listen_host), Address::of(addr)) {
            (Some(host), Some(Address { port, .. })) => Address { host, port }.to_string(),
            _ => addr.to_owned(),
        }
    }

    /// The file it was read from.
    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// Where the value of `path` (`limits.request_deadline`, `node.n1.addr`) comes from.
    pub fn origin(&self, path: &str) -> Origin {
        self.origins.get(path).cloned().unwrap_or(Origin::Default)
    }

    /// Sets default directories, and resolves relative paths against that of the file.
    fn resolve_paths(&mut self, base_dir: &Path, overlay: &Overlay) {
        for node in &mut self.nodes {
            let is_named = !node.data_dir.as_os_str().is_empty();
            if !is_named && !node.id.is_empty() {
                node.data_dir = Path::new("data").join(&node.id);
                if let Some((dir, origin)) = discovery::service_data_dir(&node.id, base_dir, overlay) {
                    node.data_dir = dir;
                    self.origins.insert(format!("node.{}.data_dir", node.id), origin);
                }
            }
            let origin = self.origins.get(&format!("node.{}.data_dir", node.id));
            let from_flag = is_named && matches!(origin, Some(Origin::Flag(_) | Origin::Env(_)));
            if !from_flag && !node.data_dir.as_os_str().is_empty() {
                // By components, so that `./d` and `d` are one folder.
                node.data_dir = base_dir.join(&node.data_dir).components().collect();
            }
        }
        let Config { resp, tls, auth, audit, .. } = self;
        let files = [
            &mut resp.password_file,
            &mut tls.ca,
            &mut tls.cert,
            &mut tls.key,
            &mut tls.client_ca,
            &mut auth.users_file,
            &mut audit.file,
        ];
        for file in files.into_iter().filter(|file| !file.as_os_str().is_empty()) {
            *file = base_dir.join(&file);
        }
    }

    /// Every table with its path (`limits`, `node.n1`), in the order of the sample file.
    fn tables(&self) -> Vec<(String, &dyn Section)> {
        let mut tables: Vec<_> = self.singles().map(|table| (table.name().to_owned(), table)).collect();
        let nodes = self.nodes.iter().map(|node| (format!("node.{}", node.id), node as _));
        let keyspaces =
            self.keyspaces.iter().map(|keyspace| (format!("keyspace.{}", keyspace.name), keyspace as _));
        let at = tables.iter().take_while(|(name, _)| name == "cluster").count();
        tables.splice(at..at, nodes.chain(keyspaces));
        tables
    }

    /// Adds an empty table to the list `name`. Returns its index.
    fn push(&mut self, name: &str) -> usize {
        if name == "node" {
            self.nodes.push(NodeConfig::default());
            self.nodes.len() - 1
        } else {
            self.keyspaces.push(KeyspaceConfig::default());
            self.keyspaces.len() - 1
        }
    }

    fn listed(&mut self, name: &str, index: usize) -> Option<&mut dyn Section> {
        Some(if name == "node" { self.nodes.get_mut(index)? } else { self.keyspaces.get_mut(index)? })
    }

    fn problem_at(&self, path: &str, wrong: ProblemKind) -> Problem {
        let table = path.rsplit_once('.').map_or("", |(table, _)| table);
        let origin = self.origins.get(path).or_else(|| self.origins.get(table)).cloned();
        Problem { file: self.file.clone(), origin: origin.unwrap_or(Origin::Default), wrong }
    }
}

/// Lists the sections that a file has once, in the order in which they are shown.
macro_rules! singles {
    ($($section:ident: $Section:ty),*) => {
        /// The settings that follow a reload.
        fn reloadable() -> impl Iterator<Item = &'static section::Reloadable> {
            [$(<$Section>::RELOADABLE),*].into_iter().flatten().flatten()
        }

        impl Config {
            fn empty(file: Option<&Path>) -> Config {
                let (file, origins) = (file.map(Path::to_owned), BTreeMap::new());
                let (nodes, keyspaces, has_unlisted_node, may_bootstrap, kept_zone) = Default::default();
                Config {
                    $($section: Default::default(),)*
                    nodes, keyspaces, has_unlisted_node, may_bootstrap, kept_zone, file, origins,
                }
            }

            fn singles(&self) -> impl Iterator<Item = &dyn Section> {
                [$(&self.$section as &dyn Section),*].into_iter()
            }

            fn single(&mut self, name: &str) -> Option<&mut dyn Section> {
                [$(&mut self.$section as &mut dyn Section),*].into_iter().find(|section| section.name() == name)
            }
        }
    };
}
singles!(
    cluster: ClusterConfig, server: ServerConfig, limits: LimitsConfig, resp: RespConfig, http: HttpConfig, admin: AdminConfig,
    tls: TlsConfig, auth: AuthConfig, audit: AuditConfig, security: SecurityConfig, reads: ReadsConfig, liveness: LivenessConfig,
    clock: ClockConfig, wal: WalConfig, checkpoint: CheckpointConfig, hints: HintsConfig, repair: RepairConfig, log: LogConfig
);

fn shards_on(cores: usize) -> usize {
    cores.div_ceil(2).min(SHARDS_MAX)
}

#[cfg(test)]
mod tests;
