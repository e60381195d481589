//! Merges the status of a node from the parts of its shards.

use std::collections::BTreeMap;

use quorate_node::{PeerView, ShardStatus};
use quorate_status::Requests;
use quorate_types::{KeyspaceId, Limit, Mono};
use quorate_wire::{
    CacheFigures, HintStatus, KeyspaceStatus, LabelledFigure, NodeStatus, PeerStatus, ShownIn,
    SnapshotSummary,
};

use crate::report::conditions;
use crate::report::figures::Readings;
use crate::state::NodeState;

/// The status with the counts of requests and the figures for [`quorate_status::ClusterStatus::details`].
pub(crate) fn with_requests(state: &NodeState, parts: Vec<(ShardStatus, Requests)>) -> NodeStatus {
    let mut requests = Requests::default();
    for (_, of_shard) in &parts {
        requests.add(of_shard);
    }
    let parts: Vec<ShardStatus> = parts.into_iter().map(|(status, _)| status).collect();
    let mut status = merged(state, &parts);
    status.counters.extend(requests.counters());
    status.counters.push(LabelledFigure::Version.entry(env!("CARGO_PKG_VERSION"), 1));
    status.counters.extend(Readings::take(state, &parts).entries(ShownIn::Details));
    for SnapshotSummary { name, bytes, created_ms, damage, .. } in &*state.storage.snapshots.borrow() {
        if damage.is_some() {
            status.counters.push(LabelledFigure::SnapshotDamaged.entry(name, 1));
        } else {
            status.counters.push(LabelledFigure::SnapshotBytes.entry(name, *bytes));
            status.counters.push(LabelledFigure::SnapshotCreatedMs.entry(name, *created_ms));
        }
    }
    status
}

pub(crate) fn merged(state: &NodeState, parts: &[ShardStatus]) -> NodeStatus {
    let now = state.clock.mono();
    let mut wal = state.info.wal(&state.settings.current());
    wal.failed = wal.failed.or_else(|| state.shutdown.failure().borrow().clone());
    NodeStatus {
        node: state.identity.node,
        name: state.identity.name.clone(),
        cluster: state.identity.cluster,
        generation: state.identity.generation,
        uptime_ms: now.0 / 1_000_000,
        shards: parts.len() as u16,
        ring_hash: state.info.topology().ring_hash(),
        peers: peers(state, parts, now),
        keyspaces: keyspaces(state, parts),
        hints: hints(state, parts),
        wal,
        counters: counters(state, parts),
    }
}

/// A peer is down if it is down for any shard.
fn peers(state: &NodeState, parts: &[ShardStatus], now: Mono) -> Vec<PeerStatus> {
    let mut merged: BTreeMap<_, PeerView> = BTreeMap::new();
    for view in parts.iter().flat_map(|part| &part.peers) {
        merged.entry(view.node).and_modify(|known| *known = both(known, view)).or_insert_with(|| *view);
    }
    merged.values().map(|view| peer_status(state, view, now)).collect()
}

fn peer_status(state: &NodeState, view: &PeerView, now: Mono) -> PeerStatus {
    // The last failed dial says more than the shard knows.
    let dial_failure = state.info.dial_failure(view.node).filter(|_| !view.alive);
    PeerStatus {
        node: view.node,
        alive: view.alive,
        since_ms: now.since(view.since).as_millis() as u64,
        rtt_us: view.rtt_us,
        in_flight: view.in_flight,
        why_down: dial_failure.or_else(|| view.why_down.as_ref().map(ToString::to_string)),
    }
}

fn both(a: &PeerView, b: &PeerView) -> PeerView {
    let worse = if a.alive { b } else { a };
    PeerView { in_flight: a.in_flight + b.in_flight, rtt_us: a.rtt_us.max(b.rtt_us), ..*worse }
}

fn keyspaces(state: &NodeState, parts: &[ShardStatus]) -> Vec<KeyspaceStatus> {
    let of = |id: KeyspaceId| {
        let totals =
            parts.iter().flat_map(|part| &part.keyspaces).filter(move |(keyspace, _)| *keyspace == id);
        totals.fold((0, 0, 0), |sum, (_, t)| (sum.0 + t.keys, sum.1 + t.tombstones, sum.2 + t.bytes))
    };
    let status = |keyspace: &quorate_wire::RingKeyspace| {
        let (keys, tombstones, bytes) = of(keyspace.id);
        let (id, name, n) = (keyspace.id, keyspace.name.clone(), keyspace.n);
        KeyspaceStatus { id, name, n, keys, tombstones, bytes }
    };
    state.keyspaces(&state.info.topology()).iter().map(status).collect()
}

