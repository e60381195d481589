//! The scrub: reads every run again before its last check is older than an interval.
//!
//! The time of each run's last check is in the manifest, so restarts don't put the scrub off. Damage is noted in its run, as by
//! any other read. A run with new damage goes first, because damage seldom ends at the block that a read has met.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::catalog::RunFile;
use super::checkpoints::Checkpoints;
use super::merge::lock_checkpoints;
use super::run::{BlockReader, Run};
use super::runs::Runs;
use crate::error::DiskError;

/// The position of the scrub of a directory.
#[derive(Default)]
pub struct Scrub {
    /// The run that is being read, and its current section.
    position: Option<(Arc<Run>, usize)>,
    /// The position in that section; done if the section is not begun.
    blocks: BlockReader,
    /// When runs with damage were checked and how many places had it, by id. Not in the manifest, because a restart forgets the damage.
    damaged: BTreeMap<u64, (u64, usize)>,
}

impl Scrub {
    /// The oldest of `runs` with damage that was found after its last complete check.
    pub(crate) fn suspect<'a>(&self, runs: &'a Runs) -> Option<&'a Arc<Run>> {
        let known = |run: &Run| self.damaged.get(&run.file.id).map_or(0, |(_, places)| *places);
        runs.all.iter().find(|run| run.damaged().len() > known(run))
    }

    /// Reads about `bytes_max` of the run that was checked longest ago, if that is more than half of `interval` before `wall_ms`.
    /// Returns the bytes read.
    ///
    /// # Errors
    /// If the manifest can't be written.
    pub fn step(
        &mut self,
        checkpoints: &Mutex<Checkpoints>,
        (wall_ms, interval): (u64, Duration),
        bytes_max: u64,
    ) -> Result<u64, DiskError> {
        let (run, mut next) = {
            let checkpoints = lock_checkpoints(checkpoints);
            let all = checkpoints.catalog.runs.iter().zip(&*checkpoints.runs.all);
            let begun =
                self.position.take().filter(|(run, _)| all.clone().any(|(file, _)| file.id == run.file.id));
            let suspect = self.suspect(&checkpoints.runs);
            let begun = begun.filter(|(run, _)| suspect.is_none_or(|suspect| suspect.file.id == run.file.id));
            if begun.is_none() {
                self.blocks = BlockReader::default();
            }
            let checked_ms =
                |file: &RunFile| self.damaged.get(&file.id).map_or(file.verified_ms, |(ms, _)| *ms);
            let due = all.filter(|(file, _)| !is_within(checked_ms(file), wall_ms, interval / 2));
            let oldest = || due.min_by_key(|(file, _)| checked_ms(file)).map(|(_, run)| run);
            let next = || suspect.or_else(oldest).map(|run| (Arc::clone(run), 0));
            let Some(position) = begun.or_else(next) else { return Ok(0) };
            position
        };
        let mut bytes = 1;
        while let Some(section) = run.sections.get(next) {
            if bytes > bytes_max.max(1) {
                self.position = Some((run, next));
                return Ok(bytes);
            }
            if self.blocks.is_done() {
                run.forget_cached(section);
                self.blocks = BlockReader::new(section);
            }
            bytes += run.verify_part(section, &mut self.blocks, bytes_max).unwrap_or_else(|_| {
                self.blocks.close();
                section.bytes()
            });
            next += usize::from(self.blocks.is_done());
        }
        let _ = run.verify_frame();
        if !run.damaged().is_empty() {
            self.damaged.insert(run.file.id, (wall_ms, run.damaged().len()));
            return Ok(bytes);
        }
        let mut checkpoints = lock_checkpoints(checkpoints);
        let (manifest, mut catalog) = (checkpoints.manifest.clone(), checkpoints.catalog.clone());
        catalog
            .runs
            .iter_mut()
            .filter(|file| file.id == run.file.id)
            .for_each(|file| file.verified_ms = wall_ms);
        checkpoints.publish_runs(manifest, catalog, 0..0, None).map(|()| bytes)
    }
}

impl Checkpoints {
    /// The bytes of the runs that were written or scrubbed within `interval` before `wall_ms`.
    pub fn bytes_verified(&self, wall_ms: u64, interval: Duration) -> u64 {
        let recent = self.catalog.runs.iter().filter(|run| is_within(run.verified_ms, wall_ms, interval));
        recent.map(|run| run.bytes).sum()
    }
}

/// A time far ahead, from a wrong clock, does not count.
fn is_within(then_ms: u64, wall_ms: u64, interval: Duration) -> bool {
    u128::from(then_ms.abs_diff(wall_ms)) < interval.as_millis()
}
