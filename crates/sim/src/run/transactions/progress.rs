//! What must end, and when.
//!
//! - M2: without a fault every request succeeds, also while its keys are written without a pause.
//! - M3: if a coordinator dies and nothing else fails, its keys can be read within two seconds.
//! - M4: in the end no intent, commit or reserved expiry stays, although nobody has read their keys.

use quorate_types::Record;
use quorate_wire::ResponseBody;

use super::Recorded;
use crate::plan::Fault;
use crate::rules::{Excuse, Rule};
use crate::run::context::Context;
use crate::run::timeline::Cause;

const DEADLINE_MS: u32 = 2_000;

/// The deadline of requests. Quick purges need a shorter one than usual.
pub(super) fn deadline_ms(cx: &Context<'_>) -> u32 {
    cx.plan.longest_deadline_ms().min(DEADLINE_MS)
}

/// M2 and M3, for a request in the keyspace with the index `space`. `body` is the last response that it has got.
pub(super) fn check_success(cx: &mut Context<'_>, space: usize, recorded: &Recorded, body: &ResponseBody) {
    let (promise, during) =
        (recorded.origin.promise, |causes| cx.timeline.disturbances.during(causes, recorded.span()));
    let causes = if promise.is_some() { &[Cause::Change, Cause::Burst] } else { Cause::OF_PLAN };
    // Each step of a transaction may cross a link between data centres.
    let has_time = deadline_ms(cx) == DEADLINE_MS && cx.plan.datacenters.is_default();
    let excuses = [
        (Excuse::Faults, during(causes)),
        (Excuse::SmallLimits, during(&[Cause::Limit])),
        (Excuse::Truncations, cx.may_be_truncated(space)),
        (Excuse::Settings, !has_time || cx.plan.older.is_some() || cx.plan.converts(space)),
    ];
    if cx.must_judge(Rule::M2, excuses) && !recorded.outcome.is_served() {
        cx.fail(format!("{recorded} must succeed ({}): {body:?}", promise.unwrap_or("M2")));
    }
}

/// Whether M3 applies to a node that has just stopped.
pub(super) fn has_died_alone(cx: &Context<'_>, space: usize) -> bool {
    let until_ms = cx.now().since(cx.begin).as_millis() as u64 + u64::from(DEADLINE_MS);
    let mut faults = cx.plan.steps.iter().filter(|step| step.at_ms <= until_ms && step.act.is_disturbance());
    cx.plan.faults().any(|(at_ms, fault)| at_ms <= until_ms && matches!(fault, Fault::Kill { .. }))
        && faults.nth(1).is_none()
        && cx.plan.cluster.keyspaces[space].n >= 3
        && !(cx.plan.has_changes() || cx.is_quiescent)
}

/// M4: a record of a transaction that a replica still has, as text.
pub(super) fn unfinished(cx: &Context<'_>) -> Option<String> {
    cx.spaces().find_map(|space| {
        let mut keys = cx.cluster.invariants().intents.keys_of(cx.plan.cluster.keyspaces[space].id());
        keys.find_map(|key| {
            let mut replicas =
                cx.cluster.replicas_in(space, key).into_iter().filter(|k| cx.cluster.is_up(*k));
            let stays = |record: Record| record.expiry.is_unfinished() || record.intent_id().is_some();
            let k = replicas.find(|k| cx.cluster.copy_in(space, *k, key).is_some_and(stays))?;
            Some(format!("{} stays unfinished at n{k} after the faults (M4)", key.escape_ascii()))
        })
    })
}
