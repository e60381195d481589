//! J11: a key is not announced as expired more often than it has got an expiry. Between faults and flushes, its events are exactly its history.

use quorate_types::Mono;

use super::history::{Operation, Outcome};
use super::workload::EXPIRING;
use crate::rules::{Excuse, Rule};
use crate::run::context::Context;
use crate::run::timeline::{Cause, Span};

/// What the events of a key have said of it so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Absent,
    Present,
    Expiring,
}

pub(super) fn check(cx: &mut Context<'_>, operations: &[Operation]) {
    let space = &cx.plan.cluster.keyspaces[cx.cluster.serial_keyspace().0];
    if !space.kind.is_notifying() {
        return;
    }
    let flushes: Vec<Span> =
        operations.iter().filter(|it| it.program.is_flush()).map(time_of_effect).collect();
    // docs/redis/pubsub.md: "is lost if the node that runs the keyspace fails at that moment"
    // docs/consistency.md: "A truncation counts as a delete of every key."
    let excuses = |cx: &Context<'_>, span: Span| {
        let [limits, faults] = cx.excuses_during(Cause::OF_PLAN, span);
        [limits, faults, (Excuse::Truncations, flushes.iter().any(|flush| flush.overlaps(span)))]
    };
    for key in EXPIRING {
        let all = &cx.cluster.invariants().journals.notifications;
        let events: Vec<_> =
            all.iter().filter(|(_, it)| it.key == key).map(|(at, it)| (*at, it.name)).collect();
        let count = |name| events.iter().filter(|(_, it)| *it == name).count();
        let command = format!("PEXPIRE {key} ");
        let sets_expiry = |it: &&Operation| it.program.commands.iter().any(|it| it.starts_with(&command));
        let causes =
            || operations.iter().filter(sets_expiry).filter(|it| !matches!(it.outcome, Outcome::NotRun));
        let is_announced =
            |it: &&Operation| excuses(cx, time_of_effect(it)).iter().all(|(_, applies)| !applies);
        let (least, most) = (causes().filter(is_announced).count(), causes().count());
        cx.add("expired key announced", count("expired") as u64);
        if count("expired") > most || !(least..=most).contains(&count("expire")) {
            return cx.fail(format!(
                "{key} has got {least} to {most} expiries, and has the events {events:?} (J11)"
            ));
        }
        // Each event must follow from the one before it, and the last one must leave nothing to expire.
        let (mut states, mut before) = (vec![State::Absent], Mono(0));
        for (at, event) in events.iter().map(|(at, name)| (*at, Some(*name))).chain([(cx.now(), None)]) {
            if !cx.must_judge(Rule::J11, excuses(cx, Span::new(std::mem::replace(&mut before, at), at))) {
                states = vec![State::Absent, State::Present, State::Expiring];
            }
            states = states.into_iter().filter_map(|state| next(state, event)).collect();
            if states.is_empty() {
                return cx.fail(format!(
                    "the events {events:?} of {key} can't go on with {event:?} at {at:?} (J11)"
                ));
            }
        }
    }
}

/// Without a reply, a request may take effect at any later time.
pub(super) fn time_of_effect(operation: &Operation) -> Span {
    let Operation { sent, ended, outcome, .. } = operation;
    if matches!(outcome, Outcome::Unknown) { Span::since(sent.0) } else { Span::new(sent.0, ended.0) }
}

/// The state after an event, or at the end if there is none. `None`: that can't happen in this state. Clients push to these keys only after
/// deleting them.
fn next(state: State, event: Option<&str>) -> Option<State> {
    match (state, event) {
        (_, Some("set")) | (State::Absent, Some("rpush")) => Some(State::Present),
        (State::Present, Some("expire")) => Some(State::Expiring),
        (State::Present | State::Expiring, Some("del")) | (State::Expiring, Some("expired" | "evicted")) => {
            Some(State::Absent)
        }
        (State::Absent | State::Present, None) => Some(state),
        _ => None,
    }
}
