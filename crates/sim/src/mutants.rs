//! Mutation testing of the simulator: after how many seeds does it find each planted bug?
//!
//! The search runs random plans, seed after seed, without knowing which bug is planted. It uses several disjoint ranges
//! of seeds, because a single lucky seed proves nothing. A plan that finds the bug must succeed without it; else the
//! product has a real bug.

use std::fmt;

use quorate_types::mutants as cluster;
use quorate_types::mutants::{
    aside, backlog, cache, conversion, datacenters, load, programs, ranges, redis, serial, watches,
};
use quorate_wal::mutants as log;

use crate::plan::{FIRST_CAPACITY_SEED, FIRST_SERIAL_SEED, Plan, SeedRange, Shape};
#[doc(hidden)]
pub use crate::released::mutants::*;
use crate::run::{Report, run};

/// Every mutant must be found within this many seeds.
pub const SEEDS_MAX: u64 = 200;
/// The distance between the first seeds of two ranges.
const RANGE: u64 = 1_000_000;

/// A planted bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// Of the coordinator, the node or the store.
    Cluster(cluster::Mutant),
    /// Of the execution of programs.
    Programs(programs::Mutant),
    /// Of several data centres.
    Datacenters(datacenters::Mutant),
    /// Of watches.
    Watches(watches::Mutant),
    /// Of the behaviour under load.
    Load(load::Mutant),
    /// Of the order that a Redis connection sees.
    Redis(redis::Mutant),
    /// Of keyspaces that evict.
    Cache(cache::Mutant),
    /// Of serial keyspaces.
    Serial(serial::Mutant),
    /// Of how a serial keyspace works off a backlog.
    Backlog(backlog::Mutant),
    /// Of purges while a member is set aside.
    Aside(aside::Mutant),
    /// Of the steps by which a keyspace becomes serial.
    Conversion(conversion::Mutant),
    /// Of ranges in ordered keyspaces.
    Ranges(ranges::Mutant),
    /// Of the log.
    Log(log::Mutant),
}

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
        let of_the_cluster = cluster::Mutant::ALL.iter().copied().map(Mutant::Cluster);
        let of_programs = programs::Mutant::ALL.iter().copied().map(Mutant::Programs);
        let of_datacenters = datacenters::Mutant::ALL.iter().copied().map(Mutant::Datacenters);
        of_the_cluster
            .chain(of_programs)
            .chain(of_datacenters)
            .chain(watches::Mutant::ALL.iter().copied().map(Mutant::Watches))
            .chain(load::Mutant::ALL.iter().copied().map(Mutant::Load))
            .chain(redis::Mutant::ALL.iter().copied().map(Mutant::Redis))
            .chain(cache::Mutant::ALL.iter().copied().map(Mutant::Cache))
            .chain(serial::Mutant::ALL.iter().copied().map(Mutant::Serial))
            .chain(backlog::Mutant::ALL.iter().copied().map(Mutant::Backlog))
            .chain(aside::Mutant::ALL.iter().copied().map(Mutant::Aside))
            .chain(conversion::Mutant::ALL.iter().copied().map(Mutant::Conversion))
            .chain(ranges::Mutant::ALL.iter().copied().map(Mutant::Ranges))
            .chain(OF_THE_LOG.iter().copied().map(Mutant::Log))
            .collect()
    }

    /// Whether it needs data centres, watchers, load, Redis clients, a cache, a serial keyspace, a conversion, an absent member
    /// or ranges. Few random plans have those, so a scenario must find it.
    pub fn needs_scenario(self) -> bool {
        matches!(
            self,
            Mutant::Datacenters(_)
                | Mutant::Watches(_)
                | Mutant::Load(_)
                | Mutant::Redis(_)
                | Mutant::Cache(_)
                | Mutant::Serial(_)
                | Mutant::Backlog(_)
                | Mutant::Aside(_)
                | Mutant::Conversion(_)
                | Mutant::Ranges(_)
        )
    }

    /// Runs `plan` with only this bug.
    pub fn run(self, plan: &Plan) -> Report {
        match self {
            Mutant::Cluster(mutant) => cluster::with(Some(mutant), || run(plan)),
            Mutant::Programs(mutant) => programs::with(Some(mutant), || run(plan)),
            Mutant::Datacenters(mutant) => datacenters::with(Some(mutant), || run(plan)),
            Mutant::Watches(mutant) => watches::with(Some(mutant), || run(plan)),
            Mutant::Load(mutant) => load::with(Some(mutant), || run(plan)),
            Mutant::Redis(mutant) => redis::with(Some(mutant), || run(plan)),
            Mutant::Cache(mutant) => cache::with(Some(mutant), || run(plan)),
            Mutant::Serial(mutant) => serial::with(Some(mutant), || run(plan)),
            Mutant::Backlog(mutant) => backlog::with(Some(mutant), || run(plan)),
            Mutant::Aside(mutant) => aside::with(Some(mutant), || run(plan)),
            Mutant::Conversion(mutant) => conversion::with(Some(mutant), || run(plan)),
            Mutant::Ranges(mutant) => ranges::with(Some(mutant), || run(plan)),
            Mutant::Log(mutant) => log::with(Some(mutant), || run(plan)),
        }
    }
}

