//! Reading the records back, in order, with bounded memory.

use std::path::PathBuf;
use std::sync::Arc;

use crate::error::CorruptionProof;
use crate::frame::{FrameHeader, FrameKind, Record, split_record};
use crate::hold::Holds;
use crate::io::Io;
use crate::layout::corrupt;
use crate::mutants::mutant;
use crate::scan::{Position, Scanner, Window};
use crate::segment::SegmentHeader;
use crate::{Error, Lsn};

mod ahead;

pub use ahead::ReplayAhead;

/// The valid part of a segment.
#[derive(Clone)]
pub(crate) struct Span {
    pub(crate) path: PathBuf,
    pub(crate) header: SegmentHeader,
    /// The end of the last valid frame.
    pub(crate) end: u64,
    pub(crate) last_lsn: Lsn,
    /// Checksum of that frame.
    pub(crate) chain_crc: u32,
    /// Where reading may begin: opening the log has checked the frames before each.
    pub(crate) positions: Vec<Position>,
    /// Allows mapping the file under a hold. `None`: it may change while it is read.
    pub(crate) holds: Option<Holds>,
}

/// The records from some LSN on. Holds one frame, at least 1 MiB, in memory (or a map of a segment, by feature `mmap`).
///
/// Stops permanently at the first error: what came before it is intact, what comes after it is not delivered.
pub struct Replay {
    io: Arc<dyn Io>,
    spans: std::vec::IntoIter<Span>,
    from: Lsn,
    current: Option<SpanReader>,
}

impl Replay {
    pub(crate) fn new(io: Arc<dyn Io>, mut spans: Vec<Span>, from: Lsn) -> Self {
        spans.drain(..spans.partition_point(|span| span.last_lsn < from));
        Self { io, spans: spans.into_iter(), from, current: None }
    }

    /// The next record; `None` after the last.
    ///
    /// # Errors
    /// [`Error::Corrupt`] for damaged durable bytes, [`Error::Io`] for a failed read. Neither changes anything.
    pub fn next_record(&mut self) -> Result<Option<Record<'_>>, Error> {
        loop {
            if self.current.is_none() {
                let Some(span) = self.spans.next() else { return Ok(None) };
                self.current = Some(SpanReader::open(&*self.io, span, self.from)?);
            }
            let Some(reader) = &mut self.current else { return Ok(None) };
            match reader.advance() {
                Ok(true) if reader.cursor.lsn >= self.from => break,
                Ok(true) => {}
                Ok(false) => self.current = None,
                Err(error) => {
                    self.current = None;
                    self.spans = Vec::new().into_iter();
                    return Err(error);
                }
            }
        }
        Ok(self.current.as_ref().map(|reader| reader.cursor.record()))
    }

    /// Calls `apply` for every record, until it fails.
    ///
    /// # Errors
    /// What `apply` returned, or as [`Replay::next_record`].
    pub fn for_each<E: From<Error>>(
        mut self,
        mut apply: impl FnMut(Record<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        while let Some(record) = self.next_record()? {
            apply(record)?;
        }
        Ok(())
    }
}

/// Walks the records of one segment's frames.
pub(crate) struct Cursor {
    pub(crate) scanner: Scanner,
    frame: Option<FrameHeader>,
    /// Records of `frame` not yet passed, the current one not counted.
    left: u32,
    /// Start and end of the current record in the payload.
    at: usize,
    end: usize,
    /// The current record.
    pub(crate) lsn: Lsn,
}

impl Cursor {
    /// Starts before the first record of the segment with this header.
    pub(crate) fn new(window: Window, header: &SegmentHeader) -> Self {
        Self::over(Scanner::new(window, header), header.previous.last_lsn)
    }

    /// Continues with `scanner` after record `lsn`.
    pub(crate) fn over(scanner: Scanner, lsn: Lsn) -> Self {
        Self { scanner, frame: None, left: 0, at: 0, end: 0, lsn }
    }

    /// Whether the current frame has no more records.
    #[inline]
    pub(crate) fn is_spent(&self) -> bool {
        self.left == 0
    }

    /// Goes to the next frame; `None` if there is no intact one.
    pub(crate) fn next_frame(&mut self) -> Result<Option<FrameHeader>, Error> {
        Ok(self.scanner.step_after(self.lsn)?.inspect(|frame| self.enter(*frame)))
    }

