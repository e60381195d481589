//! Derives the settings of each component from the configuration. Limits of the node are divided among its shards here.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_coordinator::CoordinatorConfig;
use quorate_node::ShardConfig;
use quorate_resp::{ClusterEndpoint, ClusterMap, Settings};
use quorate_store::disk::Identity;
use quorate_transport::{Tcp, TcpOptions, Transport};
use quorate_types::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_types::{KeyspaceId, NodeId, PartitionId, decode_text};
use quorate_wal as wal;

use crate::config::address::Address;
use crate::config::{Config, NodeConfig, RespListener, SyncPolicy};
use crate::error::StartError;
use crate::listen::bound::Bound;
use crate::state::{NodeIdentity, NodeState};

/// The settings of shard `shard` of `shards`.
pub(crate) fn shard_config(
    all: &Config,
    identity: &NodeIdentity,
    shard: usize,
    shards: usize,
) -> ShardConfig {
    let Config { limits, reads, liveness, clock, hints, repair, log, .. } = all;
    let mut coordinator = CoordinatorConfig::new(identity.node);
    coordinator.digest_above_bytes = reads.digest_above.0 as u32;
    coordinator.hedge.extra_percent_max = reads.hedge_percent_max;
    coordinator.requests_max = limits.requests_max.div_ceil(shards);
    coordinator.request_bytes_max = limits.request_bytes_max.0 / shards as u64;
    coordinator.slow_after = Some(log.slow_request).filter(|after| !after.is_zero());

    let mut config = ShardConfig::new(coordinator, identity.generation, shard, shards);
    config.clock.skew_max = clock.clock_skew_max;
    config.clock.skew_warn = clock.clock_skew_warn;
    config.clock.ahead = clock.clock_ahead;
    config.limits.value_bytes_max = limits.value_bytes_max.0 as u32;
    config.limits.peer_requests_max = limits.peer_requests_max.div_ceil(shards);
    config.limits.hints_pending_max = hints.hints_pending_max.div_ceil(shards) as u64;
    config.liveness.ping_every = liveness.ping_every;
    config.liveness.silent_after = liveness.silent_after;
    config.handoff.window = hints.hint_window;
    config.handoff.page_bytes_max = hints.hint_credit_bytes.0 as u32;
    config.repair.interval = repair.repair_interval;
    // At least twice the longest time that a write can be in transit, by the clock of any node.
    config.repair.purge_delay = repair.purge_delay.max(2 * (limits.request_deadline + clock.clock_skew_max));
    config.repair.bytes_per_second = repair.background_bytes_per_second.0.div_ceil(shards as u64);
    config.membership.endpoints = all.node(&identity.name).map(NodeConfig::endpoints).unwrap_or_default();
    config.membership.gossip_every = all.gossip.gossip_every;
    config.membership.replace_after = Some(all.gossip.replace_after).filter(|after| !after.is_zero());
    config
}

/// The owner that the data directory must have.
pub(crate) fn identity(config: &Config, node: NodeId, name: &str) -> Identity {
    Identity {
        cluster: config.cluster_id(),
        cluster_name: config.cluster.name.clone(),
        node,
        node_name: name.to_owned(),
    }
}

/// More than the bytes of a record beside its key and value.
const RECORD_OVERHEAD_BYTES: usize = 4096;

/// The options of the log in `dir`. A record with the largest key and value fits.
pub(crate) fn wal(config: &Config, dir: PathBuf) -> wal::Options {
    let record_bytes_max = VALUE_BYTES_MAX + KEY_BYTES_MAX + RECORD_OVERHEAD_BYTES;
    let policy = match config.wal.sync {
        SyncPolicy::Always => wal::SyncPolicy::Always,
        SyncPolicy::Interval => wal::SyncPolicy::Interval { every: config.wal.sync_interval },
        SyncPolicy::Os => wal::SyncPolicy::Os,
    };
    wal::Options::new(dir)
        .segment_bytes(config.wal.segment_bytes.0)
        .record_bytes_max(record_bytes_max as u64)
        .sync(policy)
}

pub(crate) fn transport(config: &Config) -> Arc<dyn Transport> {
    let link_queue_bytes_max = config.limits.link_queue_bytes_max.0 as usize;
    Arc::new(Tcp::new(TcpOptions { link_queue_bytes_max, ..TcpOptions::default() }))
}

/// Arguments may be this much larger than the largest value: a slightly larger key or value gets an error, and the connection
/// stays open.
const ARGUMENT_SLACK_BYTES: u64 = 64 << 10;

