//! Merges the status of a node from the parts of its shards.

use std::collections::BTreeMap;

use quorate_node::{PeerView, ShardStatus};
use quorate_status::Requests;
use quorate_types::Mono;
use quorate_wire::{HintStatus, KeyspaceStatus, NodeStatus, PeerStatus, RingKeyspace, ShownIn};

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
    requests.report(&mut status);
    status.counters.extend(Readings::take(state, &parts).entries(ShownIn::Details));
    status.version = Some(env!("CARGO_PKG_VERSION").to_owned());
    status.snapshots.clone_from(&state.storage.snapshots.borrow());
    status
}

pub(crate) fn merged(state: &NodeState, parts: &[ShardStatus]) -> NodeStatus {
    let now = state.clock.mono();
    let mut wal = state.info.wal(&state.settings.current());
    wal.failed = wal.failed.or_else(|| state.shutdown.failure().borrow().clone());
    let resp = &state.settings.at_start().resp;
    // `SELECT` refuses a database whose keyspace belongs to an earlier one, so the earliest is inserted last.
    let databases = resp.databases.all(&resp.keyspace).into_iter().enumerate().rev();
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
        databases: databases.map(|(number, name)| (name, number as u64)).collect(),
        replication_lag_ms: replication_lag_ms(parts),
        conditions: conditions::of(state),
        ..NodeStatus::default()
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
    let topology = state.info.topology();
    let large = state.large_collections.report(state.clock.mono(), &topology).largest;
    let status = |RingKeyspace { id, name, n, .. }| {
        let of_shards = parts.iter().filter_map(|part| part.keyspaces.get(&id).cloned());
        let large_collection_bytes =
            large.iter().find(|key| key.name.keyspace == id).map_or(0, |key| key.bytes);
        KeyspaceStatus { id, name, n, large_collection_bytes, ..of_shards.reduce(sum).unwrap_or_default() }
    };
    state.keyspaces(&topology).into_iter().map(status).collect()
}

/// What two shards have of a keyspace. Each estimates the quotas for the whole cluster, so those of `a` are kept.
fn sum(mut a: KeyspaceStatus, b: KeyspaceStatus) -> KeyspaceStatus {
    a.keys += b.keys;
    a.tombstones += b.tombstones;
    a.bytes += b.bytes;
    a.expiring += b.expiring;
    a.expired += b.expired;
    a.reserved += b.reserved;
    a.evicted_keys = a.evicted_keys.into_iter().chain(b.evicted_keys).reduce(u64::saturating_add);
    if let Some((a, b)) = a.cache.as_mut().zip(b.cache) {
        a.hits += b.hits;
        a.misses += b.misses;
        a.expired_bytes += b.expired_bytes;
        a.oldest_age_ms = a.oldest_age_ms.max(b.oldest_age_ms);
    }
    // Only the shard that hosts a serial keyspace reports these.
    a.runner = a.runner.or(b.runner);
    a.serial_refusals.extend(b.serial_refusals);
    a.lacks_pages |= b.lacks_pages;
    a.has_nothing_to_evict = a.has_nothing_to_evict.or(b.has_nothing_to_evict);
    a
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
    for (name, value) in parts.iter().flat_map(|part| &part.counters) {
        *sums.entry((*name).to_owned()).or_default() += value;
    }
    sums.into_iter().collect()
}

/// The longest lag that a shard reports of each data centre.
fn replication_lag_ms(parts: &[ShardStatus]) -> BTreeMap<String, u64> {
    let mut lags = BTreeMap::new();
    for (datacenter, lag) in parts.iter().flat_map(|part| &part.replication_lag) {
        let longest = lags.entry(datacenter.clone()).or_default();
        *longest = (lag.as_millis() as u64).max(*longest);
    }
    lags
}
