//! Merges: runs that are neighbours in age become one, without their dead entries.
//!
//! | merged | when |
//! |---|---|
//! | 8 or more neighbours | none of them has more than a fifth of their bytes, so a byte is rewritten once for each growth by five |
//! | one run | half of it is dead, by a sample; a tenth, if the disk is low on space |
//! | one run | floors hide a tenth of it, as after the node has given partitions away |
//! | one run | it has damage, and its damaged buckets were rewritten |
//! | one run | an [erasure](super::erasure) has found a dead entry in it |
//!
//! While checkpoints keep coming, their runs wait until there are 24 and are then merged together. A key that was written in many
//! of them is thus copied only once. On a full disk, the rewrite of a run that frees much space goes before all other merges.
//!
//! Invariants:
//! - the run of a merge covers the checkpoints of its inputs, so records in memory need no update to find their values;
//! - it holds a few blocks of each input, and the indexes of one bucket;
//! - a merge reads only published runs: it never asks a shard.

use std::cmp::Reverse;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_types::{BucketId, crash_point, mutant};
use quorate_wal::Io;

use super::bucket_reader::Reading;
use super::catalog::runs_dir;
use super::checkpoints::Checkpoints;
use super::run::RunWriter;
use super::runs::Runs;
use super::space::{DiskSpace, SpaceLevel};
use super::survivors::{Fate, OpenBucket, Survivors};
use super::waste::wasteful_runs;
use crate::error::DiskError;

/// What a piece counts for in a step besides its entries, so that a step through empty sections ends too.
const PIECE_BYTES_MIN: u64 = 32;
/// So many runs of checkpoints are merged together while the node is busy. Merges then take a quarter less CPU time than with 8.
const FRESH_RUNS_MAX: usize = 24;
/// With so many runs in all, no merge waits for more of them.
const WAITS_BELOW_RUNS: usize = 40;
/// Runs wait only while the free space is so many times their size.
const WAITS_WITH_ROOM_FACTOR: u64 = 8;
/// So many merges may be unfinished. No other merge can take runs that are older than those of the last one. Without this limit, a
/// slow disk would keep beginning merges of the newest runs, and would never free the space of the others.
const UNFINISHED_MAX: usize = 5;
/// How long the node counts as busy after a checkpoint.
const BUSY_FOR: Duration = Duration::from_secs(1);

/// Chooses and carries out the merges of a directory, step by step. A long merge pauses for those of newer runs.
#[derive(Default)]
pub struct Merger {
    /// Only the last merge is active. Each one covers newer runs than the one before it, which it has paused.
    merges: Vec<Merge>,
    /// Runs that are worth rewriting, by id, each with its live bytes.
    wasteful: Vec<(u64, u64)>,
    samples: usize,
    tiers: Tiers,
    space: Option<Arc<DiskSpace>>,
    /// Whether more checkpoints are expected soon.
    is_busy: bool,
}

/// The least number of neighbours that are merged, and the least factor by which that grows the largest.
#[derive(Clone, Copy)]
struct Tiers {
    neighbours: usize,
    growth: u64,
    /// Smaller runs count as this large.
    run_bytes_min: u64,
}

impl Default for Tiers {
    fn default() -> Tiers {
        Tiers { neighbours: 8, growth: 5, run_bytes_min: 64 << 10 }
    }
}

/// What a step has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeStep {
    /// No merge is due.
    Idle,
    /// A merge goes on.
    Continued,
    /// A merge has ended: the stores need the new [`Checkpoints::runs`].
    Published,
}

/// The inputs of a merge, and about how many bytes it writes.
type Due = (Range<usize>, u64);

struct Merge {
    /// The runs as they were when the merge began.
    runs: Runs,
    inputs: Range<usize>,
    survivors: Survivors,
    /// The bucket that is partly written, and those after it.
    bucket: Option<OpenBucket>,
    buckets: std::vec::IntoIter<BucketId>,
    writer: RunWriter,
    /// It is given up if the disk has less free space than this.
    margin_bytes: u64,
    /// Whether it frees much of a full disk, and therefore pauses for no other merge while that is full.
    goes_first: bool,
}

impl Merger {
    /// One that merges three runs, however small, so that a few records are enough for runs of many ages. For tests.
    pub fn eager() -> Merger {
        Merger { tiers: Tiers { neighbours: 3, growth: 2, run_bytes_min: 0 }, ..Merger::default() }
    }

    /// Makes it reclaim more as `space` gets low, and use the reserve when the disk is full.
    #[must_use]
    pub fn with_space(self, space: Arc<DiskSpace>) -> Merger {
        Merger { space: Some(space), ..self }
    }

