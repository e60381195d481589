//! Disks that return or store wrong data, and long stalls. They have random streams of their own, so that all other
//! steps of a seed stay the same.
//!
//! Source: the disk model of Prabhakaran et al., IRON File Systems (SOSP 2005), and TigerBeetle's: failed and stale
//! reads, misdirected writes, rot; a stalled disk may take half a minute.

use super::{Fault, Plan, Restart};
use crate::cluster::Remedy;
use crate::random::{Stream, pick};

/// The number of kinds of [`disk_fault`].
const KINDS: u64 = 5;
/// The longest pause or stall, milliseconds.
const WAIT_MS_MAX: u64 = 30_000;
/// Other faults last at most about this long.
const WAIT_MS_LEAST: u64 = 4_000;

/// Adds disk faults to a third of the plans in which replicas may lose data. Other plans stay without, because only
/// there must hints alone make all copies equal.
pub(super) fn disk_faults(draw: &mut Stream, plan: &mut Plan) {
    if !plan.may_lose_state() || !draw.one_in(3) {
        return;
    }
    let kinds: Vec<u64> = (0..KINDS).filter(|_| draw.one_in(2)).collect();
    let most = pick(draw, &[2, 4, 10]);
    for _ in 0..=draw.below(most) {
        let node = plan.random_node(draw);
        let kind = if kinds.is_empty() { draw.below(KINDS) } else { pick(draw, &kinds) };
        let at_ms = draw.below(plan.run_ms);
        plan.add_fault(at_ms, disk_fault(draw, node, kind));
        // Most reads of a disk are at a start.
        if !draw.one_in(3) {
            let (after_ms, shards) = (20 + draw.below(1_500), 1 + draw.below(2) as usize);
            let back = Restart { after_ms, shards, ..Restart::default() };
            let fault =
                if draw.one_in(2) { Fault::Kill { node, back } } else { Fault::CutPower { node, back } };
            plan.add_fault(at_ms + 1 + draw.below(800), fault);
        }
    }
}

fn disk_fault(draw: &mut Stream, node: usize, kind: u64) -> Fault {
    let (sector, ms) = (draw.below(1 << 32), 50 + draw.below(3_000));
    match kind {
        0 => Fault::FailReads { node, sector, ms },
        1 => {
            let (sectors, reads) = (pick(draw, &[1, 2, 8, 64]), pick(draw, &[1, 2, 20]));
            Fault::StaleReads { node, sector, sectors, reads, ms }
        }
        2 => Fault::MisdirectWrite { node, writes: 1 + draw.below(40) },
        3 => {
            let back = Restart { after_ms: 50 + draw.below(1_500), ..Restart::default() };
            Fault::FailDirSync { node, syncs: 1 + draw.below(4), back }
        }
        _ => Fault::RotAlive { node, bits: pick(draw, &[1, 8, 64]) },
    }
}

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

/// In a tenth of the plans, data fills the disks at the end. If replicas may lose data, a disk is also full amid the faults.
pub(super) fn full_disks(draw: &mut Stream, plan: &mut Plan) {
    // A restore leaves nodes of two lineages.
    if !draw.one_in(10) || plan.ends_with_restore() {
        return;
    }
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
    let kill = |node, after_ms| Fault::Kill { node, back: Restart { after_ms, ..Restart::default() } };
    plan.add_fault(at_ms / 2, kill(1 + holder % plan.cluster.nodes, 3_000));
    plan.add_fault(at_ms / 2 + 1_000, kill(holder, 50));
    plan.add_fault(at_ms / 2 + 2_500, kill(holder, 50));
}
