//! Little memory, many checkpoints, slow reads and damaged runs.

use super::{Action, Fault, Plan, RequestKind, Restart};
use crate::cluster::{Remedy, Tuning};
use crate::random::{Stream, pick};

/// Two fifths of the plans stress the storage engine. The others mostly load their data before they serve, which takes
/// fewer events.
pub(super) fn storage(draw: &mut Stream, plan: &mut Plan) {
    if draw.below(5) >= 2 {
        plan.storage.lazy_start = draw.one_in(4);
        return;
    }
    let (storage, is_long) = (&mut plan.storage, plan.run_ms > 30_000);
    storage.checkpoint_interval_ms = Some(pick(draw, &[30, 100, 100, 500]).max(plan.run_ms / 300));
    storage.scrub_interval_ms = draw.one_in(2).then_some(2_000);
    storage.memory_bytes_max = pick(draw, &[Some(0), Some(0), Some(0), Some(10_000), None]);
    storage.changes_bytes_max = draw.one_in(3).then(|| if is_long { 4_000 } else { pick(draw, &[1, 400]) });
    storage.read_us_most = pick(draw, &[100, 3_000, 30_000, if is_long { 100 } else { 150_000 }]);
    storage.lazy_start = !draw.one_in(4);
    for step in &mut plan.steps {
        let what = match &mut step.act {
            Action::Ask(ask) => &mut ask.what,
            Action::Session(session) => &mut session.ask.what,
            _ => continue,
        };
        // Values up to 16 bytes are never evicted.
        if let RequestKind::Put { bytes: bytes @ 0, .. } = what {
            *bytes = pick(draw, &[0, 20, 20, 20, 200]);
        }
    }
    // Otherwise hints alone must make the copies equal.
    if !plan.may_lose_state() {
        return;
    }
    if draw.one_in(3) {
        for _ in 0..=draw.below(3) {
            let (node, ms) = (plan.random_node(draw), 100 + draw.below(4_000));
            plan.add_fault(draw.below(plan.run_ms), Fault::MemoryFull { node, ms });
        }
    }
    if draw.one_in(2) {
        rot(draw, plan);
    }
    // Damage after the last write leaves values without another replica, which the operator must give up.
    if plan.cluster.keyspaces.iter().any(|keyspace| keyspace.n == 1) {
        for node in 1..=plan.cluster.nodes {
            plan.add_fault(plan.run_ms - 1, Fault::RotRuns { node, bits: 5, place: draw.below(1 << 32) });
        }
    }
}

/// In about a tenth of the plans, keys fill the memory at the end.
pub(super) fn full_memory(draw: &mut Stream, plan: &mut Plan) {
    use Remedy::{Delete, Drop, Truncate};
    if plan.storage.full_disks.is_some() || plan.ends_with_restore() || !draw.one_in(9) {
        return;
    }
    // A deleted key is purged only by repair, and only when the clocks have passed its version.
    let purges = plan.cluster.tuning.repair_interval_ms < Tuning::default().repair_interval_ms
        && !plan.faults().any(|(_, fault)| matches!(fault, Fault::Clock { .. }));
    plan.storage.full_memory = Some(if purges { Delete } else { pick(draw, &[Truncate, Drop]) });
}

/// Bits of runs flip, under a running replica or while it is down.
fn rot(draw: &mut Stream, plan: &mut Plan) {
    let most = pick(draw, &[2, 8]);
    for _ in 0..=draw.below(most) {
        let (node, at_ms) = (plan.random_node(draw), draw.below(plan.run_ms));
        if draw.one_in(3) {
            let back = Restart { after_ms: 20 + draw.below(500), ..Restart::default() };
            plan.add_fault(at_ms, Fault::Kill { node, back });
        }
        let (bits, place) = (pick(draw, &[1, 1, 3, 10]), draw.below(1 << 32));
        plan.add_fault(at_ms, Fault::RotRuns { node, bits, place });
    }
}
