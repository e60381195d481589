//! Truncating a log after a given record.
//!
//! 1. Find the newest readable segment that begins at or before the cut, or the oldest if no record stays; everything from
//!    the oldest segment to it must be a chain without fault, and its frames intact up to the cut.
//! 2. Rename whatever follows it aside, oldest first, the directory synced after each: until all of it is gone, a gap
//!    keeps the log from being opened. (The segment found stays where it is, even if nothing in it counts: without it, the
//!    log would look as if it began later.)
//! 3. Start a new segment whose header records the cut. Bytes after the cut are ignored from then on.
//!
//! A crash on the way leaves the log as it was, or refusing to open, or (once nothing follows) ending later than asked
//! with intact records: cutting again finishes it. Needs 4 KiB of space, which a spare segment or the reserve provides.

use std::path::{Path, PathBuf};

use crate::directory::Directory;
use crate::error::{CorruptionProof, MissingProof};
use crate::io::Io;
use crate::layout::{Headerless, Layout, Segment, check_lengths, corrupt, is_used, read_header, unreadable};
use crate::options::SEGMENT_BYTES_MIN;
use crate::recovery::{Plan, SegmentBuilder, sync_segments};
use crate::reserve::Reserve;
use crate::scan::{SearchResult, Window, orphan_frame};
use crate::segment::{FileRole, HeaderFault, Predecessor};
use crate::space::SpaceReclaimer;
use crate::{Error, Foreign, Lsn};

/// A planned or completed truncation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cut {
    /// The last record that stays.
    pub last_lsn: Lsn,
    /// The segment in which the log ends, and the offset after which its bytes no longer count. If no record stays, that is
    /// where the oldest segment's frames begin.
    pub at: (PathBuf, u64),
    /// The files renamed aside, with their new names.
    pub aside: Vec<(PathBuf, PathBuf)>,
}

/// What [`truncate`] would do, or its error. Takes no lock, changes nothing.
pub fn plan(io: &dyn Io, dir: &Path, last: Lsn) -> Result<Cut, Error> {
    plan_cut(io, dir, last, &mut Layout::list(io, dir)?).map(|(cut, _)| cut)
}

/// Truncates the log in `dir` after record `last` ([`Lsn::ZERO`]: no record stays). Later appends reuse the removed LSNs:
/// notify any reader that has seen them. A stored checkpoint does not cover the new records.
///
/// Cost: reads one segment, writes 4 KiB.
///
/// # Errors
/// [`Error::Locked`]; [`Error::CutInside`] if `last` is not where a frame ends; [`Error::Recycled`] if it is before the
/// oldest record; [`Error::Corrupt`], [`Error::Missing`], [`Error::Foreign`] if not everything up to it is intact:
/// nothing was changed. [`Error::Io`]: nothing is lost; cut again.
pub fn truncate(io: &dyn Io, dir: &Path, last: Lsn) -> Result<Cut, Error> {
    let (directory, _lock) = Directory::lock(io, dir)?;
    truncate_locked(directory.io.as_deref().unwrap_or(io), dir, last)
}

pub(crate) fn truncate_locked(io: &dyn Io, dir: &Path, last: Lsn) -> Result<Cut, Error> {
    let mut layout = Layout::list(io, dir)?;
    sync_segments(io, dir, &layout, 0)?;
    let (cut, plan) = plan_cut(io, dir, last, &mut layout)?;
    for (from, to) in &cut.aside {
        let renamed = Reserve::default().lend(io, dir, || io.rename(from, to));
        renamed.and_then(|()| io.sync_dir(dir)).map_err(Error::io("put aside", from))?;
    }
    let builder = SegmentBuilder {
        io,
        dir,
        plan: &plan,
        space: &SpaceReclaimer::default(),
        bytes_min: SEGMENT_BYTES_MIN,
    };
    builder.build(&mut layout, SEGMENT_BYTES_MIN)?;
    Ok(cut)
}

/// Where to cut, and the segment that will follow. Notes in `layout` a prepared file that can be used for it.
fn plan_cut(io: &dyn Io, dir: &Path, last: Lsn, layout: &mut Layout) -> Result<(Cut, Plan), Error> {
    let taken = io.list(dir).map_err(Error::io("list", dir))?;
    let Some(segment) = chain_to(io, dir, &layout.indices, last)?.pop() else {
        return Err(Error::Missing { dir: dir.to_owned(), segment: 1, reason: MissingProof::Gap });
    };
    let previous = end_after(io, &segment, last)?;
    let index = segment.header.index + 1;
    let plan = Plan { log_id: segment.header.log_id, index, previous, copy: None };
    let is_prepared = layout.indices.contains(&index) && is_prepared(io, dir, &plan)?;
    layout.headerless = is_prepared.then_some(Headerless { index, blank: true });
    let later = layout.indices.iter().filter(|later| **later >= index + u64::from(is_prepared));
    let aside = later.map(|index| aside(dir, *index, &taken)).collect();
    Ok((Cut { last_lsn: last, at: (segment.path, previous.end), aside }, plan))
}

