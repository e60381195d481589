//! The file that holds disk space for the operations by which a log gets off a full disk.
//!
//! XFS refuses a new file or a rename while some 250 KiB are still free, and btrfs needs space for every write. So opening, storing
//! a checkpoint and retiring a segment may each need space before any is freed.
//!
//! The file is emptied instead of removed: that frees its space also if a backup has a link to it, and filling it again needs no new
//! name. Its contents mean nothing, so every length that a crash leaves is valid.

use std::io;
use std::path::Path;
use std::sync::PoisonError;

use crate::io::{Io, OpenMode};
use crate::space::is_full;
use crate::sync::Mutex;

const NAME: &str = "wal.reserve";

/// A write that does not fit may be refused as a whole, so the file grows in small steps.
const PIECE_BYTES: usize = 4096;

/// The reserve of one log. It is locked while it is empty, so that no other thread fills it before its space was used.
#[derive(Default)]
pub(crate) struct Reserve(Mutex<()>);

impl Reserve {
    /// Calls `work`, and once more with the space of the reserve if the disk was full. Then fills the reserve as far as it can.
    pub(crate) fn lend<T>(
        &self,
        io: &dyn Io,
        dir: &Path,
        mut work: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let mut result = work();
        let _guard = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if result.as_ref().is_err_and(is_full) && release(io, dir) {
            result = work();
        }
        fill(io, dir);
        result
    }

    /// Writes the file anew. Nothing else would remove a record that the disk has misdirected into it.
    pub(crate) fn renew(&self, io: &dyn Io, dir: &Path) {
        let _guard = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        release(io, dir);
        fill(io, dir);
    }
}

/// Empties the file. Returns whether logs on this disk keep one.
pub(crate) fn release(io: &dyn Io, dir: &Path) -> bool {
    (io.reserve_bytes(dir) > 0).then(|| drop(io.open(&dir.join(NAME), OpenMode::Create))).is_some()
}

/// Brings the file to its size, or takes the space that there is. The log works without it, so failures are ignored.
pub(crate) fn fill(io: &dyn Io, dir: &Path) {
    let (path, bytes) = (dir.join(NAME), io.reserve_bytes(dir));
    let extend = || {
        let file = io.open(&path, OpenMode::ReadWrite).or_else(|_| io.open(&path, OpenMode::Create))?;
        let start = file.len()?;
        if start >= bytes {
            return Ok(());
        }
        // Zeros would take no space on a file system that compresses.
        let mut missing = vec![0; (bytes - start) as usize];
        io.fill_random(&mut missing)?;
        let mut pieces = missing.chunks(PIECE_BYTES).zip((start..).step_by(PIECE_BYTES));
        pieces.try_for_each(|(piece, offset)| file.write_all_at(piece, offset)).and(file.sync_data())
    };
    if bytes > 0 {
        drop(extend());
    }
}
