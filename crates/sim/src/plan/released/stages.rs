//! The stages that only released seeds have, and the chances with which they have the others.

use quorate_types::failpoints::Point;

use super::mixed;
use crate::cluster::{Cluster, ClusterSpec, KeyspaceSpec, Storage, Tuning};
use crate::cuts::Cut;
use crate::plan::restores::RESTORE;
use crate::plan::{
    Action, Change, Fault, Plan, RequestKind, SerialClients, SerialKind, Step, WatchAction, WatchSpec,
    backlogs, conversions, crash_points, disks, inspections, ordinary, serial, storage, watches,
};
use crate::random::{Stream, pick};

/// Replaces the keyspaces by a serial one.
pub(super) fn serial_keyspace(draw: &mut Stream, plan: &mut Plan) {
    let ClusterSpec { nodes, keyspaces, .. } = &mut plan.cluster;
    let name = pick(draw, &["serial-64", "serial-64", "serial-128", "serial-256", "serial"]).to_owned();
    let n = pick(draw, &[1, 2, 3, 3, 3, 3, 3, 3]).min(*nodes);
    *keyspaces = vec![KeyspaceSpec { name, n, ..keyspaces[0].clone() }];
    serial::settings(draw, plan);
}

/// An eighth of the plans have one copy in each of three data centres, and no home.
pub(super) fn serial_datacenters(draw: &mut Stream, plan: &mut Plan) {
    if !draw.one_in(8) || plan.cluster.nodes < 3 {
        return;
    }
    for (first, name) in (1..).zip(["eu", "us", "asia"]) {
        plan.datacenters.nodes.insert(name.to_owned(), (first..=plan.cluster.nodes).step_by(3).collect());
        plan.datacenters.copies.insert(name.to_owned(), 1);
    }
    (plan.datacenters.rtt_ms, plan.cluster.keyspaces[0].n) = (pick(draw, &[4, 30]), 3);
}

/// The late seeds have keyspace notifications, and further clients whose keys expire. A quarter of them have no faults, so that no
/// event may be lost.
pub(super) fn notifications(draw: &mut Stream, plan: &mut Plan) {
    use crate::cluster::KeyspaceKind::{Notifying, Serial};
    let space = &plan.cluster.keyspaces[0];
    let (Serial { page_bytes }, super::FIRST_NOTIFYING_SEED..) = (plan.kinds.of(space), plan.seed) else {
        return;
    };
    plan.kinds = plan.kinds.clone().with(&space.name, Notifying { page_bytes });
    plan.add_serial_clients(0, SerialClients::new(150, vec![SerialKind::Expiry]));
    if draw.one_in(4) {
        plan.steps.retain(|step| !matches!(step.act, Action::Fault(_) | Action::Change { .. }));
        let Tuning { peer_requests_max, link_outstanding_batches_max, link_outstanding_bytes_max, .. } =
            Tuning::default();
        plan.cluster.tuning = Tuning {
            peer_requests_max,
            link_outstanding_batches_max,
            link_outstanding_bytes_max,
            rare_branches: false,
            ..plan.cluster.tuning.clone()
        };
    }
}

/// An eighth of the plans have a watcher of all keys.
pub(super) fn serial_watcher(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(8) {
        let what = WatchAction::Start(WatchSpec { by: plan.random_node(draw), ..WatchSpec::default() });
        plan.steps.push(Step { at_ms: draw.below(plan.run_ms), act: Action::Watch { watcher: 1, what } });
    }
}

/// Replaces the keyspaces by a serial one whose journal has 7 KiB, so that a few dozen jobs need a commit in parts.
pub(super) fn backlog_keyspace(draw: &mut Stream, plan: &mut Plan) {
    serial_keyspace(draw, plan);
    pick(draw, &["serial-64", "serial-128", "serial-256"]).clone_into(&mut plan.cluster.keyspaces[0].name);
    backlogs::small_journal(draw, plan);
}

/// One ordinary keyspace, whose requests show that the conversion of another does not disturb it.
pub(super) fn conversion_keyspace(draw: &mut Stream, plan: &mut Plan) {
    plan.cluster.keyspaces.truncate(1);
    plan.cluster.keyspaces[0].n = pick(draw, &[1, 2, 3, 3, 3, 3, 3, 3]).min(plan.cluster.nodes);
    serial::settings(draw, plan);
}

/// The keyspace that becomes serial, and the clients of both.
pub(super) fn conversion_clients(draw: &mut Stream, plan: &mut Plan) {
    ordinary::asks(draw, plan);
    plan.steps.truncate(if plan.storage.syncs_every_write { (plan.run_ms / 100) as usize } else { 0 });
    conversions::keyspace(draw, plan);
}

/// Random requests for both keyspaces. Some plans also have changes, sessions, truncations or watchers, and half have few partitions.
pub(super) fn absence_clients(draw: &mut Stream, plan: &mut Plan) {
    ordinary::asks(draw, plan);
    plan.steps.truncate((plan.run_ms / 100) as usize);
    inspections::inspections(draw, plan);
    sessions(draw, plan);
    mixed::watchers(draw, plan);
    if draw.one_in(2) {
        truncations(draw, plan);
        atomic(draw, plan);
        // These may have chosen the keyspace with siblings, which takes only the requests of sessions.
        let spaces = &plan.cluster.keyspaces;
        plan.steps.retain(|step| !matches!(&step.act, Action::Ask(ask) if spaces[ask.space].has_siblings()));
    }
    if draw.one_in(2) {
        storage::few_partitions(draw, plan);
    }
}

