//! Strict serializability of the requests on one group of keys: a search for an order that agrees with time and explains all replies.
//!
//! Source: Wing and Gong, Testing and Verifying Concurrent Objects (1993), with Lowe's cache of states (2017).

use std::collections::BTreeMap;
use std::hash::Hash as _;

use xxhash_rust::xxh3::Xxh3;

use crate::run::serial::history::{Moment, NEVER};
use crate::run::serial::model::Model;
use crate::run::serial::workload::Program;

/// Most states of one search.
const STATES_MAX: usize = 20_000;

/// A request that has taken effect, or may have.
#[derive(Clone, Debug)]
pub(super) struct Operation {
    pub id: usize,
    pub program: Program,
    pub begun: Moment,
    /// With [`NEVER`], it may take effect at any later time, or never.
    pub ended: Moment,
    /// Those of its first commands, as far as they are known.
    pub replies: Vec<String>,
    /// Whether it may take effect several times before it ends.
    pub may_repeat: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Serializable,
    /// With the ids of the operations that could come next in the longest order, and the keys at its end.
    Unexplained(Vec<usize>, Model),
    /// The search has reached its limit.
    Undecided,
}

/// The beginning of an order.
#[derive(Clone)]
struct State {
    /// The indexes of the operations that have ended and are not in it, in the order of their beginnings.
    left: Vec<u16>,
    /// A bit for each of the others that is in it.
    used: u64,
    model: Model,
}

impl Operation {
    /// The keys afterwards, if its replies fit `model`.
    fn apply(&self, model: &Model) -> Option<Model> {
        let mut model = model.clone();
        let is_unchanged = self.program.watched.iter().all(|(read, reply)| model.run(read).0 == *reply);
        let mut commands = self.program.commands.iter().enumerate();
        let fits = |(at, command): (usize, &String)| {
            let reply = model.run(command).0;
            self.replies.get(at).is_none_or(|received| *received == reply)
        };
        (is_unchanged && commands.all(fits)).then_some(model)
    }
}

/// Searches an order of `operations` on keys that were absent.
pub(super) fn judge(operations: Vec<Operation>) -> Verdict {
    let (mut ended, open): (Vec<_>, Vec<_>) = operations.into_iter().partition(|it| it.ended != NEVER);
    if open.len() > 64 {
        return Verdict::Undecided;
    }
    ended.sort_by_key(|it| it.begun);
    let first = State { left: (0..ended.len() as u16).collect(), used: 0, model: Model::default() };
    let (mut longest, mut states) = (first.clone(), vec![first]);
    let mut seen = BTreeMap::<u128, Vec<u64>>::new();
    let mut budget = 0..STATES_MAX;
    while let Some(state) = states.pop() {
        let mut hasher = Xxh3::new();
        (&state.left, &state.model).hash(&mut hasher);
        // An order that gets as far with only some of these open operations can go on in every way that this one can.
        let others = seen.entry(hasher.digest128()).or_default();
        if others.iter().any(|used| used & !state.used == 0) {
            continue;
        }
        others.push(state.used);
        if state.left.is_empty() {
            return Verdict::Serializable;
        } else if budget.next().is_none() {
            return Verdict::Undecided;
        }
        states.extend(state.successors(&ended, &open));
        if state.left.len() < longest.left.len() {
            longest = state;
        }
    }
    let next = longest.ready(&ended).1.map(|(_, it)| it.id).collect();
    Verdict::Unexplained(next, longest.model)
}

impl State {
    /// The time before which the next operation has begun, and those of `ended` that have, with their places in `left`.
    fn ready<'a>(&self, ended: &'a [Operation]) -> (Moment, impl Iterator<Item = (usize, &'a Operation)>) {
        let left = || self.left.iter().map(|index| &ended[usize::from(*index)]);
        let first_end = left().map(|it| it.ended).min().unwrap_or(NEVER);
        (first_end, left().take_while(move |it| it.begun <= first_end).enumerate())
    }

    /// The most likely one is last.
    fn successors(&self, ended: &[Operation], open: &[Operation]) -> Vec<State> {
        let (first_end, ready) = self.ready(ended);
        let mut ready: Vec<_> = ready.filter_map(|(at, it)| Some((it, at, it.apply(&self.model)?))).collect();
        let without = |at: usize, model| {
            let left = [&self.left[..at], &self.left[at + 1..]].concat();
            State { left, used: self.used, model }
        };
        // A read that fits now can't harm any later operation.
        if let Some((_, at, model)) = ready.iter().find(|(it, ..)| !it.program.may_write()) {
            return vec![without(*at, model.clone())];
        }
        let unused =
            open.iter().enumerate().filter(|(bit, it)| self.used >> bit & 1 == 0 && it.begun <= first_end);
        let of_open =
            unused.filter_map(|(bit, it)| Some((u64::from(!it.may_repeat) << bit, it.apply(&self.model)?)));
        let repeated = ready.iter().filter(|(it, ..)| it.may_repeat).map(|(.., model)| (0, model.clone()));
        let mut next: Vec<_> = (of_open.chain(repeated).filter(|(_, model)| *model != self.model))
            .map(|(bit, model)| State { left: self.left.clone(), used: self.used | bit, model })
            .collect();
        ready.sort_by_key(|(it, ..)| std::cmp::Reverse(it.ended));
        next.extend(ready.into_iter().map(|(_, at, model)| without(at, model)));
        next
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::Mono;

    use super::*;

    /// Each operation has its times, its commands and their replies. An end of 0 is none.
    fn is_serializable(history: &[(u64, u64, &str, &str)]) -> bool {
        let parts =
            |text: &str| text.split("; ").filter(|it| !it.is_empty()).map(str::to_owned).collect::<Vec<_>>();
        let operation =
            |(id, &(begun, ended, commands, replies)): (usize, &(u64, u64, &str, &str))| Operation {
                id,
                program: Program::of(parts(commands)),
                begun: (Mono(begun), 0),
                ended: if ended == 0 { NEVER } else { (Mono(ended), 0) },
                replies: parts(replies),
                may_repeat: commands.starts_with("SET "),
            };
        judge(history.iter().enumerate().map(operation).collect()) == Verdict::Serializable
    }

    #[test]
    fn of_two_transactions_that_each_write_what_the_other_reads_one_sees_the_other() {
        let skew = |seen| [(1, 4, "GET a; SET b 1", "nil; OK"), (2, 3, "GET b; SET a 2", seen)];
        assert!(is_serializable(&skew("1; OK")));
        assert!(!is_serializable(&skew("nil; OK")));
    }

    #[test]
    fn a_transaction_without_an_answer_takes_effect_as_a_whole_or_never() {
        let reads =
            |a, b| is_serializable(&[(1, 0, "MSET a 1 b 1", ""), (2, 3, "GET a", a), (4, 5, "GET b", b)]);
        assert_eq!(
            [reads("nil", "nil"), reads("nil", "1"), reads("1", "1"), reads("1", "nil")],
            [true, true, true, false]
        );
    }

    #[test]
    fn only_a_put_that_has_not_ended_may_be_seen_again() {
        let again = |ended, write| {
            is_serializable(&[(1, ended, write, "OK"), (2, 4, "GET a; DEL a", "1; 1"), (5, 6, "GET a", "1")])
        };
        assert_eq!([again(9, "SET a 1"), again(1, "SET a 1"), again(9, "MSET a 1")], [true, false, false]);
    }
}
