//! Reading a log while it is written.
//!
//! Invariants:
//! - a frame is used only once it is durable, and bytes buffered earlier are read again: after the durable end there may be
//!   half a frame, or a watermark that the next frame overwrites;
//! - segments are opened by index, which is never reused; a file recycled during a read fails the checksums, and the
//!   machine then reports its records as recycled.

use std::path::Path;
use std::sync::Arc;

use super::Shared;
use super::read_cache::header_of;
use super::watermark::{Watermark, block_on};
use crate::error::CorruptionProof;
use crate::frame::{FrameKind, Record};
use crate::layout::corrupt;
use crate::machine::SegmentRange;
use crate::mutants::mutant;
use crate::options::Durability;
use crate::replay::Cursor;
use crate::scan::Window;
use crate::segment::FileRole;
use crate::{Error, Lsn};

/// A reader that follows a log in use ([`Wal::tail`](crate::Wal::tail)), in order, through rotations, never past what
/// is durable. Holds at least 64 KiB, one frame at most beyond, in memory; does not keep the log open.
///
/// An error does not change its position.
pub struct Tail {
    shared: Arc<Shared>,
    watermark: Watermark,
    /// The next record to deliver.
    next: Lsn,
    /// Durable when the file was last read.
    known: Lsn,
    reader: Option<Reader>,
}

/// The segment being read.
struct Reader {
    index: u64,
    last_lsn: Option<Lsn>,
    cursor: Cursor,
}

impl Tail {
    pub(crate) fn new(shared: &Arc<Shared>, from: Lsn) -> Result<Self, Error> {
        let next = from.max(Lsn::new(1));
        shared.state().machine.segment_of(next)?;
        let watermark = Watermark::new(shared);
        Ok(Self { shared: Arc::clone(shared), watermark, next, known: Lsn::ZERO, reader: None })
    }

    /// The record that comes next.
    pub fn next_lsn(&self) -> Lsn {
        self.next
    }

    /// The next record, if it is durable by now; `None` if not.
    ///
    /// # Errors
    /// [`Error::Recycled`]: it was recycled before it was read; [`Error::Corrupt`], [`Error::Io`]: it cannot be read.
    pub fn try_next(&mut self) -> Result<Option<Record<'_>>, Error> {
        Ok(if self.advance()? { self.current() } else { None })
    }

    /// Blocks until the next record is durable; `None` once the log is closed or dropped and all durable records were
    /// delivered. It triggers no sync.
    ///
    /// # Errors
    /// As [`Tail::try_next`], and [`Error::Poisoned`] once everything durable was delivered.
    pub fn wait_next(&mut self) -> Result<Option<Record<'_>>, Error> {
        block_on(self.await_advance()).map(|there| if there { self.current() } else { None })
    }

    /// The async form of [`Tail::wait_next`], with the same errors, for any executor. Files are read in the caller's
    /// thread. Cancel safe: no record is skipped.
    pub async fn await_next(&mut self) -> Result<Option<Record<'_>>, Error> {
        Ok(if self.await_advance().await? { self.current() } else { None })
    }

    /// Goes to the next record, waiting for it; `false` if it will never come.
    async fn await_advance(&mut self) -> Result<bool, Error> {
        while !self.advance()? {
            match self.watermark.reached(self.next).await {
                Ok(_) => {}
                Err(Error::Closed | Error::Dropped { .. }) => return self.advance(),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    fn current(&self) -> Option<Record<'_>> {
        self.reader.as_ref().map(|reader| reader.cursor.record())
    }

    /// Goes to the next record; `false` if it is not durable yet.
    fn advance(&mut self) -> Result<bool, Error> {
        let mut durable = self.shared.mark(Durability::Durable);
        mutant!(TailPassesDurable => durable = self.shared.mark(Durability::Written));
        self.advance_up_to(durable)
    }

    /// As [`Tail::try_next`], but counts the records up to `written` as durable.
    pub(super) fn next_up_to(&mut self, written: Lsn) -> Result<Option<Record<'_>>, Error> {
        Ok(if self.advance_up_to(written)? { self.current() } else { None })
    }

    fn advance_up_to(&mut self, durable: Lsn) -> Result<bool, Error> {
        if self.next > durable {
            return Ok(false);
        }
        if let Err(error) = self.find(durable) {
            self.reader = None;
            // A recycled record is not damage.
            self.shared.state().machine.segment_of(self.next)?;
            return Err(error);
        }
        self.next = self.next.next();
        Ok(true)
    }

    fn find(&mut self, durable: Lsn) -> Result<(), Error> {
        loop {
            let reader = if let Some(reader) = &mut self.reader {
                reader
            } else {
                self.known = durable;
                let segment = self.shared.state().machine.segment_of(self.next)?;
                self.reader.insert(Reader::open(&self.shared, segment, self.next)?)
            };
            while !reader.cursor.is_spent() {
                if !reader.cursor.pass() {
                    return Err(reader.cursor.malformed());
                }
                if reader.cursor.lsn == self.next {
                    return Ok(());
                }
            }
            if self.known < self.next {
                reader.cursor.scanner.forget();
                self.known = durable;
            }
            let step = reader.next_frame(&self.shared.dir, durable);
            if !matches!(step, Ok(true)) {
                // The record is in another segment, or lost. If this file was recycled at its very end, the failed read
                // means nothing.
                let (index, last) = (reader.index, reader.cursor.lsn);
                self.reader = None;
                let segment = self.shared.state().machine.segment_of(self.next)?;
                if segment.index == index {
                    let path = FileRole::Segment(index).path(&self.shared.dir);
                    let proof = CorruptionProof::Acknowledged { durable };
                    return Err(step.err().unwrap_or_else(|| corrupt(&path, 0, last, proof)));
                }
            }
        }
    }
}

impl Reader {
    fn open(shared: &Shared, segment: SegmentRange, next: Lsn) -> Result<Self, Error> {
        let path = FileRole::Segment(segment.index).path(&shared.dir);
        // Opened before the header is read, so that frames of a different file fail their checksum.
        let window = Window::open(&*shared.io, &path)?.following();
        let mut cursor = Cursor::new(window, &header_of(shared, segment, next)?);
        if next > segment.first_lsn {
            let (_, start) =
                shared.read_cache.look_up(shared, segment, (next, next), |index| index.position(next))?;
            (cursor.scanner.offset, cursor.lsn) = (start.offset, start.last_lsn);
        }
        Ok(Self { index: segment.index, last_lsn: segment.last_lsn, cursor })
    }

    /// Goes to the next frame, which the disk acknowledged; `false` if the next segment has it.
    fn next_frame(&mut self, dir: &Path, durable: Lsn) -> Result<bool, Error> {
        if self.last_lsn.is_some_and(|last| self.cursor.lsn >= last) {
            return Ok(false);
        }
        let Some(frame) = self.cursor.next_frame()? else {
            let (path, offset) = (FileRole::Segment(self.index).path(dir), self.cursor.scanner.offset);
            return Err(corrupt(&path, offset, self.cursor.lsn, CorruptionProof::Acknowledged { durable }));
        };
        Ok(frame.kind != FrameKind::Seal)
    }
}
