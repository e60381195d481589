//! All runs of a directory, from the oldest to the newest, and what they say about a bucket.
//!
//! Invariants:
//! - their ranges of checkpoints do not overlap;
//! - for each key the newest run counts, and none below the bucket's newest floor.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_types::{BucketId, PARTITIONS, mutant, value_hash};
use quorate_wal::Io;

use super::catalog::Catalog;
use super::manifest::Manifest;
use super::run::{BlockReader, ReadAhead, Run, RunDamage, Section};
use crate::bucket::HashedKey;
use crate::entry::Entry;
use crate::error::DiskError;
use crate::fetch::Unreadable;

/// The runs that one manifest names. A clone is cheap, and keeps them readable after a merge has removed their files.
#[derive(Clone, Default)]
pub struct Runs {
    pub(super) all: Arc<[Arc<Run>]>,
    pub(super) checkpoint: u64,
    pub(super) hash_seed: u64,
}

impl fmt::Debug for Runs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} runs through checkpoint {}", self.all.len(), self.checkpoint)
    }
}

impl Runs {
    pub(crate) fn open(
        io: &dyn Io,
        dir: &Path,
        catalog: &Catalog,
        manifest: &Manifest,
    ) -> Result<Runs, DiskError> {
        let all = catalog.runs.iter().map(|file| Run::open(io, dir, *file).map(Arc::new));
        Ok(Runs::of(all.collect::<Result<_, _>>()?, catalog, manifest))
    }

    pub(super) fn of(all: Arc<[Arc<Run>]>, catalog: &Catalog, manifest: &Manifest) -> Runs {
        Runs { all, checkpoint: manifest.checkpoint, hash_seed: catalog.hash_seed }
    }

    /// The last checkpoint that they have.
    pub fn checkpoint(&self) -> u64 {
        self.checkpoint
    }

    /// The size of their files.
    pub(crate) fn bytes(&self) -> u64 {
        self.all.iter().map(|run| run.file.bytes).sum()
    }

    /// The damage that was found since the last call, by any read.
    pub fn take_damage(&self) -> Vec<RunDamage> {
        self.all.iter().flat_map(|run| run.take_damage()).collect()
    }

    /// Reads all of the run `id`, if it is one of these, so that its damage is noted as by any other read.
    pub fn find_damage(&self, id: u64) {
        let Some(run) = self.all.iter().find(|run| run.file.id == id) else { return };
        let _ = run.verify_frame();
        for section in &run.sections {
            let _ = run.verify_section(section);
        }
    }

    /// Whether any run has damage that a merge has not removed yet.
    pub fn has_damage(&self) -> bool {
        self.all.iter().any(|run| !run.damaged().is_empty())
    }

    /// The buckets with a damaged section that still counts.
    pub(crate) fn damaged_buckets(&self) -> BTreeSet<BucketId> {
        (0..self.all.len()).flat_map(|at| self.damaged_in(at)).collect()
    }

    /// The same of one run.
    pub(super) fn damaged_in(&self, at: usize) -> impl Iterator<Item = BucketId> {
        let counts = move |bucket: &BucketId| {
            !self.has_floor(*bucket, at + 1..) && self.last_replaced(*bucket, at).is_none()
        };
        self.all[at].damaged().into_iter().flatten().filter(counts)
    }

    /// Notes that all records and the marks of `bucket` were published again after `checkpoint`.
    pub(crate) fn note_replaced(&self, bucket: BucketId, checkpoint: u64) {
        let older = self.all.iter().filter(|run| run.file.last <= checkpoint);
        for run in older.filter(|run| run.damaged().contains(&Some(bucket))) {
            run.replaced().insert(bucket);
        }
    }

    /// The newest run from the `first`-th on whose section of `bucket` is replaced. Older sections are then obsolete too.
    pub(super) fn last_replaced(&self, bucket: BucketId, first: usize) -> Option<usize> {
        (first..self.all.len()).rfind(|at| self.all[*at].replaced().contains(&bucket))
    }

    /// The size of each partition's indexes in the files; 0 only for a partition without a section.
    pub(crate) fn index_bytes_by_partition(&self) -> Vec<u64> {
        let mut bytes = vec![0; PARTITIONS];
        for section in self.all.iter().flat_map(|run| &run.sections) {
            bytes[usize::from(section.bucket.partition.0)] += section.index_bytes().max(1);
        }
        bytes
    }

    /// The buckets that have a section in the runs at `range`, in order.
    pub(super) fn buckets(&self, range: impl RangeBounds<usize>) -> Vec<BucketId> {
        let sections = self.slice(range).iter().flat_map(|run| &run.sections);
        let mut buckets: Vec<BucketId> = sections.map(|section| section.bucket).collect();
        buckets.sort();
        buckets.dedup();
        buckets
    }

    /// A bucket's sections in the runs at `range`, from the newest down to the first floor.
    pub(super) fn sections(
        &self,
        bucket: BucketId,
        range: impl RangeBounds<usize>,
    ) -> impl Iterator<Item = &Section> {
        let all = self.slice(range).iter().rev().filter_map(move |run| run.section(bucket));
        let mut is_below_floor = false;
        all.take_while(move |section| !std::mem::replace(&mut is_below_floor, section.is_floor))
    }

