//! The stored checkpoint, which is the name of an empty file. A rename is atomic, and writes no data.
//!
//! LSNs are used again after a truncation or a lost tail, so the name also identifies the segment that has the record. Only one
//! run ever appends to a segment, and the next header says where it ends. So whatever that segment still has, up to the LSN,
//! is what was checkpointed. If it is gone, the checkpoint says nothing about the records that are left.

use std::io;
use std::path::Path;

use crate::io::{Io, OpenMode};
use crate::mutants::mutant;
use crate::segment::SegmentHeader;
use crate::{LogId, Lsn};

const SUFFIX: &str = ".checkpoint";

/// The name of a checkpoint at the record `lsn`, which is in the segment with this `epoch`.
pub(crate) fn name(log_id: LogId, epoch: u64, lsn: Lsn) -> String {
    mutant!(CheckpointNotBoundToSegment if epoch != 0 => return name(log_id, 0, lsn));
    let text = format!("{:020}-{epoch:016x}", lsn.get());
    let crc = crc32fast::hash(&[&log_id.get().to_le_bytes(), text.as_bytes()].concat());
    format!("{text}-{crc:08x}{SUFFIX}")
}

/// The LSN in a name that has the form of a checkpoint's. The log's user may keep other files in the directory.
pub(crate) fn lsn_of(name: &str) -> Option<Lsn> {
    let (lsn, rest) = name.strip_suffix(SUFFIX)?.split_once('-')?;
    lsn.parse().ok().filter(|_| (lsn.len(), rest.len()) == (20, 25)).map(Lsn::new)
}

/// The last record of the segment with `header` that one of `names` covers, if the segment ends with the record `last`.
pub(crate) fn within(names: &[String], header: &SegmentHeader, last: Lsn) -> Option<Lsn> {
    let lsns = names.iter().filter_map(|found| {
        let lsn = lsn_of(found)?;
        (lsn >= header.first_lsn && *found == name(header.log_id, header.epoch, lsn)).then_some(lsn)
    });
    mutant!(CheckpointPassesSegmentEnd => return lsns.max());
    lsns.max().map(|lsn| lsn.min(last))
}

/// What a log's directory has.
#[derive(Clone, Default)]
pub(crate) struct Stored {
    /// The records up to here are not needed.
    pub(crate) lsn: Lsn,
    /// The file that the next checkpoint renames.
    pub(crate) name: Option<String>,
}

impl Stored {
    /// Gives the file its new name, which is not durable yet. An error has changed nothing.
    pub(crate) fn rename(&mut self, io: &dyn Io, dir: &Path, name: &str) -> io::Result<()> {
        let path = dir.join(name);
        match self.name.as_ref().map(|old| io.rename(&dir.join(old), &path)) {
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Some(Ok(())) => {}
            _ => drop(io.open(&path, OpenMode::Create)?),
        }
        self.name = Some(name.to_owned());
        Ok(())
    }
}
