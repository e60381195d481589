//! Chooses what is promised of the requests on a group of keys, and has [`order`](super::order) judge that.
//!
//! M1: the transactions, the changes, and the plain reads and writes at a majority are strictly serializable. A request that has failed
//! was not applied. Weaker reads and scans show only committed values, and those of a majority none whose replacement was acknowledged.

use quorate_types::{Level, Mono, ReadRepairPolicy};

use super::order::{Operation, Verdict, judge};
use super::workload::keys_of;
use super::{Outcome, Recorded};
use crate::rules::{Excuse, Rule};
use crate::run::atomic::truncations_of;
use crate::run::context::Context;
use crate::run::losses::Losses;
use crate::run::recorder::Key;
use crate::run::serial::history::{Moment, NEVER};
use crate::run::serial::workload::{Form, Program};
use crate::run::timeline::Span;

/// M1, for the `requests` of a `group` in the keyspace with the index `space`.
pub(super) fn check(cx: &mut Context<'_>, space: usize, group: usize, requests: &[&Recorded]) {
    let key = Key { space, name: keys_of(group)[0].clone() };
    let Some(first) = requests.first().map(|it| it.begun.0) else { return };
    let puts = || requests.iter().filter(|it| it.request.is_put() && it.outcome.may_have_run());
    // The decisions may be on any node.
    let lost = Losses::of_keyspace(cx, &key).beyond_changes(&puts().map(|it| it.span()).collect::<Vec<_>>());
    let lost = lost.filter(|lost| lost.to >= first).map(|lost| lost.from);
    // docs/consistency.md: "at a lower level, or if stand-ins acknowledge it, the compare-and-set may miss it or erase it"
    let weak = puts().find(|put| !reaches_majority(cx, space, put)).map(|put| put.begun.0);
    let truncations = truncations_of(cx, &key);
    // A truncation that is not acknowledged may hide a commit, and not all of its intents.
    let halved = truncations.iter().filter(|it| it.acknowledged.is_none()).map(|it| it.begun).min();
    let until = [lost, weak, halved].into_iter().flatten().min().unwrap_or(NEVER.0);
    let mut operations: Vec<_> =
        requests.iter().filter_map(|it| promised(cx, space, requests, it, until)).collect();
    // docs/consistency.md: "A truncation counts as a delete of every key."
    for truncation in truncations.iter().filter(|it| it.begun < until && it.may_follow(first)) {
        let ended = truncation.acknowledged.filter(|at| *at < until).map_or(NEVER, |at| (at, u64::MAX));
        operations.extend(keys_of(group).map(|key| Operation {
            id: usize::MAX,
            program: Program::of([format!("DELETE {key}")]),
            begun: (truncation.begun, 0),
            ended,
            replies: Vec::new(),
            may_repeat: false,
        }));
    }
    let verdict = judge(operations);
    let excuses = [
        (Excuse::LostDisks, lost.is_some()),
        (Excuse::Settings, weak.is_some()),
        (Excuse::Truncations, halved.is_some()),
        (Excuse::Faults, verdict == Verdict::Undecided),
    ];
    cx.must_judge(Rule::M1, excuses);
    if let Verdict::Unexplained(next, keys) = verdict {
        let next: Vec<_> =
            requests.iter().filter(|it| next.contains(&it.id)).map(ToString::to_string).collect();
        cx.fail_key(
            &key,
            format!("no order explains the replies (M1); the longest ends with {keys:?}, before {next:#?}"),
        );
    }
}

fn reaches_majority(cx: &Context<'_>, space: usize, one: &Recorded) -> bool {
    one.request.level == Level::Linearizable
        || one.request.level == Level::Quorum && !cx.has_stand_ins(space, one.span())
}

/// What must be explained of `one` of `all` requests, as it was known at the time `until`.
fn promised(
    cx: &Context<'_>,
    space: usize,
    all: &[&Recorded],
    one: &Recorded,
    until: Mono,
) -> Option<Operation> {
    let (program, level) = (&one.request.program, one.request.level);
    let (ended, replies) = match &one.outcome {
        Outcome::Ran(replies) if one.ended.0 < until => (one.ended, replies.clone()),
        Outcome::Skipped | Outcome::Failed => return None,
        _ => (NEVER, Vec::new()),
    };
    if one.begun.0 >= until || program.words()[0] == "PEXPIRE" || ended == NEVER && !program.may_write() {
        return None;
    }
    let is_linearizable = level == Level::Linearizable;
    let is_blocking = cx.plan.cluster.keyspaces[space].read_repair == ReadRepairPolicy::Blocking;
    let begun = if program.may_write() || is_linearizable {
        one.begun
    } else if one.request.is_transaction() {
        // It skips its check if all versions are old, for which the clocks must be within their bounds.
        let since = Span::new(all[0].begun.0, one.ended.0);
        Some(one.begun)
            .filter(|_| 2 * cx.timeline.clocks.error_ms(since) <= cx.plan.cluster.tuning.clock_skew_max_ms)?
    } else if program.form == Form::Native && is_blocking && reaches_majority(cx, space, one) {
        one.begun
    } else {
        earliest_state(cx, space, all, one, &replies[0])?
    };
    // docs/consistency.md: "Reads and failed conditions may see this write, then another one, and then this write again."
    let may_repeat = one.request.is_put() && !is_linearizable;
    Some(Operation { id: one.id, program: program.clone(), begun, ended, replies, may_repeat })
}

/// From when on a weaker `read` may have found its `value`. It sees the old state of each intent. Returns `None` if it may have seen a
/// write of one key that only a minority had.
fn earliest_state(
    cx: &Context<'_>,
    space: usize,
    all: &[&Recorded],
    read: &Recorded,
    value: &str,
) -> Option<Moment> {
    let is_of_majority = reaches_majority(cx, space, read);
    let is_open = |it: &&&Recorded| it.outcome == Outcome::Unknown || it.ended > read.begun;
    let is_source = |it: &&Recorded| match it.request.program.words()[..] {
        _ if it.request.is_transaction() => false,
        ["SET", _, written] => value == written && (is_open(&it) || !is_of_majority),
        ["APPEND", _, tail] => value.ends_with(tail),
        ["DELETE", _] => value == "nil",
        _ => false,
    };
    let open = all.iter().filter(|it| is_open(it) || !is_of_majority).map(|it| it.begun);
    open.min().filter(|_| !all.iter().any(is_source))
}
