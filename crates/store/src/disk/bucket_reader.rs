//! Reads the entries that several runs have of a bucket, in order and in *pieces*.
//!
//! Each section is sorted, so a *window* of its next entries is enough. A piece ends with the first window that ends before its
//! section does. For example, if the windows of two runs end at the keys `f` and `m`, the piece has all entries through `f`.
//!
//! Invariants:
//! - all entries of a key are in one piece, and pieces follow each other in the order of the keys;
//! - it holds a window of each run's values. An index has one checksum, so it is held whole.

use std::fmt;
use std::ops::RangeBounds;
use std::sync::Arc;

use quorate_types::{BucketId, Token, rarely};

use super::run::{BlockReader, Contents, Run, Section};
use super::runs::Runs;
use crate::bucket::HashedKey;
use crate::entry::{self, Entry};
use crate::error::{Damage, DiskError};

/// A window ends with the entry that reaches this size.
const WINDOW_BYTES: usize = 64 << 10;
/// The buffer that a run keeps between two buckets. A merge that is behind has dozens of runs, and most lack the next bucket.
const KEPT_BYTES_MAX: usize = 8 << 10;

/// Which form of the sections is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    /// The blocks, of one bucket after the other. Damage is an error.
    AllValues,
    /// This form, or the other one where this is damaged.
    Preferably(Contents),
}

/// The position in one bucket of some runs.
#[derive(Clone)]
pub(crate) struct BucketReader {
    /// One for each run, newest first.
    cursors: Vec<Cursor>,
}

impl fmt::Debug for BucketReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a reader of {} runs", self.cursors.len())
    }
}

impl BucketReader {
    /// A reader of the runs at `range`, which has no entries until a bucket is opened.
    pub fn new(runs: &Runs, range: impl RangeBounds<usize>, reading: Reading) -> BucketReader {
        let cursor = |run: &Arc<Run>| Cursor {
            source: Source { run: Arc::clone(run), hash_seed: runs.hash_seed, bucket: None },
            reading,
            blocks: BlockReader::default(),
            entries: Vec::new(),
            progress: Progress::default(),
        };
        BucketReader { cursors: runs.slice(range).iter().rev().map(cursor).collect() }
    }

    /// Moves to the first entry of `bucket`. Runs below its newest floor are left out.
    pub fn open(&mut self, bucket: BucketId) {
        let mut is_below_floor = false;
        for cursor in &mut self.cursors {
            cursor.close();
            is_below_floor = is_below_floor || cursor.open(bucket).is_some_and(|section| section.is_floor);
        }
    }

    /// Leaves the open bucket's sections out, except in the newest `runs`.
    pub fn keep_newest(&mut self, runs: usize) {
        self.cursors.iter_mut().skip(runs).for_each(Cursor::close);
    }

    /// Whether the bucket has no further piece.
    pub fn is_done(&self) -> bool {
        self.cursors.iter().all(Cursor::is_done)
    }

    /// Whether any section exceeds a window.
    pub fn has_several_pieces(&mut self) -> Result<bool, DiskError> {
        self.cursors.iter_mut().try_for_each(|cursor| cursor.fill(WINDOW_BYTES))?;
        Ok(self.cursors.iter().any(|cursor| !cursor.ends_within(WINDOW_BYTES)))
    }

    /// The newest entry of each of the next keys, in order.
    pub fn next_piece(&mut self) -> Result<Vec<Entry<'_>>, DiskError> {
        let window = if rarely!("store.small_piece") { 1 } else { WINDOW_BYTES };
        let (mut last, mut expected) = (None::<(Token, Vec<u8>)>, 0);
        for cursor in self.cursors.iter_mut().filter(|cursor| !cursor.is_done()) {
            cursor.fill(window)?;
            expected += cursor.rest().len().min(window) / size_of::<Entry<'_>>();
            let end = cursor.window_end(window)?.map(|end| (end.token, end.key.to_vec()));
            last = last.into_iter().chain(end).min();
        }
        let last = last.as_ref().map(|(token, key)| HashedKey { token: *token, key });
        let (mut entries, mut sections) = (Vec::with_capacity(expected), 0);
        for cursor in self.cursors.iter_mut().filter(|cursor| !cursor.is_done()) {
            cursor.take_through(last, &mut entries)?;
            sections += 1;
        }
        if sections > 1 {
            entry::keep_first(&mut entries);
        }
        Ok(entries)
    }

    /// Whether any run has an entry of the key that is `wanted`. Ask in the order of the keys.
    pub fn has(
        &mut self,
        key: HashedKey<'_>,
        wanted: impl Fn(&Entry<'_>) -> bool,
    ) -> Result<bool, DiskError> {
        for cursor in self.cursors.iter_mut().filter(|cursor| cursor.progress.token <= Some(key.token)) {
            if cursor.has(key, &wanted)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The position in one section.
#[derive(Clone)]
struct Cursor {
    source: Source,
    reading: Reading,
    blocks: BlockReader,
    /// The whole index, or the entries of the last blocks.
    entries: Vec<u8>,
    progress: Progress,
}

#[derive(Clone)]
struct Source {
    run: Arc<Run>,
    hash_seed: u64,
    bucket: Option<BucketId>,
}

#[derive(Clone, Copy, Default)]
struct Progress {
    /// Where the next entry begins in [`Cursor::entries`].
    offset: usize,
    /// How many entries of the section were passed.
    passed: usize,
    /// No later entry has a lower token.
    token: Option<Token>,
}

impl Progress {
    fn pass(&mut self, entry_bytes: usize) {
        (self.offset, self.passed) = (self.offset + entry_bytes, self.passed + 1);
    }
}

impl Source {
    fn section(&self) -> &Section {
        self.bucket.and_then(|bucket| self.run.section(bucket)).expect("only an open section has entries")
    }

    fn invalid(&self, damage: Damage) -> DiskError {
        self.run.invalid(self.section(), damage)
    }

    /// The first entry of `bytes`.
    #[inline]
    fn decode<'a>(&self, mut bytes: &'a [u8]) -> Result<Entry<'a>, DiskError> {
        let partition = self.bucket.expect("only an open section has entries").partition;
        Entry::take(&mut bytes, partition, self.hash_seed, self.run.file.last).map_err(|it| self.invalid(it))
    }

    /// The bytes of that entry, without the cost of its token.
    fn first<'a>(&self, mut bytes: &'a [u8]) -> Result<&'a [u8], DiskError> {
        Entry::split(&mut bytes).map(|(_, _, first)| first).map_err(|damage| self.invalid(damage))
    }
}

