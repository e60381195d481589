//! All runs of a directory, from the oldest to the newest, and what they say about a bucket.
//!
//! Invariants:
//! - their ranges of checkpoints do not overlap;
//! - for each key the newest run counts, and none below the bucket's newest floor.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::{ControlFlow, RangeBounds};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_types::{
    BucketId, KeyspaceId, PARTITIONS, PartitionId, Record, RecordRef, Version, mutant, value_hash,
};
use quorate_wal::Io;

use super::catalog::Catalog;
use super::manifest::Manifest;
use super::run::{Contents, ReadAhead, Run, RunDamage, Section};
use crate::bucket::HashedKey;
use crate::entry::{self, Entry, Kind};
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

/// The sections of one bucket in some runs, newest first.
pub(crate) struct Sections<'a> {
    read: Vec<(&'a Run, &'a Section, Vec<u8>)>,
    hash_seed: u64,
}

impl Sections<'_> {
    /// The newest entry of each key, in order.
    pub fn newest(&self) -> Result<Vec<Entry<'_>>, DiskError> {
        self.newest_where(|_| true)
    }

    /// The same among the entries that are `wanted`.
    pub fn newest_where(&self, wanted: impl Fn(&Entry<'_>) -> bool) -> Result<Vec<Entry<'_>>, DiskError> {
        let on_average = |run: &Run| run.file.entries as usize / run.sections.len();
        let expected = self
            .read
            .iter()
            .map(|(run, _, bytes)| on_average(run).saturating_mul(2).min(bytes.len() / size_of::<Entry>()));
        let mut entries = Vec::with_capacity(expected.sum());
        for (run, section, bytes) in &self.read {
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                let entry = Entry::take(&mut rest, section.bucket.partition, self.hash_seed, run.file.last);
                let entry = entry.map_err(|damage| run.invalid(section, damage))?;
                if wanted(&entry) {
                    entries.push(entry);
                }
            }
        }
        if self.read.len() > 1 {
            entry::keep_first(&mut entries);
        }
        Ok(entries)
    }
}

impl Runs {
    pub(crate) fn open(
        io: &dyn Io,
        dir: &Path,
        catalog: &Catalog,
        checkpoint: u64,
    ) -> Result<Runs, DiskError> {
        let all = catalog.runs.iter().map(|file| Run::open(io, dir, *file).map(Arc::new));
        Ok(Runs { all: all.collect::<Result<_, _>>()?, checkpoint, hash_seed: catalog.hash_seed })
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
        self.all[at].damaged().into_iter().flatten().filter(move |bucket| !self.has_floor(*bucket, at + 1..))
    }

    /// The partitions that have a section.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        let mut is_used = vec![false; PARTITIONS];
        for section in self.all.iter().flat_map(|run| &run.sections) {
            is_used[usize::from(section.bucket.partition.0)] = true;
        }
        PartitionId::all().filter(move |partition| is_used[usize::from(partition.0)])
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
    ) -> impl Iterator<Item = (&Run, &Section)> {
        let all = self.slice(range).iter().rev().filter_map(move |run| Some((&**run, run.section(bucket)?)));
        let mut is_below_floor = false;
        all.take_while(move |(_, section)| !std::mem::replace(&mut is_below_floor, section.is_floor))
    }

    pub(super) fn has_floor(&self, bucket: BucketId, range: impl RangeBounds<usize>) -> bool {
        self.slice(range)
            .iter()
            .any(|run| run.has_floors && run.section(bucket).is_some_and(|it| it.is_floor))
    }

    /// Reads [`Runs::sections`].
    pub(super) fn read(
        &self,
        bucket: BucketId,
        range: impl RangeBounds<usize>,
        contents: Contents,
    ) -> Result<Sections<'_>, DiskError> {
        self.read_by(bucket, range, |run, section| run.read(section, contents))
    }

    /// The same, but with the other form of a section whose `preferred` one is damaged.
    pub(crate) fn read_either(
        &self,
        bucket: BucketId,
        range: impl RangeBounds<usize>,
        preferred: Contents,
    ) -> Result<Sections<'_>, DiskError> {
        let other = if preferred == Contents::Index { Contents::Blocks } else { Contents::Index };
        self.read_by(bucket, range, |run, section| {
            run.read(section, preferred).or_else(|error| run.read(section, other).map_err(|_| error))
        })
    }

    /// The same, each by `read`.
    pub(super) fn read_by(
        &self,
        bucket: BucketId,
        range: impl RangeBounds<usize>,
        mut read: impl FnMut(&Run, &Section) -> Result<Vec<u8>, DiskError>,
    ) -> Result<Sections<'_>, DiskError> {
        let read = self.sections(bucket, range).map(|(run, section)| Ok((run, section, read(run, section)?)));
        Ok(Sections { read: read.collect::<Result<_, DiskError>>()?, hash_seed: self.hash_seed })
    }

    fn slice(&self, range: impl RangeBounds<usize>) -> &[Arc<Run>] {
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
    read: Blocks,
    ahead: Option<ReadAhead>,
    entries: Bytes,
    /// The entries before this offset were passed.
    passed: usize,
}

