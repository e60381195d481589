//! The figures of a node's status from which [`quorate_status::Reason`] detects problems.
//!
//! They come from the shared state, because health checks don't ask the shards.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use quorate_node::{Fullness, LogWait, Shortage};
use quorate_types::KeyspaceId;
use quorate_wire::{Figure, LabelledFigure};

use crate::state::NodeState;
use crate::state::heartbeats::UNREADY_AFTER;

pub(super) fn figures(state: &NodeState) -> Vec<(String, u64)> {
    let (now, storage) = (state.clock.mono(), state.storage.report());
    let mut figures = vec![
        Figure::ShuttingDown.entry(state.ends_soon().into()),
        Figure::NotAMember.entry(state.info.topology().member(state.identity.node).is_none().into()),
        Figure::SeparateCluster.entry(is_separate(state).into()),
        Figure::Unreached.entry(state.unreached().is_some().into()),
        Figure::ClockAheadMs.entry(state.peer_health.clock_ahead_ms().unwrap_or_default()),
        Figure::PartitionsBehind.entry(state.peer_health.partitions_behind()),
        Figure::StartedEmpty.entry(state.info.started_empty.into()),
        Figure::WasBehind.entry(state.peer_health.was_behind().into()),
        Figure::ErasureFailing.entry(state.storage.erasures.is_failing().into()),
        Figure::Indexing.entry(state.storage.is_indexing_since_start().into()),
        Figure::LostValues.entry(storage.lost_values),
        Figure::Damaged.entry(storage.has_damage.into()),
        Figure::CheckpointsFailing.entry(state.storage.are_checkpoints_failing().into()),
        Figure::DiskDataBytes.entry(storage.run_bytes + storage.log_bytes),
    ];
    figures.extend(of_fullness(&state.storage.fullness()));
    figures.extend(capacity(state));
    figures.extend(state.value_limit_figures());
    figures
        .extend(state.storage.budget.lowered_bytes().map(|bytes| Figure::MemoryBudgetLoweredTo.entry(bytes)));
    figures.extend(state.differing_settings().into_values().flatten());
    let policy = state.security.policy();
    figures.extend(
        policy.sources.outdated(&policy.config).map(|name| LabelledFigure::UserOutdated.entry(name, 1)),
    );
    figures.extend(policy.sources.ignored_edits().map(|name| LabelledFigure::UserEditIgnored.entry(name, 1)));
    let backup_age = state.storage.last_backup_age_seconds();
    figures.extend(backup_age.map(|age| Figure::LastBackupAgeSeconds.entry(age)));
    figures.extend(state.info.disk_space.free_inodes().map(|free| Figure::DiskFreeInodes.entry(free)));
    figures.extend(of_log(state.storage.log_wait()));
    for (shard, idle) in state.heartbeats.idle_longer_than(now, UNREADY_AFTER) {
        figures.push(LabelledFigure::ShardStalledSeconds.entry(shard, idle.as_secs()));
    }
    for member in state.info.topology().members() {
        if state.peer_health.is_up(member.node) && state.first_inbound_links.is_awaited(now, member.node) {
            figures.push(LabelledFigure::AwaitedPeer.entry(&member.name, 1));
        }
    }
    figures.extend(missing_keyspaces(state));
    let large = state.large_collections.report(now, &state.info.topology()).largest;
    figures.extend(
        large.iter().map(|key| LabelledFigure::LargeCollectionBytes.entry(key.name.keyspace.0, key.bytes)),
    );
    figures.extend(state.refill_figures());
    figures.extend(state.info.data_dir.floor.figures(&state.info.topology()));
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
    let (config, topology) = (&state.info.config, state.info.topology());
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

/// A node that lists only itself founds a new cluster after the loss of its disk, even if others had joined it.
fn is_separate(state: &NodeState) -> bool {
    let topology = state.info.topology();
    // After a change of its members, such as `force`, it is the others that are outdated.
    topology.view().lineage.len() == 1
        && topology.view().copies_moved == 0
        && (state.has_refused_topology.load(Ordering::Relaxed) || !state.info.lineages.others().is_empty())
        && topology.members().len() == 1
}

fn of_log(wait: LogWait) -> [(String, u64); 3] {
    [
        Figure::LogWaitMs.entry(wait.oldest.as_millis() as u64),
        Figure::LogSlowCommitMs.entry(wait.slow_commit.unwrap_or_default().as_millis() as u64),
        Figure::DiskStalled.entry(wait.is_stalled.into()),
    ]
}

/// Each figure is that of the shard for which it is worst.
fn of_fullness(shards: &[Fullness]) -> [(String, u64); 6] {
    let worst = |figure: fn(&Fullness) -> u64| shards.iter().map(figure).max().unwrap_or(0);
    [
        Figure::KeysMemoryPercent.entry(worst(|it| it.key_bytes * 100 / it.key_bytes_max.max(1))),
        Figure::DeadKeysMemoryPercent.entry(worst(|it| it.dead_key_bytes * 100 / it.key_bytes_max.max(1))),
        Figure::MovesWaitForDisk.entry(worst(|it| (it.shortage == Some(Shortage::Disk)).into())),
        Figure::MovesWaitForMemory.entry(worst(|it| (it.shortage == Some(Shortage::Memory)).into())),
        Figure::RefillWaitsForDisk.entry(worst(|it| it.is_refill_paused.into())),
        Figure::OversizedValueBytes.entry(worst(|it| it.oversized_value_bytes)),
    ]
}

/// What `kvctl restore --into` compares a backup with.
fn capacity(state: &NodeState) -> impl Iterator<Item = (String, u64)> {
    let free =
        state.storage.fullness().into_iter().map(|shard| shard.key_bytes_max.saturating_sub(shard.key_bytes));
    let known = [Figure::RecordBytesMax.entry(state.info.config.record_bytes_max() as u64)];
    // A shard has no limit until it gets its part of the budget.
    let is_measured =
        state.storage.fullness().iter().all(|shard| (1..u64::MAX).contains(&shard.key_bytes_max));
    let memory = is_measured.then(|| Figure::KeysMemoryFreeBytes.entry(free.fold(0, u64::saturating_add)));
    let disk = state.info.disk_room().available_bytes.map(|bytes| Figure::ValuesDiskFreeBytes.entry(bytes));
    known.into_iter().chain(memory).chain(disk)
}
