//! The rules that a run can judge only in some cases, and how often it does.
//!
//! A rule that is excused more and more often finds nothing, and still passes. So each case is counted as judged, or under its
//! excuse. A run *counts* for a rule if it has cases of it and judges at least half of them. A sweep of random plans fails if too few of
//! its runs count for a rule.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::run::Tally;

/// Declares the rules. Each has its floor, which is about three fifths of the percentage of runs that count for it in a sweep.
macro_rules! rules {
    ($($rule:ident $floor:literal,)*) => {
        /// A rule of docs/internals/simulation.md that has conditions.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Rule { $($rule),* }

        const RULES: &[(Rule, &str, u8)] = &[$((Rule::$rule, stringify!($rule), $floor)),*];
    };
}

rules! {
    A1 7,
    B1 1,
    B2 1,
    B3 2,
    B4 5,
    B5 2,
    C2 33,
    E5 5,
    G2 2,
    G3 1,
    G4 2,
    G5 2,
    H1 30,
    H2 30,
    H3 30,
    J5 3,
    J6 1,
    J8 3,
    J9 6,
    J10 5,
    J11 1,
    K1 9,
    L1 31,
    M1 8,
    M2 1,
    N2 3,
    R1 6,
    R2 9,
    S3 12,
    W1 14,
    W2 14,
    W3 2,
    W4 1,
    Y1 13,
    Y2 3,
    Y3 1,
    Y4 1,
}

/// Why a rule promises nothing in a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Excuse {
    /// A fault or a change of the topology came first.
    Faults,
    LostDisks,
    WrongClocks,
    Truncations,
    /// The plan has small limits, rare branches or a limited capacity.
    SmallLimits,
    /// The levels or the settings of the keyspace promise less.
    Settings,
    /// The request had to wait for those of other clients, or the client was slow itself.
    Waiting,
}

const EXCUSES: [(Excuse, &str); 7] = [
    (Excuse::Faults, "faults"),
    (Excuse::LostDisks, "lost disks"),
    (Excuse::WrongClocks, "wrong clocks"),
    (Excuse::Truncations, "truncations"),
    (Excuse::SmallLimits, "small limits"),
    (Excuse::Settings, "weaker settings"),
    (Excuse::Waiting, "waiting"),
];

/// The names of one rule's counters in a tally.
struct Counters {
    runs: String,
    judged: String,
    /// In the order of [`EXCUSES`].
    excused: [String; EXCUSES.len()],
}

/// In the order of [`RULES`].
static COUNTERS: LazyLock<Vec<Counters>> = LazyLock::new(|| {
    let of_rule = |&(_, name, _): &(Rule, &str, _)| Counters {
        runs: format!("runs that count for {name}"),
        judged: format!("{name} judged"),
        excused: EXCUSES.map(|(_, why)| format!("{name} not judged for {why}")),
    };
    RULES.iter().map(of_rule).collect()
});

/// The cases of one run.
#[derive(Default)]
pub(crate) struct Cases(BTreeMap<(Rule, Option<Excuse>), u64>);

impl Cases {
    /// Counts a case, which is judged unless it has an excuse.
    pub fn add(&mut self, rule: Rule, excuse: Option<Excuse>) {
        *self.0.entry((rule, excuse)).or_default() += 1;
    }

    /// The counters for the tally of the run.
    pub fn counters(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let of_cases = self.0.iter().map(|(&(rule, excuse), &cases)| {
            let counters: &'static Counters = &COUNTERS[rule as usize];
            (excuse.map_or(&counters.judged, |excuse| &counters.excused[excuse as usize]).as_str(), cases)
        });
        let all =
            |rule| self.0.iter().filter(|((of, _), _)| *of == rule).map(|(_, cases)| cases).sum::<u64>();
        let counted =
            self.0.iter().filter(move |&(&(rule, excuse), cases)| excuse.is_none() && 2 * cases >= all(rule));
        of_cases.chain(counted.map(|(&(rule, _), _)| (COUNTERS[rule as usize].runs.as_str(), 1)))
    }
}

