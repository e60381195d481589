//! The files in a log's directory: the segments in order, and where the newest one ends.
//!
//! Read-only. Distinguishes a torn tail, an unused segment, corruption and a missing file.

use std::path::{Path, PathBuf};

use crate::error::{Corruption, CorruptionProof, Foreign, MissingProof};
use crate::frame::FrameKind;
use crate::io::{Io, OpenMode};
use crate::mutants::mutant;
use crate::recovery::TailState;
use crate::replay::Span;
use crate::scan::{Position, Scanner, SearchResult, Window, orphan_frame};
use crate::segment::{BLANK_BYTES, Begun, FileRole, HeaderFault, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::{Error, Lsn, checkpoint};

/// The least distance between two positions that a scan keeps.
pub(crate) const POSITION_STEP_BYTES: u64 = 64 << 10;

/// A segment with a good header.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) path: PathBuf,
    pub(crate) header: SegmentHeader,
    /// The length of its file.
    pub(crate) file_bytes: u64,
}

/// The files of a log.
#[derive(Debug, Default)]
pub(crate) struct Layout {
    /// The indices of all `.seg` files, ascending.
    pub(crate) indices: Vec<u64>,
    /// Consecutive, each continuing the one before.
    pub(crate) segments: Vec<Segment>,
    /// The newest `.seg` if it has no header.
    pub(crate) headerless: Option<Headerless>,
    pub(crate) new: Vec<u64>,
    pub(crate) free: Vec<u64>,
    /// The names of stored checkpoints. A log writes one, but a copy over an older copy can have more.
    pub(crate) checkpoints: Vec<String>,
}

/// A `.seg` without a readable header.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Headerless {
    pub(crate) index: u64,
    /// All of the header is zero: it was prepared and never used.
    pub(crate) blank: bool,
}

/// Where a segment ends.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tail {
    /// The end of the last intact frame.
    pub(crate) end: u64,
    pub(crate) last_lsn: Lsn,
    /// The checksum of that frame, of the header if there is none.
    pub(crate) chain_crc: u32,
    /// End and checksum of the last frame that is not a watermark, which the next record overwrites.
    pub(crate) lasting: (u64, u32),
    /// Up to here some frame or header proves that it was durable.
    pub(crate) confirmed: Lsn,
    pub(crate) sealed: bool,
    pub(crate) closed: bool,
    /// An incomplete or damaged frame follows `end`.
    pub(crate) torn: bool,
    /// Ends of frames with records, [`POSITION_STEP_BYTES`] or more apart: what follows the scan need not repeat it.
    pub(crate) positions: Vec<Position>,
}

pub(crate) fn corrupt(path: &Path, offset: u64, after_lsn: Lsn, proof: CorruptionProof) -> Error {
    Error::Corrupt(Box::new(Corruption { path: path.to_owned(), offset, after_lsn, proof }))
}

/// The error for an unreadable header.
pub(crate) fn unreadable(path: &Path, fault: HeaderFault, after: Lsn) -> Error {
    let foreign = |reason| Error::Foreign { path: path.to_owned(), reason };
    match fault {
        HeaderFault::Version(version) => foreign(Foreign::Version(version)),
        HeaderFault::Features(bits) => foreign(Foreign::Features(bits)),
        HeaderFault::Blank | HeaderFault::Damaged => corrupt(path, 0, after, CorruptionProof::Header),
    }
}

/// The segment files, by name only.
pub(crate) fn names(io: &dyn Io, dir: &Path) -> Result<Vec<FileRole>, Error> {
    let names = io.list(dir).map_err(Error::io("list", dir))?;
    Ok(names.iter().filter_map(|name| FileRole::of(name)).collect())
}

impl Layout {
    /// Reads the file names only.
    pub(crate) fn list(io: &dyn Io, dir: &Path) -> Result<Self, Error> {
        let mut layout = Self::default();
        for name in io.list(dir).map_err(Error::io("list", dir))? {
            match FileRole::of(&name) {
                Some(FileRole::Segment(index)) => layout.indices.push(index),
                Some(FileRole::New(index)) => layout.new.push(index),
                Some(FileRole::Free(index)) => layout.free.push(index),
                None if checkpoint::lsn_of(&name).is_some() => layout.checkpoints.push(name),
                None => {}
            }
        }
        layout.indices.sort_unstable();
        Ok(layout)
    }

    /// Reads every header and checks the chain.
    pub(crate) fn of(io: &dyn Io, dir: &Path) -> Result<Self, Error> {
        Self::starting_at(io, dir, 0)
    }

    /// The same without the segments before the one with the index `first`.
    pub(crate) fn starting_at(io: &dyn Io, dir: &Path, first: u64) -> Result<Self, Error> {
        let mut layout = Self::list(io, dir)?;
        layout.indices.retain(|index| *index >= first);
        if let Some(gap) = layout.indices.windows(2).find(|pair| pair[1] != pair[0] + 1) {
            let segment = gap[0] + 1;
            return Err(Error::Missing { dir: dir.to_owned(), segment, reason: MissingProof::Gap });
        }
        for index in layout.indices.clone() {
            layout.add(io, dir, index)?;
        }
        check_lengths(&layout.segments)?;
        if let Some(newest) = layout.segments.last() {
            newest.check_length(newest.header.segment_bytes)?;
        }
        Ok(layout)
    }

