//! Mutation testing of the simulator: after how many seeds does it find each planted bug?
//!
//! The search runs random plans, seed after seed, without knowing which bug is planted. It uses several disjoint ranges
//! of seeds, because a single lucky seed proves nothing. A plan that finds the bug must succeed without it; else the
//! product has a real bug.

use std::fmt;

use quorate_types::mutants as cluster;
use quorate_types::mutants::{
    aside, backlog, cache, chains, cold, conversion, datacenters, digests, erasure, forgetting, load,
    majorities, old_disks, programs, ranges, redis, returns, sequences, serial, status, summaries,
    transactions, watches,
};
use quorate_wal::mutants as log;

use crate::plan::{Forced, Plan, Shape};
use crate::run::{Report, run};

/// Every mutant must be found within this many seeds.
pub const SEEDS_MAX: u64 = 200;
/// The distance between the first seeds of two ranges.
const RANGE: u64 = 1_000_000;

/// A planted bug.
#[derive(Clone, Copy)]
pub struct Mutant {
    list: &'static List,
    index: usize,
}

/// The bugs of one part of the product.
struct List {
    /// The features that a plan needs to find one of them.
    needs: &'static str,
    /// Whether each has a scenario, because the plans that find them are slow or rare.
    has_scenarios: bool,
    len: usize,
    name: fn(usize) -> String,
    run: fn(usize, &Plan) -> Report,
}

macro_rules! list {
    ($module:ident, $needs:literal, $has_scenarios:literal) => {
        list!($module, $needs, $has_scenarios, $module::Mutant::ALL, "")
    };
    ($module:ident, $needs:literal, $has_scenarios:literal, $bugs:expr, $prefix:literal) => {
        List {
            needs: $needs,
            has_scenarios: $has_scenarios,
            len: $bugs.len(),
            name: |index| format!("{}{:?}", $prefix, $bugs[index]),
            run: |index, plan| $module::with(Some($bugs[index]), || run(plan)),
        }
    };
}

const LISTS: &[List] = &[
    list!(cluster, "crashes", false),
    list!(programs, "atomic,faults", false),
    list!(erasure, "erasure,faults,no-corruption", false),
    list!(cold, "sessions,cold-values,crashes", false),
    list!(forgetting, "default-ttl,faults,no-crashes,no-repair", false),
    list!(
        transactions,
        "late-coordinators,no-faults,no-changes,no-truncations,no-older,no-returns,no-restore",
        false
    ),
    list!(log, "crashes,no-repair", false, OF_THE_LOG, "wal::"),
    list!(datacenters, "datacenters", true),
    list!(watches, "watchers", true),
    list!(load, "burst", true),
    list!(redis, "redis,datacenters", true),
    list!(cache, "cache", true),
    list!(serial, "serial", true),
    list!(summaries, "serial,no-ordinary,no-faults,no-changes", false),
    list!(status, "serial,no-ordinary,no-faults,no-changes", false),
    list!(backlog, "backlog", true),
    list!(aside, "absence", true),
    list!(conversion, "conversion", true),
    list!(ranges, "ordered", true),
    list!(returns, "returns", true),
    list!(old_disks, "returns,repair,no-faults,no-changes", true),
    list!(majorities, "splits,returns,no-faults,no-changes", true),
    list!(digests, "atomic,faults", true),
    list!(chains, "atomic,faults,no-crashes,no-changes", true),
    list!(sequences, "atomic,faults,no-crashes,no-changes", true),
];

