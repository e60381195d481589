//! H3: once nodes have been down or links cut for a while, a request succeeds if and only if the status says so.
//!
//! Each random run ends with such an outage, so the rule meets every layout and kind of keyspace that the plans and their changes
//! produce. Nodes take time to notice a change, so the rule is broken only by a difference that lasts for [`PATIENCE`].

use std::time::Duration;

use bytes::Bytes;
use quorate_status::{ClusterHealth, Demand};
use quorate_types::{Level, WriteOutcome};
use quorate_wire::{KeyspaceSpec, Request, RequestBody, ResponseBody};

use super::context::Context;
use super::status::{DEADLINE_MS, PATIENCE, PAUSE, has_hidden_fault, is_answer, members, status};
use crate::cluster::{Cluster, increment_body, node_id, put_body};
use crate::cuts::Cut;
use crate::plan::random_cut;
use crate::random::{Stream, Streams, pick};
use crate::rules::{Excuse, Rule};

/// By then, all nodes know which of their links are down.
const NOTICED_AFTER: Duration = Duration::from_secs(5);
const LEVELS: [Level; 6] =
    [Level::One, Level::Quorum, Level::All, Level::LocalOne, Level::LocalQuorum, Level::EachQuorum];

/// Begins an outage that the run's seed chooses, and judges it.
pub(super) fn check(cx: &mut Context<'_>) {
    let Some(first) = members(cx).next() else { return };
    let is_unfit = status(&cx.cluster, first).health() == ClusterHealth::Impaired || has_hidden_fault(cx);
    if !cx.must_judge(Rule::H3, [(Excuse::Faults, is_unfit)]) {
        return;
    }
    let (mut draw, nodes) = (Streams::new(cx.plan.seed).stream("outage", &[]), cx.plan.cluster.nodes);
    let [one, other] = [(); 2].map(|()| 1 + draw.below(nodes as u64) as usize);
    let cut = match draw.below(3) {
        0 => Cut::Sides { side: Vec::new() },
        1 if !cx.plan.datacenters.is_default() => Cut::Datacenter(cx.plan.datacenters.of(one).to_owned()),
        _ => random_cut(&mut draw, nodes, one, other),
    };
    let links = cut.links_in(nodes, &cx.plan.datacenters);
    for (from, to) in &links {
        cx.cluster.cut(*from, *to);
    }
    let down: Vec<usize> =
        cx.running().filter(|_| draw.one_in(if links.is_empty() { 3 } else { 8 })).collect();
    for k in &down {
        cx.cluster.kill(*k);
    }
    if let Err(what) = compare_with_status(&mut cx.cluster, &mut draw) {
        cx.fail(format!("with {cut:?} and the nodes {down:?} killed, {what} (H3)"));
    }
    cx.report_cluster_violations();
}

/// Lets the nodes notice the present faults. Then it sends a read, a write and a compare-and-set to each keyspace through each node
/// that the status judges, with random keys and levels. Returns how many have failed and succeeded, as the status has said.
///
/// # Errors
/// The first request whose result differs from the status.
pub fn compare_with_status(cluster: &mut Cluster, draw: &mut Stream) -> Result<[usize; 2], String> {
    cluster.run_for(NOTICED_AFTER);
    let specs: Vec<KeyspaceSpec> = cluster.topology().keyspaces().map(|it| it.spec().clone()).collect();
    let mut results = [0; 2];
    for by in 1..=cluster.spec().nodes {
        for spec in &specs {
            let demands = [
                Demand::Read(pick(draw, &LEVELS)),
                Demand::Write(pick(draw, &LEVELS)),
                Demand::CompareAndSet,
            ];
            // Siblings have no compare-and-set, and a quota may refuse a new key.
            let kinds = if spec.has_quota() { 1 } else { 3 - usize::from(spec.policy.has_siblings()) };
            for demand in &demands[..kinds] {
                let key = Bytes::from(format!("outage-{}", draw.bits()));
                if let Some(succeeds) = compare(cluster, by, spec, *demand, &key)? {
                    results[usize::from(succeeds)] += 1;
                }
            }
        }
    }
    Ok(results)
}

/// Whether the request succeeds; `None` if the status does not judge it.
fn compare(
    cluster: &mut Cluster,
    by: usize,
    spec: &KeyspaceSpec,
    demand: Demand,
    key: &Bytes,
) -> Result<Option<bool>, String> {
    let (until, node) = (cluster.now().mono + PATIENCE, node_id(by));
    while cluster.is_up(by) {
        let topology = cluster.active_topology(by).topology.clone();
        let network = status(cluster, by).network().filter(|it| it.coordinators().contains(&node));
        let Some((network, keyspace)) = network.zip(topology.keyspace(spec.id)) else { break };
        let is_promised = network.serves(keyspace, demand, node, cluster.partition_of(key));
        let request =
            Request { time_left_ms: DEADLINE_MS, ..cluster.request(body(spec, demand, key.clone())) };
        let answer = cluster.ask(by, request).body;
        let succeeds = match &answer {
            ResponseBody::Write(outcome) | ResponseBody::SiblingWritten { outcome, .. } => {
                matches!(outcome, WriteOutcome::Written { .. })
            }
            other => is_answer(other) || matches!(other, ResponseBody::Changed(_)),
        };
        // The status does not know which partitions of an incomplete member count again, so it counts none.
        let is_incomplete = |k| cluster.is_up(k) && !cluster.active_topology(k).behind.is_empty();
        let is_cautious = keyspace.spec().aside.is_some() || (1..=cluster.spec().nodes).any(is_incomplete);
        // A serial request may also need pages or lists of expiries in other partitions. If one lacks replicas, the status says so.
        let may_need_more = spec.is_serial() && !network.serves_all(keyspace, demand, node);
        if succeeds == is_promised {
            return Ok(Some(succeeds));
        } else if (succeeds && is_cautious) || (is_promised && may_need_more) {
            break;
        } else if cluster.now().mono >= until {
            let (verdict, name) = (if is_promised { "succeeds" } else { "fails" }, &spec.name);
            return Err(format!(
                "the status says that {demand:?} of {key:?} in {name} {verdict} through n{by}: {answer:?}"
            ));
        }
        cluster.run_for(PAUSE);
    }
    Ok(None)
}

fn body(spec: &KeyspaceSpec, demand: Demand, key: Bytes) -> RequestBody {
    let (keyspace, value) = (spec.id, Bytes::from_static(b"1"));
    match demand {
        Demand::Read(level) => RequestBody::Get { keyspace, key, level: Some(level) },
        Demand::Write(level) => put_body(keyspace, key, value, level),
        Demand::CompareAndSet => increment_body(keyspace, key),
    }
}
