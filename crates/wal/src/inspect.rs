//! Inspecting a log without opening it, for tools. Read-only, takes no lock, works while the log is in use.
//!
//! In a live log the end moves and old segments disappear, so damage is reported only after a few attempts.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::frame::{FrameHeader, Record, split_record};
use crate::io::{Io, OpenMode};
use crate::layout::{Layout, Tail, names, read_header};
use crate::recovery::TailState;
use crate::replay::{Replay, Span, SpanReader};
use crate::scan::{Scanner, Window};
use crate::segment::{FileRole, HeaderFault, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::{Error, LogId, Lsn};

/// Attempts to read a changing log. After the minimum, the same fault twice in a row ends them.
const ATTEMPTS_MAX: usize = 16;
const ATTEMPTS_MIN: usize = 4;

/// A file of the log's directory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SegmentFile {
    /// The file.
    pub path: PathBuf,
    /// Its place in the log.
    pub index: u64,
    /// Its length.
    pub bytes: u64,
    /// The state in which the segment was found.
    pub state: SegmentState,
}

/// What a file of the log's directory is.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SegmentState {
    /// Part of the log.
    Begun(SegmentHeader),
    /// Made ready, not yet used.
    Prepared,
    /// Its header cannot be read: damaged, or torn while the log changed to it.
    Headless,
    /// Its header is of a format this build does not know.
    Foreign,
    /// Waits to be reused; no part of the log.
    Spare,
    /// Left by a recovery that was interrupted; no part of the log.
    Unfinished,
}

/// The files of the log in `dir`, by index; headers are read, frames are not.
///
/// # Errors
/// [`Error::Io`].
pub fn segments(io: &dyn Io, dir: &Path) -> Result<Vec<SegmentFile>, Error> {
    let mut files = Vec::new();
    for role in names(io, dir)? {
        match segment_file(io, dir, role) {
            Ok(file) => files.push(file),
            Err(error) if is_gone(&error) => {}
            Err(error) => return Err(error),
        }
    }
    files.sort_unstable_by_key(|file| file.index);
    Ok(files)
}

fn segment_file(io: &dyn Io, dir: &Path, role: FileRole) -> Result<SegmentFile, Error> {
    let path = role.path(dir);
    let file = io.open(&path, OpenMode::Read).map_err(Error::io("open", &path))?;
    let bytes = file.len().map_err(Error::io("read", &path))?;
    let (index, state) = match role {
        FileRole::Free(index) => (index, SegmentState::Spare),
        FileRole::New(index) => (index, SegmentState::Unfinished),
        FileRole::Segment(index) => {
            let state = match read_header(io, &path)?.0 {
                Ok(header) => SegmentState::Begun(header),
                Err(HeaderFault::Blank) => SegmentState::Prepared,
                Err(HeaderFault::Damaged) => SegmentState::Headless,
                Err(HeaderFault::Version(_) | HeaderFault::Features(_)) => SegmentState::Foreign,
            };
            (index, state)
        }
    };
    Ok(SegmentFile { path, index, bytes, state })
}

pub(crate) fn is_gone(error: &Error) -> bool {
    matches!(error, Error::Io { source, .. } if source.kind() == io::ErrorKind::NotFound)
}

/// What [`verify`] found in a log without fault.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verdict {
    /// Which log it is.
    pub log_id: LogId,
    /// The oldest record; one more than `last_lsn` if there is none.
    pub oldest_lsn: Lsn,
    /// The last intact record.
    pub last_lsn: Lsn,
    /// A frame or header confirms durability up to here. Later records are intact, but corruption there would look like a
    /// torn tail.
    pub witnessed_lsn: Lsn,
    /// How the log ends.
    pub tail: TailState,
    /// The verdict on each segment.
    pub segments: Vec<SegmentVerdict>,
}

/// A segment without fault.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SegmentVerdict {
    /// The file.
    pub path: PathBuf,
    /// Its header.
    pub header: SegmentHeader,
    /// Its last valid record.
    pub last_lsn: Lsn,
    /// The number of valid frames.
    pub frames: u64,
    /// The number of records in those frames.
    pub records: u64,
    /// Where the last one ends.
    pub end: u64,
}

/// Reads and checks the whole log; `None` if there is no log.
///
/// # Errors
/// The first fault, as opening or replaying the log would meet it: [`Error::Corrupt`], [`Error::Missing`],
/// [`Error::Foreign`], [`Error::Io`].
pub fn verify(io: &dyn Io, dir: &Path) -> Result<Option<Verdict>, Error> {
    let mut verdict = verify_once(io, dir)?;
    if let Some(verdict) = &mut verdict
        && matches!(verdict.tail, TailState::Torn { .. })
        && !has_same_end(io, dir, verdict)?
    {
        verdict.tail = TailState::Open;
    }
    Ok(verdict)
}

/// Whether the log still ends as `seen` after a few more reads. If not, the torn frame was a write in progress.
fn has_same_end(io: &dyn Io, dir: &Path, seen: &Verdict) -> Result<bool, Error> {
    let seen_end = seen.segments.last().map(|segment| (segment.header.index, segment.end, seen.tail));
    for _ in 1..ATTEMPTS_MIN {
        let chain = with_retries(|| Chain::of(io, dir))?;
        let end = chain.and_then(|Chain { spans, tail }| {
            spans.last().map(|span| (span.header.index, span.end, tail.state()))
        });
        if end != seen_end {
            return Ok(false);
        }
    }
    Ok(true)
}

