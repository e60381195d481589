//! Reading all intact records of a damaged log.
//!
//! Invariants: a record is delivered once, in LSN order, and only from a frame that passes its checksum. Records that a
//! later segment header excludes are not delivered. Every gap that an intact frame or header proves is reported, also after
//! the last record: this finds a gap exactly if [`verify`](crate::inspect::verify) finds a fault, with two exceptions.
//! Damage at the end of a segment is no gap if the next header proves that it held no record. A torn write is a gap if frames
//! with valid checksums follow it.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{CorruptionProof, MissingProof};
use crate::frame::{Binding, FrameHeader, FrameKind, Record};
use crate::inspect::is_gone;
use crate::io::Io;
use crate::layout::{Layout, check_length, corrupt, is_used, names, read_header, unreadable};
use crate::replay::Cursor;
use crate::scan::{Scanner, SearchResult, Window, orphan_frame};
use crate::segment::{BLANK_BYTES, FileRole, HeaderFault, SegmentHeader};
use crate::{Error, LogId, Lsn};

/// Something found in a damaged log.
#[derive(Debug)]
#[non_exhaustive]
pub enum Salvaged<'a> {
    /// An intact record.
    Record(Record<'a>),
    /// Records are or may be lost here: [`Error::Corrupt`], [`Error::Missing`], [`Error::Foreign`], [`Error::Io`]. Or they
    /// were recycled during the read: [`Error::Recycled`].
    Gap(Error),
}

/// The intact records of the log in `dir`, and its gaps. Takes no lock, changes nothing. An unreadable sector loses the
/// rest of its segment; frames of a segment without a header are verified by their own cookie.
///
/// A live log is read as of this call, and possibly a little further. Records recycled before they are read are an
/// [`Error::Recycled`] gap, which is not damage.
///
/// # Errors
/// [`Error::Io`]: the directory cannot be listed, or a file not opened.
pub fn salvage(io: Arc<dyn Io>, dir: &Path) -> Result<Salvage, Error> {
    let mut files = VecDeque::new();
    for index in Layout::list(&*io, dir)?.indices {
        let path = FileRole::Segment(index).path(dir);
        match read_header(&*io, &path) {
            Ok((header, _)) => files.push_back(ListedFile { index, path, header, is_final: false }),
            Err(error) if is_gone(&error) => {}
            Err(error) => return Err(error),
        }
    }
    let log_id = files.iter().find_map(|file| file.header.ok()).map(|header| header.log_id);
    let dir = dir.to_owned();
    Ok(Salvage { io, dir, log_id, files, before: None, last: None, recycled: None, current: None })
}

/// The reader that [`salvage`] returns. It holds one frame, and at least 1 MiB, in memory.
pub struct Salvage {
    io: Arc<dyn Io>,
    dir: PathBuf,
    log_id: Option<LogId>,
    files: VecDeque<ListedFile>,
    /// The segment before the next file.
    before: Option<PreviousSegment>,
    /// The last record delivered or known to be gone, or the one before the oldest.
    last: Option<Lsn>,
    /// The last record before segments that were recycled during the read.
    recycled: Option<Lsn>,
    current: Option<OpenSegment>,
}

/// A segment's file.
struct ListedFile {
    index: u64,
    path: PathBuf,
    header: Result<SegmentHeader, HeaderFault>,
    /// The previous segment is finished, so `header` is not read again.
    is_final: bool,
}

/// The segment that was read last.
struct PreviousSegment {
    index: u64,
    header: Option<SegmentHeader>,
    is_sealed: bool,
}

/// The segment being read.
struct OpenSegment {
    path: PathBuf,
    index: u64,
    header: Option<SegmentHeader>,
    cursor: Cursor,
    /// The end and the last record it must have.
    expected_end: Option<(u64, Lsn)>,
    is_sealed: bool,
}

