//! The stages of random plans with data centres: their layout, their changes, the levels of requests, and cuts.

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::Level;

use super::{Change, ClientRequest, Fault, Plan, RequestKind, Restart};
use crate::cluster::Datacenters;
use crate::cuts::Cut;
use crate::random::{Stream, pick};

const NAMES: [&str; 3] = ["eu", "us", "asia"];
/// More frequent rounds would be most of the work of a run.
pub(super) const REPAIR_INTERVAL_MS_MIN: u64 = 3_000;
/// Hundreds of pulls run at once over a long link. A tick for each of their messages would make a run slow.
const MOVING_TURN_US_MIN: u64 = 1_000;
/// The nodes of each data centre.
const SIZES: &[&[usize]] = &[&[3, 3], &[3, 3], &[3, 2], &[2, 3], &[4, 2], &[2, 2, 1], &[3, 1, 1], &[2, 2, 2]];

/// Two or three data centres. In a quarter of the plans the last has no copies: it is a witness, or is added later.
pub(super) fn layout(draw: &mut Stream, plan: &mut Plan) {
    let (sizes, datacenters, mut nodes) = (pick(draw, SIZES), &mut plan.datacenters, 0);
    let with_copies = sizes.len() - usize::from(draw.one_in(4));
    for (index, (name, &size)) in NAMES.into_iter().zip(sizes).enumerate() {
        datacenters.nodes.insert(name.to_owned(), (nodes + 1..=nodes + size).collect());
        nodes += size;
        if index < with_copies {
            datacenters.copies.insert(name.to_owned(), pick(draw, &[1, 2, 3, 3, 3, 3]).min(size) as u8);
        } else if draw.one_in(2) {
            plan.membership.spares = size;
        }
    }
    datacenters.home = draw.one_in(2).then(|| pick(draw, &NAMES[..with_copies]).to_owned());
    datacenters.rtt_ms = pick(draw, &[10, 80, 80, 250]);
    // Links and pulls grow with the square of the nodes, so few plans have several shards or keyspaces.
    (plan.cluster.nodes, plan.cluster.shards) = (nodes, if draw.one_in(6) { 2 } else { 1 });
    plan.cluster.keyspaces.truncate(if draw.one_in(4) { 2 } else { 1 });
}

/// Adds the data centre of the spares. In a third of the plans, copies, homes or data centres change too.
pub(super) fn changes(draw: &mut Stream, plan: &mut Plan) {
    plan.membership.moves_max = pick(draw, &[Some(1_024), Some(4_096)]);
    if plan.membership.spares > 0 {
        let name = plan.datacenters.of(plan.cluster.nodes).to_owned();
        plan.add_change(draw, 0, Change::AddDatacenter { name: name.clone() });
        let copies = other_copies(draw, plan, name);
        plan.add_change(draw, plan.run_ms / 4, copies);
    }
    for _ in 0..pick(draw, &[0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 2]) {
        let (at_ms, node) = (draw.below(plan.run_ms.div_ceil(2)), plan.random_node(draw));
        let name = plan.datacenters.of(node).to_owned();
        let change = match draw.below(10) {
            0 => Change::RenameDatacenter { to: format!("{name}-renamed"), name },
            1 => Change::RemoveDatacenter { name, lost: false },
            2 => lose(draw, plan, at_ms, name),
            3 => Change::Remove { node, lost: false },
            4 | 5 => {
                let home =
                    if plan.datacenters.home.as_ref() == Some(&name) { "none".to_owned() } else { name };
                Change::Place { space: plan.random_keyspace(draw), copies: BTreeMap::new(), home: Some(home) }
            }
            _ => other_copies(draw, plan, name),
        };
        plan.add_change(draw, at_ms, change);
        if draw.one_in(5) {
            let undo_ms = at_ms + 1 + draw.below(3_000);
            plan.add_change(draw, undo_ms, Change::Undo);
        }
    }
    if plan.has_changes() {
        plan.cluster.tuning.turn_us = plan.cluster.tuning.turn_us.max(MOVING_TURN_US_MIN);
    }
}

/// A keyspace that a later stage has added gets other copies too. One that will become serial may have a home first.
pub(super) fn of_added_keyspace(draw: &mut Stream, plan: &mut Plan) {
    let (space, at_ms) = (plan.added_keyspace(), draw.below(plan.run_ms));
    let name = plan.datacenters.of(plan.random_node(draw)).to_owned();
    plan.cluster.tuning.turn_us = plan.cluster.tuning.turn_us.max(MOVING_TURN_US_MIN);
    if plan.converts(space) && draw.one_in(2) {
        for (at_ms, home) in [(0, name), (plan.run_ms / 4, "none".to_owned())] {
            plan.add_change(draw, at_ms, Change::Place { space, copies: BTreeMap::new(), home: Some(home) });
        }
    } else if let Change::Place { copies, home, .. } = other_copies(draw, plan, name) {
        plan.add_change(draw, at_ms, Change::Place { space, copies, home });
    }
}