/// The features that bugs need in place of those of their list. A word stands for all bugs whose names contain it, and the first
/// one that fits applies. A bug that has a scenario needs its whole name.
const NEEDS: &[(&[&str], &str)] = &[
    (&["GuardOnlyIfConverted"], "reuse,crashes,no-lost-disks,no-corruption,no-changes"),
    (&["JournalKeyRunsAsOrdinary"], "reuse,lost-disks"),
    (&["NewerWriteEvicted", "EvictsInVain"], "eviction,no-ordinary,no-faults,no-changes,no-undelete"),
    (&["OutdatedCopyCounts"], "eviction,faults,no-ordinary,no-crashes,no-changes,no-undelete"),
    (&["OldDiskBackedUp"], "restore,repair,no-faults,no-changes"),
    (&["OldValueInRange"], "returns,repair,ordered,no-faults,no-changes"),
    (&["ForkUnexplained"], "returns,serial,no-ordinary,no-faults,no-changes"),
    (&["MarkIgnoresRounds"], "truncations,faults,no-crashes,no-changes,no-atomic"),
    (&["NoHolds", "HasHalf", "BlocksKey"], "calm,transactions,no-truncations,no-older,no-returns,no-restore"),
    (&["DotFromCold", "MergeDropsCold"], "sessions,cold-values,faults"),
    (&["PurgeSkipsCold"], "sessions,cold-values,repair,faults,no-crashes,no-changes"),
    (&["ColdValueProposed"], "atomic,cold-values,faults"),
    (&["NoHintFor", "HintDeleted", "FailedHint"], "faults,no-crashes,no-repair,no-changes"),
    (&["Truncation"], "truncations,crashes"),
    (&["Sibling", "Dots", "Session"], "sessions,crashes"),
    (&["Linearizable", "StampWithoutAsking"], "linearizable,faults"),
    (&["LostDiskPromises"], "atomic,lost-disks"),
    (&["Promise", "RefusedPut", "ChangeMade", "ChangedRead", "MadeWithout", "Condition"], "atomic,crashes"),
    (&["Purge"], "repair,faults,no-crashes,no-linearizable"),
    (&["ReadWhileBehind", "CaughtUp", "AdmittedUnnoticed", "LostDiskVotes"], "lost-disks"),
    (
        &["OneSet", "FinishWithout", "OlderServed", "Replanning", "Handover", "FloorForgotten"],
        "changes,faults",
    ),
    (&["Merge", "RemovalDropped", "Evicted", "RunNotChecked", "WhileLoading"], "cold-values,crashes"),
    (&["Checksum"], "corruption"),
];

/// The bugs of the log that a cluster shows within [`SEEDS_MAX`] seeds. The log's own tests find all of them.
///
/// Others are not in the list because:
/// - they need a second fault within one rotation of segments (`HeaderNotSynced`, `SealNotSynced`, `MarkTooHigh`, …);
/// - the damage counts as a lost disk anyway (`ReadErrorIsEnd`, `MissingSegmentIsEnd`, `ChecksumNotBoundToOffset`, …);
/// - a replica does not use the feature: durability per record, atomic batches, pins, tails.
const OF_THE_LOG: &[log::Mutant] = &[
    log::Mutant::AckBeforeSync,
    log::Mutant::RetryAfterSyncError,
    log::Mutant::NoChecksum,
    log::Mutant::NoDirSyncAfterRecovery,
    log::Mutant::RecoveredSegmentNotSynced,
    log::Mutant::GoesOnInTheTornSegment,
    log::Mutant::NoCopyAtRecovery,
];

impl Mutant {
    /// All but those of the log, and [`OF_THE_LOG`].
    pub fn all() -> Vec<Mutant> {
        LISTS.iter().flat_map(|list| (0..list.len).map(move |index| Mutant { list, index })).collect()
    }

    /// Whether a scenario must find it, because the random plans that do are slow or rare.
    pub fn needs_scenario(self) -> bool {
        self.list.has_scenarios
    }

    /// The features of the plans in which it is searched for. They have no costly ones that it does not need.
    pub fn features(self) -> Forced {
        let name = self.to_string();
        let fits = |word: &&str| if self.list.has_scenarios { name == *word } else { name.contains(word) };
        let mut own = NEEDS.iter().filter(|(words, _)| words.iter().any(fits));
        let needs = own.next().map_or(self.list.needs, |(_, needs)| needs);
        needs.parse::<Forced>().expect("the tables name features that can be combined").without_costly()
    }

    /// Runs `plan` with only this bug.
    pub fn run(self, plan: &Plan) -> Report {
        (self.list.run)(self.index, plan)
    }
}

impl fmt::Display for Mutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&(self.list.name)(self.index))
    }
}

/// A plan that finds a mutant.
#[derive(Clone, Debug)]
pub struct Found {
    /// The number of seeds that were run, with this one.
    pub seeds: u64,
    /// Its seed.
    pub seed: u64,
    /// The first violation.
    pub by: String,
}

/// The result of a search for a mutant.
#[derive(Clone, Debug)]
pub enum Search {
    /// A plan finds it.
    Found(Found),
    /// No plan finds it.
    Missed,
    /// This seed fails without any planted bug.
    Ours(u64),
}

/// Searches for `mutant` in the seeds of a range, in plans with [its features](Mutant::features).
pub fn search(mutant: Mutant, range: u64, seeds_max: u64) -> Search {
    for (i, seed) in (0..seeds_max).zip((range + 1) * RANGE..) {
        let plan = Plan::draw_with(seed, Shape::default(), mutant.features());
        let report = mutant.run(&plan);
        let Some(first) = report.violations.first() else { continue };
        if !run(&plan).passed() {
            return Search::Ours(seed);
        }
        return Search::Found(Found { seeds: i + 1, seed, by: format!("{}: {}", first.about, first.what) });
    }
    Search::Missed
}
