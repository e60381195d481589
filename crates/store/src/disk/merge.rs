//! Merges: runs that are neighbours in age become one, without the entries that no longer count.
//!
//! | merged | when |
//! |---|---|
//! | 8 or more neighbours | none of them has more than a fifth of their bytes, so a byte is rewritten once for each growth by five |
//! | one run | half of it is dead, by a sample; a tenth, if the disk is low on space |
//! | one run | it has damage, and its damaged buckets were rewritten |
//! | one run | an [erasure](super::erasure) has found a dead entry in it |
//!
//! While checkpoints keep coming, their runs wait until there are 24 and are then merged together. A key that was written in many
//! of them is thus copied only once. On a full disk, the rewrite of a run that frees much space goes before all other merges.
//!
//! Invariants:
//! - the run of a merge covers the checkpoints of its inputs, so records in memory need no update to find their values;
//! - a removal, a floor or a truncated record is dropped only if it hides nothing in older runs. Older removals and floors
//!   can't take its place, because a paused merge may be dropping them for this one;
//! - a merge reads only published runs: it never asks a shard.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_types::{BucketId, crash_point, mutant};
use quorate_wal::Io;

use super::catalog::runs_dir;
use super::checkpoints::{Checkpoints, Truncations};
use super::run::{Contents, ReadAhead, Run, RunWriter, Section};
use super::runs::Runs;
use super::space::{DiskSpace, SpaceLevel};
use crate::entry::{Entry, Kind};
use crate::error::DiskError;

/// Entries of a run from which its dead part is estimated.
const SAMPLE_ENTRIES: usize = 512;
/// Runs with less than this part of all bytes are left to be merged with their neighbours.
const SAMPLED_PART_MIN: u64 = 8;
/// So many runs of checkpoints are merged together while the node is busy.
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
    truncations: Truncations,
    inputs: Range<usize>,
    buckets: std::vec::IntoIter<BucketId>,
    writer: RunWriter,
    /// It is given up if the disk has less free space than this.
    margin_bytes: u64,
    /// Whether it frees much of a full disk, and therefore pauses for no other merge while that is full.
    goes_first: bool,
    /// The read buffer of each input, by the id of its run.
    read_ahead: BTreeMap<u64, ReadAhead>,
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

    /// Merges about `bytes_max`, one bucket at least. It locks `checkpoints` only to begin and to publish a merge.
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
            .map_err(DiskError::io("merge runs in", &dir))?;
        let mut bytes = 0;
        while let Some(bucket) = merge.buckets.next() {
            let Merge { runs, truncations, inputs, writer, read_ahead, .. } = &mut merge;
            let read = |run: &Run, section: &Section| {
                bytes += section.bytes();
                run.read_in_order(section, read_ahead.entry(run.file.id).or_default())
            };
            let add = |is_floor, entries: &[Entry<'_>]| writer.add(bucket, is_floor, entries);
            survivors(runs, truncations, inputs.clone(), bucket, read, add)?;
            if bytes >= bytes_max {
                self.merges.push(merge);
                return Ok(MergeStep::Continued);
            }
        }
        merge.publish(checkpoints).map(|()| MergeStep::Published)
    }

    /// Samples the large runs, or all if space is low, for entries that no longer count. Some milliseconds: call it some seconds after changes.
    pub fn find_waste(&mut self, checkpoints: &Mutex<Checkpoints>) {
        let (runs, truncations, all_bytes) = {
            let checkpoints = lock_checkpoints(checkpoints);
            (checkpoints.runs.clone(), checkpoints.truncations.clone(), checkpoints.catalog.bytes())
        };
        self.samples += 1;
        // With many runs, those that are left out have less than half of all bytes.
        let bytes_min = all_bytes / SAMPLED_PART_MIN.max(2 * runs.all.len() as u64);
        let (bytes_min, live_tenths_max) = if self.is_urgent() { (0, 9) } else { (bytes_min, 5) };
        let large = (0..runs.all.len()).filter(|&at| runs.all[at].file.bytes >= bytes_min);
        let wasteful = large.filter_map(|at| {
            // Damage is noted in its run, and dealt with first.
            let (live, all) = sample(&runs, &truncations, at, self.samples).ok()?;
            let file = runs.all[at].file;
            let live_bytes = (u128::from(file.bytes) * u128::from(live) / u128::from(all.max(1))) as u64;
            (live < all && live * 10 <= all * live_tenths_max).then_some((file.id, live_bytes))
        });
        self.wasteful = wasteful.collect();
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
            .map_err(DiskError::io("merge runs in", runs_dir(dir)))
    }

    fn new_merge(&self, checkpoints: &Checkpoints, (inputs, bytes): Due) -> Result<Merge, DiskError> {
        let Checkpoints { io, dir, runs, catalog, truncations, options, .. } = checkpoints;
        let (oldest, mut newest) = (catalog.runs[inputs.start], catalog.runs[inputs.end - 1]);
        mutant!(OldPlaceAfterMerge => newest = oldest);
        let writer = RunWriter::create(io, dir, oldest.first..=newest.last, options)?;
        let buckets = runs.buckets(inputs.clone()).into_iter();
        let (runs, truncations, read_ahead) = (runs.clone(), truncations.clone(), BTreeMap::new());
        let margin_bytes = self.margin(checkpoints, bytes);
        Ok(Merge { runs, truncations, inputs, buckets, writer, margin_bytes, goes_first: false, read_ahead })
    }
}

