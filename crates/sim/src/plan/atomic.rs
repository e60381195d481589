//! Random conditional writes and increments, with the reads and puts that race with them.

use std::ops::RangeFrom;

use quorate_types::Level;

use super::{Action, ClientRequest, Fault, LinkConditions, ListProgram, PUT, Plan, RequestKind, Step};
use crate::cuts::Cut;
use crate::random::{Stream, pick};

/// The first id of their requests.
const IDS: u64 = 2_000_000;
/// The same for [`around_truncations`].
const TRUNCATED_IDS: u64 = 3_000_000;
/// The same for [`late_attempts`].
const LATE_IDS: u64 = 3_900_000;

/// Bursts of requests for one key each through all nodes, and a counter with many increments.
pub(super) fn requests(draw: &mut Stream, plan: &mut Plan) {
    use RequestKind::{Create, Delete, DeleteIfExists, Get, Increment, Swap, Update};
    let (mut ids, is_reordered) = (IDS.., draw.one_in(2));
    for _ in 0..4 {
        overtaken_puts(draw, plan, &mut ids);
    }
    for burst in 0..=plan.run_ms.isqrt() / 3 {
        let kinds: &[RequestKind] = match draw.below(4) {
            _ if burst == 0 => &[Increment],
            0 => &[Increment, Get, Get, Get],
            1 => &[Create, Create, Update, Swap, DeleteIfExists, Get],
            2 => &[Increment, Increment, PUT, Get],
            _ => &[Increment, Create, Swap, PUT, Delete, Get, Get],
        };
        let (count, within_ms) =
            if burst == 0 { (200, 500) } else { (6 + draw.below(10), pick(draw, &[2, 20, 150, 600])) };
        let (from_ms, space) = (draw.below(plan.run_ms), plan.random_keyspace(draw));
        if is_reordered {
            let reorder_by_us = 500 * within_ms;
            let weather = LinkConditions { reordering: 300_000, reorder_by_us, ..LinkConditions::default() };
            plan.add_fault(from_ms, Fault::Weather(weather));
        } else {
            block_links(draw, plan, from_ms, within_ms);
        }
        for id in ids.by_ref().take(count as usize) {
            // Some come after the chain or the tombstone is purged.
            let at_ms =
                if draw.one_in(8) { draw.below(plan.run_ms) } else { from_ms + draw.below(within_ms) };
            let what = kinds[draw.below(kinds.len() as u64) as usize].clone();
            let by = plan.random_node(draw);
            let request = ClientRequest::new(id, by, format!("atomic-{burst}"), Level::Linearizable, what);
            let (retry_by, time_left_ms) =
                (Some(plan.random_node(draw)), pick(draw, &[3, 40, 2_000, 2_000, 2_000]));
            plan.add_request(at_ms, ClientRequest { client: 14, space, retry_by, time_left_ms, ..request });
        }
    }
}

/// In two thirds of these plans, most puts, deletes and reads of such keys are at QUORUM or ALL.
pub(super) fn quorum_puts(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(3) {
        return;
    }
    for step in &mut plan.steps {
        if let Action::Ask(request) = &mut step.act
            && request.id >= IDS
            && !request.what.is_atomic()
        {
            request.level =
                pick(draw, &[Level::Quorum, Level::Quorum, Level::Quorum, Level::All, Level::Linearizable]);
        }
    }
}