/// Which blocks of a section were read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Blocks {
    None,
    One(usize),
    /// Because the index, which says where each one is, is damaged.
    All,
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
            read: Blocks::None,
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
        if self.read == Blocks::All {
            return Ok(self.find(hashed));
        }
        let Ok(table) = run.blocks(section) else {
            (self.entries, self.read, self.passed) =
                (run.read(section, Contents::Blocks)?.into(), Blocks::All, 0);
            return Ok(self.find(hashed));
        };
        for (number, range) in table.candidates(section, hashed.token) {
            if self.read != Blocks::One(number) {
                (self.read, self.passed) = (Blocks::None, 0);
                self.entries = run.read_block(section, (number, range), self.ahead.as_mut())?.into();
                self.read = Blocks::One(number);
            }
            if let Some(value) = self.find(hashed) {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    fn find(&mut self, hashed: HashedKey<'_>) -> Option<Bytes> {
        let mut rest = &self.entries[self.passed..];
        let (kind, _, bytes) =
            std::iter::from_fn(|| Entry::split(&mut rest).ok()).find(|it| it.1 == hashed.key)?;
        self.passed = self.entries.len() - rest.len();
        Entry { hashed, kind, bytes, checkpoint: 0 }
            .held()?
            .resident()?
            .value
            .map(|value| self.entries.slice_ref(value))
    }
}

/// Calls `visit` with each record of the runs in the data directory or snapshot `dir`, by keyspace, token and key. The log is not
/// read. Holds one bucket in memory.
///
/// # Errors
/// Also for damage in a section, and for a value that was lost.
pub fn for_each_record(
    io: &dyn Io,
    dir: &Path,
    mut visit: impl FnMut(KeyspaceId, &[u8], RecordRef<'_>) -> ControlFlow<()>,
) -> Result<(), DiskError> {
    let mut failure = None;
    for_each_stored(io, dir, |bucket, stored| match stored {
        Stored::Record(key, record) => visit(bucket.keyspace, key, record).map_break(|()| failure = None),
        Stored::LostValue(key, _) => {
            failure.get_or_insert_with(|| DiskError::value_lost(dir, key));
            ControlFlow::Continue(())
        }
        Stored::Unreadable(why) => {
            failure = Some(why);
            ControlFlow::Break(())
        }
    })?;
    failure.map_or(Ok(()), Err)
}

/// What [`for_each_stored`] finds in a bucket.
#[derive(Debug)]
#[non_exhaustive]
pub enum Stored<'a> {
    /// A key with its record.
    Record(&'a [u8], RecordRef<'a>),
    /// A key whose value was lost before the run was written, with the version of that value.
    LostValue(&'a [u8], Version),
    /// The bucket can't be read. None of its records is visited.
    Unreadable(DiskError),
}

/// As [`for_each_record`], but reports lost values and damaged buckets to `visit`, and continues after them.
///
/// # Errors
/// The manifest or a run can't be opened; nothing was visited.
pub fn for_each_stored(
    io: &dyn Io,
    dir: &Path,
    mut visit: impl FnMut(BucketId, Stored<'_>) -> ControlFlow<()>,
) -> Result<(), DiskError> {
    let missing = || DiskError::io("read", Manifest::path(dir))(std::io::ErrorKind::NotFound.into());
    let (manifest, catalog) = Catalog::read(io, dir)?.ok_or_else(missing)?;
    let runs = Runs::open(io, dir, &catalog, manifest.checkpoint)?;
    for bucket in runs.buckets(..) {
        let mark = catalog.truncation(bucket.keyspace);
        let visit_entry = |entry: Entry<'_>| match entry.held().and_then(|held| held.over(mark)) {
            None => ControlFlow::Continue(()),
            Some(held) if entry.kind == Kind::Lost && held.is_cold() => {
                visit(bucket, Stored::LostValue(entry.hashed.key, held.version()))
            }
            Some(held) => {
                let siblings = mark.and_then(|mark| mark.over_siblings(held.record));
                visit(
                    bucket,
                    Stored::Record(entry.hashed.key, siblings.as_ref().map_or(held.record, Record::view)),
                )
            }
        };
        let sections = runs.read(bucket, .., Contents::Blocks);
        let visited =
            sections.and_then(|sections| Ok(sections.newest()?.into_iter().try_for_each(visit_entry)));
        if visited.unwrap_or_else(|why| visit(bucket, Stored::Unreadable(why))).is_break() {
            break;
        }
    }
    Ok(())
}