/// How often the runs of a sweep have judged a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Share {
    /// Its name, such as `W1`.
    pub rule: &'static str,
    /// The cases that were judged.
    pub judged: u64,
    /// The other cases, by the reason why they were not.
    pub excused: BTreeMap<&'static str, u64>,
}

impl Share {
    /// Those of the rules that had any case in `tally`.
    pub(crate) fn all(tally: &Tally) -> Vec<Share> {
        let count = |name: &String| tally.get(name.as_str()).copied();
        let of_rule = |(&(_, rule, _), counters): (_, &Counters)| {
            let excuses = EXCUSES.iter().zip(&counters.excused);
            let excused = excuses.filter_map(|((_, why), name)| Some((*why, count(name)?))).collect();
            let share = Share { rule, judged: count(&counters.judged).unwrap_or(0), excused };
            (share.judged > 0 || !share.excused.is_empty()).then_some(share)
        };
        RULES.iter().zip(COUNTERS.iter()).filter_map(of_rule).collect()
    }

    /// The judged cases in percent of all.
    pub fn percent(&self) -> f64 {
        100.0 * self.judged as f64 / (self.judged + self.excused.values().sum::<u64>()) as f64
    }
}

/// The names of the rules of which `tally` has no judged case.
pub(crate) fn unjudged(tally: &Tally) -> Vec<&'static str> {
    let unjudged =
        RULES.iter().zip(COUNTERS.iter()).filter(|(_, it)| !tally.contains_key(it.judged.as_str()));
    unjudged.map(|(&(_, rule, _), _)| rule).collect()
}

/// Describes each rule for which fewer of these `runs` count than its floor and chance explain. Three standard errors are allowed.
pub(crate) fn missed_floors(tally: &Tally, runs: u64) -> Vec<String> {
    let describe = |(&(_, rule, floor), counters): (_, &Counters)| {
        let (counted, chance) =
            (tally.get(counters.runs.as_str()).copied().unwrap_or(0), f64::from(floor) / 100.0);
        let expected = runs as f64 * chance;
        (counted as f64 + 3.0 * (expected * (1.0 - chance)).sqrt() < expected)
            .then(|| format!("{rule} was judged in {counted} of {runs} runs, and its floor is {floor} %"))
    };
    RULES.iter().zip(COUNTERS.iter()).filter_map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cases_of_a_run_come_back_from_its_tally() {
        let mut cases = Cases::default();
        for excuse in
            EXCUSES.map(|(excuse, _)| Some(excuse)).into_iter().chain([None, Some(Excuse::LostDisks), None])
        {
            cases.add(Rule::W1, excuse);
        }
        let [share] = &Share::all(&cases.counters().collect())[..] else { panic!("one rule has cases") };
        assert_eq!((share.rule, share.judged, share.percent()), ("W1", 2, 20.0));
        assert_eq!((share.excused.len(), share.excused["lost disks"]), (7, 2));
    }

    #[test]
    fn a_run_counts_for_a_rule_if_it_judges_half_of_its_cases() {
        let mut cases = Cases::default();
        let mut counts_after = |excuse| {
            cases.add(Rule::W1, excuse);
            cases.counters().any(|counter| counter == ("runs that count for W1", 1))
        };
        let counts = [Some(Excuse::Faults), None, Some(Excuse::Waiting), None].map(&mut counts_after);
        assert_eq!(counts, [false, true, false, true]);
    }

    #[test]
    fn every_floor_fails_a_sweep_of_a_thousand_runs_that_never_judge_its_rule() {
        assert_eq!(missed_floors(&Tally::new(), 1_000).len(), RULES.len());
        assert_eq!(missed_floors(&Tally::new(), 4), [] as [String; 0]);
        let at_floors =
            RULES.iter().zip(COUNTERS.iter()).map(|(rule, it)| (it.runs.as_str(), 10 * u64::from(rule.2)));
        assert_eq!(missed_floors(&at_floors.collect(), 1_000), [] as [String; 0]);
    }
}
