//! Linearizability of one key with conditional writes and increments: a search for an order of its operations.
//!
//! Source: Wing and Gong, Testing and Verifying Concurrent Objects (1993), with Lowe's cache of states (2017).

use std::collections::BTreeSet;

use quorate_types::Mono;

/// Most operations of a key that are searched.
pub const OPERATIONS_MAX: usize = 64;
/// Most states of one search.
const STATES_MAX: usize = 2_000_000;

/// What an operation does to a key that has a number or nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Returns the value.
    Get,
    /// Writes or deletes.
    Put(Option<i64>),
    /// Writes if there is no value.
    Create(i64),
    /// Writes or deletes if there is a value.
    Update(Option<i64>),
    /// Writes the second value if the key has the version that had the first. The value may have got another version since.
    Swap(i64, i64),
    /// Adds, and returns the sum.
    Increment(i64),
}

/// What a client received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It wrote.
    Written,
    /// Its condition was false.
    Unmet,
    /// The value, or the sum.
    Value(Option<i64>),
}

/// An operation with all its attempts.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    /// What it does.
    pub action: Action,
    /// When it was first sent.
    pub begun: Mono,
    /// `None`: it may take effect at any later time, once, or never.
    pub answer: Option<(Mono, Answer)>,
}

impl Operation {
    /// The value afterwards, and whether the answer fits `value`.
    fn apply(&self, value: Option<i64>) -> (Option<i64>, bool) {
        let received = self.answer.map(|(_, answer)| answer);
        let (after, answer) = match self.action {
            Action::Get => (value, Answer::Value(value)),
            Action::Increment(by) => {
                let sum = Some(value.unwrap_or(0).wrapping_add(by));
                (sum, Answer::Value(sum))
            }
            Action::Put(new) => (new, Answer::Written),
            Action::Create(new) if value.is_none() => (Some(new), Answer::Written),
            Action::Update(new) if value.is_some() => (new, Answer::Written),
            Action::Swap(old, new) if value == Some(old) && received != Some(Answer::Unmet) => {
                (Some(new), Answer::Written)
            }
            Action::Create(_) | Action::Update(_) | Action::Swap(..) => (value, Answer::Unmet),
        };
        (after, received.is_none_or(|received| received == answer))
    }
}

/// Whether an order of the operations on a new key agrees with time and explains all answers. `None`: too many to tell.
pub fn is_linearizable(operations: &[Operation]) -> Option<bool> {
    if operations.len() > OPERATIONS_MAX {
        return None;
    }
    // The last is tried first: those with an answer, which must have a place.
    let mut operations = operations.to_vec();
    operations.sort_by_key(|operation| operation.answer.is_some());
    let (mut open, mut seen) = (vec![(0_u64, None, false)], BTreeSet::new());
    while let Some((done, value, follows_unanswered)) = open.pop() {
        let left = || operations.iter().enumerate().filter(move |(index, _)| done >> index & 1 == 0);
        let Some(first_end) = left().filter_map(|(_, operation)| Some(operation.answer?.0)).min() else {
            return Some(true);
        };
        let ready = || left().filter(|(_, operation)| operation.begun <= first_end);
        for (index, operation) in ready() {
            let (after, fits) = operation.apply(value);
            let is_unanswered = operation.answer.is_none();
            // A put would erase all effects of the unanswered operation, so the order without that one explains as much.
            let erases = follows_unanswered && matches!(operation.action, Action::Put(_));
            // Unanswered operations stay ready, so the first with an action can stand for the others.
            let is_repeated =
                || ready().any(|(earlier, other)| earlier < index && other.action == operation.action);
            let is_needless = erases || is_unanswered && (after == value || is_repeated());
            let next = (done | 1 << index, after, is_unanswered);
            if fits && !is_needless && seen.insert(next) {
                open.push(next);
            }
        }
        if seen.len() > STATES_MAX {
            return None;
        }
    }
    Some(false)
}

#[cfg(test)]
mod tests {
    use chacha20::ChaCha8Rng;
    use chacha20::rand_core::{Rng, SeedableRng};

    use super::*;

    fn answered(begun: u64, ended: u64, action: Action, answer: Answer) -> Operation {
        Operation { action, begun: Mono(begun), answer: Some((Mono(ended), answer)) }
    }

    #[test]
    fn one_of_two_creations_wins() {
        let both = |second| {
            [answered(1, 5, Action::Create(1), Answer::Written), answered(2, 3, Action::Create(2), second)]
        };
        assert_eq!(is_linearizable(&both(Answer::Unmet)), Some(true));
        assert_eq!(is_linearizable(&both(Answer::Written)), Some(false));
    }

    #[test]
    fn an_unanswered_increment_counts_once_or_not_at_all() {
        let unanswered = Operation { action: Action::Increment(1), begun: Mono(1), answer: None };
        let read = |value| is_linearizable(&[unanswered, answered(2, 3, Action::Get, Answer::Value(value))]);
        assert_eq!([None, Some(1), Some(2)].map(read), [Some(true), Some(true), Some(false)]);
    }

    /// A counter in a cache under faults: each unanswered increment may also have noticed an eviction.
    #[test]
    fn many_unanswered_increments_and_deletes_are_decided() {
        let actions = (0..10).flat_map(|bit| [Action::Increment(1 << bit), Action::Put(None)]);
        let unanswered = actions.map(|action| Operation { action, begun: Mono(1), answer: None });
        let put = answered(2, 3, Action::Put(Some(1 << 20)), Answer::Written);
        let read = |value| {
            let get = answered(4, 5, Action::Get, Answer::Value(Some(value)));
            is_linearizable(&unanswered.clone().chain([put, get]).collect::<Vec<_>>())
        };
        assert_eq!([(1 << 20) + 513, 513, 1 << 10].map(read), [Some(true), Some(true), Some(false)]);
    }

    /// Tries every order.
    fn has_order(left: &[Operation], value: Option<i64>) -> bool {
        let Some(first_end) = left.iter().filter_map(|one| Some(one.answer?.0)).min() else { return true };
        (0..left.len()).any(|index| {
            let (after, fits) = left[index].apply(value);
            let rest = [&left[..index], &left[index + 1..]].concat();
            fits && left[index].begun <= first_end && has_order(&rest, after)
        })
    }

    #[test]
    fn the_search_agrees_with_trying_every_order() {
        let mut chance = ChaCha8Rng::seed_from_u64(1);
        let mut draw = |bound: u64| chance.next_u64() % bound;
        let mut linearizable = 0;
        for _ in 0..5_000 {
            let operations = [(); 6].map(|()| {
                let (begun, number) = (draw(8), draw(3).cast_signed());
                let value = Some(number).filter(|_| draw(3) > 0);
                let outcome = [Answer::Written, Answer::Unmet][draw(2) as usize];
                let (action, answer) = [
                    (Action::Get, Answer::Value(value)),
                    (Action::Put(value), Answer::Written),
                    (Action::Create(number), outcome),
                    (Action::Update(value), outcome),
                    (Action::Swap(1, number), outcome),
                    (Action::Increment(1), Answer::Value(Some(number + 1))),
                ][draw(6) as usize];
                let answer = (draw(2) == 0).then(|| (Mono(begun + draw(3)), answer));
                Operation { action, begun: Mono(begun), answer }
            });
            let expected = has_order(&operations, None);
            assert_eq!(is_linearizable(&operations), Some(expected), "{operations:?}");
            linearizable += u32::from(expected);
        }
        assert!((1_000..4_000).contains(&linearizable), "{linearizable}");
    }
}
