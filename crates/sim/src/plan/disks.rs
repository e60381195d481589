//! Long stalls, full disks and damaged hints.
//!
//! Source: the disk model of Prabhakaran et al., IRON File Systems (SOSP 2005), and TigerBeetle's, in which a stalled disk may take half
//! a minute.

use super::{Fault, Plan, Restart};
use crate::cluster::Remedy;
use crate::random::{Stream, pick};

/// The longest pause or stall, milliseconds.
const WAIT_MS_MAX: u64 = 30_000;
/// Other faults last at most about this long.
const WAIT_MS_LEAST: u64 = 4_000;

/// In an eighth of the seeds, a process is paused or a disk stalls for up to half a minute, or until the end of all
/// faults.
pub(super) fn long_stalls(draw: &mut Stream, plan: &mut Plan) {
    if !draw.one_in(8) {
        return;
    }
    for _ in 0..=draw.below(2) {
        let node = plan.random_node(draw);
        let ms = WAIT_MS_LEAST + draw.below(WAIT_MS_MAX - WAIT_MS_LEAST + 1);
        let fault = if draw.one_in(2) { Fault::Pause { node, ms } } else { Fault::Stall { node, ms } };
        plan.add_fault(draw.below(plan.run_ms), fault);
    }
}

/// Data fills the disks at the end. If replicas may lose data, a disk is also full amid the faults.
pub(super) fn full_disks(draw: &mut Stream, plan: &mut Plan) {
    plan.storage.full_disks = Some(pick(draw, &[Remedy::Delete, Remedy::Truncate, Remedy::Drop]));
    if plan.may_lose_state() {
        let (node, room_bytes, ms) =
            (plan.random_node(draw), pick(draw, &[0, 100_000]), 500 + draw.below(4_000));
        plan.add_fault(draw.below(plan.run_ms), Fault::Full { node, room_bytes, ms });
    }
}

/// In an eighth of the plans in which replicas may lose data, a node with rotten hints restarts twice while another is down.
pub(super) fn rotten_hints(draw: &mut Stream, plan: &mut Plan) {
    if !plan.may_lose_state() || !draw.one_in(8) {
        return;
    }
    let (holder, at_ms) = (plan.random_node(draw), draw.below(plan.run_ms));
    plan.storage.rotten_hints = Some(holder);
    let kill = |node, after_ms| Fault::Kill { node, back: Restart::after(after_ms) };
    plan.add_fault(at_ms / 2, kill(1 + holder % plan.cluster.nodes, 3_000));
    plan.add_fault(at_ms / 2 + 1_000, kill(holder, 50));
    plan.add_fault(at_ms / 2 + 2_500, kill(holder, 50));
}
