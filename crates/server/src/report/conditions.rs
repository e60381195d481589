//! The conditions in a node's status from which [`quorate_status::Reason`] detects problems.
//!
//! They come from the shared state, because health checks don't ask the shards.

use std::collections::BTreeSet;

use quorate_types::KeyspaceId;
use quorate_wire::{Conditions, SlowCause, SlowNode};

use crate::state::NodeState;
use crate::state::heartbeats::UNREADY_AFTER;

pub(super) fn of(state: &NodeState) -> Conditions {
    let now = state.clock.mono();
    let topology = state.info.topology();
    let policy = state.security.policy();
    let delays = state.peer_health.delays();
    let name = |node| state.info.name_of(node);
    let is_awaited = |node| state.peer_health.is_up(node) && state.first_inbound_links.is_awaited(now, node);
    let awaited = topology.members().iter().filter(|member| is_awaited(member.node));
    let (disks, pings): (Vec<_>, _) = delays.slow_nodes().iter().partition(|it| it.cause == SlowCause::Disk);
    let times = |slow: Vec<&SlowNode>| slow.iter().map(|it| (name(it.node), it.ms.into())).collect();
    let stalled = state.heartbeats.idle_longer_than(now, UNREADY_AFTER);
    let protocols = state.info.data_dir.protocols.all().into_iter();
    let needs_restart = state.security.needs_restart.lock().iter().cloned().collect();
    Conditions {
        awaited_peers: awaited.map(|member| member.name.clone()).collect(),
        overloaded_nodes: delays.overloaded_nodes().map(name).collect(),
        slow_ping_ms: times(pings),
        slow_sync_ms: times(disks),
        not_replaced: state.not_replaced(),
        lost_copies: topology.losses(),
        peer_protocols: protocols.map(|(peer, known)| (name(peer), known.protocol.into())).collect(),
        value_limit_peer: state.value_limit.limiting_peer(),
        value_limit_setting: state.value_limit.limiting_setting(),
        needs_restart,
        differing_settings: state.differing_settings(),
        missing_keyspaces: missing_keyspaces(state),
        ignored_user_edits: policy.sources.ignored_edits().cloned().collect(),
        outdated_users: policy.sources.outdated(&policy.config).cloned().collect(),
        shard_stalled_seconds: stalled.map(|(shard, idle)| (shard, idle.as_secs())).collect(),
        replaced_data: state.info.data_dir.replaced().into_iter().collect(),
        ..state.info.lineages.conditions(&topology)
    }
}

/// The keyspaces that the clients of this node's listeners get if they name none, and that don't exist.
fn missing_keyspaces(state: &NodeState) -> BTreeSet<String> {
    let (config, topology) = (&state.settings.current(), state.info.topology());
    let Some(own) = config.node_by_number(state.identity.node) else { return BTreeSet::new() };
    let listeners = [
        (!own.resp_addr.0.is_empty(), &config.resp.keyspace),
        (!own.http_addr.is_empty(), &config.http.keyspace),
    ];
    let names = listeners.into_iter().filter_map(|(is_open, name)| is_open.then_some(name));
    names.filter(|name| topology.keyspace(KeyspaceId::of_name(name)).is_none()).cloned().collect()
}