fn verify_once(io: &dyn Io, dir: &Path) -> Result<Option<Verdict>, Error> {
    with_retries(|| {
        let Some(chain) = Chain::of(io, dir)? else { return Ok(None) };
        let segments = chain.spans.iter().map(|span| verify_span(io, span)).collect::<Result<_, _>>()?;
        Ok(Some(Verdict {
            log_id: chain.spans[0].header.log_id,
            oldest_lsn: chain.spans[0].header.first_lsn,
            last_lsn: chain.tail.last_lsn,
            witnessed_lsn: chain.tail.confirmed,
            tail: chain.tail.state(),
            segments,
        }))
    })
}

fn verify_span(io: &dyn Io, span: &Span) -> Result<SegmentVerdict, Error> {
    let mut reader = SpanReader::open(io, span.clone(), span.header.first_lsn)?;
    let mut records = 0;
    while reader.advance()? {
        records += 1;
    }
    let Span { path, header, last_lsn, end, .. } = span.clone();
    Ok(SegmentVerdict { path, header, last_lsn, frames: reader.frames, records, end })
}

/// The records from `from` on ([`Lsn::ZERO`]: from the oldest), up to the last intact one at the time of the call;
/// `None` if there is no log.
///
/// # Errors
/// As [`verify`]; [`Error::Recycled`].
pub fn records(io: &Arc<dyn Io>, dir: &Path, from: Lsn) -> Result<Option<Replay>, Error> {
    let Some(chain) = with_retries(|| Chain::of(&**io, dir))? else { return Ok(None) };
    let oldest = chain.spans[0].header.first_lsn;
    if from > Lsn::ZERO && from < oldest {
        return Err(Error::Recycled { from, oldest });
    }
    Ok(Some(Replay::new(Arc::clone(io), chain.spans, from)))
}

/// Retries on faults that concurrent changes to the log can cause.
fn with_retries<T>(read: impl Fn() -> Result<T, Error>) -> Result<T, Error> {
    let mut seen = read();
    for attempts in 1..ATTEMPTS_MAX {
        let fault = match &seen {
            Err(error @ (Error::Corrupt(_) | Error::Missing { .. })) => error.to_string(),
            Err(error) if is_gone(error) => error.to_string(),
            _ => break,
        };
        seen = read();
        if attempts + 1 >= ATTEMPTS_MIN && seen.as_ref().is_err_and(|again| again.to_string() == fault) {
            break;
        }
    }
    seen
}

/// All segments, each with its valid part.
struct Chain {
    spans: Vec<Span>,
    tail: Tail,
}

impl Chain {
    fn of(io: &dyn Io, dir: &Path) -> Result<Option<Self>, Error> {
        let layout = Layout::of(io, dir)?;
        let Some(tail) = layout.tail(io, dir)? else { return Ok(None) };
        let spans = layout.spans(tail.lasting.0, tail.last_lsn, tail.lasting.1);
        Ok(Some(Self { spans, tail }))
    }
}

/// The frames of one segment up to the first invalid one, including those past its recorded end.
pub struct Frames {
    scanner: Scanner,
    header: SegmentHeader,
}

/// The frames of segment `index`.
///
/// # Errors
/// [`Error::Io`], [`Error::Corrupt`] if its header cannot be read.
pub fn frames(io: &dyn Io, dir: &Path, index: u64) -> Result<Frames, Error> {
    let path = FileRole::Segment(index).path(dir);
    let window = Window::open(io, &path)?;
    let header = read_header(io, &path)?
        .0
        .map_err(|_| crate::layout::corrupt(&path, 0, Lsn::ZERO, crate::CorruptionProof::Header))?;
    Ok(Frames { scanner: Scanner::new(window, &header), header })
}

/// A frame and where it is.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Frame<'a> {
    /// Its first byte in the file.
    pub offset: u64,
    /// Its header.
    pub header: FrameHeader,
    /// Its payload, without padding.
    pub payload: &'a [u8],
}

impl Frames {
    /// The segment's header.
    pub fn header(&self) -> &SegmentHeader {
        &self.header
    }

    /// The end of the last intact frame.
    pub fn offset(&self) -> u64 {
        self.scanner.offset.max(SEGMENT_HEADER_BYTES as u64)
    }

    /// The next frame.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn next_frame(&mut self) -> Result<Option<Frame<'_>>, Error> {
        let Some(header) = self.scanner.step()? else { return Ok(None) };
        Ok(Some(Frame { offset: self.scanner.at, header, payload: self.scanner.payload(&header)? }))
    }
}

impl<'a> Frame<'a> {
    /// Its records.
    pub fn records(&self) -> impl Iterator<Item = Record<'a>> + use<'a> {
        let mut rest = self.payload;
        let mut lsn = self.header.first_lsn;
        (0..self.header.count).map_while(move |_| {
            let (record, bytes) = split_record(rest, lsn)?;
            rest = &rest[bytes..];
            lsn = lsn.next();
            Some(record)
        })
    }
}
