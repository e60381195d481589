//! Requests for pages, explanations and truncations. They have random streams of their own, so that all other steps of
//! a seed stay the same.

use quorate_types::Level;

use super::draw::HOT_KEYS;
use super::{Action, ClientRequest, Plan, RequestKind, Step};
use crate::random::{Stream, pick};

/// The first id of pages and explanations.
const IDS: u64 = 800_000;

/// In half of the seeds, a client reads pages of partitions with hot keys, and asks for the copies of these keys.
pub(super) fn inspections(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(2) {
        return;
    }
    for id in IDS..=IDS + plan.run_ms / 500 {
        let by = plan.random_node(draw);
        let what = if draw.one_in(3) {
            RequestKind::Explain
        } else {
            RequestKind::Page { limit: pick(draw, &[1, 4, 100]) }
        };
        let level = pick(draw, &[Level::One, Level::Quorum, Level::Quorum, Level::All]);
        let space = draw.below(plan.cluster.keyspaces.len() as u64) as usize;
        let ask = ClientRequest::new(id, by, format!("hot-{}", draw.below(HOT_KEYS)), level, what);
        let action = Action::Ask(ClientRequest { client: 6, space, ..ask });
        plan.steps.push(Step { at_ms: draw.below(plan.run_ms), act: action });
    }
}

/// The first id of truncations.
const TRUNCATION_IDS: u64 = 900_000;

/// In a quarter of the seeds, a keyspace is truncated a few times. Its LINEARIZABLE keys are then not checked.
pub(super) fn truncations(draw: &mut Stream, plan: &mut Plan) {
    if !draw.one_in(4) {
        return;
    }
    let space = draw.below(plan.cluster.keyspaces.len() as u64) as usize;
    for id in TRUNCATION_IDS..=TRUNCATION_IDS + draw.below(5) {
        let by = plan.random_node(draw);
        let level = pick(draw, &[Level::One, Level::Quorum, Level::Quorum, Level::All]);
        let retry_by = draw.one_in(2).then(|| plan.random_node(draw));
        let key = format!("hot-{}", draw.below(HOT_KEYS));
        let ask = ClientRequest::new(id, by, key, level, RequestKind::Truncate);
        let action = Action::Ask(ClientRequest { client: 7, space, retry_by, ..ask });
        plan.steps.push(Step { at_ms: draw.below(plan.run_ms), act: action });
    }
    super::combinations::missed_truncation(draw, plan, space);
}
