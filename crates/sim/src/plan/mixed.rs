//! The stages of random plans in which any features can meet.

use quorate_types::Consistency;

use super::{
    Action, Burst, BurstKind, Change, Fault, Plan, SerialClients, SerialKind, SessionRequest, Step, serial,
    watches,
};
use crate::cluster::{KeyspaceKind, KeyspaceSpec, Remedy, Tuning};
use crate::random::{Stream, pick};

/// One ordinary keyspace, on nodes whose settings suit a serial one too.
pub(super) fn keyspace(draw: &mut Stream, plan: &mut Plan) {
    plan.cluster.keyspaces.truncate(1);
    plan.cluster.keyspaces[0].n = pick(draw, &[1, 2, 3, 3, 3, 3, 3, 3]).min(plan.cluster.nodes);
    serial::settings(draw, plan);
    // An ordinary keyspace survives a power cut only with this.
    plan.storage.syncs_every_write = true;
}

pub(super) fn redis_clients(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(3) {
        super::redis::clients(draw, plan);
    }
}

/// Half of the plans have a serial keyspace with the replicas of the first one.
pub(super) fn serial_keyspace(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(2) {
        return;
    }
    let page_bytes = pick(draw, &[Some(64), Some(64), Some(256), None]);
    plan.kinds.by_name.insert("jobs".to_owned(), KeyspaceKind::Serial { page_bytes });
    plan.cluster
        .keyspaces
        .push(KeyspaceSpec { name: "jobs".to_owned(), ..plan.cluster.keyspaces[0].clone() });
    serial::clients(draw, plan);
    for kind in [SerialKind::Sets, SerialKind::Streams] {
        if !draw.one_in(3) {
            plan.add_serial_clients(0, SerialClients::new(60, vec![kind]));
        }
    }
}

pub(super) fn watchers(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(3) {
        watches::checkpoints_and_purges(draw, plan);
        watches::writes(draw, plan);
        watches::watchers(draw, plan);
    }
}

pub(super) fn cache(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(3) {
        super::cache::clients(draw, plan);
    }
}

/// In an eighth of the plans, the first keyspace becomes sloppy.
pub(super) fn stand_ins(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(8) {
        let at_ms = draw.below(plan.run_ms.div_ceil(2));
        plan.add_change(draw, at_ms, Change::Alter { space: 0, n: None, sloppy: Some(true) });
    }
}

/// A third of the plans have a burst, in any keyspace without siblings. Their limits are those of a real node.
pub(super) fn burst(draw: &mut Stream, plan: &mut Plan) {
    use BurstKind::{Get, Increment, Put, Script};
    if !draw.one_in(3) {
        return;
    }
    let Tuning { repair_interval_ms, purge_delay_ms, clock_skew_max_ms, wal_segment_bytes, .. } =
        plan.cluster.tuning;
    let (sync_us_most, turn_us) = (pick(draw, &[200, 2_000]), pick(draw, &[0, 20, 300]));
    plan.cluster.tuning = Tuning {
        wal_segment_bytes,
        sync_us_most,
        turn_us,
        clock_skew_max_ms,
        repair_interval_ms,
        // A node raises it to this. With less, it forgets changes whose clients still wait.
        purge_delay_ms: purge_delay_ms.max(2 * (Burst::DEADLINE_MS + clock_skew_max_ms)),
        ..Tuning::default()
    };
    // The requests of a burst grow with the capacity, and so does the time of a run.
    (plan.cluster.shards, plan.capacity.event_us) = (1, Some(200));
    let spaces = &plan.cluster.keyspaces;
    let spaces: Vec<usize> = (0..spaces.len()).filter(|space| !spaces[*space].has_siblings()).collect();
    let burst = Burst {
        what: pick(draw, &[Get, Put, Put, Increment, Script]),
        space: pick(draw, &spaces),
        bytes: pick(draw, &[0, 0, 200]),
        work_ms: pick(draw, &[1_000, 1_000, 2_500]),
        ..Burst::default()
    };
    plan.steps.push(Step { at_ms: draw.below(plan.run_ms.div_ceil(2)), act: Action::Burst(burst) });
}

pub(super) fn restore(draw: &mut Stream, plan: &mut Plan) {
    plan.restore = draw.one_in(8);
}

/// In a third of the plans a disk is full for a while, often that of the runner. Half of these plans also fill all disks at the end.
pub(super) fn full_disks(draw: &mut Stream, plan: &mut Plan) {
    if !draw.one_in(3) {
        return;
    }
    // A restore leaves nodes of two lineages, and the keyspace that fills the disks names no data centres.
    if draw.one_in(2) && !plan.restore && plan.datacenters.is_default() {
        plan.storage.full_disks = Some(pick(draw, &[Remedy::Delete, Remedy::Truncate, Remedy::Drop]));
    }
    let node = if draw.one_in(2) { plan.journal_replicas()[0] } else { plan.random_node(draw) };
    let (room_bytes, ms) = (pick(draw, &[0, 100_000]), 500 + draw.below(4_000));
    plan.add_fault(draw.below(plan.run_ms), Fault::Full { node, room_bytes, ms });
}

/// A third of the plans have no further faults, because many rules are judged only without them.
pub(super) fn faults(draw: &mut Stream, plan: &mut Plan) {
    if !draw.one_in(3) {
        serial::clocks(draw, plan);
        serial::faults(draw, plan);
    }
}

/// Keeps the steps within what later stages allow, such as deadlines that purges wait for, and majorities if a member is declared lost.
pub(super) fn reconcile(_: &mut Stream, plan: &mut Plan) {
    // Neither a journal nor the agreement on a change survives a disk that goes back to an older state.
    if plan.serial_space().is_some() || plan.has_changes() {
        plan.steps.retain(|step| {
            !matches!(step.act, Action::Fault(Fault::SaveDisk { .. } | Fault::OldDisk { .. }))
        });
    }
    let deadline_ms = plan.longest_deadline_ms();
    let loses_member = plan.steps.iter().any(|step| step.act.gives_up_members());
    for step in &mut plan.steps {
        if let Action::Ask(ask) | Action::Session(SessionRequest { ask, .. }) = &mut step.act {
            ask.time_left_ms = ask.time_left_ms.min(deadline_ms);
            if loses_member && matches!(ask.level, Consistency::One | Consistency::Exactly(_)) {
                ask.level = Consistency::Quorum;
            }
        }
    }
}
