//! Requests for pages, explanations and truncations.

use quorate_types::Level;

use super::ordinary::HOT_KEYS;
use super::{ClientRequest, Plan, RequestKind};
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
        let space = plan.random_keyspace(draw);
        let ask = ClientRequest::new(id, by, format!("hot-{}", draw.below(HOT_KEYS)), level, what);
        plan.add_request(draw.below(plan.run_ms), ClientRequest { client: 6, space, ..ask });
    }
}

/// The first id of truncations.
const TRUNCATION_IDS: u64 = 900_000;

/// A keyspace is truncated a few times. Its LINEARIZABLE keys are then not checked.
pub(super) fn truncations(draw: &mut Stream, plan: &mut Plan) {
    let space = plan.random_keyspace(draw);
    for id in TRUNCATION_IDS..=TRUNCATION_IDS + draw.below(5) {
        let by = plan.random_node(draw);
        let level = pick(draw, &[Level::One, Level::Quorum, Level::Quorum, Level::All]);
        let retry_by = draw.one_in(2).then(|| plan.random_node(draw));
        let key = format!("hot-{}", draw.below(HOT_KEYS));
        let ask = ClientRequest::new(id, by, key, level, RequestKind::Truncate);
        plan.add_request(draw.below(plan.run_ms), ClientRequest { client: 7, space, retry_by, ..ask });
    }
    super::combinations::missed_truncation(draw, plan, space);
}
