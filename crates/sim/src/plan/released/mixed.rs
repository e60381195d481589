//! The stages of the released seeds in which several features meet.

use super::faults;
use crate::cluster::{KeyspaceKind, Remedy};
use crate::plan::{Action, Change, Fault, Plan, bursts, ordinary, serial, watches};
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
        crate::plan::redis::clients(draw, plan);
    }
}

/// Half of the plans have a serial keyspace with the replicas of the first one.
pub(super) fn serial_keyspace(draw: &mut Stream, plan: &mut Plan) {
    if !draw.one_in(2) {
        let page_bytes = pick(draw, &[Some(64), Some(64), Some(256), None]);
        serial::add_keyspace(plan, KeyspaceKind::Serial { page_bytes });
        serial::clients(draw, plan);
        serial::collection_clients(draw, plan);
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
        crate::plan::cache::clients(draw, plan);
    }
}

/// In an eighth of the plans, the first keyspace becomes sloppy.
pub(super) fn stand_ins(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(8) {
        let at_ms = draw.below(plan.run_ms.div_ceil(2));
        plan.add_change(draw, at_ms, Change::Alter { space: 0, n: None, sloppy: Some(true) });
    }
}

/// A third of the plans have a burst.
pub(super) fn burst(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(3) {
        bursts::burst(draw, plan);
    }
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
        faults::serial(draw, plan);
    }
}

/// Keeps the steps within what later stages allow, such as deadlines that purges wait for, and majorities if a member is declared lost.
pub(super) fn reconcile(draw: &mut Stream, plan: &mut Plan) {
    // Neither a journal nor the agreement on a change survives a disk that goes back to an older state.
    if plan.serial_space().is_some() || plan.has_changes() {
        plan.steps.retain(|step| {
            !matches!(step.act, Action::Fault(Fault::SaveDisk { .. } | Fault::OldDisk { .. }))
        });
    }
    ordinary::reconcile(draw, plan);
}
