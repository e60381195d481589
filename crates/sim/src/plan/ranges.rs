//! The ranges of seeds. The plans of each are drawn in their own way.

/// The plans of this seed and all later ones, up to [`FIRST_CAPACITY_SEED`], have a cache.
pub(super) const FIRST_CACHE_SEED: u64 = 500_000_000;

/// The plans of this seed and all later ones, up to [`FIRST_SERIAL_SEED`], have a limited capacity and a burst.
pub const FIRST_CAPACITY_SEED: u64 = 1_000_000_000;

/// The first seed of [`SeedRange::Serial`].
pub const FIRST_SERIAL_SEED: u64 = 2_000_000_000;

/// The serial plans of this seed and all later ones have keyspace notifications.
pub(super) const FIRST_NOTIFYING_SEED: u64 = 9_000_000_000;

/// The seeds whose plans are drawn in one way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SeedRange {
    /// Ordinary keyspaces under all kinds of fault. The seed says whether there are data centres, watchers, Redis clients or a cache.
    General,
    /// A burst, and few faults.
    Bursts,
    /// A serial keyspace alone.
    Serial,
    /// Each feature is drawn independently of the others.
    Mixed,
    /// A serial keyspace alone, with a small journal and workers that fall behind.
    Backlogs,
    /// One member is away for so long that the others purge without it.
    Absences,
    /// Ordinary keyspaces under all kinds of fault, with all keys in a few partitions.
    FewPartitions,
    /// An ordinary keyspace becomes serial under load.
    Conversions,
    /// Plans of most other kinds, with ordered keyspaces and clients that read ranges.
    Ordered,
}

/// The first seed of each range. A seed keeps its plan, so new kinds of plan get a new range.
const RANGES: [(u64, SeedRange); 11] = [
    (0, SeedRange::General),
    (FIRST_CAPACITY_SEED, SeedRange::Bursts),
    (FIRST_SERIAL_SEED, SeedRange::Serial),
    (3_000_000_000, SeedRange::Mixed),
    (4_000_000_000, SeedRange::Serial),
    (5_000_000_000, SeedRange::Backlogs),
    (6_000_000_000, SeedRange::Absences),
    (7_000_000_000, SeedRange::FewPartitions),
    (8_000_000_000, SeedRange::Conversions),
    (FIRST_NOTIFYING_SEED, SeedRange::Serial),
    (10_000_000_000, SeedRange::Ordered),
];

impl SeedRange {
    /// The range of `seed`.
    pub fn of(seed: u64) -> SeedRange {
        RANGES[RANGES.partition_point(|(first, _)| *first <= seed) - 1].1
    }

    /// Its smallest seed.
    pub fn first_seed(self) -> u64 {
        RANGES.iter().find(|(_, range)| *range == self).expect("each range is in the table").0
    }
}
