//! All short sequences of requests and faults on one key with three replicas, without and with siblings.
//!
//! A sequence is a [prepared state](prepared_states), up to `SEQUENCE_DEPTH` further steps, and the end of all faults. A cluster costs
//! much more than a key, so all sequences with the same faults run in one cluster at once, each on a key of its own.

mod reference;
mod world;

use std::collections::BTreeMap;
use std::panic::catch_unwind;

use quorate_types::ConflictPolicy;

use self::world::{Fault, Kind, Step, World};

type Sequence = Vec<Step>;

const WRITES: [Kind; 4] = [Kind::Put, Kind::Delete, Kind::Expire, Kind::Update];

/// The states in which sequences begin. In each, the messages from and to n1 are held.
fn prepared_states() -> Vec<Sequence> {
    let (mut states, isolate) = (Vec::new(), Step::Fault(Fault::Isolate));
    let written = [Step::Ask(Kind::Put, 2), Step::Ask(Kind::Get, 2)];
    // The first or second write of the key is in each of its phases.
    for (before, node) in [(&[][..], 1), (&written, 1), (&written, 2)] {
        for kind in WRITES.into_iter().filter(|kind| !before.is_empty() || *kind == Kind::Update) {
            let phases = (1..=world::PHASES).map(|ms| [Step::Begin(kind, node, ms), isolate]);
            states.extend(phases.map(|steps| [before, &steps].concat()));
        }
    }
    // The replicas have diverged by a write on each side, and a round on n1 may wait for the others.
    for (one, other) in WRITES[..3].iter().flat_map(|one| WRITES.map(|other| (*one, other))) {
        let writes = [Step::Ask(one, 1), Step::Ask(other, 2)];
        let diverged = [&written[..], &[isolate], &writes].concat();
        states.push([&diverged[..], &[Step::Ask(Kind::Update, 1)]].concat());
        states.push([&written[..], &[isolate, writes[1], writes[0]]].concat());
        states.push(diverged);
    }
    states.sort_by_key(Vec::len);
    states
}

/// All lists of `depth` steps, by their faults.
fn continuations(depth: u64) -> BTreeMap<Vec<Fault>, Vec<Sequence>> {
    let requests =
        WRITES.into_iter().chain([Kind::Get]).flat_map(|kind| [1, 2, 3].map(|k| Step::Ask(kind, k)));
    let steps: Vec<Step> = requests.chain(Fault::ALL.map(Step::Fault)).collect();
    let mut lists = vec![Vec::new()];
    for _ in 0..depth {
        lists = lists
            .iter()
            .flat_map(|list| steps.iter().map(move |step| [list, &[*step][..]].concat()))
            .collect();
    }
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for list in lists {
        groups.entry(world::faults_of(&list)).or_default().push(list);
    }
    groups.retain(|faults, _| {
        match faults.iter().filter(|fault| matches!(fault, Fault::OldDisk(_))).count() {
            0 => true,
            // Its node pulls every partition, which costs as much as twenty other clusters.
            1 => faults.len() == 1 || depth > 2,
            // docs/consistency.md promises that a write survives "the loss of one of its three disks".
            _ => false,
        }
    });
    groups
}

/// Runs sequences that have the same faults, and returns the first thing that is wrong.
fn violation(conflict: ConflictPolicy, sequences: &[Sequence]) -> Option<String> {
    catch_unwind(|| World::run(conflict, sequences)).unwrap_or_else(|_| Some("an assertion fails".to_owned()))
}

/// Halves sequences that fail for as long as one half does. Keys can affect each other, such as through a page of hints.
fn narrow(conflict: ConflictPolicy, sequences: &[Sequence]) -> Option<(&[Sequence], String)> {
    let what = violation(conflict, sequences)?;
    let halves: [_; 2] = sequences.split_at(sequences.len() / 2).into();
    let half = halves.into_iter().filter(|_| sequences.len() > 1).find_map(|half| narrow(conflict, half));
    half.or(Some((sequences, what)))
}

/// A failing sequence with the fewest steps after its prepared state, and what is wrong with it.
fn shortest_failure(conflict: ConflictPolicy, depth_max: u64) -> Option<String> {
    let (states, mut count) = (prepared_states(), 0);
    for depth in 0..=depth_max {
        let mut of_several = None;
        for lists in continuations(depth).values() {
            let continued = |state| lists.iter().map(move |list| [state, &list[..]].concat());
            let sequences: Vec<Sequence> = states.iter().map(Vec::as_slice).flat_map(continued).collect();
            count += sequences.len();
            for failure in sequences.chunks(world::KEYS_MAX).filter_map(|batch| narrow(conflict, batch)) {
                match failure {
                    ([sequence], what) => return Some(format!("{sequence:?}: {what}")),
                    (several, what) => of_several = Some(format!("{several:?}, only together: {what}")),
                }
            }
        }
        if of_several.is_some() {
            return of_several;
        }
        println!(
            "{conflict:?}: {count} sequences pass, with up to {depth} steps after {} states",
            states.len()
        );
    }
    None
}

fn check(conflict: ConflictPolicy) {
    let depth = crate::number("SEQUENCE_DEPTH").unwrap_or(if all_tests::enabled!() { 2 } else { 0 });
    if let Some(failure) = shortest_failure(conflict, depth) {
        panic!("the shortest failing sequence is {failure}");
    }
}

#[test]
fn each_short_sequence_on_a_key_is_linearizable_and_ends_with_equal_copies() {
    check(ConflictPolicy::Lww);
}

#[test]
fn in_each_short_sequence_a_sibling_is_gone_exactly_if_a_write_has_seen_it() {
    check(ConflictPolicy::Siblings);
}

#[cfg(feature = "mutants")]
#[test]
fn each_planted_bug_fails_a_sequence_of_two_steps() {
    use quorate_types::mutants::sequences::{Mutant, with};

    for bug in Mutant::ALL {
        let failure = with(Some(*bug), || shortest_failure(ConflictPolicy::Lww, 2));
        println!("{bug:?}: {}", failure.unwrap_or_else(|| panic!("{bug:?} is not found")));
    }
}
