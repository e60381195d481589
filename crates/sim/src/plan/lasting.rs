//! A fault outside a healthy majority that lasts for the whole run, and the clients that every keyspace must serve meanwhile.
//!
//! A1: once the fault is noticed, each put, increment, read and range at QUORUM through a healthy node succeeds. J8 says the same of a
//! serial keyspace.
//!
//! Source: the liveness mode of TigerBeetle's simulator.

use quorate_types::Level::{Linearizable, Quorum};

use super::{
    Action, ClientRequest, Expect, Fault, LinkConditions, Plan, RangeClients, RequestKind, Restart,
    SerialClients, SerialExpect, SerialKind, Step,
};
use crate::cluster::{Remedy, Tuning};
use crate::cuts::Cut;
use crate::random::{Stream, pick};

/// After this time, all nodes know that one of them is dead or full.
const NOTICED_MS: u64 = 4_000;
/// After this time, all nodes have ranked the runners by a cut link.
const RANKED_MS: u64 = 8_000;
/// A disk with so much free space is full, but still has its reserve.
const FULL_ROOM_BYTES: u64 = 150_000;
/// A request may wait for the large runs of all other clients.
const SERVED: SerialExpect = SerialExpect::ServedWithinMs(10_000);
/// With such disks, a put is still acknowledged before the read that follows it.
const MAJORITY_SYNC_MS: u64 = 70;
/// The first id of their requests.
const IDS: u64 = 90_000_000;
/// The time between two puts in one keyspace, and between each and its read. The puts alternate between two keys.
const EVERY_MS: usize = 400;

/// Three replicas, and time for the clients after the fault was noticed.
pub(super) fn cluster(_: &mut Stream, plan: &mut Plan) {
    plan.cluster.keyspaces.iter_mut().for_each(|space| space.n = plan.cluster.nodes.min(3));
    plan.run_ms = plan.run_ms.max(RANKED_MS + 3_000);
}

/// Gives the nodes the deadlines of real ones, which allow for a replica that is silent.
fn real_deadlines(plan: &mut Plan) {
    let Tuning { clock_skew_max_ms, purge_delay_ms, .. } = Tuning::default();
    let tuning = &mut plan.cluster.tuning;
    (tuning.clock_skew_max_ms, tuning.purge_delay_ms) = (clock_skew_max_ms, purge_delay_ms);
    tuning.rare_branches = false;
    plan.storage.execution_ms_most = plan.storage.execution_ms_most.min(Some(300));
}

pub(super) fn fault_and_clients(draw: &mut Stream, plan: &mut Plan) {
    real_deadlines(plan);
    let (replicas, ms) = (plan.journal_replicas(), plan.run_ms);
    let (node, other) = (replicas[pick(draw, &[0, 0, 1]) % replicas.len()], replicas[replicas.len() - 1]);
    let at_ms = draw.below(1_000);
    let mut from_ms = at_ms + NOTICED_MS;
    match draw.below(6) {
        0 => plan.add_fault(at_ms, Fault::Kill { node, back: Restart::after(ms) }),
        1 => plan.add_fault(at_ms, Fault::Pause { node, ms }),
        2 => plan.add_fault(at_ms, Fault::MemoryFull { node, ms }),
        3 => fill_disks(plan, &[node], at_ms, ms),
        4 => plan.add_fault(at_ms, Fault::isolate(node, ms)),
        _ => {
            plan.add_fault(0, Fault::Cut { ways: Cut::Partial { a: node, b: other }, ms, flap_ms: 0 });
            from_ms = RANKED_MS;
        }
    }
    add_clients(draw, plan, node, from_ms);
}

/// The disk, the links or the processor of one node are slow, or the disks of a majority. The verdict on a node comes while its clients run.
pub(super) fn slowness_and_clients(draw: &mut Stream, plan: &mut Plan) {
    real_deadlines(plan);
    let (replicas, ms) = (plan.journal_replicas(), plan.run_ms);
    let (node, other) = (replicas[pick(draw, &[0, 0, 1]) % replicas.len()], replicas[replicas.len() - 1]);
    let all = 1..=plan.cluster.nodes;
    match draw.below(5) {
        0 => plan.add_fault(0, Fault::SlowDisk { node, sync_ms: pick(draw, &[200, 400]), ms }),
        1 => {
            let weather = LinkConditions { least_us: 75_000, ..LinkConditions::default() };
            for (from, to) in all.filter(|k| *k != node).flat_map(|k| [(k, node), (node, k)]) {
                plan.add_fault(0, Fault::Link { from, to, weather });
            }
        }
        2 => (0..ms).step_by(510).for_each(|at_ms| plan.add_fault(at_ms, Fault::Pause { node, ms: 450 })),
        3 => all.for_each(|node| plan.add_fault(0, Fault::SlowDisk { node, sync_ms: MAJORITY_SYNC_MS, ms })),
        _ => {
            plan.add_fault(0, Fault::Kill { node, back: Restart::after(ms) });
            plan.add_fault(0, Fault::SlowDisk { node: other, sync_ms: MAJORITY_SYNC_MS, ms });
        }
    }
    add_clients(draw, plan, node, NOTICED_MS);
}