    /// Says how long ago the last checkpoint was written. If that was recent, merges wait for more runs.
    pub fn set_quiet_for(&mut self, quiet: Duration) {
        self.is_busy = quiet < BUSY_FOR;
    }

    /// Whether space is so low that [`Merger::find_waste`] should follow every change of the runs.
    pub fn is_urgent(&self) -> bool {
        self.space.as_ref().is_some_and(|space| space.level() >= SpaceLevel::Low)
    }

    fn is_full(&self) -> bool {
        self.space.as_ref().is_some_and(|space| space.level() >= SpaceLevel::Full)
    }

    /// Only the rewrite of one run may use the reserve: a merge of neighbours may free nothing.
    fn make_room(&self, io: &dyn Io, dir: &Path, inputs: &Range<usize>, bytes: u64) -> io::Result<()> {
        match &self.space {
            Some(space) if inputs.len() == 1 => space.make_room(bytes),
            _ => io.check_room(dir, bytes),
        }
    }

    /// Merges about `bytes_max`, however large a bucket is. It locks `checkpoints` only to begin and to publish a merge.
    /// It also frees the space of removed runs.
    ///
    /// After an error that merge is given up, its file is removed, and the runs are as before.
    pub fn step(&mut self, checkpoints: &Mutex<Checkpoints>, bytes_max: u64) -> Result<MergeStep, DiskError> {
        let unused = lock_checkpoints(checkpoints).take_unused();
        drop(unused);
        let (io, dir) = {
            let checkpoints = lock_checkpoints(checkpoints);
            self.begin(&checkpoints)?;
            (checkpoints.io.clone(), runs_dir(&checkpoints.dir))
        };
        let Some(mut merge) = self.merges.pop() else { return Ok(MergeStep::Idle) };
        self.make_room(&*io, &dir, &merge.inputs, merge.margin_bytes)
            .map_err(DiskError::io("merge files in", &dir))?;
        if !merge.advance(bytes_max)? {
            self.merges.push(merge);
            return Ok(MergeStep::Continued);
        }
        merge.publish(checkpoints).map(|()| MergeStep::Published)
    }

    /// Looks for runs with many dead entries. It samples the large runs, or all if space is low. Some
    /// milliseconds: call it some seconds after changes.
    pub fn find_waste(&mut self, checkpoints: &Mutex<Checkpoints>) {
        let (runs, truncations) = {
            let checkpoints = lock_checkpoints(checkpoints);
            (checkpoints.runs.clone(), checkpoints.truncations.clone())
        };
        self.samples += 1;
        let level = self.space.as_ref().map_or(SpaceLevel::Ample, |space| space.level());
        self.wasteful = wasteful_runs(&runs, &truncations, level, self.samples);
    }

    /// Begins to rewrite the run `id`. Returns false if it is gone, or must wait for unfinished merges.
    pub(super) fn begin_rewrite(&mut self, checkpoints: &Checkpoints, id: u64) -> Result<bool, DiskError> {
        let Checkpoints { io, dir, catalog, options, .. } = checkpoints;
        let at = catalog.runs.iter().position(|run| run.id == id && run.last > self.busy_through());
        let Some(at) = at.filter(|_| self.merges.len() < UNFINISHED_MAX) else { return Ok(false) };
        let run = catalog.runs[at];
        // It may free next to nothing, so it does not begin on the space of the reserve.
        io.check_room(dir, run.bytes + options.free_bytes_min)
            .map_err(DiskError::io("rewrite", run.path(dir)))?;
        self.merges.push(self.new_merge(checkpoints, (at..at + 1, run.bytes))?);
        Ok(true)
    }

    /// Whether an unfinished merge begins with the run `id`.
    pub(super) fn is_rewriting(&self, id: u64) -> bool {
        self.merges.iter().any(|merge| merge.runs.all[merge.inputs.start].file.id == id)
    }

    /// The last checkpoint that unfinished merges cover.
    fn busy_through(&self) -> u64 {
        self.merges.last().map_or(0, |merge| merge.runs.all[merge.inputs.end - 1].file.last)
    }

    /// Begins a merge, if one is due and may pause the active one.
    fn begin(&mut self, checkpoints: &Checkpoints) -> Result<(), DiskError> {
        if self.is_full() && self.merges.last().is_some_and(|merge| merge.goes_first) {
            return Ok(());
        }
        if self.is_full()
            && let Some(rewrite) = self.rewrite_for_full_disk(checkpoints)
        {
            // Unfinished merges would keep this run, and would copy what has died since they began.
            self.merges.clear();
            self.merges.push(Merge { goes_first: true, ..self.new_merge(checkpoints, rewrite)? });
        } else if self.merges.len() < UNFINISHED_MAX
            && let Some(due) = self.next_due(checkpoints)?
        {
            self.merges.push(self.new_merge(checkpoints, due)?);
        }
        Ok(())
    }

