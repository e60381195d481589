//! Finds the runs that are worth a rewrite because many of their entries are dead.
//!
//! Overwritten and deleted entries are estimated from a sample. What a floor hides is known exactly from the directories, and a
//! rewrite skips it unread. A node has many such sections after it has given partitions away.

use std::collections::BTreeSet;

use quorate_types::BucketId;

use super::checkpoints::Truncations;
use super::runs::Runs;
use super::space::SpaceLevel;
use super::survivors::{Fate, Survivors};
use crate::error::DiskError;
use crate::held::Held;

/// Entries of a run from which its dead part is estimated.
const SAMPLE_ENTRIES: usize = 512;
/// Runs with less than this part of all bytes are not sampled. They are left to be merged with their neighbours.
const SAMPLED_PART_MIN: u64 = 8;

/// Some bytes of a run, and how many of them still count.
#[derive(Clone, Copy, Default)]
struct Share {
    live: u64,
    all: u64,
}

impl Share {
    /// The live part of `bytes`, if that is at most so many tenths.
    fn live_bytes(self, bytes: u64, tenths_max: u64) -> Option<u64> {
        (self.live < self.all && self.live * 10 <= self.all * tenths_max)
            .then(|| (u128::from(bytes) * u128::from(self.live) / u128::from(self.all)) as u64)
    }
}

/// The id and the live bytes of each wasteful run. Each `round` samples other buckets.
pub(super) fn wasteful_runs(
    runs: &Runs,
    truncations: &Truncations,
    space: SpaceLevel,
    round: usize,
) -> Vec<(u64, u64)> {
    // With many runs, those that are left out have less than half of all bytes.
    let bytes_min = runs.bytes() / SAMPLED_PART_MIN.max(2 * runs.all.len() as u64);
    let (bytes_min, live_tenths_max) = if space >= SpaceLevel::Low { (0, 9) } else { (bytes_min, 5) };
    let mut floors = BTreeSet::new();
    let wasteful = runs.all.iter().enumerate().rev().filter_map(|(at, run)| {
        let file = run.file;
        let above_floors = above_floors(runs, at, &mut floors).live_bytes(file.bytes, 9);
        // Damage is noted in its run, and dealt with first.
        let sampled = (file.bytes >= bytes_min)
            .then(|| sample(runs, truncations, at, round).ok()?.live_bytes(file.bytes, live_tenths_max));
        Some((file.id, above_floors.into_iter().chain(sampled.flatten()).min()?))
    });
    wasteful.collect()
}

/// The share of the `at`-th run that the `floors` of newer runs leave. Adds its own floors to them.
fn above_floors(runs: &Runs, at: usize, floors: &mut BTreeSet<BucketId>) -> Share {
    let mut share = Share::default();
    for section in &runs.all[at].sections {
        share.all += section.bytes();
        share.live += if floors.contains(&section.bucket) { 0 } else { section.bytes() };
        floors.extend(section.is_floor.then_some(section.bucket));
    }
    share
}

/// The share that a rewrite of the `at`-th run would keep of some of its buckets.
fn sample(runs: &Runs, truncations: &Truncations, at: usize, round: usize) -> Result<Share, DiskError> {
    let (sections, mut share) = (&runs.all[at].sections, Share::default());
    let wanted = sections.len() * SAMPLE_ENTRIES / (runs.all[at].file.entries as usize).max(1);
    let step = (sections.len() / wanted.max(8)).max(1);
    let mut survivors = Survivors::of_index(runs, truncations, at);
    for section in sections.iter().skip(round % step).step_by(step) {
        survivors.visit_bucket(section.bucket, |entry, fate| {
            let bytes = (entry.len() + entry.held().map_or(0, Held::value_bytes)) as u64;
            share.all += bytes;
            share.live += if fate == Fate::Kept { bytes } else { 0 };
        })?;
    }
    Ok(share)
}