    pub(crate) fn malformed(&self) -> Error {
        self.scanner.corrupt(self.lsn, CorruptionProof::Malformed)
    }

    /// Moves before the first record of the scanner's current frame.
    pub(crate) fn enter(&mut self, frame: FrameHeader) {
        self.lsn = frame.first_lsn.prev();
        self.left = if frame.kind == FrameKind::Records { frame.count } else { 0 };
        self.end = 0;
        self.frame = Some(frame);
    }

    /// Skips the frame's records.
    fn skip(&mut self) {
        self.lsn = self.frame.as_ref().map_or(self.lsn, FrameHeader::last_lsn);
        self.left = 0;
    }

    /// Goes to the next record of the frame; `false` if it is malformed, which [`Cursor::next_frame`] rules out.
    #[inline]
    pub(crate) fn pass(&mut self) -> bool {
        self.at = self.end;
        let Some(frame) = &self.frame else { return false };
        let rest = self.scanner.payload_from(frame, self.at);
        let Some((_, bytes)) = split_record(rest, self.lsn) else { return false };
        self.left -= 1;
        self.end = self.at + bytes;
        self.lsn = self.lsn.next();
        true
    }

    /// The current record.
    #[inline]
    pub(crate) fn record(&self) -> Record<'_> {
        let rest = self.frame.as_ref().map_or(&[][..], |frame| self.scanner.payload_from(frame, self.at));
        split_record(rest, self.lsn)
            .map_or(Record { lsn: self.lsn, kind: 0, payload: &[] }, |(record, _)| record)
    }
}

/// Reads one span, record by record.
pub(crate) struct SpanReader {
    span: Span,
    cursor: Cursor,
    /// Checksum of the last frame.
    chain_crc: u32,
    /// Frames read so far.
    pub(crate) frames: u64,
}

impl SpanReader {
    /// A reader at or before record `from`.
    pub(crate) fn open(io: &dyn Io, span: Span, from: Lsn) -> Result<Self, Error> {
        let window = Window::open(io, &span.path)?;
        #[cfg(feature = "mmap")]
        let window = window.mapped(span.holds.as_ref()).map_err(Error::io("open", &span.path))?;
        let Position { offset, last_lsn, chain_crc } =
            Position::at_most(from.prev(), &span.positions, &span.header);
        let mut cursor = Cursor::new(window, &span.header);
        (cursor.scanner.offset, cursor.lsn) = (offset, last_lsn);
        Ok(Self { span, cursor, chain_crc, frames: 0 })
    }

    /// Goes to the next record; `false` at the end of the span.
    #[inline]
    pub(crate) fn advance(&mut self) -> Result<bool, Error> {
        while self.cursor.is_spent() {
            if self.next_frame()?.is_none() {
                return Ok(false);
            }
        }
        if self.cursor.pass() { Ok(true) } else { Err(self.cursor.malformed()) }
    }

    /// Goes to the next frame; `None` at the end of the span.
    fn next_frame(&mut self) -> Result<Option<FrameHeader>, Error> {
        let offset = self.cursor.scanner.offset;
        if offset >= self.span.end {
            return self.finish().map(|()| None);
        }
        let Some(frame) = self.cursor.next_frame()? else {
            mutant!(SilentStopInSealedSegment => return Ok(None));
            return Err(self.ends_early(offset));
        };
        self.chain_crc = frame.crc;
        self.frames += 1;
        Ok(Some(frame))
    }

    /// At the end, everything must be as the next segment's header says.
    fn finish(&self) -> Result<(), Error> {
        let (span, scanner) = (&self.span, &self.cursor.scanner);
        let exact = scanner.offset == span.end;
        if exact && self.cursor.lsn == span.last_lsn && self.chain_crc == span.chain_crc {
            return Ok(());
        }
        Err(self.ends_early(scanner.at))
    }

    fn ends_early(&self, offset: u64) -> Error {
        let proof = CorruptionProof::Successor { end: self.span.end, last: self.span.last_lsn };
        corrupt(&self.span.path, offset, self.cursor.lsn, proof)
    }
}
