//! Reading frames out of a segment.
//!
//! Invariants: length fields are bounded by the file size, which bounds allocation; a read error is never treated as the
//! end of the log (RocksDB issue 6288).

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::frame::{Binding, FRAME_ALIGN, FRAME_HEADER_BYTES, FrameHeader, is_filled};
use crate::io::{Io, IoFile, OpenMode};
use crate::mutants::mutant;
use crate::segment::{SEGMENT_HEADER_BYTES, SegmentHeader, u32_at, u64_at};
use crate::{CorruptionProof, Error, LogId, Lsn};

/// Size of a read.
const CHUNK_BYTES: u64 = 1 << 20;
/// Size of a read when tailing.
const FOLLOWING_CHUNK_BYTES: u64 = 64 << 10;
/// A search past damage checksums at most this multiple of the file size, so that crafted bytes cannot hang it.
const SEARCH_FACTOR: u64 = 8;

/// A sliding view of a file.
pub(crate) struct Window {
    file: Arc<dyn IoFile>,
    path: PathBuf,
    #[cfg(feature = "mmap")]
    map: Option<Mapped>,
    bytes: u64,
    held: Vec<u8>,
    start: u64,
    chunk_bytes: u64,
}

/// A file in memory.
#[cfg(feature = "mmap")]
struct Mapped {
    /// Dropped before the hold.
    map: crate::io::Map,
    _hold: crate::hold::Hold,
}

#[cfg(feature = "mmap")]
impl Mapped {
    #[allow(unsafe_code)]
    fn new(file: &dyn IoFile, hold: crate::hold::Hold) -> io::Result<Option<Self>> {
        // SAFETY: the file is a recovered segment. The log writes to it only to reuse it, which the hold prevents. The hold
        // also keeps the directory locked against other logs. Processes that ignore the lock are a documented limit.
        let map = unsafe { file.map()? };
        Ok(map.map(|map| Self { map, _hold: hold }))
    }

    fn bytes(&self) -> &[u8] {
        (*self.map).as_ref()
    }
}

impl Window {
    pub(crate) fn open(io: &dyn Io, path: &Path) -> Result<Self, Error> {
        io.open(path, OpenMode::Read).and_then(|file| Self::new(file, path)).map_err(Error::io("open", path))
    }

    pub(crate) fn new(file: Arc<dyn IoFile>, path: &Path) -> io::Result<Self> {
        let bytes = file.len()?;
        Ok(Self {
            file,
            path: path.to_owned(),
            #[cfg(feature = "mmap")]
            map: None,
            bytes,
            held: Vec::new(),
            start: 0,
            chunk_bytes: CHUNK_BYTES,
        })
    }

    /// Maps a recovered segment, if the file supports that and a hold is granted.
    #[cfg(feature = "mmap")]
    pub(crate) fn mapped(self, holds: Option<&crate::hold::Holds>) -> io::Result<Self> {
        let Some(hold) = holds.and_then(crate::hold::Holds::take) else { return Ok(self) };
        let map = Mapped::new(&*self.file, hold)?;
        let bytes = map.as_ref().map_or(self.bytes, |map| map.bytes().len() as u64);
        Ok(Self { map, bytes, ..self })
    }

    /// For a reader at the end of a live log, which reads little and often.
    pub(crate) fn following(self) -> Self {
        Self { chunk_bytes: FOLLOWING_CHUNK_BYTES, ..self }
    }

    #[cold]
    pub(crate) fn read_error(&self, error: io::Error) -> Error {
        Error::io("read", &self.path)(error)
    }

    pub(crate) fn file_bytes(&self) -> u64 {
        self.bytes
    }

    /// The bytes from `offset`; `None` if the file ends before.
    #[inline]
    pub(crate) fn view(&mut self, offset: u64, count: usize) -> io::Result<Option<&[u8]>> {
        if !self.holds(offset, count) {
            if offset.checked_add(count as u64).is_none_or(|end| end > self.bytes) {
                return Ok(None);
            }
            let filled = self.refill(offset, count);
            mutant!(ReadErrorIsEnd if filled.is_err() => return Ok(None));
            filled?;
        }
        Ok(self.held(offset, count))
    }

    /// As [`Window::view`], for bytes that were viewed just before.
    #[inline]
    pub(crate) fn held(&self, offset: u64, count: usize) -> Option<&[u8]> {
        self.held_from(offset)?.get(..count)
    }

    /// All bytes in memory from `offset` on.
    #[inline]
    fn held_from(&self, offset: u64) -> Option<&[u8]> {
        let (bytes, start) = (&self.held[..], self.start);
        #[cfg(feature = "mmap")]
        let (bytes, start) = self.map.as_ref().map_or((bytes, start), |map| (map.bytes(), 0));
        bytes.get(usize::try_from(offset.checked_sub(start)?).ok()?..)
    }

