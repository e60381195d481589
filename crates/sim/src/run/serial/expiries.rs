//! J10: while clocks differ by no more than `clock_skew_max`, a key that one read has found expired is not found by a later one.
//! A script finds both or neither of two keys that have a common expiry.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::Mono;

use super::history::{Operation, Outcome};
use super::workload::{EXPIRING, Form};
use crate::interpreter::{READ_PAIR, WRITE_PAIR};
use crate::rules::{Excuse, Rule};
use crate::run::context::Context;
use crate::run::timeline::Span;

pub(super) fn check(cx: &mut Context<'_>, operations: &[Operation]) {
    let Some(since) = cx.cluster.invariants().journals.has_time_since else { return };
    let error_ms_max = cx.plan.cluster.tuning.clock_skew_max_ms / 2;
    for operation in operations {
        check_pair(cx, operation, error_ms_max);
    }
    for key in EXPIRING {
        let command = format!("LRANGE {key} 0 -1");
        let reads: Vec<_> = operations.iter().filter_map(|it| Some((it, reply_to(it, &command)?))).collect();
        let empty = reads.iter().filter(|(it, reply)| *reply == "[]" && it.sent.0 >= since);
        let empty: Vec<&Operation> = empty.map(|(it, _)| *it).collect();
        let mut missed = BTreeMap::<usize, Option<&Operation>>::new();
        for (read, reply) in reads {
            let Some(writer) = writer_of(reply) else { continue };
            // The first read to end that has missed this write although it was acknowledged before.
            let miss = *missed.entry(writer).or_insert_with(|| {
                let write = operations.get(writer).filter(|it| matches!(it.outcome, Outcome::Ran(..)))?;
                empty.iter().filter(|it| it.sent > write.ended).min_by_key(|it| it.ended).copied()
            });
            let miss = miss.filter(|miss| miss.ended < read.sent);
            // docs/consistency.md: "two nodes may disagree on whether a key has expired for as long as their clocks differ."
            let are_wrong = cx.timeline.clocks.error_ms(Span::new(miss.unwrap_or(read).sent.0, read.ended.0))
                > error_ms_max;
            if cx.must_judge(Rule::J10, [(Excuse::WrongClocks, are_wrong)]) && miss.is_some() {
                return cx.fail(format!("#{} finds {key} of #{writer}, which had expired (J10)", read.id));
            }
        }
    }
}

/// Whether only this module judges `command`, because no other one uses its keys.
pub(super) fn is_on_pair(command: &str) -> bool {
    command.starts_with(WRITE_PAIR) || command.starts_with(READ_PAIR)
}

fn check_pair(cx: &mut Context<'_>, operation: &Operation, error_ms_max: u64) {
    let Operation { id, program, sent, ended, outcome, .. } = operation;
    let ([READ_PAIR, name, pattern @ ..], Outcome::Ran(replies, _)) = (&program.words()[..], outcome) else {
        return;
    };
    let listed = |keys: &str| if pattern.is_empty() { String::new() } else { format!("[{keys}] ") };
    let both = format!("[{}1 20 {:0300} ]", listed(&format!("{name}-list {name}-string ")), 0);
    let neither = format!("[{}0 0 nil ]", listed(""));
    // docs/redis/transactions.md: "unless it runs for longer than `purge_delay`"
    let is_long = ended.0.since(sent.0) > Duration::from_millis(cx.plan.cluster.tuning.purge_delay_ms / 2);
    // A clock that was far ahead may have deleted the list for good, while the string was only hidden.
    let are_wrong = cx.timeline.clocks.error_ms(Span::new(Mono(0), ended.0)) > error_ms_max;
    if cx.must_judge(Rule::J10, [(Excuse::WrongClocks, are_wrong), (Excuse::Waiting, is_long)])
        && ![both, neither].contains(&replies[0])
    {
        cx.fail(format!("#{id} finds only a part of {name}: {:.100} (J10)", replies[0]));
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
