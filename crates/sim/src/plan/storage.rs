//! Little memory, many checkpoints, slow reads, damaged runs and erasures.

use super::{Fault, Plan, RequestKind, Restart};
use crate::cluster::Remedy;
use crate::random::{Stream, pick};

/// Most plans load their data before they serve, which takes fewer events.
pub(super) fn lazy_start(draw: &mut Stream, plan: &mut Plan) {
    plan.storage.lazy_start = draw.one_in(4);
}

/// Stresses the storage engine.
pub(super) fn cold_values(draw: &mut Stream, plan: &mut Plan) {
    let (storage, is_long) = (&mut plan.storage, plan.run_ms > 30_000);
    storage.checkpoint_interval_ms = Some(pick(draw, &[30, 100, 100, 500]).max(plan.run_ms / 300));
    storage.scrub_interval_ms = draw.one_in(2).then_some(2_000);
    storage.memory_bytes_max = pick(draw, &[Some(0), Some(0), Some(0), Some(10_000), None]);
    storage.changes_bytes_max = draw.one_in(3).then(|| if is_long { 4_000 } else { pick(draw, &[1, 400]) });
    storage.read_us_most = pick(draw, &[100, 3_000, 30_000, if is_long { 100 } else { 150_000 }]);
    storage.lazy_start = !draw.one_in(4);
    for ask in plan.all_requests_mut() {
        // Values up to 16 bytes are never evicted.
        if let RequestKind::Put { bytes: bytes @ 0, .. } = &mut ask.what {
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

/// Keys fill the memory at the end.
pub(super) fn full_memory(draw: &mut Stream, plan: &mut Plan) {
    use Remedy::{Delete, Drop, Truncate};
    // A deleted key is purged only by repair, and only when the clocks have passed its version. The client waits for a minute.
    let purges = plan.has_repair()
        && plan.cluster.tuning.purge_delay_ms < 30_000
        && !plan.faults().any(|(_, fault)| matches!(fault, Fault::Clock { .. }));
    plan.storage.full_memory = Some(if purges { Delete } else { pick(draw, &[Truncate, Drop]) });
}

/// Bits of runs flip, under a running replica or while it is down.
fn rot(draw: &mut Stream, plan: &mut Plan) {
    let most = pick(draw, &[2, 8]);
    for _ in 0..=draw.below(most) {
        let (node, at_ms) = (plan.random_node(draw), draw.below(plan.run_ms));
        if draw.one_in(3) {
            let back = Restart::after(20 + draw.below(500));
            plan.add_fault(at_ms, Fault::Kill { node, back });
        }
        let (bits, place) = (pick(draw, &[1, 1, 3, 10]), draw.below(1 << 32));
        plan.add_fault(at_ms, Fault::RotRuns { node, bits, place });
    }
}

/// In half of the seeds every replica takes checkpoints all the time, so that crashes find every stage of one; in long runs
/// less often, or checkpoints would be most of what they do.
pub(super) fn checkpoints(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(2) {
        return;
    }
    let every = pick(draw, &[60, 200, 600]).max(plan.run_ms / 200);
    for node in 1..=plan.cluster.nodes {
        let mut at_ms = draw.below(every);
        while at_ms < plan.run_ms {
            plan.add_fault(at_ms, Fault::Checkpoint { node });
            at_ms += 1 + draw.below(2 * every);
        }
    }
}

/// A third of the plans with regular checkpoints defer them, as a node does by default. With more, too few values would be cold.
pub(super) fn deferred_checkpoints(draw: &mut Stream, plan: &mut Plan) {
    if plan.storage.checkpoint_interval_ms.is_some() && draw.one_in(3) {
        plan.storage.light_checkpoint_interval_ms = Some(5_000.min(plan.cluster.tuning.purge_delay_ms / 4));
    }
}

/// All keys fall into a few partitions, which then have many slices, and each record that a step examines takes time.
pub(super) fn few_partitions(draw: &mut Stream, plan: &mut Plan) {
    (plan.partitions, plan.capacity.record_ns) = (Some(pick(draw, &[1, 2, 8])), Some(1_000));
}

/// Each replica begins an erasure every second or two.
pub(super) fn erasures(draw: &mut Stream, plan: &mut Plan) {
    plan.storage.erasure_interval_ms = Some(pick(draw, &[2_000, 4_000]).max(plan.run_ms / 10));
}