/// The settings of the listener for Redis clients at `port`.
pub(crate) fn resp(state: &NodeState, listener: &RespListener, port: u16) -> Result<Settings, StartError> {
    let (config, identity, ring) =
        (&state.info.config, &state.identity, Arc::clone(state.info.topology().ring()));
    let keyspace = config.keyspace(&config.resp.keyspace);
    let (name, replicas) =
        keyspace.map_or((String::new(), 1), |keyspace| (keyspace.name.clone(), keyspace.n));
    let held = PartitionId::all().filter(|&at| ring.replicas(at, replicas).contains(&identity.node)).count();
    Ok(Settings {
        limits: resp_limits(config),
        keyspace: KeyspaceId::of_name(&config.resp.keyspace),
        hash_seed: ring.seed(),
        read: listener.read,
        write: listener.write,
        password: password(&config.resp.password_file)?,
        cluster: config.resp.cluster.then(|| cluster_map(config, identity, listener, port)),
        about: quorate_resp::ServerInfo {
            node: identity.name.clone(),
            cluster: identity.cluster_name.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            port,
            keyspace: name,
            replicas,
            partitions_held: held,
            appendfsync: match config.wal.sync {
                SyncPolicy::Always => "always",
                SyncPolicy::Interval => "everysec",
                SyncPolicy::Os => "no",
            },
            names: config.nodes.iter().map(|node| (node.number(), node.id.clone())).collect(),
        },
    })
}

/// For each node, its listener with the same levels as `listener`, which is this node's at `port`.
fn cluster_map(config: &Config, identity: &NodeIdentity, listener: &RespListener, port: u16) -> ClusterMap {
    let listener_of = |node: &NodeConfig, at: &RespListener| {
        let Address { host, port } = Address::of(&at.addr)?;
        // A node that listens on all addresses is reached at the host of `addr`.
        let host = if host.is_unspecified() { Address::of(&node.addr)?.host } else { host };
        Some(ClusterEndpoint { node: node.number(), host: host.to_string(), port })
    };
    let alike = |other: &&RespListener| (other.read, other.write) == (listener.read, listener.write);
    let others = config.nodes.iter().filter(|node| node.number() != identity.node);
    let others = others.filter_map(|node| listener_of(node, node.resp_addr.0.iter().find(alike)?)).collect();
    let own = config.nodes.iter().find(|node| node.number() == identity.node);
    let host = own.and_then(|node| listener_of(node, listener)).map_or_else(String::new, |found| found.host);
    let own = ClusterEndpoint { node: identity.node, host, port };
    ClusterMap::new(config.cluster_id(), own, others)
}

fn resp_limits(config: &Config) -> quorate_resp::Limits {
    let resp = &config.resp;
    quorate_resp::Limits {
        arguments_max: resp.arguments_max,
        argument_bytes_max: (config.limits.value_bytes_max.0 + ARGUMENT_SLACK_BYTES) as u32,
        // At most the limit of all commands together.
        command_bytes_max: resp.command_bytes_max.0.min(resp.commands_bytes_max.0) as u32,
        pipeline_max: resp.pipeline_max,
        reads_max: resp.reads_max,
        output_pause_bytes: resp.output_pause_bytes.0 as usize,
        output_bytes_max: resp.output_bytes_max.0 as usize,
        write_timeout: resp.write_timeout,
        command_timeout: resp.command_timeout,
        pipeline_bytes_max: resp.pipeline_bytes_max.0 as usize,
        commands_bytes_max: resp.commands_bytes_max.0 as usize,
        ..quorate_resp::Limits::default()
    }
}

/// The host names that HTTP clients may use: all of the configuration.
fn hosts(config: &Config, bound: &Bound) -> quorate_http::Hosts {
    let addresses = config.nodes.iter().flat_map(NodeConfig::addresses);
    let named = addresses.filter_map(|(_, addr)| addr.rsplit_once(':')).map(|(host, _)| host);
    let added = config.http.hosts.0.iter().map(String::as_str);
    quorate_http::Hosts::new(bound.local_addr.ip(), named.chain(added))
}

/// The settings of the HTTP listener at `bound`.
pub(crate) fn http(
    config: &Config,
    identity: &NodeIdentity,
    bound: &Bound,
) -> (quorate_http::ServerInfo, quorate_http::Limits) {
    let http = &config.http;
    let about = quorate_http::ServerInfo {
        node: identity.name.clone(),
        cluster: identity.cluster_name.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        generation: identity.generation.0,
        names: config.nodes.iter().map(|node| (node.number(), node.id.clone())).collect(),
        keyspaces: config.keyspaces.iter().map(|keyspace| keyspace.name.clone()).collect(),
        keyspace: http.keyspace.clone(),
        hosts: hosts(config, bound),
    };
    let limits = quorate_http::Limits {
        connections_max: http.connections_max,
        requests_max: http.requests_max,
        head_bytes_max: http.head_bytes_max.0 as usize,
        body_bytes_max: http.body_bytes_max.0 as usize,
        bodies_bytes_max: http.bodies_bytes_max.0 as usize,
        head_timeout: http.head_timeout,
        body_timeout: http.body_timeout,
        write_timeout: http.write_timeout,
        subscribers_max: http.subscribers_max,
        heartbeat_every: http.heartbeat_every,
    };
    (about, limits)
}