impl Salvage {
    /// The next record or gap; `None` at the end.
    pub fn next_item(&mut self) -> Option<Salvaged<'_>> {
        loop {
            match self.advance() {
                Ok(true) => break,
                Ok(false) if self.files.is_empty() => return None,
                Ok(false) => {}
                Err(gap) => return Some(Salvaged::Gap(gap)),
            }
            if let Err(gap) = self.next_file() {
                return Some(Salvaged::Gap(gap));
            }
        }
        self.current.as_ref().map(|current| Salvaged::Record(current.cursor.record()))
    }

    /// Goes to the next record of the segment; `false` at its end.
    fn advance(&mut self) -> Result<bool, Error> {
        let Some(current) = &mut self.current else { return Ok(false) };
        match current.advance(self.last) {
            Ok(true) => {
                self.last = Some(current.cursor.lsn);
                Ok(true)
            }
            Ok(false) => self.finish(),
            Err(gap @ Error::Io { .. }) => {
                self.leave();
                Err(gap)
            }
            Err(gap) => {
                let (index, lsn) = (current.index, current.cursor.lsn);
                if self.is_recycled(index)? {
                    return Ok(false);
                }
                self.last = self.last.max(Some(lsn));
                Err(gap)
            }
        }
    }

    /// Handles the end of the intact frames, which may be before the end of the segment.
    fn finish(&mut self) -> Result<bool, Error> {
        self.finalize_next();
        let next = self.files.front().and_then(|next| next.header.ok());
        let known = self.last.unwrap_or_default();
        let Some(current) = &mut self.current else { return Ok(false) };
        if current.expected_end.is_none() && current.limit_by(next) {
            // The log has rotated since this segment was opened, so it may have more frames.
            return self.advance();
        }
        let (index, seals_the_last) = (current.index, current.is_sealed && self.files.is_empty());
        let short = current.expected_end.filter(|(_, last)| *last > known);
        let gap = short.map(|(end, last)| {
            let proof = CorruptionProof::Successor { end, last };
            corrupt(&current.path, current.cursor.scanner.offset, known, proof)
        });
        if gap.is_some() && self.is_recycled(index)? {
            return Ok(false);
        }
        self.leave();
        self.last = self.last.max(short.map(|(_, last)| last));
        match gap {
            Some(gap) => Err(gap),
            None if seals_the_last => self.check_successor(index + 1).map(|()| false),
            None => Ok(false),
        }
    }

    fn leave(&mut self) {
        self.finalize_next();
        if let Some(OpenSegment { index, header, is_sealed, .. }) = self.current.take() {
            self.before = Some(PreviousSegment { index, header, is_sealed });
        }
    }

    /// The successor of a sealed segment must exist. It may be new, so the directory is listed again.
    fn check_successor(&self, index: u64) -> Result<(), Error> {
        let roles = names(&*self.io, &self.dir)?;
        if roles.contains(&FileRole::Segment(index)) || roles.contains(&FileRole::New(index)) {
            return Ok(());
        }
        Err(Error::Missing { dir: self.dir.clone(), segment: index, reason: MissingProof::Sealed })
    }

    /// Whether segment `index` and all older ones were recycled during the read. If so, leaves it.
    fn is_recycled(&mut self, index: u64) -> Result<bool, Error> {
        let oldest = Layout::list(&*self.io, &self.dir)?.indices.first().copied();
        let is_recycled = oldest.is_some_and(|oldest| oldest > index);
        if is_recycled {
            self.leave();
            self.before = None;
            self.recycled = self.recycled.or(self.last.take());
        }
        Ok(is_recycled)
    }

    /// Rereads an invalid header: it may have been written meanwhile.
    fn reread_next(&mut self) {
        if let Some(next) = self.files.front_mut()
            && next.header.is_err()
            && !next.is_final
            && let Ok((header, _)) = read_header(&*self.io, &next.path)
        {
            next.header = header;
        }
    }

    /// Reads the next header for the last time: a later one would describe records that this read has not seen.
    fn finalize_next(&mut self) {
        self.reread_next();
        if let Some(next) = self.files.front_mut() {
            next.is_final = true;
        }
    }

    /// Opens the next file, or reports the gap.
    fn next_file(&mut self) -> Result<(), Error> {
        self.finalize_next();
        let Some(file) = self.files.front() else { return Ok(()) };
        let index = file.index;
        if let Some(before) = self.before.as_ref().map(|before| before.index)
            && index > before + 1
        {
            if !self.is_recycled(before + 1)? {
                self.before = Some(PreviousSegment { index: index - 1, header: None, is_sealed: false });
                let (dir, reason) = (self.dir.clone(), MissingProof::Gap);
                return Err(Error::Missing { dir, segment: before + 1, reason });
            }
            return Ok(());
        }
        let Some(file) = self.files.pop_front() else { return Ok(()) };
        let window = match Window::open(&*self.io, &file.path) {
            Err(error) if is_gone(&error) && self.is_recycled(index)? => return Ok(()),
            window => window?,
        };
        match file.header {
            Ok(header) if header.index == index && header.is_coherent() => self.begin(&file, window, &header),
            _ => self.begin_headless(&file, window),
        }
    }

    fn begin(&mut self, file: &ListedFile, window: Window, header: &SegmentHeader) -> Result<(), Error> {
        self.reread_next();
        let before = self.before.take().and_then(|before| before.header);
        let bytes = window.file_bytes();
        let mut current = OpenSegment::new(file, Cursor::new(window, header), Some(*header));
        current.limit_by(self.files.front().and_then(|next| next.header.ok()));
        let bytes_min = current.expected_end.map_or(header.segment_bytes, |(end, _)| end);
        self.current = Some(current);
        let known = *self.last.get_or_insert(header.first_lsn.prev());
        if let Some(last) = self.recycled.take()
            && last < known
        {
            return Err(Error::Recycled { from: last.next(), oldest: known.next() });
        }
        if before.is_some_and(|before| !header.continues(&before)) {
            return Err(corrupt(&file.path, 0, known, CorruptionProof::Chain));
        }
        check_length(&file.path, bytes, bytes_min, known)
    }

    /// Reads a segment without a valid header by its frames, if it has any.
    fn begin_headless(&mut self, file: &ListedFile, mut window: Window) -> Result<(), Error> {
        let known = self.last.unwrap_or_default();
        let before =
            self.before.replace(PreviousSegment { index: file.index, header: None, is_sealed: false });
        let fault = file.header.err().unwrap_or(HeaderFault::Damaged);
        let gap = unreadable(&file.path, fault, known);
        let Some(log_id) = self.log_id else { return Err(gap) };
        let orphan = orphan_frame(&mut window, log_id, file.index, known)?;
        if let SearchResult::Frame(_, frame) = orphan {
            let limit = window.file_bytes();
            let binding = Binding::new(log_id, file.index, frame.cookie);
            let cursor = Cursor::over(Scanner::bound_to(window, binding, limit), frame.first_lsn.prev());
            self.current = Some(OpenSegment::new(file, cursor, None));
            return Err(gap);
        }
        // The newest may be unused, or torn in its header.
        let may_be_torn =
            matches!(file.header, Err(HeaderFault::Damaged)) && before.is_some_and(|before| before.is_sealed);
        let is_used = is_used(&mut window)?;
        let is_newest = self.files.is_empty() && matches!(orphan, SearchResult::Nothing) && !is_used;
        if is_newest && (fault == HeaderFault::Blank || may_be_torn) {
            return check_length(&file.path, window.file_bytes(), BLANK_BYTES as u64, known);
        }
        Err(gap)
    }
}