    /// Whether `range`, up to the end of the file, is all zeros.
    pub(crate) fn is_zero(&mut self, range: Range<u64>) -> io::Result<bool> {
        const PIECE: u64 = 64 << 10;
        let (mut offset, end) = (range.start, range.end.min(self.bytes));
        while offset < end {
            let piece = PIECE.min(end - offset);
            if self.view(offset, piece as usize)?.is_none_or(|bytes| !is_zero(bytes)) {
                return Ok(false);
            }
            offset += piece;
        }
        Ok(true)
    }

    fn holds(&self, offset: u64, count: usize) -> bool {
        self.held(offset, count).is_some()
    }

    fn refill(&mut self, offset: u64, count: usize) -> io::Result<()> {
        let wanted = (count as u64).max(self.chunk_bytes).min(self.bytes - offset) as usize;
        if self.held.len() < wanted {
            self.held.resize(wanted, 0);
        }
        let filled = self.file.read_at_most(&mut self.held[..wanted], offset)?;
        self.held.truncate(filled);
        self.start = offset;
        Ok(())
    }
}

/// Whether all bytes are zero. A comparison of slices is fast even in a build without optimisation.
fn is_zero(bytes: &[u8]) -> bool {
    static ZEROS: [u8; 4096] = [0; _];
    bytes.chunks(ZEROS.len()).all(|chunk| chunk == &ZEROS[..chunk.len()])
}

/// A place between two frames, from which a segment can be read on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    pub(crate) offset: u64,
    /// The last record before it.
    pub(crate) last_lsn: Lsn,
    /// The checksum of the frame before it, of the header if there is none.
    pub(crate) chain_crc: u32,
}

impl Position {
    /// The last of `known` that has no record after `lsn` before it; else the start of the segment.
    pub(crate) fn at_most(lsn: Lsn, known: &[Self], header: &SegmentHeader) -> Self {
        let before = &known[..known.partition_point(|position| position.last_lsn <= lsn)];
        before.last().copied().unwrap_or_else(|| Self::first(header))
    }

    /// The start of a segment.
    pub(crate) fn first(header: &SegmentHeader) -> Self {
        Self {
            offset: SEGMENT_HEADER_BYTES as u64,
            last_lsn: header.previous.last_lsn,
            chain_crc: header.crc(),
        }
    }
}

/// Walks the frames of one segment.
pub(crate) struct Scanner {
    window: Window,
    binding: Binding,
    /// The end of the last intact frame, where the next one is read.
    pub(crate) offset: u64,
    limit: u64,
    /// The offset of the frame that `step` returned.
    pub(crate) at: u64,
}

impl Scanner {
    pub(crate) fn new(window: Window, header: &SegmentHeader) -> Self {
        let limit = header.segment_bytes.min(window.file_bytes());
        Self::bound_to(window, header.binding(), limit)
    }

    /// For a segment without a header, whose binding comes from a frame.
    pub(crate) fn bound_to(window: Window, binding: Binding, limit: u64) -> Self {
        let offset = SEGMENT_HEADER_BYTES as u64;
        Self { window, binding, offset, limit, at: offset }
    }

    /// Drops the buffered bytes, because the file may have changed.
    pub(crate) fn forget(&mut self) {
        self.window.held.clear();
    }

    /// Whether the next frame is fully buffered.
    pub(crate) fn holds_next(&self) -> bool {
        let head = self.window.held(self.offset, FRAME_HEADER_BYTES);
        let frame_bytes = head.and_then(FrameHeader::decode).map(|header| header.frame_bytes());
        frame_bytes.is_some_and(|bytes| self.window.holds(self.offset, bytes as usize))
    }

    /// The buffer range of the payload of the frame that `step` returned.
    pub(crate) fn held_payload(&self, header: &FrameHeader) -> Range<usize> {
        let from = (self.at + FRAME_HEADER_BYTES as u64 - self.window.start) as usize;
        from..from + header.payload_bytes as usize
    }

    /// Swaps the filled buffer for an unused one.
    pub(crate) fn take_held(&mut self, buffer: Vec<u8>) -> Vec<u8> {
        self.window.start = u64::MAX;
        std::mem::replace(&mut self.window.held, buffer)
    }

    /// The next frame; `None` if there is no intact one at [`Scanner::offset`].
    pub(crate) fn step(&mut self) -> Result<Option<FrameHeader>, Error> {
        let found = frame_at(&mut self.window, self.binding, self.offset, self.limit)
            .map_err(|error| self.window.read_error(error))?;
        if let Some(header) = found {
            self.at = self.offset;
            self.offset += header.frame_bytes();
        }
        Ok(found)
    }