impl Cursor {
    fn close(&mut self) {
        self.blocks.close();
        self.entries.clear();
        self.entries.shrink_to(KEPT_BYTES_MAX);
        self.progress = Progress::default();
    }

    fn open(&mut self, bucket: BucketId) -> Option<&Section> {
        self.source.bucket = Some(bucket);
        let run = &*self.source.run;
        let section = run.section(bucket)?;
        if self.reading == Reading::Preferably(Contents::Index)
            && let Ok(index) = run.read_index(section)
        {
            self.entries = index;
            return Some(section);
        }
        self.blocks.open(section);
        if self.reading == Reading::AllValues {
            self.blocks.read_beyond_section(run);
        }
        Some(section)
    }

    fn rest(&self) -> &[u8] {
        &self.entries[self.progress.offset..]
    }

    fn ends_within(&self, bytes: usize) -> bool {
        self.blocks.is_done() && self.rest().len() <= bytes
    }

    fn is_done(&self) -> bool {
        self.ends_within(0)
    }

    /// Reads blocks until [`Cursor::rest`] has `bytes_min`, or all that is left of the section.
    fn fill(&mut self, bytes_min: usize) -> Result<(), DiskError> {
        while !self.blocks.is_done() && self.rest().len() < bytes_min {
            self.entries.drain(..std::mem::take(&mut self.progress.offset));
            match self.blocks.read(&self.source.run, &mut self.entries) {
                Ok(_) => {}
                Err(error) if self.reading == Reading::AllValues => return Err(error),
                Err(error) => self.continue_in_index().map_err(|_| error)?,
            }
        }
        Ok(())
    }

    /// The index has the same entries in the same order, so their number gives the position.
    fn continue_in_index(&mut self) -> Result<(), DiskError> {
        self.blocks.close();
        self.entries = self.source.run.read_index(self.source.section())?;
        for _ in 0..self.progress.passed {
            self.progress.offset += self.source.first(self.rest())?.len();
        }
        Ok(())
    }

    /// The last key of a window of so many bytes; `None` if the section ends within it.
    fn window_end(&self, window: usize) -> Result<Option<HashedKey<'_>>, DiskError> {
        if self.ends_within(window) {
            return Ok(None);
        }
        let (rest, mut last, mut end) = (self.rest(), 0, 0);
        while end < window {
            (last, end) = (end, end + self.source.first(&rest[end..])?.len());
        }
        // With the first key, a piece is not empty even if an invalid section is out of order.
        Ok(Some(self.source.decode(&rest[last..])?.hashed.max(self.source.decode(rest)?.hashed)))
    }

    /// Appends the entries through the key `last`, which is in the window; without one, all entries.
    fn take_through<'a>(
        &'a mut self,
        last: Option<HashedKey<'_>>,
        out: &mut Vec<Entry<'a>>,
    ) -> Result<(), DiskError> {
        let Cursor { source, entries, progress, .. } = self;
        while progress.offset < entries.len() {
            let entry = source.decode(&entries[progress.offset..])?;
            if last.is_some_and(|last| entry.hashed > last) {
                break;
            }
            progress.pass(entry.len());
            out.push(entry);
        }
        Ok(())
    }

    /// Passes the entries before `key`, and returns whether the next one has that key and is `wanted`.
    fn has(&mut self, key: HashedKey<'_>, wanted: impl Fn(&Entry<'_>) -> bool) -> Result<bool, DiskError> {
        loop {
            self.fill(1)?;
            if self.is_done() {
                self.progress.token = Some(Token(u64::MAX));
                return Ok(false);
            }
            let entry = self.source.decode(&self.entries[self.progress.offset..])?;
            if entry.hashed >= key {
                self.progress.token = Some(entry.hashed.token);
                return Ok(entry.hashed == key && wanted(&entry));
            }
            self.progress.pass(entry.len());
        }
    }
}
