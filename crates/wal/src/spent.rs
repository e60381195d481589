//! Passes over damage in *spent* records, which are those that the caller has in a checkpoint.
//!
//! Invariant: damage is passed over only if an intact frame or segment header follows it, and begins no later than the first
//! record that is needed. Without that proof, the damaged bytes could have held needed records too.

use std::path::Path;

use crate::error::CorruptionProof;
use crate::frame::FrameKind;
use crate::io::Io;
use crate::layout::{Layout, Segment, Tail, corrupt, read_header};
use crate::replay::Span;
use crate::reserve::Reserve;
use crate::scan::{Position, SearchResult};
use crate::segment::FileRole;
use crate::{Error, Lsn, Options};

/// The spent part of a log that is being opened.
pub(crate) struct Spent<'a> {
    io: &'a dyn Io,
    dir: &'a Path,
    through: Lsn,
    /// The segments that the layout leaves out.
    left_out: Vec<u64>,
    /// The first damage that was passed over.
    pub(crate) damage: Option<Error>,
}

impl<'a> Spent<'a> {
    pub(crate) fn new(io: &'a dyn Io, options: &'a Options) -> Self {
        Self { io, dir: &options.dir, through: options.spent, left_out: Vec::new(), damage: None }
    }

    /// As [`Layout::of`], but without the spent segments if they break the chain.
    pub(crate) fn layout(&mut self) -> Result<Layout, Error> {
        let Self { io, dir, through, .. } = *self;
        let damage = match Layout::of(io, dir) {
            Err(damage @ (Error::Corrupt(_) | Error::Missing { .. })) if through > Lsn::ZERO => damage,
            other => return other,
        };
        let follows_spent = |index: &u64| {
            let read = read_header(io, &FileRole::Segment(*index).path(dir));
            matches!(read, Ok((Ok(header), _)) if header.first_lsn <= through.next())
        };
        let indices = Layout::list(io, dir)?.indices;
        let Some(first) = indices.iter().rposition(follows_spent) else { return Err(damage) };
        (self.left_out, self.damage) = (indices[..first].to_vec(), Some(damage));
        Layout::starting_at(io, dir, indices[first])
    }

    /// As [`Layout::tail`]. If that stops among the spent records, it begins again behind them.
    pub(crate) fn tail(&mut self, layout: &Layout) -> Result<Option<Tail>, Error> {
        let tail = layout.tail(self.io, self.dir);
        let reached = match &tail {
            Ok(Some(tail)) => tail.last_lsn,
            Err(Error::Corrupt(found)) => found.after_lsn,
            _ => return tail,
        };
        let Some(newest) = layout.segments.last().filter(|_| reached < self.through) else { return tail };
        layout.tail_from(self.io, self.dir, Some(self.end_in(newest)?))
    }

    /// Takes the segments that the layout has left out away from the log.
    pub(crate) fn set_aside(&self) -> Result<(), Error> {
        self.left_out.iter().try_for_each(|index| {
            let path = FileRole::Segment(*index).path(self.dir);
            let rename = || self.io.rename(&path, &path.with_extension("damaged"));
            Reserve::default().lend(self.io, self.dir, rename).map_err(Error::io("rename", &path))
        })
    }

    /// Lets a replay begin behind the spent records, also in a segment that was not read for the tail.
    pub(crate) fn skip_in(&mut self, layout: &Layout, spans: &mut [Span]) -> Result<(), Error> {
        for (segment, span) in layout.segments.iter().zip(spans) {
            if span.positions.is_empty() && (span.header.first_lsn..span.last_lsn).contains(&self.through) {
                span.positions.push(self.end_in(segment)?);
            }
        }
        Ok(())
    }

    /// The furthest position in `segment` that has only spent records before it.
    fn end_in(&mut self, segment: &Segment) -> Result<Position, Error> {
        let (mut scanner, mut at) = (segment.scanner(self.io)?, Position::first(&segment.header));
        while at.last_lsn < self.through {
            scanner.offset = at.offset;
            match scanner.step_after(at.last_lsn)? {
                Some(frame) if frame.kind != FrameKind::Records || frame.last_lsn() > self.through => break,
                Some(frame) => {
                    at =
                        Position { offset: scanner.offset, last_lsn: frame.last_lsn(), chain_crc: frame.crc };
                }
                None => {
                    let wanted = at.last_lsn.next()..=self.through.next();
                    let found = scanner.search(|head| wanted.contains(&head.first_lsn))?;
                    let SearchResult::Frame(offset, frame) = found else { break };
                    let last_lsn = frame.first_lsn.prev();
                    let proof = CorruptionProof::Witness { offset, durable: last_lsn };
                    self.damage.get_or_insert(corrupt(&segment.path, at.offset, at.last_lsn, proof));
                    // The checksum of the damaged frame is unknown. Only a replay of that frame would compare it.
                    at = Position { offset, last_lsn, chain_crc: 0 };
                }
            }
        }
        Ok(at)
    }
}
