//! Derives the settings of a shard from the configuration. Limits of the node are divided among its shards here.

use quorate_coordinator::CoordinatorConfig;
use quorate_node::{ShardConfig, ValueRoom};
use quorate_types::ByteSize;
use quorate_types::limits::SMALL_VALUE_BYTES_MAX;

use crate::state::NodeIdentity;
use crate::state::memory_budget::MemoryBudget;
use quorate_config::OwnValueLimit;
use quorate_config::{Config, NodeConfig, SplitPolicy, SyncPolicy};

/// What one link may have unacknowledged however small the budget is: twice the writes that a Redis client has in progress.
const LINK_OUTSTANDING_BYTES_MIN: usize = 16 << 20;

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
    coordinator.value_bytes_warn = limits.value_bytes_warn.0 as usize;
    coordinator.hedge.extra_percent_max = reads.hedge_percent_max;
    coordinator.requests_max = limits.requests_max.div_ceil(shards);
    coordinator.request_bytes_max = limits.request_bytes_max.0 / shards as u64;
    coordinator.slow_after = Some(log.slow_request).filter(|after| !after.is_zero());

    let mut config = ShardConfig::new(coordinator, identity.generation, shard, shards);
    config.clock.skew_max = clock.clock_skew_max;
    config.clock.skew_warn = clock.clock_skew_warn;
    config.clock.ahead = clock.clock_ahead;
    if !all.is_set("clock.clock_ahead") {
        config.clock = config.clock.with_early_idling();
        // Each burst of writes after a pause then waits for a ceiling, and must not be refused for that.
        config.limits.clock_parked_max =
            config.limits.clock_parked_max.max(limits.requests_max.div_ceil(shards));
    }
    config.limits.value_bytes_max = own_value_limit(all).bytes;
    config.limits.record_bytes_max = all.record_bytes_max();
    config.limits.serial_page_bytes = limits.serial_page_bytes.0 as usize;
    config.limits.serial_time_max = limits.serial_time_max;
    config.limits.peer_requests_max = limits.peer_requests_max.div_ceil(shards);
    // A replica that falls behind keeps these writes in memory, as this node does. Further ones wait on disk, as hints.
    config.limits.link_outstanding_bytes_max =
        within_memory(all, ByteSize(config.limits.link_outstanding_bytes_max as u64))
            .max(LINK_OUTSTANDING_BYTES_MIN);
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
    config.membership.gossip_every = liveness.gossip_every;
    config.membership.set_aside.after = Some(repair.set_aside_after).filter(|after| !after.is_zero());
    config.membership.replace_from_minority = liveness.replace_from_minority;
    config.membership.replace_after = Some(liveness.replace_after).filter(|after| !after.is_zero());
    config.watches.watch_prefixes_max = limits.watch_prefixes_max;
    config.watches.watch_keys_max = limits.watch_keys_max;
    config.watches.watch_bytes_max = limits.watch_bytes_max.0 as usize;
    config.watches.watches_bytes_max = within_memory(all, limits.watches_bytes_max) / shards;
    config.watches.watch_set_bytes_max = limits.watch_set_bytes_max.0 as usize;
    config.watches.watch_sets_bytes_max /= shards;
    config.watches.watch_streams_bytes_max /= shards;
    config.watches.watch_idle = limits.watch_idle;
    config.syncs_atomic = all.wal.sync_atomic;
    config.syncs_every_write = all.wal.sync == SyncPolicy::Always;
    config
}

/// The bytes of the requests of HTTP and native clients that may wait for their turn.
pub(crate) fn waiting_bytes_max(config: &Config) -> usize {
    within_memory(config, config.limits.request_bytes_max)
}

/// The memory for the values that the reads of a shard have in progress: its part of half of `clients_bytes_max`.
pub(crate) fn value_room(config: &Config, shards: usize) -> ValueRoom {
    let value_bytes_least = if config.has_value_bytes_max() {
        config.least_value_bytes_max()
    } else {
        SMALL_VALUE_BYTES_MAX as u64
    };
    ValueRoom { bytes: within_memory(config, ByteSize(u64::MAX)) as u64, shards, value_bytes_least }
}

/// The largest value that this node allows.
pub(crate) fn own_value_limit(config: &Config) -> OwnValueLimit {
    config.own_value_limit(MemoryBudget::of_this_machine(config.limits.memory_bytes_max.0, 1).bytes())
}

/// A configured limit on one kind of buffer, lowered to half of `clients_bytes_max`. The defaults suit a large machine, and
/// each alone would exceed the memory of a small one.
pub(crate) fn within_memory(config: &Config, limit: ByteSize) -> usize {
    let budget = MemoryBudget::of_this_machine(config.limits.memory_bytes_max.0, 1);
    (limit.0 as usize).min(budget.clients_bytes_max(config.least_value_bytes_max()) / 2)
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
        all_databases: config.resp.all_databases,
        all_clients: config.resp.all_clients,
        connections_max: resp.connections_max,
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