/// The segments up to the newest that begins at or before the cut, or the oldest if none does; a chain.
fn chain_to(io: &dyn Io, dir: &Path, indices: &[u64], last: Lsn) -> Result<Vec<Segment>, Error> {
    let mut headers = Vec::new();
    for index in indices {
        let path = FileRole::Segment(*index).path(dir);
        let (header, file_bytes) = read_header(io, &path)?;
        headers.push((*index, header, path, file_bytes));
    }
    let newest = headers.iter().rposition(|(_, header, ..)| header.is_ok_and(|h| h.first_lsn <= last));
    headers.truncate(newest.unwrap_or(0) + 1);
    let mut chain: Vec<Segment> = Vec::new();
    for (index, header, path, file_bytes) in headers {
        let after = chain.last().map_or(Lsn::ZERO, |last| last.header.first_lsn.prev());
        let header = header.map_err(|fault| unreadable(&path, fault, after))?;
        link(&mut chain, dir, index, Segment { path, header, file_bytes })?;
    }
    check_lengths(&chain)?;
    let oldest = chain.first().map_or(last.next(), |oldest| oldest.header.first_lsn);
    if last < oldest.prev() {
        return Err(Error::Recycled { from: last, oldest });
    }
    Ok(chain)
}

/// Whether the file that the new segment replaces was prepared and never used.
fn is_prepared(io: &dyn Io, dir: &Path, plan: &Plan) -> Result<bool, Error> {
    let path = FileRole::Segment(plan.index).path(dir);
    if read_header(io, &path)?.0 != Err(HeaderFault::Blank) {
        return Ok(false);
    }
    let mut window = Window::open(io, &path)?;
    let orphan = orphan_frame(&mut window, plan.log_id, plan.index, plan.previous.last_lsn)?;
    Ok(matches!(orphan, SearchResult::Nothing) && !is_used(&mut window)?)
}

/// The path of a segment, and an unused one to rename it to.
fn aside(dir: &Path, index: u64, taken: &[String]) -> (PathBuf, PathBuf) {
    let mut names = (1..=taken.len() + 1).map(|nth| format!("{index:010}.aside-{nth}"));
    let name = names.find(|name| !taken.contains(name)).expect("there are more names than files");
    (FileRole::Segment(index).path(dir), dir.join(name))
}

fn link(chain: &mut Vec<Segment>, dir: &Path, index: u64, segment: Segment) -> Result<(), Error> {
    let (header, path) = (&segment.header, &segment.path);
    if let Some(before) = chain.last() {
        let expected = before.header.index + 1;
        if index != expected {
            let reason = MissingProof::Gap;
            return Err(Error::Missing { dir: dir.to_owned(), segment: expected, reason });
        }
        if header.log_id != before.header.log_id {
            return Err(Error::Foreign { path: path.clone(), reason: Foreign::Log });
        }
        if !header.continues(&before.header) {
            return Err(corrupt(path, 0, before.header.first_lsn.prev(), CorruptionProof::Chain));
        }
    }
    if header.index != index || !header.is_coherent() {
        return Err(corrupt(path, 0, Lsn::ZERO, CorruptionProof::Chain));
    }
    chain.push(segment);
    Ok(())
}

/// The end of the last frame that stays.
fn end_after(io: &dyn Io, segment: &Segment, last: Lsn) -> Result<Predecessor, Error> {
    let mut scanner = segment.scanner(io)?;
    let (mut reached, mut chain_crc) = (segment.header.previous.last_lsn, segment.header.crc());
    while reached < last {
        let Some(frame) = scanner.step_after(reached)? else {
            let proof = CorruptionProof::BeforeCut { keep: last };
            return Err(corrupt(&segment.path, scanner.offset, reached, proof));
        };
        if frame.last_lsn() > last {
            return Err(Error::CutInside { lsn: last, before: reached, after: frame.last_lsn() });
        }
        (reached, chain_crc) = (frame.last_lsn(), frame.crc);
    }
    Ok(Predecessor { epoch: segment.header.epoch, last_lsn: last, end: scanner.offset, chain_crc })
}
