//! Derives the settings of each component from the configuration. Limits of the node are divided among its shards here.

use std::path::PathBuf;

use quorate_coordinator::CoordinatorConfig;
use quorate_node::ShardConfig;
use quorate_resp::{ClusterEndpoint, ClusterMap, Settings};
use quorate_store::disk::{Identity, RunOptions};
use quorate_types::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_types::{KeyspaceId, NodeId};
use quorate_wal as wal;

use crate::config::value_limit::{OwnValueLimit, RECORD_SLACK_BYTES};
use crate::config::{ByteSize, Config, NodeConfig, RespListener, SplitPolicy, SyncPolicy};
use crate::listen::bound::Bound;
use crate::shard::start_queue::ValueRoom;
use crate::state::memory_budget::MemoryBudget;
use crate::state::{NodeIdentity, NodeState};

/// The settings of shard `shard` of `shards`.
pub(crate) fn shard_config(
    all: &Config,
    identity: &NodeIdentity,
    shard: usize,
    shards: usize,
) -> ShardConfig {
    let Config { limits, reads, liveness, clock, hints, repair, log, watches, .. } = all;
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
    config.limits.value_bytes_max = own_value_limit(all).bytes;
    config.limits.record_bytes_max = all.record_bytes_max();
    config.limits.serial_page_bytes = all.scripts.serial_page_bytes.0 as usize;
    config.limits.peer_requests_max = limits.peer_requests_max.div_ceil(shards);
    config.limits.hints_pending_max = hints.hints_pending_max.div_ceil(shards) as u64;
    config.liveness.ping_every = liveness.ping_every;
    config.liveness.silent_after = liveness.silent_after;
    config.handoff.window = hints.hint_window;
    config.handoff.page_bytes_max = hints.hint_credit_bytes.0 as u32;
    config.repair.interval = repair.repair_interval;
    config.repair.purge_delay = all.purge_delay();
    config.repair.bytes_per_second = repair.background_bytes_per_second.0.div_ceil(shards as u64);
    config.membership.endpoints = all.node(&identity.name).map(NodeConfig::endpoints).unwrap_or_default();
    // The log grows by whole segments.
    config.membership.disk_margin_bytes = 2 * all.wal.segment_bytes.0;
    config.membership.gossip_every = all.gossip.gossip_every;
    config.membership.replace_after = Some(all.gossip.replace_after).filter(|after| !after.is_zero());
    config.watches.watch_prefixes_max = watches.watch_prefixes_max;
    config.watches.watch_keys_max = watches.watch_keys_max;
    config.watches.watch_bytes_max = watches.watch_bytes_max.0 as usize;
    config.watches.watches_bytes_max = within_memory(all, watches.watches_bytes_max) / shards;
    config.watches.watch_set_bytes_max = watches.watch_set_bytes_max.0 as usize;
    config.watches.watch_sets_bytes_max /= shards;
    config.watches.watch_streams_bytes_max /= shards;
    config.watches.watch_idle = watches.watch_idle;
    config.syncs_every_write = all.wal.sync == SyncPolicy::Always;
    config
}

/// The bytes of the requests of HTTP and native clients that may wait for their turn.
pub(crate) fn waiting_bytes_max(config: &Config) -> usize {
    within_memory(config, config.limits.request_bytes_max)
}

/// The memory for the values that the reads of a shard have in progress: its part of half of `clients_bytes_max`.
pub(crate) fn value_room(config: &Config, shards: usize) -> ValueRoom {
    ValueRoom {
        bytes: within_memory(config, ByteSize(u64::MAX)) as u64,
        shards,
        value_bytes_least: config.least_value_bytes_max(),
    }
}

/// The largest value that this node allows.
pub(crate) fn own_value_limit(config: &Config) -> OwnValueLimit {
    config.own_value_limit(MemoryBudget::of_this_machine(config.memory_bytes_max(), 1).bytes())
}

/// A configured limit on one kind of buffer, lowered to half of `clients_bytes_max`. The defaults suit a large machine, and
/// each alone would exceed the memory of a small one.
fn within_memory(config: &Config, limit: ByteSize) -> usize {
    let budget = MemoryBudget::of_this_machine(config.memory_bytes_max(), 1);
    (limit.0 as usize).min(budget.clients_bytes_max(config.least_value_bytes_max()) / 2)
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
    let uncompressed = config.keyspaces.iter().filter(|keyspace| !config.is_compressed(&keyspace.name));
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
    let (config, identity) = (&state.info.config, &state.identity);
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

pub(crate) fn resp_limits(config: &Config) -> quorate_resp::Limits {
    let resp = &config.resp;
    let commands_bytes_max = within_memory(config, resp.commands_bytes_max);
    quorate_resp::Limits {
        arguments_max: resp.arguments_max,
        // At most the limit of all commands together.
        command_bytes_max: resp.command_bytes_max.0.min(commands_bytes_max as u64) as u32,
        pipeline_max: resp.pipeline_max,
        split: match resp.split {
            SplitPolicy::None => quorate_resp::Split::None,
            SplitPolicy::Writes => quorate_resp::Split::Writes,
            SplitPolicy::All => quorate_resp::Split::All,
        },
        reads_max: resp.reads_max,
        output_pause_bytes: resp.output_pause_bytes.0 as usize,
        output_bytes_max: within_memory(config, resp.output_bytes_max),
        write_timeout: resp.write_timeout,
        command_timeout: resp.command_timeout,
        pipeline_bytes_max: resp.pipeline_bytes_max.0 as usize,
        commands_bytes_max,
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
    quorate_http::Limits {
        connections_max: http.connections_max,
        requests_max: http.requests_max,
        head_bytes_max: http.head_bytes_max.0 as usize,
        body_bytes_max: http.body_bytes_max.0 as usize,
        bodies_bytes_max: within_memory(config, http.bodies_bytes_max)
            .max(http.body_bytes_max.min(http.bodies_bytes_max).0 as usize),
        head_timeout: http.head_timeout,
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
    fn the_limit_of_one_command_is_at_most_that_of_all() {
        let node = "[[node]]\nid = \"n1\"\naddr = \"127.0.0.1:7381\"\n[[keyspace]]\nn = 1\n";
        let text = format!("[resp]\ncommands_bytes_max = \"100MiB\"\n{node}");
        let config = Config::parse(&text, std::path::Path::new(".")).unwrap();
        assert_eq!(resp_limits(&config).command_bytes_max, 100 << 20);
    }
}
