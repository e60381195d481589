//! Random conditional writes and increments, with the reads and puts that race with them.

use quorate_types::Level;

use super::{Action, ClientRequest, Fault, Plan, RequestKind, Step};
use crate::cuts::Cut;
use crate::random::{Stream, pick};

/// The first id of their requests.
const IDS: u64 = 2_000_000;
const PUT: RequestKind = RequestKind::Put { ttl_ms: None, bytes: 0 };

/// In a third of the seeds: bursts of requests for one key each through all nodes, and a counter with many increments.
pub(super) fn requests(draw: &mut Stream, plan: &mut Plan) {
    use RequestKind::{Create, Delete, DeleteIfExists, Get, Increment, Swap, Update};
    if !draw.one_in(3) || plan.converges_by_hints() && draw.one_in(2) {
        return;
    }
    let mut ids = IDS..;
    for burst in 0..=plan.run_ms.isqrt() / 3 {
        let kinds: &[RequestKind] = match draw.below(4) {
            _ if burst == 0 => &[Increment],
            0 => &[Increment, Increment, Get],
            1 => &[Create, Create, Update, Swap, DeleteIfExists, Get],
            2 => &[Increment, Increment, PUT, Get],
            _ => &[Increment, Create, Swap, PUT, Delete, Get, Get],
        };
        let (count, within_ms) =
            if burst == 0 { (200, 500) } else { (6 + draw.below(10), pick(draw, &[2, 20, 150, 600])) };
        let (from_ms, space) =
            (draw.below(plan.run_ms), draw.below(plan.cluster.keyspaces.len() as u64) as usize);
        for _ in 0..draw.below(4) {
            let (from, to, ms) = (plan.random_node(draw), plan.random_node(draw), 1 + draw.below(within_ms));
            let cut = Fault::Cut { ways: Cut::OneWay { from, to }, ms, flap_ms: 0 };
            plan.add_fault(
                from_ms + draw.below(within_ms),
                if draw.one_in(2) { cut } else { Fault::Clog { from, to, ms } },
            );
        }
        for id in ids.by_ref().take(count as usize) {
            // Some come after the chain or the tombstone is purged.
            let at_ms =
                if draw.one_in(8) { draw.below(plan.run_ms) } else { from_ms + draw.below(within_ms) };
            let what = kinds[draw.below(kinds.len() as u64) as usize].clone();
            let request = ClientRequest::new(
                id,
                plan.random_node(draw),
                format!("atomic-{burst}"),
                Level::Linearizable,
                what,
            );
            let (retry_by, time_left_ms) =
                (Some(plan.random_node(draw)), pick(draw, &[3, 40, 2_000, 2_000, 2_000]));
            plan.steps.push(Step {
                at_ms,
                action: Action::Ask(ClientRequest { client: 14, space, retry_by, time_left_ms, ..request }),
            });
        }
    }
}
