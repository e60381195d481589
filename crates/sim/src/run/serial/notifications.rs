//! J11: a key is not announced as expired more often than it has got an expiry. Without faults, its events are exactly its history.

use super::end::excuses_at;
use super::history::{Operation, Outcome};
use super::workload::EXPIRING;
use crate::rules::{Excuse, Rule};
use crate::run::context::Context;

/// What the events of a key have said of it so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Absent,
    Present,
    Expiring,
}

pub(super) fn check(cx: &mut Context<'_>, operations: &[Operation]) {
    let space = &cx.plan.cluster.keyspaces[cx.cluster.serial_keyspace().0];
    if !cx.plan.kinds.of(space).is_notifying() {
        return;
    }
    let has_flushed = operations.iter().any(|it| it.program.is_flush());
    for key in EXPIRING {
        let all = cx.cluster.invariants().journals().notifications();
        let events: Vec<&str> = all.iter().filter(|it| it.key == key).map(|it| it.name).collect();
        let count = |name| events.iter().filter(|it| **it == name).count();
        let command = format!("PEXPIRE {key} ");
        let sets_expiry = |it: &&Operation| it.program.commands.iter().any(|it| it.starts_with(&command));
        let causes =
            operations.iter().filter(sets_expiry).filter(|it| !matches!(it.outcome, Outcome::NotRun)).count();
        cx.add("expired key announced", count("expired") as u64);
        if count("expired").max(count("expire")) > causes {
            return cx.fail(format!("{key} has got {causes} expiries, and has the events {events:?} (J11)"));
        }
        // docs/redis.md: "is lost if the node that runs the keyspace fails at that moment"
        let [limits, faults] = excuses_at(cx, cx.now());
        let end = events.iter().try_fold(State::Absent, |state, event| next(state, event));
        if cx.must_judge(Rule::J11, [limits, faults, (Excuse::Truncations, has_flushed)])
            && (count("expire") != causes || end.is_none_or(|end| end == State::Expiring))
        {
            return cx.fail(format!(
                "the events {events:?} are not those of the {causes} expiries of {key} (J11)"
            ));
        }
    }
}

/// `None`: the event can't happen in this state. Clients push to these keys only after deleting them.
fn next(state: State, event: &str) -> Option<State> {
    match (state, event) {
        (_, "set") | (State::Absent, "rpush") => Some(State::Present),
        (State::Present, "expire") => Some(State::Expiring),
        (State::Present | State::Expiring, "del") | (State::Expiring, "expired") => Some(State::Absent),
        _ => None,
    }
}