/// Half of the plans have a serial keyspace, with deletions, expiries and backups.
pub(super) fn absence_serial_keyspace(draw: &mut Stream, plan: &mut Plan) {
    use SerialKind::{Backups, Expiry, Flushes, Large, Lists, Native, Reads, Scans, Strings};
    if draw.one_in(2) {
        return;
    }
    let jobs = KeyspaceSpec { name: "serial-64".to_owned(), ..plan.cluster.keyspaces[0].clone() };
    plan.cluster.keyspaces.push(jobs);
    let what = vec![Reads, Reads, Strings, Lists, Large, Expiry, Native, Scans];
    plan.add_serial_clients(0, SerialClients::new(120, what));
    plan.add_serial_clients(0, SerialClients::new(900, vec![Backups]));
    if draw.one_in(6) {
        plan.add_serial_clients(0, SerialClients::new(5_000, vec![Flushes]));
    }
}

/// Slow shards, disks and links. The limits are those of a real node, because small ones refuse requests without any load.
pub(super) fn capacity(draw: &mut Stream, plan: &mut Plan) {
    let (sync_us_most, turn_us) = (pick(draw, &[200, 2_000]), pick(draw, &[0, 20, 300]));
    plan.cluster.tuning = Tuning { sync_us_most, turn_us, ..Tuning::default() };
    plan.cluster.keyspaces.truncate(1);
    // The requests of a burst grow with the number of shards, and so does the time of a run.
    plan.cluster.shards = pick(draw, &[1, 1, 1, 2]);
    plan.capacity.event_us = Some(pick(draw, &[100, 120]));
    plan.capacity.disk_bytes_per_second = pick(draw, &[None, Some(1 << 20), Some(10 << 20)]);
    plan.capacity.link_bytes_per_second = pick(draw, &[None, Some(1 << 20), Some(10 << 20)]);
}

/// Adds a restore to an eighth of the plans, except those whose runs may have damage that no node has found.
pub(super) fn restores(draw: &mut Stream, plan: &mut Plan) {
    let damages = |fault: &Fault| {
        matches!(fault, Fault::Rot { .. } | Fault::RotAlive { .. } | Fault::MisdirectWrite { .. })
    };
    if draw.one_in(8) && !plan.faults().any(|(_, fault)| damages(fault)) {
        plan.steps.push(Step { at_ms: 0, act: Action::Say(RESTORE.to_owned()) });
    }
}

/// In a third of the plans, replaces the faults and small limits by a rolling restart.
pub(super) fn rolling_restart(draw: &mut Stream, plan: &mut Plan) {
    if !draw.one_in(3) {
        return;
    }
    plan.steps.retain(|step| match step.act {
        Action::Fault(ref fault) => matches!(fault, Fault::Cut { ways: Cut::Datacenter(_), .. }),
        Action::Change { what: Change::Force { .. }, .. } => true,
        _ => !step.act.gives_up_members(),
    });
    let Tuning { repair_interval_ms, purge_delay_ms, clock_skew_max_ms, turn_us, .. } = plan.cluster.tuning;
    plan.cluster.tuning =
        Tuning { turn_us, clock_skew_max_ms, repair_interval_ms, purge_delay_ms, ..Tuning::default() };
    (plan.storage, plan.membership.replace_after_ms) = (Storage::default(), None);
    watches::rolling_restart(draw, plan);
}

/// Adds crashes to two thirds of the plans that have other crashes. Turns on rare branches in three quarters of all plans.
pub(super) fn crashes(draw: &mut Stream, plan: &mut Plan) {
    plan.cluster.tuning.rare_branches = !draw.one_in(4);
    if plan.may_lose_state() && !draw.one_in(3) {
        let mut points = Cluster::crash_points();
        points.retain(|point| *point <= const { Point::named("store.loaded") });
        crash_points::crashes(draw, plan, &points);
    }
}

/// A third of the plans have no anti-entropy, and neither have those in which hints alone must make the copies equal.
pub(super) fn repair(draw: &mut Stream, plan: &mut Plan) {
    let needs_it = plan.requests().any(|ask| ask.what == RequestKind::Truncate || ask.what.is_atomic());
    if !(draw.one_in(3) || plan.converges_by_hints()) || needs_it {
        ordinary::repair(draw, plan);
    }
}

pub(super) fn atomic(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(3) && !(plan.converges_by_hints() && draw.one_in(2)) {
        crate::plan::atomic::requests(draw, plan);
    }
}

pub(super) fn storage(draw: &mut Stream, plan: &mut Plan) {
    if draw.below(5) < 2 { storage::cold_values(draw, plan) } else { storage::lazy_start(draw, plan) }
}

pub(super) fn full_disks(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(10) && !plan.ends_with_restore() {
        disks::full_disks(draw, plan);
    }
}

pub(super) fn full_memory(draw: &mut Stream, plan: &mut Plan) {
    if plan.storage.full_disks.is_none() && !plan.ends_with_restore() && draw.one_in(9) {
        storage::full_memory(draw, plan);
    }
}

pub(super) fn linearizable(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(3) {
        ordinary::linearizable(draw, plan);
    }
}

pub(super) fn truncations(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(4) {
        inspections::truncations(draw, plan);
    }
}

pub(super) fn sessions(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(4) {
        crate::plan::sessions::requests(draw, plan);
    }
}

pub(super) fn changes(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(3) {
        crate::plan::changes::changes(draw, plan);
    }
}