/// Counters and lists that are changed before each truncation, while it spreads, and after it.
pub(super) fn around_truncations(draw: &mut Stream, plan: &mut Plan) {
    let truncation = |step: &Step| match &step.act {
        Action::Ask(ask) if ask.what == RequestKind::Truncate => Some((step.at_ms, ask.space)),
        _ => None,
    };
    let (truncations, mut ids): (Vec<_>, _) =
        (plan.steps.iter().filter_map(truncation).collect(), TRUNCATED_IDS..);
    for (at_ms, space) in truncations {
        for what in [RequestKind::Increment, RequestKind::Program(ListProgram::Push)] {
            let (key, within_ms) =
                (format!("cleared-{}", ids.start - TRUNCATED_IDS), pick(draw, &[3, 20, 200]));
            let during = (0..6).map(|_| at_ms + draw.below(within_ms));
            let times: Vec<_> =
                during.chain([at_ms.saturating_sub(300), (at_ms + 1_000).min(plan.run_ms)]).collect();
            for (at_ms, id) in times.into_iter().zip(&mut ids) {
                let by = plan.random_node(draw);
                let request = ClientRequest::new(id, by, key.clone(), Level::Linearizable, what.clone());
                plan.add_request(at_ms, ClientRequest { client: 14, space, ..request });
            }
        }
    }
}

/// If chains are purged within a second: increments that one replica alone accepts, and whose coordinator hears from another only after
/// that purge. Meanwhile the keys are read, and half of them overwritten. Other faults would disturb that, so it follows them.
///
/// Their deadline is longer than `purge_delay` allows. It stands for a coordinator that is paused, which random steps rarely hit.
pub(super) fn late_attempts(draw: &mut Stream, plan: &mut Plan) {
    let nodes = plan.cluster.nodes;
    if plan.cluster.tuning.purge_delay_ms > 1_000 || nodes < 3 {
        return;
    }
    let (at_ms, first, mut ids) = (plan.run_ms + 500, plan.random_node(draw), LATE_IDS..);
    plan.reset_links_and_clocks(plan.run_ms);
    let [late, accepting, reader] = [0, 1, 2].map(|place| 1 + (first + place) % nodes);
    plan.add_fault(at_ms, Fault::Clog { from: accepting, to: late, ms: 2_500 });
    plan.add_fault(at_ms + 150, Fault::Clog { from: late, to: accepting, ms: 2_350 });
    for to in (1..=nodes).filter(|to| ![late, accepting].contains(to)) {
        plan.add_fault(at_ms, Fault::Clog { from: late, to, ms: 1_400 });
    }
    for key in 0..8 {
        let requests =
            [(10, late, RequestKind::Increment), (1_000, reader, RequestKind::Get), (1_200, reader, PUT)];
        for ((after_ms, by, what), id) in requests.into_iter().take(2 + key % 2).zip(&mut ids) {
            let request = ClientRequest::new(id, by, format!("late-{key}"), Level::Linearizable, what);
            plan.add_request(at_ms + after_ms, request);
        }
    }
}

/// Cuts or clogs a few links during a burst.
fn block_links(draw: &mut Stream, plan: &mut Plan, from_ms: u64, within_ms: u64) {
    for _ in 0..draw.below(4) {
        let (from, to, ms) = (plan.random_node(draw), plan.random_node(draw), 1 + draw.below(within_ms));
        let cut = Fault::Cut { ways: Cut::OneWay { from, to }, ms, flap_ms: 0 };
        let fault = if draw.one_in(2) { cut } else { Fault::Clog { from, to, ms } };
        plan.add_fault(from_ms + draw.below(within_ms), fault);
    }
}

/// Puts through a node with slow links. Between their two phases, another node increments their keys.
fn overtaken_puts(draw: &mut Stream, plan: &mut Plan, ids: &mut RangeFrom<u64>) {
    let (at_ms, slow) = (draw.below(plan.run_ms), plan.random_node(draw));
    let other = 1 + slow % plan.cluster.nodes;
    plan.delay_links_from(slow, at_ms, 150);
    for _ in 0..2 {
        let key = format!("overtaken-{}", ids.start - IDS);
        let requests = [(1, slow, PUT), (170, other, RequestKind::Increment)];
        for ((after_ms, by, what), id) in requests.into_iter().zip(&mut *ids) {
            let request = ClientRequest::new(id, by, key.clone(), Level::Linearizable, what);
            plan.add_request(at_ms + after_ms, request);
        }
    }
}
