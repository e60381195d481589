//! The figures of a node's status from which [`quorate_status::Reason`] detects problems.
//!
//! They come from the shared state, because health checks don't ask the shards.

use std::sync::atomic::Ordering;

use quorate_node::{Fullness, LogWait, Shortage};

use crate::state::NodeState;
use crate::state::heartbeats::UNREADY_AFTER;

/// The figures by name. A figure that exists for each peer or shard is called `NAME:LABEL`.
pub(super) fn figures(state: &NodeState) -> Vec<(String, u64)> {
    let (now, storage) = (state.clock.mono(), state.storage.report());
    let plain = [
        ("shutting_down", state.ends_soon().into()),
        ("not_a_member", state.info.topology().member(state.identity.node).is_none().into()),
        ("separate_cluster", is_separate(state).into()),
        ("unreached", state.unreached().is_some().into()),
        ("clock_ahead_ms", state.peer_health.clock_ahead_ms().unwrap_or_default()),
        ("partitions_behind", state.peer_health.partitions_behind()),
        ("started_empty", state.info.started_empty.into()),
        ("was_behind", state.peer_health.was_behind().into()),
        ("erasure_failing", state.storage.erasures.lock().failure.is_some().into()),
        ("lost_values", storage.lost_values),
        ("disk_data_bytes", storage.run_bytes + storage.log_bytes),
    ];
    let mut figures = Vec::from(plain.map(|(name, value)| (name.to_owned(), value)));
    figures.extend(of_fullness(&state.storage.fullness()).map(|(name, value)| (name.to_owned(), value)));
    figures.extend(capacity(state).map(|(name, value)| (name.to_owned(), value)));
    figures.extend(state.value_limit_figures());
    figures.extend(
        state.storage.last_backup_age_seconds().map(|age| ("last_backup_age_seconds".to_owned(), age)),
    );
    figures.extend(state.info.disk_space.free_inodes().map(|free| ("disk_free_inodes".to_owned(), free)));
    figures.extend(of_log(state.storage.log_wait()).map(|(name, value)| (name.to_owned(), value)));
    for (shard, idle) in state.heartbeats.idle_longer_than(now, UNREADY_AFTER) {
        figures.push((format!("shard_stalled_seconds:{shard}"), idle.as_secs()));
    }
    for member in state.info.topology().members() {
        if state.peer_health.is_up(member.node) && state.first_inbound_links.is_awaited(now, member.node) {
            figures.push((format!("awaited_peer:{}", member.name), 1));
        }
    }
    figures.extend(state.info.lineages.others().iter().map(|name| (format!("other_lineage:{name}"), 1)));
    figures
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

fn of_log(wait: LogWait) -> [(&'static str, u64); 3] {
    [
        ("log_wait_ms", wait.oldest.as_millis() as u64),
        ("log_slow_commit_ms", wait.slow_commit.unwrap_or_default().as_millis() as u64),
        ("disk_stalled", wait.is_stalled.into()),
    ]
}

/// Each figure is that of the shard for which it is worst.
fn of_fullness(shards: &[Fullness]) -> [(&'static str, u64); 6] {
    let worst = |figure: fn(&Fullness) -> u64| shards.iter().map(figure).max().unwrap_or(0);
    [
        ("keys_memory_percent", worst(|it| it.key_bytes * 100 / it.key_bytes_max.max(1))),
        ("dead_keys_memory_percent", worst(|it| it.dead_key_bytes * 100 / it.key_bytes_max.max(1))),
        ("moves_wait_for_disk", worst(|it| (it.shortage == Some(Shortage::Disk)).into())),
        ("moves_wait_for_memory", worst(|it| (it.shortage == Some(Shortage::Memory)).into())),
        ("refill_waits_for_disk", worst(|it| it.is_refill_paused.into())),
        ("oversized_value_bytes", worst(|it| it.oversized_value_bytes)),
    ]
}

/// What `kvctl restore --into` compares a backup with.
fn capacity(state: &NodeState) -> impl Iterator<Item = (&'static str, u64)> {
    let free =
        state.storage.fullness().into_iter().map(|shard| shard.key_bytes_max.saturating_sub(shard.key_bytes));
    let known = [("record_bytes_max", state.info.config.record_bytes_max() as u64)];
    let is_measured = state.storage.fullness().iter().all(|shard| shard.key_bytes_max > 0);
    let memory = is_measured.then(|| ("keys_memory_free_bytes", free.fold(0, u64::saturating_add)));
    let disk = state.info.disk_room().available_bytes.map(|bytes| ("values_disk_free_bytes", bytes));
    known.into_iter().chain(memory).chain(disk)
}
