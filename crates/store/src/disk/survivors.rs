//! Which entries of its input runs a merge keeps.
//!
//! Of the entries of a key, only the newest can survive. It is *negative* if it is a removal or a truncated record: such an entry
//! is needed only to hide an older one.
//!
//! Invariant: a negative entry or a floor is dropped only if it hides nothing in older runs. Older negative entries and floors
//! can't take its place, because a paused merge may be dropping them for this one.

use std::ops::Range;

use quorate_types::{BucketId, mutant};

use super::bucket_reader::{BucketReader, Reading};
use super::checkpoints::{Droppable, Truncations};
use super::run::{Contents, Section};
use super::runs::Runs;
use crate::entry::{Entry, Kind, write_record};
use crate::error::DiskError;
use crate::held::Held;

/// Reads the inputs of a merge, one bucket after the other, and judges each entry.
pub(super) struct Survivors {
    own: BucketReader,
    judge: Judge,
    truncations: Truncations,
}

/// What a merge does with an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Kept,
    Dropped,
}

/// What the other runs say about the entries of the inputs.
struct Judge {
    runs: Runs,
    inputs: Range<usize>,
    newer: BucketReader,
    older: BucketReader,
}

/// What is known about the bucket that is being read.
pub(super) struct OpenBucket {
    pub id: BucketId,
    /// Whether the merged section is a floor.
    pub keeps_floor: bool,
    marks: Droppable,
    /// Whether a newer run has a floor.
    is_hidden: bool,
    /// Decided at the first negative entry; most buckets have none.
    negatives: Option<Negatives>,
}

/// Which negative entries of a bucket are kept.
#[derive(Clone, Copy)]
enum Negatives {
    None,
    All,
    /// Those whose key has a record in an older run.
    Needed,
}

impl Survivors {
    /// For a merge of the runs at `inputs`, which are read as `reading` says.
    pub fn new(runs: &Runs, truncations: &Truncations, inputs: Range<usize>, reading: Reading) -> Survivors {
        let mut own = inputs.clone();
        mutant!(MergeSkipsNeighbour if own.len() > 1 => own.start += 1);
        // Among neighbours, reading the newer runs costs more than copying what they replace.
        let newer = if inputs.len() == 1 { inputs.end..runs.all.len() } else { 0..0 };
        let indexes = |range| BucketReader::new(runs, range, Reading::Preferably(Contents::Index));
        Survivors {
            own: BucketReader::new(runs, own, reading),
            judge: Judge {
                runs: runs.clone(),
                newer: indexes(newer),
                older: indexes(0..inputs.start),
                inputs,
            },
            truncations: truncations.clone(),
        }
    }

    /// For an estimate of what a rewrite of the `at`-th run would keep. It reads no values.
    pub fn of_index(runs: &Runs, truncations: &Truncations, at: usize) -> Survivors {
        Survivors::new(runs, truncations, at..at + 1, Reading::Preferably(Contents::Index))
    }

    /// Moves to the first entry of a bucket.
    pub fn open(&mut self, id: BucketId) -> OpenBucket {
        let Judge { runs, inputs, newer, .. } = &mut self.judge;
        let (is_hidden, mut is_floor) =
            (runs.has_floor(id, inputs.end..), runs.has_floor(id, inputs.clone()));
        self.own.open(id);
        newer.open(id);
        // A replaced section may have removals that can't be read, so a floor must take their place. For merges of newer runs it
        // still counts, because it would be loaded after a restart.
        if let Some(replaced) = runs.last_replaced(id, inputs.start) {
            self.own.keep_newest(inputs.end.saturating_sub(replaced + 1));
            is_floor = true;
        }
        OpenBucket {
            id,
            keeps_floor: is_floor && !is_hidden && runs.sections(id, ..inputs.start).next().is_some(),
            marks: self.truncations.get(&id.keyspace).copied().unwrap_or_default(),
            is_hidden,
            negatives: is_floor.then_some(Negatives::None),
        }
    }