    /// The rewrite that has room and frees the most, if that is at least half of an average run. Less is not worth
    /// giving up other merges, which a steady flow of deletions would then keep from ending.
    fn rewrite_for_full_disk(&self, checkpoints: &Checkpoints) -> Option<Due> {
        let Checkpoints { runs, catalog, .. } = checkpoints;
        let freed_min = catalog.bytes() / (2 * catalog.runs.len().max(1) as u64);
        let mut rewrites: Vec<(u64, Due)> = (catalog.runs.iter().enumerate())
            .filter(|(at, _)| runs.damaged_in(*at).next().is_none())
            .filter_map(|(at, run)| {
                self.live_bytes(run.id).map(|live| (run.bytes - live, (at..at + 1, live)))
            })
            .filter(|(freed, _)| *freed >= freed_min)
            .collect();
        rewrites.sort_by_key(|(freed, _)| Reverse(*freed));
        rewrites.into_iter().map(|(_, due)| due).find(|due| self.make_room_for(checkpoints, due).is_ok())
    }

    /// What a rewrite would keep of a wasteful run.
    fn live_bytes(&self, run_id: u64) -> Option<u64> {
        self.wasteful.iter().find(|(id, _)| *id == run_id).map(|(_, live)| *live)
    }

    /// The space that a merge which writes `bytes` must leave free.
    fn margin(&self, checkpoints: &Checkpoints, bytes: u64) -> u64 {
        let usual = checkpoints.options.free_bytes_min;
        self.space.as_ref().map_or(usual, |space| space.merge_margin(bytes, usual))
    }

    fn make_room_for(&self, checkpoints: &Checkpoints, (inputs, bytes): &Due) -> io::Result<()> {
        self.make_room(&*checkpoints.io, &checkpoints.dir, inputs, bytes + self.margin(checkpoints, *bytes))
    }

    /// A merge that is due and has room, of runs that are newer than those being merged. It prefers one that writes
    /// nothing, then the one that takes the most runs of checkpoints, and then the cheapest.
    fn next_due(&self, checkpoints: &Checkpoints) -> Result<Option<Due>, DiskError> {
        let Checkpoints { io, dir, runs, catalog, options, .. } = checkpoints;
        let busy = self.busy_through();
        let first = catalog.runs.partition_point(|run| run.last <= busy);
        let is_blocked: Vec<bool> =
            (0..runs.all.len()).map(|at| runs.damaged_in(at).next().is_some()).collect();
        let sizes: Vec<u64> = catalog.runs.iter().map(|run| run.bytes).collect();
        let singles = (first..sizes.len()).filter(|&at| !is_blocked[at]).filter_map(|at| {
            let live = self.live_bytes(catalog.runs[at].id);
            Some((at..at + 1, live.or((!runs.all[at].damaged().is_empty()).then_some(sizes[at]))?))
        });
        // The runs from here on have not been merged yet.
        let fresh =
            catalog.runs.iter().rposition(|run| run.first < run.last).map_or(0, |at| at + 1).max(first);
        let has_few_runs = sizes.len() < WAITS_BELOW_RUNS.min(fresh + FRESH_RUNS_MAX);
        let has_ample_room = || {
            let bytes = WAITS_WITH_ROOM_FACTOR * sizes[fresh..].iter().sum::<u64>() + options.free_bytes_min;
            !self.is_urgent() && io.check_room(dir, bytes).is_ok()
        };
        // Checkpoints go on for a while after the last write, because of the clock's ceilings, but they write no runs.
        let is_written = catalog.runs.last().is_some_and(|run| run.last + 1 >= runs.checkpoint);
        let end =
            if self.is_busy && is_written && has_few_runs && has_ample_room() { fresh } else { sizes.len() };
        let mut due = neighbours(&sizes[..end], &is_blocked, first, self.tiers);
        let of_fresh = due.iter().map(|(inputs, _)| inputs.clone()).filter(|inputs| inputs.start >= fresh);
        let widest = of_fresh.max_by_key(Range::len).filter(|_| !self.is_urgent());
        due.splice(..0, singles);
        due.sort_by_key(|(inputs, bytes)| {
            (*bytes > 0, Some(inputs) != widest.as_ref(), bytes / inputs.len() as u64)
        });
        if let Some(first) = due.iter().find(|merge| self.make_room_for(checkpoints, merge).is_ok()) {
            return Ok(Some(first.clone()));
        }
        let least = due.iter().min_by_key(|(_, bytes)| *bytes).filter(|_| self.merges.is_empty());
        least
            .map_or(Ok(()), |least| self.make_room_for(checkpoints, least))
            .map(|()| None)
            .map_err(DiskError::io("merge files in", runs_dir(dir)))
    }