/// Adds clients for each keyspace at all nodes but the `faulty` one.
fn add_clients(draw: &mut Stream, plan: &mut Plan, faulty: usize, from_ms: u64) {
    let healthy: Vec<usize> = (1..=plan.cluster.nodes).filter(|k| *k != faulty).collect();
    let (mut ids, ms) = (IDS.., plan.run_ms);
    // If a majority is slow, two attempts of a transaction take more syncs than its deadline has time for.
    if !plan.faults().any(|(_, fault)| matches!(fault, Fault::SlowDisk { sync_ms: MAJORITY_SYNC_MS, .. })) {
        super::transactions::served(plan, &healthy, from_ms);
    }
    for (space, keyspace) in plan.cluster.keyspaces.clone().iter().enumerate() {
        if keyspace.ordered && !plan.has_changes() {
            let (for_ms, levels, by) = (ms - from_ms, vec![Quorum], healthy.clone());
            let clients = RangeClients { space, every_ms: 150, for_ms, levels, by, must_succeed: true };
            plan.steps.push(Step { at_ms: from_ms, act: Action::Ranges(clients) });
        }
        if keyspace.kind.is_serial() {
            let clients = SerialClients::new(75, vec![SerialKind::Pops, SerialKind::Pushes]);
            let clients = SerialClients { by: healthy.clone(), expect: Some(SERVED), ..clients };
            plan.add_serial_clients(from_ms, clients);
        } else if !plan.converts(space) {
            for at_ms in (from_ms..ms - EVERY_MS as u64).step_by(EVERY_MS) {
                add_requests(plan, space, at_ms, |key, level, what| {
                    let id = ids.next().expect("there are enough ids");
                    let request =
                        ClientRequest::new(id, pick(draw, &healthy), format!("{key}-{space}"), level, what);
                    ClientRequest { client: 8, space, expect: Some(Expect::Written), ..request }
                });
            }
        }
    }
}

/// Adds a put, and unless the keyspace has siblings or may lose the key, a read of it and an increment. `request` makes one that must be
/// written.
fn add_requests(
    plan: &mut Plan,
    space: usize,
    at_ms: u64,
    mut request: impl FnMut(&str, quorate_types::Level, RequestKind) -> ClientRequest,
) {
    let key = ["served", "also-served"][at_ms as usize / EVERY_MS % 2];
    let put = request(key, Quorum, RequestKind::Put { ttl_ms: None, bytes: 0 });
    if plan.cluster.keyspaces[space].has_siblings() {
        return plan.steps.push(Step { at_ms, act: Action::Session(put.into()) });
    }
    if !plan.truncates(space) && !plan.is_cache(space) {
        let get =
            ClientRequest { expect: Some(Expect::Sees(put.id)), ..request(key, Quorum, RequestKind::Get) };
        plan.add_request(at_ms + EVERY_MS as u64, get);
        // A proposal that a replica misses leaves no hint.
        if plan.has_repair() {
            plan.add_request(at_ms, request("counted", Linearizable, RequestKind::Increment));
        }
    }
    plan.add_request(at_ms, put);
}

pub(super) fn fill_disks(plan: &mut Plan, nodes: &[usize], at_ms: u64, ms: u64) {
    // This makes replicas watch their disk space.
    plan.storage.full_disks = Some(Remedy::Delete);
    for &node in nodes {
        // A replica creates its reserve when the run begins.
        plan.add_fault(at_ms.max(1), Fault::Full { node, room_bytes: FULL_ROOM_BYTES, ms });
    }
}

/// One node is dead, frozen or full, one link is cut, or no majority has room. That lasts until the faults end.
pub(super) fn beside_jobs(draw: &mut Stream, plan: &mut Plan) {
    use SerialKind::{Bulk, Pops, Pushes};
    real_deadlines(plan);
    let (replicas, ms) = (plan.journal_replicas(), plan.run_ms);
    let (node, other) = (replicas[pick(draw, &[0, 0, 1])], replicas[2]);
    let all: Vec<usize> = (1..=plan.cluster.nodes).collect();
    let (mut by, at_ms) = (all.clone(), draw.below(ms.div_ceil(6)));
    let kill = Fault::Kill { node, back: Restart::after(ms) };
    let (mut from_ms, mut growth) = (at_ms + NOTICED_MS, Some(SERVED));
    match draw.below(8) {
        0 => plan.add_fault(at_ms, kill),
        1 => {
            plan.add_fault(at_ms, Fault::Pause { node, ms });
            by.retain(|k| *k != node);
        }
        2 => plan.add_fault(at_ms, Fault::MemoryFull { node, ms }),
        3 => fill_disks(plan, &[node], at_ms, ms),
        4 => {
            plan.add_fault(0, Fault::Cut { ways: Cut::Partial { a: node, b: other }, ms, flap_ms: 0 });
            from_ms = RANKED_MS;
        }
        5 => {
            // Deletions and merges may make room for a while, so pushes may succeed or fail.
            fill_disks(plan, &all, at_ms, ms);
            growth = None;
        }
        // With more nodes, these two may have no partition in common.
        6 if all.len() <= 4 => {
            plan.add_fault(at_ms, kill);
            plan.add_fault(at_ms, Fault::MemoryFull { node: other, ms });
            growth = Some(SerialExpect::NoRoom);
        }
        _ => {
            for &node in &all {
                plan.add_fault(at_ms, Fault::MemoryFull { node, ms });
            }
            growth = Some(SerialExpect::NoRoom);
        }
    }
    let mut groups = vec![(150, Pops, Some(SERVED)), (150, Pushes, growth)];
    groups.extend((growth == Some(SERVED)).then_some((900, Bulk, growth)));
    for (every_ms, kind, expect) in groups {
        let clients = SerialClients { by: by.clone(), expect, ..SerialClients::new(every_ms, vec![kind]) };
        plan.add_serial_clients(from_ms, clients);
    }
}