    pub(super) fn has_floor(&self, bucket: BucketId, range: impl RangeBounds<usize>) -> bool {
        self.slice(range)
            .iter()
            .any(|run| run.has_floors && run.section(bucket).is_some_and(|it| it.is_floor))
    }

    pub(super) fn slice(&self, range: impl RangeBounds<usize>) -> &[Arc<Run>] {
        &self.all[(range.start_bound().cloned(), range.end_bound().cloned())]
    }
}

/// With so many values to read, neighbouring blocks are read together.
const READ_AHEAD_FROM: usize = 16;

/// Reads values of one bucket, in (token, key) order, and each block once. The values share the memory of their blocks.
pub(crate) struct ValueReader<'a> {
    runs: &'a Runs,
    bucket: BucketId,
    reads_ahead: bool,
    /// The last block that was read of each run.
    blocks: Vec<OpenBlock<'a>>,
}

struct OpenBlock<'a> {
    run: &'a Run,
    section: &'a Section,
    /// The number of the block that was read last.
    number: Option<usize>,
    /// Reads the blocks in order if the index, which says where each one is, is damaged.
    scan: Option<BlockReader>,
    ahead: Option<ReadAhead>,
    entries: Bytes,
    /// The entries before this offset were passed.
    passed: usize,
}

impl<'a> ValueReader<'a> {
    /// One for so many `values`.
    pub fn new(runs: &'a Runs, bucket: BucketId, values: usize) -> ValueReader<'a> {
        ValueReader { runs, bucket, reads_ahead: values >= READ_AHEAD_FROM, blocks: Vec::new() }
    }

    /// The value with this `hash` that `checkpoint` wrote for a key.
    pub fn read(&mut self, hashed: HashedKey<'_>, checkpoint: u64, hash: u64) -> Result<Bytes, Unreadable> {
        let known = self
            .blocks
            .iter()
            .position(|open| (open.run.file.first..=open.run.file.last).contains(&checkpoint));
        let at = known.or_else(|| self.open(checkpoint)).ok_or(Unreadable::Corrupt)?;
        let value = self.blocks[at].read(hashed).map_err(|error| match error {
            DiskError::Io { .. } => Unreadable::Io,
            _ => Unreadable::Corrupt,
        })?;
        mutant!(RunNotChecked => return value.ok_or(Unreadable::Corrupt));
        value.filter(|value| value_hash(value) == hash).ok_or(Unreadable::Corrupt)
    }

    /// Adds the run that covers `checkpoint` to `blocks`, and returns its position there.
    fn open(&mut self, checkpoint: u64) -> Option<usize> {
        let run = self.runs.all.get(self.runs.all.partition_point(|run| run.file.last < checkpoint))?;
        let (section, ahead) = (run.section(self.bucket)?, self.reads_ahead.then(ReadAhead::default));
        self.blocks.push(OpenBlock {
            run,
            section,
            number: None,
            scan: None,
            ahead,
            entries: Bytes::new(),
            passed: 0,
        });
        Some(self.blocks.len() - 1)
    }
}

impl OpenBlock<'_> {
    fn read(&mut self, hashed: HashedKey<'_>) -> Result<Option<Bytes>, DiskError> {
        let OpenBlock { run, section, .. } = *self;
        let Some(Ok(table)) = self.scan.is_none().then(|| run.blocks(section)) else {
            return self.scan_for(hashed);
        };
        for (number, range) in table.candidates(section, hashed.token) {
            if self.number != Some(number) {
                (self.number, self.passed) = (None, 0);
                self.entries = run.read_block(section, (number, range), self.ahead.as_mut())?.into();
                self.number = Some(number);
            }
            if let Some(value) = self.find(hashed) {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    fn scan_for(&mut self, hashed: HashedKey<'_>) -> Result<Option<Bytes>, DiskError> {
        loop {
            if let Some(value) = self.find(hashed) {
                return Ok(Some(value));
            }
            // The next key begins again at the first block, because this one has passed all of them.
            if self.scan.take_if(|blocks| blocks.is_done()).is_some() {
                return Ok(None);
            }
            let mut entries = Vec::new();
            self.scan.get_or_insert_with(|| BlockReader::new(self.section)).read(self.run, &mut entries)?;
            (self.entries, self.passed, self.number) = (entries.into(), 0, None);
        }
    }

    fn find(&mut self, hashed: HashedKey<'_>) -> Option<Bytes> {
        let mut rest = &self.entries[self.passed..];
        let (kind, _, bytes) =
            std::iter::from_fn(|| Entry::split(&mut rest).ok()).find(|it| it.1 == hashed.key)?;
        self.passed = self.entries.len() - rest.len();
        Entry::new(hashed, kind, bytes, 0)
            .held()?
            .resident()?
            .value
            .map(|value| self.entries.slice_ref(value))
    }
}