    fn add(&mut self, io: &dyn Io, dir: &Path, index: u64) -> Result<(), Error> {
        let path = FileRole::Segment(index).path(dir);
        let last = self.segments.last();
        let after = last.map_or(Lsn::ZERO, |last| last.header.first_lsn.prev());
        let (header, file_bytes) = read_header(io, &path)?;
        let header = match header {
            Ok(header) => header,
            Err(fault @ (HeaderFault::Blank | HeaderFault::Damaged))
                if self.indices.last() == Some(&index) && last.is_some() =>
            {
                check_length(&path, file_bytes, BLANK_BYTES as u64, after)?;
                self.headerless = Some(Headerless { index, blank: fault == HeaderFault::Blank });
                return Ok(());
            }
            Err(fault) => return Err(unreadable(&path, fault, after)),
        };
        if last.is_some_and(|last| last.header.log_id != header.log_id) {
            return Err(Error::Foreign { path, reason: Foreign::Log });
        }
        let chained = last.is_none_or(|last| header.continues(&last.header));
        if header.index != index || !header.is_coherent() || !chained {
            return Err(corrupt(&path, 0, after, CorruptionProof::Chain));
        }
        self.segments.push(Segment { path, header, file_bytes });
        Ok(())
    }

    /// Finds the end of the newest segment, and checks that a crash can explain it.
    pub(crate) fn tail(&self, io: &dyn Io, dir: &Path) -> Result<Option<Tail>, Error> {
        self.tail_from(io, dir, None)
    }

    /// The same, but with a `start` it does not read the frames before that.
    pub(crate) fn tail_from(
        &self,
        io: &dyn Io,
        dir: &Path,
        start: Option<Position>,
    ) -> Result<Option<Tail>, Error> {
        let Some(newest) = self.segments.last() else { return Ok(None) };
        let tail = Tail::of(io, newest, start)?;
        let next = newest.header.index + 1;
        let succeeded = self.headerless.is_some() || self.new.contains(&next);
        if tail.sealed && !succeeded {
            mutant!(MissingSegmentIsEnd => return Ok(Some(tail)));
            return Err(Error::Missing { dir: dir.to_owned(), segment: next, reason: MissingProof::Sealed });
        }
        if let Some(headerless) = self.headerless {
            self.check_headerless(io, dir, headerless, &tail)?;
        }
        Ok(Some(tail))
    }

    /// A newest segment without a header must never have had one.
    fn check_headerless(
        &self,
        io: &dyn Io,
        dir: &Path,
        headerless: Headerless,
        tail: &Tail,
    ) -> Result<(), Error> {
        let Some(newest) = self.segments.last() else { return Ok(()) };
        let path = FileRole::Segment(headerless.index).path(dir);
        let mut window = Window::open(io, &path)?;
        let frame = orphan_frame(&mut window, newest.header.log_id, headerless.index, tail.confirmed)?;
        let fail = |proof| Err(corrupt(&path, 0, tail.last_lsn, proof));
        mutant!(CorruptionIsTornRotation => return Ok(()));
        mutant!(TornRotationIsCorruption if !window.is_zero(0..u64::MAX).map_err(Error::io("read", &path))?
            => return fail(CorruptionProof::Header));
        match frame {
            SearchResult::Frame(offset, _) => fail(CorruptionProof::FramesBehindHeader { offset }),
            SearchResult::GaveUp { checked_bytes } => fail(CorruptionProof::Undecided { checked_bytes }),
            // A header is written only after the previous seal is durable, and is durable before any frame is written.
            SearchResult::Nothing if is_used(&mut window)? || !headerless.blank && !tail.sealed => {
                fail(CorruptionProof::Header)
            }
            SearchResult::Nothing => Ok(()),
        }
    }

    /// The valid part of each segment, according to the next header. The arguments give the end of the newest.
    pub(crate) fn spans(&self, end: u64, last_lsn: Lsn, chain_crc: u32) -> Vec<Span> {
        let ends = self.segments.iter().skip(1).map(|next| next.header.previous);
        let ends = ends.map(|p| (p.end, p.last_lsn, p.chain_crc)).chain([(end, last_lsn, chain_crc)]);
        let spans = self.segments.iter().zip(ends).map(|(segment, (end, last_lsn, chain_crc))| {
            let Segment { path, header, .. } = segment.clone();
            Span { path, header, end, last_lsn, chain_crc, positions: Vec::new(), holds: None }
        });
        spans.collect()
    }
}

/// The header, and the length of the file.
pub(crate) fn read_header(
    io: &dyn Io,
    path: &Path,
) -> Result<(Result<SegmentHeader, HeaderFault>, u64), Error> {
    let file = io.open(path, OpenMode::Read).map_err(Error::io("open", path))?;
    let mut bytes = [0; SEGMENT_HEADER_BYTES];
    file.read_at_most(&mut bytes, 0).map_err(Error::io("read", path))?;
    Ok((SegmentHeader::decode(&bytes), file.len().map_err(Error::io("read", path))?))
}

