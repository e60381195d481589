//! The rules that a run can judge only in some cases, and how often it does.
//!
//! A rule that is excused more and more often finds nothing, and still passes. So each case is counted as judged, or under its
//! excuse, and a sweep fails if the judged share of a rule falls below the floor that is recorded here.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::plan::SeedRange;
use crate::run::Tally;

/// Declares the rules. Each has its floors in percent, in the order of [`SeedRange`]. A floor is the share that a sweep has
/// shown, less two standard errors. It is 0 if the range has too few cases to tell.
macro_rules! rules {
    ($($rule:ident $floors:expr,)*) => {
        /// A rule of docs/internals/simulation.md that has conditions.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Rule { $($rule),* }

        const RULES: &[(Rule, &str, [u8; 4])] = &[$((Rule::$rule, stringify!($rule), $floors)),*];
    };
}

rules! {
    B1 [0, 0, 0, 5],
    B2 [0, 20, 0, 5],
    B3 [0, 0, 0, 15],
    B4 [0, 70, 0, 70],
    B5 [0, 0, 0, 15],
    C2 [70, 0, 0, 80],
    E1 [45, 0, 0, 90],
    E3 [20, 0, 0, 30],
    E5 [0, 0, 0, 30],
    G2 [15, 0, 0, 0],
    G3 [0, 0, 0, 0],
    G4 [30, 0, 0, 20],
    G5 [0, 0, 0, 0],
    J5 [0, 0, 0, 5],
    J6 [0, 0, 0, 0],
    J8 [0, 0, 0, 0],
    J9 [0, 0, 0, 0],
    J10 [0, 0, 0, 0],
    J11 [0, 0, 0, 0],
    K1 [0, 0, 0, 0],
    L1 [70, 0, 0, 85],
    R1 [30, 0, 0, 25],
    R2 [60, 0, 0, 60],
    S3 [65, 0, 0, 70],
    W1 [45, 0, 75, 85],
    W2 [60, 0, 70, 90],
    W3 [0, 0, 0, 0],
    W4 [0, 0, 0, 0],
}

/// The floor of K1 in [`SeedRange::Ordered`], which is the share of the pages of ranges that are answered.
const ANSWERED_PAGES_FLOOR: u8 = 50;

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
        runs: format!("runs with cases of {name}"),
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
        self.0.iter().flat_map(|(&(rule, excuse), &cases)| {
            let counters: &'static Counters = &COUNTERS[rule as usize];
            let name = excuse.map_or(&counters.judged, |excuse| &counters.excused[excuse as usize]);
            [(counters.runs.as_str(), 1), (name.as_str(), cases)]
        })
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
    runs: u64,
    floors: [u8; 4],
}

impl Share {
    /// Those of the rules that had any case in `tally`.
    pub(crate) fn all(tally: &Tally) -> Vec<Share> {
        let count = |name: &String| tally.get(name.as_str()).copied();
        let of_rule = |(&(_, rule, floors), counters): (_, &Counters)| {
            let excuses = EXCUSES.iter().zip(&counters.excused);
            let excused = excuses.filter_map(|((_, why), name)| Some((*why, count(name)?))).collect();
            let judged = count(&counters.judged).unwrap_or(0);
            Some(Share { rule, judged, excused, runs: count(&counters.runs)?, floors })
        };
        RULES.iter().zip(COUNTERS.iter()).filter_map(of_rule).collect()
    }

    /// The judged cases in percent of all.
    pub fn percent(&self) -> f64 {
        100.0 * self.judged as f64 / (self.judged + self.excused.values().sum::<u64>()) as f64
    }

    /// The recorded floor, if the share is further below it than chance explains. The cases of one run are often all judged or all
    /// excused, so the standard error is up to 50 points divided by the root of the runs. Four of these are allowed.
    pub fn missed_floor(&self, range: SeedRange) -> Option<u8> {
        let floor = match range {
            SeedRange::Ordered if self.rule == RULES[Rule::K1 as usize].1 => ANSWERED_PAGES_FLOOR,
            // No other floors are recorded for the later ranges.
            _ => *self.floors.get(range as usize)?,
        };
        (self.percent() + 200.0 / (self.runs as f64).sqrt() < f64::from(floor)).then_some(floor)
    }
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
        assert_eq!((share.rule, share.runs, share.judged, share.percent()), ("W1", 1, 2, 20.0));
        assert_eq!((share.excused.len(), share.excused["lost disks"]), (7, 2));
    }

    #[test]
    fn a_low_share_misses_its_floor_only_in_enough_runs() {
        let excused = [("faults", 60)].into();
        let share = Share { rule: "W1", judged: 40, excused, runs: 99, floors: [60, 0, 0, 0] };
        assert_eq!(share.missed_floor(SeedRange::General), None);
        let share = Share { runs: 101, ..share };
        assert_eq!(
            (share.missed_floor(SeedRange::General), share.missed_floor(SeedRange::Mixed)),
            (Some(60), None)
        );
    }
}
