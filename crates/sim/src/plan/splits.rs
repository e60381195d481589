//! The random plans in which several members are cut off for longer than `replace_after`, while clients use both sides.

use quorate_types::Level::{self, Exactly, LocalOne, LocalQuorum, One, Quorum};

use super::{Fault, Plan, RUN_MS_MAX, RequestKind};
use crate::cuts::Cut;
use crate::random::{Stream, pick};

/// The fewest nodes of which two can be cut off while the others decide.
const NODES: usize = 5;
/// About the time until a silent member is suspected.
const SUSPECTED_AFTER_MS: u64 = 4_000;

/// Enough nodes, unless their number is given, and enough time. No member could be given up if it had an only copy.
pub(super) fn cluster(plan: &mut Plan, nodes: Option<usize>) {
    plan.cluster.nodes = nodes.unwrap_or(NODES);
    for space in plan.cluster.keyspaces.iter_mut().filter(|space| space.n == 1) {
        space.n = plan.cluster.nodes.min(3);
    }
    plan.run_ms = RUN_MS_MAX.min(plan.run_ms + SUSPECTED_AFTER_MS);
}

impl Plan {
    /// Sets `replace_after`, with the default of real nodes that keeps majorities.
    pub(super) fn replace_after(&mut self, ms: u64) {
        (self.membership.replace_after_ms, self.storage.replace_from_minority) = (Some(ms), false);
    }

    /// Whether a minority of the replicas, or stand-ins, may acknowledge one of its writes.
    pub(crate) fn has_minority_writes(&self) -> bool {
        let mut requests = self.steps.iter().filter_map(|step| step.act.request());
        requests.any(|ask| writes(&ask.what) && at_least_majority(ask.level) != ask.level)
            || (0..self.cluster.keyspaces.len()).any(|space| self.may_be_sloppy(space))
    }
}

/// Two members are cut off together, or the second joins the first while or after its copies are rebuilt.
pub(super) fn cuts(draw: &mut Stream, plan: &mut Plan) {
    plan.replace_after(1_000);
    plan.membership.moves_max = Some(pick(draw, &[1_024, 4_096]));
    let (first, begin_ms) = (plan.random_node(draw), draw.below(plan.run_ms.div_ceil(10)));
    let joined_ms = begin_ms + if draw.one_in(2) { 0 } else { draw.below(plan.run_ms.div_ceil(2)) };
    let end_ms = plan.run_ms - draw.below(plan.run_ms.div_ceil(10));
    for (side, from_ms, to_ms) in
        [(vec![first], begin_ms, joined_ms), (vec![first, 1 + first % plan.cluster.nodes], joined_ms, end_ms)]
    {
        if from_ms < to_ms && side.len() < plan.cluster.nodes {
            let ms = to_ms - from_ms + 1;
            plan.add_fault(from_ms, Fault::Cut { ways: Cut::Sides { side }, ms, flap_ms: 0 });
        }
    }
    // With writes below a majority, an absent member counts as a lost disk, and that also excuses some stale reads of a majority.
    if !draw.one_in(3) {
        for ask in plan.all_requests_mut().filter(|ask| writes(&ask.what)) {
            ask.level = at_least_majority(ask.level);
        }
    }
}

fn writes(what: &RequestKind) -> bool {
    !matches!(what, RequestKind::Get | RequestKind::Page { .. } | RequestKind::Explain)
}

fn at_least_majority(level: Level) -> Level {
    match level {
        One | Exactly(_) => Quorum,
        LocalOne => LocalQuorum,
        _ => level,
    }
}