/// Whether a frame was begun in a segment without header: what is recycled is blank up to [`BLANK_BYTES`].
pub(crate) fn is_used(window: &mut Window) -> Result<bool, Error> {
    let is_zero = window.is_zero(SEGMENT_HEADER_BYTES as u64..BLANK_BYTES as u64);
    Ok(!is_zero.map_err(|error| window.read_error(error))?)
}

/// Every segment but the last reaches to where the one after it says that it ends.
pub(crate) fn check_lengths(segments: &[Segment]) -> Result<(), Error> {
    segments.windows(2).try_for_each(|pair| pair[0].check_length(pair[1].header.previous.end))
}

pub(crate) fn check_length(path: &Path, bytes: u64, bytes_min: u64, after: Lsn) -> Result<(), Error> {
    if bytes < bytes_min {
        return Err(corrupt(path, bytes, after, CorruptionProof::Short { bytes: bytes_min }));
    }
    Ok(())
}

impl Segment {
    fn check_length(&self, bytes_min: u64) -> Result<(), Error> {
        check_length(&self.path, self.file_bytes, bytes_min, self.header.previous.last_lsn)
    }

    pub(crate) fn scanner(&self, io: &dyn Io) -> Result<Scanner, Error> {
        Ok(Scanner::new(Window::open(io, &self.path)?, &self.header))
    }

    /// The segment was zeroed up to here when it was created. Rotation may reuse a file.
    fn zeroed_to(&self) -> u64 {
        match self.header.begun {
            Begun::Recovery => self.header.segment_bytes,
            Begun::Rotation => BLANK_BYTES as u64,
        }
    }
}

impl Tail {
    pub(crate) fn state(&self) -> TailState {
        match self {
            Self { torn: true, end, .. } => TailState::Torn { offset: *end },
            Self { closed: true, .. } => TailState::Closed,
            _ => TailState::Open,
        }
    }

    /// Whether `segment`, which ends here, has no record, nor any trace of one that was begun.
    pub(crate) fn is_empty(&self, segment: &Segment) -> bool {
        self.last_lsn == segment.header.previous.last_lsn && !self.torn && !self.sealed
    }

    /// Reads the newest segment to its end.
    fn of(io: &dyn Io, segment: &Segment, start: Option<Position>) -> Result<Self, Error> {
        let mut scanner = segment.scanner(io)?;
        let Position { offset, last_lsn, chain_crc } =
            start.unwrap_or_else(|| Position::first(&segment.header));
        scanner.offset = offset;
        let (lasting, positions) = ((offset, chain_crc), Vec::from_iter(start));
        let mut tail =
            Self { last_lsn, chain_crc, lasting, confirmed: last_lsn, positions, ..Self::default() };
        loop {
            tail.read_frames(&mut scanner)?;
            let Err(fault) = tail.check_remainder(&mut scanner, segment) else { return Ok(tail) };
            // A live log may have filled the gap meanwhile; real damage stays.
            let seen = tail.last_lsn;
            scanner.forget();
            scanner.offset = tail.lasting.0;
            tail.read_frames(&mut scanner)?;
            if tail.last_lsn == seen {
                return Err(fault);
            }
        }
    }

    /// Reads frames up to the first invalid one.
    fn read_frames(&mut self, scanner: &mut Scanner) -> Result<(), Error> {
        while !self.sealed
            && let Some(frame) = scanner.step_after(self.last_lsn)?
        {
            (self.last_lsn, self.chain_crc) = (frame.last_lsn(), frame.crc);
            self.confirmed = self.confirmed.max(frame.durable_lsn);
            self.closed = frame.kind == FrameKind::Close;
            if frame.kind != FrameKind::Watermark {
                self.lasting = (scanner.offset, frame.crc);
            }
            self.sealed = frame.kind == FrameKind::Seal;
            let due = self.positions.last().map_or(0, |last| last.offset) + POSITION_STEP_BYTES;
            if frame.kind == FrameKind::Records && scanner.offset >= due {
                self.positions.push(Position {
                    offset: scanner.offset,
                    last_lsn: self.last_lsn,
                    chain_crc: frame.crc,
                });
            }
        }
        self.end = scanner.offset;
        Ok(())
    }

    /// Checks that no frame after the end confirms more records as durable.
    fn check_remainder(&mut self, scanner: &mut Scanner, segment: &Segment) -> Result<(), Error> {
        if self.sealed {
            return Ok(());
        }
        let proof = match scanner.search(|head| head.durable_lsn > self.last_lsn)? {
            SearchResult::Frame(offset, frame) => {
                CorruptionProof::Witness { offset, durable: frame.durable_lsn }
            }
            SearchResult::GaveUp { checked_bytes } => CorruptionProof::Undecided { checked_bytes },
            SearchResult::Nothing => {
                let torn = scanner.has_partial_frame(segment.zeroed_to());
                self.torn = torn.map_err(Error::io("read", &segment.path))?;
                return Ok(());
            }
        };
        Err(corrupt(&segment.path, self.end, self.last_lsn, proof))
    }
}
