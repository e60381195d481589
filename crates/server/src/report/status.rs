//! Merges the status of a node from the parts of its shards.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use quorate_node::{PeerView, ShardStatus};
use quorate_status::Requests;
use quorate_types::internal::Limit;
use quorate_types::{KeyspaceId, Mono};
use quorate_wire::{
    CacheFigures, Figure, HintStatus, KeyspaceStatus, LabelledFigure, NodeStatus, PeerStatus,
};

use crate::report::{conditions, details};
use crate::state::NodeState;
use crate::state::process;
use crate::state::topology_log::partitions_to_move;

/// The status with the counts of requests and the figures of storage, which metrics have in more detail.
pub(crate) fn with_requests(state: &NodeState, parts: Vec<(ShardStatus, Requests)>) -> NodeStatus {
    let mut requests = Requests::default();
    for (_, of_shard) in &parts {
        requests.add(of_shard);
    }
    let parts: Vec<ShardStatus> = parts.into_iter().map(|(status, _)| status).collect();
    let mut status = merged(state, &parts);
    status.counters.extend(requests.counters());
    status.counters.extend(details::figures(state));
    status
}

pub(crate) fn merged(state: &NodeState, parts: &[ShardStatus]) -> NodeStatus {
    let now = state.clock.mono();
    let mut wal = state.info.wal();
    wal.failed = wal.failed.or_else(|| state.failure().borrow().clone());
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
    let mut status = PeerStatus {
        node: view.node,
        alive: view.alive,
        since_ms: now.since(view.since).as_millis() as u64,
        rtt_us: view.rtt_us,
        in_flight: view.in_flight,
        why_down: view.why_down.as_ref().map(ToString::to_string),
    };
    state.info.explain(&mut status);
    status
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
    state.info.keyspaces().iter().map(status).collect()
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
    sums.extend([
        Figure::RespConnections.entry(state.redis_clients.len() as u64),
        Figure::RespConnectionsMax.entry(state.client_limits.redis.max() as u64),
        Figure::TopologyEpoch.entry(state.peer_health.epoch()),
        Figure::PartitionsToMove.entry(partitions_to_move(&state.info.topology())),
    ]);
    sums.extend(conditions::figures(state));
    let catch_up_left = state.peer_health.catch_up_left(state.clock.mono());
    sums.extend(catch_up_left.map(|left| Figure::CatchUpSecondsLeft.entry(left.as_secs())));
    sums.extend(security(state).map(|(figure, value)| figure.entry(value)));
    let needs_restart = state.security.needs_restart.lock().clone();
    sums.extend(needs_restart.iter().map(|path| LabelledFigure::NeedsRestart.entry(path, 1)));
    sums.extend(process::resident_bytes().map(|bytes| Figure::ProcessResidentBytes.entry(bytes)));
    sums.extend(process::peak_bytes().map(|bytes| Figure::ProcessPeakBytes.entry(bytes)));
    for keyspace in state.info.keyspaces() {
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
        let in_flight = &part.in_flight;
        for (figure, value) in [
            (Figure::HintsPending, part.hints_pending),
            (Figure::RequestsInFlight, in_flight.load.unanswered as u64),
            (Figure::RequestsBlocked, part.blocked),
            (Figure::LogRecordsPending, part.log_pending),
            (Figure::StandInRecords, part.stand_in_records),
            (Figure::SurplusCopies, part.surplus_buckets),
            (Figure::Sessions, part.sessions),
        ] {
            *sums.entry(figure.name().to_owned()).or_default() += value;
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

fn security(state: &NodeState) -> impl Iterator<Item = (Figure, u64)> {
    let security = &state.security;
    let (links, clients) = (security.links.plain_and_tls(), security.clients.plain_and_tls());
    let policy = security.policy();
    let certificate = policy.tls.as_ref().map_or_else(Vec::new, |tls| tls.expiry.figures());
    let always = [
        (Figure::LinksPlain, links.0),
        (Figure::LinksTls, links.1),
        (Figure::ClientsPlain, clients.0),
        (Figure::ClientsTls, clients.1),
        (
            Figure::AllowUnnamedPeers,
            (policy.tls.is_some() && policy.config.private.tls.allow_unnamed_peers).into(),
        ),
        (Figure::ReloadFailing, security.is_reload_failing.load(Ordering::Relaxed).into()),
    ];
    always.into_iter().chain(certificate)
}