impl OpenSegment {
    fn new(file: &ListedFile, cursor: Cursor, header: Option<SegmentHeader>) -> Self {
        Self {
            path: file.path.clone(),
            index: file.index,
            header,
            cursor,
            expected_end: None,
            is_sealed: false,
        }
    }

    /// Limits the segment to the end in the next header; `false` if that header does not continue this one.
    fn limit_by(&mut self, next: Option<SegmentHeader>) -> bool {
        let promise = next.zip(self.header).filter(|(next, header)| next.continues(header));
        let Some((next, _)) = promise else { return false };
        self.expected_end = Some((next.previous.end, next.previous.last_lsn));
        self.cursor.scanner.forget();
        self.cursor.scanner.limit_to(next.previous.end);
        true
    }

    /// Goes to the next record after `last`; `false` at the end. A gap is reported once, then skipped.
    fn advance(&mut self, last: Option<Lsn>) -> Result<bool, Error> {
        let known = last.unwrap_or_default();
        loop {
            while !self.cursor.is_spent() && self.cursor.pass() {
                if self.cursor.lsn > known {
                    return Ok(true);
                }
            }
            let offset = self.cursor.scanner.offset;
            let Some(frame) = self.next_frame(known)? else { return Ok(false) };
            self.is_sealed = frame.kind == FrameKind::Seal;
            self.cursor.enter(frame);
            let expected = known.next();
            if last.is_some() && frame.first_lsn != expected {
                let proof = CorruptionProof::Discontinuity { expected, found: frame.first_lsn };
                return Err(corrupt(&self.path, offset, known, proof));
            }
        }
    }

    /// The next intact frame, wherever it is.
    fn next_frame(&mut self, known: Lsn) -> Result<Option<FrameHeader>, Error> {
        let scanner = &mut self.cursor.scanner;
        let offset = scanner.offset;
        match step_or_skip(scanner, known)? {
            SearchResult::Nothing => Ok(None),
            SearchResult::GaveUp { checked_bytes } => {
                Err(corrupt(&self.path, offset, known, CorruptionProof::Undecided { checked_bytes }))
            }
            SearchResult::Frame(_, frame) => scanner.check_records(&frame, known).map(|()| Some(frame)),
        }
    }
}

/// Steps to the frame at the current offset, or else to the next intact one.
fn step_or_skip(scanner: &mut Scanner, known: Lsn) -> Result<SearchResult, Error> {
    if let Some(frame) = scanner.step()? {
        return Ok(SearchResult::Frame(scanner.at, frame));
    }
    let further = scanner.intact_beyond(known)?;
    if let SearchResult::Nothing = further {
        return Ok(further);
    }
    // A live log may have been writing this frame; it was complete before the later one began.
    scanner.forget();
    if let Some(frame) = scanner.step()? {
        return Ok(SearchResult::Frame(scanner.at, frame));
    }
    match further {
        SearchResult::Frame(offset, _) => {
            scanner.offset = offset;
            Ok(scanner.step()?.map_or(SearchResult::Nothing, |frame| SearchResult::Frame(offset, frame)))
        }
        gave_up => {
            scanner.go_to_end();
            Ok(gave_up)
        }
    }
}