    fn new_merge(&self, checkpoints: &Checkpoints, (inputs, bytes): Due) -> Result<Merge, DiskError> {
        let Checkpoints { io, dir, runs, catalog, truncations, options, .. } = checkpoints;
        let (oldest, mut newest) = (catalog.runs[inputs.start], catalog.runs[inputs.end - 1]);
        mutant!(OldPlaceAfterMerge => newest = oldest);
        let writer = RunWriter::create(io, dir, oldest.first..=newest.last, options)?;
        let mut buckets = runs.buckets(inputs.clone());
        buckets.retain(|bucket| !runs.has_floor(*bucket, inputs.end..));
        Ok(Merge {
            runs: runs.clone(),
            survivors: Survivors::new(runs, truncations, inputs.clone(), Reading::AllValues),
            inputs,
            buckets: buckets.into_iter(),
            bucket: None,
            writer,
            margin_bytes: self.margin(checkpoints, bytes),
            goes_first: false,
        })
    }
}

impl Merge {
    /// Merges pieces until they have `bytes_max`. Returns whether all buckets are done.
    fn advance(&mut self, bytes_max: u64) -> Result<bool, DiskError> {
        let Merge { survivors, buckets, writer, .. } = self;
        let mut bytes = 0;
        while let Some(mut bucket) = self.bucket.take().or_else(|| Some(survivors.open(buckets.next()?))) {
            let id = bucket.id;
            survivors.visit_piece(&mut bucket, |entry, fate| {
                bytes += entry.len() as u64;
                if fate == Fate::Kept { writer.add_entry(id, entry) } else { Ok(()) }
            })?;
            if survivors.is_done() {
                writer.end_section(id, bucket.keeps_floor)?;
            } else {
                self.bucket = Some(bucket);
            }
            bytes += PIECE_BYTES_MIN;
            if bytes >= bytes_max {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn publish(self, checkpoints: &Mutex<Checkpoints>) -> Result<(), DiskError> {
        let run = self.writer.finish()?;
        crash_point!("merge.written");
        let mut checkpoints = lock_checkpoints(checkpoints);
        let (manifest, catalog) = (checkpoints.manifest.clone(), checkpoints.catalog.clone());
        // Older runs don't change meanwhile, so the inputs are where they were.
        assert_eq!(catalog.runs[self.inputs.start].id, self.runs.all[self.inputs.start].file.id);
        checkpoints.publish_runs(manifest, catalog, self.inputs, run)?;
        crash_point!("merge.published");
        checkpoints.remove_retired();
        Ok(())
    }
}

/// Locks the checkpoints. They are changed only after their manifest, so a panic elsewhere leaves them valid.
pub fn lock_checkpoints(checkpoints: &Mutex<Checkpoints>) -> MutexGuard<'_, Checkpoints> {
    checkpoints.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The ranges of neighbours from `first` on that are worth a merge, with their bytes.
fn neighbours(sizes: &[u64], is_blocked: &[bool], first: usize, tiers: Tiers) -> Vec<Due> {
    let mut due = Vec::new();
    for start in first..sizes.len() {
        let (mut bytes, mut weight, mut largest) = (0, 0, 0);
        for end in (start..sizes.len()).take_while(|&at| !is_blocked[at]).take(8 * tiers.neighbours) {
            let counted = sizes[end].max(tiers.run_bytes_min);
            (bytes, weight, largest) = (bytes + sizes[end], weight + counted, largest.max(counted));
            if end + 1 - start >= tiers.neighbours && weight >= tiers.growth * largest {
                due.push((start..end + 1, bytes));
            }
        }
    }
    due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_checkpoints_leave_few_runs_and_rewrite_each_byte_few_times() {
        for sizes_of in [|_: u64| 1 << 20, |i: u64| if i.is_multiple_of(8) { 50 << 20 } else { 100 }] {
            let (mut sizes, mut added, mut rewritten, mut most) = (Vec::new(), 0, 0, 0);
            for i in 0..5_000 {
                sizes.push(sizes_of(i));
                added += sizes_of(i);
                while let Some((inputs, bytes)) =
                    neighbours(&sizes, &vec![false; sizes.len()], 0, Tiers::default())
                        .into_iter()
                        .min_by_key(|(inputs, bytes)| bytes / inputs.len() as u64)
                {
                    sizes.splice(inputs, [bytes]);
                    rewritten += bytes;
                }
                most = most.max(sizes.len());
            }
            assert!(most <= 60 && rewritten <= 6 * added, "{most} runs, {} rewrites", rewritten / added);
        }
    }
}