    /// Like [`Scanner::step`], and checks that the frame follows record `last` and is well formed.
    pub(crate) fn step_after(&mut self, last: Lsn) -> Result<Option<FrameHeader>, Error> {
        let Some(frame) = self.step()? else { return Ok(None) };
        let (expected, found) = (last.next(), frame.first_lsn);
        if found != expected {
            return Err(self.corrupt(last, CorruptionProof::Discontinuity { expected, found }));
        }
        self.check_records(&frame, last).map(|()| Some(frame))
    }

    /// Reports the frame that `step` returned, after the intact record `last`.
    pub(crate) fn corrupt(&self, last: Lsn, proof: CorruptionProof) -> Error {
        crate::layout::corrupt(&self.window.path, self.at, last, proof)
    }

    /// The payload of the frame that `step` has just read into the window.
    pub(crate) fn payload(&self, header: &FrameHeader) -> Result<&[u8], Error> {
        let payload = self.window.held(self.at + FRAME_HEADER_BYTES as u64, header.payload_bytes as usize);
        payload.ok_or_else(|| self.window.read_error(io::ErrorKind::UnexpectedEof.into()))
    }

    /// Part of the payload of the frame that `step` returned, from `from` on.
    #[inline]
    pub(crate) fn payload_from(&self, header: &FrameHeader, from: usize) -> &[u8] {
        let offset = self.at + (FRAME_HEADER_BYTES + from) as u64;
        self.window.held(offset, header.payload_bytes as usize - from).unwrap_or_default()
    }

    /// Checks that the records of the frame that `step` returned fill it.
    pub(crate) fn check_records(&self, header: &FrameHeader, last: Lsn) -> Result<(), Error> {
        let is_valid = header.count == 0 || is_filled(self.payload(header)?, header.count);
        if is_valid { Ok(()) } else { Err(self.corrupt(last, CorruptionProof::Malformed)) }
    }

    /// Whether a partial frame follows the last intact one: any non-zero byte before `zeroed_to`, up to which the segment
    /// was zeroed, or bytes that look like a frame header.
    pub(crate) fn has_partial_frame(&mut self, zeroed_to: u64) -> io::Result<bool> {
        if !self.window.is_zero(self.offset..zeroed_to.min(self.limit))? {
            return Ok(true);
        }
        let cookie = self.binding.cookie;
        let head = self.window.view(self.offset, FRAME_HEADER_BYTES)?;
        Ok(head
            .is_some_and(|head| u32_at(head, 28) == cookie || u32_at(head, 0) != 0 && u32_at(head, 28) == 0))
    }

    /// The next intact frame after the damage that holds records after `last`, or whose first LSN proves some existed.
    pub(crate) fn intact_beyond(&mut self, last: Lsn) -> Result<SearchResult, Error> {
        self.search(|head| head.count > 0 && head.last_lsn() > last || head.first_lsn > last.next())
    }

    /// Skips the rest of the segment, so that no further frame is returned.
    pub(crate) fn go_to_end(&mut self) {
        self.offset = self.limit;
    }

    /// Frames from `end` on do not count.
    pub(crate) fn limit_to(&mut self, end: u64) {
        self.limit = self.limit.min(end);
    }

    /// The first intact frame of this segment after the damage that is `wanted`.
    pub(crate) fn search(&mut self, wanted: impl Fn(&FrameHeader) -> bool) -> Result<SearchResult, Error> {
        let binding = self.binding;
        let bound = |_, head: &FrameHeader| Ok(wanted(head).then_some(binding));
        let may_be = |head: &[u8]| u32_at(head, 28) == binding.cookie;
        search(&mut self.window, self.offset + FRAME_ALIGN..self.limit, may_be, bound)
            .map_err(|error| self.window.read_error(error))
    }
}

/// An intact frame at `offset`.
fn frame_at(
    window: &mut Window,
    binding: Binding,
    offset: u64,
    limit: u64,
) -> io::Result<Option<FrameHeader>> {
    let Some(header) = header_at(window, offset, limit)? else { return Ok(None) };
    if header.cookie != binding.cookie {
        return Ok(None);
    }
    let Some(frame) = window.view(offset, header.frame_bytes() as usize)? else { return Ok(None) };
    mutant!(NoChecksum => return Ok(Some(header)));
    Ok((binding.crc(offset, &frame[4..]) == header.crc).then_some(header))
}

/// 32 bytes that could be the header of a frame which ends before `limit`.
fn header_at(window: &mut Window, offset: u64, limit: u64) -> io::Result<Option<FrameHeader>> {
    if offset + FRAME_HEADER_BYTES as u64 > limit {
        return Ok(None);
    }
    let Some(head) = window.view(offset, FRAME_HEADER_BYTES)? else { return Ok(None) };
    Ok(FrameHeader::decode(head).filter(|header| offset + header.frame_bytes() <= limit))
}