impl Merge {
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

/// Calls `keep` with what a merge of `inputs` keeps of a bucket: whether it is a floor, and its entries.
pub(super) fn survivors(
    runs: &Runs,
    truncations: &Truncations,
    inputs: Range<usize>,
    bucket: BucketId,
    read: impl FnMut(&Run, &Section) -> Result<Vec<u8>, DiskError>,
    keep: impl FnOnce(bool, &[Entry<'_>]) -> Result<(), DiskError>,
) -> Result<(), DiskError> {
    if runs.has_floor(bucket, inputs.end..) {
        return keep(false, &[]);
    }
    let mut own = inputs.clone();
    mutant!(MergeSkipsNeighbour if own.len() > 1 => own.start += 1);
    // Among neighbours, reading the newer runs costs more than copying what they replace.
    let newer = if inputs.len() == 1 { inputs.end..runs.all.len() } else { 0..0 };
    let (own, newer) = (runs.read_by(bucket, own, read)?, runs.read_either(bucket, newer, Contents::Index)?);
    let (mut entries, newer) = (own.newest()?, newer.newest()?);
    let find = |entries: &[Entry<'_>], entry: &Entry<'_>| {
        entries.binary_search_by(|other| other.hashed.cmp(&entry.hashed)).ok()
    };
    entries.retain(|entry| find(&newer, entry).is_none());
    let mark = truncations.get(&bucket.keyspace).copied().flatten();
    // Such an entry is needed only to hide an older one.
    let is_negative = |entry: &Entry<'_>| {
        entry.kind == Kind::Removed
            || (mark.is_some() && entry.held().is_some_and(|held| held.over(mark).is_none()))
    };
    let is_floor = runs.has_floor(bucket, inputs.clone());
    if !is_floor && !entries.iter().any(is_negative) {
        return keep(false, &entries);
    }
    let index_bytes =
        |range: Range<usize>| runs.sections(bucket, range).map(|(_, it)| it.index_bytes()).sum::<u64>();
    let mut older_bytes = index_bytes(0..inputs.start);
    let keeps_floor = is_floor && older_bytes > 0;
    mutant!(RemovalDroppedEarly => older_bytes = 0);
    if is_floor || older_bytes == 0 {
        entries.retain(|entry| !is_negative(entry));
    } else if inputs.len() == 1 || older_bytes <= 4 * index_bytes(inputs.clone()) + 4096 {
        // Larger indexes would cost a merge of small neighbours more than it saves.
        let older = runs.read_either(bucket, ..inputs.start, Contents::Index)?;
        let hidden = older.newest_where(|entry| !is_negative(entry))?;
        entries.retain(|entry| !is_negative(entry) || find(&hidden, entry).is_some());
    }
    keep(keeps_floor, &entries)
}

/// The bytes that a merge of the `at`-th run would keep of some of its buckets, and all bytes of these.
fn sample(runs: &Runs, truncations: &Truncations, at: usize, round: usize) -> Result<(u64, u64), DiskError> {
    let weight = |entries: &[Entry<'_>]| {
        let bytes =
            entries.iter().map(|entry| entry.bytes.len() + entry.held().map_or(0, crate::Held::value_bytes));
        bytes.sum::<usize>() as u64
    };
    let (sections, mut sums) = (&runs.all[at].sections, (0, 0));
    let wanted = sections.len() * SAMPLE_ENTRIES / (runs.all[at].file.entries as usize).max(1);
    let step = (sections.len() / wanted.max(8)).max(1);
    for bucket in sections.iter().skip(round % step).step_by(step).map(|section| section.bucket) {
        let count = |_, entries: &[Entry<'_>]| {
            sums.0 += weight(entries);
            Ok(())
        };
        survivors(
            runs,
            truncations,
            at..at + 1,
            bucket,
            |run, section| run.read(section, Contents::Index),
            count,
        )?;
        sums.1 += weight(&runs.read(bucket, at..=at, Contents::Index)?.newest()?);
    }
    Ok(sums)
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
