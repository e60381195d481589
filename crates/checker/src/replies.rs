//! Each request gets one answer.
//!
//! - No answer without a request, and no more answers than the request had copies.
//! - The answer fits the request; *written* has as many acknowledgements as the level needs. A serial keyspace ignores the
//!   level, and answers the deletion of an absent key with *not found*.
//! - Once the history has a *drained* event, every request is answered, unless its coordinator has stopped since.
//!
//! Source: riak 82eb70de, a request that was forwarded twice and never answered.

use quorate_types::{Mono, NodeId};

use super::quorums::Quorums;
use super::scope::Scope;
use super::verdict::{Findings, Invariant, Verdict};
use crate::history::{History, Op, OpKind, Outcome};

pub(super) fn check(history: &History) -> Verdict {
    let mut findings = Findings::new(Invariant::Replies);
    for answer in history.unmatched_answers() {
        findings.violation(None, &[], || {
            format!("an answer, {}, to #{}, which was never requested", answer.outcome.kind(), answer.id)
        });
    }
    let quorums = Quorums::of(history);
    for (at, op) in history.ops().iter().enumerate() {
        findings.checked(1);
        if let Some(what) = violation(history, op, &quorums[op.keyspace][0]) {
            findings.violation(op.key(), &[at], || format!("#{}: {what}", op.id));
        }
    }
    if history.observed().drained.is_none() {
        findings.note("the history has no `drained` event: requests without an answer are not checked");
    }
    findings.verdict()
}

fn violation(history: &History, op: &Op, quorums: &Quorums) -> Option<String> {
    let copies = 1 + op.duplicates as usize;
    if op.answers.len() > copies {
        return Some(format!("{} answers to {copies} copies of the request", op.answers.len()));
    }
    if op.answers.is_empty() && must_be_answered(history, op) {
        return Some("no answer, and its coordinator did not stop".to_owned());
    }
    let (n, is_serial_at) = (quorums.n_max, |time| history.is_serial_at(op.keyspace, time));
    op.answers.iter().find_map(|answer| match &answer.outcome {
        Outcome::NotFound { .. } if matches!(op.kind, OpKind::Delete(_)) && is_serial_at(answer.at) => None,
        outcome if !fits(op, outcome) => {
            Some(format!("an answer to another kind of request: {}", outcome.kind()))
        }
        Outcome::Written { acked, required, .. } => {
            let is_needed = |n| op.level.required(n).ok() == Some(usize::from(*required));
            // With data centres, the number also depends on the coordinator and the home.
            let fits_level = quorums.scope != Scope::Single || (quorums.n_min..=n).any(is_needed);
            let enough = acked >= required && *required > 0 && (fits_level || is_serial_at(answer.at));
            (!enough).then(|| {
                format!("written with {acked} of {required} acknowledgements at {} of n = {n}", op.level)
            })
        }
        _ => None,
    })
}

/// Whether `outcome` can answer `op`.
fn fits(op: &Op, outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Written { .. } | Outcome::Indeterminate { .. } => op.is_write(),
        Outcome::Found(record) => matches!(op.kind, OpKind::Get(_)) && record.value.is_some(),
        Outcome::Deleted { .. } | Outcome::NotFound { .. } => matches!(op.kind, OpKind::Get(_)),
        Outcome::Scanned { entries, .. } => {
            matches!(op.kind, OpKind::Scan) && entries.iter().all(|entry| entry.record.value.is_some())
        }
        Outcome::TimedOut { .. } => !op.is_write(),
        Outcome::Unavailable { .. } | Outcome::Rejected { .. } => true,
    }
}

fn must_be_answered(history: &History, op: &Op) -> bool {
    let (Some(drained), Some(node)) = (history.observed().drained, op.coordinator) else { return false };
    op.begun < drained && !has_stopped(history, node, op.begun, drained)
}

/// Whether requests to `node` may have been lost from `from` on and before `to`. The end is excluded: a simulated node
/// may be stopped after the *drained* event at the same virtual time.
fn has_stopped(history: &History, node: NodeId, from: Mono, to: Mono) -> bool {
    let mut events = history.observed().nodes.iter().filter(|event| event.node == node);
    events.any(|event| event.what.loses_requests() && (from..to).contains(&Mono(event.at_ns)))
}