/// An intact frame after `last` in a file without a readable header, verified by this log, this index and its own cookie.
/// Frames from earlier uses of the file are bound to other indices.
///
/// A recycled file is full of old records, and those can look like headers: values with counters do. If they exhaust the
/// search, it is repeated for frames that another one follows.
pub(crate) fn orphan_frame(
    window: &mut Window,
    log: LogId,
    index: u64,
    last: Lsn,
) -> Result<SearchResult, Error> {
    let limit = window.file_bytes();
    // The first LSN is above `last`, by no more than the file has bytes.
    let is_near = |head: &[u8]| u64_at(head, 8).wrapping_sub(last.get() + 1) < limit;
    let binding = |head: &FrameHeader| Binding::new(log, index, head.cookie);
    let (range, file) = (SEGMENT_HEADER_BYTES as u64..limit, Arc::clone(&window.file));
    let found = match search(window, range.clone(), is_near, |_, head| Ok(Some(binding(head)))) {
        Ok(SearchResult::GaveUp { .. }) => search(window, range, is_near, |offset, head| {
            Ok(is_followed(&*file, offset, head)?.then(|| binding(head)))
        }),
        found => found,
    };
    found.map_err(|error| window.read_error(error))
}

/// Whether the header of the next frame follows the frame `head` at `offset`.
fn is_followed(file: &dyn IoFile, offset: u64, head: &FrameHeader) -> io::Result<bool> {
    let mut next = [0; FRAME_HEADER_BYTES];
    file.read_at_most(&mut next, offset + head.frame_bytes())?;
    Ok(FrameHeader::decode(&next)
        .is_some_and(|next| next.cookie == head.cookie && next.first_lsn == head.last_lsn().next()))
}

/// The result of a search for a frame.
pub(crate) enum SearchResult {
    /// An intact frame, at this offset.
    Frame(u64, FrameHeader),
    Nothing,
    /// Undecided: too many candidates failed their checksum.
    GaveUp {
        checked_bytes: u64,
    },
}

/// The first intact frame in `range` whose header bytes pass `may_be`, and for whose offset and header `bound` returns
/// a binding.
fn search(
    window: &mut Window,
    range: Range<u64>,
    may_be: impl Fn(&[u8]) -> bool,
    bound: impl Fn(u64, &FrameHeader) -> io::Result<Option<Binding>>,
) -> io::Result<SearchResult> {
    let (mut from, limit, mut checked_bytes) = (range.start, range.end, 0);
    while let Some(offset) = candidate(window, from..limit, &may_be)? {
        from = offset + FRAME_ALIGN;
        let Some(header) = header_at(window, offset, limit)? else { continue };
        let Some(binding) = bound(offset, &header)? else { continue };
        if checked_bytes + header.frame_bytes() > limit.saturating_mul(SEARCH_FACTOR) {
            return Ok(SearchResult::GaveUp { checked_bytes });
        }
        checked_bytes += header.frame_bytes();
        if let Some(header) = frame_at(window, binding, offset, limit)? {
            return Ok(SearchResult::Frame(offset, header));
        }
    }
    Ok(SearchResult::Nothing)
}

/// The first aligned offset in `range` whose 32 bytes pass `may_be`. Every open searches up to two segments with it.
fn candidate(
    window: &mut Window,
    range: Range<u64>,
    may_be: impl Fn(&[u8]) -> bool,
) -> io::Result<Option<u64>> {
    const STEP: usize = FRAME_ALIGN as usize;
    /// Offsets that are tested together, without a branch for each.
    const GROUP: usize = 16;
    const GROUP_BYTES: usize = (GROUP - 1) * STEP + FRAME_HEADER_BYTES;
    let mut offset = range.start;
    while offset + FRAME_HEADER_BYTES as u64 <= range.end {
        if window.view(offset, FRAME_HEADER_BYTES)?.is_none() {
            break;
        }
        let held = window.held_from(offset).expect("the window has just shown this offset");
        let mut rest = &held[..(held.len() as u64).min(range.end - offset) as usize];
        // No header consists of zeros, and the unused part of a new segment has nothing else.
        if is_zero(rest) {
            offset += (rest.windows(FRAME_HEADER_BYTES).step_by(STEP).len() * STEP) as u64;
            continue;
        }
        while let Some(group) = rest.first_chunk::<GROUP_BYTES>()
            && !(0..GROUP).fold(false, |found, n| found | may_be(&group[n * STEP..]))
        {
            rest = &rest[GROUP * STEP..];
            offset += (GROUP * STEP) as u64;
        }
        for head in rest.windows(FRAME_HEADER_BYTES).step_by(STEP) {
            if may_be(head) {
                return Ok(Some(offset));
            }
            offset += FRAME_ALIGN;
        }
    }
    Ok(None)
}
