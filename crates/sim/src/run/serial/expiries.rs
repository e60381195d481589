//! J10: while clocks differ by no more than `clock_skew_max`, a key that one read has found expired is not found by a later one.

use std::collections::BTreeMap;

use super::history::{Operation, Outcome};
use super::workload::{EXPIRING, Form};
use crate::rules::{Excuse, Rule};
use crate::run::context::Context;
use crate::run::timeline::Span;

pub(super) fn check(cx: &mut Context<'_>, operations: &[Operation]) {
    let Some(since) = cx.cluster.invariants().journals().has_time_since() else { return };
    let error_ms_max = cx.plan.cluster.tuning.clock_skew_max_ms / 2;
    for key in EXPIRING {
        let command = format!("LRANGE {key} 0 -1");
        let reads: Vec<_> = operations.iter().filter_map(|it| Some((it, reply_to(it, &command)?))).collect();
        let empty: Vec<&Operation> = reads
            .iter()
            .filter(|(it, reply)| *reply == "[]" && it.sent.0 >= since)
            .map(|(it, _)| *it)
            .collect();
        let mut missed = BTreeMap::<usize, Option<&Operation>>::new();
        for (read, reply) in reads {
            let Some(writer) = writer_of(reply) else { continue };
            // The first read to end that has missed this write although it was acknowledged before.
            let miss = *missed.entry(writer).or_insert_with(|| {
                let write = operations.get(writer).filter(|it| matches!(it.outcome, Outcome::Ran(..)))?;
                empty.iter().filter(|it| it.sent > write.ended).min_by_key(|it| it.ended).copied()
            });
            let miss = miss.filter(|miss| miss.ended < read.sent);
            // docs/consistency.md: "Two nodes may disagree on whether a key has expired for as long as their clocks differ."
            let are_wrong = cx.timeline.clocks.error_ms(Span::new(miss.unwrap_or(read).sent.0, read.ended.0))
                > error_ms_max;
            if cx.must_judge(Rule::J10, [(Excuse::WrongClocks, are_wrong)]) && miss.is_some() {
                return cx.fail(format!("#{} finds {key} of #{writer}, which had expired (J10)", read.id));
            }
        }
    }
}

/// What a runner has replied to `command` of this request.
fn reply_to<'a>(operation: &'a Operation, command: &str) -> Option<&'a str> {
    let Outcome::Ran(replies, _) = &operation.outcome else { return None };
    let at = operation.program.commands.iter().position(|it| it == command)?;
    (operation.program.form != Form::Snapshots).then(|| replies[at].as_str())
}

/// The id of the request that has written the list in `reply`.
fn writer_of(reply: &str) -> Option<usize> {
    reply.strip_prefix('[')?.split_once('.')?.0.parse().ok()
}
