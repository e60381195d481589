//! The sums of many runs.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::plan::Fault;
use crate::rules::Share;
use crate::run::{Ending, Report};
use crate::{pairs, rules, sometimes};

/// The sums of many runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sweep {
    /// The number of runs.
    pub runs: u64,
    /// Their virtual time.
    pub simulated: Duration,
    /// The events of their traces.
    pub events: u64,
    /// Faults by name.
    pub faults: BTreeMap<&'static str, u64>,
    /// All other counters.
    pub sometimes: BTreeMap<&'static str, u64>,
    /// Answers to clients by outcome.
    pub operations: BTreeMap<&'static str, u64>,
    /// Frames of the network.
    pub network: BTreeMap<&'static str, u64>,
    /// Answered reads, and the stale ones among them, by level.
    pub reads: BTreeMap<String, (u64, u64)>,
    /// Checked cases by invariant.
    pub judged: BTreeMap<&'static str, u64>,
    /// Seeds with a violation, sorted.
    pub bad: Vec<u64>,
    /// Seeds without a violation, but with undecided cases, sorted.
    pub undecided: Vec<u64>,
}

impl Sweep {
    /// Adds a run.
    pub fn add(&mut self, report: &Report) {
        self.runs += 1;
        self.simulated += report.simulated;
        self.events += report.trace.events();
        let seeds = match report.ending() {
            Ending::Well => None,
            Ending::Undecided => Some(&mut self.undecided),
            Ending::Violated => Some(&mut self.bad),
        };
        if let Some(seeds) = seeds {
            seeds.insert(seeds.partition_point(|seed| *seed < report.seed), report.seed);
        }
        for (name, count) in &report.tally {
            let to = if Fault::NAMES.contains(name) { &mut self.faults } else { &mut self.sometimes };
            *to.entry(name).or_default() += count;
        }
        add_to(&mut self.operations, &report.operations);
        let network = &report.network;
        for (name, count) in [
            ("frames sent", network.sent),
            ("frames dropped", network.dropped),
            ("frames duplicated", network.duplicated),
            ("frames reordered", network.reordered),
        ] {
            *self.network.entry(name).or_default() += count;
        }
        let Some(checked) = &report.checked else { return };
        for (level, reads) in &checked.figures.reads {
            let (answered, stale) = self.reads.entry(level.clone()).or_default();
            *answered += reads.answered;
            *stale += reads.stale;
        }
        for verdict in &checked.verdicts {
            *self.judged.entry(verdict.invariant.name()).or_default() += verdict.judged;
        }
    }

    /// The worst ending of the runs.
    pub fn ending(&self) -> Ending {
        match (self.bad.is_empty(), self.undecided.is_empty()) {
            (false, _) => Ending::Violated,
            (true, false) => Ending::Undecided,
            (true, true) => Ending::Well,
        }
    }

    /// How often the thing with this name happened.
    pub fn count(&self, name: &str) -> u64 {
        let kinds = [&self.faults, &self.sometimes, &self.operations, &self.network];
        kinds.iter().filter_map(|kind| kind.get(name)).sum()
    }

    /// Rare events ([`sometimes`]) that never happened in these runs.
    pub fn never_fired(&self) -> impl Iterator<Item = &'static str> + '_ {
        sometimes::names().filter(|name| self.count(name) == 0)
    }

    /// The pairs of features that no run has judged, although the manual makes no exception for them.
    pub fn unjudged_pairs(&self) -> Vec<&'static str> {
        pairs::all().map(|(_, name)| name).filter(|name| self.count(name) == 0).collect()
    }

    /// The rules with conditions that no run has judged.
    pub fn unjudged_rules(&self) -> Vec<&'static str> {
        rules::unjudged(&self.sometimes)
    }

    /// The rare events and the pairs of features that these runs have not had.
    pub fn missed(&self) -> Vec<&'static str> {
        self.never_fired().chain(self.unjudged_pairs()).collect()
    }

    /// Describes the rules that were judged too seldom, if the runs have random plans of the usual shape without forced features.
    pub fn missed_floors(&self) -> Vec<String> {
        rules::missed_floors(&self.sometimes, self.runs)
    }

    /// How often each rule with conditions was judged.
    pub fn shares(&self) -> Vec<Share> {
        Share::all(&self.sometimes)
    }

    /// Adds another sweep.
    pub fn merge(&mut self, other: Sweep) {
        self.runs += other.runs;
        self.simulated += other.simulated;
        self.events += other.events;
        add_to(&mut self.faults, &other.faults);
        add_to(&mut self.sometimes, &other.sometimes);
        add_to(&mut self.operations, &other.operations);
        add_to(&mut self.network, &other.network);
        add_to(&mut self.judged, &other.judged);
        for (level, (answered, stale)) in other.reads {
            let sum = self.reads.entry(level).or_default();
            *sum = (sum.0 + answered, sum.1 + stale);
        }
        self.bad.extend(other.bad);
        self.bad.sort_unstable();
        self.undecided.extend(other.undecided);
        self.undecided.sort_unstable();
    }
}

fn add_to(sum: &mut BTreeMap<&'static str, u64>, more: &BTreeMap<&'static str, u64>) {
    for (name, count) in more {
        *sum.entry(name).or_default() += count;
    }
}
