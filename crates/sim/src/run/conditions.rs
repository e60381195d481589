//! The conditions that a scenario waits for.

use quorate_types::{BucketId, PartitionId, Record};

use super::absences;
use super::atomic::{self, AtomicKeys};
use super::context::Context;
use super::requests::Requests;
use super::watches::Watchers;
use crate::cluster::node_id;
use crate::plan::Condition;

fn are_same(nodes: &[usize], others: &[usize]) -> bool {
    nodes.len() == others.len() && nodes.iter().all(|node| others.contains(node))
}

/// The actual state as text, unless `wanted` holds.
pub(super) fn unmet(
    cx: &Context<'_>,
    requests: &Requests,
    atomic: &AtomicKeys,
    watchers: &Watchers,
    wanted: &Condition,
) -> Option<String> {
    let exactly = |is: u64, count: u64| (is != count).then(|| format!("there are {is}"));
    let within = |is: u64, least, most| (is < least || is > most).then(|| format!("it is {is}"));
    match *wanted {
        Condition::Hints(count) => exactly(cx.hints(), count),
        Condition::HintsAt { node, target, count } => exactly(hints_at(cx, node, target), count),
        Condition::Counter { node, ref name, least, most } => within(counter(cx, node, name), least, most),
        Condition::Happened { ref name, least } => {
            within(cx.findings().tally.get(name.as_str()).copied().unwrap_or(0), least, u64::MAX)
        }
        Condition::Copies { ref key, of, count } => {
            exactly(copies_of(cx, requests, atomic, key, of) as u64, count as u64)
        }
        Condition::Tombstones { ref key, count } => exactly(tombstones(cx, key) as u64, count as u64),
        Condition::Lag { ref datacenter, least_ms, most_ms } => {
            let lag = cx.running().map(|k| cx.cluster.lag(k, datacenter)).max().unwrap_or_default();
            within(lag.as_millis() as u64, least_ms, most_ms)
        }
        Condition::Synced { watcher, keys, resets } => watchers.unmet(watcher, keys, resets),
        Condition::SetAside(ref nodes) => {
            let aside = Vec::from_iter(absences::member(cx));
            (!are_same(&aside, nodes)).then(|| format!("they are {aside:?}"))
        }
        Condition::Purged { dead_for_ms } => absences::unpurged(cx, dead_for_ms),
        Condition::Equal => (!cx.cluster.converged()).then(|| "they are not".to_owned()),
        Condition::Up(node) => (!cx.cluster.is_up(node)).then(|| "it is not".to_owned()),
        Condition::Members(ref nodes) => {
            let members: Vec<usize> =
                cx.nodes().filter(|k| cx.cluster.topology().is_active(node_id(*k))).collect();
            if are_same(&members, nodes) {
                cx.cluster.unbalanced()
            } else {
                Some(format!("they are {members:?}"))
            }
        }
        Condition::Shares(ref wanted) => {
            let shares: Vec<usize> = (1..=wanted.len()).map(|k| percent_of(cx, k)).collect();
            let differs = shares.iter().zip(wanted).any(|(is, wanted)| is.abs_diff(*wanted) > 2);
            differs.then(|| format!("they have {shares:?}"))
        }
        Condition::Replicas { ref key, ref nodes } => {
            let replicas = cx.cluster.replicas_of(cx.key(0, key).name.as_bytes());
            (!are_same(&replicas, nodes)).then(|| format!("they are {replicas:?}"))
        }
        Condition::Suspected(ref nodes) => cx.running().filter(|k| !nodes.contains(k)).find_map(|k| {
            let suspected = cx.cluster.suspected_by(k);
            (!are_same(&suspected, nodes)).then(|| format!("n{k} suspects {suspected:?}"))
        }),
    }
}

/// The share of node `k` in the copies of the first keyspace.
fn percent_of(cx: &Context<'_>, k: usize) -> usize {
    let (topology, keyspace, node) = (cx.cluster.topology(), cx.cluster.keyspace(), node_id(k));
    let copies =
        || PartitionId::all().flat_map(|partition| topology.replicas(BucketId { keyspace, partition }));
    100 * copies().filter(|holder| **holder == node).count() / copies().count()
}

fn hints_at(cx: &Context<'_>, node: usize, target: Option<usize>) -> u64 {
    if !cx.cluster.is_up(node) {
        return 0;
    }
    let hints = cx.cluster.durable_hints(node).into_iter();
    hints.filter(|(of, _)| target.is_none_or(|k| *of == node_id(k))).map(|(_, count)| count).sum()
}

fn counter(cx: &Context<'_>, node: Option<usize>, name: &str) -> u64 {
    let nodes = cx.running().filter(|k| node.is_none_or(|node| node == *k));
    nodes.filter_map(|k| cx.cluster.counters(k).get(name).copied()).sum()
}

/// The running replicas of a key that hold the value of a request.
fn copies_of(cx: &Context<'_>, requests: &Requests, atomic: &AtomicKeys, key: &str, request: u64) -> usize {
    let number = atomic.contains(&cx.key(0, key)).then(|| atomic::value_of(request).to_string());
    let Some(value) = number.as_deref().or(requests.value_of(&cx.recorder, request)) else { return 0 };
    let holds = |record: &Record| record.value.as_deref() == Some(value.as_bytes());
    cx.running_copies(&cx.key(0, key)).flatten().filter(holds).count()
}

fn tombstones(cx: &Context<'_>, key: &str) -> usize {
    cx.running_copies(&cx.key(0, key)).flatten().filter(|record| record.value.is_none()).count()
}
