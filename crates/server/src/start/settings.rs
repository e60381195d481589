//! Derives the settings of the node's storage and listeners from the configuration.

use std::path::PathBuf;

use quorate_resp::{ClusterEndpoint, ClusterMap, Settings};
use quorate_store::disk::{Identity, RunOptions};
use quorate_types::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_types::{KeyspaceId, NodeId, host_and_port};
use quorate_wal as wal;

use crate::listen::bound::Bound;
use crate::shard::settings::{resp_limits, within_memory};
use crate::state::{NodeIdentity, NodeState};
use quorate_config::RECORD_SLACK_BYTES;
use quorate_config::{Compression, Config, NodeConfig, RespListener, SyncPolicy};

/// The owner that the data directory must have.
pub(crate) fn identity(config: &Config, node: NodeId, name: &str) -> Identity {
    Identity {
        cluster: config.cluster_id(),
        cluster_name: config.cluster.name.clone(),
        node,
        node_name: name.to_owned(),
    }
}

/// The options of the log in `dir`. A record with the largest key and value fits.
pub(crate) fn wal(config: &Config, dir: PathBuf) -> wal::Options {
    let record_bytes_max =
        VALUE_BYTES_MAX + 2 * KEY_BYTES_MAX + quorate_wire::CHAIN_BYTES_MAX + RECORD_SLACK_BYTES;
    let policy = match config.wal.sync {
        SyncPolicy::Always => wal::SyncPolicy::Always,
        SyncPolicy::Interval => wal::SyncPolicy::Interval { every: config.wal.sync_interval },
        SyncPolicy::Os => wal::SyncPolicy::Os,
    };
    wal::Options::new(dir)
        .segment_bytes(config.wal.segment_bytes.0)
        .spare_segments_max(spare_segments_max(config.wal.segment_bytes.0))
        .record_bytes_max(record_bytes_max as u64)
        .sync(policy)
}

pub(crate) fn runs(config: &Config) -> RunOptions {
    let uncompressed = config.keyspaces.iter().filter(|keyspace| keyspace.compression == Compression::None);
    RunOptions {
        uncompressed: uncompressed.map(|keyspace| KeyspaceId::of_name(&keyspace.name)).collect(),
        free_bytes_min: 2 * config.wal.segment_bytes.0,
    }
}

/// Spares of 256 MiB, so that a busy log reuses files between checkpoints instead of zeroing new ones. Small segments are
/// chosen for small disks, and get few.
fn spare_segments_max(segment_bytes: u64) -> usize {
    let wanted = if segment_bytes < 16 << 20 { 0 } else { (256 << 20) / segment_bytes };
    wal::SPARE_SEGMENTS_MAX.max(wanted as usize)
}

/// The settings of the listener for Redis clients at `port`, without what each shard adds from the topology and the
/// limit on values.
pub(crate) fn resp(state: &NodeState, listener: &RespListener, port: u16) -> Settings {
    let (config, identity) = (&state.settings.current(), &state.identity);
    Settings {
        limits: resp_limits(config),
        keyspace: KeyspaceId::of_name(&config.resp.keyspace),
        hash_seed: identity.cluster.0,
        read: listener.read,
        write: listener.write,
        password: None,
        cluster: config.resp.cluster.then(|| cluster_map(config, identity, listener, port)),
        about: quorate_resp::ServerInfo {
            node: identity.name.clone(),
            cluster: identity.cluster_name.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            port,
            keyspace: config.resp.keyspace.clone(),
            databases: config.resp.databases.all(&config.resp.keyspace),
            replicas: 1,
            purge_delay: config.purge_delay(),
            system_memory_bytes: crate::state::memory_budget::physical_bytes().unwrap_or(0),
            appendfsync: match config.wal.sync {
                SyncPolicy::Always => "always",
                SyncPolicy::Interval => "everysec",
                SyncPolicy::Os => "no",
            },
            ..quorate_resp::ServerInfo::default()
        },
    }
}

/// The map with only `listener`, which is this node's at `port`.
fn cluster_map(config: &Config, identity: &NodeIdentity, listener: &RespListener, port: u16) -> ClusterMap {
    let own = config.node(&identity.name).and_then(|node| listener.endpoint(identity.node, &node.addr));
    let host = own.map_or_else(String::new, |found| found.host);
    ClusterMap::new(identity.cluster, ClusterEndpoint { node: identity.node, host, port }, Vec::new())
}

/// The host names that HTTP clients may use: all of the configuration.
fn hosts(config: &Config, bound: &Bound) -> quorate_http::Hosts {
    let addresses = config.nodes.iter().flat_map(NodeConfig::addresses);
    let named = addresses.filter_map(|(_, addr)| host_and_port(addr)).map(|(host, _)| host);
    let added = config.http.hosts.0.iter().map(String::as_str);
    quorate_http::Hosts::new(bound.local_addr.ip(), named.chain(added))
}

/// What the HTTP listener at `bound` knows of its node.
pub(crate) fn http_info(config: &Config, identity: &NodeIdentity, bound: &Bound) -> quorate_http::ServerInfo {
    quorate_http::ServerInfo {
        node: identity.name.clone(),
        cluster: identity.cluster_name.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        generation: identity.generation.0,
        keyspace: config.http.keyspace.clone(),
        hosts: hosts(config, bound),
    }
}

pub(crate) fn admin_limits(config: &Config) -> quorate_http::Limits {
    quorate_http::Limits { connections_max: config.admin.connections_max, ..http_limits(config) }
}

pub(crate) fn http_limits(config: &Config) -> quorate_http::Limits {
    let http = &config.http;
    // Up to 0.7.0, `head_timeout` was the only limit for idle connections.
    let has_one_timeout = config.is_set("http.head_timeout") && !config.is_set("http.idle_timeout");
    quorate_http::Limits {
        connections_max: http.connections_max,
        requests_max: http.requests_max,
        head_bytes_max: http.head_bytes_max.0 as usize,
        body_bytes_max: http.body_bytes_max.0 as usize,
        bodies_bytes_max: within_memory(config, http.bodies_bytes_max)
            .max(http.body_bytes_max.min(http.bodies_bytes_max).0 as usize),
        head_timeout: http.head_timeout,
        idle_timeout: if has_one_timeout { http.head_timeout } else { config.http.idle_timeout },
        body_timeout: http.body_timeout,
        write_timeout: http.write_timeout,
        subscribers_max: http.subscribers_max,
        heartbeat_every: http.heartbeat_every,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_timeout_that_is_set_alone_also_limits_idle_connections() {
        for (keys, seconds) in [
            ("", (30, 75)),
            ("head_timeout = '5s'", (5, 5)),
            ("idle_timeout = '10m'", (30, 600)),
            ("head_timeout = '5s'\nidle_timeout = '75s'", (5, 75)),
        ] {
            let text =
                format!("[[node]]\nid = 'n1'\naddr = '127.0.0.1:1'\n[[keyspace]]\nn = 1\n[http]\n{keys}");
            let limits = http_limits(&Config::parse(&text, std::path::Path::new("")).unwrap());
            assert_eq!((limits.head_timeout.as_secs(), limits.idle_timeout.as_secs()), seconds, "{keys}");
        }
    }
}