/// Gives a data centre another number of copies than it has at first.
fn other_copies(draw: &mut Stream, plan: &Plan, name: String) -> Change {
    let Datacenters { nodes, copies, home, .. } = &plan.datacenters;
    let first = copies.get(&name).copied().unwrap_or(0);
    let others: Vec<u8> = (0..=nodes[&name].len() as u8).filter(|count| *count != first).collect();
    // Each copy is a move of all partitions, so small differences are more frequent.
    let count = std::cmp::min_by_key(pick(draw, &others), pick(draw, &others), |count| count.abs_diff(first));
    let home = home.as_deref().filter(|home| count > 0 || *home != name).unwrap_or("none").to_owned();
    Change::Place { space: plan.random_keyspace(draw), copies: [(name, count)].into(), home: Some(home) }
}

/// Destroys the disks of a data centre. Its nodes start again later, and may be members until then.
fn lose(draw: &mut Stream, plan: &mut Plan, at_ms: u64, name: String) -> Change {
    let back = Restart::after(2_000 + draw.below(5_000));
    for node in plan.datacenters.nodes_in(&name).to_vec() {
        plan.add_fault(at_ms.saturating_sub(100), Fault::Wipe { node, back });
    }
    Change::RemoveDatacenter { name, lost: true }
}

/// How the clients of one key choose their levels.
#[derive(Clone, Copy)]
enum Usage {
    /// As in one data centre.
    Global,
    /// Local levels, all in the data centre of this node.
    LocalNear(usize),
    LocalAnywhere,
    /// Writes at EACH_QUORUM, and local reads.
    LocalReads,
    Mixed,
}

/// Replaces ONE and QUORUM in the requests of most keys.
pub(super) fn levels(draw: &mut Stream, plan: &mut Plan) {
    use Usage::{Global, LocalAnywhere, LocalNear, LocalReads, Mixed};
    let atomic: BTreeSet<String> =
        plan.requests().filter(|ask| ask.what.is_atomic()).map(|ask| ask.key.clone()).collect();
    let mut usages = BTreeMap::new();
    for ask in plan.steps.iter_mut().filter_map(|step| step.act.request_mut()) {
        let usage = *usages.entry(ask.key.clone()).or_insert_with(|| {
            // docs/consistency.md: "it may miss that write, erase it, or see it applied twice"
            let of_changes = [Global, Global, LocalReads, LocalReads, LocalReads, Mixed];
            let of_others = [Global, LocalNear(ask.by), LocalNear(ask.by), LocalAnywhere, LocalReads, Mixed];
            pick(draw, if atomic.contains(&ask.key) { &of_changes } else { &of_others })
        });
        if let LocalNear(node) = usage {
            let near = plan.datacenters.nodes_in(plan.datacenters.of(node));
            (ask.by, ask.retry_by) = (pick(draw, near), ask.retry_by.map(|_| pick(draw, near)));
        }
        ask.level = level(draw, usage, ask);
    }
}

fn level(draw: &mut Stream, usage: Usage, ask: &ClientRequest) -> Level {
    use Level::{EachQuorum, LocalOne, LocalQuorum, One, Quorum};
    match (usage, ask.level) {
        (Usage::Global, _) => ask.level,
        (Usage::Mixed, Quorum) => pick(draw, &[Quorum, LocalQuorum, EachQuorum]),
        (Usage::LocalReads, Quorum) if ask.what != RequestKind::Get => EachQuorum,
        (_, Quorum) => LocalQuorum,
        (_, One) => LocalOne,
        _ => ask.level,
    }
}

pub(super) fn rarer_repair(_: &mut Stream, plan: &mut Plan) {
    let interval_ms = &mut plan.cluster.tuning.repair_interval_ms;
    *interval_ms = REPAIR_INTERVAL_MS_MIN.max(*interval_ms);
}

/// Cuts data centres off, up to three times. Half of the plans without other faults replace members that are missing.
pub(super) fn cuts(draw: &mut Stream, plan: &mut Plan) {
    if plan.faults().next().is_none() && draw.one_in(2) {
        plan.membership.replace_after_ms = Some(1_000);
        plan.storage.replace_from_minority = true;
    }
    for _ in 0..pick(draw, &[0, 1, 1, 2, 3]) {
        let ways = Cut::Datacenter(plan.datacenters.of(plan.random_node(draw)).to_owned());
        let flap_ms = if draw.one_in(5) { 20 + draw.below(1_500) } else { 0 };
        plan.add_fault(draw.below(plan.run_ms), Fault::Cut { ways, ms: 100 + draw.below(7_000), flap_ms });
    }
}