/// The first line of the file at `path`. An empty path: no password.
pub(crate) fn password(path: &Path) -> Result<Option<Vec<u8>>, StartError> {
    if path.as_os_str().is_empty() {
        return Ok(None);
    }
    let unreadable = |source| StartError::PasswordFile { path: path.to_owned(), source };
    let bytes = std::fs::read(path).map_err(unreadable)?;
    // A byte order mark shows the encoding; other bytes are taken as they are.
    let text = decode_text(&bytes).map_or_else(|_| bytes.clone(), |text| text.into_owned().into_bytes());
    let line = text.split(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default();
    if line.is_empty() {
        return Err(unreadable(io::Error::new(io::ErrorKind::UnexpectedEof, "its first line is empty")));
    }
    Ok(Some(line.to_vec()))
}

#[cfg(test)]
mod tests {
    use quorate_types::{ClusterId, Generation};

    use super::*;

    #[test]
    fn cluster_clients_get_the_listeners_with_the_same_levels_of_all_nodes() {
        let node = |k: u8, resp: &str| {
            format!("[[node]]\nid = \"n{k}\"\naddr = \"10.0.0.{k}:7381\"\nresp_addr = \"{resp}\"\n")
        };
        let nodes = [
            node(1, "0.0.0.0:7379, 0.0.0.0:7378 read=ONE"),
            node(2, "0.0.0.0:7388 read=ONE, 0.0.0.0:7389"),
            node(3, "[::1]:7379"),
            node(4, ""),
        ];
        let text = format!("[cluster]\nname = \"c\"\n{}", nodes.concat());
        let config = Config::parse(&text, Path::new(".")).unwrap();
        let identity = NodeIdentity {
            node: NodeId::of_name("n1"),
            name: "n1".to_owned(),
            cluster: config.cluster_id(),
            cluster_name: "c".to_owned(),
            generation: Generation(1),
        };
        let listener_of = |name: &str, host: &str, port| ClusterEndpoint {
            node: NodeId::of_name(name),
            host: host.to_owned(),
            port,
        };
        let map = |own: ClusterEndpoint, others| ClusterMap::new(ClusterId::of_name("c"), own, others);
        let listeners = &config.nodes[0].resp_addr.0;
        let plain = vec![listener_of("n2", "10.0.0.2", 7389), listener_of("n3", "::1", 7379)];
        assert_eq!(
            cluster_map(&config, &identity, &listeners[0], 7379),
            map(listener_of("n1", "10.0.0.1", 7379), plain)
        );
        let at_one = vec![listener_of("n2", "10.0.0.2", 7388)];
        assert_eq!(
            cluster_map(&config, &identity, &listeners[1], 7378),
            map(listener_of("n1", "10.0.0.1", 7378), at_one)
        );
    }

    #[test]
    fn the_limit_of_one_command_is_at_most_that_of_all() {
        let node = "[[node]]\nid = \"n1\"\naddr = \"127.0.0.1:7381\"\n[[keyspace]]\nn = 1\n";
        let text = format!("[resp]\ncommands_bytes_max = \"100MiB\"\n{node}");
        let config = Config::parse(&text, Path::new(".")).unwrap();
        assert_eq!(resp_limits(&config).command_bytes_max, 100 << 20);
    }

    #[test]
    fn a_password_is_the_first_line_however_the_file_was_saved() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("password");
        let read = |bytes: &[u8]| {
            std::fs::write(&file, bytes).unwrap();
            password(&file).ok().flatten()
        };
        for saved in
            [&b"s3 cret"[..], b"s3 cret\n", b"s3 cret\r\nnote", b"s3 cret\r", b"\xef\xbb\xbfs3 cret\n"]
        {
            assert_eq!(read(saved).as_deref(), Some(&b"s3 cret"[..]), "{saved:?}");
        }
        assert_eq!(read(b"\xff\xfea\0b\0\r\0\n\0").as_deref(), Some(&b"ab"[..]));
        assert_eq!(read(b"\xe4\xff\n").as_deref(), Some(&b"\xe4\xff"[..]));
        assert_eq!(read(b"\r\nsecret"), None);
    }
}