/// Every shard has the backlogs of all targets: the first part is enough.
fn hints(state: &NodeState, parts: &[ShardStatus]) -> Vec<HintStatus> {
    let status = |(target, backlog): &(_, quorate_node::HintBacklog)| HintStatus {
        target: *target,
        durable: backlog.durable,
        bytes: backlog.bytes,
        oldest_wall_ms: backlog.oldest_wall_ms,
    };
    let (topology, all) =
        (state.info.topology(), parts.iter().take(1).flat_map(|part| &part.hints).map(status));
    all.filter(|hints| hints.durable > 0 || topology.member(hints.target).is_some()).collect()
}

fn counters(state: &NodeState, parts: &[ShardStatus]) -> Vec<(String, u64)> {
    let own = state.counters.entries().chain(state.counters.hits.entries());
    let mut sums: BTreeMap<String, u64> = own.map(|(name, count)| (name.to_owned(), count)).collect();
    sums.extend(Readings::take(state, parts).entries(ShownIn::Status));
    sums.extend(conditions::figures(state));
    let needs_restart = state.security.needs_restart.lock().clone();
    sums.extend(needs_restart.iter().map(|path| LabelledFigure::NeedsRestart.entry(path, 1)));
    let resp = &state.settings.at_start().resp;
    for (name, number) in resp.databases.all(&resp.keyspace).iter().zip(0..) {
        // `SELECT` refuses a database whose keyspace belongs to an earlier one.
        let (name, number) = LabelledFigure::Database.entry(name, number);
        sums.entry(name).or_insert(number);
    }
    for keyspace in state.keyspaces(&state.info.topology()) {
        let sum = |counts: fn(&ShardStatus) -> &[(quorate_types::KeyspaceId, u64)]| {
            parts.iter().flat_map(counts).filter(|(id, _)| *id == keyspace.id).map(|(_, count)| count).sum()
        };
        sums.extend([
            LabelledFigure::KeysExpiring.entry(&keyspace.name, sum(|part| &part.expiring)),
            LabelledFigure::KeysExpired.entry(&keyspace.name, sum(|part| &part.expired)),
            LabelledFigure::KeysReserved.entry(&keyspace.name, sum(|part| &part.reserved)),
        ]);
    }
    for cache in state.info.topology().keyspaces().filter(|keyspace| keyspace.spec().is_cache()) {
        let mut figures = CacheFigures::default();
        let of_it = parts.iter().flat_map(|part| &part.caches).filter(|(id, _)| *id == cache.id());
        of_it.for_each(|(_, of_shard)| figures.add(*of_shard));
        figures.bytes_max = cache.spec().options.cache_bytes_max.unwrap_or_default();
        sums.extend(figures.counters(&cache.spec().name));
    }
    // Every shard estimates the use of the whole cluster.
    sums.extend(parts.iter().take(1).flat_map(|part| part.quotas.iter().cloned()));
    sums.extend(serial(state, parts));
    for part in parts {
        for (name, value) in &part.counters {
            *sums.entry((*name).to_owned()).or_default() += value;
        }
        for (datacenter, lag) in &part.replication_lag {
            let (name, lag_ms) = LabelledFigure::ReplicationLagMs.entry(datacenter, lag.as_millis() as u64);
            let longest = sums.entry(name).or_default();
            *longest = lag_ms.max(*longest);
        }
    }
    sums.into_iter().collect()
}

/// The runner of each serial keyspace, and its recent failures. One shard reports each keyspace.
fn serial(state: &NodeState, parts: &[ShardStatus]) -> Vec<(String, u64)> {
    let (topology, mut figures) = (state.info.topology(), Vec::new());
    for report in parts.iter().flat_map(|part| &part.serial) {
        let Some(keyspace) = topology.keyspace(report.keyspace) else { continue };
        let name = &keyspace.spec().name;
        figures.extend(report.runner.map(|runner| LabelledFigure::SerialRunner.entry(name, runner.0.into())));
        figures.extend(report.lacks_pages.then(|| LabelledFigure::PagesMissing.entry(name, 1)));
        if keyspace.spec().evicts_at_quota() {
            figures.push(LabelledFigure::EvictedKeys.entry(name, report.evicted_keys));
            figures.push(LabelledFigure::NothingToEvict.entry(name, report.has_nothing_to_evict.into()));
        }
        let refusals =
            [(Limit::SerialWorkBytes, report.memory_refusals), (Limit::SerialTime, report.time_refusals)];
        for (limit, refusals) in refusals {
            figures.push(
                LabelledFigure::SerialRefusals.entry(format_args!("{}:{name}", limit.name()), refusals),
            );
        }
    }
    figures
}