impl fmt::Display for Mutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mutant::Cluster(mutant) => write!(f, "{mutant:?}"),
            Mutant::Programs(mutant) => write!(f, "{mutant:?}"),
            Mutant::Datacenters(mutant) => write!(f, "{mutant:?}"),
            Mutant::Watches(mutant) => write!(f, "{mutant:?}"),
            Mutant::Load(mutant) => write!(f, "{mutant:?}"),
            Mutant::Redis(mutant) => write!(f, "{mutant:?}"),
            Mutant::Cache(mutant) => write!(f, "{mutant:?}"),
            Mutant::Serial(mutant) => write!(f, "{mutant:?}"),
            Mutant::Backlog(mutant) => write!(f, "{mutant:?}"),
            Mutant::Aside(mutant) => write!(f, "{mutant:?}"),
            Mutant::Conversion(mutant) => write!(f, "{mutant:?}"),
            Mutant::Ranges(mutant) => write!(f, "{mutant:?}"),
            Mutant::Log(mutant) => write!(f, "wal::{mutant:?}"),
        }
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

/// Searches for `mutant` in the seeds of a range, in plans that have data centres, watchers or load only if it needs them.
pub fn search(mutant: Mutant, range: u64, seeds_max: u64) -> Search {
    let draw = if mutant.needs_scenario() { Plan::draw } else { Plan::draw_basic };
    let offset = match mutant {
        Mutant::Load(_) => FIRST_CAPACITY_SEED,
        Mutant::Serial(_) => FIRST_SERIAL_SEED,
        Mutant::Backlog(_) => SeedRange::Backlogs.first_seed(),
        Mutant::Aside(_) => SeedRange::Absences.first_seed(),
        Mutant::Conversion(_) => SeedRange::Conversions.first_seed(),
        Mutant::Ranges(_) => SeedRange::Ordered.first_seed(),
        _ => 0,
    };
    let seeds = (offset + (range + 1) * RANGE..).filter(|seed| match mutant {
        Mutant::Datacenters(_) => Plan::draws_datacenters(*seed),
        Mutant::Watches(_) => Plan::draws_watchers(*seed),
        Mutant::Redis(redis::Mutant::ReadsOverlap) => Plan::draws_redis(*seed),
        Mutant::Redis(_) => Plan::draws_redis(*seed) && Plan::draws_datacenters(*seed),
        Mutant::Cache(_) => Plan::draws_cache(*seed),
        _ => true,
    });
    for (i, seed) in (0..seeds_max).zip(seeds) {
        let plan = draw(seed, Shape::default());
        let report = mutant.run(&plan);
        let Some(first) = report.violations.first() else { continue };
        if !run(&plan).passed() {
            return Search::Ours(seed);
        }
        return Search::Found(Found { seeds: i + 1, seed, by: format!("{}: {}", first.about, first.what) });
    }
    Search::Missed
}
