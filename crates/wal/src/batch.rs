//! A batch: what to write where, and whether to sync.
//!
//! The machine creates it; the driver runs it and reports the result. The driver may pause between [`Batch::write`] and
//! [`Batch::sync`], as a simulator does.
//!
//! A rotation writes and syncs the old segment's seal, then the new header, then writes frames. So a header is durable
//! before its frames, and the old segment before anything in the new one.

use std::io;
use std::sync::Arc;

use crate::Lsn;
use crate::directory::Directory;
use crate::frame::{Binding, FrameFields, FrameKind};
use crate::io::IoFile;
use crate::mutants::mutant;
use crate::segment::SegmentHeader;
use crate::staging::FrameBuf;

/// A frame and its offset.
pub(crate) struct Placed {
    pub(crate) frame: FrameBuf,
    pub(crate) payload_bytes: u64,
    pub(crate) offset: u64,
}

/// The change to the next segment.
pub(crate) struct Rotation {
    pub(crate) old_file: Arc<dyn IoFile>,
    pub(crate) old_binding: Binding,
    pub(crate) seal_offset: u64,
    /// Complete except for the chain checksum, which comes from the seal.
    pub(crate) header: SegmentHeader,
}

/// Frames to write, with an optional rotation before them and an optional sync after them.
#[must_use = "the machine waits for `completed`"]
pub struct Batch {
    pub(crate) rotation: Option<Rotation>,
    pub(crate) frames: Vec<Placed>,
    /// A frame without records, written at `end`.
    pub(crate) control: Option<FrameKind>,
    pub(crate) file: Arc<dyn IoFile>,
    pub(crate) directory: Arc<Directory>,
    pub(crate) binding: Binding,
    /// Known durable when the batch was taken.
    pub(crate) durable_lsn: Lsn,
    pub(crate) last_lsn: Lsn,
    pub(crate) syncs: bool,
    /// The end of the last frame.
    pub(crate) end: u64,
    /// Checksum of the last frame, once written.
    pub(crate) last_crc: u32,
}

impl Batch {
    /// The last record written when this is done.
    pub fn last_lsn(&self) -> Lsn {
        self.last_lsn
    }

    /// Whether everything up to [`Batch::last_lsn`] is durable when this is done.
    pub fn syncs(&self) -> bool {
        self.syncs
    }

    /// Whether it changes to the next segment.
    pub fn rotates(&self) -> bool {
        self.rotation.is_some()
    }

    /// Bytes of its frames.
    pub fn bytes(&self) -> u64 {
        self.frames.iter().map(|placed| placed.frame.bytes.len() as u64).sum()
    }

    /// The number of records in the batch.
    pub fn records(&self) -> u64 {
        self.frames.iter().map(|placed| u64::from(placed.frame.count)).sum()
    }

    /// Rotates, if due (two syncs), then writes the frames. One that fails because the disk is full (`ENOSPC`, `EDQUOT`) can
    /// be repeated: no sync has failed.
    pub fn write(&mut self) -> io::Result<()> {
        if let Some(rotation) = &mut self.rotation {
            rotation.write_seal(self.durable_lsn)?;
            rotation.write_header(&*self.file)?;
            self.last_crc = rotation.header.crc();
        }
        for placed in &mut self.frames {
            let frame = &mut placed.frame;
            let fields = FrameFields {
                kind: FrameKind::Records,
                payload_bytes: placed.payload_bytes as u32,
                first_lsn: frame.first_lsn,
                durable_lsn: mark(self.durable_lsn, frame.first_lsn),
                count: frame.count,
            };
            self.last_crc = self.binding.seal(&mut frame.bytes, placed.offset, &fields);
            self.file.write_all_at(&frame.bytes, placed.offset)?;
        }
        if let Some(kind) = self.control {
            let next_lsn = self.last_lsn.next();
            let frame = self.binding.control(kind, self.end, next_lsn, mark(self.durable_lsn, next_lsn), &[]);
            self.file.write_all_at(&frame, self.end)?;
        }
        Ok(())
    }

    /// Syncs the segment if this batch asks for a sync. It then fails if the log has lost its lock, because the next run may not
    /// find the records.
    pub fn sync(&self) -> io::Result<()> {
        mutant!(AckBeforeSync => return Ok(()));
        if self.syncs {
            sync(&*self.file)?;
        }
        if self.syncs || self.rotates() { self.directory.check_lock() } else { Ok(()) }
    }
}

/// The durable mark of a frame whose first LSN is `next`.
fn mark(durable: Lsn, next: Lsn) -> Lsn {
    mutant!(MarkTooHigh => return next.prev());
    mutant!(MarkNeverWritten => return Lsn::ZERO);
    durable
}

fn sync(file: &dyn IoFile) -> io::Result<()> {
    mutant!(RetryAfterSyncError => return file.sync_data().or_else(|_| file.sync_data()));
    file.sync_data()
}

impl Rotation {
    fn write_seal(&mut self, durable_lsn: Lsn) -> io::Result<()> {
        let SegmentHeader { index, epoch, first_lsn, .. } = self.header;
        let next = [index.to_le_bytes(), epoch.to_le_bytes()].concat();
        let durable_lsn = mark(durable_lsn, first_lsn);
        let seal = self.old_binding.control(FrameKind::Seal, self.seal_offset, first_lsn, durable_lsn, &next);
        self.header.previous.chain_crc = crate::segment::u32_at(&seal, 0);
        self.old_file.write_all_at(&seal, self.seal_offset)?;
        mutant!(SealNotSynced => return Ok(()));
        sync(&*self.old_file).map_err(io::Error::other)
    }

    fn write_header(&self, new_file: &dyn IoFile) -> io::Result<()> {
        new_file.write_all_at(&self.header.encode(), 0)?;
        mutant!(HeaderNotSynced => return Ok(()));
        sync(new_file).map_err(io::Error::other)
    }
}