    /// Whether the bucket has no further piece.
    pub fn is_done(&self) -> bool {
        self.own.is_done()
    }

    /// Calls `visit` with each entry of the bucket's next piece.
    pub fn visit_piece(
        &mut self,
        bucket: &mut OpenBucket,
        mut visit: impl FnMut(Entry<'_>, Fate) -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        for entry in self.own.next_piece()? {
            let is_kept = self.judge.keeps(bucket, &entry)?;
            let rest = is_kept.then(|| without_truncated_value(&entry, bucket.marks)).flatten();
            visit(entry, if is_kept && rest.is_none() { Fate::Kept } else { Fate::Dropped })?;
            if let Some(bytes) = rest {
                visit(Entry::new(entry.hashed, Kind::Pinned, &bytes, entry.checkpoint), Fate::Kept)?;
            }
        }
        Ok(())
    }

    /// Calls `visit` with each entry of a bucket.
    pub fn visit_bucket(
        &mut self,
        id: BucketId,
        mut visit: impl FnMut(Entry<'_>, Fate),
    ) -> Result<(), DiskError> {
        let mut bucket = self.open(id);
        while !self.is_done() {
            self.visit_piece(&mut bucket, |entry, fate| {
                visit(entry, fate);
                Ok(())
            })?;
        }
        Ok(())
    }
}

impl Judge {
    #[inline]
    fn keeps(&mut self, bucket: &mut OpenBucket, entry: &Entry<'_>) -> Result<bool, DiskError> {
        let OpenBucket { id, marks, is_hidden, .. } = *bucket;
        if is_hidden || self.newer.has(entry.hashed, |_| true)? {
            return Ok(false);
        }
        if !is_negative(entry, marks) {
            return Ok(true);
        }
        match bucket.negatives.get_or_insert_with(|| self.open_older(id)) {
            Negatives::None => Ok(false),
            Negatives::All => Ok(true),
            Negatives::Needed => {
                // Damage in an older run must not stop the merges of newer ones, which would keep pausing its rewrite.
                Ok(self.older.has(entry.hashed, |older| !is_negative(older, marks)).unwrap_or_else(|_| {
                    bucket.negatives = Some(Negatives::All);
                    true
                }))
            }
        }
    }

    /// Opens the bucket in the older runs, if that is worth it.
    fn open_older(&mut self, bucket: BucketId) -> Negatives {
        let index_bytes =
            |range: Range<usize>| self.runs.sections(bucket, range).map(Section::index_bytes).sum::<u64>();
        let mut older_bytes = index_bytes(0..self.inputs.start);
        mutant!(RemovalDroppedEarly => older_bytes = 0);
        if older_bytes == 0 {
            return Negatives::None;
        }
        // Larger indexes would cost a merge of small neighbours more than it saves.
        if self.inputs.len() > 1 && older_bytes > 4 * index_bytes(self.inputs.clone()) + 4096 {
            return Negatives::All;
        }
        self.older.open(bucket);
        Negatives::Needed
    }
}

fn is_negative(entry: &Entry<'_>, marks: Droppable) -> bool {
    let is_truncated = |held| left_by(marks, held).is_none();
    entry.kind == Kind::Removed || (marks.mark.is_some() && entry.held().is_some_and(is_truncated))
}

/// `entry` without its value, if a mark hides that value but not its newer expiry. An erasure must remove such a value too.
fn without_truncated_value(entry: &Entry<'_>, marks: Droppable) -> Option<Vec<u8>> {
    let held = marks.mark.and_then(|_| entry.held()).filter(|held| held.record.value.is_some())?;
    let left = left_by(marks, held).filter(|left| left.record.value.is_none())?;
    let mut bytes = Vec::new();
    write_record(&mut bytes, entry.hashed.key, left);
    Some(bytes)
}

fn left_by(Droppable { mark, with_votes }: Droppable, held: Held<'_>) -> Option<Held<'_>> {
    held.over(if held.chain.is_empty() { mark } else { with_votes })
}
