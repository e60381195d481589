//! The labelled figures of a node's status from which [`quorate_status::Reason`] detects problems.
//!
//! They come from the shared state, because health checks don't ask the shards.

use std::collections::BTreeSet;

use quorate_types::KeyspaceId;
use quorate_wire::{LabelledFigure, SlowCause};

use crate::state::NodeState;
use crate::state::heartbeats::UNREADY_AFTER;

pub(super) fn figures(state: &NodeState) -> Vec<(String, u64)> {
    let (now, mut figures) = (state.clock.mono(), Vec::new());
    figures.extend(state.value_limit.origin_figure());
    figures.extend(state.differing_settings().into_values().flatten());
    let policy = state.security.policy();
    figures.extend(
        policy.sources.outdated(&policy.config).map(|name| LabelledFigure::UserOutdated.entry(name, 1)),
    );
    figures.extend(policy.sources.ignored_edits().map(|name| LabelledFigure::UserEditIgnored.entry(name, 1)));
    for (shard, idle) in state.heartbeats.idle_longer_than(now, UNREADY_AFTER) {
        figures.push(LabelledFigure::ShardStalledSeconds.entry(shard, idle.as_secs()));
    }
    for member in state.info.topology().members() {
        if state.peer_health.is_up(member.node) && state.first_inbound_links.is_awaited(now, member.node) {
            figures.push(LabelledFigure::AwaitedPeer.entry(&member.name, 1));
        }
    }
    for slow in state.peer_health.delays().slow_nodes() {
        let figure = if slow.cause == SlowCause::Disk {
            LabelledFigure::SlowSyncMs
        } else {
            LabelledFigure::SlowPingMs
        };
        figures.push(figure.entry(state.info.name_of(slow.node), slow.ms.into()));
    }
    for node in state.peer_health.delays().overloaded_nodes() {
        figures.push(LabelledFigure::OverloadedNode.entry(state.info.name_of(node), 1));
    }
    figures.extend(missing_keyspaces(state));
    for (member, keyspaces) in state.info.topology().losses() {
        figures.extend(
            keyspaces.iter().map(|name| LabelledFigure::LastCopyLost.entry(format!("{member}:{name}"), 1)),
        );
    }
    let large = state.large_collections.report(now, &state.info.topology()).largest;
    figures.extend(
        large.iter().map(|key| LabelledFigure::LargeCollectionBytes.entry(key.name.keyspace.0, key.bytes)),
    );
    figures.extend(state.info.data_dir.replaced_figures());
    for (peer, known) in state.info.data_dir.protocols.all() {
        figures.push(LabelledFigure::ProtocolOfPeer.entry(state.info.name_of(peer), known.protocol.into()));
    }
    figures.extend(state.info.lineages.older());
    figures.extend(state.info.lineages.forks());
    figures.extend(state.not_replaced_figures());
    let others = state.info.lineages.others();
    figures.extend(others.iter().map(|name| LabelledFigure::OtherLineage.entry(name, 1)));
    let unconfirmed = state.info.lineages.unconfirmed_voter(&state.info.topology());
    figures.extend(unconfirmed.map(|names| LabelledFigure::UnconfirmedVoter.entry(&names, 1)));
    figures
}

/// The keyspaces that the clients of this node's listeners get if they name none, and that don't exist.
fn missing_keyspaces(state: &NodeState) -> Vec<(String, u64)> {
    let (config, topology) = (&state.settings.current(), state.info.topology());
    let Some(own) = config.node_by_number(state.identity.node) else { return Vec::new() };
    let listeners = [
        (!own.resp_addr.0.is_empty(), &config.resp.keyspace),
        (!own.http_addr.is_empty(), &config.http.keyspace),
    ];
    let names: BTreeSet<_> =
        listeners.into_iter().filter_map(|(is_open, name)| is_open.then_some(name)).collect();
    let missing = names.into_iter().filter(|name| topology.keyspace(KeyspaceId::of_name(name)).is_none());
    missing.map(|name| LabelledFigure::ListenerKeyspaceMissing.entry(name, 1)).collect()
}
