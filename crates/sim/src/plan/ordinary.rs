//! The random puts, deletes and gets of ordinary keyspaces, and the anti-entropy between their replicas.

use std::ops::Range;

use quorate_types::Level;

use super::{Action, ClientRequest, Fault, Plan, RequestKind, Step, combinations};
use crate::clocks::ClockError;
use crate::cluster::Tuning;
use crate::random::{Stream, pick};

/// Keys that many clients write.
pub(super) const HOT_KEYS: u64 = 6;

/// The longest deadline of requests in plans with quick purges.
pub(super) const SHORT_DEADLINE_MS: u32 = 400;

/// Ids of requests at LINEARIZABLE begin here.
const LINEARIZABLE_IDS: u64 = 500_000;
/// The first id of the requests of [`busy`].
const BUSY_IDS: u64 = 80_000_000;
/// They use so many keys, which keeps the search of the checker short.
const BUSY_KEYS: u64 = 48;

/// Puts, deletes and gets. Two thirds of them use the hot keys, and each of the others a key of its own.
pub(super) fn asks(draw: &mut Stream, plan: &mut Plan) {
    let count = plan.run_ms * pick(draw, &[13, 28, 45]) / 1_000;
    add_asks(draw, plan, 0..count, |draw, id| match draw.below(3) {
        0 => format!("unique-{id}"),
        _ => format!("hot-{}", draw.below(HOT_KEYS)),
    });
}

/// Far more of them. Most of the work of a run does not depend on its requests, so these cost little.
pub(super) fn busy(draw: &mut Stream, plan: &mut Plan) {
    let count = plan.run_ms.min(60_000) * pick(draw, &[250, 500]) / 1_000;
    add_asks(draw, plan, BUSY_IDS..BUSY_IDS + count, |draw, _| format!("busy-{}", draw.below(BUSY_KEYS)));
}

fn add_asks(draw: &mut Stream, plan: &mut Plan, ids: Range<u64>, key: fn(&mut Stream, u64) -> String) {
    let mix = draw.below(3);
    let (ttls, larges, impatient) = (draw.one_in(2), draw.one_in(2), draw.one_in(3));
    for id in ids {
        let space = plan.random_keyspace(draw);
        let key = key(draw, id);
        let ttl_ms = (ttls && draw.one_in(4)).then(|| 20 + draw.below(4_000));
        let what = match draw.below(8) {
            0..4 => RequestKind::Put { ttl_ms, bytes: if larges && draw.one_in(6) { 4_500 } else { 0 } },
            4 => RequestKind::Delete,
            _ => RequestKind::Get,
        };
        let ask = ClientRequest {
            id,
            client: draw.below(4),
            by: plan.random_node(draw),
            space,
            key,
            level: level(draw, mix, plan.cluster.keyspaces[space].n),
            time_left_ms: if impatient && draw.one_in(3) { pick(draw, &[5, 60, 400]) } else { 2_000 },
            what,
            retry_by: (!draw.one_in(3)).then(|| plan.random_node(draw)),
            expect: None,
        };
        plan.add_request(draw.below(plan.run_ms), ask);
    }
}

fn level(draw: &mut Stream, mix: u64, n: usize) -> Level {
    let quorum = Level::Quorum;
    match mix {
        0 => quorum,
        1 => pick(draw, &[quorum, quorum, Level::One, Level::All]),
        _ => pick(draw, &[Level::One, quorum, Level::All, Level::Exactly(n.min(2) as u8)]),
    }
}

/// Some keys are written and read at LINEARIZABLE alone, often with clocks that are 10 s wrong, within
/// the allowed skew.
pub(super) fn linearizable(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(2) {
        plan.cluster.tuning.clock_skew_max_ms = 60_000;
        for node in 1..=plan.cluster.nodes {
            let ms = draw.below(20_000).cast_signed() - 10_000;
            let error = ClockError::Step { ms };
            plan.add_fault(0, Fault::Clock { node, error });
        }
    }
    let (per_second, keys) = (pick(draw, &[6, 12, 20]), pick(draw, &[1, 2, 3]));
    for id in 0..plan.run_ms * per_second / 1_000 {
        let what = match draw.below(8) {
            0..3 => RequestKind::Put { ttl_ms: None, bytes: 0 },
            3 => RequestKind::Delete,
            _ => RequestKind::Get,
        };
        let (client, by) = (4 + draw.below(3), plan.random_node(draw));
        let key = format!("register-{}", draw.below(keys));
        let retry_by = draw.one_in(2).then(|| plan.random_node(draw));
        let ask = ClientRequest::new(LINEARIZABLE_IDS + id, by, key, Level::Linearizable, what);
        let ask = ClientRequest { client, retry_by, ..ask };
        plan.add_request(draw.below(plan.run_ms), ask);
    }
}

/// Some requests are sent again, soon or late.
pub(super) fn again(draw: &mut Stream, plan: &mut Plan) {
    let mut more = Vec::new();
    for step in &plan.steps {
        if let Action::Ask(ask) = &step.act
            && draw.one_in(8)
        {
            let within_ms = pick(draw, &[3, 100, 2_500]);
            more.push(Step { at_ms: step.at_ms + draw.below(within_ms), act: Action::Again(ask.id) });
        }
    }
    plan.steps.extend(more);
}

/// Draws how often replicas are compared: at most some twenty times in a run, because that takes time. In half of these plans
/// purges happen within the run. `purge_delay` must be longer than requests take and clocks differ, so these have small limits
/// then.
pub(super) fn repair(draw: &mut Stream, plan: &mut Plan) {
    let tuning = &mut plan.cluster.tuning;
    tuning.repair_interval_ms = pick(draw, &[1_000, 2_000, 3_000]).max(plan.run_ms / 20);
    let mut deadline_ms = 2_000_u32;
    if draw.one_in(2) && tuning.clock_skew_max_ms == Tuning::default().clock_skew_max_ms {
        let is_quick = draw.one_in(2);
        (tuning.clock_skew_max_ms, deadline_ms) =
            if is_quick { (100, SHORT_DEADLINE_MS) } else { (500, deadline_ms) };
    }
    tuning.purge_delay_ms = 2 * (u64::from(deadline_ms) + tuning.clock_skew_max_ms);
    if tuning.clock_skew_max_ms <= 500 {
        plan.cluster.keyspaces.iter_mut().for_each(|space| space.hinted_handoff &= draw.one_in(2));
        combinations::deletions(draw, plan, u64::from(deadline_ms));
    }
    for step in &mut plan.steps {
        if let Action::Ask(ask) = &mut step.act {
            ask.time_left_ms = ask.time_left_ms.min(deadline_ms);
        }
    }
}

/// Keeps the requests within what later stages allow: deadlines that purges wait for, and majorities if a member is declared lost.
///
/// docs/operations/configure.md: "Purges rely on no write taking longer"
/// docs/operations/topology.md: "Keep a member stopped once you have declared it lost."
pub(super) fn reconcile(_: &mut Stream, plan: &mut Plan) {
    let deadline_ms = plan.longest_deadline_ms();
    let loses_member = plan.steps.iter().any(|step| step.act.gives_up_members());
    for ask in plan.all_requests_mut() {
        ask.time_left_ms = ask.time_left_ms.min(deadline_ms);
        if loses_member && matches!(ask.level, Level::One | Level::Exactly(_)) {
            ask.level = Level::Quorum;
        }
    }
}
